//! The server's side of Oracle's protocol: packets (TNS) and the calls inside them (TTC).
//!
//! Oracle publishes no specification. Every layout here is what its three thin drivers, whose
//! source is open, write and read; a field that none of them looks at is sent as zero.
//!
//! A [`Double`] gives each connection a `conversation` over a `link`: `connect`, `negotiation`,
//! `logon`, and then a `session` with its cursors, which asks the [`Backend`] what SQL means.

mod backend;
mod binds;
mod column;
mod completion;
mod connect;
mod conversation;
mod cursor;
mod double;
mod execution;
mod fault;
mod link;
mod listening;
mod logon;
mod message;
mod negotiation;
mod number;
mod packet;
mod piggyback;
#[cfg(test)]
mod properties;
mod reader;
mod request;
pub(crate) mod rowid;
mod session;
mod time;
mod type_code;
mod value;
mod verifier;
mod writer;

pub use backend::{Backend, Ora, Reply, Rows, Statements};
pub use column::{Column, ColumnType};
pub use double::Double;
pub use fault::Fault;
pub use listening::{Listening, Profile};
pub use value::Value;
