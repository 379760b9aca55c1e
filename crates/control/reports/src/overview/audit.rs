//! Puts the stored state of a sink's audit into words. No I/O.

use std::collections::BTreeMap;

use highwater_api::audit::{AuditOverview, AuditState, TableAudit};
use highwater_pipeline_traits::cluster::time_text;
use jiff::Timestamp;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

/// The member of a stored audit that holds its [`AuditOverview`].
pub const AUDIT_OVERVIEW: &str = "overview";

/// Returns the entry of a stored audit, as of `now`.
pub fn audit_overview(stored: &Value, now: Timestamp) -> Option<AuditOverview> {
    let mut audit = AuditOverview::deserialize(&stored[AUDIT_OVERVIEW]).ok()?;
    // The reader decides this, so that it also holds if no server runs the audit any more.
    audit.stalled = parse_time(audit.stalls_at.as_deref()).is_some_and(|at| at < now);
    if audit.stalled || audit.paused.is_some() {
        audit.expected_end = None;
    }

    audit.sentence = sentence(&audit, now);
    Some(audit)
}

/// The shown part of a table's entry in the ledger, which is an audit's stored state.
#[derive(Deserialize)]
struct LedgerTable {
    outcome: LedgerOutcome,
    difference: Option<IgnoredAny>,
    pass: Option<LedgerPass>,
    #[serde(default)]
    rows: f64,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum LedgerOutcome {
    Unknown,
    MatchedSince(i64),
    Unchecked(String),
}

#[derive(Deserialize)]
struct LedgerPass {
    #[serde(default)]
    compared: f64,
}

/// Returns the result of each table of a stored audit.
pub(crate) fn table_audits(stored: &Value) -> BTreeMap<String, TableAudit> {
    let listed = AuditOverview::deserialize(&stored[AUDIT_OVERVIEW]).unwrap_or_default().tables;
    let tables = BTreeMap::<String, LedgerTable>::deserialize(&stored["ledger"]["tables"]);

    let mut audits = BTreeMap::new();
    for (name, table) in tables.unwrap_or_default() {
        // The estimate of the rows can be too low.
        let coverage = table.pass.map(|pass| (pass.compared / table.rows.max(1.0)).min(0.99));
        let mut audit = TableAudit { state: AuditState::Unchecked, coverage, ..Default::default() };
        match table.outcome {
            _ if table.difference.is_some() => {
                audit.state = AuditState::Different;
                audit.what = listed.iter().find(|it| it.table == name).map(|it| it.what.clone());
            }
            LedgerOutcome::MatchedSince(time) => {
                audit.state = AuditState::Matched;
                audit.matched_since = Some(time_text(time));
            }
            LedgerOutcome::Unchecked(reason) => audit.what = Some(reason),
            LedgerOutcome::Unknown => {}
        }
        audits.insert(name, audit);
    }
    audits
}

fn parse_time(text: Option<&str>) -> Option<Timestamp> {
    text?.parse().ok()
}

fn sentence(audit: &AuditOverview, now: Timestamp) -> String {
    let AuditOverview { matched, different, unchecked, .. } = *audit;
    let total = matched + different + unchecked;
    let since = parse_time(audit.matched_since.as_deref());
    let age = since.map(|since| period(now.as_second().abs_diff(since.as_second())));
    let within = age.map(|age| format!(" within the last {age}")).unwrap_or_default();
    let first_different = audit.tables.iter().find(|table| table.state == AuditState::Different);
    let result = match (first_different.map(|it| &it.table), different, matched) {
        (Some(table), 1, _) => format!("table {table} differs from its source"),
        (Some(table), ..) => {
            format!("{different} tables differ from their source, such as {table}")
        }
        (None, _, 0) => "no table has been checked".to_owned(),
        _ if total == 1 => format!("the table matched{within}"),
        _ if matched == total => format!("all {total} tables matched{within}"),
        _ => format!("{matched} of {total} tables matched{within}, {unchecked} unchecked"),
    };

    let mut parts = vec![result];
    match audit.uncopied {
        0 => {}
        1 => parts.push("1 table is not copied".to_owned()),
        count => parts.push(format!("{count} tables are not copied")),
    }
    parts.extend(progress(audit, now));
    match (&audit.paused, audit.stalled) {
        (Some(reason), true) => parts.push(format!("stalled because {reason}")),
        (Some(reason), false) => parts.push(format!("paused because {reason}")),
        (None, true) => parts.push("stalled".to_owned()),
        (None, false) => {}
    }
    parts.join("; ")
}

/// Describes the running pass, if it has not covered all rows yet.
fn progress(audit: &AuditOverview, now: Timestamp) -> Option<String> {
    let percent = (audit.coverage.filter(|share| *share < 1.0)? * 100.0).floor();
    let covered = format!("this pass has covered {percent} % of the rows");
    let end = parse_time(audit.expected_end.as_deref()).filter(|end| *end > now);
    Some(match end.map(|end| period(end.as_second().abs_diff(now.as_second()))) {
        Some(left) => format!("{covered}, and should end within the next {left}"),
        None => covered,
    })
}

/// Formats a duration. It rounds up, so that "within the last …" is true.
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

    #[test]
    fn a_pass_shows_its_end_until_it_stalls() {
        let stored = json!({ AUDIT_OVERVIEW: AuditOverview {
            coverage: Some(0.259),
            expected_end: Some("1970-01-01T03:00:00Z".to_owned()),
            stalls_at: Some("1970-01-01T00:30:00Z".to_owned()), ..Default::default() } });
        let at = |second| audit_overview(&stored, Timestamp::constant(second, 0)).unwrap();
        assert!(
            at(0).sentence.ends_with("25 % of the rows, and should end within the next 3 hours")
        );
        assert!(at(1_801).sentence.ends_with("25 % of the rows; stalled"));
        assert_eq!([at(1_800).stalled, at(1_801).stalled], [false, true]);
    }
}
