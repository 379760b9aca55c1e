//! Chooses the URL, the method and the headers of each request. No I/O.

use std::fmt::Display;

use highwater_cdc::decode::{Image, Operation};
use highwater_cdc::rules::events::FilterTransition;
use highwater_cdc::rules::events::outbox::OutboxEvent;
use highwater_connector::{ConnectorError, name_parts};
use highwater_event_sink::{
    Address, Addressing, Layout, OutboxFacts, RecordFacts, Route, Routing, RowFacts,
};
use highwater_net::http::percent_encode;
use reqwest::{Method, Url};
use serde_json::json;

use crate::allowed_urls::AllowedUrls;
use crate::deletes::DeleteTarget;
use crate::error;
use crate::path::{PathTemplate, PathValues};
use crate::settings::PATH;

pub(crate) const OPERATION_HEADER: &str = "highwater-operation";
pub(crate) const TABLE_HEADER: &str = "highwater-table";

/// The path to which a gap is reported. It has more segments than `/{schema}/{table}/{key}`, so that no receiver
/// mistakes it for a row.
const NOTICE_PATH: &str = "/_highwater/v1/notices/gap";

/// Servers commonly accept 8 kB for all headers together.
const MAX_HEADER_BYTES: usize = 1024;

type Headers = Vec<(&'static str, String)>;

/// The settings that decide where a request goes. It does not implement `Debug`, because a URL can
/// contain secrets.
pub(crate) struct Routes {
    pub(crate) url: Url,
    /// The URL's scheme, host and port, and those of the URL for deletes if they differ. Logs and error
    /// messages show only these parts.
    pub(crate) origin: String,
    pub(crate) allowed: AllowedUrls,
    pub(crate) path: Option<PathTemplate>,
    pub(crate) deletes: DeleteTarget,
    pub(crate) method: Method,
    pub(crate) delete_method: Option<Method>,
    /// Whether the body has only a row's columns.
    pub(crate) is_row_body: bool,
    pub(crate) is_batched: bool,
}

impl Routes {
    pub(crate) fn method(&self, route: &Route) -> Method {
        match &self.delete_method {
            _ if route.is_notice => Method::POST,
            Some(method) if route.is_delete => method.clone(),
            None if route.is_delete && self.is_per_row() => Method::DELETE,
            _ => self.method.clone(),
        }
    }

    /// Returns the URL for a write or a delete, and the path that is appended to it.
    pub(crate) fn target(&self, is_delete: bool) -> (&Url, Option<&PathTemplate>) {
        if !is_delete {
            return (&self.url, self.path.as_ref());
        }
        let DeleteTarget { url, path, .. } = &self.deletes;
        (url.as_ref().unwrap_or(&self.url), path.as_ref().or(self.path.as_ref()))
    }

    /// Returns a setting that makes a request's URL depend on its record.
    pub(crate) fn routing_setting(&self) -> Option<&'static str> {
        if self.path.is_some() { Some(PATH) } else { self.deletes.setting() }
    }

    pub(crate) fn has_key_in_path(&self) -> bool {
        self.path.as_ref().is_some_and(PathTemplate::uses_key)
    }

    pub(crate) fn has_key_in_delete_path(&self) -> bool {
        self.target(true).1.is_some_and(PathTemplate::uses_key)
    }

    /// Returns true if each request carries or addresses one row.
    pub(crate) fn is_per_row(&self) -> bool {
        self.is_row_body || self.paths().any(PathTemplate::uses_key)
    }

    fn paths(&self) -> impl Iterator<Item = &PathTemplate> {
        self.path.iter().chain(&self.deletes.path)
    }

    /// Fills a path, and checks the URL against the allowed ones.
    fn filled_url(
        &self,
        base: &Url,
        path: &PathTemplate,
        values: &PathValues<'_>,
    ) -> Result<String, String> {
        let url = path.url(base, values)?;
        if self.allowed.check(&url).is_err() {
            return Err("has a path that could lead outside worker.allowed_urls".to_owned());
        }
        Ok(url.into())
    }
}

impl Addressing for Routes {
    fn layout(&self) -> Layout {
        let routing = if self.path.is_some() {
            Routing::ByRecord
        } else if self.deletes.setting().is_some() {
            Routing::SeparatesDeletes
        } else if self.delete_method.is_some() {
            Routing::MarksDeletes
        } else {
            Routing::Fixed
        };
        Layout {
            routing,
            is_per_row: self.is_per_row(),
            replaces_rows: self.is_row_body && self.method != Method::PATCH,
            has_outbox_attributes: !self.is_batched,
        }
    }

