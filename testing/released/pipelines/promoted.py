"""Checks that nothing writes to a copy that was promoted under a release, and that the rest of its pipeline continues.

The fixture is a data folder, and a dump of the promoted database, in which an application has changed the rows.
"""

# suite: part=released/data/promoted full

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

from testing.released.harness import Json, main
from testing.released.pipelines.moves import received_orders, site_and_receiver, webhook
from testing.released.pipelines.records import PIPELINES, apply, file_request
from testing.released.pipelines.site import (
    SINK,
    Site,
    all_tables_file,
    compare,
    keep_records,
    require_text,
    rows_read,
    sink_of,
    socket_url,
    start_server,
    stored_pipeline,
)
from testing.released.sinks import TRAIL

FIXTURE = "promoted.tar.gz"
STAGING = {"url": socket_url("target"), "audit": False, "schema": "full", "mask": {"orders.note": "hidden"}}
FILE = all_tables_file({"sink": STAGING, "hook": webhook("hook")})
APPLICATION = "DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (3, 'own')"
AFTER = "INSERT INTO orders VALUES (3, 'after'), (4, 'after')"


def plan(site: Site, file: Json) -> str:
    """Returns the plan of a file, or the reason why it is refused."""
    return site.server.request("POST", f"{PIPELINES}/plan", file_request(file))[1]


def check(release: Path) -> Iterator[str]:
    """Applies the file that still lists the copy, and plans other copies into its database."""
    with site_and_receiver([]) as (site, receiver):
        server = site.server
        with site.restoring(release / FIXTURE, TRAIL):
            trail_end = server.end_offset(TRAIL)
            site.source.sql(AFTER)

        apply(server, FILE, yes=True)
        site.deliver(["hook"])
        yield from compare("connectors", [TRAIL, sink_of("hook")], sorted(server.rest("GET", "/connectors")))
        yield from compare("hook: orders", ["c 3", "c 4"], sorted(received_orders(receiver, "hook")))
        yield from compare("rows read again", [], rows_read(server, TRAIL, trail_end))

        again = all_tables_file({"again": STAGING | {"overwrite": True}, "hook": webhook("hook")})
        yield from require_text("another destination", "allow-overwrite", plan(site, again))

        # A server without the data folder has only the marker in the database.
        server.stop()
        shutil.rmtree(server.data)
        start_server(server, site.settings)
        yield from require_text("another pipeline", "allow-overwrite", plan(site, again | {"name": "other"}))
        yield from compare("promoted rows", ["2 hidden", "3 own"], site.target.rows("id, note", "orders ORDER BY id"))
        server.stop()


def record(release: Path) -> None:
    """Records the data folder and the dump."""
    with site_and_receiver([]) as (site, _):
        server = site.server
        site.start()
        apply(server, FILE, yes=True)
        site.deliver(FILE["destinations"])
        server.cli("pipeline", "promote", TRAIL, "--destination", "sink", "--yes")
        site.target.run(APPLICATION)

        (promotion,) = stored_pipeline(server, TRAIL)["promotions"]
        assert promotion["sink"] == SINK and promotion["is_complete"], promotion
        (marker,) = site.target.rows("source_name", "highwater_tables WHERE target_table = '=cutover'")
        assert json.loads(marker)["is_promotion"], marker

        keep_records(server)
        server.stop()
        site.save(release / FIXTURE)


if __name__ == "__main__":
    main(FIXTURE, check, record)
