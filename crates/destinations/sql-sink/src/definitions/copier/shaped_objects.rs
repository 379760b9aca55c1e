//! Creates the views, routines and triggers of a *shaped* copy, which has `where`, `columns`, `mask` or
//! `rename`.
//!
//! The tables come from the catalog, under those rules. The other objects are copied without their
//! comments, from the entries of `pg_dump` or from MySQL's catalog, where they are called `others`.
//!
//! [`CopyGaps`] leaves out an object that needs something which the copy lacks, or that has an
//! unreviewed constant. The *users* of an object, whose definitions name it, are
//! left out or postponed with it. A set of objects is a set of positions in their list.
//!
//! A view is *adapted* if its query is rewritten for the copy's names. A *managed* table is one that
//! Highwater created. [`DefinitionOwners`] tells which other objects it may replace or drop.

use std::collections::{BTreeMap, BTreeSet};

use highwater_database::ReadOnlySession;

use super::shaped_views::ShapedViews;
use super::{Copier, Stage};
use crate::definitions::changes::DdlChange;
use crate::definitions::dump::{self, DumpEntry, DumpPhase};
use crate::definitions::foreign::DefinitionConverter;
use crate::definitions::model::{DefinedTable, DefinitionCatalog, Omission, OtherObject, Reason};
use crate::definitions::partitions::conversion::partition_copy;
use crate::definitions::reader::CatalogSession;
use crate::definitions::runner::DdlRunner;
use crate::definitions::script::{Script, is_portable_partitioning};
use crate::definitions::shaped::comments;
use crate::definitions::shaped::gaps::{Candidate, CopyGaps, with_users};
use crate::definitions::shaped::review::{Definition, Guards};
use crate::definitions::store::{DefinitionOwners, ManagedTable, mysql_key};
use crate::definitions::text::mentions;
use crate::definitions::wanted::TableTranslator;
use crate::definitions::{read_only, reviewed, target_catalog};
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::Engine;

const MATERIALIZED_VIEW: &str = "MATERIALIZED VIEW";

/// The kinds of dumped object that come with the tables, or that a shaped copy never gets. A comment
/// can quote any value.
const SKIPPED_KINDS: [&str; 10] = [
    "TABLE",
    "TABLE ATTACH",
    "DEFAULT",
    "CONSTRAINT",
    "CHECK CONSTRAINT",
    "FK CONSTRAINT",
    "INDEX ATTACH",
    "SEQUENCE OWNED BY",
    "STATISTICS",
    "COMMENT",
];

/// The kinds under which PostgreSQL's catalog lists the objects of a single partition.
const PARTITION_KINDS: [&str; 3] = ["index", "check constraint", "foreign key"];

/// The kinds through which the copy could read another database without the rules.
const REMOTE_KINDS: [&str; 3] = ["FOREIGN DATA WRAPPER", "SERVER", "FOREIGN TABLE"];

/// The source's objects that do not come with a shaped copy's tables.
pub(crate) struct ShapedObjects {
    /// The objects of a PostgreSQL source. Empty for MySQL, whose catalog has them.
    pub(super) entries: Vec<DumpEntry>,
    /// The source's tables that the copy does not get.
    unselected: Vec<TableName>,
    /// The columns of each source table that other settings than the shaping rules exclude or mask.
    pub(super) hidden_columns: BTreeMap<TableName, Vec<String>>,
}

/// The dumped objects, by the time at which a copy gets them.
#[derive(Default)]
struct Schedule<'a> {
    while_running: Vec<&'a DumpEntry>,
    /// These wait until the sink has stopped.
    at_cutover: Vec<&'a DumpEntry>,
    /// No shaped copy gets these kinds of object, or their users.
    unsupported: Vec<&'a DumpEntry>,
    /// These need something that the copy lacks, or would show a hidden value.
    hidden: Vec<&'a DumpEntry>,
}

impl ShapedObjects {
    pub(crate) fn new(
        dump: &str,
        unselected: Vec<TableName>,
        hidden_columns: BTreeMap<TableName, Vec<String>>,
    ) -> Self {
        let all = dump::parse(dump);
        let views: Vec<_> = all.iter().filter(|it| it.kind == MATERIALIZED_VIEW).collect();
        let entries = all.iter().filter(|it| is_wanted(it, &views)).map(|entry| DumpEntry {
            sql: comments::without(Engine::Postgres, &entry.sql),
            ..entry.clone()
        });
        Self { entries: entries.collect(), unselected, hidden_columns }
    }

