//! Table schemas and column types.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "Value", into = "Value")]
pub(crate) enum Type {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal {
        precision: u32,
        scale: u32,
    },
    Date,
    Time,
    Timestamp,
    Timestamptz,
    String,
    Uuid,
    Fixed(u32),
    Binary,
    /// A nested or unknown type that another writer added.
    Other(Value),
}

static SIMPLE_TYPES: [(&str, Type); 12] = [
    ("boolean", Type::Boolean),
    ("int", Type::Int),
    ("long", Type::Long),
    ("float", Type::Float),
    ("double", Type::Double),
    ("date", Type::Date),
    ("time", Type::Time),
    ("timestamp", Type::Timestamp),
    ("timestamptz", Type::Timestamptz),
    ("string", Type::String),
    ("uuid", Type::Uuid),
    ("binary", Type::Binary),
];

impl Type {
    /// Returns whether files with this type can be read as `wider`.
    pub(crate) fn widens_to(&self, wider: &Self) -> bool {
        match (self, wider) {
            (Self::Int, Self::Long) | (Self::Float, Self::Double) => true,
            (
                Self::Decimal { precision, scale },
                Self::Decimal { precision: new_precision, scale: new_scale },
            ) => precision <= new_precision && scale == new_scale,
            _ => self == wider,
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        if let Some(arguments) = text.strip_prefix("decimal(") {
            let (precision, scale) = arguments.strip_suffix(')')?.split_once(',')?;
            let precision = precision.trim().parse().ok()?;
            let scale = scale.trim().parse().ok()?;
            let is_valid = (1..=38).contains(&precision) && scale <= precision;
            return is_valid.then_some(Self::Decimal { precision, scale });
        }
        if let Some(length) = text.strip_prefix("fixed[") {
            return length.strip_suffix(']')?.trim().parse().ok().map(Self::Fixed);
        }
        SIMPLE_TYPES.iter().find(|(name, _)| *name == text).map(|(_, kind)| kind.clone())
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal { precision, scale } => write!(f, "decimal({precision}, {scale})"),
            Self::Fixed(length) => write!(f, "fixed[{length}]"),
            Self::Other(json) => json.fmt(f),
            simple => {
                let entry = SIMPLE_TYPES.iter().find(|(_, kind)| kind == simple);
                f.write_str(entry.map_or("", |(name, _)| name))
            }
        }
    }
}

impl From<Value> for Type {
    fn from(json: Value) -> Self {
        json.as_str().and_then(Self::parse).unwrap_or(Self::Other(json))
    }
}

impl From<Type> for Value {
    fn from(kind: Type) -> Self {
        match kind {
            Type::Other(json) => json,
            primitive => primitive.to_string().into(),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Field {
    pub(crate) id: i32,
    pub(crate) name: String,
    pub(crate) required: bool,
    #[serde(rename = "type")]
    pub(crate) kind: Type,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) doc: Option<String>,
    #[serde(flatten)]
    pub(crate) other: Map<String, Value>,
}

impl Field {
    pub(crate) fn new(id: i32, name: impl Into<String>, kind: Type, required: bool) -> Self {
        Self { id, name: name.into(), required, kind, doc: None, other: Map::new() }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(tag = "type", rename = "struct", rename_all = "kebab-case")]
pub(crate) struct Schema {
    pub(crate) schema_id: i32,
    pub(crate) fields: Vec<Field>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) identifier_field_ids: Vec<i32>,
}

impl Schema {
    pub(crate) fn field(&self, id: i32) -> Option<&Field> {
        self.fields.iter().find(|field| field.id == id)
    }

    pub(crate) fn field_named(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.name == name)
    }

    pub(crate) fn highest_field_id(&self) -> i32 {
        self.fields.iter().map(|field| field.id).max().unwrap_or(0)
    }

    /// Compares two schemas as catalogs do: without their ids or the order of the key's fields.
    pub(super) fn is_equivalent(&self, other: &Self) -> bool {
        self.fields == other.fields
            && self.identifier_field_ids.len() == other.identifier_field_ids.len()
            && self.identifier_field_ids.iter().all(|id| other.identifier_field_ids.contains(id))
    }

    /// Numbers the fields from 1, as a REST catalog does for a new table.
    pub(crate) fn renumbered(&self) -> Self {
        let numbered = || (1..).zip(&self.fields);
        let new_id = |old: &i32| numbered().find(|(_, field)| field.id == *old).map(|(id, _)| id);
        Self {
            schema_id: 0,
            fields: numbered().map(|(id, field)| Field { id, ..field.clone() }).collect(),
            identifier_field_ids: self.identifier_field_ids.iter().filter_map(new_id).collect(),
        }
    }
}
