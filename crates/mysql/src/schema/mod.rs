//! Table definitions, and how they give names and values to the fields of a row. No I/O. Uses
//! `binlog`.

mod alter;
mod conversion;
mod declared;
mod definition;
mod foreign_keys;
mod layout;
mod logical;
mod suspects;

pub(crate) use definition::{Column, Definition, Kind, ROW_HASH};
pub(crate) use foreign_keys::rename_columns;
pub(crate) use layout::{Image, Layout};
