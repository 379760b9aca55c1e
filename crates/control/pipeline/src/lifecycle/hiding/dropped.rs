//! Removes the names of dropped tables and columns from the stored lists before a file is planned,
//! so that the plan neither asks for consent nor reads a table again.
//!
//! The lists are the `tables`, `exclude_tables` and `exclude_columns` of a part, which here is the
//! source or a copy. A name counts as dropped only if the database lacks it, and the source's
//! descriptions show the drop. `take` shortens the lists in memory only, which is enough for a
//! plan. `apply` stores them.
//!
//! A description is one version of a table's columns, as the source has recorded it. A barrier
//! waits until the source has read everything that was committed before it, so the descriptions
//! then show every drop.

use std::time::Duration;

use highwater_api::lifecycle::{FileRequest, Phase, PipelinePlan, PlanState};
use highwater_pipeline_traits::connector::PASSWORD;
use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::selection::versions;
use highwater_verify::Listed;
use tokio::time::{Instant, timeout_at};

use super::{Result, captured_columns, store_lists};
use crate::file::PipelineSpec;
use crate::lifecycle::apply::{apply_spec, plan_spec};
use crate::model::Context;
use crate::model::pipeline::{ObservedPipelines, Pipeline};
use crate::observe::checks::Checks;
use crate::plan::changes::Changes;
use crate::plan::exclusions::dropped::{DroppedNames, Removal};
use crate::plan::exclusions::with_patches;
use crate::plan::names::absent_entries;
use crate::plan::url_references::USER;
use crate::plan::wanted::Wanted;
use crate::source::replica_identity::may_lack_identity;
use crate::waiting::catch_up::{barrier, confirmed};

/// The longest wait for the parts to pass a recent drop.
pub(super) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(15);

impl DroppedNames {
    /// Finds the dropped names that the file no longer has, and removes them from `observed`.
    pub(crate) async fn take(
        context: Context<'_>,
        spec: &PipelineSpec,
        observed: &mut ObservedPipelines,
    ) -> Self {
        let dropped = Self::find(context, spec, observed).await.unwrap_or_default();
        // A patch has the shorter lists of one part.
        if let Some(pipeline) = observed.pipelines.get_mut(spec.name()) {
            *pipeline = with_patches(pipeline, &dropped.patches);
        }
        dropped
    }

    /// Returns the removals that are proved harmless, or `None` if nothing can be proved. A failure
    /// is ignored here, because the plan then reports it or asks for consent.
    async fn find(
        context: Context<'_>,
        spec: &PipelineSpec,
        observed: &ObservedPipelines,
    ) -> Option<Self> {
        let name = spec.name();
        let pipeline = observed.pipelines.get(name).filter(|it| is_settled(it))?;
        let source_exists = true;
        let wanted = Wanted::of(context, spec, source_exists).ok()?;
        let changes = Changes::between(context, &wanted, pipeline, observed).ok()?;
        let mut removals = Removal::all(name, &changes);
        // The stored login may be outdated, and a failed one can lock the account (rule R8).
        if removals.is_empty() || has_new_login(&changes) {
            return None;
        }

        // First ask the database, and keep only the entries that match nothing there.
        let existing = Box::pin(captured_columns(context, spec, pipeline)).await?;
        for removal in &mut removals {
            removal.retain_absent(&existing);
            // The captured columns say nothing about a table that the source leaves out.
            if removal.is_of_source() && !removal.entries.exclude_tables.is_empty() {
                let checks = Checks { context, wanted: &wanted, pipeline };
                let tables = Box::pin(all_tables(&checks)).await;
                let entries = &mut removal.entries.exclude_tables;
                *entries = tables.map(|all| absent_entries(entries, &all)).unwrap_or_default();
            }
        }
        removals.retain(|removal| !removal.is_empty());
        if removals.is_empty() {
            return None;
        }

        // After the barrier, the descriptions also show every column that has replaced a dropped one.
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        let reached = timeout_at(deadline, barrier(context.api, name)).await.ok()?.ok()?;
        let versions = versions(context.api, name).await.ok()?;

        let mut dropped = Self::default();
        for mut removal in removals {
            // A table stays selected until the copy has reached the barrier, or its last changes would be lost.
            if !removal.entries.tables.is_empty() {
                let waiting = Box::pin(confirmed(context.api, &removal.part, reached.offset));
                if !matches!(timeout_at(deadline, waiting).await, Ok(Ok(_))) {
                    removal.entries.tables.clear();
                }
            }
            // This adds only the entries whose drop the descriptions show.
            dropped.add(&removal, &versions);
        }
        Some(dropped)
    }

