//! The captured database objects, and the tables that they belong to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::row::{ObjectId, Operation, RedoRow};
use crate::schema::ddl_words::words;
use crate::schema::{DdlClass, classify};
use crate::session::TableObject;
use crate::{Scn, TableName};

use super::ddl_reach::{DdlReach, reach};
use super::dropped_objects::DroppedObjects;
use super::table_filter::TableFilter;

/// ID of the root container, whose tables are never captured.
const ROOT: u32 = 1;

/// Changes to the set of captured tables.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TableChanges {
    /// Tables that are now captured.
    pub added: Vec<TableName>,
    /// Tables that are no longer captured.
    pub removed: Vec<TableName>,
}

/// Maps Oracle object IDs (of tables, partitions and the like) to the captured tables that they
/// belong to.
///
/// An object stays in the map until the DDL statement that removes it has been mined, even if the
/// data dictionary no longer lists it. Its older redo may still be unread. Keeping it is harmless,
/// because Oracle never reuses object IDs.
///
/// An object that was created and dropped before the dictionary lookup is not in the map, and its
/// redo rows have no table name. Its table is then found with a dictionary stored in the redo. If
/// there is none, later DDL statements may show that the table is not captured.
#[derive(Clone, Debug, Default)]
pub(crate) struct CapturedObjects {
    filter: TableFilter,
    tables: BTreeMap<ObjectId, Arc<TableName>>,
    /// The captured object of each data object number that differs from its own. Former numbers
    /// stay, because their redo may be unread.
    segments: BTreeMap<ObjectId, ObjectId>,
    /// The objects in `tables` that the last lookup did not show under that name.
    unlisted: BTreeSet<ObjectId>,
    /// The SCN of the last lookup of object IDs in the data dictionary. An object with redo after
    /// this SCN still existed at that lookup.
    lookup_scn: Scn,
    dropped: DroppedObjects,
    work_tables: BTreeSet<String>,
}

impl CapturedObjects {
    /// Creates an empty map of captured objects. Call [`CapturedObjects::refresh`] to fill it from
    /// the data dictionary.
    pub(crate) const fn new(filter: TableFilter) -> Self {
        Self {
            filter,
            tables: BTreeMap::new(),
            segments: BTreeMap::new(),
            unlisted: BTreeSet::new(),
            lookup_scn: Scn(0),
            dropped: DroppedObjects::new(),
            work_tables: BTreeSet::new(),
        }
    }

    /// Records that the last data dictionary lookup may have missed objects of captured tables. The
    /// lookup was made before SCN `lookup_scn`.
    ///
    /// A lookup misses objects that were already dropped. Rows of unknown objects below `lookup_scn` may
    /// therefore belong to captured tables.
    pub(crate) const fn may_have_missed(&mut self, lookup_scn: Scn) {
        self.lookup_scn = lookup_scn;
    }

    /// Returns the SCN below which redo rows of unknown, dropped objects may belong to a captured
    /// table. From this SCN on, the object IDs of all captured tables are known.
    pub(crate) const fn unnamed_until(&self) -> Scn {
        self.lookup_scn
    }

    /// Returns true if a redo row has an unknown object ID and no table name, but may still belong
    /// to a captured table.
    pub(crate) fn is_unnamed(&self, row: &RedoRow) -> bool {
        is_of_table(row.operation)
            && rule!("objects.unnamed", row.at.scn < self.lookup_scn => false)
            && !self.tables.contains_key(&row.object)
            && named_table(row).is_none()
            && !row.is_temporary()
            && (self.unscanned().is_some()
                || rule!("objects.foreign", !self.dropped.is_foreign(row) => false))
    }

    /// Returns the SCN from which redo must still be scanned for DDL statements that dropped
    /// objects. Returns `None` if the scan is complete up to the last data dictionary lookup.
    pub(super) fn unscanned(&self) -> Option<Scn> {
        Some(self.dropped.scanned).filter(|scanned| *scanned < self.lookup_scn)
    }

