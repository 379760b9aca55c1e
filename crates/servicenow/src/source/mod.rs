//! The source. For each table, a `reader` requests the `window`s that a `sweep` chooses. `feeds`
//! alternates between the readers of changes, deletes and a snapshot. The `task` creates records
//! from the rows that `dedup` has not seen. It may use the modules at the crate root, but not `sink`.

mod assignment;
mod connector;
mod dedup;
mod feeds;
mod keys;
mod move_plan;
pub(crate) mod offset;
pub(crate) mod page;
pub(crate) mod reader;
mod record;
mod schema;
mod sweep;
pub(crate) mod table;
mod task;
pub(crate) mod typed;
mod validation;
mod warnings;
pub(crate) mod window;

pub use connector::ServiceNowSource;
