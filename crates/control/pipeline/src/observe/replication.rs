//! Checks the source and the one copy that a command names. Unlike the leader, a command can prompt
//! for passwords.

use highwater_connector::FindingCause;
use highwater_pipeline_traits::connector::PASSWORD;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Draft, Kinds, REJECTED, ReplicateOptions, name_taken};
use highwater_pipeline_traits::operator::{Event, Operator};
use highwater_pipeline_traits::remedy::Remedy;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::server::configs::changed_keys;
use highwater_pipeline_traits::text::plain;
use highwater_pipeline_traits::{Client, ConnectorState};
use serde_json::{Value, json};

use super::command::{keep_valid_login, require_whole_rows};
use super::copy::CheckedCopy;
use crate::audit::ENABLED as AUDIT;
use crate::membership::sink_name;
use crate::model::intent::{DestinationIntent, PartIntent, PipelineIntent};
use crate::model::pipeline::Kind;
use crate::model::policy::EntryPolicy;
use crate::model::settings_of;
use crate::plan::defaults::{TrailReader, of_new_source};
use crate::plan::direct;
use crate::source::plan::{SourceConfigBuilder, SourceRequest, TABLES};
use crate::source::replica_identity::{
    MissingIdentities, after_setting, consents_to_identity, may_lack_identity,
};
use crate::source::{checked_config, sharing};

/// A source and one copy, as a command describes them.
pub(crate) struct RequestedCopy {
    pub(crate) request: SourceRequest,
    pub(crate) plan: SourceConfigBuilder,
    pub(crate) copy: CheckedCopy,
    /// Whether the source, the target and the sink's settings allow a direct copy.
    can_copy_directly: bool,
    /// Whether the source and the target have rows that the audit could compare.
    is_comparable: bool,
}

impl RequestedCopy {
    /// Translates the arguments, without contacting anything.
    pub(crate) fn new(
        kinds: &Kinds,
        operator: &dyn Operator,
        request: SourceRequest,
        target_url: &str,
        options: ReplicateOptions,
    ) -> Result<Self, CommandError> {
        let mut source = None;
        // An unknown URL takes this branch too, so that `source_database` reports its error.
        if !kinds.source(&request.url).is_ok_and(|form| !form.kind().is_queryable()) {
            source.insert(kinds.source_database(&request.url, operator)?).warn_of_pooler(operator);
        }
        let engine = source.as_ref().map(|source| source.engine);

        let mut plan = SourceConfigBuilder::new(&request, kinds, &|name| operator.variable(name))?;
        let kind = kinds.target(target_url)?;
        let target = kind.target(target_url, operator)?;
        let mut copy = CheckedCopy::new(operator, plan.form, kind, target, options)?;

        let draft = &mut copy.draft;
        let settings = settings_of(&json!(draft.options.sink_settings));
        let is_possible = direct::is_possible(engine, kind);
        let obstacle = copy.needs.direct_copy_obstacle;
        if draft.options.copies_directly == Some(true) {
            if !is_possible {
                let what = "--copy direct needs PostgreSQL, MySQL or MariaDB as its source, and a \
                            database or Iceberg as its target";
                return Err(CommandError::usage(what).remedy("omit --copy"));
            }
            if let Some(key) = obstacle {
                operator.warn(&format!("--copy direct may have no effect with the sink's {key}"));
            }
        }
        let can_copy_directly = is_possible && obstacle.is_none();

        draft.source = source;
        draft.definitions = kinds.definitions(plan.form);
        draft.name.clone_from(&plan.name);
        draft.sink = sink_name(&plan.name);
        if !request.settings.contains_key(plan.key(TABLES)) {
            draft.named_tables.clone_from(&request.tables);
        }

        let reader = TrailReader::new(Kind::Copy, &draft.sink, Some(kind), &settings);
        plan.add_defaults(of_new_source(EntryPolicy::COMMAND, Some(plan.form), engine, &[reader]));
        let is_comparable =
            plan.form.kind().is_comparable() && kind.comparison_obstacle(&settings).is_none();
        Ok(Self { request, plan, copy, can_copy_directly, is_comparable })
    }

