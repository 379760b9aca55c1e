//! Property tests of the sink's guarantees, such as ordered writes and no duplicate rows, under
//! random faults and crashes.
//!
//! The guarantees are invariants I12 to I17 in `testing/lint/docs/promises.md`. Tests named
//! `twin_*` show that naive implementations violate them.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use highwater_servicenow_sim::{Fault, row};
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::json;

use crate::sink_rig::{REPORTED, Sink, id};
use crate::world::{CaseResult, OAUTH, World, breaks, holds, wait};

const ROWS: usize = 8;
pub(crate) const CORRELATED: &str = "snow.sink.create.ambiguous.behavior=correlation_lookup; snow.sink.correlation.field=correlation_id";
const UNSETTLED: &str = "snow.sink.create.settle.ms=0";

#[derive(Clone, Debug)]
struct Schedule {
    seed: u64,
    partitions: usize,
    in_flight: usize,
    batch: usize,
    by_key: bool,
    fault_rate: f64,
    /// Maximum time in milliseconds by which the simulated instance delays applying a request. It
    /// stays below ServiceNow's 60-second limit for a request.
    delay_ms: u64,
    /// For each test record, the number of the ServiceNow row that it writes.
    rows: Vec<usize>,
    /// The crashes to simulate. Each tuple holds the number of requests before a commit, the number
    /// of requests between that commit and the crash, and the number of tasks after the restart.
    crashes: Vec<(u8, u8, i32)>,
}

prop_compose! {
    fn schedules(crashes: usize)(
        (seed, by_key) in any::<(u64, bool)>(),
        (partitions, in_flight, fault_rate) in (1..5_usize, 1..6_usize, 0.0..0.4),
        batch in prop_oneof![Just(1), 2..5_usize],
        delay_ms in prop_oneof![1..3_000_u64, 1..60_000_u64],
        rows in vec(0..ROWS, 1..40),
        crashes in vec((0..15_u8, 0..15_u8, 1..4), 0..=crashes),
    ) -> Schedule {
        Schedule { seed, partitions, in_flight, batch, by_key, fault_rate, delay_ms, rows, crashes }
    }
}

impl Schedule {
    fn sink(&self, keys: &str) -> (World, Sink) {
        let (world, Self { in_flight, batch, .. }) = (World::new(self.seed), self);
        let switches = json!({"fault_rate": self.fault_rate, "fault_delay_ms": self.delay_ms, "latency_ms": 20, "batch_quota": 3});
        world.instance().switches = serde_json::from_value(switches).unwrap();
        let ordering = if self.by_key { "key" } else { "partition" };
        let login = if self.seed.is_multiple_of(2) { OAUTH } else { "" };
        let keys = format!(
            "{login}; snow.sink.max.in.flight={in_flight}; snow.sink.batch.size={batch}; \
             snow.sink.ordering={ordering}; snow.http.request.timeout.ms=2000; snow.retry.max.attempts=9; {keys}"
        );
        (world.clone(), Sink::new(&world, &keys))
    }

    /// Returns a simulated instance and a sink whose topic contains one update for each entry of
    /// `rows`. Each update sets its row's `state` column to the record's index.
    fn updates(&self, keys: &str) -> (World, Sink) {
        let (world, mut sink) = self.sink(keys);
        (0..ROWS).for_each(|number| world.instance().write("incident", &id(number), row([]), 0));
        for (number, row) in self.rows.iter().enumerate() {
            sink.produce(
                row % self.partitions,
                &json!({"key": id(*row), "value": {"state": number}}),
            );
        }
        (world, sink)
    }

    fn creates(&self, keys: &str) -> (World, Sink) {
        let (world, mut sink) = self.sink(keys);
        for (number, row) in self.rows.iter().enumerate() {
            let value = json!({"state": number, "correlation_id": format!("order^OR{row}")});
            sink.produce(row % self.partitions, &json!({"value": value}));
        }
        (world, sink)
    }

