"""The opening handshake of RFC 6455, section 4, over a raw socket."""

import http.client
import socket

from testing.e2e.streams.served import BASE, Served

# The example of section 1.3.
KEY, ACCEPT = "dGhlIHNhbXBsZSBub25jZQ==", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
USUAL = {"Upgrade": "websocket", "Connection": "Upgrade", "Sec-WebSocket-Key": KEY, "Sec-WebSocket-Version": "13"}


class Handshake(Served):
    """What is an upgrade, and what is none."""

    def ask(self, headers, line=f"GET {BASE}/shop HTTP/1.1"):
        """The head of the answer to an upgrade with these headers changed; None leaves one out."""
        headers = {"Host": self.server.http} | USUAL | headers
        lines = [line, *(f"{name}: {value}" for name, value in headers.items() if value is not None)]
        with socket.create_connection(self.server.http.split(":"), timeout=60) as raw:
            raw.sendall("\r\n".join([*lines, "", ""]).encode())
            with http.client.HTTPResponse(raw) as answer:
                answer.begin()
                return answer

    def test_the_key_is_answered_and_nothing_unknown_is_agreed_to(self):
        for headers in [
            {},
            {"Upgrade": "WebSocket", "Connection": "keep-alive, UPGRADE"},
            {"Sec-WebSocket-Key": None, "sec-websocket-key": f" {KEY} "},
            {"Sec-WebSocket-Extensions": "x-unknown; a=1", "Sec-WebSocket-Protocol": "chat"},
            {"Origin": f"http://{self.server.http}"},
        ]:
            with self.subTest(headers):
                answer = self.ask(headers)
                self.assertEqual(answer.status, 101)
                agreed = [answer.getheader(f"Sec-WebSocket-{name}") for name in ("Accept", "Extensions", "Protocol")]
                self.assertEqual(agreed, [ACCEPT, None, None])
                self.assertEqual(answer.getheader("Upgrade").lower(), "websocket")
                self.assertEqual(answer.getheader("Connection").lower(), "upgrade")

    def test_a_key_is_sixteen_bytes_in_base64(self):
        for key in (None, "", "c2hvcnQ=", "!" * 22 + "=="):
            with self.subTest(key=key):
                self.assertEqual(self.ask({"Sec-WebSocket-Key": key}).status, 400)

    def test_another_version_is_told_ours(self):
        for version in ("8", "14"):
            answer = self.ask({"Sec-WebSocket-Version": version})
            self.assertIn(answer.status, (400, 426))
            self.assertEqual(answer.getheader("Sec-WebSocket-Version"), "13")

    def test_half_an_upgrade_is_none(self):
        for headers in ({"Upgrade": None}, {"Upgrade": "h2c"}, {"Connection": None}, {"Sec-WebSocket-Version": None}):
            with self.subTest(headers):
                self.assertIn(self.ask(headers).status, (200, 400, 426))  # 200: a plain GET shows the stream
        for line in (f"GET {BASE}/shop HTTP/1.0", f"HEAD {BASE}/shop HTTP/1.1"):
            with self.subTest(line):
                self.assertIn(self.ask({}, line).status, (200, 400, 405, 426))

    def test_a_foreign_page_and_an_unknown_stream_are_refused(self):
        self.assertEqual(self.ask({"Origin": "https://example.org"}).status, 403)
        self.assertEqual(self.ask({}, f"GET {BASE}/other HTTP/1.1").status, 404)
