// Atomic sink and checkpoint: one transaction writes the rows and their position.

import { Consumer, PostgresStore } from "highwater-client";
import pg from "pg";

const RESET = "DELETE FROM booked";
const REPLACE = "DELETE FROM booked WHERE id = $1";
const BOOK = "INSERT INTO booked VALUES ($1, $2, $3)";

// SINK is a URL, such as postgres://user@host/database.
const { SERVER: server = "", CONSUMER: consumer = "", SINK } = process.env;
const sink = new pg.Client(SINK);
await sink.connect();
const store = new PostgresStore(sink);
const options = { server, stream: "shop", consumer, begin: "snapshot", wholeTransactions: true };
for await (const batch of new Consumer(options, store)) {
  await store.transaction(batch.checkpoint, async () => {
    for (const change of batch.changes.filter((it) => it.table === "public.payments")) {
      if (change.resetsTable) {
        await sink.query(RESET);
      } else if (change.operation === "INSERT") {
        if (change.isUpsert) await sink.query(REPLACE, [change.after("id")]);
        await sink.query(BOOK, [change.recordId, change.after("id"), change.after("amount")]);
      }
    }
  });
}
