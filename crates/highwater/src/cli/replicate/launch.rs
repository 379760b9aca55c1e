//! Creates and starts the two connectors of a pipeline, whatever its target is.

use std::cell::Cell;

use axum::http::Method;
use futures_util::future::join;
use highwater_connector::qualified_name;
use highwater_verify::{Database, Listed, TableName};
use serde_json::{Value, json};

use super::{
    SINK_PASSWORD, STATEMENT_TIMEOUT, catch_up, copies, has_snapshot_rows, name_taken, path,
    request_snapshots,
};
use crate::cli::api::Api;
use crate::cli::args::Cli;
use crate::cli::args::capture::ForegroundArguments;
use crate::cli::args::replicate::ReplicateArguments;
use crate::cli::capture::plan::{PASSWORD, Plan, TABLES, tables_of};
use crate::cli::capture::{self, RETRY, existing};
use crate::cli::connector::configs;
use crate::cli::doctor;
use crate::cli::endpoint::Endpoint;
use crate::error::{CliError, Exit};
use crate::output::{self, Output, items, shell_word};
use crate::server::Plugins;

/// Runs `work` against a running server, or against one in this process. `work` learns which it is.
pub(super) async fn with_server(
    cli: &Cli,
    arguments: &ReplicateArguments,
    foreground: &ForegroundArguments,
    plugins: Plugins,
    work: impl AsyncFnOnce(&Api, bool) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let is_done = Cell::new(false);
    let foreground = (!arguments.detach).then_some(foreground);
    capture::with_server(cli, foreground, plugins, async |api, _, is_foreground| {
        work(api, is_foreground).await.inspect(|()| is_done.set(true))
    })
    .await?;
    // A signal stops the foreground server without an error, but a script must not take that for success.
    if arguments.until_caught_up && !is_done.get() {
        let what = "the command was stopped before the target had caught up";
        return Err(CliError::new(Exit::Failed, "REPLICATE_INTERRUPTED", what)
            .kept("the connectors and their positions")
            .remedy(RETRY));
    }
    Ok(())
}

/// Returns the configurations of the source connector and the sink, if they exist.
pub(super) async fn stored_configs(
    api: &Api,
    source: &str,
    sink: &str,
) -> Result<[Option<Value>; 2], CliError> {
    Ok([
        existing(api.get(&path(source, "/config")).await)?,
        existing(api.get(&path(sink, "/config")).await)?,
    ])
}

/// Connects to the source database, if this command can, and passes its password on to `plan`.
pub(super) async fn connect_source(
    source: Option<&mut Endpoint>,
    plan: &mut Plan,
    arguments: &ReplicateArguments,
) -> Result<Option<Database>, CliError> {
    let Some(source) = source else { return Ok(None) };
    let database = source.connect(STATEMENT_TIMEOUT).await?;
    let password = source.part("password");
    // A password that was typed replaces the one from the environment, but not one from --set.
    if !password.is_empty() && !arguments.set.iter().any(|setting| setting.starts_with(PASSWORD)) {
        plan.given.insert(PASSWORD.to_owned(), password.into());
    }
    Ok(Some(database))
}

/// Has the server check a sink's configuration against its target.
pub(super) async fn check_sink(api: &Api, name: &str, config: &Value) -> Result<(), CliError> {
    let findings = configs::check(api, name, config, true).await?.unwrap_or_default();
    doctor::prerequisites_of("target", &findings, RETRY)
}

pub(super) fn captures_other_tables(name: &str) -> CliError {
    let what = format!("connector {name} already exists, and captures other tables");
    name_taken(what, "omit --tables to replicate those tables")
}

pub(super) fn place([host, port, database]: [&str; 3]) -> String {
    format!("{database} at {host}:{port}")
}

/// A pipeline whose configurations have been checked. Every step can be repeated after an interruption.
pub(super) struct Launch<'a> {
    pub(super) api: &'a Api,
    pub(super) arguments: &'a ReplicateArguments,
    pub(super) plan: &'a Plan,
    /// The source database. `None` for SQL Server and Oracle.
    pub(super) source: Option<&'a Endpoint>,
    /// The name of the sink connector.
    pub(super) sink: &'a str,
    pub(super) source_config: &'a Value,
    pub(super) sink_config: &'a Value,
    /// The configurations of the source connector and the sink before this command.
    pub(super) stored: &'a [Option<Value>; 2],
}

