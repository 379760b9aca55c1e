//! Finds the connectors that have lost their position, by the codes of their errors.

use std::time::Duration;

use highwater_api::moves::{MovePlan, MovePosition, MoveRequest};
use highwater_connector::{LostPosition, SourceOffset};
use highwater_pipeline_traits::server::watch::Watch;
use highwater_pipeline_traits::server::{Server, own_path, post};
use highwater_pipeline_traits::{Client, ConnectorState, ConnectorStatus};
use serde_json::json;

use super::policy::policy_of;
use super::steps::source_reached;
use super::{Failure, Result};
use crate::audit::scope::doubted_tables;
use crate::lenient::number;
use crate::model::Context;
use crate::model::pipeline::{Kind, Pipeline, form_of};
use crate::model::task_report::{TaskDetails, TaskReport};
use crate::waiting::catch_up::stored_offset;

/// The longest wait for a restarted source to read changes or fail again.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(15);

/// The lost positions of one pipeline. At least one member is set.
#[derive(Clone, Default)]
pub(super) struct Incident {
    pub(super) source: Option<LostSource>,
    pub(super) sinks: Vec<LostSink>,
    /// Whether the source has any error, so that its history is unknown.
    pub(super) is_source_failing: bool,
    /// Whether the source runs, but cannot rule out a restore.
    pub(super) has_doubts: bool,
}

#[derive(Clone)]
pub(super) struct LostSource {
    pub(super) cause: LostPosition,
    pub(super) failure: Failure,
    /// Whether the source has ruled out a restore.
    pub(super) is_history_intact: bool,
    /// Whether the task is retried, because the cause may pass.
    pub(super) is_retried: bool,
}

#[derive(Clone)]
pub(super) struct LostSink {
    pub(super) name: String,
    pub(super) failure: Failure,
    /// Whether retention has passed the sink. Otherwise the log was restored or replaced.
    pub(super) is_expired: bool,
}

/// Returns true for the code with which a destination reports a checkpoint that its trail lacks.
pub(super) fn is_lost_checkpoint(code: &str) -> bool {
    code.ends_with("_POSITION_LOST")
}

fn failure(status: &ConnectorStatus) -> Option<Failure> {
    let task = status.worst_task().filter(|task| task.state.is_failing())?;
    TaskDetails::of(&task.highwater).error
}

impl Incident {
    /// Returns `None` if no connector has lost its position.
    pub(super) async fn read(context: Context<'_>, pipeline: &Pipeline) -> Result<Option<Self>> {
        let api = context.api;
        let name = &pipeline.name;
        let status = Client::new(api).status(name).await?;
        let mut incident = Self {
            is_source_failing: status.task_state() != Some(ConnectorState::Running),
            has_doubts: !doubted_tables(&json!(status)).is_empty(),
            ..Self::default()
        };
        let form = pipeline.source.as_ref().and_then(|it| form_of(context.kinds, &it.config));
        if let Some((form, failure)) = form.zip(failure(&status))
            && let Some(cause) = LostPosition::of(form.kind(), &failure.code)
        {
            let offset = stored_offset(api, name).await?.as_object().cloned().map(SourceOffset);
            // Starting over would not end such an error, as when a publication cannot be created.
            let is_unprepared = cause == LostPosition::HistoryChanged
                && form.kind().lacks_position(offset.as_ref());
            // A source need not look for a proof unless its pipeline may act on it.
            let is_history_intact = cause == LostPosition::Expired
                && policy_of(pipeline).covers_source()
                && offset.is_some_and(|offset| form.kind().proves_history(&offset));
            let is_retried = status.task_state() == Some(ConnectorState::Restarting);

            if !is_unprepared {
                incident.source =
                    Some(LostSource { cause, failure, is_history_intact, is_retried });
            }
        }

        for member in pipeline.members.iter().filter(|member| member.kind != Kind::Stream) {
            let name = member.stored.name.clone();
            let failure = failure(&Client::new(api).status(&name).await?);
            if let Some(failure) = failure.filter(|it| is_lost_checkpoint(&it.code)) {
                let is_expired = is_before_trail(api, &name).await?;
                incident.sinks.push(LostSink { name, failure, is_expired });
            }
        }
        Ok(Some(incident).filter(|it| it.source.is_some() || !it.sinks.is_empty()))
    }
}

/// Returns true if a sink's offset precedes the oldest record. Planning a move changes nothing.
async fn is_before_trail(api: &dyn Server, sink: &str) -> Result<bool> {
    let oldest = MoveRequest { to: "1970-01-01T00:00:00Z".to_owned(), ..Default::default() };
    let plan: MovePlan = post(api, &own_path(sink, "/offsets/plan"), &oldest).await?;
    let offset = |side: MovePosition| number(side.offset?.get("kafka_offset")?);
    Ok(offset(plan.from).zip(offset(plan.to)).is_some_and(|(stored, oldest)| stored < oldest))
}

/// Restarts the connectors that have an error. The source may have been restored since that error,
/// or its cause may have passed.
pub(super) async fn refresh(api: &dyn Server, pipeline: &Pipeline) -> Result<()> {
    for connector in pipeline.connectors() {
        let name = &connector.name;
        let status = Client::new(api).status(name).await?;
        if status.has_failing_task() {
            restart(api, name).await?;
            // Oracle's source runs until its first read shows that redo is missing.
            if *name == pipeline.name && !Client::new(api).status(name).await?.has_failing_task() {
                drop(
                    tokio::time::timeout(FIRST_READ_TIMEOUT, Box::pin(source_reached(api, name)))
                        .await,
                );
            }
        } else if status.task_state() == Some(ConnectorState::Unassigned) {
            Watch::new(api, name).settled().await?;
        }
    }
    Ok(())
}

/// Restarts a connector's tasks, and waits until they run or fail.
pub(super) async fn restart(api: &dyn Server, name: &str) -> Result<()> {
    let watch =
        Watch::before_change(api, name, true, |_, part| TaskReport::of(part).id.is_some()).await;
    Client::new(api).restart(name).await?;
    watch.settled().await?.map(drop).ok_or_else(|| watch.timed_out())
}
