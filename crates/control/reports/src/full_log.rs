//! Builds the error that reports that the log is out of disk space. The doctor, the overview and
//! the worker all use this error.

use std::time::Duration;

use highwater_connector::{ConnectorError, ErrorKind, Finding};
use highwater_storage::{Log, LogError, Usage};
use highwater_worker::Worker;
use jiff::Timestamp;

const INTERVAL: Duration = Duration::from_millis(500);

/// The volume counts as out of inodes if fewer than this many are free. The threshold is above zero
/// because creating a partition or a segment can fail with a few inodes left.
const FEW_INODES: u64 = 8;

const FREE_TOPIC: &str = "lower a topic's retention with `highwater topic set TOPIC retention.ms=MS` (it frees whole segments, so MS may have to be small), delete \
     a topic with `highwater topic delete TOPIC --yes`";

const LOSS: &str = "Retention spares undelivered events, and any other reader loses the deleted records that it has not \
     confirmed, so first resume or delete any sink that `highwater status` shows as stopped or behind";

/// Checks the log's disk use periodically, and tells the worker whether the log is full.
pub async fn follow(log: Log, worker: Worker) {
    loop {
        let log = log.clone();
        // A volume that hangs must not block the runtime.
        let Ok(usage) = tokio::task::spawn_blocking(move || log.usage()).await else { return };
        worker.set_log_full(condition(&usage));
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns the doctor's error finding if the log is out of space, and otherwise `None`.
pub fn finding(usage: &Usage) -> Option<Finding> {
    let (error, since) = condition(usage)?;
    let reason = format!("writes have been rejected since {since:.0}; kept: {}", error.kept);
    Some(Finding { reason, ..Finding::from_error(&error) }.about("log"))
}

/// If the log is out of space, returns the error to report and the time at which the log began to
/// reject writes.
pub(super) fn condition(usage: &Usage) -> Option<(ConnectorError, Timestamp)> {
    let full = usage.full.as_ref()?;
    let (what, remedy) = match full.cause {
        LogError::TotalLimit { held, most } => (
            format!(
                "the log is full: it holds {held} bytes, and log.total_max_bytes, less any files of \
                 `documents`, is {most}"
            ),
            format!("{FREE_TOPIC}, or raise log.total_max_bytes and restart the server"),
        ),
        _ if usage.volume.and_then(|it| it.free_inodes).is_some_and(|free| free < FEW_INODES) => (
            "the log is full: its volume has no inodes left, so no file can be created".to_owned(),
            format!("{FREE_TOPIC}, or remove other files from the volume"),
        ),
        _ => (
            format!(
                "the log is full: its volume has no space left, and the log holds {} bytes",
                usage.held_bytes
            ),
            format!("{FREE_TOPIC}, or free other space on the volume"),
        ),
    };
    let remedy = format!("{remedy}. {LOSS}");
    let error = ConnectorError::stop(full.cause.code(), ErrorKind::Log, what, remedy).keeping(
        "all acknowledged records; sources keep their positions and resume when there is space",
    );
    Some((error, Timestamp::from_millisecond(full.since_ms).unwrap_or_default()))
}
