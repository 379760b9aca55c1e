"""Delivers to three Apache Kafka brokers under writes, while one hangs or dies, and while a right is withdrawn."""

# suite: full

import json
import os
import signal
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from threading import Event

from testing.e2e.kafka_sink.bus import BusTest, read_topic
from testing.support.kafka import Apache
from testing.support.processes import free_ports
from testing.support.waiting import wait_until

SETTINGS = [
    "cluster=dGhyZWUtYnJva2Vycy0wMQ",
    "heap=256m",
    "security=sasl_plaintext",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "auto.create.topics.enable=false",
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "transaction.state.log.replication.factor=3",
    "transaction.state.log.min.isr=2",
]
LOGIN = {
    "kafka.security.protocol": "SASL_PLAINTEXT",
    "kafka.sasl.mechanism": "PLAIN",
    "kafka.sasl.username": "app",
}
TRANSACTION = """
    BEGIN;
    INSERT INTO ledger SELECT nextval('numbers') FROM generate_series(1, 10);
    INSERT INTO orders VALUES (currval('numbers'), 'new');
    END;"""


class ThreeBrokers(BusTest):
    def start_cluster(self):
        ports = free_ports(6)
        self.nodes = {node: Apache(self.folder / f"node-{node}", ports[node - 1], None) for node in (1, 2, 3)}
        controllers = {node: ports[node + 2] for node in self.nodes}
        voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in controllers.items())

        # No node is ready before two have formed a quorum.
        with ThreadPoolExecutor(3) as pool:
            starts = []
            for node, kafka in self.nodes.items():
                self.addCleanup(kafka.stop)
                own = [f"node.id={node}", f"controller={controllers[node]}", f"controller.quorum.voters={voters}"]
                starts.append(pool.submit(Apache.run, "start", kafka.folder, kafka.port, *SETTINGS, *own))
            for start in starts:
                start.result()

        addresses = [kafka.read("bootstrap") for kafka in self.nodes.values()]
        self.bootstrap = ",".join(addresses)
        self.read_without(None)
        self.allow(*(f"kafka://{address}" for address in addresses))

    def read_without(self, absent):
        """Points kcat and the tools at the brokers that are running."""
        self.broker = ",".join(kafka.read("internal") for node, kafka in self.nodes.items() if node != absent)

    def kcat(self, *arguments):
        return subprocess.run(["kcat", "-b", self.broker, *arguments], capture_output=True, timeout=120).stdout

    def partitions(self):
        """Returns the only partition of each topic."""
        topics = json.loads(self.kcat("-LJ") or "{}").get("topics", [])
        return {topic["topic"]: topic["partitions"][0] for topic in topics if topic["partitions"]}

    def is_in_sync(self):
        return {len(partition["isrs"]) for partition in self.partitions().values()} == {3}

    def acls(self, *flags):
        Apache.run("tool", "kafka-acls", f"--bootstrap-server={self.broker}", *flags)

    def committed(self, table, column):
        return [json.loads(record["payload"])["after"][column] for record in read_topic(self.broker, f"bus.{table}")]

    def uncommitted(self, table, column):
        values = self.kcat("-Ceq", "-t", f"bus.{table}", "-X", "isolation.level=read_uncommitted")
        return [json.loads(value)["after"][column] for value in values.splitlines()]

    def delivery_continues(self):
        """Waits for a row that is written after this call."""
        count = int(self.sql("SELECT count(*) FROM ledger"))
        wait_until("the topic grows", lambda: len(self.committed("ledger", "n")) > count, 180, 1, self.status)

    def freeze(self, node):
        pid = int(self.nodes[node].read("pid"))
        self.read_without(node)
        os.kill(pid, signal.SIGSTOP)
        try:
            self.delivery_continues()
            # A new client has only the list of addresses, whose first one hangs.
            self.deliver(LOGIN, password="app-secret")
        finally:
            os.kill(pid, signal.SIGCONT)
        wait_until("the broker has caught up", self.is_in_sync, 180, 1)

    def kill_leader(self, topic):
        node = self.partitions()[topic]["leader"]
        self.read_without(node)
        Apache.run("kill", self.nodes[node].folder)
        self.delivery_continues()
        Apache.run("resume", self.nodes[node].folder)
        wait_until("the broker has caught up", self.is_in_sync, 180, 1)

    def withdraw_right(self):
        denial = ["--deny-principal=User:app", "--topic=bus.orders", "--operation=Write"]
        self.acls("--add", *denial)
        self.reports("TABLE_STOPPED")
        self.delivery_continues()
        self.acls("--remove", "--force", *denial)

    def write_until(self, done):
        while not done.wait(0.2):
            self.sql(TRANSACTION)

    def test_faults_lose_nothing_and_repeat_little(self):
        self.start_cluster()
        grant = ["--add", "--allow-principal=User:app", "--resource-pattern-type=prefixed", "--operation=All"]
        self.acls(*grant, "--topic=bus.", "--transactional-id=bus.")
        self.sql("CREATE SEQUENCE numbers; CREATE TABLE ledger (n int PRIMARY KEY)")
        self.deliver(LOGIN, password="app-secret")
        self.mirrors("orders")

        done = Event()
        with ThreadPoolExecutor() as pool:
            writer = pool.submit(self.write_until, done)
            try:
                self.delivery_continues()
                self.freeze(1)
                self.kill_leader("bus.ledger")
                self.kill_leader("__transaction_state")
                self.withdraw_right()
            finally:
                done.set()
            writer.result()

        for table, column in ("ledger", "n"), ("orders", "id"):
            self.mirrors(table)
            rows = list(map(int, self.sql(f"SELECT {column} FROM {table} ORDER BY 1").split()))
            self.assertEqual(self.committed(table, column), rows)

            # A fault aborts at most one transaction, and delivery is complete before the next fault.
            copies = Counter(self.uncommitted(table, column))
            self.assertEqual(sorted(copies), rows)
            self.assertLessEqual(max(copies.values()), 2, copies.most_common(5))
            self.assertLess(copies.total() - len(rows), len(rows) / 2)
