"""Atomic sink and checkpoint: one transaction writes the rows and their position."""

from os import environ

from highwater_client import Consumer, Options
from highwater_client.postgres import PostgresStore

RESET = "DELETE FROM booked"
REPLACE = "DELETE FROM booked WHERE id = %s AND record_id <> %s"
BOOK = "INSERT INTO booked VALUES (%s, %s, %s)"

store = PostgresStore(environ["SINK"])
options = Options(environ["SERVER"], "shop", environ["CONSUMER"], begin="snapshot", whole_transactions=True)
for batch in Consumer(options, store):
    with store.transaction(batch.checkpoint) as sink:
        for change in batch.changes:
            if change.table != "public.payments":
                continue
            if change.resets_table:
                sink.execute(RESET)
            elif change.operation == "INSERT":
                if change.is_upsert:
                    sink.execute(REPLACE, (change.after("id"), change.record_id))
                sink.execute(BOOK, (change.record_id, change.after("id"), change.after("amount")))
