"""Idempotency key: `record_id` is unique in the sink, so a repeated change has no effect."""

from os import environ

import psycopg
from highwater_client import Consumer, FileStore, Options

RESET = "DELETE FROM booked"
REPLACE = "DELETE FROM booked WHERE id = %s AND record_id <> %s"
BOOK = "INSERT INTO booked VALUES (%s, %s, %s) ON CONFLICT DO NOTHING"

sink = psycopg.connect(environ["SINK"], autocommit=True)
options = Options(environ["SERVER"], "shop", environ["CONSUMER"], begin="snapshot")
consumer = Consumer(options, FileStore("checkpoints"))
for batch in consumer:
    for change in batch.changes:
        if change.table != "public.payments":
            continue
        if change.resets_table:
            sink.execute(RESET)
        elif change.operation == "INSERT":
            if change.is_upsert:
                sink.execute(REPLACE, (change.after("id"), change.record_id))
            sink.execute(BOOK, (change.record_id, change.after("id"), change.after("amount")))
    consumer.commit(batch)
