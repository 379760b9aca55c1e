//! Reads MongoDB's Extended JSON, and converts its documents to Connect structs.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_connect_data::{DataError, Fields, Logical, Schema, Type, Value};
use serde_json::{Map, Value as Json};

use super::schemas::NameAdjustment;
use crate::record_part::new_struct;

/// The fields of a MongoDB document, as Extended JSON.
pub(super) type Document = Map<String, Json>;

/// Parses the text of a document.
pub(super) fn document(text: &str) -> Result<Document, DataError> {
    serde_json::from_str(text).map_err(|_| DataError::unfit("a document is not a JSON object"))
}

/// A value of a document, after the wrappers such as `{"$oid": …}` are resolved.
enum Bson {
    Null,
    Scalar(Schema, Value),
    Array(Vec<Self>),
    Document(Vec<(String, Self)>),
}

/// The options for converting MongoDB documents to Kafka Connect structs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Encoding {
    /// Whether an array becomes a struct with the fields `_0`, `_1` and so on.
    pub(super) has_array_structs: bool,
    pub(super) names: NameAdjustment,
}

impl Encoding {
    /// Converts a document to a struct schema and its value. Nested structs are named after `name`.
    pub(super) fn convert(
        self,
        document: &Document,
        name: Option<&str>,
    ) -> Result<(Schema, Value), DataError> {
        let root = self.fields(document)?;
        let schema = schema_of(&[&root], name.unwrap_or("null"))?;
        let schema = schema.optional(false).named(name.map(Into::into));
        let value = value_of(&root, &schema)?;
        Ok((schema, value))
    }

    fn fields(self, document: &Document) -> Result<Bson, DataError> {
        let field =
            |(name, json): (&String, _)| Ok((self.names.field_name(name), self.read(json)?));
        document.iter().map(field).collect::<Result<_, _>>().map(Bson::Document)
    }

    fn read(self, json: &Json) -> Result<Bson, DataError> {
        Ok(match json {
            Json::Null => Bson::Null,
            Json::Bool(flag) => scalar(Type::Boolean, Value::Boolean(*flag)),
            Json::String(text) => scalar(Type::String, Value::text(text.as_str())),
            Json::Number(number) => match number.as_i64().map(|long| (i32::try_from(long), long)) {
                Some((Ok(int), _)) => scalar(Type::Int32, Value::Int32(int)),
                Some((_, long)) => scalar(Type::Int64, Value::Int64(long)),
                None => scalar(Type::Float64, Value::Float64(number.as_f64().unwrap_or(f64::NAN))),
            },
            Json::Array(items) => {
                let items: Vec<Bson> =
                    items.iter().map(|item| self.read(item)).collect::<Result<_, _>>()?;
                match self.has_array_structs {
                    true => Bson::Document((0..).map(|at| format!("_{at}")).zip(items).collect()),
                    false => Bson::Array(items),
                }
            }
            Json::Object(members) => match members.keys().next() {
                // A DBRef is an ordinary document, although its field names begin with $.
                Some(tag) if tag.starts_with('$') && tag != "$ref" => read_wrapper(members)
                    .ok_or_else(|| {
                        DataError::unfit(format!("a value of type {tag} cannot be converted"))
                    })?,
                _ => self.fields(members)?,
            },
        })
    }
}

fn scalar(schema: impl Into<Schema>, value: Value) -> Bson {
    Bson::Scalar(schema.into().optional(true), value)
}

