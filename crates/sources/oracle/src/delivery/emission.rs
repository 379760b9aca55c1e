//! Conversion of a committed transaction into records, one change at a time, so that memory use
//! does not grow with its size.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::debezium::side;
use highwater_cdc::{Op, Origin};
use highwater_connector::remedy::RESTART_CONNECTOR;
use highwater_connector::{Position, RecordKind, SchemaAndValue, SourceRecord, Value, advice};

use super::headers::TransactionHeaders;
use super::image::Statement;
use super::internal::dead_letter::{DeadLetter, has_excluded};
use super::internal::ops::OpsEvent;
use super::output::{Delivery, OnDecodeError};
use super::source::{Source, Transaction};
use super::split::Split;
use super::{error, event, position_text};
use crate::schema::Layouts;
use crate::{Change, Code, Committed, OracleError, TableName, Verb};

/// A function that returns the source position after a given number of a transaction's changes. For
/// the total number of changes, it returns the position after the whole transaction.
pub type PositionAt = Box<dyn Fn(u64) -> Arc<dyn Position> + Send>;

/// Whether a transaction has more changes to deliver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Delivered {
    /// There are more changes.
    Partly,
    /// The last change has been delivered.
    Whole,
}

/// Number of changes per table. The last table is cached, because consecutive changes usually
/// affect the same table.
#[derive(Debug, Default)]
struct TableCounts {
    last: Option<(Arc<TableName>, u64)>,
    others: HashMap<Arc<TableName>, u64>,
}

impl TableCounts {
    /// Counts a change to `table` and returns the table's new total.
    fn count(&mut self, table: &Arc<TableName>) -> u64 {
        if let Some((last, count)) = &mut self.last
            && Arc::ptr_eq(last, table)
        {
            *count += 1;
            return *count;
        }
        if let Some((last, count)) = self.last.take() {
            self.others.insert(last, count);
        }
        let count = self.others.get(table).map_or(1, |count| count + 1);
        self.last = Some((Arc::clone(table), count));
        count
    }
}

/// A transaction that is being delivered.
pub struct Emission {
    committed: Committed,
    positions: PositionAt,
    headers: TransactionHeaders,
    lane: Option<String>,
    position: String,
    xid: String,
    /// Number of the transaction's changes that have been read so far.
    index: u64,
    /// Number of changes at the start of the transaction that were already delivered and must be
    /// skipped.
    skip: u64,
    /// Number of changes read so far, per table.
    tables: TableCounts,
    split: Split,
    /// The indexes of the deletes and inserts that replace an update. Each is one half of it.
    halves: BTreeSet<u64>,
    /// The next change, if it has been peeked at.
    upcoming: Option<Change>,
    /// The event counts for the transaction metadata records. `None` if transaction metadata is
    /// off.
    metadata: Option<side::Transaction>,
    /// The table of the last change, if that became a dead letter.
    pub(crate) incomplete: Option<Arc<crate::TableName>>,
}

impl Emission {
    /// Sets the indexes of the deletes and inserts that were made from updates.
    pub(crate) fn set_halves(&mut self, halves: BTreeSet<u64>) {
        self.halves = halves;
    }

    /// Returns `Update` if the next change is half of an update. `skipped.operations` applies to the
    /// original operation, because skipping only one half would lose the row.
    pub(crate) fn original_verb(&self) -> Option<Verb> {
        self.halves.contains(&self.index).then_some(Verb::Update)
    }

    /// Replaces the function that computes the source positions of the transaction's remaining
    /// records.
    pub(crate) fn reposition(&mut self, positions: PositionAt) {
        self.positions = positions;
    }

    /// Returns the source position after the first `changes` changes of the transaction.
    ///
    /// If transaction metadata is enabled, only the `END` record's position marks the last change
    /// as delivered. Otherwise a crash just before `END` would require a restart to write that
    /// record alone, which the connector cannot do.
    fn position(&self, changes: u64) -> Arc<dyn Position> {
        let max_changes = self.committed.count.saturating_sub(self.metadata.is_some().into());
        (self.positions)(changes.min(max_changes).max(self.skip))
    }

    /// Returns the number of changes read, including skipped ones.
    pub const fn index(&self) -> u64 {
        self.index
    }

