//! The error of a command or an operation. It carries an exit code (rule U2), an error code, a cause
//! and a remedy (rule U3).

use std::time::Duration;

use highwater_connector::remedy::{Advice, ToAdvice as _};
use highwater_connector::{Problem, mask_url_passwords};
use highwater_verify::{Cause, Error};
use serde::Serialize;

use crate::in_place::InPlaceChange;
use crate::remedy;
use crate::remedy::{RETRY, Remedy};
use crate::text::printable;

/// The process exit codes of a failed command (rule U2). clap also exits with 2 on a usage error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// The operation was attempted and failed.
    Failed = 1,
    /// The command line or configuration is wrong.
    Usage = 2,
    /// The server rejected the request, and nothing changed.
    Refused = 3,
    /// Authentication failed or permission was denied.
    Denied = 4,
    /// The server could not be reached or did not respond.
    Unreachable = 5,
    /// The named resource does not exist.
    NotFound = 6,
}

/// A failed command.
#[derive(Debug, Serialize)]
pub struct CommandError {
    /// The class of the failure.
    #[serde(skip)]
    pub exit: Exit,
    /// The code that `highwater explain` documents.
    pub code: String,
    /// The cause.
    pub what: String,
    /// The data that is safe.
    pub kept: String,
    /// The remedy, as the command line prints it.
    #[serde(flatten)]
    pub remedy: Advice,
    /// The facts for decisions.
    #[serde(skip)]
    pub details: Box<Details>,
}

/// The facts about a failure on which a caller can base a decision. They are not printed.
#[derive(Debug, Default)]
pub struct Details {
    /// The configuration keys that the server rejected, or that its findings concern.
    keys: Vec<String>,
    /// The commands that remove what the failed command has created.
    pub removal: Option<String>,
    /// The remedy in its parts.
    pub remedy: Remedy,
    /// Whether the cause is a list of the source's findings, which a page shows by themselves.
    pub lists_source_findings: bool,
    /// Whether the only cause is that destinations need old rows, which statements can make the source log.
    pub lacks_old_rows: bool,
    /// The qualified names of the tables whose old rows a target needs, and the source does not log.
    pub tables_without_old_rows: Vec<String>,
    /// Whether the operation is known to have changed nothing.
    pub is_unchanged: bool,
    /// The refused change, if an operator may accept it. Its type can change in any release.
    pub in_place: Option<InPlaceChange>,
}

impl CommandError {
    /// Creates an error, and masks the passwords of URLs in its cause.
    pub fn new(exit: Exit, code: &str, what: impl Into<String>) -> Self {
        Self {
            exit,
            code: code.to_owned(),
            what: mask_url_passwords(&what.into()),
            kept: String::new(),
            remedy: Advice::default(),
            details: Box::default(),
        }
    }

    /// States which data is safe.
    pub fn kept(mut self, kept: impl Into<String>) -> Self {
        self.kept = kept.into();
        self.details.is_unchanged = false;
        self
    }

    /// Replaces the remedy.
    pub fn remedy(mut self, remedy: impl Into<Remedy>) -> Self {
        self.details.remedy = remedy.into().map(mask_url_passwords);
        self.remedy = self.details.remedy.to_advice();
        self
    }

    /// Makes the error print its remedy in the terms of a pipeline file.
    pub fn for_file(self) -> Self {
        let mut remedy = self.details.remedy.clone();
        if remedy.command == remedy.file {
            return self;
        }

        remedy.command.clone_from(&remedy.file);
        self.remedy(remedy)
    }

    /// Puts `context` before the cause, as in "created, but …".
    pub fn after(mut self, context: &str) -> Self {
        self.what.insert_str(0, context);
        self
    }

    /// Replaces the class of the failure.
    pub fn exit(mut self, exit: Exit) -> Self {
        self.exit = exit;
        self
    }

