//! The steps of `highwater replicate` and `highwater cutover` that create the target's schema.
//!
//! The ledger is the stored list of the target's objects that Highwater created. A pass ([`CopierPass`])
//! compares those objects with the source, and drops or replaces the outdated ones.

mod adoption;
mod narrowed_objects;
mod owners;
mod public_routines;
mod rebuilds;
mod review;
mod shaped_objects;
mod shaped_views;
mod trial;

use std::collections::BTreeMap;

use highwater_connector::ConnectorError;
use highwater_connector::definitions::Definitions;
use highwater_database::ReadOnlySession;
use highwater_pipeline_traits::selection::Narrowing;

pub(crate) use self::review::ReviewRequest;
pub(crate) use self::shaped_objects::ShapedObjects;
use super::changes::{CreatedObjects, DdlChange, DefinitionComparison, TableEditor};
use super::differences::{CopiedExtent, CopierPass};
use super::dump::{self, DumpEntry, DumpPhase};
use super::foreign::DefinitionConverter;
use super::model::{DefinitionCatalog, Omission, Reason, SourceObjects};
use super::reader::{CatalogSession, unreadable_catalog};
use super::reconcile::{ReconcileScope, reconcile};
use super::runner::DdlRunner;
use super::script::Script;
use super::store::{DefinitionOwners, SchemaCopyState};
use super::wanted::TableTranslator;
use super::{CopyLevel, partitions, prepared, read_only, reviewed, shared_engine, target_catalog};
use crate::error::{Result, code, stop};
use crate::shared::record::{TableName, target_table};
use crate::shared::settings::{ROLE_MAP, Settings};
use crate::shared::target::{PrefetchRequest, Target};
use crate::shared::types::Engine;

/// The most times that the copier creates what is missing. The removal of an outdated object can take
/// others with it, or make room for them.
const ROUNDS: usize = 5;

/// The stage of a replication pipeline at which the remaining indexes, constraints and other
/// objects are created in the target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    /// The initial snapshot has been copied to the target, and the sink is still applying changes.
    CaughtUp,
    /// The cut-over: the sink has stopped. New triggers and foreign keys in the target can no
    /// longer interfere with its writes.
    Cutover,
}

/// A table of the source.
#[derive(Clone, Debug)]
pub(crate) struct SourceTable {
    /// The schema, or in MySQL the database.
    pub schema: String,
    /// The table's name, without its schema.
    pub table: String,
}

/// The database, tables and column rules that a pipeline's source connector captures. They
/// determine the schema to create in the target.
#[derive(Clone, Debug, Default)]
pub(crate) struct Selection {
    /// The name of the source database.
    pub database: String,
    /// The replicated tables. A partition is represented by its topmost partitioned table.
    pub tables: Vec<SourceTable>,
    /// Whether the source connector excludes or masks columns, or overrides a table's key.
    pub has_column_rules: bool,
    /// The output of `pg_dump --schema-only` for the source. It is set only if the target is to get
    /// all objects in the dump.
    pub dump: Option<String>,
}

/// The statements that a new pipeline would run, and the objects that it would leave out.
#[derive(Clone, Debug)]
pub(crate) struct Preview {
    /// The statements, as a script. It is empty if the target has every table already.
    pub sql: String,
    /// The source objects, such as views or indexes, that would not be created in the target.
    pub omissions: Vec<Omission>,
}

/// Creates the source's tables, indexes and other objects in the target database of one replication
/// pipeline.
pub(crate) struct Copier {
    settings: Settings,
    topic: String,
    /// The value of [`ROLE_MAP`].
    roles: String,
    selection: Selection,
    entries: Option<Vec<DumpEntry>>,
    /// The views, routines and triggers for a shaped copy, whose tables do not come from a dump.
    shaped_objects: Option<ShapedObjects>,
    /// The same for the cut-over of a copy whose columns are excluded or masked by other settings.
    narrowed_objects: Option<ShapedObjects>,
    /// The source's definitions, if its connector has read them.
    definitions: Option<Definitions>,
    /// Whether a cut-over or a promotion uses the copier.
    is_handing_over: bool,
    /// Whether the column rules only leave columns out, so that the others have the source's values.
    only_omits_columns: bool,
}

