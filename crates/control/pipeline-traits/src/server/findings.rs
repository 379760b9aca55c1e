//! Turns the findings about a connector that does not exist yet into an error. No I/O.

use std::collections::BTreeSet;

use highwater_connector::remedy::{
    AS_ADMINISTRATOR, Action, Advice, NEXT_STEP, RESTART_TASK, TASK_RETRIES,
};
use serde::Deserialize;
use serde_json::Value;

use crate::error::{CommandError, Exit};
use crate::remedy;
use crate::remedy::Remedy;
use crate::text::{items, or_dash};

/// The members of a finding that its error shows.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ReportedFinding {
    severity: Option<String>,
    code: Option<String>,
    what: Option<String>,
    #[serde(flatten)]
    remedy: Advice,
    sql: Option<String>,
}

impl ReportedFinding {
    fn of(finding: &Value) -> Self {
        Self::deserialize(finding).unwrap_or_default()
    }

    fn is_error(&self) -> bool {
        self.severity.as_deref() == Some("error")
    }

    fn is_warning(&self) -> bool {
        self.severity.as_deref() == Some("warning")
    }

    /// Returns the finding as an item of a numbered list.
    fn item(&self, number: usize) -> String {
        let item = format!("\n  {number}. {}: {}", or_dash(&self.code), or_dash(&self.what));
        let fix = self.remedy_before_start();
        if fix.is_empty() { item } else { format!("{item}\n     fix: {fix}") }
    }

    /// Returns the remedy without its SQL, and without the steps that need a connector.
    fn remedy_before_start(&self) -> Advice {
        let needs_connector = |clause: &Advice| {
            clause.actions().any(Action::manages_connector)
                || clause.has(TASK_RETRIES)
                || clause.has(RESTART_TASK)
        };
        let possible: Vec<_> = self.remedy.clauses().filter(|it| !needs_connector(it)).collect();

        // The SQL is shown separately.
        let is_sql = |clause: &Advice| {
            let statement = clause.strip_prefix(AS_ADMINISTRATOR.text()).unwrap_or(clause);
            self.sql.as_ref().is_some_and(|sql| sql.contains(statement.trim_start()))
        };
        if possible.iter().all(is_sql) {
            Advice::default()
        } else {
            Advice::join(possible, NEXT_STEP)
        }
    }
}

/// Fails if any of the doctor's `findings` is an error. The message lists those findings, followed
/// by the SQL that fixes them.
pub fn prerequisites(findings: &[Value], next: impl Into<Remedy>) -> Result<(), CommandError> {
    prerequisites_of("source", findings, next)
}

/// Fails as [`prerequisites`] does. `role` is `source` or `target`.
pub fn prerequisites_of(
    role: &str,
    findings: &[Value],
    next: impl Into<Remedy>,
) -> Result<(), CommandError> {
    refuse_errors(role, findings, &[], next.into())
}

/// Fails as [`prerequisites`] does. The error also lists the warnings, so that a new pipeline is not
/// degraded after the operator has followed it.
pub fn prerequisites_and_warnings(
    findings: &[Value],
    next: impl Into<Remedy>,
) -> Result<(), CommandError> {
    let warnings = findings.iter().map(ReportedFinding::of).filter(ReportedFinding::is_warning);
    refuse_errors("source", findings, &Vec::from_iter(warnings), next.into())
}

fn refuse_errors(
    role: &str,
    findings: &[Value],
    warnings: &[ReportedFinding],
    next: Remedy,
) -> Result<(), CommandError> {
    let mut errors = Vec::new();
    let mut concerned_keys = Vec::new();
    for json in findings {
        let finding = ReportedFinding::of(json);
        if finding.is_error() {
            errors.push(finding);
            concerned_keys.extend(keys(json));
        }
    }
    let Some(first) = errors.first() else { return Ok(()) };

    let mut what = match errors.len() {
        1 => format!("the {role} is not ready"),
        count => format!("the {role} is not ready, for {count} reasons"),
    };
    what.extend((1..).zip(&errors).map(|(number, finding)| finding.item(number)));
    if !warnings.is_empty() {
        what += "\n  It also has warnings, which can keep the pipeline degraded:";
        what.extend((errors.len() + 1..).zip(warnings).map(|(number, it)| it.item(number)));
    }

    let sql = errors.iter().chain(warnings).filter_map(|it| it.sql.as_deref()).flat_map(str::lines);
    let mut sql: Vec<_> = sql.map(str::to_owned).collect();
    // One grant can fix several problems.
    let mut seen = BTreeSet::new();
    sql.retain(|line| !line.starts_with("GRANT ") || seen.insert(line.clone()));
    let fix = match sql.is_empty() {
        true => "fix the problems",
        false => "run this SQL in the database as an administrator, fix any other problems",
    };
    let steps: Vec<_> = errors.iter().chain(warnings).flat_map(|it| it.remedy.steps()).collect();
    let remedy = remedy![fix, ", then ", next].with_sql(sql).noting(&steps);

    let mut error = CommandError::unchanged(Exit::Failed, &or_dash(&first.code), what);
    error.details.lists_source_findings = role == "source";
    Err(error.remedy(remedy).about_keys(concerned_keys))
}

/// Returns the configuration keys that a validation's finding concerns.
pub fn keys(finding: &Value) -> impl Iterator<Item = &str> {
    items(&finding["keys"]).iter().filter_map(Value::as_str)
}

/// Returns a finding about a connector that does not exist yet, with the remedy that applies then.
pub fn before_start(finding: &Value) -> Value {
    ReportedFinding::of(finding).remedy_before_start().set_in(finding.clone())
}

#[cfg(test)]
mod tests {
    use highwater_connector::advice;

    use super::*;

    #[test]
    fn a_remedy_loses_its_sql_and_the_steps_that_need_a_connector() {
        let restart = highwater_connector::remedy::RESTART;
        for (remedy, expected) in [
            (advice!("check the port; {TASK_RETRIES}"), "check the port"),
            (advice!("free space; then {RESTART_TASK}"), "free space"),
            (advice!("{AS_ADMINISTRATOR} <sql>GRANT A; GRANT B</sql>; then {restart}"), ""),
            ("GRANT A; edit the file".into(), "GRANT A; edit the file"),
        ] {
            let finding = remedy.set_in(serde_json::json!({ "sql": "GRANT A;\nGRANT B;" }));
            assert_eq!(before_start(&finding)["do"], expected);
        }
    }

    #[test]
    fn a_first_check_lists_the_warnings_after_the_errors() {
        let findings = [("warning", "W;"), ("note", "N;"), ("error", "E;")]
            .map(|(severity, sql)| serde_json::json!({ "severity": severity, "sql": sql }));

        let error = prerequisites_and_warnings(&findings, "retry").unwrap_err();
        assert_eq!(error.details.remedy.sql, ["E;", "W;"]);
        assert!(prerequisites_and_warnings(&findings[..2], "retry").is_ok());
    }

    #[test]
    fn unmet_prerequisites_have_the_role_and_the_keys_of_their_errors() {
        let finding =
            |severity: &str, key: &str| serde_json::json!({ "severity": severity, "keys": [key] });
        let findings = [finding("warning", "a"), finding("error", "b")];
        let error = prerequisites_of("target", &findings, "retry").unwrap_err();
        assert!(error.what.starts_with("the target is not ready"), "{error:?}");
        assert!(error.is_about("b") && !error.is_about("a"));
    }
}
