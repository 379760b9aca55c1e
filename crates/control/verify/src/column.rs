//! Column types, and the SQL that converts their values to the same text in PostgreSQL and MySQL.

use crate::Engine;

/// The [`crate::StreamedColumn::type_name`] of JSON inside a JSON document, where `null` is the same as NULL.
pub const EMBEDDED_JSON: &str = "embedded_json";

/// A group of column types whose values are converted to text by the same SQL expression.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Boolean,
    Integer,
    /// A decimal. MySQL prints a fraction only if the type has one.
    Decimal {
        has_fraction: bool,
    },
    Money,
    Float {
        is_single: bool,
    },
    /// A date, time, timestamp or interval.
    Temporal {
        has_fraction: bool,
    },
    /// A timestamp with a time zone: PostgreSQL's `timestamptz`.
    Zoned,
    /// `char(n)`, whose trailing spaces have no meaning.
    Char(usize),
    Text,
    /// MySQL's `ENUM` and `SET`, which sort by number but compare as text.
    Enum,
    Binary,
    /// MySQL's `BIT(n)`.
    Bits(usize),
    Json,
    Other,
}

impl Kind {
    pub(crate) fn of_postgres(name: &str, modifier: &str) -> Self {
        match name {
            "bool" => Self::Boolean,
            "int2" | "int4" | "int8" | "oid" => Self::Integer,
            "numeric" => Self::Decimal { has_fraction: true },
            "money" => Self::Money,
            "float4" | "float8" => Self::Float { is_single: name == "float4" },
            "date" | "time" | "timestamp" | "interval" => Self::Temporal { has_fraction: true },
            "timestamptz" => Self::Zoned,
            // The modifier includes the four bytes of a value's header.
            "bpchar" => Self::Char(modifier.parse().unwrap_or(0_usize).saturating_sub(4)),
            "text" | "varchar" => Self::Text,
            "bytea" => Self::Binary,
            "json" | "jsonb" | EMBEDDED_JSON => Self::Json,
            _ => Self::Other,
        }
    }

    /// Reads a type as SHOW COLUMNS prints it, such as `decimal(10,2) unsigned`.
    pub(crate) fn of_mysql(declared: &str) -> Self {
        let name = declared.split(['(', ' ']).next().unwrap_or_default();
        let arguments = declared.split(['(', ')']).nth(1).unwrap_or_default();
        // The last argument is the scale, the fractional digits or the length, depending on the type.
        let last_argument =
            arguments.rsplit(',').next().and_then(|it| it.parse().ok()).unwrap_or(0);
        match name {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "year" => Self::Integer,
            "decimal" => Self::Decimal { has_fraction: last_argument > 0 },
            "float" | "double" => Self::Float { is_single: name == "float" },
            "date" | "time" | "datetime" | "timestamp" => {
                Self::Temporal { has_fraction: last_argument > 0 }
            }
            "char" => Self::Char(last_argument),
            "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => Self::Text,
            "enum" | "set" => Self::Enum,
            "bit" => Self::Bits(last_argument),
            "json" => Self::Json,
            "uuid" | "inet4" | "inet6" => Self::Other,
            // Binary strings, spatial types and vectors.
            _ => Self::Binary,
        }
    }

    /// Returns true for types such as numbers and dates, whose text is short and has no comma. Such
    /// values can be joined into a row hash without being hashed first.
    pub(crate) const fn is_scalar(self) -> bool {
        use Kind::{Bits, Boolean, Decimal, Integer, Money, Temporal, Zoned};
        matches!(
            self,
            Boolean | Integer | Decimal { .. } | Money | Temporal { .. } | Zoned | Bits(_)
        )
    }

    /// Returns true if a column of this type can be used to look up rows. That requires a value's
    /// text, used as an SQL literal, to equal the value exactly.
    pub(crate) const fn can_be_key(self) -> bool {
        !matches!(self, Self::Float { .. } | Self::Json | Self::Money | Self::Bits(_))
    }
}

/// The precision and the scale of a decimal type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Digits {
    pub(crate) precision: usize,
    pub(crate) scale: usize,
}

