//! Compares the tables that Highwater has created with the source's present definitions, and
//! applies the differences. Every step can be repeated after an interruption.

use std::collections::BTreeMap;

use highwater_database::ReadOnlySession;
use highwater_database::conversion::ZeroDates;

use super::changes::{CreatedObjects, DdlChange, DefinitionComparison, TableEditor};
use super::links::{KeyLinks, align};
use super::model::{
    DefinedColumn, DefinedTable, DefinitionCatalog, ObjectKind, Omission, Prerequisite, Reason,
};
use super::objects::SharedNames;
use super::partitions::PartitionChanges;
use super::prerequisites::{SchemaRelocation, claims, creations, new_labels};
use super::reader::CatalogSession;
use super::runner::DdlRunner;
use super::shaped::alters_tables;
use super::store::ManagedTable;
use super::wanted::{TableTranslator, WantedDefinition};
use super::{CopyLevel, labels, obstacles, shared_engine, target_catalog};
use crate::error::{Cause, Result};
use crate::shared::record::TableName;
use crate::shared::settings::{Settings, WriteMode};
use crate::shared::target::{DDL_GROUP_SIZE, PrefetchRequest};
use crate::shared::types::{ColumnType, Origin, SqlType};

/// Options that limit the changes which one comparison of the source and target catalogs may apply.
#[derive(Clone, Copy)]
pub(super) struct ReconcileScope {
    /// Whether to add indexes and constraints to the target, and to apply the source's column
    /// types. If false, the only change is to remove target definitions that would reject the
    /// source's rows.
    pub(super) tightens: bool,
    /// Whether to skip a target table whose columns show that the sink has not yet applied a schema
    /// change from the source.
    pub(super) skips_lagging: bool,
    pub(super) adds_foreign_keys: bool,
    pub(super) has_column_rules: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReconcileStep {
    Loosen,
    Key,
    Columns,
    Indexes,
    ForeignKeys,
    /// Only records how the target prints the new foreign keys.
    Record,
}

/// The result of applying the source's definitions to the target tables.
#[derive(Default)]
pub(super) struct ReconcileOutcome {
    pub(super) omissions: Vec<Omission>,
    /// The names of the types, functions and other objects that the tables depend on.
    pub(super) prerequisites: Vec<String>,
    /// Whether at least one target table was skipped instead of being compared with its source
    /// table.
    pub(super) is_partial: bool,
}

impl<'a> TableTranslator<'a> {
    pub(super) fn new(
        settings: &Settings,
        [source, target]: [&'a DefinitionCatalog; 2],
        names: &'a BTreeMap<TableName, TableName>,
        has_column_rules: bool,
    ) -> Self {
        // A table that a rule moves to another schema must not move the types of its whole schema.
        let mut unrenamed = names.clone();
        unrenamed.retain(|table, _| settings.selection.copy_name(&table.to_string()).is_none());
        let mut relocation = SchemaRelocation::new(source, target, &unrenamed);

        let is_full = settings.schema_copy.level == CopyLevel::Full;

        // The records of an Oracle or SQL Server source can lack columns even without rules.
        let has_column_rules = has_column_rules
            || source.foreign.is_some()
            || settings.has_field_list()
            || settings.selection.lists_columns()
            || alters_tables(settings.selection.shape().spec());

        // A table that keeps deleted rows cannot have the source's constraints.
        let write_mode = match settings.write_mode {
            WriteMode::Mirror if !settings.is_exact_copy() => WriteMode::SoftDelete,
            mode => mode,
        };
        let translates_keys =
            source.dialect() != target.dialect() && is_full && write_mode == WriteMode::Mirror;

        // Applications of Oracle and SQL Server call sequences by name, so unmentioned ones are needed too.
        relocation.needs_all = translates_keys && source.foreign.is_some();
        Self {
            source,
            target,
            names,
            relocation,
            is_full,
            write_mode,
            has_column_rules,
            selection: settings.selection.clone(),
            zero_dates: settings.rules.zero_dates,
            links: if translates_keys { KeyLinks::new(source) } else { KeyLinks::default() },
            shared_names: SharedNames::new(source, target.engine, names),
        }
    }
}

/// A target table that Highwater created, with its source table, its current definition and the
/// definition that it should have.
struct ReconciledTable<'a> {
    managed: &'a mut ManagedTable,
    source: &'a DefinedTable,
    actual: &'a DefinedTable,
    wanted: WantedDefinition,
    /// The source's catalog, which may not have been read in full.
    catalog: &'a DefinitionCatalog,
}

/// Pairs each table with its definitions, and leaves out those that `scope` skips.
fn subjects<'a>(
    translator: &TableTranslator<'a>,
    managed: &'a mut [ManagedTable],
    scope: ReconcileScope,
    outcome: &mut ReconcileOutcome,
) -> Vec<ReconciledTable<'a>> {
    let TableTranslator { source, target, .. } = *translator;
    let mut subjects = Vec::new();
    for managed in managed {
        let Some((original, actual)) =
            source.table(&managed.source).zip(target.table(&managed.name))
        else {
            continue;
        };

        // The table has had no record yet, or its records have a column that the source no longer has.
        let is_lagging = managed.delivered.is_empty()
            || managed.delivered.iter().any(|name| original.column(name).is_none());
        if scope.skips_lagging && is_lagging {
            outcome.is_partial = true;
            continue;
        }

        let mut wanted = translator.wanted(original, actual);
        managed.created.keep_adopted(original, &mut wanted.table);

        // PostgreSQL would have to drop the adopted column for a generated one of its name.
        if target.engine == crate::shared::types::Engine::Postgres {
            wanted.table.columns.retain(|new| {
                let is_plain = actual.column(&new.name).is_some_and(|old| old.generated.is_empty());
                new.generated.is_empty() || !(is_plain && managed.adopted.contains(&new.name))
            });
        }

        // An excluded column is NULL in new rows unless it has a default, and maybe in the old ones.
        let is_withheld = |it: &&mut DefinedColumn| {
            it.generated.is_empty() && managed.withheld.contains(&it.name)
        };
        for column in wanted.table.columns.iter_mut().filter(is_withheld) {
            if actual.column(&column.name).is_some_and(|existing| existing.is_nullable) {
                column.is_nullable = true;
                column.identity.clear();
            }
            column.is_nullable |= column.default.is_empty() && column.identity.is_empty();
        }
        subjects.push(ReconciledTable {
            managed,
            source: original,
            actual,
            wanted,
            catalog: source,
        });
    }
    subjects
}

