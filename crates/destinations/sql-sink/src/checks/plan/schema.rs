//! Creates types, indexes and other schema objects in the target database, using the SQL sink's
//! `definitions` module. Reports the objects that are not copied.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::rules::shape::{self, ShapeSpec};
use highwater_connector::definitions::{Definitions, Detail};
use highwater_connector::text::show_row_data;
use highwater_connector::{ConnectorError, Retry};
use highwater_database::{Address, ReadOnlySession, SessionKeeper};
use highwater_pipeline_traits::connector::PASSWORD;
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::{DefinitionReader, SchemaLevel};
use highwater_pipeline_traits::operator::{Event, Operator};
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::{Choice, RETRY};
use highwater_pipeline_traits::selection::{
    Narrowing, is_bookkeeping, selectable_tables, selected,
};
use highwater_pipeline_traits::text::{cut, plain, printable};
use highwater_verify::{
    ColumnQuery, ColumnRow, CopyOptions, Database, Engine, TableName, list_tables, session_of,
};
use serde_json::{Map, Value};

use super::evolution;
use super::pg_dump::{PgDump, Undumped};
use super::registrations::written_tables;
use super::target_checks::root_of;
use crate::checks::administration::may_set_replica_role;
use crate::checks::stored::config::{
    LEVEL, SINK_PASSWORD, SINK_URL, SOURCE, SOURCE_PASSWORD, SOURCE_URL, table_format,
};
use crate::definitions::shaped::alters_tables;
use crate::definitions::{
    CATALOG_TIMEOUT, Copier, Omission, Reason, Selection, ShapedObjects, SourceTable, Stage,
    counters, differences,
};
use crate::shared::record;

/// The prefixes of the settings that leave columns out, and of those that change values or keys.
const OMITTING_RULES: [&str; 3] = ["column.include.", "column.exclude.", "field."];
const ALTERING_RULES: [&str; 3] = ["column.mask.", "column.truncate.", "message.key.columns"];

/// Maximum printed length, in characters, of the SQL definition of a schema object that is not
/// copied.
const DEFINITION_WIDTH: usize = 2_000;

/// Returns the name of a connector setting that prevents copying the source schema, such as
/// `transforms`. With such a setting, target tables may differ in structure from source tables.
///
/// `may_fold` tells whether the source's definitions can be converted to lower case.
fn conflict(source: &Value, sink: &Value, may_fold: bool) -> Option<&'static str> {
    let differs = |key: &str, usual: &str| {
        sink[key].as_str().is_some_and(|own| !own.trim().eq_ignore_ascii_case(usual))
    };
    let has_transforms = |config: &Value| {
        config["transforms"].as_str().is_some_and(|names| !names.trim().is_empty())
    };
    if !evolution::follows(sink) {
        return Some(evolution::KEY);
    }

    let usual = [
        ("quote.identifiers", "true"),
        ("primary.key.mode", "record_key"),
        ("primary.key.fields", ""),
    ];
    // If names can be converted to lower case, `quote.identifiers` may have any value.
    let compared = if may_fold { &usual[1..] } else { &usual[..] };
    if let Some((key, _)) = compared.iter().find(|(key, usual)| differs(key, usual)) {
        return Some(*key);
    }

    if has_transforms(source) || has_transforms(sink) { Some("transforms") } else { None }
}

/// The inputs from which the sink's schema-copying settings are chosen.
pub(crate) struct SchemaRequest<'a> {
    /// The value of `--schema`.
    pub(crate) level: Option<SchemaLevel>,
    pub(crate) is_sink_new: bool,
    /// Whether the source's definitions can be converted to lower case.
    pub(crate) may_fold: bool,
    /// Whether the target database's user may disable foreign key checks. False if the target has
    /// not been checked.
    pub(crate) may_bypass_links: bool,
    /// The source database. `None` if its connector reads the definitions.
    pub(crate) source: Option<&'a Endpoint>,
    /// The source connector's configuration.
    pub(crate) config: &'a Value,
    /// The source connector's settings from the arguments.
    pub(crate) given: &'a Map<String, Value>,
}

