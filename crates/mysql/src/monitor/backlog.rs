//! Measures how much of the binary log the task has yet to read.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::task::Background;
use highwater_connector::{Fact, Retry};
use tokio::sync::watch;

use crate::catalog::server_log;
use crate::error::Result;
use crate::offset::Location;
use crate::settings::Settings;
use crate::source::Context;

/// The name under which the task's status reports the number of unread binary log bytes.
const BEHIND_BYTES: &str = "behind_bytes";

const INTERVAL: Duration = Duration::from_secs(10);

/// Reads the sizes of the log's files in the background.
pub(crate) struct Backlog {
    /// The end location of each binary log file. Empty if the last query for the file sizes failed.
    files: watch::Receiver<Vec<Location>>,
    /// The location that the task last reported.
    position: watch::Sender<Location>,
    _work: Background<()>,
}

impl Backlog {
    pub(super) fn start(cx: &Context, files: Vec<Location>) -> Self {
        let ((report, files), settings) = (watch::channel(files), Arc::clone(&cx.settings));
        let (position, reported) = watch::channel(Location::default());
        let show = cx.fact_updater(BEHIND_BYTES);
        let work = Background::spawn(async move {
            loop {
                tokio::time::sleep(INTERVAL).await;
                let files = measure(&settings).await;
                // A rejected login is not repeated, because that could lock the account (rule R8).
                let is_final = files.as_ref().is_err_and(|error| error.retry == Retry::Never);
                report.send_replace(files.unwrap_or_default());
                // A task that waits for the server or the log publishes no status itself.
                let behind = bytes_after(&report.borrow(), &reported.borrow());
                if let Some(bytes) = behind {
                    show(bytes.to_string());
                }
                if is_final {
                    break;
                }
            }
        });
        Self { files, position, _work: work }
    }

    /// Returns the status entry for replication lag: the number of bytes from `at` to the last
    /// measured end of the binary log.
    pub(crate) fn fact(&self, at: &Location) -> Option<Fact> {
        self.position.send_replace(at.clone());
        bytes_after(&self.files.borrow(), at).map(|bytes| (BEHIND_BYTES, bytes.to_string()))
    }
}

async fn measure(settings: &Settings) -> Result<Vec<Location>> {
    Ok(server_log(&mut settings.login.connect().await?).await?.files)
}

fn bytes_after(ends: &[Location], at: &Location) -> Option<u64> {
    let unread = |end: &Location| {
        if end.file == at.file { end.offset.saturating_sub(at.offset) } else { end.offset }
    };
    (!ends.is_empty()).then(|| ends.iter().filter(|end| *end > at).map(unread).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backlog_spans_files() {
        let ends =
            [("b.9", 500), ("b.10", 300), ("b.11", 70)].map(|(file, end)| Location::new(file, end));
        let after = |file, offset| bytes_after(&ends, &Location::new(file, offset));
        assert_eq!(
            [after("b.9", 400), after("b.10", 300), after("b.12", 4)],
            [470, 70, 0].map(Some)
        );
        assert_eq!(bytes_after(&[], &ends[0]), None);
    }
}