impl Digits {
    /// Decodes the precision and scale from a PostgreSQL `numeric` type modifier. Returns `None`
    /// for other types, for unconstrained `numeric`, or if the scale is out of range.
    pub(crate) fn of_postgres(name: &str, modifier: &str) -> Option<Self> {
        // The modifier is `(precision << 16 | scale) + 4`.
        let packed =
            modifier.parse::<usize>().ok()?.checked_sub(4).filter(|_| name == "numeric")?;
        Some(Self { precision: packed >> 16, scale: packed & 0xFFFF })
            .filter(|digits| digits.scale <= digits.precision)
    }

    /// Reads a type such as `decimal(10,2) unsigned`.
    pub(crate) fn of_mysql(declared: &str) -> Option<Self> {
        let (arguments, _) = declared.strip_prefix("decimal(")?.split_once(')')?;
        let (precision, scale) = arguments.split_once(',')?;
        Some(Self { precision: precision.parse().ok()?, scale: scale.parse().ok()? })
    }
}

/// Returns true for MySQL's binary types of at most 64 KiB. Spatial types have no such limit.
fn is_short_binary(type_name: &str) -> bool {
    matches!(type_name, "binary" | "varbinary" | "tinyblob" | "blob" | "point" | "vector")
}

/// Returns MySQL's SQL for a binary value as PostgreSQL prints it.
fn binary_text(column: &str) -> String {
    format!(r"CONCAT('\\x', LOWER(HEX({column})))")
}

/// Returns [`binary_text`] for a value whose text may exceed `max_allowed_packet`.
///
/// MySQL turns such a text into NULL, which would be compared as if it were the value. A query cannot
/// raise an error of its own, so it overflows a number, and the server quotes that expression.
fn long_binary_text(column: &str) -> String {
    const ADVICE: &str = "raise max_allowed_packet above twice the longest value";
    format!(
        "COALESCE({}, CONCAT(~0 + LENGTH(IF(LENGTH({column}) > 0, '{ADVICE}', NULL))))",
        binary_text(column)
    )
}

/// A column of one table.
#[derive(Clone, Debug)]
pub(crate) struct Column {
    pub(crate) engine: Engine,
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// The column's collation in MySQL. It is empty for other columns.
    pub(crate) collation: String,
    pub(crate) is_nullable: bool,
    /// Whether this is a generated PostgreSQL column, which logical replication usually omits.
    pub(crate) is_generated: bool,
    /// The name of the column's built-in type, without arguments.
    pub(crate) type_name: String,
    /// The SQL name of a composite type, without which PostgreSQL cannot read a literal. Otherwise empty.
    pub(crate) composite_type: String,
    pub(crate) digits: Option<Digits>,
    /// The digits of a second that a time or a timestamp has, if its type limits them.
    pub(crate) time_digits: Option<usize>,
    /// An SQL expression that is read instead of the column.
    pub(crate) expression: Option<String>,
    /// The SQL expression that yields the column's value as the sink would store it. `None` if none
    /// of the sink's conversion rules applies.
    pub(crate) converted: Option<String>,
}

impl Column {
    /// Returns a nullable column of a built-in PostgreSQL type.
    pub(crate) fn of_postgres(name: &str, type_name: &str, modifier: &str) -> Self {
        Self {
            engine: Engine::Postgres,
            name: name.to_owned(),
            kind: Kind::of_postgres(type_name, modifier),
            collation: String::new(),
            is_nullable: true,
            is_generated: false,
            type_name: type_name.to_owned(),
            composite_type: String::new(),
            digits: Digits::of_postgres(type_name, modifier),
            time_digits: modifier.parse().ok().filter(|_| type_name.starts_with("time")),
            expression: None,
            converted: None,
        }
    }

    /// Returns a nullable column of a type as SHOW COLUMNS prints it.
    pub(crate) fn of_mysql(name: &str, declared: &str) -> Self {
        let kind = Kind::of_mysql(declared);
        let mut words = declared.split(['(', ')', ' ']);
        let type_name = words.next().unwrap_or_default();
        let digits = words.next().and_then(|digits| digits.parse().ok()).unwrap_or(0);
        Self {
            engine: Engine::MySql,
            kind,
            digits: Digits::of_mysql(declared),
            time_digits: matches!(kind, Kind::Temporal { .. }).then_some(digits),
            ..Self::of_postgres(name, type_name, "")
        }
    }

    /// Returns the SQL reference to the column, in a statement whose table has the alias `t`.
    pub(crate) fn sql(&self) -> String {
        self.expression.clone().unwrap_or_else(|| format!("t.{}", self.engine.quoted(&self.name)))
    }

