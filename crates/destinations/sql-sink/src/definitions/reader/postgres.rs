//! Reads definitions from PostgreSQL's catalog. Each query returns one JSON object for each row.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;

use super::CatalogSession;
use crate::definitions::model::{DefinedTable, OtherObject, Prerequisite};
use crate::error::{Result, code, stop};
use crate::shared::record::TableName;

const IS_USER_SCHEMA: &str = "nspname !~ '^pg_' AND nspname <> 'information_schema'";

/// Returns an SQL condition that excludes objects which belong to an extension or were created
/// implicitly with another object. It applies to the system table `catalog`, aliased `o`.
fn is_standalone(catalog: &str) -> String {
    format!(
        "{IS_USER_SCHEMA} AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = '{catalog}'::regclass
             AND objid = o.oid AND deptype IN ('e', 'i'))"
    )
}

/// Returns an SQL expression that converts `numbers`, an array of column numbers of `table`, to a
/// JSON array of column names.
fn column_names(table: &str, numbers: &str) -> String {
    format!(
        "(SELECT json_agg(attname ORDER BY place) FROM unnest({numbers}) WITH ORDINALITY u(number, place)
          JOIN pg_attribute ON attrelid = {table} AND attnum = number)"
    )
}

/// Returns an SQL expression that yields a column's `COLLATE` clause. It yields an empty string if
/// `collation` is unset or equals `usual`, the type's default.
fn collate(collation: &str, usual: &str) -> String {
    format!(
        "CASE WHEN {collation} NOT IN (0, {usual}) THEN ' COLLATE ' || {collation}::regcollation ELSE '' END"
    )
}

fn labels(enum_type: &str) -> String {
    format!(
        "(SELECT json_agg(enumlabel ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = {enum_type})"
    )
}

/// Returns an SQL expression for a foreign key's `ON event` clause, which is NULL for `NO ACTION`.
fn action(event: &str, code: &str) -> String {
    format!(
        "' ON {event} ' || CASE {code} WHEN 'c' THEN 'CASCADE' WHEN 'n' THEN 'SET NULL' WHEN 'd' THEN 'SET DEFAULT'
         WHEN 'r' THEN 'RESTRICT' END"
    )
}

const SEQUENCE_OPTIONS: &str = "format('INCREMENT %s MINVALUE %s MAXVALUE %s START %s CACHE %s%s',
    seqincrement, seqmin, seqmax, seqstart, seqcache, CASE WHEN seqcycle THEN ' CYCLE' END)";

async fn query_json<T: DeserializeOwned>(
    reader: &mut CatalogSession<'_>,
    query: &str,
) -> Result<Vec<T>> {
    let sql = format!("SELECT json_strip_nulls(to_json(found)) FROM ({query}) found");
    decoded(&reader.rows(&sql).await?.concat())
}

pub(in crate::definitions) fn decoded<T: DeserializeOwned>(rows: &[String]) -> Result<Vec<T>> {
    let parse = |json: &String| {
        serde_json::from_str(json).map_err(|error| {
            stop(
                code::TABLE,
                format!("the catalog is not readable: {error}"),
                "set schema.copy=none",
            )
        })
    };
    rows.iter().map(parse).collect()
}

/// Returns the subquery for the [`DefinedColumn`](crate::definitions::model::DefinedColumn)s of the table `c`.
/// `owned` is a column's sequence, and `base` follows domains to their base type.
fn columns() -> String {
    let collation = collate("attcollation", "t.typcollation");
    let labels = labels("base.type");
    format!(
        "SELECT attname AS name, format_type(atttypid, atttypmod) AS declared, {collation} AS collation,
            t.typnamespace <> 'pg_catalog'::regnamespace AS is_custom, base.built_in AS base, {labels} AS labels,
            NOT attnotnull AS is_nullable,
            CASE WHEN attgenerated = '' THEN pg_get_expr(adbin, adrelid) END AS default,
            CASE WHEN attgenerated <> '' THEN 'GENERATED ALWAYS AS (' || pg_get_expr(adbin, adrelid) || ') '
                || CASE attgenerated WHEN 's' THEN 'STORED' ELSE 'VIRTUAL' END END AS generated,
            CASE WHEN attidentity <> '' THEN 'GENERATED ' || CASE attidentity WHEN 'a' THEN 'ALWAYS' ELSE 'BY DEFAULT' END
                || ' AS IDENTITY (' || owned.options || ')' END AS identity,
            CASE WHEN attidentity = '' THEN owned.name END AS sequence
        FROM pg_attribute a JOIN pg_type t ON t.oid = atttypid
        LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
        LEFT JOIN LATERAL (SELECT seqrelid::regclass::text AS name, {SEQUENCE_OPTIONS} AS options
            FROM pg_depend JOIN pg_sequence ON seqrelid = objid WHERE classid = 'pg_class'::regclass
            AND refclassid = classid AND refobjid = attrelid AND refobjsubid = attnum LIMIT 1) owned ON true,
        LATERAL (WITH RECURSIVE chain(type, modifier) AS (SELECT atttypid, atttypmod UNION ALL
                SELECT typbasetype, typtypmod FROM chain JOIN pg_type d ON d.oid = type WHERE typtype = 'd')
            SELECT type, CASE WHEN typnamespace = 'pg_catalog'::regnamespace THEN format_type(type, modifier) END AS built_in
            FROM chain JOIN pg_type b ON b.oid = type WHERE typtype <> 'd') base
        WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped ORDER BY attnum"
    )
}

