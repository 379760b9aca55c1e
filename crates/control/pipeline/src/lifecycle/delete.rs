//! Deletes a pipeline. Copied data stays.

use highwater_api::lifecycle::{DeleteRequest, Phase, PipelinePlan, PlanState};
use highwater_connector::advice;
use highwater_pipeline_traits::TopicVerdicts;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Settings, require_class, setting};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::{Server, url_flag};
use highwater_pipeline_traits::text::shell_word;

use crate::execute::removal::{
    CleanupFailure, RemovalHost, remove_member, require_unmanaged, run_removal_step,
};
use crate::execute::reservation::reserve_deletion;
use crate::model::pipeline::{ObservedPipelines, Pipeline, StoredDestination, prefix_of};
use crate::model::record::Removal;
use crate::model::removal::{RemovalPlan, RemovalStep, UndeliveredBySink};
use crate::model::{Context, refused};
use crate::observe::removal::{count_undelivered, source_release};
use crate::observe::topics;
use crate::plan::effects::planned;
use crate::plan::removal::{describe_removal, plan_removal};

type Result<T> = std::result::Result<T, CommandError>;

/// Plans the deletion of a pipeline, and runs it with consent.
pub async fn delete(
    context: Context<'_>,
    name: &str,
    request: &DeleteRequest,
) -> Result<PipelinePlan> {
    let _reservation = reserve_deletion(context, name, request).await?;
    let observed = ObservedPipelines::read(context).await?;
    let pipeline = observed.named(name)?;
    let mut record = pipeline.record.clone();
    record.require_known(name)?;
    pipeline.require_features(context.kinds)?;

    let host = LeaderRemoval { context, force: request.force };
    if request.only_record {
        return delete_only_record(&host, pipeline, request).await;
    }

    require_unmanaged(context, pipeline.connectors().map(|connector| &connector.name)).await?;

    // An interrupted deletion has saved the source's settings, because the connector may be gone.
    let source = match (&record.removal, &pipeline.source) {
        (Some(removal), _) => removal.source.clone(),
        (None, Some(source)) => source.config.clone(),
        (None, None) => Settings::new(),
    };
    require_class(context.kinds, name, setting(&source, "connector.class"))?;

    let release = source_release(context, pipeline, &source, &observed);
    let mut verdicts = Box::pin(topics::judge(context, pipeline, &source, &observed)).await?;
    let counts = count_undelivered(context.api, &pipeline.members).await;

    let removal = plan_removal(name, &pipeline.members, &release, &verdicts);
    let plan = planned(name, describe_removal(&removal, &counts));
    if !has_consent(request, &plan) {
        warn_of_kept_topics(context, &verdicts);
        return Ok(plan);
    }

    record.trail = record.trail.or_else(|| prefix_of(context.kinds, &source));
    record.phase = Phase::Deleting;
    record.removal = Some(Removal {
        source,
        topics: verdicts.deletable.keys().cloned().collect(),
        topic_ids: verdicts.deletable.clone(),
        kept_topics: verdicts.kept.keys().cloned().collect(),
    });
    record.store(context.platform, name).await?;

    if !release.has_connector && release.database.is_none() {
        // Without the configuration, nothing proves that they are Highwater's.
        host.warn(&format!(
            "connector {name} was already deleted, so its slot and publication may remain in the source; \
             highwater doctor{} reports a slot",
            url_flag(context.api)
        ));
    }
    host.run(&removal, &mut verdicts).await?;

    // The answer omits the topics that the log has refused to delete.
    warn_of_kept_topics(context, &verdicts);
    let done = plan_removal(name, &pipeline.members, &release, &verdicts);
    let mut applied = plan;
    applied.steps = describe_removal(&done, &counts);
    applied.state = PlanState::Applied;
    Ok(applied)
}

/// Completes a removal whose other steps a command has run.
async fn delete_only_record(
    host: &LeaderRemoval<'_>,
    pipeline: &Pipeline,
    request: &DeleteRequest,
) -> Result<PipelinePlan> {
    let name = &pipeline.name;
    if pipeline.source.is_some()
        || !pipeline.members.is_empty()
        || pipeline.record.removal.is_some()
    {
        let remedy = advice!(
            "<command>highwater pipeline delete {}{}</command>",
            shell_word(name),
            url_flag(host.api())
        );
        return Err(refused(format!("pipeline {name} has more than its record"), remedy));
    }

    let removal = RemovalPlan { name, steps: vec![RemovalStep::DeleteRecord] };
    let mut plan = planned(name, describe_removal(&removal, &UndeliveredBySink::new()));
    if has_consent(request, &plan) {
        host.run(&removal, &mut TopicVerdicts::default()).await?;
        plan.state = PlanState::Applied;
    }
    Ok(plan)
}

fn has_consent(request: &DeleteRequest, plan: &PipelinePlan) -> bool {
    request.yes || request.approve.as_ref() == Some(&plan.hash)
}

fn warn_of_kept_topics(context: Context<'_>, verdicts: &TopicVerdicts) {
    for warning in verdicts.warnings(context.api) {
        context.api.operator().warn(&warning);
    }
}

/// A removal on the leader, which has the stored secrets.
struct LeaderRemoval<'a> {
    context: Context<'a>,
    /// Whether to continue if the source cannot be cleaned up.
    force: bool,
}

impl LeaderRemoval<'_> {
    async fn run(&self, plan: &RemovalPlan<'_>, verdicts: &mut TopicVerdicts) -> Result<()> {
        let kept = "the copied data; deleting the pipeline again continues with the rest";
        for step in &plan.steps {
            let done = Box::pin(run_removal_step(self, plan.name, step, verdicts)).await;
            done.map_err(|error| error.kept(kept))?;
        }
        Ok(())
    }
}

impl RemovalHost for LeaderRemoval<'_> {
    fn api(&self) -> &dyn Server {
        self.context.api
    }

    async fn remove_part(&self, member: &StoredDestination) -> Result<()> {
        remove_member(self.context, member).await
    }

    async fn delete_topic(&self, topic: &str) -> Result<()> {
        self.context.platform.delete_topic(topic).await
    }

    async fn delete_record(&self, name: &str) -> Result<()> {
        self.context.platform.store(name, None).await
    }

    fn fatal_error(&self, name: &str, failure: CleanupFailure) -> Option<CommandError> {
        if self.force {
            return None;
        }

        let (CleanupFailure::Position(error) | CleanupFailure::Objects(error)) = failure;
        let command = format!(
            "highwater pipeline delete {} --force{}",
            shell_word(name),
            url_flag(self.api())
        );
        Some(error.remedy(format!(
            "fix the cause and {RETRY}; or, to get the remaining SQL instead: {command}"
        )))
    }
}
