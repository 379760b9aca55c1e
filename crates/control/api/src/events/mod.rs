//! The recent events of a pipeline: what Highwater has handled, so that nobody needs to act.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::json::open_enum;

open_enum! {
    /// The origin of an event.
    EventKind {
        /// A connector has dealt with a change, such as a migration.
        Handled = "handled",
        /// The pipeline has begun a recovery without a person.
        Recovery = "recovery",
    }
}

/// Something that happened to a pipeline, and needs no action. It quotes no row.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PipelineEvent {
    /// Its time, in RFC 3339.
    pub at: String,
    /// Its origin.
    pub kind: EventKind,
    /// The name of the connector.
    pub part: String,
    /// The event in one sentence.
    pub what: String,
}
