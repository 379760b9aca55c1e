//! Handling of DDL rows in redo order.

use std::sync::Arc;

use highwater_cdc::schema::{Dialect, SchemaChange};
use highwater_connector::remedy::DISCARDS;

use super::output::RecordOutput;
use super::queries::Queries;
use super::state::OffsetFields;
use super::{Engine, RecordPosition, Stopped};
use crate::delivery::{DdlEffect, DdlEvent};
use crate::schema::ddl_words::words;
use crate::schema::{Ddl, DdlClass, Effect, LastDdl, LayoutVersion, Skipped, classify};
use crate::snapshot::SnapshotMode;
use crate::{Code, Cursor, Marks, OracleError, RedoRow, TableLayout, TableName};

/// The SQL text and schema change that are published for a DDL statement.
struct Announcement {
    sql: String,
    is_inferred: bool,
    change: Option<SchemaChange>,
}

impl<O: RecordOutput> Engine<O> {
    /// Reads the layouts of tables that became captured since the last step.
    pub(super) fn load_new_layouts(&mut self) -> Result<(), Stopped> {
        let changes = self.stream.miner_mut().take_table_changes();
        self.follow_objects();
        self.note_successors();
        if !changes.added.is_empty() || std::mem::take(&mut self.migrations.has_new_names) {
            self.following.note_objects(&self.settings.tables, self.stream.objects());
        }

        for table in &changes.added {
            if self.schema.layouts.current(table).is_none() {
                if !self.waiting.contains(table) {
                    self.note_appeared(table)?;
                }
                self.load_layout_now(table)?;
                self.update_defect_warning(table);
            }
        }
        self.follow_replaced_objects()?;
        self.stream.report_table_changes(&changes);
        Ok(())
    }

    /// Keeps a table's excluded and masked columns hidden after the table is renamed. This is
    /// needed because rows can appear under the new name before the RENAME statement is mined.
    pub(super) fn follow_objects(&mut self) {
        for version in self.schema.layouts.follow_objects(self.stream.objects().table_numbers()) {
            self.stream.forget_table(&version.table);
            self.stream.transactions_mut().redactor.forget(&version.table);
            self.schema.warn_of_hidden_columns(&mut self.warnings, &version);
        }
    }

    /// Reads a table's layout from the data dictionary, and emits the table's description
    /// immediately.
    ///
    /// Waiting for the table's first row would be unsafe. If that row and a later DDL statement
    /// occur while no task runs, the dictionary no longer has the row's layout.
    pub(super) fn load_layout(
        &mut self,
        table: &TableName,
        position: &RecordPosition,
    ) -> Result<(), Stopped> {
        let Some(layout) = self.stream.query(|session| session.layout(table))? else {
            return Ok(());
        };
        let has_defect = self.must_wait(&layout);
        self.note_missed_ddl(&layout, position)?;
        if has_defect || self.still_waits_for_key(&layout) {
            self.record_sighting(&layout, position);
            return Ok(());
        }

        let was_waiting = self.waiting.end(&mut self.warnings, table);
        let mut last_ddl = self.stream.last_ddl(&layout)?;
        let mut resume = self.stream.miner().cursor().clone();
        if self.schema.lacks_only_invisible(&mut self.stream, &layout)? {
            // Without marks, the dictionary's layout is adopted instead of reported as a missed DDL.
            resume.marks = Marks::None;
        }

        // The mapped SCN may precede the DDL. The statement would then look missed although it is
        // still to be mined. The task would stop, or withhold columns. Use a later SCN.
        if let LastDdl::At(mapped) = last_ddl
            && mapped <= resume.scn
            && resume.marks != Marks::None
            && !self.joins.is_joining(table)
            && self.schema.layouts.current(table).is_some_and(|it| it.columns != layout.columns)
        {
            last_ddl = LastDdl::At(self.stream.scn_after_ddl(layout.last_ddl_us, mapped)?);
        }

        // After a schema mismatch, the second attempt adopts the dictionary's layout.
        match self.begin_layout(layout.clone(), last_ddl, &resume, position) {
            // The table is read again, so consumers need none of the statements that were missed.
            Err(Stopped::Failed(error))
                if error.code == Code::SchemaMismatch
                    && (self.migrations.rereads || self.joins.is_joining(table)) =>
            {
                let skipped = std::mem::replace(&mut self.schema.layouts.skipped, Skipped::Unknown);
                resume.marks = Marks::None;
                self.begin_layout(layout.clone(), last_ddl, &resume, position)?;
                self.schema.layouts.skipped = skipped;
            }
            begun => begun?,
        }

        if was_waiting {
            self.reread(table);
        }

        let LastDdl::At(due) = last_ddl else { return Ok(()) };
        // A table that is read again needs no proof that the rows of dropped objects were not its own.
        if !(self.migrations.rereads && self.stale.contains(table)) {
            self.stream.miner_mut().expect_ddl(table, due);
        }

        let is_outdated =
            self.schema.layouts.current(table).is_some_and(|it| it.columns != layout.columns);
        if rule!("layout.skipped_ddl", is_outdated => false) {
            self.schema.pending_layouts.insert(table.clone(), (layout, due));
        }
        Ok(())
    }

