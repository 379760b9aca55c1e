//! The counters and warnings that the database writer reports to its sink task.

use std::collections::BTreeMap;

use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::remedy::{Advice, DISCARDS};
use highwater_connector::text::hide_row_data;
use highwater_connector::{Fact, advice};
use highwater_sink_task::{
    KeptRows, REPAIRED_ROWS_FACT, Reporter, SWEPT_ROWS_FACT, kept_rows_facts,
};
use jiff::Timestamp;
use tokio::sync::watch;

use crate::error::code;
use crate::shared::evolve::Widening;
use crate::shared::target::{ClaimStop, Defects, LockWait, deregistration, dismissal};
use crate::shared::types::Conversions;

/// Counters for the connector's status, such as the rows written and the changes that the source
/// skipped.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    pub(super) rows: u64,
    /// The number of rows that were inserted with missing column values, because an update record
    /// lacked those values.
    pub(super) incomplete: u64,
    /// The number of changes that matched no row in a table without a key.
    pub(super) not_found: u64,
    /// The number of rows that were deleted because a snapshot did not deliver them.
    pub(super) swept: u64,
    /// The number of rows that repairs have removed one by one.
    pub(super) repaired: u64,
    /// The number of changes that the source has reported as skipped.
    pub(super) gaps: u64,
    /// The number of records that were written without foreign key checks after a violation.
    pub(super) unchecked: u64,
    pub(super) conversions: Conversions,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.rows += other.rows;
        self.incomplete += other.incomplete;
        self.not_found += other.not_found;
        self.swept += other.swept;
        self.repaired += other.repaired;
        self.gaps += other.gaps;
        self.unchecked += other.unchecked;
        self.conversions += other.conversions;
    }
}

/// The rows that await a retry after a unique index violation.
#[derive(Clone, Debug)]
pub(super) struct WaitingSummary {
    pub(super) count: u64,
    /// The table of one such row.
    pub(super) table: String,
    /// The index that rejected the same row, if it is known.
    pub(super) index: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct WriterStatus {
    pub(super) counts: Counts,
    pub(super) defects: Defects,
    /// The cause that still keeps each table from its claim, with its remedy, by the table's id.
    pub(super) stop_causes: BTreeMap<String, Advice>,
    /// Updated at each commit.
    pub(super) waiting_rows: Option<WaitingSummary>,
    /// The lock for which the running statement waits.
    pub(super) lock_wait: Option<LockWait>,
    /// A warning for the status, set while definitions from the source's catalog cannot be applied
    /// to the target.
    pub(super) schema_warning: Option<Advice>,
    /// The warnings about drops that wait for consent.
    pub(super) held_drops: Vec<Advice>,
    /// The warnings about excluded columns that the sink could not clear.
    pub(super) uncleared_columns: Vec<Advice>,
    /// The wider types that wait for a view to go. No value is affected, so they cause no warning.
    pub(super) postponed_types: Vec<Widening>,
    /// The statement that closes each object which a web role may use, by the object's name.
    pub(super) exposed_objects: BTreeMap<String, String>,
}

/// The number of tables that get a warning each about kept rows, or about a stop.
const MAX_TABLE_WARNINGS: usize = 10;

/// The code of the warnings about drops that wait for consent, or that the target has rejected.
const DROP_HELD: &str = "SQL_SINK_DROP_HELD";

/// The code of the warning about objects that `anon` or `authenticated` may use.
const COPY_EXPOSED: &str = "SQL_SINK_COPY_EXPOSED";

/// The number of exposed objects in that warning. The others follow once those are closed.
const MAX_EXPOSED_OBJECTS: usize = 100;

fn exposure_warning(objects: &BTreeMap<String, String>) -> CodedWarning {
    let statements: Vec<_> =
        objects.values().take(MAX_EXPOSED_OBJECTS).map(String::as_str).collect();
    let text = advice!(
        "{} of the objects that Highwater has created in the target are open to the role anon or \
         authenticated, which serves a public API, or are the sink's own tables that a default \
         grantee may write; unless that is intended, run this SQL there: <sql>{};</sql>",
        objects.len(),
        statements.join("; ")
    );
    CodedWarning::new(COPY_EXPOSED, objects.keys(), text)
}

fn kept_rows_warning(table: &str, kept: &KeptRows) -> String {
    let remedy = match kept.other_writer() {
        Some(connector) => format!(
            "to merge on purpose, give this sink truncate.enabled=false and \
             snapshot.delete.enabled=false. If {connector} no longer exists, run {} in \
             the target; then {}",
            deregistration(connector),
            kept.remedy()
        ),
        None => kept.remedy(),
    };
    format!("{}; {remedy}", kept.report(table))
}

impl WriterStatus {
    /// Changes a shared status, and publishes the result.
    pub(super) fn update(
        shared: &watch::Sender<Self>,
        reporter: &Reporter,
        change: impl FnOnce(&mut Self),
    ) {
        shared.send_modify(|status| {
            change(status);
            reporter.publish(status.counts.rows, status.facts());
        });
    }

