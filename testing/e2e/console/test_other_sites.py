"""Pages of other origins can neither act on the console nor read it. All origins are loopback servers of the test."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from testing.e2e.console.console_test import ConsoleTest, button, expect

FETCH = "([url, options]) => fetch(url, options).then((it) => it.text(), () => '')"


class Blank(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()

    def log_message(self, *_):
        pass


class WithoutLogin(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.server.create("lines", cls.server.file_source("lines"))
        site = cls.enterClassContext(ThreadingHTTPServer(("127.0.0.1", 0), Blank))
        threading.Thread(target=site.serve_forever, args=[0.05], daemon=True).start()
        cls.addClassCleanup(site.shutdown)
        # Another port of the same host is the same site, so its requests carry the session cookie.
        cls.origins = [f"http://{host}:{site.server_port}" for host in ("other.test", "127.0.0.1")]

    def foreign_page(self, url):
        """Opens a page beside the console's. Its errors are expected, so nothing watches them."""
        console = self.open("connectors/lines")
        expect(button(console, "Pause")).to_be_enabled()
        page = console.context.new_page()
        return page, page.goto(url), console.locator("body").get_attribute("data-csrf")

    def test_a_form_is_refused_even_with_a_leaked_token(self):
        for origin in self.origins:
            page, _, token = self.foreign_page(origin)
            action = f"{self.server.url}/console/connectors/lines/pause"
            page.set_content(f'<form method=post action="{action}"><button name=csrf value="{token}">Win</button>')
            with page.expect_navigation() as navigation:
                button(page, "Win").click()
            self.assertEqual((navigation.value.status, navigation.value.json()["code"]), (403, "ORIGIN_NOT_ALLOWED"))
        self.assertEqual(self.server.rest("GET", "/connectors/lines/status")["connector"]["state"], "RUNNING")
        self.assertIn("ORIGIN_NOT_ALLOWED", self.server.logged())

    def test_a_script_cannot_read_a_page_and_a_frame_stays_empty(self):
        for origin in self.origins:
            page, _, _ = self.foreign_page(origin)
            url = f"{self.server.url}/console/connectors/lines"
            self.assertEqual(page.evaluate(FETCH, [url, {"credentials": "include"}]), "")
            with page.expect_event("requestfailed") as failed:
                page.set_content(f'<iframe src="{url}"></iframe>')
            self.assertEqual(failed.value.failure, "net::ERR_BLOCKED_BY_RESPONSE")

    def test_a_rebound_host_name_gets_nothing(self):
        page, answer, token = self.foreign_page(self.server.url.replace("127.0.0.1", "rebound.test") + "/console/")
        self.assertEqual((answer.status, answer.json()["code"]), (421, "HOST_NOT_ALLOWED"))
        form = {"method": "POST", "body": f"csrf={token}"}
        self.assertIn("HOST_NOT_ALLOWED", page.evaluate(FETCH, ["connectors/lines/pause", form]))
        self.assertIn("HOST_NOT_ALLOWED", self.server.logged())

    def test_the_policy_stops_injected_markup_and_scripts(self):
        self.tolerated += ["Trusted", "CSP", "Content Security Policy", "foreign request"]
        page = self.open()
        self.assertEqual(page.evaluate(FETCH, [self.origins[1], {"mode": "no-cors"}]), "")
        for injection in ("document.body.innerHTML = '<b>'", "document.createElement('script').text = '1'"):
            attempt = f"() => {{ try {{ {injection} }} catch (error) {{ return error.name }} }}"
            self.assertEqual(page.evaluate(attempt), "TypeError")
        self.assertIn("CSP connect-src", str(self.complaints))


class WithLogin(WithoutLogin):
    """The administrator's session cookie is in the browser."""

    users = {"viewer": "--role view"}
