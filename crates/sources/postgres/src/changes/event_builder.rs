//! Converts pgoutput messages to change records. No I/O.
//!
//! The builder numbers the events of each transaction, and skips the events that were delivered
//! before a restart. It delays each record until the next message, so that the last record of a
//! transaction can carry the transaction's event count.
//!
//! Each record carries the position from which to resume once that record is durable. The same
//! messages always produce the same records and record ids, wherever the builder starts.

mod attribution;
mod errors;
mod outbox;
mod versions;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::debezium::side::Transaction;
use highwater_cdc::{Op, Origin};
use highwater_connector::{ConnectorError, Position, SourceItem, SourceRecord};

use self::errors::{
    fewer_events, message_too_large, outbox_message_too_large, transaction_not_resent, undescribed,
};
use super::relations::{KnownRelation, Uncovered};
use crate::error::unreadable;
use crate::name::list;
use crate::offset::lsn::Lsn;
use crate::offset::xid::{Commit, precedes};
use crate::offset::{Partial, Reached};
use crate::output::delivery::Delivery;
use crate::output::row::{self, Image, RowError};
use crate::output::{Event, now_us};
use crate::pgoutput::{self, Cell, Message, PgTime, Relation};
use crate::schema::column_type::domain_json_type;
use crate::schema::key_order::{Key, KeyOrder};
use crate::schema::relation::RelationFacts;
use crate::schema::table_schema::Table;
use crate::settings::Skipped;
use crate::snapshot::changes::ChangeLog;
use crate::snapshot::signal;
use crate::tracking::Tracker;

/// The lane name in the identity of every PostgreSQL change event. A lane is a totally ordered
/// sequence of events, and a PostgreSQL source has only one for its changes.
///
/// See rule P5 in `internals/invariants.md`.
pub(crate) const LANE: &str = "pg";

/// The placeholder for the table name when transaction metadata counts logical decoding
/// messages.
const MESSAGES: &str = "LOGICAL_DECODING_MESSAGE";

/// The transaction that is being received.
#[derive(Debug)]
struct CurrentTransaction {
    commit_lsn: Lsn,
    /// `commit_lsn` as sortable text.
    position: String,
    time: PgTime,
    xid: u32,
    xid_text: String,
    /// The number of change events seen so far in this transaction.
    index: u64,
    /// The number of leading events of this transaction to skip, because they were delivered before
    /// a restart.
    skip: u64,
    /// The number of logical decoding messages seen so far in this transaction, for an outbox.
    messages: u32,
    /// Whether some of this transaction's records have already been returned to the task.
    has_records: bool,
    /// Whether the server has sent a row or a truncate, of any table.
    has_rows: bool,
    /// The event counts for the transaction's `END` record. `None` if transaction metadata is
    /// disabled.
    metadata: Option<Transaction>,
}

impl CurrentTransaction {
    const fn commit(&self) -> Commit {
        Commit { xid: self.xid, lsn: self.commit_lsn }
    }

    /// Records this commit as evidence of the server's history, unless the transaction has no rows.
    /// Whether a server sends a transaction without rows depends on its size, so it proves nothing.
    const fn record_as_witness(&self, tracker: &mut Tracker) {
        if self.has_rows {
            tracker.witness(self.commit_lsn, self.time.0);
        }
    }

    /// Assigns the next event index in the transaction, and returns the event's source position.
    /// Returns `None` if the event was delivered before a restart.
    ///
    /// Also adds the event to the per-table counts of the transaction metadata. The event counts
    /// `parts` times: twice for an UPDATE that changes the key, and otherwise once.
    #[inline]
    fn count(
        &mut self,
        table: impl FnOnce() -> String,
        parts: u64,
        floor: Lsn,
    ) -> Option<Origin<'_>> {
        let index = self.index;
        let order = self.metadata.as_mut().map(|it| it.add(&table(), parts));
        self.index += 1;
        if index < self.skip {
            return None;
        }

        Some(Origin {
            lane: Some(LANE),
            position: &self.position,
            index,
            xid: Some(&self.xid_text),
            time_us: self.time.unix_us(),
            sequence: Some((floor.0, self.commit_lsn.0)),
            table_order: order.map(|(_, of_table)| of_table),
            block: self
                .metadata
                .as_ref()
                .zip(order)
                .map(|(it, (total, _))| (it.id.as_str(), total)),
            ..Origin::default()
        })
    }
}

