//! Turns fetched records into messages: duplicate suppression, key changes and transactions. Uses
//! `position`, `format` and the folders below them.

pub(crate) mod bounds;
mod key_change;
pub(crate) mod processor;
pub(crate) mod stream_context;
pub(crate) mod table_aliases;
pub(crate) mod transaction;
