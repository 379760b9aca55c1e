//! The types of a table's fields, and the reading and rebuilding of stored documents. No I/O.
//!
//! A *document* is a row as a JSON object, with one *field* for each column that the sink receives. A column
//! has a `LogicalType`, which is its meaning in the source, and a `SimpleType`, which is the conversion that
//! `format: simple` applies to the trail's value. Together they decide the `FieldType` that a store sees.

use std::borrow::Cow;
use std::collections::HashMap;

use highwater_cdc::rules::events::SimpleType;
use highwater_cdc::schema::described_types::{DescribedType, DescribedTypes};
use highwater_cdc::schema::{LogicalType, is_excluded};
use highwater_connector::text::row_data;
use highwater_connector::{Column, Dialect, JsonScanner, TableDescription};
use serde_json::value::RawValue;
use serde_json::{Number, Value};

use super::{Field, FieldType};

pub(super) const NULL: &str = "null";

/// Returns the columns that a sink receives.
pub(super) fn delivered_columns(description: &TableDescription) -> Vec<Column> {
    let columns = description.columns.iter();
    columns.filter(|column| !is_excluded(&description.identity, column)).cloned().collect()
}

/// Returns the members of a table's documents.
pub fn fields_of(description: &TableDescription) -> Vec<Field> {
    let types = DescribedTypes::of(description);
    let columns = delivered_columns(description);
    columns.into_iter().map(|column| field_of(&types.column(&column), column)).collect()
}

fn field_of(described: &DescribedType, column: Column) -> Field {
    let simple = SimpleType::of(described);
    let kind = match &simple {
        SimpleType::Array(element) => type_of_logical(element),
        SimpleType::Number => type_of_logical(&described.logical),
        SimpleType::Json => FieldType::Json,
        SimpleType::Timestamp => FieldType::Timestamp,
        SimpleType::Binary => FieldType::Binary,
        SimpleType::Text | SimpleType::ZonedTime => type_of_unconverted(described, &column),
    };
    let is_array = matches!(simple, SimpleType::Array(_));
    let is_reversible = is_reversible(described, &simple);
    Field {
        name: column.name,
        kind,
        is_array,
        is_key: column.key,
        members: Vec::new(),
        is_reversible,
    }
}

/// Returns true if `verify` can recover the source's text from a stored value.
///
/// It cannot for an array of JSON values, or for an offset other than UTC, of which the sources have
/// several spellings. PostgreSQL and MySQL send their timestamps in UTC.
fn is_reversible(described: &DescribedType, simple: &SimpleType) -> bool {
    match simple {
        SimpleType::ZonedTime | SimpleType::Array(LogicalType::ZonedTime | LogicalType::Json) => {
            false
        }
        SimpleType::Timestamp
            if matches!(described.logical, LogicalType::ZonedTimestamp { .. }) =>
        {
            matches!(described.dialect, Dialect::Postgres | Dialect::MySql)
        }
        _ => true,
    }
}

const fn type_of_logical(logical: &LogicalType) -> FieldType {
    use LogicalType as T;

    match logical {
        T::Boolean => FieldType::Boolean,
        T::Int8 | T::Int16 | T::Int32 | T::Int64 | T::Year => FieldType::Integer,
        T::Float32 | T::Float64 => FieldType::Float,
        T::Decimal { .. } | T::VariableDecimal => FieldType::Decimal,
        T::Uuid => FieldType::Uuid,
        T::Date => FieldType::Date,
        T::Timestamp { .. } | T::ZonedTimestamp { .. } => FieldType::Timestamp,
        T::Json => FieldType::Json,
        _ => FieldType::Text,
    }
}

/// Returns the type of a value that keeps the trail's string or boolean.
fn type_of_unconverted(described: &DescribedType, column: &Column) -> FieldType {
    match &described.logical {
        // The value stays as the trail has it, so only the trail's own booleans are JSON booleans.
        _ if column.json_type == "boolean" => FieldType::Boolean,
        _ if described.is_wide_integer() => FieldType::BigInteger,
        LogicalType::Int64 => FieldType::BigInteger,
        LogicalType::PreciseInteger { .. } => FieldType::Decimal,
        LogicalType::Binary => FieldType::Binary,
        LogicalType::Boolean => FieldType::Text,
        other => type_of_logical(other),
    }
}

/// Returns the content of a JSON string, or the text of another JSON value.
pub fn text_of(json: &str) -> Option<Cow<'_, str>> {
    match json.strip_prefix('"') {
        // A string without escapes needs no copy.
        Some(rest) if !rest.contains('\\') => rest.strip_suffix('"').map(Cow::Borrowed),
        Some(_) => {
            let mut input = JsonScanner(json);
            let text = input.string::<_, String>()?;
            input.0.is_empty().then_some(text)
        }
        None => Some(Cow::Borrowed(json)),
    }
}

/// The members of a document. Their text is never converted, so no digit changes.
pub struct Members<'a>(HashMap<String, &'a RawValue>);

impl<'a> Members<'a> {
    /// Returns `None` unless the text is a JSON object.
    pub fn parse(document: &'a str) -> Option<Self> {
        serde_json::from_str(document).ok().map(Self)
    }

    /// Returns a member's JSON.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        self.0.get(name).copied().map(RawValue::get)
    }
}

/// Writes a document, given the JSON of each field. A field without one is left out.
pub(super) fn document_of(
    fields: &[Field],
    values: impl Iterator<Item = Option<impl AsRef<str>>>,
) -> String {
    let mut members = Vec::with_capacity(fields.len());
    for (field, json) in fields.iter().zip(values) {
        if let Some(json) = json {
            members.push(format!("{}:{}", Value::from(field.name.as_str()), json.as_ref()));
        }
    }
    format!("{{{}}}", members.join(","))
}

/// Returns a document without some of its fields, or `None` unless it is an object.
pub(super) fn without(fields: &[Field], document: &str, names: &[String]) -> Option<String> {
    let members = Members::parse(document)?;
    let values =
        fields.iter().map(|it| members.get(&it.name).filter(|_| !names.contains(&it.name)));
    Some(document_of(fields, values))
}

/// Returns a document's key as `id=7`, marked as row data.
pub fn key_label(fields: &[Field], document: &str) -> String {
    let members = Members::parse(document);
    let mut pairs = Vec::new();
    for Field { name, .. } in fields.iter().filter(|field| field.is_key) {
        let json = members.as_ref().and_then(|it| it.get(name)).unwrap_or(NULL);
        pairs.push(format!("{name}={json}"));
    }
    row_data(format_args!("{:.200}", pairs.join(", ")))
}

/// Returns a stored value under its column's new type. If that needs the source, the value is null until
/// the table has been read again.
pub(super) fn retyped<'a>(json: &'a str, old: &Field, new: &Field) -> Cow<'a, str> {
    use FieldType::{BigInteger, Decimal, Float, Integer, Text};

    if json == NULL || old.has_type_of(new) {
        return json.into();
    }
    let text = if old.is_array || new.is_array { None } else { text_of(json) };
    match (new.kind, text) {
        (BigInteger | Decimal | Text, Some(text)) => Value::from(text).to_string().into(),
        (Integer | Float, Some(text)) if text.parse::<Number>().is_ok() => text,
        _ => NULL.into(),
    }
}
