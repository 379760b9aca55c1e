"""Servers that ask who comes. `reader` may read the stream `shop`, `visitor` nothing."""


import requests
from testing.support.packages import run
from testing.support.server import Server

PASSWORD = "a-password-for-proofs"
USERS = {"admin": ["--role", "admin"], "reader": ["--grant", "read stream shop"], "visitor": []}
KAFKA_LOGIN = {
    "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": PASSWORD,
}  # fmt: skip


class WithUsers(Server):
    """In the clear."""

    scheme = "http"

    def start(self):
        self.configure(self.prepare())
        super().start()

    def prepare(self):
        """Makes the files that it needs; the configuration that names them."""
        users, password = self.folder / "users.toml", self.folder / "password"
        password.write_text(PASSWORD)
        for name, rights in USERS.items():
            run(self.binary, "user", "add", name, f"--users-file={users}", f"--password-file={password}", *rights)
        return f'access.users_file = "{users}"\n'

    def rest(self, method, path, body=None):
        """One request of the administrator; the answer's text."""
        url, authority = f"{self.scheme}://{self.http}{path}", str(self.folder / "ca.pem")
        answer = requests.request(method, url, json=body, auth=("admin", PASSWORD), verify=authority, timeout=60)
        answer.raise_for_status()
        return answer.text


class WithTls(WithUsers):
    """A certificate may stand for a user."""

    scheme = "https"

    def prepare(self):
        self.certify("ca", "-addext", "keyUsage=keyCertSign")
        for name in ("server", "reader", "visitor"):
            extensions = ["-addext", "basicConstraints=CA:FALSE", "-addext", "subjectAltName=IP:127.0.0.1"]
            self.certify(name, "-CA", "ca.pem", "-CAkey", "ca.key", *extensions)
        tls = {
            "cert": self.folder / "server.pem", "key": self.folder / "server.key", "client_ca": self.folder / "ca.pem",
            "client_auth": "optional", "principal_rules": "RULE:CN=([a-z]+)/$1/",
        }  # fmt: skip
        return super().prepare() + "".join(f'http.tls.{key} = "{value}"\n' for key, value in tls.items())

    def certify(self, name, *options):
        """A key and its certificate; of RSA, since generated clients in Java take no other."""
        files = ["-keyout", f"{name}.key", "-out", f"{name}.pem"]
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}", *files, *options, cwd=self.folder)
