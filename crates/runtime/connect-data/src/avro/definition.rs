//! Converts a Connect schema into the JSON of an Avro schema.

use std::collections::HashMap;

use serde_json::{Map as Members, Value as Json, json};

use super::default;
use super::node::{DEFAULT_NAME, DEFAULT_PRECISION, MAP_ENTRY, NAMESPACE, PRECISION};
use crate::error::DataError;
use crate::logical::{self, Logical};
use crate::schema::{Field, Fields, Schema, Type};

/// Returns the Avro schema for a Connect schema, as JSON.
pub(super) fn of(schema: &Schema) -> Result<Json, DataError> {
    DefinedRecords::default().of(schema)
}

/// The records defined so far, by full name. A record is defined at its first use and referenced
/// afterwards.
#[derive(Default)]
struct DefinedRecords {
    defined: HashMap<String, Schema>,
}

impl DefinedRecords {
    fn of(&mut self, schema: &Schema) -> Result<Json, DataError> {
        let base = self.required(schema)?;
        Ok(match (schema.is_optional(), schema.default_value().is_null()) {
            (false, _) => base,
            (true, true) => json!(["null", base]),
            // Avro requires the default's branch to come first.
            (true, false) => json!([base, "null"]),
        })
    }

    /// Returns the Avro type without the union with null that an optional schema needs.
    fn required(&mut self, schema: &Schema) -> Result<Json, DataError> {
        let mut members = Members::new();
        match schema.kind() {
            Type::Struct(fields) => {
                let (namespace, name) = name_of(schema, DEFAULT_NAME)?;
                let full = format!("{namespace}.{name}");
                if let Some(before) = self.defined.get(&full) {
                    return if before.kind() == schema.kind() {
                        Ok(json!(full.trim_start_matches('.')))
                    } else {
                        Err(DataError::unfit(format!(
                            "two structs named {full:?} have different fields"
                        )))
                    };
                }

                self.defined.insert(full, schema.clone());
                members.insert("type".into(), json!("record"));
                members.insert("name".into(), json!(name));
                if !namespace.is_empty() {
                    members.insert("namespace".into(), json!(namespace));
                }
                members.insert("fields".into(), self.fields(fields)?);
            }
            Type::Array(items) => {
                members.insert("type".into(), json!("array"));
                members.insert("items".into(), self.part(items.as_ref())?);
            }
            Type::Map(keys, values) => {
                self.map(&mut members, schema, keys.as_ref(), values.as_ref())?
            }
            kind => {
                members.insert("type".into(), json!(plain_name(kind)));
            }
        }

        add_connect_attributes(&mut members, schema)?;
        // A type without attributes is written as just its name.
        if members.len() == 1 {
            return Ok(members.remove("type").unwrap_or_default());
        }
        Ok(Json::Object(members))
    }

    /// Returns the Avro type of an array's items or of a map's values.
    fn part(&mut self, schema: Option<&Schema>) -> Result<Json, DataError> {
        self.of(schema.ok_or_else(|| {
            DataError::unfit("Avro cannot represent a list or map that contains only null")
        })?)
    }

    fn fields(&mut self, fields: &Fields) -> Result<Json, DataError> {
        let mut list = Vec::new();
        for Field { name, schema } in fields.iter() {
            check_name(name, name, "field")?;
            let mut field = Members::new();
            field.insert("name".into(), json!(&**name));
            field.insert("type".into(), self.of(schema)?);
            if !schema.default_value().is_null() {
                field.insert("default".into(), default::to_json(schema, schema.default_value())?);
            } else if schema.is_optional() {
                field.insert("default".into(), Json::Null);
            }
            list.push(Json::Object(field));
        }
        Ok(list.into())
    }

