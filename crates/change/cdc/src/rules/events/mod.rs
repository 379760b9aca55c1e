//! The decisions of `mode: events`, which webhooks and Kafka share (rule R17). No I/O. These items can
//! change in any release.
//!
//! `kind` tells the application's changes from other records, and `first_rows` admits the one snapshot of
//! `begin: snapshot`. `when` selects operations and changed columns, also for streams. `transition` marks
//! an update that enters or leaves a `where`, for a shape that was built with
//! [`for_events`](super::shape::DestinationShape::for_events). `simple` writes `format: simple`, and
//! `message_key` finds the columns that order a table's events. `outbox` turns rows and messages into
//! the events that they describe.

mod first_rows;
mod kind;
mod message_key;
pub mod outbox;
mod simple;
mod transition;
mod when;

#[cfg(test)]
mod tests;

pub use super::names::is_name_of;
pub use first_rows::FirstRows;
pub use kind::{BEGIN, is_event};
pub use message_key::{MESSAGE_KEY, MESSAGE_KEY_KEYS, MessageKeyError, MessageKeys, OrderColumns};
pub use simple::{
    FieldType, JsonForm, SIMPLE, SimpleError, SimpleEvent, SimpleTable, simple_test_event,
};
pub use transition::FilterTransition;
pub use when::{WHEN, WHEN_KEYS, When, WhenFinding, WhenProblem};
