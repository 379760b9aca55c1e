//! Table names and layouts as read from the data dictionary.

use std::fmt;

/// A qualified table name, spelled as in the dictionary: upper case unless it was quoted.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TableName {
    /// Pluggable database; `None` in a database without containers.
    pub pdb: Option<String>,
    /// The schema that owns the table.
    pub owner: String,
    /// The unqualified table name.
    pub table: String,
}

impl TableName {
    /// Returns true for the name of a dropped table in the recycle bin.
    pub(crate) fn is_recycled(&self) -> bool {
        self.table.starts_with("BIN$")
    }

    /// Returns `OWNER.TABLE`, the form of a table name in Debezium's configuration keys.
    pub(crate) fn without_pdb(&self) -> String {
        format!("{}.{}", self.owner, self.table)
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(pdb) = &self.pdb {
            write!(f, "{pdb}.")?;
        }
        write!(f, "{}.{}", self.owner, self.table)
    }
}

/// A column as the dictionary describes it (`CDB_TAB_COLS`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ColumnLayout {
    /// The column's name.
    pub name: String,
    /// Type as the dictionary writes it, such as `TIMESTAMP(6) WITH TIME ZONE`.
    pub type_name: String,
    /// Length in characters or bytes, where the type has one.
    pub length: Option<u32>,
    /// Precision of a number.
    pub precision: Option<u32>,
    /// Scale of a number. A negative scale rounds to the left of the decimal point.
    pub scale: Option<i32>,
    /// Whether the column may be NULL.
    pub is_nullable: bool,
}

/// A unique index all of whose columns are NOT NULL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UniqueIndex {
    /// The index's name.
    pub name: String,
    /// The indexed columns, in order.
    pub columns: Vec<String>,
}

/// The columns that are logged in addition to a row's changed columns.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SupplementalLogging {
    /// No additional columns are logged, so the redo does not show the key of an updated row.
    #[default]
    None,
    /// The primary key columns are logged with each change.
    PrimaryKey,
    /// All columns of the row are logged with each change.
    All,
}

/// The layout of a table at one point in time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TableLayout {
    /// The table's qualified name.
    pub name: TableName,
    /// Stored columns in table order, then the invisible ones. Oracle's own hidden columns are left out.
    pub columns: Vec<ColumnLayout>,
    /// Columns of the primary key, in its order; empty without one.
    pub primary_key: Vec<String>,
    /// The table's other unique keys, ordered by name.
    pub unique_indexes: Vec<UniqueIndex>,
    /// The table's supplemental logging level.
    pub logging: SupplementalLogging,
    /// `LAST_DDL_TIME`, in microseconds since 1970.
    pub last_ddl_us: i64,
}

impl TableLayout {
    /// Returns the columns by which the table is read in chunks, or an empty list for ROWID order.
    ///
    /// The configured record key is not used, because it need not be unique. Rows with the same key as
    /// the last row of a chunk could then be skipped.
    pub(crate) fn paging_key(&self) -> Vec<ColumnLayout> {
        let unique = self.unique_indexes.iter().map(|index| &index.columns);
        let column = |name: &String| {
            let column = self.columns.iter().find(|column| column.name == *name)?;
            (!column.is_nullable && column.column_type().can_be_compared()).then(|| column.clone())
        };
        let keys = [&self.primary_key].into_iter().chain(unique).filter(|key| !key.is_empty());
        keys.filter_map(|key| key.iter().map(column).collect()).next().unwrap_or_default()
    }
}
