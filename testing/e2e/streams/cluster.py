"""Two servers on one Apache Kafka: positions are good on both, and a named consumer has one connection."""

import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor

from testing.support import kafka
from confluent_kafka import Producer
from testing.e2e.streams.served import BASE, Served, connect, ids, only, read, records, running
from testing.e2e.streams.trail import Trail
from testing.support.websocket import Closed, Refused
from testing.support.waiting import wait_until


class Fencing:
    """What holds of `self.servers`, be they two or the same twice."""

    def consumer(self, server, name, begin="earliest"):
        """The records of a new connection."""
        return records(self.enterContext(connect(server.http, self.trail.name, f"consumer={name}&begin={begin}")))

    def connections(self):
        """How many there are on all servers."""
        path = f"/highwater/v1/streams/{self.trail.name}"
        return sum(server.rest("GET", path)["connections"] for server in set(self.servers))

    def test_the_newest_connection_of_a_name_wins(self):
        other, older = (self.consumer(self.servers[0], name) for name in ("other", "billing"))
        for turn in range(1, 5):
            self.trail.write([turn])
            row = next(only("INSERT", older))
            self.assertEqual(ids([row, next(only("INSERT", other))]), [turn, turn])
            newer = self.consumer(self.servers[turn % 2], "billing", row["pos"])
            self.assertEqual(next(older)["code"], "consumer_fenced")
            self.assertRaisesRegex(Closed, "closed with 4003", next, older)
            older = newer

    def test_a_connection_that_is_refused_fences_nobody(self):
        holder, witness = (self.consumer(self.servers[0], name) for name in ("billing", "witness"))
        self.assertRaisesRegex(Refused, "position_damaged", self.consumer, self.servers[1], "billing", "A" * 100)
        self.consumer(self.servers[1], "witness")
        next(only("ERROR", witness))  # so the holder's server has heard of all before
        self.trail.write([1])
        self.assertEqual(ids([next(only("INSERT", holder))]), [1])

    def test_of_many_at_once_one_stays(self):
        with ThreadPoolExecutor(8) as pool:
            rivals = list(pool.map(lambda server: self.consumer(server, "billing"), self.servers * 4))
        wait_until("one connection is left", lambda: self.connections() <= 1)
        self.trail.write([1])
        ends = [next(record for record in rival if record.get("op_type") in ("ERROR", "INSERT")) for rival in rivals]
        self.assertCountEqual([end.get("code") for end in ends], [None] + ["consumer_fenced"] * 7)


class OneServer(Fencing, Served):
    """On the embedded log."""

    def setUp(self):
        super().setUp()
        self.servers = [self.server] * 2


class TwoServers(Fencing, unittest.TestCase):
    """Each test has a trail and a stream of its own."""

    made = 0

    @classmethod
    def setUpClass(cls):
        folder = cls.enterClassContext(tempfile.TemporaryDirectory(prefix="highwater-cluster-"))
        home = kafka.make("apache", folder, 0)
        cls.addClassCleanup(home.stop)
        home.start()
        cls.servers = [cls.enterClassContext(running(home)) for _ in range(2)]

    def setUp(self):
        TwoServers.made += 1
        name, (first, second) = f"shop{self.made}", self.servers
        self.trail = Trail(first.kafka, name)
        self.trail.flush()
        first.rest("POST", f"{BASE}/{name}", {"source": {"trail": name}})
        wait_until("both have the stream", lambda: name in str(second.rest("GET", "/highwater/v1/streams")))

    def test_a_position_of_one_is_good_on_the_other(self):
        self.trail.write(range(10))
        first, second = self.servers
        rows = list(only("INSERT", read(first, self.trail.name)))
        self.assertEqual(ids(rows), list(range(10)))
        for at, row in enumerate(rows, 1):
            self.assertEqual(list(only("INSERT", read(second, self.trail.name, row["pos"]))), rows[at:])

    def test_a_heartbeat_names_the_transaction_that_holds_records_back(self):
        holder = Producer(self.trail.client | {"transactional.id": "slow-writer", "transaction.timeout.ms": 600_000})
        holder.init_transactions()
        holder.begin_transaction()
        holder.produce(self.trail.name, "never committed")
        with connect(self.servers[1].http, self.trail.name, "heartbeat=1") as connection:
            held_by = next(beat["held_by"] for beat in only("HEARTBEAT", records(connection)) if beat["held_by"])
        holder.abort_transaction()
        self.assertEqual(held_by["transactional_id"], "slow-writer")
