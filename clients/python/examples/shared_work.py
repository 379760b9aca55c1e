"""Shared work: each instance keeps the receipts of its share of the payments, exactly once."""

import asyncio
from os import environ

from highwater_client import AsyncConsumer, Options
from highwater_client.postgres import AsyncPostgresStore

RESET = "DELETE FROM receipts WHERE shard = %s"
REMOVE = "DELETE FROM receipts WHERE id = %s"
ADD = "INSERT INTO receipts VALUES (%s, %s, %s)"


async def work(shard: str) -> None:
    name = f"{environ['CONSUMER']}-{shard.replace('/', '-of-')}"
    options = Options(environ["SERVER"], "shop", name, begin="snapshot", shard=shard)
    store = await AsyncPostgresStore.connect(environ["SINK"])
    async for batch in AsyncConsumer(options, store):
        async with store.transaction(batch.checkpoint) as sink:
            for change in batch.changes:
                if change.table != "public.payments":
                    continue
                if change.resets_table:
                    # Every shard receives this record at its own time, so each removes only its own rows.
                    await sink.execute(RESET, [shard])
                elif key := change.key:
                    await sink.execute(REMOVE, [(change.old_key or key)["id"]])
                    if change.operation != "DELETE":
                        await sink.execute(ADD, [key["id"], change.after("amount"), shard])


asyncio.run(work(environ["SHARD"]))
