//! Polls the source's catalog while the sink runs, and applies changed definitions to the target.
//!
//! Polling is needed because change records do not describe indexes, constraints, enum labels or
//! generated columns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connector::remedy::{Action, Advice};
use highwater_connector::{ConnectorError, Dialect, Retry, SinkContext, advice, schema_topic};
use highwater_database::SessionKeeper;

use super::changes::{CreatedEffect, CreatedObjects};
use super::foreign::DefinitionConverter;
use super::links::KeyLinks;
use super::model::{DefinedColumn, DefinedTable, DefinitionCatalog};
use super::prepared::remove_abandoned;
use super::reader::CatalogSession;
use super::reconcile::{ReconcileScope, needs_loosening, reconcile};
use super::runner::DdlRunner;
use super::store::{CreationStore, ManagedTable};
use super::text::mentions;
use super::{CopyLevel, Reason, partitions, read_only, reviewed, shared_engine, upgrade};
use crate::error::{Result, SinkError, code, retry, stop};
use crate::shared::evolve::TableMapping;
use crate::shared::record::{SOURCE_PARTITION, Shape, TableName, source_table};
use crate::shared::settings::Settings;
use crate::shared::sql::{NewColumn, TableToCreate};
use crate::shared::target::Target;
use crate::shared::types::{Engine, TEXTUAL_TIME, is_finer_than_microseconds};

/// The shortest time between two periodic checks of the source's catalog.
const INTERVAL: Duration = Duration::from_secs(10);

/// The longest time between two periodic checks through a source connector, which logs in for each.
const MAX_QUIET_INTERVAL: Duration = Duration::from_mins(2);

/// The longest time until statements that the target has rejected are retried.
const MAX_RETRY_INTERVAL: Duration = Duration::from_hours(6);

/// The pause between two reads of the source's catalog, as a multiple of the time that the last
/// read took.
const PAUSE_FACTOR: u32 = 30;

/// The number of consecutive catalog checks that must fail with a connection error before the
/// connector's status shows a warning.
const WARNING_FAILURES: u32 = 3;

/// The codes with which source connectors report a refused login. Oracle's also stands for a missing
/// privilege.
const LOGIN_CODES: [&str; 2] = ["CDC-5002", "SQLSERVER_LOGIN"];

/// The event that makes the sink check the source's catalog for changed definitions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CheckOccasion {
    /// A routine check after a batch or while the sink is idle. It is skipped if the polling
    /// interval has not yet elapsed.
    Periodic,
    /// The next batch of records contains a schema change.
    Migration,
    /// The target has rejected one of the sink's statements, possibly because a table definition is
    /// outdated.
    Failure,
}

/// The sink's topic, through whose source connector it can read definitions.
pub(crate) struct FollowedTrail {
    pub(crate) context: Arc<dyn SinkContext>,
    pub(crate) topic: String,
}

/// A poller that reads the source's catalog and applies changed definitions to the target.
pub(crate) struct Follower {
    /// The source's tables that have left the sink's selection. Their copies stay as they are.
    pub(crate) departed: Arc<BTreeSet<String>>,
    pub(crate) trail: Option<FollowedTrail>,
    keeper: SessionKeeper,
    due: Instant,
    /// The last time at which a check had something to apply.
    changed_at: Instant,
    /// Whether a schema change has delayed the next periodic check.
    is_postponed: bool,
    /// The source's catalog as it was when its definitions were last applied to all target tables.
    applied: Option<DefinitionCatalog>,
    /// The time at which to retry DDL statements that the target rejected, even if the source's
    /// catalog has not changed.
    retry_at: Option<Instant>,
    retry_interval: Duration,
    /// Whether the source database has rejected the sink's login. If so, the sink stops polling
    /// until its secrets change, because further attempts could lock the account.
    is_refused: bool,
    /// The sink's configuration at the last login.
    config: Option<highwater_connector::Config>,
    /// The number of checks that have failed since the last successful one.
    failures: u32,
    /// The warning that the connector's status shows while checks of the source's catalog fail.
    warning: Option<Advice>,
    /// The warning about the parts of the source's catalog that the last check could not read.
    unread: Option<String>,
    /// The warnings about tables that were created ahead of their first record, have lost their source
    /// table, and could not be dropped.
    abandoned: Vec<String>,
    /// The keys of tables that may be created next. A source connector reads all tables at once.
    keys: BTreeMap<TableName, Vec<String>>,
    /// The result of [`KeyLinks::textual_times`] for the tables that may be created next.
    textual_times: BTreeMap<TableName, BTreeSet<String>>,
    /// The id of the last narrowing (a change of columns to smaller types) that the sink has noticed.
    narrowing: String,
    /// Whether the last check has found a level under which columns can be narrowed. A rehearsal can raise it.
    may_be_narrowed: bool,
}

