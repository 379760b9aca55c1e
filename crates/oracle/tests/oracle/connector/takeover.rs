//! A takeover from a connector whose position has passed the start of open transactions.

use highwater_oracle::RedoThread;

use super::*;

const CHECK: &str = "cdc.takeover.check.transactions";

/// The state of a database when the previous connector stopped.
struct Handover {
    simulation: Simulation,
    /// A position from before any open transaction began, with the same acknowledged commits.
    complete: SourceOffset,
    /// The position of a connector that has copied every open transaction to its journal.
    journaled: SourceOffset,
}

async fn handover(seed: u64, has_commits: bool) -> Handover {
    let simulation = Simulation::at(SimulationSettings::seeded(seed), 200);
    let bench = Bench::new(Simulated::of(&simulation));
    let mut task = bench.start(None).await.unwrap();
    let mut complete = bench.store.0.lock().unwrap()[0].clone();
    if has_commits {
        simulation.run(300);
        while !simulation.open_now().iter().any(|open| open.changes > 0) {
            simulation.step();
        }
        complete = drain(&mut *task).await.1.unwrap();
    }
    task.stop().await;
    let mut journaled = complete.clone();
    journaled.0.retain(|field, _| {
        !["resume_", "start_", "event_count"].iter().any(|prefix| field.starts_with(prefix))
    });
    journaled.set("resume_scn", simulation.scn().0);
    journaled.set("journal_generation", 7);
    simulation.switch_log(RedoThread(1));
    Handover { simulation, complete, journaled }
}

async fn delivered(handover: &Handover, offset: &SourceOffset, check: &str) -> Vec<String> {
    let bench = Bench::with(Simulated::of(&handover.simulation), &[(CHECK, check)]);
    let mut task = bench.start(Some(offset.clone())).await.unwrap();
    let (changes, _) = drain(&mut *task).await;
    task.stop().await;
    changes
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_that_committed_since_the_handover_arrive_whole() {
    for has_commits in [true, false] {
        let handover = handover(3, has_commits).await;
        handover.simulation.run(600);
        let expected = delivered(&handover, &handover.complete, "false").await;
        assert_ne!(delivered(&handover, &handover.journaled, "false").await, expected);
        assert_eq!(delivered(&handover, &handover.journaled, "true").await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_that_are_still_open_arrive_whole_after_a_restart() {
    let handover = handover(3, true).await;
    let bench = Bench::new(Simulated::of(&handover.simulation));
    bench.start(Some(handover.journaled.clone())).await.unwrap().stop().await;
    let stored = bench.store.0.lock().unwrap()[0].clone();
    handover.simulation.run(600);
    let expected = delivered(&handover, &handover.complete, "false").await;
    assert_eq!(delivered(&handover, &stored, "false").await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_takeover_stops_if_it_cannot_read_an_open_transaction_whole() {
    let Handover { simulation, mut journaled, .. } = handover(3, true).await;
    // Only the log after the switch remains.
    journaled.set("resume_scn", simulation.scn().next().0);
    simulation.run(600);
    let offset = highwater_oracle::position::Position::read(&journaled).unwrap();
    let query = highwater_oracle::LogQuery {
        from: offset.lanes.lowest().scn,
        to: highwater_oracle::Scn::MAX,
        destination: 1,
        with_online: true,
    };
    let logs = simulation.session().logs(&query).unwrap();
    simulation.purge_logs(RedoThread(1), logs.iter().map(|log| log.sequence).min().unwrap());

    for setting in [(CHECK, "true"), ("cdc.capture.mode", "archive_only")] {
        let bench = Bench::with(Simulated::of(&simulation), &[setting]);
        let error = bench.start(Some(journaled.clone())).await.err().expect("the start fails");
        let text = format!("{error:?}");
        assert!(text.contains("CDC-4002") && text.contains(&format!("{CHECK}=false")), "{text}");
        let remedied = Bench::with(Simulated::of(&simulation), &[setting, (CHECK, "false")]);
        remedied.start(Some(journaled.clone())).await.unwrap().stop().await;
    }
}
