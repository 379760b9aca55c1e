//! A setting that gives some tables a text each. No I/O.

use std::collections::BTreeMap;

use highwater_connector::{Config, Problem, name_parts};

use crate::keyed::Table;

/// The entries of a JSON object whose names are those of tables, with or without their schemas.
#[derive(Clone, Default)]
pub struct TableMap {
    key: &'static str,
    entries: BTreeMap<String, String>,
}

impl TableMap {
    /// Reads the setting `key`, which may be empty.
    ///
    /// # Errors
    /// If it is not a JSON object of strings.
    pub fn read(config: &Config, key: &'static str) -> Result<Self, Problem> {
        let entries = serde_json::from_str(config.given(key).unwrap_or("{}"))
            .map_err(|_| Problem::new(key, r#"must have the form {"TABLE": "TEXT"}"#))?;
        Ok(Self { key, entries })
    }

    /// Returns the text for a qualified name. The entry that names most of its parts wins.
    pub fn get(&self, table: &str) -> Option<&str> {
        let matching = self.entries().filter(|(entry, _)| names(entry, table));
        matching.max_by_key(|(entry, _)| name_parts(entry).len()).map(|(_, text)| text)
    }

    /// Returns the tables as they are written, each with its text.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries.iter().map(|(table, text)| (table.as_str(), text.as_str()))
    }

    /// Compares the entries with a destination's tables.
    ///
    /// # Errors
    /// If an entry names none of them.
    pub fn check(&self, tables: &[Table]) -> Result<(), Problem> {
        for (entry, _) in self.entries() {
            if !tables.iter().any(|table| names(entry, &table.name)) {
                let message = format!(
                    "has an entry for {entry:.100}, which is not a table of this destination; a \
                     renamed table needs its new name"
                );
                return Err(Problem::new(self.key, message));
            }
        }
        Ok(())
    }
}

/// Returns true if `entry` has the last parts of a table's qualified name.
fn names(entry: &str, table: &str) -> bool {
    let written = name_parts(entry);
    !written.is_empty() && name_parts(table).ends_with(&written)
}
