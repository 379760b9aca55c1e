//! `highwater replicate`: creates a source connector, and a sink that reads the source's trail
//! topic. This file handles SQL targets, `iceberg` handles Iceberg, and `launch` has their common steps.
//! Depends on the `capture` and `endpoint` modules.
//!
//! Before the start, `checks` and `obstacles` reject an unsafe or unusable target database.
//! `unlisted` checks the target if the source is SQL Server or Oracle. `evolution` chooses how
//! schema changes are applied. `schema` and `pg_dump` create the target's types and indexes.
//!
//! After the start, `progress` prints the pipeline's progress, and `goal` waits until the target
//! has caught up. `goal` uses `catch_up` or `log_position` to wait for the connectors, and then
//! `copies` to check the target tables.

pub(super) mod catch_up;
pub(super) mod checks;
pub(super) mod copies;
mod evolution;
mod first_copy;
pub(super) mod goal;
mod hidden_triggers;
mod iceberg;
mod iceberg_copies;
mod iceberg_readers;
mod launch;
mod log_position;
mod obstacles;
mod pg_dump;
mod progress;
mod replaced;
pub(super) mod schema;
mod unlisted;

use std::time::Duration;

use axum::http::Method;
use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_verify::Database;
use serde_json::{Map, Value, json};

use self::copies::Copies;
use self::evolution::Evolution;
use self::first_copy::FirstCopy;
use self::goal::Goal;
use self::launch::Launch;
use self::schema::Schema;
use super::api::{Api, segment};
use super::args::Cli;
use super::args::replicate::{ReplicateArguments, SchemaLevel};
use super::capture::plan::{PASSWORD, Plan, Request, TABLES, TRAIL};
use super::capture::{self, RETRY};
use super::connector::configs;
use super::connector::outcome::failure;
use super::cutover::marker::{self, refuse_resumption};
use super::endpoint::{Endpoint, connector_only};
use super::lake::LakeTarget;
use crate::error::{CliError, Exit};
use crate::output::{self, Output, shell_word};
use crate::server::Plugins;

const SINK_URL: &str = "connection.url";
const SINK_PASSWORD: &str = "connection.password";
/// The sink settings that give the format of target table names, in order of precedence.
const TABLE_FORMATS: [&str; 2] = ["table.name.format", "collection.name.format"];

const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn run(
    cli: &Cli,
    arguments: &ReplicateArguments,
    plugins: Plugins,
) -> Result<(), CliError> {
    let ReplicateArguments { urls, tables, exclude_columns, name, set, .. } = arguments;
    let lake = LakeTarget::parse(&urls.target)?;
    if lake.is_some() {
        iceberg::refuse_sql_flags(arguments)?;
    }
    let source = match connector_only(&urls.source) {
        Some(product) if arguments.schema.is_some_and(|level| level != SchemaLevel::None) => {
            let what = format!("--schema cannot copy the definitions of {product}");
            return Err(CliError::usage(what)
                .remedy("omit --schema; new tables get their columns and primary key"));
        }
        Some(_) => None,
        None => Some(Endpoint::parse("source", &urls.source)?),
    };
    source.iter().filter_map(Endpoint::pooler_warning).for_each(output::note);
    let (url, name) = (urls.source.as_str(), name.as_deref());
    let request = Request { url, tables, exclude_columns, name, set, needs_trail: true };
    let plan = Plan::new(&request, plugins, &capture::variable)?.compressed();
    let sink = format!("{}-sink", plan.name);
    if let Some(target) = lake {
        return Box::pin(
            iceberg::Pipeline { arguments, plan, sink, source, target }.run(cli, plugins),
        )
        .await;
    }
    let target = Endpoint::parse("target", &urls.target)?;
    let (checked, evolution, is_evolution_chosen, may_bypass_links) = Default::default();
    let mut pipeline = Pipeline {
        arguments,
        plan,
        sink,
        source,
        target,
        checked,
        evolution,
        is_evolution_chosen,
        may_bypass_links,
    };
    if arguments.dry_run {
        return pipeline.print_sql().await;
    }
    launch::with_server(
        cli,
        arguments,
        &arguments.foreground,
        plugins,
        async |api, is_foreground| pipeline.run(api, cli.output, is_foreground).await,
    )
    .await
}

