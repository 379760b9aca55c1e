use std::time::{Duration, SystemTime};

use super::{OwnCutover, ProtectedName, Protection};
use crate::shared::types::Engine;

const DONE: &str = r#"{"phase":"done","id":"1"}"#;
const WRITTEN: [&str; 4] = ["a", "public.Orders", "shop", "shop.public.Orders"];

fn parse(rows: &[[&str; 4]]) -> Protection {
    let rows = rows.iter().map(|row| row.map(str::to_owned).to_vec());
    Protection::parse(Engine::Postgres, "public", rows.collect())
}

fn orders() -> ProtectedName {
    ProtectedName::new("public", "orders")
}

/// Returns the JSON that a statement stores.
fn stored_json(statement: &str) -> &str {
    statement.rsplit('\'').nth(1).unwrap()
}

#[test]
fn every_phase_after_the_verification_protects_the_tables_from_every_sink() {
    for phase in ["stopped", "applying", "reopened", "done", "removing", "removed", "unknown"] {
        let marker = format!(r#"{{"phase":"{phase}"}}"#);
        let protection = parse(&[["a", "=cutover", &marker, ""], WRITTEN]);
        assert!(protection.is_live("b") && protection.is_moved("b", &orders()), "{phase}");
        assert!(!protection.is_moved("b", &ProtectedName::new("other", "orders")));
        assert_ne!(protection.own_cutover("a"), OwnCutover::None);
    }
    assert!(parse(&[["a", "=cutover", "{", ""]]).is_live("b"));

    let verified = parse(&[["a", "=cutover", r#"{"phase":"verified"}"#, ""], WRITTEN]);
    assert!(!verified.is_live("b") && verified.is_copied(&orders()));
}

#[test]
fn a_successor_of_the_same_name_may_write_only_its_own_tables() {
    let protection = parse(&[["a", "=moved", DONE, ""], ["a", "*items", "", ""], WRITTEN]);
    assert_eq!(protection.own_cutover("a"), OwnCutover::None);
    assert!(protection.is_moved("a", &ProtectedName::new("public", "items")));
    assert!(!protection.is_moved("a", &orders()));
}

#[test]
fn an_exemption_covers_one_sink_and_no_later_cutover() {
    let mut rows = vec![["a", "=cutover", DONE, ""], WRITTEN, ["b", "=exempt", r#"["a"]"#, ""]];
    let mut protection = parse(&rows);
    assert!(!protection.is_live("b") && protection.is_live("c"));
    protection.disregard_exemption("b");
    assert!(protection.is_live("b"));

    rows.push(["c", "=cutover", DONE, ""]);
    assert!(parse(&rows).is_live("b") && !parse(&rows).is_moved("b", &orders()));
}

#[test]
fn a_grant_ends_with_its_use_or_its_time_or_another_cutover() {
    let now = SystemTime::UNIX_EPOCH + Duration::from_hours(5);
    let with_grant = |marker: &str, statement: &str| {
        parse(&[["a", "=cutover", marker, ""], ["", "=allowed", stored_json(statement), ""]])
    };
    let before = parse(&[["a", "=cutover", DONE, ""]]);
    let granting = before.granting(now);
    let granted = with_grant(DONE, &granting);
    let used = with_grant(DONE, granted.use_of_grant("b").last().unwrap());

    assert!(granted.has_grant(now));
    assert!(!before.has_grant(now) && !used.has_grant(now));
    assert!(!granted.has_grant(now + Duration::from_hours(1)));
    assert!(!with_grant(r#"{"phase":"done","id":"2"}"#, &granting).has_grant(now));
    assert_ne!(used.confirmation_code(), before.confirmation_code());
}

#[test]
fn only_a_sink_that_has_run_under_an_old_release_keeps_writing() {
    let old = r#"{"phase":"removed"}"#;
    for (marker, has_run, expected) in
        [(old, true, r#"["a"]"#), (old, false, "[]"), (DONE, true, "[]")]
    {
        let protection = parse(&[["a", "=cutover", marker, ""]]);
        assert!(protection.lacks_exemption_row("b"));
        assert_eq!(stored_json(&protection.first_exemption("b", has_run)), expected);
    }
    assert!(!parse(&[WRITTEN]).lacks_exemption_row("b"));
}
