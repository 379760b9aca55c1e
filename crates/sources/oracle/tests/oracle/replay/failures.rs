//! Tests of database problems and the engine's reports of them.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_oracle::delivery::OnDecodeError;
use highwater_oracle::mining::table_filter::{ColumnFilter, TableFilter};
use highwater_oracle::transaction::age::{AgeAction, AgeLimit};
use highwater_oracle::{Code, RedoThread};
use highwater_oracle_sim::{Call, Moment, Quirk, Simulation, SimulationSettings, ora};

use crate::replay::watch::{Watch, sparing};

#[test]
fn redo_purged_during_downtime_stops_the_next_start() {
    let simulation = Simulation::at(SimulationSettings::seeded(1), 100);
    let mut watch = Watch::first(&simulation, |_| {});
    watch.catch_up().unwrap();
    simulation.run(2_000);
    assert_eq!(watch.restart().unwrap().catch_up(), Ok(()));
    simulation.purge_logs(RedoThread(1), u64::MAX);
    assert_eq!(watch.restart().and_then(|mut again| again.catch_up()), Err(Code::LogPurged));
}

#[test]
fn new_incarnation_stops_the_task_and_every_later_start() {
    let simulation = Simulation::at(SimulationSettings::seeded(1).with(Quirk::NewIncarnation), 100);
    let mut watch = Watch::first(&simulation, |_| {});
    assert_eq!(watch.follow(), Err(Code::Topology));
    assert_eq!(watch.restart().err(), Some(Code::Topology));
}

#[test]
fn discarded_transaction_is_reported_and_its_later_commit_is_fatal() {
    let simulation = Simulation::at(SimulationSettings::seeded(1), 300);
    simulation.switch_log(RedoThread(1));
    let age = AgeLimit { max: Some(Duration::ZERO), action: AgeAction::Discard };
    let mut watch = Watch::first(&simulation, |it| it.age = age);
    watch.catch_up().unwrap();
    let (letters, events) = (watch.values("shop.cdc.dlq"), watch.events("transaction-discarded"));
    assert!(!letters.is_empty() && letters.len() == events.len(), "{letters:?} {events:?}");
    let released = watch.offset().0["released_xids"].to_string();
    assert!(letters.iter().all(|letter| released.contains(letter["xid"].as_str().unwrap())));
    assert_eq!(watch.restart().unwrap().follow(), Err(Code::OrphanReleaseViolation));
}

#[test]
fn a_row_without_a_statement_stops_the_task_or_is_a_dead_letter() {
    let unsupported = || Simulation::new(SimulationSettings::seeded(1).with(Quirk::Unsupported));
    assert_eq!(Watch::first(&unsupported(), |_| {}).follow(), Err(Code::Decode));
    let simulation = unsupported();
    let mut watch =
        Watch::first(&simulation, |it| it.output.on_decode_error = OnDecodeError::DeadLetter);
    let letters = watch.run().values("shop.cdc.dlq");
    assert!(!letters.is_empty());
    for transaction in &simulation.history()[0].transactions {
        let rows = transaction.changes.iter().filter(|change| change.table.table == "EXOTIC");
        let own = letters.iter().filter(|letter| letter["xid"] == transaction.key.xid.to_string());
        assert!(own.count() >= rows.count(), "{transaction:?}");
    }
}

#[test]
fn reconnect_to_an_idle_database_clears_the_lost_state() {
    let simulation = Simulation::at(SimulationSettings::seeded(1), 100);
    let mut watch = Watch::first(&simulation, |_| {});
    watch.catch_up().unwrap();
    simulation.fail_next(Call::CurrentScn, Moment::Before, ora(3113, "end-of-file"));
    watch.catch_up().unwrap();
    assert_eq!(watch.events("reconnected").len(), 1);
    assert!(!watch.engine.progress().is_lost);
}

#[test]
fn ddl_handling_is_reported_as_events() {
    let simulation = Simulation::at(sparing(2).with(Quirk::Ddl), 100);
    let mut watch = Watch::first(&simulation, |_| {});
    simulation.run(3_000);
    watch.catch_up().unwrap();
    for kind in ["table-added", "ddl-seen", "ddl-applied", "dictionary-replay"] {
        assert!(!watch.events(kind).is_empty(), "{kind}");
    }
}

#[test]
fn tables_are_described_before_they_have_a_change() {
    let simulation = Simulation::new(SimulationSettings::seeded(1));
    let mut watch = Watch::first(&simulation, |_| {});
    watch.catch_up().unwrap();
    assert_eq!(watch.values("shop.schema").len(), simulation.tables_now().len());
}