impl SchemaRequest<'_> {
    /// Adds the schema-copying settings to a sink's configuration. An existing sink gets them only
    /// if `--schema` is given. Settings from `--sink-set` are not overwritten.
    pub(crate) fn configure(&self, sink: &mut Value) -> Result<(), CommandError> {
        let conflict = conflict(self.config, sink, self.may_fold);
        // An empty level leaves the setting as it is.
        let level = match (self.level, conflict) {
            (Some(SchemaLevel::None), _) if sink[LEVEL].is_null() => "",
            (Some(SchemaLevel::None), _) => "none",
            (Some(_), Some(key)) => {
                let what =
                    format!("a copy of the schema cannot be combined with this value of {key}");
                let remedy = remedy!["omit ", Choice::Schema, " or that setting"];
                return Err(CommandError::usage(what).remedy(remedy));
            }
            (Some(level), None) => level.name(),
            (None, None) if self.is_sink_new && self.source.is_some() && sink[LEVEL].is_null() => {
                "tables"
            }
            (None, _) => "",
        };

        if !level.is_empty() {
            sink[LEVEL] = level.into();
        }

        if sink[LEVEL] == "full" && self.may_bypass_links && sink["foreign.key.checks"].is_null() {
            sink["foreign.key.checks"] = "false".into();
        }

        // Every level takes the order of a key's columns from the catalog.
        let reads_catalog = is_copied(sink) || self.is_sink_new && conflict.is_none();
        if !reads_catalog || !sink[SOURCE_URL].is_null() {
            return Ok(());
        }

        let Some(source) = self.source else {
            sink[SOURCE] = "connector".into();
            return Ok(());
        };

        // The server may reach the source under another address than this command does.
        let [host, port, _] = source.place();
        let [connector_host, connector_port] =
            [("database.hostname", host), ("database.port", port)]
                .map(|(key, usual)| self.config[key].as_str().unwrap_or(usual));
        let old = format!("@{host}:{port}/");
        let new = format!("@{connector_host}:{connector_port}/");
        sink[SOURCE_URL] = source.url(true).replacen(&old, &new, 1).into();

        let password = self
            .given
            .get(PASSWORD)
            .and_then(Value::as_str)
            .unwrap_or_else(|| source.part("password"));
        if !password.is_empty() && sink[SOURCE_PASSWORD].is_null() {
            sink[SOURCE_PASSWORD] = password.into();
        }
        Ok(())
    }
}

/// Returns true if the target database's user may disable foreign key checks. In PostgreSQL, the
/// same permission also disables triggers.
pub(crate) async fn may_bypass_links(target: &mut Database) -> bool {
    target.engine == Engine::MySql || may_set_replica_role(target).await.unwrap_or(false)
}

/// Returns true if the sink is configured to copy more of the source schema than columns and
/// primary keys, such as indexes.
pub(crate) fn is_copied(sink: &Value) -> bool {
    sink[LEVEL].as_str().is_some_and(|level| !level.trim().eq_ignore_ascii_case("none"))
}

/// Returns a sink's configuration with the level `full`, unless it has that level or cannot have it.
pub(crate) fn with_full_level(source: &Value, sink: &Value, may_fold: bool) -> Option<Value> {
    let is_full = plain(&sink[LEVEL]).trim().eq_ignore_ascii_case("full");
    if is_full || conflict(source, sink, may_fold).is_some() {
        return None;
    }

    let mut sink = sink.as_object()?.clone();
    sink.insert(LEVEL.to_owned(), "full".into());
    Some(sink.into())
}

/// Returns a sink's `where`, `columns`, `mask` and `rename`. The server rejects invalid ones.
pub(crate) fn shape_of(sink: &Value) -> ShapeSpec {
    ShapeSpec::parse(sink[shape::SETTING].as_str().unwrap_or_default()).unwrap_or_default()
}

/// Reports a note if a setting of a new pipeline prevents copying the source schema to the target
/// database.
pub(crate) fn note_conflict(operator: &dyn Operator, source: &Value, sink: &Value) {
    if let Some(key) = conflict(source, sink, false)
        && !is_copied(sink)
    {
        operator.warn(&format!(
            "because of {key}, new tables get only their columns and primary key, and no indexes, defaults or constraints"
        ));
    }
}

