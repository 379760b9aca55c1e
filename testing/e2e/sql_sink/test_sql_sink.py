"""The SQL sink against real servers. `Behaviour` runs once for each kind of target."""

# suite: part=sql-sink/postgres only=Postgres.test_operations,Postgres.test_types_are,Postgres.test_names_and_values
# suite: part=sql-sink/postgres only=Postgres.test_a_failed_transaction,Postgres.test_a_replaced_task
# suite: part=sql-sink/postgres only=Postgres.test_the_source_is,Postgres.test_snapshot_deletes
# suite: part=sql-sink/postgres only=Postgres.test_an_ambiguous_row,Postgres.test_resumes_from_released
# suite: part=sql-sink/mariadb only=MySql.test_operations,MySql.test_names_and_values
# suite: part=sql-sink/mariadb only=MySql.test_a_failed_transaction,MySql.test_the_source_is
# suite: part=sql-sink/postgres skip=.MySql. full
# suite: part=sql-sink/mariadb skip=.Postgres. full
# suite: part=sql-sink/mysql-8.4 only=.MySql. mysql=8.4 full repeat

import json
import signal
from pathlib import Path

from testing.e2e.sql_sink.sink_test import CONSENT, SinkTest
from testing.simulators.registry import Registry
from testing.support.mysql import Database
from testing.support.pipeline_test import PipelineTest
from testing.support.postgres_source import Cluster

BIG = "(SELECT string_agg(md5(i::text), '') FROM generate_series(1, 500) i)"
TOLERANT = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead-letters"}
# Debezium's default is a publication of all tables, which only a superuser can create.
PER_TABLE = {"topic.routing": "table", "debezium.defaults": "true", "database.user": "open"}


def envelope(op, row, table="t"):
    """Returns a record in Debezium's format, with its schema."""
    columns = [{"field": "id", "type": "int32"}, {"field": "note", "type": "string", "optional": True}]
    image = {"type": "struct", "fields": columns, "optional": True}
    source = {"field": "source", "type": "struct", "fields": [{"field": "table", "type": "string"}]}
    fields = [image | {"field": "before"}, image | {"field": "after"}, source, {"field": "op", "type": "string"}]
    before, after = (row, None) if op == "d" else (None, row)
    payload = {"before": before, "after": after, "source": {"table": table}, "op": op}
    return {"schema": {"type": "struct", "fields": fields}, "payload": payload}


def key(number):
    return {"schema": {"type": "struct", "fields": [{"field": "id", "type": "int32"}]}, "payload": {"id": number}}


