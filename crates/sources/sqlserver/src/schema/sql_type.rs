//! SQL Server column types, and their mapping to Highwater's logical types.

use std::fmt;

use highwater_cdc::encode::{TimeMode, ValueModes};
use highwater_cdc::schema::{DeclaredType, LogicalType};

/// A column's type, as `sys.columns` describes it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SqlType {
    /// The name of the base type.
    pub(crate) name: String,
    /// The size in bytes, or -1 for `max`.
    pub(crate) bytes: i64,
    pub(crate) precision: u8,
    pub(crate) scale: u8,
    pub(crate) collation: Option<String>,
}

impl SqlType {
    /// Returns the declared length of a character or binary type, unless it is `max`.
    pub(crate) fn length(&self) -> Option<usize> {
        let bytes = usize::try_from(self.bytes).ok()?;
        match self.name.as_str() {
            "char" | "varchar" | "binary" | "varbinary" => Some(bytes),
            "nchar" | "nvarchar" => Some(bytes / 2),
            _ => None,
        }
    }

    /// Returns the type's name, length and scale as Microsoft's JDBC driver reports them.
    pub(crate) fn declared(&self) -> DeclaredType {
        let precision = i64::from(self.precision);
        let (length, scale) = match self.name.as_str() {
            "bit" | "date" | "real" | "float" => (precision, None),
            "uniqueidentifier" => (36, None),
            "ntext" => (1_073_741_823, None),
            _ if self.is_large() => (2_147_483_647, None),
            _ if precision > 0 => (precision, Some(self.scale.into())),
            _ => (self.length().and_then(|size| size.try_into().ok()).unwrap_or(self.bytes), None),
        };
        DeclaredType::new(&self.name, Some(length), scale)
    }

    /// Returns true for `text`, `ntext` and `image`. Change tables never store the old values of
    /// these types.
    pub(crate) fn is_legacy_large(&self) -> bool {
        matches!(self.name.as_str(), "text" | "ntext" | "image")
    }

    pub(crate) fn is_large(&self) -> bool {
        self.bytes < 0 || self.is_legacy_large()
    }

    /// Returns true if a snapshot can paginate by a key column of this type, which requires sending
    /// its values back to the server without loss.
    pub(super) fn can_page(&self) -> bool {
        !matches!(self.name.as_str(), "sql_variant" | "clr")
    }

    pub(crate) fn logical(&self, modes: Option<&ValueModes>) -> LogicalType {
        use LogicalType as T;
        let precision = usize::from(self.scale);
        // The shared ISO formats have six fractional digits and are in UTC, so these types write their own.
        let is_iso = modes.is_some_and(|modes| modes.time == TimeMode::Iso);
        match self.name.as_str() {
            "bit" => T::Boolean,
            "tinyint" | "smallint" => T::Int16,
            "int" => T::Int32,
            "bigint" => T::Int64,
            "real" => T::Float32,
            "float" => T::Float64,
            "decimal" | "numeric" | "money" | "smallmoney" => {
                T::Decimal { precision: self.precision.into(), scale: self.scale.into() }
            }
            "date" => T::Date,
            "time" if is_iso => T::TimeText("IsoTime"),
            "time" => T::Time { precision },
            "datetime2" if is_iso => T::TimeText("IsoTimestamp"),
            "datetime" | "smalldatetime" | "datetime2" => T::Timestamp { precision },
            "datetimeoffset" if modes.is_some() => T::TimeText("ZonedTimestamp"),
            "datetimeoffset" => T::ZonedTimestamp { precision },
            "binary" | "varbinary" | "image" | "timestamp" => T::Binary,
            "geometry" | "geography" | "clr" => T::Binary,
            // Debezium gives xml a plain string, although its manual says otherwise.
            _ => T::Text,
        }
    }
}

/// The type as it is declared, such as `nvarchar(50)`.
impl fmt::Display for SqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, precision, scale, .. } = self;
        match (name.as_str(), self.length()) {
            (_, Some(length)) => write!(f, "{name}({length})"),
            ("varchar" | "nvarchar" | "varbinary", None) => write!(f, "{name}(max)"),
            ("decimal" | "numeric", _) => write!(f, "{name}({precision},{scale})"),
            ("time" | "datetime2" | "datetimeoffset", _) => write!(f, "{name}({scale})"),
            ("timestamp", _) => f.write_str("binary(8)"),
            ("clr", _) => f.write_str("varbinary(max)"),
            _ => f.write_str(name),
        }
    }
}
