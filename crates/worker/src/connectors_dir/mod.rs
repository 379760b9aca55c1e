//! Reads the directory of connector files and compares it with the stored connectors.
//! `herder::reconciler` applies the difference. Uses `storage` and the folders below it.

pub(crate) mod declaration;
mod diff;
mod document;
pub(crate) mod files;

pub(crate) use declaration::Declaration;
pub(crate) use diff::{Change, changes};
pub(crate) use files::FolderScan;
