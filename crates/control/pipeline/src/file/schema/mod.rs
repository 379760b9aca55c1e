//! The types from which `schema.json` is derived. Their doc comments become the descriptions that
//! editors show.
//!
//! The product includes the generated file, because [`super::JSON_SCHEMA`] is a constant. After a
//! change here, run `HIGHWATER_WRITE_DOCS=1 cargo test -p highwater-pipeline json_schema`.

#![allow(dead_code, reason = "`fields` reads a file itself, to report the line of each mistake")]

mod constraints;
mod destination;

use std::collections::BTreeMap;

use highwater_api::schema::omit_nulls;
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use serde_json::{Map, Number, Value};

use super::acknowledge::MAX_ENTRIES;
use super::fields::MAX_DESTINATIONS;
use super::shape::MAX_RULES;
use constraints::{AtMost, Nullable, remove_format, unwrap_description};
use destination::Destination;

/// Rules by table or column.
type Rules<T> = AtMost<MAX_RULES, BTreeMap<String, T>>;

#[derive(JsonSchema)]
#[schemars(title = "Highwater pipeline", deny_unknown_fields)]
struct Pipeline {
    #[schemars(rename = "$schema")]
    schema: Option<String>,
    /// The name of the pipeline, its source connector and its trail.
    name: String,
    source: Source,
    /// The destinations by name.
    destinations: Option<Nullable<AtMost<MAX_DESTINATIONS, BTreeMap<String, Destination>>>>,
    /// The warnings that are intended. They stay visible, and do not degrade the pipeline.
    #[schemars(length(max = MAX_ENTRIES))]
    acknowledge: Option<Vec<Acknowledgement>>,
}

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
struct Source {
    /// The database's URL, such as postgres://USER@HOST/DATABASE.
    url: Option<String>,
    /// The columns that never leave the source, as TABLE.COLUMN or COLUMN. A column that does not
    /// exist yet ends with a question mark, as in customers.tax_id?
    exclude_columns: Option<Names>,
    #[schemars(flatten)]
    common: CommonMembers,
}

// The members that mean the same in a source and a destination. Flattening keeps the more permissive
// rule for unknown members, so this type must reject them too.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
struct CommonMembers {
    /// The database's password, or a reference such as ${env:NAME} or ${file:PATH}.
    password: Option<Password>,
    /// The tables. * stands for any text. Without this key, all tables.
    tables: Option<Names>,
    /// The tables to leave out. It cannot be combined with tables.
    exclude_tables: Option<Names>,
    /// The only columns that are sent, by table. Later columns stay out. Other tables are sent whole.
    columns: Option<Rules<Columns>>,
    /// Any other settings of the connector.
    settings: Option<Map<String, Value>>,
}

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
struct Acknowledgement {
    /// The warning's code.
    code: String,
    /// The table or setting, exactly as the warning's subject.
    subject: String,
    /// The destination that has the warning. The default is the source.
    destination: Option<String>,
}

#[derive(JsonSchema)]
#[schemars(untagged)]
enum Password {
    Text(String),
    Digits(Number),
}

#[derive(JsonSchema)]
#[schemars(untagged)]
enum Names {
    One(String),
    List(Vec<String>),
}

#[derive(JsonSchema)]
#[schemars(untagged)]
enum Columns {
    One(String),
    List(#[schemars(length(min = 1))] Vec<String>),
}

/// Returns the text of `schema.json`.
pub(super) fn derive() -> String {
    // An optional member is omitted. Only a `Nullable` one may be null.
    let mut settings = SchemaSettings::draft07()
        .with_transform(omit_nulls)
        .with_transform(RecursiveTransform(remove_format))
        .with_transform(RecursiveTransform(unwrap_description));
    settings.inline_subschemas = true;

    let schema = settings.into_generator().into_root_schema_for::<Pipeline>();
    serde_json::to_string_pretty(&schema).unwrap() + "\n"
}
