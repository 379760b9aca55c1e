"""Checks that the destinations which moved at a release's cut-overs keep following the new database.

The fixture is a data folder, a lake, a dump of a copy, and a stream's position in the first database. The source has
moved from the database first to middle, and on to the site's source. The webhook hook was stopped before both moves.
"""

# suite: part=released/data/moved full

import json
from collections.abc import Iterator
from pathlib import Path

from testing.released.harness import Highwater, main
from testing.released.pipelines.moves import (
    OLD_TABLES,
    PAYROLL,
    WITHOUT_CARD,
    cutover_command,
    login,
    new_database,
    pipeline_file,
    received_orders,
    site_and_receiver,
    state_of,
    webhook,
)
from testing.released.pipelines.records import PIPELINES, apply, config, file_request, status
from testing.released.pipelines.site import (
    LAKE,
    LAKE_DESTINATION,
    SINK,
    Site,
    compare,
    keep_records,
    lake_rows,
    require_text,
    rows_read,
    stored_pipeline,
)
from testing.released.resume import read_topic
from testing.released.sinks import TRAIL, facts
from testing.support.http_sink import Receiver

FIXTURE = "moved.tar.gz"
POSITION = "position.txt"
HOOK = f"{TRAIL}-hook"
STREAM = f"{TRAIL}-app"
LAKE_SINK = f"{TRAIL}-{LAKE}"
ORDERS_TABLE = "CREATE TABLE orders (id int PRIMARY KEY, note text)"
FIRST_DATABASE = f"{ORDERS_TABLE}; INSERT INTO orders VALUES (1, 'snapshot'), (2, 'snapshot'); {OLD_TABLES}"
PUBLICATION = f"CREATE PUBLICATION {TRAIL} FOR ALL TABLES WITH (publish_via_partition_root = true)"
# The column `name` has the number that the hidden card had in the first database.
TABLES = ["CREATE TABLE customers (id int PRIMARY KEY, gap int, name text, card text); ALTER TABLE customers DROP gap"]
RECORDED_ROWS = """INSERT INTO customers VALUES (1, 'Ada', 'CARD-1');
    INSERT INTO orders VALUES (3, 'first'), (4, 'middle'), (5, 'before')"""
AFTER = "DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (6, 'after')"
MIGRATION = """ALTER TABLE customers RENAME card TO pan; ALTER TABLE customers RENAME name TO title;
    INSERT INTO customers VALUES (2, 'Bob', 'CARD-2')"""
ORDERS = ["2 snapshot", "3 first", "4 middle", "5 before", "6 after"]
FIRST_FILE = pipeline_file(
    "first",
    {
        "middle": new_database("middle"),
        "last": new_database("source"),
        LAKE: LAKE_DESTINATION | WITHOUT_CARD,
        "hook": webhook("hook") | WITHOUT_CARD,
        "app": {"stream": {}} | WITHOUT_CARD,
    },
)


def catch_up(site: Site) -> None:
    """Waits until the copy and the lake have all changes."""
    site.catch_up(TRAIL)
    site.server.wait_for_sink(LAKE_SINK, TRAIL)


def check_first_file(server: Highwater) -> Iterator[str]:
    """Applies the file from before both moves. It must neither move the source back nor revive a destination."""
    connectors = server.rest("GET", "/connectors")
    host = config(server, TRAIL)["database.hostname"]
    apply(server, FIRST_FILE)

    yield from compare("connectors after the first file", connectors, server.rest("GET", "/connectors"))
    yield from compare("source after the first file", host, config(server, TRAIL)["database.hostname"])
    yield from compare("the webhook that stayed", "STOPPED", state_of(server, PAYROLL))
    yield from require_text("status", f"{PAYROLL} stays with the old database", status(server, TRAIL)["concerns"])


def check_protection(site: Site) -> Iterator[str]:
    """Plans a copy into the live database. The check has not restored its markers, so only the server knows."""
    site.add_database("other").run(ORDERS_TABLE)
    file = {
        "name": "other",
        "source": login("other"),
        "destinations": {"copy": login("source") | {"overwrite": True}},
    }
    answer = site.server.request("POST", f"{PIPELINES}/plan", file_request(file))[1]
    yield from require_text("a copy into the live database", "allow-overwrite", answer)