/// Returns true if [`reconcile`] would create or remove something for `managed`, without tightening.
///
/// `managed` may be a part of the pipeline's tables. An object that depends on a missing table then
/// looks outdated, so the answer errs towards true.
pub(super) async fn needs_loosening(
    settings: &Settings,
    session: &mut ReadOnlySession,
    source: &DefinitionCatalog,
    managed: &mut [ManagedTable],
    scope: ReconcileScope,
) -> Result<bool> {
    let listed: Vec<_> = managed.iter().map(|table| table.name.clone()).collect();
    let mut target = target_catalog(settings, &mut CatalogSession::Separate(session)).await?;
    CatalogSession::Separate(session).fill(&mut target, &listed).await?;
    let names =
        managed.iter().map(|table| (table.source.clone(), target.full_name(&table.name))).collect();
    let translator =
        TableTranslator::new(settings, [source, &target], &names, scope.has_column_rules);
    let subjects = subjects(&translator, managed, scope, &mut ReconcileOutcome::default());
    let wanted: Vec<_> = subjects.iter().map(|subject| &subject.wanted).collect();
    let needed = translator.relocation.needed(&wanted);
    let is_outdated =
        |ReconciledTable { managed, source, actual, wanted, .. }: &ReconciledTable<'_>| {
            let comparison = DefinitionComparison {
                editor: TableEditor { target: &target, table: actual },
                wanted: &wanted.table,
                created: &managed.created,
                delivered: &managed.delivered,
            };
            let printed = managed.created.printed.clone();
            let claimed = CreatedObjects { printed, ..comparison.claimed() };
            claimed != managed.created
                || !comparison.loosening().is_empty()
                || PartitionChanges::new(source, actual, &managed.created.partitions)
                    .lacks_partitions()
        };
    Ok(!new_labels(&target, &needed).is_empty()
        || !creations(&target, &needed, &[]).is_empty()
        || subjects.iter().any(is_outdated))
}