    /// Records the configuration keys that caused the error.
    pub fn about_keys<'a>(mut self, keys: impl IntoIterator<Item = &'a str>) -> Self {
        self.details.keys = keys.into_iter().map(str::to_owned).collect();
        self
    }

    /// Returns true if this configuration key caused the error.
    pub fn is_about(&self, key: &str) -> bool {
        self.details.keys.iter().any(|own| own == key)
    }

    /// Appends the commands that remove what the error reports as kept.
    pub fn removable_by(mut self, commands: String) -> Self {
        self.kept = format!("{}; to remove them: {commands}", self.kept);
        self.details.removal = Some(commands);
        self
    }

    /// Creates the error of a command that changed nothing.
    pub fn unchanged(exit: Exit, code: &str, what: impl Into<String>) -> Self {
        let mut error = Self::new(exit, code, what).kept("nothing was changed");
        error.details.is_unchanged = true;
        error
    }

    /// Creates the error of a server that could not start.
    pub fn not_started(code: &str, what: impl Into<String>) -> Self {
        Self::new(Exit::Failed, code, what).kept("nothing was started")
    }

    /// Creates the error for a wrong argument.
    pub fn usage(what: impl Into<String>) -> Self {
        Self::unchanged(Exit::Usage, "USAGE", what)
    }

    /// Returns the error as it is printed.
    pub fn text(&self) -> String {
        let mut text = format!("error {}: {}", self.code, self.what);
        for (label, part) in [("kept", self.kept.as_str()), ("do", &self.remedy)] {
            if !part.is_empty() {
                text.push_str(&format!("\n  {label:<5} {part}"));
            }
        }
        text
    }
}

/// Error code for a write to an output whose reader has exited (broken pipe).
pub const OUTPUT_CLOSED: &str = "OUTPUT_CLOSED";

impl From<std::io::Error> for CommandError {
    fn from(error: std::io::Error) -> Self {
        let code = match error.kind() {
            std::io::ErrorKind::BrokenPipe => OUTPUT_CLOSED,
            _ => "IO",
        };
        Self::new(Exit::Failed, code, error.to_string())
    }
}

/// Formats a configuration's problems as one line.
pub fn listed(problems: &[Problem]) -> String {
    const MAX_LISTED: usize = 100;
    let shown =
        problems.iter().take(MAX_LISTED).map(|it| format!("{:.300} {}", it.key, it.message));
    let omitted = problems.len().saturating_sub(MAX_LISTED);
    let more = (omitted > 0).then(|| format!("and {omitted} more"));
    shown.chain(more).collect::<Vec<_>>().join("; ")
}

/// Runs blocking work on its own thread, and turns a panic into an error.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, CommandError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| CommandError::new(Exit::Failed, "PANIC", error.to_string()))
}

impl From<Error> for CommandError {
    fn from(Error { cause, code, what }: Error) -> Self {
        let (exit, remedy) = match cause {
            Cause::Connection => {
                (Exit::Unreachable, "check the URL's host, port and TLS parameters")
            }
            Cause::Login | Cause::Denied => (Exit::Denied, "check the user and its privileges"),
            Cause::NotFound => (Exit::NotFound, "correct the name, or create the database"),
            Cause::Statement => (Exit::Failed, "fix the cause in the database"),
        };
        Self::unchanged(exit, code, printable(what.as_bytes()))
            .remedy(remedy![remedy, ", then ", RETRY])
    }
}

/// The error code for an operation whose outcome is unknown.
pub const NOT_DONE: &str = "REQUEST_NOT_DONE";

/// Returns the error for an operation whose outcome is unknown.
pub fn not_done(what: impl Into<String>) -> CommandError {
    CommandError::new(Exit::Failed, NOT_DONE, what)
        .remedy("read the server's log and check the current state, then retry")
}

/// Awaits `work`, and abandons it with an error after `limit`.
pub async fn within<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, CommandError>>,
) -> Result<T, CommandError> {
    let timed_out =
        |_| Err(not_done(format!("the command did not finish within {} s", limit.as_secs())));
    tokio::time::timeout(limit, work).await.unwrap_or_else(timed_out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_text_omits_empty_fields() {
        let failure = CommandError::new(Exit::Refused, "X", "it is so").remedy("run this");
        assert_eq!(failure.text(), "error X: it is so\n  do    run this");
    }
}
