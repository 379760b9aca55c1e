//! Prepares a target for use by applications, and stops its sink. The target stores the progress,
//! so that an interrupted cut-over can be repeated.
//!
//! `decision` has the choices. `steps` completes and verifies the target, and `changes` detects
//! writes to the source. `live_target` repeats a cut-over without harm to the applications' data.
//! `finish` checks that the pipeline may go, and `removal` removes it.
//! `by_hand` prints the steps for a source that is not supported.
//! `rehearsal` does the slow work beforehand, and `trail` finds the rows that have changed since.
//! `reverse` keeps the old database current afterwards.

mod by_hand;
mod changes;
mod decision;
mod finish;
mod live_target;
mod rehearsal;
mod removal;
mod reverse;
mod steps;
mod trail;

use std::time::Duration;

use highwater_control::connector::{Connector, Pipeline};
use highwater_control::endpoint::Endpoint;
use highwater_control::error::{CommandError, Exit};
use highwater_control::internal::{Client, ConnectorState, record_cutover};
use highwater_control::kind::{
    CUTOVER_REFUSED, CutoverLog, CutoverTarget, Kinds, Marker, Phase, SinkMatch, Target, refused,
};
use highwater_control::selection::Narrowing;
use highwater_control::selection::internal::with_present_names;
use highwater_control::server::{Server, url_flag};
use highwater_control::text::shell_word;

use self::decision::Entry;
use self::steps::names_of;
use crate::membership::{between, reads};
use crate::waiting::catch_up::{POLL_INTERVAL, through_outage};
use crate::waiting::goal::Goal;
use crate::waiting::halted;

pub use by_hand::refuse_unproven_source;
pub use reverse::WayBack;

/// The note that an error message includes if the cut-over failed before stopping the sink.
const STILL_REPLICATING: &str =
    "the pipeline, which continues to replicate; the source is still the live database";

/// The operator's choices for a cut-over.
#[derive(Default)]
#[non_exhaustive]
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
    /// Whether any note or rejected definition refuses the cut-over.
    pub strict: bool,
    /// Whether to succeed although the target rejects essential definitions.
    pub accept_rejected: bool,
    /// The names of the differences with which the cut-over may succeed.
    pub accept: Vec<String>,
    /// Whether to apply the source's changes since a completed cut-over.
    pub apply_changes: bool,
    /// The limit on each statement.
    pub statement_timeout: Duration,
}