/// Applies the source's definitions to the `managed` tables, one step at a time for all of them.
pub(super) async fn reconcile(
    runner: &mut DdlRunner<'_>,
    session: &mut ReadOnlySession,
    source: &DefinitionCatalog,
    managed: &mut [ManagedTable],
    scope: ReconcileScope,
) -> Result<ReconcileOutcome> {
    let settings = runner.settings;
    let listed: Vec<_> = managed.iter().map(|table| table.name.clone()).collect();
    let mut target = target_catalog(settings, &mut CatalogSession::Separate(session)).await?;
    let names =
        managed.iter().map(|table| (table.source.clone(), target.full_name(&table.name))).collect();
    let mut outcome = ReconcileOutcome::default();
    // The number of successful statements when the target's catalog was last read.
    let mut read_at = None;
    if scope.tightens {
        read_at = Some(runner.successes);
        CatalogSession::Separate(session).fill(&mut target, &listed).await?;
        let translator =
            TableTranslator::new(settings, [source, &target], &names, scope.has_column_rules);
        align(runner, &translator, managed).await?;
    }

    let steps = [
        ReconcileStep::Loosen,
        ReconcileStep::Key,
        ReconcileStep::Columns,
        ReconcileStep::Indexes,
        ReconcileStep::ForeignKeys,
        ReconcileStep::Record,
    ];
    for step in steps.into_iter().filter(|step| scope.tightens || *step == ReconcileStep::Loosen) {
        // The target's catalog is read again only if a statement has succeeded since the last read.
        if read_at.replace(runner.successes) != Some(runner.successes) {
            CatalogSession::Separate(session).fill(&mut target, &listed).await?;
        }

        let translator =
            TableTranslator::new(settings, [source, &target], &names, scope.has_column_rules);
        let mut subjects = subjects(&translator, managed, scope, &mut outcome);
        if step == ReconcileStep::Loosen {
            let needed = translator
                .relocation
                .needed(&subjects.iter().map(|subject| &subject.wanted).collect::<Vec<_>>());
            outcome.prerequisites = needed.iter().flat_map(|own| own.references.clone()).collect();
            create_prerequisites(runner, session, &target, &needed).await?;
        }

        for group in subjects.chunks_mut(DDL_GROUP_SIZE) {
            apply_step(runner, &target, group, step, scope, &mut outcome).await?;
        }

        // A table that keeps old rows still needs their labels.
        if step == ReconcileStep::ForeignKeys && translator.is_mirror() && !outcome.is_partial {
            let wanted: Vec<_> = subjects.iter().map(|subject| &subject.wanted).collect();
            let tables: Vec<_> = subjects.iter().map(|subject| subject.actual).collect();
            let needed = translator.relocation.needed(&wanted);
            labels::remove_surplus(runner, &target, &needed, &tables).await?;
        }
    }
    Ok(outcome)
}

/// Creates the `needed` types and functions that the target lacks, and records them as Highwater's.
async fn create_prerequisites(
    runner: &mut DdlRunner<'_>,
    session: &mut ReadOnlySession,
    target: &DefinitionCatalog,
    needed: &[&Prerequisite],
) -> Result<()> {
    let keys = claims(target, needed);
    let has_claims = !keys.is_empty();
    runner.store().claim(keys).await?;
    runner
        .create_all([new_labels(target, needed), creations(target, needed, &[])].concat())
        .await?;

    // The copier settles its claims at its end, together with what it has announced.
    if has_claims && runner.store().ledger().await?.announced.is_empty() {
        runner.store().settle(session).await?;
    }
    Ok(())
}

/// Runs one step for several tables, and keeps their records of created objects current.
async fn apply_step(
    runner: &mut DdlRunner<'_>,
    target: &DefinitionCatalog,
    subjects: &mut [ReconciledTable<'_>],
    step: ReconcileStep,
    scope: ReconcileScope,
    outcome: &mut ReconcileOutcome,
) -> Result<()> {
    // Under a prefetch, the records are queued and sent together before the next statement.
    runner.target.prefetch(&PrefetchRequest::default(), false).await?;
    let mut plans = Vec::new();
    for subject in subjects.iter_mut() {
        plans.push(plan_step(runner, target, subject, step, scope, outcome).await?);
    }

    // Adjacent clauses of one `ALTER TABLE` form a statement.
    let mut statements = Vec::new();
    for (table, changes) in plans.iter().enumerate() {
        let groups: Vec<_> =
            changes.chunk_by(|a, b| !a.start.is_empty() && a.start == b.start).collect();
        // A removal can depend on another table's, and any but a new object on its own table's.
        let is_independent = match step {
            ReconcileStep::Loosen | ReconcileStep::Record => false,
            ReconcileStep::Key | ReconcileStep::Columns => groups.len() == 1,
            ReconcileStep::Indexes | ReconcileStep::ForeignKeys => true,
        };
        for changes in groups {
            statements.push(PlannedStatement { table, changes, is_independent, is_done: false });
        }
    }
    attempt_independent(runner, &mut statements).await?;

    runner.target.prefetch(&PrefetchRequest::default(), false).await?;
    for (table, subject) in subjects.iter_mut().enumerate() {
        let own: Vec<_> = statements.iter().filter(|statement| statement.table == table).collect();
        complete_step(runner, subject, &own, scope).await?;
        if step == ReconcileStep::Loosen {
            let created = &subject.managed.created.partitions;
            let layout = PartitionChanges::new(subject.source, subject.actual, created);
            outcome.is_partial |= !layout.apply(runner, scope.tightens).await?;
        }
    }
    runner.target.end_prefetch().await
}

/// The changes that one statement makes to one table of a step.
struct PlannedStatement<'a> {
    /// The table's index in the step.
    table: usize,
    changes: &'a [DdlChange],
    /// Whether the statement may run before earlier ones.
    is_independent: bool,
    is_done: bool,
}