    /// Records a DDL row found by scanning the redo ahead of the cursor.
    pub(super) fn scan(&mut self, ddl: &RedoRow) {
        self.dropped.add(ddl, self.tables.get(&ddl.object).map(|it| &**it), &self.filter);
    }

    /// Returns the captured tables to which a row of a dropped object may belong.
    pub(crate) fn suspects(&self, row: &RedoRow) -> BTreeSet<TableName> {
        if self.is_unnamed(row) { self.dropped.suspects(row) } else { BTreeSet::new() }
    }

    /// Records that the data dictionary shows a captured table as altered, so that a DDL statement
    /// on the table is expected in the redo between two SCNs.
    pub(super) fn expect_ddl(&mut self, table: &TableName, from: Scn, until: Scn) {
        self.dropped.unexplained.insert(table.clone(), from..=until);
    }

    /// Records that the redo before this SCN has been scanned for DDL statements.
    pub(super) const fn scanned(&mut self, until: Scn) {
        self.dropped.scanned = until;
    }

    /// Returns true if a row changes a temporary table or names a table that is not captured.
    pub(super) fn is_of_other_table(&self, row: &RedoRow) -> bool {
        is_of_table(row.operation)
            && !self.holds(row.object)
            && (row.is_temporary() || named_table(row).is_some_and(|it| !self.filter.captures(&it)))
    }

    /// Returns true if a row belongs to a captured table, judged by its object or its table name.
    pub(crate) fn is_captured(&self, row: &RedoRow) -> bool {
        self.tables.contains_key(&row.object)
            || named_table(row).is_some_and(|table| self.filter.captures(&table))
    }

    /// Returns true if the object is known to be captured.
    pub(crate) fn holds(&self, object: ObjectId) -> bool {
        self.tables.contains_key(&object)
    }

    /// Returns true if the last lookup showed the object under the name with which it is captured.
    pub(crate) fn lists(&self, object: ObjectId) -> bool {
        self.holds(object) && !self.unlisted.contains(&object)
    }

    /// Returns true if a DDL statement may have added database objects to a captured table. Returns
    /// false for the frequent case of creating or dropping an uncaptured table.
    pub(crate) fn may_gain_by(&self, ddl: &RedoRow) -> bool {
        let class = classify(ddl.sql_redo.as_deref().unwrap_or_default());
        if class == DdlClass::Truncate {
            return false;
        }
        let is_of_one_table = matches!(class, DdlClass::Create | DdlClass::Drop);
        !is_of_one_table || named_table(ddl).is_none_or(|table| self.filter.captures(&table))
    }

    /// Updates the object IDs of the captured tables from `listed`, the data dictionary's current
    /// contents. `cause` is the table whose DDL statement triggered the update, if any.
    pub(crate) fn refresh(
        &mut self,
        listed: Vec<TableObject>,
        cause: Option<&TableName>,
    ) -> TableChanges {
        let before = self.names();
        let listed: BTreeMap<ObjectId, TableName> =
            listed.into_iter().map(|object| (object.id, object.table)).collect();
        let left_out = listed.values().filter(|table| self.filter.leaves_out_work_table(table));
        self.work_tables = left_out.map(ToString::to_string).collect();

        // Forget only the objects that belonged, or now belong, to the table of the mined DDL. Those
        // that are still captured are added again below.
        let is_stale = |id: &ObjectId, table: &TableName| rule!("objects.gone", cause.is_some_and(|cause| cause == table || listed.get(id) == Some(cause)) => !listed.contains_key(id));
        self.tables.retain(|id, table| rule!("objects.stale", !is_stale(id, table) => true));
        let unlisted = self.tables.iter().filter(|(id, table)| listed.get(id) != Some(&***table));
        self.unlisted = unlisted.map(|(id, _)| *id).collect();
        let captured = |(id, table): &(ObjectId, TableName)| {
            rule!("objects.root", id.container != ROOT => true) && self.filter.captures(table)
        };
        for (id, table) in listed.into_iter().filter(captured) {
            self.tables.entry(id).or_insert_with(|| Arc::new(table));
        }

        let after = self.names();
        let difference = |one: &BTreeSet<Arc<TableName>>, other| {
            one.difference(other).map(|table| TableName::clone(table)).collect()
        };
        TableChanges { added: difference(&after, &before), removed: difference(&before, &after) }
    }

