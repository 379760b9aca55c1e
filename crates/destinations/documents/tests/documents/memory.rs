//! A store whose writes take effect at once, and that can fail before and after each of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::ConnectorError;
use highwater_keyed_sink::keyed::{
    Address, Field, IdFormat, IdPage, KeyedStore, Opened, Rejection, Space, Table, Write,
};
use highwater_keyed_sink::search::unless_outage;
use highwater_sink_task::ErrorCodes;
use parking_lot::{Mutex, MutexGuard};

pub(crate) type Result<T> = std::result::Result<T, ConnectorError>;

/// The store rejects a document that has this text.
pub(crate) const UNFIT: &str = "unfit";

const ERRORS: ErrorCodes = ErrorCodes::new("INTERRUPTED", "LOST", "the rows");

#[derive(Clone, Default)]
pub(crate) struct Index {
    pub(crate) instance: usize,
    pub(crate) fields: Vec<Field>,
    pub(crate) documents: BTreeMap<String, String>,
}

#[derive(Clone, Default)]
pub(crate) struct Contents {
    state: Option<String>,
    pub(crate) indexes: BTreeMap<String, Index>,
}

#[derive(Default)]
pub(crate) struct Server {
    pub(crate) contents: Contents,
    replacement: BTreeMap<String, String>,
    pub(crate) steps: usize,
    /// The steps that fail.
    pub(crate) failures: BTreeSet<usize>,
    /// Every write, with its index.
    pub(crate) writes: Vec<(String, Write)>,
    pub(crate) largest_call: usize,
    /// The store postpones a document that has this text.
    pub(crate) postponed_text: Option<&'static str>,
    pub(crate) refuses_deletes: bool,
}

impl Server {
    fn step(&mut self) -> Result<()> {
        self.steps += 1;
        match self.failures.contains(&self.steps) {
            true => Err(ERRORS.interrupted("the test injected a failure")),
            false => Ok(()),
        }
    }

    fn space(&mut self, table: &Table, space: Space) -> Result<&mut BTreeMap<String, String>> {
        if space == Space::Replacement {
            return Ok(&mut self.replacement);
        }
        let index = self.contents.indexes.get_mut(&table.name);
        index.map(|it| &mut it.documents).ok_or_else(|| ERRORS.interrupted("the index is missing"))
    }
}

#[derive(Clone, Default)]
pub(crate) struct Memory(Arc<Mutex<Server>>);

impl Memory {
    pub(crate) fn server(&self) -> MutexGuard<'_, Server> {
        self.0.lock()
    }
}

#[async_trait]
impl KeyedStore for Memory {
    const ERRORS: ErrorCodes = ERRORS;
    const REJECTED: &'static str = "REJECTED";

    fn locate(&self, name: &str, _: &[Field]) -> std::result::Result<Address, String> {
        Ok(Address::new(name.to_owned(), IdFormat::default()))
    }

    async fn state(&mut self) -> Result<Option<String>> {
        Ok(self.server().contents.state.clone())
    }

    // The tests run one task at a time.
    async fn claim(&mut self) -> Result<()> {
        self.server().step()
    }

    async fn commit(&mut self, state: &str) -> Result<()> {
        let mut server = self.server();
        server.step()?;
        server.contents.state = Some(state.to_owned());
        server.step()
    }

    async fn get(&mut self, table: &Table, ids: &[String]) -> Result<Vec<Option<String>>> {
        let mut server = self.server();
        let documents = server.space(table, Space::Rows)?;
        Ok(ids.iter().map(|id| documents.get(id).cloned()).collect())
    }

    async fn write(
        &mut self,
        table: &Table,
        space: Space,
        writes: &[Write],
    ) -> Result<Vec<Rejection>> {
        if space == Space::Unconfirmed {
            return Ok(Vec::new());
        }
        let mut server = self.server();
        server.largest_call = server.largest_call.max(writes.len());
        let mut rejections = Vec::new();
        for (index, (id, document)) in writes.iter().enumerate() {
            server.step()?;
            server.writes.push((table.name.clone(), (id.clone(), document.clone())));
            let postponed_text = server.postponed_text;
            let refuses_deletes = server.refuses_deletes;
            let documents = server.space(table, space)?;
            match document {
                Some(json) if postponed_text.is_some_and(|text| json.contains(text)) => {
                    rejections.push(Rejection::postponed(index, "a processor failed".to_owned()));
                }
                Some(json) if json.contains(UNFIT) => {
                    rejections.push(Rejection::new(index, "a value does not fit".to_owned()));
                }
                Some(json) => drop(documents.insert(id.clone(), json.clone())),
                None if refuses_deletes => {
                    rejections.push(Rejection::new(index, "it is referenced".to_owned()));
                }
                None => drop(documents.remove(id)),
            }
        }
        server.step()?;
        unless_outage(space, writes, rejections)
    }

    async fn list(&mut self, table: &Table, space: Space, cursor: Option<&str>) -> Result<IdPage> {
        if space == Space::Unconfirmed {
            return Ok(IdPage::new(Vec::new(), None));
        }
        let mut server = self.server();
        let later = server.space(table, space)?.keys().filter(|id| Some(id.as_str()) > cursor);
        let ids: Vec<_> = later.take(2).cloned().collect();
        let next = ids.last().cloned();
        Ok(IdPage::new(ids, next))
    }

    async fn open(&mut self, table: &Table) -> Result<Opened> {
        let mut server = self.server();
        server.step()?;
        let new =
            Index { instance: server.steps, fields: table.fields.clone(), ..Index::default() };
        server.contents.indexes.entry(table.name.clone()).or_insert(new);
        server.step().map(|()| Opened::Ready)
    }

    async fn instance(&mut self, table: &Table) -> Result<Option<String>> {
        Ok(self.server().contents.indexes.get(&table.name).map(|it| it.instance.to_string()))
    }

    async fn begin_replacement(&mut self, _: &Table) -> Result<Space> {
        self.server().replacement.clear();
        Ok(Space::Replacement)
    }

    async fn end_replacement(&mut self, table: &Table) -> Result<()> {
        let mut server = self.server();
        server.step()?;
        let documents = std::mem::take(&mut server.replacement);
        let index = Index { instance: server.steps, fields: table.fields.clone(), documents };
        server.contents.indexes.insert(table.name.clone(), index);
        server.step()
    }

    async fn remove(&mut self, table: &Table) -> Result<bool> {
        let mut server = self.server();
        server.contents.indexes.remove(&table.name);
        server.step().map(|()| true)
    }
}
