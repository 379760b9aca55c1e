"""Moves databases that have tables without a key, unusual keys, generated columns or extensions."""

# suite: part=cutover-first-attempt full
# suite: part=cutover-first-attempt-18 only=temporal postgres=18 full

import json
import os
import subprocess

from testing.e2e.verify.engines import PASSWORD, TIMEOUT, USER, Schema, binary
from testing.e2e.verify.test_cutover import CutoverTest
from testing.support.waiting import wait_until

FULL = "--until-caught-up --schema full"
FLAG = "--set-replica-identity"
KEYLESS = """
    CREATE TABLE "it's; a log" (body json); CREATE TABLE left_out (n int);
    CREATE TABLE deferred (id int PRIMARY KEY DEFERRABLE); ALTER TABLE other REPLICA IDENTITY NOTHING;
    CREATE TABLE days (n int) PARTITION BY LIST (n); CREATE TABLE today PARTITION OF days DEFAULT;
    INSERT INTO days VALUES (1), (1)"""
IDENTITIES = """SELECT string_agg(concat(relname, '=', relreplident), ' ' ORDER BY relname) FROM pg_class
    WHERE relkind = 'r' AND relreplident <> 'd' AND relnamespace = 'public'::regnamespace"""
POSTGIS = "CREATE EXTENSION postgis;"
SYSTEMS = "SELECT srid, auth_name FROM spatial_ref_sys WHERE srid > 990000 ORDER BY 1"