    /// Returns the next change without consuming it, so that the caller can add missing values
    /// before delivery. Returns `None` if that change will be skipped.
    ///
    /// # Errors
    /// Fails if the change cannot be read.
    pub(crate) fn upcoming(&mut self) -> Result<Option<&mut Change>, OracleError> {
        self.upcoming = self.next()?;
        Ok(self.upcoming.as_mut().filter(|_| self.index >= self.skip))
    }

    /// Returns the change that [`Self::upcoming`] has read, even if it will be skipped.
    pub(crate) const fn peeked(&self) -> Option<&Change> {
        self.upcoming.as_ref()
    }

    /// Returns the next change, or fails if the number of changes differs from the transaction's
    /// count. A surplus change is detected before the last expected change is returned.
    fn next(&mut self) -> Result<Option<Change>, OracleError> {
        if self.upcoming.is_some() {
            return Ok(self.upcoming.take());
        }
        let Committed { changes, count, .. } = &mut self.committed;
        let change = changes.next().transpose()?;
        let is_last = self.index + 1 == *count;
        let is_expected = self.index < *count;
        if change.is_some() != is_expected || (is_last && changes.next().is_some()) {
            return Err(self.count_mismatch_error());
        }
        Ok(change)
    }

    fn count_mismatch_error(&self) -> OracleError {
        let Committed { key, commit, count, .. } = &self.committed;
        OracleError::new(
            Code::Corruption,
            format!(
                "transaction {key}, committed at SCN {}, was buffered with {count} changes, but the actual \
                 number differs: {} were read before the mismatch was detected",
                commit.scn, self.index
            ),
            advice!("{RESTART_CONNECTOR} to read the transaction's redo again"),
        )
    }
}

impl Delivery {
    /// Starts delivering a transaction whose first `skip` changes were already delivered.
    pub fn begin(&mut self, committed: Committed, skip: u64, positions: PositionAt) -> Emission {
        let xid = committed.key.xid.to_string();
        let (lane, position) = position_text::place(&committed.commit, &committed.key);
        let has_metadata = self.output.debezium.options.transaction_topic.is_some();
        Emission {
            metadata: has_metadata.then(|| side::Transaction::new(xid.clone(), committed.time_us)),
            headers: TransactionHeaders::of(&mut self.headers, &committed, &xid),
            lane,
            position,
            xid,
            index: 0,
            skip,
            tables: TableCounts::default(),
            split: Split::new(self.output.split, committed.count),
            halves: BTreeSet::new(),
            upcoming: None,
            incomplete: None,
            committed,
            positions,
        }
    }

    /// Appends the records of the transaction's next change to `out`. `now_ms` is their creation
    /// time.
    ///
    /// # Errors
    /// Fails if the change cannot be read or delivered. `out` then contains no record of that
    /// change.
    pub fn deliver(
        &mut self,
        emission: &mut Emission,
        layouts: &Layouts,
        now_ms: i64,
        out: &mut Vec<SourceRecord>,
    ) -> Result<Delivered, OracleError> {
        let Some(change) = emission.next()? else { return Ok(Delivered::Whole) };
        let in_table = emission.tables.count(&change.table);
        let index = emission.index;
        let verb = emission.original_verb().unwrap_or(change.verb);
        let is_wanted = !self.output.debezium.skipped.contains(&verb);
        if is_wanted && index >= emission.skip {
            let result = self.change(emission, &change, layouts, (in_table, now_ms), out);
            result
                .or_else(|error| {
                    self.dead_letter_or_fail(emission, &change, (error, layouts), now_ms, out)
                })
                .map_err(|error| error::at(error, &change.at, &emission.committed.key))?;
        } else if is_wanted && emission.metadata.is_some() {
            // The metadata must also count changes delivered before the restart. An error is
            // ignored, because that change already became a dead letter.
            let mut replayed = Vec::new();
            drop(self.change(emission, &change, layouts, (in_table, now_ms), &mut replayed));
            out.extend(replayed.into_iter().filter(|it| it.kind == RecordKind::TableDescription));
        }
        self.advance(emission, out)
    }

