//! `highwater run`: a server in the foreground that runs one pipeline file.
//!
//! A pipeline's "needs" are the variables, paths and URLs that its file refers to. The server is allowed to
//! use them, in addition to those that its settings allow.
//! A "way back" is the reverse pipeline of a cut-over, which has no file.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use highwater_api::cutover::{CutoverStage, CutoverState};
use highwater_api::lifecycle::{FileRequest, Phase, PipelineList, PipelineStatus, PlanState};
use highwater_connector::AllowedPaths;
use highwater_pipeline::file::{MISTAKE, PipelineSpec, References};
use highwater_pipeline::is_taken_over;
use highwater_pipeline::lifecycle::{PIPELINES, route};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::host::{ALLOWED_ENV, ALLOWED_PATHS, Permission};
use highwater_pipeline_traits::kind::origin;
use highwater_pipeline_traits::operator::Operator as _;
use highwater_pipeline_traits::server::{Server, fetch, url_flag};
use highwater_pipeline_traits::text::{facts, safe, shell_word};
use highwater_worker::SecretProviders;

use super::{pipeline, plans, recover};
use crate::cli::args::Cli;
use crate::cli::args::pipeline::RunArguments;
use crate::cli::terminal::Terminal;
use crate::server::{self, Registry};
use crate::{output, settings};

/// The file in the data folder that lists what the stored pipeline needs. It is disposable.
const NEEDS_FILE: &str = "pipeline-needs.json";

const STATUS_INTERVAL: Duration = Duration::from_secs(5);

/// The first and the longest pause before a change that has failed is retried.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(30);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(30);

pub(crate) async fn run(
    cli: &Cli,
    arguments: &RunArguments,
    registry: &Registry,
) -> Result<(), CommandError> {
    let terminal = Terminal::of(cli);
    let mut request = plans::read_request(&arguments.file)?;
    request.yes = arguments.yes;
    request.set_replica_identity = arguments.set_replica_identity;
    request.unattended = true;
    let mut flags = arguments.server.clone();
    let settings = settings::load(&flags)?;

    // A mistake in the file must not stop a stored pipeline.
    let may_be_stored = settings.kafka_cluster.is_some() || settings.data_dir.exists();
    let spec = match PipelineSpec::read(&request.text, &request.path) {
        Err(_) if may_be_stored && !flags.check && !arguments.recover => None,
        read => Some(read?),
    };

    let needs = spec.as_ref().map(|spec| needs(spec, registry)).unwrap_or_default();
    let needs_file = settings.kafka_cluster.is_none().then(|| settings.data_dir.join(NEEDS_FILE));
    // A change may wait for consent. Meanwhile the stored pipeline keeps running, so its needs stay allowed.
    let earlier = needs_file.as_deref().and_then(load_needs);
    flags.also_allowed = earlier.iter().chain([&needs]).flat_map(permissions).collect();
    if flags.check {
        return server::run(&flags, registry).await;
    }

    for folder in &needs.folders {
        std::fs::create_dir_all(folder).map_err(|error| {
            CommandError::usage(format!(
                "the folder {} cannot be created: {error}",
                folder.display()
            ))
        })?;
    }

    let work = async |client: &server::OwnClient| {
        let api = client.api(&terminal);
        if let Some(spec) = &spec
            && arguments.recover
        {
            recover::with_file(&api, cli.output, spec.name(), &request, arguments.reveal_missing)
                .await?;
        }

        let needs_file = needs_file.as_deref();
        let run = FileRun { client, api: &api, terminal: &terminal, registry, needs_file };
        let is_new = !run.is_stored(&request).await;
        let is_done = match run.apply(&request).await {
            Ok(is_done) => is_done,
            Err(error) => return Box::pin(serve_way_back(&api, error)).await,
        };
        let status = run.status(&request).await?;
        let note = "Ctrl-C stops the server. The source must keep the changes until you run this command again.";
        if is_new && !arguments.verbose && status.needs_attention == Some(false) {
            terminal.print(&format!("{}\n{note}", next_steps(&api, &status)))?;
        } else {
            terminal.print(&format!("\n{}\n\n{note}", pipeline::show(&api, &status)))?;
        }

        let retrying = async {
            if !is_done {
                run.retry(request.clone()).await;
            }
        };
        tokio::join!(retrying, supervise(&api, &status.name));
        Ok(())
    };
    if flags.log_level.is_none() && flags.config.is_none() {
        flags.log_level = Some("warn".to_owned());
    }
    Box::pin(server::run_within(&flags, registry, &request, work)).await
}

