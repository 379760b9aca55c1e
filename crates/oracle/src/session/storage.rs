//! The way in which a table's values are stored, which redo shows after a change of its columns.

use std::collections::BTreeMap;

/// The present storage of a table's columns.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct TableStorage {
    /// The names of the columns by `SEGMENT_COLUMN_ID`. Hidden columns have such a position, and
    /// virtual ones do not.
    pub positions: BTreeMap<u32, String>,
    /// `NLS_CHARACTERSET` of the table's container.
    pub charset: String,
    /// `NLS_NCHAR_CHARACTERSET` of the table's container.
    pub national_charset: String,
    /// `DBTIMEZONE` of the table's container.
    pub time_zone: String,
}
