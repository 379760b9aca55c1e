"""A pipeline file whose URLs are references."""

# suite: only=no_password_is_stored
# suite: full

import json
import re

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.postgres_source import cheap_verifier
from testing.support.waiting import wait_until

ROTATED = "rotated@s3cret"


class References(ShopTest):
    def setUp(self):
        super().setUp()
        self.serve()
        self.cluster.run("ALTER ROLE app LOGIN")

    def refer(self, name, value):
        file = self.folder / "lake" / f"{name}.secret"
        file.write_text(value + "\n")
        return f"${{file:{file}}}"

    def full_url(self, database, login=f"app:{PASSWORD}"):
        return self.url(database).replace("app@", login + "@")

    def write_urls(self, source, copy, **others):
        destinations = {"replica": {"url": copy}, **others}
        self.file.write_text(json.dumps({"name": "shop", "source": {"url": source}, "destinations": destinations}))

    def write_references(self, **others):
        self.write_urls(*(self.refer(name, self.full_url(name)) for name in ("shop", "copy")), **others)

    def replace_user(self, user):
        self.cluster.run(f"""
            CREATE ROLE {user} LOGIN SUPERUSER PASSWORD '{cheap_verifier(ROTATED)}'; ALTER ROLE app NOLOGIN""")

    def disconnect(self):
        self.cluster.run("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")

    def test_no_password_is_stored_and_a_rotation_is_followed(self):
        lake = self.refer("lake", f"iceberg:{self.folder}/lake/tables")
        hook = f"{self.receiver.origin}/hook?token={self.refer('token', 'first-s3cret')}"
        self.write_references(lake={"url": lake}, hook={"url": hook, "mode": "events"})
        self.apply()
        self.expect("orders", "1|old order")
        exported = self.export_has_empty_plan()
        self.assertEqual(sorted(re.findall(r"url: .*/(\w+)\.secret}", exported)), ["copy", "lake", "shop", "token"])
        self.assertNotIn("password", exported)

        self.replace_user("second")
        for name in "shop", "copy":
            self.refer(name, self.full_url(name, "second:rotated%40s3cret"))
        self.refer("token", "second-s3cret")
        self.receiver.respond = lambda request: 200 if "second" in request.path else 401
        self.disconnect()
        # The sink reads a new table's indexes with its own login to the source.
        self.sql("CREATE TABLE later (id int PRIMARY KEY, code text); CREATE INDEX by_code ON later (code)")
        self.sql("INSERT INTO later VALUES (1, 'a'); INSERT INTO orders VALUES (2, 'new order')")
        self.expect("orders", "1|old order\n2|new order")
        wait_until("the copy has the index", lambda: self.sql("SELECT to_regclass('by_code')", "copy"))
        wait_until("the webhook has the new token", lambda: "new order" in str(self.receiver.accepted()))
        self.assertEqual(self.highwater("pipeline", "export", "shop"), exported)
        self.apply()
        self.export_has_empty_plan()

        self.server.stop()
        files = [file for file in self.folder.rglob("*") if file.is_file() and file.suffix != ".secret"]
        self.assertEqual([file for file in files if b"s3cret" in file.read_bytes()], [])

    def test_the_parts_of_a_url_are_rotated_together(self):
        login = f"{self.refer('user', 'app')}:{self.refer('password', PASSWORD)}"
        self.write_urls(self.full_url("shop", login), self.full_url("copy", login))
        self.apply()
        self.expect("orders", "1|old order")
        self.assertEqual(self.export_has_empty_plan().count(login), 2)

        self.replace_user("third")
        self.refer("user", "third")
        self.refer("password", ROTATED)
        self.disconnect()
        self.sql("UPDATE orders SET note = 'changed'")
        self.expect("orders", "1|changed")

    def test_a_patched_user_is_used_or_rejected(self):
        self.write_references()
        self.apply()
        self.expect("orders", "1|old order")
        self.replace_user("fourth")

        for name, user, password in (
            ("shop", "database.user", "database.password"),
            ("shop-replica", "connection.username", "connection.password"),
        ):
            patch = ["connector", "patch", name, f"{user}=fourth"]
            self.assertIn(f"set {password} too", self.server.run(patch).stderr)
            self.highwater(*patch, f"{password}={ROTATED}")

        self.disconnect()
        self.sql("UPDATE orders SET note = 'patched'")
        self.expect("orders", "1|patched")

    def test_another_database_is_not_followed(self):
        self.write_references()
        self.apply()
        self.expect("orders", "1|old order")
        for name in "shop", "copy":
            self.refer(name, self.full_url("other"))
            self.disconnect()
            self.sql(f"UPDATE orders SET note = '{name}'")
            wait_until("the status says so", lambda: "another database" in self.server.run(["status"]).stdout)
            self.assertIn("another", self.apply(code=3))
            self.assertEqual(self.rows("orders", "other"), "")

            self.refer(name, self.full_url(name))
            self.expect("orders", f"1|{name}")

    def test_a_moved_source_is_followed_in_place(self):
        self.write_references()
        self.apply()
        self.expect("orders", "1|old order")
        self.server.stop()
        self.refer("shop", self.full_url("shop").replace("127.0.0.1", "localhost"))
        self.serve()

        self.assertIn(" --in-place", self.apply("--yes", code=3))
        self.assertIn("database.hostname", self.apply("--in-place"))
        self.sql("UPDATE orders SET note = 'moved'")
        self.expect("orders", "1|moved")
        self.export_has_empty_plan()

    def test_stored_passwords_become_references_without_consent(self):
        self.write_urls(self.full_url("shop"), self.full_url("copy"))
        self.apply()
        self.write_references()
        self.assertNotIn("Read ", self.apply())
        self.assertNotIn("********", str(self.server.rest("GET", "/connectors?expand=info")))
        self.assertIn("No changes", self.apply())

    def test_a_reference_needs_a_provider_and_the_allow_list(self):
        for url, expected in ("${DATABASE_URL}", "write ${env:DATABASE_URL}"), ("${env:UNLISTED}", "allowed_env"):
            self.write_urls(url, self.url("copy"))
            self.assertIn(expected, self.apply(code=3))
