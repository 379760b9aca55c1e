//! Runs the statements of a table on both sides, and collects their results.

use std::collections::HashMap;

use highwater_database::Fields;

use crate::form::digest;
use crate::hashed::{self, LocalRead};
use crate::pair::{Key, Pair, Selection, Side, natural_order};
use crate::streamed_target::HashedRow;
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
    /// Adds a result row of [`Side::hashes`], whose last field is the hash.
    pub(crate) fn add(&mut self, mut fields: Fields) {
        let hash = digest(fields.pop());
        self.add_hash(texts(&fields), hash);
    }

    fn add_hash(&mut self, key: Key, hash: u64) {
        let sum = self.sums.entry(key).or_default();
        *sum = sum.wrapping_add(hash);
        self.rows += 1;
    }

    /// Adds at most `limit` rows of one side.
    async fn read(
        &mut self,
        database: &mut Database,
        read: LocalRead<'_>,
        selection: Selection<'_>,
        limit: u64,
    ) -> Result<(), Error> {
        let side = &read.pair.sides[read.side];
        if !read.pair.has_hashes() {
            let sql = side.hashes(selection, limit);
            return database.session.each(&sql, &mut |row| self.add(row)).await;
        }

        let sql = format!("{} LIMIT {limit}", side.texts(selection));
        read.query(database, &sql, |row: HashedRow| self.add_hash(row.key, digest(&row.digests)))
            .await
    }
}

/// Reads the hashes of at most `limit` rows from each side.
pub(crate) async fn both_hashes(
    [source, target]: &mut [Database; 2],
    pair: &Pair,
    selection: Selection<'_>,
    limit: u64,
) -> Result<[Hashes; 2], Error> {
    let [mut originals, mut copies] = <[Hashes; 2]>::default();
    let (source, target) = tokio::join!(
        originals.read(source, LocalRead::new(pair, 0), selection, limit),
        copies.read(target, LocalRead::new(pair, 1), selection, limit)
    );
    source.and(target).map(|()| [originals, copies])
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
    keys.sort_by_cached_key(natural_order);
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
    sides[lead].read(&mut databases[lead], LocalRead::new(pair, lead), range, limit).await?;
    let keys: Vec<Key> = sides[lead].sums.keys().cloned().collect();
    for keys in keys.chunks(LOOKUP_KEYS) {
        let read = LocalRead::new(pair, other);
        sides[other].read(&mut databases[other], read, Selection::Keys(keys), NO_LIMIT).await?;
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

/// Returns the row count, which is the first field of a checksum query's result.
pub(crate) fn count(checksum: &[String]) -> u64 {
    checksum.first().and_then(|it| it.parse().ok()).unwrap_or(0)
}

/// Looks up keys on both sides, and returns the rows of each key.
pub(crate) async fn look_up(
    databases: &mut [Database; 2],
    pair: &Pair,
    keys: &[Key],
) -> Result<Vec<[Row; 2]>, Error> {
    if pair.has_hashes() {
        return hashed::look_up(databases, pair, keys).await;
    }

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

/// Returns the maximum number of keys in one call of [`look_up`].
pub(crate) const fn lookup_keys(pair: &Pair) -> usize {
    if pair.sides[0].key.is_empty() { SCAN_KEYS } else { LOOKUP_KEYS }
}
