//! The current and foreseeable problems that `highwater doctor` reports.

use std::borrow::Cow;

use serde::Serialize;

use crate::ConnectorError;
use crate::remedy::Advice;

/// The [`Finding::subject`] with which a source reports that a lock kept its checks from finishing.
pub const SOURCE_BUSY: &str = "(busy source)";

/// The severity of a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// For information only.
    Note,
    /// A condition that causes no failure now, but may cause one later or for some users.
    Warning,
    /// A problem that is causing a failure now.
    Error,
}

/// One result of a `highwater doctor` check, with the problem, the reason that it matters and a
/// remedy (rule U3).
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Finding {
    /// Stable code, with a page in the documentation.
    pub code: Cow<'static, str>,
    /// Whether the finding is a note, a warning or an error.
    pub severity: Severity,
    /// The affected component, such as `connector shop`.
    pub subject: String,
    /// Description of the problem, with the relevant numbers.
    pub what: String,
    /// The reason that the problem matters.
    pub reason: String,
    /// The action to take, preferably a command that can be pasted.
    #[serde(flatten)]
    pub remedy: Advice,
    /// SQL statements that fix the problem, one per line, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sql: Option<Box<str>>,
}

impl Finding {
    /// Creates a finding without a subject. [`Finding::about`] sets one.
    pub fn new(
        severity: Severity,
        code: impl Into<Cow<'static, str>>,
        what: impl Into<String>,
        reason: impl Into<String>,
        remedy: impl Into<Advice>,
    ) -> Self {
        Self {
            code: code.into(),
            severity,
            subject: String::new(),
            what: what.into(),
            reason: reason.into(),
            remedy: remedy.into(),
            sql: None,
        }
    }

    /// Creates a finding from an error that stops a connector or would stop it.
    pub fn from_error(error: &ConnectorError) -> Self {
        let reason = format!("nothing is captured until the error is fixed; kept: {}", error.kept);
        let finding = Self::new(Severity::Error, error.code, &error.what, reason, &error.remedy);
        Self { sql: error.sql.clone(), ..finding }
    }

    /// Sets the component that the finding is about, such as `connector shop`.
    #[must_use]
    pub fn about(mut self, subject: impl Into<String>) -> Self {
        self.subject = subject.into();
        self
    }

    /// Marks the finding as being about `connector`, and replaces the [`CONNECTOR_NAME`](crate::CONNECTOR_NAME)
    /// placeholder in its suggested fix.
    #[must_use]
    pub fn of(mut self, connector: &str) -> Self {
        self.remedy = self.remedy.of(connector);
        self.about(format!("connector {connector}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;

    #[test]
    fn error_converts_to_a_finding_about_its_connector() {
        let remedy = crate::remedy::RESTART;
        let error = ConnectorError::stop("X_1", ErrorKind::Source, "it is gone", remedy);
        let finding = Finding::from_error(&error).of("shop");
        assert_eq!((&*finding.code, finding.severity), ("X_1", Severity::Error));
        assert_eq!(finding.subject, "connector shop");
        assert_eq!(finding.remedy, "highwater connector restart shop");
        let json = serde_json::to_value(&finding).unwrap();
        assert_eq!(
            (&json["severity"], &json["do"]),
            (&"error".into(), &finding.remedy.as_str().into())
        );
    }
}