    /// Mines an object as part of `table`, although the dictionary now gives it another name.
    pub(crate) fn keep(&mut self, object: ObjectId, table: TableName) {
        self.tables.insert(object, Arc::new(table));
    }

    /// Stops mining an object, if it still counts as part of `table`.
    pub(crate) fn release(&mut self, object: ObjectId, table: &TableName) {
        self.tables.retain(|id, own| *id != object || **own != *table);
    }

    /// Stops mining the objects of a table that the dictionary no longer shows under its name.
    pub(crate) fn release_unlisted(&mut self, table: &TableName) {
        self.tables.retain(|id, own| **own != *table || !self.unlisted.contains(id));
    }

    /// Returns the object numbers that the last lookup showed for each captured table.
    pub(crate) fn listed_numbers(&self) -> BTreeMap<&TableName, BTreeSet<u64>> {
        let mut numbers = BTreeMap::<_, BTreeSet<_>>::new();
        for (id, table) in self.tables.iter().filter(|(id, _)| !self.unlisted.contains(id)) {
            numbers.entry(&**table).or_default().insert(id.number);
        }
        numbers
    }

    /// Returns the captured tables that have more than one object, as partitioned ones do.
    pub(crate) fn partitioned(&self) -> BTreeSet<Arc<TableName>> {
        let mut seen = BTreeSet::new();
        self.tables.values().filter(|table| !seen.insert(*table)).cloned().collect()
    }

    /// Returns the captured tables that have had an object that `listed` lacks.
    pub(crate) fn with_lost_objects(&self, listed: &[TableObject]) -> BTreeSet<Arc<TableName>> {
        let existing = BTreeSet::from_iter(listed.iter().map(|object| object.id));
        let lost = self.tables.iter().filter(|(id, _)| !existing.contains(id));
        lost.map(|(_, table)| Arc::clone(table)).collect()
    }

    /// Stops mining all objects of a table.
    pub(crate) fn release_table(&mut self, table: &TableName) {
        self.tables.retain(|_, own| **own != *table);
    }

    /// Adds the data object numbers of the captured objects among `listed`.
    pub(super) fn add_segments(&mut self, listed: Vec<(ObjectId, u64)>) {
        let listed = listed.into_iter().map(|(id, number)| (ObjectId { number, ..id }, id));
        self.segments.extend(listed);
        self.segments.retain(|_, id| self.tables.contains_key(id));
    }

    /// Returns the data object numbers that [`CapturedObjects::ids`] lacks.
    pub(super) fn segment_ids(&self) -> impl Iterator<Item = ObjectId> {
        self.segments.keys().copied()
    }

    fn names(&self) -> BTreeSet<Arc<TableName>> {
        self.tables.values().cloned().collect()
    }

    /// Returns the names of the work tables that Oracle created for online rebuilds. They match the
    /// table patterns, but are not captured.
    pub(crate) const fn work_tables(&self) -> &BTreeSet<String> {
        &self.work_tables
    }

    /// Whether no table is captured.
    pub(crate) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// Returns the IDs of the captured objects.
    pub(crate) fn ids(&self) -> Vec<ObjectId> {
        self.tables.keys().copied().collect()
    }

    /// Returns the captured tables.
    pub(crate) fn tables(&self) -> BTreeSet<Arc<TableName>> {
        self.names()
    }

