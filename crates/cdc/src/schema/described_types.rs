//! The logical types that a table description carries in its notes, and the one classifier for the
//! descriptions of earlier releases, which have only type names.
//!
//! Types are no part of a version's identity, so they never begin a version or cause a snapshot.

use std::collections::BTreeMap;

use highwater_connector::{Column, Dialect, TableDescription};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{ColumnSchema, LogicalType};
use crate::types::{ColumnType, SqlType, dialect_of};

const MEMBER: &str = "types";

/// The types of one table's columns. Its JSON is a stored format: fields may only be added.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DescribedTypes {
    #[serde(skip_serializing_if = "Option::is_none")]
    database: Option<String>,
    /// The meaning of each `source_type`.
    declared: BTreeMap<String, NotedType>,
    /// The type from which Debezium's formats are derived, where it is not the declared meaning.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    encoded: BTreeMap<String, LogicalType>,
    /// The key's columns, in the order of its index.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    key: Vec<NotedKeyColumn>,
    /// Whether the source has not read the defaults, so that those of the earlier version hold.
    #[serde(skip)]
    pub lacks_defaults: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct NotedKeyColumn {
    /// The column's place among the description's key columns, which no rename or exclusion changes.
    nth: usize,
    /// Debezium's record keys have it in their schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    default: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct NotedType {
    logical: LogicalType,
    /// The type that underlies a domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    base: Option<String>,
}

/// The type of a described column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedType {
    /// The source's database.
    pub dialect: Dialect,
    /// The meaning of the database's text. An enumeration has no labels, because they can change.
    pub logical: LogicalType,
    /// The type's name, with a domain resolved.
    pub base: String,
    /// The maximum number of characters or bytes.
    pub length: Option<usize>,
    /// Whether the database fills each value up to `length`.
    pub is_padded: bool,
}

impl DescribedTypes {
    /// Starts the types of a table in this database.
    pub fn new(dialect: Dialect) -> Self {
        let database = match dialect {
            Dialect::Postgres => "postgresql",
            Dialect::MySql => "mysql",
            Dialect::SqlServer => "sqlserver",
            Dialect::Oracle => "oracle",
        };
        Self { database: Some(database.to_owned()), ..Self::default() }
    }

    /// Reads the types that a description carries, if any.
    pub fn of(table: &TableDescription) -> Self {
        let member = table.notes.as_ref().and_then(|notes| notes.get(MEMBER));
        member.and_then(|it| Self::deserialize(it).ok()).unwrap_or_default()
    }

    /// States the meaning of a type's name.
    pub fn add(&mut self, source_type: &str, logical: LogicalType) {
        self.declared.insert(source_type.to_owned(), NotedType { logical, base: None });
    }

    /// States the type that underlies a PostgreSQL domain.
    pub fn add_domain(&mut self, source_type: &str, base: String) {
        let logical = classify(Dialect::Postgres, &base);
        self.declared.insert(source_type.to_owned(), NotedType { logical, base: Some(base) });
    }

    /// States how the source would encode `columns` in Debezium's formats. `key` has indexes of
    /// `schemas`, in the key's order.
    pub fn add_schemas(&mut self, columns: &[Column], schemas: &[ColumnSchema], key: &[usize]) {
        for column in columns {
            let Some(schema) = schemas.iter().find(|it| it.name == column.name) else { continue };
            // A converter's type holds for one column only, and a static name cannot be read back.
            let is_named =
                matches!(schema.logical_type, LogicalType::TimeText(_) | LogicalType::NamedText(_));
            if !is_named
                && schema.conversion.is_none()
                && schema.logical_type != self.column(column).logical
            {
                self.encoded.insert(column.source_type.clone(), schema.logical_type.clone());
            }
        }

        for schema in key.iter().filter_map(|at| schemas.get(*at)) {
            let nth = columns.iter().filter(|it| it.key).position(|it| it.name == schema.name);
            self.key.extend(nth.map(|nth| NotedKeyColumn { nth, default: schema.default.clone() }));
        }
    }

    /// Returns the columns of a description for Debezium's formats, and the indexes of its key in
    /// the key's order. Only key columns have their defaults.
    pub fn schemas(table: &TableDescription) -> (Vec<ColumnSchema>, Vec<usize>) {
        let types = Self::of(table);
        let schema = |column: &Column| {
            let encoded = types.encoded.get(&column.source_type).cloned();
            let logical = encoded.unwrap_or_else(|| types.column(column).logical);
            ColumnSchema::new(&column.name, logical, column.nullable)
        };
        let mut schemas: Vec<_> = table.columns.iter().map(schema).collect();

        let in_table: Vec<_> = (0..schemas.len()).filter(|at| table.columns[*at].key).collect();
        let mut key = Vec::new();
        for noted in types.key {
            if let Some(&at) = in_table.get(noted.nth) {
                schemas[at].default = noted.default;
                key.push(at);
            }
        }
        (schemas, if key.len() == in_table.len() { key } else { in_table })
    }

    pub(crate) fn forget_defaults(&mut self) {
        self.key.iter_mut().for_each(|column| column.default = None);
    }

