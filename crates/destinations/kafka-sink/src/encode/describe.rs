//! Derives the layout of a table's records from its description. No I/O.
//!
//! A format has `modes` only if it is Debezium's envelope. Columns are referred to by their indexes in the
//! description, after the excluded ones are removed.

use std::collections::BTreeMap;

use highwater_cdc::encode::{Format, JsonEncoder, NameMode, TimeMode};
use highwater_cdc::rules::events::{JsonForm, SimpleTable};
use highwater_cdc::schema::described_types::{DescribedType, DescribedTypes};
use highwater_cdc::schema::{
    ColumnSchema, Key, LogicalType, TableSchema, is_excluded, may_be_left_out, may_be_masked,
};
use highwater_cdc::types::{DataType, split_type};
use highwater_cdc::{Cell, Op};
use highwater_connector::{Column, Dialect, TableDescription, name_parts};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::added_field::{DELETED_FIELD, SharedKey, with_deleted_field};
use super::layout::TopicLayout;
use super::message_key::RecordKey;
use super::source_block::SQL_SERVER;
use crate::error::{Result, unusable_topic};
use crate::settings::debezium::chosen_key;
use crate::settings::route::{origin_of, target_of};
use crate::settings::{KafkaSinkSettings, PartFormat};
use crate::state::{TopicColumn, TopicContent, TopicState};
use crate::value_text::ValueEncoding;

/// A value that only a type of text can hold.
const MASKED_TEXT: &str = "***";

/// The facts that all layouts of a task share.
pub(super) struct LayoutContext<'a> {
    pub(super) settings: &'a KafkaSinkSettings,
    pub(super) format: &'a Format,
    pub(super) trail: &'a str,
    pub(super) database: &'a str,
    pub(super) states: &'a BTreeMap<String, TopicState>,
}

