//! Builds the AsyncAPI 3.0 document of a stream. The document describes one channel, from which the
//! client receives records.

use serde_json::{Value, json};

use crate::format::cloud_event;
use crate::format::schema;
use crate::resource::edits::EDITABLE;
use crate::resource::{BASE, Resource};

/// Compares two AsyncAPI documents and returns the changes as a JSON merge patch for the stream's
/// `asyncApi` attribute.
///
/// Returns `None` if a field that operators may not edit has changed.
pub(super) fn difference(mut before: Value, mut after: Value) -> Option<Value> {
    let mut patch = json!({});
    for (name, parent) in EDITABLE {
        // Remove the editable member from both documents. Whatever remains must be equal.
        let take = |document: &mut Value| {
            document.pointer_mut(parent)?.as_object_mut()?.shift_remove(name)
        };
        let old = take(&mut before);
        let new = take(&mut after);
        if old != new {
            patch[name] = new.into();
        }
    }
    (before == after).then_some(patch)
}

/// Builds the document for a client that reaches the server at `host` over `protocol`.
pub(crate) fn document(name: &str, resource: &Resource, host: &str, protocol: &str) -> Value {
    let mut document = default_document(name, resource, host, protocol);
    for (name, parent) in EDITABLE {
        let edit = resource.async_api.as_ref().and_then(|edits| edits.0.get(name));
        if let Some((object, edit)) = document.pointer_mut(parent).zip(edit) {
            object[name] = edit.clone();
        }
    }
    document
}

fn default_document(name: &str, resource: &Resource, host: &str, protocol: &str) -> Value {
    let schemas = schema::families(resource.encoding());
    let families =
        schemas.keys().map(|name| json!({"$ref": format!("#/components/schemas/{name}")}));
    let record = json!({"anyOf": families.collect::<Vec<_>>()});
    let items = if resource.cloud_events_format { cloud_event_schema(&record) } else { record };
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

/// Describes the stream's channel. Optional parameters are omitted, because generated clients
/// require every described parameter.
fn channel(name: &str) -> Value {
    let begin = json!({
        "type": "string",
        "default": "earliest",
        "description": "snapshot, earliest, now, an ISO 8601 timestamp, or the pos of the last processed record",
    });
    json!({
        "address": format!("{BASE}/{name}"),
        "bindings": {"ws": {"bindingVersion": "0.1.0", "query": {"type": "object", "properties": {"begin": begin}}}},
        "messages": {"records": {"$ref": "#/components/messages/records"}},
    })
}

/// Returns the schema of a CloudEvent whose data has the schema `data`.
fn cloud_event_schema(data: &Value) -> Value {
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
