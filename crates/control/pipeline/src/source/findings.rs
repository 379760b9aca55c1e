//! Interprets the findings of a source's checks. No I/O.

use highwater_connector::definitions::NOT_CAPTURED;
use highwater_connector::remedy::Advice;
use highwater_connector::{FindingCause, SourceKind, advice};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::{Choice, RETRY, Remedy};
use highwater_pipeline_traits::selection::EXTENSION_TABLES;
use highwater_pipeline_traits::server::findings::{prerequisites, prerequisites_and_warnings};
use highwater_pipeline_traits::text::{or_dash, safe};
use serde::Deserialize;
use serde_json::Value;

use super::plan::{EXCLUDED_COLUMNS, EXCLUDED_TABLES, SourceConfigBuilder, TABLES};
use super::spelling::OPTIONAL_HINT;
use crate::lenient::{decode_members, or_default};

/// The code of the finding about a polling source's capture of deletes.
const DELETES: &str = "SOURCE_DELETES";

/// The code of the note about a PostgreSQL server that lets a slot retain any amount of WAL.
const WAL_UNLIMITED: &str = "PG_WAL_UNLIMITED";

/// One finding of the server's checks.
#[derive(Default, Deserialize)]
#[serde(default)]
struct CheckFinding {
    #[serde(deserialize_with = "or_default")]
    code: Option<String>,
    #[serde(deserialize_with = "or_default")]
    severity: Option<String>,
    #[serde(deserialize_with = "or_default")]
    what: Option<String>,
    #[serde(deserialize_with = "or_default")]
    reason: Option<String>,
    #[serde(flatten)]
    remedy: Advice,
    /// The configuration keys that it concerns.
    #[serde(deserialize_with = "or_default")]
    keys: Vec<String>,
    /// Whether a lock kept the checks from finishing.
    #[serde(deserialize_with = "or_default")]
    busy: bool,
}

impl CheckFinding {
    fn of(finding: &Value) -> Self {
        decode_members(finding)
    }

    /// Returns true for a finding that one of the specific reports shows.
    fn has_own_report(&self) -> bool {
        [NOT_CAPTURED, DELETES].into_iter().any(|code| self.has_code(code))
            || self.is_about(EXTENSION_TABLES)
    }

    fn has_code(&self, code: &str) -> bool {
        self.code.as_deref() == Some(code)
    }

    fn is_note(&self) -> bool {
        self.severity.as_deref() == Some("note")
    }

    fn is_warning(&self) -> bool {
        self.severity.as_deref() == Some("warning")
    }

    fn cause(&self, kind: &dyn SourceKind) -> Option<FindingCause> {
        kind.cause_of(self.code.as_deref()?)
    }

    fn is_about(&self, key: &str) -> bool {
        self.keys.iter().any(|concerned| concerned == key)
    }
}

/// The findings as they count for a requested configuration.
pub(super) struct FindingsReview {
    /// They stay JSON, because the operator receives all their members.
    pub(super) findings: Vec<Value>,
    /// Whether some checks did not finish.
    pub(super) is_busy: bool,
}

impl FindingsReview {
    /// Turns the warnings that suggest a mistyped name into errors. `stored` is the configuration
    /// of an existing connector.
    pub(super) fn of(
        operator: &dyn Operator,
        plan: &SourceConfigBuilder,
        config: &Value,
        stored: Option<&Value>,
        mut findings: Vec<Value>,
    ) -> Result<Self, CommandError> {
        let has_new_exclusions = !plan.new_exclusions(stored).is_empty();
        let is_busy = findings.extract_if(.., |finding| is_busy(finding)).count() > 0;
        // The task only warns of a mistyped column, and captures it.
        if is_busy && has_new_exclusions {
            let what =
                "the source is busy, so the names of the excluded columns cannot be confirmed";
            return Err(CommandError::unchanged(Exit::Failed, "SOURCE_SILENT", what)
                .remedy(remedy!["wait until its locks or its load have ended, then ", RETRY]));
        }

        // A running connector only warns of these, but a mistyped list would stop capturing tables,
        // or capture one that it was meant to exclude.
        let [tables_key, excluded_key] = [TABLES, EXCLUDED_TABLES].map(|key| plan.key(key));
        let has_new_table_exclusions = plan.excludes_tables
            && stored.is_none_or(|stored| stored[excluded_key] != config[excluded_key]);
        if has_new_table_exclusions
            || stored.is_some_and(|stored| stored[tables_key] != config[tables_key])
        {
            for json in &mut findings {
                let finding = CheckFinding::of(json);
                // An earlier exclusion may belong to a removed table or a renamed column.
                if !finding.is_note()
                    && !finding.is_about(EXCLUDED_COLUMNS)
                    && finding.cause(plan.form.kind()) == Some(FindingCause::TableUnusable)
                {
                    json["severity"] = "error".into();
                }
            }
        }

        if has_new_exclusions {
            reject_unmatched_columns(operator, &mut findings);
        }
        if plan.given.contains_key(tables_key) {
            findings.iter_mut().for_each(|finding| name_tables_flag(finding, tables_key));
        }
        Ok(Self { findings, is_busy })
    }

