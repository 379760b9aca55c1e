//! Lists the tables that a sink receives from one source. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_api::target::TargetTable;
use highwater_cdc::baseline::ReadState;
use highwater_cdc::rules::{Lineage, Rules};
use highwater_cdc::schema::SchemaHistory;
use highwater_connector::{TableDescription, name_parts};
use highwater_pipeline_traits::kind::{Naming, setting};
use highwater_pipeline_traits::selection::Narrowing;
use highwater_pipeline_traits::text::items;
use highwater_worker::{Feed, SinkInputs};
use serde_json::{Value, json};

use super::place::SinkKind;
use super::progress::{Progress, Replication, State, Subject};

fn target_table(table: String, target: Option<String>, progress: Progress) -> TargetTable {
    let Progress { state, reason, rows_read, rows_estimate, rows_unconfirmed } = progress;
    TargetTable {
        table,
        target,
        state,
        reason,
        rows_read,
        rows_estimate,
        rows_unconfirmed,
        ..Default::default()
    }
}

/// Returns the source's current tables by name. A partitioned table has no rows of its own.
fn described(feed: &Feed) -> BTreeMap<String, Arc<TableDescription>> {
    let mut current = SchemaHistory::new(feed.descriptions.clone()).current();
    // A partition that is published as a part of its parent is described without columns.
    current.retain(|table| !table.columns.is_empty());
    let parents = current.iter().flat_map(|table| &table.identity.parents);
    let parents: BTreeSet<_> = parents.map(|parent| parent.table.clone()).collect();
    current.retain(|table| !parents.contains(&table.table));
    current.into_iter().map(|table| (table.table.clone(), table)).collect()
}

fn naming<'a>(inputs: &'a SinkInputs, feed: &'a Feed) -> Naming<'a> {
    let settings = &inputs.settings;
    let mut naming = Naming::new(settings.class, &settings.shown, &settings.resolved);
    naming.source_class = feed.class;
    naming.database = feed.database.as_deref();
    naming.trail = feed.trail.as_deref();
    naming
}

/// Returns the partitioned table into whose copy the sink writes a partition's rows.
fn merged_into<'a>(naming: &Naming<'_>, table: &'a TableDescription) -> Option<&'a str> {
    let merges = naming.trail.is_some() && setting(naming.shown, "schema.evolution") == "follow";
    table.identity.parents.last().filter(|_| merges).map(|root| root.table.as_str())
}

/// Lists the tables of a replicated trail. `replication` is `None` if its state cannot be read.
pub(super) fn replicated(
    kind: &SinkKind,
    inputs: &SinkInputs,
    feed: &Feed,
    replication: Option<&Replication>,
) -> Vec<TargetTable> {
    let described = described(feed);
    let naming = naming(inputs, feed);
    let captured = replication.and_then(|state| state.position.captured.tables.as_ref());
    let captured = captured.into_iter().flatten();
    // A partitioned table would look left out until one of its partitions is described.
    let is_starting = captured
        .clone()
        .any(|(table, read)| *read == ReadState::Snapshot && !described.contains_key(table));
    let others = described.keys().filter(|_| !is_starting);
    let names: BTreeSet<_> = captured.map(|(table, _)| table).chain(others).collect();
    let copy_of =
        |table: &str| kind.table_name(&naming, table, naming.trail?).filter(|_| !inputs.reroutes);
    let subjects: Vec<_> =
        names.into_iter().map(|table| Subject { table, copy: copy_of(table) }).collect();
    let progress = match replication {
        Some(replication) => replication.progress(&subjects),
        None => vec![Progress::of(State::Unknown); subjects.len()],
    };

    // The sink has validated its lists.
    let narrowing = Narrowing::new(&json!(inputs.settings.resolved), &feed.descriptions);
    let narrowing = narrowing.unwrap_or_default();

    let entry = |(Subject { table, copy }, progress): (Subject<'_>, Progress)| {
        let has_copy = || replication.is_some_and(|it| it.lists("tables_no_longer_updated", table));
        let progress = if narrowing.selects(table) {
            progress
        } else if has_copy() {
            let reason = "The sink no longer selects it. Its copy keeps its rows.";
            Progress::because(State::NoLongerUpdated, reason)
        } else {
            Progress::because(State::LeftOut, "The sink does not select it.")
        };
        let root = described.get(table).and_then(|description| merged_into(&naming, description));
        target_table(table.to_owned(), root.map_or(copy, copy_of), progress)
    };
    subjects.into_iter().zip(progress).map(entry).collect()
}

