//! Finds the target table of each record, and creates it or adds columns if the settings allow
//! that.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use highwater_connector::Generation;
use highwater_connector::remedy;

use super::apply::Applier;
use super::evolution::{Mode, Placement};
use super::live_tables::ProtectionCache;
use crate::error::{Result, code, retry, stop};
use crate::evolve::{Mapping, Planner};
use crate::record::{Action, Change, Shape, TableName};
use crate::settings::{Evolution, InsertMode, Settings, WriteMode};
use crate::sql::{Binding, Spelling, Table, ValueList, alterations, creation};
use crate::target::{CopyEvent, Defect, Likeness, Target, writes_to_source};
use crate::types::Engine;

/// Maximum number of cached mappings from record shapes (column layouts) to target tables. Records
/// without a schema can have any number of shapes.
const MAX_BINDINGS: usize = 20_000;

/// One writer's cache of target table definitions, and of the mappings from record columns to
/// target columns.
#[derive(Default)]
pub(super) struct Tables {
    described: HashMap<TableName, Arc<Table>>,
    /// The cached mapping from record columns to target columns, by `Shape::id`.
    bindings: HashMap<u64, Arc<Binding>>,
    /// The kinds of characters that a foreign key's text columns may hold, by table and column name.
    pub(super) spellings: HashMap<TableName, HashMap<String, Spelling>>,
    /// Whether a transaction has committed since a target table's definition was cached. Another
    /// session may then have altered the table.
    pub(super) may_be_outdated: bool,
    pub(super) protections: ProtectionCache,
}

impl Tables {
    /// Returns true if the writer has found or created the target table `name`, and has its
    /// definition in the cache.
    pub(super) fn has(&self, name: &TableName) -> bool {
        self.described.contains_key(name)
    }

    /// Returns the cached target table of a change, if it may be used.
    pub(super) fn binding(&self, change: &Change) -> Option<&Arc<Binding>> {
        // A snapshot must find out first whether somebody has replaced the table that it refills.
        self.bindings.get(&change.shape.id).filter(|_| change.action != Action::SnapshotBegin)
    }

    pub(super) fn forget_table(&mut self, name: &TableName) {
        self.described.remove(name);
        self.bindings.retain(|_, binding| binding.table.name != *name);
        self.spellings.remove(name);
    }

    pub(super) fn forget(&mut self) {
        (self.described, self.bindings, self.spellings) = Default::default();
    }
}

/// The result of looking up a record's target table.
pub(super) enum Destination {
    Table(Arc<Binding>),
    /// The record changes no rows, because its target table is missing or empty. The shape names
    /// that table.
    Absent(Arc<Shape>),
    /// The record needs no write to any target table, as when its source table has been dropped.
    Nowhere,
    /// The target table needs a schema change before the record can be written.
    Due,
}

impl Applier {
    /// Finds the target table for a change, and creates the table or adds columns if necessary.
    /// `is_open` is true if the current transaction has already written rows.
    pub(super) async fn bind(
        &mut self,
        change: &Change,
        mode: Mode,
        is_open: bool,
    ) -> Result<Destination> {
        if let Some(binding) = self.tables.binding(change) {
            return Ok(Destination::Table(Arc::clone(binding)));
        }

        let engine = self.settings.engine();
        let action = &change.action;
        match &change.shape.identity {
            Some(identity) if identity.is_dropped => {}
            Some(identity) if self.follows_tables(identity) => {
                check_names(engine, identity.root.as_ref().unwrap_or(&change.shape))?
            }
            _ => check_names(engine, &change.shape)?,
        }

        self.refuse_moved_tables(&change.shape).await?;
        let (wanted, shape, mut mapping) = match self.place(change, mode).await? {
            Placement::Due => return Ok(Destination::Due),
            Placement::Nowhere => return Ok(Destination::Nowhere),
            Placement::ByName(shape) => (Arc::clone(&shape), shape, None),
            Placement::Mapped { wanted, placed, mapping } => (wanted, placed, Some(*mapping)),
        };
        let Some(table) = self.table_for(&shape, action, mapping.as_mut(), is_open).await? else {
            return Ok(Destination::Absent(shape));
        };

        if let Some((mut mapping, identity)) = mapping.zip(wanted.identity.as_ref()) {
            if mapping.columns.len() != table.columns.len() {
                let settings = &*self.settings;
                let collation = self.target.collation();
                mapping.locate(engine, &wanted, &table);
                Planner {
                    settings,
                    collation,
                    shape: &wanted,
                    identity,
                    table: &table,
                    is_ddl: false,
                }
                .match_columns(&mut mapping);
            }
            self.store(&mapping).await?;
        }

        self.register(&shape).await?;
        if *action == Action::Alter {
            return Ok(Destination::Nowhere);
        }

        let settings = &self.settings;
        let mut binding = Binding::new(engine, &shape, &table)?;
        binding.list =
            shape.partition().and_then(|partition| ValueList::of(&settings.connector, partition));
        let updates =
            settings.insert_mode != InsertMode::Insert && settings.write_mode != WriteMode::History;
        if shape.is_complete && updates {
            binding.check_updates(engine)?;
        }
        if self.tables.bindings.len() >= MAX_BINDINGS {
            self.tables.bindings.clear();
        }

        let binding = Arc::new(binding);
        self.tables.bindings.insert(change.shape.id, Arc::clone(&binding));
        Ok(Destination::Table(binding))
    }