impl Default for Follower {
    fn default() -> Self {
        Self {
            departed: Arc::default(),
            trail: None,
            keeper: SessionKeeper::for_task(),
            due: Instant::now() + INTERVAL,
            changed_at: Instant::now(),
            is_postponed: false,
            applied: None,
            retry_at: None,
            retry_interval: INTERVAL,
            is_refused: false,
            config: None,
            failures: 0,
            warning: None,
            unread: None,
            abandoned: Vec::new(),
            keys: BTreeMap::new(),
            textual_times: BTreeMap::new(),
            narrowing: String::new(),
            may_be_narrowed: false,
        }
    }
}

impl Follower {
    /// Forces the next check to compare the target's table definitions with the source's, even if
    /// the source's catalog has not changed.
    pub(crate) fn invalidate(&mut self) {
        self.applied = None;
    }

    /// Returns a warning for the connector's status if the source's definitions currently cannot be
    /// applied to the target.
    pub(crate) fn warning(&self) -> Option<Advice> {
        let abandoned = self.abandoned.iter().map(Advice::from);
        let lines: Vec<_> = self.warning.iter().cloned().chain(abandoned).collect();
        if lines.is_empty() { None } else { Some(Advice::join(lines, "\n")) }
    }

    /// Reads the source's catalog and applies changed definitions to the target. Returns true if
    /// the target was changed.
    ///
    /// No transaction may be open. If the source cannot be read, this method sets [`Self::warning`]
    /// instead of failing.
    pub(crate) async fn check(
        &mut self,
        target: &mut Target,
        settings: &Settings,
        occasion: CheckOccasion,
    ) -> Result<bool> {
        let is_early = occasion == CheckOccasion::Periodic && Instant::now() < self.due;
        if settings.schema_copy.level == CopyLevel::None || is_early {
            return Ok(false);
        }

        self.due = Instant::now() + INTERVAL;
        self.is_postponed = false;
        if !self.may_log_in(settings).await {
            return Ok(false);
        }

        let mut runner = DdlRunner::new(target, settings);
        // A periodic check does not wait for the lock.
        if !runner.lock(occasion != CheckOccasion::Periodic).await? {
            return Ok(false);
        }

        // A rehearsal raises the level under the same lock.
        let mut raised = settings.clone();
        raised.schema_copy.level = runner.store().level(settings.schema_copy.level).await?;
        runner.settings = &raised;
        self.may_be_narrowed = can_be_narrowed(&raised);

        let outcome = self.apply(&mut runner, occasion).await;
        runner.unlock().await?;
        let connector = &settings.connector;
        match outcome {
            Ok(()) => {
                self.failures = 0;
                self.warning = self.unread.as_ref().map(Advice::from);
            }
            Err(error) => self.note_failure(settings, &error),
        }

        for omission in &runner.rejected {
            if let Reason::Rejected(error) = &omission.reason {
                tracing::warn!(
                    connector,
                    kind = omission.kind,
                    name = omission.name,
                    error,
                    "the target rejected a definition"
                );
            }
        }
        Ok(runner.successes > 0)
    }