/// The state in which [`Launch::create`] found the connectors.
#[derive(Clone, Copy)]
pub(super) struct Created {
    /// Whether the source connector has run before.
    has_history: bool,
    pub(super) is_sink_new: bool,
}

impl Launch<'_> {
    /// Creates the missing connectors as stopped, so that offsets left by deleted connectors of the
    /// same names can be read before anything changes.
    pub(super) async fn create(&self) -> Result<Created, CliError> {
        let Self { api, sink, stored, .. } = *self;
        let source = self.plan.name.as_str();
        if stored[0].is_none() {
            create_stopped(api, source, self.source_config).await?;
        }
        if stored[1].is_none() {
            create_stopped(api, sink, self.sink_config).await?;
        }
        let has_history = has_offset(api, source).await?;
        if stored.iter().all(Option::is_none) && !has_history && has_records(api, sink).await? {
            for connector in [sink, source] {
                api.call(Method::DELETE, &path(connector, ""), None).await?;
            }
            let trail = self.trail();
            let what = format!(
                "topic {trail} holds the changes of an earlier connector, which would reach the target"
            );
            return Err(name_taken(
                what,
                &format!("highwater topic delete {trail} --yes{}", capture::url_flag(api)),
            ));
        }
        let is_stopped = api.get(&path(sink, "/status")).await?["connector"]["state"] == "STOPPED";
        let is_sink_new = stored[1].is_none() || is_stopped && !has_offset(api, sink).await?;
        Ok(Created { has_history, is_sink_new })
    }

    /// Starts both connectors. `tables` are the selected source tables, if this command can list them.
    pub(super) async fn start(
        &self,
        created: Created,
        tables: Option<&[Listed]>,
    ) -> Result<(), CliError> {
        let Self { api, plan, source_config, sink_config, .. } = *self;
        let kept = |error| self.with_removal(error);
        let old_source = self.stored[0].as_ref().or(Some(source_config));
        let old_sink = self.stored[1].as_ref().or(Some(sink_config));
        let source_settings = (source_config, plan.key(PASSWORD));
        let mut source = Box::pin(capture::start(api, &plan.name, source_settings, old_source));
        let sink = Box::pin(capture::start(api, self.sink, (sink_config, SINK_PASSWORD), old_sink));
        // The sink of a new pipeline starts while the command still watches the source's first reads.
        let is_new = self.stored[0].is_none() && !created.has_history && created.is_sink_new;
        tokio::select! {
            started = &mut source => started.map_err(kept)?,
            () = until_running(api, &plan.name), if is_new => {
                let (source, sink) = join(source, sink).await;
                if source.is_err() {
                    // The next run recognises a new sink by this state. The source's error matters more.
                    let _ = api.call(Method::PUT, &path(self.sink, "/stop"), None).await;
                }
                return source.and(sink).map_err(kept);
            }
        }
        if created.has_history
            && created.is_sink_new
            && has_snapshot_rows(source_config)
            && tables.is_none_or(|tables| !tables.is_empty())
        {
            self.snapshot_again(tables).await.map_err(kept)?;
        }
        sink.await.map_err(kept)
    }

    /// Requests a new snapshot from an existing source connector, to fill the target of a new sink.
    /// This is needed because retention may have deleted the initial snapshot's records.
    async fn snapshot_again(&self, tables: Option<&[Listed]>) -> Result<(), CliError> {
        let (api, name) = (self.api, &self.plan.name);
        output::note(&format!(
            "connector {name} has run before; reading its tables again for the new target"
        ));
        let Some(tables) = tables else {
            return request_snapshots(api, name, &copies::described_tables(api, name).await?).await;
        };
        // Requesting a partitioned table includes its partitions.
        let is_listed = |name: &TableName| tables.iter().any(|table| table.name == *name);
        let roots = tables.iter().filter(|table| !table.ancestors.iter().any(is_listed));
        let roots: Vec<_> =
            roots.map(|root| qualified_name(&root.name.schema, &root.name.table)).collect();
        request_snapshots(api, name, &roots).await
    }

    /// Adds to an error that both connectors remain, and how to remove them.
    pub(super) fn with_removal(&self, error: CliError) -> CliError {
        let kept = match error.kept.as_str() {
            "" => "both connectors".to_owned(),
            earlier => format!("{earlier}; both connectors"),
        };
        error.kept(kept).removable_by(self.removal())
    }

    fn trail(&self) -> String {
        shell_word(&output::plain(&self.sink_config["topics"]))
    }

    fn removal(&self) -> String {
        let (name, at) = (&self.plan.name, capture::url_flag(self.api));
        // MySQL has no slot, but the flag also deletes the offset, which is useless without the trail.
        let steps = [
            format!("connector delete {}", self.sink),
            format!("connector delete {name} --drop-slot"),
            format!("topic delete {} --yes", self.trail()),
        ];
        steps.map(|step| format!("highwater {step}{at}")).join(" && ")
    }

    /// Returns the start of the `highwater verify` command, or `None` if it does not support the source.
    pub(super) fn verify_command(&self, target_url: &str) -> Option<String> {
        let source = shell_word(&self.source?.url(true));
        let mut verify = format!("highwater verify {source} {}", shell_word(target_url));
        let given = Some(self.arguments.tables.join(",")).filter(|list| !list.is_empty());
        let tables = given.or_else(|| self.source_config[TABLES].as_str().map(tables_of));
        verify.extend(tables.map(|list| format!(" --tables {}", shell_word(&list))));
        Some(verify)
    }

    /// Prints the pipeline's names and the commands for it. `facts` are those of the `target`.
    pub(super) fn print_summary(
        &self,
        format: Output,
        target: &str,
        mut facts: Vec<(&'static str, String)>,
        is_foreground: bool,
    ) -> Result<(), CliError> {
        facts.insert(0, ("Status", format!("highwater status{}", capture::url_flag(self.api))));
        facts.push(("Remove", self.removal()));
        let ending = match is_foreground {
            _ if self.arguments.detach => "The server continues to replicate.".to_owned(),
            true => capture::foreground_note(self.plan.form),
            false => "Ctrl-C stops the printing. The server continues to replicate.".to_owned(),
        };
        let [host, port] = ["database.hostname", "database.port"]
            .map(|common| self.source_config[self.plan.key(common)].as_str().unwrap_or_default());
        let source = place(self.source.map_or([host, port, &self.plan.database], Endpoint::place));
        let text = format!(
            "{} database {source} into {target} as connectors {} and {}\n{}\n{ending}\n",
            if self.stored[1].is_some() { "Resumed replicating" } else { "Replicating" },
            self.plan.name,
            self.sink,
            output::facts(&facts),
        );
        match format {
            Output::Text => output::line(&text)?,
            Output::Json => output::note(&text),
        }
        Ok(())
    }
}

/// Waits until a connector's task runs. Failures are left to the caller's own watch.
async fn until_running(api: &Api, name: &str) {
    let runs = |status: Value| status["tasks"][0]["state"] == "RUNNING";
    while !api.get(&path(name, "/status")).await.is_ok_and(runs) {
        tokio::time::sleep(catch_up::SHORT_POLL_INTERVAL).await;
    }
}

/// Returns true if the connector has stored a position, possibly before it was deleted and recreated.
async fn has_offset(api: &Api, name: &str) -> Result<bool, CliError> {
    Ok(!items(&api.get(&path(name, "/offsets")).await?["offsets"]).is_empty())
}

/// Returns true if the trail topic that a sink reads exists, and at least one record has ever been
/// written to it.
async fn has_records(api: &Api, sink: &str) -> Result<bool, CliError> {
    match catch_up::trail_end(api, sink).await {
        Err(error) if error.code == "REQUEST_INVALID" => Ok(false),
        end => Ok(end?.offset > 0),
    }
}

async fn create_stopped(api: &Api, name: &str, config: &Value) -> Result<(), CliError> {
    let request = json!({ "name": name, "config": config, "initial_state": "STOPPED" });
    api.call(Method::POST, "/connectors", Some(&request)).await.map(drop)
}
