//! Reports what consumers have missed when a connector starts again without an offset.

use crate::engine::output::RecordOutput;
use crate::engine::stream::TableEnd;
use crate::engine::{Engine, Stopped};
use crate::schema::LayoutVersion;
use crate::{Scn, TableName};

impl<O: RecordOutput> Engine<O> {
    /// Writes a gap record for each existing table that consumers may have received before, if the
    /// position says that those are due.
    pub(crate) fn report_start_over(
        &mut self,
        was_delivered: impl Fn(&TableName) -> bool,
    ) -> Result<(), Stopped> {
        self.stream.report_start_over(&self.schema, was_delivered)
    }

    /// Reports a table as dropped that the first snapshot does not find at SCN `point`. Its
    /// statement was in redo that nobody has mined, so copies would keep its rows.
    pub(in crate::engine) fn report_missing(
        &mut self,
        version: &LayoutVersion,
        point: Scn,
    ) -> Result<(), Stopped> {
        // With deletes skipped, consumers keep such rows on purpose.
        let is_wanted = self.migrations.rereads
            && !self.snapshots.progress().is_scoped()
            && !self.settings.output.debezium.skips_deletes()
            && !self.settings.output.topics.are_per_table()
            && !self.schema.layouts.has_later_name(version);
        if !is_wanted {
            return Ok(());
        }
        tracing::warn!("{} no longer exists, and is reported as dropped", version.table);
        self.stream.report_dropped(version, point, TableEnd::Vanished, &self.schema.layouts)?;
        self.stream.store_end(version, None, &mut self.schema.layouts);
        Ok(())
    }
}
