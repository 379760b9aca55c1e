//! Property tests of the source's guarantees, such as delivering every visible row, under random
//! faults and crashes.
//!
//! The guarantees are invariants I1 to I6, I9 and I11 in `testing/lint/docs/promises.md`. Tests
//! named `twin_*` show that naive implementations violate them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use highwater_connector::{SourceConnector as _, ValueRecord};
use highwater_servicenow_sim::{Fault, Row, literal, second};
use highwater_testkit::sample;
use metrics_exporter_prometheus::PrometheusBuilder;
use parking_lot::Mutex;
use proptest::prelude::*;
use serde_json::Value;

use crate::source_rig::{Log, PAGE, Run, Source, cell, cursor, cursor_of, start_at};
use crate::source_schedule::{JOINED, LATENCY_MS, Schedule, Step, TABLES, is_owed, schedules};
use crate::world::{CaseResult, ResponseHook, World, breaks, holds, holds_in, metric, wait};

/// Each case takes seconds of CPU.
const CASES: u32 = 4;

async fn played(schedule: &Schedule) -> (World, Source) {
    let world = World::new(schedule.seed);
    let source = schedule.play(&world, "").await;
    (world, source)
}

fn records(source: &Source, table: &str) -> Vec<ValueRecord> {
    source.runs(table).into_iter().flat_map(|run| run.records).collect()
}

/// Returns true if the last record that was emitted for `row` has the row's current value in every
/// column.
fn is_delivered(row: &Row, records: &[ValueRecord]) -> bool {
    let id = if row.contains_key("sys_id") { "sys_id" } else { "sla_sys_id" };
    let last = records.iter().rfind(|record| cell(record, id) == &*row[id]);
    last.is_some_and(|record| row.iter().all(|(column, value)| cell(record, column) == &**value))
}

async fn is_complete(schedule: &Schedule, world: World) -> CaseResult {
    let source = schedule.play(&world, "").await;
    for table in TABLES {
        let records = records(&source, table);
        for row in world.instance().rows(table) {
            prop_assert_eq!(is_delivered(&row, &records), is_owed(table, &row), "lost: {:?}", row);
        }
    }
    Ok(())
}

#[test]
fn i1_every_visible_row_arrives_in_its_last_state() {
    holds_in(sample(CASES), 1, schedules(), async |it| is_complete(&it, World::new(it.seed)).await);
}

/// Returns a hook that replaces the total count with the number of returned rows, so that the
/// source mistakes a short page for the end of the table.
fn naive() -> ResponseHook {
    Box::new(|_, response| {
        let Ok(body) = serde_json::from_slice::<Value>(response.body()) else { return };
        let Some(rows) = body["result"].as_array() else { return };
        response.headers_mut().insert("x-total-count", rows.len().into());
    })
}

#[test]
fn twin_a_short_page_taken_for_the_end_loses_rows() {
    breaks("lost", schedules(), async |it| {
        is_complete(&it, World::meddled(it.seed, naive())).await
    });
}

#[test]
fn i2_offsets_never_go_back_nor_ahead_and_records_are_in_order() {
    holds_in(sample(CASES), 2, schedules(), async |schedule| {
        let (_, source) = played(&schedule).await;
        for run in TABLES.iter().flat_map(|table| source.runs(table)) {
            let greatest = |count| {
                run.records[..count].iter().map(cursor).chain(run.from.iter().map(cursor_of)).max()
            };
            let borne = (1..).zip(run.records.iter().map(|record| record.position.offset()));
            for (count, offset) in borne.chain(run.stored.clone()) {
                prop_assert_eq!(Some(cursor_of(&offset)), greatest(count));
            }
            prop_assert!(schedule.is_disorderly || run.records.iter().map(cursor).is_sorted());
        }
        Ok(())
    });
}

fn none_twice(emitted: impl IntoIterator<Item = String>) -> CaseResult {
    let mut seen = BTreeSet::new();
    let repeated = emitted.into_iter().find(|it| !seen.insert(it.clone()));
    prop_assert_eq!(repeated, None, "repeated without a restart");
    Ok(())
}

#[test]
fn i3_a_restart_repeats_the_overlap_and_one_page_and_nothing_else_repeats() {
    holds_in(sample(CASES), 3, schedules(), async |schedule| {
        let (_, source) = played(&schedule).await;
        for run in TABLES.iter().flat_map(|table| source.runs(table)) {
            none_twice(run.records.iter().map(|record| format!("{:?}", record.value.value)))?;
            let before_overlap =
                run.from.as_ref().map(|from| cursor_of(from).0 - schedule.overlap.max(1));
            prop_assert!(run.records.iter().all(|record| Some(cursor(record).0) > before_overlap));
            let stored = run.offset().map(|offset| cursor_of(&offset));
            let unstored =
                run.records.iter().filter(|record| Some(cursor(record)) > stored).count();
            prop_assert!(schedule.is_disorderly || unstored <= schedule.page.max(JOINED));
        }
        for records in TABLES.map(|table| records(&source, table)) {
            let mut promised = None;
            for hw in records.iter().flat_map(|record| &record.hw) {
                promised = promised.max(hw.repeats_from_us);
                prop_assert!(hw.commit_time_us >= promised, "a stream has forgotten it");
            }
        }
        Ok(())
    });
}