    fn kept_rows(&self) -> impl Iterator<Item = (&str, &KeptRows)> {
        self.defects.iter().filter_map(|(table, state)| Some((&**table, state.copy.kept_rows()?)))
    }

    fn stops(&self) -> impl Iterator<Item = (&str, &ClaimStop)> {
        self.defects.iter().filter_map(|(table, state)| Some((&**table, state.stop.as_ref()?)))
    }

    fn stop_warning(&self, table: &str, stop: &ClaimStop) -> Advice {
        match self.stop_causes.get(&stop.table_id) {
            _ if stop.is_resumed => advice!(
                "table {table} was stopped because its name was taken, and is being read again; no action is needed"
            ),
            Some(cause) => advice!(
                "table {table} is stopped while the others continue, and is read again when this cause is gone: {cause}"
            ),
            None => advice!(
                "table {table} was stopped because its name was taken, and is read again; no action is needed"
            ),
        }
    }

    /// Returns the warning of each stop by the table's name in the source, as JSON. `verify` and `repair`
    /// repeat it to any operator, so it has no row data.
    fn stops_by_source(&self) -> String {
        let mut all = serde_json::Map::new();
        for (table, state) in &self.defects {
            if let Some((source, stop)) = state.stopped_source().zip(state.stop.as_ref()) {
                all.insert(source, hide_row_data(&self.stop_warning(table, stop)).into());
            }
        }
        serde_json::Value::Object(all).to_string()
    }

    fn warnings(&self) -> Vec<CodedWarning> {
        let mut all = Vec::new();
        if !self.exposed_objects.is_empty() {
            all.push(exposure_warning(&self.exposed_objects));
        }
        if let Some(wait) = &self.lock_wait {
            let text = format!(
                "the sink waits for {wait}; it continues when that session's transaction ends"
            );
            all.push(CodedWarning::general(warning_code::TABLE_WAITING, text));
        }
        for (table, stop) in self.stops().take(MAX_TABLE_WARNINGS) {
            all.push(CodedWarning::new(
                warning_code::TABLE_STOPPED,
                [table],
                self.stop_warning(table, stop),
            ));
        }
        for (table, kept) in self.kept_rows().take(MAX_TABLE_WARNINGS) {
            all.push(CodedWarning::new(
                warning_code::ROWS_KEPT,
                [table],
                kept_rows_warning(table, kept),
            ));
        }

        let of_schema =
            self.schema_warning.clone().map(|it| CodedWarning::general(code::TABLE, it));
        all.extend(self.warning().or(of_schema));
        for text in &self.uncleared_columns {
            all.push(CodedWarning::general(code::TABLE, text.clone()));
        }
        for text in &self.held_drops {
            all.push(CodedWarning::general(DROP_HELD, text.clone()));
        }
        all
    }

    /// Returns the warning about waiting rows, or else the one about the table with the worst defect.
    fn warning(&self) -> Option<CodedWarning> {
        if let Some(WaitingSummary { table, index, .. }) = &self.waiting_rows {
            let index = index.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
            let text = format!(
                "rows of table {table} violate a unique index{index}, and wait for the changes that follow the snapshot; \
                 if the source does not have that index, drop it in the target"
            );
            return Some(CodedWarning::new(warning_code::TABLE_WAITING, [table], text));
        }

        // The remedy below would remove kept rows without showing them, and a stop has its own.
        let others = self.defects.iter().filter(|(_, it)| !it.has_kept_rows() && it.stop.is_none());
        let now_s = Timestamp::now().as_second();
        let (repeated, others): (Vec<_>, Vec<_>) =
            others.partition(|(_, state)| state.is_being_repeated(now_s));
        if others.is_empty() {
            let (table, _) = repeated.first()?;
            let text = format!(
                "the copy of table {table} was interrupted; the source repeats it, so no action is needed"
            );
            return Some(CodedWarning::new(warning_code::COPY_INCOMPLETE, [table], text));
        }

        // `max_by_key` returns the last of equal items, so the reversal selects the first table by name.
        let (table, state) =
            others.into_iter().rev().max_by_key(|(_, it)| (it.is_dropped, it.is_unfilled))?;
        let cause = if state.is_dropped {
            "was dropped in the target, and has only the later changes"
        } else if state.is_unfilled {
            "may have wrong or missing values since a schema change"
        } else {
            "has changes that could not be applied completely"
        };

        let others = match self.defects.len() - 1 {
            0 => String::new(),
            count => format!(" ({count} more tables are incomplete)"),
        };
        let text = format!(
            "table {table} {cause}{others}; check the copy with highwater verify, and repair it with a snapshot, \
             {DISCARDS}: highwater snapshot. If the topic does not mark the end of that snapshot, then run {}",
            dismissal(table)
        );
        Some(CodedWarning::new(warning_code::COPY_INCOMPLETE, [table], text))
    }

