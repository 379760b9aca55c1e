"""The SQL sink replays the unlogged foreign key actions of a batch together, and leaves the source's rows.

HW_SEED selects the changes.
"""

# suite: part=sql-sink/cascades full
# suite: part=sql-sink/cascades-mysql-8.4 mysql=8.4 full repeat

import os
import random

from testing.e2e.verify.engines import Schema, postgres_server
from testing.e2e.verify.replicate_test import ReplicateTest
from testing.support.counting_relay import CountingRelay
from testing.support.waiting import wait_until

SEED = int(os.environ.get("HW_SEED", "1"))
ROUNDS = 100
CASCADE = "ON DELETE CASCADE ON UPDATE CASCADE"
SET_NULL = "ON DELETE SET NULL ON UPDATE SET NULL"
TABLES = f"""CREATE TABLE sale (id int PRIMARY KEY);
    CREATE TABLE cart (id int PRIMARY KEY, n int);
    CREATE TABLE item (id int PRIMARY KEY, cart int, FOREIGN KEY (cart) REFERENCES cart (id) {CASCADE});
    CREATE TABLE note (id int PRIMARY KEY, item int, cart int,
        FOREIGN KEY (item) REFERENCES item (id) {CASCADE}, FOREIGN KEY (cart) REFERENCES cart (id) {SET_NULL});
    CREATE TABLE tree (id int PRIMARY KEY, up int, FOREIGN KEY (up) REFERENCES tree (id) ON DELETE CASCADE);
    CREATE TABLE line (cart int, n int, PRIMARY KEY (cart, n), FOREIGN KEY (cart) REFERENCES cart (id) {CASCADE});
    CREATE TABLE part (id int PRIMARY KEY, cart int, n int,
        FOREIGN KEY (cart, n) REFERENCES line (cart, n) {CASCADE});"""
NAMES = ["cart", "item", "note", "tree", "line", "part"]

# Each is repeated in one batch, with an `{old}` row that exists in every table, and a `{new}` number.
WORKLOADS = {
    "deletes among other tables": "INSERT INTO sale VALUES ({new}); DELETE FROM cart WHERE id = {old}",
    "deletes among new children": """INSERT INTO cart VALUES ({new}, 0); INSERT INTO item VALUES ({new}, {new});
        INSERT INTO note VALUES ({new}, {new}, {old}); DELETE FROM cart WHERE id = {old}""",
    "rows that return": """DELETE FROM cart WHERE id = {old}; INSERT INTO cart VALUES ({old}, 1);
        INSERT INTO item VALUES ({old}, {old})""",
    "children that move away": """INSERT INTO cart VALUES ({new}, 0); UPDATE item SET cart = {new} WHERE id = {old};
        DELETE FROM cart WHERE id = {old}""",
    "key changes": "UPDATE cart SET id = {new} WHERE id = {old}; INSERT INTO item VALUES ({new}, {new})",
    "two parents": """INSERT INTO tree VALUES ({new}, {old}); DELETE FROM tree WHERE id = {old};
        DELETE FROM item WHERE id = {old}""",
}


def fill(count):
    return f"""INSERT INTO cart VALUES {", ".join(f"({n}, 0)" for n in range(count))};
        INSERT INTO item SELECT id, id FROM cart; INSERT INTO note SELECT id, id, id FROM cart;
        INSERT INTO tree SELECT id, NULL FROM cart; INSERT INTO tree SELECT -1 - id, id FROM cart;
        INSERT INTO line SELECT id, 1 FROM cart; INSERT INTO part SELECT id, id, 1 FROM cart;"""