    /// Returns true if columns may have been narrowed since the last call, and waits for the end of
    /// that change. MySQL would silently round a value that fits only the cached type.
    pub(crate) async fn notice_narrowing(
        &mut self,
        target: &mut Target,
        settings: &Settings,
    ) -> Result<bool> {
        if !self.may_be_narrowed && !can_be_narrowed(settings) {
            return Ok(false);
        }

        let mut runner = DdlRunner::new(target, settings);
        if runner.store().last_narrowing().await? == self.narrowing {
            return Ok(false);
        }

        runner.lock(true).await?;
        self.narrowing = runner.store().last_narrowing().await?;
        runner.unlock().await?;
        Ok(true)
    }

    /// Fails with a retryable error if a narrowing has begun since [`Self::notice_narrowing`]. A later
    /// one waits for the open transaction, so it sees that transaction's values.
    pub(crate) async fn hold_types(&self, target: &mut Target, settings: &Settings) -> Result<()> {
        if !self.may_be_narrowed && !can_be_narrowed(settings) {
            return Ok(());
        }

        let mut store = CreationStore { target, connector: &settings.connector };
        if store.hold_narrowing().await? == self.narrowing {
            return Ok(());
        }

        target.execute("ROLLBACK").await?;
        let what = "column types in the target are changing, so the transaction starts again";
        Err(retry(code::INTERRUPTED, what))
    }

    /// Returns true if a schema change of the tables `altered` calls for [`Self::check`]. Reads only
    /// their definitions and those of their parents, so its cost does not depend on other tables.
    pub(crate) async fn is_check_needed(
        &mut self,
        target: &mut Target,
        settings: &Settings,
        altered: Vec<TableMapping>,
        all: &BTreeMap<String, TableMapping>,
    ) -> bool {
        if settings.schema_copy.level == CopyLevel::None || !self.may_log_in(settings).await {
            return false;
        }
        if settings.schema_copy.source.is_none() {
            self.due = self.due.min(Instant::now() + INTERVAL);
        }

        // More statements of the migration may follow, but they must not starve the other tables.
        if !std::mem::replace(&mut self.is_postponed, true) {
            self.due = self.due.max(Instant::now() + INTERVAL);
        }

        let store = CreationStore { target, connector: &settings.connector };
        self.needs_loosening_for(store, settings, &altered, all).await.unwrap_or_else(|error| {
            self.note_failure(settings, &error);
            false
        })
    }

    async fn needs_loosening_for(
        &self,
        mut store: CreationStore<'_>,
        settings: &Settings,
        altered: &[TableMapping],
        all: &BTreeMap<String, TableMapping>,
    ) -> Result<bool> {
        let mut managed = store.managed_among(altered).await?;
        if managed.is_empty() {
            return Ok(false);
        }

        let mut names: Vec<_> = managed.iter().map(|table| table.source.clone()).collect();
        let mut source = read_source(&self.keeper, settings, self.trail.as_ref(), &names).await?;
        let objects = names.iter().filter_map(|name| source.table(name)).flat_map(|it| &it.objects);
        let parents: BTreeSet<_> = objects.map(|object| object.parent.clone()).collect();

        // Add the parents of their foreign keys, and read the source again if it lacks one of them.
        for mapping in all.values().filter(|it| it.member.is_none() && !it.is_dropped) {
            let origin = mapping.origin.as_ref().map(|(_, table)| source_table(table));
            if let Some(origin) = origin.filter(|it| parents.contains(it) && !names.contains(it)) {
                names.push(origin.clone());
                managed.push(ManagedTable::unexamined(origin, mapping.table.clone()));
            }
        }

        if names.iter().any(|name| source.table(name).is_none()) {
            source = read_source(&self.keeper, settings, self.trail.as_ref(), &names).await?;
        }

        let scope = ReconcileScope {
            tightens: false,
            skips_lagging: true,
            adds_foreign_keys: false,
            has_column_rules: !store.pipeline().await?.has_all_columns,
        };
        let mut session = read_only(&settings.current_address().await, "target").await?;
        needs_loosening(settings, &mut session, &source, &mut managed, scope).await
    }

