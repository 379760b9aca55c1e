//! Checks that the snapshot plus the change stream equals the table, for any history and any stop.

use std::collections::{BTreeMap, HashSet};

use highwater_connector::SourceRecord;
use highwater_oracle::position::Position;
use highwater_oracle::snapshot::Snapshot;
use highwater_oracle::{Code, TableName};
use highwater_oracle_sim::{PastRow, Quirk, RowImage, Simulation, SimulationSettings};
use serde_json::{Map, Value};

use crate::replay::checker::{self, is_same, is_unknown, value};
use crate::replay::runs::{Delivery, Plan, Reads, Run};

/// Checks a run that includes a snapshot. The error describes the violation.
pub(crate) fn judge(run: &Run, plan: &Plan) -> Result<(), String> {
    checker::repeats(run)?;
    if let Some(failure) = &run.failure {
        // The first start is so early here that it may precede the first redo dictionary.
        let may = checker::may_stop(failure, run, plan)
            || (has_ddl(plan) && failure.code == Code::DictionaryUnavailable);
        return if may { Ok(()) } else { Err(format!("the engine failed: {failure}")) };
    }
    let last = Position::read(&run.log.last().unwrap().position.offset()).unwrap();
    if let Some(left) = Snapshot::read(last.base.snapshot.as_deref()).unwrap().explain() {
        return Err(left);
    }
    let all: Vec<_> = run.log.iter().filter(|record| record.hw.is_some()).collect();
    if plan.delivery == Delivery::ExactlyOnce {
        stands_where_it_is_true(&all)?;
    }
    // Check two consumers: a data stream, which drops duplicate changes but not duplicate snapshot
    // rows (rule P5), and a plain Kafka client.
    let mut seen = HashSet::new();
    let is_of_snapshot = |record: &SourceRecord| value(record)["source"]["commit_scn"].is_null();
    let once = all
        .iter()
        .filter(|record| is_of_snapshot(record) || seen.insert(checker::identity(record)));
    Replica::of(once.copied(), run, plan)
        .compare(run, plan)
        .map_err(|it| format!("without repeats: {it}"))?;
    Replica::of(all.into_iter(), run, plan).compare(run, plan)
}

fn has_ddl(plan: &Plan) -> bool {
    [Quirk::Ddl, Quirk::Partitions].iter().any(|quirk| plan.settings.quirks.contains(quirk))
}

/// Checks that no snapshot row is read twice, and that each snapshot row is delivered after the
/// commits up to its SCN and before all later commits.
fn stands_where_it_is_true(records: &[&SourceRecord]) -> Result<(), String> {
    let (mut committed, mut read_at, mut read) = (0, 0, HashSet::<(TableName, _, _)>::new());
    for record in records {
        let came = value(record);
        let scn = |name: &str| came["source"][name].as_str().unwrap().parse::<u64>().unwrap();
        let is_right = match came["op"].as_str().unwrap() {
            "snapshot_begin" => {
                read.retain(|(table, ..)| *table != table_of(&came));
                true
            }
            "r" => {
                read_at = scn("scn");
                let row = (table_of(&came), record.key.clone(), came["source"]["row_id"].clone());
                committed <= read_at && read.insert(row)
            }
            "c" | "u" | "d" => {
                committed = committed.max(scn("commit_scn"));
                scn("commit_scn") > read_at
            }
            _ => true,
        };
        if !is_right {
            return Err(format!(
                "behind commits up to {committed} and rows of {read_at} came {came}"
            ));
        }
    }
    Ok(())
}

fn table_of(came: &Value) -> TableName {
    let text = |name: &str| came["source"][name].as_str().map(str::to_owned);
    TableName { pdb: text("pdb"), owner: text("schema").unwrap(), table: text("table").unwrap() }
}

/// A row in the consumer's replica.
#[derive(Default, Debug)]
struct ReplicaRow {
    cells: Map<String, Value>,
    /// True if the row got its key through a key change, which does not carry all columns.
    has_moved: bool,
}

/// The consumer's replica of the tables, with rows by key.
#[derive(Default)]
struct Replica(BTreeMap<TableName, BTreeMap<Vec<String>, ReplicaRow>>);

