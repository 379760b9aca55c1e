"""The library in Python as the tests drive it; it speaks as `crates/client/examples/probe.rs` does."""

import asyncio
import json
import logging
import sys
from contextlib import aclosing, closing

from highwater_client import Change, Consumer, Cut, Error, FileStore, Login, Masked, Missing, Options, SqliteStore, Tls
from highwater_client import AsyncConsumer
from highwater_client.exact_json import dumps


def store_of(kind, place):
    if kind == "postgres":
        from highwater_client.postgres import PostgresStore  # it takes longer to load than a test to run

        return PostgresStore(place)
    return SqliteStore(place) if kind == "sqlite" else FileStore(place)


def consumer_of(kind, place, store=None, token=None, password=None, ca=None, certificate=None, key=None, **others):
    login = Login.bearer(token) if token else password and Login.basic("ann", password)
    options = Options(login=login, tls=Tls(ca, key and (certificate, key)), max_backoff=0.02, **others)
    print(options, file=sys.stderr)
    return kind(options, store_of(store, place))


def obey(consumer):
    with closing(iter(consumer)) as batches:
        for line in sys.stdin:
            if line == "next\n":
                batch = next(batches)
                print(dumps(of_batch(batch, consumer.status)), flush=True)
            else:
                consumer.commit(batch)
                print("{}", flush=True)


async def obey_async(consumer):
    async with aclosing(aiter(consumer)) as batches:
        while line := await asyncio.to_thread(sys.stdin.readline):
            if line == "next\n":
                batch = await anext(batches)
                print(dumps(of_batch(batch, consumer.status)), flush=True)
            else:
                await consumer.commit(batch)
                print("{}", flush=True)


def schema_change(change):
    if change is None:
        return None
    columns = [[it.id, it.name, it.source_type, it.nullable, it.key] for it in change.columns]
    return [change.table, change.table_id, columns, [[it.action, it.details] for it in change.actions]]


def of_batch(batch, status):
    return {
        "pos": batch.checkpoint.pos, "caught_up": batch.caught_up,
        "changes": [change.record for change in batch.changes], "gaps": [gap.code for gap in batch.gaps],
        "before": cells(batch, Change.before), "after": cells(batch, Change.after),
        "resets": [it.resets_table for it in batch.changes], "upserts": [it.is_upsert for it in batch.changes],
        "schema_changes": [schema_change(it.schema_change) for it in batch.changes],
        "retries": status.retries, "committed": status.committed, "count": status.changes,
        "contract": status.contract, "heartbeat": status.heartbeat, "history_incomplete": status.history_incomplete,
    }  # fmt: skip


def cells(batch, image):
    description = batch.changes and batch.changes[-1].description
    return {it: said(image(batch.changes[-1], it)) for it in description["columns"]} if description else None


def said(cell):
    match cell:
        case Masked(value):
            return ["masked", value]
        case Cut(text, size):
            return ["cut", text, size]
        case Missing(why):
            return why
    return "null" if cell is None else ["value", cell]


if __name__ == "__main__":
    logging.basicConfig(level=logging.DEBUG)
    try:
        if sys.argv[1] == "asyncio":
            asyncio.run(obey_async(consumer_of(AsyncConsumer, **json.loads(sys.argv[2]))))
        else:
            obey(consumer_of(Consumer, **json.loads(sys.argv[1])))
    except Error as error:
        retained = getattr(error, "retained", None)
        print(dumps({"error": error.code, "oldest": retained and retained.oldest.time}), flush=True)
        raise
