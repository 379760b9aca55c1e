//! Interprets the findings of a source's checks. No I/O.

use serde_json::Value;

use super::plan::{EXCLUDED_COLUMNS, PASSWORD};
use crate::cli::doctor::keys;
use crate::output::plain;

/// The text by which a PostgreSQL source's error shows that a statement waited too long for a lock.
const LOCK_TIMEOUT: &str = "(SQLSTATE 55P03)";

/// Returns true if the source accepted the login, but locks or load delay the checks. The task
/// repeats them.
pub(super) fn is_busy(finding: &Value) -> bool {
    finding["code"] == "SOURCE_SILENT" || plain(&finding["what"]).contains(LOCK_TIMEOUT)
}

/// Returns true if another password may help.
pub(super) fn is_login_refused(findings: &[Value], password_key: &str) -> bool {
    findings.iter().any(|finding| {
        matches!(finding["code"].as_str(), Some("PG_LOGIN_REFUSED" | "MYSQL_LOGIN_REFUSED"))
            || is_about(finding, password_key).unwrap_or_else(|| is_refusal_in_0_3(finding))
    })
}

/// Turns the warning about a pattern of `list` that matches no column into an error, because the
/// column that a mistyped name was meant to hide would be captured.
pub(super) fn reject_unmatched_columns(findings: &mut [Value], list: &str) {
    for finding in findings {
        if is_about(finding, EXCLUDED_COLUMNS).unwrap_or_else(|| is_unmatched_in_0_3(finding, list))
        {
            finding["severity"] = "error".into();
            finding["do"] = "correct --exclude-columns, which takes TABLE.COLUMN".into();
        }
    }
}

/// Returns `None` for a finding without keys. Servers and plugins up to release 0.3.0 send none, so
/// the caller must then recognize their wording, which can no longer change.
fn is_about(finding: &Value, key: &str) -> Option<bool> {
    finding["keys"].is_array().then(|| keys(finding).any(|own| own == key))
}

fn is_refusal_in_0_3(finding: &Value) -> bool {
    match finding["code"].as_str() {
        // This code also reports TLS errors.
        Some("SQLSERVER_LOGIN") => plain(&finding["do"]).contains(PASSWORD),
        _ => plain(&finding["what"]).contains("ORA-01017"),
    }
}

fn is_unmatched_in_0_3(finding: &Value, list: &str) -> bool {
    let what = plain(&finding["what"]);
    what.contains("matches no") && list.split(',').any(|pattern| what.contains(pattern))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn is_rejected(finding: Value) -> bool {
        let mut findings = [finding];
        reject_unmatched_columns(&mut findings, "t.email,t.crad");
        findings[0]["severity"] == "error"
    }

    #[test]
    fn a_mistyped_exclusion_is_rejected_in_any_wording() {
        assert!(is_rejected(json!({ "what": "reworded", "keys": ["a", EXCLUDED_COLUMNS] })));
        assert!(!is_rejected(json!({ "what": "t.email2 matches no column", "keys": ["a"] })));
    }

    #[test]
    fn a_mistyped_exclusion_is_rejected_with_a_0_3_server() {
        for what in [
            "the column pattern t.crad matches no column of a captured table",
            "the rule for t.other, t.crad matches no captured column",
            "the column pattern t.crad matches no captured column",
        ] {
            assert!(is_rejected(json!({ "what": what })), "{what}");
            assert!(!is_rejected(json!({ "what": what.replace("crad", "masked") })), "{what}");
        }
    }

    #[test]
    fn only_rejected_credentials_ask_for_a_password() {
        for (finding, expected) in [
            (json!({ "code": "PG_LOGIN_REFUSED" }), true),
            (json!({ "code": "SQLSERVER_LOGIN", "keys": [PASSWORD] }), true),
            (json!({ "code": "SQLSERVER_LOGIN", "do": "enable TLS on the server" }), false),
            (json!({ "keys": ["database.user"] }), false),
            // Release 0.3.0.
            (json!({ "code": "SQLSERVER_LOGIN", "do": "check database.password" }), true),
            (json!({ "what": "ORA-01017: invalid username/password" }), true),
        ] {
            let findings = [finding];
            assert_eq!(is_login_refused(&findings, PASSWORD), expected, "{findings:?}");
        }
    }
}
