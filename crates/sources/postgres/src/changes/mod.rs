//! Receives the replication stream and turns its messages into change records.
//!
//! `wal_receiver` reads the connection. `input` returns complete transactions in commit order, and
//! uses `spool` to buffer uncommitted ones on disk. `event_builder` builds the records. `stream`
//! runs these steps for each poll.

mod event_builder;
mod heartbeat;
mod input;
mod read_pacer;
mod relations;
pub(crate) mod reread;
mod spool;
pub(crate) mod stream;
pub(crate) mod wal_receiver;
