//! Orders the rows of the change tables, and turns them into records. No I/O.

mod merge;
mod output;
pub(crate) mod state;
mod table;

pub(crate) use merge::{Event, Merge};
pub(crate) use output::{Output, SourceBlock};
pub(crate) use table::{Table, describe};
