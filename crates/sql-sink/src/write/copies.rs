//! Finds, renames and drops the target tables of source tables.
//!
//! If a second table needs the name of an existing target table, the existing table is renamed to a
//! placeholder name. It is not dropped, because a later record may give it a new name, as when two
//! tables swap names. The sink drops only the tables that it created, and adopted ones after consent.

use std::sync::Arc;

use highwater_connector::remedy::internal::DISCARDS;
use highwater_connector::{Generation, Retry};

use super::apply::Applier;
use super::evolution::{Mode, Subject};
use crate::error::{Result, SinkError, code, stop};
use crate::evolve::{Mapping, Planner, set_aside};
use crate::record::{Action, Shape, TableName};
use crate::schema::Store;
use crate::sql::Dialect as _;
use crate::sql::{Table, literal};
use crate::target::CopyEvent;
use crate::types::Engine;

/// The maximum number of target tables that one call of [`Applier::check_copies`] checks.
const CHECKED_AT_ONCE: usize = 100;

impl Applier {
    /// Returns the `Mapping` of a source table. It is read from the target on each call, because
    /// another task may write the same table.
    pub(super) async fn mapping(&mut self, id: &str) -> Result<Option<Mapping>> {
        let wanted = Some(id).filter(|_| !self.mappings.is_empty());
        let stored = self.target.mappings(wanted).await?;
        self.mappings.extend(stored.into_iter().map(|mapping| (mapping.id.clone(), mapping)));
        Ok(self.mappings.get(id).cloned())
    }

    /// Returns the mapping of another source table (not `own_id`) that uses the target table
    /// `name`. If there are several, one whose source table still exists is preferred.
    fn occupant(&self, name: &TableName, own_id: &str) -> Option<Mapping> {
        let is_there =
            |other: &&Mapping| other.table == *name && other.id != own_id && other.member.is_none();
        self.mappings.values().filter(is_there).min_by_key(|other| other.is_dropped).cloned()
    }

    /// Links the source table `id` to an existing target table, and stores the mapping.
    ///
    /// The target table and its columns are found by their names in `before`, the layout before the
    /// schema change. Returns `stored` unchanged if no target table matches.
    pub(super) async fn adopt(
        &mut self,
        id: &str,
        before: &Arc<Shape>,
        stored: Option<Mapping>,
    ) -> Result<Option<Mapping>> {
        let mut mapping = stored.clone().unwrap_or_else(|| Mapping::new(id, before));
        let is_taken = self
            .occupant(&mapping.table, id)
            .is_some_and(|other| !other.is_dropped || other.is_held);
        let table = if is_taken { None } else { self.target.describe(&mapping.table).await? };
        let (Some(table), Some(identity)) = (table, &before.identity) else { return Ok(stored) };
        if !self.may_write(before, &Action::Alter).await? {
            return Ok(stored);
        }
        mapping.locate(self.settings.engine(), before, &table);
        let settings = &*self.settings;
        let collation = self.target.collation();
        Planner { settings, collation, shape: before, identity, table: &table, is_ddl: false }
            .match_columns(&mut mapping);
        mapping.generation.clone_from(&identity.generation);
        self.store(&mapping).await?;
        Ok(Some(mapping))
    }

    /// Reads the definition of a mapping's target table, and corrects the mapping if somebody has
    /// renamed or replaced that table.
    pub(super) async fn find_copy(
        &mut self,
        subject: Subject<'_>,
        mapping: &mut Mapping,
    ) -> Result<Option<Table>> {
        let found = self.target.describe(&mapping.table).await?;
        if found.as_ref().is_some_and(|table| mapping.recognizes(table) != Some(false)) {
            return Ok(found);
        }

        let is_another_copy =
            |table: &Table| self.mappings.values().any(|it| it.recognizes(table) == Some(true));
        let is_replaced = found.as_ref().is_some_and(|table| !is_another_copy(table));
        if self.follows_tables(subject.identity) && self.mappings.contains_key(&mapping.id) {
            let mut names = vec![subject.shape.table.clone(), mapping.aside_name()];
            if let Some(marker) = mapping.marker.as_ref().filter(|_| !is_replaced) {
                names.extend(self.target.find_marker(marker).await?);
            }
            for name in names {
                let Some(table) = self.target.describe(&name).await? else { continue };
                // Without a marker, a free name is the only evidence.
                let is_free = || found.is_none() && self.occupant(&name, &mapping.id).is_none();
                if mapping.recognizes(&table).unwrap_or_else(is_free) {
                    self.record_move(mapping, name, None).await?;
                    return Ok(Some(table));
                }
            }
        }

        if found.is_some() && !subject.identity.is_dropped {
            return self.report_replacement(mapping).await.map(|()| found);
        }
        Ok(None)
    }

