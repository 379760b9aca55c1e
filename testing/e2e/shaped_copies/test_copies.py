"""Stops, dead letters, foreign key actions and the comparison of shaped copies."""

# suite: part=shaped-copies/rows only=rows_enter_and_leave
# suite: part=shaped-copies/cases full

from testing.e2e.pipelines.shop import PASSWORD
from testing.e2e.shaped_copies.copies import Rules, ShapedCopies
from testing.support.waiting import wait_until

SCHEMA = """
    CREATE TABLE orders (id int PRIMARY KEY, region text, email text, note text);
    ALTER TABLE orders ALTER note SET STORAGE EXTERNAL;
    CREATE TABLE tokens (id text PRIMARY KEY);
    INSERT INTO orders SELECT n, (ARRAY['us', 'eu'])[n % 2 + 1], 'PRIVATE-' || n, repeat('long', 900)
        FROM generate_series(1, 6) n;
    INSERT INTO tokens VALUES ('PRIVATE-1'), ('PRIVATE-2')"""

TYPES = [
    ("uuid", "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'", "hash"),
    ("char(40)", "'a'", "hash"),
    ("varchar(5)", "'é '", "hash"),
    ("char(5)", "'a'", "it's"),
    ("decimal(8, 2)", "1.5", "100"),
    ("real", "2", "0.1"),
    ("date", "'2020-02-02'", "2000-01-01"),
]


class Orders(ShapedCopies):
    def start(self, has_lake: bool = True) -> None:
        self.has_lake = has_lake
        self.orders = Rules.of("orders", "id region email note", where="{region} = 'eu'", masks={"email": "hash"})
        self.orders.copy = "eu_orders"
        self.orders.renames = {"id": "number"}
        self.begin(SCHEMA, self.orders, Rules.of("tokens", "id", masks={"id": "hash"}))
        self.check()

    def repair(self) -> str:
        return self.highwater("pipeline", "repair", "shop", "--yes")

    def test_rows_enter_and_leave_with_their_unchanged_long_values(self) -> None:
        # The only destination of a pipeline is offered the direct copy.
        self.start(has_lake=False)
        self.change("""UPDATE orders SET region = 'eu' WHERE id = 2;
            UPDATE orders SET region = NULL, id = 10 WHERE id = 1;
            BEGIN; INSERT INTO orders VALUES (7, 'us', 'PRIVATE-7', repeat('new', 2000));
            UPDATE orders SET region = 'eu' WHERE id = 7; UPDATE orders SET email = NULL WHERE id = 7;
            DELETE FROM orders WHERE id IN (3, 4); COMMIT""")
        self.check()

    def test_a_copy_keeps_its_name_through_a_migration_and_follows_an_edit(self) -> None:
        self.start()
        self.change("ALTER TABLE orders RENAME TO sales; UPDATE sales SET region = 'eu' WHERE id = 2")
        self.orders.table = "sales"
        self.check()

        self.orders.where = "{id} > 2"
        self.orders.listed = ["id", "email"]
        self.rules[1].copy = "secrets"
        self.edit()
        self.server.kill()
        self.serve()
        self.check()

    def test_rules_with_the_new_names_of_their_columns_leave_no_warning(self) -> None:
        self.start(has_lake=False)
        self.change("ALTER TABLE orders RENAME region TO area; ALTER TABLE orders RENAME email TO mail")
        self.orders.names |= {"region": "area", "email": "mail"}
        self.edit()
        self.check()
        wait_until("no warning remains", lambda: "its rules" not in self.status(), every=0.5, details=self.status)

    def test_a_table_without_matching_rows_follows_its_names(self) -> None:
        self.start(has_lake=False)
        self.orders.where = "{region} = 'nowhere'"
        for copy, renames in ("sales", {"note": "remark"}), ("", {}):
            self.orders.copy = copy
            self.orders.renames = renames
            self.edit()
            self.check()

    def test_the_audit_finds_and_a_repair_fixes_rows_that_break_the_rules(self) -> None:
        self.start(has_lake=False)
        self.audit_counts_one("matched")

        damage = """UPDATE eu_orders SET email = 'PRIVATE-1' WHERE number = 1; DELETE FROM eu_orders WHERE number = 3;
            INSERT INTO eu_orders VALUES (2, 'us'); INSERT INTO tokens VALUES ('PRIVATE-1')"""
        self.sql(damage, "copy")
        self.audit_counts_one("different")

        printed = " ".join(self.repair().split())
        self.assertIn("Read 2 rows again, and remove 1 row", printed)
        self.assertIn("Read the whole table again", printed)
        self.check()

    def test_verify_without_the_key_claims_nothing_about_hashes(self) -> None:
        self.start(has_lake=False)
        urls = [self.url(name).replace("@", f":{PASSWORD}@") for name in ("shop", "copy")]

        self.assertIn("only the server has the key", " ".join(self.highwater("verify", *urls, code=1).split()))
        self.highwater("verify", *urls, "--ignore-columns", "email,tokens.id")

    def test_a_table_stops_alone_when_its_tested_column_is_dropped(self) -> None:
        self.start()
        self.change("ALTER TABLE orders DROP region; INSERT INTO orders VALUES (8); INSERT INTO tokens VALUES ('x')")
        wait_until("the other table continues", lambda: self.sql("SELECT count(*) FROM tokens", "copy") == "3")
        self.assertEqual(self.sql("SELECT max(number) FROM eu_orders", "copy"), "5")
        self.shows("SHAPE_NOT_APPLICABLE")
        self.assertIn("has no column region", self.highwater("pipeline", "verify", code=1))

        # The source reads the table again by itself, which is no consent to test another column.
        self.change("ALTER TABLE orders ADD region text DEFAULT 'eu'")
        self.highwater("snapshot", "shop", "public.tokens", "--wait")
        self.change("INSERT INTO tokens VALUES ('y')")
        wait_until("the other table continues", lambda: self.sql("SELECT count(*) FROM tokens", "copy") == "4")
        self.assertEqual(self.sql("SELECT count(*) FROM eu_orders", "copy"), "3")

        self.orders.where = "{id} > 3"
        self.edit()
        self.check()

    def test_a_row_that_enters_without_its_long_value_stops_its_table_until_a_repair(self) -> None:
        self.start()
        self.change("ALTER TABLE orders REPLICA IDENTITY DEFAULT; UPDATE orders SET region = 'eu' WHERE id = 2")
        self.shows("REPLICA IDENTITY FULL")
        self.server.stop()
        self.serve()
        self.shows("is stopped")

        self.change("ALTER TABLE orders REPLICA IDENTITY FULL")
        self.repair()
        self.check()

    def test_a_key_that_changes_outside_a_plan_is_reported_until_a_repair(self) -> None:
        self.start(has_lake=False)
        self.key = "a key that no plan has seen"
        self.highwater("connector", "patch", "shop-staging", f"shape.mask.key={self.key}", "shape.mask.key.id=")
        self.shows("does not follow its rules")

        self.repair()
        self.check()
        wait_until("the warning ends", lambda: "its rules" not in self.status(), every=0.5, details=self.status)

    def test_a_dead_letter_has_no_original_value(self) -> None:
        self.start(has_lake=False)
        self.sql("ALTER TABLE eu_orders ADD CHECK (note <> 'rejected')", "copy")
        settings = ["errors.tolerance=all", "errors.deadletterqueue.topic.name=dead"]
        self.highwater("connector", "patch", "shop-staging", *settings)
        self.change("UPDATE orders SET note = 'rejected', email = 'PRIVATE-new' WHERE id = 1")

        def letters() -> str:
            return self.server.run(f"kcat -C -e -b {self.server.kafka} -t dead -f '%k %s %h'").stdout

        wait_until("the row is a dead letter", lambda: "rejected" in letters(), every=0.5, details=self.status)
        self.assertNotIn("PRIVATE", letters())


