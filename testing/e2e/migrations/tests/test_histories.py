"""The property: after any history and `replicate --until-caught-up`, the target equals the source.

HW_SEED draws other histories. HW_SCALE multiplies their number for each pair of databases, and HW_CASES sets it.
"""

# suite: part=migrations/histories only=.test_postgres_to_postgres,.test_mysql_to_postgres full
# suite: part=migrations/histories-mysql full rotates
# suite: part=iceberg/histories only=_to_iceberg full rotates
# suite: part=migrations/histories-oracle only=.test_oracle_ full
# suite: part=migrations/histories-8.4 only=mysql mysql=8.4 full repeat
# suite: part=migrations/histories-18 only=.test_postgres_to_postgres postgres=18 full repeat

import os
import unittest

from testing.e2e.migrations.history import draw
from testing.e2e.migrations.runner import run

HISTORIES = 2


class Histories(unittest.TestCase):
    def check(self, source, target, metadata="full"):
        seed = os.environ.get("HW_SEED") or "1"
        for number in range(int(os.environ.get("HW_CASES") or HISTORIES * int(os.environ.get("HW_SCALE") or 1))):
            with self.subTest(history=number):
                if failure := run(draw(source, target, metadata, f"{seed} {number} {source} {target} {metadata}")):
                    self.fail(f"HW_SEED={seed}\n{failure}")

    def test_postgres_to_postgres(self):
        self.check("postgres", "postgres")

    def test_postgres_to_mysql(self):
        self.check("postgres", "mysql")

    def test_mysql_to_postgres(self):
        self.check("mysql", "postgres")

    def test_mysql_to_mysql(self):
        self.check("mysql", "mysql")

    def test_mysql_with_default_metadata_to_postgres(self):
        self.check("mysql", "postgres", "default")

    def test_mysql_with_default_metadata_to_mysql(self):
        self.check("mysql", "mysql", "default")

    def test_oracle_to_postgres(self):
        self.check("oracle", "postgres")

    def test_postgres_to_iceberg(self):
        self.check("postgres", "iceberg")

    def test_mysql_to_iceberg(self):
        self.check("mysql", "iceberg")

    def test_mysql_with_default_metadata_to_iceberg(self):
        self.check("mysql", "iceberg", "default")