    fn decoded(&self) -> impl Iterator<Item = CheckFinding> {
        self.findings.iter().map(CheckFinding::of)
    }

    /// Fails if any finding is an error. Without a `stored` connector, whose status would show the
    /// warnings, the error lists those too.
    pub(super) fn require_ready(
        &self,
        stored: Option<&Value>,
        next: Remedy,
    ) -> Result<(), CommandError> {
        if stored.is_some() {
            return prerequisites(&self.findings, next);
        }

        // The SQL of a table that is left out would capture it, which the operator may not want.
        let mut listed = self.findings.clone();
        listed.retain(|json| {
            let finding = CheckFinding::of(json);
            !(finding.is_warning() && finding.has_own_report())
        });
        prerequisites_and_warnings(&listed, next)
    }

    /// Shows the warnings that have no report of their own, because they can degrade a new pipeline.
    pub(super) fn report_other_warnings(&self, operator: &dyn Operator) {
        for finding in self.decoded().filter(|it| it.is_warning() && !it.has_own_report()) {
            let what = safe(or_dash(&finding.what));
            let remedy = finding.remedy.map(|text| safe(text));
            operator.advise(&advice!("{what}; {remedy}"));
        }
    }

    /// Warns of the selected tables and columns that are not delivered, and returns the sentences
    /// that name them.
    pub(super) fn report_left_out(&self, operator: &dyn Operator) -> Vec<String> {
        let report = |finding: CheckFinding| {
            let what = safe(or_dash(&finding.what));
            let reason = safe(or_dash(&finding.reason));
            let remedy = finding.remedy.map(|text| safe(text));
            operator.advise(&advice!("{what}; {reason}; {remedy}"));
            what
        };
        self.decoded().filter(|finding| finding.has_code(NOT_CAPTURED)).map(report).collect()
    }

    /// Names the tables that are left out because they belong to extensions.
    pub(super) fn report_extension_tables(&self, operator: &dyn Operator) {
        for finding in self.decoded().filter(|it| it.is_about(EXTENSION_TABLES)) {
            let what = safe(or_dash(&finding.what));
            let remedy = finding.remedy.map(|text| safe(text));
            operator.note(&format!("{what}; {remedy}"));
        }
    }

    /// Advises a limit on the WAL that a slot retains, which protects the database while Highwater is down.
    pub(super) fn report_unlimited_wal(&self, operator: &dyn Operator) {
        for finding in self.decoded().filter(|finding| finding.has_code(WAL_UNLIMITED)) {
            operator.note(&format!("{}; {}", or_dash(&finding.what), finding.remedy));
        }
    }

    /// Reports whether a source that polls can capture deletes, which depends on its user's rights.
    pub(super) fn report_deletes(&self, operator: &dyn Operator) {
        for finding in self.decoded().filter(|finding| finding.has_code(DELETES)) {
            let what = or_dash(&finding.what);
            if finding.is_note() {
                operator.note(&what);
            } else {
                operator.advise(&advice!("{what}; {}", finding.remedy));
            }
        }
    }

    /// Returns true if the database keeps a position for the connector that the server does not know.
    pub(super) fn has_foreign_position(&self, kind: &dyn SourceKind) -> bool {
        self.decoded().any(|it| matches!(it.cause(kind), Some(FindingCause::ForeignPosition(_))))
    }

    /// Returns the step that follows the findings' own remedies.
    pub(super) fn next_step(&self, kind: &dyn SourceKind) -> Remedy {
        let advice = self.decoded().find_map(|finding| match finding.cause(kind)? {
            FindingCause::ForeignPosition(advice) => Some(advice),
            _ => None,
        });
        match advice {
            Some(advice) => remedy![RETRY, ". ", Remedy::either(advice, "Or choose another name")],
            None => RETRY.into(),
        }
    }
}