struct Pipeline<'a> {
    arguments: &'a ReplicateArguments,
    plan: Plan,
    /// The name of the sink connector.
    sink: String,
    /// The source database. `None` for SQL Server and Oracle, to which this command cannot connect
    /// directly.
    source: Option<Endpoint>,
    target: Endpoint,
    /// The result of checking the databases. It is empty until they have been checked.
    checked: checks::Checked,
    evolution: Evolution,
    /// Whether the schema evolution settings in `evolution` have been chosen. The sink's schema
    /// settings depend on that choice.
    is_evolution_chosen: bool,
    /// Whether the target database's user may disable foreign key checks. Set when the databases
    /// are checked.
    may_bypass_links: bool,
}

/// The names of a pipeline's connectors.
#[derive(Clone, Copy)]
pub(super) struct Connectors<'a> {
    pub(super) source: &'a str,
    pub(super) sink: &'a str,
}

pub(super) fn path(connector: &str, rest: &str) -> String {
    format!("/connectors/{}{rest}", segment(connector))
}

/// Returns the URL path of a Highwater-specific connector endpoint:
/// `/highwater/v1/connectors/NAME`, followed by `rest`.
pub(super) fn own_path(connector: &str, rest: &str) -> String {
    format!("/highwater/v1{}", path(connector, rest))
}

fn name_taken(what: String, alternative: &str) -> CliError {
    CliError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what)
        .remedy(format!("add --name NAME for a separate pipeline; or, {alternative}"))
}

/// Returns a sink's `table.name.format`, with `${topic}` and `${source.name}` replaced by the name
/// of the trail topic. Returns `None` if no format is set.
pub(super) fn table_format(sink: &Value) -> Option<String> {
    let format =
        TABLE_FORMATS.iter().find_map(|key| sink[key].as_str().filter(|it| !it.is_empty()))?;
    let trail = sink["topics"].as_str()?;
    Some(format.replace("${topic}", &trail.replace('.', "_")).replace("${source.name}", trail))
}

/// Returns true if a source connector is configured to take an initial snapshot of the existing
/// rows.
fn has_snapshot_rows(source: &Value) -> bool {
    !matches!(source["snapshot.mode"].as_str(), Some("no_data" | "never" | "schema_only"))
        && !matches!(source["cdc.snapshot.mode"].as_str(), Some("none" | "on_signal"))
}

/// Requests snapshots of `tables`, and prints a warning for each table that the connector rejects.
/// Fails if the connector rejects all of them.
async fn request_snapshots(api: &Api, name: &str, tables: &[String]) -> Result<(), CliError> {
    let path = own_path(name, "/snapshots");
    let request = async |tables: &[String]| {
        api.call(Method::POST, &path, Some(&json!({ "tables": tables }))).await.map(drop)
    };
    let mut result = request(tables).await;
    // One table that the connector does not capture, such as an unpublished one, fails the whole request.
    if result.as_ref().is_err_and(|error| matches!(error.exit, Exit::Refused | Exit::NotFound)) {
        for table in tables.chunks(1) {
            match request(table).await {
                Err(error) if matches!(error.exit, Exit::Refused | Exit::NotFound) => {
                    output::note(&format!("warning  a table is not copied: {}", error.what))
                }
                requested => result = Ok(requested?),
            }
        }
    }
    result
}

