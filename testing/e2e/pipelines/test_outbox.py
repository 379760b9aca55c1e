"""The recipe of an outbox, with a webhook and a second cluster."""

# suite: full

import json
import time
from typing import Any

from testing.e2e.kafka_sink.bus import BusTest, read_topic
from testing.e2e.libraries.pages import samples
from testing.e2e.pipelines.shop import PASSWORD
from testing.e2e.pipelines.tail import events_until
from testing.support.http_sink import Request
from testing.support.mysql import Database
from testing.support.waiting import wait_until

PAGE = "applications/outbox.md"
CREATE_TABLE, WRITE_EVENT, EMIT_MESSAGE = samples(PAGE, "sql")
FILE, _, MESSAGES = samples(PAGE, "yaml")
TOPIC = "outbox.event.order"


def insert(number: int, aggregate_type: str = "order") -> str:
    values = f"""'{aggregate_type}', '1', 'Step', '{{"n": {number}}}'"""
    return f"INSERT INTO outbox (aggregatetype, aggregateid, type, payload) VALUES ({values});"


def emit(number: int, prefix: str = "shop-events", transactional: bool = True) -> str:
    content = json.dumps({"aggregatetype": "order", "aggregateid": "1", "payload": {"n": number}})
    return f"SELECT pg_logical_emit_message({transactional}, '{prefix}', '{content}');"


def delay_the_first_step(request: Request) -> int:
    if json.loads(request.body) == {"n": 1}:
        time.sleep(0.3)
    return 200


