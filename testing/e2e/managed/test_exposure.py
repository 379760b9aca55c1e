"""A target's default privileges open nothing that Highwater creates to the roles of a public API."""

# suite: full
# suite: only=test_a_full_copy_is_never_open system

import json
import re

from testing.e2e.managed.two_databases import TwoDatabasesTest
from testing.support.postgres_source import Cluster
from testing.support.waiting import wait_until

ROLES = "CREATE ROLE anon; CREATE ROLE web; CREATE ROLE authenticated IN ROLE web; CREATE ROLE service_role;"

DEFAULTS = "".join(
    f"ALTER DEFAULT PRIVILEGES FOR ROLE admin GRANT ALL ON {kind} TO anon, web, service_role;"
    for kind in ("TABLES", "SEQUENCES", "FUNCTIONS")
)

SHOP = """SET ROLE app;
    CREATE TABLE note (id serial PRIMARY KEY, body text); INSERT INTO note (body) VALUES ('private');
    ALTER TABLE note ENABLE ROW LEVEL SECURITY;
    CREATE TABLE news (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY); GRANT SELECT ON news TO anon;
    CREATE TABLE visit (id int PRIMARY KEY) PARTITION BY RANGE (id);
    CREATE TABLE first_visit PARTITION OF visit FOR VALUES FROM (0) TO (10);
    CREATE UNLOGGED TABLE cache (id int PRIMARY KEY);
    CREATE VIEW notes AS TABLE note; CREATE MATERIALIZED VIEW kept AS TABLE note; CREATE SEQUENCE ticket;
    CREATE FUNCTION twice(n int) RETURNS int LANGUAGE sql AS 'SELECT 2 * n';
    CREATE FUNCTION secret() RETURNS text LANGUAGE sql SECURITY DEFINER AS 'SELECT min(body) FROM public.note';
    REVOKE ALL ON FUNCTION secret FROM PUBLIC;"""

OPEN = """SELECT relname AS name FROM pg_class, unnest('{anon,authenticated}'::name[]) web
        WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p', 'v', 'm', 'S')
            AND has_table_privilege(web, oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')
    UNION SELECT proname FROM pg_proc, unnest('{anon,authenticated}'::name[]) web
        WHERE pronamespace = 'public'::regnamespace AND has_function_privilege(web, oid, 'EXECUTE')"""

# A deferred trigger sees each transaction with DDL as other sessions will, so no open moment goes unnoticed.
WITNESS = f"""CREATE SCHEMA witness; CREATE TABLE witness.ddl (); CREATE TABLE witness.seen (name name);
    CREATE FUNCTION witness.look() RETURNS trigger SECURITY DEFINER LANGUAGE plpgsql AS
        $$BEGIN INSERT INTO witness.seen {OPEN}; RETURN NULL; END$$;
    CREATE CONSTRAINT TRIGGER look AFTER INSERT ON witness.ddl INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION witness.look();
    ALTER TABLE witness.ddl ENABLE ALWAYS TRIGGER look;
    CREATE FUNCTION witness.note() RETURNS event_trigger SECURITY DEFINER LANGUAGE plpgsql AS
        $$BEGIN INSERT INTO witness.ddl DEFAULT VALUES; END$$;
    CREATE EVENT TRIGGER note ON ddl_command_end EXECUTE FUNCTION witness.note();
    ALTER EVENT TRIGGER note ENABLE ALWAYS;"""

BOOKKEEPING = "SELECT count(*) FROM pg_class WHERE relname ~ '^highwater_(offsets|tables|snapshot_keys)$' AND "


