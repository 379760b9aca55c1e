"""Each stand-in passes a copy, a rehearsal, a cut-over and the way back."""

# suite: part=managed/neon only=Postgres.test_neon_to_neon full
# suite: part=managed/postgres only=.Postgres. skip=test_neon_to_neon full postgres=18
# suite: part=managed/mysql only=.MySql. full mysql=8.4
# suite: part=managed/mariadb only=.MariaDb. full

import json

from testing.e2e.managed.move import MoveTest
from testing.e2e.managed.services import (
    AZURE_MYSQL,
    NEON,
    PASSWORD,
    RDS_MYSQL,
    RDS_POSTGRES,
    SUPABASE,
    MySqlStandIn,
    PostgresStandIn,
)

POSTGRES_SHOP = """
    CREATE TABLE customers (id int PRIMARY KEY, name text); INSERT INTO customers VALUES (1, 'Ada'), (2, 'Bo');
    ALTER TABLE customers ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON customers USING (id = 1);
    CREATE TABLE sales (id serial PRIMARY KEY, customer int REFERENCES customers ON DELETE CASCADE);
    CREATE TABLE entries (sale int PRIMARY KEY);
    CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO public.entries VALUES (new.id); RETURN new; END';
    CREATE TRIGGER book AFTER INSERT ON sales FOR EACH ROW EXECUTE FUNCTION book();
    CREATE VIEW totals AS SELECT customer, count(*) FROM sales GROUP BY 1;
"""

MYSQL_SHOP = """
    CREATE TABLE customers (id int PRIMARY KEY, name text); INSERT INTO customers VALUES (1, 'Ada'), (2, 'Bo');
    CREATE TABLE sales (id int AUTO_INCREMENT PRIMARY KEY, customer int,
        FOREIGN KEY (customer) REFERENCES customers (id));
    CREATE TABLE entries (sale int PRIMARY KEY);
"""
MYSQL_TRIGGER = "CREATE TRIGGER book AFTER INSERT ON sales FOR EACH ROW INSERT INTO entries VALUES (new.id)"

SUPABASE_ADDITIONS = """
    INSERT INTO auth.users VALUES (1, 'ada@example.com'); INSERT INTO auth.tokens (user_id) VALUES (1);
    CREATE TABLE profiles (id int PRIMARY KEY REFERENCES auth.users); INSERT INTO profiles VALUES (1);
    ALTER TABLE profiles ENABLE ROW LEVEL SECURITY;
    CREATE POLICY own ON profiles TO authenticated USING (id = auth.uid());
    CREATE FUNCTION welcome() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO public.profiles VALUES (new.id); RETURN new; END';
    CREATE TRIGGER welcome AFTER INSERT ON auth.users FOR EACH ROW EXECUTE FUNCTION welcome();
"""

# The heading of the last SQL in a completed cut-over's report.
GUARD = "To keep them from writing"
SELL = "INSERT INTO sales (customer) VALUES (1);"
COUNTS = "SELECT CONCAT(count(*), ' ', (SELECT count(*) FROM entries)) FROM sales"


class RoundTrip(MoveTest):
    def move(self, freezes=False):
        """Moves the database and keeps a way back, which delivers a third sale."""
        old, new = self.old, self.new
        old.run(SELL, "app")
        self.succeed("replicate", old, new, "--schema", "full", "--until-caught-up")
        old.run(SELL, "app")
        self.succeed("cutover", old, new, "--check")
        self.succeed("cutover", old, new, "--check", "--reverse")

        with self.stopping(old, SELL):
            if freezes:
                rehearsal = self.succeed("cutover", old, new, "--check", "--output", "json")
                with self.stopping(old, SELL):
                    old.run("\n".join(json.loads(rehearsal[rehearsal.index("{") :])["read_only_sql"]))
            self.paste(old, self.succeed("cutover", old, new, "--reverse").partition(GUARD)[2])

        self.set_password()
        new.run(SELL, "app")
        self.expect(old, COUNTS, "3 3")

    def go_back(self):
        release, _, guard = self.succeed("cutover", self.new, self.old).partition(GUARD)
        with self.stopping(self.new, SELL):
            self.paste(self.new, guard)
        self.resume(release)

    def resume(self, report):
        self.paste(self.old, report[report.index("still read-only") :])
        self.old.run(SELL, "app")
        self.assertEqual(self.old.run(COUNTS), "4 4")
        self.assertNotEqual(self.old.attempt("INSERT INTO sales (customer) VALUES (9)", "app").returncode, 0)

    def set_password(self):
        """Does what the comment on a printed CREATE ROLE or CREATE USER asks for."""
        login = "PASSWORD '{}'" if self.new.engine == "postgres" else "IDENTIFIED BY '{}' ACCOUNT UNLOCK"
        self.new.run(f"ALTER USER app {login.format(PASSWORD)}")


