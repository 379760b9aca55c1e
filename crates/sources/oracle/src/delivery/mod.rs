//! Converts committed Oracle transactions into Kafka records. Its only I/O is the temporary file
//! of changes that wait for their keys.
//!
//! It decodes each change and passes it to `highwater_cdc`, which builds the record. It also adds
//! Oracle's headers and positions, and builds the records for operators.

mod batch;
mod ddl_record;
mod decoded;
mod emission;
mod error;
mod event;
mod hashing;
mod headers;
mod image;
mod internal;
mod key_order;
mod output;
mod position_text;
#[cfg(test)]
mod sample;
mod shape;
mod shapes;
mod snapshot_record;
mod source;
mod split;
mod template;
#[cfg(test)]
mod tests;
mod topic_names;
mod value;

pub use batch::BatchLimits;
pub use ddl_record::{DdlEffect, DdlEvent};
pub(crate) use emission::value_size;
pub use emission::{Delivered, Emission, PositionAt};
pub(crate) use event::is_real_row_id;
pub(crate) use hashing::{hash_of, hashed, marked};
pub use highwater_cdc::SnapshotMark;
pub use highwater_cdc::snapshot::SnapshotEdge;
pub use image::LargeObjects;
pub use internal::dead_letter::DeadLetter;
pub(crate) use internal::heartbeat::{Heartbeat, HeartbeatReason};
pub use internal::ops::{OpsEvent, OpsKind};
pub(crate) use key_order::{KeyOrder, KeyPlan};
pub use output::{DebeziumSettings, Delivery, OnDecodeError, Output, OversizedLob};
pub(crate) use position_text::{ordered, place};
pub(crate) use snapshot_record::literal as redo_literal;
pub(crate) use snapshot_record::{ReplacedChange, SnapshotStart};
pub(crate) use snapshot_record::{SnapshotRow, SnapshotTable};
pub use split::SplitLimits;
pub use template::Template;
pub use topic_names::{OwnTopics, TableTopics, TopicNames};
pub(crate) use value::debezium::truth;
pub use value::form::Form;
pub use value::temporal::{DATE_MASK, TIMESTAMP_MASK, TIMESTAMP_TZ_MASK};
