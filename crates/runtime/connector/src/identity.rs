//! The parts of a table description that identify a table across renames (rules R9 and R10).

use serde::{Deserialize, Serialize};

/// The part of a table description that tracks the table across schema changes: its id, its
/// partitioned parent tables, and its dropped and hidden columns.
///
/// Ids are opaque text that the source chooses. Descriptions from release 0.2.0 have none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TableIdentity {
    /// The table's id. It survives a rename and is never used for another table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// A counter that orders all descriptions of this table, even across renames. The description's
    /// `version` cannot do that, because it is counted per table name.
    pub revision: u32,
    /// The partitioned tables that contain this table, nearest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub parents: Vec<Parent>,
    /// The ids of all columns that the source connector has confirmed as dropped from the table so
    /// far.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dropped_columns: Vec<String>,
    /// The columns that the connector's configuration excludes from records or masks.
    #[serde(rename = "restricted", skip_serializing_if = "Vec::is_empty")]
    pub hidden: Vec<HiddenColumn>,
    /// Whether the table was dropped. Such a description repeats the table's last columns.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_dropped: bool,
    /// Whether this describes a dropped table whose name already belonged to another table at the
    /// time of the drop. Lookups by name must skip such a description.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_displaced: bool,
    /// Whether the table was dropped because an online schema change replaced it with a copy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_rebuilt: bool,
    /// The foreign keys whose actions, such as `ON DELETE CASCADE`, a change to this table can
    /// trigger without the source logging the result. Includes indirectly triggered keys.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cascades: Vec<Cascade>,
}

impl TableIdentity {
    /// Returns true if no field is set, as in a table description written by release 0.2.0.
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
    /// The range or list of this partitioned table's key values in which the described partition
    /// lies. With nested partitioning, these are the bounds of the direct child.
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
        /// The partition key values that belong to the partition. `None` is NULL.
        values: Vec<Option<String>>,
    },
    /// A hash partition: it holds the rows for which the key's hash, divided by `modulus`, leaves
    /// `remainder`.
    Hash {
        /// The columns of the partition key.
        columns: Vec<String>,
        /// The number by which the hash of the partition key is divided.
        modulus: u32,
        /// The remainder of `hash / modulus` for the rows in this partition.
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

/// The lower or upper bound of a range partition for one column of the partition key.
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

/// A column that the connector's configuration excludes or masks, with the current and former names
/// that the exclusion and masking rules matched.
///
/// A rule keeps applying after a rename while it matches one of these names. The rules themselves
/// are not stored, because a masking rule's configuration key can contain a salt.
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
    /// Whether the column is omitted from records entirely. If false, records contain a masked or
    /// truncated value.
    pub is_excluded: bool,
    /// The present and former names of the column that an exclusion or a mask has matched.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub matched: Vec<QualifiedColumn>,
    /// The present and former names of the column that an include list has left out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unlisted: Vec<QualifiedColumn>,
    /// The column's former name, if the column include list selected that name but does not select
    /// the new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listed_as: Option<QualifiedColumn>,
    /// Other excluded or masked columns whose values could leak through this column. This column
    /// may be one of them after a rename, or be computed from them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suspected: Vec<Self>,
}

/// A column's name with the qualified name of its table. Exclusion and masking rules are matched
/// against both.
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

/// The name of the record header which says that a MySQL change triggered no foreign key actions,
/// because `foreign_key_checks` was 0.
///
/// Only records of tables with [`TableIdentity::cascades`] have this header.
pub const NO_CASCADE_HEADER: &str = "hw.no_cascade";

/// The effect of a foreign key on the child rows when their parent row is deleted or updated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyAction {
    /// The foreign key leaves the child rows unchanged.
    #[default]
    None,
    /// The child rows are deleted, or get the parent row's new values.
    Cascade,
    /// The referring columns of the child rows become NULL.
    SetNull,
}

/// A foreign key with an action such as `ON DELETE CASCADE`, for which the source logs no change
/// events on the child table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Cascade {
    /// The id of the referenced table.
    pub parent_id: String,
    /// The qualified name of the child table.
    pub table: String,
    /// The id of the child table.
    pub table_id: String,
    /// The foreign key's columns in the child table. Empty if one of them is excluded, masked or
    /// unknown. Consumers then cannot replay the action.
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