/// A request to the server to compare two row keys, used when the connector does not know how their
/// type sorts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct KeyComparison {
    pub(super) order: KeyOrder,
    pub(super) key: Key,
    pub(super) bound: Key,
}

/// Turns pgoutput messages into records.
#[derive(Debug)]
pub(crate) struct EventBuilder {
    /// The record builder, table state and stream position. All transactions that committed before
    /// `delivery.at` have been returned to the task. `at.0` is that LSN, called the floor, and `at.1` is
    /// the progress within a partly delivered transaction.
    pub(super) delivery: Delivery,
    pub(super) changes: ChangeLog,
    /// Whether a survey, which reads the table definitions from the catalog, is needed before the next
    /// periodic one. Set when the stream sends an unknown table or column.
    pub(super) wants_survey: bool,
    /// Two row keys that the server must compare before [`Self::apply`] can process the current
    /// message.
    ///
    /// The caller must add the server's result to `answers`, and apply the message again.
    pub(super) pending_comparison: Option<KeyComparison>,
    /// The results of the key comparisons that the server made for the current message. Each flag
    /// is true if the key sorts after the last key that the initial snapshot read.
    pub(super) answers: Vec<(Key, bool)>,
    skipped: Skipped,
    relations: BTreeMap<u32, KnownRelation>,
    /// The table OID from the latest Relation message. Cleared when the next row change arrives.
    described: Option<u32>,
    /// The JSON type for each type that a Type message announced, by OID.
    domains: HashMap<u32, &'static str>,
    /// The enum labels seen in streamed rows since the catalog was last checked, keyed by table OID
    /// and enum OID. This cache avoids recording a label twice.
    pub(super) labels: HashMap<(u32, u32), HashSet<String>>,
    open: Option<CurrentTransaction>,
    /// The newest record. It is not returned until the next message shows whether it is the last
    /// record of its transaction.
    pending: Option<SourceRecord>,
    /// The transaction's `BEGIN` metadata record. It is returned together with the first change
    /// record, so that no offset is stored between the two.
    pending_begin: Option<SourceRecord>,
    /// The stream position of the last record that was returned to the task.
    yielded: Option<Reached>,
}

impl EventBuilder {
    /// Creates a builder that starts at the stream position `delivery.at`.
    pub(crate) fn new(delivery: Delivery, changes: ChangeLog, skipped: Skipped) -> Self {
        Self {
            delivery,
            changes,
            wants_survey: false,
            pending_comparison: None,
            answers: Vec::new(),
            skipped,
            relations: BTreeMap::new(),
            described: None,
            domains: HashMap::new(),
            labels: HashMap::new(),
            open: None,
            pending: None,
            pending_begin: None,
            yielded: None,
        }
    }

    /// Processes one message at `lsn` and appends its records to `out`.
    ///
    /// # Errors
    /// When the message is unexpected, or its row cannot be delivered.
    pub(crate) fn apply(
        &mut self,
        message: &Message,
        lsn: Lsn,
        out: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        match message {
            Message::Begin { commit_lsn, commit_time, xid } => {
                self.begin(*commit_lsn, *commit_time, *xid)
            }
            Message::Commit { end_lsn, .. } => self.commit(*end_lsn, out),
            Message::Relation(relation) => {
                self.relation(relation.clone(), RelationFacts::default());
                Ok(())
            }
            Message::Type { oid, schema, name } => {
                self.domains.insert(*oid, domain_json_type(schema, name));
                Ok(())
            }
            Message::Origin { .. } => Ok(()),
            Message::Logical { transactional, lsn, prefix, content } => {
                self.message(*transactional, *lsn, (prefix, content), out)
            }
            Message::Insert { relation, .. }
            | Message::Update { relation, .. }
            | Message::Delete { relation, .. } => self.event(*relation, message, lsn, out),
            Message::Truncate { relations, .. } => {
                relations.iter().try_for_each(|relation| self.event(*relation, message, lsn, out))
            }
            other => Err(unreadable(format!(
                "the replication stream contains {other:?}, which was not requested"
            ))),
        }
    }

