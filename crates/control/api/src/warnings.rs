//! Warnings with their codes and subjects, and the acknowledgements of those that are intended.
//!
//! A subject is the table or setting that a warning is about. A warning about a single incident has a subject
//! of the form `NAME@OCCURRENCE`, so that the acknowledgement of one incident does not cover the next.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::remedy::RemedyStep;

/// The only codes whose warnings can be acknowledged. Each reports a risk, or something that a
/// reader does not get. None reports a leak, or rows that are known to be wrong.
pub const ACCEPTABLE_CODES: &[&str] = &[
    "CHANGES_REPLACED",
    "MYSQL_CASCADE_NOT_LOGGED",
    "MYSQL_SERVER_SETTING",
    "NEEDS_REVIEW",
    "NOT_CAPTURED",
    "PG_FAILOVER_SETUP",
    "PG_RETENTION_SHORT",
    "PG_TABLE_NOT_PUBLISHED",
    "SNOW_COLUMN_HIDDEN",
    "SNOW_DICTIONARY_UNREADABLE",
    "SNOW_ROWS_HIDDEN",
    "SOURCE_DELETES",
    "SQLSERVER_ADVICE",
    "SQL_SINK_COPY_EXPOSED",
    MISSED_CHANGES,
];

/// The codes for wrong rows in a destination that Highwater cannot read. They cannot be accepted.
/// Each occurrence ends when an administrator states that the destination was repaired. That
/// statement is stored as an [`Acknowledgement`] too.
const REPAIRABLE_CODES: &[&str] =
    &["POSSIBLE_LEAK", "ROWS_DIFFER", "SINK_MOVED", "SNOW_VALUES_IGNORED", "WEBHOOK_COPY_DIFFERS"];

/// The code for changes that a destination of events will never get. Its subject is `NAME@OCCURRENCE`,
/// so an acknowledgement does not cover a later gap.
pub const MISSED_CHANGES: &str = "EVENTS_MISSED";

/// Returns true if a warning with this code can be acknowledged.
pub fn is_acceptable(code: &str) -> bool {
    ACCEPTABLE_CODES.contains(&code)
}

/// Returns true if a warning with this code ends with the statement that its destination was repaired.
pub fn is_repairable(code: &str) -> bool {
    REPAIRABLE_CODES.contains(&code)
}

/// Returns true if the subjects of this code can name single occurrences, which do not return.
pub fn has_occurrences(code: &str) -> bool {
    is_repairable(code) || [MISSED_CHANGES, "NEEDS_REVIEW"].contains(&code)
}

/// One warning of a connector.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct WarningDetails {
    /// The problem, usually with its remedy.
    pub text: String,
    /// The commands, statements and phrases in `text`, for Highwater's own clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advised: Vec<serde_json::Value>,
    /// The error code. `CONNECTOR_WARNING` if the connector does not report one.
    pub code: Option<String>,
    /// The tables or settings that it is about, or else the connector or stream.
    pub subjects: Vec<String>,
    /// Whether all its subjects are acknowledged, so that it does not degrade the pipeline.
    pub acknowledged: bool,
    /// The command that acknowledges it. Only a pipeline's concerns have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// The pieces of `text`, unless it has only sentences. Only a pipeline's concerns have them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<RemedyStep>,
}

/// The statement that a warning about one subject is intended. It is also a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Acknowledgement {
    /// The connector that has the warning.
    pub part: String,
    /// The warning's code.
    pub code: String,
    /// The table or setting.
    pub subject: String,
    /// Whether it came from the pipeline's file, which withdraws it by omitting it.
    pub in_file: bool,
}

impl Acknowledgement {
    /// Returns true if it is about exactly this connector, code and subject.
    pub fn is_about(&self, part: &str, code: &str, subject: &str) -> bool {
        self.part == part && self.code == code && self.subject == subject
    }

    /// Returns true if a connector's warning is acceptable or repairable, and `all` cover each of its subjects.
    pub fn cover(all: &[Self], part: &str, code: &str, subjects: &[impl AsRef<str>]) -> bool {
        let is_covered = |subject: &str| all.iter().any(|it| it.is_about(part, code, subject));
        (is_acceptable(code) || is_repairable(code))
            && !subjects.is_empty()
            && subjects.iter().all(|it| is_covered(it.as_ref()))
    }
}

/// A request to acknowledge a current warning, or to withdraw an acknowledgement.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AcknowledgeRequest {
    /// The warning's code.
    pub code: String,
    /// One or more of its subjects.
    pub subjects: Vec<String>,
    /// The destination that has the warning, or its connector. The default is the source.
    pub destination: Option<String>,
    /// Whether to withdraw the acknowledgements.
    pub withdraw: bool,
    /// Whether the destination was repaired. This ends a warning about rows that Highwater cannot read.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub repaired: bool,
}

/// All acknowledgements of a pipeline.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AcknowledgementList {
    /// The acknowledgements, including those whose warnings have ended.
    pub acknowledged: Vec<Acknowledgement>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listed_code_with_all_its_subjects_is_covered() {
        let listed = "PG_TABLE_NOT_PUBLISHED";
        let all = [listed, "TABLE_STALE"].map(|code| Acknowledgement {
            part: "shop".to_owned(),
            code: code.to_owned(),
            subject: "s.a".to_owned(),
            in_file: false,
        });

        for (part, code, subjects, is_covered) in [
            ("shop", listed, &["s.a"][..], true),
            ("shop", listed, &["s.a", "s.b"], false),
            ("shop", listed, &["s.ab"], false),
            ("shop", listed, &[], false),
            ("other", listed, &["s.a"], false),
            ("shop", "PG_RETENTION_SHORT", &["s.a"], false),
            ("shop", "TABLE_STALE", &["s.a"], false),
        ] {
            let found = Acknowledgement::cover(&all, part, code, subjects);
            assert_eq!(found, is_covered, "{part} {code} {subjects:?}");
        }
    }
}
