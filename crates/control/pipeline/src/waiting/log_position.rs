//! Waits for a source connector to catch up, by comparing its stored offset with the end of the
//! database's log. Used if the server does not support barrier requests.

use highwater_api::snapshots::SnapshotProgress;
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{Server, fetch, own_path};
use highwater_verify::{Database, file_number, lsn_halves};
use serde::Deserialize;
use serde_json::Value;

use super::catch_up::{POLL_INTERVAL, stored_offset, through_outage};
use crate::lenient::{decode_members, number_or_text, or_default};

/// Waits until the connector has finished its snapshots, and then until its stored position reaches
/// the end of the source database's log.
pub(super) async fn wait(
    api: &dyn Server,
    name: &str,
    source: &mut Endpoint,
) -> Result<(), CommandError> {
    let read_position = async || Ok(stored_position(&stored_offset(api, name).await?));
    while through_outage(read_position).await?.is_none()
        || through_outage(async || has_snapshot(api, name).await).await?
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    let end = log_end(&mut source.connect(api.operator(), STATEMENT_TIMEOUT).await?).await?;
    // A position is the two halves of a PostgreSQL LSN, or a binary log's number and an offset in that file.
    while through_outage(read_position).await? < Some(end) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns true if a snapshot is running or waiting.
async fn has_snapshot(api: &dyn Server, name: &str) -> Result<bool, CommandError> {
    let report: SnapshotProgress = fetch(api, &own_path(name, "/snapshots")).await?;
    Ok(!report.pending_requests.is_empty() || report.tables.iter().any(|it| it.state.is_open()))
}

async fn log_end(source: &mut Database) -> Result<(u64, u64), CommandError> {
    source.log_end().await?.ok_or_else(|| {
        CommandError::new(
            Exit::Failed,
            "SNAPSHOT_INCOMPLETE",
            "the source did not report the end of its log",
        )
    })
}

/// The members of a source's offset that give its position in the database's log.
#[derive(Default, Deserialize)]
#[serde(default)]
struct LogOffset {
    #[serde(deserialize_with = "or_default")]
    state: Option<String>,
    #[serde(deserialize_with = "or_default")]
    lsn: Option<String>,
    #[serde(deserialize_with = "or_default")]
    first_start: bool,
    #[serde(deserialize_with = "or_default")]
    file: Option<String>,
    #[serde(deserialize_with = "number_or_text")]
    pos: Option<u64>,
}

/// Returns the position in a source's offset, or `None` before its first snapshot has been stored.
fn stored_position(offset: &Value) -> Option<(u64, u64)> {
    let offset: LogOffset = decode_members(offset);
    match offset.state.as_deref() {
        // With snapshot.mode=initial_only, no change is ever read.
        Some("complete") => Some((u64::MAX, 0)),
        Some("streaming") => lsn_halves(offset.lsn.as_deref()?),
        _ if offset.first_start => None,
        _ => file_number(offset.file.as_deref()?).zip(offset.pos),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn positions_are_compared_as_numbers() {
        let lsn = |state, lsn| stored_position(&json!({ "state": state, "lsn": lsn }));
        assert!(lsn("streaming", "0/FF") < lsn("streaming", "0/100"));
        assert!(lsn("streaming", "0/FFFF") < lsn("streaming", "1/0"));
        assert_eq!(lsn("snapshot", "9/0"), None);
        let file =
            |file, pos| stored_position(&json!({ "file": file, "pos": pos, "state": "1:2" }));
        assert!(file("a.b.999999", 900) < file("a.b.1000000", 4));
        assert_eq!(stored_position(&json!({ "file": "b.1", "pos": 4, "first_start": true })), None);
    }
}
