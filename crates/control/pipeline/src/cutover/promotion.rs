//! `highwater pipeline promote`: hands a copy over to applications. The source stays the live database,
//! and keeps its other destinations.
//!
//! [`PromotedCopy::locate`] finds the copy, and [`PromotedCopy::promote`] runs the steps that
//! remain. Progress is stored in two places, so that the command can be repeated after a crash:
//!
//! - The *marker* is a row in the target database, as for a cut-over. Its phase moves from `Verified` (the copy
//!   has caught up) through `Stopped` to `Done`. From `Stopped` on it is *final*: the sink may not write again.
//! - The pipeline's *record* on the server lists the promotion, first as begun and then as complete.
//!
//! *Definitions* are the source's schema objects, such as indexes, triggers and foreign keys.

use highwater_api::cutover::Promotion;
use highwater_api::lifecycle::PipelineStatus;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::{Connector, PASSWORD, Pipeline};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{
    CutoverLog, Kinds, Marker, Phase, PromotionSource, PromotionTarget, refused,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::{Narrowing, with_present_names};
use highwater_pipeline_traits::server::{Server, fetch, post, url_flag};
use highwater_pipeline_traits::text::{plain, safe, shell_word};
use highwater_verify::CopyOptions;

use super::locate::{CutoverEnds, select_copy};
use super::state::record_handover;
use super::steps::{names_of, rejection_error, visible_comparison};
use super::{CutoverOptions, decision, is_stopped, reach_goal, stop_and_wait};
use crate::model::pipeline::form_of;
use crate::model::{UNCONFIRMED, route, settings_of};
use crate::source::plan::{SourceConfigBuilder, SourceRequest};
use crate::waiting::catch_up::through_outage;
use crate::waiting::goal::Goal;

type Result<T> = std::result::Result<T, CommandError>;

/// The data that an error reports as kept, if it occurs while the copy is prepared.
const STILL_COPIED: &str = "the copy, which still follows its source";
/// The data that an error of any later step reports as kept.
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
    /// Reports the promotion as complete, so that the server deletes the sink.
    RemoveSink,
}

/// Whether the sink may still write to the copy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SinkState {
    Running,
    Stopped,
}

/// The state of a promotion in the pipeline's record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RecordedStage {
    Begun,
    Complete,
}

/// Returns the steps that remain after the `phase` of a promotion's marker.
const fn plan_promotion(phase: Option<Phase>, is_sink_stopped: bool) -> &'static [PromotionStep] {
    use PromotionStep::{CompleteTarget, Prepare, RemoveSink, StopSink};

    match phase {
        // An interrupted run or an operator has stopped the sink, so it cannot catch up again.
        Some(Phase::Verified) if is_sink_stopped => &[StopSink, CompleteTarget, RemoveSink],
        None | Some(Phase::Verified) => &[Prepare, StopSink, CompleteTarget, RemoveSink],
        Some(Phase::Stopped) => &[StopSink, CompleteTarget, RemoveSink],
        // The target is complete. Creating its definitions again could undo the changes of applications.
        Some(_) => &[RemoveSink],
    }
}

/// Returns the line of the printed plan that tells how current the promoted copy will be.
fn catch_up_line(steps: &[PromotionStep], sink: &str) -> String {
    if steps.contains(&PromotionStep::Prepare) {
        return "  Wait until the copy has caught up.".to_owned();
    }
    format!(
        "  Leave out the changes since its sink was stopped. To include them, first run: \
         highwater connector resume {}",
        shell_word(sink)
    )
}

/// Rejects a cut-over of a copy whose sink a promotion has stopped. The cut-over's `--finish` would remove
/// a source that is still live.
pub(super) fn refuse_cutover(pipeline: &Pipeline, promotions: &[Marker]) -> Result<()> {
    let sink = &pipeline.sink.name;
    if promotions.iter().any(|marker| marker.sink == *sink && marker.is_final()) {
        let name = shell_word(&pipeline.source.name);
        return Err(refused(
            &format!("the copy {sink} is being promoted"),
            format!("highwater pipeline show {name} prints the command that completes that"),
        ));
    }
    Ok(())
}

