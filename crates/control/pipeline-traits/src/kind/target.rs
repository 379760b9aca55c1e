//! One destination, as its URL describes it.

use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::definitions::Definitions;
use serde_json::{Map, Value};

use super::{
    CutoverLog, CutoverTarget, Draft, Refill, ReplicateOptions, Settings, TargetCheck, Verifier,
    VerifyOptions,
};
use crate::endpoint::Endpoint;
use crate::error::CommandError;
use crate::host::Permission;
use crate::operator::Operator;
use crate::server::Server;

/// The evidence that a sink writes to a target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SinkMatch {
    /// The sink writes elsewhere.
    No,
    /// Only the host or port differs, and one server can have several addresses.
    SameName,
    /// The sink has this target's address.
    Exact,
}

impl From<bool> for SinkMatch {
    fn from(is_exact: bool) -> Self {
        if is_exact { Self::Exact } else { Self::No }
    }
}

/// A destination. `highwater replicate` calls the methods from [`Self::accept`] to
/// [`Self::finish_copy`] in the order in which they are listed. Each must be safe to repeat.
#[async_trait(?Send)]
pub trait Target {
    /// Returns the URL for printed commands. It must hold no secret.
    fn url(&self) -> String;

    /// Returns the target's name for messages.
    fn label(&self) -> String {
        self.url()
    }