    /// Writes an Avro map if the keys are required strings, otherwise an array of entry records.
    fn map(
        &mut self,
        members: &mut Members<String, Json>,
        schema: &Schema,
        keys: Option<&Schema>,
        values: Option<&Schema>,
    ) -> Result<(), DataError> {
        if keys.is_some_and(|keys| *keys.kind() == Type::String && !keys.is_optional()) {
            members.insert("type".into(), json!("map"));
            members.insert("values".into(), self.part(values)?);
            return Ok(());
        }

        let (namespace, name) = name_of(schema, MAP_ENTRY)?;
        let nothing = || DataError::unfit("Avro cannot represent a map that contains only null");
        let mut fields = Fields::default();
        fields.add("key", keys.cloned().ok_or_else(nothing)?);
        fields.add("value", values.cloned().ok_or_else(nothing)?);
        let fields = self.fields(&fields)?;
        let mut entry = Members::new();
        entry.insert("type".into(), json!("record"));
        entry.insert("name".into(), json!(name));
        if !namespace.is_empty() {
            entry.insert("namespace".into(), json!(namespace));
        }

        entry.insert("fields".into(), fields);
        if schema.name().is_some() {
            entry.insert("connect.internal.type".into(), json!(MAP_ENTRY));
        }

        let full = format!("{namespace}.{name}");
        if self
            .defined
            .insert(full.clone(), schema.clone())
            .is_some_and(|before| before.kind() != schema.kind())
        {
            return Err(DataError::unfit(format!(
                "two maps named {full:?} have different entry types"
            )));
        }

        members.insert("type".into(), json!("array"));
        members.insert("items".into(), Json::Object(entry));
        Ok(())
    }
}

/// Returns the namespace and name of a schema, using `default` for an unnamed one.
fn name_of(schema: &Schema, default: &str) -> Result<(String, String), DataError> {
    let Some(full) = schema.name() else {
        return Ok((NAMESPACE.to_owned(), default.to_owned()));
    };
    full.split('.').try_for_each(|part| check_name(part, full, "schema"))?;
    let (namespace, name) = full.rsplit_once('.').unwrap_or(("", full));
    Ok((namespace.to_owned(), name.to_owned()))
}

/// Checks that `name`, one part of the full name `full`, is a valid Avro name. `what` is `field` or
/// `schema`, for the error message.
fn check_name(name: &str, full: &str, what: &str) -> Result<(), DataError> {
    let begins = name.starts_with(|letter: char| letter.is_ascii_alphabetic() || letter == '_');
    if begins && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        Ok(())
    } else {
        Err(DataError::unfit(format!(
            "{what} name {full:?} is not a valid Avro name: use letters, digits and _, and no leading \
             digit; on a database source, set {what}.name.adjustment.mode=avro"
        )))
    }
}

const fn plain_name(kind: &Type) -> &'static str {
    match kind {
        Type::Int8 | Type::Int16 | Type::Int32 => "int",
        Type::Int64 => "long",
        Type::Float32 => "float",
        Type::Float64 => "double",
        Type::Boolean => "boolean",
        Type::Bytes => "bytes",
        _ => "string",
    }
}

/// Adds the logical type and the `connect.*` attributes, so that the Connect schema can be
/// restored.
fn add_connect_attributes(
    members: &mut Members<String, Json>,
    schema: &Schema,
) -> Result<(), DataError> {
    let mut put = |name: &str, value: Json| drop(members.insert(name.to_owned(), value));
    match schema.kind() {
        Type::Int8 => put("connect.type", json!("int8")),
        Type::Int16 => put("connect.type", json!("int16")),
        _ => {}
    }

    if let Some(logical) = Logical::of(schema) {
        let name = match logical {
            Logical::Decimal => {
                let precision =
                    schema.parameters().and_then(|all| all.get(PRECISION)?.parse::<i64>().ok());
                put("scale", json!(logical::scale(schema)?));
                put("precision", json!(precision.unwrap_or(DEFAULT_PRECISION)));
                "decimal"
            }
            Logical::Date => "date",
            Logical::Time => "time-millis",
            Logical::Timestamp => "timestamp-millis",
        };
        put("logicalType", json!(name));
    }

    if let Some(doc) = schema.doc() {
        put("connect.doc", json!(&**doc));
    }
    if let Some(version) = schema.version() {
        put("connect.version", json!(version));
    }
    if let Some(parameters) = schema.parameters() {
        let text = |(key, value): (&String, &String)| (key.clone(), json!(value));
        put("connect.parameters", Json::Object(parameters.iter().map(text).collect()));
    }
    if !schema.default_value().is_null() {
        put("connect.default", default::to_json(schema, schema.default_value())?);
    }
    if let Some(name) = schema.name() {
        put("connect.name", json!(&**name));
    }
    Ok(())
}