#[test]
fn idle_database_delivers_nothing_from_before_a_set_scn() {
    let simulation = Simulation::at(SimulationSettings::seeded(1), 100);
    let mut watch = Watch::first(&simulation, |_| {});
    watch.run();
    let mut offset = watch.offset();
    offset.0.retain(|field, _| !field.starts_with("resume_") && !field.starts_with("last_commit_"));
    for _ in 0..100 {
        simulation.step();
        let scn = simulation.scn().0;
        offset.set("resume_scn", scn);
        let session = Box::new(simulation.session());
        let mut skipped = Watch::open(&simulation, session, Some(offset.clone()), |_| {}).unwrap();
        for _ in 0..4 {
            simulation.step();
            skipped.catch_up().unwrap();
        }
        for came in skipped.values("shop") {
            let commit: u64 = came["source"]["commit_scn"].as_str().unwrap().parse().unwrap();
            assert!(commit >= scn, "from SCN {scn}: {came}");
        }
    }
}

#[test]
fn lost_journal_stops_the_task_before_a_partial_transaction() {
    let simulation = Simulation::at(SimulationSettings::seeded(2), 100);
    let mut watch = Watch::first(&simulation, |it| it.journal.threshold = Duration::ZERO);
    simulation.run(500);
    simulation.switch_log(RedoThread(1));
    watch.catch_up().unwrap();
    let mut without = watch.restart().unwrap();
    assert_eq!(without.follow(), Err(Code::JournalCorruption));
    assert_eq!(without.restart().unwrap().follow(), Err(Code::JournalCorruption));

    // Apply the remedy that the error suggests.
    let mut offset = without.offset();
    let listed = offset.0["journaled_xids"].as_str().unwrap().split(',');
    let first = listed.map(|entry| entry.split('/').nth(2).unwrap().parse::<u64>().unwrap()).min();
    offset.0.retain(|field, _| !field.starts_with("resume_"));
    offset.set("resume_scn", first.unwrap());
    let mut cured =
        Watch::open(&simulation, Box::new(simulation.session()), Some(offset), |_| {}).unwrap();
    cured.catch_up().unwrap();
    let delivered =
        watch.values("shop").len() + without.values("shop").len() + cured.values("shop").len();
    watch.catch_up().unwrap();
    assert_eq!(delivered, watch.values("shop").len());
}

#[test]
fn excluded_columns_are_not_journaled_and_the_others_arrive() {
    let run = |patterns: &[String]| {
        let simulation = Simulation::new(SimulationSettings::seeded(2).with(Quirk::LobPieces));
        let mut watch = Watch::first(&simulation, |it| {
            it.journal.threshold = Duration::ZERO;
            it.columns = ColumnFilter::new(patterns, false).unwrap();
        });
        let chunks = watch.run().values("shop.cdc.txjournal");
        let payloads = chunks.iter().filter_map(|chunk| chunk["payload"].as_str());
        let bytes: Vec<u8> =
            payloads.flat_map(|payload| STANDARD.decode(payload).unwrap()).collect();
        let images = watch
            .values("shop")
            .into_iter()
            .flat_map(|mut it| [it["before"].take(), it["after"].take()]);
        (String::from_utf8_lossy(&bytes).into_owned(), images.collect::<Vec<_>>())
    };
    let (plain, mut all) = run(&[]);
    let (journal, images) = run(&[r".*\.(CUSTOMER|TITLE)".to_owned()]);
    for column in ["CUSTOMER", "TITLE"] {
        let value = format!("\"{column}\" = '");
        assert!(plain.contains(&value) && !journal.contains(&value), "{column}");
        all.iter_mut().filter_map(|it| it.as_object_mut()).for_each(|it| drop(it.remove(column)));
    }
    assert_eq!(images, all);
}

#[test]
fn commits_before_an_error_are_delivered() {
    let simulation = Simulation::new(SimulationSettings::seeded(3).with(Quirk::LobPieces));
    let mut watch = Watch::first(&simulation, |it| it.lobs.max_bytes = 300);
    simulation.run(1_000);
    assert_eq!(watch.catch_up(), Err(Code::LobTooLarge));
    let message = watch.events("stop")[0]["details"]["message"].to_string();
    let transactions = simulation.history().remove(0).transactions;
    let before = transactions.iter().take_while(|it| !message.contains(&it.key.to_string()));
    assert_eq!(watch.values("shop").len(), before.map(|it| it.changes.len()).sum::<usize>());
}

#[test]
fn orphan_with_only_a_pending_lob_change_does_not_hold_the_position() {
    for seed in 1..=4 {
        let simulation = Simulation::new(
            SimulationSettings::seeded(seed).with(Quirk::Orphans).with(Quirk::LobPieces),
        );
        let mut watch = Watch::first(&simulation, |it| {
            it.tables = TableFilter::new(&["SHOP.DOCS".to_owned()], &[], false).unwrap();
        });
        watch.run().run();
        let open = simulation.open_now().into_iter().map(|open| open.start);
        let oldest = open.min().unwrap_or(simulation.scn());
        let resume = watch.run().engine.progress().resume;
        assert!(resume >= oldest, "seed {seed}: {resume}, and nothing was open before {oldest}");
    }
}
