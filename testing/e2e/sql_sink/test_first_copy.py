"""A snapshot of an empty PostgreSQL table is written with COPY, with the same result as the usual statements."""

# suite: part=sql-sink/first-copy

import subprocess

from testing.e2e.sql_sink.sink_test import SinkTest

TABLE = """CREATE TABLE w (id int GENERATED ALWAYS AS IDENTITY {key}, "a ""b" text, raw bytea, doc jsonb, tags text[],
    padded char(4), price numeric(8, 2), at timestamptz(3), bits bit(3));"""
ROWS = r"""INSERT INTO w ("a ""b", raw, doc, tags, padded, price, at, bits)
    SELECT text, convert_to(text, 'UTF8'), to_jsonb(text), ARRAY[text, NULL], left(text, 2), n / 7.0,
        timestamptz '2020-01-01 00:00+00' + n * interval '1.001 s', n::bit(3)
    FROM generate_series(1, 100) n, unnest(ARRAY[NULL, '', '\N', E'\\.\n\\.\n', E'a\tb\r\n', '"é\']) text;"""
CHECKSUM = "SET TimeZone = UTC; SELECT count(*), md5(string_agg(w::text, '' ORDER BY id)) FROM w"
SMALL_BATCHES = {"batch.size": "50"}


class FirstCopy(SinkTest):
    def prepare(self, key="PRIMARY KEY", target=""):
        self.source(TABLE.format(key=key) + "ALTER TABLE w REPLICA IDENTITY FULL;" + ROWS)
        self.target(TABLE.format(key=key) + target)
        self.cluster.run(f"ALTER DATABASE {self.copy} SET log_statement = 'mod'")
        self.earlier = 0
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
        address = f"postgres://open@127.0.0.1:{self.cluster.port}/{self.copy}"
        with subprocess.Popen([f"{self.cluster.programs}/psql", "-Xq", address], stdin=subprocess.PIPE) as psql:
            psql.stdin.write(b"BEGIN; INSERT INTO w (id) OVERRIDING SYSTEM VALUE VALUES (400);\n")
            psql.stdin.flush()
            sessions = f"SELECT 1 FROM pg_stat_activity WHERE datname = '{self.copy}' AND "
            self.wait("the row is inserted", lambda: self.cluster.run(sessions + "backend_xid IS NOT NULL"))
            self.replicate(SMALL_BATCHES)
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

    def test_a_missing_privilege_is_named(self):
        self.prepare(target="REVOKE INSERT ON w FROM sink")
        self.replicate(SMALL_BATCHES)
        self.fails("SQL_SINK_TABLE")
        self.assertIn("permission denied", self.seen[-1]["what"])

    def test_every_codec_of_the_trail_is_read(self):
        self.prepare()
        self.replicate(source={"producer.override.compression.type": "zstd"})
        self.has_the_source_rows()
        for codec in ("lz4", "gzip", "snappy", "unknown"):
            self.server.rest(
                "PATCH", f"/connectors/{self.name}-source/config", {"producer.override.compression.type": codec}
            )
            self.source(ROWS)
            self.has_the_source_rows()
        rows = self.shell(f"kcat -C -e -q -b {self.server.kafka} -t {self.topic}").count('"table":"w"')
        self.assertGreaterEqual(rows, 3000)
