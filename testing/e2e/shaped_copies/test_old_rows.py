"""A filtered table whose source stops logging old rows, in the destinations whose readers see every key."""

# suite: full

import json
from collections.abc import Callable
from typing import Any

from testing.e2e.kafka_sink.bus import BusTest
from testing.e2e.pipelines.shop import PASSWORD
from testing.e2e.pipelines.tail import events_until
from testing.support.mysql import Database
from testing.support.waiting import wait_until

TABLES = """CREATE TABLE notes (id int PRIMARY KEY, body text, tenant int);
    CREATE TABLE marks (mark varchar(30) PRIMARY KEY);
    INSERT INTO notes VALUES (1, 'own', 7), (424242, 'other', 8)"""
RULES = {"where": {"notes": "tenant = 7"}}
OTHER_KEY = r"\b424242\b"


class OldRows(BusTest):
    def check_stop(self, run: Callable[[str], str], loss: str, remedy: str, **source: Any) -> None:
        """Deletes another tenant's row after the statement `loss`, and then follows the `remedy`."""
        self.start_bus(self.receiver.origin)
        hook = {"url": self.receiver.origin, "mode": "copy"}
        destinations = {"bus": self.destination(), "hook": hook, "app": {"stream": {}}}
        self.write({name: it | RULES for name, it in destinations.items()}, **source)
        self.apply("--yes")
        self.has("notes", "1|own|7")

        run(f"{loss}; DELETE FROM notes WHERE tenant = 8; INSERT INTO marks VALUES ('other tables continue')")
        self.has("marks", "other tables continue")
        self.reports(json.dumps(remedy)[1:-1])
        wait_until("the webhook has the mark", lambda: "tables continue" in self.sent())
        streamed = events_until(self.server, "shop-app", "tables continue")
        self.assertIn("SHAPE_NOT_APPLICABLE", streamed)
        self.assertNotIn("SHAPE_NOT_APPLICABLE", self.sent())

        run(remedy)
        run("UPDATE notes SET body = 'again'")
        self.highwater("snapshot", "shop", "notes")
        self.has("notes", "1|again|7")
        wait_until("the webhook continues", lambda: "again" in self.sent())
        streamed = events_until(self.server, "shop-app", "again")
        self.assertNotRegex(str([self.records("notes"), self.sent(), streamed]), OTHER_KEY)

    def test_postgres_without_its_replica_identity(self) -> None:
        remedy = 'ALTER TABLE "public"."notes" REPLICA IDENTITY FULL'
        self.sql(f"{TABLES}; {remedy}")
        self.check_stop(self.sql, "ALTER TABLE notes REPLICA IDENTITY DEFAULT", remedy)

    def test_mysql_with_minimal_row_images(self) -> None:
        mysql = Database()
        self.addCleanup(mysql.stop)
        mysql.start()
        mysql.run(f"CREATE DATABASE shop; CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO app")
        mysql.run(TABLES, "shop")
        self.check_stop(
            lambda sql: mysql.run(sql, "shop"),
            "SET GLOBAL binlog_row_image = MINIMAL, SESSION binlog_row_image = MINIMAL",
            "SET GLOBAL binlog_row_image = FULL",
            url=f"mysql://app@127.0.0.1:{mysql.port}/shop",
        )
