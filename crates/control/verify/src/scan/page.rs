//! Compares a table of a [`crate::RowSource`] with its copy, one page at a time.
//!
//! The target is asked for the keys of each page. To find extra rows, it also lists its keys between
//! the ends of two pages. These ranges cover every row in any sort order, but a range can be too large
//! if the orders differ. The target's keys are then looked up in the source, in a second scan.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use highwater_connector::rows::RowChoice;

use super::range::{Cursor, RangeLimits};
use crate::form::digest;
use crate::pair::{Key, Selection};
use crate::read::{LOOKUP_KEYS, NO_LIMIT};
use crate::rows::{RowMatch, RowSides};
use crate::streamed_target::HashedRow;
use crate::{ComparedRange, CopyOptions, Database, Error, RowSource, RowTarget};

/// A request can have a high fixed cost, so pages may take longer than the checksums of a range.
const LIMITS: RangeLimits = RangeLimits { rows: 1_000, statement_time: Duration::from_secs(2) };

/// The most keys outside a page that the target may list for its range.
const MAX_EXTRA_KEYS: u64 = 100;

/// The sessions and the table of one page.
pub(crate) struct PageScan<'a> {
    pub(crate) source: &'a mut RowSource,
    pub(crate) target: &'a mut Database,
    pub(crate) options: &'a CopyOptions,
    pub(crate) table: RowMatch<'a>,
    /// Whether rows that only the target has are ignored.
    pub(crate) allows_extra: bool,
}

impl PageScan<'_> {
    /// Compares the page at `cursor`, and moves past it.
    pub(crate) async fn advance(mut self, cursor: &mut Cursor) -> Result<ComparedRange, Error> {
        cursor.shrink_to(LIMITS.rows);
        let began = Instant::now();
        let mut rows = 0;
        let (keys, last) = match cursor.is_target_leading {
            false => self.source_page(cursor, &mut rows).await?,
            true => self.target_page(cursor).await?,
        };
        cursor.adapt(began.elapsed(), LIMITS);
        // A pass has several sessions, and each knows only the values that it has read.
        let unchecked = cursor.unchecked.take().or(self.source.first_unchecked(self.table.name));
        let is_last = cursor.move_past(last);
        cursor.unchecked.clone_from(&unchecked);
        Ok(ComparedRange { keys, rows, is_last, unchecked })
    }

    const fn sides(&mut self) -> RowSides<'_> {
        let target = RowTarget::Database(self.target);
        RowSides { source: self.source, target, options: self.options }
    }

    /// Returns the keys that differ, and the page's last key unless the table has ended. Adds
    /// its rows to `count`.
    async fn source_page(
        &mut self,
        cursor: &mut Cursor,
        count: &mut u64,
    ) -> Result<(Vec<Key>, Option<Key>), Error> {
        let table = self.table;
        let mut last = cursor.after.clone();
        // Each row of the source adds its hash, and each row of the target subtracts its own.
        let mut balances = BTreeMap::new();
        let rows = RowChoice::Page { after: &cursor.page, rows: cursor.rows() as usize };
        let add = |row: HashedRow, _: &[usize]| {
            *count += 1;
            last = Some(row.key.clone());
            // Two keys of the source can be one key in the target.
            let hash = digest(&row.digests);
            balances
                .entry(row.key)
                .and_modify(|sum| *sum = hash.wrapping_add(*sum))
                .or_insert(hash);
        };
        let next = self.sides().read_source(table, rows, add).await?;
        let keys: Vec<_> = balances.keys().cloned().collect();
        let subtract = |row: HashedRow| {
            if let Some(balance) = balances.get_mut(&row.key) {
                *balance = balance.wrapping_sub(digest(&row.digests));
            }
        };
        self.sides().read_target(table, Some(&keys), subtract).await?;
        let mut differing: BTreeSet<_> = keys.into_iter().filter(|it| balances[it] != 0).collect();

        let last = match (next, last) {
            (None, _) => None,
            (Some(next), Some(last)) => {
                cursor.page = next;
                Some(last)
            }
            // No row has arrived yet, so no range has begun. An empty key keeps the scan going.
            (Some(next), None) => {
                cursor.page = next;
                Some(Key::new())
            }
        };

        // Look for extra rows: list the target's keys in the page's range. If there are too many,
        // leave them to the second scan.
        if !self.allows_extra && !cursor.has_unread && last.as_ref().is_none_or(|it| !it.is_empty())
        {
            let after = cursor.after.as_ref().filter(|key| !key.is_empty());
            let limit = balances.len() as u64 + MAX_EXTRA_KEYS;
            let sql = table.pair.sides[1].keys(Selection::Range(after, last.as_ref()), limit);
            let mut listed = self.target.rows(&sql).await?;
            let is_truncated = listed.len() as u64 >= limit;
            listed.retain(|key| !balances.contains_key(key));
            cursor.has_unread = is_truncated || listed.len() as u64 > MAX_EXTRA_KEYS;
            differing.extend(listed.into_iter().filter(|_| !cursor.has_unread));
        }
        Ok((differing.into_iter().collect(), last))
    }

    /// Returns the keys of the target's next range that the source lacks, and the range's end.
    async fn target_page(&mut self, cursor: &Cursor) -> Result<(Vec<Key>, Option<Key>), Error> {
        let table = self.table;
        let after = cursor.after.as_ref();
        let side = &table.pair.sides[1];
        let last = self.target.range_end(side, after, cursor.rows()).await?;
        let sql = side.keys(Selection::Range(after, last.as_ref()), NO_LIMIT);
        let keys = self.target.rows(&sql).await?;
        let mut absent: BTreeSet<_> = keys.iter().cloned().collect();
        for batch in keys.chunks(LOOKUP_KEYS) {
            let remove = |row: HashedRow, _: &[usize]| {
                absent.remove(&row.key);
            };
            self.sides().read_source(table, RowChoice::Keys(batch), remove).await?;
        }
        Ok((absent.into_iter().collect(), last))
    }
}
