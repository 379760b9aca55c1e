"""What a simulated Oracle has committed, from its own books, and whether a record says the same.

The books give every value as the text that SQL*Plus would show, the stream as JSON of the column's type: numbers
are compared as numbers, bytes as bytes, and times by their digits; how each type is written is the business of the
unit tests.
"""

import base64
import json
import re
import subprocess
from collections import Counter
from dataclasses import dataclass, field
from decimal import Decimal, InvalidOperation

OPERATIONS = {"insert": "INSERT", "update": "UPDATE", "delete": "DELETE", "truncate": "TRUNCATE", "ddl": "DDL"}
# LogMiner gives no statements of this table: its rows are dead letters.
UNSUPPORTED = ".EXOTIC"


@dataclass
class Transaction:
    """A committed transaction: the names that its commit may have in records, and its changes."""

    thread: int
    scn: int
    names: tuple
    changes: list = field(default_factory=list)


def read_history(record):
    """What each redo thread committed, DDL among it, in the order in which that stands in the redo."""
    history = read_lines(record, "history")
    for told in history:
        told["changes"] = [change for change in told["changes"] if not change["table"].endswith(UNSUPPORTED)]
    history += [told | {"changes": changes_of(told)} for told in read_lines(record, "definitions")]
    transactions = [Transaction(told["thread"], told["scn"], tuple(names(told)), told["changes"]) for told in history]
    threads = {}
    for transaction in sorted(transactions, key=lambda transaction: transaction.names):
        if transaction.changes:
            threads.setdefault(transaction.thread, []).append(transaction)
    return threads


def changes_of(definition):
    """A DDL is a transaction of one change, unless it leaves rows and columns as they are."""
    word = definition["text"].split()[0]
    verb = "truncate" if word == "TRUNCATE" else "ddl"
    return [] if word == "GRANT" else [definition | {"verb": verb, "before": None, "after": None}]


def read_unsupported(record):
    """How many rows that LogMiner gives no statements of each committed transaction changed, by its id."""
    history = read_lines(record, "history")
    return Counter(
        told["xid"] for told in history for change in told["changes"] if change["table"].endswith(UNSUPPORTED)
    )


def read_tables(record, which):
    """The "first" or the "last" rows of each table."""
    tables = {}
    for told in read_lines(record, which):
        if not told["table"].endswith(UNSUPPORTED):
            tables.setdefault(told["table"], []).append(told["row"])
    return tables


def write_books(tool, database, record):
    """Has the simulation write what the database in a folder did."""
    reports = {"history": ["history"], "definitions": ["definitions"], "last": ["tables"]}
    for name, (report, *options) in (reports | {"first": ["tables", "--actions", "0"]}).items():
        with open(f"{record}/{name}.jsonl", "wb") as file:
            subprocess.run([tool, report, "--folder", database, *options], check=True, stdout=file)


def read_lines(record, name):
    """A file of JSON lines, with numbers that keep all their digits."""
    with open(f"{record}/{name}.jsonl", encoding="utf-8") as file:
        return [json.loads(line, parse_float=Decimal) for line in file]


def names(told):
    """A commit by its redo byte address, and by its SCN, for rows that came without an address."""
    thread = told["thread"]
    sequence, block, byte = (int(part, 16) for part in told["rs_id"].split("."))
    yield f"{thread}/{sequence:08x}.{block:08x}.{byte:04x}.{told['ssn']:08x}"
    yield f"{thread}/scn.{told['scn']:016x}.{told.get('xid')}"


def is_right(record, change):
    """Whether a record says what the books say of a change."""
    if record["op_type"] != OPERATIONS[change["verb"]] or table_of(record) != change["table"]:
        return False
    if change["verb"] == "ddl":
        return record["ddl"] == change["text"]
    return all(same_image(record.get(image), change[image]) for image in ("before", "after"))


def says_nothing(record):
    """Whether it is the update that stays of calls of DBMS_LOB which were taken back: it sets no value."""
    return record["op_type"] == "UPDATE" and "unavailable" in record and record["after"] == record["before"]


def table_of(record):
    """The table of a record, as the books name it."""
    return record["qual_table"]


def same_image(image, told):
    """Whether an image holds the columns that the books tell of, with their values, and no others."""
    if told is None:
        return not image
    return image is not None and image.keys() == told.keys() and all(same(image[name], told[name]) for name in told)


def same(value, text):
    """Whether a value is what the books show as this text."""
    if value is None or text is None:
        return value is text
    shown = str(value)
    return shown == text or same_number(shown, text) or same_time(shown, text) or same_bytes(shown, text)


def same_number(value, text):
    """Whether both are the same number."""
    try:
        return Decimal(value) == Decimal(text)
    except InvalidOperation:
        return False


def same_time(value, text):
    """Whether both are the same moment or interval."""
    return bool(re.fullmatch(r"[\d .:+-]+", text)) and time_parts(value) == time_parts(text)


def time_parts(text):
    """Its numbers, each with the minus sign before it, without the zone of UTC."""
    return [Decimal(number) for number in re.findall(r"-?\d+(?:\.\d+)?", text.removesuffix("+00:00"))]


def same_bytes(value, text):
    """Whether the books show, as hexadecimal digits, the bytes that the stream gives in base 64."""
    try:
        return base64.b64decode(value, validate=True) == bytes.fromhex(text)
    except ValueError:
        return False
