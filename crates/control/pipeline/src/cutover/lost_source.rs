//! `--source-lost`: returns to the old database when the new one's server is gone.
//!
//! The pipeline is a way back, so its source is the new database and its target the old one.
//!
//! The marker in the old database records the progress, so that the command can be repeated:
//!
//! - It is final once the sink is stopped for good, by `Fence` or by an interrupted ordinary return.
//! - `Fence` sets `lost_source`. The operator has then consented, and is not asked again.
//! - `Release` sets `Phase::Done`, after which applications may use the old database.

use std::time::Duration;

use highwater_api::cutover::CutoverStage;
use highwater_api::overview::ConnectorOverview;
use highwater_pipeline_traits::connector::{Connector, Pipeline};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{FallbackTarget, LostSource, Marker, Phase, refused};
use highwater_pipeline_traits::server::{fetch, own_path, url_flag};
use highwater_pipeline_traits::text::{safe, shell_word};
use highwater_pipeline_traits::{Client, ConnectorState, remedy};

use super::{CutoverReport, CutoverRun, along, decision};
use crate::model::{UNCONFIRMED, listed};
use crate::observe::topics::visible_topology;
use crate::plan::cutover::{FallbackStep, plan_fallback};

type Result<T> = std::result::Result<T, CommandError>;

/// The time after which a source that does not answer counts as lost.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// The name under which the operator gives up changes that the sink cannot apply.
const UNAPPLIED: &str = "unapplied changes";

/// The name under which the operator leaves the other destinations with the lost database.
const STRANDED: &str = "stranded destinations";

/// The state of the old database after a return without the new one.
#[derive(Debug)]
pub struct FallbackReport {
    /// The commit time of the last applied change, if the trail shows one.
    pub changes_until: Option<String>,
    /// The destinations that may have changes which the old database lacks.
    pub possibly_ahead: Vec<String>,
}

