//! Parses an Avro schema into a tree of nodes, each with its equivalent Connect schema.

use std::collections::HashMap;
use std::sync::Arc;

use serde_json::{Map as Members, Value as Json};

use super::default;
use crate::error::DataError;
use crate::logical::Logical;
use crate::schema::{Fields, Schema, Type};
use crate::value::Value;

/// The Avro namespace for records whose names are generated, such as those of unnamed structs.
pub(super) const NAMESPACE: &str = "io.confluent.connect.avro";
/// The name given to an unnamed record.
pub(super) const DEFAULT_NAME: &str = "ConnectDefault";
/// The name of the records that represent the entries of a map with non-string keys.
pub(super) const MAP_ENTRY: &str = "MapEntry";
/// Schema parameter that holds an Avro decimal's precision, if it differs from
/// [`DEFAULT_PRECISION`].
pub(super) const PRECISION: &str = "connect.decimal.precision";
/// The precision of a decimal that specifies none.
pub(super) const DEFAULT_PRECISION: i64 = 64;

/// Maximum number of nodes in a schema, counting each use of a named type. This bounds the time of
/// a traversal.
const MAX_SCHEMA_NODES: usize = 100_000;
/// Maximum nesting depth of a schema.
const MAX_DEPTH: usize = 100;

/// A node of an Avro schema.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) shape: Shape,
    /// The equivalent Connect schema. `None` for the type null.
    pub(super) schema: Option<Schema>,
    /// Number of nodes in this subtree, counting each use of a named type.
    pub(super) size: usize,
    depth: usize,
}

/// The binary layout of a node.
#[derive(Debug)]
pub(super) enum Shape {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(usize),
    Enum(Vec<Arc<str>>),
    Array(Arc<Node>),
    Map(Arc<Node>),
    /// An array of key-value records that represents a map.
    Entries(Arc<Node>, Arc<Node>),
    Record(Vec<Arc<Node>>),
    /// A union of one type and null, with the index of the null branch (0 or 1).
    Optional(Arc<Node>, usize),
    Union(Vec<Arc<Node>>),
}

impl Shape {
    fn parts(&self) -> Vec<&Arc<Node>> {
        match self {
            Self::Array(part) | Self::Map(part) | Self::Optional(part, _) => vec![part],
            Self::Entries(key, value) => vec![key, value],
            Self::Record(parts) | Self::Union(parts) => parts.iter().collect(),
            _ => Vec::new(),
        }
    }
}

impl Node {
    fn new(shape: Shape, schema: Option<Schema>) -> Result<Arc<Self>, DataError> {
        let mut size = 1_usize;
        let mut depth = 0_usize;
        for part in shape.parts() {
            size = size.saturating_add(part.size);
            depth = depth.max(part.depth + 1);
        }
        if size > MAX_SCHEMA_NODES || depth > MAX_DEPTH {
            let bounds =
                format!("{MAX_SCHEMA_NODES} parts or is nested deeper than {MAX_DEPTH} levels");
            return Err(DataError::unfit(format!("the Avro schema has more than {bounds}")));
        }
        Ok(Arc::new(Self { shape, schema, size, depth }))
    }
}

/// Parses the JSON of a schema. `references` defines, by full name, the types that the schema uses
/// without defining them.
pub(super) fn parse(text: &str, references: HashMap<String, Json>) -> Result<Arc<Node>, DataError> {
    let json = serde_json::from_str(text)
        .map_err(|error| DataError::unfit(format!("the Avro schema is not valid JSON: {error}")))?;
    Parser { references, ..Parser::default() }.node(&json, "")
}

/// The parser's table of named types. An entry is `None` while its type is being parsed.
#[derive(Default)]
struct Parser {
    names: HashMap<String, Option<Arc<Node>>>,
    /// The definitions of external named types that the schema has not yet referred to, by full
    /// name.
    references: HashMap<String, Json>,
    /// The number of types that enclose the one being parsed.
    nesting: usize,
}

type Parsed = Result<Arc<Node>, DataError>;

fn unfit(what: impl Into<String>) -> DataError {
    DataError::unfit(what)
}

