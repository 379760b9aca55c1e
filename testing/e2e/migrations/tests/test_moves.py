"""The migration property for a move: there and back, with migrations in every phase.

HW_SEED, HW_SCALE and HW_CASES work as in `test_histories`.
"""

# suite: part=migrations/moves full rotates
# suite: part=migrations/moves-8.4 only=mysql mysql=8.4 full repeat

import os
import unittest

from testing.e2e.migrations.history import draw_move
from testing.e2e.migrations.runner import run

HISTORIES = 2


class Moves(unittest.TestCase):
    def check(self, engine: str) -> None:
        seed = os.environ.get("HW_SEED") or "1"
        for number in range(int(os.environ.get("HW_CASES") or HISTORIES * int(os.environ.get("HW_SCALE") or 1))):
            with self.subTest(history=number):
                if failure := run(draw_move(engine, f"{seed} {number} {engine}")):
                    self.fail(f"HW_SEED={seed}\n{failure}")

    def test_postgres(self) -> None:
        self.check("postgres")

    def test_mysql(self) -> None:
        self.check("mysql")
