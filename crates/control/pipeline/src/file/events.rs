//! Reads and writes the keys that decide a destination's events: `when`, `outbox` and
//! `message_key`.
//!
//! Each stands for one setting, whose value is JSON. `read` converts a file's YAML to that JSON.
//! For the export of a stored destination, `take` and `to_lines` convert it back.

use std::collections::BTreeMap;

use highwater_cdc::rules::events::{MESSAGE_KEY, WHEN, When, outbox};
use highwater_pipeline_traits::kind::Settings;
use serde_json::Value;

use super::fields::{UnreadMembers, mapping, shown};
use super::shape::literal;
use super::tree::{self, YamlContent, YamlNode};
use super::write::flow;
use super::{Mistake, Text};

type Result<T> = std::result::Result<T, Mistake>;

/// A key of a webhook or a Kafka destination.
pub(crate) struct EventKey {
    /// The key in the file.
    pub(crate) key: &'static str,
    /// The sink's setting, and the stream's attribute.
    pub(crate) setting: &'static str,
    /// Whether a sink needs `mode: events` for it.
    pub(crate) needs_events: bool,
    /// Whether a stream accepts it too.
    pub(crate) is_for_streams: bool,
    /// Converts the key's YAML to the setting's JSON. An export writes that JSON as YAML, so this
    /// function must accept its own result.
    read: fn(YamlNode) -> Result<String>,
}

/// The keys. Each is also in `DESTINATION_KEYS` and in the JSON Schema.
pub(crate) const EVENT_KEYS: &[EventKey] = &[
    EventKey {
        key: WHEN,
        setting: WHEN,
        needs_events: true,
        is_for_streams: true,
        read: read_when,
    },
    EventKey {
        key: outbox::SETTING,
        setting: outbox::SETTING,
        needs_events: true,
        is_for_streams: false,
        read: super::outbox::read,
    },
    EventKey {
        key: super::message_key::KEY,
        setting: MESSAGE_KEY,
        needs_events: false,
        is_for_streams: false,
        read: super::message_key::read,
    },
];

/// The keys that a destination has, each with its setting's value and its line.
#[derive(Clone, Default)]
pub(crate) struct WrittenEvents(BTreeMap<&'static str, Text>);

impl WrittenEvents {
    pub(super) fn read(members: &mut UnreadMembers) -> Result<Self> {
        let mut written = Self::default();
        for event_key in EVENT_KEYS {
            if let Some(node) = members.take(event_key.key) {
                let line = node.line;
                written.0.insert(event_key.key, Text { value: (event_key.read)(node)?, line });
            }
        }
        Ok(written)
    }

    /// Moves each setting out of `rest` that survives the conversion to YAML and back. Any other
    /// stays, so that applying an export changes nothing.
    pub(crate) fn take(rest: &mut Settings) -> Self {
        let mut written = Self::default();
        for event_key in EVENT_KEYS {
            let Some(stored) = rest.get(event_key.setting) else { continue };
            let read =
                yaml_of(stored).and_then(|yaml| tree::parse(&yaml).and_then(event_key.read).ok());
            if read.as_ref() == Some(stored) {
                written.0.insert(event_key.key, Text::from(stored.as_str()));
                rest.remove(event_key.setting);
            }
        }
        written
    }

    /// Returns the value of a key's setting, with its line.
    pub(crate) fn get(&self, key: &str) -> Option<&Text> {
        self.0.get(key)
    }

    pub(super) fn to_lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|(key, text)| Some(format!("{key}: {}", yaml_of(&text.value)?)))
    }
}

fn yaml_of(json: &str) -> Option<String> {
    serde_json::from_str::<Value>(json).ok().as_ref().map(flow)
}

fn read_when(node: YamlNode) -> Result<String> {
    const EXAMPLE: &str = "write when: {orders: \"insert, update of status, delete\"}";
    // Entries that are commented out, or not indented, must not send everything.
    if !matches!(&node.content, YamlContent::Map(entries) if !entries.is_empty()) {
        return Err(Mistake::new(node.line, "when names no table", EXAMPLE));
    }

    let mut when = When::default();
    for (table, YamlNode { line, content }) in mapping(node, WHEN)? {
        let subject = format!("when of {}", shown(&table));
        let items = match content {
            YamlContent::List(items) => items,
            // In braces, YAML reads the text after an unquoted comma as another key.
            YamlContent::Null => {
                return Err(Mistake::new(line, format!("{subject} has no operations"), EXAMPLE));
            }
            content => vec![YamlNode { line, content }],
        };

        let items = items.into_iter().map(|item| literal(item, &subject).map(|text| text.value));
        let text = items.collect::<Result<Vec<_>>>()?.join(", ");
        when.add(&table, &text)
            .map_err(|why| Mistake::new(line, format!("{subject} is invalid: {why}"), EXAMPLE))?;
    }
    Ok(when.to_setting())
}