class Behaviour:
    def test_operations(self):
        self.source(f"""
            CREATE TABLE docs (a text, b int, body text, n int, PRIMARY KEY (a, b));
            INSERT INTO docs VALUES ('x', 1, {BIG}, 0), ('X', 1, 'upper', 0), ('x ', 1, 'padded', 0);
            CREATE TABLE bag (v text, f real, j json); ALTER TABLE bag REPLICA IDENTITY FULL;
            INSERT INTO bag VALUES ('a', 0.1, '[1]'), ('a', 0.1, '[1]'), ('A', NULL, NULL), ('a', NULL, NULL);
            CREATE TABLE emptied (id int PRIMARY KEY); INSERT INTO emptied VALUES (1), (2);
            CREATE TABLE empty (id int PRIMARY KEY)""")
        self.replicate()
        self.source("""
            UPDATE docs SET n = 1; UPDATE docs SET b = 2 WHERE a = 'x'; DELETE FROM docs WHERE a = 'X';
            INSERT INTO docs VALUES ('x', 1, '__debezium_unavailable_value', 5);
            DELETE FROM bag WHERE ctid = '(0,1)'; UPDATE bag SET v = 'b' WHERE v = 'a' AND f IS NULL;
            BEGIN; TRUNCATE emptied; INSERT INTO emptied VALUES (3); COMMIT""")
        self.settle()
        self.shows("SELECT a, b, length(body), n FROM docs", "x|2|16000|1", "x |1|6|1", "x|1|28|5")
        self.shows("SELECT v, f, j FROM bag", "a|0.1|[1]", "A||", "b||")
        self.shows('SELECT * FROM emptied UNION ALL SELECT * FROM "empty"', "3")

    def test_names_and_values_stay_text(self):
        table, column = '"a""; DROP TABLE t; `--"', '"x\'`\\?$1 %s"'
        self.source(f'CREATE TABLE {table} ({column} text PRIMARY KEY, "select" text)')
        self.replicate()
        self.source(f"""INSERT INTO {table} VALUES ('\\''); --', '😀\\'), ('gone', '');
            UPDATE {table} SET {column} = {column} || '\"'; DELETE FROM {table} WHERE "select" = ''""")
        self.shows(f"SELECT * FROM {table}", "\\'); --\"|😀\\")

    def test_schema_evolution(self):
        self.source("CREATE TABLE e (id smallint PRIMARY KEY, s varchar(3), d numeric(4,1), old int)")
        self.target("CREATE TABLE e (id smallint PRIMARY KEY, s varchar(3) NOT NULL DEFAULT 'x', d numeric(9,1))")
        self.replicate({"batch.size": "5"})
        self.source("""
            BEGIN; INSERT INTO e SELECT i, 'abc', 1.5, 7 FROM generate_series(1, 20) i;
            ALTER TABLE e ALTER s TYPE varchar(9), ADD added date, DROP old;
            INSERT INTO e VALUES (21, 'abcdefghi', 2.5, '2024-02-29'); COMMIT;
            ALTER TABLE e ALTER id TYPE bigint, ALTER d TYPE numeric(6,3);
            INSERT INTO e VALUES (1099511627776, '', 0.125, NULL)""")
        self.shows(
            "SELECT id, s, d, added FROM e WHERE id > 20", "21|abcdefghi|2.500|2024-02-29", "1099511627776||0.125|"
        )
        self.shows("SELECT count(*), sum(old) FROM e", "22|140")
        self.target("INSERT INTO e (id, d) VALUES (0, 12345678.5)")
        self.shows("SELECT s FROM e WHERE id = 0", "x")

    def test_snapshot_deletes_stale_rows(self):
        self.target("CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (1, 'old'), (90, 'stale')")
        self.source("CREATE TABLE bag (v int); ALTER TABLE bag REPLICA IDENTITY FULL; INSERT INTO bag VALUES (1), (1)")
        self.replicate({"batch.size": "1"})
        self.shows("SELECT * FROM t", "1|first")
        self.target("INSERT INTO t VALUES (91, 'stale')")
        self.highwater("snapshot", f"{self.name}-source", "public.bag", "public.t")
        self.shows("SELECT * FROM t", "1|first")
        self.settle()
        self.shows("SELECT * FROM bag", "1", "1")
        self.shows("SELECT count(*) FROM highwater_snapshot_keys", "0")

    def test_bad_values_are_dead_letters(self):
        self.source("""CREATE TABLE v (id int PRIMARY KEY, s text, d numeric, u int);
            INSERT INTO v VALUES (1, 'ok', 1.5, 1), (2, 'too long', 1, 2), (3, 'ok', 1.55, 3), (4, 'ok', 1e9, 4),
                (5, 'ok', 1, 1), (6, 'ok', 2, 6)""")
        self.target("""CREATE TABLE v (id int PRIMARY KEY, s varchar(2), d numeric(3,1), u int UNIQUE);
            INSERT INTO v VALUES (2, 'up', 0, 2)""")
        self.replicate(TOLERANT | {"schema.evolution": "basic"})
        self.settle()
        # Row 2 stays, because its snapshot was not applied whole.
        self.shows("SELECT * FROM v", "1|ok|1.5|1", "2|up|0.0|2", "6|ok|2.0|6")
        letters = self.highwater("topic", "read", "dead-letters")
        self.assertEqual([number for number in range(1, 7) if f'"after":{{"id":{number},"s"' in letters], [2, 3, 4, 5])

    def test_a_failed_transaction_is_invisible(self):
        self.target("CREATE TABLE t (id int PRIMARY KEY, note varchar(5))")
        self.capture()
        self.source("INSERT INTO t VALUES (2, 'whole'); INSERT INTO t VALUES (3, 'half'), (4, 'too long')")
        self.wait("the changes are in the log", lambda: "too long" in self.highwater("topic", "read", self.name))
        self.create({"schema.evolution": "none"})
        self.fails("SQL_SINK_RECORD")
        self.assertEqual(self.target("SELECT note FROM t ORDER BY id").split(), ["first", "whole"])
        self.assertRegex(self.seen[0]["what"], "key .*id=4.* column note")

    def test_soft_delete(self):
        self.replicate({"write.mode": "soft_delete"})
        self.source(
            "INSERT INTO t VALUES (2, 'b'), (3, 'c'); DELETE FROM t WHERE id < 3; INSERT INTO t VALUES (2, 'again')"
        )
        query = "SELECT id, note, CASE WHEN __deleted THEN 'deleted' ELSE 'live' END FROM t"
        self.shows(query, "1|first|deleted", "2|again|live", "3|c|live")
        self.source("UPDATE t SET id = 1 WHERE id = 3; TRUNCATE t")
        self.shows(query, "1|c|deleted", "2|again|deleted")

    def test_history_has_each_change_once(self):
        self.capture()
        self.source("UPDATE t SET id = 2; DELETE FROM t; TRUNCATE t; INSERT INTO t VALUES (5, 'last')")
        self.wait("the changes are in the log", lambda: '"note":"last"' in self.highwater("topic", "read", self.name))
        trail = [
            json.loads(line) for line in self.shell(f"kcat -C -b {self.server.kafka} -t {self.name} -eJ").splitlines()
        ]

        def forward(records):
            for record in records:
                self.send(json.loads(record["payload"]), header=f"hw={record['headers'][1]}")

        self.topic = f"{self.name}-forwarded"
        self.highwater("topic", "create", self.topic)
        self.assertEqual(json.loads(trail[0]["headers"][1])["vf"], "source")
        forward(trail[:-1])
        self.create({"write.mode": "history", "topics": self.topic})
        rows = ["r|1|first|", "u|2|first|id=1", "d|2||", "t|||"]
        self.shows("SELECT __op, id, note, __old_key FROM t", *rows)
        # The group's offsets are gone, and the source repeats a record as it does after a crash.
        self.stop()
        forward(trail[-2:])
        self.resume({"consumer.override.group.id": f"{self.name}-new"})
        self.shows("SELECT __op, id, note, __old_key FROM t", *rows, "c|5|last|")
        self.wait("the repeat is counted", lambda: self.fact("duplicates_suppressed") == "1")

    def test_foreign_keys_hold(self):
        tables = """CREATE TABLE parent (id int PRIMARY KEY);
            CREATE TABLE child (id int PRIMARY KEY, parent int, FOREIGN KEY (parent) REFERENCES parent (id))"""
        self.source(tables)
        self.target(tables)
        self.capture()
        steps = "INSERT INTO parent VALUES ({0}); UPDATE child SET parent = {0}; INSERT INTO child VALUES ({0}, {0});"
        self.source("".join((steps + "DELETE FROM parent WHERE id < {0};").format(number) for number in range(20)))
        self.create()
        self.shows("SELECT parent, count(*) FROM child GROUP BY parent", "19|20")
        self.source("TRUNCATE parent, child")
        self.shows("SELECT count(*) FROM parent", "0")

    def test_a_replaced_task_is_fenced(self):
        self.replicate({"write.mode": "history"})
        self.settle()
        # A successor has claimed the partition, and applied the next record.
        self.target("UPDATE highwater_offsets SET epoch = epoch + 1, next_offset = next_offset + 1")
        self.insert("applied by the successor")
        self.settle()
        self.shows("SELECT count(*) FROM t WHERE note = 'applied by the successor'", "0")

    def test_debezium_records(self):
        self.highwater("topic", "create", self.name)
        settings = {"insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true"}
        settings |= {"schema.evolution": "basic", "table.name.format": "${source.table}"}
        self.create(settings | {"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector"})
        for op, number, note in [
            ("r", 1, "a"),
            ("c", 2, "b"),
            ("u", 1, "__debezium_unavailable_value"),
            ("d", 2, None),
        ]:
            self.send(envelope(op, {"id": number, "note": note}), key(number))
        self.send(None, key(2))
        self.send(envelope("c", {"id": 3, "note": "c"}), key(3))
        self.shows("SELECT * FROM t", "1|a", "3|c")
        self.send(None, key(3))
        self.shows("SELECT * FROM t", "1|a")

    def test_flat_records_without_schemas(self):
        self.highwater("topic", "create", self.name)
        plain = {f"{side}.converter": "org.apache.kafka.connect.json.JsonConverter" for side in ("key", "value")}
        plain |= {f"{side}.converter.schemas.enable": "false" for side in ("key", "value")}
        self.create(plain | {"primary.key.fields": "id", "collection.name.format": "flat"})
        for number, row in [(1, {"a": None}), (2, {"a": "x", "b": True}), (3, {"a": "y"}), (2, None)]:
            self.send(row, number)
        self.shows("SELECT id, a FROM flat", "1|", "3|y")

    def test_avro_on_per_table_topics(self):
        registry = Registry()
        registry.start()
        self.addCleanup(registry.stop)
        self.source(f"""CREATE TABLE k (id int PRIMARY KEY, body text, d numeric(5,2), at timestamp, must int NOT NULL);
            INSERT INTO k VALUES (1, {BIG}, -0.05, '2024-02-29 01:02:03.000004', 7), (3, '', NULL, NULL, 0)""")
        self.capture(PER_TABLE | registry.converter("highwater"))
        self.source("UPDATE k SET id = 2, must = 8 WHERE id = 1; DELETE FROM k WHERE id = 3; UPDATE k SET must = 9")
        count = f"kcat -C -b {self.server.kafka} -t {self.name}.public.k -e -f x"
        self.wait("the changes are in the log", lambda: len(self.shell(count)) == 8)
        self.create({"topics": f"{self.name}.public.k"} | registry.converter("highwater"))
        self.shows("SELECT id, length(body), d, at, must FROM k", "2|16000|-0.05|2024-02-29 01:02:03.000004|9")

    def test_a_restored_target_catches_up(self):
        self.replicate({"offset.flush.interval.ms": "10"})
        self.settle()
        self.target(
            "CREATE TABLE old_t AS SELECT * FROM t; CREATE TABLE old_offsets AS SELECT * FROM highwater_offsets"
        )
        restore = """BEGIN; DELETE FROM t; INSERT INTO t SELECT * FROM old_t;
            DELETE FROM highwater_offsets; INSERT INTO highwater_offsets SELECT * FROM old_offsets; COMMIT"""
        self.settle()
        self.target(restore)
        self.settle()
        self.shows("SELECT count(*) FROM t", "4")
        self.target(restore)
        self.shows("SELECT count(*) FROM t", "4")
        self.stop()
        self.target(restore)
        self.resume()
        self.settle()
        self.shows("SELECT count(*) FROM t", "5")

    def test_key_changes_keep_large_values(self):
        self.source(f"""CREATE TABLE k (id int PRIMARY KEY, body text);
            INSERT INTO k SELECT n, n || {BIG} FROM generate_series(1, 4) n""")
        self.capture({"topic.routing": "table"})
        one_by_one = {"consumer.override.max.poll.records": "1", "offset.flush.interval.ms": "60000"}
        self.create({"topics": f"{self.name}.public.k", "write.mode": "soft_delete"} | one_by_one)
        self.source("UPDATE k SET id = id + 10")
        self.shows("SELECT id, left(body, 1) FROM k", "11|1", "12|2", "13|3", "14|4")

    def test_a_failed_alteration_commits_nothing(self):
        self.source("CREATE TABLE bag (v int); ALTER TABLE bag REPLICA IDENTITY FULL")
        self.replicate({"batch.size": "4"})
        self.settle()
        self.stop()
        self.administer(self.FORBID_ALTER.format(self.copy))
        self.source("""BEGIN; INSERT INTO bag SELECT generate_series(1, 6);
            ALTER TABLE t ADD late int; INSERT INTO t VALUES (9, 'never'); COMMIT""")
        self.resume()
        self.fails("SQL_SINK_TABLE")
        self.assertRegex(self.seen[-1]["what"], "a definition cannot be changed")
        self.assertEqual(self.target("SELECT count(*) FROM bag"), "0")

    def test_kept_rows_survive_a_snapshot(self):
        self.target("CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (-1, 'kept')")
        self.replicate({"delete.enabled": "false"})
        self.settle()
        self.shows("SELECT note FROM t WHERE id < 2", "kept", "first")

    def test_null_does_not_become_a_default(self):
        self.source("CREATE TABLE d (id int PRIMARY KEY, n int DEFAULT 5); INSERT INTO d VALUES (1, NULL)")
        self.replicate({"topics": f"{self.name}.public.d"}, PER_TABLE)
        self.shows("SELECT * FROM d", "1|")

    def test_an_ambiguous_row_is_not_guessed(self):
        self.source("CREATE TABLE bag (n int, hidden text); ALTER TABLE bag REPLICA IDENTITY FULL")
        self.replicate(source={"column.exclude.list": "public.bag.hidden"})
        self.source("INSERT INTO bag VALUES (1), (1), (2), (2)")
        self.settle()
        self.target("INSERT INTO bag VALUES (1, 'differs')")
        self.source("DELETE FROM bag WHERE ctid IN ('(0,1)', '(0,3)')")
        self.shows("SELECT n, count(*) FROM bag GROUP BY n", "1|3", "2|1")
        self.wait("the status counts it", lambda: self.fact("rows_not_found") == "1")

    def test_a_dropped_table_is_reported(self):
        self.replicate()
        self.settle()
        self.target("DROP TABLE t")
        self.settle()
        self.wait("the status warns", lambda: "was dropped in the target" in (self.fact("warnings") or ""))
        self.highwater("snapshot", f"{self.name}-source", "public.t")
        self.shows("SELECT count(*) FROM t", "3")
        self.wait("the warning ends", lambda: self.fact("rows_written") and not self.fact("warnings"))

    def test_resumes_from_released_tables(self):
        self.capture()
        self.source("INSERT INTO t VALUES (2, 'applied'); INSERT INTO t VALUES (3, 'new')")
        self.wait("the changes are in the log", lambda: '"note":"new"' in self.highwater("topic", "read", self.name))
        trail = self.shell(f"kcat -C -b {self.server.kafka} -t {self.name} -eJ").splitlines()
        begin, *_, applied, _ = map(json.loads, trail)
        mark = json.loads(applied["headers"][1])
        fixture = Path(__file__).parent / "fixtures" / f"0.2.0-{'mysql' if self.is_mysql else 'postgres'}.sql"
        self.target(
            fixture.read_text().format(
                topic_id=json.loads(self.highwater("topic", "show", self.name, "--output", "json"))["id"],
                timestamp=begin["ts"],
                generation=mark["g"],
                position=mark["pos"],
                collation="utf8mb4_nopad_bin" if self.is_mysql and self.mysql.is_mariadb else "utf8mb4_0900_bin",
            )
        )
        self.target("CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (90, 'stale'), (91, 'kept')")
        self.create()
        # The offset skips the snapshot's beginning, its stored key deletes row 90, and the lane mark covers row 2.
        self.shows("SELECT * FROM t", "1|first", "3|new", "91|kept")
        others = "SELECT count(*) FROM highwater_tables WHERE target_table NOT LIKE '.%'"
        self.shows(f"SELECT epoch, ({others}) FROM highwater_offsets", "4|1")


