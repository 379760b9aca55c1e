//! The operations on pipelines, for the command line, the REST routes and the console alike.
//!
//! An operation reaches the server through `highwater_pipeline_traits`'s `Server`, its user through
//! `Operator`, and its destination through `TargetKind`. So it names no database product, and its
//! tests need no server. A file whose first comment says "No I/O" holds only decisions.
//!
//! Every change passes through four private modules, each of which uses only earlier ones: `model`,
//! `plan`, `observe` and `execute`. The public modules translate requests for them.
//!
//! - [`source`]: plans and checks a source connector.
//! - [`capture`], [`replicate`], [`verify`], [`cutover`]: the commands of those names.
//! - [`mod@file`]: reads and writes pipeline files.
//! - [`lifecycle`]: lists, plans, applies, exports and deletes whole pipelines.
//! - [`audit`]: compares a copy with its source in the background.
//! - [`repair`]: makes one copy equal again, through the trail.
//! - [`guided`]: checks and creates a new pipeline for a request.
//! - [`waiting`]: waits until a destination has caught up.
//! - `import`: translates a Debezium connector into a file.
//! - `lenient`: decodes JSON that may lack members.
//! - `membership`: decides which connectors belong together.

pub mod audit;
pub mod capture;
pub mod cutover;
mod execute;
pub mod file;
#[cfg(feature = "fuzz")]
pub mod fuzz;
pub mod guided;
mod import;
mod lenient;
pub mod lifecycle;
mod listing;
mod membership;
mod model;
mod observe;
mod plan;
mod recovery;
pub mod repair;
pub mod replicate;
pub mod source;
pub mod verify;
pub mod waiting;
mod webhook;

/// Items for Highwater's other crates. They can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::audit::extra_rows::{audited_extra_rows, verified_extra_rows};
    pub use crate::cutover::by_hand::refuse_by_hand;
    pub use crate::cutover::locate::CutoverEnds;
    pub use crate::cutover::promotion::PromotedCopy;
    pub use crate::execute::cutover_state::store_cutover_state;
    pub use crate::execute::promotion::store_promotion;
    pub use crate::execute::reservation::{interrupt_change, is_taken_over};
    pub use crate::file::shape::{may_be_same_table, parse_rules, print_rules};
    pub use crate::import::{
        ImportChoices, ImportedPipeline, offset_holder, translate_connector, without_taken_slot,
    };
    pub use crate::lifecycle::apply::is_last_applied;
    pub use crate::lifecycle::file::{held, report_file};
    pub use crate::lifecycle::hiding::{exposed_parts, hide_first};
    pub use crate::lifecycle::teams::{
        OwnedParts, PRIVATE_SETTINGS, export_for_team, hide_setting, parts_of_pipelines,
    };
    pub use crate::model::platform::with_log_inspector;
    pub use crate::model::record::{file_progress, pipelines_of_file};
    pub use crate::plan::exclusions::PartName;
    pub use crate::plan::url_references::referenced_login;
}