    /// Returns each captured table's own object number, which is lower than those of its partitions.
    pub(crate) fn table_numbers(&self) -> BTreeMap<Arc<TableName>, u64> {
        let mut numbers = BTreeMap::new();
        for (id, table) in &self.tables {
            numbers.entry(Arc::clone(table)).or_insert(id.number);
        }
        numbers
    }

    /// Returns the table of a redo row. The table is looked up by the row's object ID, with the
    /// table name in the row as a fallback. Rows of a segment that has since been dropped have no
    /// table name.
    pub(crate) fn table_of(&self, row: &RedoRow) -> Option<Arc<TableName>> {
        self.tables.get(&row.object).cloned().or_else(|| named_table(row).map(Arc::new))
    }

    /// Returns the captured table to which a redo row's ROWID points.
    pub(crate) fn table_of_row_id(&self, row: &RedoRow) -> Option<Arc<TableName>> {
        let number = crate::transaction::lob::row_id::object_number(&row.row_id)?;
        let segment = ObjectId { number, ..row.object };
        self.tables.get(self.segments.get(&segment).unwrap_or(&segment)).cloned()
    }

    /// Returns true if the mining step must end at this DDL row. Such a DDL may change the captured
    /// objects or a captured table's definition, so the dictionary must be queried before the next
    /// row is read.
    pub(crate) fn is_cut_by(&self, ddl: &RedoRow) -> bool {
        let sql = ddl.sql_redo.as_deref().unwrap_or_default();
        match reach(sql) {
            // A new segment gives the table's ROWIDs another prefix, by which some rows are selected.
            DdlReach::Nothing => {
                self.is_captured(ddl) && words(sql).any(|word| word.is_any(&["TRUNCATE", "MOVE"]))
            }
            DdlReach::Objects => true,
            DdlReach::Layout => named_table(ddl).is_none_or(|table| self.filter.captures(&table)),
        }
    }
}

/// Returns true if redo rows with this operation refer to a database object of a table.
pub(crate) const fn is_of_table(operation: Operation) -> bool {
    (operation.is_content() && !matches!(operation, Operation::Ddl))
        || matches!(operation, Operation::LobLocator)
}

