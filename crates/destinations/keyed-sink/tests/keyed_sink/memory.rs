//! A store that is not atomic, has short pages, and can fail between any two documents.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::ConnectorError;
use highwater_keyed_sink::keyed::{
    Address, Cache, Field, IdFormat, IdPage, KeyedStore, Opened, Rejection, Space, Table, Template,
    Write,
};
use highwater_sink_task::ErrorCodes;
use parking_lot::{Mutex, MutexGuard};

pub(crate) type Result<T> = std::result::Result<T, ConnectorError>;

/// The store rejects a document that has this text.
pub(crate) const UNFIT: &str = "unfit";

const PAGE_IDS: usize = 2;
const ERRORS: ErrorCodes = ErrorCodes::new("INTERRUPTED", "LOST", "the rows");

/// The two ways to arrange tables.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Model {
    /// All tables share the container "", under this template.
    Keys(&'static str),
    /// Each table has a container, which a rebuild replaces.
    Indexes,
}

#[derive(Clone, Default)]
pub(crate) struct Contents {
    pub(crate) state: Option<String>,
    pub(crate) spaces: BTreeMap<(String, Space), BTreeMap<String, String>>,
    pub(crate) instances: BTreeMap<String, usize>,
}

#[derive(Default)]
pub(crate) struct Server {
    pub(crate) contents: Contents,
    /// The steps that fail.
    pub(crate) failures: BTreeSet<usize>,
    pub(crate) refusal: Option<String>,
    pub(crate) expires: bool,
    /// The store postpones a document that has this text.
    pub(crate) postponed_text: Option<&'static str>,
    pub(crate) altered_fields: Vec<String>,
    pub(crate) restarts: usize,
    /// The number of writes of a document, and of other changes.
    steps: usize,
}

impl Server {
    fn step(&mut self) -> Result<()> {
        self.steps += 1;
        match self.failures.contains(&self.steps) {
            true => Err(ERRORS.interrupted("the test injected a failure")),
            false => Ok(()),
        }
    }

    pub(crate) fn space(&mut self, container: &str, space: Space) -> &mut BTreeMap<String, String> {
        self.contents.spaces.entry((container.to_owned(), space)).or_default()
    }

    fn page(&mut self, container: &str, space: Space, cursor: Option<&str>) -> IdPage {
        let all = self.space(container, space);
        let later = all.keys().filter(|id| Some(id.as_str()) > cursor);
        let mut ids: Vec<_> = later.take(PAGE_IDS).cloned().collect();
        let next = ids.last().cloned();
        // A scan of shared keys can repeat one, as in Redis.
        if container.is_empty() {
            ids.extend(cursor.filter(|id| all.contains_key(*id)).map(str::to_owned));
        }
        IdPage::new(ids, next)
    }

    pub(crate) fn drop_container(&mut self, container: &str) {
        self.contents.spaces.retain(|(name, _), _| name != container);
        self.contents.instances.remove(container);
    }
}

#[derive(Clone)]
pub(crate) struct Memory {
    pub(crate) model: Model,
    server: Arc<Mutex<Server>>,
}

impl Memory {
    pub(crate) fn new(model: Model) -> Self {
        Self { model, server: Arc::default() }
    }

    pub(crate) fn server(&self) -> MutexGuard<'_, Server> {
        self.server.lock()
    }
}

#[async_trait]
impl KeyedStore for Memory {
    const ERRORS: ErrorCodes = ERRORS;
    const REJECTED: &'static str = "REJECTED";

    fn locate(&self, name: &str, fields: &[Field]) -> std::result::Result<Address, String> {
        Ok(match self.model {
            Model::Keys(text) => {
                Address::new(String::new(), Template::parse(text)?.ids(name, fields)?)
            }
            Model::Indexes => Address::new(name.to_owned(), IdFormat::default()),
        })
    }

    fn expires(&self) -> bool {
        self.server().expires
    }

    async fn state(&mut self) -> Result<Option<String>> {
        Ok(self.server().contents.state.clone())
    }

    // The tests run one task at a time.
    async fn claim(&mut self) -> Result<()> {
        Ok(())
    }

    async fn commit(&mut self, state: &str) -> Result<()> {
        let mut server = self.server();
        server.step()?;
        server.contents.state = Some(state.to_owned());
        Ok(())
    }

