//! Runs the steps of a plan, for every entry point.

use std::collections::BTreeMap;

use highwater_api::lifecycle::Phase;
use highwater_pipeline_traits::ConnectorState;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::Server;

use super::copies::{self, FirstRows, PreparedCopy};
use super::removal::remove_member;
use super::{connectors, overwrite, publication, webhooks};
use crate::file::PipelineSpec;
use crate::model::intent::{PartIntent, PipelineIntent};
use crate::model::pipeline::{Kind, StoredDestination};
use crate::model::record::Record;
use crate::model::step::{PipelineStep, StepPlan};
use crate::model::{Context, refused};
use crate::observe::copy::CheckedCopy;
use crate::plan::changes::Changes;
use crate::plan::document_webhook;
use crate::repair::rebuild_tables;
use crate::source::consequences::offer_clearing;

type Result<T> = std::result::Result<T, CommandError>;

/// The leader's part of a change, which a command lacks.
pub(crate) struct RecordedChange<'a> {
    pub(crate) context: Context<'a>,
    pub(crate) spec: &'a PipelineSpec,
    pub(crate) changes: &'a Changes<'a>,
    pub(crate) record: &'a mut Record,
}

/// The state that the steps of one plan share.
pub(crate) struct StepExecutor<'a> {
    api: &'a dyn Server,
    copies: &'a mut [CheckedCopy],
    recorded: Option<RecordedChange<'a>>,
    /// The start of each prepared copy, by sink.
    first_rows: BTreeMap<String, FirstRows>,
    /// Whether a failure leaves a record or a copy's connectors, with which a repetition continues.
    pub(crate) has_begun: bool,
    /// The outcome of the webhook's test request, for a summary.
    pub(crate) webhook_test: String,
}

impl<'a> StepExecutor<'a> {
    /// Returns an executor that runs with a command's own rights.
    pub(crate) fn for_command(api: &'a dyn Server, copies: &'a mut [CheckedCopy]) -> Self {
        Self {
            api,
            copies,
            recorded: None,
            first_rows: BTreeMap::new(),
            has_begun: false,
            webhook_test: String::new(),
        }
    }

    /// Returns an executor that runs on the leader.
    pub(crate) fn for_file(change: RecordedChange<'a>, copies: &'a mut [CheckedCopy]) -> Self {
        let api = change.context.api;
        Self { recorded: Some(change), ..Self::for_command(api, copies) }
    }

    /// Runs the steps in order, until one fails.
    pub(crate) async fn run(&mut self, plan: &StepPlan<'_>) -> Result<()> {
        for planned in &plan.steps {
            Box::pin(self.perform(plan.intent, planned.step)).await?;
        }
        Ok(())
    }

