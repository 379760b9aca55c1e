//! Lets one request at a time change a pipeline.

use std::collections::BTreeSet;

use highwater_control::error::{CommandError, Exit};
use highwater_control::remedy::RETRY;
use parking_lot::Mutex;

use crate::model::refused;

/// The names of the pipelines that this server is creating.
static RESERVED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Keeps a second request from creating a pipeline of the same name. Its command would adopt the
/// first one's connectors, and replace their excluded columns and their destination.
pub(crate) struct Reservation(String);

impl Reservation {
    pub(crate) fn new(name: &str) -> Result<Self, CommandError> {
        if RESERVED.lock().insert(name.to_owned()) {
            return Ok(Self(name.to_owned()));
        }
        let what = format!("an earlier request is still creating the pipeline {name}");
        Err(CommandError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what)
            .remedy("look for it in the overview, or choose another name"))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        RESERVED.lock().remove(&self.0);
    }
}

/// Keeps a second request from changing the same pipeline. Only the leader changes pipelines.
pub(crate) fn reserve(name: &str) -> Result<Reservation, CommandError> {
    Reservation::new(name).map_err(|_| {
        let what = format!("an earlier request is still changing pipeline {name}");
        refused(what, format!("wait until it has finished, then {RETRY}"))
    })
}