def check_copies(site: Site) -> Iterator[str]:
    """Compares the copy and the lake with the source's rows."""
    copied = site.target.rows("id, note", "orders ORDER BY id")
    yield from compare("orders of the copy", ORDERS, copied)
    customers = [{"id": 1, "title": "Ada"}, {"id": 2, "title": "Bob"}]
    copied = site.target.rows("to_jsonb(customers)", "customers ORDER BY id")
    yield from compare("customers of the copy", customers, list(map(json.loads, copied)))

    lake_orders, lake_customers = lake_rows(site.server, "public/orders", "public/customers")
    yield from compare("orders of the lake", ORDERS, [f"{row['id']} {row['note']}" for row in lake_orders])
    yield from compare("customers of the lake", customers, lake_customers)


def check_events(server: Highwater, receiver: Receiver) -> Iterator[str]:
    """Resumes the webhook and the stream in the first database. Each must get every later change once."""
    server.resume_connector(HOOK)
    server.wait_for_sink(HOOK, TRAIL)
    expected = ["c 4", "c 5", "c 6", "d 1"]
    yield from compare("orders of the webhook", expected, sorted(received_orders(receiver, "hook")))
    yield from compare("the webhook reports missed changes", None, facts(server, HOOK).get("missed_changes"))

    streamed = server.read_stream(STREAM, (server.folder / POSITION).read_text())
    rows = [each.get("after") or each.get("before") or each for each in streamed if each["op_type"] != "DDL"]
    yield from compare("keys of the stream", [4, 5, 1, 6, 2], [row.get("id", row) for row in rows])
    yield from compare("a hidden value is sent", False, "CARD" in str([streamed, receiver.accepted()]))


def check(release: Path) -> Iterator[str]:
    """Changes the new database during the upgrade, and then renames a hidden and a delivered column."""
    with site_and_receiver([*TABLES, RECORDED_ROWS]) as (site, receiver):
        server = site.server
        with site.restoring(release / FIXTURE, TRAIL):
            trail_end = server.end_offset(TRAIL)
            site.source.sql(AFTER)

        catch_up(site)
        yield from check_first_file(server)
        yield from check_protection(site)
        for sink in (SINK, LAKE_SINK):
            yield from compare(f"warnings of {sink}", "", facts(server, sink).get("warnings", ""))

        site.source.sql(MIGRATION)
        catch_up(site)

        yield from compare("rows read again", [], rows_read(server, TRAIL, trail_end))
        yield from check_copies(site)
        yield from check_events(server, receiver)
        server.stop()


def require_state(server: Highwater) -> None:
    """Fails unless both moves are complete, and each description has the ids of the second."""
    stored = stored_pipeline(server, TRAIL)
    moves = [*stored["earlier_moves"], stored["cutover"]]
    assert [move["destination"] for move in moves] == ["middle", "last"], stored
    for move in moves:
        assert move["stage"] == "complete" and move["moves_source"] and move["ended_generations"], move
    assert [each["name"] for each in moves[0]["staying"]] == [PAYROLL], moves

    descriptions = [json.loads(each.value or "") for each in read_topic(server, f"{TRAIL}.schema")]
    newest = {each["table"]: each for each in descriptions}
    for table in ("public.orders", "public.customers"):
        note = newest[table]["notes"]["handover"]
        assert note["era"] == 2 and note["ids"], note
    assert len(server.rest("GET", f"{PIPELINES}/cutovers")["cutovers"]) == 2


def record(release: Path) -> None:
    """Cuts over twice, with one order in each database."""
    with site_and_receiver(TABLES) as (site, receiver):
        server = site.server
        first = site.add_database("first")
        middle = site.add_database("middle")
        first.run(f"{FIRST_DATABASE}; {PUBLICATION}")
        middle.run(PUBLICATION)
        site.source.sql("DELETE FROM orders")
        site.start()
        apply(server, FIRST_FILE)
        catch_up(site)

        first.run("INSERT INTO orders VALUES (3, 'first')")
        catch_up(site)
        server.wait_for_sink(HOOK, TRAIL)
        server.stop_connector(HOOK)
        assert received_orders(receiver, "hook") == ["c 3"]
        (server.folder / POSITION).write_text(server.read_stream(STREAM)[-1]["pos"])

        server.cli(*cutover_command("middle"))
        middle.run("INSERT INTO orders VALUES (4, 'middle')")
        server.cli(*cutover_command("last"))
        site.source.sql("INSERT INTO orders VALUES (5, 'before')")
        catch_up(site)

        require_state(server)
        keep_records(server)
        server.stop()
        site.save(release / FIXTURE, LAKE, POSITION)


if __name__ == "__main__":
    main(FIXTURE, check, record)
