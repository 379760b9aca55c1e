//! Parses a setting that maps tables to texts, such as `{"orders": "order:{id}"}`. No I/O.

use std::collections::BTreeMap;

use highwater_connector::{Config, Problem, name_parts};
use highwater_pipeline_traits::kind::names_table;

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

    /// Returns the text for a qualified name. If several entries match, `shop.orders` wins over
    /// `orders`, and then an exact match over one that differs in case.
    pub fn get(&self, table: &str) -> Option<&str> {
        let matching = self.entries().filter(|(entry, _)| names_table(entry, table));
        let best = matching.max_by_key(|(entry, _)| {
            let written = name_parts(entry);
            (written.len(), name_parts(table).ends_with(&written))
        });
        best.map(|(_, text)| text)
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
            if !tables.iter().any(|table| names_table(entry, &table.name)) {
                let message = format!(
                    "has an entry for {entry:.100}, which is not a table of this destination; a \
                     renamed table needs its new name, and a partitioned one the source's setting \
                     publish.via.partition.root"
                );
                return Err(Problem::new(self.key, message));
            }
        }
        Ok(())
    }
}