    /// Caches a table's Relation message together with the table's details from the catalog.
    pub(crate) fn relation(&mut self, relation: Relation, facts: RelationFacts) {
        let oid = relation.oid;
        let mut known = KnownRelation::new(relation, facts);
        if let Some(old) = self.relations.remove(&oid) {
            known.has_narrow_partition = old.has_narrow_partition;
            if old.relation == known.relation {
                known.restricted_partitions = old.restricted_partitions;
            }
        }
        self.relations.insert(oid, known);
        self.described = Some(oid);
    }

    /// Clears the cached decision, for every table, of whether its changes are delivered. Called
    /// after the stored table state has changed.
    pub(super) fn forget_attributions(&mut self) {
        for known in self.relations.values_mut() {
            known.is_captured = None;
        }
    }

    /// Clears the cached schema version of the table `oid`. Called after a catalog check has stored
    /// a newer version.
    pub(super) fn forget_version(&mut self, oid: u32) {
        if let Some(known) = self.relations.get_mut(&oid) {
            known.table = None;
        }
    }

    /// Returns the id of the open transaction.
    pub(super) fn open_xid(&self) -> Option<u32> {
        self.open.as_ref().map(|open| open.xid)
    }

    /// Handles a replication message that exceeded the size limit, so that only its first bytes
    /// were kept. `size` is its full size.
    ///
    /// # Errors
    /// When the message belongs to a captured table and errors are not tolerated.
    pub(crate) fn apply_oversized(
        &mut self,
        prefix: Bytes,
        size: usize,
        out: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let tag = prefix.first().copied();
        // The prefix of a logical decoding message follows its flags and its position.
        if let (Some(b'M'), Some(rest)) = (tag, prefix.get(10..)) {
            let prefix =
                String::from_utf8_lossy(rest.split(|byte| *byte == 0).next().unwrap_or(rest));
            if self.is_outbox_prefix(&prefix) {
                return Err(outbox_message_too_large(
                    &self.delivery.output.settings.prefix,
                    &prefix,
                    size,
                ));
            }
            let filter = self.delivery.output.settings.messages.as_ref();
            let is_wanted = filter.is_some_and(|filter| filter.accepts(&prefix));
            return if is_wanted { Err(message_too_large(&prefix, size)) } else { Ok(()) };
        }

        let Some((oid, mut values)) = pgoutput::cut_row(prefix) else {
            return Err(unreadable(format!(
                "the replication stream contains an oversized message of {size} \
                 bytes that is not a row"
            )));
        };

        let commit = self.note_row()?;
        let Skipped { insert, update, delete, .. } = self.skipped;
        let is_skipped = match tag {
            Some(b'I') => insert,
            Some(b'U') => update,
            Some(b'D') => delete,
            _ => false,
        };
        // `true`: the message is a row, not a truncate.
        let Some(table) = self.table(oid, true, is_skipped, commit.lsn, out)? else {
            return Ok(());
        };

        // The change log cannot apply such a row, so a chunk that lacks it is read again. `StreamStop`
        // is a placeholder for a message without usable values.
        self.changes.note(commit, &table, &Message::StreamStop);
        values.0.resize(table.schema.columns().len(), Cell::Unchanged);
        self.emit(&table, Err(RowError::TooLarge(size, Some(values))), commit.lsn, out)
    }

    /// Advances the position when the server reports that it sent everything before `lsn`.
    ///
    /// # Errors
    /// When a partly delivered transaction was not resent.
    pub(crate) fn reached(&mut self, lsn: Lsn) -> Result<(), ConnectorError> {
        if self.open.is_some() || lsn <= self.floor() {
            return Ok(());
        }
        match self.delivery.at.1 {
            Some(partial) if partial.commit_lsn < lsn => Err(transaction_not_resent(partial)),
            _ => {
                self.delivery.at.0 = lsn;
                Ok(())
            }
        }
    }

    /// Returns the current stream position, to be stored as the offset while no captured changes
    /// arrive.
    ///
    /// Returns `None` in the middle of a transaction, or if the position is not after `stored`.
    /// Also returns `None` while an emitted record is still waiting for its offset to be stored,
    /// because an offset must never cover a record that may not be durable.
    ///
    /// See rule P1 in `internals/invariants.md`.
    pub(crate) fn idle_position(&self, stored: Reached) -> Option<Arc<dyn Position>> {
        let covered = self.yielded.is_none_or(|yielded| yielded <= stored);
        let is_due = self.is_between_transactions() && covered && self.delivery.at > stored;
        if !is_due {
            return None;
        }
        Some(self.delivery.tracker.position(self.delivery.at))
    }

