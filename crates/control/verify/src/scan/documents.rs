//! Compares documents with the source's join. Both sides are read whole, and the keys that differ are
//! then rechecked like those of two databases.
//!
//! Each root table has one report, and `at` is that report's index. A `Spill` collects the hashes of both sides, and
//! returns the keys whose hashes differ. `Comparison` rechecks those through `Sides::look_up`, until they match or
//! count as different.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use super::spill::Spill;
use super::{Comparison, CopyOptions, Sides};
use crate::documents::{DocumentSource, DocumentTree};
use crate::pair::{Key, Pair};
use crate::read::SCAN_KEYS;
use crate::streamed_target::HashedRow;
use crate::suspect::Row;
use crate::{Error, StreamedTarget, TableName, TableReport};

// The positions of the two sides in a pair of rows, and in a `Spill`.
const SOURCE: usize = 0;
const TARGET: usize = 1;

/// Returns true unless a table's copy is known to be plain. A failure becomes part of its report later.
pub(super) fn has_members(target: &dyn StreamedTarget, table: &TableName) -> bool {
    !target.nested_tables(table).is_ok_and(|nested| nested.is_empty())
}

/// Compares the documents of the tables `roots`.
pub(super) async fn compare_documents<'a>(
    source: DocumentSource<'a>,
    target: &'a dyn StreamedTarget,
    roots: Vec<TableName>,
    options: &CopyOptions,
    progress: &mut dyn FnMut(&str),
) -> Result<Vec<TableReport>, Error> {
    let reports = roots.iter().map(|name| TableReport::new(name.clone(), target.name_of(name)));
    let mut run = Comparison {
        reports: reports.collect(),
        databases: Documents { source, target, trees: BTreeMap::new() },
        options: &options.base,
        copy_options: options,
        progress,
        began: Instant::now(),
        subjects: Vec::new(),
        open: BTreeMap::new(),
    };
    for at in 0..run.reports.len() {
        let scanned = run.scan(at).await;
        run.end_scan(at, scanned)?;
    }
    // This rechecks the differing keys while replication catches up.
    run.settle().await?;
    Ok(run.reports)
}

/// The two sides of a comparison of documents.
struct Documents<'a> {
    source: DocumentSource<'a>,
    target: &'a dyn StreamedTarget,
    /// The root and the tables of each report whose scan has begun, by the report's index.
    trees: BTreeMap<usize, (TableName, DocumentTree)>,
}

impl Documents<'_> {
    /// Reads at least the documents with these `keys`, or else all. `take` also gets their side.
    async fn read(
        &mut self,
        at: usize,
        keys: Option<&[Key]>,
        mut take: impl FnMut(usize, HashedRow),
    ) -> Result<(), Error> {
        // The source is read first, because that finds the unreadable columns, which the target's
        // hashes must leave out too.
        let Some((root, tree)) = self.trees.get_mut(&at) else { return Ok(()) };
        self.source.join(tree, keys, |row| take(SOURCE, row)).await?;
        self.target.scan_documents(root, &mut |stored| take(TARGET, tree.hash_stored(&stored)))
    }
}

impl Sides for Documents<'_> {
    fn batch_keys(_: &Pair) -> usize {
        SCAN_KEYS
    }

    async fn look_up(&mut self, at: usize, _: &Pair, keys: &[Key]) -> Result<Vec<[Row; 2]>, Error> {
        let positions: HashMap<&Key, usize> = keys.iter().zip(0..).collect();
        let mut rows = vec![<[Row; 2]>::default(); keys.len()];
        self.read(at, Some(keys), |side, row| {
            if let Some(found) = positions.get(&row.key) {
                rows[*found][side].add(&row.digests, &row.label);
            }
        })
        .await?;
        Ok(rows)
    }
}

impl Comparison<'_, Documents<'_>> {
    /// Hashes both sides of the report at position `at`, and looks up the keys whose hashes differ.
    async fn scan(&mut self, at: usize) -> Result<(), Error> {
        let root = self.reports[at].source.clone();
        // Replication may still add a missing column, so the tables are described until that is settled.
        let (tree, pair) = loop {
            let nested = self.databases.target.nested_tables(&root)?;
            let tree = self.databases.source.describe(root.clone(), &nested).await?;
            let pair = tree.reported_pair();
            if !self.waits_for_columns(at, Some(&pair)).await {
                break (tree, pair);
            }
        };

        (self.progress)(&format!("joining the documents of {root}"));
        self.databases.trees.insert(at, (root, tree));
        let pair = self.begin_scan(at, pair);
        let mut spill = Spill::new();
        let rows = &mut self.reports[at].rows;
        let reading = self.databases.read(at, None, |side, row| {
            *rows += u64::from(side == SOURCE);
            spill.add(side, &row);
        });
        reading.await?;

        while !self.reports[at].is_abandoned
            && let Some(sides) = spill.differing(SCAN_KEYS)?
        {
            self.inspect(at, &pair, &sides).await?;
        }
        Ok(())
    }
}
