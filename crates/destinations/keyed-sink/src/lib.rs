//! The rules of a copied table, for the sinks that keep one.
//!
//! `highwater_sink_task` delivers batches and commits them. This crate decides what a record means
//! for a table's copy:
//!
//! - `event` classifies a record, and finds the description of its table.
//! - `state` tracks why a copy may differ from its table, and which snapshot may remove rows.
//! - `status` derives the warnings from that state.
//! - `reread` asks the source for the snapshots that repair a copy.
//! - [`keyed`] is a whole destination for a store of keys and values.
//! - [`kind`] makes such a store a kind of destination, with its URLs, its plan and `verify`.
//! - [`search`] has the parts that the stores on search servers share.
//!
//! ```
//! use highwater_connector::SinkTask;
//! use highwater_sink_task::ApplyTask;
//! use highwater_keyed_sink::keyed::{KeyedSink, KeyedStore};
//!
//! // The body of `SinkConnector::task`.
//! fn task(connector: &str, store: impl KeyedStore) -> Box<dyn SinkTask> {
//!     Box::new(ApplyTask::new(KeyedSink::new(connector, store)))
//! }
//! ```

mod event;
pub mod keyed;
pub mod kind;
mod reread;
pub mod search;
mod state;
mod status;
pub use event::{Gap, TableEvent, decode_entry, describe};
pub use reread::{RequestPace, Rereads};
pub use state::{CopyEvent, CopyState, Defect, short_histories};
pub use status::{CopyStatus, LOG_WHOLE_ROWS, REQUEST_SNAPSHOT};

type Result<T, E = highwater_connector::ConnectorError> = std::result::Result<T, E>;