/// Reads a value such as `{"$numberLong": "7"}`. Returns `None` if it is invalid or has no Connect
/// type.
fn read_wrapper(members: &Document) -> Option<Bson> {
    let (tag, content) = members.iter().next()?;
    let text = |json: &Json| Some(scalar(Type::String, Value::text(json.as_str()?)));
    let moment = |millis| scalar(Logical::Timestamp.schema(), Value::Moment(millis));
    let regex = |pattern: &Json, options: &Json| {
        let fields = vec![("regex".into(), text(pattern)?), ("options".into(), text(options)?)];
        Some(Bson::Document(fields))
    };
    Some(match tag.as_str() {
        "$oid" | "$numberDecimal" | "$code" if members.len() == 1 => text(content)?,
        "$numberInt" => scalar(Type::Int32, Value::Int32(content.as_str()?.parse().ok()?)),
        "$numberLong" => scalar(Type::Int64, Value::Int64(content.as_str()?.parse().ok()?)),
        "$numberDouble" => scalar(Type::Float64, Value::Float64(content.as_str()?.parse().ok()?)),
        "$date" => moment(match content {
            Json::String(iso) => iso.parse::<jiff::Timestamp>().ok()?.as_millisecond(),
            Json::Object(long) => long.get("$numberLong")?.as_str()?.parse().ok()?,
            millis => millis.as_i64()?,
        }),
        "$timestamp" => moment(content.get("t")?.as_i64()?.checked_mul(1_000)?),
        "$binary" => {
            let bytes = STANDARD.decode(content.get("base64").unwrap_or(content).as_str()?).ok()?;
            scalar(Type::Bytes, Value::Bytes(bytes.into()))
        }
        "$regex" => regex(content, members.get("$options")?)?,
        "$regularExpression" => regex(content.get("pattern")?, content.get("options")?)?,
        _ => return None,
    })
}

/// Infers one optional schema that fits all `values`, such as the items of an array. For documents,
/// the schema has every field that any of them has.
fn schema_of(values: &[&Bson], name: &str) -> Result<Schema, DataError> {
    let mut scalars = Vec::new();
    let mut items = None::<Vec<&Bson>>;
    let mut fields = None::<indexmap::IndexMap<&str, Vec<&Bson>>>;
    for value in values {
        match value {
            Bson::Null => {}
            Bson::Scalar(schema, _) => scalars.push(schema),
            Bson::Array(nested) => items.get_or_insert_default().extend(nested),
            Bson::Document(nested) => {
                let fields = fields.get_or_insert_default();
                nested.iter().for_each(|(name, value)| fields.entry(name).or_default().push(value));
            }
        }
    }

    // The values must all be scalars of one type, all arrays, or all documents. Only nulls give a string.
    scalars.dedup();
    let schema = match (&scalars[..], items, fields) {
        ([], None, None) => Type::String.into(),
        ([schema], None, None) => (*schema).clone(),
        ([], Some(items), None) => Type::Array(Some(schema_of(&items, name)?)).into(),
        ([], None, Some(by_name)) => {
            let mut fields = Fields::default();
            for (field, values) in by_name {
                fields.add(field, schema_of(&values, &format!("{name}.{field}"))?);
            }
            Schema::new(Type::Struct(fields)).named(Some(name.into()))
        }
        _ => {
            return Err(DataError::unfit(format!(
                "the values of {name} have different types; for such arrays, set \
                 array.encoding=document"
            )));
        }
    };
    Ok(schema.optional(true))
}

fn value_of(bson: &Bson, schema: &Schema) -> Result<Value, DataError> {
    Ok(match (bson, schema.kind()) {
        (Bson::Scalar(_, value), _) => value.clone(),
        (Bson::Array(items), Type::Array(Some(item))) => Value::array(
            items.iter().map(|element| value_of(element, item)).collect::<Result<_, _>>()?,
        ),
        (Bson::Document(members), Type::Struct(fields)) => {
            let mut row = new_struct(schema)?;
            let mut seen_names = std::collections::HashSet::new();
            for (name, member) in members {
                let field =
                    fields.get(name).filter(|_| seen_names.insert(name)).ok_or_else(|| {
                        DataError::unfit(format!("two fields have the adjusted name {name:?}"))
                    })?;
                row.put(name, value_of(member, &field.schema)?)?;
            }
            row.into()
        }
        _ => Value::Null,
    })
}