    /// Records that somebody dropped a mapping's target table and created another table with the
    /// same name.
    async fn report_replacement(&mut self, mapping: &mut Mapping) -> Result<()> {
        (mapping.marker, mapping.is_created, mapping.columns) = (None, false, Vec::new());
        self.forget_descriptions();
        // A mapping without a generation has only taken over the table, and has written nothing.
        if !mapping.generation.is_empty() {
            self.note_copy(mapping, CopyEvent::Missing).await?;
            self.note_copy(mapping, CopyEvent::Created).await?;
        }
        self.store(mapping).await
    }

    /// Detects target tables that a user has dropped and recreated. Writes to such a table still
    /// succeed, so they do not reveal it.
    ///
    /// Each call checks up to [`CHECKED_AT_ONCE`] tables, and the next call continues with the
    /// following ones.
    pub(super) async fn check_copies(&mut self) -> Result<()> {
        if self.mappings.is_empty() {
            self.mapping("").await?;
        }

        let is_marked = |own: &&Mapping| {
            !own.is_dropped && own.marker.as_ref().is_some_and(|marker| !marker.table.is_empty())
        };
        let later =
            self.mappings.values().filter(|own| own.id > self.last_checked).filter(is_marked);
        let group: Vec<_> = later.take(CHECKED_AT_ONCE).collect();
        let last = group.get(CHECKED_AT_ONCE - 1);
        self.last_checked = last.map(|own| own.id.clone()).unwrap_or_default();
        let tables: Vec<_> =
            group.iter().filter_map(|own| Some((&own.table, own.marker.as_ref()?))).collect();
        let replaced =
            if tables.is_empty() { Vec::new() } else { self.target.replaced(&tables).await? };
        let suspects: Vec<_> =
            replaced.into_iter().filter_map(|at| Some(group.get(at)?.id.clone())).collect();
        for id in suspects {
            self.forget_descriptions();
            let Some(mut mapping) = self.mapping(&id).await? else { continue };
            let (Some(table), Some(marker)) =
                (self.target.describe(&mapping.table).await?, &mapping.marker)
            else {
                continue;
            };
            // If somebody has renamed a copy, the source's next record shows whether that was a migration.
            let is_copy =
                self.mappings.values().any(|other| other.recognizes(&table) == Some(true));
            if !is_copy && self.target.find_marker(marker).await?.is_none() {
                self.report_replacement(&mut mapping).await?;
            }
        }
        Ok(())
    }

    async fn record_move(
        &mut self,
        mapping: &mut Mapping,
        to: TableName,
        source: Option<&str>,
    ) -> Result<()> {
        // After a swap by hand, the records under the new name are those of the other table.
        if let Some(mut other) = self.occupant(&to, &mapping.id) {
            other.table = other.aside_name();
            self.target.move_records(&to, &other.table, None).await?;
            self.store(&other).await?;
        }
        self.target.move_records(&mapping.table, &to, source).await?;
        mapping.table = to;
        self.store(mapping).await
    }

