//! Compares the LogMiner rows with the simulation's commit history.

use std::collections::{BTreeMap, BTreeSet};

use highwater_oracle::{ObjectId, Operation, Scn, Verb};
use highwater_oracle_sim::{
    CommittedChange, CommittedTransaction, DdlStatement, Quirk, Quirks, RowImage, Simulation,
    SimulationSettings, ThreadHistory,
};

use crate::lob;
use crate::miner;
use crate::reader::{Transaction, replay};

/// Returns settings with one to three threads and zero to two pluggable databases.
pub(crate) fn settings(seed: u64) -> SimulationSettings {
    SimulationSettings {
        threads: u32::try_from(1 + seed % 3).unwrap(),
        pdbs: u32::try_from(seed / 3 % 3).unwrap(),
        ..SimulationSettings::seeded(seed)
    }
}

fn same(truth: &CommittedTransaction, read: &Transaction) {
    assert_eq!(truth.key, read.key);
    let at = read.commit.at;
    assert_eq!((truth.commit.thread, truth.commit.scn), (at.thread, at.scn));
    assert!(at.address.is_none() || at.address == truth.commit.address);
    assert_eq!((truth.time_us, &truth.user), (read.commit.time_us, &read.commit.user));
    assert_eq!(truth.changes.len(), read.changes.len(), "{}", truth.key);
    for (truth, read) in truth.changes.iter().zip(&read.changes) {
        if read.operation == Operation::Unsupported || !read.is_known {
            continue;
        }
        let operation = match truth.verb {
            Verb::Insert => Operation::Insert,
            Verb::Update => Operation::Update,
            Verb::Delete => Operation::Delete,
        };
        assert_eq!(operation, read.operation);
        assert_eq!(truth.table.to_string(), read.table);
        assert_eq!(truth.before, read.before);
        assert_eq!(truth.after, read.told());
        assert_eq!(truth.lost, read.lost());
    }
}

/// Runs a simulation and collects its object ids after each action, because the ids of tables and
/// partitions change.
fn run(settings: SimulationSettings, actions: u64) -> (Simulation, Vec<ObjectId>) {
    let simulation = Simulation::new(settings);
    let mut objects = BTreeSet::new();
    for _ in 0..actions {
        simulation.step();
        objects.extend(miner::objects(&mut simulation.session()));
    }
    (simulation, objects.into_iter().collect())
}

fn judge(settings: SimulationSettings) {
    let (simulation, objects) = run(settings, 1200);
    let mut read = replay(&miner::rows_of(&simulation, &miner::everything(objects)));
    for ThreadHistory { thread, transactions } in simulation.history() {
        let read = read.remove(&thread).unwrap_or_default();
        // The database may advance to new logs while the rows are read.
        assert!(read.len() == transactions.len() || simulation.actions() > 1200);
        transactions.iter().zip(&read).for_each(|(truth, read)| same(truth, read));
    }
}

#[test]
fn rows_match_the_commit_history() {
    (0..20).for_each(|seed| judge(settings(seed)));
}

#[test]
fn rows_match_the_commit_history_without_quirks() {
    (0..10).for_each(|seed| judge(SimulationSettings { quirks: Quirks::new(), ..settings(seed) }));
}

#[test]
fn rows_match_the_commit_history_with_each_quirk() {
    for quirk in quirks() {
        let alone = |seed| SimulationSettings { quirks: Quirks::from([quirk]), ..settings(seed) };
        (0..4).for_each(|seed| judge(alone(seed)));
    }
}

#[test]
fn rows_match_the_commit_history_with_all_quirks() {
    // These quirks advance the database during a read, which would change its tables.
    let goes_on = [Quirk::ClosedPdb, Quirk::LogSwitchInRead];
    let still = || quirks().filter(|quirk| !goes_on.contains(quirk));
    // LOB fragments cannot be reassembled without column names.
    let apart = |seed| [Quirk::LobPieces, Quirk::Ddl][usize::try_from(seed % 2).unwrap()];
    let set = |seed| still().filter(|quirk| *quirk != apart(seed)).collect();
    let all = |seed| SimulationSettings { quirks: set(seed), ..settings(seed) };
    (0..12).for_each(|seed| judge(all(seed)));
}

