//! Operator actions: moving the offset, requesting a snapshot and sending a signal. Each is planned
//! from the stored offset and the database's state, and the worker writes the outcome.

pub(crate) mod move_plan;
mod offset_move;
mod resnapshot;
mod signal;
mod snapshot;

use highwater_connector::remedy::Advice;
use highwater_connector::{ConnectorError, ErrorKind, OperatorAction, Outcome};
use serde::de::DeserializeOwned;

use crate::session_factory::Sessions;
use crate::settings::Settings;

/// Plans an operator action, blocking on database queries. Returns `None` for an unknown action.
///
/// # Errors
/// Fails if the action is rejected or the database cannot be queried.
pub(crate) fn outcome(
    sessions: &dyn Sessions,
    settings: &Settings,
    action: &OperatorAction,
) -> Result<Option<Outcome>, ConnectorError> {
    let offset = action.offset.as_ref();
    if matches!(action.name.as_str(), "resnapshot" | "signal" | "snapshot" | "snapshot-cancel") {
        signal::check_signals_are_read(settings, offset)?;
    }
    Ok(Some(match action.name.as_str() {
        "set-scn" => parse_arguments::<offset_move::OffsetMove>(action)?
            .outcome(sessions, settings, offset)?,
        "resnapshot" => parse_arguments::<resnapshot::Resnapshot>(action)?
            .outcome(sessions, settings, offset)?,
        "signal" => parse_arguments::<signal::Signal>(action)?.outcome(settings)?,
        "snapshot" => {
            parse_arguments::<snapshot::SnapshotAction>(action)?.outcome(sessions, settings)?
        }
        "snapshot-cancel" => {
            parse_arguments::<snapshot::CancelSnapshotAction>(action)?.outcome(settings)?
        }
        _ => return Ok(None),
    }))
}

/// Deserializes an action's arguments.
fn parse_arguments<T: DeserializeOwned>(action: &OperatorAction) -> Result<T, ConnectorError> {
    T::deserialize(&action.arguments).map_err(|error| {
        let what = format!("invalid arguments for {}: {error}", action.name);
        invalid(what, "see docs/sources/oracle-positions.md for the arguments of each action")
    })
}

/// Returns the error for an action with invalid arguments.
fn invalid(what: impl Into<String>, remedy: impl Into<Advice>) -> ConnectorError {
    ConnectorError::stop("REQUEST_INVALID", ErrorKind::Configuration, what, remedy)
}

/// Returns the error for a rejected offset move.
fn refused(what: impl Into<String>, remedy: impl Into<Advice>) -> ConnectorError {
    ConnectorError::stop("OFFSET_CHANGE_REFUSED", ErrorKind::Position, what, remedy)
}

/// Requires a non-blank reason, because it is recorded for later audits.
fn require_reason(reason: &str) -> Result<(), ConnectorError> {
    match reason.trim() {
        "" => Err(invalid(
            "a reason is required",
            "give a reason with --reason; the reason is recorded",
        )),
        _ => Ok(()),
    }
}
