//! Tests of how connections send records: shared fetches, heartbeats and message timing.

mod fanout;
mod heartbeats;
mod lingering;
