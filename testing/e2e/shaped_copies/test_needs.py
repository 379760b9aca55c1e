"""The needs of destinations: one check lists all that are unmet, and no destination starts from earlier records."""

# suite: part=shaped-copies/needs full

import json
import re
from typing import Any

from testing.e2e.shaped_copies.copies import Rules, ShapedCopies
from testing.e2e.shaped_copies.replica import Replica
from testing.support.waiting import wait_until

IDENTITIES = "SELECT string_agg(relname, ' ' ORDER BY relname) FROM pg_class WHERE relreplident = 'f'"
REPLACING = {"http.body": "row", "http.method": "PUT", "http.url.path": "/{table}/{key}"}
# The first rows pass through the trail, so that a later destination could start from them.
THROUGH_TRAIL = {"snapshot.direct.sink": ""}


class Needs(ShapedCopies):
    def test_one_check_lists_every_identity_and_the_flag_sets_them(self) -> None:
        self.sql("""CREATE TABLE log (n int); CREATE TABLE untouched (id int PRIMARY KEY, n int);
            CREATE TABLE pay (id int PRIMARY KEY, n int) PARTITION BY LIST (id);
            CREATE TABLE pay_rest PARTITION OF pay DEFAULT""")
        self.serve()
        where = {"orders": "note = 'a'", "pay": "n = 1", "untouched": "id = 1"}
        search = self.search("salaries")
        app = {"stream": {}, "where": {"customers": "name = 'Ada'"}}
        self.write({"staging": self.login("copy") | {"where": where}, "app": app, "search": search})
        expected = "customers log orders pay pay_rest salaries"

        printed = self.apply("--yes", code=3)
        named = re.findall(r"ALTER TABLE \S*?(\w+)\"? REPLICA IDENTITY FULL", printed)
        self.assertEqual(" ".join(sorted(set(named))), expected, printed)
        self.assertEqual(self.sql(IDENTITIES), "")

        self.apply("--yes", "--set-replica-identity")
        self.assertEqual(self.sql(IDENTITIES), expected)

    def test_the_flag_sets_an_identity_that_only_a_filter_needs(self) -> None:
        self.serve()
        self.write({"staging": self.login("copy") | {"where": {"orders": "note is not null"}}})
        self.assertIn("--set-replica-identity", self.apply("--yes", code=3))

        self.apply("--yes", "--set-replica-identity")
        self.assertEqual(self.sql(IDENTITIES), "orders")
        self.expect("orders", "1|old order")

    def test_the_flag_alters_nothing_for_a_file_with_another_mistake(self) -> None:
        self.serve()
        rules = {"where": {"orders": "note is not null"}, "columns": {"customers": ["id", "surname"]}}
        self.write({"staging": self.login("copy") | rules})

        done = self.server.run(["pipeline", "apply", self.file, "--yes", "--set-replica-identity"])
        self.assertIn("surname", done.stderr)
        self.assertEqual(self.sql(IDENTITIES), "")

    def test_no_identity_is_advised_that_another_publication_forbids(self) -> None:
        self.sql("CREATE PUBLICATION others FOR TABLE customers (id, name)")
        self.serve()
        self.write({"staging": self.login("copy") | {"where": {"customers": "name is not null"}}})

        printed = self.apply("--yes", "--set-replica-identity", code=3)
        self.assertIn("publish all columns", printed)
        self.assertNotIn("REPLICA IDENTITY", printed)
        self.assertEqual(self.sql(IDENTITIES), "")

        self.sql("ALTER PUBLICATION others SET TABLE customers")
        self.apply("--yes", "--set-replica-identity")
        self.sql("UPDATE customers SET name = 'Bea'")
        self.expect("customers", "1|Bea|CARD-1")

    def test_a_new_webhook_starts_after_the_partial_changes_of_the_backlog(self) -> None:
        self.sql("""ALTER TABLE customers ALTER card SET STORAGE EXTERNAL;
            UPDATE customers SET card = repeat('long', 900)""")
        self.serve()
        destinations: dict[str, Any] = {"first": self.login("other")}
        self.write(destinations, settings=THROUGH_TRAIL)
        self.apply("--yes")
        self.expect("customers", "1|Ada|" + "long" * 900, "other")
        self.server.stop()

        self.sql("INSERT INTO orders SELECT generate_series(2, 30000); DELETE FROM orders")
        self.sql("UPDATE customers SET name = 'Bea'; ALTER TABLE customers REPLICA IDENTITY FULL")
        destinations["search"] = self.search("customers")
        self.write(destinations, settings=THROUGH_TRAIL)
        self.serve()
        self.apply("--yes")
        self.assertEqual(self.first_document(), {"id": 1, "name": "Bea", "card": "long" * 900})

    def test_later_destinations_start_after_the_partial_changes(self) -> None:
        self.sql("""ALTER TABLE customers ALTER card SET STORAGE EXTERNAL;
            UPDATE customers SET card = repeat('long', 900)""")
        self.serve()
        destinations = {"first": self.login("other")}
        self.write(destinations, settings=THROUGH_TRAIL)
        self.apply("--yes")
        self.expect("orders", "1|old order", "other")
        self.sql("UPDATE customers SET name = 'Bea'; UPDATE orders SET note = 'changed'")
        self.expect("orders", "1|changed", "other")

        self.sql("ALTER TABLE customers REPLICA IDENTITY FULL")
        where = {"where": {"customers": "name is not null"}}
        destinations["staging"] = self.login("copy") | where
        self.write(destinations, settings=THROUGH_TRAIL)
        self.apply("--yes")
        self.expect("customers", "1|Bea|" + "long" * 900)
        self.assertNotIn("SHAPE_NOT_APPLICABLE", self.status())

        self.add_partial_change("Cy")
        destinations["app"] = {"stream": {}} | where
        self.write(destinations, settings=THROUGH_TRAIL)
        self.apply("--yes")
        stream = f"ws://{self.server.http}/services/v2/stream/shop-app?begin=snapshot"
        row = {"id": 1, "name": "Cy", "card": "long" * 900}
        self.assertEqual(Replica(set()).read(stream, row).tables["customers"], [row])

        self.add_partial_change("Di")
        search = self.search("customers")
        self.write(destinations | {"search": search}, settings=THROUGH_TRAIL)
        self.apply("--yes")
        self.assertEqual(self.first_document(), row | {"name": "Di"})

    def test_a_receiver_of_single_rows_gets_deletes_only_for_rows_that_it_had(self) -> None:
        self.sql("""ALTER TABLE orders REPLICA IDENTITY FULL;
            INSERT INTO orders VALUES (2, 'wide'), (3, 'hidden')""")
        self.serve()
        search = self.search("orders") | {"settings": REPLACING | {"http.max.concurrent.requests": "1"}}

        def keys(method: str) -> list[str]:
            return [it.path.rsplit("/", 1)[-1] for it in list(self.receiver.requests) if it.method == method]

        self.write({"search": search | {"where": {"orders": "note <> 'hidden'"}}})
        self.apply("--yes")
        wait_until("the receiver has both rows", lambda: {"1", "2"} <= set(keys("PUT")))

        self.write({"search": search | {"where": {"orders": "note = 'old order'"}}})
        self.apply("--yes")
        wait_until("the row that no longer passes is deleted", lambda: keys("DELETE"))
        self.shows("sent no deletes")

        self.sql("INSERT INTO orders VALUES (4, 'wide')")
        self.highwater("snapshot", "shop", "public.orders", "--wait")
        self.sql("INSERT INTO orders VALUES (5, 'old order')")
        wait_until("the receiver has the last row", lambda: "5" in keys("PUT"))
        self.assertEqual(set(keys("DELETE")), {"2"})

    def search(self, table: str) -> dict[str, Any]:
        return {"url": self.receiver.origin, "mode": "copy", "settings": REPLACING, "tables": [table]}

    def first_document(self) -> Any:
        puts = wait_until("a document arrives", lambda: [it for it in self.receiver.requests if it.method == "PUT"])
        return json.loads(puts[0].body)

    def add_partial_change(self, name: str) -> None:
        self.sql(f"""ALTER TABLE customers REPLICA IDENTITY DEFAULT; UPDATE customers SET name = '{name}';
            ALTER TABLE customers REPLICA IDENTITY FULL""")
        self.expect("customers", f"1|{name}|" + "long" * 900, "other")

    def test_a_first_check_of_mariadb_names_the_settings_that_would_degrade(self) -> None:
        self.start_maria(is_source=True)
        self.change("""CREATE TABLE orders (id int PRIMARY KEY);
            SET GLOBAL binlog_format = MIXED; SET GLOBAL binlog_row_metadata = NO_LOG""")
        self.serve()
        assert self.maria
        self.write({"app": {"stream": {}}}, url=f"mysql://app@127.0.0.1:{self.maria.port}/shop")
        self.assertIn("SET GLOBAL binlog_row_metadata = FULL;", self.apply("--yes", code=3))

        self.change("SET GLOBAL binlog_format = ROW")
        self.assertIn("binlog_row_metadata", self.apply("--yes"))

    def test_a_cascade_reaches_filtered_children_that_are_read_long_after_their_parent(self) -> None:
        self.start_maria(is_source=True)
        schema = """CREATE TABLE accounts (id int PRIMARY KEY, tenant int, name varchar(90));
            CREATE TABLE orders (id int PRIMARY KEY, tenant int, account int,
                FOREIGN KEY (account) REFERENCES accounts (id) ON DELETE CASCADE);
            CREATE TABLE cards (id int PRIMARY KEY, number varchar(40), account int,
                FOREIGN KEY (account) REFERENCES accounts (id) ON DELETE CASCADE);
            INSERT INTO accounts SELECT seq, IF(seq < 3, 1, 2), REPEAT('x', 90) FROM seq_1_to_30000;
            INSERT INTO orders VALUES (1, 1, 1), (2, 1, 2); INSERT INTO cards VALUES (1, 'a', 1), (2, 'b', 2)"""
        self.begin(
            schema,
            Rules.of("accounts", "id tenant name", where="{tenant} = 1"),
            Rules.of("orders", "id tenant account", where="{tenant} = 1"),
            Rules.of("cards", "id number account", masks={"number": "hash"}),
        )
        self.check()

        self.change("DELETE FROM accounts WHERE id = 1")
        self.check()
