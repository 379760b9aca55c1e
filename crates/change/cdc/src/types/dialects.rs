//! The meaning of each database's type names.

use highwater_connector::Dialect;

use super::name::TypeName;
use super::{DataType as T, GeometryKind, TextKind};

/// Returns the kind of database for the `source.connector` field of a change event, such as
/// `postgresql`.
pub fn dialect_of(name: &str) -> Option<Dialect> {
    Some(match name {
        // A ServiceNow trail describes its fields with PostgreSQL's type names.
        "postgresql" | "servicenow" => Dialect::Postgres,
        "mysql" | "mariadb" => Dialect::MySql,
        "oracle" => Dialect::Oracle,
        "sqlserver" => Dialect::SqlServer,
        _ => return None,
    })
}

const MYSQL_SPATIAL: [&str; 9] = [
    "geometry",
    "point",
    "linestring",
    "polygon",
    "multipoint",
    "multilinestring",
    "multipolygon",
    "geometrycollection",
    "geomcollection",
];

impl super::DataType {
    /// Parses a type name such as `timestamp(3) with time zone`. An unknown name yields
    /// [`Self::Other`].
    pub fn parse(dialect: Dialect, declared: &str) -> Self {
        let name = TypeName::parse(declared);
        if !name.is_array {
            return scalar(dialect, &name);
        }

        // Only PostgreSQL has arrays, but a source without a dialect may borrow any name for the elements.
        let dialects = [Dialect::Postgres, Dialect::MySql, Dialect::SqlServer, Dialect::Oracle];
        let mut meanings = dialects.into_iter().map(|dialect| scalar(dialect, &name));
        Self::Array(Box::new(meanings.find(|it| *it != Self::Other).unwrap_or(Self::Other)))
    }
}

fn scalar(dialect: Dialect, name: &TypeName) -> T {
    standard(dialect, name).unwrap_or_else(|| special(dialect, name))
}

/// Returns a type that every server of the dialect has, under the name that its catalog gives it.
pub(super) fn standard(dialect: Dialect, name: &TypeName) -> Option<T> {
    match dialect {
        Dialect::Postgres => postgres(name),
        Dialect::MySql => mysql(name),
        Dialect::Oracle => oracle(name),
        Dialect::SqlServer => sql_server(name),
    }
}

/// Returns a type that needs an extension or a certain server, has labels, or is abbreviated. A table in
/// another database stores its values as text.
fn special(dialect: Dialect, name: &TypeName) -> T {
    // A label can contain a parenthesis, so that its rest is taken for more words.
    let labelled = name.words.split(' ').next().filter(|_| name.has_text_arguments);
    match (dialect, name.words.as_str(), name.unqualified()) {
        (Dialect::MySql, ..) if labelled == Some("enum") => T::Enum,
        (Dialect::MySql, ..) if labelled == Some("set") => T::Set,
        (Dialect::MySql, "uuid", _) => T::Uuid,
        (Dialect::Postgres, "timetz", _) => T::ZonedTime,
        (Dialect::Postgres, "timestamptz", _) => T::ZonedTimestamp(6),
        (Dialect::Postgres, _, "citext") => T::Text(TextKind::Caseless, None),
        (_, "json", _) => T::Json,
        (_, _, "xml" | "xmltype") => T::Xml,
        (_, _, "vector" | "halfvec" | "sparsevec") => T::Vector,
        (_, _, "geometry" | "geography") => T::Geometry(GeometryKind::Gis),
        (_, _, "box") => T::Geometry(GeometryKind::Box),
        (_, _, "ltree") => T::LabelPath,
        (_, _, "tsvector") => T::SearchVector,
        _ => T::Other,
    }
}

const fn text(length: Option<u32>) -> T {
    T::Text(TextKind::Varying, length)
}

const fn bytes(length: Option<u32>) -> T {
    T::Binary { length, is_padded: false }
}

fn postgres(name: &TypeName) -> Option<T> {
    let size = name.size();
    let digits = size.unwrap_or(6);
    let is_field =
        |word| ["year", "month", "day", "hour", "minute", "second", "to"].contains(&word);
    Some(match name.words.as_str() {
        "boolean" => T::Boolean,
        "smallint" => T::Integer(16),
        "integer" => T::Integer(32),
        "oid" => T::Integer(33),
        "bigint" => T::Integer(64),
        "numeric" => T::Decimal(name.decimal()),
        "money" => T::Money,
        "real" => T::Float32,
        "double precision" => T::Float64,
        "date" => T::Date,
        "time" | "time without time zone" => T::Time(digits),
        "time with time zone" => T::ZonedTime,
        "timestamp" | "timestamp without time zone" => T::Timestamp(digits),
        "timestamp with time zone" => T::ZonedTimestamp(digits),
        "interval" => T::Interval(digits),
        words if words.strip_prefix("interval ").is_some_and(|it| it.split(' ').all(is_field)) => {
            T::Interval(digits)
        }
        "text" | "character varying" | "varchar" => text(size),
        "character" | "bpchar" => T::Text(TextKind::Fixed, size),
        "name" => T::Text(TextKind::Identifier, None),
        "bytea" => bytes(None),
        "bit" => T::Bits(size.unwrap_or(1)),
        "uuid" => T::Uuid,
        "json" | "jsonb" => T::Json,
        "xml" => T::Xml,
        "int4range" | "int8range" | "numrange" | "daterange" | "tsrange" | "tstzrange"
        | "int4multirange" | "int8multirange" | "nummultirange" | "datemultirange"
        | "tsmultirange" | "tstzmultirange" => T::Range,
        "point" | "line" | "lseg" | "path" | "polygon" | "circle" => {
            T::Geometry(GeometryKind::Figure)
        }
        "box" => T::Geometry(GeometryKind::Box),
        "tsvector" => T::SearchVector,
        "bit varying" | "cidr" | "inet" | "jsonpath" | "macaddr" | "macaddr8" | "pg_lsn"
        | "pg_snapshot" | "tid" | "tsquery" | "xid" | "xid8" => T::Other,
        _ => return None,
    })
}

