"""The libraries on the real server and real stores."""

# suite: part=libraries-asyncio only=asyncio full rotates

import base64
import os
import unittest

from testing.e2e.libraries.driver import in_each
from highwater_client import Checkpoint, CheckpointTaken, Scope, SqliteStore
from highwater_client.postgres import PostgresStore
from testing.e2e.libraries.programs import run, rust
from testing.e2e.libraries.scripted import Scripted, change
from testing.e2e.libraries.shop import opened
from testing.support.waiting import wait_until

PASSWORD = "not-to-be-printed"
# The CA states no key usage, as `openssl req -x509` writes it.
CREDENTIALS = f"""
new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
$new -subj /CN=ca -keyout ca.key -out ca.pem
for name in server ann; do
    $new -subj /CN=$name -keyout $name.key -out $name.pem -CA ca.pem -CAkey ca.key \\
        -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
done
echo {PASSWORD} > password
"$0" user add ann --users-file users.toml --role admin --password-file password
"$0" user token ann --users-file users.toml --label test --to-file token
"""
SECURED = """
access.users_file = "{0}/users.toml"
[http.tls]
cert = "{0}/server.pem"
key = "{0}/server.key"
client_ca = "{0}/ca.pem"
client_auth = "optional"
principal_rules = "RULE:CN=([a-z]+)/$1/"
"""


def setUpModule():
    global shop
    shop = unittest.enterModuleContext(opened())
    binary = os.path.abspath(shop.server.binary)
    run("sh", "-ec", CREDENTIALS, binary, cwd=shop.folder)


def configure_trail(*settings):
    run(shop.server.binary, "topic", "set", "shop", *settings, "--bootstrap", shop.server.kafka)


def payment(probe, number):
    """Reads up to a payment; the changes so far."""
    changes = []
    while not changes or changes[-1].get("after", {}).get("id") != number:
        changes += probe.take()["changes"]
    return changes


def current_ids(probe):
    """Reads until the probe has caught up. Returns the ids of the payments that it received."""
    ids = set()
    while True:
        batch = probe.take()
        ids |= {record["after"]["id"] for record in batch["changes"] if "after" in record}
        if batch["caught_up"]:
            return ids


