//! Stores a transaction's changes as checksummed frames, in memory and then on disk.

mod bytes;
pub(crate) mod file;
pub mod frame;
pub(crate) mod log;
pub(crate) mod reader;