    /// Calls [`Self::load_layout`] with the present position.
    pub(super) fn load_layout_now(&mut self, table: &TableName) -> Result<(), Stopped> {
        let position = self.stream.safe_position();
        self.load_layout(table, &position)
    }

    fn begin_layout(
        &mut self,
        layout: TableLayout,
        last_ddl: LastDdl,
        resume: &Cursor,
        position: &RecordPosition,
    ) -> Result<(), Stopped> {
        let table = layout.name.clone();
        if self.waits_for_key(&table, |it| drop(it.begin(layout.clone(), last_ddl, resume))) {
            return Ok(());
        }

        let before = self.schema.layouts.current(&table).cloned();
        let new = self.schema.layouts.begin(layout, last_ddl, resume)?;
        if let Some((before, new)) = before.as_ref().zip(new.as_ref()) {
            self.rename_warnings.check_columns(
                &mut self.warnings,
                &self.schema.layouts,
                before,
                new,
            );
        }

        let is_unproven = new.as_ref().is_some_and(|new| new.identity.is_unproven);
        if self.migrations.rereads
            && (is_unproven || before.zip(new).is_some_and(|(old, new)| differs(&old, &new)))
        {
            self.outdate(&table, "its definition has changed without a statement that was mined");
        } else if is_unproven && !self.joins.is_joining(&table) {
            self.outdated.warn_until_reread(&mut self.warnings, &table, unproven(&table));
        }

        // A stored description may lack ids, or a column whose exclusion was removed.
        let current = self.schema.layouts.current(&table).cloned();
        if let Some(current) = rule!("layout.described", current => None) {
            self.describe(&current, position);
        }
        Ok(())
    }

    /// Emits the description of a table version unless it is already stored. Also warns about
    /// columns that are no longer excluded, and about hidden columns.
    pub(super) fn describe(&mut self, version: &LayoutVersion, position: &RecordPosition) {
        self.stream.describe(version, &self.schema.layouts, position);
        // A version that cannot be described is not stored, so the offset must keep its renames.
        if self.stream.progress().position().base.renamed_columns.is_some()
            && self.stream.description(version, &self.schema.layouts).is_some()
        {
            self.schema.layouts.note_described(version);
            self.schema.store_renames(self.stream.offset_mut());
        }

        let revealed = self.stream.take_revealed().into_iter().map(|column| {
            format!(
                "column {column} is no longer excluded; consumers lack its values in existing rows \
                 until you request a snapshot of the table, {DISCARDS}"
            )
        });
        for warning in revealed {
            self.outdated.warn_until_reread(&mut self.warnings, &version.table, warning);
        }
        self.schema.warn_of_hidden_columns(&mut self.warnings, version);
    }

    /// Switches a table to a newer definition that was read from the data dictionary earlier, if
    /// there is one.
    ///
    /// The switch normally waits for the table's DDL statement to appear in the redo, but that may
    /// never happen. `LAST_DDL_TIME` gives the statement's SCN only to within a few seconds. After
    /// an operator moves the offset forward, the statement may therefore lie in the skipped redo.
    pub(super) fn adopt_layout(&mut self, table: &TableName) -> Result<(), Stopped> {
        let Some((layout, _)) = self.schema.pending_layouts.remove(table) else { return Ok(()) };
        let resume = Cursor { scn: self.stream.mined_to(), marks: Marks::None };
        let position = self.stream.safe_position();
        self.begin_layout(layout, LastDdl::LongAgo, &resume, &position)
    }

    /// Stops waiting for DDL statements that should have appeared in the redo by now. Each affected
    /// table switches to the definition that was read from the data dictionary.
    pub(super) fn adopt_overdue_layouts(&mut self) -> Result<(), Stopped> {
        let overdue = self
            .schema
            .pending_layouts
            .iter()
            .filter(|(_, (_, due))| *due <= self.stream.mined_to());
        let overdue: Vec<_> = overdue.map(|(table, _)| table.clone()).collect();
        overdue.iter().try_for_each(|table| self.adopt_layout(table))
    }

