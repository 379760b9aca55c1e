//! Table definitions: the columns and key of a table, built from `information_schema` or from a
//! binlog table map event.

use highwater_cdc::sql::{Syntax, TokenKind, tokens};
use serde::{Deserialize, Serialize};

use super::alter::is_same_name;
use crate::binlog::charset::Charsets;
use crate::binlog::statement::ForeignKey;
use crate::binlog::table_map::{MappedColumn, Storage, TableMap};

/// The name prefix of the hidden columns that implement MariaDB's long unique keys.
pub(crate) const ROW_HASH: &str = "DB_ROW_HASH_";

/// A column's type. The number in a temporal variant is the count of fractional-second digits.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Int {
        bytes: u8,
        is_unsigned: bool,
    },
    Year,
    Float,
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Bit(u8),
    Date,
    Time(u8),
    DateTime(u8),
    Timestamp(u8),
    /// A text type, with its maximum length in characters if that is known.
    Text(Option<u64>),
    /// A binary string type. The field is the length of a fixed-size `BINARY` column, or 0 for
    /// `VARBINARY` and `BLOB`.
    Binary(u16),
    Enum(Vec<String>),
    Set(Vec<String>),
    Json,
    Geometry {
        is_point: bool,
    },
    Vector,
    Uuid,
    Inet4,
    Inet6,
}

impl Kind {
    /// Parses the dictionary's `COLUMN_TYPE`. An unknown type is delivered as bytes.
    pub(crate) fn parse(column_type: &str, length: Option<u64>) -> Self {
        let (name, rest) =
            column_type.split_at(column_type.find(['(', ' ']).unwrap_or(column_type.len()));
        let arguments =
            rest.strip_prefix('(').and_then(|inner| inner.split(')').next()).unwrap_or_default();
        let number = |nth: usize| {
            arguments.split(',').nth(nth).and_then(|digits| digits.parse().ok()).unwrap_or(0)
        };
        let int = |bytes| Self::Int { bytes, is_unsigned: rest.contains("unsigned") };
        match name {
            "tinyint" => int(1),
            "smallint" => int(2),
            "mediumint" => int(3),
            "int" => int(4),
            "bigint" => int(8),
            "year" => Self::Year,
            "float" => Self::Float,
            "double" => Self::Double,
            "decimal" => Self::Decimal { precision: number(0), scale: number(1) },
            "bit" => Self::Bit(number(0)),
            "date" => Self::Date,
            "time" => Self::Time(number(0)),
            "datetime" => Self::DateTime(number(0)),
            "timestamp" => Self::Timestamp(number(0)),
            "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => {
                Self::Text(length)
            }
            "binary" => Self::Binary(number(0).into()),
            "enum" => Self::Enum(literals(rest)),
            "set" => Self::Set(literals(rest)),
            "json" => Self::Json,
            "point" => Self::Geometry { is_point: true },
            "geometry" | "linestring" | "polygon" | "multipoint" | "multilinestring"
            | "multipolygon" | "geomcollection" | "geometrycollection" => {
                Self::Geometry { is_point: false }
            }
            "vector" => Self::Vector,
            "uuid" => Self::Uuid,
            "inet4" => Self::Inet4,
            "inet6" => Self::Inet6,
            _ => Self::Binary(0),
        }
    }

    /// Derives a column's type from its entry in a table map event, which may lack some details.
    fn of(column: &MappedColumn, charset: &str, labels: Vec<String>) -> Self {
        use Storage as S;
        match column.storage {
            S::Int(bytes) => Self::Int { bytes, is_unsigned: column.is_unsigned == Some(true) },
            S::Year => Self::Year,
            S::Float => Self::Float,
            S::Double => Self::Double,
            S::Decimal { precision, scale } => Self::Decimal { precision, scale },
            S::Bit { bits } => Self::Bit(bits),
            S::Date => Self::Date,
            S::Time { digits } | S::OldTime { digits } => Self::Time(digits),
            S::DateTime { digits } | S::OldDateTime { digits } => Self::DateTime(digits),
            S::Timestamp { digits } | S::OldTimestamp { digits } => Self::Timestamp(digits),
            S::Fixed(size) if charset.is_empty() => Self::Binary(size),
            S::Varying { .. } if charset.is_empty() => Self::Binary(0),
            S::Fixed(_) | S::Varying { .. } => Self::Text(None),
            S::Enum(_) => Self::Enum(labels),
            S::Set(_) => Self::Set(labels),
            S::Json { .. } => Self::Json,
            S::Geometry { .. } => Self::Geometry { is_point: column.is_point },
            S::Vector { .. } => Self::Vector,
        }
    }

    /// Returns the SQL name of this type, for a column that is missing from the data dictionary.
    fn sql(&self) -> String {
        match self {
            Self::Int { bytes, is_unsigned } => {
                let size =
                    ["tiny", "small", "medium", ""].get(usize::from(bytes - 1)).unwrap_or(&"big");
                format!("{size}int{}", if *is_unsigned { " unsigned" } else { "" })
            }
            Self::Decimal { precision, scale } => format!("decimal({precision},{scale})"),
            Self::Text(_) => "text".to_owned(),
            Self::Binary(0) => "blob".to_owned(),
            Self::Enum(_) => "enum".to_owned(),
            Self::Set(_) => "set".to_owned(),
            Self::Geometry { is_point } => if *is_point { "point" } else { "geometry" }.to_owned(),
            _ => format!("{self:?}").to_lowercase().replace("(0)", ""),
        }
    }
}