/// The way to a source's catalog.
enum CatalogAccess {
    Database(Box<Address>),
    Connector(DefinitionReader),
}

/// The origin of the objects around a shaped copy's tables.
enum ShapedSource {
    Dump(Box<PgDump>),
    Catalog,
}

/// Copies the source database's schema objects to the target database of one pipeline. Connects
/// with the credentials from the command line.
pub(crate) struct SchemaCopySteps {
    source: CatalogAccess,
    target: Box<Address>,
    source_config: Value,
    narrowing: Narrowing,
    sink_config: BTreeMap<String, String>,
    has_column_rules: bool,
    /// Whether a MySQL database's tables are copied into a PostgreSQL schema of the same name.
    has_database_as_schema: bool,
    /// The `pg_dump` runner. Set only if all schema objects for the target database come from
    /// `pg_dump`.
    pg_dump: Option<PgDump>,
    /// The way to the views, routines and triggers of a full copy that has shaping rules.
    shaped_source: Option<ShapedSource>,
    /// The same for a copy whose columns other settings hide. It gets those objects when it is handed over.
    handover_source: Option<ShapedSource>,
    /// Whether a connector's own settings change values. Only a cut-over knows in which columns.
    is_altered: bool,
    /// The options of a cut-over's comparison, which ignore the hidden columns.
    cutover_options: Option<CopyOptions>,
    /// The statement that lets the sink bypass triggers and foreign keys in a PostgreSQL target.
    grant: Option<String>,
}

impl SchemaCopySteps {
    /// Creates the schema copier for a pipeline. Returns `None` if the sink is configured to create
    /// only columns and primary keys.
    pub(crate) fn of(
        [source, target]: [&Endpoint; 2],
        [config, sink]: [&Value; 2],
        narrowing: &Narrowing,
    ) -> Option<Self> {
        let mut schema = Self::new(
            CatalogAccess::Database(Box::new(source.address().clone())),
            target,
            [config, sink],
        )?;
        let login =
            [(SOURCE_URL, source.url(true)), (SOURCE_PASSWORD, source.part("password").to_owned())];
        schema.sink_config.extend(login.map(|(key, value)| (key.to_owned(), value)));

        let shape = shape_of(sink);
        let has_column_rules = alters_tables(&shape)
            || [config, sink].into_iter().any(|it| {
                has_any_setting(it, &OMITTING_RULES) || has_any_setting(it, &ALTERING_RULES)
            });

        let is_set = |key: &str, value: &str| plain(&sink[key]).trim().eq_ignore_ascii_case(value);
        let is_exact = ["history", "soft_delete"].iter().all(|mode| !is_set("write.mode", mode))
            && ["delete.enabled", "snapshot.delete.enabled"]
                .iter()
                .all(|key| !is_set(key, "false"));
        let is_full_mirror = source.engine == target.engine
            && is_set(LEVEL, "full")
            && is_exact
            && table_format(sink).is_none();
        // `pg_dump` reproduces the source's definitions, so it suits only an unchanged mirror.
        let is_dumped = source.engine == Engine::Postgres
            && is_full_mirror
            && !has_column_rules
            && shape.is_empty();

        let is_altered = [config, sink].into_iter().any(|it| has_any_setting(it, &ALTERING_RULES));
        let has_rules = has_column_rules || !shape.is_empty();
        let mut shaped_source = match source.engine {
            _ if !is_full_mirror || !has_rules => None,
            Engine::Postgres => {
                Some(ShapedSource::Dump(Box::new(PgDump::of(source).with_roles_of(sink))))
            }
            Engine::MySql => Some(ShapedSource::Catalog),
        };
        let handover_source =
            if shape.is_empty() || is_altered { shaped_source.take() } else { None };

        Some(Self {
            narrowing: narrowing.clone(),
            has_column_rules,
            has_database_as_schema: [source.engine, target.engine]
                == [Engine::MySql, Engine::Postgres]
                && table_format(sink).is_none(),
            pg_dump: if is_dumped { Some(PgDump::of(source).with_roles_of(sink)) } else { None },
            shaped_source,
            handover_source,
            is_altered,
            ..schema
        })
    }

