//! `highwater cutover`: prepares a replication target for use by applications, and stops the sink.
//! Depends on the `replicate`, `verify` and `pipeline` modules.
//!
//! The `steps` module prepares and checks the target database. `changes` detects writes to the
//! source database. `marker` stores the progress in the target, so that an interrupted cut-over can
//! be resumed. `finish` removes the pipeline.
//! `live_target` repeats a cut-over without harm to the applications' data. `rejected` handles the
//! definitions that the target does not accept.

mod changes;
mod finish;
mod large_objects;
mod live_target;
pub(super) mod marker;
mod rejected;
mod steps;

use std::cell::Cell;

use axum::http::Method;
use highwater_sql_sink::schema::Stage;
use highwater_verify::Database;
use serde_json::json;

use self::marker::{Marker, Phase};
use super::api::Api;
use super::args::Cli;
use super::args::cutover::CutoverArguments;
use super::capture::{self, RETRY};
use super::endpoint::Endpoint;
use super::pipeline::{Connector, Pipeline};
use super::replicate::catch_up::{POLL_INTERVAL, through_outage};
use super::replicate::copies::Copies;
use super::replicate::goal::Goal;
use super::replicate::{Connectors, path};
use super::verify::halted;
use crate::error::{CliError, Exit};
use crate::output::{self, Output, shell_word};
use crate::record_text::printable;
use crate::server::Plugins;

const REFUSED: &str = "CUTOVER_REFUSED";

/// The note that an error message includes if the cut-over failed before stopping the sink.
const STILL_REPLICATING: &str =
    "the pipeline, which continues to replicate; the source is still the live database";

pub(crate) async fn run(
    cli: &Cli,
    arguments: &CutoverArguments,
    plugins: Plugins,
) -> Result<(), CliError> {
    let [source, target] = Endpoint::both(&arguments.urls)?;
    let is_done = Cell::new(false);
    capture::with_server(cli, Some(&arguments.foreground), plugins, async |api, _, _| {
        let (format, warnings) = (cli.output, Vec::new());
        let mut cutover = Cutover { api, arguments, format, source, target, warnings };
        Box::pin(cutover.run()).await.inspect(|()| is_done.set(true))
    })
    .await?;
    // A signal stops the foreground server without an error.
    if !is_done.get() {
        let what = "the command was stopped before it had finished";
        return Err(CliError::new(Exit::Failed, "CUTOVER_INTERRUPTED", what)
            .kept("the steps that are done")
            .remedy(RETRY));
    }
    Ok(())
}

/// The state of one run of `highwater cutover`.
struct Cutover<'a> {
    api: &'a Api,
    arguments: &'a CutoverArguments,
    format: Output,
    source: Endpoint,
    target: Endpoint,
    /// The warnings that have been printed.
    warnings: Vec<String>,
}

fn refused(what: &str, remedy: impl Into<String>) -> CliError {
    CliError::unchanged(Exit::Refused, REFUSED, printable(what.as_bytes())).remedy(remedy)
}

