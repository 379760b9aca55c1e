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
pub use audit::extra_rows::{audited_extra_rows, verified_extra_rows};
pub use cutover::by_hand::refuse_by_hand;
pub use cutover::locate::CutoverEnds;
pub use cutover::promotion::PromotedCopy;
pub use execute::cutover_state::store_cutover_state;
pub use execute::promotion::store_promotion;
pub use execute::reservation::{interrupt_change, is_taken_over};
pub use file::shape::{may_be_same_table, parse_rules, print_rules};
pub use import::{
    ImportChoices, ImportedPipeline, offset_holder, translate_connector, without_taken_slot,
};
pub use lifecycle::apply::is_last_applied;
pub use lifecycle::file::{held, report_file};
pub use lifecycle::hiding::{exposed_parts, hide_first};
pub use lifecycle::teams::{
    OwnedParts, PRIVATE_SETTINGS, export_for_team, hide_setting, parts_of_pipelines,
};
pub use model::platform::with_log_inspector;
pub use model::record::{file_progress, pipelines_of_file};
pub use plan::exclusions::PartName;
pub use plan::url_references::referenced_login;