/// Lists the tables of a feed whose progress is not tracked, and whether the sink's rules select
/// them.
pub(super) fn delivered(kind: &SinkKind, inputs: &SinkInputs, feed: &Feed) -> Vec<TargetTable> {
    let naming = naming(inputs, feed);
    let rules = inputs.rules.as_ref().map(table_rules).unwrap_or_default();
    let mut lineage = Lineage::default();
    if !rules.is_empty() {
        feed.descriptions.iter().for_each(|table| lineage.add(Arc::new(table.clone())));
    }

    let entry = |(table, description): (String, Arc<TableDescription>)| {
        let topic = naming.trail.or_else(|| topic_of(&table, &feed.topics))?;
        let progress = if !rules.selects_table(&table, lineage.aliases(&description.key()).as_ref())
        {
            Progress::because(State::LeftOut, "The sink's rules exclude it.")
        } else if inputs.reroutes {
            Progress::because(State::Unknown, "A transform can drop or reroute its records.")
        } else {
            Progress::of(State::Selected)
        };
        let target = kind.table_name(&naming, &table, topic).filter(|_| !inputs.reroutes);
        Some(target_table(table, target, progress))
    };
    described(feed).into_iter().filter_map(entry).collect()
}

/// Finds a table's own topic, whose name ends with the table's in the letters that Kafka allows.
fn topic_of<'a>(table: &str, topics: &'a [String]) -> Option<&'a str> {
    let is_invalid = |letter: char| !letter.is_ascii_alphanumeric() && !".-_".contains(letter);
    let ending = format!(".{}", name_parts(table).join(".")).replace(is_invalid, "_");
    topics.iter().map(String::as_str).find(|topic| topic.ends_with(&ending))
}

/// Returns the rules without their conditions on operations, so that they exclude a table only if
/// they exclude all its changes.
fn table_rules(rules: &Value) -> Rules {
    let without_operations = |rule: &Value| {
        let mut rule = rule.clone();
        let is_exclusion = rule["action"] == "exclude";
        let filter = rule.get_mut("filter")?.as_object_mut()?;
        let operations = filter.remove("operationTypes").unwrap_or_default();
        let operations = items(&operations);
        // An exclusion of only some operations leaves the table selected, so it is dropped.
        if is_exclusion && !operations.is_empty() && operations.iter().all(|it| it != "DML") {
            return None;
        }
        if filter.is_empty() {
            filter.insert("objectNames".to_owned(), json!(["*"]));
        }
        Some(rule)
    };
    let rules = items(rules).iter().filter_map(without_operations).collect();
    // The sink has validated the list, so only an empty one is rejected.
    Rules::from_json(&rules).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_left_out_only_if_none_of_its_changes_is_sent() {
        let selected = |action: &str, filter: Value| {
            let rules = table_rules(&json!([{ "action": action, "filter": filter }]));
            ["s.a", "s.b"].map(|table| rules.selects_table(table, None))
        };
        let of_a = |operation| json!({ "objectNames": ["s.a"], "operationTypes": [operation] });
        assert_eq!(selected("include", json!({ "operationTypes": ["UPDATE"] })), [true, true]);
        assert_eq!(selected("include", of_a("DELETE")), [true, false]);
        assert_eq!(selected("exclude", of_a("INSERT")), [true, true]);
        assert_eq!(selected("exclude", of_a("DML")), [false, true]);
    }

    #[test]
    fn a_table_finds_its_own_topic() {
        let topics = ["shop.s.xa", "shop.s.a", "shop.s.b_c"].map(str::to_owned);
        assert_eq!(topic_of("s.a", &topics), Some("shop.s.a"));
        assert_eq!(topic_of("s.b c", &topics), Some("shop.s.b_c"));
        assert_eq!(topic_of("s.d", &topics), None);
    }
}
