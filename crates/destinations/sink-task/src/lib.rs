//! The sink task for copies of tables, in which each change takes effect once.
//!
//! [`ApplyTask`] drops repeated records, finds the ends of source transactions, queues records,
//! decides when to commit, and reports only what the target has confirmed. A sink implements the
//! three traits that know its target:
//!
//! - [`Store`] connects, and claims the checkpoints.
//! - [`Reader`] decodes records while the previous batch is being written. [`TrailReader`] serves
//!   every sink that reads only a trail.
//! - [`Destination`] writes batches, and commits them with their checkpoints.
//!
//! [`selection`] narrows a shared trail to the tables and columns of one sink. [`net`] reduces a
//! batch to one change per key. [`copy`] tracks why a copy may differ from its table.
//!
//! No rollback is required. After any failure the destination is dropped, and the next task claims
//! the checkpoints again. `testing/e2e/sink-conformance` has the scenarios that every sink must pass,
//! and `testing/examples/json-destination` is a complete example.
//!
//! ```
//! use highwater_connector::SinkTask;
//! use highwater_sink_task::{ApplyTask, Store};
//!
//! // The body of `SinkConnector::task`.
//! fn task(store: impl Store) -> Box<dyn SinkTask> {
//!     Box::new(ApplyTask::new(store))
//! }
//! ```

mod checkpoint;
pub mod copy;
mod destination;
mod direct;
mod entry;
pub mod net;
mod policy;
mod progress;
mod queue;
mod reader;
mod rebuild;
mod removal;
mod round;
pub mod selection;
mod sequencer;
mod store;
mod task;
mod trail_reader;
mod writer;

pub use checkpoint::StoredCheckpoint;
pub use destination::{Destination, Traffic, Written};
pub use direct::{Receipt, RowStream, Sequel, TableOffer, TakenOffer, offer_id};
pub use entry::Entry;
pub use policy::{BATCH_BYTES, CommitPolicy};
pub use progress::{Reporter, rebuilds_of};
pub use reader::{Decoded, Reader};
pub use rebuild::Rebuilds;
pub use removal::{
    KeptRows, OtherWriter, REPAIRED_ROWS_FACT, Removal, ReplacingRead, SWEPT_ROWS_FACT,
    kept_rows_facts, review, review_truncation,
};
pub use round::Round;
pub use store::{Claim, ErrorCodes, Store};
pub use task::ApplyTask;
pub use trail_reader::{BadRecord, TrailItem, TrailReader};

type Result<T> = std::result::Result<T, highwater_connector::ConnectorError>;
