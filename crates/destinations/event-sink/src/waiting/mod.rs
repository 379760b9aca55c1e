//! Lets a table wait at its own position in the trail, while the others continue (rule R20).
//!
//! [`highwater_sink_task::waits`] has the terms and the rules. This engine has no checkpoint, so the head
//! is the group's offset, and `ledger` stores the positions before that offset passes them. A replay
//! rewinds the group, so the ledger has the head for that time.
//!
//! A table whose request the receiver refuses keeps its queued messages, in a *lane* of the queue. Its
//! stored position stays before them until the lane is empty. The task remembers which records went
//! into the lane, so that only a restart repeats them.

pub(crate) mod ledger;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use highwater_cdc::apply::Applied;
use highwater_cdc::decode::hw_header;
use highwater_connector::{ConnectorError, LogRecord, SinkContext, TopicPartition};
use highwater_sink_task::waits::{
    Concern, Holds, Reach, Sequel, Stop, StopKind, Subject, Subjects, WaitStatus, Waits,
    note_of_position,
};
use serde::{Deserialize, Serialize};

use self::ledger::{Ledger, StoredWaits};
use crate::delivery::{Engine, Queue, Refusal};

/// The id of the stored note that has a [`Loss`] until its gap has left the queue.
const LOSS_NOTE: &str = "loss";

/// The standing of a record that has been read.
pub(crate) enum Standing {
    /// No table waits, or the record concerns none.
    Due,
    /// A replay has read a record that its table does not lack.
    Passed,
    /// Its table lacks it, and may be held.
    Lacking(Arc<Subject>),
}

/// The records that retention has deleted while tables waited for them. Its JSON is a stored format.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Loss {
    pub(crate) tables: BTreeSet<String>,
    pub(crate) offsets: Range<i64>,
}

impl Loss {
    fn merge(mut self, other: Self) -> Self {
        self.tables.extend(other.tables);
        if !other.offsets.is_empty() {
            let Range { start, end } = other.offsets;
            self.offsets = self.offsets.start.min(start)..self.offsets.end.max(end);
        }
        self
    }
}

/// The knowledge that one pass through the trail leaves to the task's next.
#[derive(Default)]
pub(crate) struct Handover {
    holds: Holds,
    lacks_from: BTreeMap<String, i64>,
    /// Whether a stored loss has been reported. A pass ends only when the queue is empty.
    has_sent_gap: bool,
}

/// The partition in which a pass begins.
pub(crate) struct Opening<'a> {
    pub(crate) partition: &'a TopicPartition,
    pub(crate) topic_id: &'a str,
    pub(crate) group_offset: i64,
    pub(crate) is_trail: bool,
    /// Whether the receiver keeps a copy, which needs no change of a table that was dropped since.
    pub(crate) keeps_rows: bool,
}

/// The waiting tables of one partition, during one pass through it.
pub(crate) struct Pass {
    partition: TopicPartition,
    topic_id: String,
    keeps_rows: bool,
    waits: Waits,
    subjects: Subjects,
    stored: StoredWaits,
    /// The offset before which every record is delivered, withheld or in a lane.
    reading: i64,
    /// The offset from which every table lacks the records. Zero unless the pass is a replay.
    replay_end: i64,
    /// The first offset that each table which is behind lacks. A lane puts it after the position.
    lacks_from: BTreeMap<String, i64>,
    /// The held tables whose records may not enter a lane, because an earlier one was withheld.
    withheld: BTreeSet<String>,
    /// The offset before which each table's unfit records are given up.
    excuses: BTreeMap<String, i64>,
    /// The tables for which this pass has given up a record.
    given_up: BTreeSet<String>,
    /// The loss whose gap may still be in the queue.
    unreported: Option<Loss>,
    /// Whether the pass has chosen its own start, and has not read a record yet.
    pub(crate) is_rewound: bool,
}

fn place(topic_id: &str, offset: i64) -> Applied {
    let topic_id = (!topic_id.is_empty()).then(|| topic_id.to_owned());
    Applied { topic_id, next_offset: Some(offset), ..Applied::default() }
}

