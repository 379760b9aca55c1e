//! Checks and starts one copy of a source connector that has several destinations.

use highwater_connector::UrlForm;
use highwater_control::endpoint::Endpoint;
use highwater_control::error::CommandError;
use highwater_control::kind::{DefinitionReader, Draft, ReplicateOptions, Target, TargetKind};
use highwater_control::server::{Server, existing, path};
use highwater_control::text::plain;
use serde_json::{Map, Value};

use super::launch::{Created, Launch};
use super::options;
use crate::source::plan::{Plan, TABLES, TRAIL};

/// The source connector, as it will be when its destinations start.
#[derive(Clone)]
pub(crate) struct SharedSource {
    pub(crate) name: String,
    pub(crate) form: &'static dyn UrlForm,
    /// The database with its login, if it can be queried.
    pub(crate) endpoint: Option<Endpoint>,
    /// The reader of its definitions, if it has one instead.
    pub(crate) definitions: Option<DefinitionReader>,
    pub(crate) config: Value,
    /// The settings that the operator has chosen.
    pub(crate) given: Map<String, Value>,
    /// The configuration before the change.
    pub(crate) stored: Option<Value>,
    /// The tables as the operator named them.
    pub(crate) named_tables: Vec<String>,
}

/// Reads the records of earlier pipelines' rules, if a new pipeline overwrites their copy.
pub(super) async fn earlier_rules(
    api: &dyn Server,
    draft: &Draft,
    target: &mut dyn Target,
) -> Vec<String> {
    if draft.stored_source.is_some() || !draft.options.overwrite {
        return Vec::new();
    }
    target.earlier_rules(api.operator()).await.unwrap_or_else(|error| {
        api.operator().warn(&format!("an earlier pipeline's rules cannot be read: {}", error.what));
        Vec::new()
    })
}

/// One copy. Call [`Self::check`], and for a new sink [`Self::create`] and [`Self::start`].
pub(crate) struct Member {
    plan: Plan,
    draft: Draft,
    target: Box<dyn Target>,
    /// The settings that the sink needs in the source connector.
    pub(crate) source_settings: Map<String, Value>,
    /// The records of earlier pipelines' rules, if a new pipeline overwrites their copy.
    pub(crate) earlier_rules: Vec<String>,
    created: Option<Created>,
}

impl Member {
    /// Checks the target, and derives the sink's configuration without its `dropped` settings.
    /// Changes nothing.
    pub(crate) async fn check(
        api: &dyn Server,
        source: SharedSource,
        (kind, url): (&dyn TargetKind, &str),
        sink: &str,
        options: ReplicateOptions,
        dropped: &[String],
    ) -> Result<Self, CommandError> {
        let plan = Plan::of_connector(&source.name, source.form, &source.config);
        let mut target = kind.target(url, api.operator())?;
        options::check(&options, plan.form.kind(), &kind.form())?;
        target.accept(&options)?;
        let mut draft = Draft::default();
        draft.options = options;
        draft.source = source.endpoint;
        draft.definitions = source.definitions;
        draft.name = source.name;
        draft.trail = plain(&source.config[plan.key(TRAIL)]);
        let tables = plan.key(TABLES);
        draft.has_other_tables =
            source.stored.as_ref().is_some_and(|stored| stored[tables] != source.config[tables]);
        draft.source_config = source.config;
        draft.source_given = source.given;
        draft.stored_source = source.stored;
        draft.named_tables = source.named_tables;
        sink.clone_into(&mut draft.sink);
        draft.stored_sink = existing(api.get(&path(sink, "/config")).await)?;
        if let Some(Value::Object(stored)) = &mut draft.stored_sink {
            stored.retain(|key, _| !dropped.contains(key));
        }

        let mut source_settings = target.source_settings(api, &draft).await?;
        source_settings.extend(super::table_changes::setting(api.operator(), plan.form, &draft));
        for (key, value) in &source_settings {
            draft.source_config[key] = value.clone();
        }

        target.examine(api, &mut draft).await?;
        draft.sink_config = target.sink_config(api.operator(), &draft)?;
        target.check_sink(api, &draft).await?;
        let earlier_rules = earlier_rules(api, &draft, &mut *target).await;
        Ok(Self { plan, draft, target, source_settings, earlier_rules, created: None })
    }

    /// Returns the selected tables and columns that the copy to be overwritten lacks.
    pub(crate) fn missing_from_copy(&self) -> &[String] {
        &self.draft.missing_from_copy
    }

    /// Returns the sink's configuration, which the caller may still edit.
    pub(crate) const fn sink_config(&mut self) -> &mut Value {
        &mut self.draft.sink_config
    }

    /// Runs the steps whose failure must leave the pipeline unchanged, such as reading the source's
    /// definitions.
    pub(crate) async fn before_creation(&mut self, api: &dyn Server) -> Result<(), CommandError> {
        self.target.before_creation(api, &mut self.draft).await
    }

    /// Uses up the consent to overwrite on which the check has relied. The sink must exist.
    pub(crate) async fn use_consent(&mut self) -> Result<(), CommandError> {
        self.target.use_consent().await
    }

    /// Creates the sink as stopped, and prepares its target. The source connector must exist with
    /// the configuration `source`.
    pub(crate) async fn create(
        &mut self,
        api: &dyn Server,
        source: &Value,
    ) -> Result<(), CommandError> {
        self.draft.source_config = source.clone();
        self.draft.stored_source = Some(source.clone());
        let created = self.launch(api).create().await?;
        self.use_consent().await?;
        if created.is_sink_new {
            self.target.prepare(api, &self.draft).await?;
        }
        self.created = Some(created);
        Ok(())
    }

    /// Starts the sink that [`Self::create`] has created, and the source if it is stopped.
    pub(crate) async fn start(&self, api: &dyn Server) -> Result<(), CommandError> {
        match self.created {
            Some(created) => self.launch(api).start(created).await,
            None => Ok(()),
        }
    }

    fn launch<'a>(&'a self, api: &'a dyn Server) -> Launch<'a> {
        let sink_password_key = self.target.password_key().unwrap_or_default();
        Launch { api, plan: &self.plan, draft: &self.draft, sink_password_key }
    }
}
