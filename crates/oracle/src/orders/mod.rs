//! What an operator orders: a move of the offset, a new snapshot, a signal. Each is a decision on what is stored
//! and what the database says; the worker writes its outcome.

pub(crate) mod move_plan;
mod offset_move;
mod resnapshot;
mod signal;
mod snapshot;

use highwater_connector::{ConnectorError, ErrorKind, Order, Outcome};
use serde::de::DeserializeOwned;

use crate::session_factory::Sessions;
use crate::settings::Settings;

/// The outcome of an order; none where there is no order of its name. Asks the database, and waits for it.
///
/// # Errors
/// A refusal, or a database that cannot be asked.
pub(crate) fn outcome(
    sessions: &dyn Sessions,
    settings: &Settings,
    order: &Order,
) -> Result<Option<Outcome>, ConnectorError> {
    let offset = order.offset.as_ref();
    if matches!(order.name.as_str(), "resnapshot" | "signal" | "snapshot" | "snapshot-cancel") {
        signal::would_be_read(settings, offset)?;
    }
    Ok(Some(match order.name.as_str() {
        "set-scn" => read::<offset_move::OffsetMove>(order)?.outcome(sessions, settings, offset)?,
        "resnapshot" => {
            read::<resnapshot::Resnapshot>(order)?.outcome(sessions, settings, offset)?
        }
        "signal" => read::<signal::Signal>(order)?.outcome(settings)?,
        "snapshot" => read::<snapshot::SnapshotOrder>(order)?.outcome(sessions, settings)?,
        "snapshot-cancel" => read::<snapshot::CancelOrder>(order)?.outcome(settings)?,
        _ => return Ok(None),
    }))
}

fn read<T: DeserializeOwned>(order: &Order) -> Result<T, ConnectorError> {
    T::deserialize(&order.arguments).map_err(|error| {
        let what = format!("invalid arguments for {}: {error}", order.name);
        invalid(what, "see docs/reference/oracle-orders.md for the arguments of each order")
    })
}

/// The order makes no sense as it was given.
fn invalid(what: impl Into<String>, remedy: impl Into<String>) -> ConnectorError {
    ConnectorError::stop("REQUEST_INVALID", ErrorKind::Configuration, what, remedy)
}

/// The offset cannot go where the order would take it.
fn refused(what: impl Into<String>, remedy: impl Into<String>) -> ConnectorError {
    ConnectorError::stop("OFFSET_CHANGE_REFUSED", ErrorKind::Position, what, remedy)
}

/// Whoever finds the trace will want to know.
fn has_reason(reason: &str) -> Result<(), ConnectorError> {
    match reason.trim() {
        "" => Err(invalid(
            "a reason is required",
            "give a reason with --reason; the reason is recorded",
        )),
        _ => Ok(()),
    }
}
