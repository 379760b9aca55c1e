"""Checks that a direct copy which a release began is completed, without a second read of its finished table.

The fixture is the data folder of a killed server, and a dump of the target. The table finished was copied, the table
interrupted has its rows but not yet its primary key, and the table waiting was not begun.
"""

# suite: part=released/data/direct full

import json
from collections.abc import Iterator
from pathlib import Path

from testing.released.harness import Highwater, main
from testing.released.pipelines.site import (
    SINK,
    SiteWith,
    compare,
    keep_records,
    offline_copy,
    rows_read,
    temporary_site,
)
from testing.released.resume import offset_record, read_topic
from testing.released.sinks import TRAIL, facts
from testing.released.sql_sources import MySqlSource, PostgresSource
from testing.support.waiting import wait_until

FIXTURE = "direct.tar.gz"
NAMES = ["finished", "interrupted", "waiting"]
ROWS = 50
# Only a table of 256 KiB is copied directly. Here each row takes a page.
TABLES = [
    f"""CREATE TABLE {name} (id int PRIMARY KEY, note text) WITH (fillfactor = 10);
    INSERT INTO {name} SELECT generate_series(1, {ROWS}), repeat('x', 500)"""
    for name in NAMES
]
HALT_BEFORE_KEY = """
    CREATE FUNCTION halt() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
        IF current_query() LIKE 'ALTER TABLE %interrupted% ADD CONSTRAINT % PRIMARY KEY%'
            AND EXISTS (SELECT FROM pg_class WHERE relname = 'interrupted' AND pg_relation_size(oid) > 0
                AND current_query() LIKE '%' || relnamespace::regnamespace || '%')
        THEN PERFORM pg_sleep(3600); END IF;
    END $$;
    CREATE EVENT TRIGGER halt ON ddl_command_start EXECUTE FUNCTION halt()"""
HALTED = "pg_stat_activity WHERE wait_event = 'PgSleep'"
CHANGES = "DELETE FROM {0} WHERE id = 1; UPDATE {0} SET note = 'new' WHERE id = 2; INSERT INTO {0} VALUES (0, 'new')"


def has_key[Origin: PostgresSource | MySqlSource](site: SiteWith[Origin], table: str) -> bool:
    """Returns whether a copy has a primary key."""
    return bool(site.target.rows("conname", f"pg_constraint WHERE conrelid = '{table}'::regclass AND contype = 'p'"))


def check_new_reader(server: Highwater) -> Iterator[str]:
    """Requires that a new reader gets the rows which bypassed the trail."""
    server.create_stream(TRAIL, {"source": {"trail": TRAIL}})
    records = server.read_stream(TRAIL, "snapshot")
    keys = {each["after"]["id"] for each in records if each.get("after") and each["qual_table"].endswith("finished")}
    yield from compare("keys of a new reader", [0, *range(2, ROWS + 1)], sorted(keys))


def check(release: Path) -> Iterator[str]:
    """Changes each table during the upgrade, and lets the copy finish."""
    with temporary_site(TABLES) as site:
        server = site.server
        with site.restoring(release / FIXTURE, TRAIL):
            trail_end = server.end_offset(TRAIL)
            site.source.sql(";".join(map(CHANGES.format, NAMES)))
            # A second copy by either path would remove this row.
            site.target.run("INSERT INTO finished VALUES (-1, 'only in the target')")

        site.catch_up(TRAIL)
        yield from compare("the target's row", "-1", site.target.run("DELETE FROM finished WHERE id < 0 RETURNING id"))
        read = set(rows_read(server, TRAIL, trail_end))
        yield from compare("tables that took the trail", set(), read & {"finished", "waiting"})

        for table in NAMES:
            query = f"SELECT id, md5(note) FROM {table} ORDER BY id"
            yield from compare(f"rows of {table}", site.source.sql(query), site.target.run(query))
            yield from compare(f"{table} has its key", True, has_key(site, table))

        yield from compare("warnings", "", facts(server, SINK).get("warnings", ""))
        yield from check_new_reader(server)
        server.stop()


def require_state(server: Highwater) -> None:
    """Fails unless the source has stopped in its first snapshot, after two offers and one finished table."""
    offers = [each for each in read_topic(server, TRAIL) if "hw.direct" in each.headers]
    assert [json.loads(each.value or "")["source"]["table"] for each in offers] == NAMES[:2], offers
    assert not set(rows_read(server, TRAIL, 0)) & set(NAMES)

    offset = json.loads(offset_record(server, TRAIL).value or "")
    assert offset["state"] == "snapshot", offset

    sequence = int(offset["tables"].split(":")[1])
    state = [each for each in read_topic(server, f"{TRAIL}.state") if json.loads(each.key)["sequence"] <= sequence]
    entries = [json.loads(each.value)["entry"] for each in state if each.value]
    snapshots = dict(entry["snapshots"] for entry in entries if "snapshots" in entry)
    assert [name for name, table in snapshots.items() if table["first"]["ranges"]] == ["public.finished"], snapshots
    assert any(entry.get("header", {}).get("is_direct") for entry in entries)


def record(release: Path) -> None:
    """Kills the server while the target builds the second table's key."""
    with temporary_site(TABLES) as site:
        site.target.run(HALT_BEFORE_KEY)
        site.start()
        site.replicate("--detach", "--sink-set=audit.enabled=false")
        wait_until("the target halts", lambda: site.target.rows("pid", HALTED))
        keep_records(site.server)

        site.server.kill()
        site.target.run(f"SELECT pg_terminate_backend(pid) FROM {HALTED}; DROP FUNCTION halt CASCADE")
        assert has_key(site, "finished") and not has_key(site, "interrupted")
        assert site.target.rows("count(*)", "finished JOIN interrupted USING (id)") == [str(ROWS)]
        site.save(release / FIXTURE)

    with offline_copy(release / FIXTURE) as server:
        require_state(server)


if __name__ == "__main__":
    main(FIXTURE, check, record)
