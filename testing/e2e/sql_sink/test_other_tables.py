"""The SQL sink changes only the tables that its records name, and remembers which copies are incomplete."""

# suite: part=sql-sink/postgres-tables only=Postgres.test_sweep_and_truncate
# suite: part=sql-sink/postgres skip=.MySql. full
# suite: part=sql-sink/mariadb skip=.Postgres. full
# suite: part=sql-sink/mysql-8.4 only=.MySql. mysql=8.4 full repeat

import json

from testing.e2e.sql_sink.sink_test import SinkTest

PARENT = "CREATE TABLE parent (id int PRIMARY KEY, note text);"
FILLED = f"{PARENT} INSERT INTO parent VALUES (1, 'a'), (2, 'b');"
ACTIONS = {"cascaded": "CASCADE", "nulled": "SET NULL"}
CHILDREN = "SELECT * FROM cascaded UNION ALL SELECT * FROM nulled"


class Linked(SinkTest):
    def add_children(self, key=1, column="id"):
        """Adds foreign keys while the sink runs."""
        for table, action in ACTIONS.items():
            self.target(f"""CREATE TABLE {table} (parent int,
                    FOREIGN KEY (parent) REFERENCES parent ({column}) ON DELETE {action} ON UPDATE CASCADE);
                INSERT INTO {table} VALUES ({key})""")

    def copy_parent(self, settings=None, source=None):
        self.source(FILLED)
        self.replicate(settings, source)
        self.shows("SELECT id FROM parent", "1", "2")

    def snapshot(self, table):
        self.highwater("snapshot", f"{self.name}-source", f"public.{table}")

    def warning(self, text):
        """Waits for a warning, because the status follows the target's rows with a delay."""
        return self.wait(f"the warning {text!r}", lambda: text in (found := self.fact("warnings") or "") and found)

    def restart(self):
        self.stop()
        self.resume()
        self.settle()


