//! Delivers messages through a transport.
//!
//! `queue` decides which messages may be sent, and which offsets are durable. `engine` runs the requests,
//! and retries or splits them. `outage` decides what counts as progress while requests fail. `recent` lets
//! an operator repeat a request. `page` runs the engine for messages that have no record, and `rejections`
//! collects their dead letters.

mod engine;
mod outage;
mod page;
mod queue;
mod recent;
mod rejections;
#[cfg(test)]
mod tests;

pub(crate) use engine::{Engine, EngineState, OnRefusal, Refusal};
pub use page::{PageMessage, PageRefusal, PageSender};
pub(crate) use queue::Queue;
