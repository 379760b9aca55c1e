pub(crate) mod cluster;
pub(crate) mod connection;
pub(crate) mod coordinator;
mod pool;
