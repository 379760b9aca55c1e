//! Compares a [`RowSource`] with its copy. Both sides are read whole, and the keys that differ are
//! then rechecked like those of two databases.

use std::collections::BTreeMap;
use std::time::Instant;

use super::documents::{compare_documents, has_members};
use super::spill::Spill;
use super::{Comparison, CopyOptions, Sides};
use crate::documents::DocumentSource;
use crate::pair::{Key, Pair};
use crate::read::{LOOKUP_KEYS, MIN_CHUNK_ROWS, SCAN_KEYS};
use crate::rows::{RowMatch, RowSides};
use crate::suspect::Row;
use crate::{Error, Listed, RowSource, RowTarget, TableName, TableReport};

/// A source may need a request for each key, which costs about as much as this many rows of a page.
const LOOKUP_COST: u64 = 50;

/// The number of rows between two progress messages.
const PROGRESS_ROWS: u64 = 1_000;

/// Compares tables of a source that is read through its connector with their copies. Afterwards,
/// [`RowSource::unchecked`] lists what could not be compared.
///
/// # Errors
/// If a connection breaks. Any other failure is part of its table's report.
pub async fn compare_rows<'a>(
    source: &'a mut RowSource,
    target: RowTarget<'a>,
    tables: &[Listed],
    options: &'a CopyOptions,
    progress: &mut dyn FnMut(&str),
) -> Result<Vec<TableReport>, Error> {
    let streamed = match &target {
        RowTarget::Streamed(target) => Some(*target),
        RowTarget::Database(_) => None,
    };
    let (roots, names): (Vec<_>, Vec<_>) = tables
        .iter()
        .map(|table| table.name.clone())
        .partition(|name| streamed.is_some_and(|target| has_members(target, name)));

    let mut sides = RowSides { source, target, options };
    let copies = sides.copies(&names).await?;
    let reports = names.iter().zip(copies).map(|(name, copy)| TableReport::new(name.clone(), copy));
    let mut run = Comparison {
        reports: reports.collect(),
        databases: RowTables { sides, sizes: vec![0; names.len()], names },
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
    run.settle().await?;

    let Comparison { databases, mut reports, progress, .. } = run;
    if let Some(target) = streamed {
        let source = DocumentSource::Rows(databases.sides);
        reports
            .extend(Box::pin(compare_documents(source, target, roots, options, progress)).await?);
    }
    Ok(reports)
}

struct RowTables<'a> {
    sides: RowSides<'a>,
    /// The source table of each report.
    names: Vec<TableName>,
    /// The number of rows that each scan found in the source.
    sizes: Vec<u64>,
}

impl Sides for RowTables<'_> {
    fn batch_keys(_: &Pair) -> usize {
        SCAN_KEYS
    }

    async fn look_up(
        &mut self,
        at: usize,
        pair: &Pair,
        keys: &[Key],
    ) -> Result<Vec<[Row; 2]>, Error> {
        // Read the whole table if that costs less than looking up each key.
        let scans = keys.len() > LOOKUP_KEYS && keys.len() as u64 * LOOKUP_COST > self.sizes[at];
        self.sides.look_up(RowMatch { name: &self.names[at], pair }, keys, scans).await
    }
}

impl Comparison<'_, RowTables<'_>> {
    async fn scan(&mut self, at: usize) -> Result<(), Error> {
        let name = self.reports[at].source.clone();
        let copy = self.reports[at].target.clone();
        let pair = loop {
            let pair = self.databases.sides.pair(&name, &copy).await?;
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
        let table = RowMatch { name: &name, pair: &pair };
        let rows = &mut self.reports[at].rows;
        let progress = &mut *self.progress;
        let add = |row, _: &[usize]| {
            if rows.is_multiple_of(PROGRESS_ROWS) {
                progress(&format!("reading {name}: {rows} rows"));
            }
            *rows += 1;
            spill.add(0, &row);
        };
        let page_rows = self.options.chunk_rows.max(MIN_CHUNK_ROWS) as usize;
        self.databases.sides.scan_source(table, page_rows, add).await?;
        self.databases.sizes[at] = self.reports[at].rows;
        (self.progress)(&format!("reading {copy} in the target"));
        self.databases.sides.read_target(table, None, |row| spill.add(1, &row)).await?;
        while !self.reports[at].is_abandoned
            && let Some(sides) = spill.differing(SCAN_KEYS)?
        {
            self.inspect(at, &pair, &sides).await?;
        }
        Ok(())
    }
}