/// Decides where the definitions of a `source` connector are read, and returns its database's name too.
/// `url` is that database's URL, or empty if the connector's settings do not show it.
///
/// [`PromotionSource::Records`] means that no definitions can be read, so the copy has only what
/// the change records describe.
fn promotion_source(
    kinds: &Kinds,
    operator: &dyn Operator,
    source: &Connector,
    url: &str,
) -> Result<(PromotionSource, String)> {
    // A form describes the settings of a known kind of source.
    let Some(form) = form_of(kinds, &settings_of(&source.config)) else {
        return Ok((PromotionSource::Records, String::new()));
    };
    let database = plain(&source.config[form.database_key()]);

    if let Some(reader) = kinds.definitions(form) {
        // Without a password in the URL, the reader takes it from the source's variable.
        let request = SourceRequest { url: url.to_owned(), ..SourceRequest::default() };
        let login = SourceConfigBuilder::new(&request, kinds, &|name| operator.variable(name));
        let secrets = login.map(|it| it.given_secret(PASSWORD)).unwrap_or_default();
        return Ok((PromotionSource::Connector(reader.with_secrets(secrets)), database));
    }

    // Otherwise the command queries the database itself, if it has an SQL engine for it.
    let connector = kinds.source_of_class(&source.setting("connector.class"));
    let classes = connector.map(|it| it.classes()).unwrap_or_default();
    if classes.iter().all(|class| kinds.engine_of_class(class).is_none()) {
        return Ok((PromotionSource::Records, database));
    }

    if url.is_empty() {
        return Err(refused(
            &format!("the settings of source {} do not show its database's URL", source.name),
            "give the source a url in the pipeline's file, and apply the file",
        ));
    }
    let endpoint = kinds.source_database(url, operator)?;
    let database = endpoint.part("dbname").to_owned();
    Ok((PromotionSource::Database(Box::new(endpoint)), database))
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

        // `select_copy` requires the source's URL. Only some sources need one, so `promotion_source` decides.
        if let Some(source) = &mut status.source {
            source.place.get_or_insert_default();
        }
        options.name = Some(name.to_owned());
        options.destination = Some(destination.to_owned());
        // A cut-over of another copy is no obstacle. `stored_marker` rejects one of this copy.
        status.cutover = None;
        let urls = select_copy(&status, destination, options)?;

        // Nothing can release a waiting table or repair a row after the promotion.
        let concerns = status.concerns.iter().filter(|it| it.part == options.sink);
        for line in concerns.filter_map(|it| it.what.as_deref()).flat_map(str::lines) {
            api.operator().warn(&safe(line.trim()));
        }
        Ok(Self::Pending(CutoverEnds { urls, file: status.file }))
    }

    /// Runs the steps that remain, for the `ends` and `options` that [`Self::locate`] has filled in.
    pub async fn promote(
        api: &dyn Server,
        kinds: &Kinds,
        log: &CutoverLog<'_>,
        ends: &CutoverEnds,
        options: CutoverOptions,
    ) -> Result<()> {
        let connectors = Client::new(api).connectors().await?;
        let mut source = connector_named(&connectors, options.name.as_deref())?;
        // The settings may still list tables that have been renamed since.
        source.config = with_present_names(api, &source.name, &source.config).await?;
        let pipeline =
            Pipeline::new(source, connector_named(&connectors, options.sink.as_deref())?);

        let [source_url, target_url] = &ends.urls;
        let (source, source_database) =
            promotion_source(kinds, log.operator, &pipeline.source, source_url)?;
        let kind = kinds.target(target_url)?;
        let target = kind.promotion(target_url, source, log, options.statement_timeout)?;
        // `()` is an operator without secrets. The label needs only the parsed URL.
        let target_label = kind.target(target_url, &())?.label();

        let mut run = PromotionRun { api, options, source_database, target_label, target, log };
        Box::pin(run.promote(&pipeline)).await
    }
}

fn connector_named(connectors: &[Connector], name: Option<&str>) -> Result<Connector> {
    let name = name.unwrap_or_default();
    connectors.iter().find(|it| it.name == name).cloned().ok_or_else(|| {
        refused(&format!("connector {name} does not exist"), "apply the pipeline's file again")
    })
}

/// One run of the command.
struct PromotionRun<'a> {
    api: &'a dyn Server,
    options: CutoverOptions,
    source_database: String,
    /// The name under which the server records the target.
    target_label: String,
    /// The access to the copy, and through it to the source's definitions.
    target: Box<dyn PromotionTarget + 'a>,
    log: &'a CutoverLog<'a>,
}