/// Returns the subquery for the indexes and constraints of the table `c`, except its primary key.
///
/// `definition` is both compared and executed, as the end of `CREATE INDEX` or `ADD CONSTRAINT`.
/// For an index, `whole` is the full statement and `before` is the table's name in it, so the text
/// starts at `USING`. Only a B-tree or hash index without expressions or a predicate has `columns`.
/// The NULLs fill the fields of foreign keys. A constraint's own index is listed as the constraint.
fn objects() -> String {
    let indexed = column_names("c.oid", "(indkey::int2[])[0:indnkeyatts - 1]");
    let own = column_names("c.oid", "conkey");
    let parent = column_names("confrelid", "confkey");
    let on_delete = action("DELETE", "confdeltype");
    let on_update = action("UPDATE", "confupdtype");
    format!(
        "SELECT CASE WHEN indisunique THEN 'unique' ELSE 'index' END AS kind, i.relname AS name, false AS is_constraint,
            substr(whole, strpos(whole, before || 'USING ') + length(before)) AS definition,
            CASE WHEN indpred IS NULL AND indexprs IS NULL AND amname IN ('btree', 'hash') THEN {indexed} END AS columns,
            NULL::json AS parent, NULL::text AS parent_reference, NULL::json AS parent_columns, NULL::text AS actions
        FROM pg_index JOIN pg_class i ON i.oid = indexrelid JOIN pg_am m ON m.oid = i.relam,
            pg_get_indexdef(indexrelid) whole, format(' %I.%I ', n.nspname, c.relname) before
        WHERE indrelid = c.oid AND indisvalid
            AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid AND contype IN ('p', 'u', 'x'))
        UNION ALL
        SELECT CASE contype WHEN 'u' THEN 'unique' WHEN 'x' THEN 'exclusion' WHEN 'c' THEN 'check' ELSE 'foreign_key' END,
            conname, true, pg_get_constraintdef(k.oid), CASE WHEN contype IN ('u', 'f') THEN {own} END,
            (SELECT json_build_object('schema', pn.nspname, 'table', p.relname) FROM pg_class p
             JOIN pg_namespace pn ON pn.oid = p.relnamespace WHERE p.oid = confrelid),
            nullif(confrelid, 0)::regclass::text, {parent}, concat({on_delete}, {on_update})
        FROM pg_constraint k WHERE conrelid = c.oid AND contype IN ('u', 'x', 'c', 'f') AND conparentid = 0
        ORDER BY 2"
    )
}

