//! The types that a table description carries in its notes, and the [`DataType`] that follows for a
//! column from them and from its type's name. Descriptions of earlier releases have only the names.
//!
//! Types are no part of a version's identity, so they never begin a version or cause a snapshot.

use std::collections::BTreeMap;

use highwater_connector::{Column, Dialect, TableDescription};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{ColumnSchema, LogicalType};
use crate::types::{DataType, GeometryKind, TextKind, dialect_of, element_name};

const NOTES_MEMBER: &str = "types";

/// The types of one table's columns. Its JSON is a stored format: fields may only be added.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DescribedTypes {
    #[serde(skip_serializing_if = "Option::is_none")]
    database: Option<String>,
    /// Whether a MySQL source's server is MariaDB. Earlier releases did not state it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) is_mariadb: Option<bool>,
    /// The meaning of each `source_type`.
    declared: BTreeMap<String, NotedType>,
    /// The type from which Debezium's formats are derived, where it is not the declared meaning.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    encoded: BTreeMap<String, LogicalType>,
    /// The key's columns, in the order of its index.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    key: Vec<NotedKeyColumn>,
    /// Whether the description is from a release in which new tables and columns can wait for a review.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    reviewable: bool,
    /// Whether it is from a release in which a review belongs to a column, and not to its name.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    labelled: bool,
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
    /// The source's database. `None` for a source that only borrows the names of a database's types,
    /// and in an earlier release's description of a MySQL or SQL Server table.
    pub database: Option<Dialect>,
    /// The dialect in which the type's name is read.
    pub dialect: Dialect,
    /// The meaning of the values, with a domain resolved.
    pub kind: DataType,
    /// The same in the terms of Debezium's formats, as the description's notes store it.
    pub logical: LogicalType,
    /// The type's name, with a domain resolved.
    pub base: String,
    /// The maximum number of characters or bytes.
    pub length: Option<usize>,
    /// Whether the database fills each value up to `length`.
    pub is_padded: bool,
}

impl DescribedType {
    /// Returns the type of one of a table's columns.
    pub fn of(table: &TableDescription, column: &Column) -> Self {
        ColumnNote::of(table, column).described()
    }

    /// Like [`Self::of`], but treats a domain as an unknown type, as the `rules` of streams do.
    pub(crate) fn unresolved(table: &TableDescription, column: &Column) -> Self {
        ColumnNote::of(table, column).without_domain().described()
    }

    /// Returns another type of the same database.
    pub(crate) fn named(&self, declared: &str) -> Self {
        ColumnNote { declared, database: self.database, noted: None }.described()
    }

    /// Returns true if the type's first word is one of `names`, in any case and in any schema. It
    /// tells apart the types that share a [`DataType`], such as `json` and `jsonb`.
    pub fn has_name(&self, names: &[&str]) -> bool {
        let word = self.base.split(['(', ' ']).next().unwrap_or_default();
        let word = word.rsplit('.').next().unwrap_or_default();
        names.iter().any(|name| name.eq_ignore_ascii_case(word))
    }

    /// Returns true for a type without a logical type of its own that Debezium's formats encode.
    pub(crate) fn is_structured(&self) -> bool {
        const NAMES: [&str; 7] =
            ["bit", "interval", "hstore", "point", "geometry", "geography", "vector"];
        let is_array = matches!(self.kind, DataType::Array(_));
        self.logical == LogicalType::Other && (is_array || self.has_name(&NAMES))
    }
}

/// Returns the kind of [`DescribedType::unresolved`] at less cost, possibly without its size.
pub(crate) fn unresolved_kind(table: &TableDescription, column: &Column) -> DataType {
    let note = ColumnNote::of(table, column).without_domain();
    match note.stated() {
        Some(logical) if element_name(note.declared).is_none() => data_type(&logical),
        _ => DataType::parse(note.dialect(), note.declared),
    }
}