    /// Applies a file, and stores the shorter lists first. `observed` already has them.
    pub(crate) async fn apply(
        self,
        context: Context<'_>,
        request: &FileRequest,
        spec: &PipelineSpec,
        observed: &ObservedPipelines,
    ) -> Result<PipelinePlan> {
        if self.patches.is_empty() {
            return Box::pin(apply_spec(context, request, spec, observed)).await;
        }

        // Plan first, because a file that is refused or waits for consent must not change the lists.
        match Box::pin(plan_spec(context, spec, observed)).await {
            Ok(plan) if lacks_consent(request, &plan) => {
                if request.unattended {
                    store_held(context, observed.named(spec.name())?, &plan).await?;
                }
                return Ok(self.add_to(plan, PlanState::Planned));
            }
            Ok(_) => {}
            // The apply sets the replica identity, which ends this error.
            Err(error) if request.set_replica_identity && may_lack_identity(&error) => {}
            Err(error) => return Err(error),
        }

        // A copy's target derives its settings from the stored ones, so the checks run again afterwards.
        store_lists(context, &self.patches).await?;
        match Box::pin(apply_spec(context, request, spec, observed)).await {
            // `Planned` means that the file was not applied.
            Ok(plan) if plan.state == PlanState::Planned => Ok(plan),
            Ok(plan) => Ok(self.add_to(plan, PlanState::Applied)),
            Err(error) if error.details.is_unchanged => {
                Err(error.kept("the stored pipeline, apart from the removal of the dropped names"))
            }
            Err(error) => Err(error),
        }
    }

    /// Puts the removals' steps before those of `plan`. If there are any, the result has `state`,
    /// because `plan` alone may report that nothing changes.
    pub(crate) fn add_to(self, mut plan: PipelinePlan, state: PlanState) -> PipelinePlan {
        if !self.steps.is_empty() {
            plan.state = state;
            plan.steps.splice(..0, self.steps);
        }
        plan
    }
}

/// Lists the tables of the stored source's database. Returns `None` if it cannot be queried.
async fn all_tables(checks: &Checks<'_>) -> Option<Vec<Listed>> {
    let config = &checks.pipeline.source.as_ref()?.config;
    let mut endpoint = checks.endpoint(config).ok()??;
    let operator = checks.context.api.operator();
    let mut database = endpoint.connect(operator, STATEMENT_TIMEOUT).await.ok()?;
    database.tables().await.ok()
}

fn lacks_consent(request: &FileRequest, plan: &PipelinePlan) -> bool {
    plan.needs_consent && !request.yes && request.approve.as_ref() != Some(&plan.hash)
}

/// Stores the steps that wait for consent, for a file that the server applies by itself.
async fn store_held(context: Context<'_>, pipeline: &Pipeline, plan: &PipelinePlan) -> Result<()> {
    let mut record = pipeline.record.clone();
    record.held = plan.steps.iter().filter(|step| step.effect.needs_consent()).cloned().collect();
    if record == pipeline.record {
        return Ok(());
    }
    record.store(context.platform, &pipeline.name).await
}

/// Returns true if the file changes the source's user or password.
pub(super) fn has_new_login(changes: &Changes<'_>) -> bool {
    let keys = [USER, PASSWORD].map(|key| changes.form.map_or(key, |form| form.key(key)));
    changes.source.keys().iter().any(|key| keys.contains(&key.as_str()))
}

/// Returns true if no other change of the pipeline is under way.
fn is_settled(Pipeline { name, record, .. }: &Pipeline) -> bool {
    matches!(record.phase, Phase::Adopted | Phase::Applied)
        && record.require_known(name).is_ok()
        && record.require_settled_source(name).is_ok()
}
