//! Lists, plans, applies, exports and deletes whole pipelines, inside the server.
//!
//! The connectors' configurations are the truth about a pipeline. Its `record` adds only the
//! progress of a change, so that each step can be repeated after a crash.
//!
//! | Without I/O | Decides |
//! |---|---|
//! | `discover` | which connectors and streams form a pipeline |
//! | `wanted`, `selection` | the settings that a file stands for |
//! | `changes` | their difference from the stored settings |
//! | `names` | whether the file's tables and columns exist |
//! | `effects` | what a change reads, reveals and stops |
//! | `export` | the file that describes a stored pipeline |
//! | `picker` | how a ticked or unticked name changes a file's lists |
//!
//! `overwrite` makes a target remember a file's consent.
//! `checks` and `row_rules` ask the databases, and `apply`, `edit`, `delete`, `status`, `verify` and
//! [`recovery`] are the operations.

mod apply;
mod changes;
mod checks;
mod delete;
mod described;
mod discover;
mod edit;
mod effects;
mod export;
mod names;
mod overlap;
mod overwrite;
mod picker;
pub(crate) mod platform;
mod record;
pub mod recovery;
mod row_rules;
mod selection;
mod status;
#[cfg(test)]
mod tests;
mod topics;
mod verify;
mod wanted;

use highwater_control::error::{CommandError, Exit};
use highwater_control::remedy::Remedy;
use highwater_control::text::{safe, segment};

pub use apply::{apply, plan};
pub use delete::delete;
pub use edit::{edit, selectable_tables};
pub use platform::{Context, Notes, Platform, StoredConnector};
pub use record::{applied_files, is_changing};
pub use status::{export, list, pause, resume, show};
pub use verify::{Verified, verify};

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

fn refused(what: String, remedy: impl Into<Remedy>) -> CommandError {
    CommandError::unchanged(Exit::Refused, REFUSED, safe(what)).remedy(remedy)
}

/// Formats names for a sentence.
fn listed<T: AsRef<str>>(names: &[T]) -> String {
    const MAX_LISTED: usize = 20;
    let shown: Vec<_> = names.iter().take(MAX_LISTED).map(AsRef::as_ref).collect();
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
