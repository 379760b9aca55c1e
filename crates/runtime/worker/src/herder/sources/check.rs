//! Runs a source connector's checks against its database, for `highwater doctor` and for validation
//! requests with `connect=true`.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{ConnectorError, Finding, Severity, SourceOffset};
use tokio::time::timeout;

use super::SourceClient;
use crate::herder::Refusal;
use crate::plan::{Plan, SourcePipeline};
use crate::plugins::no_response_error;

/// Timeout of a source check. It exceeds the default connect timeouts, so that a source can report
/// which address did not respond.
const TIMEOUT: Duration = Duration::from_secs(12);

/// The situation in which a source is checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CheckOccasion {
    Routine,
    /// The connector has failed. Sources whose checks would only repeat its error are skipped.
    AfterFailure,
}

impl SourceClient {
    /// Runs the source connector's checks for each source partition in `plan`, and returns the
    /// findings. The plan need not belong to a stored connector.
    ///
    /// # Errors
    /// A stored offset cannot be read.
    pub(crate) async fn check_source(
        &self,
        plan: &Plan,
        occasion: CheckOccasion,
    ) -> Result<Vec<Finding>, Refusal> {
        // Opening a connector's own offsets topic creates it, which a validation must not do.
        let is_stored = self.registry.plan(&plan.name).is_ok();
        let topic = if is_stored { plan.settings.offsets_topic.as_deref() } else { None };
        let mut findings = Vec::new();
        for reader in plan.readers() {
            if occasion == CheckOccasion::AfterFailure && !reader.connector.finds_every_fault() {
                continue;
            }

            let offset = self.checked_offset(topic, plan, reader).await?;
            let is_first = offset.is_none();
            let mut found = self.examine_in_time(reader, offset).await;
            // A task that started meanwhile has created objects, such as its slot, which seem to
            // belong to somebody else without its offset.
            if is_first
                && found.iter().flatten().any(|finding| finding.severity == Severity::Error)
                && let Some(offset) = self.checked_offset(topic, plan, reader).await?
            {
                found = self.examine_in_time(reader, Some(offset)).await;
            }
            findings.extend(found.unwrap_or_else(|error| vec![Finding::from_error(&error)]));
        }
        Ok(findings)
    }

    async fn checked_offset(
        &self,
        topic: Option<&str>,
        plan: &Plan,
        reader: &SourcePipeline,
    ) -> Result<Option<SourceOffset>, Refusal> {
        let stored = self.shared.offsets.find(topic, &plan.name, &reader.partition);
        let stored = timeout(TIMEOUT, Box::pin(stored))
            .await
            .map_err(|_| Refusal::Source(no_response_error("reading its offset", TIMEOUT)))?;
        Ok(stored.map_err(Refusal::Unread)?.and_then(|stored| stored.offset))
    }

    async fn examine_in_time(
        &self,
        reader: &Arc<SourcePipeline>,
        offset: Option<SourceOffset>,
    ) -> Result<Vec<Finding>, ConnectorError> {
        let found = timeout(TIMEOUT, self.examine(reader, offset)).await;
        found.unwrap_or_else(|_| Err(no_response_error("a health check", TIMEOUT)))
    }

    async fn examine(
        &self,
        reader: &Arc<SourcePipeline>,
        offset: Option<SourceOffset>,
    ) -> Result<Vec<Finding>, ConnectorError> {
        let reader = reader.fresh(&self.shared.worker).await?;
        let config = self.with_present_names(&reader).await;
        let findings = reader.redacted(reader.connector.examine(&config, offset.as_ref())).await?;
        Ok(findings.into_iter().map(|finding| reader.redactor.finding(finding)).collect())
    }
}
