//! Previews a patch of a connector's configuration, without storing anything.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_api::edits::EditQuery;
use highwater_connector::{
    Attempt, ConnectorError, Finding, Problem, Receipt, Severity, SinkContext, SinkRecord,
    TopicPartition,
};
use tokio::time::timeout;

use super::Validator;
use super::sink_check::{RULES_KEY, SinkChecks, reselection_warning, rule_problem};
use crate::config::debezium;
use crate::config::edit::{Difference, Patch, patched};
use crate::config::effects::Reconfiguration;
use crate::herder::reconciler::Folder;
use crate::herder::sources::SourceClient;
use crate::herder::state::{ConnectorRegistry, WorkerState};
use crate::herder::{CheckOccasion, Refusal};
use crate::plan::{Plan, SinkPipeline};
use crate::plugins::no_response_error;
use crate::task::Shared;

/// Timeout of the check of a sink's target, and of reading a source's table descriptions.
const TIMEOUT: Duration = Duration::from_secs(12);

/// The preview of a patch.
pub(crate) struct EditPlan {
    pub(crate) revision: String,
    /// The file that manages the connector, if any.
    pub(crate) declared_in: Option<String>,
    pub(crate) difference: Difference,
    pub(crate) problems: Vec<Problem>,
    /// The warnings about the new configuration, and about the effects of the change.
    pub(crate) warnings: Vec<String>,
    /// The results of contacting the source or target. `None` if it was not contacted.
    pub(crate) findings: Option<Vec<Finding>>,
}

/// Previews patches.
pub(crate) struct EditPlanner {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    folder: Arc<Folder>,
    sources: Arc<SourceClient>,
    sink_checks: Arc<SinkChecks>,
    validator: Arc<Validator>,
}

