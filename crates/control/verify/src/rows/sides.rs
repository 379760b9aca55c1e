//! Matches a table of a [`RowSource`] with its copy, and reads the rows of both.

use std::collections::{BTreeSet, HashMap};

use highwater_connector::rows::{ReadColumn, ReadLayout, ReadValue, RowChoice, ValueKind};

use super::value::Conversion;
use super::{RowSource, RowTarget, incomplete};
use crate::catalog::Table;
use crate::column::{Column, Kind};
use crate::pair::{Key, Pair, Selection};
use crate::read::LOOKUP_KEYS;
use crate::shape::ComparedShape;
use crate::streamed_target::{HashedRow, definition};
use crate::suspect::Row;
use crate::{CopyOptions, Engine, Error, TableName};

/// The number of rows in one page of a table that is read whole.
const PAGE_ROWS: usize = 10_000;

/// Number of source rows that are sampled for values of a table or column that the target lacks.
const SAMPLE_ROWS: usize = 1_000;

/// A source and its copy.
pub(crate) struct RowSides<'a> {
    pub(crate) source: &'a mut RowSource,
    pub(crate) target: RowTarget<'a>,
    pub(crate) options: &'a CopyOptions,
}

/// A table and its copy, with matched columns.
#[derive(Clone, Copy)]
pub(crate) struct RowMatch<'a> {
    pub(crate) name: &'a TableName,
    pub(crate) pair: &'a Pair,
}

/// Returns the kind in which a column is compared. The target's type decides wherever it has
/// changed the value's spelling.
fn compared_kind(kind: ValueKind, copy: Option<Kind>) -> Kind {
    match (kind, copy) {
        (ValueKind::Float32, _) => Kind::Float { is_single: true },
        (_, Some(float @ Kind::Float { .. })) => float,
        (ValueKind::Float64, _) => Kind::Float { is_single: false },
        (ValueKind::Padded(width), _) | (ValueKind::Text, Some(Kind::Char(width))) => {
            Kind::Char(width)
        }
        (ValueKind::Text, Some(copy)) if copy.is_scalar() && !matches!(copy, Kind::Bits(_)) => copy,
        (ValueKind::Boolean, _) => Kind::Boolean,
        (ValueKind::Number, _) => Kind::Decimal { has_fraction: true },
        (ValueKind::Temporal, _) => Kind::Temporal { has_fraction: true },
        (ValueKind::Binary, _) => Kind::Binary,
        _ => Kind::Text,
    }
}

