//! The columns and the key of a table, from the dictionary or from a table map.

use serde::{Deserialize, Serialize};

use crate::binlog::charset::Charsets;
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
    /// A binary type, with the size of a `BINARY` column, or 0 for other types.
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
            rest.strip_prefix('(').and_then(|it| it.split(')').next()).unwrap_or_default();
        let number =
            |nth: usize| arguments.split(',').nth(nth).and_then(|it| it.parse().ok()).unwrap_or(0);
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

    /// Returns the type as far as a table map shows it.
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
            S::Time { digits } => Self::Time(digits),
            S::DateTime { digits } => Self::DateTime(digits),
            S::Timestamp { digits } => Self::Timestamp(digits),
            S::OldTime => Self::Time(0),
            S::OldDateTime => Self::DateTime(0),
            S::OldTimestamp => Self::Timestamp(0),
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

    /// Returns an SQL type for a column that the dictionary does not have.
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

    /// Returns true if every value of this type reads the same after a change to `new`.
    fn is_kept_by(&self, new: &Self) -> bool {
        match (self, new) {
            // Outside strict mode a narrowing change cuts values.
            (Self::Int { bytes, is_unsigned }, Self::Int { bytes: wider, is_unsigned: stays }) => {
                (is_unsigned == stays && bytes <= wider) || (*is_unsigned && bytes < wider)
            }
            (
                Self::Decimal { precision, scale },
                Self::Decimal { precision: wider, scale: same },
            ) => precision <= wider && scale == same,
            (Self::Text(length), Self::Text(longer)) => length <= longer,
            (Self::Enum(labels), Self::Enum(more)) => labels.iter().all(|it| more.contains(it)),
            (Self::Set(labels), Self::Set(more)) => more.starts_with(labels),
            _ => self == new,
        }
    }
}

/// Returns the quoted strings in the dictionary's text.
pub(crate) fn literals(text: &str) -> Vec<String> {
    let (mut letters, mut found) = (text.chars().peekable(), Vec::new());
    while letters.any(|letter| letter == '\'') {
        let letter = || match letters.next()? {
            '\'' => letters.next_if_eq(&'\''),
            '\\' => letters.next().map(|it| match it {
                '0' => '\0',
                'n' => '\n',
                'r' => '\r',
                other => other,
            }),
            other => Some(other),
        };
        found.push(std::iter::from_fn(letter).collect());
    }
    found
}

/// One column of a row image.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// The type as the server spells it.
    pub(crate) sql_type: String,
    /// The name of the column's character set. Empty for a column without text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) charset: String,
    pub(crate) is_nullable: bool,
    /// A constant default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) default: Option<String>,
    /// Whether the column is internal to the server. Such a column is in row events, but not in
    /// records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_hidden: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_auto_increment: bool,
}

impl Column {
    pub(crate) fn new(name: &str, kind: Kind) -> Self {
        let (name, sql_type, charset) = (name.to_owned(), kind.sql(), String::new());
        Self {
            name,
            kind,
            sql_type,
            charset,
            is_nullable: false,
            default: None,
            is_hidden: false,
            is_auto_increment: false,
        }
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
            ..Self::new(name, Kind::of(mapped, charset, labels))
        })
    }

    /// Returns this column with the details from a table map, or `None` if the map contradicts the
    /// column. `seen` is the column as the map alone describes it.
    fn confirmed(&self, seen: &Self, mapped: &MappedColumn) -> Option<Self> {
        use Kind as K;
        let has_labels = mapped.labels.is_some();
        let fits = match (&self.kind, &seen.kind) {
            (K::Int { bytes, is_unsigned }, K::Int { bytes: size, .. }) => {
                bytes == size && mapped.is_unsigned.is_none_or(|it| it == *is_unsigned)
            }
            (K::Text(_), K::Text(_) | K::Binary(_)) => {
                mapped.collation.is_none() || self.charset == seen.charset
            }
            (K::Uuid | K::Inet6, K::Binary(16))
            | (K::Inet4, K::Binary(4))
            | (K::Vector, K::Binary(0)) => true,
            // The dictionary shows characters outside the basic plane as question marks.
            (K::Enum(own), K::Enum(labels)) | (K::Set(own), K::Set(labels)) => {
                !has_labels || own.len() == labels.len()
            }
            (K::Geometry { .. }, K::Geometry { .. }) => {
                mapped.name.is_none() || self.kind == seen.kind
            }
            (own, other) => own == other,
        };
        let kind = if has_labels { &seen.kind } else { &self.kind };
        fits.then(|| Self { kind: kind.clone(), is_nullable: seen.is_nullable, ..self.clone() })
    }
}

