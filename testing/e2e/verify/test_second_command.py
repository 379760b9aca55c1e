"""A second command on a database does no harm to the destinations of the first."""

# suite: part=second-command only=watching_one_table
# suite: part=second-command full

from testing.e2e.verify.engines import Schema
from testing.e2e.verify.replicate_test import ReplicateTest
from testing.support.waiting import wait_until

SHOP = """CREATE TABLE users (id int PRIMARY KEY, card varchar(20), pin varchar(20));
    INSERT INTO users VALUES (1, 'CARD-1', 'PIN-1');
    CREATE TABLE orders (id int PRIMARY KEY, note varchar(20)); INSERT INTO orders VALUES (1, 'first order')"""


class SecondCommand(ReplicateTest):
    def start(self, engine, flags=""):
        self.source, self.target = Schema.create(engine), Schema.create(engine)
        self.source.run(SHOP)
        self.addCleanup(self.paste, "Remove", self.catch_up(flags))

    def catch_up(self, flags=""):
        return self.replicate(self.source, self.target, f"--until-caught-up {flags}")

    def test_a_column_stays_hidden_until_it_is_revealed_by_name(self):
        for engine in "postgres", "mysql":
            self.start(engine, "--exclude-columns users.card")
            self.assertRegex(self.catch_up("--exclude-columns users.pin"), r"Still excluded: \S+\.users\.card\.")
            self.source.run("INSERT INTO users VALUES (2, 'CARD-2', 'PIN-2')")
            self.catch_up()
            self.assertNotRegex(self.shell(f"highwater topic read {self.source.name}"), "CARD-|PIN-2")
            self.catch_up("--reveal-columns users.card")
            self.assertEqual(self.target.run("SELECT card FROM users ORDER BY id").split(), ["CARD-1", "CARD-2"])
            self.assertNotIn("PIN-2", self.shell(f"highwater topic read {self.source.name}"))

    def test_watching_one_table_keeps_the_others_in_the_replica(self):
        self.start("postgres")
        capture = f"XDG_STATE_HOME={self.folder} highwater capture {self.source.url()} --tables users"
        self.source.run("INSERT INTO orders VALUES (2, 'second order'); INSERT INTO users VALUES (2, 'CARD-2', '')")
        # The snapshot has two marks and one row.
        printed = self.shell(f"{capture} --count 4")
        self.assertIn("CARD-2", printed)
        self.assertNotIn("order", printed)
        self.source.run("INSERT INTO orders VALUES (3, 'third order')")
        self.catch_up()
        self.assertEqual(self.target.run("SELECT id FROM orders ORDER BY id").split(), ["1", "2", "3"])

    def test_a_new_replica_never_gets_a_column_that_the_trail_still_has(self):
        for engine in "postgres", "mysql":
            self.source, self.target = Schema.create(engine), Schema.create(engine)
            self.source.run(SHOP)
            self.shell(f"XDG_STATE_HOME={self.folder} highwater capture {self.source.url()} --count 6")
            self.addCleanup(self.paste, "Remove", self.catch_up("--exclude-columns users.card"))
            self.assertRegex(self.target.run("SELECT * FROM users"), "^(?!.*CARD).*PIN-1")
            # The stream's consumers skip both tables' second snapshots.
            headers = self.shell(f"kcat -C -e -q -b {self.server.kafka} -t {self.source.name} -f %h")
            self.assertEqual(headers.count("hw.baseline"), 6)

    def test_a_changed_source_names_its_destinations(self):
        self.start("postgres")
        sink = f"sink {self.source.name}-sink"
        self.assertIn("key column id", self.replicate(self.source, self.target, "--exclude-columns users.id", 1))
        printed = self.catch_up("--exclude-columns card")
        self.assertRegex(printed, rf"excluding \*\.card, for .*{sink}")
        self.assertNotIn("UPDATE ", printed)
        wait_until("the column is cleared", lambda: "CARD" not in self.target.run("SELECT * FROM users"))
        self.assertRegex(self.target.run("SELECT * FROM users"), "^(?!.*CARD).*PIN-1")
        printed = self.catch_up("--set table.exclude.list=public.orders")
        self.assertRegex(printed, f"no longer updating public.orders, for .*{sink}")
