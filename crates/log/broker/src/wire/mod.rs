//! Reads request frames and writes responses, within memory and rate limits.
//!
//! Dependency rule: this module must not import `api`, `auth` or `network`.

pub(super) mod answer;
pub(super) mod frame;
pub(super) mod memory_pool;
pub(super) mod min_rate;
pub(super) mod sendfile_writer;
pub(super) mod stream;
