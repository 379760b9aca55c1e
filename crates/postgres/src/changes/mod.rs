//! Receives the WAL stream and turns its messages into records. Uses `client`, `catalog`, `monitor`,
//! `snapshot` and `output`.
//!
//! `wal_receiver` reads the connection, `input` yields whole transactions in commit order with the
//! help of `spool`, `event_builder` makes their records, and `stream` drives all of it.

mod event_builder;
mod heartbeat;
mod input;
mod read_pacer;
mod relations;
mod spool;
pub(crate) mod stream;
pub(crate) mod wal_receiver;
