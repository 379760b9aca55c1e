//! Reads the directory of connector files and compares it with the stored connectors.
//! `herder::reconciler` applies the difference. Uses `storage` and the folders below it.

mod diff;
pub(crate) mod files;

pub(crate) use diff::{Change, changes};
pub(crate) use files::{Declaration, Look};
