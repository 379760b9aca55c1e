//! Parses the SQL type names of source and target databases, such as `decimal(10,2)`, into
//! `ColumnType`.

use highwater_connector::{Column, Dialect};

use super::SqlType as T;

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

/// The SQL type of a source or target column, parsed from its type name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ColumnType {
    /// The values that the column can hold.
    pub kind: T,
    /// The source's own type name, which a target of the same engine can use. It is safe to put
    /// into a statement, because it consists of known words and numbers.
    pub native: Option<(Dialect, String)>,
    /// Whether the source pads the values with spaces that have no meaning, as in `char(n)`.
    pub is_padded: bool,
}

impl From<T> for ColumnType {
    fn from(kind: T) -> Self {
        Self { kind, native: None, is_padded: false }
    }
}

/// PostgreSQL's built-in types that have no `SqlType` of their own.
const POSTGRES_OTHERS: [&str; 36] = [
    "bit varying",
    "box",
    "cidr",
    "circle",
    "datemultirange",
    "daterange",
    "inet",
    "int4multirange",
    "int4range",
    "int8multirange",
    "int8range",
    "jsonpath",
    "line",
    "lseg",
    "macaddr",
    "macaddr8",
    "money",
    "name",
    "nummultirange",
    "numrange",
    "path",
    "pg_lsn",
    "pg_snapshot",
    "point",
    "polygon",
    "tid",
    "time with time zone",
    "tsmultirange",
    "tsquery",
    "tsrange",
    "tstzmultirange",
    "tstzrange",
    "tsvector",
    "xid",
    "xid8",
    "xml",
];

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

impl ColumnType {
    /// Returns the type of a column in a table description.
    pub fn of(origin: Option<Dialect>, column: &Column) -> Self {
        let parsed =
            origin.map_or(T::Other.into(), |origin| Self::parse(origin, &column.source_type));
        match (parsed.kind, column.json_type.as_str()) {
            // A domain, whose base type the description does not name.
            (T::Other, "boolean") => T::Boolean.into(),
            (T::Other, "number") => T::Decimal(None).into(),
            // MySQL's time can be negative or longer than a day.
            (T::Time(digits), _) if origin == Some(Dialect::MySql) => {
                Self { kind: T::Interval(digits), ..parsed }
            }
            _ => parsed,
        }
    }

    /// Parses a type name such as `timestamp(3) with time zone`. An unknown type name yields
    /// [`T::Other`].
    pub fn parse(origin: Dialect, declared: &str) -> Self {
        let declared = declared.to_ascii_lowercase();
        // MariaDB appends comments, such as /*M!100301 COMPRESSED*/.
        let declared = declared.split("/*").next().unwrap_or_default().trim();
        let element_type = declared.trim_end_matches("[]");
        let (name, sizes, has_numeric_sizes) = split_type(element_type);
        let size = |at: usize| sizes.get(at).and_then(|size| u32::try_from(*size).ok());
        let decimal = sizes.first().map(|all| decimal(*all, sizes.get(1).copied().unwrap_or(0)));
        let kind = match origin {
            Dialect::Postgres => postgres(&name, size(0), decimal),
            Dialect::MySql => mysql(&name, size(0), decimal),
            Dialect::Oracle => oracle(&name, size(0), decimal, element_type),
            Dialect::SqlServer => sql_server(&name, size(0), decimal),
        };
        let engine = match (origin, kind) {
            (Dialect::Postgres, Some(_)) => Some(Dialect::Postgres),
            // Text is stored as utf8mb4, which may need more bytes than the source's type has.
            (Dialect::MySql, Some(kind)) if !matches!(kind, T::Text(_)) => Some(Dialect::MySql),
            _ => None,
        };

        // A name with text in its parentheses, such as `enum('a')`, is not safe to put into a statement.
        let native =
            engine.filter(|_| has_numeric_sizes).map(|engine| (engine, declared.to_owned()));
        // An array, whose name ended with `[]`, is `Other` whatever its element.
        let kind = kind.filter(|_| element_type == declared).unwrap_or(T::Other);
        // MySQL removes the padding itself.
        let is_padded = origin != Dialect::MySql
            && matches!(kind, T::Text(_))
            && ["character", "bpchar", "char", "nchar"].contains(&name.as_str());
        Self { kind, native, is_padded }
    }
}

/// Splits a type declaration such as `decimal(10,2)`. Returns its words, the numbers in its
/// parentheses, and whether the parentheses contain only numbers.
pub fn split_type(declared: &str) -> (String, Vec<i64>, bool) {
    let mut words = String::new();
    let mut sizes = Vec::new();
    let mut is_plain = true;
    let mut rest = declared;
    while let Some((head, tail)) = rest.split_once('(') {
        let (inside, tail) = tail.split_once(')').unwrap_or(("?", ""));
        for size in inside.split(',') {
            is_plain &= size.trim().parse::<i32>().is_ok();
            // Oracle writes VARCHAR2(30 CHAR).
            let number = size.split_whitespace().next().and_then(|it| it.parse::<i32>().ok());
            sizes.extend(number.map(i64::from));
        }
        words.extend([head, " "]);
        rest = tail;
    }
    words.push_str(rest);
    (words.split_ascii_whitespace().collect::<Vec<_>>().join(" "), sizes, is_plain)
}

