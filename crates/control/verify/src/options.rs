//! The settings of a comparison.

use std::sync::Arc;
use std::time::Duration;

use highwater_database::conversion::Rules;

use crate::catalog::Table;
use crate::changes::Changes;
use crate::pair::Pair;
use crate::shape::CopyShapes;
use crate::{Error, TableName};

/// The settings of a comparison.
#[derive(Clone, Debug)]
pub struct Options {
    /// Maximum number of rows covered by one checksum.
    pub chunk_rows: u64,
    /// The time for which a difference must last before it is reported.
    pub recheck: Duration,
    /// The timeout of each statement.
    pub statement_timeout: Duration,
    /// The maximum number of keys listed in each table's report.
    pub max_keys: usize,
    /// The sink's `table.name.format`.
    pub table_format: Option<String>,
    /// Columns to leave out, as `COLUMN`, `TABLE.COLUMN` or `SCHEMA.TABLE.COLUMN`.
    pub ignored_columns: Vec<String>,
}

/// The settings of a comparison with a copy that a SQL sink has filtered or converted.
#[derive(Clone, Debug, Default)]
pub struct CopyOptions {
    /// The settings that apply to any comparison.
    pub base: Options,
    /// The names of the only columns to compare. Empty means all columns.
    pub only_columns: Vec<String>,
    /// Whether the ignored columns are known to include all that the pipeline excludes or masks.
    pub ignores_all_hidden: bool,
    /// The sink's conversion rules, which are applied to the source's values.
    pub rules: Rules,
    /// Whether a [streamed target](crate::StreamedTarget) has NULL for dates and decimals that its
    /// types cannot hold, such as `infinity`.
    pub has_null_for_unfit: bool,
    /// Whether the target's rows expire, so that a missing one is no difference.
    pub allows_missing_rows: bool,
    /// Whether the sink writes the names of tables and columns in lower case.
    pub folds_names: bool,
    /// Whether the sink truncates the fractional seconds of a [`crate::RowSource`] to the precision
    /// of their columns.
    pub truncates_times: bool,
    /// The only rows that [`crate::compare_copy`] compares in tables with a key. `None` means all.
    pub changes: Option<Arc<Changes>>,
    /// The sink's conditions, masks and new names.
    pub shapes: CopyShapes,
}

impl From<Options> for CopyOptions {
    fn from(base: Options) -> Self {
        Self { base, ..Self::default() }
    }
}

impl CopyOptions {
    /// Returns true if a column of a source table is left out of the comparison.
    pub fn ignores(&self, table: &TableName, column: &str) -> bool {
        self.base.ignored_columns.iter().any(|ignored| table.is_column(column, ignored))
            || !self.only_columns.is_empty() && self.only_columns.iter().all(|only| only != column)
    }

    pub(crate) fn pair(
        &self,
        name: &TableName,
        source: &Table,
        target: &Table,
    ) -> Result<Pair, Error> {
        let shape = self.shapes.of(name)?;
        let mut target = target.clone();
        if self.folds_names {
            target =
                target.with_names_of(source.columns.iter().map(|it| shape.copy_name(&it.name)));
        }

        let mut pair =
            Pair::new(source, &target, self.rules, shape, |column| self.ignores(name, column))?;
        pair.shape_queries(source)?;
        Ok(pair)
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            chunk_rows: 10_000,
            recheck: Duration::from_secs(30),
            statement_timeout: Duration::from_mins(1),
            max_keys: 20,
            table_format: None,
            ignored_columns: Vec::new(),
        }
    }
}
