//! Ends the connector's own dead session on its slot.
//!
//! After a network failure or the loss of a machine, the server keeps the session until
//! `wal_sender_timeout` expires, which may be never. A session is ended only if it has this
//! connector's mark, and no process is reading it any more.

use std::time::Duration;

use highwater_connector::ConnectorError;

use crate::catalog::Catalog;
use crate::client::session_mark::{Owner, SessionMark};
use crate::settings::Settings;

/// The time that a live reader's status update may be late.
const SLACK: Duration = Duration::from_secs(5);

/// Ends the session that holds the slot, if it is provably this connector's and dead. Returns true
/// if it did.
pub(super) async fn end(settings: &Settings, catalog: &Catalog) -> bool {
    // Without the privileges for this, the task waits for the server's timeout.
    try_to_end(settings, catalog).await.unwrap_or_else(|error| {
        tracing::debug!(code = error.code, "the slot's session could not be examined or ended");
        false
    })
}

async fn try_to_end(settings: &Settings, catalog: &Catalog) -> Result<bool, ConnectorError> {
    let Some(owner) = settings.state_topic_id.as_deref().map(Owner::of) else { return Ok(false) };
    let Some(reader) = catalog.slot_reader(&settings.slot, owner).await? else { return Ok(false) };
    if !SessionMark::is_closed(reader.mark) {
        // A copy of the data folder has the same identity, and may be running. Its clock may be
        // wrong, so an old update is not enough: the next one must fail to arrive too.
        let timeout = settings.status_interval + SLACK;
        if reader.silent_seconds.is_none_or(|seconds| seconds < timeout.as_secs_f64()) {
            return Ok(false);
        }
        tokio::time::sleep(timeout).await;
        let again = catalog.slot_reader(&settings.slot, owner).await?;
        if again.is_none_or(|again| again.mark != reader.mark || again.heard_us != reader.heard_us)
        {
            return Ok(false);
        }
    }

    catalog.end_reader(&reader).await?;
    tracing::warn!(pid = reader.pid, "ended this connector's dead session, which held the slot");
    Ok(true)
}
