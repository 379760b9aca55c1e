//! One version of a table, and the reading of its rows. No I/O.

use std::borrow::Cow;

use highwater_cdc::apply::{Cell, Images, Members, join_keys, key_text, reached_keys, runs_action};
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::schema::internal::is_excluded;
use highwater_connector::text::row_data;
use highwater_connector::{CascadeColumn, TableDescription};
use serde_json::value::RawValue;

use super::{Key, Table};

/// The default of the sources' `unavailable.value.placeholder`.
const PLACEHOLDER: &str = "__debezium_unavailable_value";

pub(super) type Cells<'a> = Vec<Cell<Cow<'a, str>>>;

/// The old and the new row of a change, with a cell for each column.
pub(super) struct ChangedRows<'a> {
    pub(super) before: Option<Cells<'a>>,
    pub(super) after: Option<Cells<'a>>,
}

pub(super) struct Layout {
    pub(super) copy: Table,
    pub(super) description: TableDescription,
    names: Vec<String>,
    key: Vec<usize>,
}

impl Layout {
    /// Creates the layout of the copy `name`, without the excluded columns.
    pub(super) fn new(name: String, mut description: TableDescription) -> Self {
        let columns = &mut description.columns;
        columns.retain(|column| !is_excluded(&description.identity, column));
        Self {
            names: columns.iter().map(|column| column.name.clone()).collect(),
            key: (0..columns.len()).filter(|at| columns[*at].key).collect(),
            copy: Table { name, columns: columns.clone() },
            description,
        }
    }

    pub(super) const fn has_key(&self) -> bool {
        !self.key.is_empty()
    }

    /// Reads the rows of an event, or returns the reason why they are invalid.
    pub(super) fn rows<'a>(&self, event: &ChangeEvent<'a>) -> Result<ChangedRows<'a>, String> {
        // Only an update, or a record that says so, can lack a value.
        let is_whole = event.operation != Operation::Update && event.states.is_empty();
        let absent = if is_whole { Cell::Null } else { Cell::Missing };
        let mut before =
            event.envelope.before.map(|it| self.row(it, &Cell::Missing)).transpose()?;
        let mut after = event.envelope.after.map(|it| self.row(it, &absent)).transpose()?;

        if !event.states.is_empty() {
            let images = Images { before: before.as_deref_mut(), after: after.as_deref_mut() };
            images.remove_placeholders(&self.names, &event.states, PLACEHOLDER);
        }
        if let (Some(before), Some(after)) = (&mut before, &mut after) {
            join_keys(&self.key, before, after);
        }
        Ok(ChangedRows { before, after })
    }

    fn row<'a>(
        &self,
        image: &'a RawValue,
        absent: &Cell<Cow<'a, str>>,
    ) -> Result<Cells<'a>, String> {
        let mut row = vec![absent.clone(); self.names.len()];
        let mut next = 0;
        for member in Members::of(image) {
            let (name, cell) = member.map_err(|error| error.to_string())?;
            // The members are usually in the order of the columns.
            let at = (next..row.len()).chain(0..next).find(|at| self.names[*at] == name);
            let at = at.ok_or_else(|| format!("column {name} is not described"))?;
            row[at] = cell;
            next = at + 1;
        }
        Ok(row)
    }

    pub(super) fn key_of(&self, row: &Cells<'_>) -> Result<Key, String> {
        let parts = self.key.iter().map(|at| row[*at].text().map(str::to_owned));
        parts.collect::<Option<_>>().ok_or_else(|| "its key has no value".to_owned())
    }

    /// Names a row for an error message.
    pub(super) fn subject(&self, row: &Cells<'_>) -> String {
        if !self.has_key() {
            return "the row".to_owned();
        }
        let key = key_text(&self.names, &self.key, row);
        format!("the row with key {}", row_data(format_args!("{key:.200}")))
    }

    /// Returns the tables that a change may have altered through foreign keys, without any record.
    pub(super) fn cascades(&self, rows: &ChangedRows<'_>) -> Vec<&str> {
        let TableDescription { identity, columns, .. } = &self.description;
        let Some(before) = &rows.before else { return Vec::new() };

        let index_of = |wanted: &CascadeColumn| {
            columns.iter().position(|column| column.id.as_ref() == Some(&wanted.id))
        };
        let keys = Vec::from_iter(&identity.cascades);
        let direct = keys.iter().enumerate().filter(|(_, key)| {
            Some(&key.parent_id) == identity.id.as_ref()
                && runs_action(key, before, rows.after.as_deref(), index_of)
        });
        let reached = direct.flat_map(|(first, _)| reached_keys(&keys, first));
        reached.map(|at| keys[at].table.as_str()).collect()
    }
}
