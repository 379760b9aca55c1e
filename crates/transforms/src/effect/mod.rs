//! Makes sure that a transform has its effect, or reports that it has none (rule U5).
//!
//! Kafka Connect's transforms pass a record that they do not recognise. The [`Chain`](crate::Chain)
//! adds what is missing around them: `hiding` keeps hidden fields from passing, and `observer`
//! collects the warnings.

mod hiding;
mod members;
mod observer;
mod profile;

pub(crate) use hiding::Hiding;
pub(crate) use members::table_topics;
pub(crate) use observer::Observer;
pub(crate) use profile::Profile;
pub use profile::Shape;

#[cfg(test)]
mod tests;
