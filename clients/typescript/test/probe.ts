// Lets testing/e2e/libraries drive this library. It has the same interface as probe.py there.

import { createInterface } from "node:readline";
import {
  type Batch,
  type Cell,
  Consumer,
  Cut,
  FileStore,
  HighwaterError,
  Login,
  Masked,
  Missing,
  type Options,
  PostgresStore,
  Refused,
  type Status,
  type Store,
  stringifyExact,
} from "highwater-client";

const given = JSON.parse(process.argv[2] ?? "");
const answer = (value: unknown) =>
  new Promise((written) => process.stdout.write(`${stringifyExact(value)}\n`, written));

function options(): Options {
  return {
    server: given.server,
    stream: given.stream,
    consumer: given.consumer,
    begin: given.begin,
    shard: given.shard,
    wholeTransactions: given.whole_transactions,
    acceptGaps: given.accept_gaps,
    silence: given.silence,
    maxBackoff: 0.02,
    maxBytes: given.max_bytes,
    login: given.token ? Login.bearer(given.token) : given.password && Login.basic("ann", given.password),
    tls: { ca: given.ca, identity: given.key && [given.certificate, given.key] },
  };
}

async function store(): Promise<Store> {
  if (given.store !== "postgres") return new FileStore(given.place);
  const client = new (await import("pg")).default.Client(given.place);
  await client.connect();
  return new PostgresStore(client);
}

function describeCell(cell: Cell): unknown {
  if (cell instanceof Masked) return ["masked", cell.value];
  if (cell instanceof Cut) return ["cut", cell.text, cell.size];
  if (cell instanceof Missing) return cell.why;
  return cell === null ? "null" : ["value", cell];
}

function describeBatch(batch: Batch, status: Status): unknown {
  const { retries, committed, changes, contract, heartbeat } = status;
  const last = batch.changes.at(-1);
  const cells = (image: "before" | "after") =>
    last?.description &&
    Object.fromEntries(Object.keys(last.description.columns ?? {}).map((it) => [it, describeCell(last[image](it))]));
  return {
    pos: batch.checkpoint.pos,
    caught_up: batch.caughtUp,
    changes: batch.changes.map((it) => it.record),
    gaps: batch.gaps.map((it) => it.code),
    resets: batch.changes.map((it) => it.resetsTable),
    upserts: batch.changes.map((it) => it.isUpsert),
    schema_changes: batch.changes.map(({ schemaChange: change }) =>
      change
        ? [
            change.table,
            change.tableId ?? null,
            change.columns.map((it) => [it.id ?? null, it.name, it.sourceType, it.nullable, it.key]),
            change.actions.map((it) => [it.action, it.details]),
          ]
        : null,
    ),
    before: cells("before"),
    after: cells("after"),
    count: changes,
    retries,
    committed,
    contract,
    heartbeat,
    history_incomplete: status.historyIncomplete ?? false,
  };
}

try {
  console.error(options());
  const consumer = new Consumer(options(), await store());
  const batches = consumer[Symbol.asyncIterator]();
  let batch: Batch | undefined;
  for await (const line of createInterface(process.stdin)) {
    if (batch && line === "commit") {
      await consumer.commit(batch);
      await answer({});
    } else {
      batch = (await batches.next()).value as Batch;
      await answer(describeBatch(batch, consumer.status));
    }
  }
} catch (error) {
  if (!(error instanceof HighwaterError)) throw error;
  await answer({ error: error.code, oldest: error instanceof Refused ? error.retained?.oldest?.time : null });
  console.error(error);
}
process.exit(1);
