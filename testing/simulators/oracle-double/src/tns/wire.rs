//! Packets, message framing, and the fields that messages consist of.

pub(crate) mod completion;
pub(crate) mod link;
pub(crate) mod message;
pub(crate) mod packet;
pub(crate) mod reader;
pub(crate) mod writer;
