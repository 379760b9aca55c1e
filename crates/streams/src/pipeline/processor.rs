//! Decides what a connection sends for each trail record. This is the core of a session, and does
//! no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::decode::{ChangeEvent, DedupState, Operation, Overlap};
use highwater_connector::{Hw, TableDescription, TableKey, schema_topic};
use highwater_kafka::{ReadRecord, partition_of};

use super::key_change::{Held, Part};
use super::stream_context::StreamContext;
use super::table_aliases::MissingAliases;
use super::transaction::{self, Extent, Transactions};
use crate::format::batch::{Batch, Sent};
use crate::format::close_reason::CloseReason;
use crate::format::data_record::{DataRecord, TransactionInfo};
use crate::format::gap::Gap;
use crate::format::oversize;
use crate::position::query::TransactionDelivery;
use crate::resource::encoding::Encoding;
use crate::resource::qos::QualityOfService;
use crate::source::log::decode;

/// The result of processing a record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    /// The record was written to the batch.
    Sent,
    /// The record is a duplicate and was suppressed.
    Suppressed,
    /// The record produces no output: it is a tombstone, an early part of a multi-part event, or
    /// excluded by the rules.
    Passed,
    /// The table description is needed first. No state changed; offer the record again after
    /// [`Processor::describe`].
    NeedsTable(RequiredTable),
    /// The other names of the table are needed first. Offer the record again after
    /// [`StreamContext::load_aliases`].
    NeedsAliases(MissingAliases),
    /// The end of the record's transaction is needed first. Offer the record again after
    /// [`Processor::learn`].
    NeedsEnd(Extent),
    /// Duplicate detection first needs the earlier records that were committed at or after this
    /// time. Supply them with [`Processor::recall`].
    NeedsOverlap(i64),
}

/// A table description that a record needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RequiredTable {
    pub(crate) key: TableKey,
    /// The name of the server whose schema topic holds the description.
    pub(crate) server: String,
}

/// The state machine that turns trail records into output records.
#[derive(Clone, Debug)]
pub(crate) struct Processor {
    context: Arc<StreamContext>,
    qos: QualityOfService,
    dedup: DedupState,
    /// The recently seen records of an unordered source. None until a record needs them.
    overlap: Option<Overlap>,
    /// The tables already described in the current batch.
    described: BTreeMap<String, Arc<TableDescription>>,
    held: Option<Held>,
    sending: TransactionDelivery,
    transactions: Transactions,
}

impl Processor {
    pub(crate) fn new(
        context: impl Into<Arc<StreamContext>>,
        qos: QualityOfService,
        dedup: DedupState,
    ) -> Self {
        let (sending, transactions) = (TransactionDelivery::AsTheyCome, Transactions::default());
        Self {
            context: context.into(),
            qos,
            dedup,
            overlap: None,
            described: BTreeMap::new(),
            held: None,
            sending,
            transactions,
        }
    }

    pub(crate) fn sending(self, sending: TransactionDelivery) -> Self {
        Self { sending, ..self }
    }

    /// Notes that the client did not receive the preceding records. `known` is the server's
    /// transaction state at this point.
    pub(crate) fn lose_track(&mut self, known: Transactions) {
        if self.reads_ahead() {
            self.transactions = known.unseen(&self.dedup);
        }
    }

    /// Stores the result of reading ahead to a transaction's end.
    pub(crate) fn learn(&mut self, extent: Extent) {
        self.transactions.learn(extent);
    }

    /// Stores the recently seen records of an unordered source, which were read back from the log
    /// to detect duplicates.
    pub(crate) fn recall(&mut self, overlap: Overlap) {
        self.overlap = Some(overlap);
    }

    fn reads_ahead(&self) -> bool {
        self.context.counts || self.sending == TransactionDelivery::Whole
    }

    /// Returns the position after the last processed record. Returns None if an earlier record is
    /// still held, or if the client may have a partial transaction.
    pub(crate) fn pos_behind(&self, last: &ReadRecord) -> Option<String> {
        self.context
            .pos_behind(last, &self.dedup)
            .filter(|_| self.held.is_none() && self.transactions.have_ended())
    }

    pub(crate) fn context(&self) -> &StreamContext {
        &self.context
    }

    pub(crate) fn encoding(&self) -> &Encoding {
        &self.context.encoding
    }

    pub(crate) fn stands_with(&self, other: &Self) -> bool {
        (&self.dedup, &self.held, &self.transactions, &self.overlap)
            == (&other.dedup, &other.held, &other.transactions, &other.overlap)
    }

    /// Starts a batch. Each batch describes its tables again, because a connection that sends it
    /// may not have sent the previous one.
    pub(crate) fn begin_batch(&mut self) -> Batch {
        self.described = BTreeMap::new();
        Batch::new(self.context.event_source.clone())
    }

