"""At least once, with reconciliation: duplicates are removed later, and totals are compared with the source."""

from os import environ

import psycopg
from highwater_client import Consumer, FileStore, Options

RESET = "DELETE FROM booked"
REPLACE = "DELETE FROM booked WHERE id = %s AND record_id <> %s"
BOOK = "INSERT INTO booked VALUES (%s, %s, %s)"
DEDUPLICATE = "DELETE FROM booked WHERE n > (SELECT min(n) FROM booked b WHERE b.record_id = booked.record_id)"
TOTALS = "SELECT count(*), sum(amount) FROM "

source, sink = (psycopg.connect(environ[name], autocommit=True) for name in ("SOURCE", "SINK"))
options = Options(environ["SERVER"], "shop", environ["CONSUMER"], begin="snapshot", heartbeat=1)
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
    if batch.caught_up:
        sink.execute(DEDUPLICATE)
        agrees = source.execute(TOTALS + "payments").fetchone() == sink.execute(TOTALS + "booked").fetchone()
        print("agrees" if agrees else "differs", flush=True)
