//! Prepares a target for use by applications, and stops its sink. The target stores the progress,
//! as a marker, so that an interrupted cut-over can be repeated. A way back is a pipeline from the new
//! database to the old one.
//!
//! `plan::cutover` orders the steps, `switch` runs them, and `state` reports them to the server.
//! `locate` finds the databases of a named pipeline, and `along` moves its other destinations.
//! `decision` has the refusals. `steps` completes and verifies the target, and `changes` detects
//! writes to the source. `live_target` repeats a cut-over without harm to the applications' data.
//! `finish` checks that the pipeline may go, and `removal` removes it.
//! `by_hand` prints the steps for a source that is not supported.
//! `rehearsal` does the slow work beforehand, and `trail` finds the rows that have changed since.
//! `reverse` keeps the old database current afterwards. `lost_source` returns to it without the new
//! one, once `drain` has applied the trail. `references` keeps passwords out of the new settings.
//! `promotion` hands a copy over with some of the same steps, while the source stays live.

mod along;
pub(crate) mod by_hand;
mod changes;
mod decision;
mod drain;
mod finish;
mod live_target;
pub(crate) mod locate;
mod lost_source;
pub(crate) mod promotion;
mod references;
mod rehearsal;
mod removal;
mod reverse;
mod state;
mod steps;
mod switch;
mod trail;

use std::time::Duration;

use highwater_pipeline_traits::connector::{Connector, Pipeline};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{
    CUTOVER_REFUSED, CutoverLog, CutoverTarget, Kinds, Marker, Phase, SinkMatch, Target, refused,
};
use highwater_pipeline_traits::selection::{Narrowing, with_present_names};
use highwater_pipeline_traits::server::{Server, url_flag};
use highwater_pipeline_traits::text::shell_word;
use highwater_pipeline_traits::{Client, ConnectorState};

use crate::membership::{between, reads};
use crate::waiting::catch_up::{POLL_INTERVAL, through_outage};
use crate::waiting::goal::Goal;
use crate::waiting::halted;

pub use lost_source::FallbackReport;
pub use reverse::WayBack;

/// The note that an error message includes if the cut-over failed before stopping the sink.
const STILL_REPLICATING: &str =
    "the pipeline, which continues to replicate; the source is still the live database";

/// The operator's choices for a cut-over.
#[derive(Default)]
pub struct CutoverOptions {
    /// The source connector, if several pipelines connect the databases.
    pub name: Option<String>,
    /// Whether to rehearse, and leave the source as the live database.
    pub check: bool,
    /// Whether to compare all rows, even after a rehearsal.
    pub verify_all: bool,
    /// Whether to replace the pipeline with one from the target to the source.
    pub reverse: bool,
    /// Whether to remove the pipeline of a completed cut-over.
    pub finish: bool,
    /// Whether a difference that changes no result, such as a missing index, refuses the cut-over too.
    pub strict: bool,
    /// Whether to succeed although the target rejects essential definitions.
    pub accept_rejected: bool,
    /// The names of the differences with which the cut-over may succeed.
    pub accept: Vec<String>,
    /// Whether to apply the source's changes since a completed cut-over.
    pub apply_changes: bool,
    /// The limit on each statement.
    pub statement_timeout: Duration,
    /// Whether to return to the old database without the new one, whose server is lost.
    pub source_lost: bool,
    /// Whether the operator consents to that without being asked.
    pub yes: bool,
    /// The target's name in its pipeline, under `highwater pipeline cutover`.
    pub destination: Option<String>,
    /// That destination's connector.
    pub sink: Option<String>,
}

/// The result of a cut-over, or of the removal of its pipeline.
#[derive(Debug, Default)]
pub struct CutoverReport {
    /// The source connector.
    pub source: String,
    /// The sink.
    pub sink: String,
    /// The warnings that were reported.
    pub warnings: Vec<String>,
    /// The statements that keep applications from writing to the source.
    pub read_only_sql: Vec<String>,
    /// The command that removes the pipeline. `None` if it has been removed.
    pub finish: Option<String>,
    /// The expected duration of a cut-over, if this was only a rehearsal.
    pub estimated_pause: Option<Duration>,
    /// The statements that applications need before they can write to the target.
    pub writable_sql: Vec<String>,
    /// The pipeline that has replaced this one.
    pub way_back: Option<WayBack>,
    /// Whether other destinations continue from the target.
    pub has_moved_destinations: bool,
    /// The result of a return without the source.
    pub fallback: Option<FallbackReport>,
}