impl PromotionRun<'_> {
    async fn promote(&mut self, pipeline: &Pipeline) -> Result<()> {
        let sink = &pipeline.sink;
        // Applications would see deleted rows in a copy that keeps a history or soft deletes.
        decision::refuse_kept_rows(sink)?;
        // The sink's settings complete the copy's address, as with its schema.
        self.target.adopt(&sink.config);

        let stored = self.stored_marker(pipeline).await?;
        let phase = stored.as_ref().map(|marker| marker.phase);
        let steps = plan_promotion(phase, is_stopped(self.api, &sink.name).await?);
        // A final marker proves that an earlier run had consent.
        if !stored.as_ref().is_some_and(Marker::is_final) {
            self.ask_for_promotion(steps, &sink.name)?;
        }

        // A new marker has the phase `Verified`. `Prepare` replaces its offset of 0, and stores it
        // only after the copy has caught up.
        let mut marker = stored.unwrap_or_else(|| Marker::new(pipeline, &self.source_database, 0));
        marker.is_promotion = true;
        for step in steps {
            let kept = if *step == PromotionStep::Prepare { STILL_COPIED } else { INCOMPLETE };
            let done = Box::pin(self.run_promotion_step(*step, pipeline, &mut marker)).await;
            done.map_err(|error| error.kept(kept))?;
        }
        Ok(())
    }

    /// Reads the marker of an earlier run. Fails if a cut-over has stopped the sink instead.
    async fn stored_marker(&mut self, pipeline: &Pipeline) -> Result<Option<Marker>> {
        let sink = &pipeline.sink;
        let mut markers = self.target.markers().await?;
        markers.retain(|marker| marker.sink == sink.name && marker.phase != Phase::Removed);
        if markers.iter().any(|marker| marker.is_final() && !marker.is_promotion) {
            let what = format!("the copy {} has been cut over", sink.name);
            let name = shell_word(&pipeline.source.name);
            let key = shell_word(self.options.destination.as_deref().unwrap_or_default());
            let command =
                format!("highwater pipeline cutover {name} --to {key}{}", url_flag(self.api));
            return Err(refused(&what, format!("continue with {command}")));
        }
        Ok(markers.into_iter().find(|marker| marker.is_promotion))
    }

    fn ask_for_promotion(&self, steps: &[PromotionStep], sink: &str) -> Result<()> {
        let operator = self.log.operator;
        operator.note(&format!("Plan for promoting {}", safe(&self.target_label)));
        operator.note(&catch_up_line(steps, sink));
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
                let login = self.target.reach_source().await?;
                let goal = Goal::new(login, self.target.copies(pipeline));
                marker.offset = Box::pin(reach_goal(self.api, self.log, pipeline, goal)).await?;
                self.create_definitions(pipeline, SinkState::Running).await?;
                self.record_stage(pipeline, RecordedStage::Begun).await?;
                self.target.store(marker).await
            }
            PromotionStep::StopSink => {
                stop_and_wait(self.api, &pipeline.sink.name).await?;
                marker.phase = Phase::Stopped;
                self.target.store(marker).await?;
                // The server then protects the target too, even if the marker is lost.
                record_handover(self.api, self.log, &marker.sink, &self.target_label).await
            }
            PromotionStep::CompleteTarget => {
                self.create_definitions(pipeline, SinkState::Stopped).await?;
                marker.phase = Phase::Done;
                // Unlike the phase, this flag survives later changes of the marker. Other commands
                // then leave the target's definitions alone.
                marker.was_done = true;
                self.target.store(marker).await
            }
            PromotionStep::RemoveSink => {
                self.record_stage(pipeline, RecordedStage::Complete).await?;
                self.log.say("sink", &format!("destination {} is removed", marker.sink));
                Ok(())
            }
        }
    }

    /// Creates the source's definitions in the copy. Those that would act on the sink's writes need a
    /// stopped sink. Fails if the copy rejects a definition that the options do not let it lack.
    async fn create_definitions(&mut self, pipeline: &Pipeline, sink: SinkState) -> Result<()> {
        // The destination's filters and masks are loaded each time, for the tables' newest columns.
        // Otherwise a column that was added meanwhile, and waits for a review, would get its default.
        let narrowing =
            Narrowing::load(self.api, &pipeline.source.name, &pipeline.sink.config).await?;
        // The list is empty for a source that cannot be queried.
        let source_tables = self.target.source_tables().await?;
        let mut options = if source_tables.is_empty() {
            CopyOptions::default()
        } else {
            visible_comparison(self.api, &self.options, pipeline, &source_tables).await?
        };

        let is_sink_stopped = sink == SinkState::Stopped;
        let rejected =
            self.target.prepare(pipeline, narrowing, &mut options, is_sink_stopped).await?;
        if !decision::tolerates(&rejected.iter().collect::<Vec<_>>(), &self.options) {
            let grants = self.target.grants().await?;
            return Err(rejection_error(&rejected, &grants, "--accept-rejected"));
        }

        if is_sink_stopped && !rejected.is_empty() {
            self.log
                .warn(&format!("the copy lacks {}, which it has rejected", names_of(&rejected)));
        }
        Ok(())
    }

    /// Stores the stage in the pipeline's record. The request is retried while the server is unavailable.
    async fn record_stage(&self, pipeline: &Pipeline, stage: RecordedStage) -> Result<()> {
        let is_complete = stage == RecordedStage::Complete;
        let destination = self.options.destination.clone().unwrap_or_default();
        let promotion = Promotion { destination, is_complete, ..Default::default() };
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

    #[test]
    fn the_plan_promises_no_wait_for_a_stopped_sink() {
        for (is_sink_stopped, expected) in [(false, "caught up."), (true, "resume copy")] {
            let steps = plan_promotion(Some(Phase::Verified), is_sink_stopped);
            assert!(catch_up_line(steps, "copy").ends_with(expected));
        }
    }
}
