//! Lets a slow request continue while its caller polls other tables.

use std::time::Duration;

use highwater_cdc::task::Background;
use tokio::time::{Instant, timeout_at};
use tracing::Instrument as _;

use crate::error::Error;

/// The time for which the caller waits. A healthy instance therefore gets one request at a time.
const WAIT: Duration = Duration::from_secs(2);

/// The pause between two looks at work that has taken longer.
pub(super) const CHECK_PAUSE: Duration = Duration::from_millis(200);

/// Requests that run in the background, until they end or this value is dropped.
///
/// Their result can be older than rows that were delivered meanwhile, so it must not become a record
/// without another lookup.
pub(super) struct Detached<T> {
    work: Background<Result<T, Error>>,
    began: Instant,
}

impl<T: Send + 'static> Detached<T> {
    pub(super) fn spawn(work: impl Future<Output = Result<T, Error>> + Send + 'static) -> Self {
        Self { work: Background::spawn(work.in_current_span()), began: Instant::now() }
    }

    /// Returns `None` if the work continues. After a result, it must not be called again.
    pub(super) async fn result(&mut self) -> Option<Result<T, Error>> {
        let joined = timeout_at(self.began + WAIT, &mut self.work.0).await.ok()?;
        Some(joined.unwrap_or(Err(Error::Panicked)))
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }
}
