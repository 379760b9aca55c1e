//! Passes operators' requests and Debezium's signals to the snapshot jobs.

use highwater_cdc::debezium::Signal;
use highwater_cdc::source::{CapturedTables, Command};
use highwater_connector::OwnRecord;

use crate::name::{TableName, rule_names};
use crate::output::delivery::Delivery;
use crate::pgoutput::{Cell, Tuple};
use crate::settings::filter::Filter;
use crate::tracking::Tracker;

/// The captured tables, against which the table names in a snapshot signal are matched.
struct Captured<'a> {
    tracker: &'a Tracker,
    /// The table filter. It lets a signal name a table that was created after the last catalog
    /// check.
    ///
    /// `None` for an operator's request, whose tables were already looked up in the catalog.
    filter: Option<&'a Filter>,
}

impl CapturedTables<TableName> for Captured<'_> {
    fn captured(&self) -> Vec<TableName> {
        let outputs = self.tracker.tables().filter(|(_, state)| state.is_output());
        outputs.map(|(_, state)| state.name.clone()).collect()
    }

    /// Returns the names that a signal's pattern may match to select this table. A partition is
    /// also selected by the names of its parents.
    fn pattern_names(&self, name: &TableName) -> Vec<String> {
        rule_names(name, &self.tracker.ancestors_of(name))
    }

    fn may_appear(&self, name: &TableName) -> bool {
        self.filter.is_none_or(|filter| filter.captures(name, &[]))
    }
}

/// Applies an operator's request to start or cancel a snapshot, read from the connector's own
/// signals topic.
pub(crate) fn take_request(Delivery { tracker, output, .. }: &mut Delivery, record: &OwnRecord) {
    tracker.header_mut().next_signal = record.offset + 1;
    let value = record.value.as_deref().unwrap_or_default();
    tracker.apply_command(Command::of_request(
        value,
        &output.settings,
        &Captured { tracker, filter: None },
    ));
}

/// Applies a signal from the Debezium signal topic. Several connectors may share that topic, so the
/// record is ignored unless its key is this connector's topic prefix.
pub(crate) fn take_record(delivery: &mut Delivery, record: &OwnRecord) {
    if let Some((_, next)) = &mut delivery.tracker.header_mut().next_external_signal {
        *next = record.offset + 1;
    }
    if record.key.as_deref() == Some(delivery.output.settings.prefix.as_bytes()) {
        apply_signal(delivery, Signal::of_record(record.value.as_deref().unwrap_or_default()));
    }
}

/// Handles a row that was inserted into the signal table.
pub(crate) fn take_row(delivery: &mut Delivery, row: &Tuple) {
    let [id, kind, data] = [0, 1, 2].map(|index| match row.0.get(index) {
        Some(Cell::Text(text)) => String::from_utf8_lossy(text),
        _ => "".into(),
    });
    apply_signal(delivery, Signal::of_row(&id, &kind, &data));
}

fn apply_signal(Delivery { tracker, output, .. }: &mut Delivery, signal: Signal) {
    let tables = Captured { tracker, filter: Some(&output.settings.filter) };
    let command = Command::of_signal(signal, &output.settings, &tables);
    tracker.apply_command(command);
}
