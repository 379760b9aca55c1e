//! Withholds the records of waiting tables from a store, and decides when those tables continue.
//!
//! [`crate::waits`] has the terms and the rules that both engines share. This file adds what only
//! copies have: whole transactions, the tests of refused records, and the excuse of a refused row
//! that the source has corrected since.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::decode::{ChangeEvent, Image, key_columns};
use highwater_cdc::rules::shape::{ShapeError, ShapeRule};
use highwater_connector::{LogRecord, SinkContext};
use tokio::time::{Instant, timeout};

use crate::entry::Screening;
use crate::waits::{Concern, Effect, Reach, Sequel, Stop, StopKind, Subject, Subjects, Waits};
use crate::{Abilities, Entry, Result, TableStore};

/// The pause after a failed test, as a multiple of its duration. The other tables wait for a test.
const REST_FACTOR: u32 = 10;
/// The time in which the source must say whether it can read tables again.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The records with which a refused table is tested.
pub(crate) struct RefusedRecord<T> {
    entry: Entry<T>,
    /// The newest later change of the same row.
    correction: Option<Entry<T>>,
}

/// The refused records, by the names of their stopped tables. They outlive a pass through the trail.
pub(crate) type RefusedRecords<T> = BTreeMap<String, RefusedRecord<T>>;

/// The source transaction whose end has not been screened yet.
#[derive(Default)]
struct OpenTransaction {
    first_offset: Option<i64>,
    /// The tables of its records that earlier batches have admitted.
    admitted: Vec<Arc<Subject>>,
    /// The stopped table for which all of its records wait.
    cause: Option<String>,
}

/// The result of screening a batch.
pub(crate) enum Screened {
    /// The store may receive this many entries.
    Entries(usize),
    /// The store has received a part of a transaction that must wait, so a new pass must follow.
    Restart,
}

/// The way in which a stopped table continues.
pub(crate) enum Resumption {
    /// All its records are tried again.
    Retry,
    /// The records before this offset may fail, because a new read replaces them.
    Excuse(i64),
}

/// One pass's filter between the queue and the store.
pub(crate) struct Gate<T> {
    /// The worker's own context, whose descriptions include the tables that wait for a review.
    context: Arc<dyn SinkContext>,
    abilities: Abilities,
    subjects: Subjects,
    transaction: OpenTransaction,
    pub(crate) refused: RefusedRecords<T>,
}

impl<T: Default + Send + Sync> Gate<T> {
    pub(crate) fn new(
        context: Arc<dyn SinkContext>,
        abilities: Abilities,
        refused: RefusedRecords<T>,
    ) -> Self {
        let transaction = OpenTransaction::default();
        Self { context, abilities, subjects: Subjects::default(), transaction, refused }
    }

    /// Empties the entries that must wait. An entry that the store is offered again is screened again,
    /// because its table may have stopped since.
    pub(crate) async fn screen(
        &mut self,
        batch: &mut [Entry<T>],
        waits: &mut Waits,
    ) -> Result<Screened> {
        // The tables that are behind get the gap after the records that precede it.
        let gap = batch.iter().position(|it| matches!(it.screening, Screening::ReplayedGap));
        let mut count = gap.map_or(batch.len(), |at| at + 1);
        // The gap of an excused row must precede the snapshot that repairs it.
        for offset in waits.excuses().into_values() {
            let excused = batch.partition_point(|entry| entry.record.offset < offset);
            count = if excused > 0 { count.min(excused) } else { count };
        }
        let batch = &mut batch[..count];
        let has_failed_rules = batch.iter().any(|it| matches!(it.screening, Screening::Waits(_)));
        if waits.holds().is_empty() && !has_failed_rules {
            return Ok(Screened::Entries(count));
        }

        // Such a store gets a new pass after each refusal, so its earlier decisions stay right.
        let decided = match self.abilities.keeps_transactions {
            true => batch.iter().take_while(|it| it.is_screened).count(),
            false => 0,
        };
        for part in batch[decided..].split_inclusive_mut(|entry| entry.is_boundary) {
            if !self.screen_transaction(part, waits).await? {
                return Ok(Screened::Restart);
            }
        }
        Ok(Screened::Entries(count))
    }

