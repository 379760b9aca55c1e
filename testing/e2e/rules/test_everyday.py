"""An everyday condition selects the rows of the source's SELECT, in a copy and in `verify`, or the plan rejects it."""

# suite: full

from testing.e2e.rules import everyday
from testing.e2e.shaped_copies.copies import ShapedCopies

UNION = " UNION ALL "


class Everyday(ShapedCopies):
    def compare_with_select(self, source: str, letter: str, types: dict[str, str]) -> None:
        conditions = everyday.conditions(letter)
        where = {f"t{at}": it.text for at, it in enumerate(conditions) if it.is_accepted}
        self.for_each(where, f"CREATE TABLE @t ({everyday.COLUMNS.format_map(types)})")
        if self.is_postgres:
            self.for_each(where, "ALTER TABLE @t REPLICA IDENTITY FULL")
        self.for_each(where, f"INSERT INTO @t VALUES {everyday.ROWS}")
        self.serve()

        first = next(iter(where))
        for condition in (it.text for it in conditions if not it.is_accepted):
            self.write({"staging": self.login("copy") | {"where": {first: condition}}}, url=source, tables=[first])
            done = self.server.run(["pipeline", "plan", self.file])
            self.assertNotEqual(done.returncode, 0, condition)
            self.assertRegex(" ".join((done.stdout + done.stderr).split()), "at character|the source's answer")

        self.write({"staging": self.login("copy") | {"where": where}}, url=source, tables=list(where))
        self.apply("--yes")
        self.check_rows(where)

        # The first copy has read the rows, and now the log has them again under other keys.
        self.for_each(where, "UPDATE @t SET id = id * 101")
        self.check_rows(where)

    def for_each(self, where: dict[str, str], statement: str) -> None:
        tables = list(where)
        for first in range(0, len(tables), 40):
            self.change(";".join(statement.replace("@t", table) for table in tables[first : first + 40]))

    def check_rows(self, where: dict[str, str]) -> None:
        done = self.server.run(["pipeline", "verify"])
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr + self.status())

        selected = [f"SELECT concat('{it}:', id) FROM {it} WHERE {condition}" for it, condition in where.items()]
        copied = [f"SELECT concat('{it}:', id) FROM {self.schema}.{it}" for it in where]
        differences = set(self.change(UNION.join(selected)).split()) ^ set(self.sql(UNION.join(copied), "copy").split())
        self.assertEqual([(row, where[row.split(":")[0]]) for row in sorted(differences)], [])

    def test_postgres(self) -> None:
        self.sql("CREATE TYPE state AS ENUM ('new', 'paid', 'void')")
        self.compare_with_select(self.url("shop"), "P", everyday.POSTGRES_TYPES)

    def test_mariadb(self) -> None:
        self.start_maria(is_source=True)
        assert self.maria
        self.compare_with_select(f"mysql://app@127.0.0.1:{self.maria.port}/shop", "M", everyday.MARIADB_TYPES)