class Postgres(Behaviour, SinkTest):
    FORBID_ALTER = "ALTER TABLE t OWNER TO open; GRANT ALL ON t TO sink"

    def test_inherited_rows_are_separate(self):
        tables = "CREATE TABLE par (id int PRIMARY KEY); CREATE TABLE kid (PRIMARY KEY (id)) INHERITS (par);"
        self.source(tables + "INSERT INTO par VALUES (1), (2); INSERT INTO kid VALUES (1), (3)")
        self.target(tables)
        self.replicate()
        self.source("DELETE FROM ONLY par WHERE id = 1; TRUNCATE ONLY par")
        self.settle()
        self.shows("SELECT * FROM par", "1", "3")

    def test_the_source_is_not_overwritten(self):
        self.source("""CREATE TABLE bag (v int); ALTER TABLE bag REPLICA IDENTITY FULL; INSERT INTO bag VALUES (1);
            CREATE TABLE a_empty (id int PRIMARY KEY)""")
        self.capture({"schema.include.list": "public"})
        self.source("UPDATE t SET note = 'newer'")
        versions = "SELECT xmin, t::text FROM t UNION ALL SELECT xmin, bag::text FROM bag"
        before = self.source(versions)
        own = {"connection.url": f"postgres://localhost:{self.cluster.port}/{self.name}", "connection.username": "open"}
        self.create(own | {"write.mode": "soft_delete"})
        self.assertIn("source.check.enabled", self.fails("SQL_SINK_TABLE"))
        self.assertEqual(self.source(versions), before)
        self.assertEqual(self.source("SELECT attrelid FROM pg_attribute WHERE attname = '__deleted'"), "")
        self.source("CREATE SCHEMA copy; CREATE TABLE copy.t (id int PRIMARY KEY)")
        self.rest("PATCH", "/config", {"collection.name.format": "copy.${source.table}"})
        self.wait("another schema is accepted", lambda: "newer" in self.source("SELECT * FROM copy.t"))

    def test_another_server_may_have_the_same_names(self):
        other = Cluster()
        self.addCleanup(other.stop)
        other.run(f"CREATE DATABASE {self.name}")
        other.run("CREATE TABLE t (id int PRIMARY KEY, note text); INSERT INTO t VALUES (1, 'seeded')", self.name)
        url = f"postgres://127.0.0.1:{other.port}/{self.name}"
        merging = {"truncate.enabled": "false", "snapshot.delete.enabled": "false"}
        self.replicate({"connection.url": url, "connection.username": "open", CONSENT: "t"} | merging)
        self.wait("the seeded row is replaced", lambda: other.run("SELECT note FROM t", self.name) == "first")
        # The copy becomes a source too, and its log passes that of its own source.
        self.stop()
        self.source("CREATE TABLE u (id int PRIMARY KEY); INSERT INTO u VALUES (7); UPDATE t SET note = 'chained'")
        other.run("SELECT pg_create_logical_replication_slot('next', 'pgoutput')", self.name)
        other.run("CREATE TABLE u (id int PRIMARY KEY)", self.name)
        while other.run(f"SELECT pg_switch_wal() < '{self.source('SELECT pg_current_wal_lsn()')}'") == "t":
            other.run("SELECT pg_logical_emit_message(false, '', '')")
        self.resume()
        self.wait("both tables are written", lambda: other.run("SELECT note, u.id FROM t, u", self.name) == "chained|7")

    def test_a_key_is_never_cut(self):
        self.source("CREATE TABLE k (at timestamp PRIMARY KEY); INSERT INTO k VALUES ('2024-01-01 00:00:00.1')")
        self.target("CREATE TABLE k (at timestamp(0) PRIMARY KEY)")
        self.replicate({"schema.evolution": "basic", "time.truncate.enabled": "true"})
        self.fails("SQL_SINK_RECORD")
        self.assertRegex(self.seen[-1]["what"], "column at .*a key must keep all its fractional digits")
        self.assertEqual(self.target("SELECT count(*) FROM k"), "0")

    def test_a_tombstone_in_a_shared_topic_deletes_from_its_own_table(self):
        self.source("CREATE TABLE u (id int PRIMARY KEY); INSERT INTO u VALUES (1), (2)")
        topic = f"{self.name}.shared"
        router = {
            "type": "org.apache.kafka.connect.transforms.RegexRouter",
            "regex": ".*public.*",
            "replacement": topic,
        }
        source = {"topic.routing": "table", "transforms": "one"} | {f"transforms.one.{k}": v for k, v in router.items()}
        self.replicate({"topics": topic}, source | {"tombstones.on.delete": "false"})
        rows = "SELECT 't', id FROM t UNION ALL SELECT 'u', id FROM u"
        self.shows(rows, "t|1", "u|1", "u|2")
        first = json.loads(self.shell(f"kcat -C -b {self.server.kafka} -t {topic} -c 1 -J"))
        header = first["headers"][first["headers"].index("hw") + 1]
        command = f"kcat -P -b {self.server.kafka} -t {topic} -Z -K '|' -H 'hw={header}' -H hw.table=public.u"
        self.shell(command, text='{"id":1}|\n')
        self.shows(rows, "t|1", "u|2")
        # This tombstone follows the delete of an equal key, but is not part of that delete.
        self.source("INSERT INTO t VALUES (2); DELETE FROM t WHERE id = 1")
        self.source("DELETE FROM t WHERE id = 2")
        self.shows(rows, "u|2")
        self.shell(command, text='{"id":2}|\n')
        self.shows(rows)

    def test_a_first_tombstone_is_not_lost(self):
        self.highwater("topic", "create", self.name)
        headers = """-H 'hw={"v":1,"g":"0000000000000001","pos":"1","i":0}' -H hw.table=public.t"""
        self.shell(f"kcat -P -b {self.server.kafka} -t {self.name} -Z -K '|' {headers}", text='{"id":1}|\n')
        self.create()
        self.fails("SQL_SINK_RECORD")
        self.assertRegex(self.seen[0]["what"], "id=1.* public.t")

    def test_own_types_do_not_round(self):
        kinds = {"money": "1.005", "numeric(3,-2)": "12345", "interval day": "1 day 02:00", '"char"[]': "{ab}"}
        self.source("CREATE TABLE v (id int PRIMARY KEY, c0 text, c1 text, c2 text, c3 text)")
        self.target(f"CREATE TABLE v (id int PRIMARY KEY, {', '.join(f'c{at} {it}' for at, it in enumerate(kinds))})")
        for at, value in enumerate(kinds.values()):
            self.source(f"INSERT INTO v (id, c{at}) VALUES ({at}, '{value}')")
        self.source("INSERT INTO v VALUES (9, '1.01', '12300', '1 day', '{a}')")
        self.replicate({"errors.tolerance": "all"})
        self.shows("SELECT id, c0::numeric, c1, c2, c3 FROM v", "9|1.01|12300|1 day|{a}")

    def test_arrays_and_intervals_widen(self):
        self.source("CREATE TABLE w (id int PRIMARY KEY, a numeric(5,1)[], i interval(0))")
        self.replicate()
        self.source("""INSERT INTO w VALUES (1, '{1.5}', '1 s');
            ALTER TABLE w ALTER a TYPE numeric[], ALTER i TYPE interval;
            INSERT INTO w VALUES (2, '{1.2345}', '1.789 s')""")
        self.shows("SELECT * FROM w", "1|{1.5}|00:00:01", "2|{1.2345}|00:00:01.789")

    def test_types_are_kept(self):
        values = {
            "numeric": "'NaN'", "numeric(3,-2)": "12300", "float8": "'-Infinity'", "real": "1e-40", "money": "-1234.5",
            "date": "'0044-03-15 BC'", "timestamptz(3)": "'infinity'", "timetz": "'24:00+05:30'", "char(4)": "'a'",
            "interval": "'-1 year 2 days -00:00:00.000001'", "bytea": r"'\x00ff'", "bit(3)": "'101'", "varbit": "'1'",
            "int[]": "'[0:1][1:1]={{1},{NULL}}'", "json": """'{"a": 1,  "a": 1e999}'""", "inet": "'::1/64'",
            "tstzrange": "'[2024-01-01,)'", "point": "'(1,2)'", "xml": "'<a/>'", "uuid": "gen_random_uuid()",
            "varchar(2)[]": "'{a,\"\"}'", "boolean": "true", "mood": "'ok'", "positive": "7",
        }  # fmt: skip
        columns = ", ".join(f"c{at} {kind}" for at, kind in enumerate(values))
        insert = f"INSERT INTO typed VALUES ({', '.join(values.values())})"
        self.source(f"""CREATE TYPE mood AS ENUM ('ok'); CREATE DOMAIN positive AS int CHECK (VALUE > 0);
            CREATE TABLE typed ({columns}); ALTER TABLE typed REPLICA IDENTITY FULL; {insert}""")
        self.replicate()
        self.source(f"{insert}; {insert}; DELETE FROM typed WHERE ctid = '(0,2)'; UPDATE typed SET c23 = 8")
        self.shows("SELECT * FROM typed", *self.source("SET TimeZone = UTC; SELECT * FROM typed").splitlines())

    def test_kill_resumes_from_the_target(self):
        self.replicate({"write.mode": "history", "offset.flush.interval.ms": "600000"})
        self.settle()
        self.server.child.send_signal(signal.SIGKILL)
        self.server.child.wait()
        self.server.start()
        self.settle()
        self.shows("SELECT count(*), count(DISTINCT id) FROM t", "3|3")

    def test_a_deadlock_is_retried(self):
        self.replicate()
        self.settle()
        self.target("""CREATE SEQUENCE attempts; CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                IF nextval('attempts') < 5 THEN RAISE deadlock_detected; END IF; RETURN NEW; END $$;
            CREATE TRIGGER fail BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION fail()""")
        self.settle()