impl Replica {
    fn of<'a>(records: impl Iterator<Item = &'a SourceRecord>, run: &Run, plan: &Plan) -> Self {
        let (mut replica, keys) = (Self::default(), Keys::of(&plan.settings));
        let definitions = run.simulation.definitions();
        for record in records {
            let (came, table) = (value(record), table_of(&value(record)));
            let rows = replica.0.entry(table.clone()).or_default();
            match came["op"].as_str().unwrap() {
                "snapshot_begin" | "t" => rows.clear(),
                "snapshot_end" => {}
                // Only the simulation's history knows which rows a dropped partition had.
                "ddl" => {
                    let ddl = definitions.iter().filter(|it| it.table == table);
                    let ddl = ddl.filter(|it| came["source"]["scn"] == it.at.scn.to_string());
                    for removed in ddl.flat_map(|it| &it.removed) {
                        rows.remove(&keys.of_books(&table, removed));
                    }
                    let dropped = came["ddl"].as_str().unwrap().split_once("DROP COLUMN ");
                    rows.values_mut()
                        .for_each(|row| drop(dropped.map(|it| row.cells.remove(it.1))));
                }
                _ => apply(rows, &came, &record.states.unchanged, |image| {
                    keys.of_record(&table, image)
                }),
            }
        }
        replica
    }

    fn compare(mut self, run: &Run, plan: &Plan) -> Result<(), String> {
        let knows_lobs =
            plan.reads == Reads::TablesAndLobs && plan.settings.has_primary_keys && !has_ddl(plan);
        let (keys, read_to) = (Keys::of(&plan.settings), run.simulation.scn().previous());
        for table in run.simulation.tables_now().into_keys() {
            let mut kept = self.0.remove(&table).unwrap_or_default();
            for PastRow { image, .. } in
                run.simulation.session().rows_as_of(&table, read_to).unwrap()
            {
                let row = kept.remove(&keys.of_books(&table, &image));
                let row = row.ok_or_else(|| format!("{table} lacks {image:?}"))?;
                let is_right =
                    |(name, text): &(&String, &Option<String>)| match row.cells.get(*name) {
                        Some(cell) if is_unknown(cell) => !knows_lobs,
                        Some(cell) => is_same(cell, text.as_deref()),
                        None => row.has_moved || (name.starts_with("ADDED_") && text.is_none()),
                    };
                if let Some(wrong) = image.iter().find(|cell| !is_right(cell)) {
                    return Err(format!("{table} has {row:?} without {wrong:?}"));
                }
            }
            self.0.insert(table, kept);
        }
        let surplus = self.0.iter().find_map(|(table, rows)| Some((table, rows.values().next()?)));
        surplus.map_or(Ok(()), |(table, row)| Err(format!("{table} has {row:?} too much")))
    }
}

fn apply(
    rows: &mut BTreeMap<Vec<String>, ReplicaRow>,
    came: &Value,
    unchanged: &[String],
    key: impl Fn(&Value) -> Vec<String>,
) {
    let [before, after] =
        [&came["before"], &came["after"]].map(|it| it.is_object().then(|| key(it)));
    let old = before.as_ref().and_then(|key| rows.remove(key));
    // Rolled-back `DBMS_LOB` calls may leave such an update, which shows the row as it was at that
    // time.
    let is_as_before = |name: &String| came["before"].get(name) == came["after"].get(name);
    let is_of_lobs =
        came["before"].as_object().is_some_and(|before| before.keys().all(is_as_before));
    if is_of_lobs && old.is_none() {
        return;
    }
    let mut row = old.unwrap_or_default();
    let Some(after) = after else { return };
    row.has_moved |= before.is_some_and(|before| before != after);
    for (name, cell) in came["after"].as_object().unwrap() {
        if !((unchanged.contains(name) || (is_of_lobs && is_as_before(name)))
            && row.cells.contains_key(name))
        {
            row.cells.insert(name.clone(), cell.clone());
        }
    }
    rows.insert(after, row);
}

/// The integer key columns of each table, even if the dictionary hides the key.
struct Keys(BTreeMap<TableName, Vec<String>>);

impl Keys {
    fn of(settings: &SimulationSettings) -> Self {
        let keyed =
            Simulation::new(SimulationSettings { has_primary_keys: true, ..settings.clone() });
        Self(
            keyed.catalog().into_iter().map(|it| (it.layout.name, it.layout.primary_key)).collect(),
        )
    }

    /// Returns a table's key columns. Tables created later have the single key column `ID`.
    fn columns(&self, table: &TableName) -> Vec<String> {
        self.0.get(table).cloned().unwrap_or_else(|| vec!["ID".to_owned()])
    }

    fn of_books(&self, table: &TableName, image: &RowImage) -> Vec<String> {
        self.columns(table).iter().map(|name| image[name].clone().unwrap()).collect()
    }

    fn of_record(&self, table: &TableName, image: &Value) -> Vec<String> {
        self.columns(table).iter().map(|name| image[name].to_string().replace('"', "")).collect()
    }
}