/// Returns the name of the table that a redo row refers to, if the row has one.
pub(super) fn named_table(row: &RedoRow) -> Option<TableName> {
    Some(TableName { pdb: row.pdb.clone(), owner: row.owner.clone()?, table: row.table.clone()? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mining::fake::{row, table, transaction};
    use crate::model::row::Operation;

    fn id(number: u64) -> ObjectId {
        ObjectId { container: 0, number }
    }

    fn listed(objects: &[(u64, &str)]) -> Vec<TableObject> {
        let object =
            |(number, name): &(u64, &str)| TableObject { id: id(*number), table: table(name) };
        objects.iter().map(object).collect()
    }

    fn captured(objects: &[(u64, &str)]) -> CapturedObjects {
        let include = [r"HR\.(EMP|DEPT|NEW)".to_owned()];
        let mut captured = CapturedObjects::new(TableFilter::new(&include, &[], false).unwrap());
        captured.refresh(listed(objects), None);
        captured
    }

    fn row_of(number: u64, name: Option<&str>) -> RedoRow {
        let row = row(1, 1, 1, Operation::Insert, transaction(1));
        RedoRow { object: id(number), table: name.map(str::to_owned), ..row }
    }

    #[test]
    fn partitions_belong_to_their_table_and_others_are_left_out() {
        let objects = captured(&[(1, "EMP"), (2, "EMP"), (3, "OTHER")]);
        assert_eq!(objects.ids(), [id(1), id(2)]);
        assert_eq!(objects.tables().len(), 1);
    }

    #[test]
    fn the_root_is_never_captured() {
        let root = TableObject { id: ObjectId { container: 1, number: 9 }, table: table("EMP") };
        let mut objects = captured(&[]);
        assert_eq!(objects.refresh(vec![root], None), TableChanges::default());
        assert!(objects.ids().is_empty());
    }

    #[test]
    fn row_table_is_found_by_object_then_by_name() {
        let objects = captured(&[(1, "EMP")]);
        assert_eq!(*objects.table_of(&row_of(1, None)).unwrap(), table("EMP"));
        assert_eq!(*objects.table_of(&row_of(1, Some("WRONG"))).unwrap(), table("EMP"));
        assert_eq!(*objects.table_of(&row_of(5, Some("SEEN"))).unwrap(), table("SEEN"));
        assert_eq!(objects.table_of(&row_of(5, None)), None);
    }

    #[test]
    fn dropped_table_stays_captured_until_its_ddl_is_mined() {
        let mut objects = captured(&[(1, "EMP"), (2, "DEPT")]);
        let now = [(1, "EMP"), (3, "NEW")];
        let changes = objects.refresh(listed(&now), Some(&table("NEW")));
        assert_eq!(changes, TableChanges { added: vec![table("NEW")], removed: Vec::new() });
        assert_eq!(objects.ids(), [id(1), id(2), id(3)]);
        let changes = objects.refresh(listed(&now), Some(&table("DEPT")));
        assert_eq!(changes, TableChanges { added: Vec::new(), removed: vec![table("DEPT")] });
        assert_eq!(objects.ids(), [id(1), id(3)]);
    }

    #[test]
    fn renamed_table_keeps_its_name_until_its_ddl_is_mined() {
        for cause in ["EMP", "NEW"] {
            let mut objects = captured(&[(1, "EMP"), (2, "DEPT")]);
            let now = [(1, "NEW"), (2, "DEPT")];
            objects.refresh(listed(&now), Some(&table("DEPT")));
            assert_eq!(*objects.table_of(&row_of(1, None)).unwrap(), table("EMP"));
            objects.refresh(listed(&now), Some(&table(cause)));
            assert_eq!(*objects.table_of(&row_of(1, None)).unwrap(), table("NEW"));
        }
    }

    #[test]
    fn table_renamed_out_of_the_filter_is_removed_at_its_ddl() {
        let mut objects = captured(&[(1, "EMP")]);
        objects.refresh(listed(&[(1, "ARCHIVE")]), None);
        assert_eq!(objects.ids(), [id(1)]);
        let changes = objects.refresh(listed(&[(1, "ARCHIVE")]), Some(&table("EMP")));
        assert_eq!(changes.removed, [table("EMP")]);
        assert!(objects.ids().is_empty());
    }

    #[test]
    fn an_exchange_of_partitions_moves_objects_between_tables() {
        let mut objects = captured(&[(1, "EMP"), (2, "DEPT")]);
        objects.refresh(listed(&[(2, "EMP"), (1, "DEPT")]), Some(&table("EMP")));
        assert_eq!(*objects.table_of(&row_of(1, None)).unwrap(), table("DEPT"));
        assert_eq!(*objects.table_of(&row_of(2, None)).unwrap(), table("EMP"));
    }

    #[test]
    fn column_ddl_ends_the_step_only_for_a_captured_table() {
        let objects = captured(&[(1, "EMP")]);
        let ddl = |name: Option<&str>, sql: &str| {
            objects.is_cut_by(&RedoRow { sql_redo: Some(sql.to_owned()), ..row_of(1, name) })
        };
        assert!(ddl(Some("EMP"), "alter table emp add (c number)"));
        assert!(ddl(None, "alter table emp add (c number)"));
        assert!(!ddl(Some("OTHER"), "alter table other add (c number)"));
        assert!(ddl(Some("OTHER"), "alter table other rename to emp"));
        assert!(ddl(Some("EMP"), "truncate table emp"));
        assert!(!ddl(Some("EMP"), "grant select on emp to clerk"));
        assert!(objects.is_cut_by(&RedoRow { sql_redo: None, ..row_of(1, Some("OTHER")) }));
    }
}
