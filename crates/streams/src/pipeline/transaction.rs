//! Tracks a record's position among the records of its transaction that a client receives.
//!
//! Rules may exclude the last record of a transaction, and a client may ask to receive a
//! transaction only once it is complete. Both cases are handled by reading ahead to its end. The
//! transaction is then sent from the log, so its size does not matter.

use std::collections::{HashMap, HashSet};

use highwater_cdc::decode::DedupState;
use highwater_connector::Hw;
use serde_json::{Value, json};

use crate::format::data_record::TransactionInfo;
use crate::resource::encoding::Encoding;
use crate::resource::metafields::Meta;

impl TransactionInfo {
    /// Derives the transaction info from the record's header alone (rule P6). A record without an
    /// ordering lane, such as a snapshot row, belongs to no transaction.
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

const fn indicator(is_first: bool, is_last: bool) -> &'static str {
    match (is_first, is_last) {
        (true, true) => "W",
        (true, false) => "B",
        (false, true) => "E",
        (false, false) => "M",
    }
}

/// The result of reading ahead in one transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Extent {
    /// The header of the transaction's last record read so far.
    reached: Hw,
    /// The index of the transaction's last record that passes the rules.
    last_shown: u64,
    end: End,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    Ahead,
    Found,
    /// A new generation (delivery history) began in the middle of the transaction, so its end will
    /// not arrive.
    Cut,
}

impl Extent {
    /// Starts tracking a transaction's read-ahead at a record that passes the stream's filter
    /// rules.
    pub(crate) fn from(hw: &Hw) -> Self {
        let end = if is_last(hw) { End::Found } else { End::Ahead };
        Self { reached: hw.clone(), last_shown: hw.index, end }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.end == End::Ahead
    }

    /// Returns the index of the transaction's last record read so far.
    pub(crate) const fn reached(&self) -> u64 {
        self.reached.index
    }

    /// Advances the read-ahead over the next trail record. Duplicates and records of other lanes
    /// (independently ordered sequences) may be interleaved with the transaction.
    pub(crate) fn take(&mut self, hw: &Hw, is_shown: impl FnOnce() -> bool) {
        if hw.generation != self.reached.generation {
            self.end = End::Cut;
        } else if self.has(hw) && hw.index > self.reached.index {
            let last_shown = if is_shown() { hw.index } else { self.last_shown };
            *self = Self { last_shown, ..Self::from(hw) };
        } else if hw.lane == self.reached.lane && hw.position > self.reached.position {
            // The transaction's last change is missing because it became a dead letter.
            self.end = End::Found;
        }
    }

    fn has(&self, hw: &Hw) -> bool {
        let own = &self.reached;
        (own.generation, &own.lane, &own.position) == (hw.generation, &hw.lane, &hw.position)
    }
}

/// The transactions in progress on one connection, keyed by lane (an independently ordered sequence
/// of the source's changes).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Transactions {
    extents: HashMap<String, Extent>,
    headless: HashSet<String>,
    open: HashSet<String>,
    /// The ordering lanes in which the last record sent to the client was a gap record.
    after_gap: HashSet<String>,
}

impl Transactions {
    /// Marks the open transactions as missing their beginning, because the client did not receive
    /// the preceding records.
    pub(super) fn unseen(self, dedup: &DedupState) -> Self {
        Self { headless: dedup.lanes.keys().cloned().collect(), ..self }
    }

    /// Drops the transactions whose generation (delivery history) differs from this record's.
    /// Returns true if one of them was sent without its end.
    pub(super) fn are_cut_by(&mut self, hw: &Hw) -> bool {
        let earlier =
            self.extents.extract_if(|_, extent| extent.reached.generation != hw.generation);
        earlier.filter(|(_, extent)| extent.end != End::Found).count() > 0
    }

    /// Updates the open transactions for a new record, whether or not it is sent. `dedup` is the
    /// state before that record.
    pub(super) fn enter(&mut self, hw: &Hw, dedup: &DedupState) {
        if dedup.generation != Some(hw.generation) {
            self.open.clear();
        }
        let Some(lane) = &hw.lane else { return };
        let note = |lanes: &mut HashSet<String>, holds| match holds {
            true => lanes.insert(lane.clone()),
            false => lanes.remove(lane),
        };
        note(&mut self.open, is_inside(hw));
        if dedup.within(hw).is_none() {
            note(&mut self.headless, hw.index > 0);
        }
    }

    /// Records whether the record just sent to the client was a gap record.
    pub(super) fn shown(&mut self, hw: &Hw, is_gap: bool) {
        let Some(lane) = &hw.lane else { return };
        match is_gap {
            true => self.after_gap.insert(lane.clone()),
            false => self.after_gap.remove(lane),
        };
    }

    /// Returns true if the last record sent to the client in this record's ordering lane was a gap
    /// record.
    pub(super) fn ends_in_gap(&self, hw: &Hw) -> bool {
        hw.lane.as_ref().is_some_and(|lane| self.after_gap.contains(lane))
    }

    /// Returns true if no transaction is open.
    pub(crate) fn have_ended(&self) -> bool {
        self.open.is_empty()
    }

    /// Detects the end of a transaction that was sent to the client as unfinished. Returns the
    /// header of the transaction's last record if the new record ends the transaction but cannot
    /// carry the end indicator itself.
    pub(super) fn late_end(&mut self, hw: &Hw, is_shown: bool) -> Option<Hw> {
        let extent = self.extents.get_mut(hw.lane.as_ref()?)?;
        if !extent.is_open() || (is_shown && extent.has(hw)) {
            return None;
        }
        extent.take(hw, || false);
        (extent.end == End::Found).then(|| extent.reached.clone())
    }

    fn extent(&self, hw: &Hw) -> Option<&Extent> {
        let extent = self.extents.get(hw.lane.as_ref()?)?;
        (extent.has(hw) && hw.index <= extent.reached()).then_some(extent)
    }

    /// Returns true if the transaction must be read ahead before this record is sent.
    pub(super) fn needs_extent(&self, hw: &Hw) -> bool {
        hw.lane.is_some() && self.extent(hw).is_none()
    }

    pub(crate) fn learn(&mut self, extent: Extent) {
        self.extents.extend(extent.reached.lane.clone().map(|lane| (lane, extent)));
    }

    /// Returns the transaction info for a record that is about to be sent. `ordinal` is the number
    /// of the transaction's records sent before it.
    pub(crate) fn info(&mut self, hw: &Hw, ordinal: Option<u64>) -> TransactionInfo {
        let is_headless = hw.lane.as_ref().is_some_and(|lane| self.headless.remove(lane));
        let Some(extent) = self.extent(hw) else { return TransactionInfo::default() };
        let is_unfinished = extent.end != End::Found;
        let is_first = ordinal.unwrap_or(hw.index) == 0 && !is_headless;
        let indicator = Some(indicator(is_first, hw.index == extent.last_shown && !is_unfinished));
        TransactionInfo { indicator, ordinal, is_headless, is_unfinished }
    }

    /// Returns the header of the transaction's last record in the log, if this record is the last
    /// one of the transaction to be sent.
    pub(crate) fn end(&self, hw: &Hw, info: TransactionInfo) -> Option<&Hw> {
        let extent = self.extent(hw).filter(|_| matches!(info.indicator, Some("E" | "W")))?;
        Some(&extent.reached)
    }
}

/// Builds the COMMIT record that follows a transaction. `shown` is the number of its records that
/// passed the rules.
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
