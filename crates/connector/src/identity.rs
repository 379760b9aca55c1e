//! The parts of a table description that identify a table across renames (rules R9 and R10).

use serde::{Deserialize, Serialize};

/// A table's id, its place in a partition tree, and the columns that its records do not show.
///
/// Ids are opaque text that the source chooses. Descriptions from release 0.2.0 have none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TableIdentity {
    /// The table's id. It survives a rename and is never used for another table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// A counter that orders the descriptions of this table id. The version cannot do that, because
    /// it is counted for each table name.
    pub revision: u32,
    /// The partitioned tables that contain this table, nearest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub parents: Vec<Parent>,
    /// The ids of the columns that the source has proved dropped, in this version or an earlier one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dropped_columns: Vec<String>,
    /// The columns that a rule excludes or masks.
    #[serde(rename = "restricted", skip_serializing_if = "Vec::is_empty")]
    pub hidden: Vec<HiddenColumn>,
    /// Whether the table was dropped. Such a description repeats the table's last columns.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_dropped: bool,
    /// Whether another table had already taken this table's name when it was dropped. Lookups by
    /// name must skip such a description.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_displaced: bool,
    /// Whether the table was dropped because an online schema change replaced it with a copy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_rebuilt: bool,
    /// The foreign keys with unlogged actions that a change of this table can reach, directly or
    /// through other keys in the list.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cascades: Vec<Cascade>,
}

impl TableIdentity {
    /// Returns true if nothing is known, as in a description from release 0.2.0.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A partitioned table that contains a partition, directly or through other partitions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Parent {
    /// The partitioned table's qualified name.
    pub table: String,
    /// The partitioned table's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The partition bounds of this parent's direct child that is, or contains, the described
    /// table.
    ///
    /// `None` if the bounds are unknown, or if the partition key is an expression or a hidden
    /// column.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bounds: Option<Bounds>,
}

/// The values of the partition key that a partition holds, as the source's text.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Bounds {
    /// A range partition. Its limits are compared column by column.
    Range {
        /// The columns of the partition key.
        columns: Vec<String>,
        /// The inclusive lower limit of each column.
        from: Vec<Limit>,
        /// The exclusive upper limit of each column.
        to: Vec<Limit>,
    },
    /// A list partition, which holds the listed values.
    List {
        /// The column of the partition key.
        column: String,
        /// The values. `None` is NULL.
        values: Vec<Option<String>>,
    },
    /// A hash partition: it holds the rows for which the key's hash, divided by `modulus`, leaves
    /// `remainder`.
    Hash {
        /// The columns of the partition key.
        columns: Vec<String>,
        /// The divisor.
        modulus: u32,
        /// The remainder.
        remainder: u32,
    },
    /// The default partition, which holds the rows that fit no other partition of the same parent.
    Default {
        /// The columns of the partition key.
        columns: Vec<String>,
    },
}

impl Bounds {
    /// Returns the columns of the partition key.
    pub fn columns(&self) -> &[String] {
        match self {
            Self::Range { columns, .. }
            | Self::Hash { columns, .. }
            | Self::Default { columns } => columns,
            Self::List { column, .. } => std::slice::from_ref(column),
        }
    }
}

/// One column's limit in a range partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Limit {
    /// An unbounded limit that is lower than every value.
    Min,
    /// A limit at this column value, given as the source's text.
    Value(String),
    /// An unbounded limit that is higher than every value.
    Max,
}

/// A column that a rule excludes or masks, with the names under which rules have hidden it.
///
/// The rules themselves are not stored, because a mask's key can contain a salt. A rule keeps
/// applying while it matches one of these names.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HiddenColumn {
    /// The column's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The column's name.
    pub name: String,
    /// The column's index among all the table's columns. `None` if the column is missing from the
    /// table but is not known to be dropped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<usize>,
    /// Whether records leave the column out. Otherwise they show it masked or truncated.
    pub is_excluded: bool,
    /// The present and former names of the column that an exclusion or a mask has matched.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub matched: Vec<QualifiedColumn>,
    /// The present and former names of the column that an include list has left out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unlisted: Vec<QualifiedColumn>,
    /// The column's former name, if it was delivered under that name and the include list lacks its
    /// new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listed_as: Option<QualifiedColumn>,
    /// The hidden columns whose values this column may hold: it may be one of them under another
    /// name, or it is computed from them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suspected: Vec<Self>,
}

/// A column's name, with the table name that column rules match.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct QualifiedColumn {
    /// The table, such as `public.orders`.
    pub table: String,
    /// The column's name.
    pub column: String,
}

impl std::fmt::Display for QualifiedColumn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.table, self.column)
    }
}

/// The name of the record header that marks a change which ran no foreign key actions, because its
/// session had `foreign_key_checks=0`. Only records of tables with [`TableIdentity::cascades`] have it.
pub const NO_CASCADE_HEADER: &str = "hw.no_cascade";

/// The effect of a foreign key on the child rows when their parent row is deleted or updated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyAction {
    /// The child rows do not change.
    #[default]
    None,
    /// The child rows are deleted, or get the parent row's new values.
    Cascade,
    /// The referring columns of the child rows become NULL.
    SetNull,
}

/// A foreign key whose actions change child rows without change events.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Cascade {
    /// The id of the referenced table.
    pub parent_id: String,
    /// The qualified name of the child table.
    pub table: String,
    /// The id of the child table.
    pub table_id: String,
    /// The child table's referring columns. Empty if a column of the key is hidden or unknown, so
    /// that consumers cannot repeat the action.
    pub columns: Vec<CascadeColumn>,
    /// The referenced columns, in the order of `columns`.
    pub parent_columns: Vec<CascadeColumn>,
    /// The effect of deleting a parent row.
    pub on_delete: KeyAction,
    /// The effect of changing a referenced value.
    pub on_update: KeyAction,
}

/// A column of a foreign key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CascadeColumn {
    /// The column's id.
    pub id: String,
    /// The column's name.
    pub name: String,
}
