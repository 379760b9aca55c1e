//! Removes the values of excluded columns (`cdc.columns.exclude`) before a change is buffered,
//! because its SQL may be spilled to disk or written to the journal.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use highwater_cdc::columns::Hash;

use crate::delivery::{hash_of, hashed, marked};
use crate::mining::table_filter::ColumnFilter;
use crate::schema::Layouts;
use crate::statement::{Columns, Literal, Quoting, WrittenColumn, read_lob, read_row};
use crate::{Change, Image, LobColumn, LobValue, OracleError, TableName};

/// Placeholder text that replaces redo SQL that cannot be parsed. The placeholder cannot be parsed
/// either, so it causes an error if its transaction commits.
const WITHHELD: &str = "(withheld)";

/// Maps each captured column's name to an optional hash function. If there is a hash function, the
/// column's values must be hashed before they are buffered.
type CapturedColumns = HashMap<String, Option<Hash>>;

/// Removes or hashes the values of excluded and masked columns in redo SQL.
pub(super) struct ColumnRedactor {
    filter: ColumnFilter,
    quoting: Quoting,
    /// The captured columns of each table version. `None` if all columns are captured.
    captured: HashMap<(Arc<TableName>, u32), Option<CapturedColumns>>,
}

impl ColumnRedactor {
    pub(super) fn new(filter: ColumnFilter, quoting: Quoting) -> Self {
        Self { filter, quoting, captured: HashMap::new() }
    }

    /// Removes the cached lists of captured columns for all versions of a table.
    pub(super) fn forget(&mut self, table: &TableName) {
        self.captured.retain(|(known, _), _| **known != *table);
    }

    /// Rewrites a change's SQL if its table has excluded or masked columns.
    pub(super) fn apply(
        &mut self,
        change: &mut Change,
        layouts: &Layouts,
    ) -> Result<(), OracleError> {
        if self.filter.is_empty() || change.sql.trim().is_empty() {
            return Ok(());
        }

        let captured = match self.captured.entry((Arc::clone(&change.table), change.table_version))
        {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let version = layouts.numbered(&change.table, change.table_version)?;
                let kept = version.columns.iter().filter_map(|column| {
                    let hash = hash_of(&self.filter, version, column);
                    let is_kept = hash.is_some() || !layouts.withholds(version, &column.name);
                    is_kept.then(|| (column.name.clone(), hash))
                });
                new.insert(layouts.has_excluded(version).then(|| kept.collect()))
            }
        };
        if let Some(captured) = captured {
            let text = redacted_sql(change, captured, self.quoting);
            change.sql = text.map_or_else(|| WITHHELD.into(), Into::into);
            for LobColumn { column, value, .. } in &mut change.lobs {
                if let (Some(Some(hash)), LobValue::Text(text)) = (captured.get(column), value) {
                    *text = marked(&hash.of(text));
                }
            }
        }
        Ok(())
    }
}

/// Returns a change's SQL without the values of hidden columns, or `None` if it cannot be parsed.
fn redacted_sql(change: &Change, captured: &CapturedColumns, quoting: Quoting) -> Option<String> {
    // Not NULL, which would be taken for the value if the column is captured again before the commit.
    let withhold = |columns: &mut Columns<'_>| {
        for (name, value) in columns {
            match captured.get(&**name) {
                Some(None) => {}
                Some(Some(hash)) => *value = hashed(hash, value),
                None => *value = Literal::Unsupported,
            }
        }
    };
    match change.image {
        Image::Statement => {
            let mut row = read_row(&change.sql, quoting).ok()?;
            withhold(&mut row.before);
            withhold(&mut row.after);
            Some(row.to_sql())
        }
        Image::Locator => {
            let block = read_lob(&change.sql).ok()?;
            let mut written = WrittenColumn { column: block.column?, row: block.row? };
            withhold(&mut written.row.before);
            Some(written.to_sql())
        }
    }
}
