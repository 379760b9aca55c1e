//! Tables: their definitions and current rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_oracle::{Scn, SupplementalLogging, TableLayout, TableName};

use crate::logminer::render::NO_ROW;
use crate::random::Random;
use crate::storage::column::Column;
use crate::storage::value::{Row, Value};
use crate::truth::{self, RowImage};

/// The definition of a table between two DDL statements.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Layout {
    pub(crate) name: TableName,
    /// `DATA_OBJV#`.
    pub(crate) version: u64,
    pub(crate) columns: Vec<Column>,
    /// Indexes of the key columns.
    pub(crate) key: Vec<usize>,
    pub(crate) logging: SupplementalLogging,
    pub(crate) kind: Kind,
}

impl Layout {
    /// Returns the indexes of the LOB columns.
    pub(crate) fn lobs(&self) -> Vec<usize> {
        let columns = self.columns.iter().enumerate();
        columns.filter(|(_, column)| column.kind.is_lob()).map(|(place, _)| place).collect()
    }

    /// Returns the `SEGMENT_COLUMN_ID` of the guard column, which precedes the first guarded one.
    pub(crate) fn guard_position(&self) -> Option<usize> {
        Some(self.columns.iter().position(|column| column.is_guarded)? + 1)
    }

    /// Returns the `SEGMENT_COLUMN_ID` of the column at index `place`.
    pub(crate) fn stored_position(&self, place: usize) -> usize {
        let follows_guard = self.guard_position().is_some_and(|guard| guard <= place + 1);
        place + 1 + usize::from(follows_guard)
    }

    /// Returns the names of all stored columns, including the guard, by `SEGMENT_COLUMN_ID`.
    pub(crate) fn stored_names(&self) -> BTreeMap<u32, String> {
        let columns = self.columns.iter().enumerate();
        let columns = columns.map(|(place, it)| (self.stored_position(place), it.name.clone()));
        let guard = self.guard_position().map(|at| (at, format!("SYS_NC{at:05}$")));

        columns.chain(guard).map(|(at, name)| (at as u32, name)).collect()
    }

    /// Returns the names of the columns that meet a condition.
    pub(crate) fn names(&self, is_wanted: impl Fn(&Column) -> bool) -> BTreeSet<String> {
        self.columns.iter().filter(|it| is_wanted(it)).map(|it| it.name.clone()).collect()
    }

    /// Returns true if `value` is too long for a literal in the LOB column at index `place`.
    pub(crate) fn is_large(&self, place: usize, value: &str) -> bool {
        self.columns.get(place).is_some_and(|column| column.kind.is_large(value))
    }

    /// Returns the index of the first column that is neither a key column nor a LOB.
    pub(crate) fn title(&self) -> usize {
        let lobs = self.lobs();
        let mut places = 0..self.columns.len();
        places.find(|place| !self.key.contains(place) && !lobs.contains(place)).unwrap_or(0)
    }
}

/// The storage organisation of a table, which determines the form of its redo.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// A heap table in one segment, addressed by ROWID.
    Heap,
    /// An index-organised table. Its rows have no physical ROWID.
    IndexOrganised,
    /// A table with one segment per partition.
    Partitioned,
    /// A heap table with a column type that LogMiner does not support.
    Unsupported,
}

/// A stored row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StoredRow {
    pub(crate) row_id: Arc<str>,
    /// `DATA_OBJ#` of the segment that holds the row.
    pub(crate) object: u64,
    pub(crate) image: Row,
    /// The client whose open transaction has changed the row.
    pub(crate) locked_by: Option<usize>,
    /// SCN of the last committed change.
    pub(crate) changed: Scn,
    /// True if the row belongs to the excluded user.
    pub(crate) is_excluded: bool,
}

