//! Applies the setting `shape`, after the rules and before the masks. No I/O.
//!
//! A dead letter is the shaped record under the source's table name. It is marked, so that a replay
//! does not hash its values again.

use std::sync::Arc;

use highwater_cdc::ReadReason;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::shape::{
    SETTING, STOPPED, ShapeError, ShapeRule, ShapedRecord, TableShape, TrailShaper,
};
use highwater_cdc::rules::{Aliases, Lineage};
use highwater_connector::{
    ConnectorError, LogRecord, Problem, SideTopics, SinkRecord, TableKey, advice,
};

use super::{EncodeError, Encoder, decode};
use crate::error;
use crate::message::Message;
use crate::settings::Mode;

/// The header of a shaped dead letter. Its value is the digest of the rules.
pub(super) const SHAPED_HEADER: &str = "hw.shaped";

pub(super) fn is_shaped(record: &LogRecord) -> bool {
    record.headers.iter().any(|(name, _)| name == SHAPED_HEADER)
}

pub(super) fn not_a_trail_error(record: &LogRecord) -> EncodeError {
    let LogRecord { offset, from, .. } = record;
    let why =
        format!("needs a trail, but the record at offset {offset} of {from} is of another kind");
    EncodeError::Stop(error::invalid_setting(Problem::new(SETTING, why)))
}

/// Stops the record's table, or the task if the table has no description, which no rule can mend.
fn shape_failure(error: ShapeError, change: &ChangeEvent<'_>, lineage: &Lineage) -> EncodeError {
    let key = change.table_key().map(|(table, version)| TableKey { table: table.into(), version });
    if key.is_some_and(|key| lineage.description(&key).is_none()) {
        EncodeError::Stop(error.into())
    } else {
        EncodeError::Unshaped(error)
    }
}

impl From<ShapeError> for EncodeError {
    fn from(error: ShapeError) -> Self {
        Self::Unshaped(error)
    }
}

impl Encoder {
    /// Fails if the shape no longer applies after a schema change, or at a requested snapshot. The
    /// receiver may not get such a record, but the condition may select other rows from then on.
    pub(super) fn check_shape(
        &self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> Result<(), EncodeError> {
        let is_requested = change.operation == Operation::SnapshotBegin
            && ReadReason::of_mark(&record.headers) == ReadReason::Requested;
        let affects_all_rows = is_requested || change.operation == Operation::Ddl;
        if self.settings.shape.is_empty() || change.table.is_none() || !affects_all_rows {
            return Ok(());
        }

        // The rules test it as a gap, which can stand for any row.
        let any_row = ChangeEvent { operation: Operation::Gap, ..change.clone() };
        if self.settings.rules.show(&any_row, aliases) {
            self.with_shaper(record, change, |shaper, lineage| {
                shaper.apply(lineage, record, change)
            })?;
        }
        Ok(())
    }

    /// Returns true if the shape applies to the snapshot that `mark` begins.
    pub(crate) async fn fits(
        &mut self,
        mark: &LogRecord,
        topics: Option<&dyn SideTopics>,
    ) -> Result<bool, ConnectorError> {
        let Some((change, topics)) = decode(mark).zip(topics) else { return Ok(true) };
        let aliases = self.schemas.aliases(&mark.from.topic, &change, topics).await?;
        Ok(self.check_shape(mark, &change, aliases.as_deref()).is_ok())
    }

    /// Returns the error with which the table of an unshaped record stops.
    pub(crate) fn stop_error(&self, record: &LogRecord, cause: &ShapeError) -> ConnectorError {
        let mut error = ConnectorError::from(cause.clone());
        // No snapshot can replace a review.
        if cause.rule != ShapeRule::New
            && let Some(table) = decode(record).and_then(|change| change.table)
        {
            let snapshot = self.notes.snapshot_remedy(&table);
            error.remedy += advice!("; to give up the changes that the rules fail for, {snapshot}");
        }
        error
    }

    /// Returns the gap that replaces an unshaped record, which an operator has given up. Fails if the
    /// record's table has no description.
    pub(crate) fn give_up(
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

        if self.settings.mode == Some(Mode::Events) {
            self.missed.note_gap(record, Some(table), STOPPED);
        }
        Ok(self.encode_own_gap(gap, topic_id))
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
                self.notes.reads.begin(record, table, is_fresh)
            }
            Operation::SnapshotEnd => {
                self.notes.is_unstored |= self.notes.conditions.note_end(record, table);
                self.notes.reads.end(record, table)
            }
            _ => false,
        };
        self.notes.is_unstored |= is_changed;
    }

    /// Keeps the condition under which a receiver of single rows gets a row's table.
    fn note_condition(&mut self, change: &ChangeEvent<'_>, shape: Option<&TableShape>) {
        if self.settings.mode == Some(Mode::Copy)
            && self.settings.is_per_row()
            && let Some((table, _)) = change.table_key()
        {
            self.notes.is_unstored |= self.notes.conditions.note_row(table, shape);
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
            || self.notes.reads.covers(row, table)
        {
            return None;
        }

        let (_, lineage) = self.schemas.shaper(&row.from.topic)?;
        if self.notes.conditions.passed_before(lineage, row, change) {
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

        if !self.shows_letter(change, aliases) {
            return Ok(Vec::new());
        }

        let mut record = letter.clone();
        record.headers.retain(|(name, _)| name != SHAPED_HEADER);
        let table = self.shape_of_letter(letter, change)?;
        self.encode_shaped(ShapedRecord { table, record: Some(record) }, topic_id, aliases)
    }

    fn shape_of_letter(
        &self,
        letter: &LogRecord,
        change: &ChangeEvent<'_>,
    ) -> Result<Option<Arc<TableShape>>, EncodeError> {
        // A schema change has lost the source's names, so the version in the header decides.
        let mut versioned = change.clone();
        versioned.envelope.schema_change = None;
        self.with_shaper(letter, change, |shaper, lineage| shaper.table(lineage, &versioned))
    }

    /// Returns the aliases of a shaped letter's columns, which can have new names. `None` for other letters.
    pub(super) fn shaped_aliases(
        &self,
        letter: &LogRecord,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> Option<Arc<Aliases>> {
        let aliases = aliases.filter(|_| is_shaped(letter))?;
        Some(self.shape_of_letter(letter, change).ok()??.aliases(aliases))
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
        let run = |shaper: &TrailShaper, lineage: &Lineage| {
            work(shaper, lineage).map_err(|error| shape_failure(error, change, lineage))
        };
        match self.schemas.shaper(trail) {
            Some((shaper, lineage)) => run(shaper, lineage),
            None => run(&TrailShaper::new(self.settings.shape.clone()), &Lineage::default()),
        }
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
