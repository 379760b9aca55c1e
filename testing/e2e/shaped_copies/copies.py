"""A source with shaped copies, and a reference for their rows that shares no code with the product."""

import hmac
from dataclasses import dataclass, field
from typing import Any

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.e2e.shaped_copies.replica import Replica
from testing.support import first_user, iceberg_readers
from testing.support.mysql import Database
from testing.support.waiting import wait_until

COPIED_TABLES = "SELECT relname FROM pg_stat_user_tables WHERE relname NOT LIKE 'highwater%'"


@dataclass
class Rules:
    """The rules of one table. The dictionaries' keys, and the fields in `where`, are the columns' first names."""

    table: str
    names: dict[str, str]
    where: str = ""
    listed: list[str] | None = None
    masks: dict[str, str | None] = field(default_factory=dict)
    renames: dict[str, str] = field(default_factory=dict)
    copy: str = ""
    has_key: bool = True

    @classmethod
    def of(cls, table: str, columns: str, **rules: Any) -> Rules:
        return cls(table, {name: name for name in columns.split()}, **rules)

    def sent(self) -> dict[str, str]:
        """Returns the copy's name of each column that it should have."""
        return {column: self.renames.get(column, self.names[column]) for column in self.listed or self.names}


class ShapedCopies(ShopTest):
    """The destinations are `staging` in PostgreSQL, `lake`, and with a MariaDB server also `maria`.

    With `has_readers`, they include the webhook `hook` and the stream `app`.
    """

    rules: list[Rules]
    key = "the first key of this test"
    schema = "public"
    has_lake = True
    has_readers = False
    level: str | None = None
    checks = 0
    maria: Database | None = None

    def start_maria(self, is_source: bool) -> None:
        self.maria = Database()
        self.addCleanup(self.maria.stop)
        self.maria.start()
        self.maria.run("CREATE DATABASE shop CHARSET utf8mb4; CREATE DATABASE copy CHARSET utf8mb4")
        first_user.in_mysql(self.maria, "app", PASSWORD)
        if is_source:
            self.schema = "shop"

    @property
    def is_postgres(self) -> bool:
        return self.schema == "public"

    def change(self, statements: str) -> str:
        return self.maria.run(statements, "shop") if self.maria and not self.is_postgres else self.sql(statements)

    def begin(self, statements: str, *rules: Rules) -> None:
        self.sql("DROP TABLE customers, orders, salaries")
        self.change(statements)
        if self.has_readers:
            self.change("CREATE TABLE checks (checked int PRIMARY KEY)")
        self.rules = list(rules)
        for each in rules:
            if self.is_postgres and each.where:
                self.change(f"ALTER TABLE {each.table} REPLICA IDENTITY FULL")
        self.serve()
        self.edit()

    def edit(self) -> None:
        """Applies the present rules, written with the present names."""
        shape: dict[str, Any] = {"where": {}, "columns": {}, "mask": {}, "rename": {}}
        for each in self.rules:
            if each.where:
                shape["where"][each.table] = each.where.format_map(each.names)
            if each.listed:
                shape["columns"][each.table] = [each.names[column] for column in each.listed]
            if each.copy:
                shape["rename"][each.table] = each.copy
            shape["mask"] |= {f"{each.table}.{each.names[it]}": mask for it, mask in each.masks.items()}
            shape["rename"] |= {f"{each.table}.{each.names[it]}": name for it, name in each.renames.items()}
        shape = {key: value for key, value in shape.items() if value}
        if "mask" in shape:
            shape["new"] = "send"
        if "hash" in shape.get("mask", {}).values():
            shape["mask_key"] = self.key

        audit = {"audit.busy.percent": "100", "audit.interval.ms": "1000", "audit.repair.enabled": "false"}
        destinations: dict[str, Any] = {"staging": self.login("copy") | shape | {"settings": audit}}
        if self.has_lake:
            settings = {"iceberg.commit.interval.ms": "1000"}
            destinations["lake"] = shape | {"url": f"iceberg:{self.folder}/lake", "settings": settings}
        if self.has_readers:
            key_file = self.folder / "lake" / self.key.replace(" ", "-")
            key_file.write_text(self.key)
            in_order = {"http.max.concurrent.requests": "1", "http.batch.max.records": "100"}
            destinations["hook"] = shape | {"url": self.receiver.origin, "mode": "copy", "settings": in_order}
            destinations["app"] = shape | {"stream": {}, "mask_key": f"${{file:{key_file}}}"}
        if self.level:
            destinations["staging"]["schema"] = self.level
        source = self.url("shop")
        if self.maria:
            server = f"mysql://app@127.0.0.1:{self.maria.port}"
            destinations["maria"] = self.login("copy") | shape | {"url": f"{server}/copy"}
            source = source if self.is_postgres else f"{server}/shop"
        self.write(destinations, url=source)
        self.apply("--yes")

    def expected(self, rules: Rules) -> list[list[str]]:
        def masked(column: str, value: str) -> str:
            if value == "NULL" or column not in rules.masks:
                return value
            if rules.masks[column] == "hash":
                return hmac.new(self.key.encode(), value.encode(), "sha256").hexdigest()[:32]
            return rules.masks[column] or "NULL"

        operands = dict(rules.names)
        if "region" in operands:
            operands["region"] += ' COLLATE "C"' if self.is_postgres else " COLLATE utf8mb4_nopad_bin"
        query = select([rules.names[column] for column in rules.sent()], rules.table)
        rows = split(self.change(f"{query} WHERE {rules.where.format_map(operands) or 'true'}"))
        return sorted(list(map(masked, rules.sent(), row, strict=True)) for row in rows)

    def check(self) -> None:
        """Expects `verify` to succeed, and every copy to have exactly the reference's rows and columns."""
        done = self.server.run(["pipeline", "verify"])
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr + self.status())

        replicas = self.replicas() if self.has_readers else {}
        self.assertCountEqual(
            self.sql(COPIED_TABLES, "copy").split(),
            [rules.copy or rules.table for rules in self.rules] + (["checks"] if self.has_readers else []),
        )
        for rules in self.rules:
            expected = self.expected(rules)
            table = rules.copy or rules.table
            columns = list(rules.sent().values())
            listing = f"SELECT column_name FROM information_schema.columns WHERE table_name = '{table}'"
            self.assertEqual(split(self.sql(select(columns, f"{self.schema}.{table}"), "copy")), expected, rules)
            self.assertCountEqual(self.sql(listing, "copy").split(), columns)
            if self.maria:
                self.assertEqual(split(self.maria.run(select(columns, table), "copy")), expected, rules)
            if self.has_lake:
                self.compare("lake", iceberg_readers.rows(self.folder / "lake" / self.schema / table), rules, expected)
            for name, replica in replicas.items():
                self.compare(name, replica.tables[table], rules, expected)

    def compare(self, name: str, rows: list[dict[str, Any]], rules: Rules, expected: list[list[str]]) -> None:
        columns = list(rules.sent().values())
        self.assertEqual({it for row in rows for it in row} - set(columns), set(), name)
        texts = [["NULL" if row[it] is None else str(row[it]) for it in columns] for row in rows]
        self.assertEqual(sorted(texts), expected, (name, rules))

    def replicas(self) -> dict[str, Replica]:
        """Returns what the webhook and the stream have sent up to now."""
        self.checks += 1
        self.change(f"INSERT INTO checks VALUES ({self.checks})")
        last = {"checked": self.checks}

        def has_arrived() -> bool:
            return any(record["value"]["after"] == last for record in self.receiver.accepted())

        wait_until("the webhook has caught up", has_arrived, every=0.5, details=self.status)
        keyless = {rules.table for rules in self.rules if not rules.has_key}
        stream = f"ws://{self.server.http}/services/v2/stream/shop-app?begin=earliest"
        return {"hook": Replica(keyless).post(self.receiver.accepted()), "app": Replica(keyless).read(stream, last)}

    def status(self) -> str:
        return self.server.run(["status"]).stdout

    def shows(self, text: str) -> None:
        wait_until(
            f"the status has {text!r}", lambda: text in " ".join(self.status().split()), every=0.5, details=self.status
        )

    def audit_counts_one(self, state: str) -> None:
        def audit() -> Any:
            return self.server.rest("GET", "/highwater/v1/connectors/shop-staging/overview").get("audit") or {}

        wait_until(f"the audit has one {state} table", lambda: audit().get(state) == 1, every=0.5, details=audit)


def select(columns: list[str], table: str) -> str:
    values = ", ".join(f"CASE WHEN {it} IS NULL THEN 'NULL' ELSE concat({it}) END" for it in columns)
    return f"SELECT concat_ws('|', {values}, '.') FROM {table}"


def split(rows: str) -> list[list[str]]:
    return sorted(row.split("|")[:-1] for row in rows.splitlines())
