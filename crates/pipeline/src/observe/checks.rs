//! Checks a change against the server and the databases, before anything is changed.

use async_trait::async_trait;
use highwater_api::topics::TopicList;
use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_connector::definitions::Detail;
use highwater_control::endpoint::{Endpoint, STATEMENT_TIMEOUT, TARGET_PASSWORD};
use highwater_control::error::{CommandError, Exit, listed};
use highwater_control::kind::{DefinitionReader, REJECTED, ReplicateOptions, Settings, setting};
use highwater_control::operator::{Event, Operator};
use highwater_control::remedy;
use highwater_control::remedy::RETRY;
use highwater_control::selection::Narrowing;
use highwater_control::server::findings::prerequisites;
use highwater_control::server::{Server, configs, fetch, url_flag};
use highwater_control::text::{plain, shell_word};
use http::Method;
use serde_json::{Map, Value, json};

use super::catalog::Catalog as Offered;
use crate::execute::overwrite;
use crate::model::pipeline::{Kind, Pipeline};
use crate::model::selection::Lists;
use crate::model::{Context, refused};
use crate::plan::changes::{Change, Changes, DestinationChange};
use crate::plan::described;
use crate::plan::names::{Catalog, Column, confirm};
use crate::plan::overlap::refuse_overlap;
use crate::plan::wanted::{CLASS, WEBHOOK_SECRET, WEBHOOK_URL, Wanted, WantedPart};
use crate::replicate::{Member, SharedSource};
use crate::source::check_connector;
use crate::source::plan::{EXCLUDED_TABLES, Plan};

type Result<T> = std::result::Result<T, CommandError>;

/// The results of the checks.
#[derive(Default)]
pub(crate) struct Checked {
    pub(crate) catalog: Option<Catalog>,
    /// The checked copies, each with its index among the destinations.
    pub(crate) copies: Vec<(usize, Member)>,
}

pub(crate) struct Checks<'a> {
    pub(crate) context: Context<'a>,
    pub(crate) wanted: &'a Wanted<'a>,
    pub(crate) pipeline: &'a Pipeline,
}

