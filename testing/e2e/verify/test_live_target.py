"""Checks that `highwater cutover` releases only a complete target, and protects it afterwards."""

# suite: part=cutover only=resumed_sink
# suite: part=cutover-postgres-13 only=ordinary_user postgres=13 full repeat
# suite: part=cutover-mysql-8.4 only=from_mysql mysql=8.4 full repeat
# suite: part=cutover-long full

import re

from testing.e2e.verify.engines import PASSWORD, Schema
from testing.e2e.verify.test_cutover import GATE, HELD, PHOTOS, CutoverTest, statements
from testing.support.waiting import wait_until

IDS = "SELECT array_agg(id ORDER BY id) FROM orders"


class LiveTarget(CutoverTest):
    def live(self) -> tuple[Schema, Schema]:
        """Cuts a database over, and lets an application write to the target."""
        source, target = self.shop()
        self.command("cutover", source, target)
        target.run("INSERT INTO orders VALUES (100, 1)")
        return source, target

    def assert_protected(self, source: Schema, printed: str) -> None:
        self.assertEqual(self.sink_state(source), "STOPPED")
        self.assertNotRegex(printed, "highwater snapshot|still the live database|continues to replicate")

    def resume_in_vain(self, source: Schema) -> str:
        """Resumes the sink, and returns its description once it has failed."""
        self.shell(f"highwater connector resume {source.name}-sink || true")
        show = f"highwater connector show {source.name}-sink || true"
        wait_until("the sink refuses", lambda: "CUTOVER_REFUSED" in self.shell(show))
        return self.shell(show)

    def test_a_resumed_sink_does_not_write(self) -> None:
        source, target = self.live()
        source.run("DELETE FROM orders")
        self.resume_in_vain(source)
        self.assertIn("CUTOVER_REFUSED", self.replicate(source, target, exit_code=3))
        self.assert_protected(source, self.command("cutover", source, target, "", 3))
        self.assertEqual(target.run(IDS), "{1,2,100}")

    def test_a_foreign_key_violation_leaves_the_sink_stopped(self) -> None:
        source, target = self.live()
        target.run("""ALTER TABLE orders ADD FOREIGN KEY (customer) REFERENCES customers;
            SET session_replication_role = replica; UPDATE orders SET customer = 9 WHERE id = 100""")
        printed = self.command("cutover", source, target, "--apply-changes", 3)
        self.assert_protected(source, printed)
        self.assertEqual(target.run(statements(printed)), "9")
        self.assert_protected(source, self.command("cutover", source, target, "", 3))
        self.assert_protected(source, self.command("verify", source, target, "--recheck 0s", 1))

    def test_rows_and_large_objects_of_applications_are_kept(self) -> None:
        source, target = self.live()
        target.run("DELETE FROM orders; SELECT lo_put(photo, 0, 'live') FROM customers WHERE id = 1")
        photos = target.run(PHOTOS)
        self.assert_protected(source, self.command("cutover", source, target, "--apply-changes", 1))
        self.assertEqual((target.run(IDS), target.run(PHOTOS)), ("", photos))
        source.run("SELECT lo_put(photo, 0, 'old') FROM customers WHERE id = 1")
        self.assert_protected(source, self.command("cutover", source, target, "--apply-changes", 3))
        self.assertEqual(target.run(PHOTOS), photos)

    def test_a_failure_of_the_sink_or_a_login_leaves_the_sink_stopped(self) -> None:
        source, target = self.live()
        target.run("ALTER TABLE orders ADD CHECK (id <> 7)")
        source.run("INSERT INTO orders VALUES (7, 1)")
        self.assert_protected(source, self.command("cutover", source, target, "--apply-changes", 1))
        self.shell(f"highwater connector resume {source.name}-sink || true")
        self.assert_protected(source, self.shell(f"highwater cutover {source.url('postgres:wrong')} {target.url()}", 4))

    def test_changes_that_remove_whole_tables_are_not_applied(self) -> None:
        for change in ("TRUNCATE orders", "DROP TABLE orders", ""):
            source, target = self.live()
            if change:
                source.run(change)
            else:
                self.shell(f"highwater snapshot {source.name} public.orders --wait")
            printed = self.command("cutover", source, target, "--apply-changes", 3)
            self.assert_protected(source, printed)
            self.assertEqual(target.run(IDS), "{1,2,100}")
            self.shell(re.findall(r"^    (highwater connector delete .*)", printed, re.MULTILINE)[0])

    def test_a_kill_while_changes_are_applied_is_repaired(self) -> None:
        source, target = self.shop()
        target.run(GATE)
        self.assertIn("has not been cut over", self.command("cutover", source, target, "--apply-changes", 3))
        self.command("cutover", source, target)
        for phase in ("applying", "reopened", "done"):
            source.run("INSERT INTO orders DEFAULT VALUES")
            with self.held(source, target, phase, "--apply-changes") as child:
                child.kill()
                target.run(f"SELECT pg_terminate_backend(pid) {HELD}")
            self.assertEqual(self.sink_state(source), "STOPPED")
        self.command("cutover", source, target)
        self.assertEqual(target.run(IDS), source.run(IDS))
        with self.held(source, target, "removing", "--finish") as child:
            child.kill()
        wait_until("the phase is stored", lambda: "removing" in target.run("TABLE highwater_tables"))
        self.assertIn("--finish", self.command("cutover", source, target, "", 3))

    def test_a_sink_that_a_kill_leaves_running_applies_nothing_later(self) -> None:
        source, target = self.live()
        source.run("DELETE FROM orders WHERE id = 1")
        target.run(GATE)
        with self.held(source, target, "applying", "--apply-changes") as child:
            child.kill()
        wait_until("the phase is stored", lambda: "applying" in target.run("TABLE highwater_tables"))
        source.run("TRUNCATE orders")
        wait_until("the trail has it", lambda: '"op":"t"' in self.shell(f"highwater topic read {source.name}"))
        self.shell(f"highwater connector resume {source.name}-sink")
        wait_until("the sink has written", lambda: target.run(IDS) != "{1,2,100}")
        self.assertIn("CUTOVER_REFUSED", self.replicate(source, target, exit_code=3))
        self.assert_protected(source, self.command("cutover", source, target, "--finish", 3))
        self.assertEqual(target.run(IDS), "{2,100}")

    def test_definitions_of_a_live_target_are_kept(self) -> None:
        source, target = self.pair("postgres", "postgres")
        function = "CREATE OR REPLACE FUNCTION answer() RETURNS int LANGUAGE sql AS 'SELECT {}'"
        source.run(function.format(1))
        self.replicate(source, target, "--until-caught-up --schema full")
        self.command("cutover", source, target)
        target.run(function.format(2))
        self.command("cutover", source, target, "--apply-changes")
        self.assertEqual(target.run("SELECT answer()"), "2")
        self.resume_in_vain(source)
        self.command("cutover", source, target, "--finish")

    def test_an_abandoned_cutover_starts_from_the_beginning(self) -> None:
        source, target = self.live()
        refusal = self.resume_in_vain(source)
        [(allow, restart)] = re.findall(r"run (highwater allow.*), and then (highwater connector \w+ \S+)", refusal)
        self.shell(f"{allow.replace('TARGET_URL', target.url())} && {restart}")
        self.command("cutover", source, target, "", 1)
        target.run("DELETE FROM orders WHERE id = 100")
        self.command("cutover", source, target)
        self.allow(self.replicate(source, target, exit_code=3))
        target.run("INSERT INTO orders VALUES (100, 1)")
        self.replicate(source, target)
        self.assertIn("highwater snapshot", self.command("cutover", source, target, "", 1))
        self.assertEqual(self.sink_state(source), "RUNNING")

    def test_a_new_pipeline_with_consent_does_not_inherit_the_cutover(self) -> None:
        source, target = self.live()
        self.shell(f"highwater connector delete {source.name}-sink")
        self.allow(self.replicate(source, target, "--until-caught-up --overwrite", 3))
        self.replicate(source, target, "--until-caught-up --overwrite")
        target.run("UPDATE orders SET customer = NULL")
        self.assertIn("highwater snapshot", self.command("cutover", source, target, "", 1))

    def test_finish_ends_if_the_source_is_gone(self) -> None:
        source, target = self.live()
        Schema("postgres", "postgres").run(f"ALTER DATABASE {source.name} ALLOW_CONNECTIONS false")
        printed = self.shell(f"! highwater cutover {source.url()} {target.url()} --finish")
        self.shell(re.findall(r"^    (highwater connector delete .*)", printed, re.MULTILINE)[0])
        self.assertNotIn(source.name, self.server.rest("GET", "/connectors"))


