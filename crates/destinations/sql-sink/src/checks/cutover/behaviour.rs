//! Names the columns that behave differently in the target, although their values are equal.

use std::collections::BTreeMap;

use highwater_pipeline_traits::kind::{Difference, Impact};
use highwater_verify::{ColumnQuery, ColumnRow, Database, Engine, Error, TableName};

use crate::checks::plan::obstacles::listed;

/// The fields of a [`Column`] after its name. Any trigger before an update may set the time, and any
/// trigger before an insert may supply a value. The bits of `tgtype` are 1 for a row trigger, 2 for
/// `BEFORE`, 4 for `INSERT` and 16 for `UPDATE`.
const POSTGRES_DETAILS: [&str; 5] = [
    "''",
    "(atttypid IN (SELECT oid FROM pg_type WHERE typname = 'citext')
        OR attcollation IN (SELECT oid FROM pg_collation WHERE NOT collisdeterministic))::int",
    "EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgtype & 19 = 19)::int",
    "(attgenerated <> '')::int",
    "(attnotnull AND NOT atthasdef AND attidentity = ''
        AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgtype & 7 = 7))::int",
];

const MYSQL_DETAILS: [&str; 5] = [
    "collation_name",
    "RIGHT(collation_name, 3) = '_ci'",
    "LOWER(extra) LIKE '%on update%'",
    "generation_expression <> ''",
    "is_nullable = 'NO' AND column_default IS NULL AND extra = ''",
];

struct Column {
    name: String,
    /// MySQL's collation.
    collation: String,
    ignores_case: bool,
    /// Whether an update sets the column to the current time.
    is_set_on_update: bool,
    is_generated: bool,
    /// Whether an insert that omits the column fails.
    is_required: bool,
}

#[derive(Default)]
pub(super) struct BehaviourFindings {
    pub(super) differences: Vec<Difference>,
    /// The consequences of objects that the target lacks.
    pub(super) notes: Vec<String>,
}

async fn read(database: &mut Database) -> Result<BTreeMap<TableName, Vec<Column>>, Error> {
    let query = ColumnQuery::with_details(POSTGRES_DETAILS, MYSQL_DETAILS).in_own_database();

    let mut tables = BTreeMap::<_, Vec<_>>::new();
    for ColumnRow { table, name, details } in query.read(database).await? {
        let [collation, ignores_case, is_set_on_update, is_generated, is_required] = details;
        let column = Column {
            name,
            collation,
            ignores_case: ignores_case == "1",
            is_set_on_update: is_set_on_update == "1",
            is_generated: is_generated == "1",
            is_required: is_required == "1",
        };
        tables.entry(table).or_default().push(column);
    }
    Ok(tables)
}

/// Compares the columns of `copies`. The target has its triggers only once the sink is stopped.
pub(super) async fn compare(
    source: &mut Database,
    target: &mut Database,
    copies: &BTreeMap<TableName, TableName>,
    is_sink_stopped: bool,
) -> Result<BehaviourFindings, Error> {
    let engines = [source.engine, target.engine];
    let mut findings = BehaviourFindings::default();
    if engines == [Engine::Postgres; 2] {
        return Ok(findings);
    }

    let is_mysql_to_postgres = engines == [Engine::MySql, Engine::Postgres];
    let originals = read(source).await?;
    let existing = read(target).await?;
    // One difference covers all columns with the same cause.
    let mut groups = BTreeMap::<[String; 2], Vec<String>>::new();
    let mut add =
        |cause: [String; 2], name: &str| groups.entry(cause).or_default().push(name.to_owned());
    let needs_quotes = || {
        ["names with upper case", "need quotes, because PostgreSQL folds the others to lower case"]
            .map(str::to_owned)
    };
    let mut unstamped = Vec::new();

    for (table, copy) in copies {
        let Some((columns, target_columns)) = originals.get(table).zip(existing.get(copy)) else {
            continue;
        };
        if is_mysql_to_postgres && copy.table != copy.table.to_ascii_lowercase() {
            add(needs_quotes(), &copy.to_string());
        }

        for column in columns {
            let lower = column.name.to_lowercase();
            let named = |name: &str| target_columns.iter().find(|copied| copied.name == name);
            let Some(copied) = named(&column.name).or_else(|| named(&lower)) else { continue };
            let name = format!("{copy}.{}", copied.name);
            if is_mysql_to_postgres && copied.name != lower && named(&lower).is_some() {
                let what =
                    format!("has the source's values, but a query without quotes reads {lower}");
                findings.differences.push(Difference::new(
                    &format!("column {name}"),
                    what,
                    Impact::Essential,
                ));
            } else if is_mysql_to_postgres && copied.name != copied.name.to_ascii_lowercase() {
                add(needs_quotes(), &name);
            }

            // Within one engine, the comparison of definitions finds this.
            if source.engine != target.engine && column.is_generated && copied.is_required {
                findings.differences.push(lost_expression(copy, copied));
            }

            if is_mysql_to_postgres
                && is_sink_stopped
                && column.is_set_on_update
                && !copied.is_set_on_update
            {
                unstamped.push(name.clone());
            }

            if let Some(cause) = comparison_change(column, copied) {
                add(cause, &name);
            }
        }
    }

    for ([name, what], columns) in groups {
        let what = format!("{what}: {}", listed(&columns));
        findings.differences.push(Difference::new(&name, what, Impact::Essential));
    }
    if !unstamped.is_empty() {
        findings.notes.push(format!(
            "the target has no trigger in place of ON UPDATE CURRENT_TIMESTAMP for: {}",
            listed(&unstamped)
        ));
    }
    Ok(findings)
}

fn lost_expression(table: &TableName, column: &Column) -> Difference {
    let name = format!("expression of column {} of {table}", column.name);
    let what = "is missing in the target, where the column is NOT NULL, so the applications' inserts \
                would fail (make it a generated column there, or in PostgreSQL fill it with a trigger)";
    Difference::new(&name, what, Impact::Essential)
}

/// Returns the name and the description of the difference, if the target compares a column's text differently.
fn comparison_change(source: &Column, target: &Column) -> Option<[String; 2]> {
    let old = &source.collation;
    let new = &target.collation;
    let what = match (source.ignores_case, target.ignores_case) {
        (true, false) => "ignores case, but searches in the target are exact for".to_owned(),
        (false, true) => "respects case, but searches in the target ignore it for".to_owned(),
        _ if old == new || old.is_empty() || new.is_empty() => return None,
        _ => format!("is replaced by {new}, which may compare some characters differently, for"),
    };
    let name = if old.is_empty() { "of the source" } else { old };
    Some([format!("collation {name}"), what])
}
