"""Compares the tokens of Amazon MSK's IAM login with those of AWS's signer. No real service takes part."""

# suite: part=apache-oauth full

import base64
import ssl
import struct
import subprocess
import tempfile
import threading
import unittest
from contextlib import suppress
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer
from urllib.parse import parse_qs, urlsplit

from testing.support.aws_credentials import KEY_ID, SECRET_KEY, SESSION_TOKEN, CredentialService
from testing.support.kafka import Running
from testing.support.packages import python_with, run
from testing.support.server import Server, build

METADATA, HANDSHAKE, API_VERSIONS, AUTHENTICATE = 3, 17, 18, 36
KEYS = {"access.key.id": KEY_ID, "secret.access.key": SECRET_KEY, "session.token": SESSION_TOKEN}

AWS_SIGNER = """
import datetime, sys
from unittest import mock
from aws_msk_iam_sasl_signer import MSKAuthTokenProvider
from botocore.credentials import Credentials

now = datetime.datetime.strptime(sys.argv[1], "%Y%m%dT%H%M%SZ")
with mock.patch("botocore.auth.get_current_datetime", return_value=now):
    print(getattr(MSKAuthTokenProvider, "__construct_auth_token")("eu-west-1", Credentials(*sys.argv[2:]))[0])
"""


def decode(token):
    """Returns the address and the parameters of a token's URL."""
    url = urlsplit(base64.urlsafe_b64decode(token + "==").decode())
    parameters = parse_qs(url.query)
    del parameters["User-Agent"]
    return url[:3], parameters


class Broker(StreamRequestHandler):
    """Records the token of a login. It offers no usable Metadata version, so a command ends at once."""

    def handle(self):
        with suppress(OSError):
            while prefix := self.rfile.read(4):
                request = self.rfile.read(int.from_bytes(prefix))
                response = request[4:8] + self.answer(request)
                self.wfile.write(len(response).to_bytes(4) + response)

    def answer(self, request):
        key, version = struct.unpack_from(">hh", request)
        if key == API_VERSIONS:
            apis = [(METADATA, 99, 99), (HANDSHAKE, 1, 1), (AUTHENTICATE, 1, 1)]
            listed = b"".join(struct.pack(">hhh", *api) for api in apis)
            return struct.pack(">hi", 35 if version else 0, len(apis)) + listed
        if key == HANDSHAKE:
            return struct.pack(">hi", 0, 0)
        self.server.tokens.append(request.split(b"auth=Bearer ")[1].rstrip(b"\x01").decode())
        return struct.pack(">hhiq", 0, -1, 0, 0)


class IamLogin(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.certificate = self.folder / "broker.pem"
        key = self.folder / "broker.key"
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=broker"
        command += " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
        subprocess.run([*command.split(), "-keyout", key, "-out", self.certificate], check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate, key)

        self.broker = ThreadingTCPServer(("127.0.0.1", 0), Broker)
        self.broker.socket = context.wrap_socket(self.broker.socket, server_side=True)
        self.broker.tokens = []
        service = CredentialService()
        for server in self.broker, service:
            self.enterContext(server)
            threading.Thread(target=server.serve_forever).start()
            self.addCleanup(server.shutdown)

        self.url = service.url
        self.identity = self.folder / "identity"
        self.identity.write_text("identity")
        self.role = {"role.arn": "role", "sts.endpoint": self.url, "token.file": self.identity}

    def log_in(self, settings, *lines):
        """Runs a command with these settings after `sasl.aws.`, and returns its errors."""
        common = ["security.protocol=SASL_SSL", "sasl.mechanism=OAUTHBEARER", "sasl.aws.region=eu-west-1"]
        common += [f"ssl.ca.location={self.certificate}"]
        properties = self.folder / "client.properties"
        properties.write_text("\n".join([*common, *(f"sasl.aws.{k}={v}" for k, v in settings.items()), *lines]))

        server = Server(build(), self.folder, Running(f"127.0.0.1:{self.broker.server_address[1]}"))
        errors = server.run(["topic", "list", "--kafka-config", properties]).stderr
        self.assertNotIn("s3cret", errors)
        return errors

    def test_token_equals_that_of_the_aws_signer(self):
        python = python_with(["aws-msk-iam-sasl-signer-python==1.0.2"])
        for settings in (
            KEYS,
            {"metadata.endpoint": self.url},
            {"container.endpoint": f"{self.url}/keys"},
            {"container.endpoint": f"{self.url}/keys", "token.file": self.identity},
            self.role,
        ):
            with self.subTest(list(settings)):
                self.broker.tokens.clear()
                errors = self.log_in(settings)
                self.assertTrue(self.broker.tokens, errors)

                address, parameters = decode(self.broker.tokens[0])
                expected = run(python, "-c", AWS_SIGNER, *parameters["X-Amz-Date"], *KEYS.values())
                self.assertEqual((address, parameters), decode(expected.strip()))

    def test_rejected_identity_is_not_printed(self):
        self.identity.write_text("s3cret-identity")
        self.assertIn("rejected the request with status 403", self.log_in(self.role))

    def test_no_token_is_sent_to_an_unverified_broker(self):
        self.assertIn("left at https", self.log_in(self.role, "ssl.endpoint.identification.algorithm="))
        self.assertIn("certificate", self.log_in(self.role, "ssl.ca.location="))
        self.assertEqual(self.broker.tokens, [])