class Exposure(TwoDatabasesTest):
    def start(self, more: str = "") -> Cluster:
        cluster = self.postgres(ROLES)
        cluster.run(SHOP, "shop")
        cluster.run(DEFAULTS + more, "moved")
        return cluster

    def open_objects(self, cluster: Cluster) -> list[str]:
        return cluster.run(f"{OPEN} ORDER BY 1", "moved").split()

    def status(self) -> str:
        return json.dumps(self.server.rest("GET", "/connectors/shop-sink/status"))

    def add_later_tables(self, cluster: Cluster) -> None:
        cluster.run(
            """SET ROLE app; CREATE TABLE later (id serial PRIMARY KEY); INSERT INTO later DEFAULT VALUES;
            CREATE TABLE second_visit PARTITION OF visit FOR VALUES FROM (10) TO (20); INSERT INTO visit VALUES (11)""",
            "shop",
        )

    def test_a_full_copy_is_never_open(self) -> None:
        cluster = self.start(WITNESS)
        self.replicate()
        self.assertEqual(cluster.run("SELECT has_table_privilege('service_role', 'note', 'SELECT')", "moved"), "f")
        self.add_later_tables(cluster)
        self.replicate()
        self.wait_for_table(cluster, "moved", "later")

        # The source lets everybody call `twice`.
        self.assertEqual(cluster.run("SELECT DISTINCT name FROM witness.seen", "moved"), "twice")
        self.assertEqual(cluster.run("SET ROLE service_role; SELECT count(*) FROM later", "moved"), "1")
        writable = "has_table_privilege('service_role', oid, 'INSERT, UPDATE, DELETE, TRUNCATE, TRIGGER')"
        self.assertEqual(cluster.run(BOOKKEEPING + writable, "moved"), "0")

    def test_a_cut_over_grants_what_the_source_grants(self) -> None:
        cluster = self.start()
        self.replicate()
        self.cut_over("--check")
        self.assertEqual(self.open_objects(cluster), ["twice"])
        self.cut_over()
        self.assertEqual(self.open_objects(cluster), ["news", "twice"])

    def test_the_lower_levels_and_a_direct_copy_are_never_open(self) -> None:
        for level in ("none", "tables"):
            with self.subTest(level):
                cluster = self.start(WITNESS)
                flags = f"--name {level} --schema {level}" + (" --copy direct" if level == "tables" else "")
                self.replicate(flags)
                self.add_later_tables(cluster)
                self.wait_for_table(cluster, "moved", "later")
                self.assertEqual(cluster.run("TABLE witness.seen", "moved"), "")

    def test_a_copy_from_mysql_is_never_open(self) -> None:
        cluster = self.start("CREATE SCHEMA shop AUTHORIZATION app;")
        server, self.source = self.mysql()
        server.run(
            """CREATE TABLE note (id int AUTO_INCREMENT PRIMARY KEY, at timestamp NULL ON UPDATE CURRENT_TIMESTAMP);
            INSERT INTO note () VALUES ()""",
            "shop",
        )
        self.replicate()
        self.cut_over()

        self.assertEqual(cluster.run("SELECT count(*) FROM shop.note", "moved"), "1")
        self.assertEqual(cluster.run(OPEN.replace("'public'", "'shop'"), "moved"), "")

    def test_a_stored_pipeline_closes_its_own_tables_and_names_the_open_copies(self) -> None:
        cluster = self.start()
        self.replicate()

        # Release 0.5.0 has left the objects so. The table `own` is not Highwater's.
        cluster.run(
            """SET ROLE admin; CREATE TABLE own (id int);
            GRANT ALL ON ALL TABLES IN SCHEMA public TO anon, service_role;
            GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO anon; GRANT ALL ON FUNCTION secret TO anon""",
            "moved",
        )
        self.shell("highwater connector restart shop-sink")

        wait_until("the sink closes its tables", lambda: "highwater_tables" not in self.open_objects(cluster))
        writable = "has_table_privilege('service_role', oid, 'UPDATE')"
        self.assertEqual(cluster.run(BOOKKEEPING + writable, "moved"), "0")

        wait_until(
            "the sink warns",
            lambda: "secret" in self.status() and "highwater_tables" not in self.status(),
            details=self.status,
        )
        statements = re.findall(r"REVOKE ALL ON [^;]*;", self.status())
        cluster.run("SET ROLE admin;" + "".join(statements), "moved")

        # Row security hides the rows of `note`.
        self.assertEqual(self.open_objects(cluster), ["note", "note_id_seq", "own", "twice"])
        wait_until("the warning ends", lambda: "REVOKE" not in self.status(), details=self.status)

    def test_policies_for_public_and_writable_shared_tables_are_named(self) -> None:
        cluster = self.start(
            "CREATE ROLE clerk LOGIN; ALTER DEFAULT PRIVILEGES FOR ROLE admin GRANT ALL ON TABLES TO clerk"
        )
        self.replicate()

        # Release 0.5.0 has left the grants so, and a second sink has a checkpoint.
        cluster.run(
            """SET ROLE admin; GRANT SELECT ON note TO anon; CREATE POLICY early ON note USING (id < 9);
            GRANT ALL ON highwater_offsets TO clerk;
            INSERT INTO highwater_offsets (connector, topic, kafka_partition, epoch, owner, commits)
                VALUES ('second', 'second', 0, 0, '', 0)""",
            "moved",
        )
        self.shell("highwater connector restart shop-sink")

        wait_until("the sink warns", lambda: "FROM clerk" in self.status(), details=self.status)
        cluster.run("SET ROLE admin;" + "".join(re.findall(r"REVOKE [^;]*;", self.status())), "moved")
        self.assertEqual(self.open_objects(cluster), ["twice"])
        self.assertEqual(cluster.run(BOOKKEEPING + "has_table_privilege('clerk', oid, 'UPDATE')", "moved"), "0")
        wait_until("the warning ends", lambda: "REVOKE" not in self.status(), details=self.status)