/// A table with its definition and current rows.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    pub(crate) container: u32,
    pub(crate) layout: Arc<Layout>,
    /// True if the table belongs to the captured schema.
    pub(crate) is_captured: bool,
    pub(crate) is_dropped: bool,
    /// `OBJECT_ID`.
    pub(crate) own: u64,
    /// The `DATA_OBJ#` values of the rows: the table's own number, that of its top index, or one
    /// per partition.
    pub(crate) objects: Vec<u64>,
    /// The highest object number used so far. Numbers are never reused.
    pub(crate) highest_object: u64,
    /// `DATA_OBJECT_ID`, if a script has given the table a new segment.
    pub(crate) segment: Option<u64>,
    /// Whether the dictionary shows the primary key.
    pub(crate) has_key: bool,
    /// The primary key that a script has declared. If it is empty, the layout's key applies, by
    /// which statements always find their rows.
    pub(crate) declared_key: Vec<String>,
    /// Whether a script changes the table. Its keys are then unique only between statements.
    pub(crate) is_scripted: bool,
    /// The virtual columns, each with the number of stored columns before it.
    pub(crate) virtual_columns: Vec<(usize, String)>,
    /// The index of the table to which this one has a foreign key.
    pub(crate) parent: Option<usize>,
    /// Whether the table loses a partition together with `parent`.
    pub(crate) is_partitioned_by_reference: bool,
    /// The earliest SCN as of which a query can read the table.
    pub(crate) oldest_undo: Scn,
    pub(crate) last_ddl: Scn,
    pub(crate) last_ddl_us: i64,
    pub(crate) rows: BTreeMap<u64, StoredRow>,
    /// Slots of deleted rows, which later transactions reuse.
    pub(crate) free: Vec<u64>,
    /// Keys of deleted rows, with the SCN of the deletion.
    pub(crate) free_keys: Vec<(u64, Scn)>,
    next_place: u64,
    next_key: u64,
}

impl Table {
    pub(crate) fn new(container: u32, layout: Layout, own: u64, objects: Vec<u64>) -> Self {
        Self {
            container,
            is_captured: layout.name.owner == crate::storage::schema::CAPTURED_OWNER,
            layout: Arc::new(layout),
            is_dropped: false,
            own,
            highest_object: objects.iter().copied().fold(own, u64::max),
            objects,
            segment: None,
            has_key: true,
            declared_key: Vec::new(),
            is_scripted: false,
            virtual_columns: Vec::new(),
            parent: None,
            is_partitioned_by_reference: false,
            oldest_undo: Scn(0),
            last_ddl: Scn(0),
            last_ddl_us: 0,
            rows: BTreeMap::new(),
            free: Vec::new(),
            free_keys: Vec::new(),
            next_place: 0,
            next_key: 100,
        }
    }

    /// Allocates an unused key.
    pub(crate) fn fresh_key(&mut self) -> u64 {
        self.next_key += 1;
        self.next_key
    }

    /// Allocates a slot for a new row.
    pub(crate) fn fresh_place(&mut self) -> u64 {
        self.free.pop().unwrap_or_else(|| {
            self.next_place += 1;
            self.next_place
        })
    }

    /// Returns random values for a new row with this key.
    pub(crate) fn random_row(&self, key: u64, random: &mut Random) -> Row {
        let column = |(place, column): (usize, &Column)| match self.layout.key.first() {
            Some(first) if *first == place => Some(key.to_string().into()),
            _ => column.random_value(random),
        };
        self.layout.columns.iter().enumerate().map(column).collect()
    }

    /// Returns the data object and the ROWID of the row with this key and slot.
    pub(crate) fn place(&self, key: u64, place: u64) -> (u64, Arc<str>) {
        let part = usize::try_from(key).unwrap_or(0) % self.objects.len().max(1);
        let object = self.objects.get(part).copied().unwrap_or(0);
        match self.layout.kind {
            Kind::IndexOrganised => (object, NO_ROW.into()),
            _ => (object, row_id(self.segment.unwrap_or(object), place)),
        }
    }

    /// Returns the object, file and block of each row that has a ROWID.
    pub(crate) fn blocks(&self) -> Vec<(u64, u64, u64)> {
        let rows = self.rows.iter().filter(|_| self.layout.kind != Kind::IndexOrganised);
        rows.map(|(place, row)| (row.object, FILE, block(*place))).collect()
    }

