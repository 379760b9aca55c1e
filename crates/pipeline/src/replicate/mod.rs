//! Creates a source connector, and a sink that copies its trail into any kind of target.
//!
//! `options` rejects what does not apply, and `launch` starts the connectors. `progress` and
//! `first_copy` describe them while they run. `member` does the same for one destination of a
//! pipeline file, whose source connector the caller owns.

pub(crate) mod direct;
mod first_copy;
mod launch;
mod member;
mod options;
mod progress;
mod table_changes;

use highwater_connector::FindingCause;
use highwater_control::connector::{Connectors, PASSWORD};
use highwater_control::endpoint::Endpoint;
use highwater_control::error::CommandError;
use highwater_control::host::Permission;
use highwater_control::kind::{Draft, Kinds, REJECTED, ReplicateOptions, Target, name_taken};
use highwater_control::operator::{Event, Operator};
use highwater_control::remedy::{RETRY, Remedy};
use highwater_control::server::configs::changed_keys;
use highwater_control::server::status::failure;
use highwater_control::server::{Server, existing, path, url_flag};
use highwater_control::text::{facts, items, plain, safe, shell_word};
use serde_json::Value;

use self::launch::Launch;
use crate::audit::ENABLED as AUDIT;
use crate::capture::Attachment;
use crate::membership::sink_name;
use crate::source::plan::{Plan, SourceRequest, TABLES, TRAIL, tables_of};
use crate::source::{checked_config, sharing};
use crate::waiting::goal::Goal;

pub use first_copy::FirstCopy;
pub(crate) use member::{Member, SharedSource};
pub use progress::{finished_snapshot_warnings, progress_of, warn_of_skipped};

/// A requested replication. Call [`Self::check`], [`Self::start`] and then [`Self::catch_up`].
pub struct Replication {
    request: SourceRequest,
    plan: Plan,
    draft: Draft,
    target: Box<dyn Target>,
    /// Whether both databases are PostgreSQL.
    can_copy_directly: bool,
}

impl Replication {
    /// Plans the replication, without contacting anything.
    pub fn new(
        kinds: &Kinds,
        operator: &dyn Operator,
        request: SourceRequest,
        target_url: &str,
        options: ReplicateOptions,
    ) -> Result<Self, CommandError> {
        let mut draft = Draft::default();
        if !kinds.source(&request.url).is_ok_and(|form| !form.kind().is_queryable()) {
            draft
                .source
                .insert(kinds.source_database(&request.url, operator)?)
                .warn_of_pooler(operator);
        }

        let plan = Plan::new(&request, kinds, &|name| operator.variable(name))?.compressed();
        let kind = kinds.target(target_url)?;
        let target = kind.target(target_url, operator)?;
        options::check(&options, plan.form.kind(), &kind.form())?;
        target.accept(&options)?;
        let engine = draft.source.as_ref().map(|source| source.engine);
        let can_copy_directly = direct::is_possible(engine, &target.url());
        if options.copies_directly == Some(true) && !can_copy_directly {
            return Err(CommandError::usage("--copy direct needs PostgreSQL as source and target")
                .remedy("omit --copy"));
        }

        draft.options = options;
        draft.definitions = kinds.definitions(plan.form);
        draft.name.clone_from(&plan.name);
        draft.sink = sink_name(&plan.name);
        if !request.settings.contains_key(plan.key(TABLES)) {
            draft.named_tables.clone_from(&request.tables);
        }
        Ok(Self { request, plan, draft, target, can_copy_directly })
    }

    /// Returns everything that the server must allow.
    pub fn permissions(&self) -> Vec<Permission> {
        self.target.permissions()
    }

