//! Runs the planned steps that make a target the live database, and those that replace its pipeline.

use highwater_api::cutover::CutoverStage;
use highwater_pipeline_traits::connector::{Connector, Pipeline};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Marker, Phase, refused};
use highwater_pipeline_traits::remedy::RETRY;

use super::state::moves;
use super::steps::names_of;
use super::{CutoverReport, CutoverRun, STILL_REPLICATING, changes, decision};
use crate::plan::cutover::{HandoverStep, SwitchRefusal, SwitchStep, plan_handover, plan_switch};

type Result<T> = std::result::Result<T, CommandError>;

const INCOMPLETE: &str = "the sink, which is stopped; the cut-over is not complete";

impl CutoverRun<'_> {
    /// Runs the steps that remain after the `stored` marker.
    pub(super) async fn switch(
        &mut self,
        connectors: &[Connector],
        pipeline: &Pipeline,
        stored: Option<Marker>,
    ) -> Result<CutoverReport> {
        let is_stopped = self.is_sink_stopped(pipeline).await?;
        let steps = plan_switch(stored.as_ref(), is_stopped, self.options.apply_changes)
            .map_err(|refusal| self.explain_refusal(pipeline, &refusal))?;

        let mut marker = stored.unwrap_or_else(|| self.first_marker(pipeline, 0));
        for step in &steps {
            Box::pin(self.run_switch_step(*step, pipeline, &mut marker)).await?;
        }
        if !decision::has_sequel(&marker) {
            return self.report(pipeline).await;
        }

        let marker = Box::pin(self.begin_removal(connectors, pipeline, vec![marker])).await?;
        Box::pin(self.hand_over(connectors, marker, steps.contains(&SwitchStep::Verify))).await
    }

    pub(super) fn first_marker(&self, pipeline: &Pipeline, offset: u64) -> Marker {
        Marker::new(pipeline, self.source.part("dbname"), offset)
    }

    fn explain_refusal(&self, pipeline: &Pipeline, refusal: &SwitchRefusal) -> CommandError {
        let name = &pipeline.source.name;
        match refusal {
            SwitchRefusal::RemovalBegun => refused(
                &format!("the removal of pipeline {name} has begun"),
                format!("run {} --finish", self.command(pipeline)),
            ),
            SwitchRefusal::NotCutOver => {
                refused(&format!("pipeline {name} has not been cut over"), "omit --apply-changes")
            }
        }
    }

    async fn run_switch_step(
        &mut self,
        step: SwitchStep,
        pipeline: &Pipeline,
        marker: &mut Marker,
    ) -> Result<()> {
        match step {
            SwitchStep::Verify => *marker = Box::pin(self.prepare(pipeline)).await?,
            SwitchStep::Recheck => {
                *marker = Box::pin(self.repeat(pipeline, marker.clone())).await?
            }
            SwitchStep::PlanSequel => Box::pin(self.add_sequel(pipeline, marker)).await?,
            SwitchStep::StopSink => self.stop_sink_permanently(pipeline, marker).await?,
            SwitchStep::RequireUnchangedSource => {
                self.refuse_later_changes(pipeline, marker).await?
            }
            SwitchStep::CompleteTarget => {
                self.announce(marker, CutoverStage::Switching).await?;
                let completed = Box::pin(self.complete_target(pipeline, marker)).await;
                completed.map_err(|error| error.kept(INCOMPLETE))?;
            }
            SwitchStep::Release => {
                if self.release(marker).await? && !decision::has_sequel(marker) {
                    self.announce_return(marker).await?;
                }
            }
        }
        Ok(())
    }

    /// Waits for the target to catch up, and prepares and verifies it while the sink runs.
    async fn prepare(&mut self, pipeline: &Pipeline) -> Result<Marker> {
        let sink = &pipeline.sink;
        decision::refuse_kept_rows(sink)?;
        // A marker beside a running sink is from a cut-over that did not stop the sink.
        if !self.is_sink_stopped(pipeline).await? {
            self.databases.remove_marker(&sink.name).await?;
        }

        let offset = self.catch_up(pipeline).await?;
        let mut marker = self.first_marker(pipeline, offset);
        marker.is_schema_raised = self.is_schema_raised;
        if let Err(error) = self.run_steps(pipeline, &mut marker).await {
            // A change of the source explains most failures of a step, so it is reported instead.
            let changed = self.refuse_changes(pipeline, &marker).await.err();
            let error = changed.filter(|own| own.code == changes::CHANGED).unwrap_or(error);
            return Err(error.kept(STILL_REPLICATING));
        }
        self.databases.store(&marker).await?;
        Ok(marker)
    }

    /// Checks the way back and the move of the other destinations, for a rehearsal.
    pub(super) async fn plan_sequel(&mut self, pipeline: &Pipeline) -> Result<()> {
        let mut marker = self.first_marker(pipeline, 0);
        self.add_sequel(pipeline, &mut marker).await
    }

    /// Plans what replaces the pipeline. A later step stores the marker.
    async fn add_sequel(&mut self, pipeline: &Pipeline, marker: &mut Marker) -> Result<()> {
        if !marker.was_done {
            marker.relocation = Box::pin(self.plan_along(pipeline)).await?;
        } else if marker.relocation.is_none() && self.options.destination.is_some() {
            // A position that is created now would miss what applications have written since.
            self.log.say("destinations", "none moves, because the target is live already");
        }

        marker.reversal = None;
        if self.options.reverse {
            let keeps_trail = moves(marker, &marker.connector);
            marker.reversal = Some(Box::pin(self.plan_reversal(pipeline, keeps_trail)).await?);
        }
        Ok(())
    }

    /// Stops the sink. Resumes it if the source has changed since the target was verified.
    async fn stop_sink_permanently(
        &mut self,
        pipeline: &Pipeline,
        marker: &mut Marker,
    ) -> Result<()> {
        self.stop_sink(pipeline).await?;
        match self.refuse_changes(pipeline, marker).await {
            Err(error) if error.code == changes::CHANGED => {
                self.resume_sink(pipeline).await?;
                self.databases.remove_marker(&marker.sink).await?;
                return Err(error);
            }
            checked => checked.map_err(|error| error.kept("the sink, which is stopped"))?,
        }

        self.forget_rehearsal(pipeline).await?;
        marker.phase = Phase::Stopped;
        self.databases.store(marker).await
    }

    async fn complete_target(&mut self, pipeline: &Pipeline, marker: &mut Marker) -> Result<()> {
        self.databases.reach_source().await?;
        if self.is_schema_raised && !marker.is_schema_raised {
            // An earlier release has prepared the target without its sequences, which need their values.
            self.create_definitions(pipeline, false).await?;
            let all = self.databases.source_tables().await?;
            let mut options = self.comparison_options(pipeline, &all).await?;
            self.databases.complete(pipeline, &all, &mut options, marker).await?;
            marker.is_schema_raised = true;
        }

        let rejected = self.create_definitions(pipeline, true).await?;
        self.refuse_incomplete(pipeline, true, &rejected).await?;

        if !rejected.is_empty() {
            self.log.warn(&format!(
                "the target rejected {}; create these before applications use the target",
                names_of(&rejected)
            ));
        }
        Ok(())
    }

    /// Records that the target is complete. Returns true if the pipeline is a way back.
    pub(super) async fn release(&mut self, marker: &mut Marker) -> Result<bool> {
        if marker.phase < Phase::Done {
            marker.phase = Phase::Done;
            marker.was_done = true;
            self.databases.store(marker).await?;
        }

        self.record_in_server(&marker.sink).await?;
        let stage = if decision::has_sequel(marker) {
            CutoverStage::Switching
        } else {
            CutoverStage::Complete
        };
        let state = self.announce(marker, stage).await?;

        self.log.say("sink", &format!("destination {} is stopped", marker.sink));
        Ok(state.way_back_of.is_some())
    }

    /// Replaces the pipeline as its marker plans. See [`plan_handover`] for `is_unused`.
    pub(super) async fn hand_over(
        &mut self,
        connectors: &[Connector],
        mut marker: Marker,
        is_unused: bool,
    ) -> Result<CutoverReport> {
        let explain_failure = |error: CommandError| {
            let error = if error.remedy.is_empty() { error.remedy(RETRY) } else { error };
            error.kept("the cut-over; the old database is not known to follow the new one")
        };
        let way_back = marker.reversal.as_ref().map(|plan| plan.name.clone());

        for step in plan_handover(&marker, is_unused) {
            match step {
                HandoverStep::LeaveSource => self.leave_source(&mut marker).await?,
                HandoverStep::StartWayBack => {
                    Box::pin(self.start_way_back(connectors, &mut marker))
                        .await
                        .map_err(explain_failure)?;
                }
                HandoverStep::VerifyWayBack => {
                    let name = way_back.as_deref().unwrap_or_default();
                    Box::pin(self.verify_backward(name)).await.map_err(explain_failure)?;
                }
                HandoverStep::RecordResult => self.record_handover(&marker).await?,
            }
        }

        if let Some(plan) = &marker.reversal {
            self.note_references(plan);
        }

        let target = self.reversal_target()?;
        Ok(CutoverReport {
            read_only_sql: target.guarding_sql().await?,
            writable_sql: target.releasing_sql().await?,
            way_back: way_back.map(|name| self.describe_way_back(name)),
            has_moved_destinations: marker.relocation.is_some(),
            source: marker.connector,
            sink: marker.sink,
            ..CutoverReport::default()
        })
    }

    async fn leave_source(&mut self, marker: &mut Marker) -> Result<()> {
        if marker.phase == Phase::Removing
            && self.announce(marker, CutoverStage::Moving).await?.way_back_of.is_some()
        {
            self.announce_return(marker).await?;
        }
        self.complete_removal(marker).await
    }

    /// Completes the pipeline's record, or deletes it. The record was kept until now so that an
    /// interrupted command could find the pipeline by its name.
    pub(super) async fn record_handover(&self, marker: &Marker) -> Result<()> {
        if moves(marker, &marker.connector) {
            self.announce(marker, CutoverStage::Complete).await.map(drop)
        } else {
            self.delete_remaining_record(marker).await
        }
    }
}
