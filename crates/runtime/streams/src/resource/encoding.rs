//! The `encoding` attribute, which controls how records are written.

use std::collections::HashSet;

use highwater_cdc::rules::fields::Fields;
use serde::Serialize;
use serde_json::{Map, Value};

use super::metafields::{Meta, MetaFields};

/// The JSON member names in data records that cannot be changed by configuration.
const FIXED_NAMES: [&str; 13] = [
    "snapshot",
    "unchanged",
    "unavailable",
    "ddl",
    "ddl_inferred",
    "point",
    "key_change",
    "opOrdinal",
    "headless",
    "unfinished",
    "_truncated",
    "withheld",
    "masked",
];
/// The values of a record's `op_type` field that a stream's configuration cannot rename.
const FIXED_LABELS: [&str; 10] = [
    "SNAPSHOT_BEGIN",
    "SNAPSHOT_END",
    "STREAM_METADATA",
    "OBJECT_METADATA",
    "GAP",
    "ERROR",
    "COMMIT",
    "CHUNK",
    "CAUGHT_UP",
    "HEARTBEAT",
];
/// Maximum number of static fields (fields with a configured, constant value) that a stream may add
/// to its records.
const MAX_STATIC_FIELDS: usize = 64;

/// The JSON encoding settings, with all defaults filled in.
///
/// Clients' resume tokens depend on a hash of this struct's serialized form. A field added in a
/// later release must therefore not be serialized while it has its default value. Otherwise every
/// saved token would be rejected after the upgrade.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Encoding {
    #[serde(rename = "$schema")]
    schema: &'static str,
    pub(crate) model: Model,
    pub(crate) before_image_name: String,
    pub(crate) after_image_name: String,
    pub(crate) flatten: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    flatten_delimiter: Option<String>,
    pub(crate) omit_null_column_values: bool,
    pub(crate) treat_all_columns_as_strings: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) typed_values: bool,
    pub(crate) operation_strings: OperationStrings,
    pub(crate) static_fields: Map<String, Value>,
    #[serde(rename = "includeJSONSchemaRecord")]
    pub(crate) include_json_schema_record: bool,
    pub(crate) include_object_metadata_records: bool,
    pub(crate) include_stream_metadata_record: bool,
    pub(crate) meta_fields: MetaFields,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_lob_size: Option<u64>,
    #[serde(rename = "maxDDLTextSize", skip_serializing_if = "Option::is_none")]
    pub(crate) max_ddl_text_size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_record_size: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) truncate_or_chunk: Option<Oversize>,
    /// A record delimiter that is accepted for compatibility with GoldenGate configurations. It is
    /// unused, because records are sent as elements of a JSON array.
    #[serde(skip_serializing_if = "Option::is_none")]
    delimiter: Option<String>,
}

/// The handling of a record that exceeds `maxRecordSize`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Oversize {
    Truncate,
    Chunk,
}

/// The layout of a row's columns in its record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Model {
    /// Columns are nested in two objects: the row before the change and the row after it.
    Op,
    /// Columns are at the top level of the record, next to the metadata fields. They have the row's
    /// new values, or its old values for a delete.
    Row,
}

/// The configurable values of a record's `op_type` field, one for each operation, such as `INSERT`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct OperationStrings {
    pub(crate) insert: String,
    pub(crate) update: String,
    pub(crate) delete: String,
    pub(crate) truncate: String,
    pub(crate) upsert: String,
    pub(crate) ddl: String,
}

impl Default for OperationStrings {
    fn default() -> Self {
        let [insert, update, delete, truncate, upsert, ddl] =
            ["INSERT", "UPDATE", "DELETE", "TRUNCATE", "UPSERT", "DDL"].map(str::to_owned);
        Self { insert, update, delete, truncate, upsert, ddl }
    }
}

impl Default for Encoding {
    fn default() -> Self {
        Self {
            schema: "ogg:outputFormatJson",
            model: Model::Op,
            before_image_name: "before".to_owned(),
            after_image_name: "after".to_owned(),
            flatten: false,
            flatten_delimiter: None,
            omit_null_column_values: false,
            treat_all_columns_as_strings: false,
            typed_values: false,
            operation_strings: OperationStrings::default(),
            static_fields: Map::new(),
            include_json_schema_record: true,
            include_object_metadata_records: true,
            include_stream_metadata_record: true,
            meta_fields: MetaFields::default(),
            max_lob_size: None,
            max_ddl_text_size: None,
            max_record_size: None,
            truncate_or_chunk: None,
            delimiter: None,
        }
    }
}

