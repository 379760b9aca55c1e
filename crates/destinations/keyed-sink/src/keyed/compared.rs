//! Turns a stored document back into the source's text, which `verify` compares. No I/O.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_verify::EMBEDDED_JSON;
use serde_json::Value;

use super::document::{Members, NULL, text_of};
use super::{Field, FieldType};

/// Returns the PostgreSQL type whose text [`compared_row`] gives, or `None` if the source's text cannot
/// be recovered.
pub(super) const fn compared_type(field: &Field) -> Option<&'static str> {
    match field.kind {
        // A field with nested rows is no column.
        _ if !field.is_reversible || !field.members.is_empty() => None,
        FieldType::Json => Some(EMBEDDED_JSON),
        FieldType::Binary => Some("bytea"),
        _ => Some("text"),
    }
}

/// Returns the text of each field, or `None` unless the document is an object.
pub(super) fn compared_row(fields: &[Field], document: &str) -> Option<Vec<Option<String>>> {
    let members = Members::parse(document)?;
    Some(fields.iter().map(|field| compared_text(field, members.get(&field.name)?)).collect())
}

pub(super) fn compared_text(field: &Field, json: &str) -> Option<String> {
    if json == NULL {
        return None;
    }
    if field.kind == FieldType::Json {
        return Some(json.to_owned());
    }

    if field.is_array
        && let Ok(array @ Value::Array(_)) = serde_json::from_str::<Value>(json)
    {
        return Some(element_text(field.kind, &array));
    }
    Some(scalar_text(field.kind, text_of(json).as_deref().unwrap_or(json)))
}

fn scalar_text(kind: FieldType, text: &str) -> String {
    match kind {
        FieldType::Timestamp => text.replacen('T', " ", 1).replace('Z', "+00"),
        FieldType::Binary => match STANDARD.decode(text) {
            Ok(bytes) => format!("\\x{}", base16ct::lower::encode_string(&bytes)),
            Err(_) => text.to_owned(),
        },
        _ => text.to_owned(),
    }
}

/// Returns the text that PostgreSQL prints for an array, or for one of its elements.
fn element_text(kind: FieldType, value: &Value) -> String {
    match value {
        Value::Null => "NULL".to_owned(),
        Value::Bool(flag) => if *flag { "t" } else { "f" }.to_owned(),
        Value::String(text) => quoted(scalar_text(kind, text)),
        Value::Array(items) => {
            let texts: Vec<_> = items.iter().map(|item| element_text(kind, item)).collect();
            format!("{{{}}}", texts.join(","))
        }
        Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

fn quoted(element: String) -> String {
    const SPECIAL: &str = "{},\"\\ \t\n\r\x0b\x0c";

    let is_ambiguous = element.is_empty() || element.eq_ignore_ascii_case("null");
    if is_ambiguous || element.contains(|letter: char| SPECIAL.contains(letter)) {
        return format!("\"{}\"", element.replace('\\', "\\\\").replace('"', "\\\""));
    }
    element
}

#[cfg(test)]
mod tests {
    use highwater_cdc::rules::events::JsonForm;
    use highwater_cdc::schema::described_types::DescribedType;
    use highwater_connector::{Column, TableDescription};

    use super::*;
    use crate::keyed::fields_of;

    #[test]
    fn a_typed_value_gives_back_the_text_of_postgresql() {
        for (source_type, text) in [
            ("bigint", "9007199254740993"),
            ("bytea", r"\x00ff"),
            ("jsonb", r#"{"a": [1.50, "b"]}"#),
            ("timestamp with time zone", "2024-02-29 13:14:15.5+00"),
            ("timestamp with time zone", "infinity"),
            ("timestamp with time zone[]", r#"{"2024-02-29 13:14:15+00"}"#),
            ("boolean[]", "{t,f,NULL}"),
            ("integer[]", "{{1,2},{3,4}}"),
            ("integer[]", "[0:1]={7,8}"),
            ("text[]", r#"{a,"","null","b c","\"\\",é}"#),
        ] {
            let column = Column {
                name: "c".to_owned(),
                source_type: source_type.to_owned(),
                type_id: "1".to_owned(),
                ..Column::default()
            };
            let table = TableDescription { columns: vec![column], ..TableDescription::default() };
            let mut json = String::new();
            let column = &table.columns[0];
            JsonForm::of(&DescribedType::of(&table, column), column)
                .write(&Value::from(text).to_string(), &mut json);

            let row = compared_row(&fields_of(&table), &format!(r#"{{"c":{json}}}"#));
            assert_eq!(row, Some(vec![Some(text.to_owned())]), "{json}");
        }
    }
}
