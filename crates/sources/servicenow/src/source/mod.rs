//! The source connector, which polls ServiceNow tables.
//!
//! For each table, `sweep` chooses the next range of rows (a `window`), and `reader` requests it.
//! `feeds` alternates between the readers of changed rows, deleted rows and a snapshot. `dedup`
//! drops rows that were already emitted, and `task` converts the rest into records. `trail`
//! builds a second source on the same reader. Both use `class_changes` for rows that leave a table.
//!
//! This module may import from the modules at the crate root, but not from `sink`.

mod assignment;
mod class_audit;
mod class_changes;
mod class_feed;
mod connector;
mod dedup;
mod detached;
mod feeds;
mod keys;
mod lookup;
mod move_plan;
pub(crate) mod offset;
pub(crate) mod page;
pub(crate) mod reader;
mod record;
mod schema;
mod stepped_reader;
mod sweep;
pub(crate) mod table;
mod task;
mod trail;
pub(crate) mod typed;
mod validation;
mod warnings;
pub(crate) mod window;

pub use connector::ServiceNowSource;
pub use trail::trail_source;