    pub(super) fn ddl(&mut self, row: &RedoRow) -> Result<(), Stopped> {
        let sql = row.sql_redo.as_deref().unwrap_or_default();
        let class = classify(sql);
        if let DdlClass::Index { .. } = class {
            return self.index_ddl(row, &class, sql);
        }

        let Some(table) = table_of_row(row) else { return Ok(()) };
        if class == DdlClass::Partition && !self.stream.progress().was_acknowledged(row)? {
            self.mark_exchanged(&table, sql);
        }

        self.follow_cascade(row, &table, &class)?;
        self.follow_hidden(row, &table, &class, sql)?;
        let affects_name =
            matches!(class, DdlClass::Create | DdlClass::Drop | DdlClass::Rename { .. });
        if affects_name {
            self.redefinitions.note_statement(&table, &class);
        }
        if affects_name && !self.stream.progress().was_acknowledged(row)? {
            self.follow_listed(row, &table, &class)?;
            self.follow_name(row, &table, &class)?;
        }

        match &class {
            DdlClass::Rename { to } if !self.settings.tables.captures(&table) => {
                self.schema.layouts.note_rename(&table, &to.beside(&table));
                return self.capture_table_with_rows(row, &to.beside(&table), sql);
            }
            DdlClass::Create if may_bring_rows(sql) => {
                return self.capture_table_with_rows(row, &table, sql);
            }
            _ if !self.settings.tables.captures(&table) => return Ok(()),
            DdlClass::Rename { to } => {
                self.check_was_read(row, &table)?;
                if !self.stream.progress().was_acknowledged(row)? {
                    self.snapshots.follow_rename(
                        self.stream.offset_mut(),
                        &table,
                        &to.beside(&table),
                    );
                }
            }
            _ => {}
        }
        self.apply_ddl(row, &table, &class, sql)
    }

    /// Handles a table that already has rows when it appears under a new name, as after a rename.
    /// The table may need a snapshot, because the redo has no inserts for those rows under the new
    /// name.
    fn capture_table_with_rows(
        &mut self,
        row: &RedoRow,
        table: &TableName,
        sql: &str,
    ) -> Result<(), Stopped> {
        if !self.settings.tables.captures(table) {
            return Ok(());
        }
        if self.settings.snapshot.mode == SnapshotMode::Initial
            && !self.stream.progress().was_acknowledged(row)?
        {
            self.stream
                .offset_mut()
                .add_pending_snapshots(rule!("snapshot.pending", Some(table.to_string()) => None));
        }
        self.apply_ddl(row, table, &DdlClass::Create, sql)
    }

    /// Fails if a table was renamed and its rows from before the rename were not mined.
    ///
    /// Captured objects are looked up by their current names. A table that already had an
    /// uncaptured name at the lookup was therefore missing from the LogMiner query.
    fn check_was_read(&self, rename: &RedoRow, table: &TableName) -> Result<(), OracleError> {
        let was_read = rule!("objects.renamed", self.stream.objects().holds(rename.object) => true);
        if was_read || self.migrations.rereads || self.stream.progress().was_acknowledged(rename)? {
            return Ok(());
        }

        let scn = rename.at.scn;
        Err(OracleError::new(
            Code::DictionaryUnavailable,
            format!(
                "{table} was renamed or dropped into the recycle bin at SCN {scn} while the connector was \
                 lagging, so its last changes before that SCN were not read"
            ),
            format!(
                "add the table's new name to cdc.tables.include and reload the table in its consumers, or \
                 exclude {table} with cdc.tables.exclude"
            ),
        ))
    }

    /// Applies an index DDL to the tables whose key it may affect. The statement need not name
    /// those tables.
    fn index_ddl(&mut self, row: &RedoRow, class: &DdlClass, sql: &str) -> Result<(), Stopped> {
        let DdlClass::Index { index, on } = class else { return Ok(()) };
        let row_table = table_of_row(row);
        let on = on.as_ref().zip(row_table.as_ref()).map(|(on, row_table)| on.beside(row_table));
        for table in self.schema.layouts.keyed_by(&index.name, on.as_ref()) {
            self.apply_ddl(row, &table, class, sql)?;
        }
        Ok(())
    }

