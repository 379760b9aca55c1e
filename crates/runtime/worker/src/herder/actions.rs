//! Runs the operator actions that a source defines. The worker does not interpret their contents.

use std::sync::Arc;

use highwater_cdc::ReadReason;
use highwater_connector::remedy::Action;
use highwater_connector::{ActionWrite, ConnectorError, ErrorKind, Generation, Outcome, advice};
use highwater_kafka_client::OutgoingRecord;
use serde_json::{Value, json};

use super::changes::{FORGET_SLOT, Leftovers, Lifecycle};
use super::offsets::{OffsetEditor, OffsetReader};
use super::sources::SourceClient;
use super::state::{ConfigLog, ConnectorRegistry, StatusView, WorkerState};
use super::{OffsetChangeOptions, Refusal};
use crate::plan::SourcePipeline;
use crate::storage::{PartitionMove, TargetState, topics};
use crate::task::Shared;

/// The moment at which an action's writes are applied.
enum ActionTiming {
    WhileRunning,
    /// The connector was stopped, because the action moves its offset. `who` is the move's author.
    AfterStop {
        who: Option<String>,
    },
}

/// Applies the writes that a source plans for an action.
pub(crate) struct Actions {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    config_log: Arc<ConfigLog>,
    statuses: Arc<StatusView>,
    offsets: Arc<OffsetReader>,
    sources: Arc<SourceClient>,
    leftovers: Arc<Leftovers>,
    lifecycle: Arc<Lifecycle>,
    offset_editor: Arc<OffsetEditor>,
}

