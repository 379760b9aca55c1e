//! Compares a database with a [`StreamedTarget`]. Both sides are read whole, and the keys that differ
//! are then rechecked like those of two databases.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Instant;

use super::documents::{compare_documents, has_members};
use super::spill::Spill;
use super::{Comparison, CopyOptions, Sides};
use crate::documents::DocumentSource;
use crate::hashed::LocalRead;
use crate::pair::{Key, Pair};
use crate::read::{SCAN_KEYS, lookup_keys};
use crate::streamed_target::{HashedRow, definition};
use crate::suspect::Row;
use crate::{Database, Error, Listed, StreamedTarget, TableName, TableReport, partitions};

/// Compares tables of a database with their copies in a target that cannot run SQL.
///
/// # Errors
/// If a connection breaks. Any other failure is part of its table's report.
pub async fn compare_streamed(
    source: Database,
    target: &dyn StreamedTarget,
    tables: &[Listed],
    copy_options: &CopyOptions,
    progress: &mut dyn FnMut(&str),
) -> Result<Vec<TableReport>, Error> {
    let partitioned =
        tables.iter().filter(|table| table.is_partitioned || !table.ancestors.is_empty());
    let mut copied: BTreeSet<_> =
        partitioned.flat_map(|table| table.ancestors.iter().chain([&table.name])).collect();
    copied.retain(|name| !matches!(target.columns(name), Ok(None)));
    let (roots, subjects): (Vec<_>, Vec<_>) = partitions::choose(tables, &copied)
        .into_iter()
        .partition(|subject| has_members(target, &subject.name));
    let reports: Vec<_> = subjects
        .iter()
        .map(|subject| TableReport::new(subject.name.clone(), target.name_of(&subject.name)))
        .collect();
    let names = reports.iter().map(|report| report.source.clone()).collect();
    let mut run = Comparison {
        databases: Streams {
            source,
            target,
            names,
            has_null_for_unfit: copy_options.has_null_for_unfit,
        },
        options: &copy_options.base,
        copy_options,
        progress,
        began: Instant::now(),
        subjects,
        reports,
        open: BTreeMap::new(),
    };
    for at in 0..run.reports.len() {
        let scanned = run.scan(at).await;
        run.end_scan(at, scanned)?;
    }
    run.settle().await?;

    let Comparison { databases, mut reports, progress, .. } = run;
    let database = Box::new(databases.source);
    let source = DocumentSource::Sql { database, target, options: copy_options };
    let roots = roots.into_iter().map(|subject| subject.name).collect();
    reports
        .extend(Box::pin(compare_documents(source, target, roots, copy_options, progress)).await?);
    Ok(reports)
}

struct Streams<'a> {
    source: Database,
    target: &'a dyn StreamedTarget,
    /// The source table of each report.
    names: Vec<TableName>,
    has_null_for_unfit: bool,
}

impl Streams<'_> {
    const fn source_read<'p>(&self, pair: &'p Pair) -> LocalRead<'p> {
        LocalRead { pair, side: 0, has_null_for_unfit: self.has_null_for_unfit }
    }

    fn read_target(
        &self,
        at: usize,
        pair: &Pair,
        mut take: impl FnMut(HashedRow),
    ) -> Result<(), Error> {
        let columns: Vec<_> =
            pair.sides[1].columns.iter().map(|(column, _)| column.name.as_str()).collect();
        self.target.scan(&self.names[at], &columns, &mut |fields| {
            take(HashedRow::new(pair, fields, false))
        })
    }
}

impl Sides for Streams<'_> {
    fn batch_keys(_: &Pair) -> usize {
        SCAN_KEYS
    }

    async fn look_up(
        &mut self,
        at: usize,
        pair: &Pair,
        keys: &[Key],
    ) -> Result<Vec<[Row; 2]>, Error> {
        let positions: HashMap<&Key, usize> = keys.iter().zip(0..).collect();
        let mut rows = vec![<[Row; 2]>::default(); keys.len()];
        let batch_keys = lookup_keys(pair);
        for (number, batch) in keys.chunks(batch_keys).enumerate() {
            let add = |row: HashedRow| {
                // A collation can also match a key of another batch.
                if let Some(found) =
                    positions.get(&row.key).filter(|found| *found / batch_keys == number)
                {
                    rows[*found][0].add(&row.digests, &row.label);
                }
            };
            self.source_read(pair).including(&mut self.source, batch, add).await?;
        }

        self.read_target(at, pair, |row| {
            if let Some(found) = positions.get(&row.key) {
                rows[*found][1].add(&row.digests, &row.label);
            }
        })?;
        Ok(rows)
    }
}

impl Comparison<'_, Streams<'_>> {
    async fn scan(&mut self, at: usize) -> Result<(), Error> {
        let pair = loop {
            let source_table = self.subjects[at].describe(&mut self.databases.source).await?;
            let copy = self.databases.target.columns(&self.reports[at].source)?.map(definition);
            let pair = copy
                .map(|copy| self.copy_options.pair(&self.subjects[at].name, &source_table, &copy))
                .transpose()?;
            if !self.waits_for_columns(at, pair.as_ref()).await {
                break pair;
            }
        };
        let Some(pair) = pair else {
            self.reports[at].is_missing = true;
            return Ok(());
        };

        let pair = self.begin_scan(at, pair);
        let mut spill = Spill::new();
        self.spill_source(at, &pair, &mut spill).await?;
        (self.progress)(&format!("reading {} in the target", self.reports[at].target));
        self.databases.read_target(at, &pair, |row| spill.add(1, &row))?;
        while !self.reports[at].is_abandoned
            && let Some(sides) = spill.differing(SCAN_KEYS)?
        {
            self.inspect(at, &pair, &sides).await?;
        }
        Ok(())
    }

    /// Reads the source's rows: in ranges of the key, or without a key in one statement.
    async fn spill_source(
        &mut self,
        at: usize,
        pair: &Pair,
        spill: &mut Spill,
    ) -> Result<(), Error> {
        let report = &mut self.reports[at];
        let size = self.options.chunk_rows;
        let add = |row| {
            if report.rows.is_multiple_of(size) {
                (self.progress)(&format!("reading {}: {} rows", report.source, report.rows));
            }
            report.rows += 1;
            spill.add(0, &row);
        };
        self.databases.source_read(pair).all(&mut self.databases.source, size, add).await
    }
}
