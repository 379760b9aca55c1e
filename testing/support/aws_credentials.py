"""A stand-in for the services from which a program on AWS gets its credentials."""

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, urlsplit

KEY_ID, SECRET_KEY, SESSION_TOKEN = "AKIDEXAMPLE", "s3cret/Key+", "to/ken+=" * 150
KEYS = {"AccessKeyId": KEY_ID, "SecretAccessKey": SECRET_KEY, "Expiration": "2999-01-01T00:00:00Z"}


class CredentialService(ThreadingHTTPServer):
    """Plays the instance metadata service, a container's agent and the token service. It records each path."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.paths: list[str] = []


class Handler(BaseHTTPRequestHandler):
    server: CredentialService

    def do_GET(self) -> None:
        is_list = self.path.endswith("/security-credentials/")
        self.reply("role" if is_list else json.dumps(KEYS | {"Token": SESSION_TOKEN}))

    def do_PUT(self) -> None:
        self.reply("session")

    def do_POST(self) -> None:
        query = parse_qs(urlsplit(self.path).query)
        if (query["WebIdentityToken"], query["RoleSessionName"]) != (["identity"], ["highwater"]):
            # The body repeats the rejected token, which Highwater must not print.
            self.reply(self.path, 403)
            return

        fields = KEYS | {"SessionToken": SESSION_TOKEN}
        body = "".join(f"<{name}>{value}</{name}>" for name, value in fields.items())
        for name in "Credentials", "AssumeRoleWithWebIdentityResult", "Response":
            body = f"<{name}>{body}</{name}>"
        self.reply(body)

    def reply(self, body: str, status: int = 200) -> None:
        self.server.paths.append(self.path)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, format: str, *args: Any) -> None:
        """Keeps the test's output clean."""
