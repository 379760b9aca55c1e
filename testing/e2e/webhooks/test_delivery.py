"""Requests, retries, batches and secrets of the HTTP sink, on the real server."""

# suite: full

import base64
import email.utils
import itertools
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import ClassVar
from unittest import mock

from standardwebhooks import Webhook, WebhookVerificationError

from testing.support import processes
from testing.support.http_sink import SECRET, HttpSinkTest, Receiver, Request, Response
from testing.support.paths import REPOSITORY
from testing.support.server import RestError

OTHER_SECRET = "whsec_" + base64.b64encode(bytes(range(100, 164))).decode()
PAGE = REPOSITORY / "docs" / "applications" / "webhooks.md"


def documented_connector(page: str) -> str:
    (config,) = (block for block in re.findall(r"```json\n(.*?)```", page, re.S) if "connector.class" in block)
    return config


class Delivery(HttpSinkTest):
    sample_port: ClassVar[int]

    @classmethod
    def setUpClass(cls) -> None:
        [cls.sample_port] = processes.free_ports(1)
        super().setUpClass()

    @classmethod
    def urls(cls) -> list[str]:
        return [*super().urls(), f"http://127.0.0.1:{cls.sample_port}/hooks"]

    def test_every_secret_signs_each_attempt(self) -> None:
        waits = iter([Response(429, {"retry-after": "1"})])
        self.respond(lambda _: next(waits, 200))
        note = 'é"\r\nx-injected: 1'
        self.write([(note, note)])
        self.create({"http.signing.secrets": f"{SECRET},\n{OTHER_SECRET}", "http.headers.X-Team": "a ü\n"})
        first, second = self.arrived(2)
        for request, secret in itertools.product([first, second], [SECRET, OTHER_SECRET]):
            record = Webhook(secret).verify(request.body, request.headers)
            self.assertEqual([request.headers[name] for name in ("webhook-id", "idempotency-key")], [record["id"]] * 2)
            self.assertRaises(WebhookVerificationError, Webhook(secret).verify, request.body + b" ", request.headers)
        self.assertEqual(first.body, second.body)
        self.assertLess(int(first.headers["webhook-timestamp"]), int(second.headers["webhook-timestamp"]))
        self.assertGreaterEqual(second.time - first.time, 1)
        team = first.headers["x-team"].encode("latin-1").decode()
        self.assertEqual((team, first.headers["content-type"]), ("a ü", "application/json"))
        self.assertNotIn("x-injected", first.headers)
        place = {"topic": self.topic, "partition": 0, "offset": "0", "headers": {}}
        self.assertEqual(record, record | place | {"key": {"id": note}, "value": {"note": note}})

    def test_a_rotated_signing_secret_needs_no_restart_and_skips_no_record(self) -> None:
        def is_signed(request: Request, secret: str) -> bool:
            try:
                return bool(Webhook(secret).verify(request.body, request.headers))
            except WebhookVerificationError:
                return False

        def send(note: str) -> Request:
            offset = self.offset().get("kafka_offset", 0)
            self.insert(note)
            self.committed(offset + 1)
            return self.receiver.requests[-1]

        file = self.folder / "files" / "signing"
        file.write_text(SECRET)
        self.create({"http.signing.secrets": f"${{file:{file}}}", "errors.tolerance": "all"})
        send("old")
        file.write_text(OTHER_SECRET)
        self.respond(lambda request: 200 if is_signed(request, OTHER_SECRET) and b'"bad"' not in request.body else 400)
        send("new")
        # The rejection makes the sink read the empty file.
        file.write_text("")
        send("bad")
        send("still signed")
        self.assertEqual(self.notes(), ["old", "new", "still signed"])
        file.write_text(f"{OTHER_SECRET} {SECRET}")
        self.wait("a secret is added without a rejection", lambda: is_signed(send("both"), SECRET))

    def test_retry_after_holds_back_other_keys(self) -> None:
        def respond(_: Request) -> int | Response:
            if len(self.receiver.requests) > 1:
                return 200
            date, later = (email.utils.formatdate(seconds, usegmt=True) for seconds in (0, 3000))
            return Response(503, {"date": date, "retry-after": later})

        self.respond(respond)
        self.insert("first")
        self.create()
        self.wait("the status shows it", lambda: re.search(r"HTTP 503.*pause ends in 2\d{3} s", str(self.task())))
        self.write([(2, "second")])
        self.wait("the record is queued", lambda: "2 waiting" in str(self.task()))
        self.stop()
        self.assertEqual(len(self.receiver.requests), 1)

    def test_a_failing_key_holds_only_itself(self) -> None:
        self.respond(lambda request: 500 if b"stuck" in request.body else 200)
        self.write([(1, "a"), (2, "stuck"), (2, "after"), (3, "b")])
        self.create()
        self.committed(1)
        self.expect('"b"')
        self.arrived(len(self.receiver.requests) + 2)
        self.assertEqual((sorted(self.notes()), self.offset()["kafka_offset"]), (["a", "b"], 1))
        self.respond(lambda _: 200)
        self.committed(4)
        self.assertEqual(self.notes()[2:], ["stuck", "after"])

    def test_concurrency_and_memory_are_bounded(self) -> None:
        release = threading.Event()
        self.addCleanup(release.set)
        self.respond(lambda _: 200 if release.wait() else 500)
        self.write((key, key) for key in range(1500))
        self.create({"http.max.concurrent.requests": "3", "http.batch.max.records": "50"})
        self.wait("the queue is full", lambda: re.search(r"'waiting': '1000'", str(self.task())))
        self.assertEqual(len(self.arrived(3)), 3)
        release.set()
        self.committed(1500)
        self.assertEqual(sorted(self.notes()), list(range(1500)))

    def test_a_rejected_batch_is_split(self) -> None:
        bad = {3, 17, 18}
        self.respond(lambda request: 422 if bad & {it["value"]["note"] for it in request.records} else 200)
        self.write((1, note) for note in range(40))
        limits = {"http.batch.max.records": "16", "http.batch.max.bytes": "2000"}
        self.create(limits | {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "split-dead"})
        self.committed(40)
        self.assertEqual(self.notes(), [note for note in range(40) if note not in bad])
        dead = self.shell(f"kcat -C -e -q -b {self.server.kafka} -t split-dead")
        self.assertEqual([json.loads(line)["note"] for line in dead.splitlines()], sorted(bad))
        self.assertIn(max(len(request.body) for request in self.receiver.requests), range(1700, 2001))
        for request in self.receiver.requests:
            self.assertIsInstance(Webhook(SECRET).verify(request.body, request.headers), list)
        ids = [request.headers["webhook-id"] for request in self.receiver.requests]
        self.assertEqual(len(set(ids)), len(ids))

    def test_a_sink_that_only_skips_is_not_moving(self) -> None:
        self.respond(lambda request: 422 if request.records[0]["value"]["note"] == "bad" else 200)
        self.write([(1, "bad")])
        self.create({"errors.tolerance": "all"})

        def status_after(note: str) -> str:
            self.write([(1, note)])
            return self.highwater("status", check=False)

        self.wait("the skips are shown", lambda: "Skipping bad records and delivering none" in status_after("bad"))
        self.wait("it is moving", lambda: re.search(rf"^{self.name} +moving", status_after("good"), re.M))

    def test_slow_and_endless_responses_end(self) -> None:
        release = threading.Event()
        self.addCleanup(release.set)
        responses = iter(
            [
                lambda: 500 if release.wait() else 500,
                lambda: Response(500, {"x-large": "x" * 2_000_000}),
                lambda: Response(500, body=itertools.repeat(b"x" * 65536)),
            ]
        )
        drip = (b"x" for _ in iter(lambda: release.wait(0.05), True))
        self.respond(lambda _: next(responses, lambda: Response(200, body=drip))())
        self.insert("first")
        self.create({"http.request.timeout.ms": "500"})
        self.committed(1)
        self.assertEqual(len({request.headers["webhook-id"] for request in self.arrived(4)}), 1)

    def test_a_paused_task_does_not_retry(self) -> None:
        self.respond(lambda _: 503)
        self.insert("first")
        self.create()
        self.arrived(2)
        self.highwater("connector", "pause", self.name)

        def is_quiet() -> bool:
            count = len(self.receiver.requests)
            time.sleep(0.5)
            return len(self.receiver.requests) == count

        self.wait("the retries end", is_quiet)
        self.respond(lambda _: 200)
        self.resume()
        self.committed(1)

    def test_secrets_are_never_shown(self) -> None:
        token = self.folder / "files" / "token"
        token.write_text("hidden-reference\n")
        statuses = iter([503, 400, 200, 403])
        self.respond(lambda request: Response(next(statuses), body=[f"{request.path} {request.headers}".encode()]))
        self.write((1, note) for note in range(3))
        self.create(
            {
                "http.url": self.receiver.origin.replace("//", "//ann:hidden-word@") + "/hooks/hidden?key=hidden",
                "http.headers.X-Literal": "hidden-literal",
                "http.headers.X-Reference": f"Bearer ${{file:{token}}}",
                "errors.tolerance": "all",
                "errors.log.enable": "true",
                "errors.deadletterqueue.topic.name": "secrets-dead",
                "errors.deadletterqueue.context.headers.enable": "true",
            }
        )
        self.fails("HTTP_SINK_REFUSED")
        request = self.receiver.requests[0]
        self.assertEqual(request.path, "/hooks/hidden?key=hidden")
        self.assertEqual(request.headers["x-reference"], "Bearer hidden-reference")
        self.assertEqual(request.headers["authorization"], "Basic " + base64.b64encode(b"ann:hidden-word").decode())
        dead = self.shell(f"kcat -C -e -q -b {self.server.kafka} -t secrets-dead -f '%h %s'")
        self.assertIn("HTTP 400 Bad Request", dead)
        shown = dead + json.dumps(self.rest("GET", "/status")) + Path(self.server.log).read_text()
        for secret in ("hidden", "Custom reason", SECRET[6:], request.headers["authorization"]):
            self.assertNotIn(secret, shown)
        self.assertNotRegex(json.dumps(self.rest("GET", "/config")), "hidden-|whsec_")

    def test_invalid_settings_are_rejected(self) -> None:
        other = self.enterContext(Receiver())
        login = {"http.url": self.receiver.origin.replace("//", "//ann:hidden@") + "/hooks"}
        for key, value, says, more in [
            ("http.url", f"{other.origin}/hooks/hidden", f"--allow-url {other.origin}", {}),
            ("http.url", f"{self.receiver.origin}/hooks/../hidden", "worker.allowed_urls", {}),
            ("http.url", "hidden", "https://", {}),
            ("http.signing.secrets", "whsec_hiddenAA", "24 to 64 bytes", {}),
            ("http.headers.Host", "hidden", "the sink controls", {}),
            ("http.headers.a b", "hidden", "header name", {}),
            ("http.headers.a", "hidden\r\nb: c", "line breaks", {}),
            ("http.headers.a", "hidden", "repeats", {"http.headers.A": "hidden"}),
            ("http.headers.authorization", "hidden", "cannot be combined", login),
            ("http.body", "row", "does not name its operation", {"http.batch.max.records": "2"}),
            ("http.retry.statuses", "200", "300 to 599", {}),
            ("http.tls.key", "hidden", "no effect", {}),
        ]:
            with self.subTest(key=key, value=value), self.assertRaises(RestError) as raised:
                self.create(more | {key: value})
            self.assertRegex(str(raised.exception), f"{re.escape(key)} .*{re.escape(says)}")
            self.assertNotIn("hidden", str(raised.exception))

    def test_converters_and_transforms_apply(self) -> None:
        self.shell(f"kcat -P -b {self.server.kafka} -t {self.topic}", text='{"a":{"b":1},"c":2}\n{"a":null,"c":2}\n')
        converter = {"value.converter": "JsonConverter", "value.converter.schemas.enable": "false"}
        extract = {"transforms": "a", "transforms.a.type": "ExtractField$Value", "transforms.a.field": "a"}
        self.create(converter | extract | {"http.body": "value", "http.signing.secrets": ""})
        self.assertEqual([request.body for request in self.arrived(2)], [b'{"b":1}', b"null"])
        self.assertNotIn("webhook-signature", self.receiver.requests[0].headers)

    def test_the_documented_receiver_works(self) -> None:
        page = PAGE.read_text().replace(":8000", f":{self.sample_port}")
        script, output = self.folder / "receiver.py", self.folder / "receiver.out"
        script.write_text(re.findall(r"```python\n(.*?)```", page, re.S)[0])
        command, environment = [sys.executable, script, str(self.sample_port)], os.environ | {"WEBHOOK_SECRET": SECRET}
        self.addCleanup(processes.stop, processes.start(command, output, cwd=self.folder, env=environment))

        def listens() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.sample_port)) == 0

        self.wait("the receiver listens", listens)
        config = json.loads(documented_connector(page))
        self.insert("first")
        self.create(config | {"topics": self.topic, "http.signing.secrets": OTHER_SECRET})
        self.fails("HTTP_SINK_REFUSED")
        self.rest("PATCH", "/config", {"http.signing.secrets": SECRET})
        self.committed(1)
        self.stop()
        self.rest("DELETE", "/offsets")
        self.insert("second")
        self.resume({"http.batch.max.records": "10"})
        self.committed(2)
        self.assertEqual(re.findall(r"'note': '(\w+)'", output.read_text()), ["first", "second"])

    def test_the_documented_commands_work(self) -> None:
        page = PAGE.read_text().replace(":8000", f":{self.sample_port}")
        (self.folder / "hook.json").write_text(documented_connector(page))
        flags = re.findall(r"`highwater server (.*?)`", page)[0].split()
        self.addCleanup(self.serve)
        self.enterContext(mock.patch.dict(os.environ, WEBHOOK_SECRET=SECRET))
        for settings, more in [(re.findall(r"```toml\n\[worker\]\n(.*?)```", page, re.S)[0], []), ("\n", flags)]:
            with mock.patch.object(self.server.home, "flags", return_value=self.server.home.flags() + more):
                self.serve(re.sub(r"^(?=\w)", "worker.", settings, flags=re.M))
            create = re.findall(r"`(highwater connector create .*?)`", page)[0]
            self.shell(f"cd {self.folder} && {create} && highwater connector delete hook")