/// Generates random test scenarios in which the source crashes after every few steps.
fn crashing() -> impl Strategy<Value = Schedule> {
    (schedules(), 2..6_usize, 0..9_usize).prop_map(|(mut schedule, every, kept)| {
        let crash = |at: usize| Step::Crash {
            kept: (kept + at) % 9,
            stored: at % 7,
            tasks: 1 + at as u32 % 3,
        };
        let parts = schedule.steps.chunks(every).enumerate();
        schedule.steps = parts.flat_map(|(at, steps)| [steps, &[crash(at)]].concat()).collect();
        schedule
    })
}

fn nothing_goes_back(runs: &[Run]) -> CaseResult {
    let stored = runs.iter().flat_map(|run| &run.stored).map(|(_, offset)| cursor_of(offset));
    prop_assert!(stored.is_sorted());
    let mut newest = BTreeMap::new();
    for record in runs.iter().flat_map(|run| &run.records) {
        let count = ["sys_mod_count", "inc_sys_mod_count"].map(|it| cell(record, it)).concat();
        let version = (cursor(record).0, count.parse::<u64>().ok());
        let before = newest.insert(cursor(record).1, version);
        prop_assert!(before <= Some(version), "{before:?}, then {version:?}");
    }
    Ok(())
}

fn version(record: &ValueRecord) -> String {
    format!("{:?}", record.value.value)
}

/// Checks that a restart repeats only a limited number of rows. The source may repeat the rows in
/// its configured overlap period, plus one page of rows after its stored offset.
fn repeats_are_bounded(runs: &[Run], schedule: &Schedule) -> CaseResult {
    let mut seen = BTreeSet::new();
    for run in runs {
        let from = run.from.as_ref().map(|from| cursor_of(from).0);
        let repeats = run.records.iter().filter(|record| !seen.insert(version(record)));
        let seconds = Vec::from_iter(repeats.map(|record| Some(cursor(record).0)));
        let before_overlap = from.map(|from| from - schedule.overlap.max(1));
        prop_assert!(seconds.iter().all(|second| *second > before_overlap));
        let unstored = seconds.iter().filter(|second| **second > from).count();
        prop_assert!(unstored <= schedule.page.max(JOINED), "{unstored}");
    }
    Ok(())
}

/// Checks that a simulated duplicate filter, like that of a data stream, lets each row version
/// through exactly once.
///
/// Each record states the earliest row timestamp that the source may send again, and the filter
/// forgets older rows. `forgetfulness` moves that cutoff later by this many microseconds, to
/// simulate a faulty filter.
fn is_filtered_exactly(runs: &[Run], forgetfulness: i64) -> CaseResult {
    let (mut remembered, mut all, mut passed) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for record in runs.iter().flat_map(|run| &run.records) {
        let hw = record.hw.as_ref().unwrap();
        let from = hw.repeats_from_us.map(|from| from + forgetfulness);
        remembered.retain(|(time, _)| *time >= from);
        if remembered.insert((hw.commit_time_us, hw.record_id_text())) {
            passed.push(version(record));
        }
        all.insert(version(record));
    }
    prop_assert_eq!(BTreeSet::from_iter(&passed).len(), all.len(), "a version was suppressed");
    prop_assert_eq!(passed.len(), all.len(), "a repeat passed");
    Ok(())
}

#[test]
fn i2_i3_order_and_deduplication_hold_across_crashes() {
    holds_in(sample(CASES), 20, crashing(), async |schedule| {
        let (_, source) = played(&schedule).await;
        TABLES.map(|table| source.runs(table)).iter().try_for_each(|runs| {
            nothing_goes_back(runs)?;
            repeats_are_bounded(runs, &schedule)?;
            is_filtered_exactly(runs, 0)
        })
    });
}

#[test]
#[ignore = "slow: CI runs the main path"]
fn twin_a_filter_that_forgets_the_overlap_passes_repeats() {
    breaks("a repeat passed", crashing(), async |schedule| {
        is_filtered_exactly(&played(&schedule).await.1.runs("incident"), 1_000_000)
    });
}

/// Shows that a duplicate filter that remembers only the last two rows lets duplicates through.
/// This confirms that the property test can detect such a bug.
#[test]
fn twin_a_dedup_by_count_repeats_rows_without_a_restart() {
    breaks("repeated without a restart", schedules(), async |mut schedule| {
        schedule.fault_rate = 0.0;
        schedule.steps.retain(|step| !matches!(step, Step::Crash { .. }));
        let (emitted, remembered) = (Arc::new(Mutex::new(Vec::new())), Mutex::new(VecDeque::new()));
        let naive = emitted.clone();
        let tap: ResponseHook = Box::new(move |uri, response| {
            let body: Value = serde_json::from_slice(response.body()).unwrap();
            let rows = body["result"]
                .as_array()
                .filter(|_| uri.contains("/incident?") && uri.contains("BYsys_id"));
            let mut remembered = remembered.lock();
            for row in rows.into_iter().flatten().map(Value::to_string) {
                if !remembered.contains(&row) {
                    naive.lock().push(row.clone());
                    remembered.push_front(row);
                    remembered.truncate(2);
                }
            }
        });
        schedule.play(&World::meddled(schedule.seed, tap), "").await;
        none_twice(emitted.lock().clone())
    });
}