impl Pass {
    /// Loads the positions, and rewinds the partition to the first record that a table needs.
    pub(crate) async fn open(
        context: &dyn SinkContext,
        Opening { partition, topic_id, group_offset, is_trail, keeps_rows }: Opening<'_>,
        ledger: &Ledger,
        Handover { holds, lacks_from: known, has_sent_gap }: Handover,
    ) -> Result<(Self, Option<Loss>), ConnectorError> {
        let stored = ledger.waits_in(partition.to_string());
        // Outside a replay's offsets, the replay has ended, or an operator has moved the group.
        let replay = stored.replay.as_ref().filter(|replay| replay.contains(&group_offset));
        let head = replay.map_or(group_offset, |replay| replay.end);

        let mut notes = stored.notes.clone();
        for stop in ledger.released_stops().filter(|_| is_trail) {
            let (id, note) =
                note_of_position(&stop.table, stop.offset, &place(topic_id, stop.offset));
            notes.entry(id).or_insert(note);
        }
        let notes: Vec<_> = notes.into_values().collect();
        let mut waits = Waits::new(&place(topic_id, head), &notes, holds);

        let needed = waits.behind().into_values().min();
        let first = if needed.is_some() { context.first_offset(partition).await? } else { 0 };
        let tables = BTreeSet::from_iter(waits.give_up_before(first));
        let offsets = needed.unwrap_or(0)..first;
        let loss = (!tables.is_empty()).then_some(Loss { tables, offsets });
        let earlier = stored.notes.get(LOSS_NOTE).filter(|_| !has_sent_gap);
        let earlier = earlier.and_then(|note| serde_json::from_str::<Loss>(note).ok());
        let loss = earlier.into_iter().chain(loss).reduce(Loss::merge);

        let mut lacks_from = waits.behind();
        for (table, offset) in &mut lacks_from {
            *offset = known.get(table).map_or(*offset, |known| *known.max(offset));
        }
        // The engine has no marks to restore, so it need not read anything before the first lacking record.
        let first_lacking = lacks_from.values().min().copied().unwrap_or(head);
        let start = waits.begin().and_then(|start| start.next_offset);
        let start = start.map_or(head, |start| start.max(first_lacking).min(head));

        let mut pass = Self {
            partition: partition.clone(),
            topic_id: topic_id.to_owned(),
            keeps_rows,
            subjects: Subjects::default(),
            stored,
            reading: start,
            replay_end: if start < head { head } else { 0 },
            withheld: lacks_from.keys().filter(|it| waits.holds().contains(it)).cloned().collect(),
            lacks_from,
            excuses: waits.excuses(),
            given_up: BTreeSet::new(),
            unreported: loss.clone().filter(|loss| !loss.offsets.is_empty()),
            is_rewound: start != group_offset,
            waits,
        };
        let replay = start.min(group_offset)..head;
        pass.store(context, (!replay.is_empty()).then_some(replay)).await?;
        if pass.is_rewound {
            context.rewind(partition, start);
        }
        Ok((pass, loss))
    }

    /// Returns true if the record at `offset` precedes the head.
    pub(crate) const fn replays(&self, offset: i64) -> bool {
        offset < self.replay_end
    }

    /// Returns the standing of the next record.
    pub(crate) async fn screen(
        &mut self,
        context: &dyn SinkContext,
        record: &LogRecord,
    ) -> Result<Standing, ConnectorError> {
        self.is_rewound = false;
        if record.offset < self.reading {
            self.move_head_back(record.offset);
        }

        let is_replayed = self.replays(record.offset);
        if !is_replayed && self.waits.holds().is_empty() {
            return Ok(Standing::Due);
        }

        let subject = self.subject_of(context, record).await?;
        let first = subject.as_ref().and_then(|it| self.lacks_from.get(&it.table.name));
        if is_replayed && first.is_none_or(|first| record.offset < *first) {
            return Ok(Standing::Passed);
        }
        Ok(subject.map_or(Standing::Due, Standing::Lacking))
    }

    /// Follows the worker, which has chosen an earlier start for a new sink, or has met a restored log.
    fn move_head_back(&mut self, offset: i64) {
        let notes: Vec<_> = self.stored.notes.values().cloned().collect();
        let holds = std::mem::take(&mut self.waits).into_holds();
        self.waits = Waits::new(&place(&self.topic_id, offset), &notes, holds);
        self.reading = offset;
        self.replay_end = self.replay_end.min(offset);
    }