/// Names `--tables` wherever a finding names the configuration key that the flag has set.
fn name_tables_flag(finding: &mut Value, key: &str) {
    for member in ["what", "reason", "do"] {
        if let Some(Value::String(message)) = finding.get_mut(member) {
            *message = message.replace(key, "--tables");
        }
    }
}

/// Returns true if the source accepted the login, but locks or load delay the checks. The task
/// repeats them.
fn is_busy(finding: &Value) -> bool {
    let finding = CheckFinding::of(finding);
    finding.has_code("SOURCE_SILENT") || finding.busy
}

/// Returns true if another password may help.
pub(crate) fn is_login_refused(
    kind: &dyn SourceKind,
    findings: &[Value],
    password_key: &str,
) -> bool {
    findings.iter().map(CheckFinding::of).any(|finding| {
        finding.cause(kind) == Some(FindingCause::LoginRefused) || finding.is_about(password_key)
    })
}

/// Turns the warning about an exclusion that matches no column into an error, because the
/// column that a mistyped name was meant to hide would be captured.
fn reject_unmatched_columns(operator: &dyn Operator, findings: &mut [Value]) {
    let option = operator.wording(Choice::ExcludedColumns.into());
    for json in findings {
        let finding = CheckFinding::of(json);
        if finding.is_about(EXCLUDED_COLUMNS) {
            json["severity"] = "error".into();
            json["do"] = format!(
                "correct {option}, which takes TABLE.COLUMN. {OPTIONAL_HINT}; its table must exist"
            )
            .into();
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_pipeline_traits::connector::PASSWORD;
    use serde_json::json;

    use super::*;
    use crate::source::tests::plan;

    fn is_rejected(finding: Value) -> bool {
        let mut findings = [finding];
        reject_unmatched_columns(&(), &mut findings);
        findings[0]["severity"] == "error"
    }

    #[test]
    fn an_unmatched_earlier_exclusion_does_not_block_other_tables() {
        let plan = plan(&["postgres://u@h/d", "--tables", "a"]).unwrap();
        for (keys, expected) in [(json!([EXCLUDED_COLUMNS]), "warning"), (json!([]), "error")] {
            let finding =
                json!({ "severity": "warning", "code": "PG_TABLE_MISSING", "keys": keys });
            let review = FindingsReview::of(
                &(),
                &plan,
                &json!({ TABLES: "a" }),
                Some(&json!({})),
                vec![finding],
            );
            assert_eq!(review.unwrap().findings[0]["severity"], expected);
        }
    }

    #[test]
    fn only_a_new_exclusion_of_an_unknown_table_is_rejected() {
        let plan = plan(&["postgres://u@h/d", "--exclude-tables", "a"]).unwrap();
        let config = json!({ EXCLUDED_TABLES: "a" });
        for (stored, expected) in [(None, "error"), (Some(&config), "warning")] {
            let finding = json!({ "severity": "warning", "code": "PG_TABLE_MISSING" });
            let review = FindingsReview::of(&(), &plan, &config, stored, vec![finding]);
            assert_eq!(review.unwrap().findings[0]["severity"], expected);
        }
    }

    #[test]
    fn a_lock_timeout_is_recognized_in_any_wording() {
        assert!(is_busy(&json!({ "what": "reworded", "busy": true })));
        assert!(!is_busy(&json!({ "what": "no such table (SQLSTATE 42P01)" })));
    }

    #[test]
    fn a_mistyped_exclusion_is_rejected_in_any_wording() {
        assert!(is_rejected(json!({ "what": "reworded", "keys": ["a", EXCLUDED_COLUMNS] })));
        assert!(!is_rejected(json!({ "what": "t.email2 matches no column", "keys": ["a"] })));
    }

    #[test]
    fn only_rejected_credentials_ask_for_a_password() {
        for (finding, expected) in [
            (json!({ "code": "PG_LOGIN_REFUSED" }), true),
            (json!({ "code": "SQLSERVER_LOGIN", "keys": [PASSWORD] }), true),
            (json!({ "code": "SQLSERVER_LOGIN", "do": "enable TLS on the server" }), false),
            (json!({ "keys": ["database.user"] }), false),
        ] {
            let findings = [finding];
            assert_eq!(
                is_login_refused(
                    plan(&["postgres://u@h/d"]).unwrap().form.kind(),
                    &findings,
                    PASSWORD
                ),
                expected,
                "{findings:?}"
            );
        }
    }
}
