//! Closes a connection when its credential becomes invalid or its grants change.

use std::time::Duration;

use highwater_access::{Operation, Principal, Resource, Session as UserSession, VisibleColumns};

use crate::format::close_reason::{CloseCode, CloseReason};
use crate::registry::Stream;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Returns the tables and columns that a client may read from a stream, or `None` for all.
pub(crate) fn sight(user: &UserSession, stream: &Stream) -> Option<VisibleColumns> {
    stream.resource.require_grants.then(|| user.sight())?
}

/// Waits until the client's credential becomes invalid, or until its read permissions differ from
/// those it connected with (`initial`). Returns the reason to close the connection.
pub(super) async fn wait(
    user: Option<&UserSession>,
    stream: &Stream,
    initial: Option<&VisibleColumns>,
) -> CloseReason {
    let Some(user) = user.filter(|user| matches!(user.principal(), Principal::User(_))) else {
        return std::future::pending().await;
    };
    loop {
        match check(user, stream, initial) {
            Ok(()) => tokio::time::sleep(CHECK_EVERY).await,
            Err(reason) => return reason,
        }
    }
}

fn check(
    user: &UserSession,
    stream: &Stream,
    initial: Option<&VisibleColumns>,
) -> Result<(), CloseReason> {
    let who = user.principal();
    let name = &stream.name;
    let current = sight(user, stream);
    if !user.holds() {
        let what = format!("the password, token or certificate of {who} is no longer valid");
        let remedy = "obtain new credentials, then reconnect with the last pos";
        return Err(CloseReason::closed(
            CloseCode::CredentialEnded,
            "credential_ended",
            what,
            remedy,
        ));
    }

    let has_initial_grants = current
        .as_ref()
        .is_none_or(|current| initial.is_some_and(|initial| current.includes(initial)));
    if !has_initial_grants || !user.allows(Operation::Read, Resource::Stream(name)) {
        let what = format!("{who} has lost a grant that was used to open stream {name}");
        let remedy = "ask an administrator to restore the grant, or reconnect with onGone=next to continue with the current grants";
        return Err(CloseReason::closed(
            CloseCode::GrantWithdrawn,
            "grant_withdrawn",
            what,
            remedy,
        ));
    }

    if current.as_ref() != initial {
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
