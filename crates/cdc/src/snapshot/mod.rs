//! Chunked, resumable snapshots that run while changes keep flowing (ADR 18). Uses `change`.
//!
//! A table is read in key order, one chunk at a time, each as of its own point in the source's
//! log. A chunk is held until the source has delivered every commit before that point, and the
//! source reads no further until the chunk is out. So a chunk contains every earlier change and no
//! later one. Each row's position stores the row as its table's frontier, and a restart continues
//! after the last durable row.
//!
//! Only Oracle reads snapshots this way. A new source uses [`source`](crate::source) instead.
//!
//! [`SnapshotEngine`] makes these decisions and does no I/O. The source runs the queries, and
//! stores the [`Progress`] in its offset. The source must be able to name, for each chunk, a point in
//! its log that separates the commits that the query saw from those that it did not.

mod chunk;
mod condition;
mod engine;
mod pending;
mod progress;
mod settings;
mod signal;

pub use chunk::{Chunk, RowProgress, SnapshotEdge, Step};
pub use condition::check_condition;
pub use engine::{Retry, SnapshotEngine};
pub use pending::Pending;
pub use progress::{Progress, QueuedSnapshot};
pub use settings::{SnapshotMode, SnapshotSettings};
pub use signal::{Refusal, Request, Signal};
