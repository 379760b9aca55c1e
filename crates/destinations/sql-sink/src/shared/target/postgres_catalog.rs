//! Reads the definitions of any number of PostgreSQL tables with one query.

use highwater_connector::advice;
use serde::Deserialize;

use super::postgres::Postgres;
use crate::error::{Cause, Result, code, stop};
use crate::shared::record::TableName;
use crate::shared::sql::{Column, Coupling, Marker, Reordering, SinkDialect as _, Table, literal};
use crate::shared::types::{ColumnType, Engine, Origin};

/// A SQL condition that is true if the table `c` has triggers, rules or foreign keys. Foreign keys
/// are implemented by triggers on both of their tables, and a partition can have its own.
const LINKED: &str = "relhasrules OR (relhastriggers OR relkind = 'p') AND EXISTS (
    SELECT FROM pg_catalog.pg_trigger WHERE tgname NOT LIKE 'highwater_watch_%'
    AND tgrelid IN (SELECT c.oid UNION ALL SELECT relid FROM pg_partition_tree(c.oid)))";

/// The modes of the triggers and rules that can fire in this session. The sink may switch to the
/// replica role for single statements, so that role's triggers always count.
const ENABLED: &str = "('A', 'R',
    CASE current_setting('session_replication_role') WHEN 'replica' THEN 'R' ELSE 'O' END)";

/// The table `c` and its partitions.
const TREE: &str = "(ARRAY(SELECT relid::oid FROM pg_partition_tree(c.oid)) || c.oid)";

/// Lists the columns of the table `c`, with domains replaced by their base types.
const COLUMNS: &str = "WITH RECURSIVE typed AS (
        SELECT attnum, atttypid AS type, atttypmod AS modifier FROM pg_catalog.pg_attribute
        WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped
        UNION ALL SELECT attnum, typbasetype, typtypmod FROM typed JOIN pg_catalog.pg_type t ON t.oid = type
        WHERE typtype = 'd')
    SELECT attname AS name, format_type(type, modifier) AS declared, format_type(type, -1) AS detail,
        NOT attnotnull AS is_nullable, attgenerated <> '' AS is_generated,
        atttypid = type AND attgenerated = '' AS can_widen, attidentity = 'a' AS is_identity,
        atthasdef OR attidentity <> '' AS has_default, a.attnum AS number,
        type IN ('text'::regtype, 'varchar'::regtype)
            AND EXISTS (SELECT FROM pg_catalog.pg_collation l WHERE l.oid = attcollation AND collisdeterministic)
            AS is_exact_text
    FROM typed JOIN pg_catalog.pg_attribute a ON attrelid = c.oid AND a.attnum = typed.attnum
    WHERE (SELECT typtype FROM pg_catalog.pg_type t WHERE t.oid = type) <> 'd'";

/// The columns of each unique or exclusion index of the table `c`, or null for an index that ON
/// CONFLICT cannot use.
///
/// An index that only a partition has is included, unless it is a primary key.
const KEYS: &str = "SELECT json_agg(
        CASE WHEN indisunique AND indisvalid AND indimmediate AND indpred IS NULL AND indexprs IS NULL
        AND indrelid = c.oid THEN (SELECT json_agg(attname ORDER BY attname) FROM pg_catalog.pg_attribute
              WHERE attrelid = indrelid AND attnum = ANY (indkey[:indnkeyatts - 1])) END
        ORDER BY indisprimary DESC, indexrelid)
    FROM pg_catalog.pg_index WHERE (indisunique OR indisexclusion) AND indrelid = ANY {tree}
        AND (indrelid = c.oid OR NOT indisprimary AND NOT EXISTS (SELECT FROM pg_catalog.pg_inherits WHERE inhrelid = indexrelid))";

/// The columns of each key `WITHOUT OVERLAPS` of the table `c`.
const TEMPORAL_KEYS: &str =
    "SELECT json_agg((SELECT json_agg(attname ORDER BY attname) FROM pg_catalog.pg_attribute
        WHERE attrelid = indrelid AND attnum = ANY (indkey[:indnkeyatts - 1])))
    FROM pg_catalog.pg_index WHERE indrelid = c.oid AND indisunique AND indisexclusion";