    /// Passes over the current change, which a snapshot replaces. A gap record takes its place if
    /// `is_reported`, or if earlier records wait for the end of the transaction.
    pub(crate) fn replace(
        &mut self,
        emission: &mut Emission,
        change: &super::snapshot_record::ReplacedChange<'_>,
        layouts: &Layouts,
        out: &mut Vec<SourceRecord>,
    ) -> Result<Delivered, OracleError> {
        emission.upcoming = None;
        let index = emission.index;
        let Committed { count, time_us, .. } = &emission.committed;
        if change.is_reported || (index > 0 && index + 1 == *count) {
            let origin = Origin {
                lane: emission.lane.as_deref(),
                position: &emission.position,
                index,
                count: Some(*count),
                xid: Some(&emission.xid),
                time_us: *time_us,
                ..Origin::default()
            };
            self.replaced_change(change, origin, layouts, |it| emission.position(index + it), out)?;
            self.end(emission, (1, 0), change.now_ms, out);
        }
        self.advance(emission, out)
    }

    /// Moves on to the transaction's next change.
    fn advance(
        &self,
        emission: &mut Emission,
        out: &mut Vec<SourceRecord>,
    ) -> Result<Delivered, OracleError> {
        emission.index += 1;
        if emission.index < emission.committed.count {
            return Ok(Delivered::Partly);
        }
        if let Some(end) = emission.metadata.as_ref().and_then(side::Transaction::end) {
            let record = self.metadata(end, (emission.positions)(emission.index));
            out.extend(record.map(|record| SourceRecord { boundary: true, ..record }));
        }
        Ok(Delivered::Whole)
    }

    fn metadata(
        &self,
        values: [SchemaAndValue; 2],
        position: Arc<dyn Position>,
    ) -> Option<SourceRecord> {
        let topic = self.output.debezium.options.transaction_topic.as_ref()?;
        Some(self.records.side(topic, values, position))
    }

    fn change(
        &mut self,
        emission: &mut Emission,
        change: &Change,
        layouts: &Layouts,
        (in_table, now_ms): (u64, i64),
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), OracleError> {
        let index = emission.index;
        let at = (emission.position.as_str(), index);
        let version = (&change.table, change.table_version);
        let shape = self.shape(version, layouts, at, || emission.position(index), out)?;
        let read = event::read(&shape, change, self.output.quoting)?;
        let before = &read.before;
        let after = &read.after;
        let row_id = read.row_id.as_deref();
        let statement = Statement { verb: change.verb, before, after, lobs: &change.lobs };
        let encoder = &mut self.records.encoder;
        let op = event::operation((&shape, &statement), &mut self.images, &self.output, encoder)?;
        if self.output.debezium.options.skips_unchanged && op.changes_nothing(&shape.schema) {
            return Ok(());
        }

        // A key change becomes two events: a delete and a create.
        let events = 1 + u64::from(matches!(op, Op::Update { key_changed: true, .. }));
        let name = emission.metadata.as_ref().map(|_| self.output.debezium_names(&change.table));
        // Adding zero events reads the change's order in the transaction and in its table.
        let order =
            emission.metadata.as_mut().zip(name.as_ref()).map(|(it, [name, _])| it.add(name, 0));
        let is_debezium = self.output.debezium.options.has_defaults;
        let Committed { commit, time_us, user, count, .. } = &emission.committed;
        let origin = Origin {
            lane: emission.lane.as_deref(),
            position: &emission.position,
            index,
            count: Some(*count),
            xid: Some(&emission.xid),
            time_us: *time_us,
            table_order: order.map(|it| it.1).or((!is_debezium).then_some(in_table)),
            block: order.map(|(total, _)| (emission.xid.as_str(), total)),
            ..Origin::default()
        };
        let transaction = Some(Transaction {
            xid: &emission.xid,
            commit,
            user: user.as_deref(),
            time_us: *time_us,
            index,
        });
        let scn = change.at.scn;
        let address = change.at.address;
        let pdb = shape.table.pdb.as_deref();
        let source = Source { scn, address, transaction, row_id, pdb, is_debezium };
        let table = &shape.schema;
        let now_us = now_ms.saturating_mul(1_000);
        let change = highwater_cdc::Change { op, table, row_id, origin, source, now_us };

        // Only the last record of a change advances the position past that change.
        let position = |is_last| emission.position(index + u64::from(is_last));
        let first_added = out.len();
        self.records.records(
            &change,
            |it| position(rule!("key_change.parts", it => it.max(true))),
            out,
        )?;
        let is_split = emission.split.is_split();
        let added = &mut out[first_added..];
        for record in &mut *added {
            let own = emission.headers.change(&mut self.headers, &shape, scn, index, is_split);
            let context = std::mem::replace(&mut record.headers, own);
            record.headers.extend(context);
        }

        let added = (added.len() as u64, added.iter().map(size).sum());
        if let Some((metadata, [name, _])) = emission.metadata.as_mut().zip(name) {
            // BEGIN goes before the records of the transaction's first event.
            let begin = (metadata.add(&name, events).0 == 1).then(|| metadata.begin());
            let begin = begin.and_then(|begin| self.metadata(begin, emission.position(index)));
            out.splice(first_added..first_added, begin);
        }
        if index >= emission.skip {
            self.end(emission, added, now_ms, out);
        }
        Ok(())
    }

