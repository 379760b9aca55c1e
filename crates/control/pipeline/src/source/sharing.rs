//! Keeps a command from silently taking tables away from the other readers of its source.

use highwater_api::overview::{ServerOverview, Step, StepKind};
use highwater_cdc::filter::NameFilter;
use highwater_connector::{name_parts, name_pattern, patterns};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::name_taken;
use highwater_pipeline_traits::server::tables::described_tables;
use highwater_pipeline_traits::server::{Server, fetch};
use highwater_pipeline_traits::text::safe;
use serde_json::{Value, json};

use crate::source::lists;
use crate::source::plan::{SourceConfigBuilder, TABLES, tables_of};

/// Returns true unless the overview shows that only the command's own `stream` and `sink` read the
/// source connector `name`.
async fn has_other_readers(
    api: &dyn Server,
    name: &str,
    stream: Option<&str>,
    sink: Option<&str>,
) -> bool {
    readers(api, name).await.is_none_or(|readers| {
        readers.iter().any(|reader| match reader.kind {
            StepKind::Stream => Some(&*reader.name) != stream,
            StepKind::Sink => Some(&*reader.name) != sink,
            _ => true,
        })
    })
}

/// Returns the readers of the source connector `name`, if the overview shows all of them.
pub(super) async fn readers(api: &dyn Server, name: &str) -> Option<Vec<Step>> {
    let overview = fetch::<ServerOverview>(api, "/highwater/v1/overview/granted").await;
    let mut pipelines = overview.ok().filter(|it| it.pipelines_complete)?.pipelines.into_iter();
    Some(pipelines.find(|it| it.sources.iter().any(|step| step.name == name))?.readers)
}

/// Names the destinations of the source connector `name`, as far as its `readers` are known.
pub(super) fn destinations(name: &str, readers: Option<&[Step]>) -> String {
    let readers = readers.into_iter().flatten();
    let named: Vec<_> = readers.map(|it| format!("{} {}", it.kind.as_str(), it.name)).collect();
    if named.is_empty() {
        format!("every destination of {name}")
    } else {
        format!("every destination of {name}: {}", safe(named.join(", ")))
    }
}

/// Warns if the new tables of a replication also apply to other readers.
pub(crate) async fn warn_other_readers(api: &dyn Server, source: &str, sink: &str) {
    if has_other_readers(api, source, None, Some(sink)).await {
        api.operator().warn(&format!(
            "the new list of tables also applies to the other readers of connector {source}, and \
             their copies of a removed table are no longer updated"
        ));
    }
}

/// Makes a capture keep the `stored` tables if others may read them. Returns the requested tables
/// if the source then has more.
pub(crate) async fn share(
    api: &dyn Server,
    plan: &mut SourceConfigBuilder,
    stored: &Value,
    webhook: Option<&str>,
) -> Result<Option<NameFilter>, CommandError> {
    let name = plan.name.clone();
    let key = plan.key(TABLES);
    let requested = json!(plan.config(Some(stored))?);
    if list(&requested, key).is_empty()
        || stored[key] == requested[key]
        || !has_other_readers(api, &name, Some(&name), webhook).await
    {
        return Ok(None);
    }

    keep_tables(plan, stored, &requested)?;
    let config = json!(plan.config(Some(stored))?);
    // An empty list selects all tables.
    let is_wider = list(&config, key).is_empty()
        || !lists::difference(list(&config, key), list(&requested, key)).is_empty();
    if is_wider && webhook.is_some() {
        let what = format!(
            "connector {name} has other readers, so the webhook would also get their tables"
        );
        return Err(name_taken(what, "omit --tables"));
    }

    let print_filter = filter_of(list(&requested, key))?;
    if stored[key] != config[key] {
        api.operator()
            .warn(&format!("the other readers of connector {name} will also get any added table"));
    } else if let Ok(all) = described_tables(api, &name).await {
        for pattern in patterns(list(&requested, key)) {
            let filter = filter_of(&pattern)?;
            if !all.iter().any(|table| selects(&filter, table)) {
                let table = lists::names(&[pattern]);
                api.operator().warn(&format!("connector {name} has read no table {table} so far"));
            }
        }
    }

    if is_wider {
        api.operator().note(&format!("Connector {name} keeps its tables for its other readers, so --tables narrows only the printing."));
    }
    Ok(is_wider.then_some(print_filter))
}

/// Returns true if a list of tables has the table with this qualified name.
pub(crate) fn selects(filter: &NameFilter, table: &str) -> bool {
    let parts = name_parts(table);
    // Some sources put the database's name first, and their patterns leave it out.
    let short = &parts[parts.len().saturating_sub(2)..];
    filter.accepts(&parts.join(".")) || filter.accepts(&short.join("."))
}

fn list<'a>(config: &'a Value, key: &str) -> &'a str {
    config[key].as_str().unwrap_or_default()
}

fn filter_of(tables: &str) -> Result<NameFilter, CommandError> {
    NameFilter::new(&patterns(tables), &[], false).map_err(|error| {
        CommandError::usage(format!("a table list has an invalid regular expression: {error}"))
    })
}

/// Makes the plan select the `stored` tables, and the `requested` ones that they lack.
fn keep_tables(
    plan: &mut SourceConfigBuilder,
    stored: &Value,
    requested: &Value,
) -> Result<(), CommandError> {
    let tables_key = plan.key(TABLES);
    let databases_key = plan.form.database_key();
    let databases = lists::union(list(stored, databases_key), list(requested, databases_key));

    let tables = list(stored, tables_key);
    if matches!(tables, "" | ".*") {
        // Such a connector would capture a further database whole.
        if databases != list(stored, databases_key) {
            let what =
                format!("connector {} has other readers, and captures other databases", plan.name);
            return Err(name_taken(what, "name only tables of its databases"));
        }
        plan.given.shift_remove(tables_key);
    } else {
        // A needless entry would restart the source.
        let captured = filter_of(tables)?;
        let mut added = patterns(list(requested, tables_key));
        added.retain(|pattern| {
            // A pattern is needless if it is one plain name that is already captured.
            let table = tables_of(pattern);
            name_pattern(&table) != *pattern || !captured.accepts(&table)
        });
        plan.given.insert(tables_key.to_owned(), lists::union(tables, &added.join(",")).into());
    }

    plan.given.entry(databases_key).and_modify(|list| *list = databases.into());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::tests::plan;

    /// Returns the lists of databases and tables after a second command with `--tables`.
    fn kept(first: &[&str], tables: &str) -> Result<Value, CommandError> {
        let url = "mysql://u@h/shop";
        let stored = json!(plan(&[&[url], first].concat())?.config(None)?);
        let mut second = plan(&[url, "--tables", tables])?;
        let requested = json!(second.config(Some(&stored))?);
        keep_tables(&mut second, &stored, &requested)?;
        let config = json!(second.config(Some(&stored))?);
        Ok(json!([config["database.include.list"], config[TABLES]]))
    }

    #[test]
    fn a_shared_source_loses_no_table_and_gains_only_the_named_ones() {
        assert_eq!(kept(&[], "a").unwrap(), json!(["shop", null]));
        assert_eq!(kept(&["--tables", "a,x.b"], "a").unwrap(), json!(["shop,x", r"shop\.a,x\.b"]));
        assert_eq!(kept(&["--tables", "a"], "b").unwrap(), json!(["shop", r"shop\.a,shop\.b"]));
        assert_eq!(kept(&["--tables", "a*"], "ab").unwrap(), json!(["shop", r"shop\.a.*"]));
        assert_eq!(kept(&[], "x.b").unwrap_err().code, "CONNECTOR_EXISTS");
    }
}