    pub(super) fn facts(&self) -> Vec<Fact> {
        let Counts {
            rows: _,
            incomplete,
            not_found,
            swept,
            repaired,
            gaps,
            unchecked,
            conversions,
        } = self.counts;
        let counters = [
            (SWEPT_ROWS_FACT, swept),
            (REPAIRED_ROWS_FACT, repaired),
            ("rows_incomplete", incomplete),
            ("rows_not_found", not_found),
            ("gaps", gaps),
            ("rows_without_foreign_key_checks", unchecked),
            ("rows_waiting", self.waiting_rows.as_ref().map_or(0, |waiting| waiting.count)),
        ];
        let counted =
            counters.into_iter().chain(conversions.facts()).filter(|(_, count)| *count > 0);
        let mut facts: Vec<Fact> = counted.map(|(name, count)| (name, count.to_string())).collect();

        if let Some(WaitingSummary { table, index, .. }) = &self.waiting_rows {
            facts.push(("table_waiting", table.clone()));
            facts.extend(index.clone().map(|name| ("index_violated", name)));
        }

        let incomplete: Vec<_> = self.defects.keys().map(String::as_str).collect();
        if !incomplete.is_empty() {
            facts.push(("copies_incomplete", incomplete.join(", ")));
        }

        let stopped: Vec<_> = self.stops().map(|(table, _)| table).collect();
        if !stopped.is_empty() {
            facts.push(("tables_stopped", stopped.join(", ")));
            facts.push(("stop_causes", self.stops_by_source()));
        }

        let dropped = self.defects.iter().filter(|(_, it)| it.is_dropped);
        let recreated: Vec<_> = dropped.map(|(table, _)| table.as_str()).collect();
        if !recreated.is_empty() {
            facts.push(("tables_recreated", recreated.join(", ")));
        }

        let postponed: Vec<_> = self.postponed_types.iter().map(ToString::to_string).collect();
        if !postponed.is_empty() {
            facts.push(("types_postponed", postponed.join("; ")));
        }

        for warning in self.warnings() {
            warning.report(&mut facts);
        }

        facts.extend(kept_rows_facts(self.kept_rows()));
        facts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::target::TableState;

    const MISSED: &str = r#"{"copy":{"defect":"skipped_change"}}"#;

    #[test]
    fn the_warning_names_the_worst_defect_and_the_facts_name_all() {
        let mut status = WriterStatus::default();
        assert!(status.facts().is_empty());

        let dropped = r#"{"copy":{"defect":"replaced"},"is_dropped":true}"#;
        for (table, stored) in [("a", MISSED), ("b", dropped)] {
            status.defects.insert(table.to_owned(), TableState::parse(stored));
        }

        let facts = status.facts();
        assert_eq!(facts[0], ("copies_incomplete", "a, b".to_owned()));
        assert_eq!(facts[1], ("tables_recreated", "b".to_owned()));
        assert!(facts[2].1.starts_with("table b was dropped in the target"), "{facts:?}");
    }

    #[test]
    fn a_stop_is_published_under_its_source_name_without_row_data() {
        let stored = r#"{"source":"db.s.a","copy":{"defect":"skipped_change"},
            "stop":{"table_id":"1","claim":{"table":{"table":"copy"},"is_rename":false}}}"#;
        let mut status = WriterStatus::default();
        status.defects.insert("copy".to_owned(), TableState::parse(stored));
        let cause = format!("{} is too long", highwater_connector::text::row_data("secret"));
        status.stop_causes.insert("1".to_owned(), cause.into());

        let json = status.stops_by_source();
        assert!(json.starts_with(r#"{"s.a":"table copy is stopped"#), "{json}");
        assert!(json.contains("is too long") && !json.contains("secret"), "{json}");
    }

    #[test]
    fn a_repeated_first_copy_advises_no_repair_and_hides_no_other_defect() {
        let stored = r#"{"copy":{"defect":"replaced"},"repetition":"running"}"#;
        let mut status = WriterStatus::default();
        status.defects.insert("a".to_owned(), TableState::parse(stored));
        assert!(status.warning().unwrap().text.ends_with("no action is needed"));

        status.defects.insert("b".to_owned(), TableState::parse(MISSED));
        assert!(status.warning().unwrap().text.starts_with("table b has changes"));
    }
}
