//! Tests the decisions of a recovery.

use highwater_connector::LostPosition;
use serde_json::json;

use super::incident::{Incident, LostSink, LostSource};
use super::plan::can_copies_prove_completeness;
use super::policy::{Policy, is_due, is_within_limit};
use super::{Consent, Failure, Recovery};
use crate::model::StoredConnector;
use crate::model::pipeline::{Kind, StoredDestination};

fn of_source(cause: LostPosition, is_history_intact: bool) -> Incident {
    let source =
        LostSource { cause, failure: Failure::default(), is_history_intact, is_retried: false };
    Incident { source: Some(source), is_source_failing: true, ..Incident::default() }
}

fn with_sink(mut incident: Incident, is_expired: bool) -> Incident {
    incident.sinks.push(LostSink { name: "a".to_owned(), failure: Failure::default(), is_expired });
    incident
}

#[test]
fn only_an_intact_history_is_safe_and_another_server_always_waits() {
    let failing = Incident { is_source_failing: true, ..Incident::default() };
    let mut retried = of_source(LostPosition::HistoryChanged, false);
    retried.source.iter_mut().for_each(|source| source.is_retried = true);
    let cases = [
        (of_source(LostPosition::Expired, true), [true, true]),
        (with_sink(Incident { has_doubts: true, ..Incident::default() }, true), [false, true]),
        (of_source(LostPosition::Expired, false), [false, true]),
        (of_source(LostPosition::Missing, false), [false, true]),
        (of_source(LostPosition::HistoryChanged, false), [false, true]),
        (of_source(LostPosition::LogRestored, false), [false, true]),
        (of_source(LostPosition::OtherServer, false), [false, false]),
        (retried, [false, false]),
        (with_sink(Incident::default(), true), [true, true]),
        (with_sink(Incident::default(), false), [false, true]),
        (with_sink(of_source(LostPosition::Expired, true), false), [false, true]),
        (with_sink(failing, true), [false, false]),
    ];
    for (index, (incident, expected)) in cases.iter().enumerate() {
        assert_eq!(
            [Policy::Safe, Policy::Always].map(|it| it.permits(incident)),
            *expected,
            "{index}"
        );
        assert!(!Policy::Manual.permits(incident), "{index}");
    }
}

#[test]
fn a_trail_without_a_policy_refills_only_an_overtaken_copy() {
    let policy = Policy::of(&[].into());
    assert!(policy.permits(&with_sink(Incident::default(), true)));
    assert!(!policy.permits(&with_sink(Incident::default(), false)));
    assert!(!policy.permits(&of_source(LostPosition::Expired, true)));

    for (key, value) in [("recovery.policy", "manual"), ("topic.routing", "table")] {
        assert_eq!(Policy::of(&[(key.to_owned(), value.to_owned())].into()), Policy::Manual);
    }
}

#[test]
fn the_pauses_grow_and_a_day_has_three_recoveries() {
    for (minutes, expected) in [
        (&[][..], true),
        (&[4], false),
        (&[5], true),
        (&[59, 70], false),
        (&[60, 70], true),
        (&[600, 700, 800], false),
        (&[600, 700, 1440], true),
    ] {
        let earlier: Vec<_> = minutes.iter().map(|age| 100_000 - 60 * age).collect();
        assert_eq!(is_within_limit(&earlier, 100_000), minutes != [600, 700, 800]);
        assert_eq!(is_due(&earlier, 100_000), expected, "{minutes:?}");
    }
}

#[test]
fn a_comparison_replaces_the_snapshot_only_if_it_covers_every_reader() {
    let member = |kind, state: &str, tables: &str| {
        let config = [("table.include.list".to_owned(), tables.to_owned())].into();
        let stored = StoredConnector { state: state.to_owned(), config, ..Default::default() };
        StoredDestination { key: String::new(), kind, stored }
    };
    let whole = member(Kind::Copy, "RUNNING", "");
    let narrow = member(Kind::Copy, "RUNNING", "a");
    let hook = member(Kind::Webhook, "RUNNING", "");
    assert!(can_copies_prove_completeness(std::slice::from_ref(&narrow)));
    assert!(can_copies_prove_completeness(&[whole.clone(), hook.clone()]));
    assert!(!can_copies_prove_completeness(&[narrow, hook.clone()]));
    assert!(!can_copies_prove_completeness(&[whole, member(Kind::Copy, "PAUSED", "")]));
    assert!(!can_copies_prove_completeness(&[hook]) && !can_copies_prove_completeness(&[]));
}

#[test]
fn the_stored_form_is_stable() {
    let stored = json!({
        "code": "PG_OTHER_SERVER", "is_automatic": false, "stage": "compare", "restarts_source": true,
        "compares_first": true, "replaces_slot": true, "sinks": ["shop-sink"], "tables": "00",
        "proof_expires_at": 5,
        "settings": { "slot.adopt": null, "snapshot.mode": "initial" },
        "failure": { "code": "HTTP_BUSY", "what": "W", "do": "D" },
    });
    assert_eq!(json!(serde_json::from_value::<Recovery>(stored.clone()).unwrap()), stored);
}

#[test]
fn only_its_own_flag_admits_what_a_copy_lacks() {
    let missing = ["column s.a.card".to_owned()];
    let error = Consent::new(true, false).admit(&missing, "LISTS").unwrap_err();
    assert!(error.what.contains("s.a.card") && error.remedy.contains("--reveal-missing"));
    assert!(Consent::new(false, true).admit(&missing, "LISTS").is_ok());
    assert!(Consent::new(false, false).admit(&[], "LISTS").is_ok());
}