    /// Sorts the columns of a new `key` of the table of `shape` as the source's catalog does. Records
    /// do not show that order.
    pub(crate) async fn order_key(
        &mut self,
        settings: &Settings,
        shape: &Shape,
        key: &mut [String],
    ) {
        let Some((_, name)) = &shape.source else { return };
        if key.len() < 2 || !settings.schema_copy.has_catalog() {
            return;
        }

        let name = source_table(name);
        if !self.keys.contains_key(&name)
            && let Some(source) = self.read_for_new_table(settings, &name).await
        {
            self.keys = source.tables.into_iter().map(|it| (it.name, it.key)).collect();
        }

        match self.keys.remove(&name) {
            Some(own) if own.len() == key.len() && key.iter().all(|it| own.contains(it)) => {
                key.clone_from_slice(&own);
            }
            // At the other levels, a later check corrects the order.
            None if settings.schema_copy.level == CopyLevel::None => tracing::warn!(
                connector = settings.connector,
                "the key of {name} was not read from the source, so its copy has the order of the columns"
            ),
            _ => {}
        }
    }

    /// Returns the columns of a new table that must store their times as text, for a foreign key.
    async fn textual_times(&mut self, settings: &Settings, shape: &Shape) -> BTreeSet<String> {
        let Some((_, name)) = &shape.source else { return BTreeSet::new() };
        let has_fine_times =
            shape.columns.iter().any(|it| is_finer_than_microseconds(it.column_type.kind));
        if !has_fine_times || !translates_keys(settings) {
            return BTreeSet::new();
        }

        let name = source_table(name);
        if !self.textual_times.contains_key(&name)
            && let Some(source) = self.read_for_new_table(settings, &name).await
        {
            let links = KeyLinks::new(&source);
            let of_table =
                |it: &DefinedTable| (it.name.clone(), links.textual_times(&source, &it.name));
            self.textual_times = source.tables.iter().map(of_table).collect();
        }
        self.textual_times.remove(&name).unwrap_or_default()
    }

    async fn read_for_new_table(
        &mut self,
        settings: &Settings,
        name: &TableName,
    ) -> Option<DefinitionCatalog> {
        // After a failure, each further table would wait for the same timeout.
        let is_due = self.failures == 0 || self.due <= Instant::now();
        if !is_due || !self.may_log_in(settings).await {
            return None;
        }

        let read =
            read_source(&self.keeper, settings, self.trail.as_ref(), std::slice::from_ref(name))
                .await;
        read.inspect_err(|error| self.note_failure(settings, error)).ok()
    }

    /// Returns the statement that creates the table of `shape`, with the key and, in a full copy, the
    /// generated columns and partitions that the source's catalog has. `token` identifies a MySQL table.
    pub(crate) async fn creation(
        &mut self,
        target: &mut Target,
        settings: &Settings,
        shape: &Shape,
        token: Option<&str>,
    ) -> Result<String> {
        let mut table =
            crate::shared::sql::creation(settings.engine(), target.collation(), shape, token);
        self.order_key(settings, shape, &mut table.key).await;
        let textual_times = self.textual_times(settings, shape).await;
        for column in table.columns.iter_mut().filter(|it| textual_times.contains(&it.name)) {
            let name = settings.engine().quoted(&column.name);
            column.definition = format!("{name} {TEXTUAL_TIME}{}", target.collation());
        }

        let plain = table.statement(settings.engine());
        let name = &shape.table;
        // Only the catalog shows that a record under a table's own name is of a partitioned one.
        let is_mirror = settings.schema_copy.level == CopyLevel::Full
            && shared_engine(settings) == Some(Engine::Postgres)
            && settings.is_exact_copy()
            && shape.column_by_id(SOURCE_PARTITION).is_none()
            && shape.source.as_ref().is_some_and(|(_, table)| source_table(table) == *name);

        let mut store = CreationStore { target, connector: &settings.connector };
        if !is_mirror || !self.may_log_in(settings).await {
            return Ok(plain);
        }

        // Under column or shaping rules, only the partitions are copied.
        let is_shaped = !settings.selection.shape().is_empty();
        let copies_all = !is_shaped && store.ledger().await?.copies_all;
        if !copies_all && !is_shaped && store.pipeline().await?.has_all_columns {
            return Ok(plain);
        }

        let read = read_source(&self.keeper, settings, None, std::slice::from_ref(name)).await;
        let catalog = read.inspect_err(|error| self.note_failure(settings, error)).ok();
        let source = catalog.as_ref().and_then(|catalog| catalog.table(name));
        let Some(source) = source.filter(|own| copies_all || !own.partitioning.is_empty()) else {
            return Ok(plain);
        };

        if !copies_all {
            let hidden = self.hidden_columns(shape).await?;
            if !hidden.is_some_and(|hidden| has_visible_bounds(&table, source, &hidden)) {
                return Ok(plain);
            }
        }

        let partitions = source.partitions.iter().map(|own| own.name.clone()).collect();
        let mut created = CreatedObjects { partitions, ..CreatedObjects::default() };
        if copies_all {
            add_generated(&mut table, source, &mut created);
        }

        // Only a temporal key has a clause, without which no temporal foreign key can refer to it.
        if !source.key_clause.is_empty() && table.key == source.key {
            table.key.clear();
            table
                .columns
                .push(NewColumn { name: String::new(), definition: source.key_clause.clone() });
        }

        // The plain statement is the fallback, unless both are equal.
        let mut statements = vec![table.statement(Engine::Postgres), plain];
        statements.dedup();
        if !source.partitioning.is_empty() {
            for sql in &mut statements {
                *sql = partitions::partitioned(sql, source);
            }
        }
        if created != CreatedObjects::default() || !source.partitioning.is_empty() {
            store.set_created(name, &created).await?;
        }

        Ok(match &statements[..] {
            // An expression can need a function or a column that the target has yet to get.
            [whole, plain] => {
                partitions::block(&format!("{whole}; EXCEPTION WHEN others THEN {plain};"))
            }
            _ => statements.concat(),
        })
    }