/// Extracts and unescapes the strings in `text`, such as the labels in
/// `enum('a','b')`.
pub(crate) fn literals(text: &str) -> Vec<String> {
    let strings = tokens(text, Syntax::MYSQL).filter(|token| token.kind == TokenKind::String);
    strings.map(|token| token.value()).collect()
}

/// The definition of one table column.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Column {
    /// The column's id, which survives renames. `None` in definitions read from the data dictionary
    /// or stored by release 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// The type as the server spells it.
    pub(crate) sql_type: String,
    /// The name of the column's character set. Empty for a column without text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) charset: String,
    pub(crate) is_nullable: bool,
    /// The column's default value, if the default is a constant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) default: Option<String>,
    /// Whether the column is internal to the server. Such a column is in row events, but not in
    /// records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_hidden: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_auto_increment: bool,
    /// For a generated column, the ids of the columns that its expression reads. Holds column names
    /// until ids have been assigned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) inputs: Vec<String>,
    /// Whether the column's type may be inaccurate, because the column was altered again before the
    /// data dictionary was read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_uncertain: bool,
    /// Whether a logged DDL statement gave enough of the column's type to decode its values, even
    /// if `is_uncertain` is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_declared: bool,
}

impl Column {
    pub(crate) fn new(name: &str, kind: Kind) -> Self {
        let name = name.to_owned();
        let sql_type = kind.sql();
        let charset = String::new();
        Self {
            id: None,
            name,
            kind,
            sql_type,
            charset,
            is_nullable: false,
            default: None,
            is_hidden: false,
            is_auto_increment: false,
            inputs: Vec::new(),
            is_uncertain: false,
            is_declared: false,
        }
    }

    /// Marks the column's type as possibly inaccurate in every detail.
    pub(super) const fn doubt(&mut self) {
        (self.is_uncertain, self.is_declared) = (true, false);
    }

    /// Returns true if enough is known about this column's type to decode its values. `mapped` is
    /// the column's entry in the table map event.
    fn decodes(&self, mapped: &MappedColumn) -> bool {
        let lacks_charset = matches!(self.kind, Kind::Text(_))
            && self.charset.is_empty()
            && mapped.collation.is_none();
        !self.is_uncertain || self.is_declared && !lacks_charset
    }

    /// Returns true if the column's values have a character set.
    pub(super) const fn has_text(&self) -> bool {
        matches!(self.kind, Kind::Text(_) | Kind::Enum(_) | Kind::Set(_))
    }

    /// Builds a column from its table map entry. Returns `None` if the server does not list the
    /// entry's collation.
    fn of(mapped: &MappedColumn, charsets: &Charsets) -> Option<Self> {
        let charset =
            mapped.collation.map_or(Some(""), |id| charsets.name(id))?.trim_start_matches("binary");
        let decoder = charsets.get(charset).unwrap_or_default();
        let labels = mapped.labels.iter().flatten().map(|label| decoder.lossy(label)).collect();
        let name = mapped.name.as_deref().unwrap_or_default();
        Some(Self {
            charset: charset.to_owned(),
            is_nullable: mapped.is_nullable,
            is_hidden: name.starts_with(ROW_HASH),
            is_uncertain: mapped.storage.is_old_temporal(),
            ..Self::new(name, Kind::of(mapped, charset, labels))
        })
    }

