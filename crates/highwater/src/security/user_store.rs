//! The user store that all listeners share (rule A1), and the reloading of the users file.

use std::path::Path;
use std::sync::Arc;

use highwater_access::{Access, AccessError, UsersFile};
use highwater_connector::{Finding, Severity, advice};
use highwater_pipeline_traits::error::CommandError;
use metrics::{describe_gauge, gauge};
use tokio::sync::watch;

const RELOAD_FAILED: &str = "highwater_users_reload_failed";

/// Registers the description of the reload metric.
pub(crate) fn describe_metrics() {
    describe_gauge!(
        RELOAD_FAILED,
        "1 while the users file has changed and cannot be read; the previously loaded users stay in use"
    );
}

/// A handle to the server's users. Clones share the same store.
#[derive(Clone)]
pub(crate) struct UserStore {
    access: Arc<Access>,
    /// The code and message of the last failed reload. `None` if the loaded users match the file.
    fault: watch::Sender<Option<(&'static str, String)>>,
}

impl UserStore {
    /// Loads the users file. Without a file, authentication is disabled.
    pub(crate) fn open(file: Option<&Path>) -> Result<Self, CommandError> {
        let access = match file {
            None => Access::open(),
            Some(path) => Access::of_users(UsersFile::new(path)).map_err(|error| failed(&error))?,
        };
        Ok(Self { access: Arc::new(access), fault: watch::Sender::new(None) })
    }

    pub(crate) fn access(&self) -> Arc<Access> {
        Arc::clone(&self.access)
    }

    /// Reloads the users file if it has changed, and updates the gauge.
    pub(crate) fn reload(&self) {
        match self.access.refresh() {
            Ok(false) => {}
            Ok(true) => {
                self.fault.send_replace(None);
                tracing::info!("reloaded the users file");
            }
            Err(error) => {
                tracing::error!(%error, code = error.code(), "cannot reload the users file; the previously \
                     loaded users stay in use");
                self.fault.send_replace(Some((error.code(), error.to_string())));
            }
        }
        gauge!(RELOAD_FAILED).set(f64::from(u8::from(self.fault.borrow().is_some())));
    }

    /// Returns a finding if the last reload failed.
    pub(crate) fn finding(&self) -> Option<Finding> {
        let (code, what) = self.fault.borrow().clone()?;
        let remedy = "check the file with highwater user list --users-file FILE";
        let reason =
            "the previously loaded users stay in use; later changes to the file have no effect";
        Some(Finding::new(Severity::Error, code, what, reason, remedy).about("users"))
    }
}

fn failed(error: &AccessError) -> CommandError {
    CommandError::not_started(error.code(), error.to_string()).remedy(
        advice!("check the file with <command>highwater user list --users-file FILE</command>, or create it with highwater user add"),
    )
}
