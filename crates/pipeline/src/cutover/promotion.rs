//! `highwater pipeline promote`: hands a copy over to applications. The source stays the live database,
//! and keeps its other destinations.
//!
//! The target stores a cut-over's marker, which protects it in the same way.

use highwater_api::build;
use highwater_api::cutover::Promotion;
use highwater_api::lifecycle::PipelineStatus;
use highwater_control::connector::Pipeline;
use highwater_control::error::{CommandError, Exit};
use highwater_control::kind::{Marker, Phase, refused};
use highwater_control::selection::Narrowing;
use highwater_control::server::{Server, fetch, post};
use highwater_control::text::{safe, shell_word};

use super::locate::{CutoverEnds, select_copy};
use super::steps::names_of;
use super::{Cutover, CutoverOptions, CutoverRun, decision};
use crate::model::{UNCONFIRMED, route};
use crate::waiting::catch_up::through_outage;

type Result<T> = std::result::Result<T, CommandError>;

const STILL_COPIED: &str = "the copy, which still follows its source";
const INCOMPLETE: &str = "the copy's rows; its sink is stopped, and the promotion is not complete";

/// One action of a promotion. Each can be repeated after a crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PromotionStep {
    /// Waits for the copy, and does what is possible while the sink runs.
    Prepare,
    /// Stops the sink for good.
    StopSink,
    /// Creates the definitions that would have acted on the sink's writes, and sets the sequences.
    CompleteTarget,
    RemoveSink,
}

/// Returns the steps that remain after the `phase` of a promotion's marker.
const fn plan_promotion(phase: Option<Phase>, is_sink_stopped: bool) -> &'static [PromotionStep] {
    use PromotionStep::{CompleteTarget, Prepare, RemoveSink, StopSink};

    match phase {
        Some(Phase::Verified) if is_sink_stopped => &[StopSink, CompleteTarget, RemoveSink],
        None | Some(Phase::Verified) => &[Prepare, StopSink, CompleteTarget, RemoveSink],
        Some(Phase::Stopped) => &[StopSink, CompleteTarget, RemoveSink],
        // The source's definitions could replace those that applications have changed.
        Some(_) => &[RemoveSink],
    }
}

/// Fails if one of the `promotions` has stopped the pipeline's sink. `--finish` would remove a live source.
pub(super) fn refuse_cutover(pipeline: &Pipeline, promotions: &[Marker]) -> Result<()> {
    let sink = &pipeline.sink.name;
    if promotions.iter().any(|marker| marker.sink == *sink && marker.is_final()) {
        let name = shell_word(&pipeline.source.name);
        return Err(refused(
            &format!("the copy of connector {sink} is being promoted"),
            format!("highwater pipeline show {name} prints the command that completes that"),
        ));
    }
    Ok(())
}

/// Fails unless the command can read the source's definitions and sequences itself.
fn require_readable_source(status: &PipelineStatus) -> Result<()> {
    let url = status.source.as_ref().and_then(|source| source.place.as_deref());
    let scheme = url.and_then(|url| url.split_once("://")).map(|(scheme, _)| scheme);
    if matches!(scheme, Some("postgres" | "postgresql" | "mysql" | "mariadb")) {
        return Ok(());
    }

    let what = format!(
        "a promotion needs the URL of a PostgreSQL, MySQL or MariaDB source, and pipeline {} has none",
        status.name
    );
    Err(refused(
        &what,
        "remove the destination from the pipeline, which keeps its tables; then add its triggers and \
         foreign keys, and set its sequences, by hand",
    ))
}

/// The copy that a promotion names.
pub enum PromotedCopy {
    /// Its promotion is complete.
    Done,
    /// It still has its sink.
    Pending(CutoverEnds),
}

impl PromotedCopy {
    /// Looks up the copy `destination` of the pipeline `name`, and selects it in `options`.
    pub async fn locate(
        api: &dyn Server,
        name: &str,
        destination: &str,
        options: &mut CutoverOptions,
    ) -> Result<Self> {
        let mut status: PipelineStatus = fetch(api, &route(name, "status")).await?;
        if status.promoted.iter().any(|it| it == destination) {
            return Ok(Self::Done);
        }

        require_readable_source(&status)?;
        options.name = Some(name.to_owned());
        options.destination = Some(destination.to_owned());
        // The target's marker tells whether a cut-over concerns this copy.
        status.cutover = None;
        let urls = select_copy(&status, destination, options)?;

        // Nothing can release a waiting table or repair a row after the promotion.
        let concerns = status.concerns.iter().filter(|it| it.part == options.sink);
        for line in concerns.filter_map(|it| it.what.as_deref()).flat_map(str::lines) {
            api.operator().warn(&safe(line.trim()));
        }
        Ok(Self::Pending(CutoverEnds { urls, file: status.file }))
    }
}

impl Cutover<'_> {
    /// Runs the steps that remain of a promotion. This method can change in any release.
    #[doc(hidden)]
    pub async fn promote(self, api: &dyn Server) -> Result<()> {
        let (mut run, _, pipelines) = self.begin(api).await?;
        let pipeline = run.choose(&pipelines)?;
        Box::pin(run.promote(pipeline)).await?;
        run.log.warn_of_unmatched();
        Ok(())
    }
}

