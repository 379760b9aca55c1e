//! The types of a table's fields, and the reading and rebuilding of stored documents. No I/O.
//!
//! A *document* is a row as a JSON object, with one *field* for each column that the sink receives. Its values
//! are those of `format: simple`.

use std::borrow::Cow;
use std::collections::HashMap;

use highwater_cdc::rules::events::JsonForm;
use highwater_cdc::schema::described_types::{DescribedType, DescribedTypes};
use highwater_cdc::schema::is_excluded;
use highwater_connector::text::row_data;
use highwater_connector::{Column, JsonScanner, TableDescription};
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
    let JsonForm { kind, is_array, is_reversible, .. } = JsonForm::of(described, &column);
    Field {
        name: column.name,
        kind,
        is_array,
        is_key: column.key,
        members: Vec::new(),
        is_reversible,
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