    /// Appends the last record built, which normally waits for the next message. Called when an
    /// error ends the stream in the middle of a transaction.
    pub(crate) fn release_on_error(&mut self, out: &mut Vec<SourceItem>) {
        self.release(out);
    }

    /// Returns the commit LSN of the open transaction.
    pub(crate) fn open_commit(&self) -> Option<Lsn> {
        self.open.as_ref().map(|open| open.commit_lsn)
    }

    /// Returns the names of the tables that the next change may belong to, as text for an error
    /// message. The server's encoding conversion errors do not name the table.
    pub(super) fn possible_tables(&self) -> String {
        let is_suspect = |oid: &u32| self.described.is_none_or(|described| described == *oid);
        let known = self.relations.iter().filter(|(oid, _)| is_suspect(oid));
        let names: BTreeSet<_> = known.map(|(_, known)| &known.name).collect();
        format!("{}{}", if names.len() > 1 { "one of " } else { "" }, list(names.into_iter()))
    }

    /// Returns true if no transaction is open or partly delivered.
    pub(crate) const fn is_between_transactions(&self) -> bool {
        self.open.is_none() && self.delivery.at.1.is_none()
    }

    /// Returns the LSN up to which the stream has been processed. The records of all transactions
    /// that committed before it have been returned to the task.
    pub(crate) const fn floor(&self) -> Lsn {
        self.delivery.at.0
    }

    fn open(&self) -> Result<&CurrentTransaction, ConnectorError> {
        self.open.as_ref().ok_or_else(|| unreadable("received a row outside a transaction"))
    }

    fn note_row(&mut self) -> Result<Commit, ConnectorError> {
        if let Some(open) = &mut self.open {
            open.has_rows = true;
        }
        self.open().map(CurrentTransaction::commit)
    }

    fn begin(&mut self, commit_lsn: Lsn, time: PgTime, xid: u32) -> Result<(), ConnectorError> {
        if self.open.is_some() {
            return Err(unreadable("received BEGIN inside another transaction"));
        }

        let skip = match self.delivery.at.1 {
            // The server sends no transaction from before the requested position. If it does, all
            // its events are already durable.
            _ if commit_lsn < self.floor() => u64::MAX,
            Some(partial) if partial.commit_lsn < commit_lsn => {
                return Err(transaction_not_resent(partial));
            }
            Some(partial) if partial.commit_lsn == commit_lsn => partial.event_index,
            _ => 0,
        };

        let has_metadata = self.delivery.output.settings.options.transaction_topic.is_some();
        let metadata = if has_metadata {
            Some(Transaction::new(format!("{xid}:{}", commit_lsn.0), time.unix_us()))
        } else {
            None
        };

        self.open = Some(CurrentTransaction {
            commit_lsn,
            position: commit_lsn.sortable(),
            time,
            xid,
            xid_text: xid.to_string(),
            index: 0,
            skip,
            messages: 0,
            has_records: skip > 0,
            has_rows: false,
            metadata,
        });
        Ok(())
    }

