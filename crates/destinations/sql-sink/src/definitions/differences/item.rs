//! The unit in which two databases' definitions are compared.

use serde::Deserialize;

use crate::shared::record::TableName;

/// The start of a comment's kind. The kind of its object follows.
const COMMENT: &str = "comment on ";

/// The kinds whose items are named by their relation alone.
const RELATIONS: [&str; 4] = ["table", "view", "materialized view", "foreign table"];

/// A group of kinds whose differences are rated and repaired alike.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ItemClass {
    Table,
    Column,
    ColumnOrder,
    TriggerOrder,
    PrimaryKey,
    /// A column's `NOT NULL` or generation expression.
    ColumnRule,
    Partitioning,
    Default,
    Identity,
    /// An object that affects only speed.
    Index,
    Unique,
    Constraint,
    /// A trigger, a rule or a policy.
    Action,
    /// A property that changes results, and can be set while the sink writes.
    Property,
    /// A property that would act on the sink's writes.
    Switch,
    /// A property that changes no results, such as a comment.
    Detail,
    /// The name of an object that the database creates implicitly.
    Name,
    Sequence,
    Type,
    View,
    Routine,
    /// A schema or an extension.
    Container,
    /// An object that Highwater never creates.
    Uncopied,
    /// A choice of the server's administrator that changes no results, such as a tablespace.
    Local,
    /// An operator, a cast or the like.
    Other,
}

/// An object, or one property of an object. A statement is empty if there is none.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct DefinitionItem {
    pub(super) kind: String,
    /// For a comment, the kind of its object.
    pub(super) commented_kind: Option<String>,
    pub(super) is_security_label: bool,
    /// The name within `relation`, or else the full name.
    pub(super) name: String,
    /// The table or view to which the item belongs.
    pub(super) relation: Option<TableName>,
    /// The table with which the item is selected. For a partition, the topmost partitioned table.
    pub(super) root: Option<TableName>,
    pub(super) column: Option<String>,
    /// `CATALOG:OID` or `CATALOG:OID:COLUMN` in PostgreSQL.
    pub(super) address: Option<String>,
    /// The text that is compared.
    pub(super) content: String,
    /// Whether the user may see that the object exists, but not its content.
    pub(super) is_unreadable: bool,
    pub(super) is_unlogged: bool,
    /// Whether the item comes with the database's managed service.
    pub(super) is_vendors: bool,
    /// Whether this comment is the sink's mark on a MySQL table. Its content is then empty.
    pub(super) is_marker: bool,
    /// The attributes of a composite type, the `MODIFY` clause of a MySQL column, or ordered triggers.
    pub(super) fields: Vec<String>,
    pub(super) creation: String,
    pub(super) removal: String,
    /// The target's `subject`, followed by the source's `alteration`, changes the item in place.
    pub(super) subject: String,
    pub(super) alteration: String,
    pub(super) sql_mode: Option<String>,
}

impl DefinitionItem {
    /// Returns the kind and the full name, by which the operator accepts a difference.
    pub(super) fn key(&self) -> String {
        let Self { kind, name, .. } = self;
        let own_kind = self.commented_kind.as_deref().unwrap_or(kind);
        match &self.relation {
            None => format!("{kind} {name}"),
            Some(relation) if !name.is_empty() => format!("{kind} {name} of {relation}"),
            Some(relation) if RELATIONS.contains(&own_kind) => {
                format!("{kind} {relation}")
            }
            Some(relation) => format!("{kind} of {relation}"),
        }
    }

    /// Returns an id that, in PostgreSQL, survives the rename of a table or a column, and differs
    /// for an object that somebody has dropped and created again.
    pub(super) fn id(&self) -> String {
        match &self.address {
            None => self.key(),
            Some(address) if self.column.is_some() => format!("{} {address}", self.kind),
            Some(address) => format!("{} {address} {}", self.kind, self.name),
        }
    }

    /// Returns the keys of the items without which this one cannot exist.
    pub(super) fn containers(&self) -> Vec<String> {
        let own = self.key();
        let mut keys = Vec::new();
        for start in [COMMENT, "state of ", "version of "] {
            keys.extend(own.strip_prefix(start).map(str::to_owned));
        }

        if let Some(relation) = &self.relation {
            keys.extend(RELATIONS.map(|kind| format!("{kind} {relation}")));
            keys.extend(self.column.iter().map(|name| format!("column {name} of {relation}")));
        }
        keys.retain(|key| *key != own);
        keys
    }

    pub(super) fn class(&self) -> ItemClass {
        match self.kind.as_str() {
            "table" => ItemClass::Table,
            "column" => ItemClass::Column,
            "column order" => ItemClass::ColumnOrder,
            "primary key" => ItemClass::PrimaryKey,
            "NOT NULL of column" | "expression of column" => ItemClass::ColumnRule,
            "partitioning" => ItemClass::Partitioning,
            "default of column" | "clauses of column" => ItemClass::Default,
            "identity of column" => ItemClass::Identity,
            "index" | "statistics" => ItemClass::Index,
            "unique index" | "exclusion constraint" => ItemClass::Unique,
            "check constraint" | "foreign key" => ItemClass::Constraint,
            "trigger" | "rule" | "policy" => ItemClass::Action,
            "row security" | "partition bounds" | "domain constraint" | "default of domain"
            | "NOT NULL of domain" => ItemClass::Property,
            "forced row security"
            | "state of trigger"
            | "state of rule"
            | "parent"
            | "row type"
            | "versioning" => ItemClass::Switch,
            "option"
            | "replica identity"
            | "clustering"
            | "owned sequence"
            | "table access method"
            | "statistics of column"
            | "storage of column"
            | "compression of column"
            | "options of column" => ItemClass::Detail,
            "name of" => ItemClass::Name,
            "sequence" => ItemClass::Sequence,
            "type" | "collation" => ItemClass::Type,
            "view" | "materialized view" => ItemClass::View,
            "function" | "procedure" | "package" | "package body" => ItemClass::Routine,
            "schema" | "extension" => ItemClass::Container,
            "event" | "event trigger" | "user mapping" | "subscription" => ItemClass::Uncopied,
            "publication"
            | "version of extension"
            | "tablespace"
            | "tablespace of index"
            | "persistence" => ItemClass::Local,
            "order of triggers" => ItemClass::TriggerOrder,
            _ if self.is_security_label => ItemClass::Uncopied,
            _ if self.commented_kind.is_some() => ItemClass::Detail,
            _ => ItemClass::Other,
        }
    }
}