/// Tries the independent statements in a few round trips, and marks those that succeed as done.
async fn attempt_independent(
    runner: &mut DdlRunner<'_>,
    statements: &mut [PlannedStatement<'_>],
) -> Result<()> {
    let mut independent: Vec<_> = statements.iter_mut().filter(|it| it.is_independent).collect();
    for group in independent.chunks_mut(DDL_GROUP_SIZE) {
        let texts: Vec<_> = group.iter().map(|statement| combined_sql(statement.changes)).collect();
        let results = runner.attempt_together(&texts).await?;
        for (statement, has_succeeded) in group.iter_mut().zip(results) {
            statement.is_done = has_succeeded;
        }
    }
    Ok(())
}

/// Returns the statement of one change, or of several clauses of one `ALTER TABLE`.
fn combined_sql(changes: &[DdlChange]) -> String {
    let start = changes.first().map_or("", |first| first.start.as_str());
    let clauses: Vec<_> = changes.iter().map(|change| change.text.as_str()).collect();
    format!("{start}{}", clauses.join(", "))
}

/// Returns one table's changes in a step, and records the objects that they will create.
async fn plan_step(
    runner: &mut DdlRunner<'_>,
    target: &DefinitionCatalog,
    subject: &mut ReconciledTable<'_>,
    step: ReconcileStep,
    scope: ReconcileScope,
    outcome: &mut ReconcileOutcome,
) -> Result<Vec<DdlChange>> {
    let ReconciledTable { managed, actual, wanted, catalog, .. } = subject;
    let editor = TableEditor { target, table: actual };
    let comparison = DefinitionComparison {
        editor,
        wanted: &wanted.table,
        created: &managed.created,
        delivered: &managed.delivered,
    };

    let created = comparison.claimed();
    // `pg_dump` creates the objects of a partitioned table, because it keeps the partitions' names.
    let is_left_to_dump = target.engine == crate::shared::types::Engine::Postgres
        && !actual.partitioning.is_empty()
        && !scope.has_column_rules
        && runner.settings.selection.shape().is_empty();
    let missing: Vec<_> =
        if is_left_to_dump { Vec::new() } else { comparison.missing_objects().collect() };
    let (keys, indexes): (Vec<_>, Vec<_>) =
        missing.into_iter().partition(|object| object.kind == ObjectKind::ForeignKey);

    let changes = match step {
        ReconcileStep::Loosen if catalog.has_unread_constraints => {
            // An index that the user may not see looks like one that the source has dropped.
            let mut created = managed.created.clone();
            created.objects.clear();
            DefinitionComparison { created: &created, ..comparison }.loosening()
        }
        ReconcileStep::Loosen => comparison.loosening(),
        ReconcileStep::Key => comparison.key_order().into_iter().collect(),
        ReconcileStep::Columns if catalog.unread.is_empty() => comparison.columns(),
        ReconcileStep::Columns => {
            // A default that the user may not read looks like one that the source has dropped.
            // Without its record it counts as the operator's own, and stays.
            let mut created = managed.created.clone();
            created.defaults.retain(|name, _| {
                comparison.wanted.column(name).is_some_and(|own| !own.default.is_empty())
            });
            DefinitionComparison { created: &created, ..comparison }.columns()
        }
        ReconcileStep::Indexes => {
            indexes.into_iter().map(|object| editor.add_object(object)).collect()
        }
        ReconcileStep::ForeignKeys => {
            outcome.omissions.append(&mut wanted.omissions);
            let changes = keys.into_iter().map(|object| editor.add_object(object));
            if scope.adds_foreign_keys {
                changes.collect()
            } else {
                outcome.omissions.extend(changes.map(|change| change.omitted(Reason::AtCutover)));
                Vec::new()
            }
        }
        ReconcileStep::Record => Vec::new(),
    };

    // The sink relaxes only a table with a stored record, and a new column type leaves that unchanged.
    // In a full copy, views and foreign keys can depend on a table that has no objects of its own.
    let lacks_record = !managed.is_stored && runner.settings.schema_copy.level == CopyLevel::Full;
    if created != managed.created || !changes.is_empty() || lacks_record {
        runner.store().set_created(&managed.name, &created).await?;
        managed.is_stored = true;
    }

    managed.created = created;
    Ok(changes)
}

/// Runs those of one table's statements that are not done, and records the effects of all.
async fn complete_step(
    runner: &mut DdlRunner<'_>,
    subject: &mut ReconciledTable<'_>,
    statements: &[&PlannedStatement<'_>],
    scope: ReconcileScope,
) -> Result<()> {
    let ReconciledTable { managed, source, actual, .. } = subject;
    // A new expression can need a column that the sink has yet to add.
    let has_all_columns = source
        .columns
        .iter()
        .all(|own| !own.generated.is_empty() || actual.column(&own.name).is_some());
    let is_final = has_all_columns || scope.tightens && !scope.skips_lagging;

    let mut created = managed.created.clone();
    for statement in statements {
        let applied = match statement.is_done {
            true => statement.changes.iter().collect(),
            false => apply_group(runner, actual, statement.changes, is_final).await?,
        };
        for change in applied {
            if let Some(effect) = &change.effect {
                created.record(effect);
            }
        }
    }

    if created != managed.created {
        runner.store().set_created(&managed.name, &created).await?;
        managed.created = created;
    }
    Ok(())
}

/// Applies several changes to one table, and returns those that succeeded.
///
/// They are first combined in one `ALTER TABLE`, so that the table is rewritten only once. If that
/// fails, each change runs separately. A failed change's fallback runs only if `is_final`.
async fn apply_group<'a>(
    runner: &mut DdlRunner<'_>,
    table: &DefinedTable,
    group: &'a [DdlChange],
    is_final: bool,
) -> Result<Vec<&'a DdlChange>> {
    if group.len() > 1 && runner.attempt(&combined_sql(group), None).await?.is_none() {
        return Ok(group.iter().collect());
    }

    let mut applied = Vec::new();
    for change in group {
        let sql = change.sql();
        let mut error = runner.attempt(&sql, None).await?;
        let is_blocked = error.as_ref().is_some_and(|error| error.cause == Cause::DependentObjects);
        if let Some(column) = change.column.as_deref()
            && is_blocked
        {
            let engine = runner.settings.engine();
            let drops =
                obstacles::dependents(&mut runner.store(), engine, table, Some(&[column])).await?;
            if !drops.is_empty() {
                error = runner.attempt(&format!("{}; {sql}", drops.join("; ")), None).await?;
            }
        }

        let Some(error) = error else {
            applied.push(change);
            continue;
        };

        if error.cause == Cause::NotNull
            && conflicts_with_null_dates(runner.settings, table, change)
        {
            runner.rejected.push(change.clone().omitted(Reason::Unsupported));
            continue;
        }

        runner.reject(change, &error);
        if let Some(sql) = change.otherwise.as_ref()
            && is_final
        {
            runner.attempt(sql, None).await?;
        }
    }
    Ok(applied)
}

/// Returns true if `change` forbids the NULLs that the sink stores in place of zero dates. The user
/// has chosen those, so the missing constraint is listed, and is no failure.
fn conflicts_with_null_dates(
    settings: &Settings,
    table: &DefinedTable,
    change: &DdlChange,
) -> bool {
    let Some(column) = change.required_column.as_ref().and_then(|name| table.column(name)) else {
        return false;
    };
    let kind = ColumnType::parse(Origin::Postgres, &column.declared).kind;

    shared_engine(settings).is_none()
        && matches!(settings.rules.zero_dates, ZeroDates::Null | ZeroDates::NullOrEpoch)
        && matches!(kind, SqlType::Date | SqlType::Timestamp(_) | SqlType::ZonedTimestamp(_))
}