class Tls(HttpSinkTest):
    def certificate(self, name: str) -> tuple[str, str]:
        """Creates a self-signed certificate for the loopback address, and returns its file and the key's."""
        certificate, key = (str(self.folder / "files" / f"{name}.{kind}") for kind in ("pem", "key"))
        command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name}"
        command += " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
        subprocess.run([*command.split(), "-out", certificate, "-keyout", key], check=True, capture_output=True)
        return certificate, key

    def test_both_sides_are_verified(self) -> None:
        server, client = self.certificate("server"), self.certificate("client")
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=client[0])
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_cert_chain(*server)
        receiver = self.enterContext(Receiver(context))
        self.serve(f"worker.allowed_urls = ['{receiver.origin}']")
        self.insert("first")
        identity = {"http.tls.certificate": f"${{file:{client[0]}}}", "http.tls.key": f"${{file:{client[1]}}}"}
        trusted = self.folder / "files" / "trusted.pem"
        trusted.write_text(Path(client[0]).read_text())
        self.create(identity | {"http.url": receiver.origin, "http.tls.ca": f"${{file:{trusted}}}"})
        self.wait("the status names TLS", lambda: "TLS failed: invalid peer certificate" in str(self.task()))
        self.assertEqual(receiver.requests, [])
        # A replaced file needs no command.
        trusted.write_text(Path(server[0]).read_text())
        self.wait("the record arrives", receiver.accepted)
