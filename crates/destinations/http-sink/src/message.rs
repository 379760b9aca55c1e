//! Converts a record to a JSON message, and computes the message's idempotency key and ordering
//! key.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use aws_lc_rs::digest;
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use highwater_cdc::decode::{ChangeEvent, Operation, hw_header};
use highwater_connect_data::JsonConverter;
use highwater_connector::{DataError, Hw, LogRecord, SchemaAndValue, SinkRecord, Value, text};
use parking_lot::Mutex;
use reqwest::{Method, Url};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, json};

use crate::retry::Moment;
use crate::settings::{Body, Settings};

/// The path to which a gap is reported. It has more segments than `/{schema}/{table}/{key}`, so that no receiver
/// mistakes it for a row.
const NOTICE_PATH: &str = "/_highwater/v1/notices/gap";

/// A record that is ready to be sent.
#[derive(Debug)]
pub(crate) struct Message {
    /// The idempotency key.
    pub(crate) id: String,
    /// A hash of the record's key and, for a database change, its table. Messages with the same
    /// hash are delivered in order.
    ///
    /// With `None`, the message may neither overtake nor be overtaken by any message of its
    /// partition.
    pub(crate) order_key: Option<u64>,
    pub(crate) json: Bytes,
    pub(crate) route: Route,
    /// The key after the sink's masks. `None` with transforms, which may hide any column.
    pub(crate) masked_key: Option<Bytes>,
    /// The original record, kept for the dead-letter topic.
    pub(crate) record: LogRecord,
    /// The moment at which a batch with this message failed, if that batch was then split.
    pub(crate) failed: Mutex<Option<Moment>>,
}

/// The parts of a request, other than its body, that depend on the record.
#[derive(Clone, Debug, Default)]
pub(crate) struct Route {
    pub(crate) is_delete: bool,
    /// Whether the request must not be sent, because it could delete other rows too.
    pub(crate) deletes_collection: bool,
    /// Whether the request reports a gap to a path that the receiver need not have.
    pub(crate) is_notice: bool,
    /// The URL, if it is not the configured one.
    pub(crate) url: Option<Url>,
    pub(crate) headers: Vec<(&'static str, String)>,
}

impl Route {
    /// Returns true if one batch can have messages of both routes.
    pub(crate) fn is_shared_with(&self, other: &Self) -> bool {
        self.url == other.url && self.headers == other.headers
    }

    pub(crate) fn method(&self, settings: &Settings) -> Method {
        if self.is_notice { Method::POST } else { settings.method(self.is_delete) }
    }
}

impl Message {
    /// Builds the JSON message for a record. If `is_raw` is true, the record's key and value are
    /// copied as they are stored in the topic. Otherwise, the converted key and value are
    /// serialized.
    pub(crate) fn new(
        (record, is_raw): (&SinkRecord, bool),
        topic_id: &str,
        body: Body,
        converter: &JsonConverter,
    ) -> Result<Self, DataError> {
        let original = &record.original;
        // The stored JSON of the key (index 0) and of the value (index 1).
        let stored = [&original.key, &original.value].map(|it| payload(it.as_deref()?));
        let to_json = |stored: Option<&str>, converted: &SchemaAndValue| -> Result<_, DataError> {
            let json = match stored.filter(|_| is_raw) {
                Some(stored) => Some(Bytes::copy_from_slice(stored.as_bytes())),
                None => converter.from_connect(converted.schema.as_ref(), &converted.value)?,
            };
            Ok(json.unwrap_or(Bytes::from_static(b"null")))
        };
        let hw = hw_header(&original.headers);
        let id = record_id(original, hw.as_ref(), topic_id);
        let mut json = to_json(stored[1], &record.value)?;
        if body == Body::Record {
            let LogRecord { from, offset, timestamp, .. } = original;
            let topic = json!(*record.topic);
            let partition = from.partition;
            let headers = headers(record, is_raw)?;
            // Offsets are strings, because JavaScript rounds large numbers (rule U1).
            let head = format!(
                r#"{{"id":"{id}","topic":{topic},"partition":{partition},"offset":"{offset}","timestamp":{timestamp},"headers":{headers},"key":"#
            );
            let key = to_json(stored[0], &record.key)?;
            json = [head.as_bytes(), &key, br#","value":"#, &json, b"}"].concat().into();
        }

        let order_key = order_key(original, hw.as_ref(), stored);
        let record = detached(original);
        Ok(Self {
            id,
            order_key,
            json,
            route: Route::default(),
            masked_key: if is_raw { record.key.clone() } else { None },
            record,
            failed: Mutex::default(),
        })
    }

    /// Gives a message that was built from a rewritten record the order and the dead letter of the
    /// `original`. The id stays, because a hash of a masked key would let the receiver test guesses.
    pub(crate) fn adopt_original(&mut self, original: &LogRecord) {
        let stored = [&original.key, &original.value].map(|part| payload(part.as_deref()?));
        self.order_key = order_key(original, hw_header(&original.headers).as_ref(), stored);
        self.record = detached(original);
    }

    /// Turns a gap into a notice, for a receiver whose URLs identify rows or tables. A notice has its own path,
    /// because a request to those URLs would change data. Its own order key keeps rows from waiting for it.
    pub(crate) fn into_notice(self, base: &Url) -> Self {
        let mut url = base.clone();
        url.set_path(&format!("{}{NOTICE_PATH}", base.path().trim_end_matches('/')));
        let headers = vec![("highwater-operation", "gap".to_owned())];
        let route = Route { is_notice: true, url: Some(url), headers, ..Route::default() };
        Self { route, order_key: Some(0), ..self }
    }

    /// Returns the bytes that the message holds in memory, apart from a fixed overhead.
    pub(crate) fn size(&self) -> usize {
        let LogRecord { key, value, headers, .. } = &self.record;
        let parts = key.iter().chain(value).chain(headers.iter().map(|(_, value)| value));
        self.json.len() + parts.map(Bytes::len).sum::<usize>()
    }
}

/// Returns true if the key and the value are JSON objects or null, and so need no converter.
pub(crate) fn is_json(record: &LogRecord) -> bool {
    record.key.iter().chain(&record.value).all(|bytes| payload(bytes).is_some())
}

/// Returns `bytes` as text if they are a JSON object, and otherwise `None`. If the object is Kafka
/// Connect's `{"schema": …, "payload": …}` wrapper, returns only the payload.
pub(crate) fn payload(bytes: &[u8]) -> Option<&str> {
    wrapped_payload(bytes).or_else(|| {
        let text = str::from_utf8(bytes).ok().filter(|text| text.trim_start().starts_with('{'))?;
        serde_json::from_str::<&RawValue>(text).ok().map(RawValue::get)
    })
}

/// Returns the payload if `bytes` are Kafka Connect's wrapper.
pub(crate) fn wrapped_payload(bytes: &[u8]) -> Option<&str> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct WithSchema<'a> {
        #[serde(borrow, rename = "schema")]
        _schema: &'a RawValue,
        #[serde(borrow)]
        payload: &'a RawValue,
    }

