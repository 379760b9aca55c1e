//! Checks the target of one copy, and derives its sink's configuration.

use highwater_cdc::baseline::SourceTables;
use highwater_connector::UrlForm;
use highwater_pipeline_traits::connector::{
    Connector, PASSWORD, Pipeline, has_snapshot_rows, is_history, is_set,
};
use highwater_pipeline_traits::endpoint::{Endpoint, TARGET_PASSWORD};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{
    Draft, Needs, ReplicateOptions, Settings, Target, TargetKind,
};
use highwater_pipeline_traits::operator::{Event, Operator};
use highwater_pipeline_traits::remedy::Remedy;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::text::plain;
use highwater_pipeline_traits::{Client, InPlaceChange};
use serde_json::{Map, Value, json};

use super::checks::{Checks, with_login_remedy};
use crate::audit::scope;
use crate::model::{listed, refused, settings_of};
use crate::plan::changes::{Changes, DestinationChange};
use crate::plan::copies::{options, overwrite};
use crate::plan::{defaults, table_changes};
use crate::source::plan::{TABLES, TRAIL};

type Result<T> = std::result::Result<T, CommandError>;

/// A copy with everything that its checks have found so far.
pub(crate) struct CheckedCopy {
    pub(crate) draft: Draft,
    pub(crate) target: Box<dyn Target>,
    pub(super) needs: Needs,
    /// The settings that the sink needs in the source connector.
    pub(crate) source_settings: Map<String, Value>,
    /// The records of earlier pipelines' rules, if a new pipeline overwrites their copy.
    pub(crate) earlier_rules: Vec<String>,
}

impl CheckedCopy {
    /// Rejects the options that do not apply, without contacting anything.
    pub(super) fn new(
        operator: &dyn Operator,
        form: &dyn UrlForm,
        kind: &dyn TargetKind,
        target: Box<dyn Target>,
        options: ReplicateOptions,
    ) -> Result<Self> {
        options::check(operator, &options, form.kind(), &kind.form())?;
        target.accept(&options)?;

        let needs = defaults::needs_of(Some(kind), &settings_of(&json!(options.sink_settings)));
        let draft = Draft { options, ..Default::default() };
        Ok(Self { draft, target, needs, source_settings: Map::new(), earlier_rules: Vec::new() })
    }

    /// Sets the configuration that the source will have. `given` is the operator's part of it.
    pub(super) fn set_source(
        &mut self,
        form: &dyn UrlForm,
        config: Value,
        given: Map<String, Value>,
    ) {
        let draft = &mut self.draft;
        let tables = form.key(TABLES);
        draft.has_other_tables =
            draft.stored_source.as_ref().is_some_and(|stored| stored[tables] != config[tables]);
        draft.trail = plain(&config[form.key(TRAIL)]);
        draft.source_config = config;
        draft.source_given = given;
    }

    /// Fills [`Self::source_settings`].
    pub(super) async fn derive_source_settings(
        &mut self,
        api: &dyn Server,
        form: &dyn UrlForm,
    ) -> Result<()> {
        self.source_settings = self.target.source_settings(api, &self.draft).await?;
        self.source_settings.extend(defaults::for_added_copy(self.needs, &self.draft));
        self.source_settings.extend(table_changes::setting(api.operator(), form, &self.draft));
        Ok(())
    }

    /// Fills [`Self::earlier_rules`].
    pub(crate) async fn read_earlier_rules(&mut self, operator: &dyn Operator) {
        if self.draft.stored_source.is_some() || !self.draft.options.overwrite {
            return;
        }

        match self.target.earlier_rules(operator).await {
            Ok(rules) => self.earlier_rules = rules,
            Err(error) => operator
                .warn(&format!("an earlier pipeline's rules cannot be read: {}", error.what)),
        }
    }

    async fn check(
        &mut self,
        api: &dyn Server,
        form: &dyn UrlForm,
        login: &dyn Operator,
    ) -> Result<()> {
        self.derive_source_settings(api, form).await?;
        for (key, value) in &self.source_settings {
            self.draft.source_config[key] = value.clone();
        }

        self.target.examine(api, &mut self.draft).await?;
        self.draft.sink_config = self.target.sink_config(login, &self.draft)?;
        self.target.check_sink(api, &self.draft).await?;
        self.require_rebuildable(form)?;
        self.read_earlier_rules(login).await;
        Ok(())
    }