    /// Checks this column against its entry in a table map event, and adds the entry's details.
    /// Returns `None` if they conflict. `from_map` is a column built from the entry alone.
    fn confirmed_by_map(&self, from_map: &Self, mapped: &MappedColumn) -> Option<Self> {
        use Kind as K;
        let has_labels = mapped.labels.is_some();
        // MariaDB's JSON is an alias of LONGTEXT.
        if self.is_declared
            && self.kind == K::Json
            && matches!(mapped.storage, Storage::Varying { .. })
        {
            let sql_type = "longtext".to_owned();
            let charset = "utf8mb4".to_owned();
            return Self { kind: K::Text(None), sql_type, charset, ..self.clone() }
                .confirmed_by_map(from_map, mapped);
        }

        let fits = match (&self.kind, &from_map.kind) {
            (K::Time(_), K::Time(_))
            | (K::DateTime(_), K::DateTime(_))
            | (K::Timestamp(_), K::Timestamp(_))
                if mapped.storage.is_old_temporal() =>
            {
                true
            }
            (K::Int { bytes, is_unsigned }, K::Int { bytes: size, .. }) => {
                bytes == size && mapped.is_unsigned.is_none_or(|logged| logged == *is_unsigned)
            }
            // Without collations in the map, text cannot be told from binary data.
            (K::Text(_), K::Text(_) | K::Binary(_)) => {
                let is_estimate = self.is_uncertain && from_map.has_text();
                mapped.collation.is_none() || self.charset == from_map.charset || is_estimate
            }
            (K::Uuid | K::Inet6, K::Binary(16))
            | (K::Inet4, K::Binary(4))
            | (K::Vector, K::Binary(0)) => true,
            // The dictionary shows characters outside the basic plane as question marks.
            (K::Enum(own), K::Enum(labels)) | (K::Set(own), K::Set(labels)) => {
                !has_labels || own.len() == labels.len()
            }
            // Only a map with column names is trusted to tell a point from other geometries.
            (K::Geometry { .. }, K::Geometry { .. }) => {
                mapped.name.is_none() || self.kind == from_map.kind
            }
            (own, other) => own == other,
        };
        let kind = if has_labels { &from_map.kind } else { &self.kind };
        let has_logged_collation = mapped.collation.is_some();
        let charset = if self.is_uncertain && has_logged_collation {
            &from_map.charset
        } else {
            &self.charset
        };
        let kind = kind.clone();
        let charset = charset.clone();
        fits.then(|| Self { kind, charset, is_nullable: from_map.is_nullable, ..self.clone() })
    }
}

/// A table's definition: its key and its columns, in the order in which row events store them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Definition {
    /// The table's id, which survives renames. `None` in definitions read from the data dictionary
    /// or stored by release 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
    pub(crate) columns: Vec<Column>,
    /// The column names of the primary key or, if there is none, of a unique key on `NOT NULL`
    /// columns.
    pub(crate) key: Vec<String>,
    /// Whether the key's index cannot order rows, because it covers only a prefix of a column or
    /// mixes sort directions.
    pub(crate) has_prefix_key: bool,
    /// For a system-versioned table, the name of the column that stores when a row version stopped
    /// being current.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) row_end: Option<String>,
    /// The ids of the columns that logged statements dropped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) dropped_columns: Vec<String>,
    /// The former names of dropped or renamed columns, in lower case. A name is listed only while
    /// no column uses it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) vacant_names: Vec<String>,
    /// The ids of columns that remain excluded or masked for now, although the settings no longer
    /// require it.
    ///
    /// DDL that the connector has not read yet may rename such a column to a name that the new
    /// settings do exclude or mask. The column is revealed once that DDL has been read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) withheld: Vec<String>,
    /// The ids of the columns that the connector's settings exclude or mask.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) restricted: Vec<String>,
    /// The columns that unlogged DDL may have renamed from an excluded or masked column. Maps each
    /// such column's id to the ids of the excluded or masked columns that it could be.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub(crate) suspects: std::collections::BTreeMap<String, Vec<String>>,
    /// The name that this table had before another table replaced it. Column exclusions and masks
    /// for that name still apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) former_name: Option<String>,
    /// Whether the column names and their order are unverified, because they could not be traced
    /// through the logged DDL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_untraced: bool,
    /// The table's default character set, which new text columns inherit. Empty if it is unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) charset: String,
    /// The foreign keys whose actions change this table's rows without row events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) foreign_keys: Vec<ForeignKey>,
    /// Whether `foreign_keys` was read from the data dictionary. MariaDB does not show the keys of
    /// a locked table.
    #[serde(skip)]
    pub(crate) has_listed_keys: bool,
}