    /// Returns the name by which other definitions use an entry, and all the SQL that it runs.
    fn candidate(&self, entry: &DumpEntry) -> Candidate {
        let name = match entry.kind.as_str() {
            "VIEW" | MATERIALIZED_VIEW | "FOREIGN TABLE" | "FUNCTION" | "PROCEDURE"
            | "AGGREGATE" | "TYPE" => bare_name(entry),
            _ => "",
        };

        let parts =
            [entry].into_iter().chain(self.entries.iter().filter(|it| is_part_of(it, entry)));
        let parts: Vec<_> = parts.map(|part| part.sql.as_str()).collect();
        Candidate { name: name.to_owned(), sql: parts.join(";\n") }
    }

    /// Lists the objects that use a guarded table. MySQL's are the `others`.
    pub(super) fn using(
        &self,
        engine: Engine,
        guards: &Guards,
        others: &[OtherObject],
    ) -> Vec<Definition> {
        let (names, candidates): (Vec<_>, Vec<_>) = match engine {
            Engine::Postgres => {
                self.entries.iter().map(|it| (it.change(), self.candidate(it))).unzip()
            }
            Engine::MySql => {
                let change = |it: &OtherObject| DdlChange::new(&it.kind, &it.name, String::new());
                without_comments(others).iter().map(|it| (change(it), mysql_candidate(it))).unzip()
            }
        };
        let using = guards.using(&candidates).into_iter().map(|(at, constants)| {
            let DdlChange { kind, name, .. } = names[at].clone();
            Definition { kind, name, constants }
        });
        using.collect()
    }

    /// Decides when the copy gets each entry, if at all.
    fn schedule(&self, gaps: &CopyGaps) -> Schedule<'_> {
        let candidates: Vec<_> = self.entries.iter().map(|entry| self.candidate(entry)).collect();
        let mut left_out = gaps.left_out(&candidates);
        let unsupported = self.with_users(&candidates, |entry| {
            entry.phase == DumpPhase::Never || REMOTE_KINDS.contains(&entry.kind.as_str())
        });
        left_out.extend(&unsupported);
        // This step comes last, because it depends on which triggers are left out.
        let revealing = self.with_users(&candidates, |entry| {
            self.is_revealing_trigger_function(entry, gaps, &left_out)
        });
        left_out.extend(revealing);

        // A materialized view would keep the values that a later rule hides. An adapted view differs from
        // the source's, so every pass would replace it. A `Linking` object, such as a trigger, can act on
        // the sink's writes.
        let postponed = self.with_users(&candidates, |entry| {
            entry.kind == MATERIALIZED_VIEW
                || self.is_adapted_view(entry, gaps)
                || matches!(entry.phase, DumpPhase::Linking | DumpPhase::Cutover)
        });

        let mut schedule = Schedule::default();
        for (at, entry) in self.entries.iter().enumerate() {
            if unsupported.contains(&at) {
                schedule.unsupported.push(entry);
            } else if left_out.contains(&at) {
                schedule.hidden.push(entry);
            } else if postponed.contains(&at) {
                schedule.at_cutover.push(entry);
            } else {
                schedule.while_running.push(entry);
            }
        }
        schedule
    }

    /// Returns true for a view that the copy gets with other names, and for its split-off query.
    fn is_adapted_view(&self, entry: &DumpEntry, gaps: &CopyGaps) -> bool {
        if !matches!(entry.kind.as_str(), "VIEW" | "RULE") {
            return false;
        }

        let sql = self.candidate(entry).sql;
        gaps.adapted(&sql) != sql
    }

    /// Returns true for a function with a constant that no kept trigger calls. It may belong to a table
    /// that the copy lacks, so any constant may be a hidden value.
    fn is_revealing_trigger_function(
        &self,
        function: &DumpEntry,
        gaps: &CopyGaps,
        left_out: &BTreeSet<usize>,
    ) -> bool {
        if function.kind != "FUNCTION" || !function.sql.contains(") RETURNS trigger") {
            return false;
        }

        let has_kept_trigger = self.entries.iter().enumerate().any(|(at, trigger)| {
            trigger.kind == "TRIGGER"
                && mentions(&trigger.sql, bare_name(function))
                && !left_out.contains(&at)
        });
        !has_kept_trigger && gaps.has_constant(&function.sql)
    }

    /// Returns the positions of the chosen entries and of their users.
    fn with_users(
        &self,
        candidates: &[Candidate],
        is_chosen: impl Fn(&DumpEntry) -> bool,
    ) -> BTreeSet<usize> {
        let chosen = (0..self.entries.len()).filter(|at| is_chosen(&self.entries[*at]));
        with_users(candidates, chosen.collect())
    }
}