/// Reads the named tables with their columns, indexes, constraints and partitions. Omits a table
/// that does not exist.
///
/// `is_simple` means that the table is neither partitioned nor a partition, and that its change
/// records have the primary key as their key. Without a primary key it is false, or NULL, which
/// is decoded as false.
pub(super) async fn tables(
    reader: &mut CatalogSession<'_>,
    names: &BTreeSet<TableName>,
) -> Result<Vec<DefinedTable>> {
    let names = reader.literal(&serde_json::to_string(names).unwrap_or_default());
    let columns = columns();
    let objects = objects();
    let key = column_names("c.oid", "pk.conkey");
    let query = format!(
        "SELECT json_build_object('schema', n.nspname, 'table', c.relname) AS name, {key} AS key, pk.conname AS key_name,
            CASE WHEN pk.conexclop IS NOT NULL THEN pg_get_constraintdef(pk.oid) END AS key_clause,
            c.relkind = 'r' AND NOT c.relispartition AND c.relreplident <> 'i' AND NOT pk.condeferrable AS is_simple,
            'PARTITION BY ' || pg_get_partkeydef(c.oid) AS partitioning,
            (SELECT json_agg(json_build_object('name', relid::text, 'clause', concat('PARTITION OF ', parentrelid, ' ',
                    pg_get_expr(p.relpartbound, relid), ' PARTITION BY ' || pg_get_partkeydef(relid)),
                    'table', json_build_object('schema', pn.nspname, 'table', p.relname), 'parent', parentrelid::text,
                    'bounds', pg_get_expr(p.relpartbound, relid),
                    'is_default', pg_get_expr(p.relpartbound, relid) = 'DEFAULT') ORDER BY level, relid::text)
             FROM pg_partition_tree(CASE WHEN c.relkind = 'p' THEN c.oid END) JOIN pg_class p ON p.oid = relid
             JOIN pg_namespace pn ON pn.oid = p.relnamespace WHERE level > 0) AS partitions,
            (SELECT json_agg(item) FROM ({columns}) item) AS columns,
            (SELECT json_agg(item) FROM ({objects}) item) AS objects
        FROM json_to_recordset({names}) wanted(schema name, \"table\" name)
        JOIN pg_namespace n ON n.nspname = wanted.schema
        JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = wanted.table AND c.relkind IN ('r', 'p')
        LEFT JOIN pg_constraint pk ON pk.conrelid = c.oid AND pk.contype = 'p' ORDER BY n.nspname, c.relname"
    );
    query_json(reader, &query).await
}

/// Reads the objects that a table's definition may need: schemas, extensions, types, functions,
/// collations and sequences. `sql` creates the object.
///
/// `references` has the texts by which other definitions mention the object, not the objects that
/// it uses. A `btree_*` extension is never named, so its text is the index method, as `USING gist`.
pub(super) async fn prerequisites(reader: &mut CatalogSession<'_>) -> Result<Vec<Prerequisite>> {
    let [types, functions, collations, sequences] =
        ["pg_type", "pg_proc", "pg_collation", "pg_class"].map(is_standalone);
    // 100 is the OID of the default collation.
    let own_collation = collate("o.typcollation", "100");
    let field_collation = collate("attcollation", "100");
    let labels = labels("o.oid");
    let query = format!(
        "SELECT 'schema' AS kind, ''::name AS schema, nspname AS name, '' AS arguments, NULL::json AS references,
            NULL::text AS sql, NULL::json AS labels FROM pg_namespace WHERE {IS_USER_SCHEMA}
        UNION ALL
        SELECT 'extension', nspname, extname, '',
            (SELECT json_agg(DISTINCT CASE WHEN extname ~ '^btree_' THEN 'USING ' || substr(extname, 7) ELSE
                quote_ident(nspname) || '.' || quote_ident(coalesce(typname, proname, opcname)) END)
             FROM pg_depend LEFT JOIN pg_type t ON classid = 'pg_type'::regclass AND t.oid = objid
             LEFT JOIN pg_proc p ON classid = 'pg_proc'::regclass AND p.oid = objid
             LEFT JOIN pg_opclass k ON classid = 'pg_opclass'::regclass AND k.oid = objid
             WHERE refclassid = 'pg_extension'::regclass AND refobjid = o.oid AND deptype = 'e'
                AND coalesce(typname, proname, opcname) IS NOT NULL),
            format('CREATE EXTENSION IF NOT EXISTS %I SCHEMA %I CASCADE', extname, nspname), NULL
        FROM pg_extension o JOIN pg_namespace n ON n.oid = extnamespace
        UNION ALL
        SELECT 'type', nspname, typname, '', json_build_array(o.oid::regtype::text), CASE typtype
            WHEN 'e' THEN format('CREATE TYPE %s AS ENUM (%s)', o.oid::regtype, (SELECT
                string_agg(quote_literal(enumlabel), ', ' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = o.oid))
            WHEN 'd' THEN concat('CREATE DOMAIN ', o.oid::regtype, ' AS ', format_type(typbasetype, typtypmod), {own_collation},
                ' DEFAULT ' || pg_get_expr(typdefaultbin, 0), CASE WHEN typnotnull THEN ' NOT NULL' END,
                (SELECT string_agg(format(' CONSTRAINT %I %s', conname, pg_get_constraintdef(k.oid)), '' ORDER BY conname)
                 FROM pg_constraint k WHERE contypid = o.oid AND contype = 'c' AND convalidated))
            WHEN 'r' THEN (SELECT format('CREATE TYPE %s AS RANGE (SUBTYPE = %s)', o.oid::regtype, rngsubtype::regtype)
                FROM pg_range WHERE rngtypid = o.oid)
            ELSE format('CREATE TYPE %s AS (%s)', o.oid::regtype, (SELECT string_agg(quote_ident(attname) || ' '
                || format_type(atttypid, atttypmod) || {field_collation}, ', ' ORDER BY attnum)
                FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0 AND NOT attisdropped)) END, {labels}
        FROM pg_type o JOIN pg_namespace n ON n.oid = typnamespace WHERE typtype IN ('e', 'd', 'r', 'c') AND {types}
        UNION ALL
        SELECT 'function', nspname, proname, oidvectortypes(proargtypes), json_build_array(format('%I.%I', nspname, proname)),
            pg_get_functiondef(o.oid), NULL
        FROM pg_proc o JOIN pg_namespace n ON n.oid = pronamespace
        WHERE prokind = 'f' AND prorettype <> 'trigger'::regtype AND {functions}
        UNION ALL
        SELECT 'collation', nspname, collname, '', json_build_array(format('%I.%I', nspname, collname)),
            format('CREATE COLLATION %I.%I (PROVIDER = %s, LOCALE = %L, DETERMINISTIC = %s)', nspname, collname,
                CASE collprovider WHEN 'i' THEN 'icu' WHEN 'b' THEN 'builtin' ELSE 'libc' END,
                coalesce(to_jsonb(o) ->> 'colllocale', to_jsonb(o) ->> 'colliculocale', collcollate::text),
                collisdeterministic::text), NULL
        FROM pg_collation o JOIN pg_namespace n ON n.oid = collnamespace WHERE {collations}
        UNION ALL
        SELECT 'sequence', nspname, relname, '', json_build_array(o.oid::regclass::text),
            format('CREATE SEQUENCE %s AS %s %s', o.oid::regclass, seqtypid::regtype, {SEQUENCE_OPTIONS}), NULL
        FROM pg_sequence JOIN pg_class o ON o.oid = seqrelid JOIN pg_namespace n ON n.oid = relnamespace WHERE {sequences}
        ORDER BY 1, 2, 3, 6"
    );
    query_json(reader, &query).await
}

/// Reads the objects that are not part of a table's definition, such as views and triggers. Their
/// `definition` is not executed, and may be a fragment: `pg_dump` supplies the statements.
pub(super) async fn others(reader: &mut CatalogSession<'_>) -> Result<Vec<OtherObject>> {
    let [relations, functions] = ["pg_class", "pg_proc"].map(is_standalone);
    let table = "json_build_object('schema', nspname, 'table', relname)";
    let query = format!(
        "SELECT CASE relkind WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' WHEN 'S' THEN 'sequence'
                ELSE 'foreign table' END AS kind, o.oid::regclass::text AS name, NULL::json AS table,
            CASE WHEN relkind IN ('v', 'm') THEN pg_get_viewdef(o.oid)
                ELSE (SELECT {SEQUENCE_OPTIONS} FROM pg_sequence WHERE seqrelid = o.oid) END AS definition
        FROM pg_class o JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind IN ('v', 'm', 'f', 'S') AND {relations}
            AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = o.oid AND deptype = 'a')
        UNION ALL
        SELECT CASE prokind WHEN 'p' THEN 'procedure' WHEN 'a' THEN 'aggregate' ELSE 'function' END,
            format('%I.%I', nspname, proname), NULL, CASE WHEN prokind <> 'a' THEN pg_get_functiondef(o.oid) END
        FROM pg_proc o JOIN pg_namespace n ON n.oid = pronamespace WHERE {functions} AND proname NOT LIKE 'highwater_watch_%'
        UNION ALL
        SELECT kind, name || ' of ' || relation::regclass, {table}, definition FROM (
            SELECT 'trigger' AS kind, tgname AS name, tgrelid AS relation, pg_get_triggerdef(oid) AS definition
            FROM pg_trigger WHERE NOT tgisinternal AND tgparentid = 0 AND tgname NOT LIKE 'highwater_watch_%'
            UNION ALL SELECT 'index', i.relname, indrelid, pg_get_indexdef(indexrelid)
            FROM pg_index JOIN pg_class i ON i.oid = indexrelid JOIN pg_class p ON p.oid = indrelid
            WHERE p.relispartition AND NOT i.relispartition
            UNION ALL SELECT CASE contype WHEN 'c' THEN 'check constraint' ELSE 'foreign key' END, conname, conrelid,
                pg_get_constraintdef(k.oid) FROM pg_constraint k JOIN pg_class p ON p.oid = conrelid
            WHERE p.relispartition AND contype IN ('c', 'f') AND conislocal AND conparentid = 0
            UNION ALL SELECT 'rule', rulename, ev_class, pg_get_ruledef(oid) FROM pg_rewrite WHERE rulename <> '_RETURN'
            UNION ALL SELECT 'policy', polname, polrelid, pg_get_expr(coalesce(polqual, polwithcheck), polrelid) FROM pg_policy
            UNION ALL SELECT 'inheritance', p.relname, inhrelid, format('INHERITS (%s)', inhparent::regclass)
            FROM pg_inherits JOIN pg_class p ON p.oid = inhparent AND relkind = 'r') attached
        JOIN pg_class c ON c.oid = coalesce(pg_partition_root(relation)::oid, relation)
        JOIN pg_namespace n ON n.oid = relnamespace
        UNION ALL
        SELECT 'event trigger', evtname, NULL, format('ON %s EXECUTE FUNCTION %s', evtevent, evtfoid::regprocedure)
        FROM pg_event_trigger
        ORDER BY 1, 2"
    );
    query_json(reader, &query).await
}
