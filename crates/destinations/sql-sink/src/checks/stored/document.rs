//! Stores JSON of any size in a sink's rows of `highwater_tables`.

use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::CommandError;
use highwater_verify::{Database, Engine};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::has_table;
use crate::shared::sql::bookkeeping::{
    Document, RowGroup, RowKey, StoredRow, TABLES, split_into_parts,
};

/// A JSON value that is split across numbered rows.
pub(crate) struct StoredDocument<'a> {
    pub(crate) document: Document,
    pub(crate) sink: &'a str,
}

impl StoredDocument<'_> {
    pub(crate) async fn read<T: DeserializeOwned>(
        &self,
        target: &mut Database,
    ) -> Result<Option<T>, CommandError> {
        if !has_table(target, TABLES).await? {
            return Ok(None);
        }

        let sql = format!(
            "SELECT source_name FROM {TABLES} WHERE connector = {} AND {} ORDER BY target_table",
            target.engine.literal(self.sink),
            RowGroup::Document(self.document).condition()
        );
        let json = target.rows(&sql).await?.concat().concat();

        // The last parts of a longer, earlier version may follow the value.
        Ok(T::deserialize(&mut serde_json::Deserializer::from_str(&json)).ok())
    }

    /// Replaces the document with one statement.
    pub(crate) async fn store(
        &self,
        target: &Endpoint,
        value: &impl Serialize,
    ) -> Result<(), CommandError> {
        let engine = target.engine;
        let json = serde_json::to_string(value).unwrap_or_default();
        let mut rows = Vec::new();
        for (part, text) in split_into_parts(&json).into_iter().enumerate() {
            let key = RowKey::Document { document: self.document, part };
            rows.push(StoredRow::note(self.sink, key, text).values(|value| engine.literal(value)));
        }

        let on_conflict = match engine {
            Engine::Postgres => {
                "ON CONFLICT (target_table, connector) DO UPDATE SET source_name = excluded.source_name"
            }
            Engine::MySql => "ON DUPLICATE KEY UPDATE source_name = VALUES(source_name)",
        };
        let sql = format!(
            "INSERT INTO {TABLES} ({}) VALUES {} {on_conflict}",
            StoredRow::COLUMNS,
            rows.join(", ")
        );
        target.connect_writable(STATEMENT_TIMEOUT).await?.rows(&sql).await?;
        Ok(())
    }
}
