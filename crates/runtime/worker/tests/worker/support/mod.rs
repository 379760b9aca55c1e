//! The test bench, a fake source, and controls for time and ordering.

mod barrier;
pub(crate) mod bench;
pub(crate) mod clock;
pub(crate) mod gate;
pub(crate) mod group;
pub(crate) mod source;
pub(crate) mod trail;