    fn decode<'a>(&self, record: &'a ReadRecord) -> Result<ChangeEvent<'a>, CloseReason> {
        decode(record).map_err(|error| CloseReason::undecodable(&self.context.source, &error))
    }

    /// Searches `records`, which were read ahead, for the end of a transaction. Stops early if a
    /// record needs aliases, and returns them. Repeating the search is harmless.
    pub(crate) fn extend(
        &self,
        extent: &mut Extent,
        records: &[ReadRecord],
    ) -> Result<Option<MissingAliases>, CloseReason> {
        let mut records = records.iter();
        while let Some(record) = records.next().filter(|_| extent.is_open()) {
            let change = self.decode(record)?;
            if let Some(missing) = self.context.missing_aliases(&change) {
                return Ok(Some(missing));
            }
            extent.take(&change.hw, || self.context.shows(&change));
        }
        Ok(None)
    }

    /// Processes the next record of the trail.
    ///
    /// # Errors
    /// Fails if the record is not a valid Highwater trail record.
    pub(crate) fn take(
        &mut self,
        record: &ReadRecord,
        out: &mut Batch,
    ) -> Result<Outcome, CloseReason> {
        let change = self.decode(record)?;
        if let Some(missing) = self.context.missing_aliases(&change) {
            return Ok(Outcome::NeedsAliases(missing));
        }
        if let Some(from) = change.hw.repeats_from_us.filter(|_| self.qos.suppresses()) {
            return self.show_unordered(record, &change, from, out);
        }
        let Some(held) = self.held.take() else { return self.show(record, &change, out) };
        match held.part(&change) {
            Part::Again => {
                self.hold(record, &change);
                Ok(Outcome::Passed)
            }
            Part::Tombstone => {
                self.dedup.advance(&change.hw);
                self.held = Some(held);
                Ok(Outcome::Passed)
            }
            Part::Create => self.join(held, record, change, out),
            // The source is replaying from an earlier point, so the held delete will be repeated
            // too.
            Part::Other if self.dedup.is_duplicate(&change.hw) => {
                let outcome = self.show(record, &change, out);
                self.held.get_or_insert(held);
                outcome
            }
            Part::Other => match self.release(held, out)? {
                Some(needed) => Ok(Outcome::NeedsTable(needed)),
                None => self.show(record, &change, out),
            },
        }
    }

    /// Emits the buffered delete of a key change on its own, because its create will not arrive.
    /// Returns the table description that is needed first, if any.
    ///
    /// # Errors
    /// Never fails in practice, because the buffered record was already decoded once.
    pub(crate) fn let_go(&mut self, out: &mut Batch) -> Result<Option<RequiredTable>, CloseReason> {
        match self.held.take() {
            Some(held) => self.release(held, out),
            None => Ok(None),
        }
    }

    /// Emits a record from an unordered source, unless it is a duplicate.
    fn show_unordered(
        &mut self,
        record: &ReadRecord,
        change: &ChangeEvent<'_>,
        from: i64,
        out: &mut Batch,
    ) -> Result<Outcome, CloseReason> {
        let outcome = match &self.overlap {
            None => Outcome::NeedsOverlap(from),
            Some(overlap) if overlap.contains(&change.hw) => Outcome::Suppressed,
            Some(_) => self.show(record, change, out)?,
        };
        if let (Some(overlap), Outcome::Sent | Outcome::Passed) = (&mut self.overlap, &outcome) {
            overlap.insert(&change.hw, from);
        }
        Ok(outcome)
    }

    /// Emits a record that is not part of a held key change.
    fn show(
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
        let is_followed = self.reads_ahead() && !duplicate;
        let is_shown = self.context.shows(change);
        if is_followed {
            if self.transactions.are_cut_by(&change.hw)
                && self.sending == TransactionDelivery::Whole
            {
                out.add(&Gap::Cut.record(self.encoding()));
            }
            self.transactions.late_end(&change.hw, is_shown).inspect(|last| self.commit(last, out));
            self.transactions.enter(&change.hw, &self.dedup);
        }
        if !self.awaits_create(change) && !is_shown {
            self.dedup.advance(&change.hw);
            return Ok(Outcome::Passed);
        }
        if let Some(needed) = self.needed(change) {
            return Ok(Outcome::NeedsTable(needed));
        }
        if self.awaits_create(change) {
            self.hold(record, change);
            return Ok(Outcome::Passed);
        }
        if is_followed {
            return self.show_in_transaction(record, change, out);
        }
        // When transactions are tracked, a duplicate is sent outside of any transaction.
        let info = if self.reads_ahead() {
            TransactionInfo::default()
        } else {
            TransactionInfo::of(&change.hw)
        };
        let sent = self.pass(record, change);
        self.write(change, info, sent, out)?;
        Ok(Outcome::Sent)
    }

    fn show_in_transaction(
        &mut self,
        record: &ReadRecord,
        change: &ChangeEvent<'_>,
        out: &mut Batch,
    ) -> Result<Outcome, CloseReason> {
        let hw = &change.hw;
        if self.transactions.needs_extent(hw) {
            return Ok(Outcome::NeedsEnd(Extent::from(hw)));
        }
        let info = self.transactions.info(hw, self.shown(hw));
        let sent = self.pass(record, change);
        self.write(change, info, sent, out)?;
        self.transactions.shown(hw, change.operation == Operation::Gap);
        self.transactions.end(hw, info).inspect(|last| self.commit(last, out));
        Ok(Outcome::Sent)
    }

    /// Returns how many of the transaction's records have passed the rules so far, or None if they
    /// are not counted.
    fn shown(&self, hw: &Hw) -> Option<u64> {
        self.context.counts.then(|| self.dedup.within(hw).map_or(0, |mark| mark.shown))
    }

    fn commit(&self, last: &Hw, out: &mut Batch) {
        // Released clients close the transaction at a GAP, and reject a COMMIT that follows directly.
        if self.sending == TransactionDelivery::Whole && !self.transactions.ends_in_gap(last) {
            out.add(&transaction::commit(last, self.shown(last), self.encoding()));
        }
    }

    fn hold(&mut self, record: &ReadRecord, change: &ChangeEvent<'_>) {
        let sent = self.pass(record, change);
        self.held = Some(Held { record: record.clone(), hw: change.hw.clone(), sent });
    }

    /// Returns true if the record is the delete of a key change whose create belongs in this
    /// partition.
    fn awaits_create(&self, change: &ChangeEvent<'_>) -> bool {
        let StreamContext { partitions, source, .. } = &*self.context;
        let new_key = change.other_key.filter(|_| change.operation == Operation::Delete);
        new_key
            .is_some_and(|key| partition_of(&change.as_key(key), *partitions) == source.partition)
    }

    /// Emits the buffered delete of a key change and the matching create as one update.
    fn join(
        &mut self,
        held: Held,
        record: &ReadRecord,
        create: ChangeEvent<'_>,
        out: &mut Batch,
    ) -> Result<Outcome, CloseReason> {
        if let Some(needed) = self.needed(&create) {
            self.held = Some(held);
            return Ok(Outcome::NeedsTable(needed));
        }
        let delete = self.decode(&held.record)?;
        let mut update = ChangeEvent { operation: Operation::Update, other_key: None, ..create };
        update.envelope.before = delete.envelope.before;
        let sent = self.pass(record, &update);
        if !self.context.shows(&update) {
            return Ok(Outcome::Passed);
        }
        self.write(&update, TransactionInfo::of(&update.hw), sent, out)?;
        Ok(Outcome::Sent)
    }

    /// Emits the held delete on its own, marked as one half of a key change.
    fn release(
        &mut self,
        held: Held,
        out: &mut Batch,
    ) -> Result<Option<RequiredTable>, CloseReason> {
        let delete = self.decode(&held.record)?;
        if let Some(needed) = self.needed(&delete) {
            self.held = Some(held);
            return Ok(Some(needed));
        }
        if self.context.shows(&delete) {
            self.write(&delete, TransactionInfo::of(&delete.hw), held.sent, out)?;
        }
        Ok(None)
    }

    /// Advances the duplicate-suppression state over a record and returns its position. The state
    /// depends only on the preceding log records, whether or not they were sent (rule S1).
    fn pass(&mut self, record: &ReadRecord, change: &ChangeEvent<'_>) -> Sent {
        self.context.advance(&mut self.dedup, change);
        Sent { offset: record.offset, pos: self.context.pos(record, change, &self.dedup) }
    }

    fn write(
        &self,
        change: &ChangeEvent<'_>,
        info: TransactionInfo,
        sent: Sent,
        out: &mut Batch,
    ) -> Result<(), CloseReason> {
        let StreamContext { encoding, redaction, .. } = &*self.context;
        let key = change.table_key().filter(|_| encoding.reads_tables());
        let table = key.and_then(|(table, _)| self.described.get(table)).map(Arc::as_ref);
        let aliases = self.context.aliases_of(change);
        let aliases = aliases.as_deref();
        // Without its description, a masked column may have a name that no mask matches.
        if let Some((table, version)) = change.table_key()
            && aliases.is_none()
            && !redaction.masks.is_empty()
        {
            let topic = schema_topic(change.server().unwrap_or(&self.context.source.topic));
            return Err(CloseReason::undescribed(table, version, &topic));
        }
        let record =
            DataRecord { encoding, redaction, change, table, aliases, info, longest: None };
        match encoding.max_record_size {
            Some(most) => oversize::add(record, most, sent, out)?,
            None => out.add_change(&change.id, sent, |out, pos| record.write(out, pos)),
        }
        Ok(())
    }

    /// Returns the table description that must be sent before the record, if any.
    fn needed(&self, change: &ChangeEvent<'_>) -> Option<RequiredTable> {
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
        let aliases = self.context.aliases.as_ref();
        let aliases = aliases.and_then(|aliases| aliases.of_version((&table.table, table.version)));
        out.add_table(self.context.redaction.describe(table, aliases.as_deref()));
        self.described.insert(table.table.clone(), Arc::clone(table));
    }
}