    /// Lets a copy that only leaves columns out get the views, routines and triggers that fit it.
    pub(crate) fn for_promotion(mut self) -> Self {
        // Any object could quote the values of a column that is not known to be masked.
        if self.shaped_source.is_none() && !self.is_altered {
            self.shaped_source = self.handover_source.take();
        }
        self
    }

    /// Lets a copy get the objects that involve none of the columns which `options` ignores. It gets
    /// none while other columns may be hidden too.
    pub(crate) fn for_cutover(self, options: CopyOptions) -> Self {
        Self { cutover_options: options.ignores_all_hidden.then_some(options), ..self }
    }

    /// Returns the way to the objects that are chosen one by one, if the copy gets any.
    fn object_source(&self) -> Option<&ShapedSource> {
        let handed_over = self.handover_source.as_ref().filter(|_| self.cutover_options.is_some());
        self.shaped_source.as_ref().or(handed_over)
    }

    /// Like [`Self::of`], for a source whose connector reads its definitions.
    pub(crate) fn of_connector(
        reader: &DefinitionReader,
        target: &Endpoint,
        configs: [&Value; 2],
        narrowing: &Narrowing,
    ) -> Option<Self> {
        let schema = Self::new(CatalogAccess::Connector(reader.clone()), target, configs)?;
        Some(Self { narrowing: narrowing.clone(), ..schema })
    }

    fn new(source: CatalogAccess, target: &Endpoint, [config, sink]: [&Value; 2]) -> Option<Self> {
        if !is_copied(sink) {
            return None;
        }

        let settings = sink.as_object()?.iter();
        let mut values: BTreeMap<_, _> =
            settings.map(|(key, value)| (key.clone(), plain(value))).collect();
        let login = [
            (SINK_URL, target.url(false)),
            ("connection.username", target.part("user").to_owned()),
            (SINK_PASSWORD, target.part("password").to_owned()),
        ];

        values.extend(login.map(|(key, value)| (key.to_owned(), value)));
        let lacks_role = target.engine == Engine::Postgres
            && !plain(&sink["foreign.key.checks"]).trim().eq_ignore_ascii_case("false");
        let user = Engine::Postgres.quoted(target.part("user"));
        let grant = format!("GRANT SET ON PARAMETER session_replication_role TO {user}");
        Some(Self {
            source,
            target: Box::new(target.address().clone()),
            source_config: config.clone(),
            narrowing: Narrowing::default(),
            sink_config: values,
            has_column_rules: true,
            has_database_as_schema: false,
            pg_dump: None,
            shaped_source: None,
            handover_source: None,
            is_altered: false,
            cutover_options: None,
            grant: if lacks_role { Some(grant) } else { None },
        })
    }

    /// Returns a `Copier` for the source database's tables. Runs `pg_dump` if it is needed. Changes
    /// neither database.
    pub(crate) async fn copier(&self, operator: &dyn Operator) -> Result<Copier, CommandError> {
        let reader = match &self.source {
            CatalogAccess::Database(address) => {
                return self.copier_of(operator, address, Stage::CaughtUp).await;
            }
            CatalogAccess::Connector(reader) => reader,
        };

        let mut definitions =
            reader.read(operator, &self.source_config, Detail::Everything).await?;
        definitions.tables.retain(|table| self.narrowing.selects(&table.name.qualified()));
        definitions.others.retain(|other| {
            other.table.as_ref().is_none_or(|table| self.narrowing.selects(&table.qualified()))
        });

        let tables = definitions.tables.iter().map(|table| SourceTable {
            schema: table.name.schema.clone(),
            table: table.name.name.clone(),
        });
        let selection = Selection {
            database: definitions.database.clone(),
            tables: tables.collect(),
            has_column_rules: self.has_column_rules,
            dump: None,
        };

        let copier = Copier::new(&self.sink_config, selection);
        let copier = copier.map_err(|error| CommandError::usage(error.what))?;
        Ok(copier.with_definitions(definitions).with_rules_of(&self.narrowing))
    }