def change(pick, changes_lines):
    """Returns a statement on a few rows. The source ignores it if it violates a constraint."""
    a, b, c = (pick.randrange(12) for _ in range(3))
    inserts = [
        f"INSERT IGNORE INTO cart VALUES ({a}, {b})",
        f"INSERT IGNORE INTO item VALUES ({a}, {b})",
        f"INSERT IGNORE INTO note VALUES ({a}, {b}, {c})",
        f"INSERT IGNORE INTO tree VALUES ({a}, {b if b < a else 'NULL'})",
    ]
    if changes_lines:
        inserts += [f"INSERT IGNORE INTO line VALUES ({a}, 1)", f"INSERT IGNORE INTO part VALUES ({a}, {b}, 1)"]
    others = [
        f"DELETE FROM {pick.choice(['cart', 'item', 'note', 'tree'])} WHERE id = {a}",
        f"DELETE FROM cart WHERE id = {a}",
        f"UPDATE IGNORE {pick.choice(['item', 'note'])} SET cart = {b} WHERE id = {a}",
        f"UPDATE IGNORE note SET item = {b} WHERE id = {a}",
        f"UPDATE IGNORE tree SET up = {min(a, b) - 1} WHERE id = {a}",
        f"UPDATE IGNORE item SET id = {b} WHERE id = {a}",
        # IGNORE does not cover a duplicate key that the action causes.
        f"UPDATE IGNORE cart SET id = {b} WHERE id = {a} AND NOT EXISTS (SELECT 1 FROM line WHERE cart = {b})",
        f"UPDATE cart SET n = {b} WHERE id = {a}",
    ]
    return pick.choice(inserts * 3 + others)


class Cascades(ReplicateTest):
    def start(self, engine, rows, flags="", relay=None):
        self.source = Schema.create("mysql")
        self.target = Schema.create(engine)
        self.source.run(TABLES + fill(rows))
        url = self.target.url()
        if relay:
            url = url.replace(f":{postgres_server()[0]}/", f":{relay.port}/") + "?sslmode=disable"
        printed = self.replicate(self.source, url, f"--until-caught-up {flags}")
        self.addCleanup(self.paste, "Remove", printed)
        self.marks = 0

    def copy(self, sql):
        path = f"SET search_path = {self.source.name}, public;" if self.target.engine == "postgres" else ""
        return self.target.run(path + sql)

    def write(self, statements):
        """Runs the statements in one transaction, so that they arrive in one batch."""
        self.marks -= 1
        self.source.run(f"BEGIN; {';'.join(statements)}; INSERT INTO sale VALUES ({self.marks}); COMMIT")
        mark = f"SELECT id FROM sale WHERE id = {self.marks}"
        wait_until("the transaction has arrived", lambda: self.copy(mark), 120, 0.2)

    def compare(self, label):
        query = "".join(f"SELECT '{name}', {name}.* FROM {name} ORDER BY 2, 3;" for name in NAMES)
        source, copy = (run(query).replace("\t", "|").replace("NULL", "") for run in (self.source.run, self.copy))
        self.assertEqual(copy.split(), source.split(), label)

    def test_round_trips_do_not_grow_with_the_actions(self):
        relay = CountingRelay(postgres_server()[0])
        self.addCleanup(relay.close)
        self.start("postgres", ROUNDS * len(WORKLOADS), relay=relay)
        relay.delay = 0.02
        for number, (label, workload) in enumerate(WORKLOADS.items()):
            with self.subTest(label):
                rows = range(number * ROUNDS, (number + 1) * ROUNDS)
                relay.take()
                self.write(workload.format(old=old, new=old + 10_000) for old in rows)
                trips = relay.take()["trips"]
                self.compare(label)
                self.assertLess(trips, ROUNDS)

    def compare_random_changes(self, engine, flags=""):
        self.start(engine, 12, flags)
        pick = random.Random(SEED)
        for number in range(12):
            self.write(change(pick, number % 3 == 2) for _ in range(80))
            self.compare(f"HW_SEED={SEED}, round {number}")

    def test_any_order_of_changes_in_postgres(self):
        self.compare_random_changes("postgres")

    def test_any_order_of_changes_in_mysql(self):
        self.compare_random_changes("mysql")

    def test_any_order_of_changes_with_the_targets_own_actions(self):
        for engine in "postgres", "mysql":
            with self.subTest(engine):
                self.compare_random_changes(engine, "--schema full --sink-set foreign.key.checks=true")
