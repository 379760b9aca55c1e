//! Names what the pipeline leaves out of the target, where that changes the applications' results.

use std::collections::BTreeSet;

use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Difference, Impact};
use highwater_pipeline_traits::text::plain;
use highwater_verify::{
    ColumnQuery, ColumnRow, CopyOptions, Database, Engine, Listed, Scope, TableName,
};
use serde_json::Value;

use super::SqlCutover;
use super::rehearsal::lineages;
use crate::checks::plan::schema::{failed, is_copied};
use crate::checks::verify::definitions::hidden_kinds;
use crate::definitions::differences::managed_tables;
use crate::definitions::{Omission, Reason};

/// The kinds of object that affect only speed or documentation.
const HARMLESS: [&str; 4] = ["index", "statistics", "comment", "partitioning"];

/// The prefixes of the sink's settings that store other values than the source has.
const CONVERSIONS: [&str; 2] = ["convert.", "time.truncate."];

/// The values with which such a setting loses nothing. `trim` applies only to another type.
pub(super) const LOSSLESS_VALUES: [&str; 5] = ["", "error", "false", "keep", "trim"];

const INHERITING_TABLES: &str = "SELECT DISTINCT nspname, relname FROM pg_inherits
    JOIN pg_class c ON c.oid = inhrelid JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind = 'r' AND NOT relispartition";

fn essential(name: &str, what: &str) -> Difference {
    Difference::new(name, what, Impact::Essential)
}

/// Describes an object that the copier has not created, and will not create later.
pub(super) fn lack_of(Omission { reason, kind, name, .. }: &Omission) -> Option<Difference> {
    let what = match reason {
        Reason::AtCutover => return None,
        Reason::Rejected(_) => "was rejected by the target",
        Reason::NeedsFull | Reason::Unsupported | Reason::Hidden => {
            "cannot be copied to the target"
        }
    };
    let impact = if HARMLESS.contains(&kind.as_str()) { Impact::Minor } else { Impact::Essential };
    Some(Difference::new(&format!("{kind} {name}"), what, impact))
}

/// Names the `left_out` tables. One name covers a schema of which nothing is copied.
fn left_out_tables(left_out: &[&TableName], all: &[Listed], copied: &[Listed]) -> Vec<Difference> {
    let left_out: BTreeSet<_> = left_out.iter().copied().collect();
    let schemas: BTreeSet<_> = copied.iter().map(|table| &table.name.schema).collect();
    let parents: BTreeSet<_> = copied.iter().flat_map(|table| &table.ancestors).collect();
    let is_missing = |name: &TableName| left_out.contains(name) && !parents.contains(name);

    let mut differences = Vec::new();
    for Listed { name, ancestors, .. } in all {
        // A partition goes with its table.
        if !is_missing(name) || ancestors.iter().any(is_missing) {
            continue;
        }
        differences.push(if schemas.contains(&name.schema) {
            essential(&format!("table {name}"), "is not copied by the pipeline")
        } else {
            essential(
                &format!("tables of schema {}", name.schema),
                "are not copied by the pipeline",
            )
        });
    }
    differences
}

/// Names the sink's settings under which the target has other values than the source.
fn conversions(sink: &Value) -> Vec<Difference> {
    let mut differences = Vec::new();
    for (key, value) in sink.as_object().into_iter().flatten() {
        let value = plain(value).trim().to_lowercase();
        if CONVERSIONS.iter().any(|start| key.starts_with(start))
            && !LOSSLESS_VALUES.contains(&value.as_str())
        {
            let what = format!("is {value}, so the target may have other values than the source");
            differences.push(essential(&format!("setting {key}"), &what));
        }
    }
    differences
}

/// Names the columns that the pipeline excludes or masks.
async fn hidden_columns(
    source: &mut Database,
    scope: Scope<'_>,
    options: &CopyOptions,
) -> Result<Vec<Difference>, CommandError> {
    let columns = ColumnQuery::without_details().in_own_database().read(source).await?;
    let mut differences = Vec::new();
    for ColumnRow { table, name, .. } in columns {
        if !options.ignores(&table, &name) {
            continue;
        }
        let Some(listed) = scope.tables.iter().find(|it| it.name == table) else { continue };
        if !listed.ancestors.iter().any(|parent| options.ignores(parent, &name)) {
            differences.push(essential(
                &format!("column {name} of {table}"),
                "is excluded or masked, so the target lacks its values, or the whole column",
            ));
        }
    }
    Ok(differences)
}