/// Returns the SQL expression for the [`Coupling`] of the table `c`, as a number: 0 for none, 1 for
/// checks, 2 for foreign key actions, and 3 for triggers or rules.
fn coupling() -> String {
    format!(
        "CASE WHEN NOT ({LINKED}) THEN 0
         WHEN EXISTS (SELECT FROM pg_catalog.pg_rewrite WHERE ev_class = c.oid AND ev_enabled::text IN {ENABLED}) THEN 3
         ELSE (SELECT coalesce(max(CASE WHEN NOT tgisinternal THEN 3
                 WHEN tgfoid::regproc::text ~ 'RI_FKey_(cascade|set)' THEN 2
                 WHEN tgfoid::regproc::text ~ 'RI_FKey_|unique_key_recheck' THEN 1 ELSE 3 END), 0)
             FROM pg_catalog.pg_trigger WHERE tgrelid = ANY {TREE} AND tgenabled::text IN {ENABLED}
                 AND tgname NOT LIKE 'highwater_watch_%') END"
    )
}

#[derive(Deserialize)]
struct CatalogColumnJson {
    name: String,
    declared: String,
    detail: String,
    is_nullable: bool,
    is_generated: bool,
    can_widen: bool,
    is_identity: bool,
    has_default: bool,
    number: u32,
    is_exact_text: bool,
}

#[derive(Deserialize)]
struct CatalogTableJson {
    /// The table's position among the wanted names, from 1.
    place: usize,
    kind: String,
    persistence: String,
    is_linked: bool,
    has_children: bool,
    primary_name: Option<String>,
    primary_key: Option<Vec<String>>,
    scope: Option<String>,
    oid: String,
    columns: Option<Vec<CatalogColumnJson>>,
    keys: Option<Vec<Option<Vec<String>>>>,
    temporal_keys: Option<Vec<Vec<String>>>,
    coupling: u8,
    parents: Vec<String>,
    /// Whether an index has a collation under which different texts can be equal.
    has_inexact_index: bool,
}

impl CatalogTableJson {
    fn into_table(self, name: &TableName) -> Result<Table> {
        // The kinds `r` and `p` are ordinary and partitioned tables. Persistence `p` is permanent, `u` unlogged.
        if !matches!(&*self.kind, "r" | "p") || self.persistence != "p" {
            let what = format!(
                "{name} is a view, a foreign table or an unlogged table, so it cannot commit with the checkpoint"
            );
            let remedy = match &*self.persistence {
                "u" => advice!(
                    "convert it: <sql>ALTER TABLE {} SET LOGGED</sql>",
                    Engine::Postgres.qualified(name)
                ),
                _ => "replace it with an ordinary table".into(),
            };
            return Err(stop(code::TABLE, what, remedy).caused_by(Cause::WrongObjectType));
        }

        let columns = self.columns.unwrap_or_default();
        let indexes = self.keys.unwrap_or_default();
        let exact = columns.iter().filter(|it| it.is_exact_text && !self.has_inexact_index);
        let reordering = Reordering {
            coupling: match self.coupling {
                0 => Coupling::None,
                1 => Coupling::Checks,
                2 => Coupling::Actions,
                _ => Coupling::Triggers,
            },
            parents: self.parents,
            temporal_keys: self.temporal_keys.unwrap_or_default(),
            exact_texts: exact.map(|column| column.name.clone()).collect(),
        };

        let column = |found: CatalogColumnJson| Column {
            kind: ColumnType::parse(Origin::Postgres, &found.declared).kind,
            name: found.name,
            declared: found.declared,
            detail: found.detail,
            is_nullable: found.is_nullable,
            is_generated: found.is_generated,
            is_identity: found.is_identity,
            can_widen: found.can_widen,
            has_default: found.has_default,
            number: found.number,
        };

        let drop = |name: String| format!("DROP CONSTRAINT {}", Engine::Postgres.quoted(&name));
        Ok(Table {
            name: name.clone(),
            columns: columns.into_iter().map(column).collect(),
            // A temporal key is both a key and an exclusion constraint.
            unique_count: indexes.len() + reordering.temporal_keys.len(),
            keys: indexes.into_iter().flatten().collect(),
            is_linked: self.is_linked,
            primary_key: self.primary_name.map(drop).zip(self.primary_key),
            is_inherited: self.kind == "r" && self.has_children,
            marker: Marker { scope: self.scope.unwrap_or_default(), table: self.oid },
            reordering,
        })
    }
}

