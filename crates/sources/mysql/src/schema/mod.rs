//! Table definitions, and their use in naming and decoding the fields of a row. Does no I/O.
//! Depends on the `binlog` module.

mod alter;
mod conversion;
mod declared;
mod defaults;
mod definition;
mod foreign_keys;
mod layout;
mod logical;
mod suspects;

pub(crate) use definition::{Column, Definition, Kind, ROW_HASH};
pub(crate) use foreign_keys::rename_columns;
pub(crate) use layout::{Image, Layout, RowError};