/// The attempts of one server to apply its file.
struct FileRun<'a> {
    client: &'a server::OwnClient,
    api: &'a dyn Server,
    terminal: &'a Terminal,
    registry: &'a Registry,
    needs_file: Option<&'a Path>,
}

impl FileRun<'_> {
    /// Applies the file. Returns false if that failed, but an earlier version of the pipeline runs.
    async fn apply(&self, request: &FileRequest) -> Result<bool, CommandError> {
        let spec = PipelineSpec::read(&request.text, &request.path).ok();
        let error = match plans::apply(self.api, self.terminal, request).await {
            Ok(plan) if plan.state == PlanState::Planned => {
                self.terminal.warn(&format!(
                    "the change is held, and the stored pipeline keeps running. To consent: highwater pipeline apply {} --yes{}",
                    shell_word(&request.path),
                    url_flag(self.api)
                ));
                return Ok(true);
            }
            Ok(_) => {
                if let Some((file, spec)) = self.needs_file.zip(spec) {
                    let mut needs = needs(&spec, self.registry);
                    // A way back has no file, and keeps the references of the file before the move.
                    if let Some(earlier) = load_needs(file)
                        && running_way_back(self.api).await.is_some()
                    {
                        needs.variables.extend(earlier.variables);
                        needs.paths.extend(earlier.paths);
                    }
                    store_needs(file, needs, &request.text);
                }
                return Ok(true);
            }
            Err(error) => error,
        };

        // The server must outlive a deletion that has interrupted the change.
        while spec.as_ref().is_some_and(|spec| is_taken_over(spec.name())) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        if !self.is_stored(request).await {
            return Err(if error.code == MISTAKE { error.exit(Exit::Usage) } else { error });
        }

        output::note(&error.text());
        self.terminal.warn("the file is not applied yet, and the stored pipeline keeps running");
        Ok(false)
    }

    /// Applies the file until that succeeds, or the pipeline is deleted.
    async fn retry(&self, mut request: FileRequest) {
        let mut pause = FIRST_RETRY_DELAY;
        loop {
            tokio::time::sleep(pause).await;
            // The pauses grow, so that a wrong password does not lock its account (rule R8).
            pause = (pause * 2).min(MAX_RETRY_DELAY);

            // The old text would undo a correction that was applied meanwhile. A pipe is read once.
            let path = Path::new(&request.path);
            if path.is_file()
                && let Ok(current) = plans::read_request(path)
                && current.text != request.text
            {
                request.text = current.text;
                request.yes = false;
                request.set_replica_identity = false;
            }

            if !self.is_stored(&request).await || self.apply(&request).await.unwrap_or(true) {
                return;
            }
        }
    }

    /// Describes the pipeline that the file names, or else the one that came from it.
    async fn status(&self, request: &FileRequest) -> Result<PipelineStatus, CommandError> {
        let named = match PipelineSpec::read(&request.text, &request.path) {
            Ok(spec) => fetch(self.api, &route(spec.name(), "status")).await,
            Err(error) => Err(error),
        };

        match self.client.pipeline_of(&request.path) {
            Some(name) if named.is_err() => fetch(self.api, &route(&name, "status")).await,
            _ => named,
        }
    }

    async fn is_stored(&self, request: &FileRequest) -> bool {
        let phase = self.status(request).await.map(|status| status.phase);
        matches!(phase, Ok(Phase::Adopted | Phase::Applied | Phase::Changing))
    }
}

