"""Errors of the HTTP sink."""

# suite: full

import re
from unittest import mock

from testing.support.http_sink import HttpSinkTest, Response

TOLERANT = {"errors.tolerance": "all"}


class Sink(HttpSinkTest):
    def test_wrong_token(self) -> None:
        self.respond(lambda request: 200 if request.headers.get("authorization") == "Bearer right" else 401)
        self.insert("first")
        self.create(TOLERANT | {"http.headers.Authorization": "Bearer wrong"})
        self.recover("HTTP_SINK_REFUSED", "http.headers.*", patch={"http.headers.Authorization": "Bearer right"})
        self.expect("first")

    def test_redirect(self) -> None:
        moved = f"{self.receiver.origin}/hooks/new"
        self.respond(lambda request: 200 if request.path == "/hooks/new" else Response(307, {"location": moved}))
        self.insert("first")
        self.create(TOLERANT)

        def was_not_followed() -> None:
            self.assertEqual([request.path for request in self.receiver.requests], ["/hooks"])

        self.recover("HTTP_SINK_REFUSED", "set http.url", was_not_followed, {"http.url": moved})
        self.expect("first")

    def test_receiver_fixed(self) -> None:
        self.respond(lambda _: 404)
        self.insert("first")
        self.create(TOLERANT)
        self.recover("HTTP_SINK_REFUSED", "fix the receiver", self.receiver.reset)
        self.expect("first")

    def test_status_retried(self) -> None:
        self.respond(lambda _: 404 if len(self.receiver.requests) < 3 else 200)
        self.insert("first")
        self.create()
        self.recover("HTTP_SINK_REFUSED", "add 404", patch={"http.retry.statuses": "404"})

    def test_everything_rejected(self) -> None:
        self.respond(lambda request: 400 if b"bad" in request.body else 200)
        self.write((key, "bad") for key in range(100))
        self.create(TOLERANT | {"errors.deadletterqueue.topic.name": "all-bad"})

        def skipped_the_limit() -> None:
            self.assertEqual(self.highwater("topic", "read", "all-bad").count('"bad"'), 20)

        self.recover("HTTP_SINK_REFUSED", "keep skipping", skipped_the_limit)

    def test_record_rejected(self) -> None:
        self.respond(lambda request: 422 if b"bad" in request.body else 200)
        self.insert("bad")
        self.create()
        self.recover("HTTP_SINK_RECORD_REJECTED", "dead-letter topic")
        self.wait("the dead letter", lambda: "bad" in self.highwater("topic", "read", "http-dead-letters"))

    def test_record_accepted_later(self) -> None:
        self.respond(lambda _: 400)
        self.insert("first")
        self.create()
        self.recover("HTTP_SINK_RECORD_REJECTED", "make the receiver accept", self.receiver.reset)
        self.expect("first")

    def hold_a_delete(self, alternative: str) -> None:
        """Follows a remedy for a tombstone whose URL has only a part of its key."""
        self.produce(self.topic, "", '{"id": 1, "shop": 2}')
        self.create(TOLERANT | {"http.url.path": "/{key.id}"})
        self.recover("WEBHOOK_DELETES_COLLECTION", alternative, lambda: self.assertEqual(self.receiver.requests, []))

    def test_delete_gets_its_key(self) -> None:
        self.hold_a_delete("put the key into the path")
        self.assertEqual([(it.method, it.path) for it in self.arrived(1)[:1]], [("DELETE", "/hooks/1/2")])

    def test_delete_allowed(self) -> None:
        self.hold_a_delete("allow the request")
        self.assertEqual([(it.method, it.path) for it in self.arrived(1)[:1]], [("DELETE", "/hooks/1")])

    def test_retries_expire(self) -> None:
        self.respond(lambda _: 503)
        self.insert("first")
        self.create(TOLERANT | {"errors.retry.timeout": "100"})
        self.recover("HTTP_SINK_UNAVAILABLE", "restart", self.receiver.reset)
        self.expect("first")

    def test_url_no_longer_allowed(self) -> None:
        self.start()
        self.addCleanup(self.serve)
        self.serve("worker.allowed_urls = []")
        self.insert("held")
        error = self.wait("it fails", lambda: self.rest("GET", "/status")["connector"]["highwater"].get("error"))
        self.assertEqual(error["code"], "CONFIG_INVALID")
        self.assertNotIn("held", self.delivered())
        flag = re.findall(r"--allow-url [^\s;]+", error["what"])[0].split()
        with mock.patch.object(self.server.home, "flags", return_value=self.server.home.flags() + flag):
            self.serve("worker.allowed_urls = []")
        self.expect("held")
