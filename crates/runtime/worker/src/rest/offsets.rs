//! `/connectors/{name}/offsets` (KIP-875).

use axum::Json;
use axum::extract::State;
use highwater_api::{ConnectorOffset, ConnectorOffsets};
use highwater_connector::{SourceOffset, SourcePartition};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::bodies::Message;
use super::request::{Body, Form, Params, Segments};
use super::schema_types::nullable;
use super::{Answer, App, Requester};
use crate::herder::{Herder, OffsetChangeOptions, Refusal, WantedOffset};
use crate::storage::StoredOffset;

/// Query parameters of an offset change, a Highwater extension.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ChangeQuery {
    allow_skip: Option<bool>,
    #[serde(default)]
    reason: String,
}

impl ChangeQuery {
    fn into_options(self, Requester(who): Requester) -> OffsetChangeOptions {
        OffsetChangeOptions {
            allow_skip: self.allow_skip,
            reason: self.reason,
            who,
            ..OffsetChangeOptions::default()
        }
    }
}

/// Request body of an offset change.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "WantedOffsets", deny_unknown_fields)]
pub(crate) struct Offsets {
    #[schemars(required)]
    offsets: Option<Vec<Entry>>,
}

impl Form for Offsets {
    const FORM: &'static str = r#"{"offsets": [{"partition": {…}, "offset": {…}}]}"#;
}

/// A partition and its new offset. Without an offset, the partition is reset.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "OffsetEntry", deny_unknown_fields)]
struct Entry {
    #[schemars(required)]
    partition: Option<Map<String, Value>>,
    #[serde(default)]
    #[schemars(schema_with = "nullable::<Map<String, Value>>")]
    offset: Option<Map<String, Value>>,
}

pub(crate) async fn list(
    State(herder): App,
    Segments(name): Segments<String>,
) -> Result<Json<ConnectorOffsets>, Refusal> {
    let stored = herder.offsets.all(&name).await?;
    let offsets: Vec<_> =
        stored.into_iter().filter_map(|it| shown_offset(&herder, &name, it)).collect();
    Ok(Json(ConnectorOffsets { offsets }))
}

fn shown_offset(herder: &Herder, name: &str, stored: StoredOffset) -> Option<ConnectorOffset> {
    let offset = stored.offset?;
    let means = herder.offsets.explain(name, &offset);
    let mut entry =
        ConnectorOffset { partition: stored.partition.0, offset: offset.0, highwater: Value::Null };
    if !means.is_empty() {
        entry.highwater["means"] = json!(means);
    }
    if let Some(change) = stored.last_change {
        let at = jiff::Timestamp::from_millisecond(change.at_ms).map(|at| at.to_string());
        entry.highwater["last_change"] = json!(at.ok());
        entry.highwater["reason"] = json!(change.reason);
    }
    Some(entry)
}

pub(crate) async fn alter(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(query): Params<ChangeQuery>,
    requester: Requester,
    Body(body): Body<Offsets>,
) -> Answer {
    let wanted = wanted(body)?;
    herder.offset_editor.alter(&name, wanted, &query.into_options(requester)).await?;
    Ok(success_message("altered"))
}

pub(crate) async fn reset(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(query): Params<ChangeQuery>,
    requester: Requester,
) -> Answer {
    herder.offset_editor.reset(&name, &query.into_options(requester)).await?;
    Ok(success_message("reset"))
}

fn success_message(done: &str) -> Json<Value> {
    let message = format!("The offsets for this connector have been {done} successfully");
    Json(json!(Message { message }))
}

pub(crate) fn wanted(body: Offsets) -> Result<Vec<WantedOffset>, Refusal> {
    let entries = body.offsets.unwrap_or_default();
    if entries.is_empty() {
        let text = "Partitions / offsets need to be provided for an alter offsets request";
        return Err(Refusal::BadRequest(text.to_owned()));
    }
    let wanted: Vec<_> = entries.into_iter().map(Entry::wanted).collect::<Result<_, _>>()?;
    for (at, entry) in wanted.iter().enumerate() {
        if wanted.iter().take(at).any(|other| other.partition == entry.partition) {
            let partition = Value::from(entry.partition.0.clone());
            return Err(Refusal::BadRequest(format!("Partition {partition} is specified twice")));
        }
    }
    Ok(wanted)
}

impl Entry {
    fn wanted(self) -> Result<WantedOffset, Refusal> {
        let partition = self
            .partition
            .ok_or_else(|| Refusal::BadRequest("The partition of an offset is missing".into()))?;
        check_primitive("partition", &partition)?;
        if let Some(offset) = &self.offset {
            check_primitive("offset", offset)?;
        }
        Ok(WantedOffset {
            partition: SourcePartition(partition),
            offset: self.offset.map(SourceOffset),
        })
    }
}

/// Rejects nested values, because source partitions and offsets must be flat maps.
fn check_primitive(what: &str, map: &Map<String, Value>) -> Result<(), Refusal> {
    match map.iter().find(|(_, value)| value.is_object() || value.is_array()) {
        None => Ok(()),
        Some((key, _)) => Err(Refusal::BadRequest(format!(
            "Field {key} of the {what} is an object or array; only primitive values are stored"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: Value) -> Result<Vec<WantedOffset>, Refusal> {
        wanted(serde_json::from_value(body).unwrap())
    }

    #[test]
    fn empty_request_is_rejected() {
        for body in [json!({}), json!({ "offsets": null }), json!({ "offsets": [] })] {
            assert!(matches!(read(body), Err(Refusal::BadRequest(_))));
        }
    }

    #[test]
    fn a_null_offset_is_a_reset() {
        let entry = json!({ "partition": { "server": "a" }, "offset": null });
        let wanted = read(json!({ "offsets": [entry] })).unwrap();
        assert_eq!(wanted[0].offset, None);
    }

    #[test]
    fn each_malformed_entry_is_rejected() {
        let twice = json!({ "partition": { "server": "a" }, "offset": { "lsn": 1 } });
        for offsets in [
            json!([{ "offset": { "lsn": 1 } }]),
            json!([{ "partition": { "server": ["a"] }, "offset": null }]),
            json!([{ "partition": { "server": "a" }, "offset": { "lsn": {} } }]),
            json!([twice, twice]),
        ] {
            assert!(read(json!({ "offsets": offsets })).is_err(), "{offsets}");
        }
    }
}
