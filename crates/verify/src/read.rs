//! Runs the statements of a table on both sides, and collects their results.

use std::collections::HashMap;

use highwater_database::Fields;

use crate::form::digest;
use crate::pair::{Key, Pair, Selection, Side, natural};
use crate::suspect::Row;
use crate::{Database, Error};

/// The maximum number of keys that one query looks up in a table with a key. `SCAN_KEYS` is the
/// limit for a table without one.
pub(crate) const LOOKUP_KEYS: usize = 500;
pub(crate) const SCAN_KEYS: usize = 20_000;

/// The fewest rows in a range of keys.
pub(crate) const MIN_CHUNK_ROWS: u64 = 10;

/// A `LIMIT` value so large that it has no effect.
pub(crate) const NO_LIMIT: u64 = i64::MAX.unsigned_abs();

/// The row hashes read from one database, summed by row key.
#[derive(Default)]
pub(crate) struct Hashes {
    pub(crate) rows: u64,
    pub(crate) sums: HashMap<Key, u64>,
}

impl Hashes {
    pub(crate) fn add(&mut self, mut fields: Fields) {
        let hash = digest(fields.pop());
        let sum = self.sums.entry(texts(&fields)).or_default();
        (self.rows, *sum) = (self.rows + 1, sum.wrapping_add(hash));
    }
}

impl Database {
    /// Returns the last key of the range of `rows` rows that follows `after`. Returns `None` for a
    /// table's last range, which without a key is also its first.
    pub(crate) async fn range_end(
        &mut self,
        side: &Side,
        after: Option<&Key>,
        rows: u64,
    ) -> Result<Option<Key>, Error> {
        if side.key.is_empty() {
            return Ok(None);
        }
        match self.rows(&side.boundary(after, rows.max(MIN_CHUNK_ROWS))).await?.pop() {
            Some(last) if Some(&last) == after => {
                Err(self.session.unusable("the key does not divide the table into ranges"))
            }
            last => Ok(last),
        }
    }
}

/// Returns the keys whose hashes differ between the source and the target, in the report's order.
pub(crate) fn differing_keys(sides: &[Hashes; 2]) -> Vec<Key> {
    let [source, target] = sides.each_ref().map(|side| &side.sums);
    let keys = source.keys().chain(target.keys().filter(|key| !source.contains_key(*key)));
    let mut keys: Vec<Key> =
        keys.filter(|it| source.get(*it) != target.get(*it)).cloned().collect();
    keys.sort_by_cached_key(natural);
    keys
}

/// Reads the row hashes of a key range from one database, then the hashes of the same keys from the
/// other. `lead` selects the first database: 0 for the source, 1 for the target.
pub(crate) async fn hashes_by_key(
    databases: &mut [Database; 2],
    pair: &Pair,
    lead: usize,
    (range, limit): (Selection<'_>, u64),
) -> Result<[Hashes; 2], Error> {
    let mut sides = <[Hashes; 2]>::default();
    let other = 1 - lead;
    let sql = pair.sides[lead].hashes(range, limit);
    databases[lead].session.each(&sql, &mut |row| sides[lead].add(row)).await?;
    let keys: Vec<Key> = sides[lead].sums.keys().cloned().collect();
    for keys in keys.chunks(LOOKUP_KEYS) {
        let sql = pair.sides[other].hashes(Selection::Keys(keys), NO_LIMIT);
        databases[other].session.each(&sql, &mut |row| sides[other].add(row)).await?;
    }
    Ok(sides)
}

/// Runs a query on the source and the target concurrently. `fold` accumulates the result rows of
/// each database into a separate value.
pub(crate) async fn both<T: Default>(
    [source, target]: &mut [Database; 2],
    pair: &Pair,
    sql: impl Fn(&Side) -> String,
    fold: impl Fn(&mut T, Fields),
) -> Result<[T; 2], Error> {
    let read = async |database: &mut Database, side| {
        let mut state = T::default();
        database.session.each(&sql(side), &mut |row| fold(&mut state, row)).await.map(|()| state)
    };
    // Neither query is cancelled, because its connection is needed for the next table.
    let (source, target) = tokio::join!(read(source, &pair.sides[0]), read(target, &pair.sides[1]));
    Ok([source?, target?])
}

pub(crate) fn texts(fields: &[Option<String>]) -> Key {
    fields.iter().map(|field| field.clone().unwrap_or_default()).collect()
}

pub(crate) fn count(checksum: &[String]) -> u64 {
    checksum.first().and_then(|it| it.parse().ok()).unwrap_or(0)
}

/// Looks up keys on both sides, and returns the rows of each key.
pub(crate) async fn look_up(
    databases: &mut [Database; 2],
    pair: &Pair,
    keys: &[Key],
) -> Result<Vec<[Row; 2]>, Error> {
    let side = &pair.sides[0];
    let add = |rows: &mut HashMap<Key, Row>, fields: Fields| {
        let (key, rest) = fields.split_at(side.key_width().min(fields.len()));
        let (details, label) = rest.split_at(side.columns.len().min(rest.len()));
        let digests =
            details.iter().enumerate().map(|(at, detail)| pair.digest(at, detail.as_deref()));
        let mut digests: Vec<u64> = digests.collect();
        // Sums by column would miss values that are swapped between rows with the same hash.
        if side.key.is_empty() {
            digests = vec![digest(&digests)];
        }
        rows.entry(texts(key)).or_default().add(&digests, label);
    };
    let mut sides = both(databases, pair, |side| side.details(keys), add).await?;
    Ok(keys
        .iter()
        .map(|key| sides.each_mut().map(|it| it.remove(key).unwrap_or_default()))
        .collect())
}

pub(crate) const fn lookup_keys(pair: &Pair) -> usize {
    if pair.sides[0].key.is_empty() { SCAN_KEYS } else { LOOKUP_KEYS }
}