    fn commit(&mut self, end_lsn: Lsn, out: &mut Vec<SourceItem>) -> Result<(), ConnectorError> {
        let open = self.open.take();
        let open = open.ok_or_else(|| unreadable("received COMMIT without BEGIN"))?;
        let floor = self.floor();
        if open.commit_lsn < floor {
            return Ok(());
        }

        let Delivery { at, tracker, output, .. } = &mut self.delivery;
        let stored = at.1.take_if(|partial| partial.commit_lsn == open.commit_lsn);
        // If the stored offset is inside this transaction, at least one event must follow it.
        if let Some(partial) = stored
            && (open.index < open.skip || open.index == open.skip && !output.may_skip_rows())
        {
            return Err(fewer_events(partial, open.index));
        }

        self.changes.note_commit(open.xid);
        if let Some(begin) = self.pending_begin.take() {
            out.push(SourceItem::Record(begin));
        }

        // Only the last record may cover the whole transaction, so END precedes it.
        let held = self.pending.as_ref().and_then(|last| last.hw.as_ref());
        let before_last = held.map_or(stored, |hw| partial(open.commit_lsn, hw.index));
        let end = open.metadata.as_ref().and_then(Transaction::end);
        let end = end.and_then(|end| output.metadata(end, tracker.position((floor, before_last))));
        let has_end = end.is_some();
        if let Some(end) = end {
            out.push(SourceItem::Record(end));
        }

        let Some(mut last) = self.pending.take() else {
            // Some record must end the transaction. `header_mut` marks the header as changed, which forces
            // one on the state topic.
            if open.has_records || has_end {
                tracker.header_mut();
            }

            let from = out.len();
            if tracker.has_changes() {
                // Only the last record may cover the whole transaction.
                tracker.flush((floor, stored), output.generation(), out);
            }

            at.0 = floor.max(end_lsn);
            open.record_as_witness(tracker);
            if let Some(SourceItem::Record(last)) = out[from..].last_mut() {
                last.position = tracker.position(*at);
                last.boundary = true;
                self.yielded = Some(*at);
            }
            return Ok(());
        };

        if tracker.has_changes() {
            tracker.flush((floor, before_last), output.generation(), out);
        }

        at.0 = floor.max(end_lsn);
        open.record_as_witness(tracker);
        self.yielded = Some(*at);

        // The last record carries the position after the commit, and the number of events.
        last.position = tracker.position(*at);
        last.boundary = true;
        if let Some(hw) = &mut last.hw {
            hw.count = Some(open.index);
        }
        out.push(SourceItem::Record(last));
        Ok(())
    }

    fn event(
        &mut self,
        oid: u32,
        message: &Message,
        lsn: Lsn,
        out: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let commit = self.note_row()?;
        let (is_row, is_skipped) = match message {
            Message::Insert { .. } => (true, self.skipped.insert),
            Message::Update { .. } => (true, self.skipped.update),
            Message::Delete { .. } => (true, self.skipped.delete),
            _ => (false, self.skipped.truncate),
        };

        let settings = &self.delivery.output.settings;
        if let Message::Insert { new, .. } = message
            && settings.options.signal_table.is_some()
            && settings.is_signal_table(&self.known(oid)?.name)
            && commit.lsn >= self.floor()
        {
            // The job is stored with the end of the transaction, so a repeated event must queue it again.
            signal::take_row(&mut self.delivery, new);
            self.wants_survey = true;
        }

        let table = self.table(oid, is_row, is_skipped, lsn, out)?;
        if !is_row {
            self.delivery.tracker.note_truncation(oid, commit);
        }

        let Some(table) = table else { return Ok(()) };
        let mut op = match message {
            Message::Insert { new, .. } => Image::after(&table, new).map(Op::Create),
            Message::Update { old, new, .. } => {
                row::update(&table, old.as_ref(), new, self.delivery.output.is_per_table())
            }
            Message::Delete { old, .. } => Image::before(&table, old).map(Op::Delete),
            _ => Ok(Op::Truncate),
        };

        // A resumed first snapshot read some keys after this commit, and already has their changes.
        let first = self.relations.get(&oid).filter(|known| known.first.is_some());
        let mut may_lack_row = false;
        if let Some(uncovered) = first.map(|known| known.uncovered(commit.lsn)) {
            may_lack_row = uncovered != Uncovered::All;
            if let Uncovered::Through(order, bound) = uncovered
                && let Ok(event) = op.clone()
                && !self.delivery.output.is_per_table()
            {
                match without_snapshot_overlap(event, order, bound, &self.answers) {
                    Ok(Some(event)) => {
                        may_lack_row = matches!(event, Op::Create(_));
                        op = Ok(event);
                    }
                    Ok(None) => return Ok(()),
                    Err(pending_comparison) => {
                        self.pending_comparison = Some(pending_comparison);
                        return Ok(());
                    }
                }
            }
        }

        // A noted change would replace the row in a snapshot chunk, so this check comes first.
        if self.delivery.output.settings.options.skips_unchanged
            && let Ok(update @ Op::Update { before: Some(before), after, .. }) = &op
            && update.changes_nothing(&table.schema)
            && before.key() == after.key()
        {
            return Ok(());
        }

        self.changes.note(commit, &table, message);
        if !table.enums.is_empty()
            && let Message::Insert { new, .. } | Message::Update { new, .. } = message
        {
            self.note_labels(oid, &table, new, commit);
        }
        if matches!(message, Message::Update { old: Some(_), .. }) {
            self.check_move(&table, &op, may_lack_row);
        }
        self.emit(&table, op, lsn, out)
    }

