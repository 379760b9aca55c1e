//! What stands behind the protocol and knows SQL.

use std::fmt::Display;
use std::time::Duration;

use crate::tns::{Column, Value};

/// A database.
pub trait Backend: Send + Sync {
    /// Begins a session, once the password was right. Service and user are spelled as in
    /// [`Listening`](crate::tns::Listening), whatever the client's case.
    fn open(&self, service: &str, user: &str) -> Result<Box<dyn Statements>, Ora>;
}

/// One session of a database; dropped when its client logs off or goes away.
pub trait Statements: Send {
    /// Runs a statement, for the first time or again. There is a bind for each placeholder of SQL
    /// and for each distinct one of PL/SQL, in the order of the text.
    fn execute(&mut self, sql: &str, binds: &[Value]) -> Reply;
}

/// The rows of a query, taken as the client fetches. An error takes the place of the whole fetch
/// in which it comes, so the client does not see the rows just before it.
pub type Rows = Box<dyn Iterator<Item = Result<Vec<Value>, Ora>> + Send>;

/// What a statement comes to.
pub enum Reply {
    /// It was no query, and went well.
    Done,
    /// It was a query.
    Rows(Vec<Column>, Rows),
    /// It failed.
    Failed(Ora),
    /// The reply comes after this long; a client's break ends the wait with ORA-01013.
    Slow(Duration, Box<Reply>),
    /// The connection ends without an answer.
    Cut,
}

/// An error of the database.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Ora {
    /// 1291 for ORA-01291.
    pub number: u32,
    /// The whole text, from `ORA-` on.
    pub message: String,
}

impl Ora {
    /// The error whose message is this text behind its `ORA-` code.
    pub fn new(number: u32, text: impl Display) -> Self {
        Self { number, message: format!("ORA-{number:05}: {text}") }
    }
}