    // Each record passes here several times, and a failed parse formats an error.
    let members = bytes.trim_ascii_start().strip_prefix(b"{")?.trim_ascii_start();
    if !members.starts_with(br#""schema""#) && !members.starts_with(br#""payload""#) {
        return None;
    }
    let wrapper = serde_json::from_str::<WithSchema<'_>>(str::from_utf8(bytes).ok()?).ok()?;
    Some(wrapper.payload.get())
}

/// Returns the record's headers as a JSON object with text values. If several headers have the same
/// name, the last one is kept.
fn headers(record: &SinkRecord, is_raw: bool) -> Result<serde_json::Value, DataError> {
    let mut headers = Map::new();
    if is_raw {
        for (name, bytes) in &record.original.headers {
            let text = str::from_utf8(bytes).map(Cow::from);
            let text = text.unwrap_or_else(|_| BASE64_STANDARD.encode(bytes).into());
            headers.insert(name.clone(), text.into());
        }
    }

    for header in &record.headers {
        let text = match &header.value.value {
            Value::Null => None,
            value => Some(text::of(value)?),
        };
        headers.insert(header.name.to_string(), text.into());
    }
    Ok(headers.into())
}

/// Copies a record's bytes into new buffers. The original shares the buffer of a whole fetch
/// response, and would keep all of that buffer in memory.
fn detached(record: &LogRecord) -> LogRecord {
    let mut record = record.clone();
    let headers = record.headers.iter_mut().map(|(_, value)| value);
    for bytes in record.key.iter_mut().chain(&mut record.value).chain(headers) {
        *bytes = Bytes::copy_from_slice(bytes);
    }
    record
}

/// Returns a record's idempotency key. Receivers store it, so it must not change between releases.
fn record_id(record: &LogRecord, hw: Option<&Hw>, topic_id: &str) -> String {
    let LogRecord { from, offset, timestamp, key, .. } = record;
    // Snapshot rows and marks have no stable identity: a restarted snapshot can give the same one to
    // another row, and its rows must arrive again after its `snapshot_begin` (rules P5 and R2).
    match hw.filter(|hw| hw.lane.is_some() || hw.repeats_from_us.is_some()) {
        Some(hw) => {
            let lane = hw.lane.as_deref().unwrap_or_default();
            let identity = hw.record_id_text();
            let [topic, lane, identity] = [&*from.topic, lane, &identity].map(str::as_bytes);
            hashed_id("msg", [topic, lane, identity, key.as_deref().unwrap_or_default()])
        }
        // The timestamp tells records apart that reuse an offset after a restore of the log.
        None => {
            let place = format!("{from}/{topic_id}/{offset}/{timestamp}");
            hashed_id("msg", [place.as_bytes()])
        }
    }
}

/// Hashes `parts` into an id that is valid in an HTTP header. The id has no dot, because Standard
/// Webhooks signatures use dots as separators.
pub(crate) fn hashed_id<'a>(prefix: &str, parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut context = digest::Context::new(&digest::SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    format!("{prefix}_{}", BASE64_URL_SAFE_NO_PAD.encode(&context.finish().as_ref()[..18]))
}

/// Computes [`Message::order_key`]. Returns `None` if the record has no key, or may affect other rows too.
fn order_key(record: &LogRecord, hw: Option<&Hw>, [key, value]: [Option<&str>; 2]) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    record.key.as_ref()?.hash(&mut hasher);
    // Only database changes have a table version.
    if hw.is_some_and(|hw| hw.table_version.is_some()) {
        let key = key?;
        let value = value?.as_bytes();
        let change = ChangeEvent::decode(record.offset, None, Some(value), &record.headers).ok()?;
        concerns_one_key(&change, key).then_some(())?;
        change.qualified_table().hash(&mut hasher);
    }
    Some(hasher.finish())
}

/// Returns true if the change certainly affects no row but the one with this key.
fn concerns_one_key(change: &ChangeEvent<'_>, key: &str) -> bool {
    let columns = serde_json::from_str::<BTreeMap<String, &RawValue>>;
    match (change.operation, change.envelope.before) {
        (Operation::Update, Some(before)) => {
            let (Ok(key), Ok(before)) = (columns(key), columns(before.get())) else { return false };
            key.iter().all(|(name, new)| before.get(name).is_some_and(|old| old.get() == new.get()))
        }
        (Operation::Update | Operation::Insert | Operation::Delete | Operation::SnapshotRow, _) => {
            change.other_key.is_none()
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests;
