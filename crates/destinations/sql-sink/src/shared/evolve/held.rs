//! Lists the adopted tables and columns that the source has dropped. An object is adopted if it existed
//! before the sink. It holds data that Highwater did not write, so its drop waits for consent (rule R14).

use std::fmt;

use sha2::{Digest as _, Sha256};

use super::mapping::{MappedColumnState, TableMapping, placeholder_name};
use crate::shared::record::TableName;
use crate::shared::sql::{SinkDialect as _, Table};
use crate::shared::types::Engine;

/// A drop that waits for consent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HeldDrop {
    pub(crate) mapping_id: String,
    pub(crate) table: TableName,
    /// `None` if the whole table is dropped.
    pub(crate) column: Option<String>,
    /// The word with which an operator consents. It is derived from ids, which are never used again,
    /// so it covers no later object of the same name (rule R15).
    pub(crate) code: String,
}

impl HeldDrop {
    pub(crate) fn sql(&self, engine: Engine) -> String {
        let table = engine.qualified(&self.table);
        match &self.column {
            Some(column) => format!("ALTER TABLE {table} DROP COLUMN {}", engine.quoted(column)),
            None => format!("DROP TABLE {table}"),
        }
    }
}

impl fmt::Display for HeldDrop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.column {
            Some(column) => write!(f, "column {column} of {}", self.table),
            None => write!(f, "table {}", self.table),
        }
    }
}

impl TableMapping {
    /// Returns the mapping of a table that keeps adopted rows of the table `name` until their drop has
    /// consent. `occasion` must differ for each removal of rows.
    pub(crate) fn held(name: &TableName, occasion: &str) -> Self {
        let mut mapping = Self {
            id: format!("{name} {occasion}"),
            wanted: name.clone(),
            is_dropped: true,
            is_held: true,
            ..Self::default()
        };
        mapping.table = mapping.placeholder_table_name();
        mapping
    }

    /// Records that the table and its mapped columns were there before the sink.
    pub(crate) fn mark_adopted(&mut self) {
        self.is_adopted = true;
        for source in self.columns.iter_mut().filter_map(|column| column.holds.as_mut()) {
            source.is_adopted = true;
        }
    }

    pub(crate) fn adopted_columns(&self) -> Vec<String> {
        let columns = self.columns.iter();
        let adopted = columns.filter(|it| it.holds.as_ref().is_some_and(|own| own.is_adopted));
        adopted.map(|column| column.name.clone()).collect()
    }

    pub(crate) fn held_drops(&self) -> Vec<HeldDrop> {
        if self.is_dropped {
            return if self.is_held { vec![self.held_drop(None, "")] } else { Vec::new() };
        }

        let mut drops = Vec::new();
        for column in &self.columns {
            if let Some(source) = &column.holds
                && source.is_adopted
                && source.state == MappedColumnState::Obsolete
            {
                drops.push(self.held_drop(Some(column.name.clone()), &source.id));
            }
        }
        drops
    }

    fn held_drop(&self, column: Option<String>, column_id: &str) -> HeldDrop {
        let digest = Sha256::digest(format!("{}\0{column_id}", self.id));
        HeldDrop {
            mapping_id: self.id.clone(),
            table: self.table.clone(),
            column,
            code: base16ct::lower::encode_string(&digest[..6]),
        }
    }

    /// Forgets the held column `name`, which `table` no longer has.
    pub(crate) fn forget_column(&mut self, engine: Engine, name: &str, table: &Table) {
        let Some(at) = self.columns.iter().position(|column| column.name == name) else { return };
        if let Some(source) = &self.columns[at].holds {
            // MySQL has committed a rename that the sink has yet to record.
            if table.column(engine, &placeholder_name(&source.name, &source.id)).is_some() {
                return;
            }
        }

        self.columns.remove(at);

        // MySQL numbers columns by position, so the later ones move up.
        if engine == Engine::MySql {
            for later in &mut self.columns[at..] {
                later.number = later.number.saturating_sub(1);
            }
        }
    }
}
