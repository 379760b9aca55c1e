"""One whole path with kills for each database source and each table sink. Random histories may draw no kill."""

# suite: part=kills/tables test

import unittest

from testing.e2e.migrations.history import History
from testing.e2e.migrations.runner import run

STEPS = """create_table t int short; insert t; catch_up; insert t; update t a min; kill
    insert t; add_column t c int null; fill t c; start; insert t; kill; insert t"""


class Kills(unittest.TestCase):
    def check(self, setup):
        if failure := run(History.parse(f"{setup}; {STEPS}")):
            self.fail(str(failure))

    def test_postgres_to_mariadb(self):
        self.check("source=postgres target=mysql")

    def test_mariadb_to_postgres(self):
        self.check("source=mysql target=postgres")

    def test_postgres_to_iceberg(self):
        self.check("source=postgres target=iceberg")