impl Copier {
    /// Builds a copier from a sink's configuration, which must contain both passwords.
    ///
    /// # Errors
    /// If the configuration is invalid.
    pub(crate) fn new(
        config: &BTreeMap<String, String>,
        selection: Selection,
    ) -> Result<Self, ConnectorError> {
        let invalid = |problems: Vec<highwater_connector::Problem>| {
            let problems: Vec<_> = problems
                .iter()
                .map(|problem| format!("{} {}", problem.key, problem.message))
                .collect();
            stop(code::TABLE, problems.join("; "), "correct the sink's settings")
        };

        let parsed =
            crate::shared::settings::keys::highwater().parse_known(config).map_err(invalid)?;
        let mut settings =
            Settings::new(&parsed, false).map_err(|problem| invalid(vec![problem]))?;
        let text = |key: &str| config.get(key).cloned().unwrap_or_default();
        settings.connector = text("name");
        let entries = selection.dump.as_deref().map(dump::parse);
        Ok(Self {
            settings,
            topic: text("topics"),
            roles: text(ROLE_MAP),
            selection,
            entries,
            shaped_objects: None,
            narrowed_objects: None,
            definitions: None,
            is_handing_over: false,
            only_omits_columns: false,
        })
    }

    /// Makes the copier use these definitions instead of querying the source.
    pub(crate) fn with_definitions(self, definitions: Definitions) -> Self {
        Self { definitions: Some(definitions), ..self }
    }

    /// Makes the copier apply the sink's rules to the tables that the source has described.
    pub(crate) fn with_rules_of(mut self, narrowing: &Narrowing) -> Self {
        if !narrowing.selection().shape().is_empty() {
            self.settings.selection = narrowing.selection().clone();
        }
        self
    }

    /// Makes the copier give a shaped copy the objects around its tables.
    pub(crate) fn with_shaped_objects(self, shaped_objects: Option<ShapedObjects>) -> Self {
        Self { shaped_objects, ..self }
    }

    /// Returns the dumped objects that the target may get.
    fn dumped(&self) -> Option<&Vec<DumpEntry>> {
        let objects = self.shaped_objects.as_ref().or(self.narrowed_objects.as_ref());
        self.entries.as_ref().or(objects.map(|objects| &objects.entries))
    }

    fn selected_names(&self) -> Vec<TableName> {
        let tables = self.selection.tables.iter();
        tables
            .map(|it| TableName { schema: Some(it.schema.clone()), table: it.table.clone() })
            .collect()
    }

    /// Makes the cut-over empty the materialized views, which the caller fills once they have their
    /// owners. The target's user may see more rows than those. Before the sink stops, the copier also
    /// tries the statements that must wait until then.
    pub(crate) fn for_handover(self) -> Self {
        Self { is_handing_over: true, ..self }
    }

    /// Tells the copier whether no column rule masks a value or replaces a key.
    pub(crate) fn with_only_omitted_columns(self, only_omits_columns: bool) -> Self {
        Self { only_omits_columns, ..self }
    }

    /// Returns a sentence for each part of the source's catalog that could not be read.
    pub(crate) fn unread(&self) -> &[String] {
        self.definitions.as_ref().map_or(&[], |definitions| &definitions.unread)
    }

    /// Returns true if foreign keys and triggers may be created early, because the sink's writes bypass them.
    const fn may_add_links(&self) -> bool {
        !self.settings.checks_foreign_keys
    }

    async fn source_session(&self) -> Result<ReadOnlySession> {
        let missing = || stop(code::TABLE, "schema.source.url is not set", "set it");
        read_only(self.settings.schema_copy.source.as_ref().ok_or_else(missing)?, "source").await
    }

    async fn source(&self, names: &[TableName]) -> Result<SourceObjects> {
        let reviewed = reviewed::constants(&self.settings).await?;
        if let Some(definitions) = &self.definitions {
            let target = self.settings.engine();
            let keeps_case = self.settings.keeps_case;
            let mut source = DefinitionConverter { definitions, target, keeps_case }.convert();
            source.catalog.apply_shape(&self.settings.selection, reviewed, !keeps_case);
            return Ok(source);
        }

        let mut session = self.source_session().await?;
        let mut reader = CatalogSession::Separate(&mut session);
        let mut catalog = reader.empty_catalog().await?;
        reader.fill(&mut catalog, names).await?;
        catalog.apply_shape(&self.settings.selection, reviewed, false);
        catalog.fold_names(self.settings.keeps_case, self.settings.engine());
        let others = if self.entries.is_some() { Vec::new() } else { reader.others().await? };
        Ok(SourceObjects { catalog, others })
    }

