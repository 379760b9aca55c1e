"""Logins, TLS, and servers that are full, stalled or unsuitable."""

# suite: part=keyed/redis-servers full
# suite: repeat part=keyed/redis-servers-valkey full needs=micromamba env=VALKEY_RELEASE=9.1

import re
import subprocess

from testing.e2e.keyed.harness import KeyedTest
from testing.e2e.keyed.redis_store import RedisStore
from testing.e2e.keyed.relay import StallingRelay
from testing.e2e.pipelines.shop import PASSWORD
from testing.support import processes
from testing.support.paths import REPOSITORY
from testing.support.redis import Redis

LOGIN = {"password": "${env:SHOP_PASSWORD}"}


def documented_rights():
    """Returns the commands of the manual's ACL, without INFO."""
    page = (REPOSITORY / "docs/copies/redis.md").read_text()
    rule = re.search(r"^ACL SETUSER .*", page, re.MULTILINE)[0]
    return [word for word in rule.split() if word.startswith("+") and word != "+info"]


class Servers(KeyedTest):
    start_store = RedisStore

    def setUp(self):
        super().setUp()
        self.redis = self.store.redis

    def configure(self, name, value):
        self.addCleanup(self.redis.call, "CONFIG", "SET", *self.redis.call("CONFIG", "GET", name))
        self.redis.call("CONFIG", "SET", name, value)

    def add_user(self, *keys):
        self.addCleanup(self.redis.call, "ACL", "DELUSER", "feed")
        self.redis.call("ACL", "SETUSER", "feed", "on", f">{PASSWORD}", "~__highwater:*", *keys, *documented_rights())
        return f"redis://feed@127.0.0.1:{self.port}"

    def other_server(self, *options):
        redis = Redis(*options)
        self.addCleanup(redis.stop)
        self.connect_to(redis.port)
        return redis

    def test_a_user_with_the_least_rights_in_another_database(self):
        url = self.add_user("~orders:*") + "/3"
        reason = self.refusal(url=url, password="wrong-s3cret")
        self.assertIn("rejected the login", reason)
        self.assertNotIn("wrong-s3cret", reason)
        self.assertIn("lacks a permission", self.refusal(url=url, **LOGIN))

        self.assertIn("eviction policy cannot be checked", self.deliver(url=url, tables=["orders"], **LOGIN))
        self.sql("TRUNCATE orders; INSERT INTO orders VALUES (2, 'new')")
        self.eventually("database 3 has the row", lambda: list(self.redis.strings("o*", database=3)) == ["orders:2"])
        self.verify()
        self.assertEqual(self.redis.call("DBSIZE"), 0)
        self.assertNotIn(PASSWORD, self.export_has_empty_plan() + self.status())

    def test_a_revoked_key_pattern_stops_only_its_table(self):
        url = self.add_user("~orders:*", "~customers:*")
        self.deliver(url=url, tables=["orders", "customers"], **LOGIN)
        self.mirrors("orders", "customers")
        self.redis.call("ACL", "SETUSER", "feed", "resetkeys", "~__highwater:*", "~customers:*")
        self.sql("UPDATE orders SET note = 'changed'; UPDATE customers SET name = 'Grace'")
        self.mirrors("customers")
        self.reports("lacks a permission")

        self.redis.call("ACL", "SETUSER", "feed", "~orders:*")
        self.mirrors("orders")

    def test_a_service_with_one_password_and_without_config(self):
        redis = self.other_server("--rename-command", "CONFIG", "")
        redis.call("ACL", "SETUSER", "default", f">{PASSWORD}")
        self.assertIn("rejected the login", self.refusal())
        self.assertNotIn("cannot be checked", self.deliver(**LOGIN))
        self.assertRegex(self.verify(), r"public.orders +1 +equal")

    def test_invalidation_without_info(self):
        keys = {"mode": "invalidate", "keys": {"orders": "order:{id}"}}
        self.assertIn("may not run INFO", self.deliver(url=self.add_user("~order:*"), **keys, **LOGIN))
        self.redis.call("SET", "order:1", "theirs")
        self.sql("UPDATE orders SET note = 'changed'")
        self.eventually("the key is deleted", lambda: not self.redis.call("DBSIZE"))

    def test_tls_with_a_client_certificate(self):
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
        subprocess.run(
            f"openssl req -x509 {key} -subj /CN=ca -keyout ca.key -out ca.crt"
            f" && openssl req -x509 {key} -subj /CN=cache -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt"
            " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false",
            shell=True, cwd=self.folder, check=True, capture_output=True,
        )  # fmt: skip
        authority, certificate, secret = (self.folder / name for name in ("ca.crt", "tls.crt", "tls.key"))
        [port] = processes.free_ports(1)
        files = ["--tls-ca-cert-file", authority, "--tls-cert-file", certificate, "--tls-key-file", secret]
        redis = self.other_server("--tls-port", port, *files)
        url, plain = f"valkeys://127.0.0.1:{port}", f"valkey://127.0.0.1:{port}"
        self.allow(url, plain)

        self.assertIn("certificate", self.refusal(url=url))
        self.assertIn("rediss://", self.refusal(url=plain))
        identity = {"store.tls.certificate": certificate.read_text(), "store.tls.key": secret.read_text()}
        self.deliver({"store.tls.ca": authority.read_text()} | identity, url=url)
        self.eventually("the row arrives", lambda: redis.call("GET", "orders:1"))
        self.verify()

    def test_a_cluster_is_refused(self):
        self.other_server("--cluster-enabled", "yes", "--cluster-port", *processes.free_ports(1))
        self.assertIn("cluster mode", self.refusal())
        self.assertIn("cluster mode", self.refusal(mode="invalidate", keys={"orders": "order:{id}"}))

    def test_a_replica_is_refused_and_a_demoted_primary_is_awaited(self):
        primary = Redis()
        self.addCleanup(primary.stop)
        self.addCleanup(self.redis.call, "REPLICAOF", "NO", "ONE")
        self.redis.call("REPLICAOF", "127.0.0.1", primary.port)
        self.assertIn("is a replica", self.refusal())

        self.redis.call("REPLICAOF", "NO", "ONE")
        self.deliver()
        self.mirrors("orders")
        self.redis.call("REPLICAOF", "127.0.0.1", primary.port)
        self.sql("UPDATE orders SET note = 'changed'")
        self.reports("is a replica")
        self.redis.call("REPLICAOF", "NO", "ONE")
        self.mirrors("orders", "customers")

    def test_rows_that_a_policy_may_have_evicted_are_read_again(self):
        self.configure("maxmemory-policy", "allkeys-lru")
        self.assertIn("allkeys-lru", self.refusal())
        self.configure("maxmemory-policy", "volatile-lru")
        self.deliver()
        self.mirrors("orders", "customers", "salaries")

        self.configure("maxmemory-policy", "allkeys-lfu")
        self.reports("allkeys-lfu")
        self.store.remove("orders", 1)
        self.configure("maxmemory-policy", "noeviction")
        self.mirrors("orders")

    def test_full_memory_is_reported_and_loses_nothing(self):
        self.deliver()
        self.mirrors("orders")
        self.configure("maxmemory", "3mb")
        self.sql("INSERT INTO orders SELECT id, repeat(md5(id::text), 100) FROM generate_series(2, 1500) id")
        self.reports("REDIS_MEMORY_FULL")
        self.configure("maxmemory", "0")
        self.mirrors("orders")
        self.verify()

    def test_a_row_above_maxmemory_holds_up_no_other_row(self):
        self.configure("proto-max-bulk-len", "512mb")
        self.deliver()
        self.mirrors("orders")
        self.configure("maxmemory", "4mb")
        self.sql("INSERT INTO orders VALUES (2, repeat('x', 5000000)); UPDATE customers SET name = 'Grace'")
        self.mirrors("customers")
        self.reports("maxmemory of 4194304 bytes")

    def test_a_request_without_a_reply_times_out(self):
        relay = StallingRelay(self.port, b"unanswered")
        self.addCleanup(relay.close)
        self.connect_to(relay.port)
        self.deliver()
        self.mirrors("orders")
        self.sql("UPDATE orders SET note = 'unanswered'")
        self.mirrors("orders")
        self.assertTrue(relay.is_holding.is_set())
