//! Tests of taking over another connector's offset when that offset is already past the start of
//! some open transactions.

use highwater_oracle::RedoThread;

use super::*;

const CHECK: &str = "cdc.takeover.check.transactions";

/// The state of a database when the previous connector stopped.
struct Handover {
    simulation: Simulation,
    /// An offset from which a restart reads every open transaction from its beginning. It marks the
    /// same commits as delivered as the `journaled` offset does.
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

#[tokio::test(flavor = "multi_thread")]
async fn commits_that_the_old_connector_skipped_stay_skipped() {
    let mut handover = handover(3, true).await;
    handover.simulation.run(100);
    while !handover.simulation.open_now().iter().any(|open| open.changes > 0) {
        handover.simulation.step();
    }
    handover.journaled.set("resume_scn", handover.simulation.scn().0);
    let skipped = delivered(&handover, &handover.complete, "false").await.len();
    assert!(skipped > 0);
    handover.simulation.run(600);
    let all = delivered(&handover, &handover.complete, "false").await;
    assert_eq!(delivered(&handover, &handover.journaled, "true").await, all[skipped..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_before_any_table_is_described_is_not_a_takeover() {
    let Handover { simulation, complete: first, journaled: later } = handover(3, false).await;
    simulation.run(300);
    for (offset, tables) in [(first, r"SHOP\..*"), (later, r"SHOP\.NOT_CREATED_YET")] {
        // A takeover would stop in this mode.
        let settings = [("cdc.capture.mode", "archive_only"), ("cdc.tables.include", tables)];
        let bench = Bench::with(Simulated::of(&simulation), &settings);
        bench.start(Some(offset)).await.unwrap().stop().await;
    }
}

/// A running task, with the changes that it has delivered and its last position.
struct Reader {
    task: Box<dyn SourceTask>,
    changes: Vec<String>,
    offset: SourceOffset,
    _bench: Bench,
}

impl Reader {
    async fn start(
        simulation: &Simulation,
        offset: Option<&SourceOffset>,
    ) -> Result<Self, ConnectorError> {
        let settings = [
            ("cdc.txjournal.threshold.events", "1"),
            ("cdc.heartbeat.interval.ms", "20"),
            ("cdc.poll.linger.ms", "10"),
            ("cdc.rac.enabled", "true"),
            ("cdc.tables.include", r"(.*\.)?SHOP\..*"),
        ];
        let bench = Bench::with(Simulated::of(simulation), &settings);
        let mut attempts = 0..200;
        let task = loop {
            match bench.start(offset.cloned()).await {
                Err(error) if error.retry == Retry::Backoff && attempts.next().is_some() => {
                    simulation.step();
                }
                started => break started?,
            }
        };
        Ok(Self { task, changes: Vec::new(), offset: SourceOffset::default(), _bench: bench })
    }

    /// Reads every commit up to now.
    async fn catch_up(&mut self, simulation: &Simulation) -> Result<(), ConnectorError> {
        let target = simulation.scn().0;
        let mut beats_after_target = 0;
        while beats_after_target < 2 {
            let facts = self.task.facts();
            let mined_to = facts.iter().find(|(name, _)| *name == "mined_to_scn");
            let is_reached = mined_to.is_some_and(|(_, scn)| scn.parse::<u64>().unwrap() > target);
            let records = Vec::from_iter(self.task.poll().await?.into_iter().filter_map(record));
            let new = changes(&records);
            beats_after_target += usize::from(is_reached && new.is_empty());
            self.changes.extend(new);
            if let Some(last) = records.last() {
                self.offset = last.position.offset();
                self.task.committed(&*last.position).await?;
            }
        }
        Ok(())
    }
}

fn run_until_readable(simulation: &Simulation, actions: u64) {
    simulation.run(actions);
    while !simulation.is_readable() {
        simulation.step();
    }
}

/// Starts a new connector from a running connector's offset, with the journal fields removed.
/// Returns the later changes that only one of the two connectors delivers.
async fn differences(
    settings: SimulationSettings,
    downtime: u64,
) -> Result<Vec<String>, ConnectorError> {
    let simulation = Simulation::at(settings, 200);
    simulation.advance_scn_on_read();
    run_until_readable(&simulation, 0);
    let mut old = Reader::start(&simulation, None).await?;
    while old.offset.text("journaled_chunks").is_none() {
        run_until_readable(&simulation, 150);
        old.catch_up(&simulation).await?;
    }
    let mut offset = old.offset.clone();
    offset.0.retain(|field, _| !field.starts_with("journaled_") && field != "event_count");
    old.changes.clear();

    simulation.run(downtime);
    let mut new = Reader::start(&simulation, Some(&offset)).await?;
    simulation.calm();
    run_until_readable(&simulation, 400);
    for reader in [&mut old, &mut new] {
        reader.catch_up(&simulation).await?;
        reader.task.stop().await;
    }
    assert!(!old.changes.is_empty());
    let [old, new] = [old, new].map(|reader| BTreeSet::from_iter(reader.changes));
    Ok(old.symmetric_difference(&new).cloned().collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_takeover_delivers_the_same_changes_as_the_old_connector() {
    for (threads, downtime) in [(1, 0), (2, 200)] {
        let settings = SimulationSettings { threads, ..SimulationSettings::seeded(5) };
        assert_eq!(differences(settings, downtime).await.unwrap(), Vec::<String>::new());
    }
}
