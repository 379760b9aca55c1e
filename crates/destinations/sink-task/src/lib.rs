//! The copy engine: the sink task for copies of tables, in which each change takes effect once.
//!
//! [`CopyTask`] drops repeated records, finds the ends of source transactions, queues records,
//! decides when to commit, lets a table that cannot proceed [wait](waits), requests new reads, and
//! reports only what the target has confirmed. A sink implements the three traits that know its target:
//!
//! - [`CopySink`] connects, and claims the checkpoints.
//! - [`Reader`] decodes records while the previous batch is being written. [`TrailReader`] serves
//!   every sink that reads only a trail.
//! - [`TableStore`] writes batches, and commits them with their checkpoints. It declares its
//!   [`Abilities`], and the engine never asks which store it has.
//!
//! [`selection`] narrows a shared trail to the tables and columns of one sink. [`net`] reduces a
//! batch to one change per key. [`copy`] tracks why a copy may differ from its table.
//!
//! No rollback is required. After any failure the store is dropped, and the checkpoints are claimed
//! again. `testing/e2e/sink-conformance` has the scenarios that every sink must pass, and
//! `testing/examples/table-store` is a complete example.
//!
//! ```
//! use highwater_connector::SinkTask;
//! use highwater_sink_task::{CopyTask, CopySink};
//!
//! // The body of `SinkConnector::task`.
//! fn task(sink: impl CopySink) -> Box<dyn SinkTask> {
//!     Box::new(CopyTask::new(sink))
//! }
//! ```

mod checkpoint;
pub mod copy;
mod direct;
mod entry;
pub mod events;
mod facts;
mod gate;
pub mod net;
mod policy;
mod progress;
mod queue;
mod reader;
mod rebuild;
mod removal;
mod replay;
mod round;
pub mod selection;
mod sequencer;
mod sink;
mod store;
mod task;
mod trail_reader;
pub mod waits;
mod writer;

pub use checkpoint::StoredCheckpoint;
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
pub use sink::{Claim, CopySink, ErrorCodes};
pub use store::{Abilities, TableStore, Traffic, Written};
pub use task::CopyTask;
pub use trail_reader::{BadRecord, TrailItem, TrailReader};

type Result<T, E = highwater_connector::ConnectorError> = std::result::Result<T, E>;
