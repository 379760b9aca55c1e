"""A plan rejects the conditions and masks that only the source's catalog shows to be wrong."""

# suite: full

from typing import Any

from testing.e2e.shaped_copies.copies import ShapedCopies


class Differences(ShapedCopies):
    def plan(self, source: str, rules: dict[str, Any], is_accepted: bool) -> str:
        self.write({"staging": self.login("copy") | rules}, url=source, tables=["t"])
        done = self.server.run(["pipeline", "plan", self.file])
        output = " ".join((done.stdout + done.stderr).split())
        self.assertEqual(done.returncode == 0, is_accepted, output)
        return output

    def test_postgres_looks_into_a_composite_value_and_limits_a_domain(self) -> None:
        self.sql("""
            CREATE TYPE pair AS (a int, b int); CREATE DOMAIN code AS varchar(20); CREATE DOMAIN own_code AS code;
            CREATE TABLE t (id own_code PRIMARY KEY, place pair, note text); ALTER TABLE t REPLICA IDENTITY FULL""")
        self.assertEqual(self.sql("SELECT ROW(NULL, NULL)::pair IS NULL"), "t")
        self.serve()

        source = self.url("shop")
        self.plan(source, {"where": {"t": "note is null and id = 'a'"}}, True)
        self.assertIn("NULL fields", self.plan(source, {"where": {"t": "place is null"}}, False))
        hashed = {"mask": {"t.id": "hash"}, "mask_key": self.key}
        self.assertIn("room for 32 characters", self.plan(source, hashed, False))

    def test_mariadb_takes_a_zero_date_for_null_and_a_word_for_zero(self) -> None:
        self.start_maria(is_source=True)
        assert self.maria
        self.change("""
            CREATE TABLE t (id int PRIMARY KEY, day date NOT NULL, other date, flag bit(1));
            SET sql_mode = ''; INSERT INTO t VALUES (1, '0000-00-00', '0000-00-00', 0)""")
        found = "SELECT id FROM t WHERE day IS NULL AND day IS NOT NULL AND flag = 'true'"
        self.assertEqual(self.change(found), "1")
        self.serve()

        source = f"mysql://app@127.0.0.1:{self.maria.port}/shop"
        self.plan(source, {"where": {"t": "day is not null and other is null and flag = true"}}, True)
        self.assertIn("zero dates", self.plan(source, {"where": {"t": "day is null"}}, False))
        self.assertIn("without quotes", self.plan(source, {"where": {"t": "flag = 'true'"}}, False))
