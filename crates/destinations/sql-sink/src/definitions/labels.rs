//! Removes the labels that the source has renamed or dropped from a PostgreSQL target's enum types.
//!
//! PostgreSQL cannot drop a label, and a rename would be a guess that changes rows. So the type is
//! replaced, which succeeds only once the sink has rewritten every row that had the label.

use super::changes::DdlChange;
use super::model::{DefinedColumn, DefinedTable, DefinitionCatalog, Prerequisite, Reason};
use super::runner::DdlRunner;
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::sql::{SinkDialect as _, literal};
use crate::shared::types::Engine;

const ENGINE: Engine = Engine::Postgres;

/// The name of the outdated type during its replacement.
const OUTDATED_TYPE: &str = "highwater_outdated_type";

/// Replaces the `needed` types that have surplus labels in the target, or reports them as rejected.
/// `tables` are the copies that Highwater has created.
pub(super) async fn remove_surplus(
    runner: &mut DdlRunner<'_>,
    target: &DefinitionCatalog,
    needed: &[&Prerequisite],
    tables: &[&DefinedTable],
) -> Result<()> {
    settle_claims(runner, target).await?;
    for actual in target.prerequisites.iter().filter(|enum_type| !enum_type.labels.is_empty()) {
        let is_wanted =
            |enum_type: &&&Prerequisite| enum_type.is_same(actual) && !enum_type.labels.is_empty();
        let Some(wanted) = needed.iter().find(is_wanted) else { continue };
        let surplus = actual.labels.iter().filter(|label| !wanted.labels.contains(label));
        let surplus: Vec<_> = surplus.map(|label| literal(label)).collect();
        if surplus.is_empty() {
            continue;
        }

        let name = actual.references.concat();
        let cause = if !is_replaceable(runner, actual, tables).await? {
            "Highwater did not create the type, or other objects than its tables use it".to_owned()
        } else if is_label_stored(runner, &name, &surplus, tables).await? {
            "rows of the target still have such a label".to_owned()
        } else {
            runner.store().claim(vec![format!("type {name}")]).await?;
            let sql = replacement_sql(actual, wanted, tables);
            let error = runner.attempt(&sql, None).await?;
            settle_claims(runner, target).await?;
            let Some(error) = error else { continue };
            error.what.clone()
        };

        let what = format!("the removal of {}, which the source no longer has", surplus.join(", "));
        runner.rejected.push(DdlChange::new("type", &name, what).omitted(Reason::Rejected(cause)));
    }
    Ok(())
}

/// Records the claimed enum types by their OIDs. A claim has only a name, so it would also cover a
/// type that the operator puts in the place of Highwater's.
async fn settle_claims(runner: &mut DdlRunner<'_>, target: &DefinitionCatalog) -> Result<()> {
    let enums: Vec<_> =
        target.prerequisites.iter().filter(|enum_type| !enum_type.labels.is_empty()).collect();
    if enums.is_empty() {
        return Ok(());
    }

    let stored = runner.store().ledger().await?;
    let mut ledger = stored.clone();
    for enum_type in enums {
        let name = enum_type.references.concat();
        let keys =
            [&name, &in_schema_of(enum_type, &enum_type.name)].map(|name| format!("type {name}"));
        if keys.iter().any(|key| ledger.claims.contains(key)) {
            ledger.claims.retain(|key| !keys.contains(key));
            for id in runner.target.query(&id_query(&name)).await?.concat() {
                ledger.add_id(id);
            }
        }
    }
    if ledger == stored { Ok(()) } else { runner.store().set_ledger(&ledger).await }
}

/// Returns the query for a type's id in the ledger.
fn id_query(name: &str) -> String {
    format!(
        "SELECT concat('type ', tableoid, ':', oid, ' ', {0}) FROM pg_type t WHERE oid = to_regtype({0})",
        literal(name)
    )
}

fn in_schema_of(enum_type: &Prerequisite, name: &str) -> String {
    ENGINE.qualified(&TableName { schema: Some(enum_type.schema.clone()), table: name.to_owned() })
}

/// Returns true if Highwater has created a type, and only the columns of `tables` use it. Any other
/// user would make the replacement fail after it has rewritten the tables.
async fn is_replaceable(
    runner: &mut DdlRunner<'_>,
    enum_type: &Prerequisite,
    tables: &[&DefinedTable],
) -> Result<bool> {
    let name = enum_type.references.concat();
    let oid =
        |table: &&DefinedTable| format!("to_regclass({})", literal(&ENGINE.qualified(&table.name)));
    let sql = format!(
        "{} AND NOT EXISTS (
             SELECT FROM pg_depend WHERE refclassid = t.tableoid AND refobjid IN (t.oid, typarray) AND deptype = 'n'
             AND classid <> 'pg_attrdef'::regclass
             AND coalesce(pg_partition_root(objid)::oid, objid) <> ALL (ARRAY[{}]::oid[]))",
        id_query(&name),
        tables.iter().map(oid).collect::<Vec<_>>().join(", ")
    );
    let Some(id) = runner.target.query(&sql).await?.concat().pop() else { return Ok(false) };
    Ok(runner.store().ledger().await?.has_id(&id))
}

fn columns_of<'a>(
    table: &'a DefinedTable,
    type_name: &str,
) -> impl Iterator<Item = &'a DefinedColumn> {
    table.columns.iter().filter(move |column| column.declared.trim_end_matches("[]") == type_name)
}

/// Returns true if a row has one of the `labels`. Unlike a failing replacement, this blocks no reader.
async fn is_label_stored(
    runner: &mut DdlRunner<'_>,
    type_name: &str,
    labels: &[String],
    tables: &[&DefinedTable],
) -> Result<bool> {
    for table in tables {
        for column in Vec::from_iter(columns_of(table, type_name)) {
            let sql = format!(
                "SELECT 1 FROM {} WHERE ARRAY[{}]::text[] && ARRAY[{}] LIMIT 1",
                ENGINE.qualified(&table.name),
                ENGINE.quoted(&column.name),
                labels.join(", ")
            );
            if !runner.target.query(&sql).await?.is_empty() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns the SQL that renames the outdated type, creates the wanted one, converts the columns to it, and
/// drops the outdated one.
fn replacement_sql(
    actual: &Prerequisite,
    wanted: &Prerequisite,
    tables: &[&DefinedTable],
) -> String {
    let name = actual.references.concat();
    let mut statements =
        vec![format!("ALTER TYPE {name} RENAME TO {OUTDATED_TYPE}"), wanted.sql.clone()];
    for table in tables {
        let mut clauses = Vec::new();
        for column in columns_of(table, &name) {
            let quoted = ENGINE.quoted(&column.name);
            let declared = &column.declared;
            clauses.push(format!("ALTER {quoted} DROP DEFAULT"));
            clauses
                .push(format!("ALTER {quoted} TYPE {declared} USING {quoted}::text::{declared}"));
            if !column.default.is_empty() {
                clauses.push(format!("ALTER {quoted} SET DEFAULT {}", column.default));
            }
        }

        if !clauses.is_empty() {
            let table = ENGINE.qualified(&table.name);
            statements.push(format!("ALTER TABLE {table} {}", clauses.join(", ")));
        }
    }

    statements.push(format!("DROP TYPE {}", in_schema_of(actual, OUTDATED_TYPE)));
    statements.join("; ")
}