/// The columns of a table in the order of its row images.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) columns: Vec<Column>,
    /// The names of the primary key's columns, or those of a unique key without NULL.
    pub(crate) key: Vec<String>,
    /// Whether the key's index cannot order rows, because it covers only a prefix of a column or
    /// mixes sort directions.
    pub(crate) has_prefix_key: bool,
    /// In a system-versioned table, the column with the time at which a row became history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) row_end: Option<String>,
}

impl Definition {
    pub(crate) fn index_of(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name == name)
    }

    pub(crate) fn key_indexes(&self) -> Vec<usize> {
        self.key.iter().filter_map(|name| self.index_of(name)).collect()
    }

    /// Builds the definition of the rows that follow a table map. Column names come from the map if
    /// it has them, and `known` adds what the map lacks. Otherwise `known` must be the definition
    /// in force and must match the map, or the result is `None`.
    pub(crate) fn of_map(
        map: &TableMap,
        known: Option<&Self>,
        charsets: &Charsets,
    ) -> Option<Self> {
        let seen = map.columns.iter().map(|mapped| Column::of(mapped, charsets));
        let seen = seen.collect::<Option<Vec<_>>>()?.into_iter().zip(&map.columns);
        if !map.has_names() {
            let known = known.filter(|it| it.columns.len() == map.columns.len())?;
            let columns = known
                .columns
                .iter()
                .zip(seen)
                .map(|(own, (seen, mapped))| own.confirmed(&seen, mapped));
            return Some(Self { columns: columns.collect::<Option<_>>()?, ..known.clone() });
        }
        let column = |(seen, mapped): (Column, &MappedColumn)| {
            let own = known.and_then(|it| it.columns.get(it.index_of(&seen.name)?));
            own.and_then(|own| own.confirmed(&seen, mapped)).unwrap_or(seen)
        };
        let mut definition = Self { columns: seen.map(column).collect(), ..Self::default() };
        definition.row_end =
            known.and_then(|it| it.row_end.clone()).filter(|it| definition.index_of(it).is_some());
        let names = map.key.iter().map(|index| &definition.columns[*index].name);
        definition.key =
            names.filter(|name| Some(*name) != definition.row_end.as_ref()).cloned().collect();
        Some(definition)
    }

    /// Returns the definition before these columns were added, if it has them all.
    pub(crate) fn without(mut self, added: &[String]) -> Option<Self> {
        for name in added.iter().map(|name| name.to_lowercase()) {
            let at = self.columns.iter().position(|column| column.name.to_lowercase() == name)?;
            if self.key.contains(&self.columns.remove(at).name) {
                self.key.clear();
            }
        }
        Some(self)
    }

    /// Returns why consumers' copies are stale after a change to `new`, if they are. `is_strict` is
    /// false if the statement may have replaced values that did not fit.
    pub(crate) fn invalidated_by(&self, new: &Self, is_strict: bool) -> Option<String> {
        let successor = |(at, old): (usize, &Column)| {
            let renamed = || new.columns.get(at).filter(|it| self.index_of(&it.name).is_none());
            new.index_of(&old.name).map(|at| &new.columns[at]).or_else(renamed)
        };
        let is_kept = |old: &Column, new: &Column| {
            let fits = (new.is_nullable || !old.is_nullable)
                && [&*old.charset, "utf8mb4"].contains(&&*new.charset);
            // CHAR drops trailing spaces, and AUTO_INCREMENT replaces zero and NULL.
            let rewrites = |it: &Column| (it.sql_type.starts_with("char"), it.is_auto_increment);
            let (was, is) = (rewrites(old), rewrites(new));
            old.kind.is_kept_by(&new.kind) && (is_strict || fits) && was.0 >= is.0 && was.1 >= is.1
        };
        let converted = self
            .columns
            .iter()
            .enumerate()
            .find(|old| successor(*old).is_some_and(|new| !is_kept(old.1, new)));
        let is_renamed =
            || self.columns.len() == new.columns.len() && self.key_indexes() == new.key_indexes();
        match converted {
            Some((_, column)) => {
                Some(format!("column {} was converted to another type", column.name))
            }
            None => (self.key != new.key && !is_renamed()).then(|| "its key changed".to_owned()),
        }
    }
}
