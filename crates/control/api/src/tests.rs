use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_str, from_value, json};

use crate::Received;
use crate::overview::{ConnectorHealth, LogOverview, ServerOverview};
use crate::row_history::ColumnChange;
use crate::snapshots::{Barrier, SnapshotProgress};
use crate::streams::StreamStatus;
use crate::verify::VerifyStatus;

/// Returns an overview with the members that release 0.2.0 sends.
fn early_overview(state: &str) -> Value {
    let connector = json!({
        "name": "shop", "type": "source", "class": null, "state": state, "sentence": "Reads",
        "at_rest": false, "since": null, "needs_attention": false, "error": null, "warnings": [],
        "rate": 0.5, "lag_seconds": null, "lag_bytes": null, "lag_records": null, "records": "7",
        "skipped": "0", "hold": null, "dead_letter_topic": null,
    });
    json!({
        "at": "2026-01-01T00:00:00Z", "version": "0.2.0", "blocked": false, "counts": { state: 1 },
        "connectors": [connector], "streams": [], "log": { "bootstrap": "kafka:9092" },
    })
}

#[test]
fn members_that_an_older_server_lacks_are_unknown() {
    let overview: ServerOverview = from_value(early_overview("catching up")).unwrap();
    assert_eq!(overview.connectors[0].state, ConnectorHealth::CatchingUp);
    assert_eq!(overview.connectors[0].incomplete_copy, None);
    assert!(!overview.pipelines_complete);
}

#[test]
fn a_newer_servers_members_are_kept_and_its_states_are_not_healthy() {
    let mut sent = early_overview("draining");
    sent["region"] = json!(7);
    let received: Received<ServerOverview> = from_value(sent.clone()).unwrap();
    assert_eq!(received.json, sent);
    let state = &received.body.connectors[0].state;
    assert_eq!(state.as_str(), "draining");
    assert!(!state.is_well());
}

#[test]
fn a_missing_verdict_is_an_error() {
    let mut overview = early_overview("idle");
    overview.as_object_mut().unwrap().remove("blocked");
    assert!(from_value::<ServerOverview>(overview).is_err());
    assert!(from_str::<Barrier>("{}").is_err());
    assert!(from_str::<SnapshotProgress>(r#"{"tables":[]}"#).is_err());
}

#[test]
fn order_nulls_and_the_members_of_errors_are_preserved() {
    fn check<T: Serialize + DeserializeOwned>(text: &str) {
        let body: T = from_value(from_str(text).unwrap()).unwrap();
        assert_eq!(serde_json::to_string(&body).unwrap(), text);
    }
    check::<ColumnChange>(r#"{"name":"a","after":null}"#);
    check::<LogOverview>(r#"{"bootstrap":"k","error":{"n":1,"what":"w","code":"C"},"since":null}"#);
    check::<StreamStatus>(r#"{"name":"s","activity":"a","rate":0.5,"behind":null}"#);
    check::<VerifyStatus>(r#"{"state":"none","equal":false,"obstacle":null}"#);
    check::<VerifyStatus>(
        r#"{"equal":true,"tables":[],"notes":[],"state":"equal","error":null,"recheck_seconds":3}"#,
    );
}
