//! Drives the comparison: checksums, the rows of ranges that differ, and their rechecks.
//!
//! One side's key order cuts a table into ranges. Each side evaluates the bounds in its own
//! collation, so the two may select different rows. The ranges still cover every row of both sides in
//! any order, and a key is reported only after a lookup on both sides. Different collations therefore
//! cost time, but do not change the result.

mod documents;
mod page;
mod range;
mod recheck;
mod rows;
mod spill;
mod streamed;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use highwater_database::Fields;

pub(crate) use self::page::PageScan;
pub use self::range::Cursor;
pub(crate) use self::range::RangeLimits;
pub use self::rows::compare_rows;
use self::spill::Spill;
pub use self::streamed::compare_streamed;
use crate::batch::CATALOG_TABLES;
use crate::database::shared_hash;
use crate::group::{EqualTable, equal_tables};
use crate::hashed::LocalRead;
use crate::pair::{Key, Pair, Selection, Side};
use crate::partitions::{self, Subject};
use crate::read::{
    Hashes, NO_LIMIT, SCAN_KEYS, both, both_hashes, count, differing_keys, look_up, lookup_keys,
    texts,
};
use crate::suspect::{Observation, Row, Suspect};
use crate::{Cause, CopyOptions, Database, Error, Listed, Options, TableReport, WAITING_STEP};

/// Target duration of a statement. Key ranges shrink or grow to meet it.
const STATEMENT_TIME: Duration = Duration::from_millis(500);

/// The maximum number of rows that one scan of a table without a key may return.
const SCAN_ROWS: u64 = 200_000;

/// The maximum number of column values kept in memory for differing rows. When it is reached, the
/// scan pauses and rechecks those rows.
const MAX_SUSPECT_CELLS: usize = 1_000_000;
/// The fixed memory cost of each differing row that awaits a recheck, counted as this many extra
/// column values.
const SUSPECT_OVERHEAD: usize = 16;
/// The scan of a table stops early once this many differing keys have been reported.
const MAX_REPORTED_KEYS: usize = 10_000;

/// The pause between two checks for a table or column that the target lacks.
const CATALOG_INTERVAL: Duration = Duration::from_millis(250);

/// Compares tables of the first database with their target tables in the second. `progress` is
/// called occasionally with a status message.
///
/// # Errors
/// If a connection breaks. The failure of a statement is part of its table's report.
pub async fn compare(
    databases: [Database; 2],
    tables: &[Listed],
    options: &Options,
    progress: &mut dyn FnMut(&str),
) -> Result<Vec<TableReport>, Error> {
    compare_copy(databases, tables, &options.clone().into(), progress).await
}

/// Compares tables as [`compare`] does, and applies a sink's column list and conversion rules.
///
/// # Errors
/// If a connection breaks. The failure of a statement is part of its table's report.
pub async fn compare_copy(
    mut databases: [Database; 2],
    tables: &[Listed],
    copy_options: &CopyOptions,
    progress: &mut dyn FnMut(&str),
) -> Result<Vec<TableReport>, Error> {
    let [source, target] = &mut databases;
    let options = &copy_options.base;
    let names = target.target_names(source, options.table_format.as_deref()).await?;
    let names = names.folded(copy_options.folds_names).shaped(&copy_options.shapes);
    let subjects = partitions::subjects(target, &names, tables).await?;
    let reports = subjects
        .iter()
        .map(|subject| TableReport::new(subject.name.clone(), names.of(&subject.name)))
        .collect();
    let began = Instant::now();
    let open = BTreeMap::new();
    let mut run =
        Comparison { databases, options, copy_options, progress, began, subjects, reports, open };
    for at in run.skip_equal_small_tables().await? {
        let scanned = run.scan(at).await;
        run.end_scan(at, scanned)?;
    }
    run.settle().await?;
    Ok(run.reports)
}

/// A table that is being scanned, or that has differing keys left to recheck.
struct OpenTable {
    pair: Rc<Pair>,
    /// The keys whose rows have differed so far, but may only be lagging.
    suspects: HashMap<Key, Suspect>,
    /// The keys whose differences have already been reported. Key ranges can overlap in one of the
    /// databases, so a scan can find a key again.
    reported: HashSet<Key>,
}