#[test]
fn i4_no_second_is_read_before_it_ends_on_the_instances_clock() {
    holds_in(sample(CASES), 4, schedules(), async |schedule| {
        let pages = played(&schedule).await.0.requests(PAGE);
        prop_assert!(!pages.is_empty());
        for page in pages {
            let last = second(&page.line.split_once("sys_updated_on<=").unwrap().1[..19]).unwrap();
            prop_assert!(
                (last + 1 + schedule.lag) * 1000 <= page.at_ms + schedule.skew_ms(),
                "{page:?}"
            );
        }
        Ok(())
    });
}

#[test]
fn i5_the_start_is_inclusive_and_does_not_drift() {
    holds_in(sample(CASES), 5, (schedules(), 0..12_i64), async |(schedule, delay)| {
        let world = World::new(schedule.seed);
        let start = world.instance().now_ms() / 1000 + delay;
        let source = schedule.play(&world, &format!("t.start.timestamp={}", literal(start))).await;
        let records = records(&source, "incident");
        prop_assert!(records.iter().all(|record| cursor(record).0 >= start));
        for row in world.instance().rows("incident").iter().filter(|row| is_owed("incident", row)) {
            prop_assert_eq!(
                is_delivered(row, &records),
                second(&row["sys_updated_on"]) >= Some(start)
            );
        }
        Ok(())
    });
}

#[test]
fn i6_incomplete_response_does_not_advance_the_position() {
    holds_in(sample(CASES), 6, schedules(), async |mut schedule| {
        schedule.fault_rate = 0.3;
        let world = World::new(schedule.seed);
        schedule.play(&world, "snow.retry.max.attempts=1000").await;
        // A reader begins with a sample, which has no query. A narrower window keeps its start.
        let mut unanswered = None;
        for request in world.requests("/table/incident?") {
            let query = request.line.split_once("sysparm_query=").map(|(_, query)| query);
            let Some(query) = query else {
                unanswered = None;
                continue;
            };
            if query.contains(PAGE) {
                let start = query.split("^sys_updated_on<=").next().map(str::to_owned);
                prop_assert!(
                    unanswered.is_none() || unanswered == start,
                    "{unanswered:?}, then {request:?}"
                );
                let is_whole =
                    matches!(request.fault, None | Some(Fault::Slow(_))) && request.status == 200;
                unanswered = start.filter(|_| !is_whole);
            }
        }
        Ok(())
    });
}

#[test]
fn i9_all_tasks_together_respect_permits_and_retry_after() {
    holds_in(sample(CASES), 9, schedules(), async |schedule| {
        let journal = played(&schedule).await.0.requests("");
        for entry in &journal {
            prop_assert!(entry.in_flight <= schedule.permits, "{entry:?}");
            let (Some(Fault::RetryAfter(seconds)), 429) = (entry.fault, entry.status) else {
                continue;
            };
            let told = entry.at_ms + LATENCY_MS;
            let early = journal
                .iter()
                .find(|it| (told + 2..told + 1000 * seconds as i64).contains(&it.at_ms));
            prop_assert!(early.is_none(), "{entry:?}, then {early:?}");
        }
        Ok(())
    });
}

#[test]
fn i11_memory_is_bounded_to_two_pages_and_one_second() {
    holds(
        11,
        (any::<u64>(), 100..600_i64, 1..30_i64, 5..40_i64),
        async |(seed, rows, per_second, page)| {
            let (recorder, world) = (PrometheusBuilder::new().build_recorder(), World::new(seed));
            let (_recording, metrics) =
                (metrics::set_default_local_recorder(&recorder), recorder.handle());
            world.fill(rows, per_second, "open");
            world.instance().switches.fault_rate = 0.1;
            let source =
                Source::new(&world, &format!("t.batch.size={page}; snow.retry.max.attempts=1000"));
            let (mut task, mut taken) = (source.connector.task(&source.config())?, 0);
            task.start(start_at(None), Arc::new(Log::default())).await?;
            for polls in 1..2 * rows {
                taken += task.poll().await?.len() as i64;
                // Simulate a slow log.
                wait(5_000).await;
                if taken > 0 {
                    prop_assert!(metric(&metrics, "pages_total") <= polls + 1);
                    prop_assert!(metric(&metrics, "dedup_keys") <= per_second);
                }
                if taken >= rows {
                    break;
                }
            }
            prop_assert_eq!(taken, rows);
            Ok(())
        },
    );
}
