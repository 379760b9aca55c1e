//! Applies a destination's `where`, `columns`, `mask` and `rename` to the source's side of a comparison.
//! No I/O.
//!
//! These rules are a table's *shape*. The database evaluates the row condition and the constant
//! masks. Hashes are computed in this process, because the secret mask key would otherwise appear in
//! a statement, and so in the database's logs.

mod condition;
mod value;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use highwater_cdc::rules::shape::{ColumnMask, ShapeError, ShapedColumn, TableShape};

use crate::catalog::Table;
use crate::report::incomplete;
use crate::{Error, TableName};

/// The rules of one destination, by the present names of the source's tables.
pub trait ShapeLookup: Debug + Send + Sync + RefUnwindSafe {
    /// Returns the qualified name that `rename` gives a table.
    fn copy_name(&self, table: &TableName) -> Option<String>;

    /// Returns a table's shape, if a rule applies to it.
    fn shape_of(&self, table: &TableName) -> Option<Result<Arc<TableShape>, ShapeError>>;

    /// Returns true if the shapes cannot compute the destination's hashes.
    fn lacks_mask_key(&self) -> bool;
}

/// The shaping rules of a comparison. The default has none.
#[derive(Clone, Debug, Default)]
pub struct CopyShapes {
    lookup: Option<Arc<dyn ShapeLookup>>,
    /// For a sink that merges, the target tables that other sinks write too. A row that only the target
    /// has is no difference in those, nor in the copy of several source tables.
    pub merged_tables: Option<BTreeSet<TableName>>,
}

impl CopyShapes {
    /// Takes the rules from `lookup`.
    pub fn new(lookup: impl ShapeLookup + 'static) -> Self {
        Self { lookup: Some(Arc::new(lookup)), merged_tables: None }
    }

    /// Returns true if one of these columns may be masked, so that its reported values find no source row.
    pub fn masks_any(&self, table: &TableName, columns: &[String]) -> bool {
        !self.of(table).is_ok_and(|shape| columns.iter().all(|name| shape.mask(name).is_none()))
    }

    /// Returns the source's name of the column that the copy calls `copied`.
    pub fn source_column(&self, table: &TableName, copied: &str) -> String {
        let shape = self.of(table).ok().and_then(|compared| compared.shape);
        let mut columns = shape.iter().flat_map(|shape| shape.columns());
        let renamed = columns.find(|column| column.target.as_deref() == Some(copied));
        renamed.map_or(copied, |column| column.source.as_str()).to_owned()
    }

    pub(crate) fn copy_name(&self, table: &TableName) -> Option<String> {
        self.lookup.as_ref()?.copy_name(table)
    }

    pub(crate) fn of(&self, table: &TableName) -> Result<ComparedShape, Error> {
        let Some(lookup) = &self.lookup else { return Ok(ComparedShape::default()) };
        let shape = lookup.shape_of(table).transpose().map_err(|error| inapplicable(&error))?;
        Ok(ComparedShape { shape, lacks_key: lookup.lacks_mask_key() })
    }
}

fn inapplicable(error: &ShapeError) -> Error {
    incomplete(format!("{}; {}", error.what, error.remedy))
}

/// The rules of one compared table. Its methods take the source's names of columns.
#[derive(Clone, Default)]
pub(crate) struct ComparedShape {
    shape: Option<Arc<TableShape>>,
    /// Whether the secret key of the mask `hash` is unavailable.
    lacks_key: bool,
}

impl ComparedShape {
    fn column(&self, name: &str) -> Option<&ShapedColumn> {
        self.shape.as_ref()?.columns().iter().find(|column| column.source == name)
    }

    pub(crate) fn copy_name<'a>(&'a self, column: &'a str) -> &'a str {
        self.column(column).and_then(|it| it.target.as_deref()).unwrap_or(column)
    }

    /// Replaces lower-case names with the copy's.
    pub(crate) fn rename_folded(&self, names: &mut [String]) {
        for name in names {
            let mut columns = self.shape.iter().flat_map(|shape| shape.columns());
            if let Some(column) = columns.find(|it| it.source.to_lowercase() == *name) {
                *name = self.copy_name(&column.source).to_lowercase();
            }
        }
    }

    pub(crate) fn mask(&self, column: &str) -> Option<&ColumnMask> {
        self.column(column)?.mask.as_ref()
    }

    /// Returns true if a column's mask depends on the value, so that this process must compute it.
    pub(crate) fn is_hashed(&self, column: &str) -> bool {
        self.mask(column).is_some_and(|mask| !mask.spec().is_fixed())
    }

    /// Returns true if a column is masked, renamed or left out.
    pub(crate) fn changes_columns(&self) -> bool {
        let mut columns = self.shape.iter().flat_map(|shape| shape.columns());
        columns.any(|it| it.mask.is_some() || it.target.as_ref() != Some(&it.source))
    }

    /// Fails if a column is hashed with a key that this process does not have.
    pub(crate) fn require_key(&self, column: &str) -> Result<(), Error> {
        if self.lacks_key && self.mask(column).is_some_and(|mask| mask.spec().needs_key()) {
            return Err(incomplete(format!(
                "column {column} is hashed, and only the server has the key; use highwater pipeline \
                 verify, or pass the column to --ignore-columns"
            )));
        }
        Ok(())
    }

    /// Returns the condition as SQL for `table`, under the alias `t`.
    pub(crate) fn filter(&self, table: &Table) -> Result<Option<String>, Error> {
        let condition = self.shape.as_ref().and_then(|shape| shape.condition());
        condition.map(|condition| condition::sql(condition, &table.columns)).transpose()
    }

    pub(crate) fn tested_columns(&self) -> Vec<&str> {
        self.shape.as_deref().map(TableShape::tested_columns).unwrap_or_default()
    }

    /// Tests a row of a source without SQL.
    pub(crate) fn matches<'a>(
        &self,
        value: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<bool, Error> {
        let Some(shape) = &self.shape else { return Ok(true) };
        shape.matches(value).map_err(|error| inapplicable(&error))
    }
}
