"""Durable staging log: changes are stored with their position, and applied at the sink's own pace."""

import sqlite3
import time
from os import environ
from threading import Thread

import psycopg
from highwater_client import Change, Consumer, Options, SqliteStore

RESET = "DELETE FROM booked"
REPLACE = "DELETE FROM booked WHERE id = %s AND record_id <> %s"
BOOK = "INSERT INTO booked VALUES (%s, %s, %s) ON CONFLICT DO NOTHING"


def stage() -> None:
    store = SqliteStore("staging.db")
    for batch in Consumer(Options(environ["SERVER"], "shop", environ["CONSUMER"], begin="snapshot"), store):
        with store.transaction(batch.checkpoint) as transaction:
            # The JSON does not say whether the table has a key, so is_upsert is stored with it.
            payments = [(str(it), it.is_upsert) for it in batch.changes if it.table == "public.payments"]
            transaction.executemany("INSERT INTO staged (change, is_upsert) VALUES (?, ?)", payments)


sink = psycopg.connect(environ["SINK"], autocommit=True)
log = sqlite3.connect("staging.db", isolation_level=None, timeout=60)
log.execute("CREATE TABLE IF NOT EXISTS staged (n INTEGER PRIMARY KEY, change TEXT, is_upsert INTEGER)")
staging = Thread(target=stage, daemon=True)
staging.start()
# An entry is deleted only after it is applied. A crash can repeat it, so the sink needs the unique key.
while staging.is_alive():
    entries = log.execute("SELECT n, change, is_upsert FROM staged ORDER BY n LIMIT 500").fetchall()
    for _, text, is_upsert in entries:
        change = Change.parse(text)
        if change.resets_table:
            sink.execute(RESET)
        elif change.operation == "INSERT":
            if is_upsert:
                sink.execute(REPLACE, (change.after("id"), change.record_id))
            sink.execute(BOOK, (change.record_id, change.after("id"), change.after("amount")))
    if entries:
        log.execute("DELETE FROM staged WHERE n <= ?", [entries[-1][0]])
    else:
        time.sleep(0.1)
raise SystemExit("staging failed")
