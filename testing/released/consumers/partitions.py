"""Checks that the Iceberg sink continues a partitioned table of a release.

The fixture is a data folder with a trail and a stopped sink, its warehouse, and the source's final answers to some
queries. The rest of the trail deletes rows of the release's files, and moves others between partitions.
"""

# suite: part=released/data/partitions full

import json
from collections.abc import Iterator
from contextlib import ExitStack, chdir
from pathlib import Path

from testing.released.consumers.iceberg import LAKE, SINK, SINK_CONFIG, run_sink, start
from testing.released.harness import HOME, Highwater, main, pack, read_json, temporary_server, unpack, write_json
from testing.released.resume import ADMIN
from testing.released.sinks import TRAIL, facts
from testing.released.sql_sources import PostgresSource
from testing.support.iceberg_readers import Reader

FIXTURE = "partitions.tar.gz"
ANSWERS = "answers.json"
SALES = f"{HOME}/{LAKE}/public/sales"
TABLE = f"""CREATE TABLE sales (id int PRIMARY KEY, at timestamp, day date, region text, amount int);
    INSERT INTO sales SELECT n, '1969-12-31 12:00'::timestamp + n % 3 * interval '1 day',
        '2024-01-31'::date + n % 3, (ARRAY['eu', 'ü/s'])[n % 3], n FROM generate_series(1, 30) n;
    ALTER PUBLICATION {TRAIL} SET TABLE sales"""
DESIGN = {
    "iceberg.table.public.sales.partition.by": "day(at), month(day), region, bucket(2, id)",
    "iceberg.table.public.sales.sort.by": "amount desc",
}
BEFORE = "UPDATE sales SET region = 'eu' WHERE id IN (2, 3); DELETE FROM sales WHERE id = 4"
AFTER = """UPDATE sales SET region = NULL, at = at + interval '2 days' WHERE id IN (1, 2, 6);
    UPDATE sales SET id = 500, day = NULL WHERE id = 9; UPDATE sales SET amount = 0 WHERE id IN (10, 11, 12);
    DELETE FROM sales WHERE id IN (20, 21); INSERT INTO sales VALUES (4, '1969-12-31', '2024-02-01', 'ü/s', 44)"""
# A reader skips files by their partition values, so a filter misses a row that is in the wrong partition.
FILTERS = ["true", "region = 'ü/s'", "region IS NULL", "day >= '2024-02-01'", "at < '1970-01-01T00:00:00'", "id = 500"]


def open_reader(server: Highwater) -> Reader:
    """Starts PyIceberg in the server's folder, because the paths in the table begin with HOME."""
    with chdir(server.folder):
        return Reader("pyiceberg")


def transforms(server: Highwater) -> list[str]:
    """Returns the transforms of the table's current partition spec."""
    files = (server.folder / LAKE / "public/sales").rglob("v*.metadata.json")
    metadata = read_json(max(files, key=lambda file: int(file.name[1:].partition(".")[0])))
    (spec,) = (each for each in metadata["partition-specs"] if each["spec-id"] == metadata["default-spec-id"])
    return [field["transform"] for field in spec["fields"]]


def check(release: Path) -> Iterator[str]:
    """Lets the sink apply the rest of the trail, and queries the table with PyIceberg."""
    with temporary_server(ADMIN) as server:
        unpack(release / FIXTURE, server.folder)
        recorded = transforms(server)

        start(server)
        server.resume_connector(SINK)
        server.wait_for_sink(SINK, TRAIL)
        if warning := facts(server, SINK).get("warnings"):
            yield f"{SINK}: {warning}"
        server.stop()

        if transforms(server) != recorded:
            yield f"expected the partitions {recorded}, found {transforms(server)}"

        reader = open_reader(server)
        for where, expected in read_json(server.folder / ANSWERS).items():
            rows = sorted(reader.call("pyiceberg", table=SALES, where=where, properties={}), key=lambda row: row["id"])
            actual = json.loads(json.dumps(rows, default=lambda time: time.isoformat()))
            if actual != expected:
                wrong = [row for row in actual + expected if actual.count(row) != expected.count(row)]
                yield f"where {where}: these rows differ: {wrong[:5]}"


def record(release: Path) -> None:
    """Records the data folder, the warehouse and the answers."""
    with temporary_server(ADMIN) as server, ExitStack() as cleanup:
        (server.folder / LAKE).mkdir()
        start(server)
        source = PostgresSource(TRAIL, server.folder, cleanup)
        source.commit(TABLE)
        server.create_connector(TRAIL, source.config())
        server.barrier(TRAIL)

        server.create_connector(SINK, SINK_CONFIG | DESIGN)
        for changes in (BEFORE, AFTER):
            run_sink(server)
            source.commit(changes)
            server.barrier(TRAIL)

        server.stop_connector(TRAIL)
        server.stop()

        files = open_reader(server).call("describe", table=SALES, properties={})["files"]
        assert transforms(server) == ["day", "month", "identity", "bucket[2]"]
        assert any(file["is_delete"] for file in files), "the table has no delete file"

        query = "SELECT json_agg(sales ORDER BY id) FROM sales WHERE {}"
        write_json(server.folder / ANSWERS, {where: json.loads(source.sql(query.format(where))) for where in FILTERS})
        pack(release / FIXTURE, server.folder, server.data.name, LAKE, ANSWERS)


if __name__ == "__main__":
    main(FIXTURE, check, record)