    /// Marks whether a Kafka transaction may end after the last record of a change. Adds an ops
    /// event the first time that a database transaction is split across Kafka transactions.
    fn end(
        &self,
        emission: &mut Emission,
        (records, bytes): (u64, u64),
        now_ms: i64,
        out: &mut Vec<SourceRecord>,
    ) {
        let done = emission.index + 1;
        let is_last = done == emission.committed.count;
        let is_cut = emission.split.should_cut_after(records, bytes, is_last);
        let is_first_cut = is_cut && emission.split.cuts() == 1;
        if let Some(last) = out.last_mut() {
            let ends = is_last && emission.metadata.is_none();
            // At the first cut, the ops event below ends the Kafka transaction instead.
            last.boundary = rule!("split.boundary", ends || (is_cut && !is_first_cut) => true);
        }
        if is_first_cut {
            let event = OpsEvent::split(&emission.committed, done);
            out.push(self.ops(&event, None, emission.position(done), now_ms));
        }
    }

    /// Sends an undecodable change to the dead letter topic if that is configured. Otherwise
    /// returns the error.
    fn dead_letter_or_fail(
        &self,
        emission: &mut Emission,
        change: &Change,
        (error, layouts): (OracleError, &Layouts),
        now_ms: i64,
        out: &mut Vec<SourceRecord>,
    ) -> Result<(), OracleError> {
        if error.code != Code::Decode || self.output.on_decode_error == OnDecodeError::Fail {
            return Err(error);
        }

        let position = emission.position(emission.index + 1);
        let has_excluded = self.output.has_transforms() || has_excluded(layouts, change);
        let letter = DeadLetter::change(&emission.committed, change, &error, has_excluded);
        let event = OpsEvent::dead_letter(&emission.committed, change, &error);
        for mut record in [
            self.dead_letter(&letter, Arc::clone(&position), now_ms),
            self.ops(&event, None, position, now_ms),
        ] {
            record.boundary = false;
            out.push(record);
        }

        emission.incomplete = Some(Arc::clone(&change.table));
        self.end(emission, (2, 0), now_ms, out);
        Ok(())
    }
}

/// Returns the approximate size of a record's key, value and headers in bytes.
pub(super) fn size(record: &SourceRecord) -> u64 {
    /// Approximate size of the `hw` header and the length prefixes, in bytes.
    const REST: usize = 200;
    let key = match &record.values {
        Some(values) => estimated_size(&values.key.value),
        None => record.key.as_ref().map_or(0, Bytes::len),
    };
    let headers: usize = record.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    let size = key + value_size(record) + headers + REST;
    u64::try_from(size).unwrap_or(u64::MAX)
}

/// Returns the size of a record's value in bytes, or an estimate if a converter will write it.
pub(crate) fn value_size(record: &SourceRecord) -> usize {
    match &record.values {
        Some(values) => estimated_size(&values.value.value),
        None => record.value.as_ref().map_or(0, Bytes::len),
    }
}

fn estimated_size(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Struct(row) => {
            let fields = row.schema().fields().into_iter().flat_map(|it| it.iter()).enumerate();
            fields.map(|(place, field)| field.name.len() + estimated_size(row.at(place))).sum()
        }
        _ => 8,
    }
}
