//! Determines whether a record is the first, a middle or the last record that a client receives
//! from its transaction.
//!
//! The server must know where a transaction ends in two cases: filter rules may exclude its last
//! record, and a client may ask for complete transactions only. In both cases the server reads
//! ahead to the end. It then sends the transaction from the log, so the transaction does not have
//! to fit in memory.

use std::collections::{HashMap, HashSet};

use highwater_cdc::decode::DedupState;
use highwater_connector::Hw;
use serde_json::{Value, json};

use crate::format::data_record::TransactionInfo;
use crate::resource::encoding::Encoding;
use crate::resource::metafields::Meta;

impl TransactionInfo {
    /// Determines from a record's `hw` header whether the record begins, continues or ends its
    /// transaction.
    ///
    /// Some records, such as snapshot rows, belong to no transaction. The header works alike for
    /// all databases (rule P6 in `internals/invariants.md`).
    pub(crate) fn of(hw: &Hw) -> Self {
        let indicator = hw.lane.as_ref().map(|_| indicator(hw.index == 0, is_last(hw)));
        Self { indicator, ..Self::default() }
    }
}

/// Returns true if more records of the same transaction follow this one.
fn is_inside(hw: &Hw) -> bool {
    hw.lane.is_some() && !is_last(hw)
}

fn is_last(hw: &Hw) -> bool {
    hw.count.is_some_and(|count| hw.index.saturating_add(1) >= count)
}

/// Returns the `transInd` value: W (whole), B (begin), E (end) or M (middle).
const fn indicator(is_first: bool, is_last: bool) -> &'static str {
    match (is_first, is_last) {
        (true, true) => "W",
        (true, false) => "B",
        (false, true) => "E",
        (false, false) => "M",
    }
}

/// The progress of a search for the end of one transaction, which reads ahead of the records sent
/// to the client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TransactionExtent {
    /// The header of the transaction's last record read so far.
    reached: Hw,
    /// The index within the transaction of the last record that the stream's filter rules let
    /// through.
    last_shown: u64,
    end: ExtentEnd,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ExtentEnd {
    /// The end has not been read yet.
    Ahead,
    Found,
    /// The transaction's end will never arrive, because the source connector restarted from a
    /// different position in the middle of the transaction.
    Cut,
}

impl TransactionExtent {
    /// Starts a search for the end of a transaction. `hw` is the header of a record of that
    /// transaction that the stream's filter rules let through.
    pub(crate) fn from(hw: &Hw) -> Self {
        let end = if is_last(hw) { ExtentEnd::Found } else { ExtentEnd::Ahead };
        Self { reached: hw.clone(), last_shown: hw.index, end }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.end == ExtentEnd::Ahead
    }

    /// Returns the index of the transaction's last record read so far.
    pub(crate) const fn reached(&self) -> u64 {
        self.reached.index
    }

    /// Examines the next record in the search for a transaction's end. The record may be a
    /// duplicate or belong to another transaction, because such records can be interleaved.
    pub(crate) fn observe(&mut self, hw: &Hw, is_shown: impl FnOnce() -> bool) {
        if hw.generation != self.reached.generation {
            self.end = ExtentEnd::Cut;
        } else if self.contains_record(hw) && hw.index > self.reached.index {
            let last_shown = if is_shown() { hw.index } else { self.last_shown };
            *self = Self { last_shown, ..Self::from(hw) };
        } else if hw.lane == self.reached.lane && hw.position > self.reached.position {
            // The transaction's last change is missing because it became a dead letter.
            self.end = ExtentEnd::Found;
        }
    }

    /// Returns true if the record belongs to this transaction.
    fn contains_record(&self, hw: &Hw) -> bool {
        let own = &self.reached;
        (own.generation, &own.lane, &own.position) == (hw.generation, &hw.lane, &hw.position)
    }
}

/// The transactions in progress on one connection, keyed by lane (an independently ordered sequence
/// of the source's changes).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Transactions {
    extents: HashMap<String, TransactionExtent>,
    /// The lanes whose open transaction began before the client's first record.
    headless: HashSet<String>,
    /// The lanes in which a transaction has begun and not yet ended.
    open: HashSet<String>,
    /// The lanes in which the last record sent to the client was a `GAP` record. A lane is an
    /// independently ordered sequence of the source's changes.
    after_gap: HashSet<String>,
}

impl Transactions {
    /// Marks the open transactions as missing their beginning, because the client did not receive
    /// the preceding records.
    pub(super) fn with_missing_beginnings(self, dedup: &DedupState) -> Self {
        Self { headless: dedup.lanes.keys().cloned().collect(), ..self }
    }

