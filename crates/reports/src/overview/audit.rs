//! Puts the stored state of a sink's audit into words. No I/O.

use highwater_api::audit::{AuditOverview, AuditState};
use jiff::Timestamp;
use serde::Deserialize as _;
use serde_json::Value;

/// The member of a stored audit that holds its [`AuditOverview`].
pub const AUDIT_OVERVIEW: &str = "overview";

/// Returns the entry of a stored audit, as of `now`.
pub fn audit_overview(stored: &Value, now: Timestamp) -> Option<AuditOverview> {
    let mut audit = AuditOverview::deserialize(&stored[AUDIT_OVERVIEW]).ok()?;
    audit.sentence = sentence(&audit, now);
    Some(audit)
}

fn sentence(audit: &AuditOverview, now: Timestamp) -> String {
    let AuditOverview { matched, different, unchecked, .. } = *audit;
    let total = matched + different + unchecked;
    let since = audit.matched_since.as_ref().and_then(|since| since.parse::<Timestamp>().ok());
    let age = since.map(|since| period(now.as_second().abs_diff(since.as_second())));
    let within = age.map(|age| format!(" within the last {age}")).unwrap_or_default();
    let first = audit.tables.iter().find(|table| table.state == AuditState::Different);
    let result = match (first.map(|it| &it.table), different, matched) {
        (Some(table), 1, _) => format!("table {table} differs from its source"),
        (Some(table), ..) => {
            format!("{different} tables differ from their source, such as {table}")
        }
        (None, _, 0) => "no table has been checked".to_owned(),
        _ if total == 1 => format!("the table matched{within}"),
        _ if matched == total => format!("all {total} tables matched{within}"),
        _ => format!("{matched} of {total} tables matched{within}, {unchecked} unchecked"),
    };
    match &audit.paused {
        Some(reason) => format!("{result}; paused because {reason}"),
        None => result,
    }
}

/// Rounds up, so that "within the last …" is true.
fn period(seconds: u64) -> String {
    match seconds {
        ..=60 => "minute".to_owned(),
        61..=7_200 => format!("{} minutes", seconds.div_ceil(60)),
        7_201..=172_800 => format!("{} hours", seconds.div_ceil(3_600)),
        _ => format!("{} days", seconds.div_ceil(86_400)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_complete_match_is_called_all() {
        let said = |matched: u32, unchecked: u32, paused: Value| {
            let stored = json!({ AUDIT_OVERVIEW: {
                "state": "unchecked", "sentence": "", "paused": paused, "matched": matched, "different": 0,
                "unchecked": unchecked, "matched_since": "1970-01-01T00:00:00Z", "tables": [],
            } });
            audit_overview(&stored, Timestamp::constant(5 * 3_600 + 1, 0)).unwrap().sentence
        };
        assert_eq!(said(14, 0, Value::Null), "all 14 tables matched within the last 6 hours");
        assert_eq!(
            said(13, 1, Value::Null),
            "13 of 14 tables matched within the last 6 hours, 1 unchecked"
        );
        assert_eq!(said(0, 0, json!("of lag")), "no table has been checked; paused because of lag");
    }
}
