//! Follows each stopped table until a new read has replaced its rows.
//!
//! A table is *stopped* if the target has rejected one of its records, so that the writer leaves out its
//! rows. The stop is stored in the target. Each check *probes* the table, which tries that record again.
//! Once it is accepted, the source is asked for a *read*: a new snapshot of the table, between a begin
//! and an end mark.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_cdc::ReadReason;
use highwater_connector::remedy::Advice;
use highwater_connector::{LogRecord, TopicPartition};
use highwater_sink_task::copy::{Defect, Rereads};
use highwater_sink_task::{ReplacingRead, Reporter};
use jiff::Timestamp;
use tokio::time::timeout;

use super::filter::{StoppedTable, leave_out};
use super::handover::Handovers;
use super::probe::remaining_cause;
use crate::error::Result;
use crate::shared::evolve::TableMapping;
use crate::shared::record::source_table;
use crate::shared::target::{CopyEvent, TableStop};
use crate::write::Entry;
use crate::write::apply::Applier;
use crate::write::claims::ClaimGate;

/// The time after which a request for a read is given up until the next check.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause after a failed probe, as a multiple of that probe's duration. The other tables wait for a probe.
const REST_FACTOR: u32 = 10;

/// One writer's stopped tables.
pub(crate) struct CatchUp {
    stopped: Vec<StoppedTable>,
    /// The cause that the last probe of each table has found, by the table's id.
    causes: BTreeMap<String, Advice>,
    rereads: Rereads,
    handovers: Handovers,
}

impl CatchUp {
    pub(crate) fn new(handovers: Handovers) -> Self {
        Self {
            stopped: Vec::new(),
            causes: BTreeMap::new(),
            rereads: Rereads::default(),
            handovers,
        }
    }

    /// Reads the stored stops. Call this before the first batch.
    pub(crate) async fn load(&mut self, applier: &mut Applier) -> Result<()> {
        // The records for the probes are not stored, so the previous writer passes them on.
        let mut handed_over = self.handovers.take(&applier.session.settings.connector);

        let defects = applier.session.target.defects().await?;
        ClaimGate::review(&mut applier.session, &mut applier.tables, &defects).await?;

        for (name, state) in defects {
            let Some(stop) = state.stop.filter(|it| !it.is_resumed && it.claim.is_none()) else {
                continue;
            };
            let Some(mapping) = stopped_mapping(applier, &name, &stop).await? else { continue };

            let mut table = StoppedTable::new(mapping.id, mapping.table, stop.offset);
            if let Some(old) =
                handed_over.iter_mut().find(|old| old.id == table.id && old.offset == table.offset)
            {
                table.probe = old.probe.take();
                table.schema_change = old.schema_change.take();
            }
            self.stopped.push(table);
        }
        Ok(())
    }

    /// Passes the probes to the next writer of `connector`.
    pub(crate) fn hand_over(&mut self, connector: &str) {
        if !self.stopped.is_empty() {
            self.handovers.put(connector, std::mem::take(&mut self.stopped));
        }
    }

    /// Removes the changes of the stopped tables from a batch, and keeps those that a probe needs.
    pub(crate) fn leave_out(&mut self, batch: &mut [Entry]) {
        leave_out(&mut self.stopped, batch);
    }

    /// Returns true if the entry belongs to a table whose rows are left out.
    pub(crate) fn is_stopped(&self, entry: &Entry) -> bool {
        let change = entry.change.as_ref();
        change.is_some_and(|change| self.stopped.iter().any(|table| table.owns(change)))
    }

    /// Returns true if the writer is leaving out rows.
    pub(crate) const fn has_stopped_tables(&self) -> bool {
        !self.stopped.is_empty()
    }

    pub(crate) const fn causes(&self) -> &BTreeMap<String, Advice> {
        &self.causes
    }

    /// Probes the stopped tables, and requests a read of those whose cause is gone. The records before
    /// `next_offset` must be committed, and no transaction may be open.
    pub(crate) async fn check(
        &mut self,
        applier: &mut Applier,
        reporter: &Reporter,
        trail: &TopicPartition,
        next_offset: i64,
    ) -> Result<()> {
        let now_s = Timestamp::now().as_second();
        let deselected = reporter.departed_tables();
        let mut stopped_ids = Vec::new();
        // The name of each copy, by its table's name in the source.
        let mut to_read = BTreeMap::new();

        // `defects` lists the stored states of all copies that differ from their source.
        let defects = applier.session.target.defects().await?;
        ClaimGate::review(&mut applier.session, &mut applier.tables, &defects).await?;

        for (name, state) in defects {
            let stopped_source = state.stopped_source();
            let Some(stop) = state.stop else { continue };
            if stop.claim.is_some() {
                let is_due = !applier.tables.gate.is_blocked(&stop.table_id);
                let source = stopped_source.filter(|it| is_due && !deselected.contains(it));
                to_read.extend(source.map(|source| (source, name)));
                continue;
            }

            let mapping = stopped_mapping(applier, &name, &stop).await?;
            let source = mapping.as_ref().and_then(source_name);
            let (Some(mapping), Some(source)) = (mapping, source) else {
                // No read can end this stop, as after the table was dropped.
                applier.session.target.end_stop(&name).await?;
                continue;
            };
            // The stop stays stored, in case the table is selected again.
            if deselected.contains(&source) {
                continue;
            }

            // After a restart from the checkpoint, the writer must first pass the rejected record again.
            let is_before_rejected = stop.offset.is_some_and(|offset| offset >= next_offset);
            if !is_before_rejected
                && self.is_cause_gone(applier, &mapping, next_offset).await?
                && stop.may_read(now_s)
            {
                to_read.insert(source, name);
            }
            stopped_ids.push(mapping.id);
        }

        self.keep_only(applier, &stopped_ids).await?;
        self.request_reads(applier, trail, next_offset, &to_read).await
    }