    /// Schedules a row to be read again if an UPDATE changed its key while a snapshot may not have
    /// delivered the row yet.
    ///
    /// The UPDATE omits unchanged TOASTed values, and the snapshot may never read the row under its
    /// new key. Without the extra read, consumers would never receive those values.
    fn check_move(&mut self, table: &Table, op: &Event<'_>, may_lack_row: bool) {
        let tracker = &mut self.delivery.tracker;
        if !may_lack_row
            && tracker
                .jobs
                .job(&table.name)
                .is_none_or(|job| job.cursor.begun.is_none() && !job.cursor.is_read)
        {
            return;
        }

        let (before, after) = match op {
            Ok(Op::Update { before, after, .. }) => (*before, after),
            Ok(Op::Create(after)) => (None, after),
            _ => return,
        };
        // The row's new key, if it differs from the old one or the old one is unknown.
        let moved = after.key().filter(|key| before.and_then(|it| it.key()).as_ref() != Some(key));
        if let Some(key) = moved
            && after.has_unchanged()
        {
            if may_lack_row {
                tracker.jobs.fail_baseline(&table.name, "a row had to be read for all consumers");
            }
            tracker.repair(&table.name, key);
        }
    }

    /// Returns the schema version for a streamed change, or `None` if the change is not to be
    /// delivered.
    #[inline]
    fn table(
        &mut self,
        oid: u32,
        is_row: bool,
        is_skipped: bool,
        lsn: Lsn,
        out: &mut Vec<SourceItem>,
    ) -> Result<Option<Arc<Table>>, ConnectorError> {
        let commit = self.open()?.commit();
        let described = self.described.take().filter(|_| is_row);
        if described.is_some() || self.known(oid)?.is_captured.is_none() {
            self.attribute(oid, described, commit)?;
        }

        let known = self.known(oid)?;
        // A per-table topic has no marks that invalidate an interrupted snapshot, so no change is
        // omitted there.
        let is_in_snapshot =
            known.uncovered(commit.lsn) == Uncovered::None && !self.delivery.output.is_per_table();
        if known.is_captured != Some(true)
            || is_skipped
            || is_in_snapshot
            || commit.lsn < self.floor()
        {
            return Ok(None);
        }

        let has_new_key = known.key_pending.is_some_and(|xid| !precedes(commit.xid, xid));
        match &known.table {
            Some(table) if !has_new_key => Ok(Some(Arc::clone(table))),
            _ => self.resolve(oid, lsn, out).map(Some),
        }
    }

    fn known(&self, oid: u32) -> Result<&KnownRelation, ConnectorError> {
        self.relations.get(&oid).ok_or_else(|| undescribed(oid))
    }

    /// Assigns the next event index to a change and builds its records. Builds nothing if the
    /// change was delivered before a restart.
    fn emit(
        &mut self,
        table: &Table,
        op: Event<'_>,
        lsn: Lsn,
        out: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let Some(open) = &mut self.open else { return Ok(()) };
        let Delivery { output, tracker, at: (floor, _), .. } = &mut self.delivery;
        let index = open.index;
        let commit_lsn = open.commit_lsn;
        let xid = open.xid;
        let floor = *floor;

        let parts = 1 + u64::from(matches!(op, Ok(Op::Update { key_changed: true, .. })));
        let Some(origin) = open.count(|| table.name.plain(), parts, floor) else { return Ok(()) };

        // Only the last record of a change moves the position past the change.
        let position =
            |is_last| tracker.position((floor, partial(commit_lsn, index + u64::from(is_last))));
        output.change(table, op, origin, output.source(Some(xid), lsn), position)?;
        self.hold(out);
        Ok(())
    }

    /// Moves the newly built records to `out`, except the last one. That record is kept until it is
    /// known whether it ends the transaction.
    #[inline]
    fn hold(&mut self, out: &mut Vec<SourceItem>) {
        let Some(open) = &self.open else { return };
        let Delivery { output, tracker, at: (floor, _), .. } = &mut self.delivery;
        if let Some(metadata) = &open.metadata
            && open.index == 1
        {
            self.pending_begin =
                output.metadata(metadata.begin(), tracker.position((*floor, None)));
        }

        for record in output.shared.records.drain(..) {
            if let Some(earlier) = self.pending.replace(record) {
                if let Some(begin) = self.pending_begin.take() {
                    out.push(SourceItem::Record(begin));
                }
                out.push(SourceItem::Record(earlier));
            }
            self.yielded = Some((*floor, partial(open.commit_lsn, open.index)));
        }
    }

