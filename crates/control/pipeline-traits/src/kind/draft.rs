//! A replication that is being checked and started, as its target sees it.

use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_connector::advice;
use highwater_connector::remedy::Action;
use highwater_verify::{Database, Listed};
use serde_json::{Map, Value};

use super::{DefinitionReader, Settings, SinkMatch, Target};
use crate::choice::SchemaLevel;
use crate::connector::is_set;
use crate::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use crate::error::{CommandError, Exit};
use crate::operator::Operator;
use crate::remedy;
use crate::remedy::{Choice, RENAME, RETRY, Remedy};
use crate::selection::{Narrowing, selectable_tables, selected, with_present_names};
use crate::server::findings::prerequisites_of;
use crate::server::{Server, configs};
use crate::text::printable;
use crate::topology::reads_only;

/// The error code for a target that is unsafe or unusable.
pub const REJECTED: &str = "REPLICATE_TARGET_REJECTED";

/// Returns the error for a target that is unsafe or unusable.
pub fn rejected(what: &str, remedy: impl Into<Remedy>) -> CommandError {
    CommandError::unchanged(Exit::Refused, REJECTED, printable(what.as_bytes())).remedy(remedy)
}

/// Returns the error for a name that another pipeline has. `alternative` is for the user of a command.
pub fn name_taken(what: String, alternative: impl Into<Remedy>) -> CommandError {
    let remedy = remedy![RENAME, " for a separate pipeline; or, ", alternative];
    CommandError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what)
        .remedy(remedy.in_file("give the destination or the pipeline another `name:`"))
}

/// The operator's choices for the target of a replication.
#[derive(Clone, Default)]
pub struct ReplicateOptions {
    /// Further settings of the sink.
    pub sink_settings: Map<String, Value>,
    /// The schema to copy. `None` keeps the default, or the choice of an earlier run.
    pub schema: Option<SchemaLevel>,
    /// Whether the target's tables and columns get their names in lower case.
    pub lower_case_names: bool,
    /// Whether the first copy bypasses the trail. `None` keeps the choice of an earlier run.
    pub copies_directly: Option<bool>,
    /// Whether the sink may replace existing rows.
    pub overwrite: bool,
    /// Whether a pipeline file asks for this. A restart repeats its `overwrite`, which therefore
    /// covers only the first copy of a table.
    pub is_from_file: bool,
    /// Whether the server has applied that file before, and has lost its connectors since.
    pub was_applied: bool,
    /// Whether `overwrite` comes from `--recover`, which is meant for the lost pipeline's own rows.
    pub is_takeover: bool,
    /// The sink in the opposite direction, which a cut-over removes before this pipeline starts.
    pub reverses: Option<String>,
    /// Whether the source's tables that lack a replica identity may be given one.
    pub sets_replica_identity: bool,
    /// Whether a new sink should let one table stop while the others continue. A command's sink fails
    /// instead, on which scripts may rely.
    pub isolates_tables: bool,
    /// Whether only the target's SQL is wanted.
    pub dry_run: bool,
    /// Whether the operation ends as soon as both connectors run.
    pub detach: bool,
    /// Whether the operation ends when the target has caught up.
    pub until_caught_up: bool,
}

/// Everything that is known about a replication so far.
#[derive(Default)]
pub struct Draft {
    /// The operator's choices.
    pub options: ReplicateOptions,
    /// Whether the server runs in the operator's own process.
    pub is_foreground: bool,
    /// The source database, if it can be queried.
    pub source: Option<Endpoint>,
    /// The reader of the source's definitions, if the source has one instead of being queried.
    pub definitions: Option<DefinitionReader>,
    /// Whether [`Self::connect_source`] has logged in.
    pub has_source_login: bool,
    /// The source connector's name.
    pub name: String,
    /// The source connector's configuration.
    pub source_config: Value,
    /// The source's settings that are not defaults or stored ones.
    pub source_given: Map<String, Value>,
    /// The source connector's configuration before this operation.
    pub stored_source: Option<Value>,
    /// Whether the source connector exists with another list of tables.
    pub has_other_tables: bool,
    /// The tables as the operator named them. Empty if any table may be captured.
    pub named_tables: Vec<String>,
    /// The captured tables that the sink selects, if the source can be queried. Known after
    /// [`Target::examine`](super::Target::examine).
    pub tables: Option<Vec<Listed>>,
    /// The selected tables and columns that an earlier pipeline's copy lacks, if a new sink
    /// overwrites that copy. Known after [`Target::examine`](super::Target::examine).
    pub missing_from_copy: Vec<String>,
    /// The qualified names of the source tables whose copies obey a changed setting only after a
    /// rebuild. Known after [`Target::examine`](super::Target::examine).
    pub tables_to_rebuild: Vec<String>,
    /// The keys of the changed settings because of which those tables need a rebuild.
    pub keys_to_rebuild: Vec<String>,
    /// The trail's name.
    pub trail: String,
    /// The sink's name.
    pub sink: String,
    /// The sink's configuration. Known from [`Target::check_sink`](super::Target::check_sink) on.
    pub sink_config: Value,
    /// The sink's configuration before this operation.
    pub stored_sink: Option<Value>,
}

