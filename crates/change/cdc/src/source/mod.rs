//! The life cycle that all database sources share.
//!
//! The first layer is plain types that make decisions and do no I/O:
//!
//! - [`SourceSettings`] has the settings that mean the same in every source.
//! - [`Output`] turns changes into records, and writes gap records and tombstones.
//! - [`Jobs`] queues, ends and reports snapshots, and knows which tables are stale.
//! - [`before_first_row`] and [`after_last_row`] decide how a snapshot removes vanished rows.
//! - [`Warnings`] and [`Status`] describe the task's health.
//!
//! The second layer runs them. A source implements [`DatabasePlugin`] and [`DatabaseSource`], and
//! [`DatabaseConnector`] supplies its connector, its task and its loop.
//!
//! The order of a snapshot chunk among the changes is not shared, because each database needs a
//! different proof for it.

mod cleanup;
mod coded_warning;
pub(crate) mod events;
mod jobs;
pub mod keys;
mod name;
mod output;
mod runtime;
mod settings;
mod status;

pub use cleanup::{Cleanup, CleanupRules, TableRead, after_last_row, before_first_row};
pub use coded_warning::{CodedWarning, warning_code};
pub use jobs::{
    BaselineOutcome, CapturedTables, Command, Cursor, Ending, Job, Jobs, Outcome, Plan, TableJobs,
    TableReport, baseline_report, check_partial_read, pending_requests, plan_action,
    snapshot_report,
};
pub use name::{Name, QualifiedName};
pub use output::{Gap, NoRow, Output, Rejected, RowFault, SourceRow, Stamp};
pub use runtime::{
    CatalogColumn, CatalogTable, Context, DatabaseConnector, DatabasePlugin, DatabaseSource,
    Described, Entry, EntryId, Header, State, StateEntry, StoredOffset, publish_status, tick,
};
pub use settings::{Dialect, SnapshotMode, SourceSettings, name_filter};
pub use status::{Status, Warnings};

type Result<T, E = highwater_connector::ConnectorError> = std::result::Result<T, E>;
