//! The rules of one table version, with their names resolved.

use std::borrow::Cow;

use highwater_connector::TableDescription;

use super::error::{ShapeError, ShapeRule};
use super::mask::ColumnMask;
use super::parser::RowCondition;
use super::predicate::RowPredicate;
use super::spec::ShapeEntry;
use crate::rules::comparison::FilterMatch;

/// The form in which a destination receives one column.
#[derive(Clone, Debug)]
pub struct ShapedColumn {
    /// The name in the source.
    pub source: String,
    /// The name in the destination, or `None` if the column is left out.
    pub target: Option<String>,
    /// The mask of its values.
    pub mask: Option<ColumnMask>,
}

/// The conditions of one table version.
#[derive(Debug)]
pub(super) struct BoundCondition {
    /// The table, as the first condition names it.
    pub(super) table: String,
    pub(super) condition: RowCondition,
    pub(super) predicate: RowPredicate,
    /// The indexes of the tested columns.
    pub(super) tested: Vec<usize>,
    /// The tested names that another column had before.
    pub(super) contested: Vec<String>,
    /// Whether the table had another condition under a former name.
    pub(super) replaces_another: bool,
}

/// The JSON text `"name":` of a column, in the source's records and in the destination's.
#[derive(Debug)]
pub(super) struct MemberNames {
    pub(super) source: String,
    pub(super) target: Option<String>,
}

/// The shape of one table version.
#[derive(Debug)]
pub struct TableShape {
    pub(super) entries: Vec<ShapeEntry>,
    pub(super) source: TableDescription,
    pub(super) description: TableDescription,
    pub(super) target_name: Option<String>,
    /// One item for each column of `source`, as in `members`.
    pub(super) columns: Vec<ShapedColumn>,
    pub(super) members: Vec<MemberNames>,
    pub(super) filter: Option<BoundCondition>,
    pub(super) is_for_events: bool,
    pub(super) must_hide_other_keys: bool,
    pub(super) fingerprint: String,
    pub(super) warnings: Vec<String>,
}

impl TableShape {
    /// Returns the version as the destination sees it, still under the source's table name.
    pub const fn description(&self) -> &TableDescription {
        &self.description
    }

    /// Returns the table's new name, which may lack a schema.
    pub fn target_name(&self) -> Option<&str> {
        self.target_name.as_deref()
    }

    /// Returns a digest of the conditions, the masks and their key. It is empty if there are none.
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    /// Returns all columns of the source's description, in its order.
    pub fn columns(&self) -> &[ShapedColumn] {
        &self.columns
    }

    /// Returns the rules that match no column, and the columns that are withheld without a rule.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the condition, with this version's column names.
    pub fn condition(&self) -> Option<&RowCondition> {
        self.filter.as_ref().map(|filter| &filter.condition)
    }

    /// Returns the source's names of the columns that the condition reads.
    pub fn tested_columns(&self) -> Vec<&str> {
        let tested = self.filter.iter().flat_map(|filter| &filter.tested);
        tested.map(|at| self.columns[*at].source.as_str()).collect()
    }

    /// Tests a row. `value` returns the text of a column, given its name in the source.
    ///
    /// # Errors
    /// If a tested value is not of its column's type.
    pub fn matches<'a>(&self, value: impl Fn(&str) -> Option<&'a str>) -> Result<bool, ShapeError> {
        self.test(&|at| value(&self.columns[at].source).map(Cow::Borrowed))
    }

    pub(super) fn test<'a>(
        &self,
        value: &impl Fn(usize) -> Option<Cow<'a, str>>,
    ) -> Result<bool, ShapeError> {
        let Some(filter) = &self.filter else { return Ok(true) };
        filter.predicate.test(value).map(|result| result == FilterMatch::Yes).map_err(|at| {
            let column = &self.columns[at].source;
            let what = format!("a value of column {column} cannot be compared");
            self.error(what, "test another column").at(column)
        })
    }

    pub(super) fn position(&self, column: &str) -> Option<usize> {
        self.columns.iter().position(|own| own.source == column)
    }

    /// Returns an error about one of the table's records.
    pub(super) fn error(&self, what: impl Into<String>, remedy: &str) -> ShapeError {
        match (&self.filter, self.entries.first()) {
            (Some(filter), _) => ShapeRule::Where.error(&filter.table, what, remedy),
            (None, Some(entry)) => entry.first_rule().error(&entry.table, what, remedy),
            (None, None) => ShapeRule::Columns.error(&self.source.table, what, remedy),
        }
    }
}