/// Returns the quirks that these tests cover. `NewIncarnation` is omitted because its logs lack
/// earlier commits. Quirks that only the engine can read are omitted too; the engine's tests
/// compare those with the history.
fn quirks() -> impl Iterator<Item = Quirk> {
    use Quirk::{BareNumbers, EmptyUpdates, HiddenColumns, NewIncarnation, StatementEnds};
    let left_out = [NewIncarnation, StatementEnds, HiddenColumns, EmptyUpdates, BareNumbers];
    Quirk::ALL.iter().copied().filter(move |quirk| !left_out.contains(quirk))
}

/// Applies the history to the initial tables. Returns the rows of every table by key.
fn applied(simulation: &Simulation) -> Tables {
    let mut tables = Tables::new();
    for (table, rows) in simulation.tables_first() {
        let table = table.to_string();
        let rows = rows.into_iter().map(|row| (key(&table, &row), row)).collect();
        tables.insert(table, rows);
    }
    for event in events(simulation) {
        match event {
            Event::Change(change) => apply(&mut tables, change),
            Event::Definition(definition) => {
                let name = definition.table.to_string();
                let rows = tables.entry(name.clone()).or_default();
                // These include rows of the excluded user, which the history omits.
                for removed in definition.removed {
                    rows.remove(&key(&name, &removed));
                }
            }
        }
    }
    tables
}

enum Event {
    Change(CommittedChange),
    Definition(DdlStatement),
}

/// Returns the committed changes and DDL statements in SCN order. If two threads change the same
/// row, their commits have different SCNs.
fn events(simulation: &Simulation) -> Vec<Event> {
    let commits = simulation.history().into_iter().flat_map(|thread| thread.transactions);
    let changes = commits.flat_map(|commit| {
        let scn = commit.commit.scn;
        commit.changes.into_iter().map(move |change| (scn, Event::Change(change)))
    });
    let definitions = simulation.definitions().into_iter();
    let definitions =
        definitions.map(|definition| (definition.at.scn, Event::Definition(definition)));
    let mut events: Vec<(Scn, Event)> = changes.chain(definitions).collect();
    events.sort_by_key(|(scn, _)| *scn);
    events.into_iter().map(|(_, event)| event).collect()
}

type Tables = BTreeMap<String, BTreeMap<Vec<String>, RowImage>>;

fn key(table: &str, row: &RowImage) -> Vec<String> {
    let columns = match table.rsplit('.').next() {
        Some("ITEMS") => vec!["ORDER_ID", "LINE"],
        _ => vec!["ID"],
    };
    columns.iter().map(|column| row[*column].clone().unwrap()).collect()
}

fn apply(tables: &mut Tables, change: CommittedChange) {
    let name = change.table.to_string();
    let rows = tables.entry(name.clone()).or_default();
    let mut row = RowImage::new();
    if let Some(before) = &change.before {
        row = rows.remove(&key(&name, before)).expect("the row before");
        assert!(before.iter().all(|(column, value)| row.get(column).cloned().flatten() == *value));
    }
    if let Some(after) = change.after {
        row.extend(after);
        change.lost.iter().for_each(|column| drop(row.remove(column)));
        assert!(rows.insert(key(&name, &row), row).is_none());
    }
}

/// Asserts that applying the history to the initial tables produces the current tables.
fn leads_to_tables(settings: SimulationSettings) {
    let simulation = Simulation::at(settings, 1500);
    let applied = applied(&simulation);
    for (table, mut rows) in simulation.tables_now() {
        let table = table.to_string();
        let mut replayed: Vec<_> = applied[&table].values().cloned().collect();
        // Added columns are NULL in older rows, and dropped columns are in no row.
        for (row, now) in replayed.iter_mut().zip(std::iter::repeat(rows.first())) {
            let columns: BTreeSet<_> =
                now.map(|now| now.keys().cloned().collect()).unwrap_or_default();
            row.retain(|column, _| columns.contains(column));
            for column in columns.into_iter().filter(|it| !lob::COLUMNS.contains(&&**it)) {
                row.entry(column).or_default();
            }
        }
        // The value of a partially changed LOB is unknown.
        replayed.sort_by_key(|row| key(&table, row));
        rows.sort_by_key(|row| key(&table, row));
        for (row, replayed) in rows.iter_mut().zip(&replayed) {
            row.retain(|column, _| {
                replayed.contains_key(column) || !lob::COLUMNS.contains(&&**column)
            });
        }
        assert_eq!(rows, replayed, "{table}");
    }
}

#[test]
fn replaying_the_history_reproduces_the_tables() {
    for seed in 0..15 {
        leads_to_tables(settings(seed));
        leads_to_tables(SimulationSettings { quirks: quirks().collect(), ..settings(seed) });
    }
}
