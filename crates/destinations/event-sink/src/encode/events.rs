//! Applies a receiver's rules to the shared selection of events, for `mode: events`. No I/O.

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::Aliases;
use highwater_connector::LogRecord;
use highwater_sink_task::events::EventSelector;

use super::Encoder;

impl Encoder {
    /// Returns true if a destination of events gets the record, and notes the changes that it has missed.
    pub(super) fn select_event(
        &mut self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> bool {
        let settings = &*self.settings;
        let outbox = settings.outbox.as_ref();
        let is_of_outbox = outbox.is_some_and(|it| it.has_change(change, aliases));
        let selector = EventSelector {
            first_rows: settings.sends_first_rows.then_some(&mut self.notes.first_rows),
            outbox,
            lists_tables: !settings.rules.is_empty(),
            missed: &mut self.missed,
        };
        // These bodies have no form for a migration, so one must not stop its table either.
        let is_unsent =
            change.operation == Operation::Ddl && (settings.is_simple() || settings.is_per_row());
        let is_selected = selector.select(record, change, |it| {
            settings.rules.show(it, aliases) && (is_of_outbox || settings.when.show(it, aliases))
        });
        is_selected && !is_unsent
    }
}