/// Returns false for an entry that comes with its table, or that a shaped copy never gets.
fn is_wanted(entry: &DumpEntry, materialized_views: &[&DumpEntry]) -> bool {
    match entry.kind.as_str() {
        "INDEX" => materialized_views.iter().any(|view| is_index_of(entry, view)),
        // The entry of an identity column alters its table.
        "SEQUENCE" => entry.sql.starts_with("CREATE "),
        kind => !SKIPPED_KINDS.contains(&kind),
    }
}

/// Returns true if `part` must be searched together with `entry`.
fn is_part_of(part: &DumpEntry, entry: &DumpEntry) -> bool {
    match (entry.kind.as_str(), part.kind.as_str()) {
        // Only a trigger tells which table's columns its function reads.
        ("TRIGGER", "FUNCTION") => mentions(&entry.sql, bare_name(part)),
        // `pg_dump` can split a view's query off, as a rule.
        ("VIEW", "RULE") => part.name.strip_suffix(" _RETURN") == Some(entry.name.as_str()),
        _ => false,
    }
}

/// Returns an entry's name without the arguments of a routine.
fn bare_name(entry: &DumpEntry) -> &str {
    entry.name.split_once('(').map_or(&entry.name, |(name, _)| name)
}

fn is_index_of(index: &DumpEntry, view: &DumpEntry) -> bool {
    let relation = index.sql.split_once(" ON ").and_then(|(_, rest)| rest.split_once(" USING "));
    let name = format!("{}.{}", view.schema, view.name);
    relation.is_some_and(|(relation, _)| relation.replace('"', "") == name)
}

fn without_comments(mysql_objects: &[OtherObject]) -> Vec<OtherObject> {
    let stripped = mysql_objects.iter().map(|other| OtherObject {
        definition: comments::without(Engine::MySql, &other.definition),
        ..other.clone()
    });
    stripped.collect()
}

fn mysql_candidate(object: &OtherObject) -> Candidate {
    // No definition can use an object that belongs to a table, such as a trigger.
    Candidate {
        name: if object.table.is_some() { String::new() } else { object.name.clone() },
        sql: object.definition.clone(),
    }
}

/// Returns true if a copy gets the values of each column by which its source `table` is partitioned.
/// Otherwise the bounds could show them.
fn has_partition_keys(copy: &ManagedTable, table: &DefinedTable) -> bool {
    let clauses = table.partitions.iter().map(|it| &it.clause).chain([&table.partitioning]);
    let mut keys = clauses.filter_map(|clause| Some(clause.split_once("PARTITION BY")?.1));
    keys.all(|key| {
        let mut names = table.columns.iter().map(|it| &it.name).filter(|it| mentions(key, it));
        names.all(|name| copy.delivered.contains(name) && !copy.withheld.contains(name))
    })
}

impl Copier {
    /// Reads the source's tables without the sink's rules.
    pub(super) async fn original_tables(&self) -> Result<DefinitionCatalog> {
        if let Some(definitions) = &self.definitions {
            let target = self.settings.engine();
            return Ok(DefinitionConverter { definitions, target, keeps_case: true }
                .convert()
                .catalog);
        }

        let mut session = self.source_session().await?;
        let mut reader = CatalogSession::Separate(&mut session);
        let mut catalog = reader.empty_catalog().await?;
        reader.fill(&mut catalog, &self.selected_names()).await?;
        Ok(catalog)
    }

    /// Reads the target's tables that have the names of the source's.
    async fn namesakes(&self, session: &mut ReadOnlySession) -> Result<DefinitionCatalog> {
        let mut reader = CatalogSession::Separate(session);
        let mut target = target_catalog(&self.settings, &mut reader).await?;
        let names = Vec::from_iter(self.copy_names(&target)?.into_values());
        reader.fill(&mut target, &names).await?;
        Ok(target)
    }

