//! Publishes the warnings that follow from the committed state.
//!
//! A *fact* is a named text in a task's status. The engine reports the tables that are stopped. A table is
//! *uncaptured* if the source no longer reads it, and *departed* if it has left the sink's selection. The
//! copies of all three are not updated, so their defects cause no warning. A *layer* is a store that writes
//! joined documents to another store, and has warnings and stops of its own.

use std::collections::BTreeMap;

use highwater_cdc::PENDING_CASCADES_FACT;
use highwater_cdc::source::warning_code;
use highwater_connector::remedy::{Action, Advice, DISCARDS};
use highwater_connector::{Fact, advice};
use highwater_sink_task::copy::{CopyStatus, Defect};
use highwater_sink_task::rebuilds_of;
use serde_json::json;

use super::KeyedStore;
use super::saved::CopiedTable;
use super::stops::STOP_REMEDY;
use super::writer::KeyedWriter;

/// The reason of each table whose documents a layer has stopped, by its name in the source.
type Stops<'a> = BTreeMap<&'a str, &'a str>;

fn stop_text(table: &str, reason: &str) -> String {
    format!("table {table} is stopped: {reason}")
}

/// Returns the facts of a status, with those of the stopped tables.
fn facts_with_stops<'a>(
    mut status: CopyStatus<'a>,
    stops: &Stops<'a>,
    swept_rows: u64,
) -> Vec<Fact> {
    for (table, reason) in stops {
        let warning = format!("{}; {STOP_REMEDY}", stop_text(table, reason));
        status.warn(warning_code::TABLE_STOPPED, table, warning);
        status.add_incomplete(table);
    }

    let mut facts = status.into_facts(swept_rows);
    if let Some((table, reason)) = stops.first_key_value() {
        facts.extend([
            ("tables_stopped", Vec::from_iter(stops.keys().copied()).join(", ")),
            ("stop_causes", json!(stops).to_string()),
            // A command that waits for the sink fails with these.
            ("table_failure", stop_text(table, reason)),
            ("table_remedy", STOP_REMEDY.to_owned()),
        ]);
    }
    facts
}

impl<S: KeyedStore> KeyedWriter<S> {
    pub(super) fn publish_status(&mut self) {
        let layer = self.store.layer().map(|layer| layer.status()).unwrap_or_default();
        let departed = self.reporter.departed_tables();
        let mut status = CopyStatus::default();
        let mut stops: Stops<'_> =
            layer.stops.iter().map(|(table, reason)| (table.as_str(), reason.as_str())).collect();
        let mut cascades = Vec::new();
        for (name, table) in &self.committed.tables {
            let source = table.source.as_str();
            if table.is_uncaptured || departed.contains(source) {
                continue;
            }
            if table.stop.is_some() {
                stops.remove(source);
                status.add_incomplete(source);
                continue;
            }

            // An abandoned write has the defect of a partial row, but only its own warning has the cause.
            let is_explained = table.state.defect() == Some(Defect::PartialRow)
                && table.rejected.may_have_abandoned_writes();
            if !is_explained {
                status.add_defect(&format!("copy {name}"), source, &table.state);
            }
            self.add_differing_rows(table, &mut status);
            if table.state.defect() == Some(Defect::UnloggedCascade) {
                cascades.push(source);
            }
        }

        layer.copies.iter().for_each(|copy| self.add_differing_rows(copy, &mut status));
        layer.waiting.iter().for_each(|table| status.add_incomplete(table));
        for (table, warning) in &layer.reviews {
            status.warn(warning_code::NEEDS_REVIEW, table, warning.clone());
        }
        for place in &self.upkeep.leftovers.reported {
            // A store without containers, such as Redis, has only a prefix of keys.
            let (subject, data) = match place.container.as_str() {
                "" => (place.ids.prefix(), "rows under the prefix"),
                index => (index, "index"),
            };
            let warning = format!(
                "the target still has {data} {subject} from an earlier copy, which no table updates \
                 now; delete that data, or acknowledge this warning to keep it"
            );
            status.warn(warning_code::NEEDS_REVIEW, subject, warning);
        }

        let mut facts = facts_with_stops(status, &stops, self.swept_rows);
        if !cascades.is_empty() {
            facts.push((PENDING_CASCADES_FACT, json!(cascades).to_string()));
        }
        facts.extend(layer.facts);
        self.reporter.publish(self.rows, facts);
    }

    /// Reports the rows that a copy has kept, and those that the store has rejected.
    fn add_differing_rows<'a>(&self, table: &'a CopiedTable, status: &mut CopyStatus<'a>) {
        let source = table.source.as_str();
        status.add_kept_rows(source, &table.state);
        if !table.rejected.is_empty()
            && let Some(warning) = table.rejected.warning(source, &self.snapshot_step(source))
        {
            status.warn(warning_code::COPY_INCOMPLETE, source, warning);
            status.add_incomplete(source);
        }
    }

    /// Returns the end of a remedy that reads a table again.
    fn snapshot_step(&self, table: &str) -> Advice {
        match rebuilds_of(&self.reporter).pipeline() {
            Some(pipeline) => advice!("{DISCARDS}: {}", Action::snapshot(table).of(pipeline)),
            None => advice!("{DISCARDS}: highwater snapshot"),
        }
    }
}
