//! Chunked, resumable snapshots that run while changes keep streaming (ADR 18).
//!
//! A table is read in key order, one chunk at a time. Each chunk is read as of its own position in
//! the database's log. It is buffered until the source has delivered every commit before that
//! position, and the source reads no further until the chunk is delivered. A chunk therefore
//! reflects every earlier change and no later one. Each row's offset stores the row's sort key, so
//! a restart continues after the last durable row.
//!
//! Only Oracle reads snapshots this way. A new source uses [`source`](crate::source) instead.
//!
//! [`SnapshotEngine`] makes these decisions and does no I/O. The source runs the queries, and
//! stores the [`Progress`] in its offset. For each chunk, the source must provide a log position
//! that separates the commits that the query saw from those that it did not.

mod chunk;
mod condition;
mod engine;
mod pending;
pub(crate) mod progress;
mod settings;
mod signal;

pub use chunk::{Chunk, RowProgress, SnapshotEdge, Step};
pub use condition::{check_condition, check_condition_in};
pub use engine::{Retry, SnapshotEngine};
pub use pending::Pending;
pub use progress::{Progress, QueuedSnapshot};
pub use settings::{SnapshotMode, SnapshotSettings};
pub use signal::{Refusal, Request, Signal};