    /// Prepares the last pass over the `shaped` tables, after which the sink writes no more. They get
    /// their generated columns, which are computed from the copy's values, the checks of masked
    /// columns, and the partitions that they lack.
    pub(super) async fn complete_tables(
        &self,
        runner: &mut DdlRunner<'_>,
        session: &mut ReadOnlySession,
        shaped: &mut DefinitionCatalog,
    ) -> Result<()> {
        let originals = self.original_tables().await?;
        let reviewed = reviewed::constants(&self.settings).await?;
        shaped.restore_generated(&originals, &self.settings.selection, reviewed);
        shaped.restore_checks(&originals, &self.settings.selection);

        let managed = runner.store().managed().await?;
        let mut changes = Vec::new();
        for copy in &self.namesakes(session).await?.tables {
            let Some(table) = shaped.namesake(&copy.name) else { continue };
            if !copy.partitioning.is_empty()
                || table.partitioning.is_empty()
                || table.has_hidden_bounds
            {
                continue;
            }

            // In PostgreSQL, a table that the operator has created keeps its layout.
            let mut own = managed.iter().filter(|it| it.source == table.name);
            let sql = match shaped.engine {
                Engine::MySql if is_portable_partitioning(&table.partitioning) => {
                    let name = Engine::MySql.qualified(&copy.name);
                    format!("ALTER TABLE {name} {}", table.partitioning)
                }
                Engine::Postgres if own.any(|it| has_partition_keys(it, table)) => {
                    partition_copy(table)
                }
                _ => continue,
            };
            changes.push(DdlChange::new("partitioning", &format!("of {}", copy.name), sql));
        }
        runner.create_all(changes).await
    }

    /// Lists the objects that the copy will lack even after its promotion. Changes nothing.
    pub(crate) async fn expected_omissions(&self) -> Result<Vec<Omission>> {
        let Some(objects) = &self.shaped_objects else {
            let reviewed = reviewed::constants(&self.settings).await?;
            return Ok(self.original_tables().await?.losses(&self.settings.selection, reviewed));
        };
        // `others` has the objects of the whole source, although no table is named.
        let others = self.source(&[]).await?.others;
        // The copies may not exist yet, so the source's tables stand for them.
        let copies = self.original_tables().await?;
        let owners = DefinitionOwners::default();
        Ok(self.plan_objects(objects, &copies, &others, &owners).await?.omissions)
    }

    /// Plans the objects of a copy whose tables are `copies`. MySQL's are the `others`. The operator's
    /// objects are not replaced.
    pub(super) async fn plan_objects(
        &self,
        objects: &ShapedObjects,
        copies: &DefinitionCatalog,
        others: &[OtherObject],
        owners: &DefinitionOwners,
    ) -> Result<Script> {
        let source = self.original_tables().await?;
        let selection = &self.settings.selection;
        let reviewed = reviewed::constants(&self.settings).await?;
        let gaps = CopyGaps::new([&source, copies], selection, &objects.unselected, reviewed);
        let mut script =
            Script { omissions: source.losses(selection, reviewed), ..Script::default() };
        script.omissions.extend(self.waiting(&source, Some(objects), others, reviewed));
        if source.engine == Engine::MySql {
            script.append(self.plan_mysql_objects(&source, &gaps, others).await?);
            return Ok(script);
        }

        // The objects of a single partition come neither with its table nor from the dump.
        for OtherObject { kind, name, table, .. } in others {
            if PARTITION_KINDS.contains(&kind.as_str())
                && table.as_ref().is_some_and(|root| source.table(root).is_some())
            {
                let change = DdlChange::new(kind, name, String::new());
                script.omissions.push(change.omitted(Reason::Unsupported));
            }
        }

        // `Script::after` has the statements that run after the initial snapshot.
        let Schedule { while_running, at_cutover, unsupported, hidden } = objects.schedule(&gaps);
        for (entries, changes) in
            [(while_running, &mut script.after), (at_cutover, &mut script.at_cutover)]
        {
            for entry in entries {
                if owners.keeps_namesake(entry) {
                    script.omissions.push(entry.kept_in_target());
                } else {
                    let statements = entry.create_or_update().into_iter();
                    changes.extend(
                        statements.map(|it| DdlChange { text: gaps.adapted(&it.text), ..it }),
                    );
                }
            }
        }

        // These are reported without their definitions, which can have a hidden value or a password.
        for (entries, reason) in [(unsupported, Reason::Unsupported), (hidden, Reason::Hidden)] {
            for entry in entries {
                let change = DdlChange { text: String::new(), ..entry.change() };
                script.omissions.push(change.omitted(reason.clone()));
            }
        }
        Ok(script)
    }