impl Checks<'_> {
    /// Runs the checks, and adds to `changes` the settings that the targets need.
    pub(crate) async fn run(&self, changes: &mut Changes<'_>) -> Result<Checked> {
        let is_new = |it: &DestinationChange<'_>| {
            it.change.before.is_none() || self.is_starting(&it.wanted.part)
        };
        let selects_otherwise = |change: &Change, form| {
            let keys = change.keys();
            change
                .before
                .as_ref()
                .is_none_or(|before| Lists::of(before, form) != Lists::of(&change.after, form))
                || keys.iter().any(|key| key.starts_with("column.") || key.ends_with("clude.list"))
        };
        let is_changed_copy =
            |it: &DestinationChange<'_>| it.wanted.kind == Kind::Copy && !it.is_empty();
        let is_source_changed = !changes.source.is_empty();
        let has_other_tables = selects_otherwise(&changes.source, changes.form);
        let needs_catalog = has_other_tables
            || changes
                .destinations
                .iter()
                .any(|it| is_new(it) || selects_otherwise(&it.change, None) || is_changed_copy(it));
        if changes.source.before.is_none() {
            self.require_unused_trail(changes).await?;
        }

        if is_source_changed {
            // The allow-lists apply before the first connection.
            let config = json!(changes.source.after);
            let checked =
                configs::check(self.context.api, &self.pipeline.name, &config, false).await;
            checked.map_err(|error| self.located(&self.wanted.source, error))?;
        }

        let mut endpoint = None;
        let mut checked = Checked::default();
        if needs_catalog {
            endpoint = self.endpoint(&changes.source.after)?;
            checked.catalog = self.catalog(endpoint.clone(), changes).await?;
        }
        if let Some(catalog) = &checked.catalog {
            confirm(self.wanted, changes, catalog)?;
        }
        if is_source_changed {
            self.source(changes).await.map_err(|error| self.located(&self.wanted.source, error))?;
        }

        // This follows the source's check, so that a wrong password fails only one login.
        Box::pin(self.confirm_described(changes)).await?;
        Box::pin(self.confirm_rules(changes)).await?;
        for (index, destination) in changes.destinations.iter().enumerate() {
            let part = &destination.wanted.part;
            let is_copy = destination.wanted.kind == Kind::Copy;
            // A table that joins must not overwrite rows that somebody else has put into a target.
            if destination.is_empty() && !is_new(destination) && !(is_copy && has_other_tables) {
                continue;
            } else if !is_copy {
                self.sink(destination).await.map_err(|error| self.located(part, error))?;
                continue;
            }
            if endpoint.is_none() {
                endpoint = self.endpoint(&changes.source.after)?;
            }
            let copy = Box::pin(self.copy(destination, changes, endpoint.clone())).await;
            checked.copies.push((index, copy.map_err(|error| self.located(part, error))?));
        }

        adopt_settings(changes, &mut checked.copies);
        if !checked.copies.is_empty() {
            refuse_overlap(
                self.context.kinds,
                self.wanted.spec,
                changes,
                checked.catalog.as_ref(),
            )?;
        }
        Ok(checked)
    }

    fn is_starting(&self, part: &WantedPart) -> bool {
        self.pipeline.record.starting.contains(&part.name)
    }

    pub(crate) fn located(&self, part: &WantedPart, error: CommandError) -> CommandError {
        let error = self.wanted.spec.locate(part.line_of(&error), error);
        // A refusal of `overwrite: true` is already in the terms of a file.
        if error.code != REJECTED || error.is_about("overwrite") {
            return error;
        }
        let members = ". In a pipeline file, --overwrite is overwrite: true, --tables is tables:, and --sink-set is settings:";
        let remedy = remedy![error.details.remedy.clone(), members];
        error.remedy(remedy)
    }

    pub(crate) fn resolve(&self, settings: &Settings) -> Result<Settings> {
        resolve(self.context, settings)
    }

    /// Rejects a trail that an earlier connector has filled, because no destination may get that.
    async fn require_unused_trail(&self, changes: &Changes<'_>) -> Result<()> {
        let api = self.context.api;
        let name = shell_word(&self.pipeline.name);
        let list: TopicList = fetch(api, "/highwater/v1/topics").await?;
        let Some(topic) = list.topics.iter().find(|it| Some(&it.name) == changes.trail.as_ref())
        else {
            return Ok(());
        };

        let removal = match self.pipeline.record.trail {
            Some(_) => format!("highwater pipeline delete {name}"),
            None => format!("highwater topic delete {} --yes", shell_word(&topic.name)),
        };
        let what = format!(
            "topic {} remains from an earlier connector, and its changes would reach the destinations",
            topic.name
        );
        let remedy = format!(
            "give the pipeline another name; or, to start over: {removal}{}",
            url_flag(api)
        );
        Err(self.wanted.spec.locate(self.wanted.spec.name.line, refused(what, remedy)))
    }

    /// Returns the source database with its login, if it can be queried.
    pub(crate) fn endpoint(&self, config: &Settings) -> Result<Option<Endpoint>> {
        let kinds = self.context.kinds;
        let source = kinds.source_of_class(setting(config, CLASS));
        let engine = source.and_then(|source| kinds.engine_of_class(source.classes().first()?));
        let (Some(engine), Some(spelling)) = (engine, &self.wanted.spelling) else {
            return Ok(None);
        };
        let located = |error| self.located(&self.wanted.source, error);
        let mut settings = self.resolve(config).map_err(located)?;
        let url = spelling.endpoint.as_ref();
        if let Some(url) = url {
            settings
                .entry("database.port".to_owned())
                .or_insert_with(|| url.part("port").to_owned());
        }
        Endpoint::of_source(engine, &settings, &spelling.database, url).map(Some).map_err(located)
    }

    /// Confirms the new names of a source whose connector lists its tables.
    async fn confirm_described(&self, changes: &Changes<'_>) -> Result<()> {
        let Some(spelling) = &self.wanted.spelling else { return Ok(()) };
        let spec = self.wanted.spec;
        let operator = self.context.api.operator();
        let mut unexcluded = changes.source.after.clone();
        unexcluded.remove(spelling.form.key(EXCLUDED_TABLES));
        for (names, config, is_of_source) in [
            (described::of_source(spec, spelling, changes), &unexcluded, true),
            (described::of_destinations(spelling, changes), &changes.source.after, false),
        ] {
            let reader = if names.is_empty() { None } else { self.listing(config)? };
            let Some(reader) = reader else { continue };
            let config = json!(config);
            let mut listing = reader.read(operator, &config, Detail::Columns).await;
            // Without its exclusions, a source can select more tables than it may describe.
            if is_of_source
                && spelling.form.kind().needs_table_names()
                && listing.as_ref().is_err_and(|error| error.exit != Exit::Unreachable)
            {
                listing = reader.read(operator, &config, Detail::Names).await;
            }

            match listing {
                Ok(listing) => {
                    names.iter().try_for_each(|it| it.confirm(spec, spelling, &listing.tables))?
                }
                // A mistyped exclusion would hide nothing.
                Err(error) if names.iter().any(described::Name::hides) => {
                    return Err(self.located(&self.wanted.source, error));
                }
                Err(error) => operator.warn(&format!(
                    "the names of the tables are not confirmed, because {}",
                    error.what
                )),
            }
        }
        Ok(())
    }

    /// Returns the reader of the source's tables with its secrets, if its connector lists them.
    pub(crate) fn listing(&self, config: &Settings) -> Result<Option<DefinitionReader>> {
        let spelling = self.wanted.spelling.as_ref();
        let Some(spelling) = spelling else { return Ok(None) };
        let Some(reader) = self.context.kinds.listing(spelling.form) else { return Ok(None) };
        let password = spelling.form.key(highwater_control::connector::PASSWORD);
        let resolved = self.resolve(config);
        let mut secrets = resolved.map_err(|error| self.located(&self.wanted.source, error))?;
        secrets.retain(|key, value| key == password || config.get(key) != Some(&*value));
        Ok(Some(reader.with_secrets(secrets)))
    }

    async fn catalog(
        &self,
        endpoint: Option<Endpoint>,
        changes: &Changes<'_>,
    ) -> Result<Option<Catalog>> {
        let Some(mut endpoint) = endpoint else { return Ok(None) };
        let operator = self.context.api.operator();
        let read = async {
            let tables = endpoint.connect(operator, STATEMENT_TIMEOUT).await?.tables().await?;
            let offered =
                Offered::read(operator, &mut endpoint, &json!(changes.source.after)).await?;
            let columns = offered.into_iter().flat_map(|it| it.tables).flat_map(|table| {
                let column = |it: &highwater_api::pipelines::OfferedColumn| Column {
                    table: table.name.clone(),
                    name: it.name.clone(),
                    is_key: it.is_key,
                };
                table.columns.iter().map(column).collect::<Vec<_>>()
            });
            Ok(Some(Catalog { tables, columns: columns.collect() }))
        };
        read.await.map_err(|error| self.located(&self.wanted.source, with_login_remedy(error)))
    }

    async fn source(&self, changes: &Changes<'_>) -> Result<()> {
        let api = self.context.api;
        let name = &self.pipeline.name;
        let config = json!(changes.source.after);
        let stored = changes.source.before.as_ref().map(|it| json!(it));
        match changes.form {
            Some(form) => {
                check_connector(
                    api,
                    &Plan::of_connector(name, form, &config),
                    &config,
                    stored.as_ref(),
                )
                .await
            }
            None => prerequisites(
                &configs::check(api, name, &config, true).await?.unwrap_or_default(),
                RETRY,
            ),
        }
    }

    async fn sink(
        &self,
        DestinationChange { wanted, change, .. }: &DestinationChange<'_>,
    ) -> Result<()> {
        let api = self.context.api;
        let lists = Lists::of(&change.after, None);
        if change.before.as_ref().is_none_or(|before| Lists::of(before, None) != lists) {
            let narrowing =
                Narrowing::load(api, &self.pipeline.name, &lists.table_settings()).await?;
            narrowing.warn_of_former_names(api, &wanted.spec.key);
        }
        if wanted.kind == Kind::Stream {
            return Ok(());
        }

        let checked = configs::check(api, &wanted.part.name, &json!(change.after), false).await;
        checked.map_err(|error| match error.is_about(WEBHOOK_URL) {
            true => error.remedy("correct the URL; or add it to the server's worker.allowed_urls, and restart the server"),
            false => error,
        })?;
        if wanted.kind == Kind::Webhook
            && change.before.is_none()
            && !change.after.contains_key(WEBHOOK_SECRET)
        {
            api.operator().warn(&format!(
                "the requests of {} are not signed; to sign them, add secret:",
                wanted.spec.key
            ));
        }
        Ok(())
    }

    async fn copy(
        &self,
        destination: &DestinationChange<'_>,
        changes: &Changes<'_>,
        endpoint: Option<Endpoint>,
    ) -> Result<Member> {
        let DestinationChange { wanted, change, members, outdated } = destination;
        let kind = self.context.kinds.target(&wanted.url)?;
        let is_new = change.before.is_none();
        // The checks log in with the secrets, and the sink stores the references to them.
        let resolved = self.resolve(&change.after)?;
        let password_key = kind.target(&wanted.url, &())?.password_key();
        let login = WithPassword {
            api: self.context.api,
            password: password_key.and_then(|key| resolved.get(key)),
        };
        let is_own = |key: &String| {
            let is_changed =
                change.before.as_ref().is_none_or(|it| it.get(key) != change.after.get(key));
            (wanted.part.keys.contains_key(key) || is_changed) && key != "name" && key != "topics"
        };
        let mut options = ReplicateOptions::default();
        options.sink_settings = resolved
            .iter()
            .filter(|(key, _)| is_own(key))
            .map(|(key, it)| (key.clone(), json!(it)))
            .collect();
        options.schema = wanted.spec.schema.filter(|_| is_new || members.contains(&"schema"));
        options.overwrite = wanted.spec.overwrite;
        options.is_from_file = overwrite::is_from_file(self.wanted.spec, changes);
        options.was_applied = overwrite::was_applied(self.pipeline, &wanted.part.name);
        options.detach = true;
        let removed = change.keys().into_iter().filter(|key| !change.after.contains_key(key));
        // The target compares the stored lists with the new ones, so those are emptied instead.
        let (lists, mut dropped): (Vec<_>, Vec<_>) =
            removed.partition(|key| wanted.part.cleared.contains(&key.as_str()));
        options.sink_settings.extend(lists.iter().map(|key| (key.clone(), json!(""))));
        dropped.extend(outdated.iter().map(|key| (*key).to_owned()));
        let given = self
            .wanted
            .source
            .keys
            .keys()
            .filter_map(|key| Some((key.clone(), json!(changes.source.after.get(key)?))));
        let mut given = Map::from_iter(given);
        let form = changes.form.ok_or_else(|| {
            refused("the source has no tables to copy".to_owned(), "remove the destination")
        })?;
        let password = form.key(highwater_control::connector::PASSWORD);
        given.extend(changes.source.after.get(password).map(|it| (password.to_owned(), json!(it))));
        let has_definitions = form.kind().has_definitions();
        let source = SharedSource {
            name: self.pipeline.name.clone(),
            form,
            endpoint,
            definitions: self.listing(&changes.source.after)?.filter(|_| has_definitions),
            config: json!(changes.source.after),
            given,
            stored: changes.source.before.as_ref().map(|it| json!(it)),
            named_tables: self
                .wanted
                .spec
                .source
                .selection
                .tables
                .iter()
                .map(|it| it.value.clone())
                .collect(),
        };
        let checked = Member::check(
            &login,
            source,
            (kind, &wanted.url),
            &wanted.part.name,
            options,
            &dropped,
        )
        .await;
        let mut member = checked.map_err(with_login_remedy)?;
        if let Value::Object(config) = member.sink_config() {
            config.retain(|key, _| !lists.contains(key));
            for (key, value) in &change.after {
                let is_kept = config.get(key).is_some_and(|own| {
                    let shown = self
                        .pipeline
                        .member(&wanted.part.name, false)
                        .and_then(|it| it.stored.shown.get(key));
                    [resolved.get(key), shown].into_iter().flatten().any(|same| own == same)
                });
                if is_kept && !dropped.contains(key) {
                    config.insert(key.clone(), json!(value));
                }
            }
        }
        Ok(member)
    }
}