    async fn subject_of(
        &mut self,
        context: &dyn SinkContext,
        record: &LogRecord,
    ) -> Result<Option<Arc<Subject>>, ConnectorError> {
        let Some(hw) = hw_header(&record.headers) else { return Ok(None) };
        Ok(match self.subjects.of(context, record, &hw).await? {
            Concern::Table(subject) => Some(subject),
            Concern::AllTables | Concern::Nothing => None,
        })
    }

    /// Returns the stopped table for which a lacking record must wait, in its lane or in the trail.
    pub(crate) fn cause_of(&mut self, subject: &Subject, offset: i64) -> Option<String> {
        self.waits.withhold(subject, offset)
    }

    /// Returns true if none of a held table's records has been left in the trail.
    pub(crate) fn may_use_lane(&self, table: &str) -> bool {
        !self.withheld.contains(table)
    }

    /// Leaves a held table's record in the trail.
    pub(crate) fn withhold(&mut self, table: &str, offset: i64) {
        if self.may_use_lane(table) {
            self.withheld.insert(table.to_owned());
            self.lacks_from.insert(table.to_owned(), offset);
        }
    }

    /// Stops the table of a record that cannot be sent, unless an operator has given the record up.
    /// Returns true for the first such record of a table, which a gap must replace.
    ///
    /// # Errors
    /// `error`, if the record belongs to no table.
    pub(crate) async fn stop(
        &mut self,
        context: &dyn SinkContext,
        record: &LogRecord,
        kind: StopKind,
        error: ConnectorError,
    ) -> Result<bool, ConnectorError> {
        let Some(subject) = self.subject_of(context, record).await? else { return Err(error) };
        let table = subject.table.name.as_str();
        if self.excuses.get(table).is_some_and(|until| record.offset < *until) {
            return Ok(self.given_up.insert(table.to_owned()));
        }

        // A table with a lane meets the record again in its replay.
        if !self.waits.holds().contains(table) {
            tracing::warn!(table, code = error.code, "the table stops, and its changes wait");
            self.waits.stop(table, Some(record.offset), kind, error);
            self.waits.withhold(&subject, record.offset);
        }
        self.withhold(table, record.offset);
        Ok(false)
    }

    /// Stops the table of a refused message, and moves its queued messages into a lane.
    pub(crate) async fn park(
        &mut self,
        engine: &Engine,
        Refusal { message, error, is_rejection }: Refusal,
    ) -> Result<(), ConnectorError> {
        let kind = StopKind::Refused(Reach::Table);
        if let Some(lane) = message.lane.get() {
            if self.waits.holds().contains(lane) {
                // This only replaces the error.
                self.waits.stop(lane, Some(message.record.offset), kind, error);
            }
            if is_rejection {
                engine.state().queue.restrict_lane(&self.partition, lane);
            }
            return Ok(());
        }

        let queued = engine.state().queue.messages_of(&self.partition);
        if !queued.iter().any(|it| Arc::ptr_eq(it, &message)) {
            return Ok(());
        }
        let mut subjects = Vec::with_capacity(queued.len());
        for message in &queued {
            subjects.push(self.subject_of(&*engine.context, &message.record).await?);
        }
        let Some(refused) = self.subject_of(&*engine.context, &message.record).await? else {
            return Err(error);
        };

        // The table stops before all queued messages, so that none in its lane can overtake an earlier one.
        let table = refused.table.name.as_str();
        let first = queued.iter().map(|it| it.record.offset).fold(i64::MAX, i64::min);
        let first = first.max(self.reading);
        tracing::warn!(table, code = error.code, "the table stops, and its request is retried");
        self.waits.stop(table, Some(first), kind, error);
        self.waits.tie(&refused, first, table);

        let mut parked = Vec::new();
        for (message, subject) in queued.into_iter().zip(subjects) {
            let cause = subject.and_then(|it| self.waits.withhold(&it, message.record.offset));
            if cause.as_deref() == Some(table) {
                parked.push(message);
            }
        }
        let mut state = engine.state();
        state.queue.park(&self.partition, table, &parked);
        if is_rejection {
            state.queue.restrict_lane(&self.partition, table);
        }
        Ok(())
    }

    /// Returns the offset before which a stopped table's unfit records are no longer needed.
    fn excuse_of(&self, stop: &Stop) -> Option<i64> {
        match (stop.kind, stop.sequel?) {
            (StopKind::Rules(_), Sequel::RequestedRead(offset)) => Some(offset),
            (StopKind::Rules(_) | StopKind::Review, Sequel::Dropped(offset)) if self.keeps_rows => {
                Some(offset + 1)
            }
            _ => None,
        }
    }