    async fn copier_of(
        &self,
        operator: &dyn Operator,
        address: &Address,
        stage: Stage,
    ) -> Result<Copier, CommandError> {
        let mut source = Database::connect(address, "source", STATEMENT_TIMEOUT).await?;
        let all = selectable_tables(&mut source, &self.source_config).await?;
        let mut tables = self.narrowing.tables(selected(&self.source_config, &all)?);

        // The source may be the target of another pipeline.
        tables.retain(|table| !is_bookkeeping(&table.name.table));
        let wanted: BTreeSet<_> =
            tables.iter().flat_map(|table| table.ancestors.iter().chain([&table.name])).collect();
        let mut others: Vec<_> = all.iter().map(|table| &table.name).collect();
        others.retain(|name| !wanted.contains(name));
        others.retain(|name| source.engine == Engine::Postgres || name.schema == source.name);

        let mut undumped = Undumped {
            tables: others.iter().map(|name| name.quoted(Engine::Postgres)).collect(),
            objects: BTreeSet::new(),
        };
        if self.pg_dump.is_some() || matches!(self.object_source(), Some(ShapedSource::Dump(_))) {
            let mut target =
                ReadOnlySession::connect(&self.target, "target", CATALOG_TIMEOUT).await?;
            let names: Vec<_> =
                wanted.iter().map(|it| format!("{}.{}", it.schema, it.table)).collect();
            let objects =
                differences::uncopied_objects(session_of(&mut source), &mut target, &names);
            undumped.objects = Box::pin(objects).await?;
        }

        let mut dump = None;
        if let Some(pg_dump) = &self.pg_dump {
            dump = Some(pg_dump.run(&undumped).await?);
        }
        let objects = self.shaped_objects(operator, &mut source, &others, &undumped, stage);
        let objects = Box::pin(objects).await?;

        let roots: BTreeSet<_> = tables.iter().map(|table| root_of(table, &all).clone()).collect();
        let tables = roots
            .into_iter()
            .map(|TableName { schema, table }| SourceTable { schema, table })
            .collect();
        let selection = Selection {
            database: source.name,
            tables,
            has_column_rules: self.has_column_rules,
            dump,
        };

        let copier = Copier::new(&self.sink_config, selection);
        let copier = copier.map_err(|error| CommandError::usage(error.what))?;
        let only_omits_columns = !has_any_setting(&self.source_config, &ALTERING_RULES);
        let copier = match self.shaped_source {
            Some(_) => copier.with_shaped_objects(objects),
            None => copier.with_narrowed_objects(objects),
        };
        Ok(copier.with_rules_of(&self.narrowing).with_only_omitted_columns(only_omits_columns))
    }

    /// Reads the objects around a shaped copy's tables. Only a cut-over and the last stage need
    /// `pg_dump`, because the rows can be copied without them.
    async fn shaped_objects(
        &self,
        operator: &dyn Operator,
        source: &mut Database,
        unselected: &[&TableName],
        undumped: &Undumped,
        stage: Stage,
    ) -> Result<Option<ShapedObjects>, CommandError> {
        let dump = match self.object_source() {
            None => return Ok(None),
            Some(ShapedSource::Catalog) => String::new(),
            Some(ShapedSource::Dump(pg_dump)) => match pg_dump.run(undumped).await {
                Err(error) if stage == Stage::CaughtUp && self.cutover_options.is_none() => {
                    operator.warn(&format!("the copy gets no views or routines: {}", error.what));
                    return Ok(None);
                }
                dump => dump?,
            },
        };

        let mut hidden = BTreeMap::<_, Vec<_>>::new();
        if let Some(options) = &self.cutover_options {
            let columns = ColumnQuery::without_details().in_own_database().read(source).await?;
            for ColumnRow { table, name, .. } in columns {
                if options.ignores(&table, &name) {
                    hidden.entry(record_name(&table)).or_default().push(name);
                }
            }
        }

        let names = unselected.iter().copied().map(record_name);
        Ok(Some(ShapedObjects::new(&dump, names.collect(), hidden)))
    }