    /// Adds what an earlier version knew, for a source that does not state it again.
    pub(crate) fn with(mut self, earlier: &TableDescription) -> Self {
        let mut earlier = Self::of(earlier);
        // PostgreSQL's periodic check knows a domain's type, but not its length.
        self.declared.retain(|name, own| {
            let known = earlier.declared.get(name).and_then(|it| it.base.as_ref()?.split_once('('));
            known.is_none_or(|(unsized_name, _)| own.base.as_deref() != Some(unsized_name))
        });
        earlier.declared.append(&mut self.declared);
        earlier.encoded.append(&mut self.encoded);

        // It does not know defaults either.
        let order = |key: &[NotedKeyColumn]| key.iter().map(|it| it.nth).collect::<Vec<_>>();
        if self.lacks_defaults && order(&self.key) == order(&earlier.key) {
            self.key.clone_from(&earlier.key);
        }
        match self.database {
            Some(_) => Self { database: self.database, key: self.key, ..earlier },
            None => earlier,
        }
    }

    /// Stores the types of a description's columns in its notes, unless the source has stated nothing.
    pub fn store_in(mut self, table: &mut TableDescription) {
        if self.database.is_none() && self.declared.is_empty() {
            return;
        }

        self.declared.retain(|name, _| table.columns.iter().any(|it| it.source_type == *name));
        self.encoded.retain(|name, _| table.columns.iter().any(|it| it.source_type == *name));
        for column in &table.columns {
            if !self.declared.contains_key(&column.source_type) {
                self.add(&column.source_type, self.column(column).logical);
            }
        }

        if let Value::Object(notes) = table.notes.get_or_insert_with(|| json!({})) {
            notes.insert(MEMBER.to_owned(), json!(self));
        }
    }

    /// Returns a column's type.
    pub fn column(&self, column: &Column) -> DescribedType {
        let stated = self.database.as_deref().and_then(dialect_of);
        let dialect = stated.unwrap_or_else(|| infer_dialect(column));
        let noted = self.declared.get(&column.source_type);
        let base = noted.and_then(|it| it.base.as_ref()).unwrap_or(&column.source_type).clone();

        let parsed = ColumnType::parse(dialect, &base);
        let length = match parsed.kind {
            SqlType::Text(length) | SqlType::Binary(length) => length.map(|it| it as usize),
            _ => None,
        };
        DescribedType {
            dialect,
            logical: noted.map_or_else(|| classify(dialect, &base), |it| it.logical.clone()),
            length,
            is_padded: parsed.is_padded || base.starts_with("binary("),
            base,
        }
    }
}

/// Recognizes the two databases whose sources identify types in a way of their own.
pub(crate) fn dialect_of_type_id(column: &Column) -> Option<Dialect> {
    match column.type_id.chars().next()? {
        '0'..='9' => Some(Dialect::Postgres),
        'A'..='Z' => Some(Dialect::Oracle),
        _ => None,
    }
}

fn infer_dialect(column: &Column) -> Dialect {
    let knows = |dialect: &Dialect| classify(*dialect, &column.source_type) != LogicalType::Other;
    dialect_of_type_id(column).unwrap_or_else(|| {
        // MySQL always states the number of bits.
        if column.source_type == "bit" {
            return Dialect::SqlServer;
        }
        let candidates = [Dialect::MySql, Dialect::SqlServer, Dialect::Postgres];
        candidates.into_iter().find(knows).unwrap_or(Dialect::MySql)
    })
}

fn classify(dialect: Dialect, declared: &str) -> LogicalType {
    use LogicalType as T;

    let unqualified = declared.rsplit('.').next().unwrap_or_default();
    match ColumnType::parse(dialect, declared).kind {
        SqlType::Boolean => T::Boolean,
        SqlType::Integer(..=8) => T::Int8,
        SqlType::Integer(9..=16) => T::Int16,
        SqlType::Integer(17..=32) => T::Int32,
        SqlType::Integer(_) => T::Int64,
        SqlType::Decimal(Some((precision, scale))) => {
            T::Decimal { precision: precision as i32, scale: scale as i32 }
        }
        SqlType::Decimal(None) => T::VariableDecimal,
        SqlType::Float32 => T::Float32,
        SqlType::Float64 => T::Float64,
        SqlType::Date => T::Date,
        SqlType::Time(digits) if dialect == Dialect::MySql => {
            T::SignedTime { precision: digits as usize }
        }
        SqlType::Time(digits) => T::Time { precision: digits as usize },
        SqlType::Timestamp(digits) => T::Timestamp { precision: digits as usize },
        SqlType::ZonedTimestamp(digits) => T::ZonedTimestamp { precision: digits as usize },
        SqlType::Interval(_) => T::Interval,
        SqlType::Text(_) => T::Text,
        SqlType::Binary(None) if dialect == Dialect::MySql && !declared.contains("blob") => {
            match declared.contains("binary") {
                true => T::Binary,
                false => T::Spatial { is_point: declared == "point" },
            }
        }
        SqlType::Binary(_) => T::Binary,
        SqlType::Uuid => T::Uuid,
        SqlType::Json => T::Json,
        SqlType::Bits(length) => T::FixedBits(length as i32),
        SqlType::Other | SqlType::Unknown => match (dialect, unqualified) {
            (Dialect::Postgres, "citext") => T::Text,
            (Dialect::Postgres, "money") => T::Money,
            (Dialect::MySql, "uuid") => T::Uuid,
            (Dialect::MySql, _) if declared.starts_with("enum(") => T::Enum(Vec::new()),
            _ => T::Other,
        },
    }
}
