//! The definitions of tables and other objects, as the catalog of a source or a target has them.

use highwater_connector::Dialect;
use serde::Deserialize;

use crate::shared::record::TableName;
use crate::shared::types::Engine;

/// The definitions that were read from one database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct DefinitionCatalog {
    /// The database's engine. For a [`Self::foreign`] source it is PostgreSQL, in whose syntax its
    /// sequences and foreign keys are written.
    pub(super) engine: Engine,
    /// The dialect of a source whose connector has read the definitions.
    pub(super) foreign: Option<Dialect>,
    pub(super) is_mariadb: bool,
    /// The schema to which unqualified table names refer. In MySQL, this is the database named in
    /// the connection URL.
    pub(super) default_schema: String,
    pub(super) tables: Vec<DefinedTable>,
    /// The PostgreSQL objects that table definitions can depend on: schemas, extensions, types,
    /// collations, functions and sequences.
    pub(super) prerequisites: Vec<Prerequisite>,
    /// The names of MySQL's collations.
    pub(super) collations: Vec<String>,
    /// A sentence for each part of a [`Self::foreign`] catalog that the user may not read.
    pub(super) unread: Vec<String>,
    /// Whether those parts include indexes or constraints.
    pub(super) has_unread_constraints: bool,
}

/// The definitions of the source database's tables and other objects, such as views and triggers.
pub(super) struct SourceObjects {
    pub(super) catalog: DefinitionCatalog,
    pub(super) others: Vec<OtherObject>,
}

impl DefinitionCatalog {
    /// Returns the dialect of the columns' types and defaults.
    pub(super) fn dialect(&self) -> Dialect {
        self.foreign.unwrap_or_else(|| self.engine.into())
    }

    /// Returns `name` with the default schema if it has none.
    pub(super) fn full_name(&self, name: &TableName) -> TableName {
        let schema = name.schema.clone().unwrap_or_else(|| self.default_schema.clone());
        TableName { schema: Some(schema), table: name.table.clone() }
    }

    pub(super) fn table(&self, name: &TableName) -> Option<&DefinedTable> {
        let name = self.full_name(name);
        self.tables.iter().find(|table| table.name == name)
    }

    /// Returns the collation clause of the text columns that the sink creates.
    pub(super) const fn exact_collation(&self) -> &'static str {
        match (self.engine, self.is_mariadb) {
            (Engine::Postgres, _) => "",
            (Engine::MySql, false) => " COLLATE utf8mb4_0900_bin",
            (Engine::MySql, true) => " COLLATE utf8mb4_nopad_bin",
        }
    }
}

/// A table's definition. Its SQL fragments are in the dialect of the table's database.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct DefinedTable {
    pub(super) name: TableName,
    pub(super) columns: Vec<DefinedColumn>,
    /// The columns of the primary key.
    pub(super) key: Vec<String>,
    /// The name of a PostgreSQL table's primary key.
    pub(super) key_name: String,
    /// The primary key's definition, such as its line in MySQL's `SHOW CREATE TABLE`.
    pub(super) key_clause: String,
    /// Whether the table is not partitioned and the key of its change records is its primary key.
    pub(super) is_simple: bool,
    pub(super) objects: Vec<IndexOrConstraint>,
    /// The `PARTITION BY` clause.
    pub(super) partitioning: String,
    /// The partitions of a PostgreSQL table, including nested ones. Each is listed before its own
    /// subpartitions.
    pub(super) partitions: Vec<DefinedPartition>,
    /// MySQL's table options, without the engine and the auto-increment counter.
    pub(super) options: String,
    /// Whether the sink's rules change the partition key, or hide the values that the partitions list.
    pub(super) has_hidden_bounds: bool,
}

impl DefinedTable {
    pub(super) fn column(&self, name: &str) -> Option<&DefinedColumn> {
        self.columns.iter().find(|column| column.name == name)
    }