impl Cutover<'_> {
    async fn run(&mut self) -> Result<(), CliError> {
        let connectors = Connector::all(&self.api.get("/connectors?expand=info").await?);
        let pipelines = Pipeline::between(&connectors, &self.source, &self.target);
        if let Ok(pipeline) = self.choose(&pipelines) {
            self.target.keep_schema_of(&pipeline.sink.config);
        }
        let markers = Marker::read_all(&mut self.connect_target().await?).await?;
        if self.arguments.finish {
            return self.finish(&connectors, &pipelines, markers).await;
        }
        let pipeline = self.choose(&pipelines)?;
        let marker = markers.into_iter().find(|marker| marker.sink == pipeline.sink.name);
        let is_stopped = self.is_sink_stopped(pipeline).await?;
        let marker = match marker {
            Some(marker) if is_stopped && marker.phase == Phase::Removing => {
                let what = format!("the removal of pipeline {} has begun", pipeline.source.name);
                return Err(refused(&what, format!("run {} --finish", self.command(pipeline))));
            }
            Some(marker) if marker.is_final() => Box::pin(self.repeat(pipeline, marker)).await?,
            _ if self.arguments.apply_changes => {
                let what = format!("pipeline {} has not been cut over", pipeline.source.name);
                return Err(refused(&what, "omit --apply-changes"));
            }
            Some(marker) if is_stopped && marker.phase == Phase::Verified => marker,
            _ => Box::pin(self.prepare(pipeline)).await?,
        };
        self.switch(pipeline, marker).await?;
        for other in pipelines.iter().filter(|other| other.sink.name != pipeline.sink.name) {
            if other.has_same_hosts && !self.is_sink_stopped(other).await? {
                let name = shell_word(&other.source.name);
                self.warn(&format!(
                    "another pipeline still writes to the target; run this command with --name {name}"
                ));
            }
        }
        self.report(pipeline).await
    }

    /// Selects the pipeline to cut over: the one named by `--name`, or else the only pipeline
    /// between the source and target databases.
    fn choose<'p>(&self, pipelines: &'p [Pipeline]) -> Result<&'p Pipeline, CliError> {
        let is_wanted = |pipeline: &&Pipeline| match &self.arguments.name {
            Some(name) => pipeline.source.name == *name,
            None => pipeline.has_same_hosts,
        };
        let mut wanted: Vec<_> = pipelines.iter().filter(is_wanted).collect();
        if wanted.len() > 1 {
            wanted.retain(|pipeline| pipeline.has_same_hosts);
        }
        if let [pipeline] = wanted[..] {
            return Ok(pipeline);
        }
        let [source, target] = [&self.source, &self.target].map(|endpoint| endpoint.part("dbname"));
        if pipelines.is_empty() {
            let what = format!("no pipeline of {} replicates {source} into {target}", self.api.url);
            return Err(CliError { exit: Exit::NotFound, ..refused(&what, "") }.remedy(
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

    async fn resume_sink(&self, pipeline: &Pipeline) -> Result<(), CliError> {
        let path = path(&pipeline.sink.name, "/resume");
        through_outage(async || self.api.call(Method::PUT, &path, None).await).await.map(drop)
    }

    /// Stops the sink, and waits until its tasks have ended.
    async fn stop_sink(&self, pipeline: &Pipeline) -> Result<(), CliError> {
        let path = path(&pipeline.sink.name, "/stop");
        through_outage(async || self.api.call(Method::PUT, &path, None).await).await?;
        while !self.is_sink_stopped(pipeline).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits for the target to catch up, and prepares and verifies it while the sink runs.
    async fn prepare(&mut self, pipeline: &Pipeline) -> Result<Marker, CliError> {
        let (api, Pipeline { source, sink, .. }) = (self.api, pipeline);
        if let mode @ ("history" | "soft_delete") = sink.setting("write.mode").as_str() {
            let what = format!(
                "connector {} has write.mode={mode}, so applications would see deleted rows in the target",
                sink.name
            );
            return Err(refused(
                &what,
                "replicate into another target with the default write.mode",
            ));
        }
        self.connect_source().await?;
        // A marker beside a running sink is from a cut-over that did not stop the sink.
        if !self.is_sink_stopped(pipeline).await? {
            Marker::remove(&self.target, &sink.name).await?;
        }
        let copies = Copies::new(&mut self.target, &source.config, &sink.config);
        let mut goal = Goal::new(Some(&mut self.source), copies);
        let mut progress = output::Progress::new();
        progress.say("waiting for the target to catch up");
        let offset = tokio::select! {
            reached = Box::pin(goal.reach(api, Connectors { source: &source.name, sink: &sink.name })) => reached?,
            error = halted(api, &sink.name) => return Err(error),
            error = halted(api, &source.name) => return Err(error),
        };
        progress.end();
        self.say("barrier", "the target has caught up")?;
        let mut marker = Marker {
            phase: Phase::Verified,
            sink: sink.name.clone(),
            connector: source.name.clone(),
            database: self.source.part("dbname").to_owned(),
            trail: pipeline.trail(),
            offset,
            large_objects: None,
            was_done: false,
            until: 0,
        };
        if let Err(error) = self.run_steps(pipeline, &mut marker).await {
            // A change of the source explains most failures of a step, so it is reported instead.
            let changed = self.refuse_changes(pipeline, offset).await.err();
            let error = changed.filter(|own| own.code == changes::CHANGED).unwrap_or(error);
            return Err(error.kept(STILL_REPLICATING));
        }
        marker.store(&self.target).await?;
        Ok(marker)
    }

    /// Completes the cut-over: stops the sink, and creates the remaining schema objects in the
    /// target database.
    ///
    /// Fails if the source database has changed since the target was verified.
    async fn switch(&mut self, pipeline: &Pipeline, mut marker: Marker) -> Result<(), CliError> {
        let sink = &pipeline.sink.name;
        if marker.phase == Phase::Verified {
            self.stop_sink(pipeline).await?;
            match self.refuse_changes(pipeline, marker.offset).await {
                Err(error) if error.code == changes::CHANGED => {
                    self.resume_sink(pipeline).await?;
                    Marker::remove(&self.target, sink).await?;
                    return Err(error);
                }
                checked => checked.map_err(|error| error.kept("the sink, which is stopped"))?,
            }
            marker.phase = Phase::Stopped;
            marker.store(&self.target).await?;
        } else {
            self.refuse_later_changes(pipeline, &marker).await?;
        }
        if !marker.was_done {
            let kept = |error: CliError| {
                error.kept("the sink, which is stopped; the cut-over is not complete")
            };
            self.connect_source().await.map_err(kept)?;
            let rejected = self.finish_schema(pipeline, Stage::Cutover).await.map_err(kept)?;
            self.refuse_rejected(&rejected).await.map_err(kept)?;
            if !rejected.is_empty() {
                self.warn(&format!(
                    "the target rejected {}; create these before applications use the target",
                    rejected.join(", ")
                ));
            }
        }
        if marker.phase < Phase::Done {
            (marker.phase, marker.was_done) = (Phase::Done, true);
            marker.store(&self.target).await?;
        }
        self.say("sink", &format!("connector {sink} is stopped"))
    }

    /// Returns true once the sink and all its tasks have stopped.
    async fn is_sink_stopped(&self, pipeline: &Pipeline) -> Result<bool, CliError> {
        let path = path(&pipeline.sink.name, "/status");
        let status = through_outage(async || self.api.get(&path).await).await?;
        Ok(status["connector"]["state"] == "STOPPED"
            && output::items(&status["tasks"]).iter().all(|task| task["state"] != "RUNNING"))
    }

    async fn report(&mut self, pipeline: &Pipeline) -> Result<(), CliError> {
        let (finish, read_only) =
            (self.command(pipeline) + " --finish", self.read_only_sql(pipeline).await?);
        let document = json!({
            "cut_over": true,
            "source": pipeline.source.name,
            "sink": pipeline.sink.name,
            "warnings": self.warnings,
            "read_only_sql": read_only,
            "finish": finish,
        });
        let text = format!(
            "\nThe cut-over is complete. Point the applications at the target.\n\
             To keep them from writing to the source, run this SQL there as an administrator:\n{}\n\
             Connector {} watches the source until you remove the pipeline:\nFinish  {finish}",
            changes::indented(&read_only),
            pipeline.source.name
        );
        Ok(output::result(self.format, &document, &text)?)
    }

    /// Returns the `highwater cutover` command line for this pipeline, with passwords omitted.
    fn command(&self, pipeline: &Pipeline) -> String {
        let [source, target] = [&self.source, &self.target].map(|own| shell_word(&own.url(true)));
        let name = shell_word(&pipeline.source.name);
        format!("highwater cutover {source} {target} --name {name}{}", capture::url_flag(self.api))
    }

    async fn connect_source(&mut self) -> Result<Database, CliError> {
        self.source.connect(self.arguments.statement_timeout).await
    }

    async fn connect_target(&mut self) -> Result<Database, CliError> {
        self.target.connect(self.arguments.statement_timeout).await
    }

    /// Prints the result of one cut-over step. With `--output json`, prints it on standard error.
    fn say(&self, step: &str, result: &str) -> Result<(), CliError> {
        let line = format!("{step:<14} {}", printable(result.as_bytes()));
        match self.format {
            Output::Text => output::line(&line)?,
            Output::Json => output::note(&line),
        }
        Ok(())
    }

    fn warn(&mut self, text: &str) {
        output::note(&format!("warning  {}", printable(text.as_bytes())));
        self.warnings.push(text.to_owned());
    }
}
