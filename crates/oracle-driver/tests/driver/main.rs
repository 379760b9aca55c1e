//! Tests of the driver against the protocol double. The property test that an engine loses nothing
//! through them is in `crates/oracle`.

#![expect(clippy::unwrap_used, reason = "a test may fail so")]

mod connecting;
mod doctor;
mod load;
mod reading;
mod rig;
mod shapes;
mod starting;
mod strictness;
