//! The gap records of a connector that starts again after it has lost its position.

use super::*;

fn is_gap(record: &SourceRecord) -> bool {
    let value = record.value.as_ref().and_then(|it| serde_json::from_slice::<Value>(it).ok());
    value.is_some_and(|value| value["op"] == "gap")
}

#[tokio::test(flavor = "multi_thread")]
async fn gaps_are_written_after_a_kill_that_kept_only_the_first_offset() {
    let simulation = Simulation::at(SimulationSettings::seeded(3), 200);
    // The bench keeps no table descriptions, so the restart would count as a takeover.
    let more = [("cdc.snapshot.mode", "initial"), ("cdc.takeover.check.transactions", "false")];
    let mut bench = Bench::with(Simulated::of(&simulation), &more);
    bench.config = bench.config.with("recovery.gap.enabled", "true");
    let mut killed = bench.start(None).await.unwrap();
    killed.stop().await;
    let first = bench.store.0.lock().unwrap()[0].clone();

    let mut task = bench.start(Some(first)).await.unwrap();
    let written = records(&mut *task).await;
    task.stop().await;
    let last_gap = written.iter().rposition(is_gap).expect("the restart writes gaps");
    let is_marked =
        |record: &SourceRecord| record.position.offset().number("starting_over") == Some(1);
    assert!(written[..=last_gap].iter().all(is_marked));
    assert!(!is_marked(written.last().unwrap()));
}