    /// Lists the columns that the source has ever hidden in the table of `shape` or in its partitions,
    /// which a `ddl` record does not show. Returns `None` if the schema topic lacks the table.
    async fn hidden_columns(&self, shape: &Shape) -> Result<Option<Vec<String>>> {
        let (Some(trail), Some((prefix, table))) = (&self.trail, &shape.source) else {
            return Ok(None);
        };

        let descriptions = trail.context.table_descriptions(&schema_topic(prefix)).await?;
        let is_own = |name: &str| source_table(name) == source_table(table);
        let mut hidden = None::<Vec<String>>;
        for description in &descriptions {
            let identity = &description.identity;
            if is_own(&description.table) || identity.parents.iter().any(|it| is_own(&it.table)) {
                let names = identity.hidden.iter().map(|column| column.name.clone());
                hidden.get_or_insert_default().extend(names);
            }
        }
        Ok(hidden)
    }

    /// Returns false if the present secrets have been rejected.
    async fn may_log_in(&mut self, settings: &Settings) -> bool {
        if let Some((config, _)) = settings.secrets.current().await
            && self.config.as_ref() != Some(&config)
        {
            self.config = Some(config);
            self.is_refused = false;
        }
        !self.is_refused
    }

    fn note_failure(&mut self, settings: &Settings, error: &SinkError) {
        let connector = &settings.connector;
        let what = &error.what;
        tracing::warn!(connector, error = what, "the target's schema cannot follow the source's");
        self.is_refused = error.code == code::LOGIN;
        self.failures = self.failures.saturating_add(1);
        if error.retry == Retry::Backoff {
            self.due = self.due.max(Instant::now() + INTERVAL * 6);
            if self.failures < WARNING_FAILURES {
                return;
            }
        }

        // Nothing follows the source at this level, and no check would clear the warning.
        if settings.schema_copy.level == CopyLevel::None {
            return;
        }

        let remedy = if settings.schema_copy.source.is_none() {
            advice!("fix the cause, and run {}", Action::Restart.of(connector))
        } else if self.is_refused {
            advice!("run {}", Action::set("schema.source.password", "PASSWORD").of(connector))
        } else {
            "check that the server can read the database in schema.source.url".into()
        };
        self.warning = Some(advice!(
            "indexes, enum labels and generated columns do not follow the source, because {what}; {remedy}"
        ));
    }

