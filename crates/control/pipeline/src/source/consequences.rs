//! Reports the data that a changed source reveals, hides or stops updating, and the affected destinations (rule U8).

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_api::overview::StepKind;
use highwater_api::target::SinkTarget;
use highwater_api::topics::{DescribedTable, SourceTables};
use highwater_cdc::decode::JournalField;
use highwater_cdc::filter::Patterns;
use highwater_connector::{name_parts, patterns};
use highwater_database::Engine;
use highwater_pipeline_traits::error::{CommandError, within};
use highwater_pipeline_traits::if_found;
use highwater_pipeline_traits::server::{Server, fetch, own_path};
use highwater_pipeline_traits::text::safe;
use serde_json::Value;

use super::lists::{difference, names};
use super::plan::{EXCLUDED_COLUMNS, SourceConfigBuilder, TABLES, exclusions};
use super::sharing::{destinations, readers};

const INCLUDED_COLUMNS: &str = "column.include.list";
const MASK: &str = "column.mask.";
const TRUNCATION: &str = "column.truncate.to.";

/// Maximum time for the advice about one target. A new exclusion waits for it.
const CLEARING_TIMEOUT: Duration = Duration::from_secs(20);

/// The lists of tables, schemas and databases that a source leaves out.
const EXCLUDED_TABLES: [&str; 5] = [
    "table.exclude.list",
    "schema.exclude.list",
    "database.exclude.list",
    "cdc.tables.exclude",
    "cdc.users.exclude",
];

fn list<'a>(config: &'a Value, key: &str) -> &'a str {
    config[key].as_str().unwrap_or_default()
}

fn keys<'a>(config: &'a Value, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    let all = config.as_object().into_iter().flatten();
    all.map(|(key, _)| key.as_str()).filter(move |key| key.starts_with(prefix))
}

/// Returns the number of characters that a truncation's key keeps.
fn kept_length(key: &str) -> Option<u64> {
    key.strip_prefix(TRUNCATION)?.strip_suffix(".chars")?.parse().ok()
}

/// Describes what the destinations newly receive or lose, apart from new exclusions of columns.
/// Keys are not printed, because that of a hash mask contains its salt.
fn changes(before: &Value, after: &Value, tables_key: &str) -> Vec<String> {
    let removed = |key: &str| difference(list(before, key), list(after, key));
    let added = |key: &str| difference(list(after, key), list(before, key));
    let mut lines = Vec::new();
    let mut describe = |text: &str, entries: Vec<String>| {
        if !entries.is_empty() {
            lines.push(format!("{text} {}", names(&entries)));
        }
    };
    describe("no longer excluding", removed(EXCLUDED_COLUMNS));

    let concealing = keys(after, MASK).chain([EXCLUDED_COLUMNS]);
    let concealed: Vec<_> = concealing.flat_map(|key| patterns(list(after, key))).collect();
    let is_exposed = |entry: &String| !concealed.contains(entry);
    describe(
        "no longer masking",
        keys(before, MASK).flat_map(removed).filter(is_exposed).collect(),
    );

    for key in keys(before, TRUNCATION) {
        // Only one truncation applies to a column, so a second, longer one can take its place.
        let longer = keys(after, TRUNCATION).filter(|other| kept_length(other) > kept_length(key));
        let lengthened: Vec<_> = longer.flat_map(added).collect();
        let is_shortened = |entry: &String| {
            let mut shorter =
                keys(after, TRUNCATION).filter(|it| kept_length(it) <= kept_length(key));
            shorter.any(|other| patterns(list(after, other)).contains(entry))
        };
        let mut entries = patterns(list(before, key));
        entries.retain(|it| is_exposed(it) && (lengthened.contains(it) || !is_shortened(it)));
        describe("revealing more of the truncated values of", entries);
    }

    for key in EXCLUDED_TABLES {
        describe("no longer updating", added(key));
        describe("no longer excluding", removed(key));
    }

    let mut others = Vec::new();
    for key in [INCLUDED_COLUMNS, tables_key, "schema.include.list"] {
        let [old, new] = [before, after].map(|config| patterns(list(config, key)));
        match (old.is_empty(), new.is_empty()) {
            (true, true) => {}
            (true, false) => describe("no longer updating anything but", new),
            (false, true) => others.push(format!("revealing everything that {key} left out")),
            (false, false) => {
                describe("no longer updating", removed(key));
                // Adding a table is the ordinary way to extend a pipeline.
                if key == INCLUDED_COLUMNS {
                    describe("revealing", added(key));
                }
            }
        }
    }
    lines.extend(others);
    lines
}