/// A source and a target in which rows can be looked up by key.
trait Sides {
    /// Returns the most keys for one call of [`Self::look_up`].
    fn batch_keys(pair: &Pair) -> usize;

    /// Returns the source's and the target's rows of each key. `at` is the index of the table's report.
    async fn look_up(
        &mut self,
        at: usize,
        pair: &Pair,
        keys: &[Key],
    ) -> Result<Vec<[Row; 2]>, Error>;
}

impl Sides for [Database; 2] {
    fn batch_keys(pair: &Pair) -> usize {
        lookup_keys(pair)
    }

    async fn look_up(
        &mut self,
        _: usize,
        pair: &Pair,
        keys: &[Key],
    ) -> Result<Vec<[Row; 2]>, Error> {
        look_up(self, pair, keys).await
    }
}

/// The state of a comparison. In its methods, `at` is the index of a table in `reports`.
struct Comparison<'a, D> {
    databases: D,
    options: &'a Options,
    copy_options: &'a CopyOptions,
    progress: &'a mut dyn FnMut(&str),
    began: Instant,
    /// The source table for each entry of `reports`, at the same index.
    subjects: Vec<Subject>,
    reports: Vec<TableReport>,
    /// The tables that are being scanned or have differing keys left to recheck, by their index in
    /// `reports`.
    open: BTreeMap<usize, OpenTable>,
}

/// Returns true if the target table of `reports[at]` has the rows of other source tables too.
fn is_merged(options: &CopyOptions, reports: &[TableReport], at: usize) -> bool {
    let target = &reports[at].target;
    options.shapes.merged_tables.as_ref().is_some_and(|merged| {
        merged.contains(target) || reports.iter().filter(|it| it.target == *target).count() > 1
    })
}

impl<D: Sides> Comparison<'_, D> {
    /// Records a table's failure in its report. A broken connection is returned as an error, which
    /// ends the whole comparison.
    fn record(&mut self, at: usize, result: Result<(), Error>) -> Result<(), Error> {
        match result {
            Err(error) if error.cause == Cause::Connection => return Err(error),
            Err(error) => self.reports[at].error = Some(error),
            Ok(()) => {}
        }
        Ok(())
    }

    /// Records the result of a table's scan, and forgets what only the scan needed.
    fn end_scan(&mut self, at: usize, scanned: Result<(), Error>) -> Result<(), Error> {
        self.open.retain(|_, table| !table.suspects.is_empty());
        self.open.values_mut().for_each(|table| table.reported.clear());
        self.record(at, scanned)
    }

    /// Starts the scan of a table whose columns have been matched.
    fn begin_scan(&mut self, at: usize, pair: Pair) -> Rc<Pair> {
        self.reports[at].missing_columns.clone_from(&pair.missing_columns);
        self.reports[at].ignored_columns.clone_from(&pair.ignored_columns);
        let pair = Rc::new(pair);
        let (suspects, reported) = Default::default();
        self.open.insert(at, OpenTable { pair: Rc::clone(&pair), suspects, reported });
        pair
    }

    /// Returns false if `pair` is final. Otherwise pauses, because replication may still create the
    /// missing table or column.
    async fn waits_for_columns(&mut self, at: usize, pair: Option<&Pair>) -> bool {
        let is_complete = pair.is_some_and(|pair| pair.missing_columns.is_empty());
        if is_complete || self.began.elapsed() >= self.options.recheck {
            return false;
        }
        let target = &self.reports[at].target;
        (self.progress)(&format!("{WAITING_STEP}: the target lacks {target} or a column of it"));
        tokio::time::sleep(CATALOG_INTERVAL).await;
        true
    }

    /// Looks up the keys whose hashes differ, and queues those whose values differ for a recheck.
    async fn inspect(&mut self, at: usize, pair: &Pair, sides: &[Hashes; 2]) -> Result<(), Error> {
        self.reports[at].fetched += sides[0].rows + sides[1].rows;
        let mut differing = differing_keys(sides);
        if self.copy_options.allows_missing_rows {
            differing.retain(|key| sides[1].sums.contains_key(key));
        }
        if is_merged(self.copy_options, &self.reports, at) {
            differing.retain(|key| sides[0].sums.contains_key(key));
        }

        for keys in differing.chunks(D::batch_keys(pair)) {
            if self.reports[at].is_abandoned {
                break;
            }

            let rows = self.databases.look_up(at, pair, keys).await?;
            let now = Instant::now();
            let Some(table) = self.open.get_mut(&at) else { break };
            for (key, rows) in keys.iter().zip(rows).filter(|it| !table.reported.contains(it.0)) {
                let mut suspect = table.suspects.remove(key).unwrap_or_default();
                if suspect.observe(rows, now) != Observation::Equal {
                    table.suspects.insert(key.clone(), suspect);
                }
            }

            let cells = |it: &OpenTable| {
                it.suspects.len() * (it.pair.sides[0].columns.len() + SUSPECT_OVERHEAD)
            };
            if self.open.values().map(cells).sum::<usize>() >= MAX_SUSPECT_CELLS {
                self.settle().await?;
                self.reports[at].is_abandoned =
                    self.open.get(&at).is_some_and(|it| it.reported.len() >= MAX_REPORTED_KEYS);
            }
        }
        Ok(())
    }
}