    async fn apply(&mut self, runner: &mut DdlRunner<'_>, occasion: CheckOccasion) -> Result<()> {
        let settings = runner.settings;
        let started = Instant::now();
        let mut managed = runner.store().managed().await?;
        let mut prepared = runner.prepared_roots(&managed).await?;
        prepared.retain(|name| !self.departed.contains(&name.to_string()));
        managed.retain(|table| !self.departed.contains(&table.source.to_string()));
        if managed.is_empty() && prepared.is_empty() {
            self.abandoned.clear();
            return Ok(());
        }

        let names: Vec<_> = managed.iter().map(|it| &it.source).chain(&prepared).cloned().collect();
        let source = read_source(&self.keeper, settings, self.trail.as_ref(), &names).await?;
        self.abandoned = Box::pin(remove_abandoned(runner, &source, &managed)).await?;

        // Only a full copy has the defaults and sequences for which a grant is needed.
        let is_full = settings.schema_copy.level == CopyLevel::Full;
        let is_affected = is_full && !source.unread.is_empty() || source.has_unread_constraints;
        self.unread = if is_affected {
            Some(format!("some definitions do not follow the source: {}", source.unread.join("; ")))
        } else {
            None
        };

        self.due = self.due.max(Instant::now() + started.elapsed() * PAUSE_FACTOR);

        // An unchanged catalog needs no work. Checks through a connector then become rarer.
        let is_retry = self.retry_at.is_some_and(|at| at <= started);
        if occasion == CheckOccasion::Periodic
            && !is_retry
            && self.applied.as_ref() == Some(&source)
        {
            if settings.schema_copy.source.is_none() {
                let quiet = MAX_QUIET_INTERVAL.min(self.changed_at.elapsed() / 2);
                self.due = self.due.max(started + quiet);
            }
            return Ok(());
        }
        self.changed_at = started;

        let scope = ReconcileScope {
            // Constraints are added only when the target's rows can satisfy them.
            tightens: occasion == CheckOccasion::Periodic
                && !runner.store().has_running_snapshot().await?,
            skips_lagging: occasion != CheckOccasion::Failure,
            adds_foreign_keys: !settings.checks_foreign_keys,
            has_column_rules: !runner.store().pipeline().await?.has_all_columns,
        };

        self.applied = None;
        let mut session = read_only(&settings.current_address().await, "target").await?;
        Box::pin(upgrade::review_once(runner, &mut session)).await?;
        let is_settled = occasion == CheckOccasion::Periodic;
        partitions::extend_prepared(runner, &mut session, &source, &prepared, is_settled).await?;
        let outcome = reconcile(runner, &mut session, &source, &mut managed, scope).await?;
        if scope.tightens {
            let is_complete = runner.rejected.is_empty() && !outcome.is_partial;
            self.retry_interval = if is_complete || !is_retry {
                INTERVAL
            } else {
                (self.retry_interval * 2).min(MAX_RETRY_INTERVAL)
            };
            self.retry_at =
                if is_complete { None } else { Some(Instant::now() + self.retry_interval) };
            self.applied = Some(source);
        }
        Ok(())
    }
}

/// Returns true if the target gets the foreign keys of a source of another engine.
fn translates_keys(settings: &Settings) -> bool {
    settings.schema_copy.level == CopyLevel::Full
        && settings.is_exact_copy()
        && shared_engine(settings).is_none()
}

fn can_be_narrowed(settings: &Settings) -> bool {
    settings.engine() == Engine::MySql && translates_keys(settings)
}

/// Returns true if the partitions of `source` cannot reveal the values of its `hidden` columns.
fn has_visible_bounds(table: &TableToCreate, source: &DefinedTable, hidden: &[String]) -> bool {
    // Otherwise the sink leaves a column out, or the catalog has a newer name for a hidden one.
    let mut stored = source.columns.iter().filter(|column| column.generated.is_empty());
    let has_all = stored.all(|column| table.columns.iter().any(|own| own.name == column.name));

    let clauses = source.partitions.iter().map(|it| &it.clause).chain([&source.partitioning]);
    let mut keys = clauses.filter_map(|clause| Some(clause.split_once("PARTITION BY")?.1));
    let uses = |key: &str, name: &String| mentions(key, &name.replace('"', "\"\""));
    has_all
        && !source.has_hidden_bounds
        && !keys.any(|key| hidden.iter().any(|name| uses(key, name)))
}

