//! Decides which pipelines and tables are expected to be equal to their source. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::baseline::{ReadState, SourceTables};
use highwater_cdc::filter::{Engine, WorkTable};
use highwater_connector::remedy::is_doubt;
use highwater_pipeline_traits::connector::{Connector, Pipeline};
use highwater_pipeline_traits::selection::qualified;
use highwater_pipeline_traits::text::or_dash;
use highwater_verify::{Listed, TableName};
use serde::Deserialize;
use serde_json::Value;

use super::Hindrance;
use super::ledger::Gap;
use crate::lenient::{decode_members, or_default};
use crate::model::task_report::TaskReport;
use crate::verify::advice::{SKIPS_ROWS, obstacle_in_settings, skips};

/// Fails if the settings make the copy differ on purpose, or if tables are being read.
pub(super) fn admit(pipeline: &Pipeline, captured: &SourceTables) -> Result<(), Hindrance> {
    if let Some(reason) = obstacle(pipeline, captured) {
        return Err(Hindrance::Obstacle(reason.to_owned()));
    }
    match is_idle(captured, |_| true) {
        true => Ok(()),
        false => Err(Hindrance::Waiting("the source is reading tables".to_owned())),
    }
}

/// A stale table in a source's status.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StaleTableEntry {
    #[serde(deserialize_with = "or_default")]
    table: Option<String>,
    #[serde(deserialize_with = "or_default")]
    reason: Option<String>,
}

/// Returns the tables that a source's `status` reports as stale only because its log may lack changes,
/// each with the reason. Unlike other stale tables, their copies may well be equal.
pub(crate) fn doubted_tables(status: &Value) -> BTreeMap<String, String> {
    let entries = TaskReport::first_in(status).details.stale_tables;
    let stale = entries.iter().map(decode_members::<StaleTableEntry>);
    let stale = stale.map(|entry| (or_dash(&entry.table), or_dash(&entry.reason)));
    stale.filter(|(_, reason)| is_doubt(reason)).collect()
}

/// Returns true if the source has no read of the `wanted` tables queued, and no unread request.
pub(crate) fn is_idle(captured: &SourceTables, wanted: impl Fn(&str) -> bool) -> bool {
    let is_read = |(name, state): (&String, &ReadState)| {
        matches!(state, ReadState::Snapshot | ReadState::Baseline) && wanted(name)
    };
    !captured.has_pending_signals
        && captured.tables.as_ref().is_some_and(|tables| !tables.iter().any(is_read))
}

/// Returns the reason why the settings make the copy differ on purpose.
pub(crate) fn obstacle(pipeline: &Pipeline, captured: &SourceTables) -> Option<&'static str> {
    obstacle_in_settings(pipeline)
        .or((!captured.reads_data).then_some(SKIPS_ROWS))
        .or((!captured.takes_requests).then_some("the source reads no changes"))
}

/// Returns true if the settings leave rows in the target that the source no longer has.
pub(crate) fn keeps_rows(Pipeline { source, sink, .. }: &Pipeline) -> bool {
    let keys = ["delete.enabled", "truncate.enabled", "snapshot.delete.enabled"];
    skips(source, "d") || skips(source, "t") || keys.iter().any(|key| sink.setting(key) == "false")
}

/// Returns the reason why a repair must not remove the rows that only the target has.
pub(crate) fn kept_rows(pipeline: &Pipeline) -> Option<&'static str> {
    match pipeline.sink.setting("write.mode").as_str() {
        "" | "mirror" => keeps_rows(pipeline).then_some("the settings skip deletes"),
        _ => Some("the target keeps deleted rows"),
    }
}

/// Returns true if a row that violates a foreign key of the target stops the sink.
pub(crate) fn enforces_foreign_keys(Pipeline { sink, .. }: &Pipeline) -> bool {
    sink.setting("foreign.key.checks") != "false"
        && sink.setting("foreign.key.suspend.enabled") != "true"
}

/// Returns the names under which the source captures the rows of a compared table. The source and
/// the comparison each choose between a partitioned table and its partitions.
pub(crate) fn captured_names(
    table: &TableName,
    all: &[Listed],
    captured: &SourceTables,
) -> Vec<String> {
    let ancestors_of_table =
        all.iter().find(|it| it.name == *table).into_iter().flat_map(|it| &it.ancestors);
    let partitions = all.iter().filter(|it| it.ancestors.contains(table)).map(|it| &it.name);
    let names = [table].into_iter().chain(partitions).chain(ancestors_of_table).map(qualified);
    names
        .filter(|name| captured.tables.as_ref().is_some_and(|all| all.contains_key(name)))
        .collect()
}

