//! The steps of `highwater replicate` into a database.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::defaults;
use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_connector::advice;
use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::remedy::Action;
use highwater_database::{Address, SessionKeeper};
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::{Connector, Pipeline, is_set};
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::Permission;
use highwater_pipeline_traits::kind::{
    CutoverLog, CutoverTarget, Draft, ReceivedTables, SchemaLevel, SettingChanges, Settings,
    SinkMatch, Target, TargetCheck, Verifier, VerifyOptions, copied_tables, name_taken, rejected,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy::Choice;
use highwater_pipeline_traits::selection::{Narrowing, qualified, with_present_names};
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::server::configs::changed_keys;
use highwater_pipeline_traits::text::{plain, safe, shell_word};
use highwater_sink_task::selection::{EXCLUDED_TABLES, INCLUDED_TABLES};
use highwater_verify::{Database, Engine, Listed};
use serde_json::{Map, Value};

use super::cutover::{SqlCutover, extension_rows, unlogged_names};
use super::plan::copies::TargetCopies;
use super::plan::evolution::{self, EvolutionChoice};
use super::plan::overwrite::{self, OverwriteGuard, refuse_resumption};
use super::plan::schema::{self, SchemaCopySteps};
use super::plan::{changed_settings, columns, obstacles, review, target_checks, unlisted};
use super::stored::config::{
    LEVEL, SINK_PASSWORD, SINK_URL, TABLE_FORMATS, sink_address, sink_settings, table_format,
};
use super::verify::access;
use super::verify::verifier::UrlVerifier;
use crate::checks::privileges;
use crate::definitions::Copier;
use crate::shared::settings::{ADOPTION, REVIEW_RESULT};
use crate::shared::target::Offer;

const KEEPS_CASE: &str = "quote.identifiers";

pub(crate) struct SqlTarget {
    endpoint: Endpoint,
    /// Holds the session that watches the source's definitions.
    keeper: SessionKeeper,
    /// `None` until it is chosen. The sink's schema settings depend on the choice.
    evolution: Option<EvolutionChoice>,
    /// The settings that a new sink needs for this database. `None` unless it has been examined,
    /// which shows that the operator can log in.
    needed_settings: Option<Vec<(&'static str, &'static str)>>,
    /// Whether the user may disable foreign key checks.
    may_bypass_links: bool,
    /// Whether a new sink takes over the target's tables.
    adopts_tables: bool,
    /// `None` if no definitions are copied, or if that is left to the sink.
    schema: Option<SchemaCopySteps>,
    copier: Option<Copier>,
    /// The PostgreSQL source whose routines are copied.
    routine_source: Option<Address>,
    /// The source, and the pipeline for whose cut-over its state is recorded.
    recorded_source: Option<(Endpoint, Pipeline)>,
    /// Whether the source connector is new, so that no rename can have escaped its rules yet.
    is_source_new: bool,
    /// The sink's own selection, as of the last step that needed it.
    narrowing: Narrowing,
    /// The guard whose checks the sink has passed. It is kept until `use_consent` records its grants.
    guard: Option<OverwriteGuard>,
    /// The existing tables that `use_consent` offers to the sink.
    offers: Vec<(highwater_verify::TableName, Offer)>,
    /// The stored sink's configuration, including the settings that a file has removed.
    previous: Option<Value>,
    /// The next value of [`REVIEW_RESULT`].
    reviewed: Option<String>,
}

impl SqlTarget {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            keeper: SessionKeeper::default(),
            evolution: None,
            needed_settings: None,
            may_bypass_links: false,
            adopts_tables: false,
            schema: None,
            copier: None,
            routine_source: None,
            recorded_source: None,
            is_source_new: false,
            narrowing: Narrowing::default(),
            guard: None,
            offers: Vec::new(),
            previous: None,
            reviewed: None,
        }
    }

    fn schema_of(&self, draft: &Draft, configs: [&Value; 2]) -> Option<SchemaCopySteps> {
        if let Some(reader) = &draft.definitions {
            return SchemaCopySteps::of_connector(reader, &self.endpoint, configs, &self.narrowing);
        }
        SchemaCopySteps::of([draft.source.as_ref()?, &self.endpoint], configs, &self.narrowing)
    }

    /// Decides which constants the definitions of a copy with a mask or a `where` may have.
    async fn review_definitions(
        &mut self,
        api: &dyn Server,
        draft: &Draft,
    ) -> Result<(), CommandError> {
        let sink = self.config(draft)?;
        let shape = schema::shape_of(&sink);
        if shape.has_masks() || shape.has_filters() {
            self.narrowing = Narrowing::load(api, &draft.name, &sink).await?;
            if let Some(schema) = self.schema_of(draft, [&draft.source_config, &sink]) {
                let stored = draft.stored_sink.as_ref().unwrap_or(&Value::Null);
                self.reviewed = review::run(api.operator(), &schema, stored, &sink).await;
            }
        }
        Ok(())
    }

    /// Prepares the steps that create the target's schema.
    async fn load_schema(&mut self, api: &dyn Server, draft: &Draft) -> Result<(), CommandError> {
        self.narrowing = draft.narrowing(api).await?;
        let source_config = with_present_names(api, &draft.name, &draft.source_config).await?;
        self.schema = self.schema_of(draft, [&source_config, &draft.sink_config]);

        let pipeline = Pipeline::new(
            Connector::new(&draft.name, source_config),
            Connector::new(&draft.sink, draft.sink_config.clone()),
        );
        self.recorded_source = draft.source.clone().map(|source| (source, pipeline));

        let has_routines = |source: &&Endpoint| {
            [source.engine, self.endpoint.engine] == [Engine::Postgres; 2]
                && is_set(&draft.sink_config, LEVEL, "full")
                && draft.options.reverses.is_none()
        };
        self.routine_source =
            draft.source.as_ref().filter(has_routines).map(|it| it.address().clone());
        Ok(())
    }

    /// Returns a new pipeline's values of the settings that a file no longer gives. The connector's
    /// own defaults differ from them.
    fn restored_defaults(&self, draft: &Draft) -> Map<String, Value> {
        let (Some(before), Some(kept)) = (&self.previous, &draft.stored_sink) else {
            return Map::new();
        };
        let format = self.endpoint.table_format(draft.source.as_ref());

        let mut defaults = obstacles::NEW_SINK.to_vec();
        defaults.push(obstacles::NEW_SINK_OF_FILE);
        defaults.extend([(evolution::KEY, evolution::FOLLOW), (obstacles::SUSPEND_KEY, "true")]);
        defaults.extend(format.as_deref().map(|format| (TABLE_FORMATS[1], format)));
        if draft.source.is_some() {
            defaults.push((LEVEL, "tables"));
        }

        // A default applies only to a setting that the stored sink had, and that the file has removed.
        defaults.retain(|(key, _)| kept[key].is_null() && !before[key].is_null());
        defaults.into_iter().map(|(key, value)| (key.to_owned(), value.into())).collect()
    }

    /// Keeps the schema of the stored sink. Only a command may name another one, and gets a warning.
    fn keep_schema(&mut self, operator: &dyn Operator, draft: &Draft) -> Result<(), CommandError> {
        let Some(stored) = draft.stored_sink.as_ref().and_then(sink_settings) else {
            return Ok(());
        };
        let schema_of = |it: &Endpoint| it.schema().unwrap_or_else(|| "public".to_owned());
        let wanted = schema_of(&self.endpoint);
        // The operator `&()` discards the warning, because a remote caller gets the error below instead.
        self.endpoint.keep_schema_of(stored, if operator.is_local() { operator } else { &() });

        let kept = schema_of(&self.endpoint);
        if operator.is_local() || wanted == kept {
            return Ok(());
        }

        Err(rejected(
            &format!("the copy cannot move from schema {kept} to {wanted}"),
            "restore the url; or, to copy the tables again, give the destination another name",
        ))
    }

    /// Rejects the changed settings that cannot be carried out, and plans the rebuilds for the others.
    fn check_changes(
        &self,
        operator: &dyn Operator,
        draft: &mut Draft,
        after: &Value,
        copied: &BTreeSet<String>,
    ) -> Result<(), CommandError> {
        let Some(before) = &self.previous else { return Ok(()) };
        let changes = SettingChanges {
            operator,
            definition: crate::shared::settings::keys::highwater(),
            before,
            after,
        };
        let is_partitioned = |it: &Listed| it.is_partitioned || !it.ancestors.is_empty();
        let mut partitioned = draft.tables.iter().flatten().filter(|it| is_partitioned(it));
        let keeps_partitions = partitioned.any(|it| copied.contains(&qualified(&it.name)))
            && self
                .schema_of(draft, [&draft.source_config, after])
                .is_some_and(|schema| schema.is_dumped());

        if let Some(key) = changed_settings::check(&changes, keeps_partitions)? {
            changes.rebuild(draft, key, copied.iter().cloned());
        }
        Ok(())
    }

    /// Returns true if the source's definitions can be given lower-case names.
    fn may_fold(&self, draft: &Draft) -> bool {
        let folding = [Engine::MySql, Engine::Postgres];
        draft.source.as_ref().is_none_or(|source| [source.engine, self.endpoint.engine] == folding)
    }

    /// Restricts the access to the copied routines whose execution is restricted in the source.
    async fn close_routines(&self) -> Result<(), CommandError> {
        let Some(address) = &self.routine_source else { return Ok(()) };
        let mut source = Database::connect(address, "source", STATEMENT_TIMEOUT).await?;
        let mut writer = self.endpoint.connect_writable(STATEMENT_TIMEOUT).await?;
        Ok(privileges::close_routines(&mut source, &mut writer).await?)
    }

    /// Records the facts about the source with which a cut-over compares it. A failure does not stop
    /// the replication, because a cut-over without the records warns or asks for consent.
    async fn record_source(&self, operator: &dyn Operator, is_new: bool) {
        let Some((source, pipeline)) = &self.recorded_source else { return };
        let endpoints = [source, &self.endpoint];
        let recorded = async {
            if is_new && self.is_source_new {
                unlogged_names::record(endpoints, &pipeline.sink.name).await?;
            }
            access::record_privileges(endpoints, pipeline, &self.narrowing, is_new, |_| false).await
        };

        let warnings = Box::pin(recorded).await.unwrap_or_else(|error| {
            vec![format!("the source's state was not recorded for a cut-over: {}", error.what)]
        });
        for warning in &warnings {
            operator.warn(&safe(warning));
        }
    }

    /// Gives a full copy the rows that users have added to the tables of extensions. A failure does
    /// not stop the replication, because a cut-over copies them again.
    async fn copy_extension_rows(&self, operator: &dyn Operator) {
        let Some((source, pipeline)) = &self.recorded_source else { return };
        // These rows do not pass the sink, so its rules could not hide them.
        let sink = &pipeline.sink.config;
        if !is_set(sink, LEVEL, "full") || !schema::shape_of(sink).is_empty() {
            return;
        }

        let copy = extension_rows::copy([source, &self.endpoint], pipeline, &self.narrowing, false);
        match Box::pin(copy).await {
            Ok(differences) => {
                for difference in differences {
                    operator.warn(&safe(difference.text()));
                }
            }
            Err(error) => {
                operator.warn(&format!("the rows of extensions were not copied: {}", error.what))
            }
        }
    }

    /// Returns the settings for names in lower case, unless the sink already writes other names.
    fn lower_case_settings(&self, draft: &Draft) -> Result<Map<String, Value>, CommandError> {
        if !self.may_fold(draft) {
            let what = "--lower-case-names does not apply to PostgreSQL sources, or within MySQL";
            return Err(CommandError::usage(what).remedy("omit --lower-case-names"));
        }

        let mut settings = vec![(KEEPS_CASE, "false")];
        if self.endpoint.engine == Engine::MySql {
            settings.push(("table.name.lowercase", "true"));
        }

        let lacks_a_setting =
            |stored: &Value| settings.iter().any(|(key, it)| !is_set(stored, key, it));
        if draft.stored_sink.as_ref().is_some_and(lacks_a_setting) {
            let what = format!("connector {} already writes the source's names", draft.sink);
            return Err(name_taken(what, "omit --lower-case-names"));
        }
        Ok(settings.into_iter().map(|(key, value)| (key.to_owned(), value.into())).collect())
    }

    /// Tells the operator of a new pipeline from Oracle or SQL Server which choices there are.
    fn offer_choices(&self, operator: &dyn Operator, draft: &Draft, sink: &Value) {
        if draft.definitions.is_none() {
            return;
        }
        if draft.options.schema.is_none() {
            let full = operator.wording(Choice::SchemaLevel(SchemaLevel::Full).into());
            operator.note(&format!("To copy those too, add {full}."));
        }

        if self.endpoint.engine == Engine::Postgres && !is_set(sink, KEEPS_CASE, "false") {
            operator.note(&format!(
                "Names keep their case, so PostgreSQL needs quotes around those with capitals. A new \
                 pipeline with {} avoids that.",
                operator.wording(Choice::LowerCaseNames.into())
            ));
        }
    }

    fn config(&self, draft: &Draft) -> Result<Value, CommandError> {
        let name = &draft.sink;
        let stored = draft.stored_sink.as_ref();
        let keys = [
            ("name", name.as_str()),
            ("connector.class", "SqlSink"),
            ("topics", &draft.trail),
            (SINK_URL, &self.endpoint.url(false)),
            ("connection.username", self.endpoint.part("user")),
            (SINK_PASSWORD, self.endpoint.part("password")),
        ];

        let keys = keys.into_iter().filter(|(_, value)| !value.is_empty());
        let mut config: Map<_, _> = stored.and_then(Value::as_object).cloned().unwrap_or_default();
        config.extend(keys.map(|(key, value)| (key.to_owned(), value.into())));
        if let Some(format) = self.endpoint.table_format(draft.source.as_ref())
            && stored.is_none()
        {
            config.insert(TABLE_FORMATS[1].to_owned(), format.into());
        }

        config.extend(self.restored_defaults(draft));
        let needed = self.needed_settings.iter().flatten();
        config.extend(needed.map(|(key, value)| ((*key).to_owned(), (*value).into())));
        if self.evolution.is_some_and(|evolution| evolution.sets_sink) {
            config.insert(evolution::KEY.to_owned(), evolution::FOLLOW.into());
        }

        if self.adopts_tables {
            config.insert(ADOPTION.to_owned(), "true".into());
        }
        if draft.options.lower_case_names {
            config.extend(self.lower_case_settings(draft)?);
        }

        config.extend(self.reviewed.clone().map(|it| (REVIEW_RESULT.to_owned(), it.into())));
        config.extend(draft.options.sink_settings.clone());

        let mut config = Value::from(config);
        let source = draft.source.as_ref();
        if (source.is_some() || draft.definitions.is_some()) && self.evolution.is_some() {
            let request = schema::SchemaRequest {
                level: draft.options.schema,
                is_sink_new: stored.is_none(),
                may_fold: self.may_fold(draft),
                may_bypass_links: self.may_bypass_links,
                source,
                config: &draft.source_config,
                given: &draft.source_given,
            };
            request.configure(&mut config)?;
        }

        let is_another_pipeline = |stored: &Value| {
            ["connector.class", "topics"].iter().any(|key| stored[key] != config[key])
                || sink_address(stored) != sink_address(&config)
        };
        if stored.is_some_and(is_another_pipeline) {
            let what = format!("connector {name} already exists, with another trail or target");
            let patch =
                advice!("if the target has moved: {}", Action::set(SINK_URL, "URL").of(name));
            return Err(name_taken(what, &patch));
        }
        Ok(config)
    }
}