    /// Plans the DDL script for a new pipeline. Tables in the script have the target names that the
    /// sink will write to.
    async fn script(&self) -> Result<Script> {
        let Selection { database, has_column_rules, .. } = &self.selection;
        let source = self.source(&self.selected_names()).await?;

        let mut sink_names = BTreeMap::new();
        for table in &source.catalog.tables {
            let copy = target_table(
                &self.settings,
                &self.topic,
                source.catalog.dialect(),
                database,
                &table.name,
            )?;
            sink_names.insert(table.name.clone(), copy);
        }

        let mut session = read_only(&self.settings.address, "target").await?;
        let mut reader = CatalogSession::Separate(&mut session);
        let mut target = target_catalog(&self.settings, &mut reader).await?;
        reader.fill(&mut target, &sink_names.values().cloned().collect::<Vec<_>>()).await?;
        let names =
            sink_names.iter().map(|(from, to)| (from.clone(), target.full_name(to))).collect();
        let translator = TableTranslator::new(
            &self.settings,
            [&source.catalog, &target],
            &names,
            *has_column_rules,
        );

        let mut script = match &self.entries {
            None => match &self.shaped_objects {
                None => Script::of_tables(&translator, &source.others, self.may_add_links()),
                Some(objects) => {
                    let mut script = Script::of_tables(&translator, &[], self.may_add_links());
                    let owners = DefinitionOwners::default();
                    let planned =
                        self.plan_objects(objects, &source.catalog, &source.others, &owners);
                    script.append(Box::pin(planned).await?);
                    script
                }
            },
            Some(entries) => {
                // The dump creates the tables. Each new one still needs the record of what Highwater created.
                let mut script = Script::of_dump(entries, self.may_add_links());
                for table in
                    source.catalog.tables.iter().filter(|table| target.table(&table.name).is_none())
                {
                    let created =
                        CreatedObjects { source: table.name.clone(), ..CreatedObjects::default() };
                    let editor = TableEditor { target: &target, table };
                    let wanted = translator.wanted(table, table).table;
                    script.tables.push(
                        DefinitionComparison {
                            editor,
                            wanted: &wanted,
                            created: &created,
                            delivered: &[],
                        }
                        .claimed(),
                    );
                }
                script
            }
        };

        for created in &mut script.tables {
            created.target = sink_names.get(&created.source).cloned().unwrap_or_default();
            if let Some(table) = source.catalog.table(&created.source) {
                created.prepared = prepared::record_of(target.engine, table);
            }

            // The target's own text of each expression is known only after the table has been created.
            for expression in created.generated.values_mut() {
                expression.target.clear();
            }
            created.printed.clear();
        }
        Ok(script)
    }

    /// Plans a new pipeline's statements, and changes nothing.
    ///
    /// # Errors
    /// If a catalog cannot be read.
    pub(crate) async fn preview(&self) -> Result<Preview, ConnectorError> {
        let script = self.script().await?;
        Ok(Preview { sql: script.text(self.settings.engine()), omissions: script.all_omissions() })
    }

    /// Creates the target objects that must exist before the initial snapshot. It is safe to call
    /// again after an interruption.
    ///
    /// # Errors
    /// If a catalog cannot be read, or the connection to the target is lost. A statement that the
    /// target rejects is reported as an omission instead.
    pub(crate) async fn prepare(&self) -> Result<Preview, ConnectorError> {
        let mut target = Target::connect(&self.settings).await?;
        let mut runner = DdlRunner::new(&mut target, &self.settings);
        runner.lock(true).await?;
        let mut script = self.script().await?;
        if !script.tables.is_empty() && shared_engine(&self.settings) == Some(Engine::Postgres) {
            let mut source = self.source_session().await?;
            prepared::add_numbers(&mut source, &mut script.tables).await?;
        }
        self.store_pipeline(&mut runner).await?;

        // The records are queued, and sent together.
        runner.target.prefetch(&PrefetchRequest::default(), false).await?;
        for created in &script.tables {
            runner.store().set_created(&created.target, created).await?;
        }

        runner.target.end_prefetch().await?;
        let mut session = read_only(&self.settings.address, "target").await?;
        Box::pin(self.review_owners(&mut runner, &mut session)).await?;
        runner.store().claim(script.claims.clone()).await?;
        let pass = self.begin_pass(&mut runner, Stage::CaughtUp).await?;
        let closed = Box::pin(self.closed_routines()).await?;
        runner.create_before_copy(&script.before).await?;
        Box::pin(self.open_public_routines(&mut runner, &closed)).await?;
        if let Some(mut pass) = pass {
            pass.refresh().await?;
            pass.end(&mut runner).await?;
        }

        runner.store().settle(&mut session).await?;
        runner.unlock().await?;
        Ok(Preview {
            sql: script.text(self.settings.engine()),
            omissions: [runner.rejected, script.all_omissions()].concat(),
        })
    }

