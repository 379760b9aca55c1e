"""The child process of a reader. It answers pickled requests, and imports only the reader that they name."""

import os
import pickle
import sys
import time
import traceback
from typing import Any


def load(table: str, properties: dict[str, str]) -> Any:
    """Opens a folder or a metadata file. With the property `uri`, opens `NAMESPACE.TABLE` of that REST catalog."""
    from pyiceberg.catalog.rest import RestCatalog
    from pyiceberg.table import StaticTable

    if "uri" in properties:
        return RestCatalog("test", **properties).load_table(table)
    return StaticTable.from_metadata(table, properties)


def pyiceberg(table: str, where: str, properties: dict[str, str], snapshot: int | None = None) -> Any:
    return load(table, properties).scan(row_filter=where or "true", snapshot_id=snapshot).to_arrow().to_pylist()


def polars(table: str, where: str, properties: dict[str, str]) -> Any:
    import polars

    frame = polars.scan_iceberg(load(table, properties) if properties else table)
    return (frame.filter(polars.sql_expr(where)) if where else frame).collect().to_dicts()


def clickhouse(table: str, where: str, properties: dict[str, str]) -> Any:
    """Returns text as bytes, because ClickHouse has one type for both."""
    import chdb

    assert not properties, "ClickHouse reads only folders here"
    # ClickHouse opens only files below its working folder.
    os.chdir(os.path.dirname(table))
    source = f"FROM icebergLocal('{table}') WHERE {where}" if where else f"FROM icebergLocal('{table}')"
    found = chdb.query(f"SELECT * {source} SETTINGS output_format_arrow_string_as_string = 0", "ArrowTable").to_pylist()
    # ClickHouse answers a count from the snapshot's summary.
    count = int(str(chdb.query(f"SELECT count(*) {source}", "CSV")))
    assert count == len(found), f"count(*) is {count}, but a scan has {len(found)} rows"
    return found


def describe(table: str, properties: dict[str, str]) -> dict[str, Any]:
    loaded = load(table, properties)
    snapshot = loaded.current_snapshot()
    manifests = snapshot.manifests(loaded.io) if snapshot else []
    files = [entry.data_file for manifest in manifests for entry in manifest.fetch_manifest_entry(loaded.io)]
    return {
        "columns": {field.name: str(field.field_type) for field in loaded.schema().fields},
        "required": {field.name for field in loaded.schema().fields if field.required},
        "key": sorted(loaded.schema().identifier_field_names()),
        "properties": dict(loaded.properties),
        "snapshots": [each.snapshot_id for each in sorted(loaded.snapshots(), key=lambda each: each.sequence_number)],
        "files": [
            {
                "path": file.file_path,
                "is_delete": int(file.content) != 0,
                "rows": file.record_count,
                "bytes": file.file_size_in_bytes,
            }
            for file in files
        ],
    }


def versions(table: str) -> list[dict[str, Any]]:
    loaded = load(table, {})
    found = []
    for entry in loaded.history():
        scan = loaded.scan(snapshot_id=entry.snapshot_id)
        columns = {field.name: str(field.field_type) for field in scan.projection().fields}
        is_complete = scan.snapshot().summary["highwater.complete"] != "false"
        found.append({"columns": columns, "is_complete": is_complete, "rows": scan.to_arrow().to_pylist()})
    return found


def planned_files(table: str, where: str) -> int:
    return len(list(load(table, {}).scan(row_filter=where).plan_files()))


def timed_scan(table: str, summed: str) -> dict[str, float]:
    """Reads every column with PyIceberg. Returns the number of rows, the sum of one column, and the time."""
    began, count, total = time.monotonic(), 0, 0
    for batch in load(table, {}).scan().to_arrow_batch_reader():
        count, total = count + batch.num_rows, total + (batch[summed].sum().as_py() or 0)
    return {"rows": count, "sum": total, "seconds": time.monotonic() - began}


def main() -> None:
    # A reader's own output must not mix with the answers.
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    while True:
        try:
            function, arguments = pickle.load(sys.stdin.buffer)
        except EOFError:
            return
        try:
            answers.write(pickle.dumps((None, globals()[function](**arguments))))
        except Exception:
            answers.write(pickle.dumps((traceback.format_exc(), None)))
        answers.flush()


if __name__ == "__main__":
    main()
