//! A store that is not atomic, has short pages, and can fail between any two keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::ConnectorError;
use highwater_destination::ErrorCodes;
use highwater_table_sink::keyed::{Key, KeyPage, KeyedStore, Row, Space, Table, Write};
use parking_lot::Mutex;
use serde_json::Value;

pub(crate) type Result<T> = std::result::Result<T, ConnectorError>;

const PAGE_KEYS: usize = 2;

#[derive(Clone, Default)]
pub(crate) struct Contents {
    state: Option<String>,
    pub(crate) spaces: BTreeMap<(String, Space), BTreeMap<Key, Value>>,
}

#[derive(Default)]
struct Server {
    contents: Contents,
    /// The number of writes of a key, and of commits.
    steps: usize,
    failures: BTreeSet<usize>,
}

impl Server {
    fn step(&mut self) -> Result<()> {
        self.steps += 1;
        match self.failures.contains(&self.steps) {
            true => Err(Memory::ERRORS.interrupted("the test injected a failure")),
            false => Ok(()),
        }
    }

    fn space(&mut self, table: &Table, space: Space) -> &mut BTreeMap<Key, Value> {
        self.contents.spaces.entry((table.name.clone(), space)).or_default()
    }
}

#[derive(Clone, Default)]
pub(crate) struct Memory(Arc<Mutex<Server>>);

impl Memory {
    pub(crate) fn contents(&self) -> Contents {
        self.0.lock().contents.clone()
    }

    pub(crate) fn restore(&self, contents: Contents) {
        self.0.lock().contents = contents;
    }

    pub(crate) fn fail_at(&self, steps: BTreeSet<usize>) {
        self.0.lock().failures = steps;
    }
}

#[async_trait]
impl KeyedStore for Memory {
    const ERRORS: ErrorCodes = ErrorCodes::new("INTERRUPTED", "LOST", "the rows");
    const REJECTED: &'static str = "REJECTED";

    async fn state(&mut self) -> Result<Option<String>> {
        Ok(self.0.lock().contents.state.clone())
    }

    // The tests run one task at a time.
    async fn claim(&mut self) -> Result<()> {
        Ok(())
    }

    async fn get(&mut self, table: &Table, keys: &[Key]) -> Result<Vec<Option<Row>>> {
        let mut server = self.0.lock();
        let rows = server.space(table, Space::Rows);
        let row_of = |row: &Value| -> Row {
            table.columns.iter().map(|it| row[&it.name].as_str().map(str::to_owned)).collect()
        };
        Ok(keys.iter().map(|key| rows.get(key).map(row_of)).collect())
    }

    async fn write(&mut self, table: &Table, space: Space, mut writes: Vec<Write>) -> Result<()> {
        let mut server = self.0.lock();
        // A seed must reproduce the key at which a write fails.
        writes.sort();
        for (key, row) in writes {
            server.step()?;
            let rows = server.space(table, space);
            let names = table.columns.iter().map(|column| column.name.clone());
            match row {
                Some(row) => rows.insert(key, names.zip(row).collect()),
                None => rows.remove(&key),
            };
        }
        Ok(())
    }

    async fn list(&mut self, table: &Table, space: Space, cursor: Option<&str>) -> Result<KeyPage> {
        let mut server = self.0.lock();
        let later = server.space(table, space).keys().filter(|key| Some(&*key[0]) > cursor);
        let keys: Vec<_> = later.take(PAGE_KEYS).cloned().collect();
        let next = keys.last().map(|key| key[0].clone());
        Ok(KeyPage::new(keys, next))
    }

    async fn commit(&mut self, state: &str) -> Result<()> {
        let mut server = self.0.lock();
        server.step()?;
        server.contents.state = Some(state.to_owned());
        Ok(())
    }
}