/// Returns the statements that delete the `excluded` fields from a database's copy of ServiceNow's journal.
/// The sink itself clears the columns.
fn clearing_statements(
    target: &SinkTarget,
    source: &str,
    tables: &[DescribedTable],
    excluded: &Patterns,
) -> BTreeSet<String> {
    let engine = match target.target.as_ref().map(|place| place.system.as_str()) {
        Some("PostgreSQL") => Engine::Postgres,
        Some("MySQL or MariaDB") => Engine::MySql,
        _ => return BTreeSet::new(),
    };

    let feeds = target.feeds.iter().filter(|feed| feed.source.as_deref() == Some(source));
    let copies: Vec<_> = feeds.flat_map(|feed| &feed.tables).collect();
    let journal = copies.iter().find(|copy| copy.table == JournalField::TABLE);
    let Some(journal) = journal.and_then(|copy| copy.target.as_deref()) else {
        return BTreeSet::new();
    };

    let statements = copies.iter().filter_map(|copy| {
        let table = tables.iter().find(|table| table.table == copy.table)?;
        journal_deletion(engine, table, copy.target.as_deref()?, journal, excluded)
    });
    statements.collect()
}

/// Returns the statement for the entries in `journal` that belong to the rows of one table's `copy`.
fn journal_deletion(
    engine: Engine,
    table: &DescribedTable,
    copy: &str,
    journal: &str,
    excluded: &Patterns,
) -> Option<String> {
    // The patterns have only the last two parts of a table's name.
    let parts = name_parts(&table.table);
    let short_name = parts[parts.len().saturating_sub(2)..].join(".");
    let columns = Vec::from_iter(table.column_names.iter().filter(|column| {
        !table.key.contains(column) && excluded.matches(&format!("{short_name}.{column}"))
    }));
    if columns.is_empty() || table.table == JournalField::TABLE {
        return None;
    }

    let quoted = |name: &str| {
        Vec::from_iter(name_parts(name).iter().map(|part| engine.quoted(part))).join(".")
    };
    // The instance may store an incident's entry under `task`, so the name is not enough.
    let fields: Vec<_> = columns.iter().map(|it| engine.literal(it)).collect();
    Some(format!(
        "DELETE FROM {} WHERE element IN ({}) AND (name = {} OR element_id IN (SELECT sys_id FROM {}));",
        quoted(journal),
        fields.join(", "),
        engine.literal(parts.last()?),
        quoted(copy)
    ))
}

/// Reports the consequences of replacing the `stored` configuration of a source with `config`.
pub(super) async fn report(
    api: &dyn Server,
    plan: &SourceConfigBuilder,
    stored: &Value,
    config: &Value,
) {
    let operator = api.operator();
    let name = &plan.name;
    let lines = changes(stored, config, plan.key(TABLES));
    let hidden = difference(list(config, EXCLUDED_COLUMNS), list(stored, EXCLUDED_COLUMNS));

    if !lines.is_empty() || !hidden.is_empty() {
        let readers = readers(api, name).await;
        let all = destinations(name, readers.as_deref());
        for line in lines {
            operator.warn(&format!("{line}, for {all}"));
        }
        if !hidden.is_empty() {
            operator.warn(&format!(
                "excluding {}, for {all}. Values that were captured before this exclusion stay in the \
                 trail, and copies of tables clear them",
                names(&hidden)
            ));
            let sinks = readers.iter().flatten().filter(|reader| reader.kind == StepKind::Sink);
            let sinks: Vec<_> = sinks.map(|sink| sink.name.as_str()).collect();
            offer_clearing(api, name, &sinks, &hidden).await;
        }
    }

    report_kept_exclusions(api, plan, stored, config);
}

/// Prints the SQL that deletes the journal entries of newly `hidden` fields in the targets of `sinks`.
pub(crate) async fn offer_clearing(
    api: &dyn Server,
    source: &str,
    sinks: &[&str],
    hidden: &[String],
) {
    let Ok(excluded) = Patterns::new(hidden, false) else { return };

    for sink in sinks {
        // A connector that does not exist yet has no old values.
        let reading = read_clearing_statements(api, source, sink, &excluded);
        match if_found(within(CLEARING_TIMEOUT, reading).await) {
            Ok(Some(statements)) if !statements.is_empty() => api.operator().note(&format!(
                "To clear the old values, run in the target of {} when it has caught up: {}",
                safe(sink),
                safe(Vec::from_iter(statements).join(" "))
            )),
            Ok(_) => {}
            Err(error) => api.operator().warn(&format!(
                "the target of {} may keep old values of {}, which could not be checked: {}. \
                 Look for those values when it has caught up",
                safe(sink),
                names(hidden),
                safe(&error.what)
            )),
        }
    }
}

