//! From a committed transaction to records: its statements decoded, its values as Debezium's envelope, keys,
//! topics and headers, each record with the position that holds once it is safe.
//!
//! No I/O happens here. Records are written straight into one buffer that is used again and again, as a
//! large transaction has millions of them.

mod batch;
mod ddl_record;
mod decoded;
mod emission;
mod envelope;
mod error;
mod event;
mod headers;
mod image;
mod internal;
mod key;
mod output;
mod position_text;
#[cfg(test)]
mod sample;
mod shape;
mod shapes;
mod snapshot_record;
mod split;
mod template;
#[cfg(test)]
mod tests;
mod topic_names;
mod value;

pub use batch::BatchLimits;
pub use ddl_record::{DdlEffect, DdlEvent};
pub use emission::{Delivered, Emission, PositionAt};
pub use envelope::SnapshotMark;
pub(crate) use event::is_real_row_id;
pub use image::LargeObjects;
pub use internal::dead_letter::{DeadLetter, DeadLetterKind};
pub use internal::heartbeat::{Heartbeat, HeartbeatReason};
pub use internal::ops::{OpsEvent, OpsKind};
pub use output::{Delivery, OnDecodeError, Output, OversizedLob};
pub use snapshot_record::{SnapshotEdge, SnapshotRow, SnapshotTable};
pub use split::SplitLimits;
pub use template::Template;
pub use topic_names::{OwnTopics, TableTopics, TopicNames};
pub use value::form::Form;
pub use value::temporal::{DATE_MASK, TIMESTAMP_MASK, TIMESTAMP_TZ_MASK};
