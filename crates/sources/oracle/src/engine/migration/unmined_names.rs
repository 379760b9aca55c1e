//! Shows a listed table under its old name until its rename is mined.
//!
//! The dictionary has only the present name, which the filter does not select yet. The table's last
//! changes would be left out of the query, and its DDL would find no definition.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use highwater_connector::Finding;

use crate::mining::table_filter::TableFilter;
use crate::{
    ArchiveDestination, ClientSession, ColumnDefaults, Database, LogQuery, MiningStart, ObjectId,
    OpenTransaction, RedoLog, RedoRow, RowQuery, Scn, Session, SessionError, TableLayout,
    TableName, TableObject, TableRead, TableRow, TableStorage, ThreadState,
};

type SessionResult<T> = Result<T, SessionError>;

/// ORA-00942.
const NO_SUCH_TABLE: Option<u32> = Some(942);

/// The object numbers of the listed tables, by their names at the cursor. Clones share them.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct ListedObjects(Arc<Mutex<BTreeMap<TableName, u64>>>);

impl ListedObjects {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<TableName, u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the present name of each table that the pipeline follows there, by its old name.
    pub(super) fn renamed(
        &self,
        filter: &TableFilter,
        objects: &[TableObject],
    ) -> BTreeMap<TableName, TableName> {
        let existing = BTreeSet::from_iter(objects.iter().map(|it| &it.table));
        let mut renamed = BTreeMap::new();
        for (name, number) in self.lock().iter().filter(|(name, _)| !existing.contains(name)) {
            let Some(present) = name_of(objects, name, *number) else { continue };
            let Some(listed) = filter.listed_as(name) else { continue };
            if *present == listed || !existing.contains(&listed) && filter.may_follow_to(present) {
                renamed.insert(name.clone(), present.clone());
            }
        }
        renamed
    }
}

/// Returns the name of the object `number` in the container of `table`.
pub(super) fn name_of<'a>(
    objects: &'a [TableObject],
    table: &TableName,
    number: u64,
) -> Option<&'a TableName> {
    objects
        .iter()
        .find(|it| it.id.number == number && it.table.pdb == table.pdb)
        .map(|it| &it.table)
}

/// A session in whose dictionary the listed tables have their names at the cursor.
pub(in crate::engine) struct UnminedNames {
    pub(super) inner: Box<dyn Session>,
    pub(super) filter: TableFilter,
    pub(super) listed: ListedObjects,
    /// The result of the last search for present names.
    pub(super) renamed: BTreeMap<TableName, TableName>,
}

impl UnminedNames {
    /// Searches for a table that the dictionary lacks.
    fn present_name(&mut self, table: &TableName) -> SessionResult<Option<TableName>> {
        if !self.listed.lock().contains_key(table) {
            return Ok(None);
        }

        self.table_objects()?;
        Ok(self.renamed.get(table).cloned())
    }
}

impl Session for UnminedNames {
    fn table_objects(&mut self) -> SessionResult<Vec<TableObject>> {
        let mut objects = self.inner.table_objects()?;
        self.renamed = self.listed.renamed(&self.filter, &objects);

        for (name, present) in &self.renamed {
            for object in objects.iter_mut().filter(|it| it.table == *present) {
                object.table.clone_from(name);
            }
        }
        Ok(objects)
    }

    fn layout(&mut self, table: &TableName) -> SessionResult<Option<TableLayout>> {
        if let Some(layout) = self.inner.layout(table)? {
            return Ok(Some(layout));
        }

        let Some(present) = self.present_name(table)? else { return Ok(None) };
        Ok(self.inner.layout(&present)?.map(|it| TableLayout { name: table.clone(), ..it }))
    }

    fn table_rows(
        &mut self,
        read: &TableRead<'_>,
        take: &mut dyn FnMut(TableRow) -> ControlFlow<()>,
    ) -> SessionResult<()> {
        let error = match self.inner.table_rows(read, take) {
            Err(error) if error.ora == NO_SUCH_TABLE => error,
            other => return other,
        };

        // A search lists every object, which is too much for each row of a backlog.
        let present = match self.renamed.remove(read.table) {
            Some(known) => known,
            None => self.present_name(read.table)?.ok_or(error)?,
        };
        self.inner.table_rows(&TableRead { table: &present, ..*read }, take)?;
        self.renamed.insert(read.table.clone(), present);
        Ok(())
    }

    fn database(&mut self) -> SessionResult<Database> {
        self.inner.database()
    }

    fn current_scn(&mut self) -> SessionResult<Scn> {
        self.inner.current_scn()
    }

    fn threads(&mut self) -> SessionResult<Vec<ThreadState>> {
        self.inner.threads()
    }

    fn archive_destinations(&mut self) -> SessionResult<Vec<ArchiveDestination>> {
        self.inner.archive_destinations()
    }

    fn logs(&mut self, query: &LogQuery) -> SessionResult<Vec<RedoLog>> {
        self.inner.logs(query)
    }

    fn start_mining(&mut self, start: &MiningStart) -> SessionResult<()> {
        self.inner.start_mining(start)
    }

    fn rows(
        &mut self,
        query: &RowQuery,
        take: &mut dyn FnMut(RedoRow) -> ControlFlow<()>,
    ) -> SessionResult<()> {
        self.inner.rows(query, take)
    }

    fn end_mining(&mut self) {
        self.inner.end_mining();
    }

    fn open_transactions(&mut self) -> SessionResult<Vec<OpenTransaction>> {
        self.inner.open_transactions()
    }

    fn is_alive(&mut self, session: &ClientSession) -> SessionResult<bool> {
        self.inner.is_alive(session)
    }

    fn data_objects(&mut self) -> SessionResult<Vec<(ObjectId, u64)>> {
        self.inner.data_objects()
    }

    fn storage(&mut self, table: &TableName) -> SessionResult<Option<TableStorage>> {
        // The caller has just listed the objects.
        self.inner.storage(self.renamed.get(table).unwrap_or(table))
    }

    fn column_defaults(&mut self, table: &TableName) -> SessionResult<Option<ColumnDefaults>> {
        if let Some(defaults) = self.inner.column_defaults(table)? {
            return Ok(Some(defaults));
        }

        let Some(present) = self.present_name(table)? else { return Ok(None) };
        self.inner.column_defaults(&present)
    }

    fn child_tables(&mut self, table: &TableName) -> SessionResult<Vec<TableName>> {
        self.inner.child_tables(table)
    }

    fn virtual_columns(&mut self, table: &TableName) -> SessionResult<Vec<String>> {
        self.inner.virtual_columns(table)
    }

    fn invisible_columns(&mut self, table: &TableName) -> SessionResult<Vec<String>> {
        self.inner.invisible_columns(table)
    }

    fn scn_at(&mut self, time_us: i64) -> SessionResult<Option<Scn>> {
        self.inner.scn_at(time_us)
    }

    fn end_snapshot(&mut self) {
        self.inner.end_snapshot();
    }

    fn hazards(&mut self, tables: &BTreeSet<TableName>) -> SessionResult<Vec<Finding>> {
        self.inner.hazards(tables)
    }

    fn execute(&mut self, sql: &str) -> SessionResult<()> {
        self.inner.execute(sql)
    }

    fn build_dictionary(&mut self) -> SessionResult<()> {
        self.inner.build_dictionary()
    }

    fn utc_offset_s(&mut self) -> SessionResult<i64> {
        self.inner.utc_offset_s()
    }

    fn reconnect(&mut self) -> SessionResult<()> {
        self.inner.reconnect()
    }
}
