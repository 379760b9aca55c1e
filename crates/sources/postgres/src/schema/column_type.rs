//! Maps PostgreSQL types to the logical types of the `highwater_cdc` crate. The type OIDs come from
//! `pg_type.dat` in PostgreSQL's source.

use highwater_cdc::schema::LogicalType;
use highwater_connector::Column;

use crate::settings::TypeModes;

/// A column as the catalog describes it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ColumnFacts {
    /// The column's declared type OID and modifier, in the string form that stored table schemas
    /// use.
    pub(crate) type_id: String,
    /// The OID of the column's type, with any domain resolved to its base type.
    pub(crate) oid: u32,
    /// The name of the type `oid`.
    pub(crate) type_name: String,
    /// The modifier of the type `oid`.
    pub(crate) modifier: i32,
    /// Whether the column is nullable.
    pub(crate) optional: bool,
    /// The SQL expression of the column's default value.
    pub(crate) default: Option<String>,
    /// The fraction digits of `money` in the database's locale.
    pub(crate) money_scale: i32,
    /// The labels of an enum.
    pub(crate) labels: Vec<String>,
    /// The type of the items of an array.
    pub(crate) element: Option<Box<Self>>,
}

/// The OID of `money`.
pub(crate) const MONEY: u32 = 790;

/// The OIDs of text, varchar, bpchar, inet, cidr, macaddr, macaddr8 and the range types.
const TEXT_TYPES: [u32; 13] =
    [25, 1043, 1042, 869, 650, 829, 774, 3904, 3906, 3908, 3910, 3912, 3926];

impl ColumnFacts {
    /// Returns the column's logical type for encoding values in Debezium's formats.
    pub(crate) fn logical_type(&self) -> LogicalType {
        use LogicalType as T;
        let modifier = self.modifier;
        let precision = usize::try_from(modifier).unwrap_or(6).min(6);
        match self.oid {
            16 => T::Boolean,
            21 => T::Int16,
            23 => T::Int32,
            20 | 26 => T::Int64,
            700 => T::Float32,
            701 => T::Float64,
            17 => T::Binary,
            MONEY if self.money_scale == 2 => T::Money,
            MONEY => T::Decimal { precision: 19, scale: self.money_scale },
            // `numeric`. Its modifier is 4 more than the packed precision and scale, or -1 without them.
            1700 if modifier < 4 => T::VariableDecimal,
            // The scale is a signed number of eleven bits (numeric.c).
            1700 => T::Decimal {
                precision: (modifier - 4) >> 16 & 0xFFFF,
                scale: ((modifier - 4) & 0x7FF ^ 0x400) - 0x400,
            },
            1082 => T::Date,
            1083 => T::Time { precision },
            1114 => T::Timestamp { precision },
            1266 => T::ZonedTime,
            1184 => T::ZonedTimestamp { precision },
            1186 => T::Interval,
            // `bit` (1560) and `bit varying` (1562). The modifier is the number of bits.
            1560 if modifier <= 1 => T::Bit,
            1562 if modifier == 1 => T::Bit,
            1560 | 1562 => T::Bits(if modifier < 0 { i32::MAX } else { modifier }),
            2950 => T::Uuid,
            114 | 3802 => T::Json,
            142 => T::Xml,
            _ if !self.labels.is_empty() => T::Enum(self.labels.clone()),
            oid if TEXT_TYPES.contains(&oid) || self.type_name == "citext" => T::Text,
            _ => T::Other,
        }
    }

    /// Returns the column's logical type when `debezium.defaults=true`, or `None` if Debezium has
    /// no format for the PostgreSQL type.
    pub(crate) fn extended_type(&self, modes: TypeModes) -> Option<LogicalType> {
        use LogicalType as T;
        if let Some(element) = &self.element {
            let item =
                || element.extended_type(modes).filter(|it| !matches!(it, T::Other | T::Array(_)));
            return if modes.has_text_arrays {
                Some(T::Other)
            } else {
                item().map(|it| T::Array(it.into()))
            };
        }

        Some(match (self.logical_type(), self.type_name.as_str()) {
            (T::Other, "char" | "name" | "isbn") => T::Text,
            (T::Other, "ltree") => T::NamedText("Ltree"),
            (T::Other, "tsvector") => T::NamedText("Tsvector"),
            (T::Other, "hstore") => T::Pairs { is_map: modes.has_hstore_maps },
            (T::Other, "point") => T::Point,
            (T::Other, name @ ("geometry" | "geography")) => {
                T::Geometry { is_geography: name == "geography" }
            }
            (T::Other, name @ ("vector" | "halfvec")) => T::Vector { is_double: name == "vector" },
            (T::Other, "sparsevec") => T::SparseVector,
            (T::Other, _) => return None,
            (known, _) => known,
        })
    }

    /// Returns the declared length of a `char` or `varchar` column.
    pub(crate) fn length(&self) -> Option<usize> {
        // The modifier includes a header of 4 bytes.
        usize::try_from(self.modifier - 4).ok().filter(|_| matches!(self.oid, 1042 | 1043))
    }

    /// Reconstructs a column's type details from the table's stored schema. Used when the column
    /// has since been dropped or has changed type.
    ///
    /// `current` is the column of the same name in the current catalog, if any.
    pub(crate) fn from_stored(column: &Column, current: Option<&Self>) -> Self {
        let (oid, modifier) = column.type_id.split_once(':').unwrap_or_default();
        Self {
            type_id: column.type_id.clone(),
            oid: oid.parse().unwrap_or(0),
            type_name: column.source_type.clone(),
            modifier: modifier.parse().unwrap_or(-1),
            optional: current.map_or(column.nullable, |current| current.optional),
            default: current.and_then(|current| current.default.clone()),
            money_scale: 2,
            ..Self::default()
        }
    }
}

/// Returns the logical type of a column whose values are delivered as PostgreSQL's own text.
///
/// See rule R1 in `internals/invariants.md`.
pub(crate) fn source_text_type(column: &Column) -> LogicalType {
    use LogicalType as T;
    match (&*column.json_type, ColumnFacts::from_stored(column, None).logical_type()) {
        ("boolean", _) => T::Boolean,
        ("number", exact @ (T::Int16 | T::Int32 | T::Int64 | T::Float32)) => exact,
        ("number", _) => T::Float64,
        _ => T::Text,
    }
}

/// Returns the name of the JSON type that represents values of the built-in type `oid`.
pub(crate) const fn json_type(oid: u32) -> &'static str {
    match oid {
        16 => "boolean",
        // int8, int2, int4, oid, float4, float8
        20 | 21 | 23 | 26 | 700 | 701 => "number",
        _ => "string",
    }
}

/// Returns the name of the JSON type that represents values of a domain, given the schema and name
/// of the domain's base type.
pub(crate) fn domain_json_type(schema: &str, name: &str) -> &'static str {
    match (schema, name) {
        ("" | "pg_catalog", "bool") => "boolean",
        ("" | "pg_catalog", "int2" | "int4" | "int8" | "oid" | "float4" | "float8") => "number",
        _ => "string",
    }
}

/// Returns a string that identifies a type and its modifier. Stored schemas compare these strings
/// to detect type changes.
pub(crate) fn type_id(oid: u32, modifier: i32) -> String {
    format!("{oid}:{modifier}")
}

/// Returns true if changing a column's type from OID `from` to OID `to` leaves the text of every
/// value unchanged, as from `varchar` to `text`.
pub(crate) const fn has_same_text(from: u32, to: u32) -> bool {
    from == to || matches!((from, to), (25 | 1043, 25 | 1043))
}