/// Returns the type of a name whose database is unknown.
pub(crate) fn kind_of_name(declared: &str) -> DataType {
    DataType::parse(infer_dialect(declared), declared)
}

/// The type of one column, according to its table description.
struct ColumnNote<'a> {
    declared: &'a str,
    database: Option<Dialect>,
    noted: Option<NotedType>,
}

impl<'a> ColumnNote<'a> {
    fn new(column: &'a Column, database: Option<&str>, noted: Option<NotedType>) -> Self {
        let database = database.and_then(dialect_of).or_else(|| dialect_of_type_id(column));
        Self { declared: &column.source_type, database, noted }
    }

    /// Decodes only this column's part of the notes, because rules do so for each record.
    fn of(table: &TableDescription, column: &'a Column) -> Self {
        let types = table.notes.as_ref().and_then(|notes| notes.get(NOTES_MEMBER));
        let database = types.and_then(|it| it.get("database")?.as_str());
        let noted = types.and_then(|it| it.get("declared")?.get(&column.source_type));
        Self::new(column, database, noted.and_then(|it| NotedType::deserialize(it).ok()))
    }

    fn without_domain(mut self) -> Self {
        self.noted.take_if(|noted| noted.base.is_some());
        self
    }

    fn base(&self) -> &str {
        self.noted.as_ref().and_then(|noted| noted.base.as_deref()).unwrap_or(self.declared)
    }

    fn dialect(&self) -> Dialect {
        self.database.unwrap_or_else(|| infer_dialect(self.base()))
    }

    /// Returns the noted logical type, unless an earlier classifier may have lacked the type.
    fn stated(&self) -> Option<LogicalType> {
        let logical = &self.noted.as_ref()?.logical;
        if *logical != LogicalType::Other || self.database.is_none() {
            Some(logical.clone())
        } else {
            None
        }
    }

    fn described(&self) -> DescribedType {
        let base = self.base();
        let dialect = self.dialect();
        let parsed = DataType::parse(dialect, base);
        let (length, is_padded) = match parsed {
            DataType::Text(_, length) => (length, parsed.has_padded_text(dialect)),
            DataType::Binary { length, is_padded } => (length, is_padded),
            _ => (None, false),
        };

        // The name has more detail, so a stated type replaces it only where the two disagree.
        let named = logical_type(&parsed);
        let stated = self.stated().filter(|stated| *stated != named);
        let kind = match &stated {
            Some(stated) if !matches!(parsed, DataType::Array(_)) => data_type(stated),
            _ => parsed,
        };

        DescribedType {
            database: self.database,
            dialect,
            kind,
            logical: stated.unwrap_or(named),
            base: base.to_owned(),
            length: length.map(|it| it as usize),
            is_padded,
        }
    }
}

/// Returns the name under which a database is stored, which [`dialect_of`] reads.
pub(crate) const fn database_name(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => "postgresql",
        Dialect::MySql => "mysql",
        Dialect::SqlServer => "sqlserver",
        Dialect::Oracle => "oracle",
    }
}

fn lacks_mark(table: &TableDescription, mark: &str) -> bool {
    let types = table.notes.as_ref().and_then(|notes| notes.get(NOTES_MEMBER));
    types.and_then(|types| types.get(mark)).is_none()
}

impl DescribedTypes {
    /// Starts the types of a table in this database.
    pub fn new(dialect: Dialect) -> Self {
        Self { database: Some(database_name(dialect).to_owned()), ..Self::default() }
    }

    /// Starts the types of a table in MySQL or MariaDB, which share one dialect.
    pub fn of_mysql(is_mariadb: bool) -> Self {
        Self { is_mariadb: Some(is_mariadb), ..Self::new(Dialect::MySql) }
    }

    /// Takes over whether `other` is from MySQL or from MariaDB.
    #[must_use]
    pub fn with_server_of(self, other: &Self) -> Self {
        Self { is_mariadb: other.is_mariadb, ..self }
    }

