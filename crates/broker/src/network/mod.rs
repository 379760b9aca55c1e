pub(crate) mod connection;
mod frame;
pub(crate) mod listener;
pub(crate) mod memory_pool;
mod min_rate;
pub(crate) mod sendfile_writer;
mod stream;
