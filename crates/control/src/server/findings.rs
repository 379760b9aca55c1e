//! Turns the findings about a connector that does not exist yet into an error. No I/O.

use highwater_connector::remedy::{
    AS_ADMINISTRATOR, NEXT_STEP, RESTART_TASK, Subcommand, TASK_RETRIES, steps,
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
    #[serde(rename = "do")]
    remedy: Option<String>,
    sql: Option<String>,
}

impl ReportedFinding {
    fn of(finding: &Value) -> Self {
        Self::deserialize(finding).unwrap_or_default()
    }

    fn is_error(&self) -> bool {
        self.severity.as_deref() == Some("error")
    }

    /// Returns the remedy without its SQL, and without the steps that need a connector.
    fn remedy_before_start(&self) -> String {
        let remedy = or_dash(&self.remedy);
        let needs_connector = |step: &str| {
            Subcommand::Connector.is_in(step)
                || TASK_RETRIES.is_in(step)
                || RESTART_TASK.is_in(step)
        };
        let possible: Vec<&str> = steps(&remedy).filter(|step| !needs_connector(step)).collect();

        // The SQL is shown separately.
        let is_sql = |step: &&str| {
            self.sql.as_ref().is_some_and(|sql| sql.contains(AS_ADMINISTRATOR.removed_from(step)))
        };
        if possible.iter().all(is_sql) { String::new() } else { possible.join(NEXT_STEP) }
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
    for (number, finding) in (1..).zip(&errors) {
        what += &format!("\n  {number}. {}: {}", or_dash(&finding.code), or_dash(&finding.what));
        let fix = finding.remedy_before_start();
        if !fix.is_empty() {
            what += &format!("\n     fix: {fix}");
        }
    }

    let sql = errors.iter().filter_map(|finding| finding.sql.as_deref()).flat_map(str::lines);
    let sql: Vec<_> = sql.map(str::to_owned).collect();
    let fix = match sql.is_empty() {
        true => "fix the problems",
        false => "run this SQL in the database as an administrator, fix any other problems",
    };
    let remedy = remedy![fix, ", then ", next].with_sql(sql);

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
    let mut adapted = finding.clone();
    adapted["do"] = ReportedFinding::of(finding).remedy_before_start().into();
    adapted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remedy_loses_its_sql_and_the_steps_that_need_a_connector() {
        let restart = highwater_connector::remedy::RESTART;
        for (remedy, expected) in [
            (format!("check the port; {TASK_RETRIES}"), "check the port"),
            (format!("free space; then {RESTART_TASK}"), "free space"),
            (format!("{AS_ADMINISTRATOR} GRANT A; GRANT B; then {restart}"), ""),
            ("GRANT A; edit the file".to_owned(), "GRANT A; edit the file"),
        ] {
            let finding = serde_json::json!({ "do": remedy, "sql": "GRANT A;\nGRANT B;" });
            assert_eq!(before_start(&finding)["do"], expected);
        }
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
