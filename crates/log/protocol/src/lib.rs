//! Kafka's wire format: requests and responses of the supported versions, frames, and record
//! batches.
//!
//! Every decoder accepts untrusted bytes. Lengths are checked against the remaining input, arrays
//! and decompression have memory limits, and no decoder recurses or panics. Invalid input yields a
//! [`DecodeError`] or a [`BatchError`](records::BatchError).
//!
//! Messages are declared in tables that mirror Kafka's schemas and names (`src/messages`). Each
//! message can be both encoded and decoded, so brokers and clients use the same types.
//!
//! ```
//! use bytes::{Bytes, BytesMut};
//! use highwater_protocol::{
//!     ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic, Message, RequestHeader, frame,
//! };
//!
//! let request = ListOffsetsRequest {
//!     topics: vec![ListOffsetsTopic {
//!         name: "orders".to_owned(),
//!         partitions: vec![ListOffsetsPartition { timestamp: -3, ..Default::default() }],
//!     }],
//!     ..Default::default()
//! };
//! let mut out = BytesMut::new();
//! frame::encode_request(&mut out, 7, 1, Some("example"), &request);
//!
//! let mut frame = frame::split(&mut out, 1024)?.ok_or("one whole frame")?;
//! let header = RequestHeader::decode(&mut frame)?;
//! let decoded = ListOffsetsRequest::decode_body(frame, header.api_version)?;
//! assert_eq!(decoded, request);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod api;
mod error;
mod error_code;
mod external_records;
pub mod frame;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod header;
mod message;
#[macro_use]
mod schema;
mod messages;
mod reader;
pub mod records;
#[cfg(any(test, feature = "fuzz"))]
pub mod sample;
pub mod stored;
#[cfg(test)]
mod tests;
mod topic_partition;
mod wire;
mod writer;

pub use api::ApiKey;
pub use error::DecodeError;
pub use error_code::ErrorCode;
pub use external_records::{Gap, Records};
pub use header::{RequestHeader, ResponseHeader};
pub use message::{Message, Request};
pub use messages::*;
pub use reader::Reader;
pub use topic_partition::TopicPartition;
pub use wire::Secret;