impl Draft {
    /// Connects to the source, if it can be queried.
    pub async fn connect_source(
        &mut self,
        operator: &dyn Operator,
    ) -> Result<Option<Database>, CommandError> {
        let Some(source) = &mut self.source else { return Ok(None) };
        let database = source.connect(operator, STATEMENT_TIMEOUT).await?;
        self.has_source_login = true;
        Ok(Some(database))
    }

    /// Fills [`Self::tables`], and returns the session that listed them.
    pub async fn list_tables(
        &mut self,
        operator: &dyn Operator,
    ) -> Result<Option<Database>, CommandError> {
        let Some(mut database) = self.connect_source(operator).await? else { return Ok(None) };
        let all = selectable_tables(&mut database, &self.source_config).await?;
        self.tables = Some(selected(&self.source_config, &all)?);
        Ok(Some(database))
    }

    /// Fills [`Self::tables`] for a sink that has lists of its own, and checks those lists. Returns
    /// the session that listed the tables.
    pub async fn select_tables(
        &mut self,
        api: &dyn Server,
    ) -> Result<Option<Database>, CommandError> {
        let mut source = self.connect_source(api.operator()).await?;
        if let Some(database) = &mut source {
            let config = with_present_names(api, &self.name, &self.source_config).await?;
            self.tables = Some(selected(&config, &selectable_tables(database, &config).await?)?);
        }

        let narrowing = self.narrowing(api).await?;
        narrowing.check(api.operator(), self, source.as_mut()).await?;
        self.tables = self.tables.take().map(|tables| narrowing.tables(tables));
        Ok(source)
    }

    /// Returns the selection that the sink has after this operation.
    pub async fn narrowing(&self, api: &dyn Server) -> Result<Narrowing, CommandError> {
        Narrowing::load(api, &self.name, &self.sink_settings()).await
    }

    /// Returns the stored sink's settings with the operator's changes.
    pub(crate) fn sink_settings(&self) -> Value {
        let stored = self.stored_sink.as_ref().and_then(Value::as_object).cloned();
        stored.into_iter().flatten().chain(self.options.sink_settings.clone()).collect()
    }

    /// Returns the source settings for a sink that knows tables only by name.
    pub fn settings_for_names(&self) -> Result<Map<String, Value>, CommandError> {
        if !is_set(&self.source_config, FOLLOW_IDS_KEY, "true") {
            return Ok(Map::new());
        }
        if self.source_given.contains_key(FOLLOW_IDS_KEY) {
            let what = format!(
                "with {FOLLOW_IDS_KEY}=true, the copy of a renamed table would lack its rows"
            );
            let setting = Choice::source_setting(FOLLOW_IDS_KEY, "true");
            return Err(CommandError::usage(what).remedy(remedy!["omit ", setting]));
        }
        Ok(Map::from_iter([(FOLLOW_IDS_KEY.to_owned(), "false".into())]))
    }

    /// Returns the configuration of a sink of this `class` whose URL stands for `settings`. Fails if
    /// the stored sink has another trail or target.
    pub fn sink_config_for(
        &self,
        target: &dyn Target,
        class: &str,
        settings: Settings,
    ) -> Result<Map<String, Value>, CommandError> {
        let name = &self.sink;
        let stored = self.stored_sink.as_ref();
        if stored.is_some_and(|stored| {
            !reads_only(stored, &self.trail) || target.sink_match(stored) != SinkMatch::Exact
        }) {
            let what = format!("connector {name} already exists, with another trail or target");
            return Err(name_taken(
                what,
                advice!("to replace its target: {}", Action::Delete { drops_slot: false }.of(name)),
            ));
        }

        let mut config = stored.and_then(Value::as_object).cloned().unwrap_or_default();
        config.insert("name".to_owned(), name.as_str().into());
        config.insert("topics".to_owned(), self.trail.as_str().into());
        config.entry("connector.class").or_insert_with(|| class.into());
        config.extend(settings.into_iter().map(|(key, value)| (key, value.into())));
        config.extend(self.options.sink_settings.clone());
        Ok(config)
    }

    /// Has the server check the sink's configuration against its allow-lists and the target.
    pub async fn validate_sink(&self, api: &dyn Server) -> Result<(), CommandError> {
        let findings = configs::check(api, &self.sink, &self.sink_config, true).await?;
        if self.stored_sink.is_none() {
            let narrowing = Narrowing::load(api, &self.name, &self.sink_config).await?;
            narrowing.warn_of_former_names(api, &self.sink);
        }
        prerequisites_of("target", &findings.unwrap_or_default(), RETRY)
    }
}