class Outbox(BusTest):
    def recipe(self) -> str:
        """Starts the servers, and returns the page's file with their addresses."""
        self.start_bus(self.receiver.origin)
        self.sql(CREATE_TABLE)
        text = FILE.replace("db1:5432", f"127.0.0.1:{self.cluster.port}").replace("broker1:9092", self.bootstrap)
        return text.replace("https://billing.example.com", self.receiver.origin)

    def payloads(self) -> list[Any]:
        """Returns the webhook's bodies, without duplicates and without the notices at other paths."""
        requests = [it for it in list(self.receiver.requests) if it.path == "/hook"]
        return list({it.headers["webhook-id"]: json.loads(it.body) for it in requests}.values())

    def published(self, topic: str = TOPIC) -> list[Any]:
        return [json.loads(record["payload"]) for record in read_topic(self.broker, topic)]

    def both_get(self, expected: list[Any]) -> None:
        def details() -> str:
            return f"{self.payloads()} {self.published()} {self.server.run(['status']).stdout}"

        wait_until(
            "the events arrive", lambda: self.payloads() == expected == self.published(), every=0.2, details=details
        )

    def both_warn(self, text: str) -> None:
        def statuses() -> list[str]:
            return [str(self.server.rest("GET", f"/connectors/shop-{name}/status")) for name in ("billing", "bus")]

        wait_until(
            f"both have {text}",
            lambda: all(text in it for it in statuses()),
            every=0.2,
            details=lambda: str(statuses()),
        )

    def test_the_recipe_delivers_only_payloads_in_order(self) -> None:
        text = self.recipe()
        self.file.write_text(text.replace("{table: outbox}", "{table: outbox, payload: body}"))
        self.assertIn("line 9: the outbox has no column body", self.apply(code=3))
        self.file.write_text(text)
        self.apply()
        self.assertNotIn(" tables:", self.export_has_empty_plan())

        self.receiver.respond = delay_the_first_step
        self.sql(WRITE_EVENT)
        self.sql(f"{insert(1)} {insert(2)} UPDATE outbox SET type = 'Sent'; {insert(3)} TRUNCATE outbox; {insert(4)}")
        self.both_get([{"order": 1, "total": 19.9}, *({"n": number} for number in range(1, 5))])
        first, slow, following, *_ = self.receiver.requests
        self.assertIn(b"19.90", first.body)
        self.assertEqual(first.headers["highwater-event-type"], "OrderPaid")
        self.assertGreaterEqual(following.time - slow.time, 0.3)
        self.assertEqual({record["key"] for record in read_topic(self.broker, TOPIC)}, {"1"})

        self.sql(insert(5, "a/b c"))
        wait_until("a value stays one name", lambda: self.published("outbox.event.a_b_c") == [{"n": 5}])
        topics = [it["name"] for it in self.bus.rest("GET", "/highwater/v1/topics")["topics"]]
        self.assertEqual([name for name in topics if name.startswith("shop.public")], [])

        self.sql(insert(6, "highwater-state.x"))
        self.reports("names one of Highwater's own topics")

    def test_messages_reach_only_their_destinations_and_survive_a_kill(self) -> None:
        others = f"  app: {{stream: {{}}}}\n  replica: {json.dumps(self.login('copy') | {'tables': ['orders']})}\n"
        self.file.write_text(self.recipe().replace("outbox: {table: outbox}\n", MESSAGES) + others)
        self.apply()
        self.assertNotIn("outbox.message.prefixes", self.export_has_empty_plan())

        self.sql(EMIT_MESSAGE)
        self.sql(f"BEGIN; {emit(-1)} ROLLBACK; BEGIN; SAVEPOINT s; {emit(-2)} ROLLBACK TO s; {emit(1)} COMMIT")
        # A copy must not wait for the end of a transaction whose last record it skips.
        self.sql(f"BEGIN; {emit(2)} INSERT INTO orders VALUES (2, 'mixed'); {emit(-3, 'unasked')} {emit(3)} COMMIT")
        self.expect("orders", "1|old order\n2|mixed")

        self.sql("".join(emit(number) for number in range(4, 50)))
        self.restart()
        self.sql(emit(50))
        self.both_get([{"order": 1}, *({"n": number} for number in range(1, 51))])

        self.sql("INSERT INTO orders VALUES (3, 'last order')")
        self.assertNotIn("outbox message", events_until(self.server, "shop-app", "last order"))
        trail = json.dumps(read_topic(self.server.kafka, "shop"))
        self.assertIn("shop-events", trail)
        self.assertNotIn("unasked", trail)

        self.sql(emit(-4, transactional=False) + emit(51))
        self.both_get([{"order": 1}, *({"n": number} for number in range(1, 52))])
        self.both_warn("not transactional")

    def test_a_later_destination_gets_no_past_message(self) -> None:
        text = self.recipe().replace("outbox: {table: outbox}\n", MESSAGES)
        self.file.write_text(text)
        self.apply()
        self.sql(emit(1))
        self.both_get([{"n": 1}])

        late = {"url": f"{self.receiver.origin}/late", "mode": "events", "settings": {"begin": "snapshot"}}
        self.file.write_text(f"{text}  late: {json.dumps(late | {'outbox': {'messages': 'shop-events'}})}\n")
        self.apply("--yes")

        def arrived() -> list[Any]:
            return [json.loads(it.body) for it in list(self.receiver.requests) if it.path == "/late"]

        # The webhook may start after the command has returned, so messages follow until one arrives.
        def gets_a_new_message() -> bool:
            self.sql(emit(2))
            return {"n": 2} in arrived()

        wait_until("a new message arrives", gets_a_new_message, every=0.5)
        self.assertNotIn({"n": 1}, arrived())

    def test_a_rejected_event_holds_only_the_outbox(self) -> None:
        self.start_bus()
        self.sql(CREATE_TABLE)
        small = {"kafka.topic.config.max.message.bytes": 2000}
        self.deliver(small, mode="events", outbox={"table": "outbox"}, tables=["orders"])

        large = insert(2).replace('{"n"', '{"pad": "' + "x" * 3000 + '", "n"')
        self.sql(f"{insert(1)} {large} {insert(3)} INSERT INTO orders VALUES (2, 'a')")
        self.reports("table outbox is stopped by KAFKA_SINK_RECORD_REJECTED")
        self.has("orders", "2|a")
        self.restart()
        self.sql("INSERT INTO orders VALUES (3, 'b')")
        self.has("orders", "2|a", "3|b")
        self.assertEqual(self.published(), [{"n": 1}])

        self.bus.run(f"highwater topic set {TOPIC} max.message.bytes=100000").check_returncode()
        wait_until("the outbox continues", lambda: len(self.published()) >= 3, every=0.2, details=self.status)
        self.assertEqual([event["n"] for event in self.published()], [1, 2, 3])
        self.assertEqual(len(self.records("orders")), 2)

    def test_a_lost_slot_is_reported(self) -> None:
        self.file.write_text(self.recipe().replace("outbox: {table: outbox}\n", MESSAGES))
        self.apply()
        self.sql(emit(1))
        self.both_get([{"n": 1}])

        self.server.kill()
        wait_until("the slot is free", lambda: self.sql("SELECT bool_or(active) FROM pg_replication_slots") == "f")
        self.sql(emit(2) + "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
        self.restart()
        wait_until("the source has failed", lambda: "pipeline recover" in self.server.run(["status"]).stdout)
        self.highwater("pipeline", "recover", "shop", "--yes")
        self.both_warn("missed changes")
        self.sql(emit(3))
        self.both_get([{"n": 1}, {"n": 3}])
        self.assertIn('"op":"gap"', self.sent())

    def test_mariadb_has_an_outbox_table(self) -> None:
        database = Database()
        self.addCleanup(database.stop)
        database.start()
        database.run(f"CREATE DATABASE shop; CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO app")
        columns = "id serial PRIMARY KEY, aggregatetype text, aggregateid int, type text, payload json"
        database.run(f"CREATE TABLE outbox ({columns}); {insert(0)}", "shop")
        self.file.write_text(self.recipe().replace(self.url("shop"), f"mysql://app@127.0.0.1:{database.port}/shop"))
        self.apply()

        database.run(f"BEGIN; {insert(1)} {insert(2)} DELETE FROM outbox; COMMIT; {insert(3)}", "shop")
        self.both_get([{"n": number} for number in (1, 2, 3)])
        self.assertEqual({record["key"] for record in read_topic(self.broker, TOPIC)}, {"1"})
