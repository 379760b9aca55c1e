"""A fallback to clear text shows in the plan and the status, until its remedy is followed."""

# suite: part=pipelines/tls-fallback full

import subprocess

from testing.e2e.pipelines.shop import ShopTest
from testing.support.waiting import wait_until

WARNINGS = [f"the connection to the {role} is not encrypted" for role in ("source", "target")]
ENCRYPTION = """SELECT string_agg(DISTINCT ssl::text, ',') FROM pg_stat_ssl JOIN pg_stat_activity USING (pid)
    WHERE usename = 'app'"""
# psql supports this cipher, and Highwater does not.
CBC_ONLY = "ECDHE-ECDSA-AES128-SHA256"


class Fallback(ShopTest):
    def configure(self, **settings: str) -> None:
        for name, value in settings.items():
            self.cluster.run(f"ALTER SYSTEM SET {name} = '{value}'")
        self.cluster.control("reload")

    def break_tls(self) -> None:
        create = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db"
        files = "-keyout server.key -out server.crt"
        subprocess.run(f"{create} {files}".split(), cwd=self.folder, check=True, capture_output=True)
        for name in "server.key", "server.crt":
            self.cluster.put(name, (self.folder / name).read_text())
        self.configure(ssl="on", ssl_max_protocol_version="TLSv1.2", ssl_ciphers=CBC_ONLY)

    def status(self) -> str:
        return " ".join(self.server.run(["status"]).stdout.split())

    def test_both_ends_warn_until_they_have_reconnected_with_tls(self) -> None:
        self.serve()
        self.write({"copy": self.login("copy")})
        self.assertNotIn("not encrypted", self.highwater("pipeline", "plan", self.file))

        self.break_tls()
        plan = " ".join(self.highwater("pipeline", "plan", self.file).split())
        self.assertEqual([plan.count(warning) for warning in WARNINGS], [1, 1], plan)

        self.apply()
        self.expect("orders", "1|old order")
        wait_until(
            "both ends warn", lambda: all(it in self.status() for it in WARNINGS), every=0.5, details=self.status
        )
        self.assertEqual(self.cluster.run(ENCRYPTION), "false")

        self.configure(ssl_ciphers="HIGH")
        for connector in self.server.rest("GET", "/connectors"):
            self.highwater("connector", "restart", connector)
        wait_until(
            "every session is encrypted", lambda: self.cluster.run(ENCRYPTION) == "true", every=0.5, details=self.status
        )
        self.sql("INSERT INTO orders VALUES (2, 'new order')")
        self.expect("orders", "1|old order\n2|new order")
        wait_until("the warnings end", lambda: "not encrypted" not in self.status(), every=0.5, details=self.status)