class FirstAttempt(CutoverTest):
    def file(self, source: Schema, *targets: Schema) -> str:
        copies = {f"copy{at}": {"url": it.url(), "schema": "full"} for at, it in enumerate(targets)}
        path = self.folder / f"{source.name}.json"
        path.write_text(json.dumps({"name": source.name, "source": {"url": source.url()}, "destinations": copies}))
        return str(path)

    def move(self, engine: str, tables: str, changes: str, query: str) -> None:
        """Moves a database with the command and with a file. It changes after the rehearsal."""
        for has_file in (False, True):
            source, target = self.pair(engine, engine)
            source.run(tables)
            if has_file:
                self.shell(f"highwater pipeline apply {self.file(source, target)} {FLAG}")
            else:
                self.replicate(source, target, f"{FULL} {FLAG}")
            self.command("cutover", source, target, "--check")
            source.run(changes)
            self.command("cutover", source, target, "--strict")
            self.assertEqual(target.run(query), source.run(query))
            self.command("cutover", source, target, "--finish")

    def test_only_its_own_flag_sets_a_replica_identity(self) -> None:
        source, target = self.pair("postgres", "postgres")
        source.run(KEYLESS)
        self.assertIn(FLAG, self.shell(f"highwater pipeline apply {self.file(source, target)} --yes", 3))
        self.assertIn(FLAG, self.replicate(source, target, exit_code=1))
        self.assertEqual(source.run(IDENTITIES), "other=n")

        self.replicate(source, target, f"--until-caught-up --exclude-tables left_out {FLAG}")
        self.assertEqual(source.run(IDENTITIES), "deferred=f it's; a log=f today=f")
        source.run("UPDATE days SET n = 2; DELETE FROM other; DELETE FROM left_out")
        wait_until("the update arrives", lambda: target.run("SELECT sum(n) FROM days") == "4")

    def test_a_file_lists_every_obstacle_before_it_alters_the_source(self) -> None:
        source, first = self.pair("postgres", "postgres")
        second = Schema.create("postgres")
        source.run(KEYLESS)
        first.run("CREATE TABLE orders AS SELECT 1 AS id")
        second.run("CREATE TABLE other AS SELECT 1 AS id")
        printed = self.shell(f"highwater pipeline apply {self.file(source, first, second)} {FLAG}", 3)
        for obstacle in ("orders already has", "other already has", "left_out"):
            self.assertIn(obstacle, printed)
        self.assertEqual(source.run(IDENTITIES), "other=n")

    def test_a_terminal_is_asked_for_the_replica_identity(self) -> None:
        for has_file in (False, True):
            source, target = self.pair("postgres", "postgres")
            source.run("CREATE TABLE log (n int)")
            words = ["replicate", source.url(), target.url(), "--detach"]
            if has_file:
                words = ["pipeline", "apply", self.file(source, target), "--yes"]

            for answer, expected in ((b"\n", (3 if has_file else 1, "")), (b"y\n", (0, "log=f"))):
                keyboard, terminal = os.openpty()
                self.addCleanup(os.close, keyboard)
                self.addCleanup(os.close, terminal)
                os.write(keyboard, answer)
                done = subprocess.run(
                    [binary(), *words], env=self.environment, stdin=terminal, stderr=terminal,
                    stdout=subprocess.DEVNULL, timeout=TIMEOUT,
                )  # fmt: skip
                self.assertEqual((done.returncode, source.run(IDENTITIES)), expected)

    def test_a_locked_table_is_given_up(self) -> None:
        source, target = self.pair("postgres", "postgres")
        source.run("CREATE TABLE log (n int)")
        with subprocess.Popen(source.client(), stdin=subprocess.PIPE, text=True) as holder:
            print("BEGIN; LOCK log IN ACCESS SHARE MODE;", file=holder.stdin, flush=True)
            wait_until("the lock", lambda: source.run("SELECT 1 FROM pg_locks WHERE relation = 'log'::regclass"))
            self.assertIn("lock timeout", self.replicate(source, target, f"--detach {FLAG}", 1))
        self.replicate(source, target, f"--detach {FLAG}")

    def test_a_temporal_key(self) -> None:
        tables = """CREATE EXTENSION btree_gist;
            CREATE TABLE rate (id int, during int4range, n int, PRIMARY KEY (id, during WITHOUT OVERLAPS));
            CREATE TABLE stay (id int PRIMARY KEY, rate int, during int4range, UNIQUE (rate, during WITHOUT OVERLAPS),
                FOREIGN KEY (rate, PERIOD during) REFERENCES rate);
            INSERT INTO rate SELECT n, '[1,9)', 0 FROM generate_series(1, 1500) n;
            INSERT INTO stay VALUES (1, 1, '[2,3)')"""
        changes = """UPDATE rate SET during = '[1,5)' WHERE id < 9; INSERT INTO rate VALUES (1, '[5,9)', 1);
            DELETE FROM rate WHERE id = 2; INSERT INTO rate VALUES (2, '[0,)', 2); UPDATE rate SET n = 7 WHERE id < 4;
            UPDATE stay SET during = '[4,7)'; INSERT INTO stay VALUES (2, 1, '[2,3)');
            CREATE TABLE later (id int, during int4range, PRIMARY KEY (id, during WITHOUT OVERLAPS));
            INSERT INTO later VALUES (1, '[1,9)');
            ALTER TABLE stay ADD FOREIGN KEY (rate, PERIOD during) REFERENCES later"""
        self.move("postgres", tables, changes, "SELECT * FROM rate ORDER BY 1, 2")

    def test_a_key_of_a_composite_type(self) -> None:
        tables = r"""CREATE SCHEMA "Odd"; CREATE TYPE "Odd".pair AS (n int, label text);
            CREATE DOMAIN code AS "Odd".pair; CREATE TABLE one (id "Odd".pair PRIMARY KEY, n int UNIQUE);
            CREATE TABLE two (n int, id code, ids "Odd".pair[], PRIMARY KEY (id, n, ids));
            INSERT INTO one SELECT (n, 'a''\ "b')::"Odd".pair, n FROM generate_series(1, 1500) n;
            INSERT INTO one VALUES ((NULL, NULL), 0); INSERT INTO two SELECT n, id, ARRAY[id] FROM one"""
        changes = """UPDATE one SET n = -1 WHERE n = 0; UPDATE one SET id.label = NULL WHERE n IN (1, 2);
            DELETE FROM one WHERE n = 3; DELETE FROM two WHERE n < 2; UPDATE two SET n = 0 WHERE n = 5"""
        self.move("postgres", tables, changes, "SELECT * FROM one ORDER BY 1; SELECT * FROM two ORDER BY 1")

    def test_only_generated_columns_in_postgres(self) -> None:
        tables = """CREATE TABLE fixed (n int GENERATED ALWAYS AS (7) STORED); CREATE TABLE bare ();
            CREATE TABLE ticket (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
                twice int GENERATED ALWAYS AS (id * 2) STORED);"""
        rows = "".join(f"INSERT INTO {it} SELECT FROM generate_series(1, 3);" for it in ("fixed", "bare", "ticket"))
        changes = f"""DELETE FROM fixed WHERE ctid < '(0,3)'; DELETE FROM bare; {rows}
            UPDATE fixed SET n = DEFAULT; UPDATE ticket SET id = DEFAULT; UPDATE ticket SET twice = DEFAULT"""
        self.move("postgres", tables + rows, changes, "TABLE fixed; TABLE ticket ORDER BY 1; SELECT count(*) FROM bare")

    def test_only_generated_columns_in_mysql(self) -> None:
        rows = "INSERT INTO constant VALUES (), (), ();"
        tables = f"CREATE TABLE constant (n int AS (7) STORED, m int AS (8) STORED); {rows}"
        self.move("mysql", tables, f"DELETE FROM constant LIMIT 2; {rows}", "SELECT * FROM constant")

    def test_a_read_only_role_is_no_freeze(self) -> None:
        for engine in ("postgres", "mysql"):
            source, target = self.pair(engine, engine)
            reader = f"{source.name}_reader"
            source.run(f"CREATE USER {reader}; GRANT SELECT ON orders TO {reader}")
            if engine == "mysql":
                source.run("GRANT GRANT OPTION ON *.* TO admin; CREATE USER monitor; GRANT SELECT ON *.* TO monitor")
            self.replicate(source, target, FULL)
            printed = self.command("cutover", source, target, "--check")
            self.assertNotRegex(printed, f"({reader}|monitor).*froze")

    def postgis_pair(self) -> tuple[Schema, Schema]:
        source, target = Schema.create("postgres"), Schema.create("postgres")
        if not source.run("SELECT 1 FROM pg_available_extensions WHERE name = 'postgis'"):
            self.skipTest("needs PostGIS")
        return source, target

    def test_an_owner_moves_postgis_and_gets_the_grant_for_a_custom_system(self) -> None:
        source, target = self.postgis_pair()
        user = source.name
        source.run(f"CREATE USER {user} REPLICATION PASSWORD '{PASSWORD}'")
        for database in (source, target):
            database.run(f"{POSTGIS} ALTER DATABASE {database.name} OWNER TO {user}")
        target.run("UPDATE spatial_ref_sys SET srtext = 'of another release' WHERE srid = 2000")
        source.run(f"""SET ROLE {user}; CREATE TABLE place (id int PRIMARY KEY, at geometry(Point, 4326));
            INSERT INTO place VALUES (1, 'SRID=4326;POINT(1 2)')""")

        urls = " ".join(it.url(f"{user}:{PASSWORD}") for it in (source, target))
        self.assertIn("not captured: public.spatial_ref_sys", self.shell(f"highwater replicate {urls} {FULL}"))
        self.shell(f"highwater verify {urls} && highwater pipeline verify {source.name}")
        self.shell(f"highwater cutover {urls} --check --strict")

        source.run("INSERT INTO spatial_ref_sys VALUES (990001, 'site')")
        printed = self.shell(f"highwater cutover {urls}", 3)
        target.run(printed.split("run there: ")[1].split(")")[0])
        self.shell(f"highwater cutover {urls} --accept 'privileges of table public.spatial_ref_sys'")
        self.assertEqual(target.run(SYSTEMS), "990001|site")

    def test_the_users_rows_in_postgis_move_there_and_back(self) -> None:
        source, target = self.postgis_pair()
        # Here Highwater creates PostGIS in the target, which only a superuser may do.
        source.run(f"ALTER ROLE {USER} SUPERUSER")
        self.addCleanup(source.run, f"ALTER ROLE {USER} NOSUPERUSER")
        source.run(f"""{POSTGIS} CREATE EXTENSION postgis_topology; SELECT topology.CreateTopology('roads');
            INSERT INTO spatial_ref_sys VALUES (990001, 'it''s'), (990002, 'gone');
            CREATE TABLE road (id int PRIMARY KEY, srid int REFERENCES spatial_ref_sys ON DELETE CASCADE);
            SELECT topology.AddTopoGeometryColumn('roads', 'public', 'road', 'shape', 'LINE');
            INSERT INTO road VALUES (1, 990001)""")
        self.shell(f"highwater pipeline apply {self.file(source, target)} {FLAG}")
        self.assertEqual(target.run(SYSTEMS), source.run(SYSTEMS))

        target.run("INSERT INTO spatial_ref_sys VALUES (990003, 'own')")
        source.run("""UPDATE spatial_ref_sys SET auth_name = NULL WHERE srid = 990001;
            DELETE FROM spatial_ref_sys WHERE srid = 990002""")
        self.command("cutover", source, target, "--reverse")
        self.assertEqual(target.run(SYSTEMS), "990001|\n990003|own")
        self.assertEqual(target.run("SELECT table_name FROM topology.layer"), "road")
        self.assertEqual(target.run("SELECT nextval('topology.topology_id_seq')"), "2")

        self.command("cutover", target, source)
        self.assertEqual(source.run(SYSTEMS), target.run(SYSTEMS))

    def test_a_postgis_table_obeys_the_lists(self) -> None:
        for flags, expected, exit_code in (
            ("--exclude-tables spatial_ref_sys", "", 3),
            ("--exclude-columns auth_name", "", 3),
            ("--tables place,spatial_ref_sys --overwrite", "990001|site", 0),
        ):
            source, target = self.postgis_pair()
            target.run(POSTGIS)
            source.run(f"""{POSTGIS} CREATE TABLE place (id int PRIMARY KEY, auth_name text);
                INSERT INTO spatial_ref_sys VALUES (990001, 'site')""")
            self.replicate(source, target, f"{FULL} {flags}")
            self.command("cutover", source, target, "", exit_code)
            self.assertEqual(target.run(SYSTEMS), expected, flags)
