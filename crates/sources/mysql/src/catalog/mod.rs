//! Queries the server for its table definitions and the state of its binary log. Depends on the
//! `client`, `binlog`, `schema` and `offset` modules.

mod dictionary;
mod joins;
mod locks;
mod lookahead;
mod relations;
mod replica;
mod server;
mod session;

pub(crate) use dictionary::{
    DictionaryLookup, definition, definitions, large_tables, listed_definition, tables,
    transaction_versioned_tables,
};
pub(crate) use joins::joinable_tables;
pub(crate) use locks::{is_locked, probe, with_brief_wait};
use lookahead::Lookahead;
pub(crate) use lookahead::Outlook;
pub(crate) use relations::{child_tables, foreign_keys, logs_cascades, merge_tables};
pub(crate) use replica::{Stall, stall};
pub(crate) use server::{
    Variables, current_run, is_visible, log_end, log_status, purged_gtids, server_log,
    skips_numbers, snapshot_location,
};
pub(crate) use session::Catalog;
