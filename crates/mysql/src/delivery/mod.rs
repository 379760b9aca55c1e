//! Makes records with their positions, and keeps the state of the tables. No I/O. Uses `schema`,
//! `position` and `settings`.

mod output;
pub(crate) mod state;

pub(crate) use output::{Output, SourceBlock, Table, describe};