    /// Renames a mapping's target table to the table name in the record's shape, and returns the
    /// updated mapping.
    pub(super) async fn move_copy(
        &mut self,
        subject: Subject<'_>,
        mut mapping: Mapping,
    ) -> Result<Mapping> {
        let shape = subject.shape;
        let name = &subject.shape.table;
        let copy = self.find_copy(subject, &mut mapping).await?;
        let is_there = self.target.describe(name).await?.zip(copy.as_ref());
        let is_there = mapping.table == *name
            || is_there
                .is_some_and(|(there, copy)| there.marker.is_same(&copy.marker) == Some(true));
        match copy {
            Some(_) if is_there => {}
            Some(copy) => {
                if let Some(table) = self.vacate(subject).await? {
                    return Err(self.name_taken(&table, &copy.name));
                }
                let is_by_rule = mapping.is_renamed || self.is_named_by_rule(shape);
                if is_by_rule && copy.name.schema != name.schema {
                    self.leave_sequences(&copy.name).await?;
                }
                self.rename_table(&copy.name, name).await?;
            }
            None => {
                if self
                    .occupant(name, &mapping.id)
                    .is_some_and(|other| !other.is_dropped || other.is_held)
                {
                    self.vacate(subject).await?;
                }
                if !mapping.columns.is_empty() || mapping.origin != shape.source {
                    mapping.unfilled.push(mapping.id.clone());
                }
                (mapping.marker, mapping.is_created, mapping.columns) = (None, false, Vec::new());
            }
        }

        (mapping.wanted, mapping.origin) = (name.clone(), shape.source.clone());
        let source = shape.source.as_ref().map(|(_, table)| table.as_str());
        self.record_move(&mut mapping, name.clone(), source).await?;
        Ok(mapping)
    }

    /// Keeps the sequences of a PostgreSQL table's serial columns from following it to another schema.
    /// The source's have not moved, so a full copy would create them again under their old names.
    async fn leave_sequences(&mut self, table: &TableName) -> Result<()> {
        let engine = self.settings.engine();
        if engine != Engine::Postgres {
            return Ok(());
        }

        let query = format!(
            "SELECT format('ALTER SEQUENCE %s OWNED BY NONE', seqrelid::regclass)
             FROM pg_sequence JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = seqrelid
             WHERE refclassid = 'pg_class'::regclass AND refobjid = to_regclass({}) AND deptype = 'a'",
            literal(&engine.qualified(table))
        );
        for sql in self.target.query(&query).await?.concat() {
            if let Err(error) = self.alter(&sql).await {
                return Err(self.not_altered(error, &sql));
            }
        }
        Ok(())
    }

    async fn rename_table(&mut self, from: &TableName, to: &TableName) -> Result<()> {
        if let Some(schema) = &to.schema {
            self.target.ensure_schema(schema).await?;
        }
        for sql in self.settings.engine().renaming(from, to) {
            if let Err(error) = self.alter(&sql).await {
                return Err(self.not_altered(error, &sql));
            }
        }
        Ok(())
    }

    /// Returns true if the target table name that a new source table needs is taken, and the
    /// existing target table must be renamed first.
    ///
    /// The existing target table belongs to another source table, which may still exist under a
    /// different name.
    pub(super) fn must_vacate(&self, Subject { shape, identity, .. }: Subject<'_>) -> bool {
        let occupant = self.occupant(&shape.table, &identity.table_id);
        if occupant.as_ref().is_some_and(|other| other.is_held) {
            return true;
        }

        // A new partitioned table first shows in a partition's record, which cannot say what it replaces.
        let is_new_root = identity.partition.is_some()
            && occupant.as_ref().is_some_and(|other| other.origin == shape.source);
        // After an offset reset, a source gives new ids to tables that have not changed.
        let is_alive =
            |other: Mapping| !other.is_dropped && other.generation == identity.generation;
        self.follows_tables(identity)
            && (identity.replaces.is_some() || is_new_root)
            && occupant.is_some_and(is_alive)
    }

    /// Returns true if a partition's record uses a name for its partitioned table that the sink has
    /// mapped to a different table.
    ///
    /// This happens after a partitioned table is renamed. Row changes with the new name arrive
    /// before the record that reports the rename.
    pub(super) fn gives_root_a_taken_name(
        &self,
        Subject { shape, identity, action, .. }: Subject<'_>,
    ) -> bool {
        let is_rename = identity.renames_parent && *action == Action::Alter;
        let has_name = |other: Mapping| !other.is_dropped && other.origin == shape.source;
        identity.partition.is_some()
            && !is_rename
            && self.occupant(&shape.table, &identity.table_id).is_some_and(has_name)
    }

