"""Random sequences of commands, file edits, writes and kills. Each destination has exactly what its file selects."""

# suite: full

import os
import random
import subprocess
import time

from testing.e2e.pipelines.shop import PASSWORD, ShopTest
from testing.support.waiting import wait_until

# The last column of each table can be hidden.
TABLES = {"customers": ["name", "card"], "orders": ["note"], "salaries": ["amount"]}
COPIES = ["copy", "other"]


class Sequences(ShopTest):
    def test_each_destination_has_exactly_its_selection(self):
        seed = int(os.environ.get("HW_SEED", "1"))
        self.draw = random.Random(seed)
        self.serve()
        own = {}
        for step in range(int(os.environ.get("HW_CASES", "8"))):
            source = self.selection(list(TABLES))
            # An exclusion cannot move from a destination to the source in one change.
            taken = {column for lists in own.values() for column in lists["exclude_columns"]}
            source["exclude_columns"] = [it for it in source["exclude_columns"] if it not in taken]
            names = sorted({*own, self.draw.choice(COPIES)})
            own = {name: self.selection(source["tables"], source["exclude_columns"]) for name in names}
            self.write({name: self.login(name) | lists for name, lists in own.items()}, **source)
            with self.subTest(seed=seed, step=step, file=self.file.read_text()):
                self.apply_through_a_kill()
                self.run_a_command(source)
                self.write_rows(step)
                for name, lists in own.items():
                    self.compare(name, step, lists["tables"], source["exclude_columns"] + lists["exclude_columns"])
                self.export_has_empty_plan()
        self.highwater("pipeline", "delete", "--yes")
        self.assertEqual(self.traces(), [])

    def selection(self, offered, hidden=()):
        tables = sorted(self.draw.sample(offered, self.draw.randint(1, len(offered))))
        columns = [f"{table}.{TABLES[table][-1]}" for table in tables]
        excluded = [it for it in columns if it not in hidden and self.draw.random() < 0.3]
        return {"tables": tables, "exclude_columns": excluded}

    def apply_through_a_kill(self):
        if self.draw.random() < 0.5:
            command = ["highwater", "pipeline", "apply", self.file, "--yes"]
            quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
            with subprocess.Popen(command, env=self.server.environment(), **quiet):
                time.sleep(self.draw.random() * 3)
                self.server.kill()
            self.serve()
        self.apply("--yes")

    def run_a_command(self, source):
        """Runs a command that must leave every destination's selection as it is."""
        url = self.url("shop").replace("app@", f"app:{PASSWORD}@")
        table = self.draw.choice(source["tables"])
        narrowing = [["capture", url, "--tables", table, "--count", "0"]]
        pausing = [["pipeline", "pause"], ["pipeline", "resume"]]
        for command in self.draw.choice([narrowing, pausing, [["snapshot", "shop", f"public.{table}"]]]):
            self.highwater(*command)

    def write_rows(self, step):
        for table, columns in TABLES.items():
            values = ", ".join(f"'{table}.{column}@{step}'" for column in columns)
            self.sql(f"INSERT INTO {table} VALUES ({step + 10}, {values})")

    def compare(self, copy, step, tables, hidden):
        for table in tables:
            shown = ", ".join(["id", *(it for it in TABLES[table] if f"{table}.{it}" not in hidden)])
            query = f"SELECT {shown} FROM {table} ORDER BY id"

            def rows(query=query):
                try:
                    return self.sql(query, copy)
                except RuntimeError as error:
                    return str(error)

            wait_until(f"{copy} has {query}", lambda query=query: rows() == self.sql(query), every=0.2, details=rows)
        for table, columns in TABLES.items():
            for column in columns:
                if table not in tables or f"{table}.{column}" in hidden:
                    self.assertNotIn(f"{table}.{column}@{step}", self.rows(table, copy))
