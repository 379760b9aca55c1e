//! The requests and responses of `/highwater/v1`, which the server, the command line and the console
//! share. [`routes`] lists the routes, and [`openapi`] describes them. No I/O.
//!
//! A client must read the answers of older and newer servers:
//!
//! - Responses ignore unknown members, and an unknown state becomes the variant `Other`.
//! - A member that a release adds is an `Option`, or has a default that claims no good health.
//! - [`Received`] keeps the JSON as it was sent, for `--output json`.
//!
//! Fields are in the order of the members. 64-bit numbers are strings (rule U1). An
//! `Option<Option<T>>` is absent, null or a value.
//!
//! ```
//! use highwater_api::{ snapshots::SnapshotRequest};
//!
//! let request = SnapshotRequest { tables: vec!["public.orders".to_owned()], ..Default::default() };
//! assert_eq!(serde_json::json!(request).to_string(), r#"{"tables":["public.orders"]}"#);
//! ```

pub mod audit;
pub mod backup;
mod connect;
pub mod cutover;
pub mod delivery;
pub mod edits;
pub mod events;
pub mod health;
mod json;
pub mod lifecycle;
pub mod moves;
pub mod openapi;
pub mod overview;
pub mod pipeline_edits;
pub mod pipelines;
pub mod problem;
pub mod remedy;
pub mod repair;
pub mod routes;
pub mod row_history;
pub mod schema;
pub mod snapshots;
pub mod streams;
pub mod target;
#[cfg(test)]
mod tests;
pub mod topics;
pub mod verify;
pub mod warnings;

pub use connect::{
    ConnectorDirection, ConnectorOffset, ConnectorOffsets, ConnectorState, ConnectorStatus,
    InstanceStatus, TaskStatus, connect_schemas,
};
pub use json::{Received, scalar};
