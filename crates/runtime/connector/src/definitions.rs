//! The definitions that a source reads from its database's catalog, beyond what records carry.
//!
//! They serve sources to which pipelines cannot send SQL themselves. Types, defaults and other SQL
//! fragments are in the source's dialect.

use crate::{Dialect, contained_name, qualified_name};

/// The code of a finding that names selected tables or columns whose values are not delivered.
pub const NOT_CAPTURED: &str = "NOT_CAPTURED";

/// The amount of a catalog to read. Each level includes the previous one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Detail {
    /// The names of tables. A source that needs them to be named lists all that it has.
    Names,
    /// Tables, with their columns and keys.
    Columns,
    /// Also defaults, indexes, constraints and sequences.
    Tables,
    /// Also views, routines and triggers.
    Everything,
}

/// The definitions of the tables that a connector's configuration selects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Definitions {
    /// The dialect of all SQL fragments.
    pub dialect: Dialect,
    /// The database's name, as records have it in `source.db`.
    pub database: String,
    /// The selected tables.
    pub tables: Vec<Table>,
    /// The sequences that belong to no identity column.
    pub sequences: Vec<Sequence>,
    /// The objects that no other database can take as they are.
    pub others: Vec<Other>,
    /// One sentence for each part of the catalog that the user may not read, with its remedy.
    pub unread: Vec<String>,
    /// Whether those parts include indexes or constraints. A table may then have more than it lists.
    pub has_unread_constraints: bool,
}

impl Definitions {
    /// Creates the definitions of a database without objects.
    pub fn new(dialect: Dialect, database: impl Into<String>) -> Self {
        Self {
            dialect,
            database: database.into(),
            tables: Vec::new(),
            sequences: Vec::new(),
            others: Vec::new(),
            unread: Vec::new(),
            has_unread_constraints: false,
        }
    }
}

/// The name of a table or of another object in a schema.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Name {
    /// Oracle's pluggable database.
    pub container: Option<String>,
    /// The schema, or in Oracle the owner.
    pub schema: String,
    /// The name within the schema.
    pub name: String,
}

impl Name {
    /// Creates a name from its parts.
    pub fn new(
        container: Option<String>,
        schema: impl Into<String>,
        name: impl Into<String>,
    ) -> Self {
        Self { container, schema: schema.into(), name: name.into() }
    }

    /// Returns the name that a table's records and descriptions have.
    pub fn qualified(&self) -> String {
        match &self.container {
            Some(container) => contained_name(container, &self.schema, &self.name),
            None => qualified_name(&self.schema, &self.name),
        }
    }

    /// Returns the parts joined by dots, without quotes, as a connector's patterns match them.
    pub fn dotted(&self) -> String {
        let container = self.container.as_ref().map(|name| format!("{name}."));
        format!("{}{}.{}", container.unwrap_or_default(), self.schema, self.name)
    }
}

/// A table's definition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Table {
    /// The table's name.
    pub name: Name,
    /// Whether the database records the table's changes, so that the connector can deliver its rows.
    pub is_captured: bool,
    /// The columns, in their order.
    pub columns: Vec<Column>,
    /// The columns of the records' key.
    pub key: Vec<String>,
    /// The indexes on plain columns, other than that of the key. Any other is an [`Other`].
    pub indexes: Vec<Index>,
    /// The enabled foreign keys. Any other is an [`Other`].
    pub foreign_keys: Vec<ForeignKey>,
}

/// The way in which records carry a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Delivery {
    /// The column's values.
    #[default]
    Values,
    /// Masked, hashed or truncated values.
    Masked,
    /// Nothing, because the configuration excludes the column.
    Excluded,
    /// Nothing, because the database does not record the column's changes.
    Uncaptured,
}

/// A column's definition. A string is empty if the column has no such clause.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Column {
    /// The column's name.
    pub name: String,
    /// The type, as table descriptions spell it.
    pub declared: String,
    /// Whether the column may contain NULL.
    pub is_nullable: bool,
    /// The expression of the default.
    pub default: String,
    /// The expression of a computed or virtual column.
    pub computed: String,
    /// The counter of an identity column.
    pub identity: Option<Counter>,
    /// The way in which records carry the column.
    pub delivery: Delivery,
}

/// The state of a sequence or an identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counter {
    /// The step between two values. It is negative for a descending counter.
    pub increment: i128,
    /// A value that has not been used and follows all used ones, if the user may read it.
    pub next: Option<i128>,
}

impl Counter {
    /// Creates a counter.
    pub const fn new(increment: i128, next: Option<i128>) -> Self {
        Self { increment, next }
    }
}

/// A sequence.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Sequence {
    /// The sequence's name.
    pub name: Name,
    /// The step and the next value.
    pub counter: Counter,
    /// The first value, if the database keeps it.
    pub start: Option<i128>,
    /// The lowest value.
    pub minimum: i128,
    /// The highest value.
    pub maximum: i128,
    /// Whether the sequence starts again after its last value.
    pub cycles: bool,
}

/// An index or a unique constraint.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Index {
    /// The index's name.
    pub name: String,
    /// Whether no two rows may have the same values.
    pub is_unique: bool,
    /// The columns of its key, in their order.
    pub columns: Vec<String>,
    /// The definition, for messages.
    pub definition: String,
}

/// A foreign key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ForeignKey {
    /// The constraint's name.
    pub name: String,
    /// The referring columns.
    pub columns: Vec<String>,
    /// The referenced table.
    pub parent: Name,
    /// The referenced columns.
    pub parent_columns: Vec<String>,
    /// The `ON DELETE` and `ON UPDATE` clauses in standard SQL, each with a leading space.
    pub actions: String,
    /// Whether a transaction may defer the check until its commit.
    pub is_deferrable: bool,
    /// Whether the check is deferred unless a transaction asks otherwise.
    pub is_deferred: bool,
    /// Whether the key applies only to new changes, so that older rows may violate it.
    pub is_unvalidated: bool,
}

/// An object that is only listed, such as a view, a trigger or a check constraint.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Other {
    /// The kind of object, such as `view`.
    pub kind: String,
    /// The object's name, for messages.
    pub name: String,
    /// The table to which the object belongs, if any.
    pub table: Option<Name>,
    /// The object's SQL. It is empty if the user may not read it.
    pub definition: String,
}

impl Other {
    /// Creates an object that belongs to no table.
    pub fn new(kind: &str, name: impl Into<String>, definition: impl Into<String>) -> Self {
        let name = name.into();
        let definition = definition.into();
        Self { kind: kind.to_owned(), name, table: None, definition }
    }

    /// Attaches the object to a table.
    #[must_use]
    pub fn of(self, table: &Name) -> Self {
        Self { table: Some(table.clone()), ..self }
    }
}