class Postgres(RoundTrip):
    def prepare(self, old, new):
        self.start(PostgresStandIn(old), PostgresStandIn(new))
        self.old.create_application()
        self.old.run(POSTGRES_SHOP, "app")

    def test_rds_to_rds(self):
        self.prepare(RDS_POSTGRES, RDS_POSTGRES)
        self.old.run("ALTER ROLE app SET default_transaction_read_only = off")
        self.move(freezes=True)
        self.go_back()

    def test_neon_to_neon(self):
        self.prepare(NEON, NEON)
        self.move(freezes=True)
        self.go_back()

    def test_neon_gets_its_triggers_back_when_the_new_database_is_lost(self):
        self.prepare(NEON, RDS_POSTGRES)
        self.move()
        self.new.server.control("pause")
        self.resume(self.succeed("cutover", self.new, self.old, "--source-lost", "--yes"))

    def test_supabase_to_supabase(self):
        self.prepare(SUPABASE, SUPABASE)
        self.move_with_logins()

    def test_supabase_to_rds(self):
        self.prepare(SUPABASE, RDS_POSTGRES)
        self.move_with_logins()
        self.assertEqual(self.new.run("SELECT to_regnamespace('storage'), to_regrole('supabase_auth_admin')"), "|")

    def move_with_logins(self):
        self.old.run(SUPABASE_ADDITIONS)
        self.move()
        self.new.run("INSERT INTO auth.users VALUES (2, 'bo@example.com')")
        self.assertEqual(self.new.run("INSERT INTO auth.tokens (user_id) VALUES (2) RETURNING id"), "2")
        self.go_back()
        self.assertEqual(self.old.run("SELECT count(*) FROM auth.users JOIN profiles USING (id)"), "2")
        self.assertEqual(self.old.run("SELECT has_table_privilege('anon', 'profiles', 'SELECT')"), "t")

    def test_rds_to_supabase(self):
        self.prepare(RDS_POSTGRES, SUPABASE)
        self.move()
        self.assertEqual(self.new.run("SELECT has_table_privilege('anon', 'sales', 'SELECT')"), "f")
        self.go_back()

    def test_the_targets_own_default_grants_stay(self):
        self.prepare(RDS_POSTGRES, SUPABASE)
        old, new = self.old, self.new
        old.run("REVOKE USAGE ON SCHEMA public FROM PUBLIC; GRANT USAGE ON SCHEMA public TO app")
        old.run("CREATE ROLE auditor; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO auditor")
        new.run("""CREATE ROLE reports; CREATE ROLE auditor; CREATE ROLE web ROLE authenticated;
            ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reports, auditor, web;
            ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO service_role, anon""")
        self.succeed("replicate", old, new, "--schema", "full", "--until-caught-up")
        new.run("GRANT DELETE ON sales TO reports; GRANT SELECT ON sales TO anon, web")

        self.succeed("cutover", old, new, "--check")
        self.assertNotIn('TO "service_role"', self.succeed("cutover", old, new))

        new.run(f"SET ROLE service_role; {SELL} RESET ROLE; CREATE TABLE later (id int)")
        holders = """SELECT string_agg(name, ' ' ORDER BY name)
            FROM unnest('{{anon,auditor,authenticated,reports,service_role}}'::text[]) name
            WHERE has_table_privilege(name, '{}', '{}')"""
        self.assertEqual(new.run(holders.format("sales", "SELECT")), "reports service_role")
        self.assertEqual(new.run(holders.format("sales", "DELETE")), "service_role")
        self.assertEqual(new.run(holders.format("later", "SELECT")), "auditor reports service_role")

    def test_a_trigger_on_an_unselected_vendor_table_is_reported(self):
        self.prepare(SUPABASE, SUPABASE)
        self.old.run(SUPABASE_ADDITIONS + "DROP TABLE profiles")
        self.succeed("replicate", self.old, self.new, "--schema", "full", "--tables", "public.*", "--until-caught-up")
        self.succeed("cutover", self.old, self.new, "--check", "--accept", "tables of schema auth")
        self.assertEqual(
            self.new.run("SELECT tgrelid::regclass FROM pg_trigger WHERE tgname = 'welcome'"), "auth.users"
        )

    def test_prepared_tables_of_another_owner_on_neon(self):
        self.prepare(RDS_POSTGRES, NEON)
        self.new.create_application()
        self.new.run(POSTGRES_SHOP + "DELETE FROM customers", "app")
        self.move()

    def test_a_separate_capture_user(self):
        self.prepare(RDS_POSTGRES, RDS_POSTGRES)
        self.old.run("ALTER TABLE customers DISABLE ROW LEVEL SECURITY", "app")
        self.old.server.run(f"CREATE ROLE capture LOGIN REPLICATION PASSWORD '{PASSWORD}'")
        self.old.user = "capture"
        self.succeed("replicate", self.old, self.new, "--until-caught-up")
        self.assertEqual(self.old.run("SELECT pg_has_role('capture', 'app', 'MEMBER')"), "f")


class MySqlRoundTrip(RoundTrip):
    def prepare(self, service, definer):
        self.start(MySqlStandIn(service), MySqlStandIn(service))
        self.old.create_application()
        self.old.set_parameter("log_bin_trust_function_creators", "ON")
        self.old.run(MYSQL_SHOP, "app")
        self.old.run(MYSQL_TRIGGER, definer)


class MySql(MySqlRoundTrip):
    def test_rds(self):
        self.prepare(RDS_MYSQL, "app")
        self.move(freezes=True)
        self.go_back()

    def test_azure(self):
        # Azure's first user cannot name another definer.
        self.prepare(AZURE_MYSQL, "admin")
        self.move()
        self.go_back()


class MariaDb(MySqlRoundTrip):
    def test_rds(self):
        self.prepare(RDS_MYSQL, "app")
        self.move()
        self.go_back()
