//! The doctor's finding for stale tables: source tables whose downstream copies no longer match the
//! source.

use highwater_api::snapshots::{SnapshotProgress, SnapshotState};
use highwater_connector::remedy::{Action, Advice, DISCARDS, STEPS_FACT, is_doubt, with_recovery};
use highwater_connector::text::shell_word;
use highwater_connector::{Finding, Severity, StaleTable, advice};

use crate::herder::Herder;
use crate::status::{State, Status};

/// Maximum number of tables listed in the finding.
const MAX_LISTED_TABLES: usize = 10;

/// Returns a finding that lists the tables whose downstream copies no longer match the source.
/// It covers the connector's tasks on this server.
pub(super) fn of_tasks(herder: &Herder, name: &str) -> Option<Finding> {
    let (_, tasks) = herder.runners.statuses(name).0?;
    if let Some(finding) = tasks.values().find_map(of_sink) {
        return Some(finding);
    }

    finding(&Vec::from_iter(tasks.into_values().flat_map(|task| task.stale_tables)))
}

/// Returns that finding from the source's snapshot report, unless a task runs on this server.
pub(super) async fn of_report(herder: &Herder, name: &str) -> Option<Finding> {
    let tasks = herder.runners.statuses(name).0.map(|(_, tasks)| tasks).unwrap_or_default();
    if tasks.values().any(|task| task.state == State::Running) {
        return None;
    }

    let report = herder.sources.report(name, "snapshot").await.ok()?;
    finding(&stale_tables_in(serde_json::from_value(report).ok()?))
}

/// Returns a finding if a sink's task reports incomplete tables in its target.
fn of_sink(task: &Status) -> Option<Finding> {
    // A snapshot cannot fix a table that a record or an error has stopped.
    if let Some((what, remedy)) = fact(task, "table_failure").zip(fact(task, "table_remedy")) {
        let effect = "readers get the table's last version, and the log keeps its later changes";
        return Some(Finding::new(
            Severity::Warning,
            "TABLE_STALE",
            fact(task, "warnings").unwrap_or(what).clone(),
            effect,
            Advice::in_facts(remedy, fact(task, STEPS_FACT).map(String::as_str)),
        ));
    }

    // A snapshot would remove these rows without showing them.
    if fact(task, "tables_with_kept_rows").is_some() {
        return Some(Finding::new(
            Severity::Warning,
            "TABLE_STALE",
            fact(task, "warnings")?.clone(),
            "the copy has rows that the source did not deliver, and they may exist nowhere else",
            "with the pipeline's name, run: highwater pipeline repair PIPELINE",
        ));
    }

    let incomplete = fact(task, "tables_incomplete");
    let Some(incomplete) = incomplete.filter(|_| fact(task, "tables_stopped").is_none()) else {
        return of_waiting_tables(task);
    };
    let tables: Vec<_> = incomplete.split(", ").take(MAX_LISTED_TABLES).map(shell_word).collect();
    Some(Finding::new(
        Severity::Warning,
        "TABLE_STALE",
        fact(task, "warnings")?.clone(),
        "the target differs from the source until a snapshot of the whole table completes",
        advice!(
            "take a snapshot, {DISCARDS}, with the pipeline's name: <command>highwater snapshot SOURCE {}</command>",
            tables.join(" ")
        ),
    ))
}

/// Returns a finding if tables wait in the trail for a cause that can pass, or are catching up.
fn of_waiting_tables(task: &Status) -> Option<Finding> {
    let (severity, tables, remedy) = match fact(task, "tables_stopped") {
        Some(tables) => (
            Severity::Warning,
            tables,
            "fix the reported cause; the table then continues by itself",
        ),
        None => (Severity::Note, fact(task, "tables_behind")?, "wait until they have caught up"),
    };
    let what = fact(task, "warnings").cloned();
    let what = what.unwrap_or_else(|| format!("these tables are behind: {tables}"));
    let effect = "the destination lacks their latest changes, which the log keeps";
    Some(Finding::new(severity, "TABLE_STALE", what, effect, remedy))
}

fn fact<'a>(task: &'a Status, wanted: &str) -> Option<&'a String> {
    task.facts.iter().find(|(name, _)| *name == wanted).map(|(_, text)| text)
}

fn stale_tables_in(report: SnapshotProgress) -> Vec<StaleTable> {
    let stale = report.tables.into_iter().filter(|entry| entry.state == SnapshotState::Stale);
    stale
        .map(|entry| StaleTable { table: entry.table, reason: entry.reason.unwrap_or_default() })
        .collect()
}

fn finding(stale: &[StaleTable]) -> Option<Finding> {
    let named = &stale[..stale.len().min(MAX_LISTED_TABLES)];
    let mut sentences: Vec<_> = named
        .iter()
        .map(|StaleTable { table, reason }| format!("{table} is stale: {reason}"))
        .collect();
    if stale.len() > MAX_LISTED_TABLES {
        sentences.push(format!("{} more tables are stale", stale.len() - MAX_LISTED_TABLES));
    }

    let tables: Vec<_> = named.iter().map(|stale| stale.table.clone()).collect();
    let mut remedy = Advice::from(Action::Snapshot(tables));
    if stale.iter().any(|table| is_doubt(&table.reason)) {
        remedy = with_recovery(&remedy);
    }

    (!stale.is_empty()).then(|| {
        Finding::new(
            Severity::Warning,
            "TABLE_STALE",
            sentences.join("; "),
            format!(
                "consumers' copies differ from the source until a snapshot of the whole table completes, \
                 {DISCARDS}"
            ),
            remedy,
        )
    })
}
