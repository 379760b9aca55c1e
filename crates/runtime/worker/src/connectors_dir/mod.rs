//! Reads the directory of connector files and compares it with the stored connectors.
//! `herder::reconciler` applies the difference.
//!
//! This module may import only from `storage` and the lower layers listed in the crate
//! documentation.

pub(crate) mod declaration;
mod diff;
mod document;
pub(crate) mod files;

pub(crate) use declaration::Declaration;
pub(crate) use diff::{Change, changes};
pub(crate) use files::FolderScan;