/// A requested cut-over.
pub struct Cutover<'a> {
    kinds: Kinds,
    options: CutoverOptions,
    source: Endpoint,
    target: Box<dyn Target>,
    databases: Box<dyn CutoverTarget + 'a>,
    log: &'a CutoverLog<'a>,
}

impl<'a> Cutover<'a> {
    /// Parses the URLs, without contacting anything.
    pub fn new(
        kinds: &Kinds,
        log: &'a CutoverLog<'a>,
        [source_url, target_url]: [&str; 2],
        options: CutoverOptions,
    ) -> Result<Self, CommandError> {
        let source = kinds.source_database(source_url, log.operator)?;
        let kind = kinds.target(target_url)?;
        let target = kind.target(target_url, log.operator)?;
        let databases = target.cutover(&source, log, options.statement_timeout);
        let databases = databases.ok_or_else(|| Kinds::read_only(kind, "target"))?;
        log.tolerate(options.accept.clone(), options.strict);
        Ok(Self { kinds: kinds.clone(), options, source, target, databases, log })
    }

    /// Runs the steps that remain.
    pub async fn run(self, api: &dyn Server) -> Result<CutoverReport, CommandError> {
        let log = self.log;
        let (mut run, connectors, pipelines) = self.begin(api).await?;
        let outcome = Box::pin(run.perform(&connectors, &pipelines)).await;
        if outcome.as_ref().err().is_none_or(|error| error.code == CUTOVER_REFUSED) {
            log.warn_of_unmatched();
        }
        outcome.map(|report| CutoverReport { warnings: log.warnings(), ..report })
    }

    /// Returns the state of a run, the server's connectors, and the pipelines between the databases.
    async fn begin(
        self,
        api: &'a dyn Server,
    ) -> Result<(CutoverRun<'a>, Vec<Connector>, Vec<Pipeline>), CommandError> {
        let Self { kinds, options, source, target, databases, log } = self;
        let connectors = Client::new(api).connectors().await?;
        let mut pipelines = between(&connectors, &source, &*target);
        for Pipeline { source, .. } in &mut pipelines {
            source.config = with_present_names(api, &source.name, &source.config).await?;
        }

        // Both databases often have one name. Swapped URLs must not select the pipeline by it.
        if let Ok(new) = Endpoint::new("target", &databases.url(), &|_| None) {
            let writes_target =
                |pipeline: &Pipeline| target.sink_match(&pipeline.sink.config) == SinkMatch::Exact;
            pipelines.retain(|pipeline| writes_target(pipeline) || !reads(&pipeline.source, &new));
        }

        let run = CutoverRun {
            api,
            kinds,
            options,
            source,
            target_label: target.label(),
            databases,
            is_schema_raised: false,
            log,
        };
        Ok((run, connectors, pipelines))
    }
}

/// The state of one run.
struct CutoverRun<'a> {
    api: &'a dyn Server,
    kinds: Kinds,
    options: CutoverOptions,
    /// The source's address. Only `databases` connects to it.
    source: Endpoint,
    /// The name under which the server records the target.
    target_label: String,
    databases: Box<dyn CutoverTarget + 'a>,
    /// Whether the target gets more of the schema than its sink copies.
    is_schema_raised: bool,
    log: &'a CutoverLog<'a>,
}

