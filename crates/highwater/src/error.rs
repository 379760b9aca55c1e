//! The error type of the command line. It carries an exit code (rule U2), an error code, a cause
//! and a remedy (rule U3).

use std::io::Write as _;
use std::process::ExitCode;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use highwater_connector::{Problem, mask_url_passwords};
use serde::Serialize;

use crate::output::Output;

/// The process exit codes of a failed command (rule U2). clap also exits with 2 on a usage error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Exit {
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
pub(crate) struct CliError {
    #[serde(skip)]
    pub(crate) exit: Exit,
    pub(crate) code: String,
    pub(crate) what: String,
    pub(crate) kept: String,
    #[serde(rename = "do")]
    pub(crate) remedy: String,
    #[serde(skip)]
    pub(crate) details: Box<Details>,
}

/// The facts about a failure on which a caller can base a decision. They are not printed.
#[derive(Debug, Default)]
pub(crate) struct Details {
    /// The configuration keys that the server rejected, or that its findings concern.
    keys: Vec<String>,
    /// The commands that remove what the failed command has created.
    pub(crate) removal: Option<String>,
}

impl CliError {
    pub(crate) fn new(exit: Exit, code: &str, what: impl Into<String>) -> Self {
        Self {
            exit,
            code: code.to_owned(),
            what: mask_url_passwords(&what.into()),
            kept: String::new(),
            remedy: String::new(),
            details: Box::default(),
        }
    }

    pub(crate) fn kept(mut self, kept: impl Into<String>) -> Self {
        self.kept = kept.into();
        self
    }

    pub(crate) fn remedy(mut self, remedy: impl Into<String>) -> Self {
        self.remedy = mask_url_passwords(&remedy.into());
        self
    }

    pub(crate) fn about_keys<'a>(mut self, keys: impl IntoIterator<Item = &'a str>) -> Self {
        self.details.keys = keys.into_iter().map(str::to_owned).collect();
        self
    }

    pub(crate) fn is_about(&self, key: &str) -> bool {
        self.details.keys.iter().any(|own| own == key)
    }

    /// Appends the commands that remove what the error reports as kept.
    pub(crate) fn removable_by(mut self, commands: String) -> Self {
        self.kept = format!("{}; to remove them: {commands}", self.kept);
        self.details.removal = Some(commands);
        self
    }

    /// Creates the error of a command that changed nothing.
    pub(crate) fn unchanged(exit: Exit, code: &str, what: impl Into<String>) -> Self {
        Self::new(exit, code, what).kept("nothing was changed")
    }

    /// Creates the error of a server that could not start.
    pub(crate) fn not_started(code: &str, what: impl Into<String>) -> Self {
        Self::new(Exit::Failed, code, what).kept("nothing was started")
    }

    pub(crate) fn usage(what: impl Into<String>) -> Self {
        Self::unchanged(Exit::Usage, "USAGE", what)
    }

    /// Prints the error on standard error and returns its exit code.
    pub(crate) fn report(&self, output: Output) -> ExitCode {
        let text = match output {
            Output::Json => serde_json::json!({ "error": self }).to_string(),
            Output::Text => self.text(),
        };
        // If standard error is closed, the exit code still reports the failure.
        let _ = writeln!(std::io::stderr(), "{text}");
        ExitCode::from(self.exit as u8)
    }

    /// Returns the error as it is printed.
    pub(crate) fn text(&self) -> String {
        let mut text = format!("error {}: {}", self.code, self.what);
        for (label, part) in [("kept", &self.kept), ("do", &self.remedy)] {
            if !part.is_empty() {
                text.push_str(&format!("\n  {label:<5} {part}"));
            }
        }
        text
    }
}

/// Error code for a write to an output whose reader has exited (broken pipe).
pub(crate) const OUTPUT_CLOSED: &str = "OUTPUT_CLOSED";

impl From<std::io::Error> for CliError {
    fn from(error: std::io::Error) -> Self {
        let code = match error.kind() {
            std::io::ErrorKind::BrokenPipe => OUTPUT_CLOSED,
            _ => "IO",
        };
        Self::new(Exit::Failed, code, error.to_string())
    }
}

/// Formats a configuration's problems as one line.
pub(crate) fn listed(problems: &[Problem]) -> String {
    const MAX_LISTED: usize = 100;
    let shown =
        problems.iter().take(MAX_LISTED).map(|it| format!("{:.300} {}", it.key, it.message));
    let omitted = problems.len().saturating_sub(MAX_LISTED);
    let more = (omitted > 0).then(|| format!("and {omitted} more"));
    shown.chain(more).collect::<Vec<_>>().join("; ")
}

/// Builds the JSON error response for a rejected HTTP request. The body has Kafka Connect's error
/// fields, plus Highwater's error code, cause and remedy (rule U3).
pub(crate) fn http_error(status: StatusCode, code: &str, what: &str, remedy: &str) -> Response {
    let body = serde_json::json!({
        "error_code": status.as_u16(),
        "message": what,
        "code": code,
        "what": what,
        "kept": "everything: nothing was changed",
        "do": remedy,
    });
    (status, Json(body)).into_response()
}

/// Runs blocking work on its own thread, and turns a panic into an error.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, CliError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| CliError::new(Exit::Failed, "PANIC", error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_text_omits_empty_fields() {
        let failure = CliError::new(Exit::Refused, "X", "it is so").remedy("run this");
        assert_eq!(failure.text(), "error X: it is so\n  do    run this");
    }
}
