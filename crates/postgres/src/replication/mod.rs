//! Receives the WAL stream and turns its messages into records. Uses `client`, `catalog`, `monitor`
//! and `output`.

mod event_builder;
pub(crate) mod stream;
pub(crate) mod wal_receiver;
