//! Connector errors, which state what happened, what is safe and what to do (rule U3).

use std::fmt;

use crate::advice;
use crate::remedy::{Advice, NEXT_STEP, TASK_RETRIES};

/// The component that caused an error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    /// The configuration is wrong.
    Configuration,
    /// The source rejected a request or is unreachable.
    Source,
    /// The stored position does not match the source.
    Position,
    /// A change cannot be delivered (rule R5).
    Data,
    /// The log rejected a request or is unreachable.
    Log,
    /// The sink's target system rejected a request or is unreachable.
    Sink,
}

/// Whether the worker retries after an error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retry {
    /// Retry with backoff until `errors.retry.timeout`.
    Backoff,
    /// Fail the task until an operator restarts it.
    Never,
}

/// The placeholder for the connector's name in an error's suggested fix. The worker replaces it
/// with the real name, quoted for the shell.
pub const CONNECTOR_NAME: &str = "<connector>";

/// Returns the remedy of an error that the worker retries automatically.
pub fn by_itself() -> Advice {
    advice!("nothing yet: {TASK_RETRIES}")
}

/// An error with a code, a cause, a note on what is safe, and a remedy (rule U3).
#[derive(Clone, Debug)]
pub struct ConnectorError {
    /// Stable code, such as `PG_SLOT_MISSING`.
    pub code: &'static str,
    /// The component that caused the error.
    pub kind: ErrorKind,
    /// Whether the worker retries the task.
    pub retry: Retry,
    /// A description of what failed. Row keys and values in it are marked with
    /// [`row_data`](crate::text::row_data).
    pub what: String,
    /// A sentence for the operator that says which data and state are unaffected by the error.
    pub kept: String,
    /// The action to take, preferably a command that can be pasted. It may contain
    /// [`CONNECTOR_NAME`].
    pub remedy: Advice,
    /// SQL statements that remove the cause, one per line, if there are any.
    pub sql: Option<Box<str>>,
}

impl ConnectorError {
    /// Creates an error that needs an operator ([`Retry::Never`]).
    pub fn stop(
        code: &'static str,
        kind: ErrorKind,
        what: impl Into<String>,
        remedy: impl Into<Advice>,
    ) -> Self {
        Self {
            code,
            kind,
            retry: Retry::Never,
            what: what.into(),
            kept: "the stored position and everything already in the log".to_owned(),
            remedy: remedy.into(),
            sql: None,
        }
    }

    /// Creates an error that is retried ([`Retry::Backoff`]).
    pub fn again(code: &'static str, kind: ErrorKind, what: impl Into<String>) -> Self {
        Self {
            code,
            kind,
            retry: Retry::Backoff,
            what: what.into(),
            kept: "the stored position and everything already in the log".to_owned(),
            remedy: by_itself(),
            sql: None,
        }
    }

    /// Replaces the [`CONNECTOR_NAME`] placeholder in the error's suggested fix with the name
    /// `connector`.
    #[must_use]
    pub fn of(mut self, connector: &str) -> Self {
        self.remedy = self.remedy.of(connector);
        self
    }

    /// Adds the SQL statements that remove the cause. Pass them without final semicolons. Where the
    /// remedy has them, they become its steps.
    #[must_use]
    pub fn fixed_by(mut self, statements: impl IntoIterator<Item = String>) -> Self {
        let statements: Vec<_> = statements.into_iter().collect();
        let each = Advice::join(statements.iter().map(Advice::sql), "");
        let all = Advice::sql(statements.join(NEXT_STEP));
        self.remedy = self.remedy.noting(each.steps().chain(all.steps()));

        let lines: String = statements.into_iter().map(|statement| statement + ";\n").collect();
        self.sql = Some(lines.trim_end().into());
        self
    }

    /// Replaces the description of the data that remains safe (`kept`).
    #[must_use]
    pub fn keeping(mut self, kept: impl Into<String>) -> Self {
        self.kept = kept.into();
        self
    }
}

impl fmt::Display for ConnectorError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { code, what, kept, remedy, .. } = self;
        write!(f, "{code}: {what}. Kept: {kept}. Do: {remedy}.")
    }
}

impl std::error::Error for ConnectorError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn display_includes_code_cause_safe_state_and_remedy() {
        let error =
            ConnectorError::stop("X_1", ErrorKind::Data, "row 7 of table t is odd", "mend it")
                .keeping("everything before it");
        assert_eq!(
            error.to_string(),
            "X_1: row 7 of table t is odd. Kept: everything before it. Do: mend it."
        );
    }
}
