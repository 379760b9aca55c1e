import type { Batch, Status } from "./batch.js";
import { Change } from "./change.js";
import { HighwaterError, Refused, tooLarge } from "./errors.js";
import { isObject, type JsonObject, parseExact, textOf } from "./json.js";
import type { Settings } from "./options.js";
import { scopeName } from "./store.js";

const INCOMPLETE_HISTORY =
  "retention has deleted the start of the history, so rows may be missing; " +
  "to get every row, start a new consumer with begin=snapshot";

/** Consecutive changes, and the position after them. */
export type Run = Omit<Batch, "checkpoint"> & { pos: string };

const emptyRun = (): Run => ({ changes: [], gaps: [], caughtUp: false, pos: "" });

/** Turns the messages of one connection into runs. It holds back incomplete records and transactions. */
export class Assembler {
  #tables = new Map<string | undefined, JsonObject>();
  #chunks: string[] = [];
  /** Open transactions by `csn`. Transactions of different redo threads can interleave. */
  #open = new Set<string>();
  #held = emptyRun();
  #heldBytes = 0;
  #ready = emptyRun();

  constructor(
    private readonly settings: Settings,
    private readonly status: Status,
  ) {}

  /** Yields the run that a message completes, if any. An error is thrown after the complete changes that precede it. */
  *push(message: string): Generator<Run> {
    let failure: unknown;
    try {
      this.#message(message);
    } catch (error) {
      failure = error instanceof SyntaxError ? unreadable("a message is not valid JSON") : error;
    }
    const ready = this.#ready;
    this.#ready = emptyRun();
    if (ready.pos) yield ready;
    if (failure) throw failure;
  }

  #message(message: string): void {
    const bytes = new TextEncoder().encode(message).length;
    this.status.bytes += bytes;
    if (bytes > this.settings.maxBytes) throw tooLarge();
    const items = parseExact(message);
    if (!Array.isArray(items)) throw unreadable("a message is not an array of records");
    for (const item of items) {
      const record = this.#joinChunks(unwrap(item));
      if (!record) continue;
      this.#record(record);
      this.#release();
    }
    if (this.#open.size || this.#chunks.length) this.#heldBytes += bytes;
    if (this.#heldBytes > this.settings.maxBytes) throw tooLarge();
  }

  /** Returns the record itself, or the record that a last chunk completes. */
  #joinChunks(record: JsonObject): JsonObject | undefined {
    if (record.op_type === "ERROR") throw Refused.fromRecord(record);
    if (record.op_type !== "CHUNK" && !this.#chunks.length) return record;
    if (record.op_type !== "CHUNK" || record.index !== this.#chunks.length) throw unreadable("a chunk is missing");
    this.#chunks.push(required(record, "text"));
    return record.last ? unwrap(parseExact(this.#chunks.splice(0).join(""))) : undefined;
  }

  #record(record: JsonObject): void {
    if (!("op_type" in record) && "$schema" in record) return;
    const kind = required(record, "op_type");
    if (kind === "STREAM_METADATA") this.#metadata(record);
    else if (kind === "OBJECT_METADATA") this.#tables.set(textOf(record, "qual_table"), record);
    else if (kind === "CAUGHT_UP" || kind === "HEARTBEAT") this.#heartbeat(record);
    else if (kind === "GAP") this.#gapRecord(record);
    else if (kind !== "COMMIT" || !this.#open.delete(required(record, "csn"))) {
      // An unknown record without a position is an error, because skipping it could lose a change.
      this.#advance(record);
      this.#held.changes.push(new Change(record, this.#tables.get(textOf(record, "qual_table"))));
    }
  }

  #metadata(record: JsonObject): void {
    this.status.contract = textOf(record, "contract");
    this.status.metadata = record;
    if (textOf(record.begin, "history") === "incomplete") {
      this.status.historyIncomplete = true;
      this.settings.warn(`${scopeName(this.settings)}: ${INCOMPLETE_HISTORY}`);
    }
  }

  #gapRecord(record: JsonObject): void {
    const table = typeof record.pos === "string" ? textOf(record, "qual_table") : undefined;
    this.#gap(required(record, "code"), required(record, "what"), table);
    if (typeof record.pos !== "string") {
      // The ends of the open transactions may be in the gap.
      this.#open.clear();
      return;
    }
    // This gap replaces one row that the source skipped. No COMMIT follows it directly.
    this.#advance(record);
    if (record.transInd === "E" || record.transInd === "W" || record.unfinished) this.#open.delete(String(record.csn));
  }

  /** Takes the record's position and enters its transaction. */
  #advance(record: JsonObject): void {
    const pos = required(record, "pos");
    if (this.settings.wholeTransactions && "transInd" in record) {
      this.#open.add(required(record, "csn"));
      if (record.headless) this.#gap("transaction_incomplete", `the start of transaction ${record.csn} is missing`);
    }
    this.#held.pos = pos;
  }

  /** Handles a heartbeat. It has a position only between transactions, so any open transaction is incomplete. */
  #heartbeat(record: JsonObject): void {
    this.status.heartbeat = record;
    if (typeof record.pos !== "string") return;
    this.#held.pos = record.pos;
    this.#held.caughtUp = record.lag === "0";
    for (const csn of this.#open) this.#gap("transaction_incomplete", `the end of transaction ${csn} is missing`);
    this.#open.clear();
  }

  #gap(code: string, what: string, table?: string): void {
    if (!this.settings.acceptGaps) throw new HighwaterError(code, `${what}; reconcile, then resume with acceptGaps`);
    this.#held.gaps.push(table === undefined ? { code, what } : { code, what, table });
  }

  #release(): void {
    if (!this.#held.pos || this.#open.size) return;
    for (const change of this.#held.changes) this.#ready.changes.push(change);
    for (const gap of this.#held.gaps) this.#ready.gaps.push(gap);
    this.#ready.caughtUp ||= this.#held.caughtUp;
    this.#ready.pos = this.#held.pos;
    this.#held = emptyRun();
    this.#heldBytes = 0;
  }
}

/** Returns the record inside a CloudEvent. A row can have a column named `specversion`, but it also has `op_type`. */
function unwrap(item: unknown): JsonObject {
  const record = isObject(item) && "specversion" in item && !("op_type" in item) ? item.data : item;
  if (!isObject(record)) throw unreadable("a record is not an object");
  return record;
}

function required(record: JsonObject, name: string): string {
  const text = textOf(record, name);
  if (text === undefined) throw unreadable(`a record has no ${name}`);
  return text;
}

function unreadable(what: string): HighwaterError {
  return new HighwaterError("unreadable", what);
}
