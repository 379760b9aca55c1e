//! Random changes, migrations and snapshots, while the store fails in the middle of its writes.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use serde_json::Value::Null;
use serde_json::{Value, json};

use crate::pipeline::Pipeline;

#[derive(Clone, Copy, Debug)]
enum Step {
    Put(u8),
    /// An update that lacks column `a`, from one key to another or the same.
    Patch(u8, u8),
    Delete(u8),
    Truncate,
    SwapColumns,
    /// Drops column `a`, and adds another of that name.
    ReplaceColumn,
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
            Step::Put(id) => {
                let row = json!({ "id": id.to_string(), "a": format!("a{fresh}"), "b": fresh });
                self.pipeline.append("c", &Null, &row);
                self.rows.insert(id, row);
            }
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
            let [_, a, b] = &mut table.columns[..] else { return };
            std::mem::swap(&mut a.id, &mut b.id);
        });
        for row in self.rows.values_mut() {
            *row = json!({ "id": row["id"], "a": row["b"], "b": row["a"] });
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

    fn assert_equal(&self) {
        assert_eq!(self.pipeline.rows("s.t"), Vec::from_iter(self.rows.values().cloned()));
    }
}

async fn check(steps: Vec<Step>, failures: BTreeSet<usize>) {
    let mut source = Source {
        pipeline: Pipeline::new(),
        rows: BTreeMap::new(),
        clock: 0,
        is_reading: false,
        has_silent_delete: false,
    };
    let may_fail = !failures.is_empty();
    source.pipeline.store.fail_at(failures);

    for step in steps.into_iter().chain([Step::Settle]) {
        source.play(step).await;
        if matches!(step, Step::Settle) {
            assert!(may_fail || !source.is_reported());
            if !source.is_reported() && !source.has_silent_delete {
                source.assert_equal();
            }
        }
    }

    source.pipeline.store.fail_at(BTreeSet::new());
    for step in [Step::BeginRead, Step::FinishRead, Step::Settle] {
        source.play(step).await;
    }
    assert!(!source.is_reported());
    source.assert_equal();
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let id = || 0..4_u8;
    let step = prop_oneof![
        8 => id().prop_map(Step::Put),
        8 => (id(), id()).prop_map(|(from, to)| Step::Patch(from, to)),
        2 => id().prop_map(Step::Delete),
        1 => Just(Step::Truncate),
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
        steps in steps(),
        failures in prop::collection::btree_set(1..60_usize, 0..6),
    ) {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().start_paused(true).build().unwrap().block_on(check(steps, failures));
    }
}
