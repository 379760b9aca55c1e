"""The first user of a service can follow the advice of a running pipeline, and a stored one keeps its tables."""

# suite: part=managed/running full

import re

from testing.e2e.managed.move import MoveTest
from testing.e2e.managed.services import LOGIN, RDS_POSTGRES, SUPABASE, PostgresStandIn
from testing.support.waiting import wait_until

SALE = "CREATE TABLE sale (id int PRIMARY KEY); INSERT INTO sale VALUES (1);"
FORCED = """CREATE TABLE note (id int PRIMARY KEY); INSERT INTO note VALUES (7);
    ALTER TABLE note ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;"""


class RunningPipelines(MoveTest):
    def copy(self, service, tables, *flags):
        self.start(PostgresStandIn(service), PostgresStandIn(RDS_POSTGRES))
        self.old.create_application()
        self.old.run(tables, "app")
        self.succeed("replicate", self.old, self.new, "--until-caught-up", *flags)

    def remedy(self, table):
        pattern = rf"(?m)^  what  public.{table} is not captured.*\n.*\n  do    (.*)"
        wait_until(f"{table} is reported", lambda: re.search(pattern, self.shell("highwater doctor")))
        return re.search(pattern, self.shell("highwater doctor"))[1]

    def expect_copy(self, table, rows):
        wait_until(f"{table} exists", lambda: self.new.run(f"SELECT to_regclass('{table}')"))
        self.expect(self.new, f"TABLE {table}", rows)

    def test_later_tables_of_other_owners(self):
        self.copy(RDS_POSTGRES, SALE)
        for owner, key in ("billing", "PRIMARY KEY"), ("journal", ""):
            self.old.run(f"CREATE ROLE {owner} {LOGIN}; GRANT CREATE ON SCHEMA public TO {owner}")
            self.old.run(f"CREATE TABLE {owner} (id int {key}); INSERT INTO {owner} VALUES (5)", owner)
            self.old.run(self.remedy(owner).replace("then add a primary key; or ", ""))
            self.expect_copy(owner, "5")

        self.old.run(FORCED, "app")
        self.old.run(self.remedy("note").partition("where that is not allowed:")[2])
        self.expect_copy("note", "7")

    def test_forced_row_security_without_the_right_to_bypass_it(self):
        self.copy(RDS_POSTGRES, f"{SALE} ALTER TABLE sale ENABLE ROW LEVEL SECURITY; {FORCED}")
        self.expect_copy("note", "7")
        self.assertEqual(self.old.run("SELECT polrelid::regclass FROM pg_policy"), "note")
        self.assertEqual(self.old.run("TABLE note", "app"), "")

    def test_large_objects_of_another_owner(self):
        self.copy(RDS_POSTGRES, SALE, "--schema", "full")
        self.old.run(f"CREATE ROLE clerk {LOGIN}")
        self.old.run("SELECT lo_from_bytea(7, 'scan')", "clerk")
        self.new.run("CREATE ROLE app LOGIN; CREATE ROLE clerk LOGIN; GRANT app, clerk TO admin")
        self.succeed("cutover", self.old, self.new, "--check")

    def test_a_new_roles_privileges_on_supabases_database_need_no_second_round(self):
        self.start(PostgresStandIn(RDS_POSTGRES), PostgresStandIn(SUPABASE))
        self.old.create_application()
        self.old.run("GRANT CONNECT, CREATE ON DATABASE shop TO app")
        self.old.run(SALE, "app")
        self.succeed("replicate", self.old, self.new, "--until-caught-up", "--schema", "full")
        self.succeed("cutover", self.old, self.new, "--check")

    def test_a_stored_pipeline_keeps_the_vendors_state_tables(self):
        self.copy(SUPABASE, SALE)
        self.assertEqual(self.new.run("SELECT to_regclass('auth.schema_migrations')"), "")

        # Release 0.5.0 has published this table.
        self.old.run("ALTER PUBLICATION highwater_shop ADD TABLE auth.schema_migrations")
        self.shell("highwater connector restart shop")
        self.expect_copy("auth.schema_migrations", self.old.run("TABLE auth.schema_migrations"))
        self.assertIn("auth.schema_migrations  1", self.succeed("verify", self.old, self.new))
