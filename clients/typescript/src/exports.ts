// The exports that Node and browsers share.
export type { Batch, Gap, Status } from "./batch.js";
export { type Cell, Change, Cut, Masked, Missing } from "./change.js";
export { type Bounds, type Edge, HighwaterError, Refused } from "./errors.js";
export { Decimal, type Json, type JsonObject, parseExact, stringifyExact } from "./json.js";
export type { LiveTableOptions } from "./live-table.js";
export type { SchemaAction, SchemaChange, SchemaColumn } from "./schema-change.js";
export { type Checkpoint, CheckpointTaken, MemoryStore, type Scope, type Store } from "./store.js";
export type { Row } from "./table-copy.js";
