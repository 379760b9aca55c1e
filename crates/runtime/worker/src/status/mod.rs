//! The status of connectors and tasks, on this worker and on other workers.
//!
//! Dependency rule: this module may import `plugins`, `secrets` and `telemetry`.

mod barriers;
mod blocked;
mod freshness;
mod impact;
mod local;
mod remote;
mod report;
mod stall;
mod state;
mod trace;

pub(crate) use barriers::{BarrierEnd, Ticket};
pub(crate) use blocked::{Blocked, STANDS_STILL, unconfirmed_since};
pub(crate) use freshness::{Freshness, FreshnessBook, PartitionOffsets, Timeline};
pub(crate) use impact::Impact;
pub(crate) use local::{ConnectorStatus, Held, KnownStatus, Restarts, Status, error_json};
pub(crate) use remote::{NOT_RUNNING, RemoteStatus, StoredStatus, Whereabouts};
pub use report::FileProblem;
pub(crate) use report::{
    ConnectorReport, PartReport, ServerReport, SharedFinding, StatusStamp, TaskTotals,
};
pub(crate) use stall::StallDetector;
pub(crate) use state::State;
