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

/// The start of the name that Oracle gives an unused column. Such a column may have been excluded.
const UNUSED_COLUMN: &str = "\"SYS_C";

/// Maps each captured column's name to an optional hash function. If there is a hash function, the
/// column's values must be hashed before they are buffered.
type CapturedColumns = HashMap<String, Option<Hash>>;

/// The captured columns of one table version.
struct VersionColumns {
    captured: CapturedColumns,
    has_hidden: bool,
}

/// Removes or hashes the values of excluded and masked columns in redo SQL.
pub(super) struct ColumnRedactor {
    filter: ColumnFilter,
    quoting: Quoting,
    captured: HashMap<(Arc<TableName>, u32), VersionColumns>,
}

impl ColumnRedactor {
    pub(super) fn new(filter: ColumnFilter, quoting: Quoting) -> Self {
        Self { filter, quoting, captured: HashMap::new() }
    }

    /// Removes the cached lists of captured columns for all versions of a table.
    pub(super) fn forget(&mut self, table: &TableName) {
        self.captured.retain(|(known, _), _| **known != *table);
    }

    /// Rewrites a change's SQL if its table has excluded, masked or unused columns.
    pub(super) fn apply(
        &mut self,
        change: &mut Change,
        layouts: &Layouts,
    ) -> Result<(), OracleError> {
        if self.filter.is_empty() || change.sql.trim().is_empty() {
            return Ok(());
        }

        let key = (Arc::clone(&change.table), change.table_version);
        let VersionColumns { captured, has_hidden } = match self.captured.entry(key) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let version = layouts.numbered(&change.table, change.table_version)?;
                let kept = version.columns.iter().filter_map(|column| {
                    let hash = hash_of(&self.filter, version, column);
                    let is_kept = hash.is_some() || !layouts.withholds(version, &column.name);
                    is_kept.then(|| (column.name.clone(), hash))
                });
                let has_hidden = layouts.has_excluded(version);
                new.insert(VersionColumns { captured: kept.collect(), has_hidden })
            }
        };
        if *has_hidden || change.sql.contains(UNUSED_COLUMN) {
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
    match change.image {
        Image::Statement => {
            let mut row = read_row(&change.sql, quoting).ok()?;
            withhold(&mut row.before, captured);
            withhold(&mut row.after, captured);
            Some(row.to_sql())
        }
        Image::Locator => {
            let block = read_lob(&change.sql).ok()?;
            let mut written = WrittenColumn { column: block.column?, row: block.row? };
            withhold(&mut written.row.before, captured);
            Some(written.to_sql())
        }
    }
}

/// Replaces the values of hidden columns by their hash or by a mark.
fn withhold(columns: &mut Columns<'_>, captured: &CapturedColumns) {
    for (name, value) in columns {
        match captured.get(&**name) {
            Some(None) => {}
            Some(Some(hash)) => *value = hashed(hash, value),
            // Not NULL, which would be taken for the value if the column is captured again before the commit.
            None => *value = Literal::Unsupported,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::sample;
    use crate::{Cursor, Marks, Scn, Verb};

    #[test]
    fn an_unused_column_is_withheld_although_its_table_has_no_hidden_one_left() {
        let mut layouts = sample::layouts();
        layouts.restore([sample::version(1, 1)], &Cursor { scn: Scn(1), marks: Marks::None });
        let filter = ColumnFilter::new(&[r"HR\.T\.PIN".to_owned()], false).unwrap();
        let mut change = Change {
            at: sample::point(1, 2, 2),
            verb: Verb::Delete,
            table: Arc::new(sample::table()),
            table_version: 1,
            row_id: "".into(),
            image: Image::Statement,
            sql:
                r#"delete from "HR"."T" where "ID" = '7' and "SYS_C00002_25010112:00:00$" = 'pin'"#
                    .into(),
            lobs: Vec::new(),
        };

        ColumnRedactor::new(filter, Quoting::Strict).apply(&mut change, &layouts).unwrap();
        assert!(change.sql.contains("'7'") && !change.sql.contains("pin"), "{}", change.sql);
    }
}
