//! Random changes, migrations and snapshots, while the store fails in the middle of its writes.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use serde_json::Value::Null;
use serde_json::{Value, json};

use crate::memory::{Model, UNFIT};
use crate::pipeline::Pipeline;

#[derive(Clone, Copy, Debug)]
enum Step {
    Put(u8),
    /// Writes a row that the store rejects.
    PutUnfit(u8),
    /// An update that lacks column `a`, from one key to another or the same.
    Patch(u8, u8),
    Delete(u8),
    Truncate,
    SwapColumns,
    /// Drops column `a`, and adds another of that name.
    ReplaceColumn,
    AddColumn,
    BeginRead,
    FinishRead,
    /// Deletes a row without a record, and begins the snapshot that reveals it.
    DeleteSilently(u8),
    Settle,
}

struct Source {
    pipeline: Pipeline,
    rows: BTreeMap<u8, Value>,
    clock: u32,
    is_reading: bool,
    /// Whether only the end of the snapshot will reveal a delete.
    has_silent_delete: bool,
}

fn key(id: u8) -> Value {
    json!({ "id": id.to_string() })
}

impl Source {
    async fn play(&mut self, step: Step) {
        self.clock += 1;
        let fresh = self.clock.to_string();
        match step {
            Step::Put(id) => self.put(id, &format!("a{fresh}"), &fresh),
            Step::PutUnfit(id) => self.put(id, UNFIT, &fresh),
            Step::AddColumn => self.add_column(&format!("c{fresh}")),
            Step::Patch(from, to) => self.patch(from, to, &fresh),
            Step::Delete(id) => {
                self.pipeline.append("d", &key(id), &Null);
                self.rows.remove(&id);
            }
            Step::Truncate => {
                self.pipeline.append("t", &Null, &Null);
                self.rows.clear();
            }
            Step::SwapColumns => self.swap_columns(),
            Step::ReplaceColumn => {
                self.pipeline.migrate(|table| table.columns[1].id = Some(fresh));
                self.rows.values_mut().for_each(|row| row["a"] = Null);
            }
            Step::BeginRead => self.begin_read(),
            Step::FinishRead => self.finish_read(),
            Step::DeleteSilently(id) => {
                self.has_silent_delete |= self.rows.remove(&id).is_some();
                self.begin_read();
            }
            Step::Settle => self.pipeline.settle().await,
        }
    }

    fn put(&mut self, id: u8, a: &str, b: &str) {
        let mut row = json!({ "id": id.to_string(), "a": a, "b": b });
        for added in &self.pipeline.table.columns[3..] {
            row[&added.name] = b.into();
        }
        self.pipeline.append("c", &Null, &row);
        self.rows.insert(id, row);
    }

    fn add_column(&mut self, name: &str) {
        self.pipeline.migrate(|table| {
            let mut column = table.columns[1].clone();
            column.id = Some(name.to_owned());
            name.clone_into(&mut column.name);
            table.columns.push(column);
        });
        self.rows.values_mut().for_each(|row| row[name] = Null);
    }

    fn patch(&mut self, from: u8, to: u8, fresh: &str) {
        if from != to && self.rows.contains_key(&to) {
            return;
        }
        let Some(mut row) = self.rows.remove(&from) else { return };
        row["id"] = to.to_string().into();
        row["b"] = fresh.into();
        self.pipeline.append("u", &key(from), &json!({ "id": row["id"], "b": fresh }));
        self.rows.insert(to, row);
    }

    fn swap_columns(&mut self) {
        self.pipeline.migrate(|table| {
            let [_, a, b, ..] = &mut table.columns[..] else { return };
            std::mem::swap(&mut a.id, &mut b.id);
        });
        for row in self.rows.values_mut() {
            let a = row["a"].take();
            row["a"] = std::mem::replace(&mut row["b"], a);
        }
    }

    fn begin_read(&mut self) {
        self.pipeline.append("snapshot_begin", &Null, &Null);
        self.is_reading = true;
    }

    fn finish_read(&mut self) {
        if std::mem::take(&mut self.is_reading) {
            self.rows.values().for_each(|row| self.pipeline.append("r", &Null, row));
            self.pipeline.append("snapshot_end", &Null, &Null);
            self.has_silent_delete = false;
        }
    }

    fn is_reported(&self) -> bool {
        self.pipeline.fact("tables_incomplete").is_some()
    }

    /// Returns the rows that the store accepts.
    fn fitting_rows(&self) -> Vec<Value> {
        self.rows.values().filter(|row| !row.to_string().contains(UNFIT)).cloned().collect()
    }
}

async fn check(model: Model, steps: Vec<Step>, failures: BTreeSet<usize>) {
    let mut source = Source {
        pipeline: Pipeline::of(model),
        rows: BTreeMap::new(),
        clock: 0,
        is_reading: false,
        has_silent_delete: false,
    };
    let may_fail = !failures.is_empty() || steps.iter().any(|it| matches!(it, Step::PutUnfit(_)));
    source.pipeline.store.server().failures = failures;

    for step in steps.into_iter().chain([Step::Settle]) {
        source.play(step).await;
        if matches!(step, Step::Settle) {
            assert!(may_fail || !source.is_reported());
            if !source.is_reported() && !source.has_silent_delete {
                assert_eq!(
                    source.pipeline.rows("s.t"),
                    Vec::from_iter(source.rows.values().cloned())
                );
            }
        }
    }

    source.pipeline.store.server().failures.clear();
    for step in [Step::BeginRead, Step::FinishRead, Step::Settle] {
        source.play(step).await;
    }
    let fitting = source.fitting_rows();
    assert_eq!(source.is_reported(), fitting.len() < source.rows.len());
    assert_eq!(source.pipeline.rows("s.t"), fitting);
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let id = || 0..4_u8;
    let step = prop_oneof![
        8 => id().prop_map(Step::Put),
        8 => (id(), id()).prop_map(|(from, to)| Step::Patch(from, to)),
        2 => id().prop_map(Step::Delete),
        1 => id().prop_map(Step::PutUnfit),
        1 => Just(Step::Truncate),
        1 => Just(Step::AddColumn),
        1 => Just(Step::SwapColumns),
        1 => Just(Step::ReplaceColumn),
        2 => Just(Step::BeginRead),
        2 => Just(Step::FinishRead),
        1 => id().prop_map(Step::DeleteSilently),
        6 => Just(Step::Settle),
    ];
    prop::collection::vec(step, 0..40)
}

proptest! {
    #![proptest_config(highwater_testkit::config(400))]

    #[test]
    fn a_copy_is_equal_or_reported(
        model in prop_oneof![Just(Model::Indexes), Just(Model::Keys("t:{id}"))],
        steps in steps(),
        failures in prop::collection::btree_set(1..60_usize, 0..6),
    ) {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(check(model, steps, failures));
    }
}