    /// Returns the `ALTER DATABASE` statement that adds a schema to a PostgreSQL target's
    /// `search_path`. The schema is the one named after the MySQL source database.
    ///
    /// Returns `None` if that schema does not exist or is already on the search path.
    ///
    /// # Errors
    ///
    /// If the target cannot be queried.
    pub(crate) async fn search_path_statement(&self) -> Result<Option<String>, ConnectorError> {
        // The schema is added at the end, because the first one has the sink's own tables.
        let sql = format!(
            "SELECT format('ALTER DATABASE %I SET search_path = %s, %I', current_database(),
                 current_setting('search_path'), nspname)
             FROM pg_namespace WHERE nspname = {} AND nspname <> ALL (current_schemas(false))",
            Engine::Postgres.literal(&self.selection.database)
        );
        let mut target = read_only(&self.settings.address, "target").await?;
        Ok(target.rows(&sql).await.map_err(unreadable_catalog)?.concat().pop())
    }

    /// Stores the facts about the pipeline that the running sink cannot see.
    async fn store_pipeline(&self, runner: &mut DdlRunner<'_>) -> Result<()> {
        let has_all_columns = !self.selection.has_column_rules;
        let mut state = SchemaCopyState { has_all_columns, ..runner.store().pipeline().await? };
        state.is_full |= self.is_handing_over && self.settings.schema_copy.level == CopyLevel::Full;
        runner.store().set_pipeline(&state).await
    }

    /// Creates the objects that the target still lacks, and returns those that were not created.
    ///
    /// Call it only after the target has caught up with the source. It is safe to call again after
    /// an interruption.
    ///
    /// # Errors
    /// If a catalog cannot be read, or the connection to the target is lost.
    pub(crate) async fn finish(&self, stage: Stage) -> Result<Vec<Omission>, ConnectorError> {
        let mut target = Target::connect(&self.settings).await?;
        let mut runner = DdlRunner::new(&mut target, &self.settings);
        runner.lock(true).await?;
        self.store_pipeline(&mut runner).await?;

        // The tables keep the defaults and constraints that a rehearsal has given them.
        let mut raised = self.settings.clone();
        raised.schema_copy.level = runner.store().level(raised.schema_copy.level).await?;
        runner.settings = &raised;

        let mut session = read_only(&self.settings.address, "target").await?;
        self.extend_prepared(&mut runner, &mut session).await?;
        let rejected_partitions = std::mem::take(&mut runner.rejected);

        let closed = Box::pin(self.closed_routines()).await?;
        let mut owners = Box::pin(self.review_owners(&mut runner, &mut session)).await?;
        Box::pin(self.release_replaced_objects(&mut runner, &mut session)).await?;
        let mut pass = self.begin_pass(&mut runner, stage).await?;
        if let Some(pass) = &mut pass {
            pass.clear_way(&mut runner).await?;
        }

        let mut omissions = Vec::new();
        for round in 1..=ROUNDS {
            runner.rejected.clear();
            omissions = self.finish_once(&mut runner, &mut session, &mut owners, stage).await?;
            // A statement can need an object that a later one has created.
            let mut needs_another_round =
                round == 1 && !runner.rejected.is_empty() && runner.successes > 0;
            if let Some(pass) = &mut pass {
                pass.refresh().await?;
                needs_another_round |= round < ROUNDS && pass.repair(&mut runner, stage).await?;
            }

            if !needs_another_round {
                break;
            }
        }

        if let Some(pass) = pass {
            pass.postpone_partitioning(&mut omissions);
            pass.end(&mut runner).await?;
        }

        omissions.extend(Box::pin(self.create_narrowed(&mut runner, &mut session, stage)).await?);
        Box::pin(self.open_public_routines(&mut runner, &closed)).await?;
        runner.store().settle(&mut session).await?;
        runner.unlock().await?;
        Ok([omissions, rejected_partitions, runner.rejected].concat())
    }

    /// Adds the missing partitions to the partitioned tables that the operator has created.
    async fn extend_prepared(
        &self,
        runner: &mut DdlRunner<'_>,
        session: &mut ReadOnlySession,
    ) -> Result<()> {
        let managed = runner.store().managed().await?;
        let roots = runner.prepared_roots(&managed).await?;
        if roots.is_empty() {
            return Ok(());
        }
        let source = self.source(&Vec::from_iter(roots.iter().cloned())).await?;
        partitions::extend_prepared(runner, session, &source.catalog, &roots, true).await
    }

    /// Returns the full name of each selected table's copy, in a target of the source's engine.
    fn copy_names(&self, target: &DefinitionCatalog) -> Result<BTreeMap<TableName, TableName>> {
        let Self { settings, topic, selection, .. } = self;
        let mut names = BTreeMap::new();
        for SourceTable { schema, table } in &selection.tables {
            let name = TableName { schema: Some(schema.clone()), table: table.clone() };
            let copy = target_table(settings, topic, target.dialect(), &selection.database, &name)?;
            names.insert(name, target.full_name(&copy));
        }
        Ok(names)
    }

    /// Begins to follow drops and replacements. Below the full level, only a cut-over does that.
    async fn begin_pass(
        &self,
        runner: &mut DdlRunner<'_>,
        stage: Stage,
    ) -> Result<Option<CopierPass>> {
        let Self { settings, selection, .. } = self;
        // A pass would mistake the effects of the sink's shaping rules for differences, and undo them.
        if !settings.selection.shape().is_empty() || self.shaped_objects.is_some() {
            return Ok(None);
        }

        let is_full = settings.schema_copy.level == CopyLevel::Full;
        let Some(engine) = shared_engine(settings) else { return Ok(None) };
        if !is_full && stage != Stage::Cutover {
            return Ok(None);
        }

        let target =
            target_catalog(settings, &mut CatalogSession::Own(runner.target, engine)).await?;
        let names = self.copy_names(&target)?;
        let copies_all = match engine {
            Engine::Postgres => self.entries.is_some(),
            Engine::MySql => is_full && settings.is_exact_copy() && !selection.has_column_rules,
        };
        let copies_partitions = engine == Engine::MySql
            && is_full
            && settings.is_exact_copy()
            && selection.has_column_rules
            && self.only_omits_columns;

        let extent = CopiedExtent {
            names,
            default_schema: target.default_schema,
            roles: self.roles.clone(),
            is_whole: false,
            level: Some(settings.schema_copy.level),
            is_filtered: false,
        };

        let mut source = self.source_session().await?;
        Box::pin(CopierPass::begin(runner, &mut source, extent, copies_all, copies_partitions))
            .await
            .map(Some)
    }

    /// Creates the missing objects that are due at `stage`, and returns those that are left out.
    async fn finish_once(
        &self,
        runner: &mut DdlRunner<'_>,
        session: &mut ReadOnlySession,
        owners: &mut DefinitionOwners,
        stage: Stage,
    ) -> Result<Vec<Omission>> {
        let is_cutover = stage == Stage::Cutover;
        let mut managed = runner.store().managed().await?;
        if self.settings.selection.lists_tables() {
            // A copy that is no longer updated must not become the parent of a foreign key.
            managed.retain(|copy| {
                let TableName { schema, table } = &copy.source;
                let is_source =
                    |own: &SourceTable| schema.as_ref() == Some(&own.schema) && *table == own.table;
                self.selection.tables.iter().any(is_source)
            });
        }

        let mut source = self
            .source(&managed.iter().map(|table| table.source.clone()).collect::<Vec<_>>())
            .await?;
        // The sink's status reports the tables that are kept.
        Box::pin(prepared::remove_abandoned(runner, &source.catalog, &managed)).await?;

        if is_cutover && self.shaped_objects.is_some() {
            Box::pin(self.complete_tables(runner, session, &mut source.catalog)).await?;
        }

        self.regenerate_visible(&mut source.catalog);

        let has_column_rules = self.selection.has_column_rules;
        let adds_links = self.may_add_links() || is_cutover;
        let scope = ReconcileScope {
            tightens: true,
            skips_lagging: false,
            adds_foreign_keys: adds_links,
            has_column_rules,
        };

        let outcome = reconcile(runner, session, &source.catalog, &mut managed, scope).await?;
        // As with `pg_dump`, the tables that the operator has created also get their triggers.
        let covers_all = shared_engine(&self.settings) == Some(Engine::MySql)
            && self.settings.schema_copy.level == CopyLevel::Full;
        let mut script = Script::default();
        if let Some(entries) = &self.entries {
            let is_due = |entry: &&DumpEntry| match entry.phase {
                DumpPhase::BeforeCopy | DumpPhase::AfterCopy => true,
                DumpPhase::Linking => adds_links,
                DumpPhase::Cutover => is_cutover,
                DumpPhase::Never => false,
            };

            script = Script::of_dump(entries, adds_links);
            script.after.clear();
            for entry in entries.iter().filter(is_due) {
                if owners.keeps_namesake(entry) {
                    script.omissions.push(entry.kept_in_target());
                } else if !owners.keeps_comment(entry) {
                    script.after.extend(entry.create_or_update());
                }
            }

            if is_cutover {
                script.at_cutover.clear();
            }
            script.omissions.extend(
                outcome.omissions.into_iter().filter(|own| own.reason != Reason::AtCutover),
            );
        } else if let Some(objects) = &self.shaped_objects {
            // The tables' indexes may have taken hours, in which the operator can have created objects.
            *owners = Box::pin(self.review_owners(runner, session)).await?;
            let others = &source.others;
            let planned = self.follow_objects(runner, session, objects, others, owners, stage);
            script = Box::pin(planned).await?;
            script.omissions.extend(outcome.omissions);
            if is_cutover {
                script.after.append(&mut script.at_cutover);
            }
        } else if self.narrowed_objects.is_some() {
            script.omissions = outcome.omissions;
        } else if covers_all || !managed.is_empty() {
            let target =
                target_catalog(&self.settings, &mut CatalogSession::Separate(session)).await?;
            let mut names = if covers_all { self.copy_names(&target)? } else { BTreeMap::new() };
            names.extend(managed.iter().map(|it| (it.source.clone(), target.full_name(&it.name))));
            let translator = TableTranslator::new(
                &self.settings,
                [&source.catalog, &target],
                &names,
                has_column_rules,
            );

            script.omissions = outcome.omissions;
            script.add_others(&translator, &source.others, &outcome.prerequisites);
            if is_cutover {
                script.after.append(&mut script.at_cutover);
            }
        }

        runner.create_all(std::mem::take(&mut script.after)).await?;
        self.refresh_views(runner, owners, is_cutover).await?;
        if self.is_handing_over {
            Box::pin(trial::try_postponed(runner, &script.at_cutover)).await?;
        }
        Ok(script.all_omissions())
    }

    /// Refreshes the materialized views that were created from `pg_dump` output. Populated ones are
    /// skipped until the cut-over.
    async fn refresh_views(
        &self,
        runner: &mut DdlRunner<'_>,
        owners: &DefinitionOwners,
        refreshes_all: bool,
    ) -> Result<()> {
        let ending = if refreshes_all && self.is_handing_over { " WITH NO DATA" } else { "" };
        let views: Vec<_> = self
            .dumped()
            .into_iter()
            .flatten()
            .filter(|entry| entry.kind == "MATERIALIZED VIEW" && !owners.keeps_namesake(entry))
            .collect();
        if views.is_empty() {
            return Ok(());
        }

        let sql = format!(
            "SELECT schemaname, matviewname, format('REFRESH MATERIALIZED VIEW %I.%I{ending}', schemaname, matviewname)
             FROM pg_matviews WHERE {refreshes_all} OR NOT ispopulated"
        );
        let rows = runner.target.query(&sql).await?;
        let refresh = |view: &&DumpEntry| {
            let row = rows
                .iter()
                .find(|row| row.starts_with(&[view.schema.clone(), view.name.clone()]))?;
            Some(DdlChange::new("rows of materialized view", &view.name, row.last()?.clone()))
        };
        runner.create_all(views.iter().filter_map(refresh).collect()).await
    }
}
