//! Kafka Connect's schema model.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use indexmap::IndexMap;

use crate::value::Value;

/// The type of a schema, including the schemas of its elements or fields.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Type {
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Boolean,
    String,
    Bytes,
    /// An array, with the schema of its items. The schema is `None` if it could not be inferred
    /// because all items were null.
    Array(Option<Schema>),
    /// A map, with the schemas of its keys and values. A schema is `None` if it could not be
    /// inferred because all keys or values were null.
    Map(Option<Schema>, Option<Schema>),
    Struct(Fields),
}

impl Type {
    /// Returns the type's name in Connect's JSON format.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Int8 => "int8",
            Self::Int16 => "int16",
            Self::Int32 => "int32",
            Self::Int64 => "int64",
            Self::Float32 => "float",
            Self::Float64 => "double",
            Self::Boolean => "boolean",
            Self::String => "string",
            Self::Bytes => "bytes",
            Self::Array(_) => "array",
            Self::Map(..) => "map",
            Self::Struct(_) => "struct",
        }
    }

    /// Returns true if both types are the same variant, ignoring nested schemas.
    pub(crate) fn same_kind(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
}

/// A field of a struct.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Field {
    /// The field's name.
    pub name: Arc<str>,
    /// The schema of the field's value.
    pub schema: Schema,
}

/// The fields of a struct, in declaration order and indexed by name.
#[derive(Clone, Default)]
pub struct Fields {
    list: Vec<Field>,
    indexes: HashMap<Arc<str>, usize>,
}

impl Fields {
    /// Appends a field. Returns `false` if a field of that name already exists.
    pub fn add(&mut self, name: impl Into<Arc<str>>, schema: Schema) -> bool {
        let name = name.into();
        if self.indexes.contains_key(&name) {
            return false;
        }
        self.indexes.insert(Arc::clone(&name), self.list.len());
        self.list.push(Field { name, schema });
        true
    }

    /// Returns the index of the named field.
    pub fn place(&self, name: &str) -> Option<usize> {
        self.indexes.get(name).copied()
    }

    /// Returns the named field.
    pub fn get(&self, name: &str) -> Option<&Field> {
        self.place(name).and_then(|place| self.list.get(place))
    }

    /// Iterates over the fields in declaration order.
    pub fn iter(&self) -> std::slice::Iter<'_, Field> {
        self.list.iter()
    }

    /// Returns the number of fields.
    pub const fn len(&self) -> usize {
        self.list.len()
    }

    /// Returns true if there are no fields.
    pub const fn is_empty(&self) -> bool {
        self.list.is_empty()
    }
}

impl PartialEq for Fields {
    fn eq(&self, other: &Self) -> bool {
        self.list == other.list
    }
}

impl Eq for Fields {}

impl fmt::Debug for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.list.iter().map(|field| (&field.name, &field.schema))).finish()
    }
}

/// A Connect schema. It is reference-counted, so cloning is cheap.
#[derive(Clone)]
pub struct Schema(Arc<SchemaBody>);

#[derive(Clone, PartialEq, Eq)]
struct SchemaBody {
    kind: Type,
    optional: bool,
    name: Option<Arc<str>>,
    version: Option<i32>,
    doc: Option<Arc<str>>,
    parameters: Option<IndexMap<String, String>>,
    default: Value,
}

impl PartialEq for Schema {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

impl Eq for Schema {}

impl Schema {
    /// Creates a required schema of the given type, without metadata or a default.
    pub fn new(kind: Type) -> Self {
        Self(Arc::new(SchemaBody {
            kind,
            optional: false,
            name: None,
            version: None,
            doc: None,
            parameters: None,
            default: Value::Null,
        }))
    }

    /// Creates a struct schema. If two fields have the same name, the first is kept.
    pub fn of_fields<N: Into<Arc<str>>>(fields: impl IntoIterator<Item = (N, Self)>) -> Self {
        let mut all = Fields::default();
        for (name, schema) in fields {
            all.add(name, schema);
        }
        Self::new(Type::Struct(all))
    }

