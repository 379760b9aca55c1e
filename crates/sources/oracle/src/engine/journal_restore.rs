//! Restores journaled transactions at startup.

use std::collections::BTreeMap;
use std::time::Instant;

use super::EngineSettings;
use crate::position::{Journaled, Position};
use crate::transaction::buffer::Buffer;
use crate::transaction::journal::Journal;
use crate::transaction::journal::load::{JournalIndex, JournalPlan};
use crate::transaction::journal::record::JournalRecord;
use crate::transaction::spill::frame::Frame;
use crate::{OracleError, RedoPoint, TransactionKey};

/// Read access to the journal topic at startup.
pub trait JournalTopic {
    /// Passes every record and its offset to `take`, in order.
    ///
    /// # Errors
    /// Fails if the topic cannot be read.
    fn read(&self, take: &mut (dyn FnMut(u64, JournalRecord) + Send)) -> Result<(), OracleError>;
}

/// The open transactions restored from the journal topic at startup, and tombstones for the journal
/// chunks that are no longer needed.
pub(super) struct Restored {
    pub(super) journal: Journal,
    pub(super) stale: Vec<JournalRecord>,
    /// Transactions that the stored position lists as journaled, but that are missing or incomplete
    /// in the journal.
    pub(super) missing: Journaled,
    /// The redo position of the first row of each restored journal chunk, by transaction.
    pub(super) chunks: BTreeMap<TransactionKey, Vec<RedoPoint>>,
}

/// Loads the open transactions that the stored position needs from the journal topic into the
/// buffer.
pub(super) fn restore(
    topic: &dyn JournalTopic,
    stored: &Position,
    settings: &EngineSettings,
    generation: u64,
    buffer: &mut Buffer,
) -> Result<Restored, OracleError> {
    let now = Instant::now();
    let mut plan = plan(topic, stored, &settings.journal.server, now)?;
    let mut stale = plan.tombstones().to_vec();
    let chunks = plan.firsts();
    for (key, start) in plan.starts() {
        buffer.start(*key, start.clone());
    }

    for_each_record(topic, |offset, record| match plan.frames(offset, &record)? {
        Some((key, frames)) => buffer.restore(
            key,
            frames.into_iter().filter(|frame| is_captured(settings, frame)),
            now,
        ),
        None => Ok(()),
    })?;
    plan.transactions().for_each(|key| buffer.journaled(key));
    let mut truncated = Vec::new();
    // A transaction that lost its last chunks counts as missing. That is an error only if it commits, because the
    // chunks of a transaction that has ended are removed from the last to the first.
    for (key, firsts) in &chunks {
        if rule!("journal.truncated", firsts.len() < stored.needed_chunks(*key) => false) {
            buffer.rollback(*key);
            truncated.push(*key);
        }
    }

    let uncaptured: Vec<_> = plan.transactions().filter(|key| buffer.get(*key).is_none()).collect();
    let mut journal = plan.into_journal(settings.journal.clone(), generation)?;
    // A listed transaction is missing if it is truncated, or if neither the journal nor the redo that
    // is read again has it.
    let mut missing = stored.base.journaled.clone();
    missing.retain(|key, first| {
        truncated.contains(key) || (!journal.contains(*key) && !stored.reads_again(first))
    });
    stale.extend(uncaptured.into_iter().flat_map(|key| journal.rolled_back(key)));
    Ok(Restored { journal, stale, missing, chunks })
}

fn is_captured(settings: &EngineSettings, frame: &Frame) -> bool {
    match frame {
        Frame::Change(change) => settings.tables.captures(&change.table),
        Frame::Undo(undo) => settings.tables.captures(&undo.table),
    }
}

fn plan(
    topic: &dyn JournalTopic,
    stored: &Position,
    server: &str,
    now: Instant,
) -> Result<JournalPlan, OracleError> {
    let mut index = JournalIndex::new(server);
    for_each_record(topic, |offset, record| index.add(offset, &record))?;
    index.plan(stored, now)
}

/// Passes each record of the journal topic to `take`. Stops at the first error that `take` returns.
fn for_each_record(
    topic: &dyn JournalTopic,
    mut take: impl FnMut(u64, JournalRecord) -> Result<(), OracleError> + Send,
) -> Result<(), OracleError> {
    let mut result = Ok(());
    topic.read(&mut |offset, record| {
        if result.is_ok() {
            result = take(offset, record);
        }
    })?;
    result
}
