//! Reads a store for the commands that wait for a sink, verify its copies or repair them.
//!
//! A store supplies a `KeyedReader`. `KeyedCopies` turns it into an `Inventory`, which reports the sink's
//! position and its incomplete tables, and a `StreamedTarget`, which gives `verify` the rows as the source's
//! text. An *outline* describes which tables are nested in the documents of which others. It is empty for a
//! sink that copies each table alone.

mod documents;

use std::collections::BTreeMap;

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Defect, DocumentOutline, Inventory};
use highwater_pipeline_traits::selection::qualified;
use highwater_sink_task::waits::waiting_tables;
use highwater_verify::{
    Cause, Error, NestedTable, StoredRow, StreamedColumn, StreamedTarget, TableName,
};

use self::documents::{nested_tables, stored_row};
use super::compared::{compared_row, compared_type};
use super::saved::{CopiedTable, SavedState};
use super::{Field, Table};

/// Reads what a sink has committed, without claiming the store. Its calls block. An error is a
/// sentence without any value.
pub trait KeyedReader {
    /// The code of its errors.
    const UNREADABLE: &'static str;

    /// Returns the state that was last committed.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn state(&self) -> Result<Option<String>, String>;

    /// Calls `take` with each document of a copy.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn scan(&self, table: &Table, take: &mut dyn FnMut(&str)) -> Result<(), String>;

    /// Returns the fields of a copy whose numbers the store keeps only approximately.
    ///
    /// # Errors
    /// If the store cannot be read.
    fn rounded_fields(&self, _table: &Table) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    /// Returns the documents that a committed state describes, if the sink nests tables.
    fn outline(&self, _state: &str) -> DocumentOutline {
        DocumentOutline::default()
    }
}

/// The copies in a store. Each call reads the state again, because the sink may have committed since.
#[derive(Clone)]
pub struct KeyedCopies<R> {
    reader: R,
}

impl<R: KeyedReader> KeyedCopies<R> {
    /// Wraps a reader, without calling it.
    pub const fn new(reader: R) -> Self {
        Self { reader }
    }

    /// Returns the outline of the state that the sink has committed.
    pub(crate) fn outline(&self) -> Result<DocumentOutline, Error> {
        let state = self.reader.state().map_err(Self::unreadable)?;
        Ok(state.map(|text| self.reader.outline(&text)).unwrap_or_default())
    }

    /// Returns the fields of the copies of `tables` whose values a comparison cannot read.
    pub(crate) fn incomparable_fields<'a>(
        &self,
        tables: &'a [TableName],
    ) -> Result<Vec<(&'a TableName, String)>, Error> {
        let names: BTreeMap<_, _> = tables.iter().map(|name| (qualified(name), name)).collect();
        let mut found = Vec::new();
        for CopiedTable { source, copy, instance, .. } in self.state()?.tables.into_values() {
            let Some(table) = names.get(&source) else { continue };
            let rounded = match instance {
                Some(_) => self.reader.rounded_fields(&copy).map_err(Self::unreadable)?,
                None => Vec::new(),
            };
            let fields = copy.fields.into_iter();
            let fields = fields.filter(|it| !it.is_reversible || rounded.contains(&it.name));
            found.extend(fields.map(|field| (*table, field.name)));
        }
        Ok(found)
    }

    fn unreadable(what: String) -> Error {
        Error { cause: Cause::Statement, code: R::UNREADABLE, what }
    }

    fn state(&self) -> Result<SavedState, Error> {
        let text = self.reader.state().map_err(Self::unreadable)?;
        let state = text.as_deref().map(SavedState::parse).transpose();
        Ok(state.map_err(Self::unreadable)?.unwrap_or_default())
    }

    fn copy_of(&self, source: &TableName) -> Result<Option<Table>, Error> {
        let source = qualified(source);
        Ok(self.state()?.tables.into_values().find(|it| it.source == source).map(|it| it.copy))
    }
}

impl<R: KeyedReader> Inventory for KeyedCopies<R> {
    fn next_offset(&self) -> Result<u64, CommandError> {
        Ok(self.state()?.checkpoint.next_offset.map_or(0, i64::unsigned_abs))
    }

    fn defects(&self) -> Result<BTreeMap<String, Defect>, CommandError> {
        let SavedState { omissions, tables, .. } = self.state()?;
        let waiting = waiting_tables(&Vec::from_iter(omissions.into_values())).into_iter();
        let mut defects: BTreeMap<_, _> =
            waiting.map(|table| (table, Defect::Recorded("is incomplete"))).collect();
        for CopiedTable { source, state, rejected, .. } in tables.into_values() {
            // Kept rows are those that a snapshot lacked, but that the guard on removals did not let it delete.
            if state.kept_rows().is_some() {
                defects.insert(source, Defect::KeptRows);
            } else if !state.is_complete() || !rejected.is_empty() {
                defects.insert(source, Defect::Recorded("is incomplete"));
            }
        }
        Ok(defects)
    }

    fn omissions(&self) -> Result<Vec<String>, CommandError> {
        Ok(self.state()?.omissions.into_values().collect())
    }
}

impl<R: KeyedReader> StreamedTarget for KeyedCopies<R> {
    fn name_of(&self, source: &TableName) -> TableName {
        source.clone()
    }

    fn columns(&self, source: &TableName) -> Result<Option<Vec<StreamedColumn>>, Error> {
        let Some(copy) = self.copy_of(source)? else { return Ok(None) };
        let columns = copy.fields.into_iter().filter_map(|field| {
            Some(StreamedColumn { type_name: compared_type(&field)?, name: field.name })
        });
        Ok(Some(columns.collect()))
    }

    fn scan(
        &self,
        source: &TableName,
        names: &[&str],
        take: &mut dyn FnMut(Vec<Option<String>>),
    ) -> Result<(), Error> {
        let copy = self.copy_of(source)?.unwrap_or_default();
        let positions = names.iter().map(|name| copy.fields.iter().position(|it| it.name == *name));
        let Some(positions) = positions.collect::<Option<Vec<_>>>() else {
            return Err(Self::unreadable(format!("the copy of {} has changed", qualified(source))));
        };

        let scanned = self
            .reader
            .scan(&copy, &mut |json| take(selected_values(&copy.fields, &positions, json)));
        scanned.map_err(Self::unreadable)
    }

    fn nested_tables(&self, source: &TableName) -> Result<Vec<NestedTable>, Error> {
        let Some(copy) = self.copy_of(source)? else { return Ok(Vec::new()) };
        let name = qualified(source);
        let members = self.outline()?.roots.remove(&name).unwrap_or_default();
        nested_tables(&copy.fields, &members).ok_or_else(|| {
            Self::unreadable(format!("the documents of {name} have not been built yet"))
        })
    }

    fn scan_documents(
        &self,
        source: &TableName,
        take: &mut dyn FnMut(StoredRow),
    ) -> Result<(), Error> {
        let copy = self.copy_of(source)?.unwrap_or_default();
        let scanned = self.reader.scan(&copy, &mut |json| take(stored_row(&copy.fields, json)));
        scanned.map_err(Self::unreadable)
    }
}

/// Returns the text of the fields at `positions`. A document that is no JSON object gives only NULLs.
fn selected_values(fields: &[Field], positions: &[usize], document: &str) -> Vec<Option<String>> {
    let row = compared_row(fields, document).unwrap_or_default();
    positions.iter().map(|at| row.get(*at).cloned().flatten()).collect()
}