/// Returns a table expression with the columns `name` and `place`, which counts from 1.
pub(super) fn listed(names: &[&TableName]) -> String {
    let names: Vec<_> =
        names.iter().map(|name| literal(&Engine::Postgres.qualified(name))).collect();
    format!("unnest(ARRAY[{}]::text[]) WITH ORDINALITY wanted(name, place)", names.join(", "))
}

impl Postgres {
    /// Returns the definition of each table that exists, or the reason why it cannot be written.
    pub(super) async fn describe(&mut self, names: &[&TableName]) -> Result<Vec<Result<Table>>> {
        let wanted = listed(names);
        let keys = KEYS.replace("{tree}", TREE);
        let coupling = coupling();
        let sql = format!(
            "SELECT to_json(found) FROM (SELECT place, relkind AS kind, relpersistence AS persistence,
                {LINKED} AS is_linked, relhassubclass AS has_children, k.conname AS primary_name,
                (SELECT json_agg(attname) FROM pg_catalog.pg_attribute WHERE attrelid = k.conrelid AND attnum = ANY (k.conkey))
                    AS primary_key,
                to_regclass('highwater_tables')::oid::text AS scope, c.oid::text AS oid,
                (SELECT json_agg(own ORDER BY own.number) FROM ({COLUMNS}) own) AS columns, ({keys}) AS keys,
                ({TEMPORAL_KEYS}) AS temporal_keys, {coupling} AS coupling,
                ARRAY(SELECT p.relname::text FROM pg_catalog.pg_constraint f JOIN pg_catalog.pg_class p ON p.oid = f.confrelid
                    WHERE f.conrelid = c.oid) AS parents,
                EXISTS (SELECT FROM pg_catalog.pg_index, unnest(indcollation::oid[]) used WHERE indrelid = c.oid
                    AND NOT (SELECT collisdeterministic FROM pg_catalog.pg_collation l WHERE l.oid = used)) AS has_inexact_index
             FROM {wanted} JOIN pg_catalog.pg_class c ON c.oid = to_regclass(wanted.name)
             LEFT JOIN pg_catalog.pg_constraint k ON k.conrelid = c.oid AND k.contype = 'p') found"
        );

        let table = |json: &String| {
            let found = serde_json::from_str::<CatalogTableJson>(json).ok();
            let name = found.as_ref().and_then(|found| names.get(found.place.checked_sub(1)?));
            let (name, found) = name.zip(found).ok_or_else(|| {
                let what = "the target's catalog has an unexpected form";
                stop(code::TABLE, what, "use a supported version of PostgreSQL as the target")
            })?;
            Ok(found.into_table(name))
        };
        self.query(&sql).await?.concat().iter().map(table).collect()
    }
}

/// Returns a query for those `tables` whose definition has changed in a way that `assumption` rules
/// out, or whose inheritance has changed.
pub(super) fn changed_tables(tables: &[&Table], assumption: super::Assumption) -> String {
    let row = |table: &&Table| {
        let name = literal(&Engine::Postgres.qualified(&table.name));
        let coupling = table.reordering.coupling as u8;
        format!("({name}, {}, {}, {coupling})", table.is_inherited, table.is_linked)
    };
    let is_broken = match assumption {
        super::Assumption::Inheritance => "false".to_owned(),
        super::Assumption::Links => format!("NOT is_linked AND ({LINKED})"),
        super::Assumption::Coupling => format!("{} > coupling", coupling()),
    };

    format!(
        "SELECT name FROM (VALUES {}) described(name, is_inherited, is_linked, coupling)
         WHERE (SELECT (relkind = 'r' AND relhassubclass) <> is_inherited OR {is_broken}
                FROM pg_catalog.pg_class c WHERE c.oid = to_regclass(name))",
        tables.iter().map(row).collect::<Vec<_>>().join(", ")
    )
}