    /// Processes a logical decoding message that ends at `lsn`.
    fn message(
        &mut self,
        is_transactional: bool,
        lsn: Lsn,
        message: (&str, &[u8]),
        out: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        if !self.delivery.output.settings.outbox_prefixes.is_empty() {
            return self.outbox_message(is_transactional, lsn, message, out);
        }

        let filter = self.delivery.output.settings.messages.as_ref();
        let floor = self.floor();
        if filter.is_none_or(|filter| !filter.accepts(message.0)) {
            return Ok(());
        }

        if is_transactional && let Some(open) = self.open.as_mut() {
            let commit_lsn = open.commit_lsn;
            let xid = Some(open.xid);
            let Some(origin) = open.count(|| MESSAGES.to_owned(), 1, floor) else { return Ok(()) };
            let position =
                self.delivery.tracker.position((floor, partial(commit_lsn, origin.index + 1)));
            let record = self.delivery.output.message(message, origin, xid, lsn, position)?;
            self.delivery.output.shared.records.push(record);
            self.hold(out);
        } else if lsn > floor {
            // From this position the server does not send the message again.
            self.reached(lsn)?;

            // The next commit may start at `lsn`, and must have another position.
            let at = self.delivery.at;
            let position = Lsn(lsn.0 - 1).sortable();
            let lane = Some(LANE);
            let sequence = Some((floor.0, lsn.0));
            let origin = Origin {
                lane,
                position: &position,
                time_us: now_us(),
                sequence,
                ..Origin::default()
            };

            let record = self.delivery.output.message(
                message,
                origin,
                None,
                lsn,
                self.delivery.tracker.position(at),
            )?;
            out.push(SourceItem::Record(SourceRecord { boundary: at.1.is_none(), ..record }));
            self.yielded = Some(at);
        }
        Ok(())
    }

    /// Appends the records that were held back.
    fn release(&mut self, out: &mut Vec<SourceItem>) {
        if let Some(begin) = self.pending_begin.take() {
            out.push(SourceItem::Record(begin));
        }
        if let Some(last) = self.pending.take() {
            out.push(SourceItem::Record(last));
        }
    }
}

/// Returns the offset fields for a transaction whose first `event_index` events are delivered.
/// Returns `None` if `event_index` is 0.
fn partial(commit_lsn: Lsn, event_index: u64) -> Option<Partial> {
    (event_index > 0).then_some(Partial { commit_lsn, event_index })
}

/// Removes the part of a change that an interrupted and resumed snapshot already contains.
///
/// The snapshot read the keys up to `bound` before the change committed, and the later keys
/// afterwards. So only the change's effect on keys up to `bound` is kept. An UPDATE that moves a
/// key across `bound` becomes a delete or an insert.
fn without_snapshot_overlap<'a>(
    op: Op<'a, Image<'a>>,
    order: &KeyOrder,
    bound: &Key,
    answers: &[(Key, bool)],
) -> Result<Option<Op<'a, Image<'a>>>, KeyComparison> {
    let is_up_to_bound = |row: &Image<'_>| {
        let Some(key) = row.key().filter(|key| order.fits(key)) else { return Ok(true) };
        let answer = answers.iter().find(|(asked, _)| *asked == key).map(|(_, is_after)| *is_after);
        let is_after = order.compare(&key, bound).map(std::cmp::Ordering::is_gt).or(answer);
        is_after.map(|it| !it).ok_or_else(|| KeyComparison {
            order: order.clone(),
            key,
            bound: bound.clone(),
        })
    };

    Ok(match op {
        Op::Update { before: Some(before), after, .. } => {
            match (is_up_to_bound(&before)?, is_up_to_bound(&after)?) {
                (true, true) => Some(op),
                (true, false) => Some(Op::Delete(before)),
                (false, true) => Some(Op::Create(after)),
                (false, false) => None,
            }
        }
        Op::Create(row) | Op::Delete(row) | Op::Update { after: row, .. } => {
            is_up_to_bound(&row)?.then_some(op)
        }
        _ => Some(op),
    })
}

#[cfg(test)]
mod tests;