    async fn get(&mut self, table: &Table, ids: &[String]) -> Result<Vec<Option<String>>> {
        let mut server = self.server();
        let rows = server.space(&table.address.container, Space::Rows);
        Ok(ids.iter().map(|id| rows.get(id).cloned()).collect())
    }

    async fn altered_fields(&mut self, _table: &Table) -> Result<Vec<String>> {
        Ok(self.server().altered_fields.clone())
    }

    async fn write(
        &mut self,
        table: &Table,
        space: Space,
        writes: &[Write],
    ) -> Result<Vec<Rejection>> {
        let mut server = self.server();
        // A seed must reproduce the id at which a write fails.
        let mut sorted = Vec::from_iter(writes.iter().zip(0_usize..));
        sorted.sort();

        let mut rejections = Vec::new();
        for ((id, document), index) in sorted {
            server.step()?;
            let postponed_text = server.postponed_text;
            let rows = server.space(&table.address.container, space);
            match document {
                Some(json) if postponed_text.is_some_and(|text| json.contains(text)) => {
                    rejections.push(Rejection::postponed(index, "a processor failed".to_owned()));
                }
                Some(json) if json.contains(UNFIT) => {
                    rejections.push(Rejection::new(index, "a value does not fit".to_owned()));
                }
                Some(json) => drop(rows.insert(id.clone(), json.clone())),
                None => drop(rows.remove(id)),
            }
        }
        Ok(rejections)
    }

    async fn list(&mut self, table: &Table, space: Space, cursor: Option<&str>) -> Result<IdPage> {
        Ok(self.server().page(&table.address.container, space, cursor))
    }

    async fn open(&mut self, table: &Table) -> Result<Opened> {
        let mut server = self.server();
        if let Some(reason) = &server.refusal {
            return Ok(Opened::Refused(reason.clone()));
        }
        server.step()?;
        let instance = server.steps;
        server.contents.instances.entry(table.address.container.clone()).or_insert(instance);
        Ok(Opened::Ready)
    }

    async fn instance(&mut self, table: &Table) -> Result<Option<String>> {
        Ok(self.server().contents.instances.get(&table.address.container).map(usize::to_string))
    }

    async fn begin_replacement(&mut self, table: &Table) -> Result<Space> {
        let Model::Indexes = self.model else { return Ok(Space::Rows) };
        self.server().space(&table.address.container, Space::Replacement).clear();
        Ok(Space::Replacement)
    }

    async fn end_replacement(&mut self, table: &Table) -> Result<()> {
        let container = &table.address.container;
        let mut server = self.server();
        server.step()?;
        let rows = std::mem::take(server.space(container, Space::Replacement));
        *server.space(container, Space::Rows) = rows;
        let instance = server.steps;
        server.contents.instances.insert(container.clone(), instance);
        Ok(())
    }

    async fn remove(&mut self, table: &Table) -> Result<bool> {
        let Model::Indexes = self.model else { return Ok(false) };
        self.server().drop_container(&table.address.container);
        Ok(true)
    }

    async fn recorded_places(&mut self) -> Result<Vec<Address>> {
        let Model::Indexes = self.model else { return Ok(Vec::new()) };
        let names = self.server().contents.instances.clone().into_keys();
        Ok(names.map(|name| Address::new(name, IdFormat::default())).collect())
    }

    async fn has_data(&mut self, address: &Address) -> Result<bool> {
        Ok(!self.server().space(&address.container, Space::Rows).is_empty())
    }
}

#[async_trait]
impl Cache for Memory {
    const ERRORS: ErrorCodes = ERRORS;
    const REJECTED: &'static str = "REJECTED";

    fn ids(&self, name: &str, fields: &[Field]) -> std::result::Result<Option<IdFormat>, String> {
        Ok(Some(self.locate(name, fields)?.ids))
    }

    fn templates(&self) -> String {
        format!("{:?}", self.model)
    }

    async fn server_id(&mut self) -> Result<String> {
        Ok(self.server().restarts.to_string())
    }

    async fn delete(&mut self, ids: &[String]) -> Result<()> {
        self.server().space("", Space::Rows).retain(|id, _| !ids.contains(id));
        Ok(())
    }

    async fn list(&mut self, _prefix: &str, cursor: Option<&str>) -> Result<IdPage> {
        Ok(self.server().page("", Space::Rows, cursor))
    }
}
