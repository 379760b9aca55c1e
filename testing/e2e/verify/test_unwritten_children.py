"""Repeats MySQL's foreign key actions in tables for which the sink has received no record."""

# suite: part=cutover/reverse only=way_back full
# suite: part=replicate-command full
# suite: part=verify-mysql-8.4 mysql=8.4 full repeat

from testing.e2e.sql_sink.sink_test import CONSENT
from testing.e2e.verify.engines import PASSWORD, Schema, mysql_server
from testing.e2e.verify.replicate_test import ReplicateTest
from testing.e2e.verify.test_hidden_and_cascades import FAMILY
from testing.support.barrier import await_barrier
from testing.support.waiting import wait_until

# Only z_parent is written, so every action reaches a table without records.
CHANGES = [
    "DELETE FROM z_parent WHERE id = 1",
    "UPDATE z_parent SET id = 7 WHERE id = 2",
    "UPDATE z_parent SET code = 31 WHERE id = 3",
    "DELETE FROM z_parent WHERE id = 5",
]
CHILDREN = """SELECT parent, n FROM m_child ORDER BY 1, 2;
    SELECT id, parent, n, coalesce(code, 0), CASE WHEN tag IS NULL THEN 0 ELSE 1 END FROM a_grandchild ORDER BY 1"""
PARENTS = "SELECT id, code FROM z_parent ORDER BY 1"
PLAIN = """CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p VALUES (1), (2);
    CREATE TABLE copied (p int {key}); CREATE TABLE uncaptured (p int {key}); CREATE TABLE unselected (p int {key});
    CREATE TABLE strange (p int {key}); INSERT INTO strange VALUES (1), (2); INSERT INTO copied VALUES (1), (2);
    INSERT INTO uncaptured VALUES (1), (2); INSERT INTO unselected VALUES (1), (2)"""


def rows(database: Schema, sql: str) -> list[str]:
    return database.run(sql).replace("|", "\t").splitlines()


class UnwrittenChildren(ReplicateTest):
    def follows(self, source: Schema, target: Schema, change: str) -> None:
        source.run(change)
        wait_until(f"{change} arrives", lambda: rows(target, PARENTS) == rows(source, PARENTS))
        self.assertEqual(rows(target, CHILDREN), rows(source, CHILDREN), change)

    def stream(self, source: Schema, target: Schema, capture: dict[str, str], sink: dict[str, str]) -> None:
        """Starts connectors that copy no existing rows."""
        capture = capture | mysql_server().login() | {"connector.class": "mysql", "snapshot.mode": "no_data"}
        capture |= {"topic.prefix": source.name, "database.include.list": source.name}
        sink = sink | {"connector.class": "SqlSink", "topics": source.name, "collection.name.format": "${source.table}"}
        sink |= {"connection.url": target.url().replace(f":{PASSWORD}", ""), "connection.password": PASSWORD}
        for name, config in (source.name, capture), (f"{source.name}-sink", sink):
            self.server.rest("PUT", f"/connectors/{name}/config", config)
            self.addCleanup(self.server.rest, "DELETE", f"/connectors/{name}")
        await_barrier(self.server, source.name)

    def test_the_way_back_keeps_no_orphans(self) -> None:
        old, new = Schema.create("mysql"), Schema.create("mysql")
        old.run(FAMILY)
        self.replicate(old, new, "--schema full --until-caught-up")
        self.shell(f"highwater cutover {old.url()} {new.url()} --reverse")

        for change in CHANGES:
            self.follows(new, old, change)
        self.shell(f"highwater cutover {new.url()} {old.url()}")

    def test_a_prepared_target_across_restarts(self) -> None:
        source, target = Schema.create("mysql"), Schema.create("postgres")
        source.run(FAMILY)
        target.run(r"""CREATE TABLE z_parent (id int PRIMARY KEY, code int, note text);
            CREATE TABLE m_child (parent int, n int, tag bytea, PRIMARY KEY (parent, n));
            CREATE TABLE a_grandchild (id int PRIMARY KEY, parent int, n int, tag bytea, code int);
            INSERT INTO z_parent SELECT i, i * 10 FROM generate_series(1, 5) i;
            INSERT INTO m_child VALUES (1, 1, '\xff00'), (1, 2, NULL), (2, 1, NULL), (3, 1, NULL), (4, 1, NULL);
            INSERT INTO a_grandchild VALUES (1, 1, 1, NULL, NULL), (2, 2, 1, '\xff00', 10), (3, 3, 1, NULL, 30),
                (4, 4, 1, NULL, 50)""")
        self.stream(source, target, {}, {CONSENT: "z_parent,m_child,a_grandchild"})

        for change in reversed(CHANGES):
            self.follows(source, target, change)
            self.server.stop()
            self.server.start()

    def test_only_the_copies_of_delivered_tables_are_changed(self) -> None:
        source, target = Schema.create("mysql"), Schema.create("mysql")
        source.run(PLAIN.format(key=", FOREIGN KEY (p) REFERENCES p (id) ON DELETE CASCADE"))
        target.run(PLAIN.format(key=""))
        sink = {"table.exclude.list": ".*unselected", CONSENT: "p,copied,uncaptured,unselected,strange"}
        self.stream(source, target, {"table.exclude.list": ".*uncaptured"}, sink)
        source.run("INSERT INTO p VALUES (3)")
        wait_until("the insert arrives", lambda: target.run("SELECT id FROM p WHERE id = 3"))
        target.run("INSERT INTO highwater_tables VALUES ('another-sink', 'strange', 'crm', 'crm.people')")

        source.run("DELETE FROM p WHERE id = 1")
        wait_until("the delete arrives", lambda: not target.run("SELECT id FROM p WHERE id = 1"))
        tables = "copied", "uncaptured", "unselected", "strange"
        self.assertEqual([target.run(f"SELECT count(*) FROM {table}") for table in tables], ["1", "2", "2", "2"])

        status = f"/connectors/{source.name}-sink/status"
        wait_until("the missed action is reported", lambda: "strange" in str(self.server.rest("GET", status)))
