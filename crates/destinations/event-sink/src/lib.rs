//! The engine under every destination of events. It delivers records at least once, in order for each
//! key, and with stable ids. A destination implements [`Transport`], which only sends, and returns an
//! [`EventTask`]. `testing/examples/file-transport` is a complete example.
//!
//! ```text
//! records ─► encode ─► messages ─► delivery ─► requests ─► Transport
//!              ▲
//!          Addressing
//! ```
//!
//! - `encode` selects records, applies rules and masks, and writes the format that [`EventSettings`]
//!   names. It asks [`Addressing`] where each `message` goes.
//! - `delivery` queues the messages, forms batches, retries them, and reports dead letters. `retry`
//!   decides whether a failure counts against a record.
//! - `waiting` lets a table that cannot proceed wait in the trail, while the others continue.
//! - `task` joins these for the worker. `manual` sends what an operator requests, and [`PageSender`]
//!   sends messages that another crate has built.
//!
//! A transport decides what an answer means, and the engine what follows from it:
//!
//! ```
//! use std::time::Duration;
//!
//! use highwater_event_sink::{Cause, Outcome, Response};
//!
//! let full = Response::failed(Outcome::Retry(Cause::Throttled), "the queue is full");
//! let response = Response { retry_after: Duration::from_secs(2), ..full };
//! assert_eq!(response.outcome, Outcome::Retry(Cause::Throttled));
//! ```

mod addressing;
mod delivery;
mod encode;
mod error;
mod manual;
mod message;
mod request;
mod retry;
mod settings;
mod task;
mod transport;
mod waiting;

pub use addressing::{
    Address, Addressing, Layout, OutboxFacts, RecordFacts, Route, Routing, RowFacts,
};
pub use delivery::{PageMessage, PageRefusal, PageSender};
pub use error::{RECORDS_KEPT, invalid_setting};
pub use manual::{ManualSender, send_sample, send_test};
pub use message::hashed_id;
pub use request::{Event, Purpose, Request};
pub use settings::{EventSettings, Format, Mode, SettingNames};
pub use task::EventTask;
pub use transport::{Cause, Failure, Limits, Outcome, Response, RetryPolicy, Transport};
