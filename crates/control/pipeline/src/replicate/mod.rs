//! Creates a source connector, and a sink that copies its trail into any kind of target.
//!
//! `progress` and `first_copy` describe the connectors while they run.

mod first_copy;
mod progress;

use highwater_connector::UrlForm;
use highwater_database::reusing_sessions;
use highwater_pipeline_traits::connector::Connectors;
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::Permission;
use highwater_pipeline_traits::kind::{Draft, Kinds, ReplicateOptions, Target};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::{Server, url_flag};
use highwater_pipeline_traits::text::{facts, safe, shell_word};
use serde_json::Value;

use crate::capture::Attachment;
use crate::execute::executor::StepExecutor;
use crate::observe::copy::CheckedCopy;
use crate::observe::replication::RequestedCopy;
use crate::plan::steps::plan_steps;
use crate::plan::table_changes;
use crate::source::plan::{SourceRequest, TABLES, tables_of};
use crate::waiting::goal::Goal;

pub use first_copy::FirstCopy;
pub use progress::{progress_of, warn_of_skipped};

/// A requested replication. Call [`Self::check`], [`Self::start`] and then [`Self::catch_up`].
pub struct Replication {
    requested: RequestedCopy,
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
        let requested = RequestedCopy::new(kinds, operator, request, target_url, options)?;
        Ok(Self { requested })
    }

    const fn draft(&self) -> &Draft {
        &self.requested.copy.draft
    }

    fn target(&self) -> &dyn Target {
        &*self.requested.copy.target
    }

    /// Returns everything that the server must allow.
    pub fn permissions(&self) -> Vec<Permission> {
        self.target().permissions()
    }

    /// Returns the names of the connectors.
    pub fn names(&self) -> Connectors<'_> {
        Connectors::new(&self.draft().name, &self.draft().sink)
    }

    /// Returns the SQL that a new pipeline would run in the target. It needs no server.
    pub async fn preview(&mut self, operator: &dyn Operator) -> Result<String, CommandError> {
        self.requested.copy.draft.connect_source(operator).await?;
        self.requested.update_draft()?;
        if let Some(missing) = self.requested.missing_identities().await? {
            operator.warn(&format!(
                "these tables need a primary key, or --set-replica-identity: {}",
                missing.names()
            ));
        }

        let CheckedCopy { draft, target, .. } = &mut self.requested.copy;
        let sql = target.preview(operator, draft).await?;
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
        reusing_sessions(Box::pin(self.requested.check(api, is_foreground))).await
    }

    /// Returns the selected tables and columns that the copy to be overwritten lacks. They are known
    /// after [`Self::check`].
    pub(crate) fn missing_from_copy(&self) -> &[String] {
        &self.draft().missing_from_copy
    }

    /// Reads the records of earlier pipelines' rules, after [`Self::check`].
    pub(crate) async fn earlier_rules(&mut self, api: &dyn Server) -> Vec<String> {
        self.requested.copy.read_earlier_rules(api.operator()).await;
        self.requested.copy.earlier_rules.clone()
    }

    /// Returns the source's form, and the configurations of the source and the sink.
    pub(crate) const fn configs(&self) -> (&'static dyn UrlForm, [&Value; 2]) {
        (self.requested.plan.form, [&self.draft().source_config, &self.draft().sink_config])
    }

    /// Creates or resumes both connectors, and returns a summary.
    pub async fn start(&mut self, api: &dyn Server) -> Result<String, CommandError> {
        if !self.missing_from_copy().is_empty() {
            api.operator().warn(&format!(
                "the existing copy lacks {}, which this pipeline sends",
                safe(self.missing_from_copy().join(", "))
            ));
        }

        table_changes::advise_on_keys(api.operator(), self.draft());

        let intent = self.requested.intent(api).await;
        let mut executor =
            StepExecutor::for_command(api, std::slice::from_mut(&mut self.requested.copy));
        if let Err(error) = reusing_sessions(Box::pin(executor.run(&plan_steps(&intent)))).await {
            return Err(if executor.has_begun {
                self.with_removal_command(api, error)
            } else {
                error
            });
        }

        let mut lines = vec![("Status", format!("highwater status{}", url_flag(api)))];
        lines.extend(self.target().summary(api, self.draft()).await);
        lines.extend(self.verify_command().map(|command| ("Verify", command)));
        lines.push(("Remove", self.removal_command(api)));
        lines.extend(self.requested.plan.left_out.iter().map(|what| ("Left out", what.clone())));
        Ok(self.summary(&facts(&lines)))
    }

    /// Adds to an error that both connectors remain, and how to remove them.
    fn with_removal_command(&self, api: &dyn Server, error: CommandError) -> CommandError {
        let kept = match error.kept.as_str() {
            "" => "both connectors".to_owned(),
            earlier => format!("{earlier}; both connectors"),
        };
        error.kept(kept).removable_by(self.removal_command(api))
    }

    /// Returns the command that removes the pipeline, with its slot and its publication.
    fn removal_command(&self, api: &dyn Server) -> String {
        format!("highwater pipeline delete {}{}", shell_word(&self.draft().name), url_flag(api))
    }

    fn summary(&self, commands: &str) -> String {
        let plan = &self.requested.plan;
        let draft = self.draft();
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
            "{} database {database} at {host}:{port} into {} as pipeline {} with destination {}\n{commands}\n{}\n",
            if draft.stored_sink.is_some() { "Resumed replicating" } else { "Replicating" },
            self.target().label(),
            draft.name,
            draft.sink,
            attachment.note(plan.form, "replicate"),
        )
    }

    /// Returns the `highwater verify` command, or `None` if it does not support the pipeline.
    fn verify_command(&self) -> Option<String> {
        let flags = self.target().verify_flags(&self.draft().sink_config)?;
        let Some(source) = &self.draft().source else {
            let command = format!("highwater pipeline verify {}", shell_word(&self.draft().name));
            return self.requested.plan.form.kind().is_comparable().then_some(command);
        };
        let source = shell_word(&source.url(true));
        let mut command = format!("highwater verify {source} {}", shell_word(&self.target().url()));
        let given = Some(self.requested.request.tables.join(",")).filter(|list| !list.is_empty());
        let tables = given.or_else(|| self.draft().source_config[TABLES].as_str().map(tables_of));
        command.extend(tables.map(|list| format!(" --tables {}", shell_word(&list))));
        Some(command + &flags)
    }

    /// Returns a tracker of the pipeline's snapshots.
    pub fn first_copy(&self) -> FirstCopy {
        FirstCopy::new(self.draft().source.as_ref().map(|source| source.address().clone()))
    }

    /// Waits until the target has caught up, and runs the steps that were deferred until then.
    /// Returns only if the options ask for that with `until_caught_up`.
    pub async fn catch_up(&mut self, api: &dyn Server) -> Result<(), CommandError> {
        if self.draft().options.until_caught_up {
            return self.finish_copy(api).await;
        }
        if self.target().has_deferred_work()
            && let Err(error) = self.finish_copy(api).await
        {
            api.operator()
                .warn(&format!("the target's schema is not complete yet: {}", error.what));
        }
        std::future::pending().await
    }

    async fn finish_copy(&mut self, api: &dyn Server) -> Result<(), CommandError> {
        let CheckedCopy { draft, target, .. } = &mut self.requested.copy;
        let names = Connectors::new(&draft.name, &draft.sink);
        let finish = async {
            Goal::new(draft.source.clone(), target.copies(draft)).reach(api, names).await?;
            target.finish_copy(api.operator()).await
        };
        reusing_sessions(Box::pin(finish)).await
    }
}
