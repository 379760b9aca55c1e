//! Asks the server about its binary log and its tables. Uses `client`, `binlog`, `schema` and `offset`.

mod dictionary;
mod lookahead;
mod server;
mod session;

pub(crate) use dictionary::{DictionaryLookup, definition, listed_definition, tables};
use lookahead::Lookahead;
pub(crate) use lookahead::Outlook;
pub(crate) use server::{
    Variables, is_visible, log_end, log_status, server_log, snapshot_location,
};
pub(crate) use session::Catalog;