    /// Frees the target table name that a record needs.
    ///
    /// If the table with that name is mapped to another source table, it is renamed to a
    /// placeholder name. If it is any other table, it is left unchanged and its definition is
    /// returned.
    async fn vacate(
        &mut self,
        Subject { shape, identity, .. }: Subject<'_>,
    ) -> Result<Option<Table>> {
        let name = &shape.table;
        let table = self.target.describe(&shape.table).await?;
        let mut occupant = self.occupant(name, &identity.table_id);
        // The sink has written that table only before it had ids, or its first record is yet to come.
        if let Some(id) = identity.replaces.as_ref().filter(|id| !self.mappings.contains_key(*id))
            && occupant.is_none()
            && (self.target.remembers(name).await? || self.is_prepared(name).await?)
        {
            occupant = Some(Mapping::new(id, shape));
            self.store(&Mapping::new(id, shape)).await?;
        }

        let Some(mut other) = occupant else { return Ok(table) };
        if !other.is_dropped
            && other.origin != shape.source
            && identity.replaces.as_ref() != Some(&other.id)
        {
            let what =
                format!("after a rename, two source tables would both be copied to table {name}");
            let remedy = format!(
                "give them different tables with collection.name.format, and request a snapshot of each, {DISCARDS}"
            );
            return Err(stop(code::TABLE, what, remedy));
        }

        let is_shared = other.is_shared || self.is_written_by_another(shape).await?;
        let is_copy = |table: &Table| other.recognizes(table) != Some(false) && !is_shared;
        let aside = other.aside_name();
        let stays = table.clone().filter(|table| !is_copy(table));
        if table.is_some() && stays.is_none() {
            if other.is_held {
                self.isolate(name, true).await?;
            }
            self.rename_table(name, &aside).await?;
        }
        self.record_move(&mut other, aside, None).await?;
        Ok(stays)
    }

    /// Returns true if Highwater has created a table for this sink, ahead of its records.
    async fn is_prepared(&mut self, name: &TableName) -> Result<bool> {
        Store { target: &mut self.target, connector: &self.settings.connector }.manages(name).await
    }

    fn name_taken(&self, table: &Table, copy: &TableName) -> SinkError {
        let name = &table.name;
        let what = format!(
            "the source has renamed the table of {copy}, but the target has another table named {name}"
        );
        let aside = TableName { table: set_aside(&name.table, ""), ..name.clone() };
        let sql = self.settings.engine().renaming(name, &aside).join("; ");
        stop(
            code::TABLE,
            what,
            format!(
                "if that table is the renamed copy, drop or rename {copy}; otherwise rename it: {sql}"
            ),
        )
    }

    /// Maps the record's source table to the target table with the name that the record calls for.
    /// Returns `None` if another source table is also written to that target table.
    ///
    /// `previous` is the mapping that the source table had before a rename. The old target table is
    /// left unchanged.
    pub(super) async fn claim_name(
        &mut self,
        subject: Subject<'_>,
        previous: Option<&Mapping>,
    ) -> Result<Option<Mapping>> {
        let Subject { shape, identity, mode, .. } = subject;
        let mut mapping = Mapping::new(&identity.table_id, shape);
        if let Some(root) = &identity.root {
            mapping.is_split = true;
            self.record_split(root).await?;
        }

        let is_renamed = identity.before.as_ref().is_some_and(|before| before.table != shape.table);
        let mut lacks_rows = previous.is_some() || is_renamed;
        if mode == Mode::Change && self.must_vacate(subject) {
            self.vacate(subject).await?;
        } else if let Some(mut other) = self.occupant(&shape.table, &identity.table_id) {
            if !other.is_dropped && other.origin != shape.source {
                if !self.settings.deletes_rows() {
                    other.is_shared = true;
                    self.store(&other).await?;
                    if previous.is_some() {
                        self.store(&Mapping { is_shared: true, ..mapping }).await?;
                    }
                    return Ok(None);
                }
                // Registering the second source table stops the task, unless the operator has released the name.
                if self.target.remembers(&shape.table).await? {
                    return Ok(None);
                }
            }

            mapping.inherit(&other);
            // In another generation, the new id may be that of the same table.
            let is_replaced = other.is_dropped || other.generation == identity.generation;
            mapping.drops_inherited = (is_replaced
                || other.drops_inherited && other.generation.is_empty())
                && other.origin == shape.source
                && self.follows_tables(identity)
                && self.settings.is_exact_copy();
            lacks_rows |= !other.is_dropped;
            (other.table, other.marker, other.columns) = (other.aside_name(), None, Vec::new());
            self.store(&other).await?;
        }

        if lacks_rows && identity.is_trail {
            mapping.unfilled =
                previous.map(|previous| previous.unfilled.clone()).unwrap_or_default();
            mapping.unfilled.push(mapping.id.clone());
        }
        if lacks_rows || !mapping.columns.is_empty() {
            self.store(&mapping).await?;
        }
        Ok(Some(mapping))
    }

