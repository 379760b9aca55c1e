//! Presents a webhook's receiver as a store of keys and values, to which the sink writes documents.
//!
//! A receiver can neither list its documents nor keep the sink's state, so a compacted topic, the
//! *key log*, has both the ids and the state. A task *claims* that topic, after which earlier tasks
//! can no longer write to it.
//!
//! An id is recorded before its document is sent, and forgotten after its delete is confirmed. So
//! the topic has the id of every document that the receiver has from this sink, after any crash.

use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::ConnectorError;
use highwater_http_sink::{DocumentSender, DocumentSettings, DocumentWrite, PageRefusal};
use highwater_keyed_sink::keyed::layer::Claimant;
use highwater_keyed_sink::keyed::{
    Address, Field, IdPage, KeyedStore, Opened, Rejection, Space, Table, Write,
};
use highwater_pipeline_traits::host::{Host, UrlCheck};
use highwater_sink_task::ErrorCodes;

use super::key_log::{KeyLog, read_state};
use crate::Result;
use crate::key_ids::reversible_ids;

const PAGE_IDS: usize = 2_000;

/// A webhook that receives documents. It cannot return them, so it works only behind the local
/// file.
pub struct WebhookStore {
    connector: String,
    pub(super) settings: DocumentSettings,
    /// `None` in a command, which cannot reach the server's topics.
    pub(super) server: Option<Host>,
    claimant: Option<Claimant>,
    /// `None` before the claim.
    log: Option<KeyLog>,
    /// `None` before the first write, and after a failed one.
    sender: Option<DocumentSender>,
}

/// Each task starts with a clone, and must make its own claim.
impl Clone for WebhookStore {
    fn clone(&self) -> Self {
        Self { server: self.server.clone(), ..Self::new(&self.connector, self.settings.clone()) }
    }
}

pub(super) fn interrupted(what: impl Into<String>) -> ConnectorError {
    WebhookStore::ERRORS.interrupted(what)
}

fn unclaimed() -> ConnectorError {
    interrupted("the task has not claimed the webhook")
}

fn rejection(PageRefusal { index, reason, is_postponed }: PageRefusal) -> Rejection {
    Rejection { index, reason, is_postponed }
}

fn key_columns(fields: &[Field]) -> Vec<&str> {
    fields.iter().filter(|field| field.is_key).map(|field| field.name.as_str()).collect()
}

impl WebhookStore {
    pub(super) fn new(connector: &str, settings: DocumentSettings) -> Self {
        let connector = connector.to_owned();
        Self { connector, settings, server: None, claimant: None, log: None, sender: None }
    }

    pub(super) fn check_url(&self) -> Result<UrlCheck> {
        Ok(Arc::clone(&self.server.as_ref().ok_or_else(unclaimed)?.check_url))
    }

    fn log(&mut self) -> Result<&mut KeyLog> {
        self.log.as_mut().ok_or_else(unclaimed)
    }

    async fn send(&mut self, table: &Table, writes: &[Write]) -> Result<Vec<Rejection>> {
        let columns = key_columns(&table.fields);
        let mut requests = Vec::new();
        for (id, document) in writes {
            let key = table.address.ids.key_of(id);
            let key = key.ok_or_else(|| interrupted("an id does not have its table's form"))?;
            let key = columns.iter().copied().zip(key).collect();
            requests.push(DocumentWrite { key, document: document.as_deref() });
        }

        let Claimant { trail, context, reporter, .. } =
            self.claimant.clone().ok_or_else(unclaimed)?;
        // A sender is unusable after a failure, so it is put back only after a success.
        let mut sender = match self.sender.take() {
            Some(sender) => sender,
            None => DocumentSender::new(&self.settings, &trail, context, self.check_url()?)?,
        };
        let refusals = sender.send(&table.name, &requests, &move || reporter.step()).await?;
        self.sender = Some(sender);
        Ok(refusals.into_iter().map(rejection).collect())
    }
}

#[async_trait]
impl KeyedStore for WebhookStore {
    const ERRORS: ErrorCodes = ErrorCodes::new(
        "HTTP_SINK_UNAVAILABLE",
        "HTTP_SINK_POSITION_LOST",
        "all changes; a document counts as sent only after the receiver has accepted it",
    );
    const REJECTED: &'static str = "HTTP_SINK_RECORD_REJECTED";

    fn locate(&self, name: &str, fields: &[Field]) -> Result<Address, String> {
        self.settings.check_key(&key_columns(fields))?;
        // A request needs the key, and a delete has nothing but the id.
        Ok(Address::new(self.settings.table_path(name), reversible_ids(name, fields)?))
    }

    async fn state(&mut self) -> Result<Option<String>> {
        if let Some(log) = &self.log {
            return Ok(log.state());
        }
        let Some(cluster) = self.server.as_ref().map(Host::cluster) else { return Ok(None) };
        read_state(&cluster, &self.connector).await.map_err(interrupted)
    }

    async fn claim(&mut self) -> Result<()> {
        let cluster = self.server.as_ref().ok_or_else(unclaimed)?.cluster();
        self.log = Some(KeyLog::claim(&cluster, &self.connector).await.map_err(interrupted)?);
        Ok(())
    }

    async fn commit(&mut self, state: &str) -> Result<()> {
        self.log()?.store_state(state).await.map_err(interrupted)
    }

    async fn get(&mut self, _table: &Table, _ids: &[String]) -> Result<Vec<Option<String>>> {
        Err(interrupted("a webhook cannot return its documents"))
    }

    async fn write(
        &mut self,
        table: &Table,
        _space: Space,
        writes: &[Write],
    ) -> Result<Vec<Rejection>> {
        let puts = writes.iter().filter(|(_, document)| document.is_some());
        let puts: Vec<&str> = puts.map(|(id, _)| id.as_str()).collect();
        // This fails after a later claim even without a new id, so a replaced task sends no further
        // page.
        self.log()?.add(&table.name, puts).await.map_err(interrupted)?;

        let rejections = self.send(table, writes).await?;

        // After a rejected delete, the receiver may still have the document, so its id stays.
        let mut deleted = Vec::new();
        for (index, (id, document)) in writes.iter().enumerate() {
            if document.is_none() && rejections.iter().all(|it| it.index != index) {
                deleted.push(id.as_str());
            }
        }
        self.log()?.remove(&table.name, deleted).await.map_err(interrupted)?;
        Ok(rejections)
    }

    async fn list(&mut self, table: &Table, _space: Space, cursor: Option<&str>) -> Result<IdPage> {
        let ids = self.log()?.ids(&table.name, cursor, PAGE_IDS);
        let next = ids.get(PAGE_IDS - 1).cloned();
        Ok(IdPage::new(ids, next))
    }

    /// Refuses a table whose URL path names a key column that has been renamed since.
    async fn open(&mut self, table: &Table) -> Result<Opened> {
        let checked = self.settings.check_key(&key_columns(&table.fields));
        Ok(checked.map_or_else(Opened::Refused, |()| Opened::Ready))
    }

    /// Another URL or path is another receiver, which needs all documents.
    async fn instance(&mut self, _table: &Table) -> Result<Option<String>> {
        Ok(Some(self.settings.place_id()))
    }

    fn note_claimant(&mut self, claimant: &Claimant) {
        self.claimant = Some(claimant.clone());
    }
}
