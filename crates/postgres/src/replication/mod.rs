pub(crate) mod event_builder;
pub mod pgoutput;
pub(crate) mod stream;
pub(crate) mod wal_receiver;