fn mysql(name: &TypeName) -> Option<T> {
    let signed = name.words.trim_end_matches(" zerofill");
    // An unsigned type needs one more bit to fit a signed integer.
    let (word, extra_bits) = signed.strip_suffix(" unsigned").map_or((signed, 0), |word| (word, 1));
    let size = name.size();
    let digits = size.unwrap_or(0);
    Some(match word {
        "tinyint" => T::Integer(8 + extra_bits),
        "smallint" => T::Integer(16 + extra_bits),
        "mediumint" => T::Integer(24 + extra_bits),
        "int" | "integer" => T::Integer(32 + extra_bits),
        "bigint" if extra_bits > 0 => T::WideInteger,
        "bigint" => T::Integer(64),
        "year" => T::Year,
        "decimal" => T::Decimal(name.decimal().or(Some((10, 0)))),
        "float" => T::Float32,
        "double" => T::Float64,
        "date" => T::Date,
        "time" => T::SignedTime(digits),
        "datetime" => T::Timestamp(digits),
        "timestamp" => T::ZonedTimestamp(digits),
        "char" => T::Text(TextKind::Fixed, size),
        "varchar" => text(size),
        "tinytext" => text(Some(255)),
        "text" => text(Some(65_535)),
        "mediumtext" => text(Some(16_777_215)),
        "longtext" => text(None),
        "binary" => T::Binary { length: size, is_padded: size.is_some() },
        "varbinary" => bytes(size),
        "tinyblob" => bytes(Some(255)),
        "blob" => bytes(Some(65_535)),
        "mediumblob" => bytes(Some(16_777_215)),
        "longblob" => bytes(None),
        "bit" => T::Bits(size.unwrap_or(1)),
        "json" => T::Json,
        _ if MYSQL_SPATIAL.contains(&word) => {
            T::Geometry(GeometryKind::Spatial { is_point: word == "point" })
        }
        _ => return None,
    })
}

fn oracle(name: &TypeName) -> Option<T> {
    let size = name.size();
    let digits = size.unwrap_or(6);
    Some(match name.words.as_str() {
        "number" if name.text.contains('*') => T::Decimal(None),
        "number" => match name.decimal() {
            Some((..=4, 0)) => T::Integer(16),
            Some((..=9, 0)) => T::Integer(32),
            Some((..=18, 0)) => T::Integer(64),
            decimal => T::Decimal(decimal),
        },
        "integer" | "float" => T::Decimal(None),
        "binary_float" => T::Float32,
        "binary_double" => T::Float64,
        "boolean" => T::Boolean,
        "date" => T::Timestamp(0),
        "timestamp" => T::Timestamp(digits),
        "timestamp with time zone" | "timestamp with local time zone" => T::ZonedTimestamp(digits),
        "char" | "nchar" => T::Text(TextKind::Fixed, size),
        "varchar2" | "nvarchar2" => text(size),
        "clob" | "nclob" | "long" => T::Text(TextKind::Large, None),
        "raw" | "long raw" | "blob" => bytes(size),
        _ => return None,
    })
}

fn sql_server(name: &TypeName) -> Option<T> {
    let size = name.size();
    let digits = size.unwrap_or(7);
    Some(match name.words.as_str() {
        "bit" => T::Boolean,
        "tinyint" | "smallint" => T::Integer(16),
        "int" => T::Integer(32),
        "bigint" => T::Integer(64),
        "decimal" | "numeric" => T::Decimal(name.decimal().or(Some((18, 0)))),
        "money" => T::Decimal(Some((19, 4))),
        "smallmoney" => T::Decimal(Some((10, 4))),
        "real" => T::Float32,
        "float" => T::Float64,
        "date" => T::Date,
        "time" => T::Time(digits),
        "smalldatetime" => T::Timestamp(0),
        "datetime" => T::Timestamp(3),
        "datetime2" => T::Timestamp(digits),
        "datetimeoffset" => T::ZonedTimestamp(digits),
        "char" | "nchar" => T::Text(TextKind::Fixed, size),
        "varchar" | "nvarchar" | "text" => text(size),
        "ntext" => T::Text(TextKind::Large, size),
        "binary" => T::Binary { length: size, is_padded: size.is_some() },
        "varbinary" | "image" => bytes(size),
        "timestamp" | "rowversion" => bytes(Some(8)),
        "uniqueidentifier" => T::Uuid,
        _ => return None,
    })
}