impl SqlCutover<'_> {
    /// Lists the tables, columns and values that the target does not get. Changes nothing.
    pub(super) async fn omitted_data(
        &mut self,
        pipeline: &Pipeline,
        all: &[Listed],
        options: &CopyOptions,
    ) -> Result<Vec<Difference>, CommandError> {
        let captured = self.captured(pipeline, all, options).await?;
        let scope = captured.scope();
        let mut source = self.connect_source().await?;

        let mut differences = left_out_tables(&captured.left_out, all, scope.tables);
        differences.extend(hidden_columns(&mut source, scope, options).await?);
        differences.extend(conversions(&pipeline.sink.config));
        for (label, cause) in hidden_kinds(&mut source).await? {
            let what = format!("may be missing in the target, because {cause}");
            differences.push(essential(&format!("hidden {label}"), &what));
        }

        if self.source.engine != self.target.engine {
            differences.extend(self.untranslated(pipeline, &mut source, scope, options).await?);
        }
        Ok(differences)
    }

    /// Lists what another engine lacks, apart from the objects that the copier has named.
    async fn untranslated(
        &self,
        pipeline: &Pipeline,
        source: &mut Database,
        scope: Scope<'_>,
        options: &CopyOptions,
    ) -> Result<Vec<Difference>, CommandError> {
        let mut differences = Vec::new();
        if is_copied(&pipeline.sink.config) {
            let managed = managed_tables(self.target.address(), &pipeline.sink.name).await;
            let managed = managed.map_err(|error| failed(error.into()))?;
            let is_managed = |name: &TableName| {
                managed
                    .iter()
                    .any(|it| it.schema.as_ref() == Some(&name.schema) && it.table == name.table)
            };
            for Listed { name, ancestors, .. } in scope.tables {
                if ancestors.is_empty() && !is_managed(name) {
                    differences.push(essential(
                        &format!("definition of table {name}"),
                        "is neither copied nor compared, because Highwater has not created the copy",
                    ));
                }
            }
        } else {
            let what = "are neither copied nor compared under the pipeline's settings";
            differences.push(essential("definitions", what));
        }

        if source.engine == Engine::Postgres {
            let is_hidden = |table: &TableName, column: &str| options.ignores(table, column);
            if source.select_large_objects(scope, is_hidden).await?.count > 0 {
                differences.push(essential("large objects", "cannot be copied to the target"));
            }

            let rows = source.rows(INHERITING_TABLES).await?;
            for [schema, table] in rows.into_iter().flat_map(<[String; 2]>::try_from) {
                let name = TableName { schema, table };
                if lineages(scope).any(|it| *it == name) {
                    let what = "does not include that table's rows in the target";
                    differences.push(essential(&format!("parent of {name}"), what));
                }
            }
        }
        Ok(differences)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn names(differences: Vec<Difference>) -> Vec<String> {
        differences.into_iter().map(|difference| difference.name).collect()
    }

    #[test]
    fn a_left_out_table_is_named_once_with_its_partitions_or_its_schema() {
        let table = |schema: &str, table: &str, ancestors: &[&Listed]| Listed {
            name: TableName { schema: schema.to_owned(), table: table.to_owned() },
            is_partitioned: false,
            ancestors: ancestors.iter().map(|parent| parent.name.clone()).collect(),
        };
        let visits = table("s", "visits", &[]);
        let early = table("s", "early", &[&visits]);
        let all = [table("s", "copied", &[]), visits, early, table("auth", "users", &[])];
        let left_out: Vec<_> = all[1..].iter().map(|table| &table.name).collect();

        let found = left_out_tables(&left_out, &all, &all[..1]);
        assert_eq!(names(found), ["table s.visits", "tables of schema auth"]);
    }

    #[test]
    fn only_a_rule_that_changes_values_is_a_difference() {
        let sink = json!({
            "convert.char.padding": "trim", "convert.infinities": "error", "convert.zero.dates": "null",
        });
        assert_eq!(names(conversions(&sink)), ["setting convert.zero.dates"]);
    }
}