    /// Returns a `Copier` for `stage`.
    pub(crate) async fn copier_for(
        &self,
        operator: &dyn Operator,
        stage: Stage,
    ) -> Result<Copier, CommandError> {
        match &self.source {
            CatalogAccess::Database(address) => self.copier_of(operator, address, stage).await,
            CatalogAccess::Connector(_) => self.copier(operator).await,
        }
    }

    /// Names the objects that a full copy does not get because of its rules.
    pub(crate) async fn note_left_out(&self, operator: &dyn Operator) {
        if !self
            .sink_config
            .get(LEVEL)
            .is_some_and(|level| level.trim().eq_ignore_ascii_case("full"))
        {
            return;
        }

        // A failure is left to the steps that create the schema.
        if let Ok(copier) = self.copier(operator).await
            && let Ok(omissions) = Box::pin(copier.expected_omissions()).await
            && let Some(sentence) = left_out_by_rules(&omissions)
        {
            operator.note(&sentence);
        }
    }

    /// Returns the SQL that a new pipeline would run in the target database.
    pub(crate) async fn preview(&self, operator: &dyn Operator) -> Result<String, CommandError> {
        let copier = self.copier(operator).await?;
        let preview = copier.preview().await.map_err(failed)?;
        self.report(operator, &copier, preview.omissions);
        Ok(match preview.sql.trim() {
            "" => "-- The target has every table already.".to_owned(),
            sql => sql.to_owned(),
        })
    }

    /// Creates the tables and other schema objects that the target database needs before the
    /// initial snapshot. If `reports_omissions` is true, also reports the objects that are not copied.
    pub(crate) async fn prepare(
        &self,
        operator: &dyn Operator,
        copier: &Copier,
        reports_omissions: bool,
    ) -> Result<(), CommandError> {
        for warning in Box::pin(copier.adopt()).await.map_err(|error| failed(error.into()))? {
            operator.warn(&printable(warning.as_bytes()));
        }

        let preview = copier.prepare().await.map_err(failed)?;
        if !preview.sql.is_empty() {
            operator.detail(
                "Creating the tables in the target. Their indexes are built after the first copy.",
            );
        }

        if reports_omissions {
            self.report(operator, copier, preview.omissions);
        }
        Ok(())
    }

    /// Creates the schema objects that were deferred until the end of the first copy, and reports
    /// those that are not copied. The target database must have caught up.
    pub(crate) async fn finish_copy(&self, operator: &dyn Operator) -> Result<(), CommandError> {
        let copier = self.copier(operator).await?;
        self.report(operator, &copier, copier.finish_and_rebuild().await.map_err(failed)?);
        self.note_search_path(operator, &copier).await
    }

    /// Like [`Self::finish_copy`], inside the server. Returns the rejected objects' names,
    /// and only logs the causes, which can contain row data.
    pub(crate) async fn finish_unattended(
        &self,
        connector: &str,
    ) -> Result<Vec<String>, CommandError> {
        let omissions = self.copier(&()).await?.finish_and_rebuild().await.map_err(failed)?;

        let mut rejected = BTreeSet::new();
        for Omission { reason, kind, name, .. } in omissions {
            if let Reason::Rejected(error) = reason {
                tracing::warn!(connector, kind, name, error, "the target rejected a definition");
                rejected.insert(format!("{kind} {name}"));
            }
        }
        Ok(Vec::from_iter(rejected))
    }

    /// Returns true if the definitions come from `pg_dump`.
    pub(crate) const fn is_dumped(&self) -> bool {
        self.pg_dump.is_some()
    }

    /// Creates the schema objects that a cut-over needs at `stage`, and reports those that the
    /// target rejects. The last stage also reports the other objects that are not copied.
    ///
    /// Returns all objects that were not created.
    pub(crate) async fn finish(
        &self,
        operator: &dyn Operator,
        stage: Stage,
    ) -> Result<Vec<Omission>, CommandError> {
        let copier = self.copier_for(operator, stage).await?.for_handover();
        let omissions = copier.finish(stage).await.map_err(failed)?;
        let mut reported = omissions.clone();
        match stage {
            Stage::Cutover => self.note_search_path(operator, &copier).await?,
            Stage::CaughtUp => reported.retain(|own| matches!(own.reason, Reason::Rejected(_))),
        }
        self.report(operator, &copier, reported);
        Ok(omissions)
    }

