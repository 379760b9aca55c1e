//! One version of a source table, and the reading of its rows.

use std::borrow::Cow;

use highwater_cdc::apply::{self, Images, Members, ROW_ID, row_id, runs_action};
use highwater_cdc::decode::ChangeEvent;
use highwater_cdc::schema::is_excluded;
use highwater_connector::{CascadeColumn, Column, Dialect, TableDescription};
use serde_json::value::RawValue;

use super::errors::{Result, bad_record};

pub(super) type Cell<'a> = apply::Cell<Cow<'a, str>>;

/// The old and the new row of a record, with one cell for each column of its [`Layout`].
#[derive(Default)]
pub(super) struct Rows<'a> {
    pub(super) before: Option<Vec<Cell<'a>>>,
    pub(super) after: Option<Vec<Cell<'a>>>,
}

impl<'a> Rows<'a> {
    pub(super) fn images(&mut self) -> Images<'_, Cow<'a, str>> {
        Images { before: self.before.as_deref_mut(), after: self.after.as_deref_mut() }
    }
}

/// The columns and key of one version of a source table, without its excluded columns.
pub(super) struct Layout {
    pub(super) description: TableDescription,
    pub(super) dialect: Option<Dialect>,
    /// Whether the records are keyed by Oracle's ROWID.
    pub(super) has_row_id: bool,
    pub(super) names: Vec<String>,
    /// The indexes of the key columns.
    pub(super) key: Vec<usize>,
}

impl Layout {
    pub(super) fn new(
        mut description: TableDescription,
        dialect: Option<Dialect>,
        has_row_id: bool,
    ) -> Self {
        let columns = &mut description.columns;
        columns.retain(|column| !is_excluded(&description.identity, column));
        if has_row_id && !columns.iter().any(|column| column.key) {
            columns.push(Column { name: ROW_ID.to_owned(), key: true, ..Column::default() });
        }
        let names = columns.iter().map(|column| column.name.clone()).collect();
        let key = (0..columns.len()).filter(|at| columns[*at].key).collect();
        Self { description, dialect, has_row_id, names, key }
    }

    pub(super) fn read<'a>(&self, event: &ChangeEvent<'a>, placeholder: &str) -> Result<Rows<'a>> {
        let row = |image| {
            let mut row = vec![Cell::Missing; self.names.len()];
            self.fill(&mut row, image)?;
            row_id(event).map_or(Ok(()), |key| self.fill(&mut row, key)).map(|()| row)
        };
        let mut rows = Rows {
            before: event.envelope.before.map(row).transpose()?,
            after: event.envelope.after.map(row).transpose()?,
        };
        if !event.states.is_empty() {
            rows.images().remove_placeholders(&self.names, &event.states, placeholder);
        }
        Ok(rows)
    }

    fn fill<'a>(&self, row: &mut [Cell<'a>], image: &'a RawValue) -> Result<()> {
        let mut next = 0;
        for member in Members::of(image) {
            let (name, cell) = member.map_err(|invalid| bad_record(invalid.to_string()))?;
            // Columns arrive in the table's order, so the search usually ends at once.
            let at = (next..row.len()).chain(0..next).find(|at| self.names[*at] == name);
            let at = at.ok_or_else(|| {
                bad_record(format!("the table's description has no column {name}"))
            })?;
            row[at] = cell;
            next = at + 1;
        }
        Ok(())
    }

    /// Returns true if a change may have run a foreign key action that the source does not log.
    pub(super) fn cascades(&self, rows: &Rows<'_>) -> bool {
        let TableDescription { identity, columns, .. } = &self.description;
        let Some(old) = &rows.before else { return false };
        let index_of = |wanted: &CascadeColumn| {
            columns.iter().position(|column| column.id.as_ref() == Some(&wanted.id))
        };
        let mut own =
            identity.cascades.iter().filter(|key| identity.id.as_ref() == Some(&key.parent_id));
        own.any(|key| runs_action(key, old, rows.after.as_deref(), index_of))
    }
}