    fn apply_ddl(
        &mut self,
        row: &RedoRow,
        table: &TableName,
        class: &DdlClass,
        sql: &str,
    ) -> Result<(), Stopped> {
        self.defaults.forget(table);
        let is_alter = words(sql).next().is_some_and(|word| word.is("ALTER"));
        let may_move_rows = is_alter && !self.stream.progress().was_acknowledged(row)?;
        self.snapshots.follow_ddl(self.stream.offset_mut(), table, may_move_rows);
        let before = self.schema.layouts.current(table).cloned();
        let mut layout = match class.reads_layout() {
            true => self.layout_after(row, class, table, before.as_deref())?,
            false => None,
        };
        if layout.as_ref().is_some_and(|layout| self.must_wait(layout)) {
            self.pass_over_ddl(row, table, layout.as_ref());
            return Ok(());
        }

        let has_layout = layout.is_some();
        let may_derive = self.may_derive(row, table)?;
        let is_missing = self.migrations.rereads && class.reads_layout() && !has_layout;
        // The second half of a rename finds the version that the first half has begun.
        if let Some(before) = before.as_ref().filter(|it| is_missing && it.ddl != Some(row.at)) {
            if *class == DdlClass::Create {
                self.schema.layouts.forget_before(table, row.at.scn);
            } else if may_derive {
                layout = self.schema.layout_by_object(&mut self.stream, row, table, before)?;
            }
            if layout.is_none() {
                // A later statement drops or renames the table, and needs the version to empty its copies.
                self.schema.layouts.note_skipped_ddl(table);
                return Ok(());
            }
        }

        // If later DDL has changed the table again, derive the layout right after this statement.
        let present = if may_derive { layout.as_ref() } else { None };
        let interim = present.and_then(|present| self.schema.layouts.interim(class, sql, present));
        if interim.is_some() {
            self.outdate(table, "its columns changed again before this statement was mined");
        }

        let layout = interim.or(layout);
        if self.migrations.rereads && *class == DdlClass::Create && row.object.number != 0 {
            // The objects are looked up only after this statement.
            self.schema.layouts.note_object(table, row.object.number);
        }

        let ddl = Ddl { at: row.at, time_us: row.time_us, table, class, sql };
        if has_layout && self.waits_for_key(table, |it| drop(it.apply(&ddl, layout.clone()))) {
            self.pass_over_ddl(row, table, layout.as_ref());
            return Ok(());
        }

        let effect = self.schema.layouts.apply(&ddl, layout)?;
        if has_layout && self.waiting.end(&mut self.warnings, table) {
            self.reread(table);
        } else if matches!(effect, Effect::Forgotten { .. }) {
            self.waiting.end(&mut self.warnings, table);
        }
        if matches!(effect, Effect::Next { .. } | Effect::Forgotten { .. }) {
            self.schema.pending_layouts.remove(table);
            self.update_defect_warning(table);
        }
        if !self.stream.progress().was_acknowledged(row)? {
            self.follow_staleness(&ddl, before.as_deref(), &effect);
        }

        if let Effect::Next { version, .. } = &effect {
            let position = self.stream.safe_position();
            self.describe(version, &position);
            self.repair_unproven(row, version)?;
            if let Some(before) = &before {
                self.rename_warnings.check_columns(
                    &mut self.warnings,
                    &self.schema.layouts,
                    before,
                    version,
                );
            }
        }

        let announcement = self.announcement(row, &ddl, before.as_deref(), &effect)?;
        self.stream.report_ddl(row, table, &announcement.sql, &effect);
        let version =
            self.schema.layouts.current(table).or(before.as_ref()).map(|version| version.number);
        if let Some(version) = version
            && rule!("ddl.record", effect.is_record() => false)
        {
            self.publish_ddl(row, table, version, &effect, &announcement)?;
        }

        if let Effect::Forgotten { renamed_to } = effect {
            let is_dropped =
                *class == DdlClass::Drop || renamed_to.as_ref().is_some_and(TableName::is_recycled);
            if is_dropped
                && self.migrations.rereads
                && let Some(last) = before
            {
                self.stream.store_end(&last, Some(row.at), &mut self.schema.layouts);
            }
            self.stream.forget_table(table);
            if let Some(to) = renamed_to.filter(|to| self.settings.tables.captures(to)) {
                return self.apply_ddl(row, &to, &DdlClass::Create, sql);
            }
        }
        Ok(())
    }

