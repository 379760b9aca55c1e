//! Builds the requests for whole documents that another crate has joined, and sends them with the
//! webhook's engine and client.
//!
//! A document is the whole JSON of one key, which each write replaces. `settings` has the keys that apply
//! to documents.

mod settings;

use std::sync::Arc;

use bytes::Bytes;
use highwater_connector::{
    Attempt, AttemptContent, ConnectorError, SampleRow, SinkContext, name_parts,
};
use highwater_event_sink::{
    Address, Addressing as _, PageMessage, PageRefusal, PageSender, Route, hashed_id,
    invalid_setting, send_sample, send_test,
};
use highwater_net::http::percent_encode;
use jiff::Timestamp;
use serde_json::json;

pub use self::settings::{DOCUMENT_KEYS, DocumentSettings};
use crate::client::Client;
use crate::path::PathValues;
use crate::routes::{OPERATION_HEADER, Routes, TABLE_HEADER};

/// Returns the reason why the server must not contact a URL.
pub type UrlCheck = Arc<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// One document, or its removal.
pub struct DocumentWrite<'a> {
    /// The name and the text of each column of the key.
    pub key: Vec<(&'a str, String)>,
    /// The document's JSON. `None` deletes it.
    pub document: Option<&'a str>,
}

/// The requests that an operator causes. They fail only if a setting or the sample is invalid.
impl DocumentSettings {
    /// Sends the signed request that has no document.
    pub async fn send_test(&self, check_url: &UrlCheck) -> Result<Attempt, ConnectorError> {
        let settings = self.read(check_url).map_err(invalid_setting)?;
        Ok(send_test(settings.events.format, &*Client::new(settings)?).await)
    }

    /// Sends a made-up row as a whole document.
    pub async fn send_sample(
        &self,
        check_url: &UrlCheck,
        sample: &SampleRow,
    ) -> Result<(Attempt, AttemptContent), ConnectorError> {
        let settings = self.read(check_url).map_err(invalid_setting)?;
        send_sample(settings.events.clone(), Client::new(settings)?, sample).await
    }
}

/// The requests of one task. Dropping it cancels them.
pub struct DocumentSender {
    sender: PageSender,
    routes: Arc<Routes>,
    trail: String,
    check_url: UrlCheck,
    /// The trail and the sender's start time. With `serial`, it gives each request its own idempotency
    /// key. A hash of the content would repeat when a document returns to an earlier content.
    id_seed: String,
    /// The number of messages built so far.
    serial: u64,
}

impl DocumentSender {
    /// Creates a sender without connecting.
    ///
    /// # Errors
    /// If a setting is invalid.
    pub fn new(
        settings: &DocumentSettings,
        trail: &str,
        context: Arc<dyn SinkContext>,
        check_url: UrlCheck,
    ) -> Result<Self, ConnectorError> {
        let settings = settings.read(&check_url).map_err(invalid_setting)?;
        Ok(Self {
            routes: Arc::clone(&settings.routes),
            sender: PageSender::new(Client::new(settings)?, context),
            trail: trail.to_owned(),
            check_url,
            id_seed: format!("{trail}/{}", Timestamp::now()),
            serial: 0,
        })
    }

    /// Sends writes with distinct keys, and waits until each is answered. `note_progress` is called after
    /// answers. Returns the writes that were not accepted, with their indexes in `writes`.
    ///
    /// # Errors
    /// If the receiver refuses the sink, or keeps failing. The sender must then be dropped.
    pub async fn send(
        &mut self,
        table: &str,
        writes: &[DocumentWrite<'_>],
        note_progress: &(dyn Fn() -> Result<(), ConnectorError> + Sync),
    ) -> Result<Vec<PageRefusal>, ConnectorError> {
        let mut refusals = Vec::new();
        let mut messages = Vec::new();
        for (index, write) in writes.iter().enumerate() {
            match self.message(table, index, write) {
                Ok(message) => {
                    if message.route.is_delete {
                        let columns: Vec<_> = write.key.iter().map(|(name, _)| *name).collect();
                        self.routes
                            .check_delete(&columns, &format_args!("a document of {table}"))?;
                    }
                    messages.push(message);
                }
                Err(why) if write.document.is_some() => {
                    let reason = format!("it {why}");
                    refusals.push(PageRefusal { index, reason, is_postponed: false });
                }
                // A key that has no valid URL was never written, so there is nothing to delete.
                Err(_) => {}
            }
        }

        refusals.extend(self.sender.send(messages, note_progress).await?);
        Ok(refusals)
    }

    /// Builds the request of one write. The error is a predicate, such as "has no path".
    fn message(
        &mut self,
        table: &str,
        index: usize,
        write: &DocumentWrite<'_>,
    ) -> Result<PageMessage, String> {
        let is_delete = write.document.is_none();
        let (base, path) = self.routes.target(is_delete);
        // The key's JSON is built as text, which keeps its columns in order.
        let columns: Vec<_> = write
            .key
            .iter()
            .map(|(name, text)| format!("{}:{}", json!(name), json!(text)))
            .collect();
        let key = format!("{{{}}}", columns.join(","));
        let values = PathValues {
            topic: &self.trail,
            table: name_parts(table),
            key: serde_json::from_str(&key).ok(),
        };
        let url = path.ok_or("has no path")?.url(base, &values)?;
        (self.check_url)(url.as_str()).map_err(|why| format!("has a URL that {why}"))?;

        let operation = if is_delete { "delete" } else { "upsert" };
        let attributes =
            vec![(OPERATION_HEADER, operation.to_owned()), (TABLE_HEADER, percent_encode(table))];
        let address = Address { target: Some(url.into()), attributes };
        self.serial += 1;
        Ok(PageMessage {
            index,
            id: hashed_id("doc", [self.id_seed.as_bytes(), self.serial.to_be_bytes().as_slice()]),
            json: Bytes::copy_from_slice(write.document.unwrap_or("{}").as_bytes()),
            route: Route { address, is_delete, is_notice: false },
        })
    }
}
