import type { Change } from "./change.js";
import type { JsonObject } from "./json.js";
import type { Checkpoint } from "./store.js";

/** Changes that will not be delivered. */
export interface Gap {
  /** `records_purged`, `transaction_incomplete`, or the error code of a row that the source skipped. */
  code: string;
  what: string;
  /** The qualified table name, if the source skipped changes of one table. */
  table?: string;
}

/** Changes, and the checkpoint after them. Commit empty batches too: they keep the position within retention. */
export interface Batch {
  /** The changes, in stream order. */
  changes: Change[];
  /** Gaps before or between the changes. Empty unless `acceptGaps` is set. */
  gaps: Gap[];
  /** Whether the server reported that it had nothing more to send. */
  caughtUp: boolean;
  /** Save it together with the effect of the changes, or after the effect. */
  checkpoint: Checkpoint;
}

/** A consumer's state and counters, for an application's metrics. */
export interface Status {
  connected: boolean;
  /** The number of failures that were retried. */
  retries: number;
  /** The code of the last failure. */
  lastError?: string;
  /** Bytes of JSON received. */
  bytes: number;
  /** The number of changes delivered, including repeats. */
  changes: number;
  /** The number of gaps delivered. */
  gaps: number;
  /** The position after the last delivered batch. */
  received?: string;
  /** The position last read from the store. */
  committed?: string;
  /** The hash of the stream's rules and encoding. */
  contract?: string;
  /** The last heartbeat record, which includes `lag`. */
  heartbeat?: JsonObject;
  /** The last `STREAM_METADATA` record. */
  metadata?: JsonObject;
  /** True if this consumer started at `earliest` after retention had deleted records. */
  historyIncomplete?: boolean;
}
