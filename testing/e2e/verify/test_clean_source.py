"""Checks that a move leaves nothing in a PostgreSQL source, and does not block its migrations."""

# suite: part=clean-source
# suite: part=clean-source-long only=.Long. full

from testing.e2e.verify.engines import Schema
from testing.e2e.verify.test_cutover import CutoverTest
from testing.support.waiting import wait_until

PUBLICATIONS = "SELECT pubname FROM pg_publication"
ORDERS = "SELECT id, n FROM orders ORDER BY id"


class CleanSource(CutoverTest):
    def test_a_table_without_its_key_is_withdrawn_and_the_publication_goes_at_the_end(self) -> None:
        source, target = self.pair("postgres", "postgres")
        self.assertIn("REPLICA IDENTITY FULL", self.replicate(source, target))
        source.run("ALTER TABLE orders DROP CONSTRAINT orders_pkey")
        self.assertIn("public.orders has no replica identity", self.command("cutover", source, target, "", 1))
        source.run("UPDATE orders SET n = 7; DELETE FROM orders WHERE id = 1; ALTER TABLE orders ADD PRIMARY KEY (id)")
        self.command("cutover", source, target)
        self.assertEqual(target.run(ORDERS), "2|7")
        source.run(f"ALTER DATABASE {source.name} SET default_transaction_read_only = on")
        self.command("cutover", source, target, "--finish")
        self.assertEqual(source.run(PUBLICATIONS), "")