    /// Returns the sink's setting for a password. The server masks it, so only a login can tell
    /// whether it has changed.
    fn password_key(&self) -> Option<&'static str> {
        None
    }

    /// Returns everything that a server must allow for this target.
    fn permissions(&self) -> Vec<Permission>;

    /// Compares the target with that of a connector's configuration, which can be of any class.
    fn sink_match(&self, sink: &Value) -> SinkMatch;

    /// Returns the settings that lead a sink to this target after it has moved, without secrets. An
    /// empty value removes a setting. By default there are none, and a file cannot follow a move.
    fn address_settings(&self) -> Settings {
        Settings::new()
    }

    /// Returns whether the target has the checkpoint of `sink`, as one that has moved with its data
    /// does. By default, that is unknown.
    async fn has_checkpoint(
        &mut self,
        _operator: &dyn Operator,
        _sink: &str,
    ) -> Result<Option<bool>, CommandError> {
        Ok(None)
    }

    /// Returns the verifier for `highwater verify`, or rejects options that do not apply.
    fn verifier(
        &self,
        source: &Endpoint,
        options: &VerifyOptions,
    ) -> Result<Box<dyn Verifier>, CommandError>;

    /// Does what [`Self::verifier`] does, for a source whose connector reads the rows.
    fn row_verifier(&self, _options: &VerifyOptions) -> Result<Box<dyn Verifier>, CommandError> {
        Err(super::verifier::needs_sql_source())
    }

    /// Returns the steps of `highwater cutover`, or `None` if applications cannot write to the target.
    /// `timeout` limits each statement.
    fn cutover<'a>(
        &self,
        _source: &Endpoint,
        _log: &'a CutoverLog<'a>,
        _timeout: Duration,
    ) -> Option<Box<dyn CutoverTarget + 'a>> {
        None
    }

    /// Returns the SQL that makes the target's sequences and identities continue after the source's,
    /// for a cut-over by hand. `sink` is the configuration of the sink that has filled the target.
    async fn counter_statements(
        &mut self,
        _operator: &dyn Operator,
        _source: &Definitions,
        _sink: &Value,
    ) -> Result<Vec<String>, CommandError> {
        Ok(Vec::new())
    }

    /// Returns the SQL that a new pipeline would run, for `--dry-run` with a database.
    async fn preview(
        &mut self,
        _operator: &dyn Operator,
        _draft: &Draft,
    ) -> Result<Option<String>, CommandError> {
        Ok(None)
    }

    /// Lets one pipeline overwrite rows that the target protects, for `highwater allow-overwrite`.
    /// Unless `code` is the target's current confirmation code, fails with an error that has it.
    async fn allow_overwrite(
        &mut self,
        _operator: &dyn Operator,
        _code: Option<&str>,
    ) -> Result<(), CommandError> {
        Err(CommandError::usage("allow-overwrite applies only to databases")
            .remedy("follow the remedy in the pipeline's error"))
    }

    /// Rejects options before a server is contacted.
    fn accept(&self, _options: &ReplicateOptions) -> Result<(), CommandError> {
        Ok(())
    }

    /// Returns the settings that the sink needs in the source connector.
    async fn source_settings(
        &mut self,
        _api: &dyn Server,
        draft: &Draft,
    ) -> Result<Map<String, Value>, CommandError> {
        draft.settings_for_names()
    }

    /// Returns true if the stored sink needs no change. If the source needs none either and the
    /// sink runs, [`Self::examine`] is skipped, so that the operator needs no login.
    fn is_sink_current(&self, _draft: &Draft) -> Result<bool, CommandError> {
        Ok(false)
    }

    /// Lists the source's tables, and rejects a target that cannot take them. The server's
    /// allow-lists have not been applied yet, so it must open nothing that they cover.
    async fn examine(&mut self, api: &dyn Server, draft: &mut Draft) -> Result<(), CommandError> {
        draft.list_tables(api.operator()).await.map(drop)
    }

    /// Returns the sink's configuration, usually through [`Draft::sink_config_for`].
    fn sink_config(&self, operator: &dyn Operator, draft: &Draft) -> Result<Value, CommandError>;

    /// Runs the last checks. It must call [`Draft::validate_sink`] before it opens the target.
    async fn check_sink(&mut self, api: &dyn Server, draft: &Draft) -> Result<(), CommandError> {
        draft.validate_sink(api).await
    }

    /// Returns the records that [`TargetKind::store_rules`](super::TargetKind::store_rules) has left
    /// in the target.
    async fn earlier_rules(
        &mut self,
        _operator: &dyn Operator,
    ) -> Result<Vec<String>, CommandError> {
        Ok(Vec::new())
    }

    /// Runs the steps whose failure must leave no connector behind.
    async fn before_creation(
        &mut self,
        _api: &dyn Server,
        _draft: &mut Draft,
    ) -> Result<(), CommandError> {
        Ok(())
    }

    /// Uses up the consent to overwrite on which [`Self::examine`] has relied. The sink exists.
    async fn use_consent(&mut self) -> Result<(), CommandError> {
        Ok(())
    }

    /// Prepares the target for a sink that exists, but has never run.
    async fn prepare(&mut self, _api: &dyn Server, _draft: &Draft) -> Result<(), CommandError> {
        Ok(())
    }

    /// Returns labelled lines for the summary, such as a command that reads the copy.
    async fn summary(&self, _api: &dyn Server, _draft: &Draft) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// Returns the flags that `highwater verify` needs for this sink when it has no server to ask,
    /// each with a leading space. Returns `None` if the copy cannot be verified.
    fn verify_flags(&self, _sink: &Value) -> Option<String> {
        Some(String::new())
    }

    /// Returns the check that follows the sink's catching up. The default relies on the sink's status.
    fn copies<'a>(&'a mut self, draft: &'a Draft) -> Box<dyn TargetCheck + 'a> {
        Box::new(Refill::new(None, &draft.source_config, &draft.sink_config))
    }

    /// Returns true if [`Self::finish_copy`] has work to do.
    fn has_deferred_work(&self) -> bool {
        false
    }

    /// Runs the steps that wait until the target has caught up, such as building indexes.
    async fn finish_copy(&self, _operator: &dyn Operator) -> Result<(), CommandError> {
        Ok(())
    }

    /// Does what [`Self::finish_copy`] does, for a [stored target](super::TargetKind::stored_target).
    /// Returns the names of the objects that the target has rejected.
    async fn finish_stored_copy(
        &mut self,
        api: &dyn Server,
        _draft: &Draft,
    ) -> Result<Vec<String>, CommandError> {
        self.finish_copy(api.operator()).await.map(|()| Vec::new())
    }

    /// Returns a digest of the source's definitions, if the running sink does not follow all that it
    /// copies. The server calls [`Self::finish_stored_copy`] again whenever the digest changes.
    async fn digest_definitions(
        &self,
        _api: &dyn Server,
        _draft: &Draft,
    ) -> Result<Option<String>, CommandError> {
        Ok(None)
    }
}