    /// Screens the entries of one source transaction. Returns false if it must wait as a whole,
    /// although an earlier part was admitted.
    async fn screen_transaction(
        &mut self,
        entries: &mut [Entry<T>],
        waits: &mut Waits,
    ) -> Result<bool> {
        let mut admitted = Vec::new();
        for (at, entry) in entries.iter_mut().enumerate() {
            entry.is_screened = true;
            let Some(subject) = self.subject_of(entry).await? else { continue };
            let offset = entry.record.offset;
            self.transaction.first_offset.get_or_insert(offset);

            let mut cause = waits.withhold(&subject, offset);
            if let (None, Screening::Waits(error)) = (&cause, &entry.screening) {
                let error = ShapeError::clone(error);
                waits.stop(&subject.table.name, Some(offset), self.kind_of(&error), error.into());
                cause = waits.withhold(&subject, offset);
            }
            let Some(cause) = cause else {
                admitted.push((at, subject));
                continue;
            };

            let stop = waits.holds_mut().stop_mut(&cause);
            if stop.as_ref().is_some_and(|stop| stop.kind.reach() == Reach::Transactions) {
                self.transaction.cause.get_or_insert_with(|| cause.clone());
            }
            self.keep_for_test(entry, &subject, &cause, stop);
            entry.withhold();
        }

        let OpenTransaction { first_offset, admitted: earlier, cause } = &mut self.transaction;
        if let (Some(cause), Some(first_offset)) = (&*cause, *first_offset) {
            for subject in earlier.iter().chain(admitted.iter().map(|(_, subject)| subject)) {
                waits.tie(subject, first_offset, cause);
            }
            if !earlier.is_empty() {
                return Ok(false);
            }
            for (at, _) in admitted.drain(..) {
                entries[at].withhold();
            }
        }

        if entries.last().is_some_and(|entry| entry.is_boundary) {
            self.transaction = OpenTransaction::default();
        } else if self.abilities.keeps_transactions {
            for (_, subject) in admitted {
                if earlier.iter().all(|known| known.table != subject.table) {
                    earlier.push(subject);
                }
            }
        }
        Ok(true)
    }

    /// Returns the tables of an entry that the store would receive, or whose rules have failed.
    async fn subject_of(&mut self, entry: &Entry<T>) -> Result<Option<Arc<Subject>>> {
        let is_due = matches!(entry.screening, Screening::Due | Screening::Waits(_));
        let Some(hw) = entry.hw.as_ref().filter(|_| is_due) else { return Ok(None) };
        Ok(match self.subjects.of(&*self.context, &entry.record, hw).await? {
            Concern::Table(subject) => Some(subject),
            Concern::AllTables | Concern::Nothing => None,
        })
    }

    fn kind_of(&self, error: &ShapeError) -> StopKind {
        if error.rule == ShapeRule::New {
            StopKind::Review
        } else {
            StopKind::Rules(self.abilities.reach().min(Reach::Cascades))
        }
    }

    /// Takes the item of a withheld entry, if that is a refused record or a later change of its row.
    fn keep_for_test(
        &mut self,
        entry: &mut Entry<T>,
        subject: &Subject,
        cause: &str,
        stop: Option<&mut Stop>,
    ) {
        let Some(Stop { kind: StopKind::Refused(_), record: Some(refused), sequel, .. }) = stop
        else {
            return;
        };
        if !matches!(entry.screening, Screening::Due) {
            return;
        }

        if entry.record.offset == *refused {
            let record = RefusedRecord { entry: entry.take(), correction: None };
            self.refused.insert(cause.to_owned(), record);
        } else if let Some(RefusedRecord { entry: first, correction }) = self.refused.get_mut(cause)
            && subject.effect == Effect::Row
            && subject.table.name == cause
            && first.record.offset < entry.record.offset
            && is_same_row(correction.as_ref().unwrap_or(first), entry)
        {
            *correction = Some(entry.take());
            *sequel = (*sequel).max(self.abilities.keeps_current_rows.then_some(Sequel::Corrected));
        }
    }