    /// Reports how applications can find a MySQL database's tables in a PostgreSQL target.
    async fn note_search_path(
        &self,
        operator: &dyn Operator,
        copier: &Copier,
    ) -> Result<(), CommandError> {
        if self.has_database_as_schema
            && let Some(sql) = copier.search_path_statement().await.map_err(failed)?
        {
            operator.note(
                "The tables are in a schema with the source database's name. To use them without that name, run this SQL in the target:",
            );
            operator.note(&format!("    {};", printable(sql.as_bytes())));
        }
        Ok(())
    }

    fn report(&self, operator: &dyn Operator, copier: &Copier, mut omissions: Vec<Omission>) {
        // For such a source, the operator performs the cut-over by hand.
        let is_by_hand = matches!(self.source, CatalogAccess::Connector(_));
        for sentence in BTreeSet::from_iter(copier.unread()) {
            operator.warn(&printable(sentence.as_bytes()));
        }

        omissions.sort();
        omissions.dedup();
        let full = operator.wording(Choice::SchemaLevel(SchemaLevel::Full).into());
        if let Some(summary) = summary_of(&omissions, &full) {
            operator.note(&summary);
        }
        if self.shaped_source.is_some()
            && let Some(sentence) = left_out_by_rules(&omissions)
        {
            operator.note(&sentence);
        }

        for group in omissions.chunk_by(|first, second| first.reason == second.reason) {
            let heading = match &group[0].reason {
                Reason::NeedsFull => format!("Left out of the target; {full} adds them:"),
                Reason::AtCutover if is_by_hand => {
                    "Left out, because they would act on the sink's writes; add them at the cut-over:"
                        .to_owned()
                }
                Reason::AtCutover if self.shaped_source.is_some() => {
                    "Left out until highwater pipeline promote:".to_owned()
                }
                Reason::AtCutover => {
                    "Left out until highwater cutover, because they would act on the sink's writes:"
                        .to_owned()
                }
                Reason::Unsupported => {
                    "Left out of the target, because they cannot be translated or copied:"
                        .to_owned()
                }
                Reason::Hidden => {
                    "Left out of the target, because they need something that it lacks or would show a hidden value:"
                        .to_owned()
                }
                Reason::Rejected(error) => {
                    format!("left out, because {}:", printable(show_row_data(error).as_bytes()))
                }
            };

            let is_rejected = matches!(group[0].reason, Reason::Rejected(_));
            operator.report(if is_rejected {
                Event::Warning(&heading)
            } else {
                Event::Detail(&heading)
            });

            let kinds = group.chunk_by(|first, second| first.kind == second.kind);
            for line in kinds.flat_map(|kinds| omission_lines(kinds, is_by_hand)) {
                let line = format!("  {}", printable(line.as_bytes()));
                operator.report(if is_rejected {
                    Event::Note(&line)
                } else {
                    Event::Detail(&line)
                });
            }

            if let Some(grant) = self.grant.as_ref()
                && group[0].reason == Reason::AtCutover
            {
                let unchecked = Choice::sink_setting("foreign.key.checks", "false");
                operator.detail(&format!(
                    "  To get them earlier, let a superuser run {grant}; then {RETRY} with {}",
                    operator.wording(unchecked.into())
                ));
            }
        }
    }
}

fn record_name(name: &TableName) -> record::TableName {
    record::TableName { schema: Some(name.schema.clone()), table: name.table.clone() }
}

/// Names the objects that a shaped copy never gets.
fn left_out_by_rules(omissions: &[Omission]) -> Option<String> {
    let left_out =
        omissions.iter().filter(|it| matches!(it.reason, Reason::Unsupported | Reason::Hidden));
    let names: BTreeSet<_> = left_out.map(|it| format!("{} {}", it.kind, it.name)).collect();
    if names.is_empty() {
        return None;
    }

    let names = printable(Vec::from_iter(names).join(", ").as_bytes());
    Some(format!(
        "The copy does not get these, which need something that it lacks or would show a hidden value: {names}."
    ))
}

