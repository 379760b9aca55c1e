//! The interface between the protocol and the component that executes SQL.

use std::fmt::Display;
use std::time::Duration;

use crate::tns::{Column, Value};

/// A database that the protocol server opens sessions on.
pub trait Backend: Send + Sync {
    /// Opens a session after the password has been verified. `service` and `user` are spelled as in
    /// [`ListenerConfig`](crate::tns::ListenerConfig), regardless of the case that the client used.
    fn open(&self, service: &str, user: &str) -> Result<Box<dyn Statements>, Ora>;
}

/// One database session. It is dropped when its client logs off or disconnects.
pub trait Statements: Send {
    /// Executes or re-executes a statement. `binds` has one value for each placeholder in SQL, or
    /// for each distinct placeholder in PL/SQL, in text order.
    fn execute(&mut self, sql: &str, binds: &[Value]) -> Reply;
}

/// The rows of a query, consumed as the client fetches. An error replaces the whole fetch in which
/// it occurs, so the client does not see the earlier rows of that fetch.
pub type Rows = Box<dyn Iterator<Item = Result<Vec<Value>, Ora>> + Send>;

/// The result of a statement.
pub enum Reply {
    /// A statement other than a query succeeded.
    Done,
    /// The columns and rows of a query.
    Rows(Vec<Column>, Rows),
    /// The statement failed.
    Failed(Ora),
    /// A reply that is sent after a delay. A break from the client ends the wait with ORA-01013.
    Slow(Duration, Box<Reply>),
    /// The connection is closed without a response.
    Cut,
}

/// An Oracle error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Ora {
    /// The error number, such as 1291 for ORA-01291.
    pub number: u32,
    /// The full message, including the `ORA-` code.
    pub message: String,
}

impl Ora {
    /// Creates an error whose message is the `ORA-` code followed by `text`.
    pub fn new(number: u32, text: impl Display) -> Self {
        Self { number, message: format!("ORA-{number:05}: {text}") }
    }
}