class Server:
    def test_each_store_refuses_a_second_writer_and_is_read_by_the_other_library(self):
        for store, place in {"file": self.folder, "sqlite": self.folder / "db", "postgres": shop.conninfo}.items():
            if (store, self.language) == ("sqlite", "typescript"):  # it has no SQLite store
                continue
            other = rust("probe") if (store, self.language) == ("sqlite", "python") else self.other
            start = lambda pos, **it: self.probe(Scripted(self, [[change(pos)]]).url, store=store, place=place, **it)
            first = start("1")
            first.ask("next")
            second = start("2", command=other)
            refusal = second.ask("next").get("error")
            self.assertEqual(first.ask("commit"), {})
            self.assertEqual(refusal or second.ask("commit")["error"], "checkpoint_taken")
            first.kill()
            self.assertEqual(start("3", command=other).take()["committed"], "1")
            self.assertIsNone(start("3", stream="another").take()["committed"])

    def test_what_is_committed_after_now_comes_though_the_client_was_away(self):
        payment(self.probe(shop.url, consumer=self.name + "-witness"), shop.pay(1))
        first = self.probe(shop.url, begin="now")
        self.assertEqual(first.take()["changes"], [])
        first.kill()
        number = shop.pay(2)
        self.assertEqual(len(payment(self.probe(shop.url, begin="now"), number)), 2)

    def test_what_retention_took_is_an_error_or_told(self):
        first = self.probe(shop.url, begin="now")
        first.take()
        first.kill()
        self.addCleanup(configure_trail, "segment.bytes=1073741824", "retention.bytes=-1")
        configure_trail("segment.bytes=1024", "retention.bytes=4096")

        def refusal():
            shop.pay(1)
            probe = self.probe(shop.url)
            answer = probe.ask("next")
            probe.kill()
            return answer.get("error") == "position_gone" and answer

        self.assertTrue(wait_until("the position is gone", refusal)["oldest"])
        self.assertIn("records_purged", self.probe(shop.url, accept_gaps=True).take()["gaps"])

        configure_trail("segment.bytes=1073741824", "retention.bytes=-1")
        self.assertTrue(self.probe(shop.url, consumer="late").take()["history_incomplete"])
        if self.language != "rust":  # its probe has no tracing subscriber
            self.assertIn("start a new consumer with begin=snapshot", (self.folder / "log").read_text())
        shards = [self.probe(shop.url, consumer=f"shard{n}", begin="snapshot", shard=f"{n}/2") for n in range(2)]
        expected = list(map(int, shop.sql("SELECT id FROM payments ORDER BY id;")))
        self.assertEqual(sorted(number for probe in shards for number in current_ids(probe)), expected)

    def test_another_contract_is_final(self):
        shop.stream(self.name, qualityOfService="atMostOnce")
        first = self.probe(shop.url, stream=self.name)
        first.take()
        first.kill()
        shop.stream(self.name, "PATCH", encoding={"json": {"omitNullColumnValues": True}})
        self.assertEqual(self.probe(shop.url, stream=self.name).error(), "contract_changed")

    def test_the_newer_of_a_name_ends_the_older(self):
        older = self.probe(shop.url, begin="now")
        older.take()
        self.probe(shop.url, place=self.folder / "another").take()
        with self.assertRaisesRegex(AssertionError, "consumer_fenced"):
            for _ in range(6):
                older.take()

    def test_a_large_value_comes_whole_in_chunks_of_cloud_events(self):
        chunked = {"json": {"maxRecordSize": 131072, "truncateOrChunk": "chunk"}}
        shop.stream(self.name, cloudEventsFormat=True, encoding=chunked)
        [number] = shop.sql("""INSERT INTO payments VALUES (DEFAULT, 1, repeat('"ü', 40000)) RETURNING id;""")
        changes = payment(self.probe(shop.url, stream=self.name), int(number))
        self.assertEqual(changes[-1]["after"]["note"], '"ü' * 40000)

    def test_logins_over_tls_and_none_is_printed(self):
        url, at = self.secure(), shop.folder
        token = (at / "token").read_text()
        for login in ({"token": token}, {"password": PASSWORD}, {"certificate": at / "ann.pem", "key": at / "ann.key"}):
            self.probe(url, ca=at / "ca.pem", consumer=min(login), **login).take()
        self.assertEqual(self.probe(url, ca=at / "ca.pem", token=PASSWORD).error(), "HTTP_LOGIN_FAILED")
        self.assertEqual(self.probe(url, token=token).error(), "tls_failed")
        unfit = {"certificate": at / "ca.pem", "key": at / "ca.key"}
        self.assertEqual(self.probe(url, ca=at / "ca.pem", **unfit).error(), "tls_failed")
        for secret in (token.strip(), PASSWORD, base64.b64encode(f"ann:{PASSWORD}".encode()).decode()):
            self.assertNotIn(secret, (self.folder / "log").read_text())

    def secure(self):
        """The server with TLS and users for the time of a test; clients try until it is up."""
        server, config = shop.server, self.folder / "secured.toml"
        config.write_text(SECURED.format(shop.folder))
        server.kill()
        self.addCleanup(server.start)
        server.spawn(config)
        self.addCleanup(server.kill)
        return f"wss://{server.http}"


Rust, Python, TypeScript, Asyncio = in_each(Server)


class Transactions(unittest.TestCase):
    def test_the_effect_of_a_second_writer_is_rolled_back(self):
        for store in (SqliteStore(":memory:"), PostgresStore(shop.conninfo)):
            self.addCleanup(store.close)
            late = Checkpoint(Scope("a", "b"), "1", "2")
            store.enrol(late.scope)
            with self.assertRaises(CheckpointTaken), store.transaction(late) as sink:
                sink.execute("CREATE TABLE effect (n int)")
            store.connection.execute("CREATE TABLE effect (n int)")