impl RowSides<'_> {
    /// Returns the names of the tables' copies.
    pub(crate) async fn copies(&mut self, tables: &[TableName]) -> Result<Vec<TableName>, Error> {
        let target = match &mut self.target {
            RowTarget::Database(target) => target,
            RowTarget::Streamed(target) => {
                return Ok(tables.iter().map(|name| target.name_of(name)).collect());
            }
        };
        let names = target.names_for(None, self.options.base.table_format.as_deref()).await?;
        let names = names.shaped(&self.options.shapes);
        let existing: BTreeSet<_> = target.tables().await?.into_iter().map(|it| it.name).collect();
        let copy = |name: &TableName| {
            let table = self.source.table(name)?;
            let [exact, folded] = [false, true].map(|it| names.clone().folded(it).of_read(table));
            // Without its sink, only the target shows whether the copy has lower-case names.
            let is_folded = self.options.folds_names
                || !existing.contains(&exact) && existing.contains(&folded);
            Ok(if is_folded { folded } else { exact })
        };
        tables.iter().map(copy).collect()
    }

    /// Reads both definitions, and matches their columns. Returns `None` if the copy does not exist.
    pub(crate) async fn pair(
        &mut self,
        name: &TableName,
        copy: &TableName,
    ) -> Result<Option<Pair>, Error> {
        let layout = self.source.layout(name).await?;
        let shape = self.options.shapes.of(name)?;
        let names = layout.columns.iter().map(|column| shape.copy_name(&column.name));
        let copy = match &mut self.target {
            RowTarget::Database(target) => {
                (target.describe(copy).await?).map(|it| it.with_names_of(names))
            }
            RowTarget::Streamed(target) => target.columns(name)?.map(definition),
        };
        let Some(copy) = copy else { return Ok(None) };
        let mut pair = self.match_columns(name, layout, &copy, shape)?;
        // If the target has NULL in a key column, compare the table as one without a key.
        if let (RowTarget::Database(target), Some(sql)) =
            (&mut self.target, pair.sides[1].null_key_query())
            && !target.rows(&sql).await?.is_empty()
        {
            pair.sides.iter_mut().for_each(|side| side.key.clear());
        }
        Ok(Some(pair))
    }

    /// Pairs the source's columns with the copy's, and records those that cannot be compared.
    fn match_columns(
        &mut self,
        name: &TableName,
        layout: ReadLayout,
        copy: &Table,
        shape: ComparedShape,
    ) -> Result<Pair, Error> {
        let mut columns = Vec::new();
        let mut hidden = BTreeSet::new();
        for ReadColumn { name: column, kind, .. } in layout.columns {
            let copy = copy.columns.iter().find(|it| it.name == shape.copy_name(&column));
            let reason = match kind {
                _ if kind == ValueKind::Hidden || self.options.ignores(name, &column) => {
                    hidden.insert(column.clone());
                    None
                }
                ValueKind::Unchecked(reason) => Some(reason),
                _ if copy.is_some_and(|it| it.type_name == "interval") => {
                    Some("the target spells its intervals differently")
                }
                _ => None,
            };
            match reason {
                Some(reason) => {
                    self.source.note_unchecked(name, format!("column {column}, because {reason}"));
                }
                None => columns.push(Column {
                    kind: compared_kind(kind, copy.map(|it| it.kind)),
                    is_nullable: !layout.key.contains(&column),
                    ..Column::of_postgres(&column, "", "")
                }),
            }
        }

        let keys = vec![layout.key];
        let source_table = Table { engine: Engine::Postgres, from: String::new(), columns, keys };
        Pair::new(&source_table, copy, self.options.rules, shape, |column| hidden.contains(column))
    }

    /// Returns true if the table's first rows have a value in one of `columns`. Without columns,
    /// any row counts.
    pub(crate) async fn has_values(
        &mut self,
        name: &TableName,
        columns: &[String],
    ) -> Result<bool, Error> {
        let columns: Vec<_> = columns.iter().map(String::as_str).collect();
        let mut has_values = false;
        let mut take = |row: Vec<ReadValue>| {
            has_values |= columns.is_empty() || row.iter().any(|value| *value != ReadValue::Null);
        };
        self.source.sample(name, &columns, SAMPLE_ROWS, &mut take).await?;
        Ok(has_values)
    }

    /// Reads rows of the source. `take` also gets the positions of the values that were not read.
    pub(crate) async fn read_source(
        &mut self,
        RowMatch { name, pair }: RowMatch<'_>,
        rows: RowChoice<'_>,
        mut take: impl FnMut(HashedRow, &[usize]),
    ) -> Result<Option<Vec<String>>, Error> {
        let [source, target] = &pair.sides;
        let options = self.options;
        let conversion = |at: usize| Conversion {
            source: source.columns[at].0.kind,
            target: &target.columns[at].0,
            rules: options.rules,
            truncates_times: options.truncates_times,
            is_key: source.key.contains(&at),
        };

        // A condition can test columns that are not compared.
        let mut columns: Vec<_> = source.columns.iter().map(|(it, _)| it.name.as_str()).collect();
        let tested = pair.shape.tested_columns();
        for column in &tested {
            if !columns.contains(column) {
                columns.push(column);
            }
        }
        let masks: Vec<_> = columns.iter().map(|column| pair.shape.mask(column)).collect();

        let mut ever_unread = BTreeSet::new();
        let mut failure = None;
        let mut take = |values: Vec<ReadValue>| {
            let is_wanted = meets_condition(&pair.shape, &tested, &columns, &values);
            if !matches!(is_wanted, Ok(true)) {
                failure = failure.take().or(is_wanted.err());
                return;
            }

            let mut unread = Vec::new();
            let fields = (0..source.columns.len()).zip(values).map(|(at, value)| match value {
                ReadValue::Text(text) => conversion(at).expected(match masks[at] {
                    Some(mask) => mask.apply(Some(&text))?,
                    None => text,
                }),
                ReadValue::Null => None,
                ReadValue::Unread => {
                    unread.push(at);
                    None
                }
            });
            take(HashedRow::new(pair, fields.collect(), options.has_null_for_unfit), &unread);
            ever_unread.extend(unread);
        };
        let next = self.source.read(name, &columns, rows, &mut take).await?;
        if let Some(error) = failure {
            return Err(error);
        }

        for column in ever_unread.into_iter().map(|at| columns[at]) {
            let what = format!("values of column {column} that the connector does not deliver");
            // Without a key, the row in the target whose value must be ignored is unknown.
            if source.key.is_empty() {
                let remedy = "pass the column to highwater verify --ignore-columns";
                return Err(incomplete(format!("the table has no key, and has {what}; {remedy}")));
            }
            self.source.note_unchecked(name, what);
        }
        Ok(next)
    }

    /// Reads every row of the source.
    pub(crate) async fn scan_source(
        &mut self,
        table: RowMatch<'_>,
        page_rows: usize,
        mut take: impl FnMut(HashedRow, &[usize]),
    ) -> Result<(), Error> {
        let mut next = Some(Vec::new());
        while let Some(after) = next {
            let rows = RowChoice::Page { after: &after, rows: page_rows.min(PAGE_ROWS) };
            next = self.read_source(table, rows, &mut take).await?;
        }
        Ok(())
    }

    /// Reads the target's rows with these keys, or all rows. A target without SQL or without a key
    /// returns all rows in any case.
    pub(crate) async fn read_target(
        &mut self,
        RowMatch { name, pair }: RowMatch<'_>,
        keys: Option<&[Key]>,
        mut take: impl FnMut(HashedRow),
    ) -> Result<(), Error> {
        let side = &pair.sides[1];
        let database = match &mut self.target {
            RowTarget::Database(database) => database,
            RowTarget::Streamed(target) => {
                let columns: Vec<_> = side.columns.iter().map(|(it, _)| it.name.as_str()).collect();
                return target
                    .scan(name, &columns, &mut |it| take(HashedRow::new(pair, it, false)));
            }
        };
        if let Some(keys) = keys.filter(|_| !side.key.is_empty()) {
            for batch in keys.chunks(LOOKUP_KEYS) {
                // A collation can also match a key of another batch.
                let wanted: BTreeSet<_> = batch.iter().collect();
                let mut add = |fields| {
                    let row = HashedRow::new(pair, fields, false);
                    wanted.contains(&row.key).then(|| take(row));
                };
                database.session.each(&side.texts(Selection::Keys(batch)), &mut add).await?;
            }
            return Ok(());
        }

        let mut after = None;
        loop {
            let last =
                database.range_end(side, after.as_ref(), self.options.base.chunk_rows).await?;
            let sql = side.texts(Selection::Range(after.as_ref(), last.as_ref()));
            database.session.each(&sql, &mut |it| take(HashedRow::new(pair, it, false))).await?;
            if last.is_none() {
                return Ok(());
            }
            after = last;
        }
    }

    /// Returns the source's and the target's rows of each key. If `scans` is true, reads the whole
    /// source table instead of looking up each key.
    pub(crate) async fn look_up(
        &mut self,
        table: RowMatch<'_>,
        keys: &[Key],
        scans: bool,
    ) -> Result<Vec<[Row; 2]>, Error> {
        let positions: HashMap<&Key, usize> = keys.iter().zip(0..).collect();
        let mut rows = vec![<[Row; 2]>::default(); keys.len()];
        let mut unread = HashMap::new();
        // A collation can also match a key of another batch, so count a row only in its own batch.
        let mut add = |row: HashedRow, skipped: &[usize], batch: Option<usize>| {
            let found = positions.get(&row.key).copied();
            if let Some(at) = found.filter(|at| batch.is_none_or(|it| at / LOOKUP_KEYS == it)) {
                rows[at][0].add(&zero_digests(row.digests, skipped), &row.label);
                unread.insert(at, skipped.to_vec());
            }
        };
        if scans || table.pair.sides[0].key.is_empty() {
            self.scan_source(table, PAGE_ROWS, |row, skipped| add(row, skipped, None)).await?;
        } else {
            for (number, batch) in keys.chunks(LOOKUP_KEYS).enumerate() {
                let add = |row, skipped: &[usize]| add(row, skipped, Some(number));
                self.read_source(table, RowChoice::Keys(batch), add).await?;
            }
        }

        let add = |row: HashedRow| {
            if let Some(at) = positions.get(&row.key) {
                let skipped = unread.get(at).map_or(&[][..], Vec::as_slice);
                rows[*at][1].add(&zero_digests(row.digests, skipped), &row.label);
            }
        };
        self.read_target(table, Some(keys), add).await?;
        Ok(rows)
    }
}

/// Tests a row that has a value for each of `columns`, which include the `tested` ones.
fn meets_condition(
    shape: &ComparedShape,
    tested: &[&str],
    columns: &[&str],
    values: &[ReadValue],
) -> Result<bool, Error> {
    let value = |name: &str| values.get(columns.iter().position(|column| *column == name)?);
    if let Some(name) = tested.iter().find(|name| value(name) == Some(&ReadValue::Unread)) {
        return Err(incomplete(format!("the condition tests {name}, which cannot be read")));
    }

    shape.matches(|name| match value(name)? {
        ReadValue::Text(text) => Some(text.as_str()),
        ReadValue::Null | ReadValue::Unread => None,
    })
}

/// Gives the columns at `skipped` the same digest on both sides.
fn zero_digests(mut digests: Vec<u64>, skipped: &[usize]) -> Vec<u64> {
    for (at, digest) in digests.iter_mut().enumerate() {
        if skipped.contains(&at) {
            *digest = 0;
        }
    }
    digests
}
