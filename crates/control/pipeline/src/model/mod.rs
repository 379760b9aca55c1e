//! The values that planning and execution share. No I/O.
//!
//! `pipeline` is what exists, and `record` the stored progress of its last change or `recovery`.
//! `intent` is what should exist under an entry point's `policy`, and `step` the way there.
//! `selection` converts the lists of tables and columns. `platform` declares the server's part.
//! `staying` tells what a destination needs from the database to which its source moves.
//! `task_report` is a task's entry in a status.

pub(crate) mod intent;
pub(crate) mod pipeline;
pub(crate) mod platform;
pub(crate) mod policy;
pub(crate) mod record;
pub(crate) mod recovery;
pub(crate) mod removal;
pub(crate) mod schema_progress;
pub(crate) mod selection;
pub(crate) mod staying;
pub(crate) mod step;
pub(crate) mod task_report;

use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::remedy::Remedy;
use highwater_pipeline_traits::text::{plain, safe, segment};
use serde_json::Value;

pub(crate) use crate::listing::listed;

pub use platform::{Context, Notes, Platform, StoredConnector};

/// The error code for a change that the pipeline's state does not allow.
pub const REFUSED: &str = "PIPELINE_REFUSED";

/// The error code for a plan that lacks consent.
pub const UNCONFIRMED: &str = "PIPELINE_UNCONFIRMED";

/// The error code for a pipeline that does not exist.
pub const NOT_FOUND: &str = "PIPELINE_NOT_FOUND";

/// The path of the list of pipelines, and the start of the other routes.
pub const PIPELINES: &str = "/highwater/v1/pipelines";

/// Returns the path of one pipeline's route, such as `status`.
pub fn route(name: &str, action: &str) -> String {
    format!("{PIPELINES}/{}/{action}", segment(name))
}

pub(crate) fn refused(what: String, remedy: impl Into<Remedy>) -> CommandError {
    CommandError::unchanged(Exit::Refused, REFUSED, safe(what)).remedy(remedy)
}

/// Converts a configuration from JSON, without its null values.
pub(crate) fn settings_of(config: &Value) -> Settings {
    let members = config.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    members.map(|(key, value)| (key.clone(), plain(value))).collect()
}