/// Puts the generated columns, which records lack, at their places in the sink's `CREATE TABLE`.
/// PostgreSQL could only append them later.
fn add_generated(table: &mut TableToCreate, source: &DefinedTable, created: &mut CreatedObjects) {
    let position_in = |table: &TableToCreate, column: &DefinedColumn| {
        table.columns.iter().position(|own| own.name == column.name)
    };
    let loose_column = |column: &DefinedColumn| {
        let mut loose_column = DefinedColumn { is_nullable: true, ..column.clone() };
        loose_column.default.clear();
        loose_column.identity.clear();
        NewColumn { definition: loose_column.definition(Engine::Postgres), name: loose_column.name }
    };

    for (at, column) in source.columns.iter().enumerate() {
        if column.generated.is_empty() || position_in(table, column).is_some() {
            continue;
        }
        let Some(next) = source.columns[at..].iter().find_map(|own| position_in(table, own)) else {
            break;
        };

        table.columns.insert(next, loose_column(column));
        // An input needs its final type now, because the expression prevents a change.
        for input in source.columns.iter().filter(|own| own.is_custom || !own.collation.is_empty())
        {
            if let Some(at) = position_in(table, input)
                && mentions(&column.generated, &input.name)
            {
                table.columns[at] = loose_column(input);
            }
        }

        let expression = column.generated.clone();
        created.record(&CreatedEffect::Generated { column: column.name.clone(), expression });
    }
}

async fn read_source(
    keeper: &SessionKeeper,
    settings: &Settings,
    trail: Option<&FollowedTrail>,
    names: &[TableName],
) -> Result<DefinitionCatalog> {
    let reviewed = reviewed::constants(settings).await?;
    if let Some(address) = &settings.current_source().await {
        let mut lease = keeper.lease(address, Box::pin(read_only(address, "source"))).await?;
        let mut reader = CatalogSession::Separate(&mut lease.session);
        let mut source = reader.empty_catalog().await?;
        reader.fill(&mut source, names).await?;
        keeper.keep(lease).await;

        source.apply_shape(&settings.selection, reviewed, false);
        source.fold_names(settings.keeps_case, settings.engine());
        return Ok(source);
    }

    let read = match trail {
        Some(FollowedTrail { context, topic }) => context.source_definitions(topic).await,
        None => Ok(None),
    };
    let read = read.map_err(|error| definitions_error(&error))?;
    // The connectors of the other databases list only foreign keys.
    let read = read.filter(|it| matches!(it.dialect, Dialect::Oracle | Dialect::SqlServer));
    let definitions = &read.ok_or_else(|| {
        let what = "no Oracle or SQL Server connector of this server writes the sink's topic";
        stop(code::TABLE, what, "create that connector, or set schema.copy=none")
    })?;
    let target = settings.engine();
    let keeps_case = settings.keeps_case;
    let mut source = DefinitionConverter { definitions, target, keeps_case }.convert().catalog;
    source.apply_shape(&settings.selection, reviewed, !keeps_case);
    Ok(source)
}

fn definitions_error(error: &ConnectorError) -> SinkError {
    let what = format!("the definitions cannot be read: {}", error.what);
    match error.retry {
        Retry::Backoff => retry(code::CONNECTION, what),
        Retry::Never if LOGIN_CODES.contains(&error.code) => {
            stop(code::LOGIN, what, "check the source connector's login")
        }
        Retry::Never => stop(code::TABLE, what, "check the source connector"),
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::ErrorKind;

    use super::*;

    #[test]
    fn only_a_refused_login_ends_the_polling() {
        for (source, expected) in
            [("CDC-5002", true), ("SQLSERVER_LOGIN", true), ("CONFIG_INVALID", false)]
        {
            let error = ConnectorError::stop(source, ErrorKind::Source, "failed", "retry");
            assert_eq!(definitions_error(&error).code == code::LOGIN, expected, "{source}");
        }
    }
}
