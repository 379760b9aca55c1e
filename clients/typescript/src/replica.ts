import type { Batch, Gap } from "./batch.js";
import type { Change } from "./change.js";
import { HighwaterError } from "./errors.js";
import { type JsonObject, member, textOf } from "./json.js";
import { type RowFilter, TableCopy, unsupported } from "./table-copy.js";

export const RELOAD = "table_reloading";

/** The table and rows that the application asked for. */
interface Selection {
  table: string;
  where?: RowFilter;
  acceptGaps?: boolean;
}

/**
 * The state of one read from `begin=snapshot`, without I/O. It follows the table through renames, until another table
 * takes the requested name.
 */
export class Replica {
  readonly copy: TableCopy;
  #hasStarted = false;
  #hasCaughtUp = false;
  #isDropped = false;

  constructor(
    private readonly selection: Selection,
    public name: string,
  ) {
    this.copy = new TableCopy(selection.where);
  }

  /** Whether the stream has caught up once, and no snapshot of the table is running or due. */
  get isComplete(): boolean {
    return this.#hasCaughtUp && this.copy.isComplete;
  }

  /** Whether the copy is complete, and the source still delivered the table at the last heartbeat. */
  isLive(heartbeat: JsonObject | undefined): boolean {
    const capture = heartbeat?.capture;
    const isRunning = capture === undefined || textOf(capture, "state") === "RUNNING";
    const isStale = [member(capture, "stale")].flat().includes(this.name);
    return this.isComplete && isRunning && !isStale && !this.#isDropped;
  }

  /** Applies a batch, and returns whether it concerned the table. An error with the code RELOAD is not final. */
  apply(batch: Batch, metadata: JsonObject | undefined): boolean {
    if (!metadata) throw unsupported("the stream sends no STREAM_METADATA; use a stream with the default encoding");
    this.#checkRules([metadata.filters].flat());
    for (const change of batch.changes) {
      const { table, operation } = change;
      if (operation === "DDL") {
        this.#alter(change);
      } else if (table === this.name) {
        this.#hasStarted ||= operation === "SNAPSHOT_BEGIN";
        this.#isDropped &&= operation !== "INSERT";
        this.copy.apply(change, metadata.omits_nulls === true);
      } else if (table === this.selection.table && operation === "INSERT") {
        // Marks do not show that the name is in use: a renamed table's old name gets an empty snapshot.
        throw this.#replaced(table);
      }
    }
    for (const gap of batch.gaps) this.#checkGap(gap);
    this.#hasCaughtUp ||= batch.caughtUp;
    this.#checkRows();
    return batch.changes.some((change) => change.table === this.name);
  }

  #alter(change: Change): void {
    if (member(change.record._truncated, "schema_change")) {
      throw unsupported(`a schema change of ${change.table} was truncated; increase the stream's maxRecordSize`);
    }
    const schema = change.schemaChange;
    if (!schema) return;
    const { table } = schema;
    const actions = Object.fromEntries(schema.actions.map((step) => [step.action, step.details]));
    this.#checkPartition(change, actions);
    if (actions.table_dropped) {
      if (table === this.name && !member(change.record.schema_change, "is_displaced")) {
        this.copy.clear();
        this.#isDropped = true;
      }
      return;
    }
    if (actions.table_renamed?.from === this.name) this.name = table;
    else if (table !== this.name && table !== this.selection.table) return;
    else if (table !== this.name || actions.table_renamed || actions.table_replaced) throw this.#replaced(table);
    this.#hasStarted ||= "table_created" in actions;
    this.#isDropped = false;
    this.copy.reshape(schema.columns);
  }

  #replaced(name: string): HighwaterError {
    this.name = name;
    return new HighwaterError(RELOAD, `another table has taken the name ${name}`);
  }

  #checkRules(filters: unknown[]): void {
    if (filters.includes("changes")) {
      throw unsupported("the stream omits changes; use one without operationTypes and changedColumns");
    }
    if (filters.includes("values") && !this.selection.where) {
      throw unsupported("the stream selects rows by value; pass the same condition as where");
    }
  }

  #checkPartition(change: Change, actions: Record<string, JsonObject>): void {
    const former = actions.table_dropped ? change.record.schema_change : actions.partition_detached;
    if ([member(former, "parents")].flat().some((parent) => textOf(parent, "table") === this.name)) {
      throw this.#incomplete(`the rows of partition ${change.table} left ${this.name}`);
    }
  }

  #checkGap(gap: Gap): void {
    if (gap.table === undefined) throw new HighwaterError(RELOAD, gap.what);
    // A snapshot follows CHANGES_REPLACED.
    if (gap.table === this.name && gap.code !== "CHANGES_REPLACED" && !this.selection.acceptGaps) {
      throw this.#incomplete(`${gap.code}: ${gap.what}; remove the cause`);
    }
  }

  #checkRows(): void {
    if (this.#hasCaughtUp && !this.#hasStarted) {
      throw new HighwaterError("table_unknown", `the stream has no table ${this.name}; use the name in qual_table`);
    }
    if (this.isComplete && this.copy.partial.size) {
      throw this.#incomplete(
        `a row of ${this.name} arrived without its unchanged values; ` +
          "set REPLICA IDENTITY FULL in PostgreSQL, or binlog_row_image=FULL in MySQL",
      );
    }
  }

  #incomplete(what: string): HighwaterError {
    const remedy = `request a snapshot of ${this.name}, then open the table again`;
    return new HighwaterError("table_incomplete", `${what}; ${remedy}`);
  }
}