    /// Runs the sink through this scenario's crashes until all records are written. The check
    /// `look` is called before each crash, after offsets are committed, and once at the end.
    async fn play(
        &self,
        world: &World,
        sink: &mut Sink,
        look: impl Fn(&Sink) -> CaseResult,
    ) -> CaseResult {
        sink.start(1).await?;
        for (before, after, tasks) in &self.crashes {
            sink.put().await?;
            world.after_requests(*before).await;
            sink.desk.is_log_away.store(after % 3 == 0, Ordering::Relaxed);
            sink.commit().await?;
            look(sink)?;
            world.after_requests(*after).await;
            sink.start(*tasks).await?;
        }
        sink.desk.is_log_away.store(false, Ordering::Relaxed);
        sink.finish().await?;
        // Let the requests that are still running on the instance finish.
        wait(70_000).await;
        look(sink)
    }
}

/// Returns the indexes of the test records in the order in which the simulated instance applied
/// their writes.
fn effects(world: &World) -> Vec<usize> {
    world
        .instance()
        .history
        .iter()
        .filter_map(|it| it.row.as_ref()?.get("state")?.parse().ok())
        .collect()
}

async fn is_in_order(schedule: Schedule, keys: &str) -> CaseResult {
    let (world, mut sink) = schedule.updates(keys);
    schedule.play(&world, &mut sink, |_| Ok(())).await?;
    let lane = |number: &usize| {
        schedule.rows[*number] % if schedule.by_key { ROWS } else { schedule.partitions }
    };
    let (mut seen, mut produced) = (effects(&world), Vec::from_iter(0..schedule.rows.len()));
    seen.sort_by_key(lane);
    produced.sort_by_key(lane);
    prop_assert_eq!(seen, produced, "out of order");
    Ok(())
}

#[test]
fn i12_records_of_a_lane_take_effect_in_order() {
    holds(12, schedules(0), async |schedule| is_in_order(schedule, "").await);
}

#[test]
fn twin_without_settling_a_late_update_overwrites_a_newer_one() {
    breaks("out of order", schedules(0), async |schedule| is_in_order(schedule, UNSETTLED).await);
}

#[test]
fn i12_a_rebalance_lets_no_abandoned_update_land_last() {
    holds(12, schedules(6), async |schedule| {
        let (world, mut sink) = schedule.updates("");
        sink.start(1).await?;
        for (requests, ..) in &schedule.crashes {
            sink.put().await?;
            world.after_requests(*requests).await;
            sink.revoke().await?;
            sink.tasks[0].0.open(&sink.committed).await?;
            sink.tasks[0].1 = sink.committed.clone();
        }
        sink.finish().await?;
        wait(70_000).await;
        for row in 0..ROWS {
            let last = effects(&world).into_iter().rfind(|number| schedule.rows[*number] == row);
            prop_assert_eq!(last, schedule.rows.iter().rposition(|it| *it == row));
        }
        Ok(())
    });
}

#[test]
fn i13_no_more_requests_are_in_flight_than_allowed() {
    holds(13, schedules(0), async |schedule| {
        let (world, mut sink) = schedule.creates(CORRELATED);
        schedule.play(&world, &mut sink, |_| Ok(())).await?;
        prop_assert!(world.requests("").iter().all(|entry| entry.in_flight <= schedule.in_flight));
        Ok(())
    });
}

#[test]
fn i14_a_committed_record_is_applied_reported_or_a_dead_letter() {
    holds(14, (schedules(6), any::<bool>()), async |(schedule, has_letters)| {
        let (world, mut sink) =
            schedule.creates(if has_letters { "behavior.on.api.errors=ignore" } else { REPORTED });
        *sink.desk.dead_letters.lock() = has_letters.then(Vec::new);
        world
            .instance()
            .switches
            .aborted_writes
            .insert("incident".into(), "stateIN1,2,3,5,8,13,21".into());
        let look = |sink: &Sink| {
            for (number, record) in sink.topic.iter().map(|it| &it.original).enumerate() {
                let source = json!({"topic": "tickets", "partition": record.from.partition, "offset": record.offset});
                let is_safe = effects(&world).contains(&number)
                    || sink.reports().iter().any(|report| report["source"] == source)
                    || sink
                        .desk
                        .dead_letters
                        .lock()
                        .iter()
                        .flatten()
                        .any(|letter| letter == record);
                prop_assert!(
                    is_safe || record.offset >= sink.committed[&record.from],
                    "lost: {record:?}"
                );
            }
            Ok(())
        };
        schedule.play(&world, &mut sink, look).await
    });
}

