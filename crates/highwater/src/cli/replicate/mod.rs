//! `highwater replicate`: creates a source connector, and a SQL sink that reads the source's trail
//! topic. Depends on the `capture` and `endpoint` modules.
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
mod log_position;
mod obstacles;
mod pg_dump;
mod progress;
mod replaced;
pub(super) mod schema;
mod unlisted;

use std::cell::Cell;
use std::time::Duration;

use axum::http::Method;
use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_connector::qualified_name;
use highwater_verify::{Database, TableName};
use serde_json::{Map, Value, json};

use self::copies::Copies;
use self::evolution::Evolution;
use self::first_copy::FirstCopy;
use self::goal::Goal;
use self::schema::Schema;
use super::api::{Api, segment};
use super::args::Cli;
use super::args::replicate::{ReplicateArguments, SchemaLevel};
use super::capture::plan::{PASSWORD, Plan, Request, TABLES, TRAIL, tables_of};
use super::capture::{self, RETRY, existing};
use super::connector::configs;
use super::connector::outcome::failure;
use super::cutover::marker::{self, refuse_resumption};
use super::doctor;
use super::endpoint::{Endpoint, connector_only};
use crate::error::{CliError, Exit};
use crate::output::{self, Output, items, shell_word};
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
    let ReplicateArguments { urls, tables, name, set, .. } = arguments;
    let source = match connector_only(&urls.source) {
        Some(product) if arguments.schema.is_some_and(|level| level != SchemaLevel::None) => {
            let what = format!("--schema cannot copy the definitions of {product}");
            return Err(CliError::usage(what)
                .remedy("omit --schema; new tables get their columns and primary key"));
        }
        Some(_) => None,
        None => Some(Endpoint::parse("source", &urls.source)?),
    };
    let target = Endpoint::parse("target", &urls.target)?;
    source.iter().filter_map(Endpoint::pooler_warning).for_each(output::note);
    let request =
        Request { url: &urls.source, tables, name: name.as_deref(), set, needs_trail: true };
    let plan = Plan::new(&request, plugins, &capture::variable)?;
    let sink = format!("{}-sink", plan.name);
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
    let is_done = Cell::new(false);
    let foreground = (!arguments.detach).then_some(&arguments.foreground);
    capture::with_server(cli, foreground, plugins, async |api, _, is_foreground| {
        pipeline.run(api, cli.output, is_foreground).await.inspect(|()| is_done.set(true))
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

/// Returns true if the connector has stored a position, possibly before it was deleted and recreated.
async fn has_offset(api: &Api, name: &str) -> Result<bool, CliError> {
    Ok(!items(&api.get(&path(name, "/offsets")).await?["offsets"]).is_empty())
}

/// Returns a sink's `table.name.format`, with `${topic}` and `${source.name}` replaced by the name
/// of the trail topic. Returns `None` if no format is set.
pub(super) fn table_format(sink: &Value) -> Option<String> {
    let format =
        TABLE_FORMATS.iter().find_map(|key| sink[key].as_str().filter(|it| !it.is_empty()))?;
    let trail = sink["topics"].as_str()?;
    Some(format.replace("${topic}", &trail.replace('.', "_")).replace("${source.name}", trail))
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
        let stored = [
            existing(api.get(&path(&self.plan.name, "/config")).await)?,
            existing(api.get(&path(&self.sink, "/config")).await)?,
        ];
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
        let findings = configs::check(api, &self.sink, &sink, true).await?.unwrap_or_default();
        doctor::prerequisites(&findings, RETRY).map_err(|error| CliError {
            what: error.what.replacen("the source", "the target", 1),
            ..error
        })?;
        if stored[1].is_none() && self.arguments.schema.is_none() {
            match self.source {
                Some(_) => schema::note_conflict(&source, &sink),
                None => output::note(
                    "New tables get only their columns and primary key, and no indexes, defaults or constraints.",
                ),
            }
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
        self.start(api, [&source, &sink], &stored, schema.as_ref()).await?;
        let text = self.summary(api, [&source, &sink], stored[1].is_some(), is_foreground);
        match format {
            Output::Text => output::line(&text)?,
            Output::Json => output::note(&text),
        }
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
        let Some(source) = &mut self.source else { return Ok(None) };
        let database = source.connect(STATEMENT_TIMEOUT).await?;
        let password = source.part("password");
        // A password that was typed replaces the one from the environment, but not one from --set.
        if !password.is_empty() && !self.arguments.set.iter().any(|it| it.starts_with(PASSWORD)) {
            self.plan.given.insert(PASSWORD.to_owned(), password.into());
        }
        Ok(Some(database))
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
        let name = &self.plan.name;
        let tables_key = self.plan.key(TABLES);
        let has_other_tables =
            stored.as_ref().is_some_and(|it| it[tables_key] != config[tables_key]);
        if has_other_tables && stored_sink.is_none() {
            let what = format!("connector {name} already exists, and captures other tables");
            return Err(name_taken(what, "omit --tables to replicate those tables"));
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

    /// Starts both connectors. Every step can be repeated after an interruption.
    async fn start(
        &self,
        api: &Api,
        [source, sink]: [&Value; 2],
        stored: &[Option<Value>; 2],
        schema: Option<&Schema>,
    ) -> Result<(), CliError> {
        let name = &self.plan.name;
        // A failure of pg_dump must leave nothing behind.
        let mut copier = None;
        if let Some(schema) =
            schema.filter(|_| stored[1].is_none() || self.arguments.schema.is_some())
        {
            copier = Some(schema.copier().await?);
        }
        // Create the connectors stopped, so that offsets left by deleted connectors of the same
        // names can be read before anything changes.
        for ((name, config), stored) in [(name, source), (&self.sink, sink)].into_iter().zip(stored)
        {
            if stored.is_none() {
                create_stopped(api, name, config).await?;
            }
        }
        let has_history = has_offset(api, name).await?;
        if stored[0].is_none()
            && stored[1].is_none()
            && !has_history
            && has_records(api, &self.sink).await?
        {
            for connector in [&self.sink, name] {
                api.call(Method::DELETE, &path(connector, ""), None).await?;
            }
            let trail = shell_word(&output::plain(&source[self.plan.key(TRAIL)]));
            let what = format!(
                "topic {trail} holds the changes of an earlier connector, which would reach the target"
            );
            return Err(name_taken(
                what,
                &format!("highwater topic delete {trail} --yes{}", capture::url_flag(api)),
            ));
        }
        let is_stopped =
            api.get(&path(&self.sink, "/status")).await?["connector"]["state"] == "STOPPED";
        let is_sink_new = stored[1].is_none() || is_stopped && !has_offset(api, &self.sink).await?;
        let kept = |error: CliError| {
            let kept = format!("both connectors; to remove them: {}", self.removal(api, sink));
            CliError {
                kept: [error.kept.as_str(), &kept].join("; ").trim_start_matches("; ").to_owned(),
                ..error
            }
        };
        if let Some(schema) = schema.filter(|_| is_sink_new) {
            let copier = match copier {
                Some(copier) => copier,
                None => schema.copier().await.map_err(kept)?,
            };
            schema.prepare(&copier, self.arguments.detach).await.map_err(kept)?;
        }
        let [old_source, old_sink] =
            [(&stored[0], source), (&stored[1], sink)].map(|(old, new)| old.as_ref().or(Some(new)));
        capture::start(api, name, (source, self.plan.key(PASSWORD)), old_source)
            .await
            .map_err(kept)?;
        if has_history
            && is_sink_new
            && has_snapshot_rows(source)
            && (self.source.is_none() || !self.checked.tables.is_empty())
        {
            self.snapshot_again(api).await.map_err(kept)?;
        }
        capture::start(api, &self.sink, (sink, SINK_PASSWORD), old_sink).await.map_err(kept)
    }

    /// Requests a new snapshot from an existing source connector, to fill the target database of a
    /// new sink. This is needed because retention may have deleted the initial snapshot's records.
    async fn snapshot_again(&self, api: &Api) -> Result<(), CliError> {
        let name = &self.plan.name;
        output::note(&format!(
            "connector {name} has run before; reading its tables again for the new target"
        ));
        if self.source.is_none() {
            return request_snapshots(api, name, &copies::described_tables(api, name).await?).await;
        }
        // Requesting a partitioned table includes its partitions.
        let is_listed = |name: &TableName| self.checked.tables.iter().any(|it| it.name == *name);
        let roots = self.checked.tables.iter().filter(|it| !it.ancestors.iter().any(is_listed));
        let tables: Vec<_> =
            roots.map(|it| qualified_name(&it.name.schema, &it.name.table)).collect();
        request_snapshots(api, name, &tables).await
    }

    fn removal(&self, api: &Api, sink: &Value) -> String {
        let (name, at) = (&self.plan.name, capture::url_flag(api));
        // MySQL has no slot, but the flag also deletes the offset, which is useless without the trail.
        let steps = [
            format!("connector delete {}", self.sink),
            format!("connector delete {name} --drop-slot"),
            format!("topic delete {} --yes", shell_word(&output::plain(&sink["topics"]))),
        ];
        steps.map(|step| format!("highwater {step}{at}")).join(" && ")
    }

    /// Returns the `highwater verify` command line for this pipeline. Returns `None` if `verify`
    /// does not support the source database.
    fn verify_command(&self, [config, sink]: [&Value; 2]) -> Option<String> {
        let endpoints = [self.source.as_ref()?, &self.target];
        let [source, target] = endpoints.map(|it| shell_word(&it.url(true)));
        let mut verify = format!("highwater verify {source} {target}");
        let given = Some(self.arguments.tables.join(",")).filter(|it| !it.is_empty());
        let tables = given.or_else(|| config[TABLES].as_str().map(tables_of));
        verify.extend(tables.map(|it| format!(" --tables {}", shell_word(&it))));
        verify.extend(table_format(sink).map(|it| format!(" --table-format {}", shell_word(&it))));
        // Without the server, verify cannot ask for the rules. It ignores padding by default.
        let is_rule = |key: &str| key.starts_with("convert.") && key != "convert.char.padding";
        let rules = sink.as_object().into_iter().flatten().filter(|(key, _)| is_rule(key));
        verify.extend(rules.map(|(key, value)| {
            format!(" --sink-set {}", shell_word(&format!("{key}={}", output::plain(value))))
        }));
        Some(verify)
    }

    fn summary(
        &self,
        api: &Api,
        [config, sink]: [&Value; 2],
        is_resumed: bool,
        is_foreground: bool,
    ) -> String {
        let mut facts = vec![("Status", format!("highwater status{}", capture::url_flag(api)))];
        facts.extend(self.verify_command([config, sink]).map(|command| ("Verify", command)));
        facts.push(("Remove", self.removal(api, sink)));
        let ending = match is_foreground {
            _ if self.arguments.detach => "The server continues to replicate.".to_owned(),
            true => capture::foreground_note(self.plan.form),
            false => "Ctrl-C stops the printing. The server continues to replicate.".to_owned(),
        };
        let place = |[host, port, database]: [&str; 3]| format!("{database} at {host}:{port}");
        let [host, port] = ["database.hostname", "database.port"]
            .map(|common| config[self.plan.key(common)].as_str().unwrap_or_default());
        let source =
            self.source.as_ref().map_or([host, port, &self.plan.database], Endpoint::place);
        let [source, target] = [source, self.target.place()].map(place);
        format!(
            "{} database {source} into {target} as connectors {} and {}\n{}\n{ending}\n",
            if is_resumed { "Resumed replicating" } else { "Replicating" },
            self.plan.name,
            self.sink,
            output::facts(&facts),
        )
    }
}