    /// Reads the types that a description carries, if any.
    pub fn of(table: &TableDescription) -> Self {
        let member = table.notes.as_ref().and_then(|notes| notes.get(NOTES_MEMBER));
        member.and_then(|it| Self::deserialize(it).ok()).unwrap_or_default()
    }

    /// Returns true unless a description has the mark of [`Self::reviewable`].
    pub fn precedes_reviews(table: &TableDescription) -> bool {
        lacks_mark(table, "reviewable")
    }

    /// Returns true unless a description has the mark of [`Self::labelled`].
    pub fn precedes_labels(table: &TableDescription) -> bool {
        lacks_mark(table, "labelled")
    }

    /// Marks a new description. Rules that an earlier release has stored can then tell what is new to them.
    #[must_use]
    pub fn reviewable(self) -> Self {
        Self { reviewable: true, ..self }
    }

    /// Marks a new description. A column that takes another's name in it does not get that column's review.
    #[must_use]
    pub fn labelled(self) -> Self {
        Self { labelled: true, ..self }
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

        let key_in_table_order: Vec<_> =
            (0..schemas.len()).filter(|at| table.columns[*at].key).collect();
        let mut key = Vec::new();
        for noted in types.key {
            if let Some(&at) = key_in_table_order.get(noted.nth) {
                schemas[at].default = noted.default;
                key.push(at);
            }
        }
        // If the notes do not cover the whole key, its columns are taken in the table's order.
        (schemas, if key.len() == key_in_table_order.len() { key } else { key_in_table_order })
    }

    pub(crate) fn forget_defaults(&mut self) {
        for column in &mut self.key {
            column.default = None;
        }
    }

    /// Adds what an earlier version knew, for a source that does not state it again.
    pub(crate) fn with(mut self, earlier: &TableDescription) -> Self {
        let mut earlier = Self::of(earlier);
        // PostgreSQL's periodic check knows a domain's type, but not its length.
        self.declared.retain(|name, own| {
            let earlier_sized =
                earlier.declared.get(name).and_then(|it| it.base.as_ref()?.split_once('('));
            earlier_sized.is_none_or(|(unsized_name, _)| own.base.as_deref() != Some(unsized_name))
        });
        earlier.declared.append(&mut self.declared);
        earlier.encoded.append(&mut self.encoded);

        // That check does not know the defaults either, so the earlier ones stay if the key is the same.
        let order = |key: &[NotedKeyColumn]| key.iter().map(|it| it.nth).collect::<Vec<_>>();
        if self.lacks_defaults && order(&self.key) == order(&earlier.key) {
            self.key.clone_from(&earlier.key);
        }

        earlier.is_mariadb = self.is_mariadb.or(earlier.is_mariadb);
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
            notes.insert(NOTES_MEMBER.to_owned(), json!(self));
        }
    }

    /// Returns a column's type.
    pub fn column(&self, column: &Column) -> DescribedType {
        let noted = self.declared.get(&column.source_type).cloned();
        ColumnNote::new(column, self.database.as_deref(), noted).described()
    }
}

/// Infers the database of a description that names none. PostgreSQL's type ids start with an OID, and Oracle's are
/// type names in upper case.
fn dialect_of_type_id(column: &Column) -> Option<Dialect> {
    match column.type_id.chars().next()? {
        '0'..='9' => Some(Dialect::Postgres),
        'A'..='Z' => Some(Dialect::Oracle),
        _ => None,
    }
}

fn infer_dialect(declared: &str) -> Dialect {
    // MySQL always states the number of bits.
    if declared == "bit" {
        return Dialect::SqlServer;
    }

    let recognizes_type = |dialect: &Dialect| classify(*dialect, declared) != LogicalType::Other;
    let candidates = [Dialect::MySql, Dialect::SqlServer, Dialect::Postgres, Dialect::Oracle];
    candidates.into_iter().find(recognizes_type).unwrap_or(Dialect::MySql)
}

