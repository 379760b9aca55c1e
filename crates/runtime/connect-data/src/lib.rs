//! Kafka Connect's data model: schemas ([`Schema`]), values ([`Value`]), and the converters between
//! values and bytes, under Connect's names.
//!
//! Input is untrusted: no input causes a panic, unbounded nesting, or memory use far above its
//! size. Where a Connect converter would silently change a value, Highwater's rejects it
//! (`docs/reference/converters.md` lists the cases).
//!
//! ```
//! use highwater_connect_data::{JsonConverter, JsonOptions, Value};
//!
//! let converter = JsonConverter::new(JsonOptions { schemas_enable: false, ..Default::default() })?;
//! let read = converter.to_connect(Some(br#"{"id":7}"#))?;
//! assert_eq!(read.value, Value::map([(Value::text("id"), Value::Int64(7))]));
//! # Ok::<(), highwater_connect_data::DataError>(())
//! ```

#![forbid(unsafe_code)]

mod apicurio;
mod avro;
mod avro_converter;
mod cache;
mod cloud_events;
mod converter;
mod date_format;
mod decimal;
mod error;
pub mod fit;
pub mod float_text;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod infer;
mod json;
pub mod json_string;
mod logical;
mod plain;
mod primitive;
mod registry;
mod role;
mod schema;
pub mod text;
mod value;

pub use apicurio::ApicurioConverter;
pub use avro::AvroSchema;
pub use avro_converter::AvroConverter;
pub use cache::SchemaMemo;
pub use cloud_events::{CLOUD_EVENTS_CONVERTER, CloudEventsConverter};
pub use converter::{Converter, converter_keys, converters, idle_options, unknown_options};
pub use date_format::DateFormat;
pub use decimal::{Decimal, NotANumber};
pub use error::DataError;
pub use json::{DecimalFormat, JsonConverter, JsonOptions};
pub use logical::{DAY, Logical};
pub use plain::{PLAIN_CONVERTERS, PlainConverter, SIMPLE_HEADER_CONVERTER};
pub use primitive::Primitive;
pub use registry::SubjectAccess;
pub use role::Role;
pub use schema::{Field, Fields, Schema, Type};
pub use value::{Header, Map, SchemaAndValue, Struct, Value};
