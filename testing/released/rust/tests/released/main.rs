//! Compiles and runs connectors that were written against released versions.
//!
//! The files in `frozen/` represent users' code. If one does not compile, fix the crate that it uses.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod checksums;
mod restored;
mod sink;
mod source;

#[rustfmt::skip]
#[allow(warnings, deprecated, clippy::all, clippy::pedantic, clippy::restriction, reason = "frozen files are never edited")]
#[path = "../../frozen/0.3.0"]
mod v0_3_0 {
    pub(crate) mod database;
    pub(crate) mod sink;
    pub(crate) mod source;
}

// The frozen source imports this module from the crate's root.
use v0_3_0::database;