    async fn perform(&mut self, intent: &PipelineIntent, step: PipelineStep<'_>) -> Result<()> {
        let api = self.api;
        let source = &intent.source;

        match step {
            PipelineStep::ReadDefinitions(sink) => {
                let CheckedCopy { target, draft, .. } = self.copy(sink)?;
                target.before_creation(api, draft).await?;
            }
            PipelineStep::FinishSchemaLater(sink) => {
                if self.copy(sink)?.target.has_deferred_work() {
                    self.recorded()?.record.finishing.insert(sink.name.clone());
                }
            }
            PipelineStep::UseConsent(sink) => self.copy(sink)?.target.use_consent().await?,
            PipelineStep::StoreRecord => self.store_record(intent).await?,
            PipelineStep::OfferClearing(copy) => {
                offer_clearing(api, &source.name, &[&copy.part.name], &copy.hidden_columns).await;
            }
            PipelineStep::Remove(member) => remove_member(self.recorded()?.context, member).await?,
            PipelineStep::Create(part) => connectors::create(api, intent, part).await?,
            PipelineStep::Reconfigure(part) => {
                // A later start reports the failure itself, and a rebuild may end it.
                if let Some(failure) = connectors::reconfigure(api, part).await?
                    && !intent.starts(part)
                    && !intent.rebuilds(part)
                {
                    return Err(failure);
                }
            }
            PipelineStep::AlterPublication(change) => {
                publication::alter(api, &source.name, change).await?
            }
            PipelineStep::CreateStream(stream) => {
                connectors::write_stream(api, intent, stream, None).await?
            }
            PipelineStep::ChangeStream { stream, stored } => {
                connectors::write_stream(api, intent, stream, Some(stored)).await?;
            }
            PipelineStep::RequireEmptyTrail(sink) => {
                copies::require_empty_trail(api, &source.name, sink).await?
            }
            PipelineStep::PrepareTarget(sink) => {
                self.has_begun = true;
                let first_rows = copies::prepare(api, sink, self.copy(sink)?).await?;
                self.first_rows.insert(sink.name.clone(), first_rows);
            }
            PipelineStep::RememberOverwrites => {
                let RecordedChange { context, spec, changes, record } = self.recorded()?;
                overwrite::remember(*context, spec, changes, record).await?;
            }
            PipelineStep::CheckWebhookTables(sink) => {
                webhooks::check_tables(api, &source.name, sink).await?
            }
            PipelineStep::TestWebhook(webhook) => {
                self.webhook_test = webhooks::test(api, webhook).await?
            }
            PipelineStep::Start(part) => connectors::start(api, part).await?,
            PipelineStep::StartCopy(sink) => {
                let copy = self.prepared(sink);
                copies::start(api, &copy.ok_or_else(|| unmet_precondition("a prepared target"))?)
                    .await?;
            }
            PipelineStep::StartWithSource => {
                let sinks = intent.destinations.iter().filter(|it| it.kind == Kind::Copy);
                let prepared: Vec<_> = sinks.filter_map(|it| self.prepared(&it.part)).collect();
                copies::start_with_source(api, source, &prepared).await?;
            }
            PipelineStep::RestartIfFailed(part) => connectors::restart_if_failed(api, part).await?,
            PipelineStep::ReadAgain => connectors::read_again(api, intent).await?,
            PipelineStep::Rebuild(webhook)
                if webhook.kind == Kind::Webhook
                    || document_webhook::is_sink(&webhook.part.config) =>
            {
                webhooks::send_again(self.recorded()?.context, webhook).await?;
            }
            PipelineStep::Rebuild(copy) => {
                let tables = Vec::from_iter(copy.rebuilds.iter().cloned());
                rebuild_tables(api, &source.name, &copy.part.name, &tables).await?;
            }
        }
        Ok(())
    }

    async fn store_record(&mut self, intent: &PipelineIntent) -> Result<()> {
        let RecordedChange { context, record, .. } = self.recorded()?;
        let source = &intent.source;

        record.phase = if intent.starts(source) { Phase::Creating } else { Phase::Changing };
        record
            .starting
            .extend(intent.connectors().filter(|it| it.is_new()).map(|it| it.name.clone()));
        for new in intent.connectors().filter(|it| it.is_new()) {
            record.forget_staying(&new.name);
        }

        // A removal stops its sink first. If it is interrupted, a file that has the sink starts it again.
        for (StoredDestination { kind, stored, .. }, _) in &intent.removed {
            if *kind != Kind::Stream && !ConnectorState::from(stored.state.as_str()).is_inactive() {
                record.starting.insert(stored.name.clone());
            }
        }

        record.is_source_changed |= source.is_changed();
        record.reads.clone_from(&intent.reads);
        let rebuilt = intent.destinations.iter().filter(|it| !it.rebuilds.is_empty());
        record.rebuilds = rebuilt.map(|it| (it.part.name.clone(), it.rebuilds.clone())).collect();

        record.store(context.platform, &source.name).await?;
        self.has_begun = true;
        Ok(())
    }

    fn copy(&mut self, sink: &PartIntent) -> Result<&mut CheckedCopy> {
        let found = self.copies.iter_mut().find(|copy| copy.draft.sink == sink.name);
        found.ok_or_else(|| unmet_precondition("a checked target"))
    }

    fn prepared<'b>(&'b self, sink: &'b PartIntent) -> Option<PreparedCopy<'b>> {
        let first_rows = *self.first_rows.get(&sink.name)?;
        let copy = self.copies.iter().find(|copy| copy.draft.sink == sink.name)?;
        Some(PreparedCopy { sink, draft: &copy.draft, first_rows })
    }

    fn recorded(&mut self) -> Result<&mut RecordedChange<'a>> {
        self.recorded.as_mut().ok_or_else(|| unmet_precondition("the pipeline's record"))
    }
}

/// Returns the error for a fault in the planner.
fn unmet_precondition(needed: &str) -> CommandError {
    refused(
        format!("a step of the plan lacks {needed}"),
        format!("{RETRY}; if this recurs, report it as a bug"),
    )
}