impl CutoverRun<'_> {
    async fn perform(
        &mut self,
        connectors: &[Connector],
        pipelines: &[Pipeline],
    ) -> Result<CutoverReport, CommandError> {
        if let Ok(pipeline) = self.choose(pipelines) {
            self.databases.adopt(&pipeline.sink.config);
        }

        let (promotions, markers): (Vec<_>, Vec<_>) =
            self.databases.markers().await?.into_iter().partition(|marker| marker.is_promotion);
        let chosen = self.choose(pipelines);
        if let Ok(pipeline) = &chosen {
            promotion::refuse_cutover(pipeline, &promotions)?;
        }

        let marker = chosen.as_ref().ok().and_then(|pipeline| {
            markers.iter().find(|marker| marker.sink == pipeline.sink.name).cloned()
        });
        if self.options.source_lost || marker.as_ref().is_some_and(|it| it.lost_source.is_some()) {
            return Box::pin(self.fall_back(connectors, chosen?, marker)).await;
        }
        if self.options.finish {
            return self.finish(connectors, pipelines, markers).await;
        }

        let pipeline = match chosen {
            Ok(pipeline) => pipeline,
            Err(not_found) => {
                let marker = self.begun_handover(connectors, markers).ok_or(not_found)?;
                return Box::pin(self.hand_over(connectors, marker, false)).await;
            }
        };
        let report = Box::pin(self.cut_over(connectors, pipeline, marker)).await?;
        if !self.options.check {
            self.warn_of_other_writers(pipelines, pipeline).await?;
        }
        Ok(report)
    }

    /// Rehearses or runs the cut-over of a pipeline that has both its connectors.
    async fn cut_over(
        &mut self,
        connectors: &[Connector],
        pipeline: &Pipeline,
        marker: Option<Marker>,
    ) -> Result<CutoverReport, CommandError> {
        let is_live = marker.as_ref().is_some_and(Marker::is_final);
        if !is_live {
            decision::refuse_shape(&pipeline.sink, &self.options)?;
        }

        // The sink keeps its settings. Only this command's steps see the higher level.
        let mut raised = None;
        if decision::may_raise_schema(pipeline, marker.as_ref()) {
            raised = self.databases.with_full_schema(pipeline);
        }
        self.is_schema_raised = raised.is_some();
        let pipeline = raised.as_ref().unwrap_or(pipeline);
        if decision::is_way_back(pipeline) {
            self.require_new_database(pipeline).await?;
        }

        let narrowing = Narrowing::load(self.api, &pipeline.source.name, &pipeline.sink.config);
        self.databases.narrow(narrowing.await?);
        if self.options.check {
            if is_live {
                let what = format!("pipeline {} has been cut over", pipeline.source.name);
                return Err(refused(&what, "omit --check"));
            }
            return Box::pin(self.rehearse(pipeline)).await;
        }

        match marker {
            Some(marker)
                if marker.phase == Phase::Removing
                    && decision::continues(&marker, &self.options) =>
            {
                Box::pin(self.hand_over(connectors, marker, false)).await
            }
            marker => Box::pin(self.switch(connectors, pipeline, marker)).await,
        }
    }

    /// Returns the marker of a pipeline whose sink an earlier run has deleted in order to replace it.
    fn begun_handover(&self, connectors: &[Connector], mut markers: Vec<Marker>) -> Option<Marker> {
        let named = |name: &str| connectors.iter().find(|connector| connector.name == name);
        let target = Endpoint::new("target", &self.databases.url(), &|_| None).ok()?;

        // The way back may have been removed since, and the destinations may have moved on.
        for marker in markers.iter_mut().filter(|marker| marker.phase == Phase::Removed) {
            marker.reversal.take_if(|plan| plan.is_established && named(&plan.name).is_none());
            marker.relocation.take_if(|moved| {
                !connectors.iter().any(|it| moved.moves(&it.name) && reads(it, &target))
            });
        }

        markers.retain(|marker| decision::continues(marker, &self.options));
        self.begun_removal(connectors, markers)
    }

    async fn warn_of_other_writers(
        &self,
        all: &[Pipeline],
        chosen: &Pipeline,
    ) -> Result<(), CommandError> {
        for other in all.iter().filter(|other| other.sink.name != chosen.sink.name) {
            if other.has_same_hosts && !self.is_sink_stopped(other).await? {
                let name = shell_word(&other.source.name);
                self.log.warn(&match self.options.destination {
                    None => format!("another pipeline still writes to the target; run this command with --name {name}"),
                    Some(_) => format!("destination {} still writes to the target", other.sink.name),
                });
            }
        }
        Ok(())
    }

    /// Selects the pipeline to cut over: the one named by `--name`, or else the only pipeline
    /// between the source and target databases.
    fn choose<'p>(&self, pipelines: &'p [Pipeline]) -> Result<&'p Pipeline, CommandError> {
        if let Some(pipeline) = decision::wanted(pipelines, &self.options) {
            return Ok(pipeline);
        }

        let source = self.source.part("dbname");
        let target = self.databases.database();
        if pipelines.is_empty() {
            let what =
                format!("no pipeline of {} replicates {source} into {target}", self.api.url());
            return Err(refused(&what, "").exit(Exit::NotFound).remedy(
                "check that the source URL comes first, and pass the server of highwater replicate with --url or --data-dir",
            ));
        }

        if let [first, _, ..] = pipelines
            && pipelines.iter().all(|own| own.source.name == first.source.name)
        {
            let name = shell_word(&first.source.name);
            let what = format!("pipeline {name} has several copies in a database named {target}");
            return Err(refused(
                &what,
                format!("highwater pipeline cutover {name} --to DESTINATION"),
            ));
        }

        let flags = pipelines.iter().map(|own| format!("--name {}", shell_word(&own.source.name)));
        Err(refused(
            &format!("the arguments do not identify one pipeline from {source} into {target}"),
            format!(
                "check the URLs' hosts and ports, or add {}",
                flags.collect::<Vec<_>>().join(" or ")
            ),
        ))
    }

    async fn resume_sink(&self, pipeline: &Pipeline) -> Result<(), CommandError> {
        let client = Client::new(self.api);
        through_outage(async || client.resume(&pipeline.sink.name).await).await
    }

    async fn stop_sink(&self, pipeline: &Pipeline) -> Result<(), CommandError> {
        self.stop_connector(&pipeline.sink.name).await
    }

    /// Stops a connector, and waits until its tasks have ended.
    async fn stop_connector(&self, name: &str) -> Result<(), CommandError> {
        stop_and_wait(self.api, name).await
    }

    /// Waits until the target has everything that is committed. Returns the trail's offset.
    async fn catch_up(&mut self, pipeline: &Pipeline) -> Result<u64, CommandError> {
        let login = self.databases.reach_source().await?;
        let goal = Goal::new(login, self.databases.copies(pipeline));
        Box::pin(reach_goal(self.api, self.log, pipeline, goal)).await
    }

    async fn is_sink_stopped(&self, pipeline: &Pipeline) -> Result<bool, CommandError> {
        is_stopped(self.api, &pipeline.sink.name).await
    }

    async fn report(&mut self, pipeline: &Pipeline) -> Result<CutoverReport, CommandError> {
        Ok(CutoverReport {
            source: pipeline.source.name.clone(),
            sink: pipeline.sink.name.clone(),
            read_only_sql: self.databases.read_only_sql(pipeline).await?,
            writable_sql: match self.databases.reversal() {
                Some(target) => target.releasing_sql().await?,
                None => Vec::new(),
            },
            finish: Some(self.command(pipeline) + " --finish"),
            ..CutoverReport::default()
        })
    }

    /// Returns the command line for this pipeline, in the operator's form and without passwords.
    fn command(&self, pipeline: &Pipeline) -> String {
        let name = shell_word(&pipeline.source.name);
        let url_option = url_flag(self.api);
        if let Some(destination) = &self.options.destination {
            return format!(
                "highwater pipeline cutover {name} --to {}{url_option}",
                shell_word(destination)
            );
        }

        let [source, target] =
            [self.source.url(true), self.databases.url()].map(|url| shell_word(&url));
        format!("highwater cutover {source} {target} --name {name}{url_option}")
    }
}