impl Parser {
    fn node(&mut self, json: &Json, namespace: &str) -> Parsed {
        // The JSON parser limits the depth of one text, but references chain several texts.
        if self.nesting > 2 * MAX_DEPTH {
            return Err(unfit(format!("the Avro schema is nested deeper than {MAX_DEPTH} levels")));
        }
        self.nesting += 1;
        let parsed = self.parse_type(json, namespace);
        self.nesting -= 1;
        parsed
    }

    fn parse_type(&mut self, json: &Json, namespace: &str) -> Parsed {
        match json {
            Json::String(name) => self.named(name, &Members::new(), namespace),
            Json::Array(branches) => self.union(branches, namespace),
            Json::Object(members) => match members.get("type") {
                Some(Json::String(name)) => self.named(name, members, namespace),
                Some(inner @ (Json::Object(_) | Json::Array(_))) => self.node(inner, namespace),
                _ => Err(unfit("the Avro schema has no type")),
            },
            _ => Err(unfit("an Avro schema must be a string, object or array")),
        }
    }

    /// Parses a type given by its name and attributes.
    fn named(&mut self, name: &str, members: &Members<String, Json>, namespace: &str) -> Parsed {
        let plain = |shape, kind| Node::new(shape, Some(schema(kind, members)?));
        match name {
            "null" => Node::new(Shape::Null, None),
            "boolean" => plain(Shape::Boolean, Type::Boolean),
            "int" => plain(Shape::Int, int_kind(members)),
            "long" => plain(Shape::Long, Type::Int64),
            "float" => plain(Shape::Float, Type::Float32),
            "double" => plain(Shape::Double, Type::Float64),
            "bytes" => plain(Shape::Bytes, Type::Bytes),
            "string" => plain(Shape::String, Type::String),
            "array" => self.array(members, namespace),
            "map" => {
                let values = self.part(members, "values", namespace)?;
                let kind = Type::Map(Some(Type::String.into()), values.schema.clone());
                let schema = schema(kind, members)?;
                Node::new(Shape::Map(values), Some(schema))
            }
            "record" | "error" | "enum" | "fixed" => self.definition(name, members, namespace),
            reference => {
                let full = full_name(reference, namespace);
                match self.names.get(&full) {
                    Some(Some(node)) => Ok(Arc::clone(node)),
                    Some(None) => Err(unfit(format!(
                        "the Avro type {full:?} is recursive and cannot be converted to a Connect schema"
                    ))),
                    None => match self.references.remove(&full) {
                        Some(definition) => self.node(&definition, ""),
                        None => Err(unfit(format!("the Avro type {full:?} is not defined"))),
                    },
                }
            }
        }
    }

    /// Parses the type in the attribute `name`, such as an array's `items`.
    fn part(&mut self, members: &Members<String, Json>, name: &str, namespace: &str) -> Parsed {
        let part =
            members.get(name).ok_or_else(|| unfit(format!("the Avro schema has no {name}")))?;
        self.node(part, namespace)
    }

    fn array(&mut self, members: &Members<String, Json>, namespace: &str) -> Parsed {
        let items = self.part(members, "items", namespace)?;
        if let (Shape::Record(parts), Some(row)) = (&items.shape, &items.schema)
            && let [key, value] = parts.as_slice()
            && is_map_entry(row)
        {
            let kind = Type::Map(key.schema.clone(), value.schema.clone());
            let schema = schema(kind, members)?;
            return Node::new(Shape::Entries(Arc::clone(key), Arc::clone(value)), Some(schema));
        }
        let schema = schema(Type::Array(items.schema.clone()), members)?;
        Node::new(Shape::Array(items), Some(schema))
    }

    /// Parses a record, enum or fixed type, and stores it under its full name.
    fn definition(
        &mut self,
        kind: &str,
        members: &Members<String, Json>,
        namespace: &str,
    ) -> Parsed {
        let name = members.get("name").and_then(Json::as_str);
        let name = name.ok_or_else(|| unfit(format!("an Avro {kind} has no name")))?;
        let declared_namespace =
            members.get("namespace").and_then(Json::as_str).unwrap_or(namespace);
        let full = full_name(name, declared_namespace);
        let inner_namespace =
            full.rsplit_once('.').map_or("", |(namespace, _)| namespace).to_owned();
        if self.names.insert(full.clone(), None).is_some() {
            return Err(unfit(format!("the Avro type {full:?} is defined twice")));
        }
        let node = match kind {
            "enum" => enumeration(&full, members),
            "fixed" => fixed(&full, members),
            _ => self.record(&full, members, &inner_namespace),
        }?;
        self.names.insert(full, Some(Arc::clone(&node)));
        Ok(node)
    }