    /// Returns the stopped tables that can continue.
    fn releasable<'a>(&'a self, queue: &'a Queue) -> impl Iterator<Item = &'a str> {
        let can_continue = move |(table, stop): &(&str, &Stop)| match (stop.kind, stop.sequel) {
            (StopKind::Refused(_), _) => !queue.has_lane(&self.partition, table),
            // The new definition may need no review.
            (StopKind::Review, Some(Sequel::Changed)) => true,
            _ => self.excuse_of(stop).is_some(),
        };
        self.waits.holds().stops().filter(can_continue).map(|(table, _)| table)
    }

    /// Returns true if a table can continue, or no table needs the many records that follow.
    pub(crate) fn is_outdated(&self, queue: &Queue) -> bool {
        self.releasable(queue).next().is_some()
            || self.waits.can_skip_ahead() && !queue.has_open_lane(&self.partition)
    }

    /// Releases the tables that can continue. The positions must have advanced past all accepted records.
    pub(crate) fn hand_over(mut self, queue: &mut Queue) -> Handover {
        for table in self.waits.behind().into_keys().filter(|it| !self.withheld.contains(it)) {
            let first = self.lacks_from.entry(table).or_default();
            *first = self.reading.max(*first);
        }
        // The next pass may skip records that a lane would need.
        queue.close_lanes(&self.partition);

        let released: Vec<_> = self.releasable(queue).map(str::to_owned).collect();
        let mut holds = self.waits.into_holds();
        for table in released {
            holds.release(&table);
        }
        Handover { holds, lacks_from: self.lacks_from, has_sent_gap: true }
    }

    /// Moves the positions to `durable`, and stores them. The group's offset may then follow.
    pub(crate) async fn advance(
        &mut self,
        context: &dyn SinkContext,
        durable: i64,
    ) -> Result<(), ConnectorError> {
        // The worker has committed the offset of the previous call since.
        let replay = self.unfinished_replay();
        // The gap has the last lost offset, and holds `durable` back while it is queued.
        self.unreported.take_if(|loss| durable >= loss.offsets.end);
        if durable >= self.reading {
            let stops = self.waits.holds().stops();
            let excuses: Vec<_> = stops
                .filter_map(|(table, stop)| Some((table.to_owned(), self.excuse_of(stop)?)))
                .collect();
            for (table, offset) in excuses {
                self.waits.holds_mut().excuse(&table, offset);
            }
            self.waits.advance(&place(&self.topic_id, durable));
            self.reading = durable;
        }
        self.store(context, replay).await
    }

    /// Forgets a finished replay, so that the next task follows an operator's move of the offset.
    pub(crate) async fn close(mut self, context: &dyn SinkContext) -> Result<(), ConnectorError> {
        let replay = self.unfinished_replay();
        self.store(context, replay).await
    }

    fn unfinished_replay(&self) -> Option<Range<i64>> {
        self.stored.replay.clone().filter(|replay| self.reading < replay.end)
    }

    async fn store(
        &mut self,
        context: &dyn SinkContext,
        replay: Option<Range<i64>>,
    ) -> Result<(), ConnectorError> {
        let mut changes = self.waits.changes();
        let loss = self.unreported.as_ref().and_then(|loss| serde_json::to_string(loss).ok());
        if loss.as_ref() != self.stored.notes.get(LOSS_NOTE) {
            changes.push((LOSS_NOTE.to_owned(), loss));
        }
        if changes.is_empty() && replay == self.stored.replay {
            return Ok(());
        }

        let mut stored = self.stored.clone();
        stored.replay = replay;
        for (id, note) in changes {
            match note {
                Some(note) => stored.notes.insert(id, note),
                None => stored.notes.remove(&id),
            };
        }
        // A position must not pass a dead letter that is not written yet.
        context.flush_reports().await?;
        stored.store(context).await?;
        self.stored = stored;
        self.waits.note_stored();
        Ok(())
    }

    /// Returns the first offset that the log must keep for the waiting tables.
    pub(crate) fn needed_from(&self) -> Option<i64> {
        self.waits.behind().into_values().min()
    }

    pub(crate) fn status(&self) -> WaitStatus {
        self.waits.status()
    }
}