impl Encoding {
    /// Parses a stream's `encoding` attribute, which is either `"json"` or `{"json": {…}}`.
    pub(crate) fn parse(fields: &mut Fields<'_>) -> Self {
        let Some(value) = fields.get("encoding").filter(|value| *value != "json") else {
            return Self::default();
        };
        fields.object("encoding", value, |fields| {
            fields.nested("json", Self::parse_json).unwrap_or_else(|| {
                fields.wrong("json", "is required: JSON is the only supported encoding");
                Self::default()
            })
        })
    }

    fn parse_json(fields: &mut Fields<'_>) -> Self {
        let mut encoding = Self::default();
        fields.constant("$schema", encoding.schema);
        for (name, attribute) in [
            (&mut encoding.before_image_name, "beforeImageName"),
            (&mut encoding.after_image_name, "afterImageName"),
        ] {
            *name = fields.text(attribute, 1..=32).unwrap_or_else(|| name.clone());
        }

        for (flag, attribute) in [
            (&mut encoding.omit_null_column_values, "omitNullColumnValues"),
            (&mut encoding.treat_all_columns_as_strings, "treatAllColumnsAsStrings"),
            (&mut encoding.typed_values, "typedValues"),
            (&mut encoding.include_json_schema_record, "includeJSONSchemaRecord"),
            (&mut encoding.include_object_metadata_records, "includeObjectMetadataRecords"),
            (&mut encoding.include_stream_metadata_record, "includeStreamMetadataRecord"),
        ] {
            *flag = fields.flag(attribute, *flag);
        }

        if encoding.typed_values && encoding.treat_all_columns_as_strings {
            fields.wrong("typedValues", "cannot be combined with treatAllColumnsAsStrings");
        }

        encoding.parse_layout(fields);
        encoding.parse_limits(fields);
        encoding.parse_parts(fields);
        encoding.check_names(fields);
        encoding
    }

    fn parse_layout(&mut self, fields: &mut Fields<'_>) {
        self.model =
            fields.choice("model", &[("op", Model::Op), ("row", Model::Row)]).unwrap_or(Model::Op);
        self.flatten = fields.flag("flatten", false);
        if self.flatten && self.model == Model::Row {
            fields.wrong("flatten", "requires model op: model row has no before and after images");
        }

        self.flatten_delimiter = fields.text("flattenDelimiter", 0..=32);
        let [before, after] =
            [&self.before_image_name, &self.after_image_name].map(|it| self.joined(it, ""));
        if self.flatten && (before.starts_with(&after) || after.starts_with(&before)) {
            fields.wrong(
                "flattenDelimiter",
                "would make the columns of the before and after images ambiguous",
            );
        }
        self.delimiter = fields.text("delimiter", 0..=32);
    }

    fn parse_limits(&mut self, fields: &mut Fields<'_>) {
        self.max_record_size =
            fields.optional_integer("maxRecordSize", 131_072..=10_485_760).map(|it| it as usize);
        let oversize = &[("truncate", Oversize::Truncate), ("chunk", Oversize::Chunk)];
        self.truncate_or_chunk = fields.choice("truncateOrChunk", oversize);
        self.max_lob_size = fields.optional_integer("maxLobSize", 1..=u64::MAX);
        self.max_ddl_text_size = fields.optional_integer("maxDDLTextSize", 1..=u32::MAX.into());
    }

    fn parse_parts(&mut self, fields: &mut Fields<'_>) {
        self.operation_strings =
            fields.nested("operationStrings", OperationStrings::parse).unwrap_or_default();
        if let Some(value) = fields.get("staticFields") {
            match static_fields(value) {
                Ok(constants) => self.static_fields = constants,
                Err(message) => fields.wrong("staticFields", &message),
            }
        }
        self.meta_fields = fields.nested("metaFields", MetaFields::parse).unwrap_or_default();
    }

