//! Keeps a capture from taking tables away from the other readers of its source. No I/O.

use highwater_api::overview::{ServerOverview, StepKind};
use highwater_control::error::CommandError;
use highwater_control::kind::name_taken;
use serde_json::Value;

use crate::source::lists;
use crate::source::plan::{Plan, TABLES};

/// Returns true unless the overview proves that only the capture's own stream and `webhook` read
/// the source connector `name`.
pub(super) fn has_other_readers(
    overview: Option<&ServerOverview>,
    name: &str,
    webhook: Option<&str>,
) -> bool {
    let Some(overview) = overview.filter(|it| it.pipelines_complete) else { return true };
    let own = overview.pipelines.iter().find(|it| it.sources.iter().any(|step| step.name == name));
    own.is_none_or(|pipeline| {
        pipeline.readers.iter().any(|reader| match reader.kind {
            StepKind::Stream => reader.name != name,
            StepKind::Sink => Some(&*reader.name) != webhook,
            _ => true,
        })
    })
}

/// Adds the `stored` connector's tables to those of `config`.
pub(super) fn keep_tables(
    plan: &Plan,
    stored: &Value,
    config: &mut Value,
) -> Result<(), CommandError> {
    let (tables, databases) = (plan.key(TABLES), plan.form.database_key());
    for key in [databases, tables] {
        let [old, new] = [stored, &*config].map(|it| it[key].as_str().unwrap_or_default());
        // An empty list selects everything.
        if !old.is_empty() && !new.is_empty() {
            config[key] = lists::union(old, new).into();
        }
    }
    if stored[tables].as_str().is_none_or(str::is_empty) {
        // Without a list of tables, a further database would be captured whole.
        if stored[databases] != config[databases] {
            let what =
                format!("connector {} has other readers, and captures other databases", plan.name);
            return Err(name_taken(what, "name only tables of its databases"));
        }
        if let Some(settings) = config.as_object_mut() {
            settings.shift_remove(tables);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::source::tests::plan;

    /// Returns the lists of databases and tables after a second command with `--tables`.
    fn kept(first: &[&str], tables: &str) -> Result<Value, CommandError> {
        let url = "mysql://u@h/shop";
        let stored = json!(plan(&[&[url], first].concat())?.config(None)?);
        let second = plan(&[url, "--tables", tables])?;
        let mut config = json!(second.config(Some(&stored))?);
        keep_tables(&second, &stored, &mut config)?;
        Ok(json!([config["database.include.list"], config[TABLES]]))
    }

    #[test]
    fn a_shared_source_loses_no_table_and_gains_only_the_named_ones() {
        assert_eq!(kept(&[], "a").unwrap(), json!(["shop", null]));
        assert_eq!(kept(&["--tables", "a,x.b"], "a").unwrap(), json!(["shop,x", r"shop\.a,x\.b"]));
        assert_eq!(kept(&["--tables", "a"], "b").unwrap(), json!(["shop", r"shop\.a,shop\.b"]));
        assert_eq!(kept(&[], "x.b").unwrap_err().code, "CONNECTOR_EXISTS");
    }
}