/// Formats the lines that follow a new pipeline's plan: its first stream's address, and the status command.
fn next_steps(api: &dyn Server, status: &PipelineStatus) -> String {
    let stream = status.destinations.iter().find(|it| it.kind == "stream");
    let address = stream.and_then(|it| it.place.as_ref());

    let mut lines = Vec::from_iter(address.map(|address| ("WebSocket", safe(address))));
    lines.push((
        "Status",
        format!("highwater pipeline show {}{}", shell_word(&status.name), url_flag(api)),
    ));
    facts(&lines)
}

/// Returns the name of a way back that has not been cut over.
async fn running_way_back(api: &dyn Server) -> Option<String> {
    let list = fetch::<PipelineList>(api, PIPELINES).await.ok()?;
    let is_needed =
        |state: &CutoverState| state.way_back_of.is_some() && state.stage != CutoverStage::Complete;
    let mut pipelines = list.pipelines.into_iter();
    pipelines.find(|it| it.cutover.as_ref().is_some_and(is_needed)).map(|it| it.name)
}

/// Keeps the server running for a way back, which has no file. Without one, returns the file's `error`.
async fn serve_way_back(api: &dyn Server, error: CommandError) -> Result<(), CommandError> {
    let Some(name) = running_way_back(api).await else { return Err(error) };

    api.operator().warn(&safe(format!(
        "the file is not applied, and the way back {name} keeps running: {}",
        error.what
    )));
    supervise(api, &name).await;
    Ok(())
}

/// Prints each change of the pipeline's condition. Never returns.
async fn supervise(api: &dyn Server, name: &str) {
    let mut printed = String::new();
    loop {
        tokio::time::sleep(STATUS_INTERVAL).await;
        let status = fetch::<PipelineStatus>(api, &route(name, "status")).await;
        let advice = status.as_ref().ok().and_then(pipeline::advice);
        let line = match status {
            Ok(status) if status.needs_attention == Some(false) && !api.operator().is_verbose() => {
                status.condition.to_string()
            }
            Ok(status) => format!(
                "{}{}",
                status.condition,
                status.sentence.map(|it| format!(": {it}")).unwrap_or_default()
            ),
            Err(error) => error.what,
        };
        if printed != line {
            output::note(&safe(format!("pipeline {name}: {line}")));
            advice.inspect(|advice| output::note(advice));
            printed = line;
        }
    }
}

/// Returns the variables, paths and URLs that a file names.
fn needs(spec: &PipelineSpec, registry: &Registry) -> References {
    let mut needs = spec.references();
    let paths = AllowedPaths::new(ALLOWED_PATHS, needs.paths.clone());
    let secrets = SecretProviders::new(paths, ALLOWED_ENV, needs.variables.clone());
    // `reveal` resolves the references in a map, so the URL is passed as its only value.
    let resolve = |url: &str| {
        secrets.reveal(&BTreeMap::from([(String::new(), url.to_owned())])).ok()?.remove("")
    };
    spec.add_places(&mut needs, &registry.kinds, &resolve);
    needs
}

fn permissions(needs: &References) -> Vec<Permission> {
    let paths = needs.paths.iter().chain(&needs.folders).cloned().map(Permission::Folder);
    // The names live as long as the server.
    let variables = needs.variables.iter().map(|name| Permission::Variable(name.clone().leak()));
    paths.chain(variables).chain(needs.urls.iter().cloned().map(Permission::Url)).collect()
}

fn load_needs(file: &Path) -> Option<References> {
    serde_json::from_slice(&std::fs::read(file).ok()?).ok()
}

/// Stores what the pipeline file with this `text` needs.
fn store_needs(file: &Path, mut needs: References, text: &str) {
    // A URL that is not literally in the file can come from a reference, and its path can be a token.
    // Only its origin is stored.
    let storable = |url: String| if text.contains(&url) { Some(url) } else { origin(&url) };
    needs.urls = needs.urls.into_iter().filter_map(storable).collect();

    if let Err(error) = std::fs::write(file, serde_json::json!(needs).to_string()) {
        output::note(&format!("warning  {} cannot be written: {error}", file.display()));
    }
}
