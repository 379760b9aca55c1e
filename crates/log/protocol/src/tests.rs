//! Tests of every message in every version: round trips and malformed input. The comparison with
//! another codec is in `testing/peers/interop`.

mod corpus;
mod hostile;
mod known;
mod round_trip;

use std::fmt::Debug;

use crate::Message;
use crate::sample::{Choices, Sample, sampled};

/// An operation on each message type. See [`every_message`](crate::api::every_message).
pub(crate) trait Visitor {
    fn visit<M: Message + Sample + Debug + PartialEq>(&mut self);
}