class RejectedObjects(CutoverTest):
    def test_triggers_from_mysql_are_retried_after_the_printed_grant(self) -> None:
        source, target = Schema.create("mysql"), Schema.create("mysql")
        user = f"{target.name}_user"
        source.run(f"""CREATE TABLE t (id int PRIMARY KEY, n int); CREATE USER {user} IDENTIFIED BY '{PASSWORD}';
            GRANT SELECT ON {target.name}.* TO {user};
            CREATE TRIGGER mark BEFORE INSERT ON t FOR EACH ROW SET new.n = 7""")
        self.addCleanup(source.run, "SET GLOBAL log_bin_trust_function_creators = 0")
        url = target.url(f"{user}:{PASSWORD}")
        grant = statements(self.replicate(source, url, "--until-caught-up --schema full", 4))
        target.run(grant)
        self.replicate(source, url, "--until-caught-up --schema full")
        target.run(f"REVOKE TRIGGER ON {target.name}.* FROM {user}")
        command = f"highwater cutover {source.url()} {url}"
        for _ in range(2):
            printed = self.shell(command, 3)
            self.assertIn("rejected trigger mark", printed)
        self.shell(f"{command} --apply-changes", 3)
        self.shell(f"{command} --finish", 3)
        target.run(statements(printed))
        self.shell(command)
        self.assertEqual(target.run("INSERT INTO t VALUES (1, 0); SELECT n FROM t"), "7")

    def test_a_user_who_cannot_see_the_triggers_from_mysql_must_accept_that(self) -> None:
        source, target = self.pair("mysql", "mysql")
        user = f"{source.name}_user"
        source.run(f"CREATE USER {user} IDENTIFIED BY '{PASSWORD}'; GRANT SELECT ON {source.name}.* TO {user}")
        self.replicate(source, target, "--until-caught-up --schema full")
        command = f"highwater cutover {source.url(f'{user}:{PASSWORD}')} {target.url()}"
        [flags] = re.findall(r"add (--accept 'hidden triggers'.*)", self.shell(command, 3))
        self.assertIn("does not have the TRIGGER privilege", self.shell(f"{command} {flags}"))

    def test_a_rejected_foreign_key_needs_consent(self) -> None:
        source, target = Schema.create("postgres"), Schema.create("postgres")
        source.run("CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p)")
        target.run("""CREATE FUNCTION deny() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
                IF current_query() ~ 'FOREIGN KEY' THEN RAISE 'no foreign keys'; END IF;
            END $$; CREATE EVENT TRIGGER deny ON ddl_command_end EXECUTE FUNCTION deny();
            ALTER EVENT TRIGGER deny ENABLE ALWAYS""")
        self.replicate(source, target, "--until-caught-up --schema full")
        self.assertIn("rejected foreign key", self.command("cutover", source, target, "", 3))
        self.assertEqual(self.sink_state(source), "RUNNING")
        self.assertIn("rejected foreign key", self.command("cutover", source, target, "--accept-rejected"))

    def test_an_index_from_mysql_or_into_it_may_hash_a_long_column(self) -> None:
        source, target = Schema.create("postgres"), Schema.create("mysql")
        source.run("CREATE TABLE t (id int PRIMARY KEY, mail text UNIQUE); CREATE INDEX late ON t (id, mail)")
        self.replicate(source, target)
        self.assertEqual(self.notes(source, target), [])
        target.run("DROP INDEX t_mail_key ON t")
        [note] = self.notes(source, target)
        self.assertIn("lacks the unique index t_mail_key (mail)", note)

    def test_an_ordinary_user_gets_the_replica_role_and_cuts_over(self) -> None:
        source, target = Schema.create("postgres"), Schema.create("postgres")
        user = f"{target.name}_user"
        tables = """CREATE TABLE z (id serial PRIMARY KEY, note text);
            CREATE TABLE a (id int PRIMARY KEY, z int REFERENCES z);
            CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql
                AS 'BEGIN new.note = current_database(); RETURN new; END';
            CREATE TRIGGER stamp BEFORE INSERT ON z FOR EACH ROW EXECUTE FUNCTION stamp();"""
        source.run(f"{tables} INSERT INTO z DEFAULT VALUES; INSERT INTO a VALUES (1, 1)")
        target.run(f"""CREATE USER {user} PASSWORD '{PASSWORD}'; GRANT ALL ON SCHEMA public TO {user};
            SET ROLE {user}; {tables}""")
        url = target.url(f"{user}:{PASSWORD}")
        remedy = statements(self.replicate(source, url, exit_code=4))
        self.assertEqual("ALTER ROLE" in remedy, int(target.run("SHOW server_version_num")) < 150_000)
        target.run(remedy)
        self.replicate(source, url)
        self.shell(f"highwater cutover {source.url()} {url} && highwater cutover {source.url()} {url} --finish")
        target.run("INSERT INTO z DEFAULT VALUES")
        self.assertEqual(target.run("SELECT note FROM z ORDER BY id").split(), [source.name, target.name])
