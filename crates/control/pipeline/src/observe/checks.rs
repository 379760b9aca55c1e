//! Checks a change against the server and the databases, before anything is changed.

use std::collections::BTreeMap;

use highwater_api::topics::TopicList;
use highwater_cdc::rules::ReplacingWebhook;
use highwater_connector::definitions::Detail;
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_pipeline_traits::kind::{DefinitionReader, REJECTED, Settings, setting};
use highwater_pipeline_traits::remedy::{RETRY, Remedy};
use highwater_pipeline_traits::selection::{Narrowing, selectable_tables, with_present_names};
use highwater_pipeline_traits::server::findings::prerequisites;
use highwater_pipeline_traits::server::{Server, configs, fetch, url_flag};
use highwater_pipeline_traits::text::shell_word;
use serde_json::json;

use super::catalog::OfferedCatalog;
use super::copy::CheckedCopy;
use super::obstacles::FileObstacles;
use super::renames;
use crate::model::intent::PublicationChange;
use crate::model::pipeline::{Kind, Pipeline};
use crate::model::selection::Lists;
use crate::model::{Context, refused, settings_of};
use crate::plan::changes::{Change, Changes, DestinationChange};
use crate::plan::copies::overlap::refuse_overlap;
use crate::plan::formats::refuse_unreadable;
use crate::plan::names::{Catalog, Column, confirm};
use crate::plan::wanted::{CLASS, WEBHOOK_URL, Wanted, WantedPart};
use crate::plan::{defaults, described};
use crate::source::check_connector;
use crate::source::plan::{EXCLUDED_TABLES, SourceConfigBuilder};
use crate::webhook::generated_secret;

type Result<T> = std::result::Result<T, CommandError>;

/// The results of the checks.
#[derive(Default)]
pub(crate) struct CheckResults {
    pub(crate) catalog: Option<Catalog>,
    pub(crate) copies: Vec<CheckedCopy>,
    /// The tables whose existing rows do not obey a sink's new rules, by the sink's name.
    pub(crate) reshaped: BTreeMap<String, Vec<String>>,
    pub(crate) publication: Option<PublicationChange>,
}

pub(crate) struct Checks<'a> {
    pub(crate) context: Context<'a>,
    pub(crate) wanted: &'a Wanted<'a>,
    pub(crate) pipeline: &'a Pipeline,
}