    /// Returns the encoding settings that are hashed into resume tokens.
    ///
    /// The record size limit is left out. A client that was stopped by an oversized record can
    /// therefore still use its token after the limit is changed.
    pub(super) fn contract_settings(&self) -> Self {
        Self { max_record_size: None, truncate_or_chunk: None, delimiter: None, ..self.clone() }
    }

    /// Returns true if formatting a record requires its table description.
    pub(crate) fn reads_tables(&self) -> bool {
        self.max_lob_size.is_some()
            || self.typed_values
            || self.max_record_size.is_some()
            || self.meta_fields.name(Meta::PrimaryKeys).is_some()
    }

    /// Returns true if a record's columns are nested in before and after objects, instead of being
    /// at the top level of the record.
    pub(crate) fn has_images(&self) -> bool {
        self.model == Model::Op && !self.flatten
    }

    /// Returns the JSON member name for a column that is written at the top level of a record.
    ///
    /// If the column's name collides with a metadata field, the image name is added as a prefix.
    /// For example, the column `pos` becomes `after.pos`. A column that is really named `after.pos`
    /// is prefixed too, so that the two stay distinct.
    pub(crate) fn member(&self, image: &str, column: &str) -> String {
        let is_taken = |name: &str| self.names().any(|taken| taken == name);
        let is_joined =
            self.flatten || is_taken(column.trim_start_matches(&self.joined(image, "")));
        let mut name = if is_joined { self.joined(image, column) } else { column.to_owned() };
        while is_taken(&name) {
            name = self.joined(image, &name);
        }
        name
    }

    fn joined(&self, image: &str, column: &str) -> String {
        [image, self.flatten_delimiter.as_deref().unwrap_or("."), column].concat()
    }

    /// Returns all member names that a record may have besides its columns.
    fn names(&self) -> impl Iterator<Item = &str> {
        let images = [self.before_image_name.as_str(), self.after_image_name.as_str()];
        let constants = self.static_fields.keys().map(String::as_str);
        FIXED_NAMES.into_iter().chain(images).chain(self.meta_fields.names()).chain(constants)
    }

    /// Reports a problem if two members of a record would have the same name.
    fn check_names(&self, fields: &mut Fields<'_>) {
        let mut seen = HashSet::new();
        for name in self.names() {
            if !seen.insert(name) {
                let message = format!("would produce two fields named {name} in a record");
                fields.wrong("metaFields", &message);
            }
        }
    }
}

fn static_fields(value: &Value) -> Result<Map<String, Value>, String> {
    let constants = value.as_object().ok_or("must be an object")?;
    if constants.len() > MAX_STATIC_FIELDS {
        return Err(format!("may have at most {MAX_STATIC_FIELDS} fields"));
    }
    match constants.iter().find(|(_, value)| value.is_array() || value.is_object()) {
        Some((name, _)) => Err(format!("must contain only scalar values; {name} is not a scalar")),
        None => Ok(constants.clone()),
    }
}

impl OperationStrings {
    fn parse(fields: &mut Fields<'_>) -> Self {
        let mut parsed = Self::default();
        for (label, lower, upper) in [
            (&mut parsed.insert, "insert", "INSERT"),
            (&mut parsed.update, "update", "UPDATE"),
            (&mut parsed.delete, "delete", "DELETE"),
            (&mut parsed.truncate, "truncate", "TRUNCATE"),
            (&mut parsed.upsert, "upsert", "UPSERT"),
            (&mut parsed.ddl, "ddl", "DDL"),
        ] {
            for attribute in [lower, upper] {
                *label = fields.text(attribute, 1..=32).unwrap_or_else(|| label.clone());
            }
        }

        let labels = parsed.labels();
        if labels.iter().collect::<HashSet<_>>().len() < labels.len() {
            fields.wrong("insert", "and the other labels must all differ");
        }
        parsed
    }

    fn labels(&self) -> Vec<&str> {
        let Self { insert, update, delete, truncate, upsert, ddl } = self;
        let own = [insert, update, delete, truncate, upsert, ddl].map(String::as_str);
        own.into_iter().chain(FIXED_LABELS).collect()
    }
}