/// Names the columns that may not fit, for a command whose source's connector reads the definitions.
async fn warn_of_types(
    operator: &dyn Operator,
    draft: &Draft,
    sink: &Value,
) -> Result<(), CommandError> {
    let Some(reader) = &draft.definitions else { return Ok(()) };
    if !operator.is_local() {
        return Ok(());
    }

    match reader.read(operator, &draft.source_config, Detail::Columns).await {
        Ok(definitions) => columns::warn_of_types(operator, draft, sink, &definitions),
        // Only the server needs to reach the source.
        Err(error) => {
            operator.note(&format!("Types are not checked, because {}.", error.what));
            Ok(())
        }
    }
}

#[async_trait(?Send)]
impl Target for SqlTarget {
    fn url(&self) -> String {
        self.endpoint.url(true)
    }

    fn label(&self) -> String {
        let [host, port, database] = self.endpoint.place();
        format!("{database} at {host}:{port}")
    }

    fn password_key(&self) -> Option<&'static str> {
        Some(SINK_PASSWORD)
    }

    fn permissions(&self) -> Vec<Permission> {
        Vec::new()
    }

    fn address_settings(&self) -> Settings {
        Settings::from([(SINK_URL.to_owned(), self.endpoint.url(false))])
    }

    async fn has_checkpoint(
        &mut self,
        operator: &dyn Operator,
        sink: &str,
    ) -> Result<Option<bool>, CommandError> {
        let mut target = self.endpoint.connect(operator, STATEMENT_TIMEOUT).await?;
        super::stored::rules::has_checkpoint(&mut target, sink).await.map(Some)
    }

    fn sink_match(&self, sink: &Value) -> SinkMatch {
        match sink_address(sink) {
            Some(place) if place == self.endpoint.place() => SinkMatch::Exact,
            Some([.., database]) if database == self.endpoint.part("dbname") => SinkMatch::SameName,
            _ => SinkMatch::No,
        }
    }

    fn verifier(
        &self,
        source: &Endpoint,
        options: &VerifyOptions,
    ) -> Result<Box<dyn Verifier>, CommandError> {
        Ok(Box::new(UrlVerifier::new(source, self.endpoint.clone(), options)?))
    }

    fn row_verifier(&self, options: &VerifyOptions) -> Result<Box<dyn Verifier>, CommandError> {
        Ok(Box::new(UrlVerifier::new(None, self.endpoint.clone(), options)?))
    }

    fn cutover<'a>(
        &self,
        source: &Endpoint,
        log: &'a CutoverLog<'a>,
        timeout: Duration,
    ) -> Option<Box<dyn CutoverTarget + 'a>> {
        Some(Box::new(SqlCutover {
            source: source.clone(),
            target: self.endpoint.clone(),
            log,
            timeout,
            narrowing: Narrowing::default(),
            ignored: highwater_verify::CopyOptions::default(),
            uncreated: std::cell::RefCell::default(),
        }))
    }

    async fn counter_statements(
        &mut self,
        operator: &dyn Operator,
        source: &Definitions,
        sink: &Value,
    ) -> Result<Vec<String>, CommandError> {
        let name = sink["name"].as_str();
        schema::counter_statements(operator, &mut self.endpoint, source, name).await
    }

    async fn preview(
        &mut self,
        operator: &dyn Operator,
        draft: &Draft,
    ) -> Result<Option<String>, CommandError> {
        let mut target = self.endpoint.connect(operator, STATEMENT_TIMEOUT).await?;
        self.may_bypass_links = schema::may_bypass_links(&mut target).await;
        access::check_role_map(operator, draft, &mut target).await?;
        self.evolution = Some(EvolutionChoice { sets_sink: true, ..EvolutionChoice::default() });
        let sink = self.config(draft)?;
        self.narrowing = Narrowing::new(&sink, &[])?;
        let sql = match self.schema_of(draft, [&draft.source_config, &sink]) {
            Some(schema) => Some(schema.preview(operator).await?),
            None => None,
        };

        Box::pin(warn_of_types(operator, draft, &sink)).await?;
        Ok(sql)
    }

    async fn allow_overwrite(
        &mut self,
        operator: &dyn Operator,
        code: Option<&str>,
    ) -> Result<(), CommandError> {
        Box::pin(overwrite::allow(operator, &mut self.endpoint, code)).await
    }

    async fn source_settings(
        &mut self,
        api: &dyn Server,
        draft: &Draft,
    ) -> Result<Map<String, Value>, CommandError> {
        self.keep_schema(api.operator(), draft)?;
        self.adopts_tables = evolution::adopts_tables(draft)?;
        if draft.stored_sink.is_some() {
            self.previous = Client::new(api).config(&draft.sink).await?;
        }

        let configs = evolution::Configs {
            source: &draft.source_config,
            sink: &self.config(draft)?,
            is_source_new: draft.stored_source.is_none(),
            is_sink_new: draft.stored_sink.is_none(),
            is_source_setting_given: draft.source_given.contains_key(FOLLOW_IDS_KEY),
        };

        let chosen = self.evolution.insert(EvolutionChoice::choose(api, &configs).await?);
        let setting = |follows: bool| (FOLLOW_IDS_KEY.to_owned(), follows.to_string().into());
        let mut settings = Map::from_iter(chosen.consumers_follow_ids.map(setting));
        if chosen.applies_defaults && !draft.source_given.contains_key(defaults::KEY) {
            settings.insert(defaults::KEY.to_owned(), "true".into());
        }
        Ok(settings)
    }

    fn is_sink_current(&self, draft: &Draft) -> Result<bool, CommandError> {
        let config = self.config(draft)?;
        Ok(draft
            .stored_sink
            .as_ref()
            .is_some_and(|stored| changed_keys(&config, stored, SINK_PASSWORD).is_empty()))
    }

    async fn examine(&mut self, api: &dyn Server, draft: &mut Draft) -> Result<(), CommandError> {
        let sink = self.config(draft)?;
        let mut connectors = Client::new(api).connectors().await?;
        if let Some(forward) = &draft.options.reverses {
            connectors.retain(|connector| connector.name != *forward);
        }

        if let Some(source) = &draft.source {
            target_checks::reject_cycle(&connectors, source, &self.endpoint)?;
        }

        let mut target = self.endpoint.connect(api.operator(), STATEMENT_TIMEOUT).await?;
        let mut guard =
            OverwriteGuard::open(api, &mut target, &self.endpoint, &self.label(), draft).await?;
        self.may_bypass_links = schema::may_bypass_links(&mut target).await;

        let mut source = draft.select_tables(api).await?;
        let copied = copied_tables(api, draft).await?;
        self.check_changes(api.operator(), draft, &sink, &copied)?;

        access::check_role_map(api.operator(), draft, &mut target).await?;
        let stored = draft.stored_sink.as_ref().unwrap_or(&Value::Null);
        let narrowing = Narrowing::load(api, &draft.name, &sink).await?;
        let earlier_narrowing = Narrowing::load(api, &draft.name, stored).await?;
        let format = table_format(&sink);
        let has_same_names =
            draft.stored_sink.as_ref().is_some_and(|stored| table_format(stored) == format);
        let is_growing = draft.stored_sink.is_some() && !api.operator().is_local();
        let setup = target_checks::CheckSetup {
            config: &draft.source_config,
            earlier: if has_same_names { draft.stored_source.as_ref() } else { None },
            earlier_narrowing: &earlier_narrowing,
            narrowing: &narrowing,
            sink: &draft.sink,
            format: format.as_deref(),
            follows: evolution::follows(&sink),
            is_reversal: draft.options.reverses.is_some(),
            may_overwrite: draft.options.overwrite,
            folds_names: target.engine == Engine::Postgres && is_set(&sink, KEEPS_CASE, "false"),
            new_sink: if draft.stored_sink.is_none() { Some(&sink) } else { None },
            growing_sink: if is_growing { Some(&sink) } else { None },
        };

        let selection = unlisted::WriteScope {
            tables: &draft.named_tables,
            is_unchanged: setup.earlier.is_some()
                && !draft.has_other_tables
                && [INCLUDED_TABLES, EXCLUDED_TABLES].iter().all(|key| stored[key] == sink[key]),
        };

        let checked = match &mut source {
            Some(source) => {
                let tables = draft.tables.as_deref().unwrap_or_default();
                target_checks::check_target(source, &mut target, tables, &setup, &mut guard).await?
            }
            None => unlisted::check_target(&mut target, &setup, &selection, &mut guard).await?,
        };
        let mut offered = checked.offered;
        if let Some(received) = ReceivedTables::read(api, draft, source.as_mut()).await? {
            if source.is_none() {
                offered.retain_copies_of(received.tables.keys());
            }
            columns::check(api.operator(), draft, &sink, &mut target, &received, &copied).await?;
        }

        self.guard = Some(guard);
        offered.warn(api.operator());
        self.offers = offered.offers;
        let mut needed = checked.sink_settings;
        if draft.options.isolates_tables && draft.stored_sink.is_none() {
            needed.push(obstacles::NEW_SINK_OF_FILE);
        }
        self.needed_settings = Some(needed);
        draft.missing_from_copy = checked.earlier_copy.missing;
        if !checked.earlier_copy.orphans.is_empty() {
            api.operator().warn(&format!(
                "these tables of the target keep their rows, because the source has dropped them or \
                 they are not selected: {}",
                safe(obstacles::listed(&checked.earlier_copy.orphans))
            ));
        }
        Box::pin(self.review_definitions(api, draft)).await
    }

    fn sink_config(&self, _operator: &dyn Operator, draft: &Draft) -> Result<Value, CommandError> {
        self.config(draft)
    }

    async fn check_sink(&mut self, api: &dyn Server, draft: &Draft) -> Result<(), CommandError> {
        draft.validate_sink(api).await?;
        if draft.stored_sink.is_none() && draft.options.schema.is_none() {
            match draft.source {
                Some(_) => schema::note_conflict(api.operator(), &draft.source_config, &draft.sink_config),
                None => api.operator().note(
                    "New tables get only their columns and primary key, and no indexes, defaults or constraints.",
                ),
            }
        }

        if draft.stored_sink.is_none() {
            self.offer_choices(api.operator(), draft, &draft.sink_config);
        }

        let shape = schema::shape_of(&draft.sink_config);
        if !shape.is_empty() && draft.stored_sink.as_ref().map(schema::shape_of) != Some(shape) {
            self.narrowing = Narrowing::load(api, &draft.name, &draft.sink_config).await?;
            if let Some(schema) = self.schema_of(draft, [&draft.source_config, &draft.sink_config])
            {
                Box::pin(schema.note_left_out(api.operator())).await;
            }
        }
        Ok(())
    }

    async fn earlier_rules(
        &mut self,
        operator: &dyn Operator,
    ) -> Result<Vec<String>, CommandError> {
        super::stored::rules::read(&mut self.endpoint.connect(operator, STATEMENT_TIMEOUT).await?)
            .await
    }

    async fn before_creation(
        &mut self,
        api: &dyn Server,
        draft: &mut Draft,
    ) -> Result<(), CommandError> {
        self.is_source_new = draft.stored_source.is_none();
        let is_examined = self.needed_settings.is_some();

        if draft.options.until_caught_up && !is_examined {
            match self.endpoint.connect(api.operator(), STATEMENT_TIMEOUT).await {
                Ok(mut target) => {
                    refuse_resumption(&mut target, &self.endpoint, &draft.sink).await?
                }
                Err(error) if schema::is_copied(&draft.sink_config) => return Err(error),
                // Only the schema copy needs the operator to have a login.
                Err(_) => {}
            }
        }

        if is_examined || draft.options.until_caught_up {
            self.load_schema(api, draft).await?;
        }

        // A failure of pg_dump must leave nothing behind.
        if let Some(schema) = &self.schema
            && (draft.stored_sink.is_none() || draft.options.schema.is_some())
        {
            self.copier = Some(schema.copier(api.operator()).await?);
        }

        if draft.stored_sink.is_none() {
            Box::pin(warn_of_types(api.operator(), draft, &draft.sink_config)).await?;
        }
        Ok(())
    }

    async fn use_consent(&mut self) -> Result<(), CommandError> {
        match self.guard.take() {
            Some(guard) => {
                Box::pin(guard.record(std::mem::take(&mut self.offers), self.schema.is_some()))
                    .await
            }
            None => Ok(()),
        }
    }

    async fn prepare(&mut self, api: &dyn Server, draft: &Draft) -> Result<(), CommandError> {
        let Some(schema) = &self.schema else { return Ok(()) };
        let copier = match self.copier.take() {
            Some(copier) => copier,
            None => schema.copier(api.operator()).await?,
        };
        schema.prepare(api.operator(), &copier, draft.options.detach).await?;
        self.copy_extension_rows(api.operator()).await;
        self.record_source(api.operator(), true).await;
        self.close_routines().await
    }

    fn verify_flags(&self, sink: &Value) -> Option<String> {
        let format =
            table_format(sink).map(|format| format!(" --table-format {}", shell_word(&format)));
        // A comparison ignores padding by default.
        let is_rule = |key: &str| key.starts_with("convert.") && key != "convert.char.padding";
        let rules = sink.as_object().into_iter().flatten().filter(|(key, _)| is_rule(key));
        let rules = rules.map(|(key, value)| {
            format!(" --sink-set {}", shell_word(&format!("{key}={}", plain(value))))
        });
        Some(format.into_iter().chain(rules).collect())
    }

    fn copies<'a>(&'a mut self, draft: &'a Draft) -> Box<dyn TargetCheck + 'a> {
        let copies =
            TargetCopies::new(&mut self.endpoint, &draft.source_config, &draft.sink_config);
        Box::new(copies.of_new_sink(draft.stored_sink.is_none()))
    }

    fn has_deferred_work(&self) -> bool {
        self.schema.is_some()
    }

    async fn finish_copy(&self, operator: &dyn Operator) -> Result<(), CommandError> {
        let Some(schema) = &self.schema else { return Ok(()) };
        self.copy_extension_rows(operator).await;
        schema.finish_copy(operator).await?;
        self.record_source(operator, false).await;
        self.close_routines().await
    }

    async fn finish_stored_copy(
        &mut self,
        api: &dyn Server,
        draft: &Draft,
    ) -> Result<Vec<String>, CommandError> {
        self.load_schema(api, draft).await?;
        let Some(schema) = &self.schema else { return Ok(Vec::new()) };

        self.copy_extension_rows(api.operator()).await;
        let rejected = schema.finish_unattended(&draft.sink).await?;
        self.close_routines().await?;
        self.record_source(api.operator(), false).await;
        Ok(rejected)
    }

    async fn digest_definitions(
        &self,
        api: &dyn Server,
        draft: &Draft,
    ) -> Result<Option<String>, CommandError> {
        // The sink follows everything but the views, routines and other objects of such a copy.
        let is_full = is_set(&draft.sink_config, LEVEL, "full");
        match &draft.source {
            Some(source) if is_full && source.engine == self.endpoint.engine => {
                let config = with_present_names(api, &draft.name, &draft.source_config).await?;
                schema::digest_source(&self.keeper, source, &config).await.map(Some)
            }
            _ => Ok(None),
        }
    }
}
