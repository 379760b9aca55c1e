//! Decides what a connection sends for each record of its topic. This module does no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::baseline::is_baseline;
use highwater_cdc::decode::{ChangeEvent, DedupState, Operation, Overlap};
use highwater_connector::{Hw, TableDescription, TableKey, schema_topic};
use highwater_kafka_client::{ReadRecord, partition_of};

use super::key_change::{HeldDelete, KeyChangePart};
use super::shaping::ShapedChange;
use super::sharding::Share;
use super::snapshot_start::SnapshotStart;
use super::stream_context::StreamContext;
use super::table_aliases::MissingAliases;
use super::transaction::{self, TransactionExtent, Transactions};
use crate::format::batch::{Batch, Sent};
use crate::format::close_reason::CloseReason;
use crate::format::data_record::{DataRecord, TransactionInfo};
use crate::format::gap::Gap;
use crate::format::oversize;
use crate::position::query::TransactionDelivery;
use crate::position::token::SnapshotsEnd;
use crate::resource::encoding::Encoding;
use crate::resource::metafields::Meta;
use crate::resource::qos::QualityOfService;
use crate::source::log::decode;

/// The result of processing a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    /// The record was written to the batch.
    Sent,
    /// The record is a duplicate and was suppressed.
    Suppressed,
    /// The record produces no output. For example, it is a tombstone, the buffered delete of a
    /// primary key change, or a record that the stream's filter rules exclude.
    Passed,
    /// The record cannot be processed until its table's description is loaded. No state has
    /// changed. Call [`Processor::describe`], then pass the record again.
    NeedsTable(RequiredTable),
    /// The record cannot be processed until the former names of its table and columns are loaded.
    /// Call [`StreamContext::load_aliases`], then pass the record again.
    NeedsAliases(MissingAliases),
    /// The record cannot be processed until the end of its transaction is known. Read ahead, give
    /// the result to [`Processor::set_extent`], then pass the record again.
    NeedsEnd(TransactionExtent),
    /// The record cannot be checked for being a duplicate yet. Load the earlier records committed
    /// since this time (in Unix microseconds), and give them to [`Processor::set_overlap`].
    NeedsOverlap(i64),
}

/// Identifies a table description that must be loaded before a record can be sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RequiredTable {
    pub(crate) key: TableKey,
    /// The name of the source server. The table description is stored in the topic
    /// `<server>.schema`.
    pub(crate) server: String,
}

/// The state machine that turns a topic's change records into the records that a client receives.
#[derive(Clone, Debug)]
pub(crate) struct Processor {
    context: Arc<StreamContext>,
    qos: QualityOfService,
    dedup: DedupState,
    /// The recently seen records, used to detect duplicates from a source whose changes have no
    /// fixed order, such as ServiceNow. `None` until such a record arrives.
    overlap: Option<Overlap>,
    /// The table descriptions that were already added to the current batch of output, by table
    /// name.
    described: BTreeMap<String, Arc<TableDescription>>,
    held: Option<HeldDelete>,
    sending: TransactionDelivery,
    transactions: Transactions,
    snapshots: Option<SnapshotStart>,
}

impl Processor {
    pub(crate) fn new(
        context: impl Into<Arc<StreamContext>>,
        qos: QualityOfService,
        dedup: DedupState,
    ) -> Self {
        let sending = TransactionDelivery::AsTheyCome;
        let transactions = Transactions::default();
        Self {
            context: context.into(),
            qos,
            dedup,
            overlap: None,
            described: BTreeMap::new(),
            held: None,
            sending,
            transactions,
            snapshots: None,
        }
    }

    pub(crate) fn sending(self, sending: TransactionDelivery) -> Self {
        Self { sending, ..self }
    }

    pub(crate) fn starting_from(self, snapshots: Option<SnapshotStart>) -> Self {
        Self { snapshots, ..self }
    }

    fn snapshots_until(&self) -> Option<SnapshotsEnd> {
        self.snapshots.as_ref().map(|snapshots| snapshots.until)
    }

    /// Resets to the state of a consumer that did not start from snapshots, so that both get the same
    /// tokens and share their chunks.
    fn leave_snapshots(&mut self) {
        self.snapshots = None;
        if !self.counts() {
            for mark in self.dedup.lanes.values_mut() {
                mark.shown = 0;
            }
        }
        if !self.reads_ahead() {
            self.transactions = Transactions::default();
        }
    }

