//! Asks the server about its binary log and its tables, and reads the log. Uses `client`, `binlog`,
//! `schema` and `position`.

mod dictionary;
mod dump;
mod lookahead;
mod server;

pub(crate) use dictionary::{DictionaryLookup, definition, load_charsets, tables};
pub(crate) use dump::{Dump, Source};
pub(crate) use lookahead::Lookahead;
pub(crate) use server::{
    Variables, is_visible, log_end, log_status, server_log, snapshot_location,
};