    /// Returns the first key column of a row as a number.
    pub(crate) fn key_number(&self, row: &[Value]) -> u64 {
        let key = self.layout.key.first().and_then(|place| row.get(*place));
        key.and_then(|value| value.as_deref()?.parse().ok()).unwrap_or(0)
    }

    /// Picks a row that `client` may change, searching from a random slot.
    pub(crate) fn pick(
        &self,
        client: usize,
        is_excluded: bool,
        random: &mut Random,
    ) -> Option<u64> {
        let from = random.below(self.next_place + 1);
        let mut rows = self.rows.range(from..).chain(self.rows.range(..from));
        let is_free = |row: &StoredRow| row.locked_by.is_none_or(|holder| holder == client);
        rows.find(|(_, row)| row.is_excluded == is_excluded && is_free(row))
            .map(|(place, _)| *place)
    }

    /// Removes the matching rows without writing row-level redo. Returns their keys.
    pub(crate) fn remove_rows(&mut self, is_gone: impl Fn(&StoredRow) -> bool) -> Vec<RowImage> {
        let mut removed = Vec::new();
        let layout = Arc::clone(&self.layout);
        self.rows.retain(|_, row| {
            let goes = is_gone(row);
            if goes {
                removed
                    .push(truth::image(&layout, &row.image, |place| layout.key.contains(&place)));
            }
            !goes
        });
        removed
    }

    /// Returns the name as a user would write it in SQL: `OWNER.TABLE`, unquoted.
    pub(crate) fn sql_name(&self) -> String {
        format!("{}.{}", self.layout.name.owner, self.layout.name.table)
    }

    /// Frees the slot of a permanently removed row. Also frees its key unless another row has that
    /// key.
    pub(crate) fn release(&mut self, place: u64, before: Option<&StoredRow>, scn: Scn) {
        if self.free.contains(&place) {
            return;
        }
        self.free.push(place);
        let Some(key) = before.map(|row| self.key_number(&row.image)) else { return };
        if self.rows.values().all(|row| self.key_number(&row.image) != key) {
            self.free_keys.push((key, scn));
        }
    }

    /// Returns the table's definition as the data dictionary reports it.
    pub(crate) fn dictionary(&self, has_primary_key: bool) -> TableLayout {
        let layout = &self.layout;
        let has_key = (has_primary_key && self.has_key) || layout.kind == Kind::IndexOrganised;
        let key =
            layout.key.iter().filter(|_| has_key).filter_map(|place| layout.columns.get(*place));
        let mut columns: Vec<_> = layout.columns.iter().map(Column::layout).collect();
        columns.iter_mut().for_each(|it| it.is_nullable &= !self.declared_key.contains(&it.name));
        TableLayout {
            name: layout.name.clone(),
            columns,
            primary_key: match self.declared_key.is_empty() {
                true => key.map(|column| column.name.clone()).collect(),
                false => self.declared_key.clone(),
            },
            unique_indexes: Vec::new(),
            logging: layout.logging,
            last_ddl_us: self.last_ddl_us,
        }
    }
}

const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
/// Rows per block in this model.
const ROWS_OF_A_BLOCK: u64 = 40;

/// Number of the data file that holds all rows.
const FILE: u64 = 7;

const fn block(place: u64) -> u64 {
    128 + place / ROWS_OF_A_BLOCK
}

/// Builds a ROWID: object, file, block and row number in base 64.
pub(crate) fn row_id(object: u64, place: u64) -> Arc<str> {
    let parts = [(object, 6), (FILE, 3), (block(place), 6), (place % ROWS_OF_A_BLOCK, 3)];
    let digits = parts.into_iter().flat_map(|(number, width)| {
        (0..width)
            .rev()
            .map(move |place| char::from(DIGITS[((number >> (6 * place)) & 63) as usize]))
    });
    digits.collect::<String>().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_id_has_eighteen_base64_digits() {
        // 70000 = 17 * 4096 + 5 * 64 + 48; block 129, row 2.
        assert_eq!(&*row_id(70_000, 42), "AAARFwAAHAAAACBAAC");
    }
}