    fn with(mut self, change: impl FnOnce(&mut SchemaBody)) -> Self {
        change(Arc::make_mut(&mut self.0));
        self
    }

    /// Creates a required schema of type `kind` with the name, version, description and parameters
    /// of `other`.
    #[must_use]
    pub fn like(kind: Type, other: &Self) -> Self {
        let body = &other.0;
        Self::new(kind).with(|new| {
            new.name.clone_from(&body.name);
            new.version = body.version;
            new.doc.clone_from(&body.doc);
            new.parameters.clone_from(&body.parameters);
        })
    }

    /// Sets whether the schema accepts null.
    #[must_use]
    pub fn optional(self, optional: bool) -> Self {
        self.with(|body| body.optional = optional)
    }

    /// Sets the schema's name.
    #[must_use]
    pub fn named(self, name: Option<Arc<str>>) -> Self {
        self.with(|body| body.name = name)
    }

    /// Sets the schema's version.
    #[must_use]
    pub fn versioned(self, version: Option<i32>) -> Self {
        self.with(|body| body.version = version)
    }

    /// Sets the schema's description.
    #[must_use]
    pub fn documented(self, doc: Option<Arc<str>>) -> Self {
        self.with(|body| body.doc = doc)
    }

    /// Adds a parameter.
    #[must_use]
    pub fn parameter(self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.with(|body| {
            body.parameters.get_or_insert_default().insert(key.into(), value.into());
        })
    }

    /// Sets the default value. Null means no default.
    #[must_use]
    pub fn with_default(self, default: Value) -> Self {
        self.with(|body| body.default = default)
    }

    /// Returns the schema's type.
    pub fn kind(&self) -> &Type {
        &self.0.kind
    }

    /// Returns true if the schema accepts null.
    pub fn is_optional(&self) -> bool {
        self.0.optional
    }

    /// Returns the name of the logical type or struct.
    pub fn name(&self) -> Option<&Arc<str>> {
        self.0.name.as_ref()
    }

    /// Returns the schema's version.
    pub fn version(&self) -> Option<i32> {
        self.0.version
    }

    /// Returns the schema's description.
    pub fn doc(&self) -> Option<&Arc<str>> {
        self.0.doc.as_ref()
    }

    /// Returns the schema's parameters.
    pub fn parameters(&self) -> Option<&IndexMap<String, String>> {
        self.0.parameters.as_ref()
    }

    /// Returns the default value, or null if there is none.
    pub fn default_value(&self) -> &Value {
        &self.0.default
    }

    /// Returns the fields, or `None` if this is not a struct schema.
    pub fn fields(&self) -> Option<&Fields> {
        match self.kind() {
            Type::Struct(fields) => Some(fields),
            _ => None,
        }
    }

    /// Returns true if the schemas are equal apart from their defaults, so that a struct of one is
    /// valid for the other.
    pub(crate) fn same_struct(&self, other: &Self) -> bool {
        let a = &self.0;
        let b = &other.0;
        Arc::ptr_eq(a, b)
            || a.kind == b.kind
                && (a.optional, a.version) == (b.optional, b.version)
                && (&a.name, &a.doc, &a.parameters) == (&b.name, &b.doc, &b.parameters)
    }

    /// Returns an identifier that is stable and unique for as long as any clone of this schema
    /// exists.
    pub(crate) fn identity(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let body = &self.0;
        write!(f, "{:?}{}", body.kind, if body.optional { "?" } else { "" })?;
        if let Some(name) = &body.name {
            write!(f, " {name}")?;
        }
        if let Some(version) = body.version {
            write!(f, " v{version}")?;
        }
        if let Some(doc) = &body.doc {
            write!(f, " {doc:?}")?;
        }
        if let Some(parameters) = &body.parameters {
            write!(f, " {parameters:?}")?;
        }
        if !matches!(body.default, Value::Null) {
            write!(f, " = {:?}", body.default)?;
        }
        Ok(())
    }
}

/// Creates a required schema without metadata.
impl From<Type> for Schema {
    fn from(kind: Type) -> Self {
        Self::new(kind)
    }
}