impl Pipeline<'_> {
    async fn run(
        &mut self,
        api: &Api,
        format: Output,
        is_foreground: bool,
    ) -> Result<(), CliError> {
        let stored = launch::stored_configs(api, &self.plan.name, &self.sink).await?;
        stored[1].iter().for_each(|sink| self.target.keep_schema_of(sink));
        self.choose_evolution(api, &stored).await?;
        let is_checked = match self.check(api, &stored).await {
            Err(error) if error.code == checks::REJECTED => {
                self.note_source_obstacles(api, stored[0].as_ref()).await;
                return Err(error);
            }
            checked => checked?,
        };
        if self.arguments.until_caught_up && !is_checked {
            self.connect_source().await?;
        }
        let source = capture::checked_config(api, &mut self.plan, stored[0].as_ref()).await?;
        let mut sink = self.sink_config(&source, stored[1].as_ref())?;
        // Only a password that has just logged in may replace the stored one.
        if let (false, Some(stored)) = (is_checked, &stored[1]) {
            sink.clone_from(stored);
        }
        launch::check_sink(api, &self.sink, &sink).await?;
        if stored[1].is_none() && self.arguments.schema.is_none() {
            match self.source {
                Some(_) => schema::note_conflict(&source, &sink),
                None => output::note(
                    "New tables get only their columns and primary key, and no indexes, defaults or constraints.",
                ),
            }
        }
        if self.arguments.checks_only {
            return Ok(());
        }
        if self.arguments.until_caught_up && !is_checked {
            match self.target.connect(STATEMENT_TIMEOUT).await {
                Ok(mut target) => refuse_resumption(&mut target, &self.sink).await?,
                Err(error) if schema::is_copied(&sink) => return Err(error),
                // Only the schema copy needs this command to have a login of its own.
                Err(_) => {}
            }
        }
        // Without a login of its own, this command leaves the schema to the sink.
        let schema =
            self.schema([&source, &sink]).filter(|_| is_checked || self.arguments.until_caught_up);
        if stored[1].is_none() {
            marker::forget(&self.target, &self.sink).await;
        }
        let launch = Launch {
            api,
            arguments: self.arguments,
            plan: &self.plan,
            source: self.source.as_ref(),
            sink: &self.sink,
            source_config: &source,
            sink_config: &sink,
            stored: &stored,
        };
        self.start(&launch, schema.as_ref()).await?;
        let facts = Vec::from_iter(self.verify_command(&launch).map(|command| ("Verify", command)));
        launch.print_summary(format, &launch::place(self.target.place()), facts, is_foreground)?;
        let first_copy = FirstCopy::new(self.source.as_ref().map(|it| it.address().clone()));
        let copies = Copies::new(&mut self.target, &source, &sink).of_new_sink(stored[1].is_none());
        let mut goal = Goal::new(self.source.as_mut(), copies);
        let names = Connectors { source: &self.plan.name, sink: &self.sink };
        let exits = self.arguments.until_caught_up;
        let finishing = async {
            goal.reach(api, names).await?;
            match &schema {
                Some(schema) => schema.finish_copy().await,
                None => Ok(()),
            }
        };
        let reaching = async {
            if exits {
                return finishing.await;
            }
            if schema.is_some()
                && let Err(error) = finishing.await
            {
                output::note(&format!(
                    "warning  the target's schema is not complete yet: {}",
                    error.what
                ));
            }
            std::future::pending().await
        };
        progress::show(api, format, names, self.arguments.detach, reaching, first_copy).await
    }

    /// Prints why the source is not ready, if it is not, so that one run reports the obstacles in
    /// both databases. `stored` is the configuration of an existing source connector.
    async fn note_source_obstacles(&mut self, api: &Api, stored: Option<&Value>) {
        if let Err(error) = Box::pin(capture::checked_config(api, &mut self.plan, stored)).await {
            output::note(&format!("warning  {}\nFor the source, {}\n", error.what, error.remedy));
        }
    }

    /// Returns the `Schema` that copies types, indexes and other definitions to the target
    /// database, or `None` if none are copied. `configs` are the source and sink configurations.
    fn schema(&self, configs: [&Value; 2]) -> Option<Schema> {
        Schema::of([self.source.as_ref()?, &self.target], configs)
    }

    /// Prints the SQL that a new pipeline would run in the target.
    async fn print_sql(&mut self) -> Result<(), CliError> {
        self.connect_source().await?;
        let mut target = self.target.connect(STATEMENT_TIMEOUT).await?;
        self.may_bypass_links = schema::may_bypass_links(&mut target).await;
        (self.evolution.sets_sink, self.is_evolution_chosen) = (true, true);
        let source = Value::from(self.plan.config(None)?);
        let sink = self.sink_config(&source, None)?;
        match self.schema([&source, &sink]) {
            Some(schema) => schema.print_sql().await,
            None => {
                Ok(output::line("-- The sink creates each missing table from its first record.")?)
            }
        }
    }

    /// Chooses the connector settings that make the target follow the source's schema migrations.
    async fn choose_evolution(
        &mut self,
        api: &Api,
        [stored, stored_sink]: &[Option<Value>; 2],
    ) -> Result<(), CliError> {
        let source = Value::from(self.plan.config(stored.as_ref())?);
        let sink = self.sink_config(&source, stored_sink.as_ref())?;
        let pipeline = evolution::Pipeline {
            source: &source,
            sink: &sink,
            is_source_new: stored.is_none(),
            is_sink_new: stored_sink.is_none(),
            is_source_setting_given: self.plan.given.contains_key(FOLLOW_IDS_KEY),
        };
        self.evolution = Evolution::choose(api, &pipeline).await?;
        self.is_evolution_chosen = true;
        let follows = self.evolution.consumers_follow_ids.map(|follows| follows.to_string().into());
        self.plan.given.extend(follows.map(|value| (FOLLOW_IDS_KEY.to_owned(), value)));
        Ok(())
    }

    /// Connects to the source database. Returns `None` for SQL Server and Oracle, to which this
    /// command cannot connect directly.
    async fn connect_source(&mut self) -> Result<Option<Database>, CliError> {
        launch::connect_source(self.source.as_mut(), &mut self.plan, self.arguments).await
    }

    /// Checks the source and target databases.
    ///
    /// Returns false without checking if the pipeline already exists with the requested settings,
    /// unless its sink is failed or stopped.
    async fn check(
        &mut self,
        api: &Api,
        [stored, stored_sink]: &[Option<Value>; 2],
    ) -> Result<bool, CliError> {
        let config = Value::from(self.plan.config(stored.as_ref())?);
        let sink = self.sink_config(&config, stored_sink.as_ref())?;
        let is_same = |new: &Value, old: &Option<Value>, password| {
            old.as_ref().is_some_and(|old| capture::changed_keys(new, old, password).is_empty())
        };
        if is_same(&config, stored, self.plan.key(PASSWORD))
            && is_same(&sink, stored_sink, SINK_PASSWORD)
        {
            let status = api.get(&path(&self.sink, "/status")).await?;
            if status["connector"]["state"] != "STOPPED"
                && failure(&self.sink, &status, RETRY).is_none()
            {
                return Ok(false);
            }
        }
        let tables_key = self.plan.key(TABLES);
        let has_other_tables =
            stored.as_ref().is_some_and(|it| it[tables_key] != config[tables_key]);
        if has_other_tables && stored_sink.is_none() {
            return Err(launch::captures_other_tables(&self.plan.name));
        }
        let connectors = api.get("/connectors?expand=info").await?;
        if let Some(source) = &self.source {
            checks::no_cycle(&connectors, source, &self.target)?;
        }
        let mut target = self.target.connect(STATEMENT_TIMEOUT).await?;
        if stored_sink.is_some() {
            refuse_resumption(&mut target, &self.sink).await?;
        }
        self.may_bypass_links = schema::may_bypass_links(&mut target).await;
        let source = self.connect_source().await?;
        let format = table_format(&sink);
        let is_same_format = |it: &Value| table_format(it) == format;
        let earlier = stored.as_ref().filter(|_| stored_sink.as_ref().is_some_and(is_same_format));
        let setup = checks::Setup {
            config: &config,
            earlier,
            format: format.as_deref(),
            follows: evolution::follows(&sink),
            may_overwrite: self.arguments.overwrite,
            new_sink: stored_sink.is_none().then_some(&sink),
        };
        let is_list_replaced = self.arguments.set.iter().any(|it| it.starts_with(tables_key));
        let selection = unlisted::Selection {
            sink: &self.sink,
            tables: if is_list_replaced { &[] } else { &self.arguments.tables },
            is_unchanged: earlier.is_some() && !has_other_tables,
        };
        self.checked = match source {
            Some(mut source) => checks::target(&mut source, &mut target, &setup).await?,
            None => unlisted::target(&mut target, &setup, &selection).await?,
        };
        Ok(true)
    }

    /// Returns the sink's configuration. `stored` is the configuration of an existing connector
    /// with the same name, if any.
    fn sink_config(&self, source: &Value, stored: Option<&Value>) -> Result<Value, CliError> {
        let (name, trail) = (&self.sink, output::plain(&source[self.plan.key(TRAIL)]));
        let keys = [
            ("name", name.as_str()),
            ("connector.class", "SqlSink"),
            ("topics", &trail),
            (SINK_URL, &self.target.url(false)),
            ("connection.username", self.target.part("user")),
            (SINK_PASSWORD, self.target.part("password")),
        ];
        let keys = keys.into_iter().filter(|(_, value)| !value.is_empty());
        let mut config: Map<_, _> = stored.and_then(Value::as_object).cloned().unwrap_or_default();
        config.extend(keys.map(|(key, value)| (key.to_owned(), value.into())));
        if let Some(format) =
            self.target.table_format(self.source.as_ref()).filter(|_| stored.is_none())
        {
            config.insert(TABLE_FORMATS[1].to_owned(), format.into());
        }
        let needed = self.checked.sink_settings.iter();
        config.extend(needed.map(|(key, value)| ((*key).to_owned(), (*value).into())));
        if self.evolution.sets_sink {
            config.insert(evolution::KEY.to_owned(), evolution::FOLLOW.into());
        }
        config.extend(configs::patched(&self.arguments.sink_set, &[])?);
        let mut config = Value::from(config);
        let (level, is_sink_new, given) =
            (self.arguments.schema, stored.is_none(), &self.plan.given);
        if let Some(endpoint) = self.source.as_ref().filter(|_| self.is_evolution_chosen) {
            schema::Request {
                level,
                is_sink_new,
                may_bypass_links: self.may_bypass_links,
                source: endpoint,
                config: source,
                given,
            }
            .configure(&mut config)?;
        }
        let is_other = |stored: &Value| {
            ["connector.class", "topics"].iter().any(|key| stored[key] != config[key])
                || checks::sink_place(stored) != checks::sink_place(&config)
        };
        if stored.is_some_and(is_other) {
            let what = format!("connector {name} already exists, with another trail or target");
            let patch =
                format!("if the target has moved: highwater connector patch {name} {SINK_URL}=URL");
            return Err(name_taken(what, &patch));
        }
        Ok(config)
    }

    /// Starts both connectors, and prepares the target's schema for a new sink.
    async fn start(&self, launch: &Launch<'_>, schema: Option<&Schema>) -> Result<(), CliError> {
        // A failure of pg_dump must leave nothing behind.
        let mut copier = None;
        if let Some(schema) =
            schema.filter(|_| launch.stored[1].is_none() || self.arguments.schema.is_some())
        {
            copier = Some(schema.copier().await?);
        }
        let created = launch.create().await?;
        let kept = |error| launch.with_removal(error);
        if let Some(schema) = schema.filter(|_| created.is_sink_new) {
            let copier = match copier {
                Some(copier) => copier,
                None => schema.copier().await.map_err(kept)?,
            };
            schema.prepare(&copier, self.arguments.detach).await.map_err(kept)?;
        }
        launch.start(created, self.source.as_ref().map(|_| &self.checked.tables[..])).await
    }

    /// Returns the `highwater verify` command line for this pipeline. Returns `None` if `verify`
    /// does not support the source database.
    fn verify_command(&self, launch: &Launch<'_>) -> Option<String> {
        let (mut verify, sink) =
            (launch.verify_command(&self.target.url(true))?, launch.sink_config);
        verify.extend(table_format(sink).map(|it| format!(" --table-format {}", shell_word(&it))));
        // Without the server, verify cannot ask for the rules. It ignores padding by default.
        let is_rule = |key: &str| key.starts_with("convert.") && key != "convert.char.padding";
        let rules = sink.as_object().into_iter().flatten().filter(|(key, _)| is_rule(key));
        verify.extend(rules.map(|(key, value)| {
            format!(" --sink-set {}", shell_word(&format!("{key}={}", output::plain(value))))
        }));
        Some(verify)
    }
}