/// The result of a cut-over, or of the removal of its pipeline.
#[derive(Debug, Default)]
#[non_exhaustive]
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
        let Self { kinds, options, source, target, databases, log } = self;
        let connectors = Client::new(api).connectors().await?;
        let mut pipelines = between(&connectors, &source, &*target);
        for Pipeline { source, .. } in &mut pipelines {
            source.config = with_present_names(api, &source.name, &source.config).await?;
        }

        // Both databases often have one name. Swapped URLs must not select the pipeline by it.
        if let Ok(new) = Endpoint::new("target", &databases.url(), &|_| None) {
            let writes = |own: &Pipeline| target.sink_match(&own.sink.config) == SinkMatch::Exact;
            pipelines.retain(|own| writes(own) || !reads(&own.source, &new));
        }
        let mut run = CutoverRun {
            api,
            kinds,
            options,
            source,
            target_label: target.label(),
            databases,
            log,
        };
        let outcome = Box::pin(run.perform(&connectors, &pipelines)).await;
        if outcome.as_ref().err().is_none_or(|error| error.code == CUTOVER_REFUSED) {
            log.warn_of_unmatched();
        }
        outcome.map(|report| CutoverReport { warnings: log.warnings(), ..report })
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

        let markers = self.databases.markers().await?;
        if self.options.finish {
            return self.finish(connectors, pipelines, markers).await;
        }

        let pipeline = match self.choose(pipelines) {
            Err(absent) if self.options.reverse && !self.options.check => {
                return Box::pin(self.resume_reversal(connectors, markers, absent)).await;
            }
            chosen => chosen?,
        };
        let narrowing = Narrowing::load(self.api, &pipeline.source.name, &pipeline.sink.config);
        self.databases.narrow(narrowing.await?);
        let marker = markers.into_iter().find(|marker| marker.sink == pipeline.sink.name);
        if self.options.check {
            if marker.as_ref().is_some_and(Marker::is_final) {
                let what = format!("pipeline {} has been cut over", pipeline.source.name);
                return Err(refused(&what, "omit --check"));
            }
            return Box::pin(self.rehearse(pipeline)).await;
        }

        let is_stopped = self.is_sink_stopped(pipeline).await?;
        let is_reversing = |it: &Marker| {
            self.options.reverse && it.phase == Phase::Removing && it.reversal.is_some()
        };
        if let Some(marker) = marker.clone().filter(is_reversing) {
            return Box::pin(self.reverse(connectors, marker, false)).await;
        }

        let entry = decision::entry(marker, is_stopped, &self.options);
        let is_unused = matches!(entry, Entry::Prepare);
        let marker = match entry {
            Entry::Prepare => Box::pin(self.prepare(pipeline)).await?,
            Entry::Switch(marker) => marker,
            Entry::Repeat(marker) => Box::pin(self.repeat(pipeline, marker)).await?,
            Entry::RemovalBegun => {
                let what = format!("the removal of pipeline {} has begun", pipeline.source.name);
                return Err(refused(&what, format!("run {} --finish", self.command(pipeline))));
            }
            Entry::NotCutOver => {
                let what = format!("pipeline {} has not been cut over", pipeline.source.name);
                return Err(refused(&what, "omit --apply-changes"));
            }
        };
        let mut reversal = None;
        if self.options.reverse {
            // The target has all its tables and keys by now, and the sink has not been stopped yet.
            reversal = Some(Box::pin(self.plan_reversal(pipeline)).await?);
        }

        self.switch(pipeline, marker).await?;
        if reversal.is_some() {
            let mut markers = self.databases.markers().await?;
            markers.iter_mut().for_each(|marker| marker.reversal.clone_from(&reversal));
            let marker = self.begin_removal(connectors, pipeline, markers).await?;
            return Box::pin(self.reverse(connectors, marker, is_unused)).await;
        }

        for other in pipelines.iter().filter(|other| other.sink.name != pipeline.sink.name) {
            if other.has_same_hosts && !self.is_sink_stopped(other).await? {
                let name = shell_word(&other.source.name);
                self.log.warn(&format!(
                    "another pipeline still writes to the target; run this command with --name {name}"
                ));
            }
        }
        self.report(pipeline).await
    }

    /// Selects the pipeline to cut over: the one named by `--name`, or else the only pipeline
    /// between the source and target databases.
    fn choose<'p>(&self, pipelines: &'p [Pipeline]) -> Result<&'p Pipeline, CommandError> {
        if let Some(pipeline) = decision::wanted(pipelines, self.options.name.as_deref()) {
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

    /// Stops the sink, and waits until its tasks have ended.
    async fn stop_sink(&self, pipeline: &Pipeline) -> Result<(), CommandError> {
        let client = Client::new(self.api);
        through_outage(async || client.stop(&pipeline.sink.name).await).await?;
        while !self.is_sink_stopped(pipeline).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits for the target to catch up, and prepares and verifies it while the sink runs.
    async fn prepare(&mut self, pipeline: &Pipeline) -> Result<Marker, CommandError> {
        let sink = &pipeline.sink;
        decision::refuse_kept_rows(sink)?;
        // A marker beside a running sink is from a cut-over that did not stop the sink.
        if !self.is_sink_stopped(pipeline).await? {
            self.databases.remove_marker(&sink.name).await?;
        }

        let offset = self.catch_up(pipeline).await?;
        let mut marker = Marker::new(pipeline, self.source.part("dbname"), offset);
        if let Err(error) = self.run_steps(pipeline, &mut marker).await {
            // A change of the source explains most failures of a step, so it is reported instead.
            let changed = self.refuse_changes(pipeline, &marker).await.err();
            let error = changed.filter(|own| own.code == changes::CHANGED).unwrap_or(error);
            return Err(error.kept(STILL_REPLICATING));
        }
        self.databases.store(&marker).await?;
        Ok(marker)
    }

    /// Waits until the target has everything that is committed. Returns the trail's offset.
    async fn catch_up(&mut self, pipeline: &Pipeline) -> Result<u64, CommandError> {
        let api = self.api;
        let Pipeline { source, sink, .. } = pipeline;
        let login = self.databases.reach_source().await?;
        let mut goal = Goal::new(login, self.databases.copies(pipeline));
        let mut progress = api.operator().progress();
        progress.say("waiting for the target to catch up");
        let offset = tokio::select! {
            reached = Box::pin(goal.reach(api, pipeline.names())) => reached?,
            error = halted(api, &sink.name) => return Err(error),
            error = halted(api, &source.name) => return Err(error),
        };
        drop((goal, progress));
        self.log.say("barrier", "the target has caught up");
        Ok(offset)
    }

    /// Completes the cut-over: stops the sink, and creates the remaining schema objects in the
    /// target database.
    ///
    /// Fails if the source database has changed since the target was verified.
    async fn switch(
        &mut self,
        pipeline: &Pipeline,
        mut marker: Marker,
    ) -> Result<(), CommandError> {
        let sink = &pipeline.sink.name;
        if marker.phase == Phase::Verified {
            self.stop_sink(pipeline).await?;
            match self.refuse_changes(pipeline, &marker).await {
                Err(error) if error.code == changes::CHANGED => {
                    self.resume_sink(pipeline).await?;
                    self.databases.remove_marker(sink).await?;
                    return Err(error);
                }
                checked => checked.map_err(|error| error.kept("the sink, which is stopped"))?,
            }
            self.forget_rehearsal(pipeline).await?;
            marker.phase = Phase::Stopped;
            self.databases.store(&marker).await?;
        } else {
            self.refuse_later_changes(pipeline, &marker).await?;
        }

        if !marker.was_done {
            let kept = |error: CommandError| {
                error.kept("the sink, which is stopped; the cut-over is not complete")
            };
            self.databases.reach_source().await.map_err(kept)?;
            let rejected = self.databases.create_definitions(pipeline, true).await.map_err(kept)?;
            self.refuse_rejected(&rejected).await.map_err(kept)?;
            self.refuse_differences(pipeline, true, &rejected).await.map_err(kept)?;
            if !rejected.is_empty() {
                self.log.warn(&format!(
                    "the target rejected {}; create these before applications use the target",
                    names_of(&rejected)
                ));
            }
        }

        if marker.phase < Phase::Done {
            (marker.phase, marker.was_done) = (Phase::Done, true);
            self.databases.store(&marker).await?;
        }

        self.record_in_server(sink).await?;
        self.log.say("sink", &format!("connector {sink} is stopped"));
        Ok(())
    }

    /// Records the cut-over in the server's data too, in case somebody drops the target's markers.
    async fn record_in_server(&self, sink: &str) -> Result<(), CommandError> {
        match through_outage(async || record_cutover(self.api, sink, &self.target_label).await)
            .await
        {
            // The server is of an earlier release, or the user is no administrator.
            Err(error) if matches!(error.exit, Exit::NotFound | Exit::Denied) => {
                self.log.warn(&format!(
                    "only the target's tables highwater_* record the cut-over, so keep them: {}",
                    error.what
                ));
                Ok(())
            }
            recorded => recorded,
        }
    }

    /// Returns true once the sink and all its tasks have stopped.
    async fn is_sink_stopped(&self, pipeline: &Pipeline) -> Result<bool, CommandError> {
        let client = Client::new(self.api);
        let status = through_outage(async || client.status(&pipeline.sink.name).await).await?;
        Ok(status.connector.state == ConnectorState::Stopped
            && status.tasks.iter().all(|task| task.state != ConnectorState::Running))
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

    /// Returns the `highwater cutover` command line for this pipeline, with passwords omitted.
    fn command(&self, pipeline: &Pipeline) -> String {
        let [source, target] =
            [self.source.url(true), self.databases.url()].map(|url| shell_word(&url));
        let name = shell_word(&pipeline.source.name);
        format!("highwater cutover {source} {target} --name {name}{}", url_flag(self.api))
    }
}
