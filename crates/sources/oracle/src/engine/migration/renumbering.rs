//! Detects that a transaction which a restart interrupted may now be numbered differently.
//!
//! Rows that have become undecodable, or decodable, are no longer split, joined and ordered as
//! before. The indexes that the offset and the consumers regard as delivered may then cover
//! undelivered changes of any table.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{Generation, Hw};

use super::undecodable::PLACEHOLDER;
use crate::delivery::place;
use crate::engine::output::RecordOutput;
use crate::engine::stream::ChangeStream;
use crate::engine::{Engine, Stopped};
use crate::position::{CommitPoint, Skip};
use crate::{TableName, Verb};

/// A transaction of which an earlier run delivered a part.
#[derive(Default)]
pub(in crate::engine) struct Interrupted {
    /// Its number of changes according to the offset, and according to the trail.
    sizes: Vec<u64>,
    tables: BTreeSet<Arc<TableName>>,
    /// Whether it has an undecodable row that may have been split or joined while it was decodable.
    has_placeholder: bool,
    /// Whether a change is joined from the pieces of a large object.
    has_lobs: bool,
}

/// Remembers the transaction inside which the trail ended at the start, until it commits again.
pub(in crate::engine) struct TrailEnd {
    generation: Generation,
    /// The header of the trail's last record, if that is inside a transaction.
    last_written: Option<Hw>,
}

impl TrailEnd {
    pub(in crate::engine) const fn new(generation: Generation) -> Self {
        Self { generation, last_written: None }
    }

    pub(in crate::engine) fn note(&mut self, last: Hw) {
        let is_inside = last.count.is_some_and(|count| last.index.saturating_add(1) < count);
        let is_suppressed = last.lane.is_some() && last.generation == self.generation;
        self.last_written = (is_inside && is_suppressed).then_some(last);
    }

    /// Describes a buffered transaction, if a restart interrupted its delivery.
    pub(in crate::engine) fn interrupted(
        &mut self,
        stream: &mut ChangeStream<impl RecordOutput>,
        commit: &CommitPoint,
    ) -> Result<Option<Interrupted>, Stopped> {
        let last =
            self.last_written.take_if(|last| last.position == place(&commit.at, &commit.key).1);
        let written = last.and_then(|last| last.count);
        let offset = stream.progress();
        let sizes = Vec::from_iter(offset.interrupted_size(commit).into_iter().chain(written));
        if sizes.is_empty() || offset.skip(commit, u64::MAX)? == Skip::Whole {
            return Ok(None);
        }

        let Some(entry) = stream.transactions_mut().buffer.settled(commit.key)? else {
            return Ok(None);
        };
        let mut found = Interrupted { sizes, ..Interrupted::default() };
        for change in entry.surviving()? {
            let change = change?;
            found.has_placeholder |= change.verb != Verb::Insert && &*change.sql == PLACEHOLDER;
            found.has_lobs |= !change.lobs.is_empty();
            found.tables.insert(change.table);
        }
        Ok(Some(found))
    }
}

impl<O: RecordOutput> Engine<O> {
    /// Notes the `hw` header of the trail's last record. Call this before the first [`turn`].
    /// Consumers suppress repeats up to that record, even if the stored offset does not cover it.
    ///
    /// [`turn`]: Self::turn
    pub fn note_last_written(&mut self, last: Hw) {
        self.trail_end.note(last);
    }

    /// Outdates the tables of an interrupted transaction that now has `size` changes, unless its
    /// numbering is certain to be the same.
    pub(in crate::engine) fn follow_renumbering(
        &mut self,
        interrupted: &Interrupted,
        size: u64,
        is_reordered: bool,
    ) {
        let Interrupted { sizes, tables, has_placeholder, has_lobs } = interrupted;
        // A split and a join can cancel out, so an equal size proves nothing if either run had
        // placeholders. Those of the earlier run have left their table stale.
        let had_placeholder =
            (is_reordered || *has_lobs) && tables.iter().any(|table| self.stale.contains(table));
        let may_differ = self.migrations.rereads && (*has_placeholder || had_placeholder);
        if may_differ || sizes.iter().any(|earlier| *earlier != size) {
            let cause = "the changes of an interrupted transaction may have been renumbered";
            tables.iter().for_each(|table| self.outdate(table, cause));
        }
    }
}
