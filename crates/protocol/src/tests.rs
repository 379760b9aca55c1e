//! Tests of every message in every version: round trips, comparison with another codec, and
//! malformed input.

mod corpus;
mod hostile;
mod known;
mod oracle;
mod round_trip;
mod sample;

use std::fmt::Debug;

pub(crate) use sample::{Choices, Sample};

use crate::Message;

/// An operation on each message type. See [`every_message`](crate::api::every_message).
pub(crate) trait Visitor {
    fn visit<M: Message + Sample + Debug + PartialEq>(&mut self);
}

/// Generates a message of one version from `choices`, and returns it with its encoding.
fn sampled<M: Message + Sample>(choices: &[u8], version: i16) -> (M, bytes::Bytes) {
    let message = M::sample(&mut Choices::new(choices, version));
    let mut out = bytes::BytesMut::new();
    message.encode(&mut out, version);
    (message, out.freeze())
}
