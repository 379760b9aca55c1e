//! Converts a record to a JSON message, and computes the message's idempotency key and ordering
//! key.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::OnceLock;

use aws_lc_rs::digest;
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use highwater_cdc::decode::{ChangeEvent, Operation, hw_header};
use highwater_connect_data::JsonConverter;
use highwater_connector::{DataError, Hw, LogRecord, SchemaAndValue, SinkRecord, Value, text};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, json};

use crate::addressing::{Addressing, Route};
use crate::retry::Moment;
use crate::settings::Format;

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
    /// The record without its hidden values, kept for the dead-letter topic.
    pub(crate) record: LogRecord,
    /// The moment at which a batch with this message failed, if that batch was then split.
    pub(crate) failed: Mutex<Option<Moment>>,
    /// The stopped table in whose lane of the queue the message is.
    pub(crate) lane: OnceLock<String>,
}

/// The parts of a message that the receiver sees.
pub(crate) struct Content {
    pub(crate) id: String,
    pub(crate) json: Bytes,
    pub(crate) masked_key: Option<Bytes>,
}

impl Content {
    /// Writes a record as JSON. If `is_raw` is true, the record's key and value are copied as they are
    /// stored in the topic. Otherwise, the converted key and value are serialized.
    ///
    /// `change` is the decoded record, before or after its masks, if it is a database change. The id is
    /// derived from `record`, because a hash of an unmasked key would let the receiver test guesses.
    pub(crate) fn new(
        (record, is_raw): (&SinkRecord, bool),
        change: Option<&ChangeEvent<'_>>,
        topic_id: &str,
        format: Format,
        converter: &JsonConverter,
    ) -> Result<Self, DataError> {
        let original = &record.original;
        let to_json = |stored: Option<&str>, converted: &SchemaAndValue| -> Result<_, DataError> {
            let json = match stored {
                Some(stored) => Some(Bytes::copy_from_slice(stored.as_bytes())),
                None => converter.from_connect(converted.schema.as_ref(), &converted.value)?,
            };
            Ok(json.unwrap_or(Bytes::from_static(b"null")))
        };

        let value = original.value.as_deref().filter(|_| is_raw);
        let (id, stored_value) = match change {
            Some(change) => {
                (record_id(original, Some(&change.hw), topic_id), value.and_then(decoded_payload))
            }
            None => {
                let hw = hw_header(&original.headers);
                (record_id(original, hw.as_ref(), topic_id), value.and_then(payload))
            }
        };
        let mut json = to_json(stored_value, &record.value)?;
        if format == Format::Record {
            let LogRecord { from, offset, timestamp, .. } = original;
            let topic = json!(*record.topic);
            let partition = from.partition;
            let headers = headers(record, is_raw)?;
            // Offsets are strings, because JavaScript rounds large numbers (rule U1).
            let head = format!(
                r#"{{"id":"{id}","topic":{topic},"partition":{partition},"offset":"{offset}","timestamp":{timestamp},"headers":{headers},"key":"#
            );
            let stored_key = original.key.as_deref().filter(|_| is_raw).and_then(payload);
            let key = to_json(stored_key, &record.key)?;
            json = [head.as_bytes(), &key, br#","value":"#, &json, b"}"].concat().into();
        }

        // The key is copied, so that it does not keep a whole fetch response in memory.
        let masked_key = original.key.as_deref().filter(|_| is_raw).map(Bytes::copy_from_slice);
        Ok(Self { id, json, masked_key })
    }
}

impl Message {
    /// Creates a message for the configured target. `record` becomes its dead letter.
    pub(crate) fn new(content: Content, record: &LogRecord, order_key: Option<u64>) -> Self {
        let Content { id, json, masked_key } = content;
        Self {
            id,
            order_key,
            json,
            route: Route::default(),
            masked_key,
            record: detached(record),
            failed: Mutex::default(),
            lane: OnceLock::new(),
        }
    }

    /// Turns a gap into a notice. Its own order key keeps rows from waiting for it.
    pub(crate) fn into_notice(self, addressing: &dyn Addressing) -> Self {
        let route = Route { address: addressing.of_notice(), is_delete: false, is_notice: true };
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

/// Like [`payload`], for a value that has been decoded and so needs no second check of its syntax.
fn decoded_payload(bytes: &[u8]) -> Option<&str> {
    wrapped_payload(bytes)
        .or_else(|| str::from_utf8(bytes.trim_ascii()).ok().filter(|text| text.starts_with('{')))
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

/// Hashes `parts` into an id of letters, digits, `-` and `_`. The id has no dot, because Standard
/// Webhooks signatures use dots as separators.
pub fn hashed_id<'a>(prefix: &str, parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut context = digest::Context::new(&digest::SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    format!("{prefix}_{}", BASE64_URL_SAFE_NO_PAD.encode(&context.finish().as_ref()[..18]))
}

/// Computes [`Message::order_key`]. `change` is the decoded record, if it can be decoded. Returns `None`
/// if the record has no key, or may affect other rows too.
pub(crate) fn order_key(record: &LogRecord, change: Option<&ChangeEvent<'_>>) -> Option<u64> {
    let key = record.key.as_ref()?;
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);

    let table_version = match change {
        Some(change) => change.hw.table_version,
        None => hw_header(&record.headers).and_then(|hw| hw.table_version),
    };
    // Only database changes have a table version.
    if table_version.is_some() {
        let change = change?;
        concerns_one_key(change, payload(key)?).then_some(())?;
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
