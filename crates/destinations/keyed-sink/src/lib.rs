//! The destination that all stores of keys and values share.
//!
//! `highwater_sink_task` decodes batches and commits them. This crate turns their rows into documents:
//!
//! - [`keyed`] is a whole destination for a store of keys and values.
//! - [`kind`] makes such a store a kind of destination, with its URLs, its plan and `verify`.
//! - [`search`] has the parts that the stores on search servers share.
//!
//! ```
//! use highwater_connector::SinkTask;
//! use highwater_sink_task::CopyTask;
//! use highwater_keyed_sink::keyed::{KeyedSink, KeyedStore};
//!
//! // The body of `SinkConnector::task`.
//! fn task(connector: &str, store: impl KeyedStore) -> Box<dyn SinkTask> {
//!     Box::new(CopyTask::new(KeyedSink::new(connector, store)))
//! }
//! ```

pub mod keyed;
pub mod kind;
pub mod search;

type Result<T, E = highwater_connector::ConnectorError> = std::result::Result<T, E>;
