//! Compares the checksums of a table with a key, one range at a time.

use std::time::{Duration, Instant};

use highwater_database::Fields;
use serde::{Deserialize, Serialize};

use crate::database::shared_hash;
use crate::form::digest;
use crate::pair::{Key, Pair, Selection};
use crate::read::{Hashes, MIN_CHUNK_ROWS, both, both_hashes, count, hashes_by_key, texts};
use crate::{Database, Error};

const FIRST_CHUNK_ROWS: u64 = 1_000;
/// The maximum number of times that a key range's bounds are chosen again because rows were
/// inserted into the range.
const MAX_REPLANS: u32 = 8;

/// The limits to which the size of a range adapts.
#[derive(Clone, Copy)]
pub(crate) struct RangeLimits {
    pub(crate) rows: u64,
    pub(crate) statement_time: Duration,
}

/// The position of a table's scan. It contains a row's key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cursor {
    /// Whether the ranges follow the target's key order. That second scan is needed only if the
    /// first one left rows of the target unread.
    pub(super) is_target_leading: bool,
    /// Whether a range had too many rows in the database that does not lead.
    pub(super) has_unread: bool,
    pub(super) after: Option<Key>,
    rows: u64,
    /// The position of the next page of a [`crate::RowSource`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) page: Vec<String>,
    /// The first thing that this scan could not compare.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) unchecked: Option<String>,
}

impl Default for Cursor {
    fn default() -> Self {
        Self {
            is_target_leading: false,
            has_unread: false,
            after: None,
            rows: FIRST_CHUNK_ROWS,
            page: Vec::new(),
            unchecked: None,
        }
    }
}

/// The result of one range.
pub(crate) struct Range {
    /// The number of source rows that no earlier range has counted.
    pub(crate) rows: u64,
    /// The hashes of the rows, if the checksums differ.
    pub(crate) hashes: Option<[Hashes; 2]>,
    pub(crate) is_last: bool,
}

/// The summary of a range in one database.
#[derive(Default, PartialEq, Eq)]
struct Checksum {
    rows: u64,
    /// The sum of the rows' hashes. It is text, because a database's sum can exceed 64 bits.
    sum: String,
}

impl Checksum {
    /// Reads the result of a checksum query.
    fn from_row(row: &[Option<String>]) -> Self {
        let fields = texts(row);
        Self { rows: count(&fields), sum: fields.get(1).cloned().unwrap_or_default() }
    }
}

/// Returns the checksums of a range in the source and the target, of at most `limit` rows each.
async fn checksums(
    databases: &mut [Database; 2],
    pair: &Pair,
    range: Selection<'_>,
    limit: u64,
) -> Result<[Checksum; 2], Error> {
    if !pair.has_hashes() {
        let hash = shared_hash(databases).await?;
        let keep = |sum: &mut Checksum, row: Fields| *sum = Checksum::from_row(&row);
        return both(databases, pair, |it| it.checksum(range, limit, hash), keep).await;
    }

    // A column has the mask `hash`, which only this process can apply, so the rows are summed here.
    let sides = both_hashes(databases, pair, range, limit).await?;
    Ok(sides.map(|side| {
        let sum = side.sums.iter().map(digest).fold(0, u64::wrapping_add);
        Checksum { rows: side.rows, sum: sum.to_string() }
    }))
}

impl Cursor {
    /// Returns the number of rows in the next range.
    pub const fn rows(&self) -> u64 {
        self.rows
    }

    /// Returns true if the ranges cannot shrink any further.
    pub const fn is_smallest(&self) -> bool {
        self.rows <= MIN_CHUNK_ROWS
    }

    /// Makes the next range no larger than this.
    pub fn shrink_to(&mut self, rows: u64) {
        self.rows = self.rows.min(rows).max(MIN_CHUNK_ROWS);
    }

    /// Compares the next range, and moves past it.
    pub(crate) async fn advance(
        &mut self,
        databases: &mut [Database; 2],
        pair: &Pair,
        limits: RangeLimits,
    ) -> Result<Range, Error> {
        // The leading side chooses the bounds of the range: 0 is the source, and 1 the target.
        let lead = usize::from(self.is_target_leading);
        self.shrink_to(limits.rows);
        for replans in 0..=MAX_REPLANS {
            // `last` is the key at which the range ends. It is `None` if fewer rows remain, and the
            // range then has no upper bound.
            let sql = pair.sides[lead].boundary(self.after.as_ref(), self.rows);
            let last = databases[lead].rows(&sql).await?.pop();
            if last.is_some() && last == self.after {
                break;
            }

            let after = self.after.clone();
            let range = Selection::Range(after.as_ref(), last.as_ref());
            let began = Instant::now();
            // Read at most twice the planned rows, and double that limit with each attempt.
            let limit = self.rows << (replans + 1);
            let sums = checksums(databases, pair, range, limit).await?;
            self.adapt(began.elapsed(), limits);
            let mut hashes = None;
            if sums[0] != sums[1] || sums[lead].rows >= limit {
                self.has_unread |= sums[1 - lead].rows >= limit;
                // Once the other side needs its own scan, only the keys of this one matter.
                // `hashes_by_key` reads the leading side's range, and looks its keys up in the other.
                let sides = match self.has_unread {
                    false => both_hashes(databases, pair, range, limit).await,
                    true => hashes_by_key(databases, pair, lead, (range, limit)).await,
                }?;
                // The range has outgrown the limit since its bounds were chosen. Choose them again.
                if sides[lead].rows >= limit {
                    continue;
                }
                self.has_unread |= sides[1 - lead].rows >= limit;
                hashes = Some(sides);
            }
            let rows = if lead == 0 { sums[0].rows } else { 0 };
            return Ok(Range { rows, hashes, is_last: self.move_past(last) });
        }
        Err(databases[lead].session.unusable("the key does not divide the table into ranges"))
    }

    /// Halves or doubles the size of the next range, according to the duration of the last one.
    pub(super) fn adapt(&mut self, took: Duration, limits: RangeLimits) {
        if took > limits.statement_time {
            self.shrink_to(self.rows / 2);
        } else if took < limits.statement_time / 2 {
            self.rows *= 2;
            self.shrink_to(limits.rows);
        }
    }

    /// Moves past the range that ends at `last`, and returns true if the scan has ended. At the end
    /// of the source's scan, starts the target's scan if that is needed.
    pub(super) fn move_past(&mut self, last: Option<Key>) -> bool {
        self.after = last;
        if self.after.is_none() && self.has_unread && !self.is_target_leading {
            *self = Self { is_target_leading: true, has_unread: true, ..Self::default() };
            return false;
        }
        self.after.is_none()
    }
}
