//! Converts a record's value into the body of a write request, which maps column names to strings.
//! This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::*;
use highwater_connector::{Config, Decimal, Logical, Problem, Schema, SchemaAndValue, Type, Value};
use serde::Deserialize;
use serde_json::{Map, Value as Json};

use super::keys;
use super::write::ID_HEADER;
use crate::clock::Second;
use crate::keys::{choice, ensure};

/// ServiceNow system fields that the sink does not send by default. If a write set a row's
/// timestamps, connectors that poll the table by timestamp could miss the change.
const RESERVED: [&str; 7] = [
    "sys_id",
    "sys_created_on",
    "sys_updated_on",
    "sys_mod_count",
    "sys_created_by",
    "sys_updated_by",
    ID_HEADER,
];

pub(super) type Body = BTreeMap<String, String>;
pub(super) type Fields = Map<String, Json>;

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Nulls {
    Omit,
    Clear,
    Reject,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Nested {
    Reject,
    Flatten,
    Stringify,
}

#[derive(Debug)]
pub(super) struct Mapping {
    renames: BTreeMap<String, String>,
    allowed: BTreeSet<String>,
    /// The fields that are never sent: those in `snow.sink.field.denylist`, and the ServiceNow
    /// system fields that are not in `snow.sink.field.allowlist`.
    denied: BTreeSet<String>,
    nulls: Nulls,
    nested: Nested,
    delimiter: String,
}

impl Mapping {
    pub(super) fn read(config: &Config) -> Result<Self, Problem> {
        let set = |key| BTreeSet::from_iter(config.list(key).into_iter().map(str::to_owned));
        let allowed = set(keys::ALLOWLIST);
        let mut denied = set(keys::DENYLIST);
        ensure(
            allowed.is_empty() || denied.is_empty(),
            keys::DENYLIST,
            "cannot be combined with snow.sink.field.allowlist",
        )?;
        let control_fields = [keys::OPERATION_HEADER, keys::TABLE_HEADER, keys::ID_VALUE_FIELD]
            .map(|it| config.text(it).trim());
        denied.extend(
            RESERVED
                .into_iter()
                .chain(control_fields)
                .filter(|it| !allowed.contains(*it))
                .map(Into::into),
        );
        let rename = |item: &str| {
            item.split_once(':').map(|(from, to)| (from.trim().into(), to.trim().into()))
        };
        let renames = config.list(keys::RENAME).into_iter().map(rename).collect::<Option<_>>();
        Ok(Self {
            renames: renames.ok_or_else(|| {
                Problem::new(keys::RENAME, "must contain items of the form from:to")
            })?,
            allowed,
            denied,
            nulls: choice(config, keys::NULLS)?,
            nested: choice(config, keys::NESTED)?,
            delimiter: config.text(keys::DELIMITER).to_owned(),
        })
    }

    /// Returns the column that a field is written to.
    pub(super) fn column<'a>(&'a self, field: &'a String) -> &'a String {
        self.renames.get(field).unwrap_or(field)
    }

    pub(super) fn is_allowlisted(&self, column: &str) -> bool {
        self.allowed.contains(column)
    }

    pub(super) fn body(&self, fields: &Fields) -> Result<Body, String> {
        let mut body = Body::new();
        for (name, value) in fields {
            let name = self.column(name);
            if self.allowed.is_empty() || self.allowed.contains(name) {
                self.put(name, value, &mut body)?;
            }
        }
        Ok(body)
    }

    fn put(&self, name: &str, value: &Json, body: &mut Body) -> Result<(), String> {
        let text = match (value, self.nulls, self.nested) {
            _ if self.denied.contains(name) => return Ok(()),
            (Json::Null, Nulls::Omit, _) => return Ok(()),
            (Json::Null, Nulls::Clear, _) => String::new(),
            (Json::Null, Nulls::Reject, _) => return Err(format!("field {name:.80} is null")),
            (Json::String(text), ..) => text.clone(),
            (Json::Bool(_) | Json::Number(_), ..) | (_, _, Nested::Stringify) => value.to_string(),
            (Json::Object(parts), _, Nested::Flatten) => {
                let put = |(part, it): (&String, _)| {
                    self.put(&[name, part].join(&self.delimiter), it, body)
                };
                return parts.iter().try_for_each(put);
            }
            _ => return Err(format!("field {name:.80} is nested; see snow.sink.nested.behavior")),
        };
        let before = body.insert(name.to_owned(), text);
        before.map_or(Ok(()), |_| Err(format!("two fields map to column {name:.80}")))
    }
}

/// Returns a key, value or header as text, if it is a string or UTF-8 bytes.
pub(super) fn text(value: &Value) -> Option<&str> {
    match value {
        Value::String(text) => Some(text),
        Value::Bytes(bytes) => str::from_utf8(bytes).ok(),
        _ => None,
    }
}

/// Returns the fields of a struct, a map, or a string that contains a JSON object.
pub(super) fn fields(SchemaAndValue { schema, value }: &SchemaAndValue) -> Option<Fields> {
    let parsed = text(value).map(|text| serde_json::from_str(text).unwrap_or_default());
    let Json::Object(fields) = parsed.unwrap_or_else(|| json(value, schema.as_ref())) else {
        return None;
    };
    Some(fields)
}

fn json(value: &Value, schema: Option<&Schema>) -> Json {
    let number = |text: String| text.parse().map_or(Json::String(text), Json::Number);
    let item = |item| match schema.map(Schema::kind) {
        Some(Type::Array(schema) | Type::Map(_, schema)) => json(item, schema.as_ref()),
        _ => json(item, None),
    };
    let name = |key| text(key).map_or_else(|| json(key, None).to_string(), str::to_owned);
    match value {
        Value::Null => Json::Null,
        Value::Boolean(value) => (*value).into(),
        Value::Int8(value) => (*value).into(),
        Value::Int16(value) => (*value).into(),
        Value::Int32(value) => (*value).into(),
        Value::Int64(value) => (*value).into(),
        Value::Float32(value) => number(value.to_string()),
        Value::Float64(value) => number(value.to_string()),
        Value::Decimal(value) => number(without_exponent(value)),
        Value::String(text) => (&**text).into(),
        Value::Bytes(bytes) => BASE64_STANDARD.encode(bytes).into(),
        Value::Moment(millis) => format_time(*millis, schema.and_then(Logical::of)).into(),
        Value::Array(items) => items.iter().map(item).collect(),
        Value::Map(entries) => {
            entries.iter().map(|(key, value)| (name(key), item(value))).collect()
        }
        Value::Struct(row) => {
            row.entries().map(|(it, value)| (&*it.name, json(value, Some(&it.schema)))).collect()
        }
    }
}

fn format_time(millis: i64, logical: Option<Logical>) -> String {
    let text = Second(millis.div_euclid(1000)).to_string();
    match (logical, text.split_once(' ')) {
        (Some(Logical::Date), Some((part, _))) | (Some(Logical::Time), Some((_, part))) => {
            part.to_owned()
        }
        _ => text,
    }
}

fn without_exponent(decimal: &Decimal) -> String {
    // A negative scale is expanded to trailing zeros. A scale above 255 keeps the default format.
    let Ok(places @ 1..) = u8::try_from(decimal.scale).map(usize::from) else {
        return decimal.rescaled(decimal.scale.max(0)).as_ref().unwrap_or(decimal).to_string();
    };
    // Pad with zeros, so that a digit precedes the point. A minus sign takes one more place.
    let width = places + 1 + usize::from(decimal.unscaled < 0.into());
    let mut digits = format!("{:0width$}", decimal.unscaled);
    digits.insert(digits.len() - places, '.');
    digits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_in_the_instances_formats() {
        let decimal = |text: &str| Value::from(text.parse::<Decimal>().unwrap());
        let cases = [
            (decimal("-1E-8"), None, "-0.00000001"),
            (decimal("12E+2"), None, "1200"),
            (Value::Float64(3.0), None, "3"),
            (Value::Moment(86_401_999), Some(Logical::Timestamp), "1970-01-02 00:00:01"),
            (Value::Moment(86_400_000), Some(Logical::Date), "1970-01-02"),
            (Value::Moment(61_000), Some(Logical::Time), "00:01:01"),
            (Value::Bytes("hi".into()), None, "aGk="),
        ];
        for (value, logical, expected) in cases {
            let written = json(&value, logical.map(Logical::schema).as_ref()).to_string();
            assert_eq!(written.trim_matches('"'), expected);
        }
    }
}
