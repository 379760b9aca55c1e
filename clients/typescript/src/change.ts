import { isObject, type Json, type JsonObject, member, parseExact, stringifyExact, textOf } from "./json.js";
import { parseSchemaChange, type SchemaChange } from "./schema-change.js";

abstract class Placeholder {
  /** Throws, so that node-postgres does not store the object's JSON as if it were the column's value. */
  toPostgres(): never {
    throw new TypeError(`${JSON.stringify(this)} is not a column value; check for Missing, Masked and Cut first`);
  }
}

/** A column that has no value in this record. It is not NULL. */
export class Missing extends Placeholder {
  /** The image has no such column, or the record has no such image. */
  static readonly ABSENT = new Missing("absent");
  /** The column did not change, and the source did not repeat it. */
  static readonly UNCHANGED = new Missing("unchanged");
  /** The source does not know the value. */
  static readonly UNAVAILABLE = new Missing("unavailable");
  /** The user has no grant for the column. */
  static readonly WITHHELD = new Missing("withheld");

  private constructor(readonly why: string) {
    super();
  }
}

/** The replacement for a masked value. */
export class Masked extends Placeholder {
  constructor(readonly value: Json) {
    super();
  }
}

/** A truncated value, and its original size in bytes. */
export class Cut extends Placeholder {
  constructor(
    readonly text: string,
    readonly size: number,
  ) {
    super();
  }
}

/** One column of a row image. `null` always means SQL NULL. */
export type Cell = Json | Missing | Masked | Cut;

/** A record that has a position. `toString` returns its JSON, and `parse` reads that JSON. */
export class Change {
  constructor(
    /** All members of the record. Numbers keep their digits. */
    readonly record: JsonObject,
    /** The table's `OBJECT_METADATA` at the time of the change, if the stream sent it. */
    readonly description?: JsonObject,
  ) {}

  static parse(json: string): Change {
    return new Change(parseExact(json) as JsonObject);
  }

  toString(): string {
    return stringifyExact(this.record);
  }

  /** `INSERT`, `UPDATE`, `DELETE`, `TRUNCATE`, `DDL`, `SNAPSHOT_BEGIN` or `SNAPSHOT_END`. */
  get operation(): string {
    return String(this.record.op_type);
  }

  /** The qualified table name, such as `public.orders`. */
  get table(): string | undefined {
    return textOf(this.record, "qual_table");
  }

  /** An idempotency key. It is the same each time this change is delivered. */
  get recordId(): string | undefined {
    return textOf(this.record, "record_id");
  }

  /** The source position, which all changes of a transaction share. */
  get csn(): string | undefined {
    return textOf(this.record, "csn");
  }

  /** Whether to empty your copy of `table` at this change: a snapshot starts or starts over, or it was truncated. */
  get resetsTable(): boolean {
    return this.operation === "SNAPSHOT_BEGIN" || this.operation === "TRUNCATE";
  }

  /** Whether this is a snapshot row that replaces an earlier row with the same key. False for a table without a key. */
  get isUpsert(): boolean {
    const columns = this.description?.columns;
    const hasKey = !isObject(columns) || Object.values(columns).some((column) => member(column, "key"));
    return this.record.snapshot === true && hasKey;
  }

  /**
   * The key columns of the row: after the change, or before a `DELETE`. Undefined if this is not a row change, the
   * table has no key or `description`, or the key is masked or withheld.
   */
  get key(): JsonObject | undefined {
    return this.#key("after", "before");
  }

  /** The earlier key, if this is an `UPDATE` that changed it. */
  get oldKey(): JsonObject | undefined {
    const key = this.#key("before", "after");
    return this.operation === "UPDATE" && stringifyExact(key) !== stringifyExact(this.key) ? key : undefined;
  }

  /** The structured form of a `DDL` change, if it has one. */
  get schemaChange(): SchemaChange | undefined {
    const json = this.record.schema_change;
    return isObject(json) ? parseSchemaChange(json) : undefined;
  }

  /** Returns a column of the row before the change. */
  before(column: string): Cell {
    return this.#cell("before", column);
  }

  /** Returns a column of the row after the change. */
  after(column: string): Cell {
    return this.#cell("after", column);
  }

  #key(image: string, fallback: string): JsonObject | undefined {
    const key: [string, Json][] = [];
    for (const [name, column] of Object.entries(this.description?.columns ?? {})) {
      if (!member(column, "key")) continue;
      // A source can leave a key column that did not change out of either image.
      let cell = this.#cell(image, name);
      if (cell instanceof Missing) cell = this.#cell(fallback, name);
      if (cell instanceof Placeholder) return undefined;
      key.push([name, cell]);
    }
    return key.length ? Object.fromEntries(key) : undefined;
  }

  #cell(image: string, column: string): Cell {
    if (!isObject(this.record[image])) return Missing.ABSENT;
    const listedIn = (mark: string) => [this.record[mark]].flat().includes(column);
    const value = member(this.record[image], column);
    if (value === undefined) {
      return (
        [Missing.WITHHELD, Missing.UNCHANGED, Missing.UNAVAILABLE].find((it) => listedIn(it.why)) ?? Missing.ABSENT
      );
    }
    // The value is then only a filler that the schema requires.
    if (image === "before" && listedIn("unavailable")) return Missing.UNAVAILABLE;
    if (listedIn("masked")) return new Masked(value);
    const size = member(member(this.record._truncated, image), column);
    return typeof size === "number" ? new Cut(String(value), size) : value;
  }
}
