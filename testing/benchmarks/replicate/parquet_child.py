"""Runs in PyArrow's virtual environment. `write FILE` stores CSV from standard input as Parquet.

`checksum PATH` prints the checksum of such a file, or of an Iceberg table's folder, as `crossing.py` defines it.
"""

import hashlib
import sys
from typing import Any

import pyarrow
from pyarrow import csv, parquet


def write(path: str) -> None:
    reader = csv.open_csv(sys.stdin.buffer)
    with parquet.ParquetWriter(path, reader.schema, compression="zstd") as writer:
        for batch in reader:
            writer.write_batch(batch)


def batches(path: str) -> Any:
    if path.endswith(".parquet"):
        return parquet.ParquetFile(path).iter_batches()

    # Imported here, so that it adds nothing to the writer's time.
    from pyiceberg.table import StaticTable

    return StaticTable.from_metadata(path).scan().to_arrow_batch_reader()


def checksum(path: str) -> None:
    from pyarrow import compute

    types = {
        "id": pyarrow.int64(),
        "number": pyarrow.int64(),
        "body": pyarrow.string(),
        "at": pyarrow.timestamp("us"),
        "amount": pyarrow.decimal128(12, 2),
    }
    count = 0
    total = 0
    for batch in batches(path):
        texts = [batch[name].cast(kind).cast(pyarrow.string()) for name, kind in types.items()]
        lines = compute.binary_join_element_wise(*texts, "|").cast(pyarrow.binary()).to_pylist()
        count += len(lines)
        total += sum(int.from_bytes(hashlib.md5(line).digest()[:4]) for line in lines)
    print(f"{count}|{total}")


if __name__ == "__main__":
    {"write": write, "checksum": checksum}[sys.argv[1]](sys.argv[2])
