//! Applies the setting `shape`, after `http.rules` and before `http.masks`. No I/O.
//!
//! A dead letter is the shaped record under the source's table name. It is marked, so that a replay
//! does not hash its values again.

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::internal::ReadReason;
use highwater_cdc::rules::shape::{SETTING, STOPPED, ShapeError, ShapedRecord, TrailShaper};
use highwater_cdc::rules::{Aliases, Lineage};
use highwater_cdc::schema::SchemaAction;
use highwater_cdc::source::internal::{CodedWarning, warning_code};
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
    EncodeError::Stop(error::invalid(Problem::new(SETTING, why)))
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
    pub(crate) fn stopped_tables(&self) -> Vec<(&str, String)> {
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
            Operation::SnapshotEnd => self.stops.reads.end(record, table),
            _ => false,
        };
        self.stops.is_unstored |= is_changed;
    }

    /// Returns the messages of a record that the rules and the mode have selected.
    pub(super) fn encode_selected(
        &self,
        record: &SinkRecord,
        topic_id: &str,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> Result<Vec<Message>, EncodeError> {
        if self.settings.shape.is_empty() {
            return self
                .encode_change(record, topic_id, change, aliases)
                .map_err(EncodeError::BadRecord);
        }

        let original = &record.original;
        let mut shaped = self.with_shaper(original, change, |shaper, lineage| {
            shaper.apply(lineage, original, change)
        })?;
        // A delete shows the key of a row that fails the condition, so it is sent only if the receiver may have the row.
        if shaped.record.is_none()
            && self.settings.mode == Some(Mode::Copy)
            && self.selection.is_reread(original, change)
            && !self.began_without_rows(change)
            && !self.stops.reads.covers(original, change.qualified_table().unwrap_or_default())
        {
            shaped.record = shaped.table.as_ref().and_then(|it| it.removal(original, change));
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
        match self.encode_change(&sent, topic_id, &change, shaped_aliases.as_deref().or(aliases)) {
            Ok(mut messages) => {
                for message in messages.iter_mut().filter(|message| !message.route.is_notice) {
                    message.adopt_original(&dead_letter);
                }
                Ok(messages)
            }
            Err(why) => Err(EncodeError::BadShaped(Box::new(dead_letter), why)),
        }
    }
}
