import { type Cell, type Change, Missing } from "./change.js";
import { HighwaterError } from "./errors.js";
import { Decimal, type JsonObject, member, stringifyExact, textOf } from "./json.js";
import type { SchemaColumn } from "./schema-change.js";

/** A read-only row. An update replaces it. */
export type Row = Readonly<Record<string, Cell>>;
export type RowFilter = (row: Row) => boolean;
type Column = Pick<SchemaColumn, "name" | "id" | "key">;

/** The rows of one table, by the `mapKey` of their key columns. */
export class TableCopy {
  rows = new Map<string, Row>();
  isComplete = true;
  /** The keys of rows with an unchanged value that this copy never received. */
  partial = new Set<string>();
  #columns: Column[] = [];
  #description: JsonObject | undefined;
  /** A repeated snapshot removes rows only at its end, so that readers never see an emptied table. */
  #unconfirmed = new Set<string>();

  constructor(private readonly where?: RowFilter) {}

  /** Applies any change except DDL. */
  apply(change: Change, omitsNulls: boolean): void {
    const { operation } = change;
    if (operation === "SNAPSHOT_BEGIN") {
      this.#unconfirmed = new Set(this.rows.keys());
      this.isComplete = false;
    } else if (operation === "SNAPSHOT_END") {
      for (const key of this.#unconfirmed) this.#remove(key);
      this.isComplete = true;
    } else if (operation === "TRUNCATE") {
      this.clear();
    } else if (["INSERT", "UPDATE", "DELETE"].includes(operation)) {
      this.#applyRow(change, omitsNulls);
    } else {
      throw unsupported(`the operation ${operation} is unknown; use a stream with the default operation names`);
    }
  }

  /** Gives every row these columns. A new column is NULL; if it has values, the source sends a snapshot. */
  reshape(columns: readonly Column[]): void {
    const before = this.#columns;
    this.#columns = columns.map(({ name, id, key }) => ({ name, id, key }));
    this.#description = undefined;
    if (!this.rows.size || JSON.stringify(before) === JSON.stringify(this.#columns)) return;
    const rows = this.rows;
    const unconfirmed = this.#unconfirmed;
    this.clear();
    if (!containsKey(before, columns) || !containsKey(columns, before)) {
      // The source sends a snapshot when the key gets other columns.
      this.isComplete = false;
      return;
    }
    const sources = columns.map((column) => ({ name: column.name, old: before.find((old) => isSame(old, column)) }));
    for (const [oldKey, oldRow] of rows) {
      const row = Object.fromEntries(sources.map(({ name, old }) => [name, (old && oldRow[old.name]) ?? null]));
      const key = this.#keyOf(row);
      this.#put(key, row);
      if (unconfirmed.has(oldKey)) this.#unconfirmed.add(key);
    }
  }

  #applyRow(change: Change, omitsNulls: boolean): void {
    const { key, description } = change;
    if (!key || !description) {
      throw unsupported(
        `a row of ${change.table} has no readable key; the table needs a key that is granted and not masked, ` +
          "and the stream needs OBJECT_METADATA and the default row images",
      );
    }
    if (description !== this.#description) {
      this.reshape(columnsOf(description));
      this.#description = description;
    }
    const oldRow = this.#remove(this.#keyOf(change.oldKey ?? key));
    if (change.operation === "DELETE") return;
    const row = Object.fromEntries(this.#columns.map(({ name }) => [name, newCell(change, name, oldRow, omitsNulls)]));
    if (!this.where || this.where(row)) this.#put(this.#keyOf(key), row);
  }

  #keyOf(row: Row | JsonObject): string {
    return mapKey(this.#columns.filter((column) => column.key).map((column) => row[column.name]));
  }

  #put(key: string, row: Row): void {
    this.#remove(key);
    this.rows.set(key, Object.freeze(row));
    if (Object.values(row).includes(Missing.UNCHANGED)) this.partial.add(key);
  }

  #remove(key: string): Row | undefined {
    const row = this.rows.get(key);
    this.rows.delete(key);
    this.partial.delete(key);
    this.#unconfirmed.delete(key);
    return row;
  }

  clear(): void {
    this.rows = new Map();
    this.partial = new Set();
    this.#unconfirmed = new Set();
  }
}

/** Returns the text of a key. A number, a bigint, a `Decimal` and a string with the same digits are the same key. */
export function mapKey(values: readonly unknown[]): string {
  const isNumber = (value: unknown) => ["number", "bigint"].includes(typeof value) || value instanceof Decimal;
  return stringifyExact(values.map((value) => (isNumber(value) ? String(value) : value)));
}

/** Returns the error for a table or stream that a live table cannot follow. */
export function unsupported(what: string): HighwaterError {
  return new HighwaterError("table_unsupported", what);
}

function columnsOf(description: JsonObject): Column[] {
  // JavaScript moves names that are integers to the front of an object.
  const ordinal = (column: unknown) => Number(member(column, "ordinal"));
  return Object.entries(description.columns ?? {})
    .sort(([, first], [, second]) => ordinal(first) - ordinal(second))
    .map(([name, column]) => ({ name, id: textOf(column, "id"), key: member(column, "key") === true }));
}

/** Compares by id, or by name if the source has no ids. */
function isSame(first: Column, second: Column): boolean {
  return first.id && second.id ? first.id === second.id : first.name === second.name;
}

function containsKey(columns: readonly Column[], others: readonly Column[]): boolean {
  return others.every((other) => !other.key || columns.some((column) => column.key && isSame(column, other)));
}

function newCell(change: Change, column: string, oldRow: Row | undefined, omitsNulls: boolean): Cell {
  const cell = change.after(column);
  if (cell === Missing.ABSENT && omitsNulls) return null;
  if (cell !== Missing.UNCHANGED) return cell;
  const before = change.before(column);
  // A before image that has only the key can have NULL in the other columns.
  if (before !== null && !(before instanceof Missing)) return before;
  return oldRow ? (oldRow[column] ?? null) : cell;
}
