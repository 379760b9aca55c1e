//! The server's side of Oracle's protocol: packets (TNS) and the calls inside them (TTC).
//!
//! Oracle publishes no specification. Every layout here is what its three thin drivers, whose
//! source is open, write and read; a field that none of them looks at is sent as zero.
//!
//! A [`Double`] gives each connection a `conversation` over a `link`: `connect`, `negotiation`,
//! `logon`, and then a `session` with its cursors, which asks the [`Backend`] what SQL means.

mod backend;
mod call;
mod conversation;
pub(crate) mod datatype;
mod double;
mod fault;
mod handshake;
mod listening;
#[cfg(test)]
mod properties;
mod wire;

pub use backend::{Backend, Ora, Reply, Rows, Statements};
pub use datatype::column::{Column, ColumnType};
pub use datatype::value::Value;
pub use double::Double;
pub use fault::Fault;
pub use listening::{Listening, Profile};