class Structures(ShapedCopies):
    def test_the_delete_of_a_parent_that_no_copy_has_still_cascades(self) -> None:
        self.start_maria(is_source=True)
        schema = """CREATE TABLE parents (id int PRIMARY KEY, region varchar(9));
            CREATE TABLE children (id int PRIMARY KEY, FOREIGN KEY (id) REFERENCES parents (id) ON DELETE CASCADE);
            INSERT INTO parents VALUES (1, 'eu'), (2, 'us'), (3, 'eu'); INSERT INTO children VALUES (1), (2), (3)"""
        parents = Rules.of("parents", "id region", where="{region} = 'eu'")
        self.begin(schema, parents, Rules.of("children", "id", copy="kids", renames={"id": "parent"}))
        self.check()

        self.change("DELETE FROM parents WHERE id < 3; UPDATE parents SET region = 'us'")
        self.check()

        # One batch in which rows return, leave the filter without an action, and are deleted with one.
        steps = [
            f"""REPLACE INTO parents VALUES ({n % 5}, '{"eu" if n % 2 else "us"}');
            INSERT INTO children VALUES ({n % 5}); UPDATE parents SET region = 'us' WHERE id = {n % 3};
            DELETE FROM parents WHERE id = {n % 7};"""
            for n in range(24)
        ]
        self.change(f"BEGIN; {''.join(steps)} COMMIT")
        self.check()

    def test_a_cascade_follows_a_hashed_unique_column_or_is_reported(self) -> None:
        self.start_maria(is_source=True)
        schema = """CREATE TABLE parents (id int PRIMARY KEY, code varchar(40) UNIQUE, region varchar(9));
            CREATE TABLE children (id int PRIMARY KEY, code varchar(40),
                FOREIGN KEY (code) REFERENCES parents (code) ON DELETE CASCADE);
            INSERT INTO parents VALUES (1, 'a', 'eu'), (2, 'b', 'us'), (3, 'c', 'us');
            INSERT INTO children VALUES (1, 'a'), (2, 'b'), (3, 'c')"""
        parents = Rules.of("parents", "id code region", where="{region} = 'eu'", masks={"code": "hash"})
        self.begin(schema, parents, Rules.of("children", "id code", masks={"code": "hash"}))
        self.check()

        self.change("DELETE FROM parents WHERE id = 1")
        self.check()

        # Only the key of a row that fails the condition is sent.
        self.change("DELETE FROM parents WHERE id = 2")
        self.shows("could not be applied completely")

    def test_a_key_gets_a_hash_beside_another_unique_column(self) -> None:
        self.has_lake = False
        schema = """CREATE TABLE accounts (id text PRIMARY KEY, number int UNIQUE);
            INSERT INTO accounts SELECT 'PRIVATE-' || n, n FROM generate_series(1, 12000) n"""
        self.begin(schema, Rules.of("accounts", "id number"))
        self.check()
        unique = "SELECT 1 FROM pg_indexes WHERE indexname = 'accounts_number_key'"
        wait_until("the copy has the index", lambda: self.sql(unique, "copy"), every=0.5, details=self.status)

        self.rules[0].masks = {"id": "hash"}
        self.edit()
        self.check()

    def test_the_audit_and_a_repair_follow_all_four_rules_from_mariadb(self) -> None:
        self.start_maria(is_source=True)
        schema = """CREATE TABLE orders (id int PRIMARY KEY, region varchar(9), email varchar(64), card text);
            INSERT INTO orders SELECT seq, IF(seq % 2, 'eu', 'EU'), CONCAT('PRIVATE-', seq), 'card' FROM seq_1_to_6"""
        orders = Rules.of("orders", "id region email card", where="{region} = 'eu'", masks={"email": "hash"})
        orders.listed = ["id", "email"]
        orders.copy = "eu_orders"
        orders.renames = {"id": "number"}
        self.begin(schema, orders)
        self.check()
        self.audit_counts_one("matched")

        damage = """UPDATE {0} SET email = 'PRIVATE-1' WHERE number = 1; DELETE FROM {0} WHERE number = 3;
            INSERT INTO {0} VALUES (2, NULL)"""
        self.sql(damage.format("shop.eu_orders"), "copy")
        self.maria.run(damage.format("eu_orders"), "copy")
        self.audit_counts_one("different")

        printed = " ".join(self.highwater("pipeline", "repair", "shop", "--yes").split())
        self.assertEqual(printed.count("Read 2 rows again, and remove 1 row"), 2, printed)
        self.check()

    def test_the_rules_of_a_partitioned_table_reach_a_new_partition(self) -> None:
        self.has_lake = False
        schema = """CREATE TABLE pay (id int PRIMARY KEY, card text) PARTITION BY LIST (id);
            CREATE TABLE first PARTITION OF pay FOR VALUES IN (1, 2); ALTER TABLE first REPLICA IDENTITY FULL;
            INSERT INTO pay VALUES (1, 'PRIVATE-1'), (2, 'PRIVATE-2')"""
        self.begin(schema, Rules.of("pay", "id card", where="{id} in (2, 3)", masks={"card": "hash"}, copy="paid"))
        self.check()

        self.change("""CREATE TABLE second PARTITION OF pay FOR VALUES IN (3, 4);
            INSERT INTO pay VALUES (3, 'PRIVATE-3'), (4, 'PRIVATE-4')""")
        self.check()

        self.rules[0].copy = "payments"
        self.rules[0].where = "{id} > 9"
        self.edit()
        self.check()

    def compare_types(self, types: list[tuple[str, str, str]]) -> None:
        """Masks a column of each type, which comes with a value and a mask."""
        masks = {f"c{at}": mask for at, (_, _, mask) in enumerate(types)}
        columns = ", ".join(f"c{at} {declared}" for at, (declared, _, _) in enumerate(types))
        schema = f"""CREATE TABLE typed (id int PRIMARY KEY, {columns}); INSERT INTO typed (id) VALUES (1);
            INSERT INTO typed VALUES (2, {", ".join(value for _, value, _ in types)})"""
        self.begin(schema, Rules.of("typed", " ".join(["id", *masks]), masks=masks))
        self.highwater("pipeline", "verify")

    def test_verify_predicts_the_masks_of_postgres_types(self) -> None:
        self.start_maria(is_source=False)
        own = [("bytea", "'ab'", "hash"), ("bytea", "'ab'", "x"), ("boolean", "true", "false")]
        self.compare_types([*TYPES, *own, ("timestamptz", "now()", "2000-01-01"), ("jsonb", "'[1]'", '{"a":1}')])

    def test_verify_predicts_the_masks_of_mariadb_types(self) -> None:
        self.start_maria(is_source=True)
        own = [("binary(20)", "'ab'", "hash"), ("blob", "'ab'", "x"), ("datetime(3)", "now()", "2000-01-01")]
        self.compare_types([*TYPES, *own])