impl Definition {
    /// Lists the columns that are not internal to the server.
    pub(crate) fn visible(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| !column.is_hidden)
    }

    /// Marks the type of every column as possibly inaccurate.
    pub(crate) fn uncertain(mut self) -> Self {
        self.columns.iter_mut().for_each(Column::doubt);
        self
    }

    /// Returns true if this definition knows every column's type well enough to decode the row
    /// events after `map`, a table map event without column names.
    pub(crate) fn decodes(&self, map: &TableMap) -> bool {
        self.columns
            .iter()
            .zip(&map.columns)
            .all(|(own, mapped)| own.is_hidden || own.decodes(mapped))
    }

    /// Returns true if `map` has a date or time column in the old storage format whose fractional
    /// precision is unknown. Its rows then cannot be decoded.
    pub(crate) fn lacks_digits_for(&self, map: &TableMap) -> bool {
        let mut pairs = self.columns.iter().zip(&map.columns);
        pairs.any(|(own, mapped)| mapped.storage.is_old_temporal() && !own.decodes(mapped))
    }

    /// Returns true if MariaDB versions the table by transaction id. The server logs every write to
    /// such a table as a statement.
    pub(crate) fn is_versioned_by_transaction(&self) -> bool {
        let row_end = self.row_end.as_ref().and_then(|name| self.index_of(name));
        row_end.is_some_and(|index| matches!(self.columns[index].kind, Kind::Int { .. }))
    }

    /// Adds the hidden `row_start` and `row_end` columns that MariaDB creates for a
    /// system-versioned table that does not declare them.
    pub(crate) fn add_implicit_period(&mut self) {
        let hidden = |name| Column { is_hidden: true, ..Column::new(name, Kind::Timestamp(6)) };
        let end = self.visible().count();
        self.columns.splice(end..end, ["row_start", "row_end"].map(hidden));
        self.row_end = Some("row_end".to_owned());
    }

    /// Removes system versioning from this definition: clears `row_end`, and drops the hidden
    /// `row_start` and `row_end` columns.
    pub(super) fn remove_period(&mut self) {
        self.columns.retain(|column| !column.is_hidden || column.name.starts_with(ROW_HASH));
        self.row_end = None;
    }

    pub(crate) fn index_of(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name == name)
    }

    pub(crate) fn key_indexes(&self) -> Vec<usize> {
        self.key.iter().filter_map(|name| self.index_of(name)).collect()
    }

    /// Builds the table definition for the row events that follow a table map event.
    ///
    /// If the map has column names, they are used, and `known` supplies the missing details.
    /// Otherwise `known` must be the exact definition at this position and must match the map.
    /// Returns `None` if it does not.
    pub(crate) fn of_map(
        map: &TableMap,
        known: Option<&Self>,
        charsets: &Charsets,
    ) -> Option<Self> {
        let from_map = map.columns.iter().map(|mapped| Column::of(mapped, charsets));
        let from_map = from_map.collect::<Option<Vec<_>>>()?.into_iter().zip(&map.columns);
        if !map.has_names() {
            let known = known.filter(|known| known.columns.len() == map.columns.len())?;
            let columns = known
                .columns
                .iter()
                .zip(from_map)
                .map(|(own, (from_map, mapped))| own.confirmed_by_map(&from_map, mapped));
            return Some(Self { columns: columns.collect::<Option<_>>()?, ..known.clone() });
        }

        let column = |(from_map, mapped): (Column, &MappedColumn)| {
            let mut columns = known.iter().flat_map(|known| &known.columns);
            let own = columns.find(|own| is_same_name(&own.name, &from_map.name));
            let own = own.and_then(|own| own.confirmed_by_map(&from_map, mapped));
            // A known column that fits keeps its details, but takes the map's spelling of its name.
            own.map_or(from_map.clone(), |own| Column { name: from_map.name, ..own })
        };
        // The caller restores the ids and the column history from `known`, with `adopt`.
        // That does not restore `has_prefix_key` or `is_untraced`, which stay false.
        let mut definition = Self { columns: from_map.map(column).collect(), ..Self::default() };
        definition.row_end = known
            .and_then(|known| known.row_end.clone())
            .filter(|end| definition.index_of(end).is_some());
        let names = map.key.iter().map(|index| &definition.columns[*index].name);
        definition.key =
            names.filter(|name| Some(*name) != definition.row_end.as_ref()).cloned().collect();
        Some(definition)
    }
}