    pub(super) fn object(&self, key: &str) -> Option<&IndexOrConstraint> {
        self.objects.iter().find(|object| object.key() == key)
    }
}

/// A partition of a PostgreSQL table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
pub(super) struct DefinedPartition {
    /// The partition's quoted, schema-qualified name.
    pub(super) name: String,
    /// The `PARTITION OF` clause with the bounds.
    pub(super) clause: String,
    /// The `FOR VALUES` clause, or `DEFAULT`.
    pub(super) bounds: String,
    pub(super) table: TableName,
    /// The quoted, schema-qualified name of the table that directly contains it.
    pub(super) parent: String,
    pub(super) is_default: bool,
}

/// A column's definition. A string field is empty if the column has no such clause or property.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct DefinedColumn {
    pub(super) name: String,
    pub(super) declared: String,
    /// The `COLLATE` clause, with a leading space.
    pub(super) collation: String,
    /// Whether the type is an enum, a MySQL set, or a PostgreSQL type that is not built in.
    pub(super) is_custom: bool,
    /// The built-in base type of a PostgreSQL domain.
    pub(super) base: String,
    /// The labels of an enum or a set.
    pub(super) labels: Vec<String>,
    pub(super) is_nullable: bool,
    /// The SQL expression for the column's default value.
    pub(super) default: String,
    /// The clause that makes the column number new rows: `GENERATED ... AS IDENTITY` in PostgreSQL,
    /// or `AUTO_INCREMENT` in MySQL.
    pub(super) identity: String,
    /// The step of an Oracle or SQL Server column's counter, unless it is 1.
    pub(super) increment: Option<i128>,
    /// The sequence that a PostgreSQL serial column owns.
    pub(super) sequence: String,
    /// The `GENERATED ALWAYS AS` clause.
    pub(super) generated: String,
    /// MySQL's other clauses, such as `ON UPDATE` and `COMMENT`.
    pub(super) other_clauses: String,
    /// The column's line in MySQL's `SHOW CREATE TABLE`.
    pub(super) line: String,
    /// Whether a generated column is computed in the copy, although the pipeline has column rules.
    pub(super) is_regenerated: bool,
}

impl DefinedColumn {
    /// Returns true for an auto-increment, identity or serial column.
    pub(super) fn has_counter(&self) -> bool {
        !self.identity.is_empty() || self.default.starts_with("nextval(")
    }

    /// Returns true for SQL Server's `rowversion`, which applications never supply.
    pub(super) fn is_row_version(&self) -> bool {
        self.declared == "rowversion"
    }

    /// Returns the definition for `CREATE TABLE`, `ADD COLUMN` or MySQL's `MODIFY`.
    pub(super) fn definition(&self, engine: Engine) -> String {
        let null = match (self.is_nullable, engine) {
            (false, _) => "NOT NULL",
            // MariaDB rejects NULL after a generation expression.
            (true, Engine::MySql) if self.generated.is_empty() => "NULL",
            (true, _) => "",
        };
        let default = if self.default.is_empty() {
            String::new()
        } else {
            format!("DEFAULT {}", self.default)
        };

        let mut text = format!("{} {}{}", engine.quoted(&self.name), self.declared, self.collation);
        for part in [&*self.generated, null, &default, &self.identity, &self.other_clauses] {
            if !part.is_empty() {
                text.extend([" ", part]);
            }
        }
        text
    }

