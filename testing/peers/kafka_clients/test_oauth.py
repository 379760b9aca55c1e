"""A server logs in to Apache Kafka with OAUTHBEARER. The identity provider is a mock, and its tokens are unsigned."""

# suite: part=apache-oauth full

import base64
import json
import tempfile
import threading
import time
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from testing.support.kafka import Apache
from testing.support.server import Server, build
from testing.support.waiting import wait_until

SECRET = "s3cret+/=&"
MODULE = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
LOGIN = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url="


def token(seconds):
    parts = [{"alg": "none"}, {"sub": "app", "exp": int(time.time()) + seconds}]
    return "".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") + "." for part in parts)


class Provider(BaseHTTPRequestHandler):
    def do_POST(self):
        form = self.rfile.read(int(self.headers["Content-Length"])).decode()
        login = base64.b64decode(self.headers["Authorization"].removeprefix("Basic ")).decode()
        self.server.forms.append(form)
        is_known = login == f"app:{SECRET}"
        answer = {"access_token": token(3600), "expires_in": 2} if is_known else {"error": login}
        self.send_response(200 if is_known else 401)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    def log_message(self, *_):
        pass


class Tokens(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.kafka = Apache(cls.folder, 0, "sasl_plaintext")
        cls.addClassCleanup(cls.kafka.stop)
        settings = [
            "security=sasl_plaintext",
            "sasl.enabled.mechanisms=OAUTHBEARER",
            f'listener.name.client.oauthbearer.sasl.jaas.config={MODULE} required unsecuredLoginStringClaim_sub="a";',
            "connections.max.reauth.ms=5000",
        ]
        cls.kafka.run("start", cls.kafka.folder, "0", *settings)
        cls.kafka.address = cls.kafka.bootstrap = cls.kafka.read("bootstrap")
        cls.properties = Path(cls.kafka.folder, "client.properties")

    def setUp(self):
        self.server = Server(build(), self.folder, self.kafka)
        self.addCleanup(self.server.stop)
        self.provider = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Provider))
        self.provider.forms = []
        threading.Thread(target=self.provider.serve_forever).start()
        self.addCleanup(self.provider.shutdown)

    def use_credentials(self, secret):
        self.properties.write_text(
            f"{LOGIN}http://127.0.0.1:{self.provider.server_port}/token\n"
            f'sasl.jaas.config={MODULE} required clientId="app" clientSecret="{secret}" scope="a b";\n'
        )

    def list_topics(self):
        return self.server.run(["topic", "list", "--kafka-config", self.properties])

    def test_server_renews_its_token(self):
        self.use_credentials(SECRET)
        self.server.start()
        at_start = len(self.provider.forms)
        wait_until("two more tokens are fetched", lambda: len(self.provider.forms) >= at_start + 2)

        self.assertEqual(set(self.provider.forms), {"grant_type=client_credentials&scope=a+b"})
        self.assertEqual(self.list_topics().returncode, 0)
        self.assertTrue(self.server.answers("/connectors"))
        self.assertNotIn("s3cret", Path(self.server.log).read_text())

    def test_wrong_secret_is_not_printed(self):
        self.use_credentials("s3cret-wrong")
        refused = self.list_topics()
        self.assertEqual(refused.returncode, 4, refused.stderr)
        self.assertIn("rejected client app with status 401", refused.stderr)
        self.assertNotIn("s3cret", refused.stderr)

    def test_expired_token_in_a_file_is_rejected(self):
        file = self.folder / "token"
        self.properties.write_text(f"{LOGIN}{file.as_uri()}\n")
        file.write_text(token(3600) + "\n")
        listed = self.list_topics()
        self.assertEqual(listed.returncode, 0, listed.stderr)

        file.write_text(token(-3600))
        self.assertIn("the broker rejected the OAUTHBEARER token", self.list_topics().stderr)
