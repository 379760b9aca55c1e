mod bytes;
pub(crate) mod file;
pub mod frame;
pub(crate) mod log;
pub(crate) mod reader;