    /// Adds tables that must be built again, unless the server would refuse that.
    pub(super) fn rebuilding(
        mut self,
        tables: &[String],
        form: Option<&dyn UrlForm>,
    ) -> Result<Self> {
        self.draft.tables_to_rebuild.extend_from_slice(tables);
        if let Some(form) = form {
            self.require_rebuildable(form)?;
        }
        Ok(self)
    }

    fn connectors(&self) -> Pipeline {
        let Draft { name, sink, source_config, sink_config, .. } = &self.draft;
        Pipeline::new(
            Connector::new(name, source_config.clone()),
            Connector::new(sink, sink_config.clone()),
        )
    }

    /// Returns true if the copy keeps rows that the source no longer has, so it cannot be rebuilt.
    pub(crate) fn keeps_rows(&self) -> bool {
        is_history(&self.draft.sink_config) || scope::keeps_rows(&self.connectors())
    }

    /// Rejects the changed settings if they need a rebuild that the server would refuse.
    fn require_rebuildable(&self, form: &dyn UrlForm) -> Result<()> {
        let Draft { sink, source_config, sink_config, tables_to_rebuild, keys_to_rebuild, .. } =
            &self.draft;
        if tables_to_rebuild.is_empty() {
            return Ok(());
        }

        let reason = if !form.kind().is_comparable() {
            "this source cannot read a table again for only one destination"
        } else if self.keeps_rows() {
            "the copy keeps rows that the source no longer has"
        } else {
            let captured = SourceTables {
                reads_data: has_snapshot_rows(source_config),
                takes_requests: !is_set(source_config, "snapshot.mode", "initial_only"),
                ..SourceTables::default()
            };
            let Some(reason) = scope::obstacle(&self.connectors(), &captured) else {
                return Ok(());
            };
            reason
        };

        let tables = listed(tables_to_rebuild);
        let what = format!("the changed settings need a rebuild of {tables}, but {reason}");
        // A changed rule has no such key. Its copy must not keep the rows of the earlier rule.
        if keys_to_rebuild.is_empty() {
            let remedy = "restore the earlier values, or give the destination another name and an empty target";
            return Err(refused(what, remedy));
        }

        let values = keys_to_rebuild
            .iter()
            .map(|key| (key.clone(), sink_config[key].as_str().map(str::to_owned)));
        let change = InPlaceChange {
            advice: "restore the earlier values; or, to leave the existing rows as they are,"
                .to_owned(),
            connector: sink.clone(),
            settings: values.collect(),
            ..InPlaceChange::default()
        };
        Err(change.offer(refused(what, String::new())))
    }
}

