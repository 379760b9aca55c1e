//! Claims the file, writes to a copy in memory, and commits that copy.

use std::io;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use highwater_connector::ConnectorError;
use highwater_destination::ErrorCodes;
use highwater_table_sink::keyed::{Key, KeyPage, KeyedStore, Row, Space, Table, Write};
use serde_json::Value;
use uuid::Uuid;

use crate::file::{self, Contents, StoredTable};

pub(crate) type Result<T, E = ConnectorError> = std::result::Result<T, E>;

fn retry(cause: impl ToString) -> ConnectorError {
    JsonStore::ERRORS.interrupted(cause.to_string())
}

fn key_text(key: &[String]) -> String {
    Value::from(key).to_string()
}

/// The target of one connector.
#[derive(Clone)]
pub struct JsonStore {
    path: PathBuf,
    contents: Contents,
}

impl JsonStore {
    /// Creates the store of a file that the server's allow-list has accepted.
    pub fn new(path: PathBuf) -> Self {
        Self { path, contents: Contents::default() }
    }

    fn stored(&mut self, table: &Table) -> &mut StoredTable {
        self.contents.tables.entry(table.name.clone()).or_default()
    }

    /// Works on the file without blocking the runtime.
    async fn with_file<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let path = self.path.clone();
        tokio::task::spawn_blocking(move || work(&path)).await.map_err(retry)?.map_err(retry)
    }
}

#[async_trait]
impl KeyedStore for JsonStore {
    const ERRORS: ErrorCodes = ErrorCodes::new("JSON_RETRY", "JSON_POSITION_LOST", "the file");
    const REJECTED: &'static str = "JSON_REJECTED";
    const IS_ATOMIC: bool = true;

    async fn state(&mut self) -> Result<Option<String>> {
        Ok(self.with_file(file::read).await?.state)
    }

    async fn claim(&mut self) -> Result<()> {
        let take_over = |stored| Some(Contents { claim: Uuid::new_v4().to_string(), ..stored });
        let claimed = self.with_file(move |path| file::update(path, take_over)).await?;
        self.contents = claimed.unwrap_or_default();
        Ok(())
    }

    async fn get(&mut self, table: &Table, keys: &[Key]) -> Result<Vec<Option<Row>>> {
        let rows = &self.stored(table).rows;
        let documents = keys.iter().map(|key| rows.get(&key_text(key)));
        Ok(documents.map(|document| Some(file::row_of(table, document?))).collect())
    }

    async fn write(&mut self, table: &Table, space: Space, writes: Vec<Write>) -> Result<()> {
        let StoredTable { rows, unconfirmed } = self.stored(table);
        for (key, row) in writes {
            let key = key_text(&key);
            match (space, row) {
                (Space::Rows, Some(row)) => drop(rows.insert(key, file::document_of(table, row))),
                (Space::Rows, None) => drop(rows.remove(&key)),
                (Space::Unconfirmed, Some(_)) => drop(unconfirmed.insert(key)),
                (Space::Unconfirmed, None) => drop(unconfirmed.remove(&key)),
            }
        }
        Ok(())
    }

    async fn list(&mut self, table: &Table, space: Space, _: Option<&str>) -> Result<KeyPage> {
        let stored = self.stored(table);
        let texts: Vec<_> = match space {
            Space::Rows => stored.rows.keys().collect(),
            Space::Unconfirmed => stored.unconfirmed.iter().collect(),
        };
        // All keys are in memory anyway, so one page has them all.
        let keys = texts.into_iter().map(|text| serde_json::from_str(text));
        Ok(KeyPage::new(keys.collect::<Result<_, _>>().map_err(retry)?, None))
    }

    async fn commit(&mut self, state: &str) -> Result<()> {
        let next = Contents { state: Some(state.to_owned()), ..self.contents.clone() };
        let if_owner = move |stored: Contents| (stored.claim == next.claim).then_some(next);
        let stored = self.with_file(move |path| file::update(path, if_owner)).await?;
        stored.map(drop).ok_or_else(|| retry("another task has claimed the file, or it is gone"))
    }

    fn check_row(&self, table: &Table, row: &[Option<String>]) -> Result<(), String> {
        for (column, value) in table.columns.iter().zip(row) {
            let is_invalid = value.as_ref().is_some_and(|text| text.parse::<i64>().is_err());
            if column.source_type == "integer" && is_invalid {
                return Err(format!("column {} is not an integer", column.name));
            }
        }
        Ok(())
    }
}