impl LayoutContext<'_> {
    pub(super) fn layout(&self, mut description: TableDescription) -> Result<TopicLayout> {
        description.columns.retain(|column| !is_excluded(&description.identity, column));

        let renamed = self.settings.selection.copy_name(&description.table);
        let name = renamed.as_ref().unwrap_or(&description.table);
        // If tables share a topic, `topic` is `TOPIC/ORIGIN`. `target` is always the name in the cluster.
        let topic = self.settings.topic_of(self.trail, name)?;
        let target = target_of(&topic);

        let is_binlog = matches!(self.format.connector, "mysql" | "mariadb");
        let mut parts = name_parts(name);
        let table = parts.pop().unwrap_or_default();
        let namespace = parts.pop().unwrap_or_default();
        // These are the database, the schema and the table. MySQL has no schemas.
        let names = if is_binlog {
            [&*namespace, "", &*table]
        } else {
            [self.database, &*namespace, &*table]
        };

        let (typed, key) = DescribedTypes::schemas(&description);
        let key = self.chosen_key(&description).unwrap_or(key);
        let mut columns: Vec<_> = description
            .columns
            .iter()
            .zip(typed)
            .map(|(it, typed)| self.column(it, typed))
            .collect();

        let omittable = omittable_columns(&description);
        let masked = self.columns_unfit_for_mask(&description, &columns);
        for &at in &omittable {
            columns[at].is_optional = true;
        }
        // The rule may only truncate long values and leave all others intact. So a schema that is in use
        // does not change.
        for &at in &masked {
            if !self.is_stored_as_required(&topic, &description, &columns[at].name) {
                columns[at].is_optional = true;
            }
        }
        if let Some(state) = self.states.get(&topic) {
            relax_new_fields(&mut columns, &key, &state.content);
        }

        let record_key = if key.is_empty() { Key::None } else { Key::Columns(key.clone()) };
        // Debezium's adjustment keeps a digit after a dot, which Avro rejects.
        let needs_avro_name = self.settings.is_avro()
            && self.format.modes.is_none_or(|it| it.schema_names == NameMode::Avro);
        let schema_name = if needs_avro_name { avro_namespace(target) } else { target.to_owned() };
        let schema =
            TableSchema::new(names, schema_name.into(), description.version, columns, record_key);
        let schema = if is_binlog { schema.of_binlog() } else { schema };
        // Columns whose names are adjusted to the same text share one field.
        if self.field_names(&schema).len() < description.columns.len() {
            reject_colliding_fields(&description)?;
        }

        Ok(TopicLayout {
            topic: topic.as_str().into(),
            target: target.into(),
            shared_key: self.shared_key(&schema, &topic),
            marked: self.marked_schema(&description, &schema)?,
            content: self.content(&description, &schema),
            names: description.columns.iter().map(|it| it.name.clone()).collect(),
            relaxed: schema.relaxed(),
            simple: self.settings.is_simple.then(|| SimpleTable::new(name, &description)),
            record_key: RecordKey::Primary,
            key,
            omittable,
            masked,
            format: self.format.clone(),
            schema,
            is_binlog,
        })
    }

    /// Returns the columns that the source may mask with a text which their types cannot hold. PostgreSQL's
    /// source masks every value that the trail has as text, also a date or a decimal.
    fn columns_unfit_for_mask(
        &self,
        description: &TableDescription,
        columns: &[ColumnSchema],
    ) -> Vec<usize> {
        let types = DescribedTypes::of(description);
        let mut unfit = Vec::new();
        for (at, column) in description.columns.iter().enumerate() {
            if may_be_masked(&description.identity, column)
                && types.column(column).dialect == Dialect::Postgres
                && !self.format.can_represent(&columns[at], MASKED_TEXT)
            {
                unfit.push(at);
            }
        }
        unfit
    }

    /// Returns the key that `message.key.columns` chooses. It names the source's columns.
    fn chosen_key(&self, description: &TableDescription) -> Option<Vec<usize>> {
        let rules = &self.settings.records.key_columns;
        if !rules.has_keys() {
            return None;
        }
        let table = &description.table;
        let names: Vec<_> =
            description.columns.iter().map(|it| self.source_name(table, &it.name)).collect();
        chosen_key(rules, table, &names)
    }

    /// Returns the key with a field that names the table, if the topic is shared and that field is set.
    fn shared_key(&self, schema: &TableSchema, topic: &str) -> Option<SharedKey> {
        SharedKey::new(schema, self.settings.table_field.as_deref()?, origin_of(topic)?)
    }

    /// Returns the schema with the field that marks a deleted row, if the settings ask for it.
    fn marked_schema(
        &self,
        description: &TableDescription,
        schema: &TableSchema,
    ) -> Result<Option<TableSchema>> {
        if !self.settings.records.marks_deletes {
            return Ok(None);
        }
        if schema.columns().iter().any(|it| it.name == DELETED_FIELD) {
            let what = format!("table {} already has a column {DELETED_FIELD}", description.table);
            return Err(unusable_topic(what, "rename or exclude it in this destination"));
        }
        Ok(Some(with_deleted_field(schema)))
    }

    /// Returns true if a topic already has this revision of a table, and requires the column.
    fn is_stored_as_required(&self, topic: &str, table: &TableDescription, column: &str) -> bool {
        let Some(TopicState { content, .. }) = self.states.get(topic) else { return false };
        content.table_id == table.identity.id
            && content.revision == table.identity.revision
            && content.columns.iter().any(|it| it.name == column && !it.is_optional)
    }

    /// Returns a column's field in this format. `typed` is its field in Debezium's envelope.
    fn column(&self, column: &Column, typed: ColumnSchema) -> ColumnSchema {
        use LogicalType as T;

        if let Some(modes) = &self.format.modes {
            return match self.format.connector {
                SQL_SERVER => with_exact_times(typed, modes.time),
                _ => with_schema_name(typed, &column.source_type),
            };
        }

        // A plain row keeps the JSON types that the trail has.
        let kind = match (column.json_type.as_str(), typed.logical_type) {
            ("boolean", _) => T::Boolean,
            (
                "number",
                exact @ (T::Int8 | T::Int16 | T::Int32 | T::Int64 | T::Float32 | T::Year),
            ) => exact,
            ("number", _) => T::Float64,
            _ => T::Text,
        };
        let name =
            if self.settings.is_avro() { avro_name(&column.name) } else { column.name.clone() };
        ColumnSchema::new(&name, kind, !column.key || column.nullable)
    }

    /// Describes the topic's records, for the stored state.
    fn content(&self, description: &TableDescription, schema: &TableSchema) -> TopicContent {
        let modes = self.format.modes.as_ref();
        let types = DescribedTypes::of(description);
        let columns =
            description.columns.iter().zip(schema.columns()).zip(self.field_names(schema));
        let columns = columns.map(|((described, column), field)| TopicColumn {
            id: described.id.clone(),
            name: described.name.clone(),
            source_name: self.source_name(&description.table, &described.name),
            fields: vec![field],
            is_optional: column.is_optional,
            encoding: match types.column(described) {
                typed if self.settings.is_simple => {
                    ValueEncoding::of_simple(&JsonForm::of(&typed, described))
                }
                DescribedType {
                    dialect: Dialect::Oracle, kind: DataType::Binary { .. }, ..
                } => ValueEncoding::Base64,
                _ => ValueEncoding::of(&column.logical_type, modes),
            },
        });

        // If a key includes its schema, another type or default changes the bytes of the same row's key.
        let mut key_schema = Vec::new();
        if self.settings.key_format == PartFormat::Avro || modes.is_some_and(|it| it.key_schema) {
            for (at, column) in schema.key_columns() {
                let (type_name, ..) = split_type(&description.columns[at].source_type);
                key_schema.extend([type_name, column.default.clone().unwrap_or_default()]);
            }
        }

        TopicContent {
            table: description.table.clone(),
            table_id: description.identity.id.clone(),
            revision: description.identity.revision,
            is_dropped: description.identity.is_dropped,
            is_envelope: modes.is_some(),
            is_simple: self.settings.is_simple,
            is_avro: self.settings.value_format == PartFormat::Avro,
            has_value_schema: modes.is_some_and(|it| it.value_schema),
            columns: columns.collect(),
            key: schema.key_columns().map(|(at, _)| description.columns[at].name.clone()).collect(),
            key_schema,
        }
    }

    /// Returns the name that a column had before the destination renamed it.
    fn source_name(&self, table: &str, column: &str) -> String {
        let Some(Ok(shape)) = self.settings.selection.shape_of(table) else {
            return column.to_owned();
        };
        let shaped = shape.columns().iter().find(|it| it.target.as_deref() == Some(column));
        shaped.map_or(column, |it| &it.source).to_owned()
    }

    /// Returns the columns' names after `field.name.adjustment.mode`, by encoding a row of nulls.
    fn field_names(&self, schema: &TableSchema) -> Vec<String> {
        #[derive(Default, Deserialize)]
        struct NullImages {
            after: Map<String, Value>,
        }

        let row = vec![Cell::Null; schema.columns().len()];
        let json = JsonEncoder::new(self.format.clone()).rows(schema, &Op::Read(&row[..]));
        let images: NullImages =
            serde_json::from_slice(&json.unwrap_or_default()).unwrap_or_default();
        images.after.into_iter().map(|(name, _)| name).collect()
    }
}