impl Checks<'_> {
    /// Runs the checks, and adds to `changes` the settings that the targets need.
    pub(crate) async fn run(&self, changes: &mut Changes<'_>) -> Result<CheckResults> {
        let is_new = |it: &DestinationChange<'_>| {
            it.change.before.is_none() || self.is_starting(&it.wanted.part)
        };
        let changes_selection = |change: &Change, form| {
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
        let has_other_tables = changes_selection(&changes.source, changes.form);
        let needs_catalog = has_other_tables
            || changes
                .destinations
                .iter()
                .any(|it| is_new(it) || changes_selection(&it.change, None) || is_changed_copy(it));

        refuse_unreadable(self.context.kinds, self.wanted.spec, changes)?;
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
        let mut checked = CheckResults::default();
        if needs_catalog {
            endpoint = self.endpoint(&changes.source.after)?;
            checked.catalog = self.read_catalog(endpoint.clone(), changes).await?;
            let catalog = checked.catalog.as_ref();
            let renames =
                Box::pin(renames::read(self.context.api, &self.pipeline.name, changes, catalog))
                    .await?;
            changes.renames = renames;
        }
        if let Some(catalog) = &checked.catalog {
            let dropped = Box::pin(self.dropped_waiting_tables(changes)).await?;
            confirm(self.wanted, changes, catalog, &dropped)?;
        }

        let mut obstacles = FileObstacles::default();
        if is_source_changed && let Err(error) = self.check_source(changes).await {
            obstacles =
                Box::pin(self.source_obstacle(error, changes, checked.catalog.is_some())).await?;
        }

        // This follows the source's check, so that a wrong password fails only one login.
        Box::pin(self.confirm_described(changes)).await?;
        let unmet = Box::pin(self.unmet_needs(changes)).await?;
        Box::pin(self.confirm_rules(changes)).await?;
        checked.reshaped = Box::pin(self.confirm_shapes(changes, &unmet)).await?;
        Box::pin(self.add_unmet_needs(&mut obstacles, changes, &unmet)).await;

        for destination in &changes.destinations {
            let part = &destination.wanted.part;
            let is_copy = destination.wanted.kind == Kind::Copy;
            self.note_generated_secret(destination);
            // A table that joins must not overwrite rows that somebody else has put into a target.
            if destination.is_empty() && !is_new(destination) && !(is_copy && has_other_tables) {
                continue;
            } else if !is_copy && unmet.concerns(&destination.wanted.spec.key) {
                // The server would reject it for the same reason, and hide the other obstacles.
                continue;
            } else if !is_copy {
                match self.check_sink(destination).await {
                    // The server has judged the webhook by the stored source.
                    Err(error)
                        if error.is_about(ReplacingWebhook::KEY)
                            && changes.restores_whole_rows() => {}
                    result => result.map_err(|error| self.located(part, error))?,
                }
                continue;
            }
            if endpoint.is_none() {
                endpoint = self.endpoint(&changes.source.after)?;
            }
            let copy = Box::pin(self.copy(destination, changes, endpoint.clone())).await;
            let reshaped = checked.reshaped.get(&part.name).map_or(&[][..], Vec::as_slice);
            let copy = copy.and_then(|copy| copy.rebuilding(reshaped, changes.form));
            match copy {
                Ok(copy) => checked.copies.push(copy),
                Err(error) => {
                    let error = Box::pin(self.with_identity_offer(error, changes)).await;
                    obstacles.add_target(self.located(part, error))?;
                }
            }
        }
        obstacles.refuse()?;

        let needs: Vec<_> = checked.copies.iter().map(|copy| &copy.source_settings).collect();
        changes.source.after.extend(defaults::for_copies(&needs, changes.destinations.len()));
        for CheckedCopy { draft, .. } in &checked.copies {
            changes.set_sink_config(&draft.sink, settings_of(&draft.sink_config));
        }

        let publication = Box::pin(self.publication(changes)).await;
        checked.publication =
            publication.map_err(|error| self.located(&self.wanted.source, error))?;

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

    /// Prefixes an error with the line of the file that has caused it.
    pub(crate) fn located(&self, part: &WantedPart, error: CommandError) -> CommandError {
        self.wanted.spec.locate(part.line_of(&error), error)
    }

    pub(crate) fn resolve(&self, settings: &Settings) -> Result<Settings> {
        resolve(self.context, settings)
    }

    /// Rejects a trail that an earlier connector has filled, because no destination may get that.
    async fn require_unused_trail(&self, changes: &Changes<'_>) -> Result<()> {
        let api = self.context.api;
        let name = shell_word(&self.pipeline.name);
        let Some(trail) = &changes.trail else { return Ok(()) };
        if !topic_exists(api, trail).await? {
            return Ok(());
        }

        let removal = match self.pipeline.record.trail {
            Some(_) => format!("highwater pipeline delete {name}"),
            None => format!("highwater topic delete {} --yes", shell_word(trail)),
        };
        let what = format!(
            "topic {trail} remains from an earlier connector, and its changes would reach the destinations"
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
        // The source's exclusions are confirmed before they apply, and the destinations' names afterwards.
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
                Err(error) if names.iter().any(described::ListEntry::hides) => {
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
        let password = spelling.form.key(highwater_pipeline_traits::connector::PASSWORD);
        let resolved = self.resolve(config);
        let mut secrets = resolved.map_err(|error| self.located(&self.wanted.source, error))?;
        // Keep the password, and the values that references have supplied.
        secrets.retain(|key, value| key == password || config.get(key) != Some(&*value));
        Ok(Some(reader.with_secrets(secrets)))
    }

    async fn read_catalog(
        &self,
        endpoint: Option<Endpoint>,
        changes: &Changes<'_>,
    ) -> Result<Option<Catalog>> {
        let Some(mut endpoint) = endpoint else { return Ok(None) };
        let operator = self.context.api.operator();
        let read = async {
            let config = json!(changes.source.after);
            let tables = selectable_tables(
                &mut endpoint.connect(operator, STATEMENT_TIMEOUT).await?,
                &config,
            )
            .await?;
            let config = with_present_names(self.context.api, &self.pipeline.name, &config).await?;
            let offered = OfferedCatalog::read(operator, &mut endpoint, &config).await?;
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

    /// Has the server check the source's new configuration against its database.
    pub(crate) async fn check_source(&self, changes: &Changes<'_>) -> Result<()> {
        let api = self.context.api;
        let name = &self.pipeline.name;
        let config = json!(changes.source.after);
        let stored = changes.source.before.as_ref().map(|it| json!(it));
        match changes.form {
            Some(form) => {
                check_connector(
                    api,
                    &SourceConfigBuilder::of_connector(name, form, &config),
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

    /// Checks a destination that is not a copy.
    async fn check_sink(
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
        Ok(())
    }

    /// Tells how to read the secret that a change generates for a webhook.
    fn note_generated_secret(
        &self,
        DestinationChange { wanted, change, .. }: &DestinationChange<'_>,
    ) {
        let secret = generated_secret(&change.after);
        let is_new =
            secret.is_some() && secret != change.before.as_ref().and_then(generated_secret);
        if is_new && wanted.spec.secret.is_none() {
            let api = self.context.api;
            let [pipeline, key] = [&self.pipeline.name, &wanted.spec.key].map(|it| shell_word(it));
            api.operator().note(&format!(
                "{key} gets a generated signing secret. To print it afterwards: highwater pipeline \
                 secret {pipeline} --destination {key}{}",
                url_flag(api)
            ));
        }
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
pub(super) fn with_login_remedy(error: CommandError) -> CommandError {
    match error.exit == Exit::Denied && error.code != REJECTED {
        true => {
            let in_file =
                format!("check the url's user, its privileges and password:, then {RETRY}");
            let remedy = Remedy::either(in_file, error.details.remedy.form.clone());
            error.remedy(remedy)
        }
        false => error,
    }
}

/// Returns true if the log has a topic of this name that the caller may see.
pub(crate) async fn topic_exists(api: &dyn Server, name: &str) -> Result<bool> {
    let list: TopicList = fetch(api, "/highwater/v1/topics").await?;
    Ok(list.topics.iter().any(|topic| topic.name == name))
}