    fn record(&mut self, full: &str, members: &Members<String, Json>, namespace: &str) -> Parsed {
        let list = members.get("fields").and_then(Json::as_array);
        let mut fields = Fields::default();
        let mut parts = Vec::new();
        let mut docs = Vec::new();
        for field in list.ok_or_else(|| unfit("an Avro record has no fields"))? {
            let name = field.get("name").and_then(Json::as_str).filter(|name| !name.is_empty());
            let name = name.ok_or_else(|| unfit("an Avro field has no name"))?;
            let part = self.node(field.get("type").unwrap_or(&Json::Null), namespace)?;
            let schema = part.schema.clone().ok_or_else(|| {
                unfit(format!(
                    "the Avro field {name:?} has type null, which Connect does not support"
                ))
            })?;
            let schema = match field.get("default") {
                None | Some(Json::Null) => schema,
                Some(json) => with_field_default(schema, json)?,
            };
            docs.extend(field.get("doc").and_then(Json::as_str).map(|doc| (name, doc)));
            if !fields.add(name, schema) {
                return Err(unfit(format!("two Avro fields are named {name:?}")));
            }
            parts.push(part);
        }

        let mut schema = schema(Type::Struct(fields), members)?;
        if schema.name().is_none() && full != format!("{NAMESPACE}.{DEFAULT_NAME}") {
            schema = schema.named(Some(full.into()));
        }
        if members.get("connect.internal.type").and_then(Json::as_str) == Some(MAP_ENTRY) {
            schema = schema.named(Some(format!("{NAMESPACE}.{MAP_ENTRY}").into()));
        }
        if let Some(doc) = members.get("doc").and_then(Json::as_str) {
            schema = schema.parameter(format!("{NAMESPACE}.record.doc"), doc);
        }

        for (name, doc) in docs {
            schema = schema.parameter(format!("{NAMESPACE}.field.doc.{name}"), doc);
        }
        Node::new(Shape::Record(parts), Some(schema))
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Parsed {
        let parts = branches.iter().map(|branch| self.node(branch, namespace));
        let parts = parts.collect::<Result<Vec<_>, _>>()?;
        match parts.as_slice() {
            [null, other] | [other, null] if null.schema.is_none() && other.schema.is_some() => {
                // This is a nullable type. Null is the second branch if the first one has a schema.
                let null_index =
                    usize::from(parts.first().is_some_and(|first| first.schema.is_some()));
                let schema = other.schema.clone().map(|schema| schema.optional(true));
                Node::new(Shape::Optional(Arc::clone(other), null_index), schema)
            }
            _ => {
                let mut fields = Fields::default();
                // Any other union becomes a struct with one optional field for each non-null branch.
                let mut optional = false;
                for (json, part) in branches.iter().zip(&parts) {
                    match &part.schema {
                        None => optional = true,
                        Some(schema) => {
                            if !fields.add(branch_name(json), schema.clone().optional(true)) {
                                return Err(unfit(
                                    "an Avro union has two branches with the same name",
                                ));
                            }
                        }
                    }
                }

                let name = Some(format!("{NAMESPACE}.Union").into());
                let schema = Schema::new(Type::Struct(fields)).named(name).optional(optional);
                Node::new(Shape::Union(parts), Some(schema))
            }
        }
    }
}

/// Returns the field name for a union branch: its type, or its own name without the namespace.
fn branch_name(json: &Json) -> &str {
    let name = match json {
        Json::String(name) => name,
        json => match json.get("type").and_then(Json::as_str) {
            Some("record" | "error" | "enum" | "fixed") => {
                json.get("name").and_then(Json::as_str).unwrap_or_default()
            }
            other => other.unwrap_or_default(),
        },
    };
    name.rsplit_once('.').map_or(name, |(_, name)| name)
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

fn is_map_entry(row: &Schema) -> bool {
    row.name().is_some_and(|name| **name == format!("{NAMESPACE}.{MAP_ENTRY}"))
        && row.fields().is_some_and(|fields| {
            fields.place("key") == Some(0) && fields.place("value") == Some(1)
        })
}

fn int_kind(members: &Members<String, Json>) -> Type {
    match members.get("connect.type").and_then(Json::as_str) {
        Some("int8") => Type::Int8,
        Some("int16") => Type::Int16,
        _ => Type::Int32,
    }
}

fn enumeration(full: &str, members: &Members<String, Json>) -> Parsed {
    let symbols = members.get("symbols").and_then(Json::as_array);
    let symbols = symbols.ok_or_else(|| unfit("an Avro enum has no symbols"))?;
    let text = |symbol: &Json| {
        symbol.as_str().map(Arc::from).ok_or_else(|| unfit("an Avro enum symbol is not a string"))
    };
    let symbols: Vec<Arc<str>> = symbols.iter().map(text).collect::<Result<_, _>>()?;
    let key = format!("{NAMESPACE}.Enum");
    let mut schema = schema(Type::String, members)?.parameter(&*key, full);
    for symbol in &symbols {
        schema = schema.parameter(format!("{key}.{symbol}"), &**symbol);
    }
    if schema.name().is_none() {
        schema = schema.named(Some(full.into()));
    }
    Node::new(Shape::Enum(symbols), Some(schema))
}

fn fixed(full: &str, members: &Members<String, Json>) -> Parsed {
    let size =
        members.get("size").and_then(Json::as_u64).and_then(|size| usize::try_from(size).ok());
    let size = size.ok_or_else(|| unfit("an Avro fixed type has no size"))?;
    let mut schema = schema(Type::Bytes, members)?;
    if schema.name().is_none() {
        schema = schema.named(Some(full.into()));
    }
    let schema = schema.parameter("connect.fixed.size", size.to_string());
    Node::new(Shape::Fixed(size), Some(schema))
}

/// Builds the Connect schema of a type from its `connect.*` attributes.
fn schema(kind: Type, members: &Members<String, Json>) -> Result<Schema, DataError> {
    let text = |name: &str| members.get(name).and_then(Json::as_str).map(Arc::from);
    let mut schema = logical(kind, members)?;
    if let Some(name) = text("connect.name") {
        schema = schema.named(Some(name));
    }
    if let Some(version) = members.get("connect.version").and_then(Json::as_i64) {
        schema = schema.versioned(i32::try_from(version).ok());
    }

    schema = schema.documented(text("connect.doc"));
    for (key, value) in
        members.get("connect.parameters").and_then(Json::as_object).into_iter().flatten()
    {
        let value =
            value.as_str().ok_or_else(|| unfit(format!("parameter {key:?} is not a string")))?;
        schema = schema.parameter(key, value);
    }

    match members.get("connect.default") {
        None | Some(Json::Null) => Ok(schema),
        Some(json) => {
            let value = default::from_json(&schema, json)?;
            Ok(schema.with_default(value))
        }
    }
}

fn logical(kind: Type, members: &Members<String, Json>) -> Result<Schema, DataError> {
    let number = |name: &str| members.get(name).and_then(Json::as_i64);
    Ok(match (members.get("logicalType").and_then(Json::as_str), &kind) {
        (Some("decimal"), Type::Bytes) => {
            let scale = i32::try_from(number("scale").unwrap_or(0))
                .map_err(|_| unfit("the decimal scale exceeds 32 bits"))?;
            let schema = Logical::decimal(scale);
            match number("precision") {
                None | Some(DEFAULT_PRECISION) => schema,
                Some(precision) => schema.parameter(PRECISION, precision.to_string()),
            }
        }
        (Some("date"), Type::Int32) => Logical::Date.schema(),
        (Some("time-millis"), Type::Int32) => Logical::Time.schema(),
        (Some("timestamp-millis"), Type::Int64) => Logical::Timestamp.schema(),
        _ => Schema::new(kind),
    })
}

/// Sets a Connect schema's default from an Avro field's `default` attribute. Also adds a schema
/// parameter that marks the default as coming from the field.
fn with_field_default(schema: Schema, json: &Json) -> Result<Schema, DataError> {
    let value = default::from_json(&schema, json)?;
    if *schema.default_value() == value && value != Value::Null {
        return Ok(schema);
    }
    Ok(schema.with_default(value).parameter(format!("{NAMESPACE}.field.default"), "true"))
}
