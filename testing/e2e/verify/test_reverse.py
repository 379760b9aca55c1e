"""Runs `highwater cutover --reverse`, and goes back to the old database."""

# suite: part=cutover/reverse full

import re

from testing.e2e.verify.engines import Schema
from testing.e2e.verify.test_cutover import GATE, CutoverTest, statements

BANK = """CREATE TABLE payments (id serial PRIMARY KEY, amount int);
    CREATE TABLE entries (id serial PRIMARY KEY, amount int);"""
BOOKING = "INSERT INTO entries (amount) VALUES (NEW.amount)"
TRIGGER = "CREATE TRIGGER book AFTER INSERT ON payments FOR EACH ROW"
TRIGGERS = {
    "postgres": f"""CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {BOOKING}; RETURN NEW; END';
        {TRIGGER} EXECUTE FUNCTION book();""",
    "mysql": f"{TRIGGER} {BOOKING};",
}
PAY = "INSERT INTO payments (amount) VALUES (5);"
ENTRIES = "SELECT id FROM entries ORDER BY id"
FULL = "--schema full --until-caught-up"


class Reverse(CutoverTest):
    def bank(self, engine: str = "postgres", more: str = "", flags: str = FULL, own: str = "") -> tuple[Schema, Schema]:
        old, new = Schema.create(engine), Schema.create(engine)
        new.run(own)
        old.run(BANK + TRIGGERS[engine] + PAY + more)
        self.replicate(old, new, flags)
        return old, new

    def there_and_back(self, engine: str) -> None:
        old, new = self.bank(engine)
        printed = self.command("cutover", old, new, "--reverse")
        self.assertNotIn(old.name, self.server.rest("GET", "/connectors"))
        old.run(statements(printed))
        if engine == "postgres":
            self.assertRaisesRegex(RuntimeError, "read-only", old.run, PAY)
            new.run("ALTER TABLE payments ADD CHECK (amount > 0)")
        self.assertIn(f"pipeline delete {old.name}-back", self.command("cutover", old, new, "--finish", 3))
        new.run(PAY)
        returned = self.paste("Go back", printed)
        trail = self.server.rest("GET", f"/highwater/v1/topics/{old.name}-back/records?q=amount")["records"]
        self.assertEqual(re.findall(r'"op":"(.)"', "".join(it["value"] for it in trail)), ["c", "c"])
        old.run(statements(returned.partition("To keep them")[0]))
        self.assertEqual(old.run(PAY + ENTRIES), "1\n2\n3")
        self.paste("Finish", returned)
        self.assertIn("no pipeline", self.command("cutover", old, new, "--reverse", 6))

    def test_there_and_back_in_postgres(self) -> None:
        self.there_and_back("postgres")

    def test_there_and_back_in_mysql(self) -> None:
        self.there_and_back("mysql")

    def test_migrations_reach_the_old_database_in_each_direction(self) -> None:
        table = "CREATE TABLE {0} (id int PRIMARY KEY, a int); INSERT INTO {0} VALUES (1, 7);"
        for engine in TRIGGERS:
            old, new = self.bank(engine, "".join(map(table.format, "tu")))
            self.command("cutover", old, new, "--reverse")
            new.run(f"ALTER TABLE t RENAME COLUMN a TO b; ALTER TABLE u RENAME TO v; {table.format('w')} {PAY}")
            printed = self.command("cutover", new, old, "--reverse")
            self.assertEqual(old.run(f"{PAY} SELECT t.b + v.a + w.a FROM t, v, w"), "21")
            self.command("verify", old, new, f"--connector {old.name}-back2 --recheck 0s")
            self.paste("Finish", printed, "--yes")
            self.assert_removed(old)

    def test_whatever_would_harm_the_originals_is_refused_first(self) -> None:
        keyless = "CREATE TABLE log (n int); ALTER TABLE log REPLICA IDENTITY FULL; INSERT INTO log VALUES (1)"
        for flags, cause in (
            ("--exclude-columns payments.amount", "column.exclude.list"),
            ("--sink-set convert.long.decimals=round", "hides or converts values"),
            ("--sink-set 'table.name.format=x_${source.table}'", "the same names"),
        ):
            old, new = self.bank(more=keyless, flags=f"--until-caught-up {flags}")
            [consent] = re.findall(r"add (--accept .*)", self.command("cutover", old, new, "--reverse", 3))
            self.assertIn(cause, self.command("cutover", old, new, f"--reverse {consent}", 3))
            self.assertEqual(self.sink_state(old), "RUNNING")

        # This is the check of any new source, with its own exit code.
        old, new = self.bank(more=keyless, own="CREATE TABLE log (n int)")
        self.assertIn("REPLICA IDENTITY FULL", self.command("cutover", old, new, "--reverse", 1))
        self.assertEqual(self.sink_state(old), "RUNNING")
        printed = self.command("cutover", old, new, "--reverse --check", 3)
        self.assertRegex(printed, rf"the source is the new database \S+/{new.name}")
        new.run(statements(printed))
        self.command("cutover", old, new, "--reverse --check")
        old, new = self.pair("postgres", "mysql")
        self.replicate(old, new)
        self.assertIn("one engine", self.command("cutover", old, new, "--reverse --check", 3))

    def test_a_write_during_an_interruption_is_not_lost(self) -> None:
        old, new = self.pair("postgres", "postgres")
        self.replicate(old, new)
        self.command("cutover", old, new)
        new.run(GATE)
        with self.held(old, new, "removed", "--reverse"):
            new.run("UPDATE orders SET n = 7")
        [repair] = re.findall(r"highwater snapshot .*", self.command("cutover", old, new, "--reverse", 1))
        self.shell(repair)
        self.command("cutover", old, new, "--reverse")
        self.assertEqual(old.run("SELECT sum(n) FROM orders"), "14")