class Behaviour:
    def test_rename_keeps_children(self):
        self.copy_parent(source={"slot.watch.interval.ms": "200"})
        self.add_children()
        self.source("ALTER TABLE parent RENAME TO renamed")
        self.shows("SELECT count(*) FROM parent", "0")
        self.shows(CHILDREN, "1", "1")

    def test_sweep_and_truncate_keep_children(self):
        self.copy_parent()
        self.target("INSERT INTO parent VALUES (9, 'stale')")
        self.add_children(9)
        self.snapshot("parent")
        self.shows("SELECT id FROM parent", "1", "2")
        self.shows(CHILDREN, "9", "9")
        self.target("UPDATE cascaded SET parent = 1; UPDATE nulled SET parent = 2")
        self.source("TRUNCATE parent")
        self.shows("SELECT count(*) FROM parent", "0")
        self.shows(CHILDREN, "1", "2")

    def test_keyless_reload_keeps_children(self):
        self.source("""CREATE TABLE parent (n int); ALTER TABLE parent REPLICA IDENTITY FULL;
            INSERT INTO parent VALUES (1)""")
        self.target("CREATE TABLE parent (n int UNIQUE); INSERT INTO parent VALUES (1), (9)")
        self.add_children(column="n")
        self.replicate()
        self.shows("SELECT n FROM parent", "1")
        self.shows(CHILDREN, "1", "1")

    def test_streamed_changes_cascade(self):
        self.copy_parent()
        self.add_children()
        self.source("TRUNCATE t; INSERT INTO t VALUES (1, 'again'); UPDATE parent SET id = 3 WHERE id = 1")
        self.shows(CHILDREN, "3", "3")
        self.source("DELETE FROM parent WHERE id = 3")
        self.shows("SELECT count(*) FROM cascaded UNION ALL SELECT count(parent) FROM nulled", "0", "0")

    def test_a_displaced_row_keeps_children(self):
        self.copy_parent()
        self.target("INSERT INTO parent VALUES (9, 'stale')")
        self.add_children(9)
        self.source("UPDATE parent SET id = 9 WHERE id = 1")
        self.shows("SELECT * FROM parent", "2|b", "9|a")
        self.shows(CHILDREN, "9", "9")

    def test_a_key_change_is_an_update(self):
        self.copy_parent({"topics": f"{self.name}.public.parent", "batch.size": "1"}, {"topic.routing": "table"})
        self.add_children()
        self.source("UPDATE parent SET id = 3 WHERE id = 1")
        self.shows("SELECT id FROM parent", "2", "3")
        self.shows(CHILDREN, "3", "3")

    def test_split_key_changes_keep_children(self):
        topic = f"{self.name}.public.parent"
        self.highwater("topic", "create", topic, "--partitions", "4")
        self.copy_parent({"topics": topic}, {"topic.routing": "table"})
        self.add_children()
        self.stop()
        self.source("UPDATE parent SET id = 11 WHERE id = 1; UPDATE parent SET id = 12 WHERE id = 2")
        count = f"kcat -C -b {self.server.kafka} -t {topic} -e -f x"
        self.wait("the changes are in the log", lambda: len(self.shell(count)) == 8)
        self.resume()
        self.shows("SELECT id FROM parent", "11", "12")
        self.shows("SELECT count(parent) FROM cascaded UNION ALL SELECT count(parent) FROM nulled", "1", "1")

    def test_tombstones_keep_children(self):
        self.copy_parent({"topics": f"{self.name}.public.parent"}, {"topic.routing": "table"})
        self.add_children()
        first = json.loads(self.shell(f"kcat -C -b {self.server.kafka} -t {self.name}.public.parent -c 1 -J"))
        header = first["headers"][first["headers"].index("hw") + 1]
        command = f"kcat -P -b {self.server.kafka} -t {self.name}.public.parent -Z -K '|'"
        self.shell(f"{command} -H 'hw={header}' -H hw.table=public.parent", text='{"id":1}|\n')
        self.shows("SELECT id FROM parent", "2")
        self.shows(CHILDREN, "1", "1")

    def test_a_split_update_keeps_children(self):
        self.target(FILLED)
        self.add_children()
        self.highwater("topic", "create", self.name)
        source = {"connector": "sqlserver", "table": "parent"}
        self.send({"op": "d", "before": {"id": 1, "note": "a"}, "after": None, "source": source}, {"id": 1})
        self.send({"op": "c", "before": None, "after": {"id": 1, "note": "new"}, "source": source}, {"id": 1})
        plain = {f"{side}.converter": "org.apache.kafka.connect.json.JsonConverter" for side in ("key", "value")}
        plain |= {f"{side}.converter.schemas.enable": "false" for side in ("key", "value")}
        self.create(plain | {"collection.name.format": "parent", "schema.evolution": "none"})
        self.shows("SELECT * FROM parent", "1|new", "2|b")
        self.shows(CHILDREN, "1", "1")

    def test_a_new_key_ends_reordering(self):
        self.source("CREATE TABLE child (id int PRIMARY KEY, parent int); INSERT INTO child VALUES (1, 2)")
        self.copy_parent()
        self.settle()
        self.target("ALTER TABLE child ADD FOREIGN KEY (parent) REFERENCES parent (id) ON DELETE CASCADE")
        self.source("""BEGIN; INSERT INTO child VALUES (2, 2); DELETE FROM parent WHERE id = 1;
            INSERT INTO parent VALUES (1, 'again'); INSERT INTO child VALUES (3, 1); COMMIT""")
        self.settle()
        self.shows("SELECT id FROM child", "1", "2", "3")

    def test_a_drop_outlasts_restarts(self):
        self.copy_parent()
        self.stop()
        self.target("DROP TABLE parent")
        self.source("INSERT INTO parent VALUES (3, 'later')")
        self.resume()
        self.settle()
        self.restart()
        self.warning("parent was dropped in the target")
        self.stop()
        self.target("DROP TABLE parent")
        self.snapshot("parent")
        self.resume()
        self.shows("SELECT id FROM parent", "1", "2", "3")
        self.restart()
        self.assertIsNone(self.fact("warnings"))

    def test_a_partial_refill_is_reported(self):
        self.copy_parent({"errors.tolerance": "all", "schema.evolution": "basic", "write.mode": "history"})
        self.target("DROP TABLE parent")
        self.source("INSERT INTO parent VALUES (3, 'later')")
        self.settle()
        self.target("ALTER TABLE parent ADD CONSTRAINT no_first CHECK (id > 1)")
        self.snapshot("parent")
        self.shows("SELECT id FROM parent", "2", "3", "3")
        self.restart()
        warning = self.warning("parent was dropped in the target")
        self.target(warning.partition("then run ")[2])
        self.wait("the warning ends", lambda: not self.fact("warnings"))

    def test_a_missed_change_is_remembered(self):
        self.source("CREATE TABLE bag (n int); ALTER TABLE bag REPLICA IDENTITY FULL; INSERT INTO bag VALUES (1)")
        self.replicate()
        self.settle()
        self.target("UPDATE bag SET n = 7")
        self.source("UPDATE bag SET n = 2")
        self.settle()
        self.restart()
        self.warning("could not be applied completely")
        self.snapshot("bag")
        self.shows("SELECT n FROM bag", "2")
        self.wait("the warning ends", lambda: not self.fact("warnings"))


