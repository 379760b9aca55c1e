//! Closes a connection when its credential becomes invalid or its grants change.

use std::time::Duration;

use highwater_access::{Operation, Principal, Resource, Session as UserSession, Sight};

use crate::format::close_reason::{CloseCode, CloseReason};
use crate::registry::Stream;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Returns the tables and columns that a client may read from a stream, or `None` for all.
pub(crate) fn sight(pass: &UserSession, stream: &Stream) -> Option<Sight> {
    stream.resource.require_grants.then(|| pass.sight())?
}

/// Waits until the client's credential becomes invalid, or until its read permissions differ from
/// those it connected with (`had`). Returns the reason to close the connection.
pub(super) async fn lapse(
    pass: Option<&UserSession>,
    stream: &Stream,
    had: Option<&Sight>,
) -> CloseReason {
    let Some(pass) = pass.filter(|pass| matches!(pass.principal(), Principal::User(_))) else {
        return std::future::pending().await;
    };
    loop {
        match check(pass, stream, had) {
            Ok(()) => tokio::time::sleep(CHECK_EVERY).await,
            Err(reason) => return reason,
        }
    }
}

fn check(pass: &UserSession, stream: &Stream, had: Option<&Sight>) -> Result<(), CloseReason> {
    let who = pass.principal();
    let name = &stream.name;
    let has = sight(pass, stream);
    if !pass.holds() {
        let what = format!("the password, token or certificate of {who} is no longer valid");
        let remedy = "obtain new credentials, then reconnect with the last pos";
        return Err(CloseReason::closed(
            CloseCode::CredentialEnded,
            "credential_ended",
            what,
            remedy,
        ));
    }

    let has_all = has.as_ref().is_none_or(|has| had.is_some_and(|had| has.includes(had)));
    if !has_all || !pass.allows(Operation::Read, Resource::Stream(name)) {
        let what = format!("{who} has lost a grant that was used to open stream {name}");
        let remedy = "ask an administrator to restore the grant, or reconnect with onGone=next to continue with the current grants";
        return Err(CloseReason::closed(
            CloseCode::GrantWithdrawn,
            "grant_withdrawn",
            what,
            remedy,
        ));
    }

    if has.as_ref() != had {
        let what = format!("{who} was granted additional access to stream {name}");
        return Err(CloseReason::closed(
            CloseCode::Reconfigured,
            "grant_added",
            what,
            "reconnect with the last pos",
        ));
    }
    Ok(())
}