impl CutoverRun<'_> {
    /// Runs the steps that remain after the `stored` marker.
    pub(super) async fn fall_back(
        &mut self,
        connectors: &[Connector],
        pipeline: &Pipeline,
        stored: Option<Marker>,
    ) -> Result<CutoverReport> {
        let name = &pipeline.source.name;
        let finish =
            format!("highwater pipeline delete {} --force{}", shell_word(name), url_flag(self.api));
        decision::refuse_fallback(pipeline, &self.options, &finish)?;

        // Two kinds of destination may have more changes than the old database: those that read the
        // lost one through their own source, and the other readers of this pipeline's trail.
        let topology = visible_topology(self.api, connectors, &[&pipeline.sink.name]).await?;
        let mut possibly_ahead = along::moved_destinations(self.api, name).await?;
        possibly_ahead.extend(topology.readers(&pipeline.trail()).map(|it| it.name.clone()));

        // The sink may have written since any other marker. `fence` sets the offset of a new one.
        let stored = stored.filter(Marker::is_final);
        let mut marker = stored.unwrap_or_else(|| self.first_marker(pipeline, 0));
        let steps = plan_fallback(&marker);
        if marker.lost_source.is_none() {
            self.refuse_working_source(pipeline).await?;
            self.ask_for_fallback(&steps, &possibly_ahead)?;
        }

        for step in steps {
            let done = Box::pin(self.run_fallback_step(step, pipeline, &mut marker)).await;
            done.map_err(|error| {
                error.kept("the steps that are done; the return is not complete")
            })?;
        }

        let changes_until = marker.lost_source.as_ref().and_then(LostSource::last_commit);
        Ok(CutoverReport {
            writable_sql: self.reversal_target()?.releasing_sql().await?,
            finish: Some(finish),
            fallback: Some(FallbackReport { changes_until, possibly_ahead }),
            source: marker.connector,
            sink: marker.sink,
            ..CutoverReport::default()
        })
    }

    /// Fails if the source of a way back does not answer, and names the command that does without it.
    pub(super) async fn require_new_database(&mut self, pipeline: &Pipeline) -> Result<()> {
        let Err(error) = self.databases.reach_source().await else { return Ok(()) };
        let alternative = format!(
            ". If that database is lost, this command applies the trail, advances the sequences and \
             restores the triggers without it:\n    {} --source-lost",
            self.command(pipeline)
        );
        let steps = remedy![error.details.remedy.clone(), alternative];
        Err(error.remedy(steps))
    }

    /// Fails if an ordinary cut-over, which loses nothing, seems possible.
    async fn refuse_working_source(&mut self, pipeline: &Pipeline) -> Result<()> {
        let name = &pipeline.source.name;
        if Client::new(self.api).status(name).await?.task_state() != Some(ConnectorState::Running) {
            return Ok(());
        }

        // A server that rejects the login has answered too.
        let probe = tokio::time::timeout(PROBE_TIMEOUT, self.databases.reach_source()).await;
        if !probe.is_ok_and(|login| login.err().is_none_or(|error| error.exit == Exit::Denied)) {
            return Ok(());
        }
        Err(refused(
            &format!("the source of pipeline {name} still answers, so no change has to be lost"),
            format!(
                "omit --source-lost; or, to give the source up, first run highwater connector stop {}{}",
                shell_word(name),
                url_flag(self.api)
            ),
        ))
    }

    fn ask_for_fallback(&self, steps: &[FallbackStep], possibly_ahead: &[String]) -> Result<()> {
        let operator = self.log.operator;
        operator.note(&format!("Plan for going back to {}", safe(&self.target_label)));
        for step in steps {
            operator.note(&format!("  {}", step.sentence()));
        }
        if !possibly_ahead.is_empty() {
            operator
                .note(&format!("  These may be ahead of it: {}.", safe(listed(possibly_ahead))));
        }

        if self.options.yes || operator.confirm("Give up the lost database?")? == Some(true) {
            return Ok(());
        }
        let what = "going back gives up the changes that the trail lacks, and needs consent";
        Err(CommandError::unchanged(Exit::Refused, UNCONFIRMED, what)
            .remedy("run this command again with --yes"))
    }

    /// Returns the target's own steps. Only SQL targets can have a way back, and all have these.
    fn fallback_target(&mut self) -> Result<&mut dyn FallbackTarget> {
        let unsupported = || refused("this target needs its source", "omit --source-lost");
        self.databases.fallback().ok_or_else(unsupported)
    }

    async fn run_fallback_step(
        &mut self,
        step: FallbackStep,
        pipeline: &Pipeline,
        marker: &mut Marker,
    ) -> Result<()> {
        match step {
            FallbackStep::StopSource => {
                self.warn_of_missing_rows(&pipeline.source.name).await?;
                self.stop_connector(&pipeline.source.name).await
            }
            FallbackStep::ApplyTrail => self.apply_trail(pipeline).await,
            FallbackStep::Fence => {
                self.fence(pipeline, marker).await?;
                self.forget_rehearsal(pipeline).await
            }
            FallbackStep::SkipSequences => {
                self.announce(marker, CutoverStage::Switching).await?;
                self.fallback_target()?.skip_sequences(pipeline, marker.offset).await
            }
            FallbackStep::RestoreSuspended => {
                let rejected = self.fallback_target()?.restore_suspended(pipeline).await?;
                self.refuse_rejected(&rejected).await
            }
            FallbackStep::ReturnDestinations => self.return_destinations(pipeline, marker).await,
            FallbackStep::Release => self.release(marker).await.map(drop),
        }
    }

    async fn apply_trail(&self, pipeline: &Pipeline) -> Result<()> {
        match self.drain_trail(pipeline).await {
            Ok(()) => self.log.say("trail", "the target has its complete transactions"),
            Err(error) if self.log.accepts(UNAPPLIED) => {
                self.log.warn(&format!("the rest of the trail is not applied: {}", error.what));
            }
            Err(error) => return Err(with_accept_remedy(error, UNAPPLIED)),
        }
        self.warn_of_missing_rows(&pipeline.sink.name).await
    }

    /// Repeats a connector's warnings, because no comparison can find missing rows any more.
    async fn warn_of_missing_rows(&self, name: &str) -> Result<()> {
        let overview: ConnectorOverview = fetch(self.api, &own_path(name, "/overview")).await?;
        for warning in &overview.warnings {
            self.log.warn(&format!("{name}: {warning}"));
        }
        if let Some(count) = overview.dead_letters.filter(|count| count != "0") {
            self.log.warn(&format!("destination {name} has {count} dead letters"));
        }
        Ok(())
    }

    /// Stops the sink, and stores the marker with which it refuses to start.
    async fn fence(&self, pipeline: &Pipeline, marker: &mut Marker) -> Result<()> {
        self.stop_sink(pipeline).await?;
        if marker.lost_source.is_some() {
            return Ok(());
        }

        marker.offset = self.applied_offset(pipeline).await?;
        let last = self.change_before(pipeline, marker.offset).await?;
        let last_commit_us = last.and_then(|header| header.commit_time_us);
        marker.lost_source = Some(LostSource { last_commit_us });
        marker.phase = Phase::Stopped;

        // An ordinary return may have planned these before the server was lost.
        marker.reversal = None;
        marker.relocation = None;
        self.databases.store(marker).await
    }

    /// Points the other destinations at the old database.
    async fn return_destinations(&mut self, pipeline: &Pipeline, marker: &Marker) -> Result<()> {
        let old = self.fallback_target()?.target_login();
        let returned =
            along::return_without_source(self.api, &self.kinds, self.log, pipeline, &old);
        match Box::pin(returned).await {
            // All of them read the old database now.
            Ok(true) => return Ok(()),
            // They stay because a rename could reveal hidden values. The warning has been given.
            Ok(false) => {}
            Err(error) if self.log.accepts(STRANDED) => self.log.warn(&format!(
                "the other destinations stay with the lost database: {}",
                error.what
            )),
            Err(error) => return Err(with_accept_remedy(error, STRANDED)),
        }

        // Their pipelines still read the lost database, and record that the applications have left it.
        self.announce_return(marker).await
    }
}

/// Adds the `--accept` flag that skips a step to the error's remedy, because the applications are down
/// until the command succeeds.
fn with_accept_remedy(error: CommandError, loss: &str) -> CommandError {
    let alternative = format!("\nTo go back without this step, add --accept {}", shell_word(loss));
    let steps = remedy![error.details.remedy.clone(), alternative];
    error.remedy(steps)
}