impl EditPlanner {
    pub(crate) fn new(
        state: &WorkerState,
        folder: &Arc<Folder>,
        sources: &Arc<SourceClient>,
        sink_checks: &Arc<SinkChecks>,
        validator: &Arc<Validator>,
    ) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            folder: Arc::clone(folder),
            sources: Arc::clone(sources),
            sink_checks: Arc::clone(sink_checks),
            validator: Arc::clone(validator),
        }
    }

    /// Validates and describes a patch. On request, also checks the source or target.
    ///
    /// # Errors
    /// The connector does not exist, its revision is not the expected one, or the log fails.
    pub(crate) async fn plan_edit(
        &self,
        name: &str,
        patch: &Patch,
        options: &EditQuery,
    ) -> Result<EditPlan, Refusal> {
        let revision = self.registry.revision_tag(name);
        let stored =
            debezium::as_given(&self.registry.properties_at(name, options.revision.as_deref())?);
        let mut wanted = patched(stored.clone(), patch);
        let planned = self.validator.validate_submitted(name, &mut wanted).await;
        let mut edit = EditPlan {
            revision,
            declared_in: match self.folder.check_undeclared(name) {
                Err(Refusal::Declared { file, .. }) => Some(file),
                _ => None,
            },
            difference: Difference::of(self.registry.plugin(&stored), &stored, patch),
            problems: planned.as_ref().err().cloned().unwrap_or_default(),
            warnings: Vec::new(),
            findings: None,
        };
        let Ok(plan) = planned else { return Ok(edit) };
        edit.warnings =
            self.effects(&plan, Reconfiguration { before: &stored, after: &wanted }).await;
        edit.warnings.extend(plan.warnings());
        edit.warnings.extend(reselection_warning(&stored, &wanted));
        if options.strict && wanted.get(RULES_KEY) != stored.get(RULES_KEY) {
            let review = self.sink_checks.review_rules(&plan).await;
            edit.problems.extend(rule_problem(&review, stored.get(RULES_KEY)));
        }

        if options.connect {
            edit.warnings
                .extend(self.sink_checks.sink_warnings(&plan).await.into_iter().map(|it| it.what));
            let findings = match plan.sink() {
                Some(sink) => Box::pin(self.check_target(sink)).await,
                None => {
                    Some(Box::pin(self.sources.check_source(&plan, CheckOccasion::Routine)).await?)
                }
            };
            edit.findings = findings.map(|all| all.into_iter().map(|it| it.of(name)).collect());
        }
        Ok(edit)
    }

    async fn effects(&self, plan: &Plan, change: Reconfiguration<'_>) -> Vec<String> {
        let current = self.registry.plan(&plan.name).ok();
        let mut tables = Vec::new();
        if let Some(source) = current.as_ref().and_then(|it| it.tasks.first()?.source())
            && !change.loosened_keys().is_empty()
            && let Ok(Ok(described)) =
                timeout(TIMEOUT, Box::pin(self.sources.described_tables(source))).await
        {
            tables = described;
        }

        let mut effects = Vec::from_iter(change.exposure(&tables));
        if plan.sink().is_none() {
            effects.extend(change.on_tables());
        }

        let Some(current) = current else { return effects };
        let [before, after] = [&*current, plan].map(|it| Some(&it.topics.as_ref()?.routing));
        if before != after {
            let moved = "The connector will write to other topics. The streams and sinks that \
                         read the present topics receive no further changes.";
            effects.push(moved.to_owned());
        }

        // Another host name may still lead to the same slot.
        let abandoned = current.claims.iter().filter(|claim| !plan.claims.contains(claim));
        effects.extend(abandoned.filter(|claim| claim.key == "slot.name").map(|claim| {
            format!(
                "If the new settings lead to another slot, {} remains, and retains WAL until you \
                 drop it.",
                claim.what
            )
        }));
        effects
    }

    /// Contacts a sink's target without changing it. Returns `None` if the sink has no such check.
    async fn check_target(&self, sink: &Arc<SinkPipeline>) -> Option<Vec<Finding>> {
        let checked = timeout(TIMEOUT, self.contact_target(sink)).await;
        let checked = checked.unwrap_or_else(|_| {
            Err(ConnectorError {
                what: format!("the target did not respond within {TIMEOUT:?}"),
                remedy: "check that the target is running and reachable from this server".into(),
                ..no_response_error("a check", TIMEOUT)
            })
        });
        let findings = checked.unwrap_or_else(|error| Some(vec![Finding::from_error(&error)]))?;
        Some(findings.into_iter().map(|finding| sink.redactor.finding(finding)).collect())
    }

    async fn contact_target(
        &self,
        sink: &SinkPipeline,
    ) -> Result<Option<Vec<Finding>>, ConnectorError> {
        if let Some(attempt) = sink.connector.send_test(&sink.config).await? {
            return Ok(Some(Vec::from_iter(failed_test(&attempt))));
        }
        let class = sink.connector.classes().first().copied().unwrap_or_default();
        if sink.connector.starts_read_only() {
            sink.connector.task(&sink.config)?.start(Arc::new(Detached)).await?;
        } else if let Some(login) = (self.shared.worker.target_login)(class, &sink.config) {
            login.await?;
        } else {
            return Ok(None);
        }
        Ok(Some(Vec::new()))
    }
}

/// Returns the finding for a webhook's test request, unless the receiver accepted it. The response
/// is left out, because only administrators may see it.
fn failed_test(attempt: &Attempt) -> Option<Finding> {
    let what = match (attempt.status, &attempt.error) {
        (Some(200..=299), _) => return None,
        (Some(status), _) => format!("the receiver answered the test request with status {status}"),
        (None, error) => {
            format!("the test request failed: {}", error.as_deref().unwrap_or("no response"))
        }
    };
    let reason = "changes are delivered only if the receiver accepts them";
    let remedy = "check the URL, the headers, the signing secret and the receiver's log";
    Some(Finding::new(Severity::Error, "WEBHOOK_TEST_FAILED", what, reason, remedy))
}

/// The context of a task that is started only to check its target, and receives no records.
struct Detached;

#[async_trait]
impl SinkContext for Detached {
    fn rewind(&self, _partition: &TopicPartition, _offset: i64) {}

    fn request_commit(&self) {}

    async fn report(&self, _: &SinkRecord, error: ConnectorError) -> Result<(), ConnectorError> {
        Err(error)
    }

    fn keeps_dead_letters(&self) -> bool {
        false
    }

    async fn publish(&self, _receipts: &[Receipt]) -> Result<(), ConnectorError> {
        Ok(())
    }
}
