//! Follows a rotation of the signing secrets while the task runs.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::SinkContext;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::settings::SECRETS;
use crate::signature::Signer;

/// The time for which requests are signed without reading the secrets again.
const MAX_AGE: Duration = Duration::from_secs(5);

pub(crate) struct RotatingSigner(Mutex<LastRead>);

struct LastRead {
    signer: Arc<Signer>,
    at: Instant,
}

impl RotatingSigner {
    pub(crate) fn new(signer: Signer) -> Self {
        Self(Mutex::new(LastRead { signer: Arc::new(signer), at: Instant::now() }))
    }

    /// Returns the signer for the next request.
    pub(crate) async fn current(&self, context: &dyn SinkContext) -> Arc<Signer> {
        self.read(context, MAX_AGE).await
    }

    /// Returns true if the secrets are no longer those of `used`.
    pub(crate) async fn has_replaced(&self, context: &dyn SinkContext, used: &Signer) -> bool {
        !self.read(context, Duration::ZERO).await.has_secrets_of(used)
    }

    async fn read(&self, context: &dyn SinkContext, max_age: Duration) -> Arc<Signer> {
        let mut last = self.0.lock().await;
        if !last.signer.is_empty() && last.at.elapsed() >= max_age {
            let config = context.current_config().await;
            match config.and_then(|config| Signer::parse(config.text(SECRETS)).ok()) {
                // A file is empty while it is rewritten, which must not turn signing off.
                Some(signer) if !signer.is_empty() => last.signer = Arc::new(signer),
                _ => tracing::warn!(
                    "a secret is missing or invalid; the previous {SECRETS} still sign"
                ),
            }
            last.at = Instant::now();
        }
        Arc::clone(&last.signer)
    }
}
