"""Short histories that once failed. `replay` prints them in this form."""

# suite: part=migrations/known full

import unittest

from testing.e2e.migrations.history import History
from testing.e2e.migrations.runner import run

START = "create_table t int short; insert t; catch_up"
PARTITIONED = "create_partitioned p int int; create_partition v p 0; insert p"

HISTORIES = {
    "a new column takes the name of a dropped one": f"""source=postgres target=postgres; {START}
        add_column t c int null; fill t c; catch_up; drop_column t a; wait; rename_column t c a; insert t""",
    "a partition is dropped after a row under another column name": """source=postgres target=postgres checks=rare
        create_partitioned p int int; create_partition v p 0; create_partition w p 1; insert p; insert p; catch_up
        stop_source; rename_column p a c; update p b min; rename_column p c a; drop_table v""",
    "a partition's row follows a new table with its root's old name": f"""source=postgres target=postgres checks=rare
        {PARTITIONED}; catch_up; stop_source; rename_table p u; create_table p int short; insert p; truncate p
        insert u""",
    "a new partitioned table takes the name of a renamed one": f"""source=postgres target=postgres checks=rare
        {PARTITIONED}; catch_up; stop_source; rename_table p u; create_partitioned p int int; create_partition w p 1
        insert p; insert u""",
    "a partitioned table takes the name of a dropped table": f"""source=postgres target=postgres checks=rare
        {PARTITIONED}; {START}; stop_source; drop_table t; rename_table p t""",
}


class KnownHistories(unittest.TestCase):
    def test_the_target_equals_the_source(self):
        for name, text in HISTORIES.items():
            with self.subTest(name):
                if failure := run(History.parse(text)):
                    self.fail(str(failure))