    /// Tests a stopped table if that is due, and returns the way in which it can continue. All
    /// records before `head` must have been screened, and no source transaction may be open.
    pub(crate) async fn resumption<S: TableStore<Item = T>>(
        &mut self,
        store: &mut S,
        (table, stop): (&str, &mut Stop),
        (trail, head): (&str, i64),
    ) -> Result<Option<Resumption>> {
        let is_copy = self.abilities.keeps_current_rows;
        Ok(match (stop.kind, stop.sequel) {
            // A pass that has just begun has not reached the refused record.
            _ if stop.record.is_some_and(|offset| offset >= head) => None,
            (StopKind::Rules(_), Some(Sequel::RequestedRead(offset))) => {
                Some(Resumption::Excuse(offset))
            }
            (StopKind::Refused(_), Some(Sequel::RequestedRead(offset))) if is_copy => {
                Some(Resumption::Excuse(offset))
            }
            (_, Some(Sequel::Dropped(offset))) if is_copy => Some(Resumption::Excuse(offset + 1)),
            // The new definition may need no review.
            (StopKind::Review, Some(Sequel::Changed)) => Some(Resumption::Retry),
            // Rules and reviews change only with the settings, and so with the task.
            (StopKind::Review | StopKind::Rules(_), _) => None,
            (StopKind::Refused(_), _) if Instant::now() < stop.rests_until => None,
            (StopKind::Refused(_), _) => {
                let began = Instant::now();
                let resumption = self.test(store, (table, stop), (trail, head)).await?;
                stop.rests_until = began + began.elapsed() * REST_FACTOR;
                resumption
            }
        })
    }

    async fn test<S: TableStore<Item = T>>(
        &self,
        store: &mut S,
        (table, stop): (&str, &mut Stop),
        (trail, head): (&str, i64),
    ) -> Result<Option<Resumption>> {
        let refused =
            self.refused.get(table).filter(|it| Some(it.entry.record.offset) == stop.record);
        let error = store.probe(table, refused.map(|it| &it.entry)).await?;
        let is_accepted = error.is_none();
        if let Some(error) = error {
            stop.error = error;
        }

        // A store that cannot test a record shows only by a failed attempt that it still refuses it.
        if let Some(RefusedRecord { correction, .. }) = refused
            && self.abilities.keeps_current_rows
            && (!is_accepted || stop.attempts > 0)
        {
            let is_outdated = match correction {
                _ if stop.sequel == Some(Sequel::Changed) => true,
                Some(correction) => store.accepts_correction(table, correction).await?,
                None => false,
            };
            if is_outdated && self.can_read_again(trail).await {
                return Ok(Some(Resumption::Excuse(head)));
            }
        }
        Ok(is_accepted.then_some(Resumption::Retry))
    }

    /// Returns false if the source does not answer, or has no snapshots that replace a table's rows.
    async fn can_read_again(&self, trail: &str) -> bool {
        let answer = timeout(SOURCE_TIMEOUT, self.context.source_barrier(trail)).await;
        matches!(answer, Ok(Ok(Some(barrier))) if barrier.replaces_rows)
    }
}

/// Returns true if `later` changes the row of `earlier`, which includes a change of its key.
fn is_same_row<T>(earlier: &Entry<T>, later: &Entry<T>) -> bool {
    let Some(key) = &earlier.record.key else { return false };
    later.record.key.as_ref() == Some(key) || had_key(&later.record, key)
}

/// Returns true if the old row of an update has the values of `key`.
fn had_key(record: &LogRecord, key: &[u8]) -> bool {
    let LogRecord { offset, value, headers, .. } = record;
    let event = ChangeEvent::decode(*offset, None, value.as_deref(), headers).ok();
    let before = event.and_then(|event| Image::parse(event.envelope.before?));
    let key = key_columns(key).and_then(Image::parse);
    before
        .zip(key)
        .is_some_and(|(before, Image(key))| key.iter().all(|column| before.0.contains(column)))
}