    fn of_record(&self, record: &RecordFacts<'_>) -> Result<Address, String> {
        let target = match self.target(record.is_delete()) {
            (base, Some(path)) => {
                let table = record.table.map(name_parts).unwrap_or_default();
                let values = PathValues { topic: record.topic, table, key: record.key() };
                Some(self.filled_url(base, path, &values)?)
            }
            (base, None) => (*base != self.url).then(|| base.to_string()),
        };
        let headers = record.row.as_ref().map(|row| row_headers(record, row));
        Ok(Address { target, attributes: headers.unwrap_or_default() })
    }

    fn of_outbox(&self, facts: &OutboxFacts<'_>) -> Result<Address, String> {
        let mut address = Address::default();
        if let Some(path) = &self.path {
            // In the path, the aggregate's id takes the place of a row's key.
            let aggregate_id = json!(facts.event.aggregate_id).to_string();
            let key = Some(Image(vec![("aggregate_id".into(), aggregate_id.as_str())]));
            let table = facts.table.map(name_parts).unwrap_or_default();
            let values = PathValues { topic: facts.topic, table, key };
            address.target = Some(self.filled_url(&self.url, path, &values)?);
        }
        if !self.is_batched {
            address.attributes = outbox_headers(facts.event)?;
        }
        Ok(address)
    }

    /// A notice has its own path, because a request to the URL of a row or a table would change data.
    fn of_notice(&self) -> Address {
        let mut url = self.url.clone();
        url.set_path(&format!("{}{NOTICE_PATH}", self.url.path().trim_end_matches('/')));
        Address { target: Some(url.into()), attributes: vec![(OPERATION_HEADER, "gap".to_owned())] }
    }

    fn check_masked_key(&self, column: &str) -> Result<(), String> {
        if self.paths().any(|path| path.uses_column(column)) {
            return Err(format!("has a masked key column, which cannot identify a row in {PATH}"));
        }
        Ok(())
    }

    /// Fails for a DELETE of a URL that can address other rows too, unless a setting names that method.
    fn check_delete(&self, key: &[&str], subject: &dyn Display) -> Result<(), ConnectorError> {
        let (_, path) = self.target(true);
        if self.delete_method.is_none()
            && self.is_per_row()
            && !path.is_some_and(|path| path.has_whole_key(key))
        {
            return Err(error::deletes_collection(
                &self.origin,
                subject,
                self.deletes.path_with_key(key),
            ));
        }
        Ok(())
    }
}

/// Returns the headers with the facts that a plain row lacks.
fn row_headers(record: &RecordFacts<'_>, row: &RowFacts<'_>) -> Headers {
    let operation = match record.operation {
        Some(Operation::Insert) => "insert",
        Some(Operation::Update) => "update",
        Some(Operation::SnapshotRow) => "read",
        _ => "delete",
    };
    let omitted: Vec<_> = row.omitted.iter().copied().map(percent_encode).collect();
    let mut headers = vec![
        (OPERATION_HEADER, operation.to_owned()),
        (TABLE_HEADER, percent_encode(record.table.unwrap_or_default())),
        ("highwater-omitted", omitted.join(",")),
        ("highwater-filter", row.transition.map_or("", FilterTransition::name).to_owned()),
    ];
    if row.is_key_change {
        headers.push(("highwater-key-change", "true".to_owned()));
    }
    headers.retain(|(_, value)| !value.is_empty());
    headers
}

/// Returns the headers of an outbox's event. Percent-encoding keeps a line break from starting another
/// header.
fn outbox_headers(event: &OutboxEvent) -> Result<Headers, String> {
    let mut headers = vec![(OPERATION_HEADER, "outbox".to_owned())];
    for (header, name, value) in [
        ("highwater-event-id", "event_id", &event.id),
        ("highwater-event-type", "type", &event.event_type),
        ("highwater-aggregate-type", "aggregate_type", &event.aggregate_type),
        ("highwater-aggregate-id", "aggregate_id", &event.aggregate_id),
    ] {
        let Some(value) = value.as_deref().map(percent_encode) else { continue };
        if value.len() > MAX_HEADER_BYTES {
            return Err(format!("needs more than {MAX_HEADER_BYTES} bytes for its {name}"));
        }
        headers.push((header, value));
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use highwater_cdc::rules::events::outbox::Payload;

    use super::*;

    #[test]
    fn an_attribute_stays_one_header_of_limited_size() {
        let event = |event_type: &str| OutboxEvent {
            id: None,
            aggregate_type: None,
            aggregate_id: None,
            event_type: Some(event_type.to_owned()),
            payload: Payload::Json("{}".to_owned()),
        };

        let sent = outbox_headers(&event("a\r\nhost: b")).unwrap();
        assert_eq!(sent.last().unwrap().1, "a%0D%0Ahost%3A%20b");
        assert!(outbox_headers(&event(&"x".repeat(2000))).is_err());
    }
}