/// Converts a decimal type's precision and scale so that `0 <= scale <= precision`. Oracle and
/// PostgreSQL allow a scale outside that range.
fn decimal(precision: i64, scale: i64) -> (u32, u32) {
    let clamped = |digits: i64| u32::try_from(digits.clamp(0, 100_000)).unwrap_or_default();
    (clamped((precision - scale.min(0)).max(scale)), clamped(scale))
}

fn postgres(name: &str, size: Option<u32>, decimal: Option<(u32, u32)>) -> Option<T> {
    let digits = size.unwrap_or(6);
    let is_field =
        |word| ["year", "month", "day", "hour", "minute", "second", "to"].contains(&word);
    Some(match name {
        "boolean" => T::Boolean,
        "smallint" => T::Integer(16),
        "integer" => T::Integer(32),
        "oid" => T::Integer(33),
        "bigint" => T::Integer(64),
        "numeric" => T::Decimal(decimal),
        "real" => T::Float32,
        "double precision" => T::Float64,
        "date" => T::Date,
        "time" | "time without time zone" => T::Time(digits),
        "timestamp" | "timestamp without time zone" => T::Timestamp(digits),
        "timestamp with time zone" => T::ZonedTimestamp(digits),
        "text" | "character varying" | "varchar" | "character" | "bpchar" => T::Text(size),
        "bytea" => T::Binary(None),
        "uuid" => T::Uuid,
        "json" | "jsonb" => T::Json,
        "bit" => T::Bits(size.unwrap_or(1)),
        "interval" => T::Interval(digits),
        _ if name.strip_prefix("interval ").is_some_and(|it| it.split(' ').all(is_field)) => {
            T::Interval(digits)
        }
        _ if POSTGRES_OTHERS.contains(&name) => T::Other,
        _ => return None,
    })
}

fn mysql(name: &str, size: Option<u32>, decimal: Option<(u32, u32)>) -> Option<T> {
    let signed = name.trim_end_matches(" zerofill");
    // An unsigned type needs one more bit to fit a signed integer.
    let (name, extra_bits) = signed.strip_suffix(" unsigned").map_or((signed, 0), |name| (name, 1));
    let digits = size.unwrap_or(0);
    Some(match name {
        "tinyint" => T::Integer(8 + extra_bits),
        "smallint" => T::Integer(16 + extra_bits),
        "year" => T::Integer(16),
        "mediumint" => T::Integer(24 + extra_bits),
        "int" | "integer" => T::Integer(32 + extra_bits),
        "bigint" if extra_bits > 0 => T::Decimal(Some((20, 0))),
        "bigint" => T::Integer(64),
        "decimal" => T::Decimal(decimal.or(Some((10, 0)))),
        "float" => T::Float32,
        "double" => T::Float64,
        "date" => T::Date,
        "time" => T::Time(digits),
        "datetime" => T::Timestamp(digits),
        "timestamp" => T::ZonedTimestamp(digits),
        "char" | "varchar" => T::Text(size),
        "tinytext" => T::Text(Some(255)),
        "text" => T::Text(Some(65_535)),
        "mediumtext" => T::Text(Some(16_777_215)),
        "longtext" => T::Text(None),
        "binary" | "varbinary" => T::Binary(size),
        "tinyblob" => T::Binary(Some(255)),
        "blob" => T::Binary(Some(65_535)),
        "mediumblob" => T::Binary(Some(16_777_215)),
        "longblob" => T::Binary(None),
        "json" => T::Json,
        "bit" => T::Bits(size.unwrap_or(1)),
        _ if MYSQL_SPATIAL.contains(&name) => T::Binary(None),
        _ => return None,
    })
}

fn oracle(name: &str, size: Option<u32>, decimal: Option<(u32, u32)>, declared: &str) -> Option<T> {
    let digits = size.unwrap_or(6);
    Some(match (name, decimal) {
        ("number", _) if declared.contains('*') => T::Decimal(None),
        ("number", Some((..=4, 0))) => T::Integer(16),
        ("number", Some((..=9, 0))) => T::Integer(32),
        ("number", Some((..=18, 0))) => T::Integer(64),
        ("number", _) => T::Decimal(decimal),
        ("integer" | "float", _) => T::Decimal(None),
        ("binary_float", _) => T::Float32,
        ("binary_double", _) => T::Float64,
        ("boolean", _) => T::Boolean,
        ("date", _) => T::Timestamp(0),
        ("timestamp", _) => T::Timestamp(digits),
        ("timestamp with time zone" | "timestamp with local time zone", _) => {
            T::ZonedTimestamp(digits)
        }
        ("char" | "nchar" | "varchar2" | "nvarchar2", _) => T::Text(size),
        ("clob" | "nclob" | "long", _) => T::Text(None),
        ("raw" | "long raw" | "blob", _) => T::Binary(size),
        _ => return None,
    })
}

fn sql_server(name: &str, size: Option<u32>, decimal: Option<(u32, u32)>) -> Option<T> {
    let digits = size.unwrap_or(7);
    Some(match name {
        "bit" => T::Boolean,
        "tinyint" | "smallint" => T::Integer(16),
        "int" => T::Integer(32),
        "bigint" => T::Integer(64),
        "decimal" | "numeric" => T::Decimal(decimal.or(Some((18, 0)))),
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
        "char" | "nchar" | "varchar" | "nvarchar" | "text" | "ntext" => T::Text(size),
        "binary" | "varbinary" | "image" => T::Binary(size),
        "timestamp" | "rowversion" => T::Binary(Some(8)),
        "uniqueidentifier" => T::Uuid,
        _ => return None,
    })
}
