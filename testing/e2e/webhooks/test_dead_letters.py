"""Failing rows, the limit of attempts, and the commands for a webhook's dead letters and requests."""

# suite: full

import json
import threading
import time
import urllib.request

from standardwebhooks import Webhook

from testing.support.http_sink import SECRET, HttpSinkTest, Response
from testing.support.server import RestError

# All tests share the topic, so each also shows that a connector sees only its own letters.
TOLERANT = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead"}
LIMITED = TOLERANT | {"http.retry.max.attempts": "3"}


class DeadLetters(HttpSinkTest):
    def fail_bad_rows(self, status):
        self.respond(lambda request: status if b'"bad"' in request.body else 200)

    def letters(self, *flags):
        return json.loads(self.highwater("dead-letters", "list", self.name, "--output", "json", *flags))["dead_letters"]

    def test_failing_rows_hold_no_slot(self):
        self.fail_bad_rows(500)
        self.write((key, "bad" if key < 100 else "good") for key in range(150))
        self.create({"http.retry.initial.backoff.ms": "600000", "http.retry.max.backoff.ms": "600000"})
        self.wait("the other rows arrive", lambda: len(self.receiver.accepted()) == 50)
        self.assertEqual((len(self.receiver.requests), self.offset().get("kafka_offset", 0)), (150, 0))

    def test_retries_keep_the_request_limit(self):
        slots, excess = threading.Semaphore(3), []

        def respond(request):
            if slots.acquire(blocking=False):
                time.sleep(0.01)
                slots.release()
            else:
                excess.append(request)
            return 500 if len(self.receiver.requests) < 60 else 200

        self.respond(respond)
        self.write((key, key) for key in range(30))
        self.create({"http.max.concurrent.requests": "3"})
        self.committed(30)
        self.assertEqual(excess, [])

    def test_one_slot_keeps_the_order(self):
        self.respond(lambda _: 500 if len(self.receiver.requests) < 4 else 200)
        self.write((key, key) for key in range(5))
        self.create({"http.max.concurrent.requests": "1"})
        self.committed(5)
        self.assertEqual(self.notes(), list(range(5)))

    def test_an_outage_uses_no_attempts(self):
        self.start(LIMITED)
        self.committed(1)
        self.respond(lambda _: 500)
        self.write((key, key) for key in range(4))
        self.arrived(40)
        self.respond(lambda _: 200)
        self.committed(5)
        self.assertEqual((self.letters(), len(self.notes())), ([], 5))

    def test_the_limit_finds_a_row_in_a_batch(self):
        self.fail_bad_rows(500)
        self.write((key, "bad" if key == 5 else key) for key in range(16))
        self.create(LIMITED | {"http.batch.max.records": "16"})
        self.committed(16)
        self.assertEqual(sorted(self.notes()), [key for key in range(16) if key != 5])
        [letter] = self.letters()
        self.assertEqual((letter["key"], letter["offset"]), ('{"id": 5}', "5"))
        self.assertIn("HTTP 500", letter["what"])

    def test_letters_are_counted_and_replayed(self):
        self.fail_bad_rows(422)
        self.write([(1, "bad")] * 3)
        self.create(TOLERANT)
        self.committed(3)
        original, (first, second, third) = list(self.receiver.requests), self.letters()
        self.assertEqual(self.letters("--after", first["id"], "--limit", "1"), [second])
        self.wait("the status counts them", lambda: "3 pending" in self.highwater("status", check=False))
        findings = self.server.rest("GET", "/highwater/v1/doctor")["findings"]
        [finding] = [finding for finding in findings if finding["code"] == "DEAD_LETTERS_PENDING"]
        self.assertIn("3 dead letters", finding["what"])
        listing = self.shell(finding["do"])
        self.assertIn("HTTP 422", listing)
        [replay] = [line.removeprefix("replay") for line in listing.splitlines() if line.startswith("replay")]
        self.assertEqual((self.server.run(replay).returncode, len(self.letters())), (1, 3))

        self.highwater("dead-letters", "dismiss", self.name, second["id"])
        self.server.kill()
        self.server.start()
        self.assertEqual(self.letters(), [first, third])
        with urllib.request.urlopen(f"http://{self.server.http}/console/dead-letters") as page:
            self.assertIn("2 pending.", page.read().decode())
        self.receiver.reset()
        self.assertIn("out of order", self.shell(replay))
        self.assertIn("no pending dead letters", self.shell(replay))
        self.assertEqual([request.body for request in self.receiver.requests], [original[0].body, original[2].body])
        for request in self.receiver.requests:
            Webhook(SECRET).verify(request.body, request.headers)
            self.assertEqual(request.headers["highwater-replay"], "true")
        self.assertEqual([letter["state"] for letter in self.letters("--all")], ["resolved"] * 3)
        self.assertNotIn("DEAD_LETTERS_PENDING", self.highwater("doctor", check=False))

    def test_a_crash_repeats_no_letter(self):
        self.fail_bad_rows(422)
        self.write([(1, "bad")])
        self.create(TOLERANT | {"offset.flush.interval.ms": "60000"})
        letters = self.wait("the letter is written", self.letters)
        self.server.kill()
        self.server.start()
        self.resume({"offset.flush.interval.ms": "50"})
        self.committed(1)
        self.assertEqual(self.letters(), letters)

    def test_several_pages_and_partitions(self):
        self.highwater("topic", "create", "wide", "--partitions", "3")
        self.fail_bad_rows(422)
        self.write((key, "bad") for key in range(510))
        self.create(TOLERANT | {"errors.deadletterqueue.topic.name": "wide", "http.max.consecutive.rejections": "-1"})
        self.committed(510)
        self.receiver.reset()
        self.highwater("dead-letters", "replay", self.name)
        self.assertEqual(sorted(record["key"]["id"] for record in self.receiver.accepted()), list(range(510)))
        self.assertEqual(self.letters(), [])

    def test_letters_of_earlier_releases(self):
        self.highwater("topic", "create", "earlier")
        context = {"topic": self.topic, "partition": 0, "offset": 4, "connector.name": self.name}
        context |= {"exception.class.name": "X", "exception.message": "odd"}
        headers = " ".join(f"-H __connect.errors.{name}={value}" for name, value in context.items())
        for flags in (headers, ""):
            self.shell(f"kcat -P -b {self.server.kafka} -t earlier {flags}", text='{"note": "old"}\n')
        self.create(TOLERANT | {"errors.deadletterqueue.topic.name": "earlier"})
        self.assertEqual([letter["what"] for letter in self.letters()], ["odd", None])
        self.assertIn("does not name its connector", self.highwater("dead-letters", "replay", self.name, check=False))
        self.assertEqual([(record["offset"], record["headers"]) for record in self.receiver.accepted()], [("4", {})])
        for wrong in ("7", "1:0", "x"):
            self.assertIn("dead letter", self.server.run(["dead-letters", "dismiss", self.name, wrong]).stderr)
        self.highwater("dead-letters", "dismiss", self.name, "--all")
        self.assertEqual(self.letters(), [])

    def test_attempts_show_the_response(self):
        self.respond(lambda request: Response(401, body=[f"\x1b no {request.headers['x-key']} {'é' * 999}".encode()]))
        self.insert("first")
        self.create({"http.headers.X-Key": "hidden-token"})
        self.fails("HTTP_SINK_REFUSED")
        [attempt] = json.loads(self.highwater("webhook", "attempts", self.name, "--output", "json"))["attempts"]
        self.assertEqual((attempt["status"], attempt["response"]), (401, "\x1b no ******** " + "é" * 249))
        self.assertNotIn("\x1b", self.highwater("webhook", "attempts", self.name))
        self.assertIn("WEBHOOK_TEST_FAILED", self.server.run(["webhook", "test", self.name]).stderr)
        self.receiver.reset()
        self.highwater("webhook", "test", self.name)
        [request] = self.receiver.requests
        self.assertEqual(Webhook(SECRET).verify(request.body, request.headers)["value"]["op"], "test")

    def test_conflicting_settings(self):
        transform = {"transforms": "a", "transforms.a.type": "MaskField$Key", "transforms.a.fields": "id"}
        for settings, says in [
            ({"http.retry.max.attempts": "3"}, "requires errors.tolerance=all"),
            (LIMITED | {"http.max.concurrent.requests": "1"}, "above 1"),
            ({"http.url.path": "/{row}"}, "placeholders"),
            ({"http.url.path": "/../{key}"}, "segments"),
            ({"http.url.path": "/{key}", "http.batch.max.records": "2"}, "batches"),
            ({"http.url.path": "/{key}"} | transform, "combined with transforms"),
            ({"http.masks": '[{"column": "a"}]'} | transform, "combined with transforms"),
            ({"http.masks": '[{"colum": "a"}]'}, "http.masks is invalid"),
            ({"http.rules": "["}, "http.rules is invalid"),
        ]:
            with self.subTest(settings), self.assertRaisesRegex(RestError, says):
                self.create(settings)
