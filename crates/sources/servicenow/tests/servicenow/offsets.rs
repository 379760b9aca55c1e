//! Tests that each offset belongs to exactly one table and query, and that each table is assigned
//! to exactly one task.
//!
//! These are invariants I7, I8 and I10 in `testing/lint/docs/promises.md`.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{ExactlyOnce, OffsetChange, OffsetDecision, SourceConnector as _};
use proptest::prelude::*;
use serde_json::{from_value, json};

use crate::source_rig::{Log, Source, start_at};
use crate::world::{World, holds};

fn partition(source: &Source) -> String {
    serde_json::to_string(&source.connector.partition(&source.config())).unwrap()
}

#[test]
fn i7_another_table_or_query_never_takes_over_an_offset() {
    let changes =
        "t.name=problem|t.query.domain=false|t.query=category!=a {2,3}b|t.query=state=[0-9]{1,5}"
            .replace('.', "\\.");
    holds(7, &*changes, async |change| {
        let world = World::new(1);
        world.fill(1, 1, "open");
        let old = Source::run(&world, "t.query=category!=a b").await;
        let new = Source::new(&world, &format!("t.query=category!=a b; {change}"));
        prop_assert_ne!(partition(&old), partition(&new));
        let start = start_at(old.runs("incident")[0].offset());
        let started =
            new.connector.task(&new.config())?.start(start, Arc::new(Log::default())).await;
        prop_assert_eq!(started.unwrap_err().code, "SNOW_OFFSET_INVALID");
        Ok(())
    });
}

#[test]
fn i8_partition_key_is_independent_of_other_settings() {
    holds(8, ("[aA][cC][mM][eE]", " {0,2}", 1..50_000), async |(host, blanks, page)| {
        let keys = format!(
            "snow.url=https://{host}.test/; t.query={blanks}a=1; t.batch.size={page}; t.topic={host}"
        );
        // printf 'incident\na=1\ntrue' | sha256sum
        let expected = r#"{"instance":"acme.test","query_fingerprint":"sha256:eec4796e646b5c7f12faf093fcf08684f3dd3cc88e7770f8e5df674888e030f2","table":"incident","timestamp_field":"sys_updated_on"}"#;
        prop_assert_eq!(partition(&Source::new(&World::new(1), &keys)), expected);
        Ok(())
    });
}

#[test]
fn i10_each_table_has_one_task_and_moves_only_to_a_new_one() {
    holds(
        10,
        (prop::collection::btree_set("[a-z]{1,6}", 1..30), 1..12_u32),
        async |(aliases, max)| {
            let source = Source::new(
                &World::new(1),
                &format!("snow.tables={}", Vec::from_iter(aliases.clone()).join(",")),
            );
            let [fewer, more] = [max, max + 1].map(|max| -> Vec<BTreeSet<String>> {
                let tasks =
                    source.connector.tasks(&source.properties, &source.config(), max).unwrap();
                tasks
                    .iter()
                    .map(|task| task["snow.task.tables"].split(',').map(Into::into).collect())
                    .collect()
            });
            prop_assert!(fewer.len() <= max as usize);
            prop_assert!(
                aliases
                    .iter()
                    .all(|alias| fewer.iter().filter(|it| it.contains(alias)).count() == 1)
            );
            let (new, old) = more.split_last().unwrap();
            let left = fewer.iter().map(|task| task - new).filter(|task| !task.is_empty());
            prop_assert_eq!(Vec::from_iter(left), old);
            Ok(())
        },
    );
}

#[tokio::test(start_paused = true)]
async fn offset_moves_back_freely_forward_with_allow_skip_never_to_the_future() {
    let world = World::new(1);
    world.fill(1, 1, "open");
    let source = Source::run(&world, "").await;
    let cases = [
        (json!({"timestamp": "2025-06-01 00:00:00"}), false, true),
        (json!(null), false, true),
        (json!({"timestamp": "2026-01-01 00:00:00"}), false, false),
        (json!({"timestamp": "2026-01-01 00:00:00"}), true, true),
        (json!({"timestamp": "2026-01-01 01:00:00"}), true, false),
        (json!({"timestamp": "2025-06-01"}), true, false),
        (json!({"timestamp": "2025-06-01 00:00:00", "sysid": "a"}), true, false),
        (json!({"timestamp": "2025-06-01 00:00:00", "version": "3"}), true, false),
    ];
    for (wanted, allow_skip, is_accepted) in cases {
        let current = source.runs("incident")[0].offset();
        let change = OffsetChange { current, wanted: from_value(wanted).unwrap(), allow_skip };
        let verdict =
            source.connector.check_offset_change(&source.config(), &change).await.unwrap();
        assert_eq!(matches!(verdict, OffsetDecision::Accepted(_)), is_accepted, "{change:?}");
    }
}

#[test]
fn exactly_once_is_not_supported() {
    let source = Source::new(&World::new(1), "");
    assert_eq!(source.connector.exactly_once(&source.config()), ExactlyOnce::Unsupported);
}

#[test]
fn instances_behind_one_gateway_have_separate_partitions() {
    let of = |rest| {
        partition(&Source::new(&World::new(1), &format!("snow.url=https://gate.test{rest}")))
    };
    assert_eq!(BTreeSet::from(["", ":443", ":8443", "/test"].map(of)).len(), 3);
}