class Postgres(Behaviour, Linked):
    """The sink's user may suspend foreign keys. The remedy tests have a user that may not."""

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster.run("ALTER ROLE sink SUPERUSER")

    def test_triggers_and_rules_are_suspended(self):
        names = ("fired", "late", "ruled", "defaulted")
        tables = "".join(f"CREATE TABLE {name} (id int PRIMARY KEY);" for name in names)
        self.source(tables)
        self.target(f"""{tables} INSERT INTO defaulted VALUES (0);
            {"".join(f"INSERT INTO {name} VALUES (9);" for name in names)}
            CREATE TABLE other (n int DEFAULT 0 REFERENCES defaulted ON DELETE SET DEFAULT);
            INSERT INTO other VALUES (9);
            CREATE FUNCTION clear() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN DELETE FROM other; RETURN OLD; END $$;
            CREATE TRIGGER clear AFTER DELETE ON fired FOR EACH ROW EXECUTE FUNCTION clear();
            CREATE CONSTRAINT TRIGGER clear AFTER DELETE ON late DEFERRABLE FOR EACH ROW EXECUTE FUNCTION clear();
            CREATE RULE clear AS ON DELETE TO ruled DO ALSO DELETE FROM other""")
        self.source("INSERT INTO defaulted VALUES (0)")
        self.replicate()
        self.settle()
        self.shows(" UNION ALL ".join(f"TABLE {name}" for name in names), "0")
        self.shows("TABLE other", "9")

    def test_a_trigger_that_truncates_is_suspended(self):
        self.target(f"""{PARENT} INSERT INTO parent VALUES (9, 'stale'); CREATE TABLE other AS SELECT 9;
            CREATE FUNCTION clear() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN TRUNCATE other; RETURN OLD; END $$;
            CREATE TRIGGER clear AFTER DELETE ON parent FOR EACH ROW EXECUTE FUNCTION clear()""")
        self.copy_parent()
        self.assertEqual(self.target("TABLE other").split(), ["9"])

    def test_a_trigger_is_suspended_although_an_insert_has_taken_its_lock(self):
        self.target(f"""{PARENT} INSERT INTO parent VALUES (9, 'stale'); CREATE TABLE other AS SELECT 9;
            CREATE FUNCTION refresh() RETURNS trigger LANGUAGE plpgsql AS
                $$ BEGIN TRUNCATE other; INSERT INTO other SELECT 9 WHERE TG_OP = 'INSERT'; RETURN NULL; END $$;
            CREATE TRIGGER refresh AFTER INSERT OR DELETE ON parent FOR EACH ROW EXECUTE FUNCTION refresh()""")
        self.copy_parent()
        self.assertEqual(self.target("TABLE other").split(), ["9"])

    def test_a_new_inheriting_table_is_kept(self):
        self.copy_parent()
        self.target("CREATE TABLE archive () INHERITS (parent); INSERT INTO archive VALUES (1), (9)")
        self.source("DELETE FROM parent WHERE id = 1")
        self.settle()
        self.target("CREATE TABLE older () INHERITS (t); INSERT INTO older VALUES (9)")
        self.source("TRUNCATE t; INSERT INTO t VALUES (1, 'again')")
        self.settle()
        self.shows("SELECT id FROM archive UNION ALL SELECT id FROM older", "1", "9", "9")

    def test_partitions_belong_to_their_table(self):
        self.target("""CREATE TABLE parent (id int PRIMARY KEY, note text) PARTITION BY LIST (id);
            CREATE TABLE rest PARTITION OF parent DEFAULT; INSERT INTO parent VALUES (9, 'stale');
            CREATE TABLE child (parent int REFERENCES rest ON DELETE CASCADE); INSERT INTO child VALUES (9)""")
        self.copy_parent()
        self.shows("TABLE child", "9")


class MySql(Behaviour, Linked):
    is_mysql = True

    def test_a_harmless_trigger_fires(self):
        self.target(f"""{PARENT} INSERT INTO parent VALUES (9, 'stale');
            CREATE TRIGGER harmless AFTER DELETE ON parent FOR EACH ROW SET @deleted = OLD.id""")
        self.copy_parent()