impl Comparison<'_, [Database; 2]> {
    /// Completes the reports of the small tables that are equal, and returns the other tables.
    async fn skip_equal_small_tables(&mut self) -> Result<BTreeSet<usize>, Error> {
        let total = self.reports.len();
        let mut remaining: BTreeSet<usize> = (0..total).collect();
        // A comparison of changes reads only the rows that it is given.
        if self.copy_options.changes.is_some() {
            return Ok(remaining);
        }

        for (batch, reports) in self.reports.chunks_mut(CATALOG_TABLES).enumerate() {
            let first = batch * CATALOG_TABLES;
            (self.progress)(&format!("comparing small tables: {first} of {total} tables"));
            let sources: Vec<_> = reports.iter().map(|report| report.source.clone()).collect();
            let targets: Vec<_> = reports.iter().map(|report| report.target.clone()).collect();
            let names = [sources.as_slice(), targets.as_slice()];

            let equal = equal_tables(&mut self.databases, names, self.copy_options).await?;
            for EqualTable { place, pair, rows } in equal {
                reports[place].rows = rows;
                reports[place].ignored_columns = pair.ignored_columns;
                remaining.remove(&(first + place));
            }
        }
        Ok(remaining)
    }

    /// Matches the columns of a source table and its target table, or returns `None` if the target
    /// lacks the table.
    ///
    /// Waits up to `Options::recheck` for a missing table or column, because replication may still
    /// create it.
    async fn pair(&mut self, at: usize) -> Result<Option<Pair>, Error> {
        loop {
            let [source, target] = &mut self.databases;
            let source_table = self.subjects[at].describe(source).await?;
            let copy = target.describe(&self.reports[at].target).await?;
            let pair = copy
                .map(|copy| self.copy_options.pair(&self.subjects[at].name, &source_table, &copy))
                .transpose()?;
            if !self.waits_for_columns(at, pair.as_ref()).await {
                return Ok(pair);
            }
        }
    }

    async fn scan(&mut self, at: usize) -> Result<(), Error> {
        let Some(mut pair) = self.pair(at).await? else {
            self.reports[at].is_missing = true;
            return Ok(());
        };
        // If the target has NULL in a key column, compare the table as one without a key.
        if let Some(sql) = pair.sides[1].null_key_query()
            && !self.databases[1].rows(&sql).await?.is_empty()
        {
            pair.sides.iter_mut().for_each(|side| side.key.clear());
        }

        let pair = self.begin_scan(at, pair);
        let changes = self.copy_options.changes.as_ref();
        if pair.sides[0].key.is_empty() && pair.has_hashes() {
            self.scan_whole(at, &pair).await?;
        } else if pair.sides[0].key.is_empty() {
            self.scan_buckets(at, &pair).await?;
        } else if let Some(keys) =
            changes.and_then(|it| it.keys_of(&self.reports[at].source, &pair))
        {
            self.scan_keys(at, &pair, &keys).await?;
        } else {
            self.scan_ranges(at, &pair).await?;
        }
        Ok(())
    }

    async fn scan_keys(&mut self, at: usize, pair: &Pair, keys: &[Key]) -> Result<(), Error> {
        for keys in keys.chunks(lookup_keys(pair)) {
            let sides =
                both_hashes(&mut self.databases, pair, Selection::Keys(keys), NO_LIMIT).await?;
            self.reports[at].rows += sides[0].rows;
            self.inspect(at, pair, &sides).await?;
        }
        Ok(())
    }

    async fn scan_ranges(&mut self, at: usize, pair: &Pair) -> Result<(), Error> {
        let limits = RangeLimits { rows: self.options.chunk_rows, statement_time: STATEMENT_TIME };
        let mut cursor = Cursor::default();
        while !self.reports[at].is_abandoned {
            let report = &self.reports[at];
            (self.progress)(&format!("comparing {}: {} rows", report.source, report.rows));
            let range = cursor.advance(&mut self.databases, pair, limits).await?;
            if let Some(sides) = &range.hashes {
                self.inspect(at, pair, sides).await?;
            }
            self.reports[at].rows += range.rows;
            if range.is_last {
                break;
            }
        }
        Ok(())
    }

    /// Compares a table that has hashed columns and no unmasked key, by reading both sides whole.
    async fn scan_whole(&mut self, at: usize, pair: &Pair) -> Result<(), Error> {
        let report = &mut self.reports[at];
        (self.progress)(&format!("reading {}, which has no unmasked key", report.source));

        let mut spill = Spill::new();
        for (side, database) in self.databases.iter_mut().enumerate() {
            let add = |row| {
                report.rows += u64::from(side == 0);
                spill.add(side, &row);
            };
            LocalRead::new(pair, side).all(database, self.options.chunk_rows, add).await?;
        }

        while !self.reports[at].is_abandoned
            && let Some(sides) = spill.differing(SCAN_KEYS)?
        {
            self.inspect(at, pair, &sides).await?;
        }
        Ok(())
    }

    /// Compares a table without a key by grouping its rows into hash buckets and comparing the
    /// buckets' checksums. Each query scans the whole table.
    async fn scan_buckets(&mut self, at: usize, pair: &Pair) -> Result<(), Error> {
        (self.progress)(&format!("comparing {}, which has no key", self.reports[at].source));
        let add_bucket = |sums: &mut BTreeMap<String, Vec<String>>, row: Fields| {
            sums.extend(
                texts(&row).split_first().map(|(bucket, sum)| (bucket.clone(), sum.to_vec())),
            );
        };
        let hash = shared_hash(&mut self.databases).await?;
        let sums =
            both(&mut self.databases, pair, |side| side.bucket_checksums(hash), add_bucket).await?;
        self.reports[at].rows = sums[0].values().map(|sum| count(sum)).sum();

        // Fetch the row hashes of the buckets that differ, in batches of about `SCAN_ROWS` rows.
        let buckets: BTreeSet<&String> = sums.iter().flat_map(BTreeMap::keys).collect();
        let mut buckets =
            buckets.into_iter().filter(|it| sums[0].get(*it) != sums[1].get(*it)).peekable();
        while buckets.peek().is_some() && !self.reports[at].is_abandoned {
            let mut batch = Vec::new();
            let mut rows = 0;
            while let Some(bucket) = buckets.next_if(|_| rows < SCAN_ROWS) {
                rows +=
                    sums.iter().filter_map(|it| it.get(bucket)).map(|it| count(it)).sum::<u64>();
                batch.push(bucket.clone());
            }
            let sql = |side: &Side| side.hashes(Selection::Buckets(&batch), NO_LIMIT);
            let sides = both(&mut self.databases, pair, sql, Hashes::add).await?;
            self.inspect(at, pair, &sides).await?;
        }
        Ok(())
    }
}
