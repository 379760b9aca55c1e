import { isObject, type Json, type JsonObject, textOf } from "./json.js";

/** A column of a table after a schema change. */
export interface SchemaColumn {
  readonly id: string | undefined;
  readonly name: string;
  /** The source's type, such as `numeric(10,2)`. */
  readonly sourceType: string;
  readonly nullable: boolean;
  readonly key: boolean;
}

/** One difference of a schema change. */
export interface SchemaAction {
  /** The kind of difference, such as `column_renamed`. Later servers may add kinds. */
  readonly action: string;
  /** The members that this kind has, such as `id`, `from` and `to`. */
  readonly details: JsonObject;
}

/** A change of one table's definition. Ids survive renames, and are `undefined` if the source has none. */
export interface SchemaChange {
  /** The table's qualified name after the change. */
  readonly table: string;
  readonly tableId: string | undefined;
  /** The delivered columns after the change. */
  readonly columns: readonly SchemaColumn[];
  /** The differences, in the order in which to apply them. */
  readonly actions: readonly SchemaAction[];
}

/** Reads the `schema_change` member of a record. */
export function parseSchemaChange(json: JsonObject): SchemaChange {
  const objects = (list: Json | undefined) => (Array.isArray(list) ? list.filter(isObject) : []);
  return {
    table: String(json.table),
    tableId: textOf(json, "table_id"),
    columns: objects(json.columns).map((column) => ({
      id: textOf(column, "id"),
      name: String(column.name),
      sourceType: String(column.source_type),
      nullable: column.nullable === true,
      key: column.key === true,
    })),
    actions: objects(json.actions).map(({ action, ...details }) => ({ action: String(action), details })),
  };
}
