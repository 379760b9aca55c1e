//! Periodically writes a copy of the data dictionary into the redo logs, if configured. This takes
//! minutes, so it runs on its own thread and database session.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, SyncSender};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::settings::{BuildSettings, QuerySettings, Settings};
use crate::{ErrorClass, LogPlace, LogQuery, OracleError, Scn, Session, SessionError, Sessions};

const DAY_S: i64 = 86_400;

/// Delay before a failed build is retried.
const RETRY_DELAY: Duration = Duration::from_secs(600);

/// Handle of the thread that writes the data dictionary into the redo. Dropping the handle stops
/// the thread after any build in progress.
pub(crate) struct DictionaryBuilder {
    /// The result of each build.
    pub(crate) outcomes: Receiver<Result<(), SessionError>>,
    /// Never used for sending. Dropping it closes the channel, which ends the thread's loop.
    _keep_alive: Sender<()>,
}

impl DictionaryBuilder {
    /// Starts the build thread. If builds are disabled, returns a handle without a thread.
    pub(crate) fn spawn(
        settings: &Settings,
        sessions: &Arc<dyn Sessions>,
    ) -> Result<Self, OracleError> {
        let (outcome_sender, outcomes) = mpsc::sync_channel(1);
        let (keep_alive, stop) = mpsc::channel();
        if let Some(builds) = settings.builds.clone() {
            let queries = settings.queries.clone();
            let sessions = Arc::clone(sessions);
            let building = BuildLoop { builds, queries, sessions, outcome_sender };
            let thread = std::thread::Builder::new().name("oracle-build".to_owned());
            thread.spawn(move || building.run(&stop)).map_err(|error| {
                OracleError::again(format!("cannot start the dictionary build thread: {error}"))
            })?;
        }
        Ok(Self { outcomes, _keep_alive: keep_alive })
    }
}

struct BuildLoop {
    builds: BuildSettings,
    queries: QuerySettings,
    sessions: Arc<dyn Sessions>,
    outcome_sender: SyncSender<Result<(), SessionError>>,
}

impl BuildLoop {
    fn run(&self, stop: &Receiver<()>) {
        let mut pause = Duration::ZERO;
        let mut is_first = true;
        while stop.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            match self.build(is_first) {
                Ok(next) => (pause, is_first) = (next, false),
                Err(error) => {
                    let is_refused = error.class == ErrorClass::Privilege;
                    if self.outcome_sender.send(Err(error)).is_err() || is_refused {
                        return;
                    }
                    pause = RETRY_DELAY.min(self.builds.interval);
                }
            }
        }
    }

    /// Writes the data dictionary into the redo, and returns the time until the next build. At
    /// startup, it builds only if the archived logs contain no dictionary.
    fn build(&self, is_first: bool) -> Result<Duration, SessionError> {
        let mut session = self.sessions.open(&self.builds.database, &self.queries)?;
        let due = (self.builds.time_of_day_s - session.utc_offset_s()?).rem_euclid(DAY_S);
        if !is_first || !has_dictionary(&mut *session)? {
            session.build_dictionary()?;
            // If the receiver is gone, the next wait ends the thread.
            let _ = self.outcome_sender.send(Ok(()));
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(until_next(now.as_secs(), due.unsigned_abs(), self.builds.interval.as_secs()))
    }
}

fn has_dictionary(session: &mut dyn Session) -> Result<bool, SessionError> {
    for destination in session.archive_destinations()?.into_iter().filter(|it| it.is_usable) {
        let all = LogQuery {
            from: Scn(0),
            to: Scn::MAX,
            destination: destination.id,
            with_online: false,
        };
        let mut logs = session.logs(&all)?.into_iter();
        if logs.any(|log| {
            log.begins_dictionary && log.place == LogPlace::Archived { is_purged: false }
        }) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the time until the next dictionary build. Builds are due at `first_s` seconds after the
/// Unix epoch and every `interval_s` seconds since, so restarts neither delay nor add builds.
fn until_next(now_s: u64, first_s: u64, interval_s: u64) -> Duration {
    let interval_s = interval_s.max(1);
    Duration::from_secs(interval_s - now_s.saturating_sub(first_s) % interval_s)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_daily_build_keeps_its_time_of_day() {
        let hours =
            |now: u64| until_next((20_000 * 24 + now) * 3_600, 7_200, 86_400).as_secs() / 3_600;
        assert_eq!([hours(1), hours(2), hours(23)], [1, 24, 3]);
    }
}