    /// Returns the names of the connectors.
    pub fn names(&self) -> Connectors<'_> {
        Connectors::new(&self.draft.name, &self.draft.sink)
    }

    /// Returns the SQL that a new pipeline would run in the target. It needs no server.
    pub async fn preview(&mut self, operator: &dyn Operator) -> Result<String, CommandError> {
        self.draft.connect_source(operator).await?;
        self.update_draft()?;
        let sql = self.target.preview(operator, &self.draft).await?;
        Ok(sql.unwrap_or_else(|| {
            "-- The sink creates each missing table from its first record.".to_owned()
        }))
    }

    /// Checks the source and the target, and creates no connector. `is_foreground` tells whether
    /// the server runs in the operator's process.
    pub async fn check(
        &mut self,
        api: &dyn Server,
        is_foreground: bool,
    ) -> Result<(), CommandError> {
        self.draft.is_foreground = is_foreground;
        self.draft.stored_source = existing(api.get(&path(&self.draft.name, "/config")).await)?;
        self.draft.stored_sink = existing(api.get(&path(&self.draft.sink, "/config")).await)?;
        self.update_draft()?;
        self.plan.given.extend(self.target.source_settings(api, &self.draft).await?);
        self.plan.given.extend(direct::setting(&self.draft)?);
        let Draft { source, stored_source, options, .. } = &self.draft;
        let engine = source.as_ref().filter(|_| stored_source.is_none()).map(|it| it.engine);
        if let Some((key, value)) = direct::read_order(engine, options.sink_settings.keys()) {
            self.plan.given.entry(key).or_insert(value.into());
        }

        self.plan.given.extend(table_changes::setting(api.operator(), self.plan.form, &self.draft));
        self.update_draft()?;
        let is_unchanged = self.runs_unchanged(api).await?;
        if !is_unchanged {
            self.examine(api).await?;
        } else if self.draft.options.until_caught_up {
            self.draft.connect_source(api.operator()).await?;
        }

        self.check_source(api).await?;
        self.draft.sink_config = match &self.draft.stored_sink {
            // Only a password that has just logged in may replace the stored one.
            Some(stored) if is_unchanged => stored.clone(),
            _ => self.target.sink_config(api.operator(), &self.draft)?,
        };
        if self.draft.stored_sink.is_none() && self.plan.form.kind().is_comparable() {
            self.enable_audit(api).await;
        }

        self.target.check_sink(api, &self.draft).await?;
        let is_open =
            self.draft.stored_source.is_none() && self.draft.options.copies_directly.is_none();
        if is_open
            && self.draft.options.reverses.is_none()
            && self.can_copy_directly
            && api.operator().is_local()
        {
            api.operator().note(direct::SUGGESTION);
        }
        Ok(())
    }

    /// Returns the selected tables and columns that the copy to be overwritten lacks. They are known
    /// after [`Self::check`].
    pub fn missing_from_copy(&self) -> &[String] {
        &self.draft.missing_from_copy
    }

    /// Reads the records of earlier pipelines' rules, after [`Self::check`].
    pub(crate) async fn earlier_rules(&mut self, api: &dyn Server) -> Vec<String> {
        member::earlier_rules(api, &self.draft, &mut *self.target).await
    }

    /// Returns the source's form, and the configurations of the source and the sink.
    pub(crate) const fn configs(&self) -> (&'static dyn highwater_connector::UrlForm, [&Value; 2]) {
        (self.plan.form, [&self.draft.source_config, &self.draft.sink_config])
    }

    /// Turns the audit on, unless the operator has decided, or the sink or the server lacks it.
    async fn enable_audit(&mut self, api: &dyn Server) {
        let config = &mut self.draft.sink_config;
        let path = format!("/connector-plugins/{}/config", plain(&config["connector.class"]));
        let keys = api.get(&path).await.unwrap_or_default();
        if config[AUDIT].is_null() && items(&keys).iter().any(|key| key["name"] == AUDIT) {
            config[AUDIT] = "true".into();
        }
    }

    /// Derives the source's configuration again, after the plan or the login has changed.
    fn update_draft(&mut self) -> Result<(), CommandError> {
        let Self { plan, draft, request, .. } = self;
        let source = draft.source.as_ref().filter(|_| draft.has_source_login);
        let password = source.map_or("", |source| source.part("password"));
        // A password that was typed replaces the one from the environment, but not one from --set.
        if !password.is_empty() && !request.settings.contains_key(PASSWORD) {
            plan.given.insert(PASSWORD.to_owned(), password.into());
        }

        let config = Value::from(plan.config(draft.stored_source.as_ref())?);
        let tables = plan.key(TABLES);
        draft.has_other_tables =
            draft.stored_source.as_ref().is_some_and(|stored| stored[tables] != config[tables]);
        draft.trail = plain(&config[plan.key(TRAIL)]);
        draft.source_config = config;
        draft.source_given.clone_from(&plan.given);
        draft.definitions =
            draft.definitions.take().map(|it| it.with_secrets(plan.given_secret(PASSWORD)));
        Ok(())
    }

    /// Returns true if both connectors exist with the requested settings, and the sink is neither
    /// failed nor stopped.
    async fn runs_unchanged(&self, api: &dyn Server) -> Result<bool, CommandError> {
        let Draft { source_config, stored_source, sink, .. } = &self.draft;
        let is_same = |stored: &Value| {
            changed_keys(source_config, stored, self.plan.key(PASSWORD)).is_empty()
        };
        if !self.target.is_sink_current(&self.draft)?
            || !stored_source.as_ref().is_some_and(is_same)
        {
            return Ok(false);
        }
        let status = api.get(&path(sink, "/status")).await?;
        Ok(status["connector"]["state"] != "STOPPED" && failure(sink, &status, RETRY).is_none())
    }

    async fn examine(&mut self, api: &dyn Server) -> Result<(), CommandError> {
        if self.draft.has_other_tables && self.draft.stored_sink.is_none() {
            let what =
                format!("connector {} already exists, and captures other tables", self.draft.name);
            return Err(name_taken(what, "omit --tables to replicate those tables"));
        }
        if self.draft.has_other_tables {
            sharing::warn_other_readers(api, &self.draft.name, &self.draft.sink).await;
        }

        let examined = self.target.examine(api, &mut self.draft).await;
        // One run reports the obstacles in both databases.
        if examined.as_ref().is_err_and(|error| error.code == REJECTED)
            && let Err(error) = self.check_source(api).await
        {
            api.operator().report(Event::SourceNotReady(&error));
            let cause = self.plan.form.kind().cause_of(&error.code);
            if matches!(cause, Some(FindingCause::ForeignPosition(_))) {
                return examined.map_err(with_takeover);
            }
        }
        examined
    }

    async fn check_source(&mut self, api: &dyn Server) -> Result<(), CommandError> {
        self.update_draft()?;
        Box::pin(checked_config(api, &mut self.plan, self.draft.stored_source.as_ref())).await?;
        // The check may have asked for a password.
        self.update_draft()
    }

    /// Creates or resumes both connectors, and returns a summary.
    pub async fn start(&mut self, api: &dyn Server) -> Result<String, CommandError> {
        if !self.missing_from_copy().is_empty() {
            api.operator().warn(&format!(
                "the existing copy lacks {}, which this pipeline sends",
                safe(self.missing_from_copy().join(", "))
            ));
        }

        table_changes::advise_on_keys(api.operator(), &self.draft);
        self.target.before_creation(api, &mut self.draft).await?;
        let sink_password_key = self.target.password_key().unwrap_or_default();
        let launch = Launch { api, plan: &self.plan, draft: &self.draft, sink_password_key };
        let created = launch.create().await?;
        self.target.use_consent().await.map_err(|error| launch.with_removal(error))?;
        if created.is_sink_new {
            self.target
                .prepare(api, &self.draft)
                .await
                .map_err(|error| launch.with_removal(error))?;
        }

        launch.start(created).await?;
        let mut lines = vec![("Status", format!("highwater status{}", url_flag(api)))];
        lines.extend(self.target.summary(api, &self.draft).await);
        lines.extend(self.verify_command().map(|command| ("Verify", command)));
        lines.push(("Remove", launch.removal()));
        lines.extend(self.plan.left_out.iter().map(|what| ("Left out", what.clone())));
        Ok(self.summary(&facts(&lines)))
    }

    fn summary(&self, commands: &str) -> String {
        let Self { plan, draft, .. } = self;
        let attachment = match draft.is_foreground {
            _ if draft.options.detach => Attachment::Detached,
            true => Attachment::Foreground,
            false => Attachment::Following,
        };
        let [host, port] = ["database.hostname", "database.port"]
            .map(|common| draft.source_config[plan.key(common)].as_str().unwrap_or_default());
        let [host, port, database] =
            draft.source.as_ref().map_or([host, port, &plan.database], Endpoint::place);
        format!(
            "{} database {database} at {host}:{port} into {} as connectors {} and {}\n{commands}\n{}\n",
            if draft.stored_sink.is_some() { "Resumed replicating" } else { "Replicating" },
            self.target.label(),
            draft.name,
            draft.sink,
            attachment.note(plan.form, "replicate"),
        )
    }

    /// Returns the `highwater verify` command, or `None` if it does not support the pipeline.
    fn verify_command(&self) -> Option<String> {
        let flags = self.target.verify_flags(&self.draft.sink_config)?;
        let Some(source) = &self.draft.source else {
            let command = format!("highwater pipeline verify {}", shell_word(&self.draft.name));
            return self.plan.form.kind().is_comparable().then_some(command);
        };
        let source = shell_word(&source.url(true));
        let mut command = format!("highwater verify {source} {}", shell_word(&self.target.url()));
        let given = Some(self.request.tables.join(",")).filter(|list| !list.is_empty());
        let tables = given.or_else(|| self.draft.source_config[TABLES].as_str().map(tables_of));
        command.extend(tables.map(|list| format!(" --tables {}", shell_word(&list))));
        Some(command + &flags)
    }

    /// Returns a tracker of the pipeline's snapshots.
    pub fn first_copy(&self) -> FirstCopy {
        FirstCopy::new(self.draft.source.as_ref().map(|source| source.address().clone()))
    }

    /// Waits until the target has caught up, and runs the steps that were deferred until then.
    /// Returns only if the options ask for that with `until_caught_up`.
    pub async fn catch_up(&mut self, api: &dyn Server) -> Result<(), CommandError> {
        if self.draft.options.until_caught_up {
            return self.finish_copy(api).await;
        }
        if self.target.has_deferred_work()
            && let Err(error) = self.finish_copy(api).await
        {
            api.operator()
                .warn(&format!("the target's schema is not complete yet: {}", error.what));
        }
        std::future::pending().await
    }

    async fn finish_copy(&mut self, api: &dyn Server) -> Result<(), CommandError> {
        let Self { draft, target, .. } = self;
        let names = Connectors::new(&draft.name, &draft.sink);
        Goal::new(draft.source.clone(), target.copies(draft)).reach(api, names).await?;
        target.finish_copy(api.operator()).await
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
