//! The server side of Oracle's protocol: packets (TNS) and the calls inside them (TTC).
//!
//! Oracle publishes no specification. The layouts here follow Oracle's three open-source thin
//! drivers. A field that none of them reads is sent as zero.
//!
//! A [`Double`] runs a `conversation` over a `link` for each connection. The stages are `connect`,
//! `negotiation`, `logon` and then a `session`, which holds the cursors and passes SQL to the
//! [`Backend`].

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
pub use listening::{ListenerConfig, Profile};
