"""A snapshot of an empty PostgreSQL table is written with COPY, with the same result as the usual statements."""

# suite: part=sql-sink/first-copy full

import subprocess

from testing.e2e.sql_sink.sink_test import SinkTest
from testing.support.waiting import wait_until

TABLE = """CREATE TABLE w (id int GENERATED ALWAYS AS IDENTITY {key}, "a ""b" text, raw bytea, doc jsonb, tags text[],
    padded char(4), price numeric(8, 2), at timestamptz(3), bits bit(3));"""
ROWS = r"""INSERT INTO w ("a ""b", raw, doc, tags, padded, price, at, bits)
    SELECT text, convert_to(text, 'UTF8'), to_jsonb(text), ARRAY[text, NULL], left(text, 2), n / 7.0,
        timestamptz '2020-01-01 00:00+00' + n * interval '1.001 s', n::bit(3)
    FROM generate_series(1, 100) n, unnest(ARRAY[NULL, '', '\N', E'\\.\n\\.\n', E'a\tb\r\n', '"é\']) text;"""
CHECKSUM = "SET TimeZone = UTC; SELECT count(*), md5(string_agg(w::text, '' ORDER BY id)) FROM w"
CODEC = "producer.override.compression.type"
SMALL_BATCHES = {"batch.size": "50"}