    async fn plan_mysql_objects(
        &self,
        source: &DefinitionCatalog,
        gaps: &CopyGaps,
        others: &[OtherObject],
    ) -> Result<Script> {
        let others = without_comments(others);
        let left_out = gaps.left_out(&others.iter().map(mysql_candidate).collect::<Vec<_>>());

        let mut script = Script::default();
        let mut kept = Vec::new();
        for (at, other) in others.iter().enumerate() {
            if left_out.contains(&at) {
                let change = DdlChange::new(&other.kind, &other.name, String::new());
                script.omissions.push(change.omitted(Reason::Hidden));
            } else {
                kept.push(other.clone());
            }
        }

        let mut session = read_only(&self.settings.address, "target").await?;
        let target =
            target_catalog(&self.settings, &mut CatalogSession::Separate(&mut session)).await?;
        let mut names = self.copy_names(&target)?;
        // An object that uses a renamed table is already left out.
        names.retain(|table, _| self.settings.selection.copy_name(&table.to_string()).is_none());

        let mut translator = TableTranslator::new(&self.settings, [source, &target], &names, false);
        // `new` turns this flag on if the sink has column rules, whatever its last argument is. The
        // rules affect none of the remaining objects, so the translator must not omit them.
        translator.has_column_rules = false;
        script.add_others(&translator, &kept, &[]);
        Ok(script)
    }

    /// Plans the objects for the target's present tables, and drops the outdated ones.
    pub(super) async fn follow_objects(
        &self,
        runner: &mut DdlRunner<'_>,
        session: &mut ReadOnlySession,
        objects: &ShapedObjects,
        others: &[OtherObject],
        owners: &DefinitionOwners,
        stage: Stage,
    ) -> Result<Script> {
        let mut copies = self.namesakes(session).await?;
        // A column that was excluded after the first copy still exists, but must count as absent.
        for managed in runner.store().managed().await? {
            let name = copies.full_name(&managed.name);
            if let Some(copy) = copies.tables.iter_mut().find(|it| it.name == name) {
                copy.columns
                    .retain(|it| !it.generated.is_empty() || !managed.withheld.contains(&it.name));
            }
        }

        // So must a masked column, and an excluded one in a table that the operator has created.
        let names = self.copy_names(&copies)?;
        for (table, hidden) in &objects.hidden_columns {
            if let Some(copy) =
                copies.tables.iter_mut().find(|it| names.get(table) == Some(&it.name))
            {
                copy.columns.retain(|it| !hidden.contains(&it.name));
            }
        }

        let script = self.plan_objects(objects, &copies, others, owners).await?;
        if copies.engine == Engine::MySql {
            let present = CatalogSession::Separate(session).others().await?;
            runner.create_all(drops_of_outdated(&script, &present, owners)).await?;
            let due = script.after.iter().map(|it| mysql_key(&it.kind, &it.name)).collect();
            runner.store().announce(owners, due).await?;
            return Ok(script);
        }

        let views = ShapedViews::read(session, &mut self.source_session().await?, owners).await?;
        let planned = entries_of(objects, script.after.iter().chain(&script.at_cutover));
        runner.create_all(views.drops_of_outdated(&planned)).await?;

        let due = match stage {
            Stage::Cutover => planned,
            Stage::CaughtUp => entries_of(objects, script.after.iter()),
        };
        let due = due.into_iter().filter(|entry| entry.has_fingerprint()).map(DumpEntry::key);
        runner.store().announce(owners, due.collect()).await?;
        Ok(script)
    }
}

/// Returns the dumped entries that `changes` create.
fn entries_of<'a>(
    objects: &'a ShapedObjects,
    changes: impl Iterator<Item = &'a DdlChange>,
) -> Vec<&'a DumpEntry> {
    let names: BTreeSet<_> = changes.map(|change| &change.name).collect();
    objects.entries.iter().filter(|entry| names.contains(&entry.change().name)).collect()
}

/// Returns the statements that drop the copied MySQL views and routines which differ from the `script`'s.
fn drops_of_outdated(
    script: &Script,
    present: &[OtherObject],
    owners: &DefinitionOwners,
) -> Vec<DdlChange> {
    let planned: BTreeMap<_, _> =
        script.after.iter().map(|it| (mysql_key(&it.kind, &it.name), it.sql())).collect();

    let mut drops = Vec::new();
    for OtherObject { kind, name, definition, table, .. } in present {
        let key = mysql_key(kind, name);
        // A trigger is created only after the sink has stopped.
        if table.is_none() && owners.owns(&key) && planned.get(&key) != Some(definition) {
            let sql = format!("DROP {kind} IF EXISTS {}", Engine::MySql.quoted(name));
            drops.push(DdlChange::new(&format!("removal of {kind}"), name, sql));
        }
    }
    drops
}
