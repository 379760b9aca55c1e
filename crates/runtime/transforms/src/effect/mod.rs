//! Ensures that a transform has its intended effect, or warns that it has none (rule U5).
//!
//! Kafka Connect's transforms silently pass on records that they do not recognise. The
//! [`Chain`](crate::Chain) therefore adds two checks. `hiding` prevents masked and removed fields
//! from leaking, and `observer` collects warnings about transforms without effect.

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