    /// Handles a dropped source table by dropping or emptying its target table, if the settings
    /// allow that.
    pub(super) async fn drop_copy(
        &mut self,
        subject: Subject<'_>,
        mut mapping: Mapping,
    ) -> Result<()> {
        if mapping.is_adopted
            && self.follows_tables(subject.identity)
            && self.settings.is_exact_copy()
        {
            self.hold_table(subject, &mut mapping).await?;
        } else {
            self.discard_copy(subject, &mut mapping).await?;
        }

        (mapping.is_dropped, mapping.unfilled) = (true, Vec::new());
        self.store(&mapping).await
    }

    /// Drops or empties a mapping's target table. Returns true if rows were removed.
    ///
    /// The table is dropped only if it holds nothing but the source's data. A sink that keeps
    /// deleted rows leaves the table unchanged.
    pub(super) async fn discard_copy(
        &mut self,
        subject: Subject<'_>,
        mapping: &mut Mapping,
    ) -> Result<bool> {
        let is_known = self.mappings.contains_key(&mapping.id);
        if !is_known && self.occupant(&mapping.table, &mapping.id).is_some() {
            mapping.table = mapping.aside_name();
        }

        // The name in the record may belong to another table by now.
        let shape = subject.shape.modified(|shape| shape.table = mapping.table.clone());
        let found = self.find_copy(Subject { shape: &shape, ..subject }, mapping).await?;
        let engine = self.settings.engine();
        let mut removes =
            self.follows_tables(subject.identity) && self.settings.is_exact_copy() && is_known;
        if let Some(table) = found.as_ref().filter(|_| removes) {
            removes = self.may_truncate(&self.bare_binding(&shape, table)?).await?;
        }

        let mut had_rows = false;
        let mut is_kept = found.is_some();
        if let Some(table) = found.as_ref().filter(|_| removes) {
            had_rows = !self
                .target
                .query(&format!("SELECT 1 FROM {} LIMIT 1", table.rows(engine)))
                .await?
                .is_empty();
            // The rows of a table that has become a partition return only with its snapshot.
            if mapping.is_adopted {
                let held = Mapping::held(&mapping.wanted, &Generation::mint().to_string());
                self.hold_rows(held, table, "TRUE").await?;
            }

            let sql = format!("DROP TABLE {}", engine.qualified(&table.name));
            // A view can depend on the table.
            is_kept = !self.prepare_drop(mapping, table).await?
                || match self.alter(&sql).await {
                    Err(error) if error.retry == Retry::Backoff => return Err(error),
                    outcome => outcome.is_err(),
                };
            if is_kept {
                tracing::warn!(table = %table.name, "the source table is gone; its copy is emptied and kept");
                self.empty(&shape, table).await?;
                if engine == Engine::Postgres {
                    let mut store =
                        Store { target: &mut self.target, connector: &self.settings.connector };
                    store.set_emptied(&table.marker).await?;
                }
            }
        }

        if !is_kept || removes {
            self.target.forget_table(&mapping.table).await?;
        }
        if !is_kept {
            (mapping.table, mapping.marker, mapping.columns) =
                (mapping.aside_name(), None, Vec::new());
        }
        Ok(had_rows)
    }
}
