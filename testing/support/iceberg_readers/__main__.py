"""Serves Rust tests: reads one JSON request on each line, and prints the rows as one line of JSON.

A request has the arguments of `rows`, as in `{"table": "/lake/public/orders", "where": "id = 1"}`. Bytes are printed in
hexadecimal, and other values that JSON lacks as Python prints them.
"""

import json
import math
import sys
from typing import Any

from testing.support.iceberg_readers import rows


def plain(value: Any) -> Any:
    if value is None or isinstance(value, int) or (isinstance(value, float) and math.isfinite(value)):
        return value
    return value.hex() if isinstance(value, bytes) else str(value)


for line in sys.stdin:
    found = [{column: plain(value) for column, value in row.items()} for row in rows(**json.loads(line))]
    print(json.dumps(found), flush=True)