/// Stops a connector, and waits until its tasks have ended.
async fn stop_and_wait(api: &dyn Server, name: &str) -> Result<(), CommandError> {
    let client = Client::new(api);
    through_outage(async || client.stop(name).await).await?;
    while !is_stopped(api, name).await? {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns true once a connector and all its tasks have stopped.
async fn is_stopped(api: &dyn Server, name: &str) -> Result<bool, CommandError> {
    let client = Client::new(api);
    let status = through_outage(async || client.status(name).await).await?;
    Ok(status.connector.state == ConnectorState::Stopped
        && status.tasks.iter().all(|task| task.state != ConnectorState::Running))
}

/// Waits for `goal`, unless one of the pipeline's connectors halts. Returns the trail's offset.
async fn reach_goal(
    api: &dyn Server,
    log: &CutoverLog<'_>,
    pipeline: &Pipeline,
    mut goal: Goal<'_>,
) -> Result<u64, CommandError> {
    let Pipeline { source, sink, .. } = pipeline;
    let mut progress = api.operator().progress();
    progress.say("waiting for the target to catch up");
    let offset = tokio::select! {
        reached = Box::pin(goal.reach(api, pipeline.names())) => reached?,
        error = halted(api, &sink.name) => return Err(error),
        error = halted(api, &source.name) => return Err(error),
    };
    drop((goal, progress));
    log.say("barrier", "the target has caught up");
    Ok(offset)
}
