"""The status names the session whose lock in the target keeps the SQL sink waiting."""

# suite: part=sql-sink/locks full
# suite: part=sql-sink/locks-mysql-8.4 only=.MySql. mysql=8.4 full repeat

from testing.e2e.sql_sink.sink_test import SinkTest
from testing.support.postgres import Session


class Locked(SinkTest):
    def waits_for(self, session, lock, warning):
        self.addCleanup(session.close)
        self.replicate()
        self.settle()
        session.run(f"BEGIN; {lock};")
        self.source("UPDATE t SET note = 'late' WHERE id = 1")
        self.wait("the status names the holder", lambda: warning in (self.fact("warnings") or ""))

        session.run("ROLLBACK;")
        self.shows("SELECT note FROM t WHERE id = 1", "late")
        self.has_no_warning()


class Postgres(Locked):
    def test_a_lock_names_its_table_and_holder(self):
        url = f"postgres://open@127.0.0.1:{self.cluster.port}/{self.copy}"
        session = Session([f"{self.cluster.programs}/psql", "-XqAt", url], None)
        [pid] = session.run("SELECT pg_backend_pid();")
        warning = f"on table t in the target, held by session {pid} of user open (psql)"
        self.waits_for(session, "SELECT FROM t FOR UPDATE", warning)


class MySql(Locked):
    is_mysql = True
    # It is on by default in MySQL, but off in the tests' servers.
    mysql_options = ("--performance-schema=ON",)

    def test_a_lock_names_its_holder(self):
        self.mysql.run("GRANT PROCESS ON *.* TO sink; GRANT SELECT ON performance_schema.* TO sink")
        session = self.mysql.session(self.copy)
        [number] = session.run("SELECT CONNECTION_ID();")
        self.waits_for(session, "SELECT id FROM t FOR UPDATE", f"held by session {number} of user")