/// Returns true if `config` has a value for a key that starts with one of `prefixes`.
fn has_any_setting(config: &Value, prefixes: &[&str]) -> bool {
    config.as_object().into_iter().flatten().any(|(key, value)| {
        prefixes.iter().any(|prefix| key.starts_with(prefix)) && !plain(value).trim().is_empty()
    })
}

/// Counts the objects that are left out on purpose, by kind. `full` names the option that copies
/// the full schema.
fn summary_of(omissions: &[Omission], full: &str) -> Option<String> {
    let mut kinds: Vec<_> = omissions
        .iter()
        .filter(|it| !matches!(it.reason, Reason::Rejected(_)))
        .map(|it| &it.kind)
        .collect();
    kinds.sort();

    let counts: Vec<_> =
        kinds.chunk_by(PartialEq::eq).map(|same| format!("{} ({})", same[0], same.len())).collect();
    let needs_full = omissions.iter().any(|it| it.reason == Reason::NeedsFull);
    let more = if needs_full { format!("; {full} adds more") } else { String::new() };

    if counts.is_empty() {
        return None;
    }

    let counts = counts.join(", ");
    Some(format!("Not created in the target: {counts}{more}. --verbose lists such objects."))
}

/// Returns a digest of the definitions that a source connector with this `config` captures.
pub(crate) async fn digest_source(
    keeper: &SessionKeeper,
    source: &Endpoint,
    config: &Value,
) -> Result<String, CommandError> {
    let connect = ReadOnlySession::connect(source.address(), "source", CATALOG_TIMEOUT);
    let mut lease = keeper.lease(source.address(), Box::pin(connect)).await?;
    let tables = selected(config, &list_tables(&mut lease.session).await?)?;
    let lineages = tables.into_iter().flat_map(|it| it.ancestors.into_iter().chain([it.name]));
    let names = lineages.map(|it| record::TableName { schema: Some(it.schema), table: it.table });

    let digest = differences::digest(&mut lease.session, names.collect()).await;
    let digest = digest.map_err(|error| failed(error.into()))?;
    keeper.keep(lease).await;
    Ok(digest)
}

/// Returns the SQL that sets the counters in the tables that `sink`, or any sink, has written.
pub(crate) async fn counter_statements(
    operator: &dyn Operator,
    target: &mut Endpoint,
    source: &Definitions,
    sink: Option<&str>,
) -> Result<Vec<String>, CommandError> {
    let mut database = target.connect(operator, STATEMENT_TIMEOUT).await?;
    let written = written_tables(&mut database, sink).await?;
    let statements = counters::statements(target.address(), source, &written).await;
    statements.map_err(|error| failed(error.into()))
}

/// Formats a group of schema objects that were not copied. All `omissions` must have the same
/// reason and kind.
///
/// Objects that Highwater can create later are listed by name. Others are printed with their SQL
/// definition. `is_by_hand` tells whether the operator must perform the cut-over.
fn omission_lines(omissions: &[Omission], is_by_hand: bool) -> Vec<String> {
    let Some(Omission { reason, kind, .. }) = omissions.first() else { return Vec::new() };
    if *reason == Reason::NeedsFull || *reason == Reason::AtCutover && !is_by_hand {
        let names: Vec<_> = omissions.iter().map(|omission| omission.name.as_str()).collect();
        return vec![format!("{kind}: {}", names.join(", "))];
    }

    let line = |Omission { name, definition, .. }: &Omission| {
        let definition =
            cut(definition.split_whitespace().collect::<Vec<_>>().join(" "), DEFINITION_WIDTH);
        format!("{kind} {name}{}{definition}", if definition.is_empty() { "" } else { ": " })
    };
    omissions.iter().map(line).collect()
}

pub(crate) fn failed(error: ConnectorError) -> CommandError {
    let exit = if error.retry == Retry::Backoff { Exit::Unreachable } else { Exit::Failed };
    let what = format!("the target's schema is incomplete: {}", show_row_data(&error.what));
    CommandError::new(exit, "REPLICATE_SCHEMA_FAILED", printable(what.as_bytes()))
        .kept("everything that was created in the target")
        .remedy(remedy!["fix the cause, then ", RETRY])
}