/// Returns the columns that the source leaves out if it masks them, which are numbers and booleans. Only
/// PostgreSQL describes such columns. Other sources' updates can lack any value.
fn omittable_columns(description: &TableDescription) -> Vec<usize> {
    let types = DescribedTypes::of(description);
    let mut omittable = Vec::new();
    for (at, column) in description.columns.iter().enumerate() {
        if may_be_left_out(&description.identity, column)
            && types.column(column).dialect == Dialect::Postgres
        {
            omittable.push(at);
        }
    }
    omittable
}

/// Keeps a field from becoming required in a topic whose records have schemas. Without the column's
/// default, a registry would reject such a schema, and a consumer could not add the column to its table.
fn relax_new_fields(columns: &mut [ColumnSchema], key: &[usize], earlier: &TopicContent) {
    if !earlier.is_avro && !earlier.has_value_schema {
        return;
    }

    for (at, column) in columns.iter_mut().enumerate() {
        let was_required =
            earlier.columns.iter().any(|it| it.name == column.name && !it.is_optional);
        if !was_required && !key.contains(&at) {
            column.is_optional = true;
        }
    }
}

/// Names PostgreSQL's string types as Debezium does. A description does not store these names.
fn with_schema_name(mut column: ColumnSchema, source_type: &str) -> ColumnSchema {
    let item = match &mut column.logical_type {
        LogicalType::Array(item) => &mut **item,
        scalar => scalar,
    };
    let element = match DataType::parse(Dialect::Postgres, source_type) {
        DataType::Array(element) => *element,
        scalar => scalar,
    };
    match element {
        DataType::LabelPath => *item = LogicalType::NamedText("Ltree"),
        DataType::SearchVector => *item = LogicalType::NamedText("Tsvector"),
        _ if matches!(item, LogicalType::NamedText(_)) => *item = LogicalType::Text,
        _ => {}
    }
    column
}

/// Keeps the offsets and the seventh digits of SQL Server's times, which the shared ISO formats lack.
fn with_exact_times(column: ColumnSchema, mode: TimeMode) -> ColumnSchema {
    let name = match (&column.logical_type, mode) {
        (LogicalType::ZonedTimestamp { .. }, _) => "ZonedTimestamp",
        (LogicalType::Timestamp { .. }, TimeMode::Iso) => "IsoTimestamp",
        (LogicalType::Time { .. }, TimeMode::Iso) => "IsoTime",
        _ => return column,
    };
    ColumnSchema { logical_type: LogicalType::TimeText(name), default: None, ..column }
}

/// Fails if two columns have the same name after the replacement of characters.
fn reject_colliding_fields(description: &TableDescription) -> Result<()> {
    let mut columns = BTreeMap::new();
    for Column { name, .. } in &description.columns {
        if let Some(other) = columns.insert(avro_name(name), name) {
            let table = &description.table;
            let what =
                format!("columns {other} and {name} of table {table} have the same name in Avro");
            return Err(unusable_topic(what, "rename or exclude one of them in this destination"));
        }
    }
    Ok(())
}

fn avro_namespace(topic: &str) -> String {
    topic.split('.').map(avro_name).collect::<Vec<_>>().join(".")
}

/// Replaces the characters that Avro rejects in a name.
fn avro_name(name: &str) -> String {
    let start = if name.starts_with(|it: char| !it.is_ascii_digit()) { "" } else { "_" };
    format!("{start}{}", name.replace(|it: char| !it.is_ascii_alphanumeric(), "_"))
}
