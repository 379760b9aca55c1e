//! Applies the setting `shape`, after the rules and before the masks. No I/O.
//!
//! A dead letter is the shaped record under the source's table name. It is marked, so that a replay
//! does not hash its values again.

use highwater_cdc::ReadReason;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::shape::{
    SETTING, STOPPED, ShapeError, ShapedRecord, TableShape, TrailShaper,
};
use highwater_cdc::rules::{Aliases, Lineage};
use highwater_cdc::schema::SchemaAction;
use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::remedy::Advice;
use highwater_connector::{ConnectorError, LogRecord, Problem, SinkRecord};

use super::{EncodeError, Encoder, decode};
use crate::error;
use crate::message::Message;
use crate::settings::Mode;

/// The header of a shaped dead letter. Its value is the digest of the rules.
const SHAPED_HEADER: &str = "hw.shaped";

pub(super) fn is_shaped(record: &LogRecord) -> bool {
    record.headers.iter().any(|(name, _)| name == SHAPED_HEADER)
}

pub(super) fn not_a_trail_error(record: &LogRecord) -> EncodeError {
    let LogRecord { offset, from, .. } = record;
    let why =
        format!("needs a trail, but the record at offset {offset} of {from} is of another kind");
    EncodeError::Stop(error::invalid_setting(Problem::new(SETTING, why)))
}

impl From<ShapeError> for EncodeError {
    fn from(error: ShapeError) -> Self {
        Self::Unshaped(error)
    }
}

