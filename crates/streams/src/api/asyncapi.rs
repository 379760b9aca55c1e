//! The AsyncAPI 3.0 document of a stream, as its client sees it: one channel, from which it receives.

use axum::http::uri::Authority;
use serde::Serialize;
use serde_json::{Value, json};

use super::rest::BASE;
use crate::format::cloud_event;
use crate::format::schema;
use crate::resource::Resource;
use crate::resource::fields::Fields;

/// What may be edited, as behind a proxy: each member with where it stands. All else follows from the stream.
pub(crate) const EDITABLE: [(&str, &str); 5] = [
    ("title", "/info"),
    ("description", "/info"),
    ("host", "/servers/highwater"),
    ("protocol", "/servers/highwater"),
    ("address", "/channels/stream"),
];

/// The attribute `asyncApi`: the members that were edited.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Edits(Value);

impl Edits {
    pub(crate) fn parse(fields: &mut Fields<'_>) -> Self {
        let edits =
            EDITABLE.iter().filter_map(|(name, _)| Some((*name, fields.text(name, 1..=4_096)?)));
        let edits: Value = edits.collect();
        if !matches!(edits["protocol"].as_str(), None | Some("ws" | "wss")) {
            fields.wrong("protocol", "must be ws or wss");
        }
        if edits["host"].as_str().is_some_and(|host| host.parse::<Authority>().is_err()) {
            fields.wrong("host", "must be HOST or HOST:PORT");
        }
        Self(edits)
    }
}

/// What of one document is another in the second, as a merge patch of `asyncApi`; `None` where more is than may be.
pub(crate) fn difference(mut before: Value, mut after: Value) -> Option<Value> {
    let mut patch = json!({});
    for (name, place) in EDITABLE {
        let take =
            |document: &mut Value| document.pointer_mut(place)?.as_object_mut()?.shift_remove(name);
        let (old, new) = (take(&mut before), take(&mut after));
        if old != new {
            patch[name] = new.into();
        }
    }
    (before == after).then_some(patch)
}

/// The document, for a client that reaches the server as `host` by `protocol`.
pub(crate) fn document(name: &str, resource: &Resource, host: &str, protocol: &str) -> Value {
    let mut document = unedited(name, resource, host, protocol);
    for (name, place) in EDITABLE {
        let edit = resource.async_api.as_ref().and_then(|edits| edits.0.get(name));
        if let Some((object, edit)) = document.pointer_mut(place).zip(edit) {
            object[name] = edit.clone();
        }
    }
    document
}

fn unedited(name: &str, resource: &Resource, host: &str, protocol: &str) -> Value {
    let schemas = schema::families(resource.encoding());
    let families =
        schemas.keys().map(|name| json!({"$ref": format!("#/components/schemas/{name}")}));
    let record = json!({"anyOf": families.collect::<Vec<_>>()});
    let items = if resource.cloud_events_format { event(&record) } else { record };
    json!({
        "asyncapi": "3.0.0",
        "info": {"title": format!("Data stream {name}"), "version": resource.contract().to_string()},
        "defaultContentType": "application/json",
        "servers": {"highwater": {"host": host, "protocol": protocol}},
        "channels": {"stream": channel(name)},
        "operations": {"onRecords": {"action": "receive", "channel": {"$ref": "#/channels/stream"}}},
        "components": {
            "messages": {"records": {"payload": {"type": "array", "minItems": 1, "items": items}}},
            "schemas": schemas,
        },
    })
}

/// Generated clients ask for every parameter that is described, so the optional ones are not.
fn channel(name: &str) -> Value {
    let begin = json!({
        "type": "string",
        "default": "earliest",
        "description": "earliest, now, a time of ISO 8601, or the pos of the last record that was processed",
    });
    json!({
        "address": format!("{BASE}/{name}"),
        "bindings": {"ws": {"bindingVersion": "0.1.0", "query": {"type": "object", "properties": {"begin": begin}}}},
        "messages": {"records": {"$ref": "#/components/messages/records"}},
    })
}

fn event(data: &Value) -> Value {
    json!({
        "type": "object",
        "properties": {
            "specversion": {"enum": ["1.0"]},
            "type": {"enum": [cloud_event::CHANGE, cloud_event::METADATA]},
            "data": data,
        },
        "required": ["specversion", "type", "source", "id", "datacontenttype", "data"],
    })
}