fn is_captured(table: &Listed, captured: &BTreeMap<String, ReadState>) -> bool {
    table.ancestors.iter().chain([&table.name]).any(|it| captured.contains_key(&qualified(it)))
}

/// Returns the `selected` tables whose rows never reach the copy, apart from the work tables of
/// rebuild tools and the source's signal table.
pub(super) fn uncaptured_tables<'a>(
    source: &Connector,
    selected: &'a [Listed],
    captured: &BTreeMap<String, ReadState>,
) -> Vec<&'a TableName> {
    let is_work_table = |name: &TableName| {
        let is_of = |engine| WorkTable::recognize(engine, &name.schema, &name.table).is_some();
        is_of(Engine::Postgres) || is_of(Engine::MySql)
    };
    let signals = source.setting("signal.data.collection");
    let is_signal_table = |name: &TableName| name.to_string().eq_ignore_ascii_case(signals.trim());

    let leaves = selected.iter().filter(|it| !it.is_partitioned && !is_captured(it, captured));
    leaves
        .map(|table| &table.name)
        .filter(|name| !is_work_table(name) && !is_signal_table(name))
        .collect()
}

/// Decides whether a table that is not captured is a fault. Without an include list, an
/// administrator can choose the tables through a publication or through capture instances.
pub(super) fn uncaptured_gap(source: &Connector, lacks_capture_instance: bool) -> Gap {
    let is_listed = ["table.include.list", "schema.include.list"]
        .iter()
        .any(|key| !source.setting(key).is_empty());
    let is_administered = lacks_capture_instance
        || !matches!(source.setting("publication.autocreate.mode").as_str(), "" | "filtered");
    if is_administered && !is_listed { Gap::Exempt } else { Gap::Uncopied }
}

/// Counts the warnings and stale tables in a source's `status`. A table that the source cannot
/// capture shows only there.
pub fn count_complaints(status: &Value) -> usize {
    let details = TaskReport::first_in(status).details;
    details.facts.warnings.lines().count() + details.stale_tables.len()
}

/// Returns the `selected` tables that the source really captures, which an unpublished table is not.
/// A partitioned table remains only with all its partitions, because its copy lacks the others' rows.
pub(super) fn captured_tables(
    selected: Vec<Listed>,
    all: &[Listed],
    captured: &BTreeMap<String, ReadState>,
) -> Vec<Listed> {
    let leaves = selected.iter().filter(|it| !it.is_partitioned && is_captured(it, captured));
    let leaves: BTreeSet<_> = leaves.map(|table| table.name.clone()).collect();
    let mut with_rows = BTreeSet::new();
    let mut incomplete = BTreeSet::new();
    for leaf in all.iter().filter(|table| !table.is_partitioned) {
        let parents = if leaves.contains(&leaf.name) { &mut with_rows } else { &mut incomplete };
        parents.extend(&leaf.ancestors);
    }
    let is_kept = |Listed { name, .. }: &Listed| {
        leaves.contains(name) || with_rows.contains(name) && !incomplete.contains(name)
    };
    selected.into_iter().filter(is_kept).collect()
}

/// Returns the tables that cannot be compared, with the reason. A partition and its partitioned
/// table share the reason, because either may be the one that is compared.
pub(super) fn exemptions(
    tables: &[Listed],
    captured: &BTreeMap<String, ReadState>,
    partly_published: &[TableName],
) -> BTreeMap<TableName, &'static str> {
    let reason = |name: &TableName| match captured.get(&qualified(name)) {
        Some(ReadState::Stale) => Some("the source reports it as stale"),

        _ if partly_published.contains(name) => Some("the publication filters its rows or columns"),
        _ => None,
    };
    let mut exempt = BTreeMap::new();
    for table in tables {
        let lineage = table.ancestors.iter().chain([&table.name]);
        if let Some(reason) = lineage.clone().find_map(reason) {
            exempt.extend(lineage.map(|name| (name.clone(), reason)));
        }
    }
    exempt
}
