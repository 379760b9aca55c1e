//! The `asyncApi` attribute: an operator's edits to a stream's AsyncAPI document.

use axum::http::uri::Authority;
use highwater_cdc::rules::fields::Fields;
use serde::Serialize;
use serde_json::Value;

/// The AsyncAPI members that an operator may edit, for example to point clients at a proxy. Each
/// entry pairs a member name with the JSON pointer of its parent object.
///
/// All other members are derived from the stream.
pub(crate) const EDITABLE: [(&str, &str); 5] = [
    ("title", "/info"),
    ("description", "/info"),
    ("host", "/servers/highwater"),
    ("protocol", "/servers/highwater"),
    ("address", "/channels/stream"),
];

/// The stream's `asyncApi` attribute, which holds an operator's edits to the AsyncAPI document.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Edits(pub(crate) Value);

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