impl Checks<'_> {
    /// Checks one copy of a file. `endpoint` is the source, if it can be queried.
    pub(crate) async fn copy(
        &self,
        destination: &DestinationChange<'_>,
        changes: &Changes<'_>,
        endpoint: Option<Endpoint>,
    ) -> Result<CheckedCopy> {
        let DestinationChange { wanted, change, outdated, .. } = destination;
        let api = self.context.api;
        let kind = self.context.kinds.target(&wanted.url)?;
        let form = changes.form.ok_or_else(|| {
            refused("the source has no tables to copy".to_owned(), "remove the destination")
        })?;

        // The checks log in with the secrets, and the sink stores the references to them.
        let mut current = change.after.clone();
        current.retain(|key, _| !outdated.contains(&key.as_str()));
        let resolved = self.resolve(&current)?;
        let password_key = kind.target(&wanted.url, &())?.password_key();
        let login = TargetLogin {
            operator: api.operator(),
            password: password_key.and_then(|key| resolved.get(key)),
        };

        // The target compares the stored lists with the new ones, so those are emptied instead.
        let removed = change.keys().into_iter().filter(|key| !change.after.contains_key(key));
        let (emptied, mut dropped): (Vec<_>, Vec<_>) =
            removed.partition(|key| wanted.part.cleared.contains(&key.as_str()));
        dropped.extend(outdated.iter().map(|key| (*key).to_owned()));
        let mut options = self.options(destination, changes, &resolved);
        options.sink_settings.extend(emptied.iter().map(|key| (key.clone(), json!(""))));
        // Other kinds of target have their own consent to a takeover, which their checks name.
        if overwrite::is_takeover(changes) && !kind.form().accepts_overwrite() {
            options.overwrite = false;
        }

        let target = kind.target(&wanted.url, &login)?;
        let mut copy = CheckedCopy::new(&login, form, kind, target, options)?;
        self.describe_source(&mut copy, form, changes)?;
        copy.draft.source = endpoint;
        copy.draft.sink.clone_from(&wanted.part.name);
        copy.draft.stored_sink = Client::new(api).config(&wanted.part.name).await?;
        if let Some(Value::Object(stored)) = &mut copy.draft.stored_sink {
            stored.retain(|key, _| !dropped.contains(key));
        }

        copy.check(api, form, &login).await.map_err(with_login_remedy)?;

        // A value that the target has only passed on gets its reference or its stored secret back.
        let member = self.pipeline.member(&wanted.part.name, false);
        if let Value::Object(config) = &mut copy.draft.sink_config {
            config.retain(|key, _| !emptied.contains(key));
            for (key, value) in change.after.iter().filter(|(key, _)| !dropped.contains(key)) {
                let shown = member.and_then(|it| it.stored.shown.get(key));
                let secret = if value.contains("${") { resolved.get(key) } else { None };
                let mut passed_values = [secret, shown].into_iter().flatten();
                if config.get(key).is_some_and(|derived| passed_values.any(|it| derived == it)) {
                    config.insert(key.clone(), json!(value));
                }
            }
        }
        Ok(copy)
    }

    /// Returns the file's choices for one target.
    fn options(
        &self,
        destination: &DestinationChange<'_>,
        changes: &Changes<'_>,
        resolved: &Settings,
    ) -> ReplicateOptions {
        let DestinationChange { wanted, change, members, .. } = destination;
        let mut options = ReplicateOptions::default();

        for (key, value) in resolved {
            let is_changed =
                change.before.as_ref().is_none_or(|it| it.get(key) != change.after.get(key));
            if (wanted.part.keys.contains_key(key) || is_changed)
                && key != "name"
                && key != "topics"
            {
                options.sink_settings.insert(key.clone(), json!(value));
            }
        }

        if change.before.is_none() {
            options.schema = wanted.spec.schema;
        } else if members.contains(&"schema") {
            options.schema = Some(wanted.spec.schema.unwrap_or(changes.default_schema()));
        }
        options.overwrite = wanted.spec.overwrite;
        options.is_from_file = overwrite::is_from_file(self.wanted.spec, changes);
        options.is_takeover = overwrite::is_takeover(changes);
        options.was_applied = overwrite::was_applied(self.pipeline, &wanted.part.name);
        options.isolates_tables = true;
        options.detach = true;
        options
    }

    fn describe_source(
        &self,
        copy: &mut CheckedCopy,
        form: &dyn UrlForm,
        changes: &Changes<'_>,
    ) -> Result<()> {
        let config = &changes.source.after;
        let tables = &self.wanted.spec.source.selection.tables;

        let draft = &mut copy.draft;
        draft.name.clone_from(&self.pipeline.name);
        draft.stored_source = changes.source.before.as_ref().map(|it| json!(it));
        draft.named_tables = tables.iter().map(|it| it.value.clone()).collect();
        if form.kind().has_definitions() {
            draft.definitions = self.listing(config)?;
        }

        let is_given =
            |key: &str| self.wanted.source.keys.contains_key(key) || key == form.key(PASSWORD);
        let given = config.iter().filter(|(key, _)| is_given(key));
        copy.set_source(
            form,
            json!(config),
            given.map(|(key, it)| (key.clone(), json!(it))).collect(),
        );
        Ok(())
    }
}

/// Supplies a file's password to [`TargetKind::target`], which takes secrets from an operator.
pub(super) struct TargetLogin<'a> {
    pub(super) operator: &'a dyn Operator,
    pub(super) password: Option<&'a String>,
}

impl Operator for TargetLogin<'_> {
    fn report(&self, event: Event<'_>) {
        self.operator.report(event);
    }

    fn wording(&self, advice: Remedy) -> String {
        self.operator.wording(advice)
    }

    fn variable(&self, name: &str) -> Option<String> {
        // Only the guided start has other secrets, such as a bucket's keys.
        if name != TARGET_PASSWORD {
            return self.operator.variable(name);
        }
        self.password.filter(|it| !it.is_empty()).cloned()
    }
}