class MySql(Behaviour, SinkTest):
    is_mysql = True
    FORBID_ALTER = "REVOKE ALTER ON {}.* FROM sink"

    def test_a_number_is_not_an_enum_position(self):
        self.source("UPDATE t SET note = '2'")
        self.target("CREATE TABLE t (id int PRIMARY KEY, note enum('a', 'b'))")
        self.replicate()
        self.fails("SQL_SINK_RECORD")
        self.assertRegex(self.seen[-1]["what"], "column note .*it is not a label")

    def test_own_types_do_not_round(self):
        self.source("""CREATE TABLE v (id int PRIMARY KEY, f numeric, y int);
            INSERT INTO v VALUES (1, 1.2345, 2024), (2, 1.23, 24), (3, 1.23, 2024)""")
        self.target("CREATE TABLE v (id int PRIMARY KEY, f float(7,2), y year)")
        self.replicate({"errors.tolerance": "all", "schema.evolution": "basic"})
        self.shows("SELECT * FROM v", "3|1.23|2024")

    def test_the_source_is_not_overwritten(self):
        table = f"CREATE DATABASE {self.name}; USE {self.name}; CREATE TABLE m (id int PRIMARY KEY, note text);"
        self.mysql.run(f"{table} INSERT INTO m VALUES (1, 'source')")
        login = self.mysql.login()
        grant = f"GRANT ALL ON {self.name}.* TO {login['database.user']}"
        self.mysql.run(grant)
        config = {"connector.class": "mysql", "topic.prefix": self.name, "database.include.list": self.name}
        self.server.rest("PUT", f"/connectors/{self.name}-source/config", config | login)
        self.addCleanup(self.highwater, "connector", "delete", f"{self.name}-source")
        self.wait("the snapshot is in the log", lambda: "snapshot_end" in PipelineTest.delivered(self))
        self.mysql.run("SET sql_log_bin = 0; UPDATE m SET note = 'newer'", self.name)
        user = {"connection.username": login["database.user"], "connection.password": login["database.password"]}
        self.create(user | {"connection.url": f"mysql://127.0.0.1:{self.mysql.port}/{self.name}"})
        self.assertIn("source.check.enabled", self.fails("SQL_SINK_TABLE"))
        self.assertEqual(self.mysql.run("SELECT note FROM m", self.name), "newer")
        other = Database()
        self.addCleanup(other.stop)
        other.start()
        other.run(f"{table} INSERT INTO m VALUES (1, 'seeded'); {grant}")
        url = f"mysql://127.0.0.1:{other.port}/{self.name}"
        self.rest("PATCH", "/config", {"connection.url": url, CONSENT: "m"})
        self.wait("another server is accepted", lambda: other.run("SELECT note FROM m", self.name) == "source")

    def test_wide_table(self):
        columns = ", ".join(f"c{at} varchar({255 if at % 2 else 60})" for at in range(120))
        self.source(
            f"CREATE TABLE wide (id int PRIMARY KEY, f real, {columns}); INSERT INTO wide VALUES (1, 3.4028235e38)"
        )
        self.replicate()
        self.shows("SELECT id FROM wide WHERE f > 3.4e38", "1")

    def test_postgres_types(self):
        self.source(r"""
            CREATE TABLE typed (id bytea PRIMARY KEY, b bool, n numeric, z timestamptz, u uuid, bits bit(3), a int[]);
            INSERT INTO typed VALUES ('\x00ff', true, 9007199254740993.5, '2100-01-01 00:30:00.5+01',
                '00000000-0000-0000-0000-000000000001', '101', '{1,2}')""")
        self.replicate()
        row = "00FF|1|9007199254740993.5|2099-12-31 23:30:00.500000|00000000-0000-0000-0000-000000000001|5|{1,2}"
        self.shows("SELECT hex(id), b, CAST(n AS DECIMAL(20,1)), z, u, bits + 0, a FROM typed", row)

    def test_mysql_source(self):
        columns = (
            "id bigint unsigned, y year, t time(2), z datetime, e enum('a'), p point, bits bit(9), f float, b binary(2)"
        )
        values = "18446744073709551615, 2024, '-838:59:58.5', '0000-00-00', 'a', POINT(1, 2), 257, 0.1, 'a'"
        self.mysql.run(f"CREATE DATABASE {self.name}")
        insert = f"SET sql_mode = ''; INSERT INTO m VALUES ({values}), ({values})"
        self.mysql.run(f"CREATE TABLE m ({columns}); {insert}", self.name)
        config = {"connector.class": "mysql", "topic.prefix": self.name, "database.include.list": self.name}
        self.server.rest("PUT", f"/connectors/{self.name}-source/config", config | self.mysql.login())
        self.addCleanup(self.highwater, "connector", "delete", f"{self.name}-source")
        self.create()
        self.shows("SELECT count(*) FROM m", "2")
        self.mysql.run("SET sql_mode = ''; UPDATE m SET y = 1999 LIMIT 1", self.name)
        query = "SELECT id, y, t, z, e, ST_AsText(p), bits + 0, f, hex(b) FROM m"
        self.shows(query, *self.mysql.run(query, self.name).replace("\t", "|").splitlines())