impl Encoder {
    /// Returns true if a record is left out because its table is stopped. Its schema changes are still
    /// sent. Only a snapshot that an operator has requested resumes it, because the condition may select
    /// other rows now.
    pub(super) fn is_stopped(
        &mut self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> Result<bool, EncodeError> {
        let Some(table) = change.qualified_table() else { return Ok(false) };
        let resumes = change.operation == Operation::SnapshotBegin
            && ReadReason::of_mark(&record.headers) == ReadReason::Requested;
        if !resumes && change.operation != Operation::Ddl {
            return Ok(self.stops.withholds(table, record.offset));
        }

        for action in change.schema_change().ok().flatten().into_iter().flat_map(|it| it.actions) {
            if let SchemaAction::TableRenamed { from } = action {
                self.stops.rename(&from, table);
            }
        }

        // Check that the shape still applies. The receiver may not get this record, but it affects all rows, so the
        // rules test it as a gap.
        let any_row = ChangeEvent { operation: Operation::Gap, ..change.clone() };
        if self.settings.rules.show(&any_row, aliases) {
            self.with_shaper(record, change, |shaper, lineage| {
                shaper.apply(lineage, record, change)
            })?;
        }

        if resumes {
            self.stops.resume(table);
        }
        Ok(false)
    }

    /// Stops the table of a record that cannot be shaped. Returns the gap record that informs the receiver,
    /// unless the table was already stopped. Fails if the error cannot be attributed to one described table.
    pub(crate) fn stop_table(
        &mut self,
        record: &LogRecord,
        error: ShapeError,
        topic_id: &str,
    ) -> Result<Option<Message>, ConnectorError> {
        let Some(change) = decode(record) else { return Err(error.into()) };
        let shaper = self.schemas.shaper(&record.from.topic);
        let gap = shaper.and_then(|(shaper, lineage)| shaper.gap(lineage, record, &change, &error));
        let Some((gap, table)) = gap.zip(change.qualified_table()) else {
            return Err(error.into());
        };
        if self.stops.withholds(table, record.offset) {
            return Ok(None);
        }

        tracing::warn!(
            table,
            cause = error.what,
            "the rules cannot be applied, so the table stops"
        );
        self.stops.stop(table, record.offset, &error, &self.settings);
        if self.settings.mode == Some(Mode::Events) {
            self.missed.note_gap(record, table, STOPPED);
        }
        Ok(self.encode_own_gap(gap, topic_id))
    }

    /// Returns the name and the warning of each stopped table that the receiver should still get.
    pub(crate) fn stopped_tables(&self) -> Vec<(&str, Advice)> {
        let is_wanted = |table: &str| {
            let aliases = self.schemas.newest.get(table);
            let newest = aliases.and_then(|it| it.description.as_ref());
            self.settings.rules.selects_table(table, aliases)
                && newest.is_none_or(|description| !description.identity.is_dropped)
        };
        self.stops.warnings().filter(|(table, _)| is_wanted(table)).collect()
    }

    /// Returns the warnings about the later columns that are sent although their tables have masks.
    pub(crate) fn unreviewed_columns(&self) -> impl Iterator<Item = CodedWarning> {
        let columns = self.schemas.unreviewed.iter();
        columns
            .map(|(name, text)| CodedWarning::new(warning_code::NEEDS_REVIEW, [name], text.clone()))
    }

    /// Returns true if this run has seen that the receiver had no rows when the table's open snapshot began.
    fn began_without_rows(&self, change: &ChangeEvent<'_>) -> bool {
        self.selection.is_first(change)
            || !self.settings.is_per_row() && self.selection.is_emptied(change)
    }

    /// Keeps that knowledge for later runs. `selection` must have seen the record.
    pub(super) fn note_fresh_read(&mut self, record: &LogRecord, change: &ChangeEvent<'_>) {
        if self.settings.mode != Some(Mode::Copy) || self.settings.shape.is_empty() {
            return;
        }

        let Some(table) = change.qualified_table() else { return };
        let is_changed = match change.operation {
            Operation::SnapshotBegin => {
                let is_fresh = self.began_without_rows(change);
                self.stops.reads.begin(record, table, is_fresh)
            }
            Operation::SnapshotEnd => {
                self.stops.is_unstored |= self.stops.conditions.note_end(record, table);
                self.stops.reads.end(record, table)
            }
            _ => false,
        };
        self.stops.is_unstored |= is_changed;
    }

    /// Keeps the condition under which a receiver of single rows gets a row's table.
    fn note_condition(&mut self, change: &ChangeEvent<'_>, shape: Option<&TableShape>) {
        if self.settings.mode == Some(Mode::Copy)
            && self.settings.is_per_row()
            && let Some((table, _)) = change.table_key()
        {
            self.stops.is_unstored |= self.stops.conditions.note_row(table, shape);
        }
    }

    /// Returns true for a snapshot's row that the shape leaves out, or cannot be applied to.
    pub(super) fn is_hidden_snapshot_row(
        &self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
    ) -> bool {
        if change.operation != Operation::SnapshotRow || self.settings.shape.is_empty() {
            return false;
        }

        let shaped = self
            .with_shaper(record, change, |shaper, lineage| shaper.apply(lineage, record, change));
        !matches!(shaped, Ok(ShapedRecord { record: Some(_), .. }))
    }

    /// Returns true for a snapshot's row whose table has a condition.
    pub(super) fn is_tested_snapshot_row(&self, row: &LogRecord, change: &ChangeEvent<'_>) -> bool {
        change.operation == Operation::SnapshotRow
            && self
                .with_shaper(row, change, |shaper, lineage| shaper.table(lineage, change))
                .is_ok_and(|table| table.is_some_and(|shape| shape.condition().is_some()))
    }

    /// Returns the messages that delete a snapshot's row which passes its condition.
    pub(super) fn encode_removal(
        &self,
        row: &LogRecord,
        topic_id: &str,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> Result<Vec<Message>, EncodeError> {
        let table =
            self.with_shaper(row, change, |shaper, lineage| shaper.table(lineage, change))?;
        let record = table.as_ref().and_then(|shape| shape.removal(row, change));
        self.encode_shaped(ShapedRecord { table, record }, topic_id, aliases)
    }

    /// Returns the delete of a snapshot's row that fails its condition, if the row passed the former one.
    /// A delete shows the row's key, so any other row that the receiver may have causes only a warning.
    fn remove_failing_row(
        &mut self,
        shape: &TableShape,
        row: &LogRecord,
        change: &ChangeEvent<'_>,
    ) -> Option<LogRecord> {
        let table = change.qualified_table()?;
        if self.settings.mode != Some(Mode::Copy)
            || !self.selection.is_reread(row, change)
            || self.began_without_rows(change)
            || self.stops.reads.covers(row, table)
        {
            return None;
        }

        let (_, lineage) = self.schemas.shaper(&row.from.topic)?;
        if self.stops.conditions.passed_before(lineage, row, change) {
            return shape.removal(row, change);
        }
        if self.selection.new_columns.are_untested(table, &shape.tested_columns()) {
            return None;
        }

        self.drift.warn(format!(
            "a snapshot of {table} sent no deletes for rows that fail `where`, so the receiver keeps \
             any row that stopped matching without a logged change"
        ));
        None
    }

    /// Returns the messages of a record that the rules and the mode have selected.
    pub(super) fn encode_selected(
        &mut self,
        record: &SinkRecord,
        topic_id: &str,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> Result<Vec<Message>, EncodeError> {
        if self.settings.shape.is_empty() {
            self.note_condition(change, None);
            return self
                .encode_change((record, change), None, topic_id, aliases)
                .map_err(EncodeError::BadRecord);
        }

        let original = &record.original;
        let mut shaped = self.with_shaper(original, change, |shaper, lineage| {
            shaper.apply(lineage, original, change)
        })?;
        // A withheld journal entry has neither a shape nor a record, and says nothing about its table's condition.
        if shaped.table.is_some() || shaped.record.is_some() {
            self.note_condition(change, shaped.table.as_deref());
        }
        if shaped.record.is_none()
            && let Some(shape) = &shaped.table
        {
            shaped.record = self.remove_failing_row(shape, original, change);
        }
        self.encode_shaped(shaped, topic_id, aliases)
    }

    /// Returns the messages of a shaped dead letter.
    pub(super) fn encode_dead_letter(
        &self,
        letter: &LogRecord,
        topic_id: &str,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> Result<Vec<Message>, EncodeError> {
        let digest = self.settings.shape.digest();
        if !letter.headers.iter().any(|(name, value)| name == SHAPED_HEADER && value == digest) {
            let why = "was shaped by rules that have changed since, so it can only be dismissed";
            return Err(EncodeError::BadRecord(why.to_owned()));
        }

        // Test the rules without the rows, because the values that a rule has tested may be masked now.
        let mut rowless = change.clone();
        rowless.envelope.before = None;
        rowless.envelope.after = None;
        if !self.settings.rules.show(&rowless, aliases) {
            return Ok(Vec::new());
        }

        let mut record = letter.clone();
        record.headers.retain(|(name, _)| name != SHAPED_HEADER);
        // A schema change has lost the source's names, so the version in the header decides.
        rowless.envelope.schema_change = None;
        let table =
            self.with_shaper(letter, change, |shaper, lineage| shaper.table(lineage, &rowless))?;
        self.encode_shaped(ShapedRecord { table, record: Some(record) }, topic_id, aliases)
    }

    /// Runs `work` with the shaper and the table descriptions of the record's trail. Fails for any other topic.
    fn with_shaper<T>(
        &self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
        work: impl FnOnce(&TrailShaper, &Lineage) -> Result<T, ShapeError>,
    ) -> Result<T, EncodeError> {
        let trail = change.server().filter(|server| *server == &*record.from.topic);
        let trail = trail.ok_or_else(|| not_a_trail_error(record))?;
        Ok(match self.schemas.shaper(trail) {
            Some((shaper, lineage)) => work(shaper, lineage)?,
            None => work(&TrailShaper::new(self.settings.shape.clone()), &Lineage::default())?,
        })
    }

    /// Encodes a shaped record under its new table name. Its dead letter keeps the source's name.
    fn encode_shaped(
        &self,
        shaped: ShapedRecord,
        topic_id: &str,
        aliases: Option<&Aliases>,
    ) -> Result<Vec<Message>, EncodeError> {
        let Some(mut dead_letter) = shaped.record else { return Ok(Vec::new()) };
        let mut sent = dead_letter.clone();
        let mut shaped_aliases = None;
        if let Some(table) = shaped.table {
            sent = table.with_target_name(sent);
            let digest = self.settings.shape.digest().to_owned();
            dead_letter.headers.push((SHAPED_HEADER.to_owned(), digest.into()));
            if self.settings.rewrites() {
                shaped_aliases = aliases.map(|aliases| table.aliases(aliases));
            }
        }

        let sent = SinkRecord::raw(sent);
        let change = decode(&sent.original).ok_or_else(|| not_a_trail_error(&dead_letter))?;
        let aliases = shaped_aliases.as_deref().or(aliases);
        self.encode_change((&sent, &change), Some(&dead_letter), topic_id, aliases)
            .map_err(|why| EncodeError::BadShaped(Box::new(dead_letter), why))
    }
}