    /// Returns the mapping of a shape's table, if a schema change to `shape` concerns only that
    /// table's columns. Renames, drops and partitions can involve other tables.
    pub(super) fn sole_subject(&self, shape: &Shape) -> Option<&Mapping> {
        let own = shape.identity.as_ref()?;
        let is_alone = own.root.is_none()
            && own.partition.is_none()
            && own.former_parents.is_none()
            && own.replaces.is_none()
            && !own.is_dropped;
        self.mappings.get(&own.table_id).filter(|mapping| {
            is_alone
                && (&mapping.table, &mapping.wanted) == (&shape.table, &shape.table)
                && mapping.origin == shape.source
                && mapping.member.is_none()
                && !(mapping.is_shared || mapping.is_dropped)
        })
    }

    /// Clears the cached definitions that a schema change to `shape` can outdate. Call this before
    /// and after the change.
    pub(super) fn forget_altered(&mut self, shape: &Shape) {
        if self.sole_subject(shape).is_none() {
            return self.forget_descriptions();
        }
        self.tables.forget_table(&shape.table);
        self.snapshots.clear();
    }

    /// Returns the definition of a target table, or `None` if the table does not exist.
    pub(super) async fn cached_table(&mut self, name: &TableName) -> Result<Option<Arc<Table>>> {
        if !self.tables.has(name)
            && let Some(table) = self.target.describe(name).await?
        {
            self.tables.described.insert(name.clone(), Arc::new(table));
        }
        Ok(self.tables.described.get(name).cloned())
    }

    /// Fails if an existing target table is live, or is the source table itself. Returns true if it
    /// is safe to write, and false if that cannot be decided until a record with row data arrives.
    pub(super) async fn may_write(&mut self, shape: &Shape, action: &Action) -> Result<bool> {
        self.refuse_live_rows(shape).await?;
        let target = &mut self.target;
        let name = &shape.table;
        let Some(source) = shape.provenance.as_ref().filter(|_| self.settings.checks_source) else {
            return Ok(true);
        };
        if !target.is_namesake(name, source).await? || target.remembers(name).await? {
            return Ok(true);
        }
        match target.likeness(source).await? {
            Likeness::Source => Err(writes_to_source(name)),
            Likeness::Empty => Ok(action.row().is_some()),
            Likeness::OtherServer => Ok(true),
        }
    }

    /// Returns the target table for a shape, after creating it or adding and widening columns as
    /// needed.
    ///
    /// Returns `None` if the table is missing and the action does not create it, or if `may_write`
    /// returns false.
    async fn table_for(
        &mut self,
        shape: &Shape,
        action: &Action,
        mapping: Option<&mut Mapping>,
        is_open: bool,
    ) -> Result<Option<Arc<Table>>> {
        let settings = Arc::clone(&self.settings);
        let name = &shape.table;
        let engine = settings.engine();
        let collation = self.target.collation();
        // A mapping comes from a new description of its table.
        let table = match self.tables.described.get(name).filter(|_| mapping.is_none()) {
            Some(table) => Some(Arc::clone(table)),
            None => find(&mut self.target, shape, is_open).await?.map(Arc::new),
        };
        if table.is_none() && self.tables.has(name) {
            // A snapshot that begins now must not count as running in the dropped table.
            self.tables.forget();
        }

        let ddl = match table {
            Some(_) if !self.may_write(shape, action).await? => return Ok(None),
            Some(table) => match alterations(&settings, collation, shape, &table) {
                Some(ddl) => Ddl { sql: ddl, creates: false },
                None => {
                    self.tables.described.insert(name.clone(), Arc::clone(&table));
                    return Ok(Some(table));
                }
            },
            None if !shape.is_complete || !creates_table(&settings, action) => return Ok(None),
            None if !settings.creates_tables => {
                let allow = remedy::Action::set("schema.evolution", "basic");
                let ddl = creation(engine, collation, shape, None).statement(engine);
                let remedy = format!("let the sink create it: {allow}; or run {ddl}");
                return Err(stop(code::TABLE, format!("table {name} does not exist"), remedy));
            }
            None => {
                let token = mapping.is_some().then(|| Generation::mint().to_string());
                let token = token.as_deref();
                let sql = self.follower.creation(&mut self.target, &settings, shape, token).await?;
                Ddl { sql, creates: true }
            }
        };
        // MySQL's DDL would commit the first part of the source transaction, and PostgreSQL cannot
        // alter a table whose deferred constraints are pending.
        let restarts = is_open && (engine == Engine::MySql || !ddl.creates);
        if restarts {
            self.target.execute("ROLLBACK").await?;
        }
        if ddl.creates {
            self.before_creation(shape, mapping).await?;
        }

        let is_done = |table: &Table| alterations(&settings, "", shape, table).is_none();
        let table = Arc::new(self.target.define(name, &ddl.sql, is_done).await?);
        if restarts {
            return Err(retry(
                code::INTERRUPTED,
                format!("table {name} changed, so the transaction starts again"),
            ));
        }

        self.tables.bindings.retain(|_, binding| binding.table.name != *name);
        self.tables.described.insert(name.clone(), Arc::clone(&table));
        Ok(Some(table))
    }