class FirstCopy(SinkTest):
    earlier = 0

    def prepare(self, key="PRIMARY KEY", target=""):
        self.source(TABLE.format(key=key) + "ALTER TABLE w REPLICA IDENTITY FULL;" + ROWS)
        self.target(TABLE.format(key=key) + target)
        self.cluster.run(f"ALTER DATABASE {self.copy} SET log_statement = 'mod'")
        self.earlier = self.copies()

    def copies(self):
        """Returns the number of COPY statements that the target has run in this test."""
        lines = (self.cluster.folder / "log").read_text().splitlines()
        return sum("execute" in line and "FROM STDIN" in line for line in lines) - self.earlier

    def has_the_source_rows(self):
        self.shows(CHECKSUM, self.source(CHECKSUM))

    def test_values_stay_the_same(self):
        self.prepare()
        self.replicate(SMALL_BATCHES)
        self.has_the_source_rows()
        self.assertGreater(self.copies(), 5)

    def test_a_table_without_a_key(self):
        self.prepare(key="")
        self.replicate(SMALL_BATCHES)
        self.has_the_source_rows()
        self.assertGreater(self.copies(), 5)

    def test_a_table_with_rows_is_merged(self):
        self.prepare(target="INSERT INTO w (id) OVERRIDING SYSTEM VALUE VALUES (400), (9000)")
        self.replicate(SMALL_BATCHES)
        self.has_the_source_rows()
        self.assertEqual(self.copies(), 0)

    def test_a_key_that_appears_meanwhile_is_merged(self):
        self.prepare()
        # A new slot would wait for the open transaction.
        self.capture()
        address = f"postgres://open@127.0.0.1:{self.cluster.port}/{self.copy}"
        with subprocess.Popen([f"{self.cluster.programs}/psql", "-Xq", address], stdin=subprocess.PIPE) as psql:
            psql.stdin.write(b"BEGIN; INSERT INTO w (id) OVERRIDING SYSTEM VALUE VALUES (400);\n")
            psql.stdin.flush()
            sessions = f"SELECT 1 FROM pg_stat_activity WHERE datname = '{self.copy}' AND "
            self.wait("the row is inserted", lambda: self.cluster.run(sessions + "backend_xid IS NOT NULL"))
            self.create(SMALL_BATCHES)
            is_blocked = "wait_event = 'transactionid' AND query LIKE 'COPY%'"
            self.wait("a COPY waits for the row", lambda: self.cluster.run(sessions + is_blocked))
            psql.stdin.write(b"COMMIT;\n")
        self.has_the_source_rows()
        self.assertEqual(self.task()["highwater"].get("restarts", 0), 0)

    def test_only_the_rejected_row_is_skipped(self):
        self.prepare(target="ALTER TABLE w ADD CHECK (id <> 400)")
        self.replicate(SMALL_BATCHES | {"errors.tolerance": "all"})
        self.shows("SELECT count(*), count(*) FILTER (WHERE id = 400) FROM w", "599|0")
        self.assertGreater(self.copies(), 0)

    def test_the_target_rejects_a_row_while_later_ones_are_being_sent(self):
        self.prepare(target="ALTER TABLE w ADD CHECK (id <> 210)")
        self.source("UPDATE w SET raw = convert_to(repeat('x', 1000), 'UTF8')")
        self.replicate({"batch.size": "200", "errors.tolerance": "all"})
        self.shows("SELECT count(*), count(*) FILTER (WHERE id = 210) FROM w", "599|0")
        self.assertGreater(self.copies(), 0)
        self.assertEqual(self.task()["highwater"].get("restarts", 0), 0)

    def test_a_value_that_would_be_rounded_ends_the_copy(self):
        self.prepare(target="ALTER TABLE w ALTER price TYPE numeric(12, 1)")
        self.source("UPDATE w SET price = CASE id WHEN 420 THEN 0.25 ELSE 1.5 END")
        self.source("DROP TABLE t")
        self.replicate(SMALL_BATCHES | {"errors.tolerance": "all", "schema.evolution": "none"})
        self.shows("SELECT count(*), sum(price) FROM w", "599|898.5")
        self.assertGreater(self.copies(), 5)

    def test_an_interval_is_read_alike_in_every_batch(self):
        self.source(
            "CREATE TABLE i AS SELECT generate_series(1, 200) id, '1:30' span; ALTER TABLE i ADD PRIMARY KEY (id)"
        )
        self.target("CREATE TABLE i (id int PRIMARY KEY, span interval minute to second)")
        self.replicate(SMALL_BATCHES)
        self.shows("SELECT span, count(*) FROM i GROUP BY span", "01:30:00|200")

    def test_a_missing_privilege_is_named(self):
        self.prepare(target="REVOKE INSERT ON w FROM sink")
        self.replicate(SMALL_BATCHES)
        self.fails("SQL_SINK_TABLE")
        self.assertIn("permission denied", self.seen[-1]["what"])

    def codecs(self, topic):
        """Returns the codec ids of the stored batches. A segment ends with allocated zeros."""
        found = set()
        for segment in self.folder.glob(f"highwater-data/**/{topic}-*/*.log"):
            data, at = segment.read_bytes(), 0
            while length := int.from_bytes(data[at + 8 : at + 12]):
                found.add(data[at + 22] & 7)
                at += 12 + length
        return found

    def test_every_codec_of_the_trail_is_read(self):
        self.prepare()
        self.replicate(source={CODEC: "gzip"})
        source = f"{self.name}-source"
        for codec in ("snappy", "lz4", "zstd", "unknown"):
            self.highwater("connector", "patch", source, f"{CODEC}={codec}", "--wait")
            self.source(ROWS)
            self.has_the_source_rows()
        self.assertEqual(self.codecs(self.topic), {0, 1, 2, 3, 4})
        self.assertEqual(self.codecs("highwater.offsets"), {0})
        records = self.shell(f"kcat -C -e -q -b {self.server.kafka} -t {self.topic}")
        self.assertGreaterEqual(records.count('"table":"w"'), 3000)

    def run_replicate(self, name, *flags, code=0):
        """Returns the command's errors and warnings."""
        address = f"postgres://open@127.0.0.1:{self.cluster.port}"
        urls = [f"{address}/{self.name}", f"{address}/{self.copy}"]
        done = self.server.run(["replicate", *urls, "--name", name, "--until-caught-up", *flags])
        self.assertEqual(done.returncode, code, done.stderr)
        return done.stderr

    def test_skipped_rows_are_not_caught_up(self):
        self.prepare(target="ALTER TABLE w ADD CONSTRAINT picky CHECK (id <> 400)")
        error = self.run_replicate("tolerant", "--sink-set", "errors.tolerance=all", code=1)
        self.assertRegex(error, r"(?s)SNAPSHOT_INCOMPLETE.*highwater snapshot tolerant public\.w")

        def skipped():
            return int(self.server.rest("GET", "/highwater/v1/connectors/tolerant-sink/overview")["skipped"])

        count = skipped()
        self.assertGreater(count, 0)
        self.serve()
        wait_until("the count is read back", lambda: skipped() == count)
        self.target("ALTER TABLE w DROP CONSTRAINT picky")
        self.assertIn(f"has skipped since it was created: {count};", self.run_replicate("tolerant"))
        self.assertEqual(self.target("SELECT count(*) FROM w"), "600")

    def test_replicate_continues_after_the_source_failed_in_its_snapshot(self):
        self.prepare()
        self.source("UPDATE w SET raw = convert_to(repeat('x', 20000), 'UTF8') WHERE id = 400")
        limit = "producer.override.max.request.size"
        self.assertIn("RECORD_TOO_LARGE", self.run_replicate("failing", "--set", f"{limit}=10000", code=1))
        self.highwater("topic", "set", "failing", "max.message.bytes=100000")
        self.run_replicate("failing", "--set", f"{limit}=100000")
        self.assertEqual(self.target(CHECKSUM), self.source(CHECKSUM))

    def test_replicate_compresses_a_new_trail(self):
        self.prepare()
        self.assertNotIn("skipped", self.run_replicate("packed"))
        self.assertEqual(self.target(CHECKSUM), self.source(CHECKSUM))
        self.assertIn(4, self.codecs("packed"))
