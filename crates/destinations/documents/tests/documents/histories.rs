//! After any history of changes, crashes and restores, the documents equal a naive join.

use proptest::prelude::*;

use crate::memory::Contents;
use crate::pipeline::Pipeline;
use crate::shop::TABLES;

#[derive(Clone, Debug)]
enum Step {
    Put {
        table: usize,
        id: i64,
        a: Option<i64>,
        b: i64,
        text: u8,
    },
    Delete {
        table: usize,
        id: i64,
    },
    ChangeKey {
        table: usize,
        from: i64,
        to: i64,
    },
    Truncate {
        table: usize,
    },
    /// A row vanishes without a record, and its table is read again.
    Reread {
        table: usize,
        id: i64,
    },
    RenameColumn {
        table: usize,
        column: usize,
    },
    Deliver,
    /// The store fails after this many of its steps, and the process dies.
    Crash(usize),
    Backup,
    RestoreFile,
    LoseFile,
    RollBackTarget,
    LoseIndex,
}

fn steps() -> impl Strategy<Value = Step> {
    let table = 0..TABLES.len();
    let id = 1..5_i64;
    let row =
        (table.clone(), id.clone(), prop::option::weighted(0.9, id.clone()), id.clone(), 0..3_u8);
    prop_oneof![
        20 => row.prop_map(|(table, id, a, b, text)| Step::Put { table, id, a, b, text }),
        6 => (table.clone(), id.clone()).prop_map(|(table, id)| Step::Delete { table, id }),
        4 => (table.clone(), id.clone(), id.clone())
            .prop_map(|(table, from, to)| Step::ChangeKey { table, from, to }),
        1 => table.clone().prop_map(|table| Step::Truncate { table }),
        1 => (table.clone(), id).prop_map(|(table, id)| Step::Reread { table, id }),
        1 => (table, 0..4_usize).prop_map(|(table, column)| Step::RenameColumn { table, column }),
        10 => Just(Step::Deliver),
        6 => (1..12_usize).prop_map(Step::Crash),
        2 => Just(Step::Backup),
        2 => prop::sample::select(vec![
            Step::RestoreFile,
            Step::LoseFile,
            Step::RollBackTarget,
            Step::LoseIndex,
        ]),
    ]
}

struct History {
    pipeline: Pipeline,
    file: Option<Vec<u8>>,
    target: Contents,
}

impl History {
    async fn new() -> Self {
        Self { pipeline: Pipeline::copied().await, file: None, target: Contents::default() }
    }

    async fn apply(&mut self, step: &Step) {
        let pipeline = &mut self.pipeline;
        let shop = &mut pipeline.shop;
        match *step {
            Step::Put { table, id, a, b, text } => {
                shop.put(TABLES[table], id, a, b, &text.to_string());
            }
            Step::Delete { table, id } => shop.delete(TABLES[table], id),
            Step::ChangeKey { table, from, to } => shop.change_key(TABLES[table], from, to),
            Step::Truncate { table } => shop.truncate(TABLES[table]),
            Step::Reread { table, id } => {
                shop.delete_unlogged(TABLES[table], id);
                shop.snapshot(TABLES[table]);
            }
            Step::RenameColumn { table, column } => {
                shop.migrate(TABLES[table], |it| it.columns[column].name.push('x'));
            }
            Step::Deliver => pipeline.settle().await,
            Step::Crash(after) => {
                let failure = pipeline.store.server().steps + after;
                pipeline.store.server().failures.insert(failure);
                pipeline.step().await;
                pipeline.kill().await;
            }
            Step::Backup => {
                self.file = pipeline.file();
                self.target = pipeline.store.server().contents.clone();
            }
            Step::RestoreFile => pipeline.replace_file(self.file.as_deref()).await,
            Step::LoseFile => pipeline.replace_file(None).await,
            // A real store fails the next write of the task that has lost its earlier ones.
            Step::RollBackTarget => {
                pipeline.stop().await;
                pipeline.store.server().contents = self.target.clone();
            }
            Step::LoseIndex => drop(pipeline.store.server().contents.indexes.remove("s.orders")),
        }
    }

    async fn run(steps: &[Step]) {
        let mut history = Self::new().await;
        for step in steps {
            history.apply(step).await;
        }
        history.pipeline.store.server().failures.clear();
        history.pipeline.idle().await;
        history.pipeline.assert_equals_join();
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(highwater_testkit::sample(48)))]

    #[test]
    fn any_history_ends_with_the_join(steps in prop::collection::vec(steps(), 1..40)) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().start_paused(true).build().unwrap().block_on(History::run(&steps));
    }
}

fn move_line(order: i64) -> Step {
    Step::Put { table: 2, id: 2, a: Some(order), b: 1, text: 0 }
}

#[tokio::test(start_paused = true)]
async fn a_line_that_moves_back_around_a_crash_leaves_no_copy() {
    for step in 1..10 {
        let start = [move_line(1), Step::Deliver, Step::Backup, move_line(2), Step::Crash(step)];
        History::run(&[&start[..], &[move_line(1)]].concat()).await;
        History::run(&[&start[..], &[Step::RestoreFile, move_line(1)]].concat()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_at_each_step_of_a_rebuild_is_repaired() {
    let delete = Step::Delete { table: 0, id: 2 };
    let rename = Step::RenameColumn { table: 2, column: 1 };
    for step in 1..32 {
        History::run(&[delete.clone(), rename.clone(), Step::LoseFile, Step::Crash(step)]).await;
    }
}