    /// Records in the target that the sink is about to create a table. The record is written first,
    /// because otherwise a crash would leave a table that looks as if the user had created it.
    async fn before_creation(
        &mut self,
        shape: &Shape,
        mapping: Option<&mut Mapping>,
    ) -> Result<()> {
        if let Some(schema) = &shape.table.schema {
            self.target.ensure_schema(schema).await?;
        }
        if let Some(mapping) = mapping {
            // The other partitions' rows were in the dropped table too.
            if shape.partition().is_some() && self.target.remembers(&shape.table).await? {
                self.note_copy(mapping, CopyEvent::Missing).await?;
            }
            mapping.is_created = true;
            self.store(mapping).await?;
        }
        self.target.note(shape, CopyEvent::Created).await
    }

    /// Records in the target that the sink writes a table.
    pub(super) async fn register(&mut self, shape: &Shape) -> Result<()> {
        let target = &mut self.target;
        let name = &shape.table;
        let provenance = shape.provenance.as_ref().filter(|_| self.settings.checks_source);
        match (&shape.source, provenance) {
            (Some(source), _) if self.settings.deletes_rows() => target.reserve(name, source).await,
            // The table will not be empty at the next start.
            (Some(source), Some(origin)) if target.is_namesake(name, origin).await? => {
                target.remember(name, source).await
            }
            _ => target.note(shape, CopyEvent::Written).await,
        }
    }
}

/// A statement that creates or extends a table.
struct Ddl {
    sql: String,
    creates: bool,
}

/// Reads a target table's definition, or returns `None` if the table does not exist.
///
/// A missing table that the sink has written before is recorded as dropped, before anything can
/// create it again.
async fn find(target: &mut Target, shape: &Shape, is_open: bool) -> Result<Option<Table>> {
    let name = &shape.table;
    if let Some(table) = target.describe(name).await? {
        return Ok(Some(table));
    }

    let state = target.copy_state(&shape.copy_name().table).await?;
    if !state.is_written && !target.remembers(name).await? {
        return Ok(None);
    }
    // Another task may have created and listed it just now.
    if let Some(table) = target.describe(name).await? {
        return Ok(Some(table));
    }

    // The fact must outlast a rollback of the open transaction.
    let restarts = is_open && state.defect != Some(Defect::Dropped);
    if restarts {
        target.execute("ROLLBACK").await?;
    }

    target.note(shape, CopyEvent::Missing).await?;
    let what = format!("table {name} was dropped, so the transaction starts again");
    if restarts { Err(retry(code::INTERRUPTED, what)) } else { Ok(None) }
}

fn creates_table(settings: &Settings, action: &Action) -> bool {
    match action {
        // An empty table is created when its snapshot ends.
        Action::SnapshotEnd => settings.creates_tables,
        Action::Alter => settings.evolution == Evolution::Follow,
        Action::Delete(_) | Action::Truncate | Action::SnapshotBegin | Action::Gap => false,
        _ => true,
    }
}

/// Rejects names that are too long, empty or contain NUL. PostgreSQL would silently truncate a long
/// name, so that two tables or columns could share it.
pub(super) fn check_names(engine: Engine, shape: &Shape) -> Result<()> {
    let TableName { schema, table } = &shape.table;
    let is_wrong = |name: &&String| {
        let is_long =
            if engine == Engine::Postgres { name.len() > 63 } else { name.chars().count() > 64 };
        is_long || name.is_empty() || name.contains('\0')
    };
    let names = schema.iter().chain([table]).chain(shape.columns.iter().map(|column| &column.name));
    let what = match names.into_iter().find(is_wrong) {
        Some(name) => format!(
            "the name {name:?} is empty, has a NUL, or exceeds 63 bytes (MySQL: 64 characters)"
        ),
        None => {
            let mut seen = HashSet::new();
            let folded = |name: &String| {
                if engine == Engine::MySql { name.to_lowercase() } else { name.clone() }
            };
            let Some(column) = shape.columns.iter().find(|it| !seen.insert(folded(&it.name)))
            else {
                return Ok(());
            };
            format!("two columns of table {} would both be named {}", shape.table, column.name)
        }
    };
    let remedy = "choose another name with collection.name.format, or leave a column out with field.exclude.list";
    Err(stop(code::TABLE, what, remedy))
}
