//! Compiles and runs connectors that were written against released versions.
//!
//! The files in `frozen/` represent users' code. If one does not compile, fix the crate that it uses.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

// The frozen `main.rs` imports its library by this name.
extern crate self as highwater_example_destination;

mod checksums;
mod destination;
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

#[rustfmt::skip]
#[allow(warnings, deprecated, clippy::all, clippy::pedantic, clippy::restriction, reason = "frozen files are never edited")]
#[path = "../../frozen/0.4.0"]
mod v0_4_0 {
    pub(crate) mod connector;
    pub(crate) mod file;
    pub(crate) mod kind;
    #[path = "main.rs"]
    mod program;
    pub(crate) mod store;
    pub(crate) mod table;
}

// The frozen files import these items from the crate's root.
use v0_3_0::database;
use v0_4_0::kind::JsonKind;
use v0_4_0::{connector, file, store, table};