/// Runs a scenario in which every record creates a row, and asserts that no two rows have the same
/// value in `column`. Returns the simulated instance and its row count.
async fn made_once(
    schedule: &Schedule,
    keys: &str,
    column: &str,
) -> Result<(World, usize), TestCaseError> {
    let (world, mut sink) = schedule.creates(keys);
    schedule.play(&world, &mut sink, |_| Ok(())).await?;
    let rows = world.instance().rows("incident");
    let distinct = BTreeSet::from_iter(rows.iter().map(|row| &row[column])).len();
    prop_assert_eq!(rows.len(), distinct, "doubled");
    Ok((world, distinct))
}

#[test]
fn i15_correlation_value_has_one_row_despite_lost_or_late_requests() {
    holds(15, schedules(6), async |schedule| {
        let (_, rows) = made_once(&schedule, CORRELATED, "correlation_id").await?;
        prop_assert_eq!(rows, (0..ROWS).filter(|row| schedule.rows.contains(row)).count());
        Ok(())
    });
}

#[test]
fn twin_lookup_without_settling_duplicates_rows() {
    let keys = format!("{CORRELATED}; {UNSETTLED}; {REPORTED}");
    breaks("doubled", schedules(0), async |it| {
        made_once(&it, &keys, "correlation_id").await.map(drop)
    });
}

#[test]
fn i15_a_derived_identity_has_one_row_without_any_settling() {
    holds(15, schedules(6), async |schedule| {
        let keys = format!("snow.sink.create.identity=derived; {UNSETTLED}");
        prop_assert_eq!(made_once(&schedule, &keys, "state").await?.1, schedule.rows.len());
        Ok(())
    });
}

#[test]
fn i16_post_is_retried_only_if_known_not_to_be_applied() {
    holds(16, schedules(0), async |schedule| {
        let posts =
            made_once(&schedule, REPORTED, "state").await?.0.requests("POST /api/now/table");
        for (at, post) in posts.iter().enumerate() {
            let is_not_done = matches!(post.fault, Some(Fault::Unreachable | Fault::Locked))
                || [401, 429].contains(&post.status);
            prop_assert!(
                is_not_done || posts[at + 1..].iter().all(|later| later.body != post.body),
                "{post:?}"
            );
        }
        Ok(())
    });
}

#[test]
fn twin_retrying_a_post_after_a_5xx_duplicates_rows() {
    let keys = format!("snow.sink.create.ambiguous.behavior=retry; {REPORTED}");
    breaks("doubled", schedules(0), async |it| made_once(&it, &keys, "state").await.map(drop));
}

#[test]
fn i17_updates_and_deletes_converge_however_often_they_are_delivered() {
    holds(17, (schedules(6), "fail|ignore|create"), async |(schedule, not_found)| {
        let keys =
            format!("snow.sink.settle.at.start=all; snow.sink.not.found.behavior={not_found}");
        let (world, mut sink) = schedule.updates(&keys);
        for row in (0..ROWS).step_by(2) {
            sink.produce(row % schedule.partitions, &json!({"key": id(row)}));
        }
        schedule.play(&world, &mut sink, |_| Ok(())).await?;
        let expected = (1..ROWS)
            .step_by(2)
            .map(|row| (id(row), schedule.rows.iter().rposition(|it| *it == row)));
        let rows = world.instance().rows("incident");
        let found = rows.iter().map(|row| {
            (row["sys_id"].to_string(), row.get("state").and_then(|it| it.parse().ok()))
        });
        prop_assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
        Ok(())
    });
}