    /// Returns SQL that is true only for NULL. `IS NULL` also accepts PostgreSQL's rows of NULLs, and
    /// MySQL's zero dates.
    pub(crate) fn null_test(&self) -> String {
        match self.engine {
            Engine::Postgres => format!("num_nulls({}) = 1", self.sql()),
            Engine::MySql => format!("{} <=> NULL", self.sql()),
        }
    }

    /// Returns SQL for the value as its database prints it, in UTF-8.
    pub(crate) fn text(&self) -> String {
        let column = self.sql();
        match (self.engine, self.kind) {
            (Engine::Postgres, Kind::Text) => format!("{column}::text"),
            // A cast to text differs from the output of some types, and IS NULL looks inside a row.
            (Engine::Postgres, _) => {
                format!("CASE num_nulls({column}) WHEN 0 THEN concat({column}) END")
            }
            (_, Kind::Binary) if is_short_binary(&self.type_name) => binary_text(&column),
            (_, Kind::Binary) => long_binary_text(&column),
            (_, Kind::Bits(width)) => format!("LPAD(BIN({column} + 0), {width}, '0')"),
            // The addition removes the padding of ZEROFILL.
            (_, Kind::Integer | Kind::Decimal { .. }) => format!("CONCAT({column} + 0)"),
            _ => format!("CONVERT({column} USING utf8mb4)"),
        }
    }

    /// Returns an SQL expression for the column's value as normalized text. The text does not
    /// depend on the engine, or on the type's width and scale.
    pub(crate) fn normal(&self) -> String {
        let column = self.sql();
        match (self.engine, self.kind) {
            (Engine::Postgres, Kind::Boolean) => format!("{column}::int::text"),
            (Engine::Postgres, Kind::Integer | Kind::Temporal { .. }) => format!("{column}::text"),
            (Engine::Postgres, Kind::Decimal { .. } | Kind::Money) => {
                format!("trim_scale({column}::numeric)::text")
            }
            (Engine::Postgres, Kind::Zoned) => format!("({column} AT TIME ZONE 'UTC')::text"),
            (Engine::Postgres, Kind::Float { .. }) => {
                format!("replace({column}::float8::text, 'e+', 'e')")
            }
            // MySQL prints six digits of a FLOAT, 15 or more of an expression, and all of a DOUBLE column.
            (_, Kind::Float { is_single: true }) => format!("CONCAT({column} + 0e0)"),
            (_, Kind::Decimal { has_fraction: true } | Kind::Temporal { has_fraction: true }) => {
                format!("TRIM(TRAILING '.' FROM TRIM(TRAILING '0' FROM {}))", self.text())
            }
            _ => self.text(),
        }
    }

    /// Formats `text` as an SQL literal that can be compared with this column. The text may come
    /// from the source or the target database.
    pub(crate) fn literal(&self, text: &str) -> String {
        let quoted = self.engine.literal(text);
        let hex = text.strip_prefix(r"\x").filter(|it| it.bytes().all(|it| it.is_ascii_hexdigit()));
        let is_number =
            text.strip_prefix('-').unwrap_or(text).splitn(2, '.').all(|digits| {
                !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_digit())
            });
        match (self.engine, self.kind, hex, self.collation.split_once('_')) {
            // In quotes, MySQL would compare a float, and PostgreSQL would reject a wider integer.
            (_, Kind::Integer | Kind::Decimal { .. }, ..) if is_number => text.to_owned(),
            (Engine::MySql, Kind::Binary, Some(hex), _) => format!("x'{hex}'"),
            // A character that the column cannot hold would otherwise be an error.
            (.., Some((charset, _))) if charset != "utf8mb4" => {
                let [charset, collation] =
                    [charset, &self.collation].map(|name| self.engine.quoted(name));
                format!("COALESCE(CONVERT({quoted} USING {charset}), '') COLLATE {collation}")
            }
            _ if !self.composite_type.is_empty() => format!("{quoted}::{}", self.composite_type),
            _ => quoted,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_binary_types_are_guarded_against_a_false_null() {
        for (declared, expected) in [
            ("longblob", true),
            ("geometry", true),
            ("multipolygon", true),
            ("geomcollection", true),
            ("varbinary(16)", false),
        ] {
            let sql = Column::of_mysql("c", declared).text();
            assert_eq!(sql.contains("max_allowed_packet"), expected, "{declared}");
        }
    }
}