pub(crate) fn resolve(context: Context<'_>, settings: &Settings) -> Result<Settings> {
    context.platform.resolve(settings).map_err(|problems| {
        CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", listed(&problems))
            .about_keys(problems.iter().map(|problem| problem.key.as_str()))
            .remedy("correct the reference, or let the server read it")
    })
}

/// Replaces the remedy of a refused login, which names a command's variables.
fn with_login_remedy(error: CommandError) -> CommandError {
    match error.exit == Exit::Denied && error.code != REJECTED {
        true => error
            .remedy(remedy!["check the url's user, its privileges and password:, then ", RETRY]),
        false => error,
    }
}

/// Adds the settings that the checked targets have derived, for the source and for themselves.
fn adopt_settings(changes: &mut Changes<'_>, copies: &mut [(usize, Member)]) {
    // A renamed table is read again unless every destination follows ids.
    let follows_ids = |(_, copy): &&(usize, Member)| {
        copy.source_settings.get(FOLLOW_IDS_KEY).is_some_and(|it| it == "true")
    };
    let is_unanimous = copies.iter().filter(follows_ids).count() == changes.destinations.len();
    for (index, copy) in copies {
        for (key, value) in &copy.source_settings {
            if key != FOLLOW_IDS_KEY || value != "true" || is_unanimous {
                changes.source.after.insert(key.clone(), plain(value));
            }
        }
        let destination = &mut changes.destinations[*index];
        if !destination.is_empty() {
            let config = copy.sink_config().as_object().into_iter().flatten();
            destination.change.after =
                config.map(|(key, value)| (key.clone(), plain(value))).collect();
        }
    }
}

/// The server's API for an operator who has one target's password.
struct WithPassword<'a> {
    api: &'a dyn Server,
    password: Option<&'a String>,
}

impl Operator for WithPassword<'_> {
    fn report(&self, event: Event<'_>) {
        self.api.operator().report(event);
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.password.filter(|it| name == TARGET_PASSWORD && !it.is_empty()).cloned()
    }
}

#[async_trait(?Send)]
impl Server for WithPassword<'_> {
    fn url(&self) -> &str {
        self.api.url()
    }

    fn operator(&self) -> &dyn Operator {
        self
    }

    async fn send(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        self.api.send(method, path, body).await
    }
}