    /// Checks both databases. `is_foreground` tells whether the server runs in this process.
    pub(crate) async fn check(
        &mut self,
        api: &dyn Server,
        is_foreground: bool,
    ) -> Result<(), CommandError> {
        let client = Client::new(api);
        let draft = &mut self.copy.draft;
        draft.is_foreground = is_foreground;
        draft.stored_source = client.config(&draft.name).await?;
        draft.stored_sink = client.config(&draft.sink).await?;
        if self.copy.needs.unchanged_values {
            require_whole_rows(&mut self.plan, draft.stored_source.as_ref());
        }
        self.update_draft()?;

        self.copy.derive_source_settings(api, self.plan.form).await?;
        self.plan.given.extend(self.copy.source_settings.clone());
        self.plan.given.extend(direct::source_setting(&self.copy.draft)?);
        self.update_draft()?;

        let is_unchanged = self.runs_unchanged(api).await?;
        if !is_unchanged {
            self.examine(api).await?;
        } else if self.copy.draft.options.until_caught_up {
            self.copy.draft.connect_source(api.operator()).await?;
        }

        Box::pin(self.prepare_source(api)).await?;
        self.copy.draft.sink_config = match &self.copy.draft.stored_sink {
            // Only a password that has just logged in may replace the stored one.
            Some(stored) if is_unchanged => stored.clone(),
            _ => self.copy.target.sink_config(api.operator(), &self.copy.draft)?,
        };
        if self.copy.draft.stored_sink.is_none() && self.is_comparable {
            self.enable_audit(api).await;
        }

        self.copy.target.check_sink(api, &self.copy.draft).await?;
        let is_copy_method_undecided = self.copy.draft.stored_source.is_none()
            && self.copy.draft.options.copies_directly.is_none();
        if is_copy_method_undecided
            && self.copy.draft.options.reverses.is_none()
            && self.can_copy_directly
            && api.operator().is_local()
        {
            api.operator().note(direct::SUGGESTION);
        }
        Ok(())
    }

    /// Returns the planner's input, after [`Self::check`].
    pub(crate) async fn intent(&self, api: &dyn Server) -> PipelineIntent {
        let CheckedCopy { draft, target, .. } = &self.copy;
        let kind = self.plan.form.kind();

        let source =
            PartIntent::new(&draft.name, draft.stored_source.clone(), draft.source_config.clone());
        let source = keep_valid_login(api, kind, source, self.plan.key(PASSWORD)).await;

        let sink =
            PartIntent::new(&draft.sink, draft.stored_sink.clone(), draft.sink_config.clone());
        let sink =
            keep_valid_login(api, kind, sink, target.password_key().unwrap_or_default()).await;

        let copy =
            DestinationIntent { is_examined: true, ..DestinationIntent::new(Kind::Copy, sink) };
        PipelineIntent::of_command(source, vec![copy])
    }

    /// Turns the audit on, unless the operator has decided, or the sink lacks it.
    async fn enable_audit(&mut self, api: &dyn Server) {
        let config = &mut self.copy.draft.sink_config;
        let class = plain(&config["connector.class"]);
        if config[AUDIT].is_null() && Client::new(api).plugin_has_key(&class, AUDIT).await {
            config[AUDIT] = "true".into();
        }
    }

    /// Derives the source's configuration again, after the plan or the login has changed.
    pub(crate) fn update_draft(&mut self) -> Result<(), CommandError> {
        let Self { plan, copy, request, .. } = self;
        let draft = &mut copy.draft;

        // A password that was typed replaces the one from the environment, but not one from --set.
        let password = draft.source.as_ref().map_or("", |source| source.part("password"));
        if draft.has_source_login
            && !password.is_empty()
            && !request.settings.contains_key(PASSWORD)
        {
            plan.given.insert(PASSWORD.to_owned(), password.into());
        }
        draft.definitions =
            draft.definitions.take().map(|it| it.with_secrets(plan.given_secret(PASSWORD)));

        let config = plan.config(draft.stored_source.as_ref())?;
        copy.set_source(plan.form, config.into(), plan.given.clone());
        Ok(())
    }

