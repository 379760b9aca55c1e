//! Builds the `STREAM_METADATA` and `OBJECT_METADATA` records, which describe a stream and its
//! tables to a client.

use highwater_connector::TableDescription;
use serde_json::{Map, Value, json};

use super::start::Beginning;
use crate::format::schema;
use crate::pipeline::stream_context::StreamContext;
use crate::resource::encoding::Encoding;
use crate::resource::metafields::Meta;

/// Returns the records that a connection sends before any data.
pub(crate) fn preamble(context: &StreamContext, begin: &Beginning) -> Vec<Value> {
    let encoding = &context.encoding;
    let schemas =
        encoding.include_json_schema_record.then(|| schema::preamble(&context.stream, encoding));
    let metadata = encoding.include_stream_metadata_record.then(|| stream(context, begin));
    schemas.into_iter().flatten().chain(metadata).collect()
}

/// Returns the schema and metadata records that describe a table version. They are sent before the
/// first row of that version.
pub(crate) fn table(context: &StreamContext, table: &TableDescription) -> Vec<Value> {
    let encoding = &context.encoding;
    let schema = encoding
        .include_json_schema_record
        .then(|| schema::table(&context.stream, encoding, table));
    let metadata = encoding.include_object_metadata_records.then(|| object(encoding, table));
    schema.into_iter().chain(metadata).collect()
}

/// Builds the `STREAM_METADATA` record, which gives the producer, the source and the starting
/// offset.
pub(crate) fn stream(context: &StreamContext, begin: &Beginning) -> Value {
    let StreamContext { source, topic_id, encoding, .. } = context;
    let mut file = json!({"file": source.topic, "topic_id": topic_id.to_string()});
    if context.partitions > 1 {
        file["partition"] = json!(source.partition);
    }

    let mut record = json!({
        encoding.meta_fields.name_or_default(Meta::OpType): "STREAM_METADATA",
        "producer": {"name": "highwater", "version": env!("CARGO_PKG_VERSION")},
        "contract": context.contract.to_string(),
        "source": file,
        "begin": {"requested": begin.requested, "offset": begin.offset.to_string()},
    });
    if begin.requested == "earliest" && begin.offset > 0 {
        record["begin"]["history"] = json!("incomplete");
    }
    if begin.has_hidden_values {
        record["begin"]["hidden_values"] = json!(true);
    }
    if encoding.omit_null_column_values {
        record["omits_nulls"] = json!(true);
    }

    let filters = [
        context.rules.filters_values().then_some("values"),
        (context.rules.filters_changes() || !context.when.is_empty()).then_some("changes"),
    ];
    if filters.iter().any(Option::is_some) {
        record["filters"] = filters.into_iter().flatten().collect();
    }
    if let Some(shard) = context.shard {
        record["shard"] = json!(shard.to_string());
    }
    record
}

/// Builds the `OBJECT_METADATA` record, which lists the columns of a table version.
pub(crate) fn object(encoding: &Encoding, table: &TableDescription) -> Value {
    let columns: Map<String, Value> = table
        .columns
        .iter()
        .enumerate()
        .map(|(at, column)| {
            let mut shape = json!({
                "type": column.json_type,
                "null": column.nullable,
                "key": column.key,
                "ordinal": at + 1,
                "source_type": column.source_type,
            });
            if let Some(id) = &column.id {
                shape["id"] = json!(id);
            }
            (column.name.clone(), shape)
        })
        .collect();
    let mut record = json!({
        encoding.meta_fields.name_or_default(Meta::OpType): "OBJECT_METADATA",
        encoding.meta_fields.name_or_default(Meta::QualifiedTable): table.table,
        "version": table.version,
        "columns": columns,
    });
    if let Some(id) = &table.identity.id {
        record["table_id"] = json!(id);
    }
    record
}