    /// Returns false for a record of a baseline (a snapshot taken for new consumers) from which this
    /// consumer did not start, and for a record of a table whose snapshot has not started yet.
    fn admits(&self, record: &ReadRecord, change: &ChangeEvent<'_>) -> bool {
        let is_baseline = is_baseline(&record.headers);
        match &self.snapshots {
            Some(start) => {
                start.filter.admits(record.offset, change.qualified_table(), is_baseline)
            }
            None => !is_baseline,
        }
    }

    /// Returns true if part of a transaction may be hidden, so that the sent records are counted.
    fn counts(&self) -> bool {
        self.context.counts || self.snapshots.is_some()
    }

    /// Records that the client starts reading here without having received the preceding records.
    ///
    /// `open` lists the transactions that are open at this point. They are marked as missing their
    /// beginning.
    pub(crate) fn start_midstream(&mut self, open: Transactions) {
        if self.reads_ahead() {
            self.transactions = open.with_missing_beginnings(&self.dedup);
        }
    }

    /// Stores the result of reading ahead to a transaction's end.
    pub(crate) fn set_extent(&mut self, extent: TransactionExtent) {
        self.transactions.set_extent(extent);
    }

    /// Stores the records that were recently seen in the topic. They are used to detect duplicates
    /// from a source whose changes have no fixed order, such as ServiceNow.
    pub(crate) fn set_overlap(&mut self, overlap: Overlap) {
        self.overlap = Some(overlap);
    }

    fn reads_ahead(&self) -> bool {
        self.counts() || self.sending == TransactionDelivery::Whole
    }

    /// Returns a resume token for the position after `last`, the last processed record.
    ///
    /// Returns `None` if resuming there is unsafe: the delete of a key change is still buffered, or
    /// a transaction is still open.
    pub(crate) fn pos_after(&self, last: &ReadRecord) -> Option<String> {
        if self.held.is_some() || !self.transactions.have_ended() {
            return None;
        }
        self.context.pos_after(last, &self.dedup, self.snapshots_until())
    }

    pub(crate) fn context(&self) -> &StreamContext {
        &self.context
    }

    pub(crate) fn encoding(&self) -> &Encoding {
        &self.context.encoding
    }

    /// Returns true if both processors produce the same output for the same records.
    pub(crate) fn is_equivalent_to(&self, other: &Self) -> bool {
        self.dedup == other.dedup
            && self.held == other.held
            && self.transactions == other.transactions
            && self.overlap == other.overlap
            && self.snapshots == other.snapshots
    }

    /// Starts a new batch of output.
    ///
    /// Each batch repeats the descriptions of its tables. Batches are shared, so a client may
    /// receive this batch without having received the previous one.
    pub(crate) fn begin_batch(&mut self) -> Batch {
        self.described = BTreeMap::new();
        Batch::new(self.context.event_source.clone())
    }