    /// Returns true if both connectors exist with the requested settings, and the sink is neither
    /// failed nor stopped.
    async fn runs_unchanged(&self, api: &dyn Server) -> Result<bool, CommandError> {
        let Draft { source_config, stored_source, sink, .. } = &self.copy.draft;
        let is_same = |stored: &Value| {
            changed_keys(source_config, stored, self.plan.key(PASSWORD)).is_empty()
        };
        if !self.copy.target.is_sink_current(&self.copy.draft)?
            || !stored_source.as_ref().is_some_and(is_same)
        {
            return Ok(false);
        }
        let state = Client::new(api).status(sink).await?.connector.state;

        Ok(state != ConnectorState::Stopped && Client::new(api).failure(sink).await?.is_none())
    }

    async fn examine(&mut self, api: &dyn Server) -> Result<(), CommandError> {
        if self.copy.draft.has_other_tables && self.copy.draft.stored_sink.is_none() {
            let what = format!(
                "connector {} already exists, and captures other tables",
                self.copy.draft.name
            );
            return Err(name_taken(what, "omit --tables to replicate those tables"));
        }
        if self.copy.draft.has_other_tables {
            sharing::warn_other_readers(api, &self.copy.draft.name, &self.copy.draft.sink).await;
        }

        let examined = self.copy.target.examine(api, &mut self.copy.draft).await;
        // One run reports the obstacles in both databases.
        if examined.as_ref().is_err_and(|error| error.code == REJECTED)
            && let Err(error) = self.check_source(api).await
        {
            let error = self.with_identity_offer(error).await;
            api.operator().report(Event::SourceNotReady(&error));
            let cause = self.plan.form.kind().cause_of(&error.code);
            if matches!(cause, Some(FindingCause::ForeignPosition(_))) {
                return examined.map_err(with_takeover);
            }
        }
        examined
    }

    pub(crate) async fn missing_identities(
        &self,
    ) -> Result<Option<MissingIdentities>, CommandError> {
        let draft = &self.copy.draft;
        // A cut-over has no flag for this, and its rehearsal asks no questions.
        if draft.options.reverses.is_some() {
            return Ok(None);
        }
        MissingIdentities::find(draft.source.clone(), &draft.source_config, &[]).await
    }

    async fn with_identity_offer(&self, error: CommandError) -> CommandError {
        // Another attempt with a wrong password could lock the account (rule R8).
        if !self.copy.draft.has_source_login {
            return error;
        }
        match self.missing_identities().await {
            Ok(Some(missing)) => missing.offer(error),
            _ => error,
        }
    }

    /// Checks the source, and sets the missing replica identities if the operator consents.
    async fn prepare_source(&mut self, api: &dyn Server) -> Result<(), CommandError> {
        let operator = api.operator();
        let has_flag = self.copy.draft.options.sets_replica_identity;
        let checked = match self.check_source(api).await {
            Ok(()) if !has_flag => return Ok(()),
            Err(error) if !may_lack_identity(&error) => {
                return Err(self.with_identity_offer(error).await);
            }
            checked => checked,
        };

        self.copy.draft.connect_source(operator).await?;
        let Some(missing) = self.missing_identities().await? else { return checked };
        // A failed check stays an error, unless the identities can be set and the operator consents.
        if let Err(error) = checked
            && !(missing.can_be_set() && (has_flag || consents_to_identity(operator, &error)?))
        {
            return Err(missing.offer(error));
        }

        missing.set(operator).await?;
        self.check_source(api).await.map_err(after_setting)
    }

    async fn check_source(&mut self, api: &dyn Server) -> Result<(), CommandError> {
        self.update_draft()?;
        Box::pin(checked_config(api, &mut self.plan, self.copy.draft.stored_source.as_ref()))
            .await?;
        // The check may have asked for a password.
        self.update_draft()
    }
}

/// Puts `--recover` first in the remedy for a target, because the source has an earlier pipeline's
/// position.
fn with_takeover(error: CommandError) -> CommandError {
    let advice = "if this pipeline's data folder was lost, run this command again with --recover \
                  and the earlier exclusions and masks; otherwise ";
    let remedy = Remedy::either(advice, "").then(error.details.remedy.clone());
    error.remedy(remedy)
}
