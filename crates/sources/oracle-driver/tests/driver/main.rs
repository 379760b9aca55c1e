//! Tests of the driver against a simulated Oracle server that speaks the wire protocol. The
//! property test that no change is lost through the driver is in `crates/sources/oracle`.

#![expect(clippy::unwrap_used, reason = "a test may fail so")]

mod connecting;
mod doctor;
mod load;
mod reading;
mod rig;
mod shapes;
mod starting;
mod strictness;