    /// Handles a schema change after which consumers cannot reliably match the new columns to the
    /// old ones (rule R7).
    ///
    /// Queues a snapshot of the table if the settings allow one, and otherwise logs a warning.
    fn repair_unproven(&mut self, row: &RedoRow, version: &LayoutVersion) -> Result<(), Stopped> {
        if !version.identity.is_unproven || self.stream.progress().was_acknowledged(row)? {
            return Ok(());
        }
        if self.migrations.rereads {
            self.outdate(&version.table, "the redo does not prove which columns it has kept");
        } else if self.settings.snapshot.mode == SnapshotMode::Initial
            && !self.settings.output.topics.are_per_table()
        {
            self.stream.offset_mut().add_pending_snapshots([version.table.to_string()]);
        } else {
            self.outdated.warn_until_reread(
                &mut self.warnings,
                &version.table,
                unproven(&version.table),
            );
            self.stale.mark(self.stream.offset_mut(), &version.table);
        }
        Ok(())
    }

    /// Returns the SQL text and schema change to publish for a DDL statement. `before` is the
    /// table's version before the statement.
    fn announcement(
        &mut self,
        row: &RedoRow,
        ddl: &Ddl<'_>,
        before: Option<&LayoutVersion>,
        effect: &Effect,
    ) -> Result<Announcement, Stopped> {
        let mut is_dropped = *ddl.class == DdlClass::Drop;
        let mut after = self.schema.layouts.current(ddl.table).cloned();
        if let Effect::Forgotten { renamed_to: Some(to) } = effect {
            is_dropped = to.is_recycled();
            // A rename has one record, under the old name, so the new version is needed now.
            if self.settings.tables.captures(to) {
                let created = Ddl { table: to, class: &DdlClass::Create, ..*ddl };
                after = self.begin_renamed(row, &created, before)?;
            }
            if !is_dropped && let Some(before) = before {
                self.rename_warnings.check_rename(
                    &mut self.warnings,
                    &self.schema.layouts,
                    before,
                    to,
                );
            }
        }

        let layouts = &self.schema.layouts;
        let old = if *ddl.class == DdlClass::Create { None } else { before };
        let old = old.and_then(|it| self.stream.description(it, layouts));
        let mut new = after.as_deref().and_then(|it| self.stream.description(it, layouts));
        if is_dropped {
            new.clone_from(&old);
            new.iter_mut().for_each(|last| last.identity.is_dropped = true);
        }

        let change = new.and_then(|new| SchemaChange::between(old.as_ref(), &new));
        let mut versions = before.into_iter().chain(after.as_deref());
        let is_inferred = may_quote_values(ddl.sql)
            && versions.any(|version| self.schema.layouts.has_excluded(version));
        let sql = match &change {
            _ if !is_inferred => ddl.sql.to_owned(),
            Some(change) => change.statement(Dialect::Oracle),
            None => "-- the statement is withheld, because it may quote a hidden column's values"
                .to_owned(),
        };
        Ok(Announcement { sql, is_inferred, change })
    }

    fn publish_ddl(
        &mut self,
        row: &RedoRow,
        table: &TableName,
        version: u32,
        effect: &Effect,
        announcement: &Announcement,
    ) -> Result<(), Stopped> {
        let event = DdlEvent {
            at: row.at,
            transaction: row.transaction,
            time_us: row.time_us,
            user: row.user.as_deref(),
            table: &Arc::new(table.clone()),
            version,
            effect: match effect {
                Effect::Truncated => DdlEffect::Truncated,
                _ => DdlEffect::Defined,
            },
            sql: &announcement.sql,
            is_inferred: announcement.is_inferred,
            change: announcement.change.as_ref(),
        };
        self.stream.publish_ddl(&event, &self.schema.layouts)
    }
}

/// Returns true if a created table may already have rows, because it comes from a query or from the
/// recycle bin.
fn may_bring_rows(sql: &str) -> bool {
    words(sql).any(|word| word.is_any(&["SELECT", "DROP"]))
}

/// Returns true if a statement may contain column values, as a default or a partition bound does.
fn may_quote_values(sql: &str) -> bool {
    sql.contains('\'')
        || words(sql).any(|word| word.is_any(&["DEFAULT", "CHECK", "VALUES", "AT", "SELECT"]))
}

fn unproven(table: &TableName) -> String {
    format!(
        "columns of {table} were renamed or replaced in a way that the redo does not prove; request a \
         snapshot of the table to correct its consumers"
    )
}

/// Returns the name of the table that a redo row refers to, if the row has one.
fn table_of_row(row: &RedoRow) -> Option<TableName> {
    Some(TableName { pdb: row.pdb.clone(), owner: row.owner.clone()?, table: row.table.clone()? })
}

/// Returns true if two versions have different columns or keys.
fn differs(old: &LayoutVersion, new: &LayoutVersion) -> bool {
    old.columns != new.columns || old.key.columns != new.key.columns
}
