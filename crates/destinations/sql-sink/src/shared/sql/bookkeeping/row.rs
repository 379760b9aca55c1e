//! The parser and the printer of a whole row of `highwater_tables`.

use super::RowKey;
use crate::shared::types::Engine;

/// The SQL condition for the rows that are not notes.
pub(crate) const IS_REGISTRATION: &str = "source_table <> ''";

/// A row of `highwater_tables`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StoredRow {
    /// The name of the sink that the row belongs to.
    pub(crate) connector: String,
    pub(crate) contents: RowContents,
}

/// The contents of a row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RowContents {
    Registration(Registration),
    /// A note and its text, which is usually JSON. The key is never [`RowKey::Registration`].
    Note(RowKey, String),
    /// A note of a newer release. It means nothing here, but no other row can take its name.
    Unknown {
        name: String,
        text: String,
    },
}

/// Reserves a target table for the rows of one source table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Registration {
    /// The name of the target table.
    pub(crate) table: String,
    /// The source connector's `topic.prefix`.
    pub(crate) server: String,
    /// The full name of the source table.
    pub(crate) source: String,
}

impl RowContents {
    pub(crate) fn note(key: RowKey, text: &str) -> Self {
        Self::Note(key, text.to_owned())
    }

    /// Returns the key, unless the row is an unknown note.
    pub(crate) fn key(&self) -> Option<RowKey> {
        match self {
            Self::Registration(it) => Some(RowKey::Registration(it.table.clone())),
            Self::Note(key, _) => Some(key.clone()),
            Self::Unknown { .. } => None,
        }
    }

    /// Returns the value of the column `target_table`.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Registration(it) => it.table.clone(),
            Self::Note(key, _) => key.to_string(),
            Self::Unknown { name, .. } => name.clone(),
        }
    }

    /// Returns the value of the column `source_name`.
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Registration(it) => &it.server,
            Self::Note(_, text) | Self::Unknown { text, .. } => text,
        }
    }

    /// Returns the value of the column `source_table`.
    pub(crate) fn source_table(&self) -> &str {
        match self {
            Self::Registration(it) => &it.source,
            Self::Note(..) | Self::Unknown { .. } => "",
        }
    }
}

impl StoredRow {
    /// The columns in the order in which rows are parsed and printed.
    pub(crate) const COLUMNS: &str = "connector, target_table, source_name, source_table";

    pub(crate) fn note(connector: &str, key: RowKey, text: &str) -> Self {
        Self { connector: connector.to_owned(), contents: RowContents::note(key, text) }
    }

    /// Parses the result of a query for [`Self::COLUMNS`].
    pub(crate) fn parse_all(rows: Vec<Vec<String>>) -> Vec<Self> {
        rows.into_iter().flat_map(<[String; 4]>::try_from).map(Self::parse).collect()
    }

    pub(super) fn parse([connector, name, text, source_table]: [String; 4]) -> Self {
        // A table can have any name, also that of a note, so only `source_table` tells them apart.
        let contents = if !source_table.is_empty() {
            RowContents::Registration(Registration {
                table: name,
                server: text,
                source: source_table,
            })
        } else if let Some(key) = RowKey::parse_note(&name) {
            RowContents::Note(key, text)
        } else {
            RowContents::Unknown { name, text }
        };
        Self { connector, contents }
    }

    /// Returns the values of [`Self::COLUMNS`].
    pub(super) fn columns(&self) -> [String; 4] {
        let Self { connector, contents } = self;
        [
            connector.clone(),
            contents.name(),
            contents.text().to_owned(),
            contents.source_table().to_owned(),
        ]
    }

    /// Returns the row for a `VALUES` list. `quote` writes a literal: the sink's sessions treat
    /// backslashes differently from those of a command.
    pub(crate) fn values(&self, quote: impl Fn(&str) -> String) -> String {
        format!("({})", self.columns().map(|value| quote(&value)).join(", "))
    }

    /// Returns the statement that inserts this note into `table`, or replaces its text.
    pub(crate) fn upsert(
        &self,
        engine: Engine,
        table: &str,
        quote: impl Fn(&str) -> String,
    ) -> String {
        let on_conflict = match engine {
            Engine::Postgres => "ON CONFLICT (target_table, connector) DO UPDATE SET",
            Engine::MySql => "ON DUPLICATE KEY UPDATE",
        };
        let text = quote(self.contents.text());
        format!(
            "INSERT INTO {table} ({}) VALUES {} {on_conflict} source_name = {text}",
            Self::COLUMNS,
            self.values(quote)
        )
    }
}