class Long(CutoverTest):
    def test_an_administrators_publication_is_left_alone(self) -> None:
        source, target = self.pair("postgres", "postgres")
        source.run("CREATE PUBLICATION theirs FOR TABLE orders, other")
        self.replicate(source, target, "--until-caught-up --set publication.name=theirs")
        source.run("ALTER TABLE other REPLICA IDENTITY NOTHING")
        self.command("cutover", source, target)
        self.assertIn('DROP PUBLICATION "theirs"', self.command("cutover", source, target, "--finish"))
        self.assertEqual(source.run("SELECT count(*) FROM pg_publication_tables"), "2")

    def test_a_paused_source_withdraws_a_table_and_publishes_it_again(self) -> None:
        source, target = self.pair("postgres", "postgres")
        self.replicate(source, target)
        self.shell(f"highwater connector pause {source.name}")
        active = "SELECT 1 FROM pg_replication_slots WHERE active AND database = current_database()"
        wait_until("the source is paused", lambda: not source.run(active))

        published = "SELECT 1 FROM pg_publication_tables WHERE tablename = 'orders'"
        source.run("ALTER TABLE orders DROP CONSTRAINT orders_pkey")
        wait_until("the table is withdrawn", lambda: not source.run(published))
        source.run("UPDATE orders SET n = 7; ALTER TABLE orders ADD PRIMARY KEY (id)")
        wait_until("the table returns", lambda: source.run(published))

        self.shell(f"highwater connector resume {source.name}")
        self.replicate(source, target)
        self.assertEqual(target.run(ORDERS), source.run(ORDERS))

    def test_a_withdrawn_table_stays_stale_across_a_restart_and_a_rename(self) -> None:
        for rest in ("", "PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF t DEFAULT"):
            source, target = Schema.create("postgres"), Schema.create("postgres")
            source.run(f"CREATE TABLE t (id int PRIMARY KEY, n int) {rest}; INSERT INTO t VALUES (1, 0)")
            self.replicate(source, target)
            for sql in ("ALTER TABLE t DROP CONSTRAINT t_pkey; INSERT INTO t VALUES (2, 0)",
                        "UPDATE t SET n = 7", "ALTER TABLE t RENAME TO orders"):  # fmt: skip
                source.run(sql)
                self.assertIn("has no replica identity", self.replicate(source, target, exit_code=1))
                self.shell(f"highwater connector restart {source.name}")
            source.run("ALTER TABLE orders ADD PRIMARY KEY (id)")
            self.replicate(source, target)
            self.assertEqual(target.run(ORDERS), "1|7\n2|7")

    def test_one_partition_is_withdrawn_and_the_others_continue(self) -> None:
        source, target = Schema.create("postgres"), Schema.create("postgres")
        partition = """CREATE TABLE p{0} PARTITION OF orders (PRIMARY KEY (id)) FOR VALUES IN ({0});
            INSERT INTO orders VALUES ({0}, 0);"""
        source.run("CREATE TABLE orders (id int, n int) PARTITION BY LIST (id);" + "".join(map(partition.format, "12")))
        self.replicate(source, target)
        source.run("ALTER TABLE p1 DROP CONSTRAINT p1_pkey")

        def is_published(names: str) -> bool:
            self.server.rest("POST", f"/highwater/v1/connectors/{source.name}/barrier", {})
            return source.run("SELECT tablename FROM pg_publication_tables ORDER BY 1").split() == names.split()

        wait_until("the partition is withdrawn", lambda: is_published("p2"))
        source.run(partition.format(3) + "UPDATE orders SET n = 7")
        self.assertIn("public.p1 has no replica identity", self.command("cutover", source, target, "", 1))
        wait_until("the others follow", lambda: target.run(ORDERS).endswith("2|7\n3|7"))
        source.run("ALTER TABLE p1 ADD PRIMARY KEY (id)")
        self.replicate(source, target)
        self.assertEqual(target.run(ORDERS), source.run(ORDERS))

    def test_a_partition_that_loses_its_full_identity_is_withdrawn(self) -> None:
        via_root = "--set publish.via.partition.root=true"
        for flags in ("", via_root, f"{via_root} --set consumers.follow.ids=false"):
            with self.subTest(flags):
                self.lose_full_identity(flags)

    def lose_full_identity(self, flags: str) -> None:
        source, target = Schema.create("postgres"), Schema.create("postgres")
        partition = """BEGIN; CREATE TABLE p{0} PARTITION OF orders FOR VALUES IN ({0});
            ALTER TABLE p{0} REPLICA IDENTITY FULL; INSERT INTO orders VALUES ({0}, 0); COMMIT;"""
        source.run(f"""CREATE TABLE orders (id int, n int) PARTITION BY LIST (id);
            ALTER TABLE orders REPLICA IDENTITY FULL; {"".join(map(partition.format, "123"))}""")
        self.addCleanup(self.paste, "Remove", self.replicate(source, target, f"--until-caught-up {flags}"))
        source.run("ALTER TABLE p1 REPLICA IDENTITY DEFAULT")
        # The first check publishes the other partitions by name.
        self.server.rest("POST", f"/highwater/v1/connectors/{source.name}/barrier", {})
        self.assertIn("replica identity", self.command("cutover", source, target, "", 1))
        source.run(f"UPDATE orders SET n = 7; DROP TABLE p3; {partition.format(4)}")
        self.shell(f"highwater connector restart {source.name}")
        self.assertIn("replica identity", self.command("cutover", source, target, "", 1))
        self.assertEqual(target.run("SELECT n FROM orders WHERE id = 1"), "0")
        source.run("ALTER TABLE p1 REPLICA IDENTITY FULL")
        self.replicate(source, target)
        self.assertEqual(target.run(ORDERS).split(), ["1|7", "2|7", "4|0"])

    def test_a_moved_database_can_move_again(self) -> None:
        for engine in ("postgres", "mysql"):
            first, second = self.pair(engine, engine)
            third = Schema.create(engine)
            for source, target in ((first, second), (second, third)):
                self.replicate(source, target, "--schema full --until-caught-up")
                self.assertNotIn("does not copy", self.command("cutover", source, target))
            for source, target in ((first, second), (second, third)):
                self.command("cutover", source, target, "--finish")
            self.assertEqual(third.run(ORDERS), first.run(ORDERS))