    pub(super) fn has_type_of(&self, other: &Self) -> bool {
        self.declared == other.declared && self.collation == other.collation
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ObjectKind {
    #[default]
    Index,
    Unique,
    Exclusion,
    Check,
    ForeignKey,
}

impl ObjectKind {
    pub(super) const fn noun(self) -> &'static str {
        match self {
            Self::Index => "index",
            Self::Unique => "unique index",
            Self::Exclusion => "exclusion constraint",
            Self::Check => "check constraint",
            Self::ForeignKey => "foreign key",
        }
    }
}

/// An index or a constraint of a table, other than its primary key.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct IndexOrConstraint {
    pub(super) kind: ObjectKind,
    pub(super) name: String,
    /// Whether PostgreSQL creates the object with `ADD CONSTRAINT` instead of `CREATE INDEX`.
    pub(super) is_constraint: bool,
    /// The SQL that defines the index or constraint.
    ///
    /// In PostgreSQL, it is the text after the constraint's name, or after the table name in
    /// `CREATE INDEX`. In MySQL, it is the object's line in `SHOW CREATE TABLE`.
    pub(super) definition: String,
    /// The column names of the index or foreign key. Empty for an index with expressions or a
    /// `WHERE` condition.
    pub(super) columns: Vec<String>,
    /// The table that a foreign key refers to.
    pub(super) parent: TableName,
    /// The name of the referenced table, exactly as it appears in the foreign key's SQL
    /// `definition`.
    pub(super) parent_reference: String,
    pub(super) parent_columns: Vec<String>,
    /// A foreign key's `ON DELETE` and `ON UPDATE` clauses, each with a leading space.
    pub(super) actions: String,
    /// Whether older rows may violate a foreign key of Oracle or SQL Server. It is not part of the
    /// definition, so that a change of this state alone does not recreate the key.
    pub(super) is_unvalidated: bool,
    /// Whether the sink's filters or masks leave rows that could violate it.
    pub(super) is_unkept: bool,
}

impl IndexOrConstraint {
    /// Returns the kind and name of this index or constraint, which together identify it within its
    /// table.
    pub(super) fn key(&self) -> String {
        format!("{} {}", self.kind.noun(), self.name)
    }
}

/// A PostgreSQL object that table definitions can depend on, such as an enum type or a sequence. It
/// must be created before those tables.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Prerequisite {
    /// `schema`, `extension`, `type`, `collation`, `function` or `sequence`.
    pub(super) kind: String,
    pub(super) schema: String,
    pub(super) name: String,
    /// The types of a function's arguments, separated by commas.
    pub(super) arguments: String,
    /// The names by which SQL definitions refer to this object. An extension has one name for each
    /// object that it contains.
    pub(super) references: Vec<String>,
    pub(super) sql: String,
    /// The labels of an enum.
    pub(super) labels: Vec<String>,
}

impl Prerequisite {
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.has_name_of(other) && self.arguments == other.arguments
    }

    /// Returns true if `self` and `other` have the same kind and qualified name. Overloads of one
    /// function are an example.
    pub(super) fn has_name_of(&self, other: &Self) -> bool {
        self.kind == other.kind
            && self.name == other.name
            && (self.schema == other.schema || self.kind == "extension")
    }
}

/// A source object that is not part of a table's definition, such as a view or a trigger.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct OtherObject {
    pub(super) kind: String,
    pub(super) name: String,
    /// The table to which this trigger, rule or policy is attached. `None` for other kinds of
    /// object.
    pub(super) table: Option<TableName>,
    pub(super) definition: String,
    /// The `sql_mode` of a MySQL routine or trigger.
    pub(super) sql_mode: Option<String>,
}

/// The reason that an object of the source is missing in the target.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Reason {
    /// The object is copied only with `schema.copy=full`.
    NeedsFull,
    /// The object is not created until the cut-over, because it would interfere with the sink's
    /// writes.
    AtCutover,
    /// The object has no equivalent in the target's engine, or is incompatible with the pipeline's
    /// settings.
    Unsupported,
    /// The object needs a table or a column that the pipeline leaves out, or would show a hidden value.
    Hidden,
    /// The target rejected the statement that creates the object. The string is the error message.
    Rejected(String),
}

/// A source object, such as a view or an index, that is not created in the target.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Omission {
    /// The reason that the object is not created in the target.
    pub reason: Reason,
    /// The kind of object, such as `view`.
    pub kind: String,
    /// The object's name.
    pub name: String,
    /// The object's definition in the source, or the statement that was rejected.
    pub definition: String,
}
