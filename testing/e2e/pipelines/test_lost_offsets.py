"""A server whose offsets topic is missing."""

# suite: full

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.kafka import Apache
from testing.support.mysql import Database
from testing.support.processes import free_ports
from testing.support.server import Server, build
from testing.support.waiting import wait_until


class LostOffsets(ShopTest):
    def use_kafka(self):
        """Keeps the server's topics in Apache Kafka, because only there can they have other names."""
        kafka = Apache(self.folder, *free_ports(1), "plaintext")
        self.addCleanup(kafka.stop)
        kafka.start()
        self.server = Server(build(), self.folder, kafka)
        self.addCleanup(self.server.stop)

    def severities(self):
        findings = self.server.rest("GET", "/highwater/v1/doctor")["findings"]
        return [it["severity"] for it in findings if it["code"] == "OFFSETS_LOST"]

    def test_the_error_ends_when_the_source_has_caught_up(self):
        source = Database()
        self.addCleanup(source.stop)
        source.start()
        source.run(f"""
            CREATE USER reader IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO reader; CREATE DATABASE public;
            CREATE TABLE public.customers (id int PRIMARY KEY, name text);
            INSERT INTO public.customers VALUES (1, 'Ada')""")
        self.use_kafka()
        self.serve()
        url = f"mysql://reader@127.0.0.1:{source.port}/public"
        self.write({"copy": self.login("copy")}, url=url, settings={"trail.freshness.interval.ms": "1000"})
        self.apply()
        self.expect("customers", "1|Ada")
        self.highwater("connector", "stop", "shop")

        self.server.stop()
        self.serve('worker.offsets_topic = "mistyped"')
        self.assertEqual(self.severities(), ["error"])

        self.highwater("connector", "resume", "shop")
        wait_until("the error is a note", lambda: self.severities() == ["note"], every=1, details=self.details)

    def details(self):
        return self.server.run(["status"]).stdout + self.server.run(["doctor"]).stdout