async fn read_clearing_statements(
    api: &dyn Server,
    source: &str,
    sink: &str,
    excluded: &Patterns,
) -> Result<BTreeSet<String>, CommandError> {
    let described: SourceTables = fetch(api, &own_path(source, "/tables")).await?;
    let target: SinkTarget = fetch(api, &own_path(sink, "/target")).await?;
    Ok(clearing_statements(&target, source, &described.tables.unwrap_or_default(), excluded))
}

/// Reports the columns that stay hidden although a request omits or misspells them.
fn report_kept_exclusions(
    api: &dyn Server,
    plan: &SourceConfigBuilder,
    stored: &Value,
    config: &Value,
) {
    let [before, after] = [stored, config].map(|it| list(it, EXCLUDED_COLUMNS));
    let revealed = difference(before, after);
    // This is not an error, because an interrupted command must be repeatable.
    for column in plan.revealed.iter().filter(|it| !revealed.iter().any(|entry| it.is_entry(entry)))
    {
        api.operator()
            .warn(&format!("{} is not an entry of the excluded columns", safe(&column.name)));
    }

    let kept = difference(after, exclusions(&plan.given));
    if (plan.excludes_columns || !plan.revealed.is_empty()) && !kept.is_empty() {
        api.operator().note(&format!(
            "Still excluded: {}. To capture one again, add --reveal-columns NAME.",
            names(&kept)
        ));
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use highwater_pipeline_traits::operator::Operator;
    use highwater_pipeline_traits::server::refusal;
    use http::{Method, StatusCode};

    use super::*;
    use crate::model::Notes;

    /// A server that answers every request with one status.
    struct Failing(StatusCode, Notes);

    #[async_trait(?Send)]
    impl Server for Failing {
        fn url(&self) -> &str {
            "http://server.invalid"
        }

        fn operator(&self) -> &dyn Operator {
            &self.1
        }

        async fn send(&self, _: Method, _: &str, _: Option<&Value>) -> Result<Value, CommandError> {
            Err(refusal(self.0, &Value::Null, "the log is busy"))
        }
    }

    async fn notes_after(status: StatusCode) -> Vec<String> {
        let server = Failing(status, Notes::default());
        offer_clearing(&server, "shop", &["shop-copy"], &["public.users.pin".to_owned()]).await;
        server.1.take()
    }

    #[tokio::test]
    async fn old_values_are_reported_if_their_statements_cannot_be_built() {
        let notes = notes_after(StatusCode::SERVICE_UNAVAILABLE).await.concat();
        assert!(notes.contains("shop-copy may keep old values of public.users.pin"), "{notes}");
        assert!(notes.contains("the log is busy"), "{notes}");

        assert_eq!(notes_after(StatusCode::NOT_FOUND).await, [""; 0]);
    }

    fn config(settings: &str) -> Value {
        settings.split(' ').filter_map(|pair| pair.split_once('=')).collect()
    }

    #[test]
    fn every_setting_that_reveals_or_freezes_is_put_into_words() {
        let more = "revealing more of the truncated values of t.a";
        for (before, set, expected) in [
            ("column.exclude.list=t.a", "column.exclude.list=t.b", "no longer excluding t.a"),
            (
                "column.mask.with.3.chars=t.a",
                "column.mask.with.3.chars=t.b",
                "no longer masking t.a",
            ),
            (
                "column.mask.with.3.chars=t.a",
                "column.mask.with.3.chars= column.exclude.list=t.a",
                "",
            ),
            (
                "column.mask.hash.MD5.with.salt.x=t.a",
                "column.mask.hash.MD5.with.salt.x=",
                "no longer masking t.a",
            ),
            ("column.truncate.to.2.chars=t.a", "column.truncate.to.2.chars=t.b", more),
            ("column.truncate.to.2.chars=t.a", "column.truncate.to.10.chars=t.a", more),
            (
                "column.truncate.to.2.chars=t.a",
                "column.truncate.to.2.chars= column.truncate.to.1.chars=t.a",
                "",
            ),
            (
                "column.include.list=t.a",
                "column.include.list=t.b",
                "no longer updating t.a; revealing t.b",
            ),
            (
                "column.include.list=t.a",
                "column.include.list=",
                "revealing everything that column.include.list left out",
            ),
            ("", "column.include.list=t.a", "no longer updating anything but t.a"),
            ("", "table.exclude.list=s.t", "no longer updating s.t"),
            ("table.exclude.list=s.t", "table.exclude.list=", "no longer excluding s.t"),
            ("table.include.list=s.a", "table.include.list=s.a,s.b", ""),
            ("column.mask.with.3.chars=t.a column.truncate.to.2.chars=t.b", "", ""),
        ] {
            let after = config(&format!("{before} {set}"));
            assert_eq!(changes(&config(before), &after, TABLES).join("; "), expected, "{set}");
        }
    }
}