    fn decode<'a>(&self, record: &'a ReadRecord) -> Result<ChangeEvent<'a>, CloseReason> {
        decode(record).map_err(|error| CloseReason::undecodable(&self.context.source, &error))
    }

    /// Searches `records` for the end of the transaction that `extent` tracks.
    ///
    /// Filter rules also match the names that tables and columns had before a rename. If those
    /// names are not loaded yet, the search stops and returns the table version to load. The caller
    /// can then safely repeat the search.
    pub(crate) fn extend(
        &self,
        extent: &mut TransactionExtent,
        records: &[ReadRecord],
    ) -> Result<Option<MissingAliases>, CloseReason> {
        for record in records {
            if !extent.is_open() {
                break;
            }

            let change = self.decode(record)?;
            if let Some(missing) = self.context.missing_aliases(&change) {
                return Ok(Some(missing));
            }
            extent.observe(&change.hw, || {
                self.admits(record, &change) && self.context.shows(record, &change)
            });
        }
        Ok(None)
    }

    /// Processes the topic's next record, and adds any output for the client to `out`.
    ///
    /// # Errors
    /// Fails if the record is not a valid Highwater change record.
    pub(crate) fn process(
        &mut self,
        record: &ReadRecord,
        out: &mut Batch,
    ) -> Result<Outcome, CloseReason> {
        let change = self.decode(record)?;
        if let Some(missing) = self.context.missing_aliases(&change) {
            return Ok(Outcome::NeedsAliases(missing));
        }

        if self
            .snapshots
            .as_ref()
            .is_some_and(|start| start.ends_at(record.offset, &change.hw, &self.dedup))
        {
            self.leave_snapshots();
        }

        if let Some(from) = change.hw.repeats_from_us
            && self.qos.suppresses()
        {
            return self.emit_unordered(record, &change, from, out);
        }

        // On a per-table topic, a key change is a delete, a tombstone and a create (rule R3).
        // The delete is held until a later record shows whether the create follows.
        let Some(held) = self.held.take() else { return self.emit(record, &change, out) };
        match held.part(&change) {
            KeyChangePart::Again => {
                self.hold(record, &change);
                Ok(Outcome::Passed)
            }
            KeyChangePart::Tombstone => {
                self.dedup.advance(&change.hw);
                self.held = Some(held);
                Ok(Outcome::Passed)
            }
            KeyChangePart::Create => self.join(held, record, change, out),
            // The source is replaying from an earlier point, so the held delete will be repeated
            // too.
            KeyChangePart::Other if self.dedup.is_duplicate(&change.hw) => {
                let outcome = self.emit(record, &change, out);
                self.held.get_or_insert(held);
                outcome
            }
            KeyChangePart::Other => match self.release(held, out)? {
                Some(needed) => Ok(Outcome::NeedsTable(needed)),
                None => self.emit(record, &change, out),
            },
        }
    }

    /// Emits the buffered delete record of a primary key change as a plain delete, because the
    /// matching create will not arrive.
    ///
    /// If the table's description must be loaded first, returns that table instead.
    ///
    /// # Errors
    /// Never fails in practice, because the buffered record was already decoded once.
    pub(crate) fn release_held(
        &mut self,
        out: &mut Batch,
    ) -> Result<Option<RequiredTable>, CloseReason> {
        match self.held.take() {
            Some(held) => self.release(held, out),
            None => Ok(None),
        }
    }

    /// Emits a record from a source whose changes have no fixed order, such as ServiceNow. Does not
    /// emit a record that was seen before.
    fn emit_unordered(
        &mut self,
        record: &ReadRecord,
        change: &ChangeEvent<'_>,
        from: i64,
        out: &mut Batch,
    ) -> Result<Outcome, CloseReason> {
        let outcome = match &self.overlap {
            None => Outcome::NeedsOverlap(from),
            Some(overlap) if overlap.contains(&change.hw) => Outcome::Suppressed,
            Some(_) => self.emit(record, change, out)?,
        };
        if let (Some(overlap), Outcome::Sent | Outcome::Passed) = (&mut self.overlap, &outcome) {
            overlap.insert(&change.hw, from);
        }
        Ok(outcome)
    }

    /// Emits an ordinary record, meaning one that does not complete a buffered primary key change.
    fn emit(
        &mut self,
        record: &ReadRecord,
        change: &ChangeEvent<'_>,
        out: &mut Batch,
    ) -> Result<Outcome, CloseReason> {
        let duplicate = self.dedup.is_duplicate(&change.hw);
        if change.operation == Operation::Tombstone {
            // The preceding delete already reported this change, unless compaction removed it.
            if duplicate || self.dedup.continues(&change.hw) {
                self.dedup.advance(&change.hw);
                return Ok(Outcome::Passed);
            }
        } else if duplicate && self.qos.suppresses() {
            return Ok(Outcome::Suppressed);
        }

        // Update the transaction state first. Records that are not sent can also end a transaction.
        let is_tracked = self.reads_ahead() && !duplicate;
        let is_admitted = self.admits(record, change);
        let is_shown = is_admitted && self.context.shows(record, change);
        if is_tracked {
            if self.transactions.discard_earlier_generations(&change.hw)
                && self.sending == TransactionDelivery::Whole
            {
                out.add(&Gap::Cut.record(self.encoding()));
            }
            if let Some(last) = self.transactions.late_end(&change.hw, is_shown) {
                self.commit(&last, out);
            }
            self.transactions.enter(&change.hw, &self.dedup);
        }

        if !self.awaits_create(change) && !is_shown {
            if is_admitted {
                self.report_reassignment(change, out);
            }
            self.dedup.advance(&change.hw);
            return Ok(Outcome::Passed);
        }

        // The record will be sent, now or as part of a key change, so its table must be described.
        if let Some(needed) = self.required_table(change) {
            return Ok(Outcome::NeedsTable(needed));
        }
        if self.awaits_create(change) {
            self.hold(record, change);
            return Ok(Outcome::Passed);
        }
        if is_tracked {
            return self.emit_in_transaction(record, change, out);
        }

        // When transactions are tracked, a duplicate is sent outside of any transaction.
        let info = if self.reads_ahead() {
            TransactionInfo::default()
        } else {
            TransactionInfo::of(&change.hw)
        };
        let sent = self.advance_past(record, change);
        self.write(record, change, info, sent, out)?;
        Ok(Outcome::Sent)
    }

    fn emit_in_transaction(
        &mut self,
        record: &ReadRecord,
        change: &ChangeEvent<'_>,
        out: &mut Batch,
    ) -> Result<Outcome, CloseReason> {
        let hw = &change.hw;
        if self.transactions.needs_extent(hw) {
            return Ok(Outcome::NeedsEnd(TransactionExtent::from(hw)));
        }

        let info = self.transactions.info(hw, self.shown_count(hw));
        let sent = self.advance_past(record, change);
        let written = self.write(record, change, info, sent, out)?;

        self.transactions.mark_sent(hw, written == Operation::Gap);
        if let Some(last) = self.transactions.end(hw, info) {
            self.commit(last, out);
        }
        Ok(Outcome::Sent)
    }

    /// Returns how many records of this record's transaction the filter rules have let through so
    /// far. Returns `None` if the stream does not count them.
    fn shown_count(&self, hw: &Hw) -> Option<u64> {
        if !self.counts() {
            return None;
        }
        Some(self.dedup.within(hw).map_or(0, |mark| mark.shown))
    }

    fn commit(&self, last: &Hw, out: &mut Batch) {
        // Released clients close the transaction at a GAP, and reject a COMMIT that follows directly.
        if self.sending == TransactionDelivery::Whole && !self.transactions.ends_in_gap(last) {
            out.add(&transaction::commit(last, self.shown_count(last), self.encoding()));
        }
    }

    fn hold(&mut self, record: &ReadRecord, change: &ChangeEvent<'_>) {
        let sent = self.advance_past(record, change);
        self.held = Some(HeldDelete { record: record.clone(), hw: change.hw.clone(), sent });
    }

    /// Returns true if the record is the delete of a primary key change whose matching create will
    /// arrive in this partition. The new key determines that partition.
    fn awaits_create(&self, change: &ChangeEvent<'_>) -> bool {
        let StreamContext { partitions, source, .. } = &*self.context;
        if self.context.shaper.is_some() {
            // A shape rewrites stored records, and cannot take one that was joined from two.
            return false;
        }

        change.operation == Operation::Delete
            && change.other_key.is_some_and(|key| {
                partition_of(&change.as_key(key), *partitions) == source.partition
            })
    }

    /// Emits the buffered delete of a key change and the matching create as one update.
    fn join(
        &mut self,
        held: HeldDelete,
        record: &ReadRecord,
        create: ChangeEvent<'_>,
        out: &mut Batch,
    ) -> Result<Outcome, CloseReason> {
        if let Some(needed) = self.required_table(&create) {
            self.held = Some(held);
            return Ok(Outcome::NeedsTable(needed));
        }

        let delete = self.decode(&held.record)?;
        let mut update = ChangeEvent { operation: Operation::Update, other_key: None, ..create };
        update.envelope.before = delete.envelope.before;

        // The duplicate-suppression state advances even if the rules exclude the update.
        let sent = self.advance_past(record, &update);
        if !self.context.shows(record, &update) {
            return Ok(Outcome::Passed);
        }
        self.write(record, &update, TransactionInfo::of(&update.hw), sent, out)?;
        Ok(Outcome::Sent)
    }

    /// Emits the buffered delete record of a primary key change without the matching create. The
    /// record is marked as half of a key change.
    fn release(
        &mut self,
        held: HeldDelete,
        out: &mut Batch,
    ) -> Result<Option<RequiredTable>, CloseReason> {
        let delete = self.decode(&held.record)?;
        if let Some(needed) = self.required_table(&delete) {
            self.held = Some(held);
            return Ok(Some(needed));
        }
        if self.context.shows(&held.record, &delete) {
            self.write(&held.record, &delete, TransactionInfo::of(&delete.hw), held.sent, out)?;
        }
        Ok(None)
    }

    /// Adds a record to the duplicate-suppression state, and returns the record's offset and resume
    /// token.
    ///
    /// The state includes the preceding records whether or not they were sent, so a record always
    /// gets the same token (rule S1 in `internals/invariants.md`).
    fn advance_past(&mut self, record: &ReadRecord, change: &ChangeEvent<'_>) -> Sent {
        let counts = self.counts();
        self.context.advance(&mut self.dedup, record, change, counts);
        Sent {
            offset: record.offset,
            pos: self.context.pos(record, change, &self.dedup, self.snapshots_until()),
        }
    }

    fn report_reassignment(&self, change: &ChangeEvent<'_>, out: &mut Batch) {
        if self.context.reassigns_rows(change) {
            let mut gap = Gap::ShardKeyChanged.record(self.encoding());
            gap[self.encoding().meta_fields.name_or_default(Meta::QualifiedTable)] =
                change.qualified_table().into();
            out.add(&gap);
        }
    }

    /// Writes this connection's part of a change. Returns its operation, which a shape can replace.
    fn write(
        &self,
        record: &ReadRecord,
        change: &ChangeEvent<'_>,
        info: TransactionInfo,
        sent: Sent,
        out: &mut Batch,
    ) -> Result<Operation, CloseReason> {
        if let Some(column) = self.context.ungranted_test(change) {
            return Err(CloseReason::rule_not_granted(
                change.qualified_table().unwrap_or_default(),
                &column,
            ));
        }
        self.report_reassignment(change, out);

        let key = change.table_key().filter(|_| self.encoding().reads_tables());
        let table = key.and_then(|(table, _)| self.described.get(table)).map(Arc::as_ref);
        if let Some(shaper) = &self.context.shaper {
            let written = self.context.with_shaped(shaper, record, change, |shaped| {
                self.format(&shaped, table, info, sent, out).map(|()| shaped.change.operation)
            });
            return written?.unwrap_or(Ok(change.operation));
        }

        let aliases = self.context.aliases_of(change);
        let share = self.context.share(change);
        let unshaped = ShapedChange { change, aliases: aliases.as_deref(), share };
        self.format(&unshaped, table, info, sent, out).map(|()| change.operation)
    }

    fn format(
        &self,
        shaped: &ShapedChange<'_>,
        table: Option<&TableDescription>,
        info: TransactionInfo,
        sent: Sent,
        out: &mut Batch,
    ) -> Result<(), CloseReason> {
        let StreamContext { encoding, redaction, .. } = &*self.context;
        let half = match &shaped.share {
            Share::Half(half) => Some(half.of(shaped.change)),
            _ => None,
        };
        let change = half.as_ref().unwrap_or(shaped.change);
        let aliases = shaped.aliases;

        // Without its description, a masked column may have a name that no mask matches.
        if let Some((table, version)) = change.table_key()
            && aliases.is_none()
            && !redaction.masks.is_empty()
        {
            let topic = schema_topic(change.server().unwrap_or(&self.context.source.topic));
            return Err(CloseReason::undescribed(table, version, &topic));
        }

        let record =
            DataRecord { encoding, redaction, change, table, aliases, info, max_value_bytes: None };
        match encoding.max_record_size {
            Some(max_bytes) => oversize::add(record, max_bytes, sent, out)?,
            None => out.add_change(&change.id, sent, |out, pos| record.write(out, pos)),
        }
        Ok(())
    }

    /// Returns the table description that must be sent before the record, if any.
    fn required_table(&self, change: &ChangeEvent<'_>) -> Option<RequiredTable> {
        let (table, version) = change.table_key().filter(|key| self.must_describe(*key))?;
        let server = change.server().unwrap_or(&self.context.source.topic).to_owned();
        Some(RequiredTable { key: TableKey { table: table.to_owned(), version }, server })
    }

    fn must_describe(&self, (table, version): (&str, u32)) -> bool {
        let encoding = &self.context.encoding;
        (encoding.include_json_schema_record
            || encoding.include_object_metadata_records
            || encoding.reads_tables())
            && self.described.get(table).is_none_or(|table| table.version != version)
    }

    /// Adds a table description to the batch, before the first row that uses it.
    pub(crate) fn describe(&mut self, table: &Arc<TableDescription>, out: &mut Batch) {
        let Some((shown, aliases)) = self.context.shaped_table(table) else {
            self.described.insert(table.table.clone(), Arc::clone(table));
            return;
        };

        let typed_values = self.encoding().typed_values;
        out.add_table(self.context.redaction.describe(&shown, aliases.as_deref(), typed_values));
        self.described.insert(table.table.clone(), shown);
    }
}