    /// Forgets the transactions from before the source connector restarted at a different position,
    /// as `hw.generation` shows.
    ///
    /// Returns true if one of those transactions never reached its end.
    pub(super) fn discard_earlier_generations(&mut self, hw: &Hw) -> bool {
        let earlier =
            self.extents.extract_if(|_, extent| extent.reached.generation != hw.generation);
        earlier.filter(|(_, extent)| extent.end != ExtentEnd::Found).count() > 0
    }

    /// Updates the set of open transactions for a newly read record, whether or not the record is
    /// sent. `dedup` is the duplicate-suppression state before that record.
    pub(super) fn enter(&mut self, hw: &Hw, dedup: &DedupState) {
        if dedup.generation != Some(hw.generation) {
            self.open.clear();
        }

        let Some(lane) = &hw.lane else { return };
        set_member(&mut self.open, lane, is_inside(hw));
        // If the first record seen of a transaction is not its first event, the beginning is missing.
        if dedup.within(hw).is_none() {
            set_member(&mut self.headless, lane, hw.index > 0);
        }
    }

    /// Records whether the record just sent to the client was a gap record.
    pub(super) fn mark_sent(&mut self, hw: &Hw, is_gap: bool) {
        let Some(lane) = &hw.lane else { return };
        set_member(&mut self.after_gap, lane, is_gap);
    }

    /// Returns true if the last record sent to the client from `hw.lane` was a `GAP` record. A lane
    /// is an independently ordered sequence of the source's changes.
    pub(super) fn ends_in_gap(&self, hw: &Hw) -> bool {
        hw.lane.as_ref().is_some_and(|lane| self.after_gap.contains(lane))
    }

    /// Returns true if no transaction is open.
    pub(crate) fn have_ended(&self) -> bool {
        self.open.is_empty()
    }

    /// Checks whether a newly read record ends a transaction that was reported to the client as
    /// unfinished. If so, returns the header of the transaction's last record.
    ///
    /// Returns `None` if the new record belongs to that transaction and is itself sent to the
    /// client, because the record can then mark the end.
    pub(super) fn late_end(&mut self, hw: &Hw, is_shown: bool) -> Option<Hw> {
        let extent = self.extents.get_mut(hw.lane.as_ref()?)?;
        if !extent.is_open() || (is_shown && extent.contains_record(hw)) {
            return None;
        }
        extent.observe(hw, || false);
        (extent.end == ExtentEnd::Found).then(|| extent.reached.clone())
    }

    fn extent(&self, hw: &Hw) -> Option<&TransactionExtent> {
        let extent = self.extents.get(hw.lane.as_ref()?)?;
        (extent.contains_record(hw) && hw.index <= extent.reached()).then_some(extent)
    }

    /// Returns true if the server must read ahead to find the end of this record's transaction
    /// before it sends the record.
    pub(super) fn needs_extent(&self, hw: &Hw) -> bool {
        hw.lane.is_some() && self.extent(hw).is_none()
    }

    pub(crate) fn set_extent(&mut self, extent: TransactionExtent) {
        if let Some(lane) = extent.reached.lane.clone() {
            self.extents.insert(lane, extent);
        }
    }

    /// Returns the transaction info for a record that is about to be sent. `ordinal` is the number
    /// of the transaction's records sent before it.
    pub(crate) fn info(&mut self, hw: &Hw, ordinal: Option<u64>) -> TransactionInfo {
        let is_headless = hw.lane.as_ref().is_some_and(|lane| self.headless.remove(lane));
        let Some(extent) = self.extent(hw) else { return TransactionInfo::default() };
        let is_unfinished = extent.end != ExtentEnd::Found;
        let is_first = ordinal.unwrap_or(hw.index) == 0 && !is_headless;
        let indicator = Some(indicator(is_first, hw.index == extent.last_shown && !is_unfinished));
        TransactionInfo { indicator, ordinal, is_headless, is_unfinished }
    }

    /// Returns the header of the transaction's final record if the client receives nothing of the
    /// transaction after this record. Filter rules may have excluded the final record.
    pub(crate) fn end(&self, hw: &Hw, info: TransactionInfo) -> Option<&Hw> {
        if !matches!(info.indicator, Some("E" | "W")) {
            return None;
        }
        Some(&self.extent(hw)?.reached)
    }
}

fn set_member(lanes: &mut HashSet<String>, lane: &str, is_member: bool) {
    if is_member {
        lanes.insert(lane.to_owned());
    } else {
        lanes.remove(lane);
    }
}

/// Builds the `COMMIT` record that follows a transaction. `shown` is the number of the
/// transaction's records that the filter rules let through.
pub(crate) fn commit(last: &Hw, shown: Option<u64>, encoding: &Encoding) -> Value {
    let name = |meta| encoding.meta_fields.name_or_default(meta);
    json!({
        name(Meta::OpType): "COMMIT",
        name(Meta::Xid): last.xid,
        name(Meta::Csn): last.position,
        "count": shown.unwrap_or(last.index.saturating_add(1)),
        "total": last.count,
    })
}