    /// Probes a table. Also returns false if the probe must wait.
    async fn is_cause_gone(
        &mut self,
        applier: &mut Applier,
        mapping: &TableMapping,
        next_offset: i64,
    ) -> Result<bool> {
        let Some(table) = self.stopped.iter_mut().find(|table| table.id == mapping.id) else {
            // The writer no longer leaves out this table's rows, so there is nothing to probe.
            return Ok(true);
        };
        table.name.clone_from(&mapping.table);
        let began = Instant::now();
        // A schema change that precedes the probe's record may not have been applied yet.
        if table.is_ahead_of(next_offset) || table.rests_until > Some(began) {
            return Ok(false);
        }

        if let Some(cause) = remaining_cause(applier, table).await? {
            table.rests_until = Some(began + began.elapsed() * REST_FACTOR);
            self.causes.insert(table.id.clone(), cause);
            return Ok(false);
        }
        self.causes.remove(&table.id);
        Ok(true)
    }

    /// Resumes the tables that no longer have a stored stop, as after an operator has deleted it. Their
    /// copies are recorded as incomplete, because rows were left out.
    async fn keep_only(&mut self, applier: &mut Applier, ids: &[String]) -> Result<()> {
        let Applier { session, tables, .. } = applier;
        for table in self.stopped.iter().filter(|table| !ids.contains(&table.id)) {
            if let Some(mapping) = tables.mappings.read(session, &table.id).await?
                && !mapping.is_dropped
            {
                tables.mappings.note_copy(session, &mapping, CopyEvent::MissedChange).await?;
            }
        }

        self.stopped.retain(|table| ids.contains(&table.id));
        self.causes.retain(|id, _| self.stopped.iter().any(|table| table.id == *id));
        Ok(())
    }

    /// Asks the source to read the tables that are the keys of `to_read`. The values are the names
    /// of their copies.
    async fn request_reads(
        &mut self,
        applier: &mut Applier,
        trail: &TopicPartition,
        next_offset: i64,
        to_read: &BTreeMap<String, String>,
    ) -> Result<()> {
        let session = &mut applier.session;
        let wanted = to_read.keys().map(|table| (table.clone(), Defect::SkippedChange)).collect();
        let request = self.rereads.request(&*session.context, &trail.topic, next_offset, &wanted);

        // A source that does not answer must not hold up the other tables.
        let Ok(Ok(uncaptured)) = timeout(REQUEST_TIMEOUT, request).await else { return Ok(()) };
        // A table that the source no longer captures will never be read.
        for name in uncaptured.iter().filter_map(|table| to_read.get(table)) {
            session.target.end_stop(name).await?;
        }
        Ok(())
    }
}

/// Returns the mapping of the stopped copy `name`, or `None` if the stop no longer applies to it.
async fn stopped_mapping(
    applier: &mut Applier,
    name: &str,
    stop: &TableStop,
) -> Result<Option<TableMapping>> {
    let Applier { session, tables, .. } = applier;
    if !session.settings.isolates_tables() {
        return Ok(None);
    }

    let mapping = tables.mappings.read(session, &stop.table_id).await?;
    Ok(mapping.filter(|it| it.has_own_table() && it.table.to_string() == name))
}

fn source_name(mapping: &TableMapping) -> Option<String> {
    mapping.origin.as_ref().map(|(_, table)| source_table(table).to_string())
}

/// Describes the read of a stopped table that `mark` belongs to. The description decides how many
/// rows the read may remove from the copy without an operator's consent.
///
/// The sink has left out all marks since the stop, so it cannot know whether the source's history has
/// changed. Its own read therefore counts as one after a gap, which removes few rows without consent.
pub(crate) fn catch_up_read(mark: &LogRecord) -> ReplacingRead {
    ReplacingRead::of_mark(&as_read_after_gap(mark))
}

fn as_read_after_gap(mark: &LogRecord) -> LogRecord {
    let mut mark = mark.clone();
    if ReadReason::of_mark(&mark.headers) == ReadReason::Change {
        // The first header of this name counts. A read that an operator requested keeps its reason.
        mark.headers.insert(0, ("hw.read".to_owned(), Bytes::from_static(b"gap")));
    }
    mark
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::partition;

    #[test]
    fn only_an_operators_read_has_consent_to_remove_many_rows() {
        for (stated, expected) in
            [("change", ReadReason::Gap), ("requested", ReadReason::Requested)]
        {
            let mut mark = Entry::boundary(partition(), 1).record;
            mark.headers.push(("hw.read".to_owned(), Bytes::from_static(stated.as_bytes())));

            assert_eq!(ReadReason::of_mark(&as_read_after_gap(&mark).headers), expected);
        }
    }
}