impl CutoverRun<'_> {
    async fn promote(&mut self, pipeline: &Pipeline) -> Result<()> {
        let sink = &pipeline.sink;
        decision::refuse_kept_rows(sink)?;
        self.databases.adopt(&sink.config);

        let mut markers = self.databases.markers().await?;
        markers.retain(|marker| marker.sink == sink.name && marker.phase != Phase::Removed);
        if markers.iter().any(|marker| marker.is_final() && !marker.is_promotion) {
            let what = format!("the copy of connector {} has been cut over", sink.name);
            return Err(refused(&what, format!("continue with {}", self.command(pipeline))));
        }

        let stored = markers.into_iter().find(|marker| marker.is_promotion);
        let phase = stored.as_ref().map(|marker| marker.phase);
        let steps = plan_promotion(phase, self.is_sink_stopped(pipeline).await?);
        if !stored.as_ref().is_some_and(Marker::is_final) {
            self.ask_for_promotion()?;
        }

        let mut marker = stored.unwrap_or_else(|| self.first_marker(pipeline, 0));
        marker.is_promotion = true;
        for step in steps {
            let kept = if *step == PromotionStep::Prepare { STILL_COPIED } else { INCOMPLETE };
            let done = Box::pin(self.run_promotion_step(*step, pipeline, &mut marker)).await;
            done.map_err(|error| error.kept(kept))?;
        }
        Ok(())
    }

    fn ask_for_promotion(&self) -> Result<()> {
        let operator = self.log.operator;
        operator.note(&format!("Plan for promoting {}", safe(&self.target_label)));
        operator.note("  Wait until the copy has caught up.");
        operator.note("  Stop writing to it for good, and remove it from the pipeline.");
        operator.note("  Create its triggers and foreign keys, and set its sequences.");

        if self.options.yes || operator.confirm("Promote this copy?")? == Some(true) {
            return Ok(());
        }
        let what = "a promotion ends the copy's updates for good, and needs consent";
        Err(CommandError::unchanged(Exit::Refused, UNCONFIRMED, what)
            .remedy("run this command again with --yes"))
    }

    async fn run_promotion_step(
        &mut self,
        step: PromotionStep,
        pipeline: &Pipeline,
        marker: &mut Marker,
    ) -> Result<()> {
        match step {
            PromotionStep::Prepare => {
                self.narrow_to_sink(pipeline).await?;
                marker.offset = self.catch_up(pipeline).await?;
                self.prepare_promoted_copy(pipeline, false).await?;
                self.announce_promotion(pipeline, false).await?;
                self.databases.store(marker).await
            }
            PromotionStep::StopSink => {
                self.stop_sink(pipeline).await?;
                marker.phase = Phase::Stopped;
                self.databases.store(marker).await?;
                self.record_in_server(&marker.sink).await
            }
            PromotionStep::CompleteTarget => {
                self.prepare_promoted_copy(pipeline, true).await?;
                marker.phase = Phase::Done;
                marker.was_done = true;
                self.databases.store(marker).await
            }
            PromotionStep::RemoveSink => {
                self.announce_promotion(pipeline, true).await?;
                self.log.say("sink", &format!("connector {} is removed", marker.sink));
                Ok(())
            }
        }
    }

    /// Binds the sink's rules to the newest descriptions. With older ones, a column that has arrived
    /// since, and waits for a review, would get its default.
    async fn narrow_to_sink(&mut self, Pipeline { source, sink, .. }: &Pipeline) -> Result<()> {
        let narrowing = Narrowing::load(self.api, &source.name, &sink.config).await?;
        self.databases.narrow(narrowing);
        Ok(())
    }

    async fn prepare_promoted_copy(
        &mut self,
        pipeline: &Pipeline,
        is_sink_stopped: bool,
    ) -> Result<()> {
        self.narrow_to_sink(pipeline).await?;
        let all = self.databases.source_tables().await?;
        let mut options = self.comparison_options(pipeline, &all).await?;
        let rejected =
            self.databases.prepare_promotion(pipeline, &mut options, is_sink_stopped).await?;
        self.refuse_rejected(&rejected).await?;

        if is_sink_stopped && !rejected.is_empty() {
            self.log
                .warn(&format!("the copy lacks {}, which it has rejected", names_of(&rejected)));
        }
        Ok(())
    }

    async fn announce_promotion(&self, pipeline: &Pipeline, is_complete: bool) -> Result<()> {
        let destination = self.options.destination.clone().unwrap_or_default();
        let promotion = build!(Promotion { destination, is_complete });
        let path = route(&pipeline.source.name, "promotion");
        let _: Promotion = through_outage(async || post(self.api, &path, &promotion).await).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::PromotionStep::{CompleteTarget, Prepare, RemoveSink};
    use super::*;

    #[test]
    fn a_repeated_promotion_waits_only_for_a_running_sink_and_leaves_a_used_copy_alone() {
        assert_eq!(plan_promotion(Some(Phase::Verified), false)[0], Prepare);
        assert!(!plan_promotion(Some(Phase::Verified), true).contains(&Prepare));
        assert!(plan_promotion(Some(Phase::Stopped), false).contains(&CompleteTarget));
        assert_eq!(plan_promotion(Some(Phase::Done), true), [RemoveSink]);
    }
}