impl Actions {
    pub(crate) fn new(
        state: &WorkerState,
        offsets: &Arc<OffsetReader>,
        sources: &Arc<SourceClient>,
        leftovers: &Arc<Leftovers>,
        lifecycle: &Arc<Lifecycle>,
        offset_editor: &Arc<OffsetEditor>,
    ) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            config_log: Arc::clone(&state.config_log),
            statuses: Arc::clone(&state.statuses),
            offsets: Arc::clone(offsets),
            sources: Arc::clone(sources),
            leftovers: Arc::clone(leftovers),
            lifecycle: Arc::clone(lifecycle),
            offset_editor: Arc::clone(offset_editor),
        }
    }

    /// Runs an operator action on a source connector.
    ///
    /// An action that moves the offset is validated before the connector is stopped, so that a
    /// rejection leaves the connector running. The action is validated again with the offset at
    /// which the connector stopped. The connector then stays stopped.
    ///
    /// # Errors
    /// The connector or action does not exist, the source rejects the action or is unreachable, or
    /// the log fails.
    pub(crate) async fn run(
        &self,
        name: &str,
        order: &str,
        arguments: &Value,
    ) -> Result<Value, Refusal> {
        self.run_as(None, name, order, arguments).await
    }

    /// Runs an operator action on a source connector. If the action moves the offset, the move
    /// history names `who` as the author. See [`Self::run`] for the steps.
    pub(crate) async fn run_as(
        &self,
        who: Option<String>,
        name: &str,
        order: &str,
        arguments: &Value,
    ) -> Result<Value, Refusal> {
        // This action concerns a deleted connector, so no source can define it.
        if order == FORGET_SLOT {
            return Ok(json!({ "forgotten": self.leftovers.forget_slots(name).await? }));
        }

        let (pipeline, outcome) = self.sources.plan_action(name, order, arguments).await?;
        if !outcome.moves_offset() {
            return self.apply_outcome(&pipeline, outcome, ActionTiming::WhileRunning).await;
        }

        self.lifecycle.set_target(name, TargetState::Stopped).await?;
        let stopped_steps = async {
            let _change_lock = self.config_log.lock_changes().await?;
            self.offset_editor.fence(&*self.statuses.stopped_plan(name)?).await?;
            let (pipeline, outcome) = self.sources.plan_action(name, order, arguments).await?;
            self.apply_outcome(&pipeline, outcome, ActionTiming::AfterStop { who }).await
        };
        stopped_steps.await.map_err(|refusal| refusal_after_stop(name, refusal))
    }

    /// Runs the action `snapshot` for a program that has no operator's consent to remove rows. The
    /// request's id tells the source so.
    pub(crate) async fn request_automatic_snapshot(
        &self,
        name: &str,
        arguments: &Value,
        reason: ReadReason,
    ) -> Result<Value, Refusal> {
        let (pipeline, mut outcome) = self.sources.plan_action(name, "snapshot", arguments).await?;
        let id = reason.request_id(&Generation::mint().to_string());

        for write in &mut outcome.writes {
            if let ActionWrite::Record { value, .. } = write
                && let Ok(Value::Object(mut signal)) = serde_json::from_slice(value)
            {
                signal.insert("id".to_owned(), id.as_str().into());
                *value = Value::Object(signal).to_string().into();
            }
        }

        if let Some(answer) = outcome.answer.as_object_mut() {
            answer.insert("request".to_owned(), id.into());
        }

        self.apply_outcome(&pipeline, outcome, ActionTiming::WhileRunning).await
    }

    /// Performs an action's writes and returns its response.
    async fn apply_outcome(
        &self,
        pipeline: &SourcePipeline,
        Outcome { writes, mut answer }: Outcome,
        timing: ActionTiming,
    ) -> Result<Value, Refusal> {
        let (is_stopped, who) = match timing {
            ActionTiming::WhileRunning => (false, None),
            ActionTiming::AfterStop { who } => (true, who),
        };

        // The topics do not exist yet if the connector has never run.
        let created = &self.shared.active_topics.created;
        let ensured = topics::ensure_connector(&self.shared.cluster.admin, pipeline, created).await;
        ensured.map_err(Refusal::Source)?;
        for write in writes {
            self.apply_write(pipeline, write, who.clone()).await?;
        }
        if let Some(answer) = answer.as_object_mut() {
            answer.insert("stopped".to_owned(), is_stopped.into());
        }
        Ok(pipeline.redactor.json(answer))
    }

    async fn apply_write(
        &self,
        pipeline: &SourcePipeline,
        write: ActionWrite,
        who: Option<String>,
    ) -> Result<(), Refusal> {
        match write {
            ActionWrite::Record { topic, key, value } => {
                let record = OutgoingRecord {
                    topic: topic.into(),
                    partition: Some(0),
                    key: Some(key),
                    value: Some(value),
                    headers: Vec::new(),
                };
                self.shared.journal.write(vec![record]).await.map_err(Refusal::Log)
            }
            ActionWrite::Offset { offset, reason } => {
                let partition = pipeline.partition.clone();
                let before = self.offsets.of_partition(pipeline).await?;
                let change = PartitionMove { partition, before, after: Some(offset) };
                let plan = self.registry.plan(&pipeline.name).map_err(Refusal::Invalid)?;
                self.offset_editor
                    .write_offsets(
                        &plan,
                        vec![change],
                        &OffsetChangeOptions { reason, who, ..OffsetChangeOptions::default() },
                    )
                    .await
            }
        }
    }
}

/// Rewrites an error that occurred after the connector was stopped, so that the message does not
/// claim that nothing changed.
fn refusal_after_stop(name: &str, refusal: Refusal) -> Refusal {
    let kept = format!(
        "the stored offset; the connector was asked to stop, and {} resumes it",
        Action::Resume.of(name)
    );
    match refusal {
        Refusal::Connector(error) => Refusal::Connector(error.keeping(kept)),
        Refusal::Source(error) => Refusal::Source(error.keeping(kept)),
        Refusal::NotStopped(_) => {
            let what = format!("connector {name} did not stop in time, or was resumed");
            let remedy = advice!("retry when {} reports STOPPED", Action::Show.of(name));
            let error =
                ConnectorError::stop("CONNECTOR_NOT_STOPPED", ErrorKind::Position, what, remedy);
            Refusal::Connector(error.keeping(kept))
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_after_the_stop_says_how_to_resume() {
        let refused = ConnectorError::stop("X", ErrorKind::Position, "gone", "restore");
        for refusal in [Refusal::Connector(refused), Refusal::NotStopped("shop".to_owned())] {
            let said = refusal_after_stop("shop", refusal).message();
            assert!(said.contains("highwater connector resume shop"), "{said}");
        }
    }
}