fn classify(dialect: Dialect, declared: &str) -> LogicalType {
    logical_type(&DataType::parse(dialect, declared))
}

/// Returns the logical type that a description's notes store for a type.
fn logical_type(kind: &DataType) -> LogicalType {
    use DataType as D;
    use LogicalType as T;

    match *kind {
        D::Boolean => T::Boolean,
        D::Integer(..=8) => T::Int8,
        D::Integer(9..=16) | D::Year => T::Int16,
        D::Integer(17..=32) => T::Int32,
        D::Integer(_) => T::Int64,
        D::WideInteger => T::Decimal { precision: 20, scale: 0 },
        D::Decimal(Some((precision, scale))) => {
            T::Decimal { precision: precision as i32, scale: scale as i32 }
        }
        D::Decimal(None) => T::VariableDecimal,
        D::Money => T::Money,
        D::Float32 => T::Float32,
        D::Float64 => T::Float64,
        D::Date => T::Date,
        D::Time(digits) => T::Time { precision: digits as usize },
        D::SignedTime(digits) => T::SignedTime { precision: digits as usize },
        D::ZonedTime => T::ZonedTime,
        D::Timestamp(digits) => T::Timestamp { precision: digits as usize },
        D::ZonedTimestamp(digits) => T::ZonedTimestamp { precision: digits as usize },
        D::Interval(_) => T::Interval,
        D::Text(..) => T::Text,
        D::Binary { .. } => T::Binary,
        D::Bits(length) => T::FixedBits(length as i32),
        D::Uuid => T::Uuid,
        D::Json => T::Json,
        D::Enum => T::Enum(Vec::new()),
        D::Geometry(GeometryKind::Spatial { is_point }) => T::Spatial { is_point },
        // A source states the encoding of these types separately, if Debezium has one.
        _ => T::Other,
    }
}

/// Returns the meaning of a logical type that a source has stated.
fn data_type(stated: &LogicalType) -> DataType {
    use DataType as D;
    use LogicalType as T;

    match *stated {
        T::Boolean => D::Boolean,
        T::Int8 => D::Integer(8),
        T::Int16 => D::Integer(16),
        T::Int32 => D::Integer(32),
        T::Int64 => D::Integer(64),
        T::Year => D::Year,
        T::Decimal { precision, scale } => {
            D::Decimal(u32::try_from(precision).ok().zip(u32::try_from(scale).ok()))
        }
        T::PreciseInteger { precision } => D::Decimal(u32::try_from(precision).ok().zip(Some(0))),
        T::VariableDecimal => D::Decimal(None),
        T::Money => D::Money,
        T::Float32 => D::Float32,
        T::Float64 => D::Float64,
        T::Date => D::Date,
        T::Time { precision } => D::Time(precision as u32),
        T::SignedTime { precision } => D::SignedTime(precision as u32),
        T::ZonedTime => D::ZonedTime,
        T::Timestamp { precision } => D::Timestamp(precision as u32),
        T::ZonedTimestamp { precision } => D::ZonedTimestamp(precision as u32),
        T::Interval => D::Interval(6),
        T::Text => D::Text(TextKind::Varying, None),
        T::Binary => D::Binary { length: None, is_padded: false },
        T::FixedBits(length) => D::Bits(length.unsigned_abs()),
        T::Uuid => D::Uuid,
        T::Json => D::Json,
        T::Xml => D::Xml,
        T::Enum(_) => D::Enum,
        T::EnumSet(_) => D::Set,
        T::Vector { .. } | T::SparseVector => D::Vector,
        T::Point => D::Geometry(GeometryKind::Figure),
        T::Geometry { .. } => D::Geometry(GeometryKind::Gis),
        T::Spatial { is_point } => D::Geometry(GeometryKind::Spatial { is_point }),
        // Only a name that ends with `[]` promises the text of a PostgreSQL array.
        _ => D::Other,
    }
}
