//! Claims the file, writes to a copy in memory, and commits that copy.

use std::io;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use highwater_connector::ConnectorError;
use highwater_keyed_sink::keyed::{
    Address, Field, IdFormat, IdPage, KeyedStore, Rejection, Space, Table, Write,
};
use highwater_sink_task::ErrorCodes;
use serde_json::value::RawValue;
use uuid::Uuid;

use crate::file::{self, Contents, StoredTable};

pub(crate) type Result<T, E = ConnectorError> = std::result::Result<T, E>;

fn retry(cause: impl ToString) -> ConnectorError {
    JsonStore::ERRORS.interrupted(cause.to_string())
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
        self.contents.tables.entry(table.address.container.clone()).or_default()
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

    fn locate(&self, name: &str, _: &[Field]) -> Result<Address, String> {
        Ok(Address::new(name.to_owned(), IdFormat::default()))
    }

    async fn state(&mut self) -> Result<Option<String>> {
        Ok(self.with_file(file::read).await?.state)
    }

    async fn claim(&mut self) -> Result<()> {
        let take_over = |stored| Some(Contents { claim: Uuid::new_v4().to_string(), ..stored });
        let claimed = self.with_file(move |path| file::update(path, take_over)).await?;
        self.contents = claimed.unwrap_or_default();
        Ok(())
    }

    async fn get(&mut self, table: &Table, ids: &[String]) -> Result<Vec<Option<String>>> {
        let rows = &self.stored(table).rows;
        Ok(ids.iter().map(|id| rows.get(id).map(ToString::to_string)).collect())
    }

    async fn write(
        &mut self,
        table: &Table,
        space: Space,
        writes: &[Write],
    ) -> Result<Vec<Rejection>> {
        let StoredTable { rows, unconfirmed } = self.stored(table);
        for (id, document) in writes.iter().cloned() {
            match (space, document) {
                (Space::Unconfirmed, Some(_)) => drop(unconfirmed.insert(id)),
                (Space::Unconfirmed, None) => drop(unconfirmed.remove(&id)),
                (_, Some(json)) => {
                    drop(rows.insert(id, RawValue::from_string(json).map_err(retry)?))
                }
                (_, None) => drop(rows.remove(&id)),
            }
        }
        Ok(Vec::new())
    }

    async fn list(&mut self, table: &Table, space: Space, _: Option<&str>) -> Result<IdPage> {
        let stored = self.stored(table);
        let ids = match space {
            Space::Unconfirmed => stored.unconfirmed.iter().cloned().collect(),
            _ => stored.rows.keys().cloned().collect(),
        };
        // All ids are in memory anyway, so one page has them all.
        Ok(IdPage::new(ids, None))
    }

    async fn commit(&mut self, state: &str) -> Result<()> {
        let next = Contents { state: Some(state.to_owned()), ..self.contents.clone() };
        let if_owner = move |stored: Contents| (stored.claim == next.claim).then_some(next);
        let stored = self.with_file(move |path| file::update(path, if_owner)).await?;
        stored.map(drop).ok_or_else(|| retry("another task has claimed the file, or it is gone"))
    }
}
