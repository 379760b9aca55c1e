//! Random histories of transactions, DDL, acknowledgements and crashes.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use crate::event::Op;
use crate::model::{ADDED, Model, TABLES};
use crate::pipeline::Pipeline;
use crate::verify::Violation;
use crate::{Change, Database, Options};

/// Few keys, so that statements meet the same rows and reuse the keys of deleted ones.
const KEYS: std::ops::RangeInclusive<u32> = 1..=8;
/// The rows of each table before a snapshot.
const SNAPSHOT_ROWS: u32 = 6;

/// A statement on one key. It inserts the row if there is none, so it stays valid when a history is shrunk.
#[derive(Clone, Debug)]
pub(crate) struct Statement {
    table: &'static str,
    id: u32,
    action: Action,
}

#[derive(Clone, Debug)]
enum Action {
    Update(Index),
    SetNull(Index),
    ChangeKey(u32),
    Delete,
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Commit(Vec<Statement>),
    Rollback(Vec<Statement>),
    Truncate(&'static str),
    /// Does nothing the second time. Oracle cannot recover a layout between two DDL statements that it reads late.
    AddColumn(&'static str),
    /// Starts the task again if it has crashed. Until then, the database changes while no task is running.
    Restart,
    /// Catches up, then stores the offset of a prefix of the pending records.
    Acknowledge(Index),
    /// Catches up, then loses the task and all but a prefix of the pending records. The offset of a prefix of
    /// that prefix was stored, and the task never learned of it.
    Crash {
        kept: Index,
        stored: Index,
    },
}

fn statements() -> impl Strategy<Value = Vec<Statement>> {
    let action = prop_oneof![
        3 => any::<Index>().prop_map(Action::Update),
        1 => any::<Index>().prop_map(Action::SetNull),
        3 => KEYS.prop_map(Action::ChangeKey),
        2 => Just(Action::Delete),
    ];
    let statement = (select(&TABLES), KEYS, action);
    vec(statement.prop_map(|(table, id, action)| Statement { table, id, action }), 1..8)
}

/// Returns histories with one to four crashes.
pub(crate) fn histories() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        10 => statements().prop_map(Step::Commit),
        1 => statements().prop_map(Step::Rollback),
        1 => select(&TABLES).prop_map(Step::Truncate),
        2 => select(&TABLES).prop_map(Step::AddColumn),
        2 => Just(Step::Restart),
        1 => any::<Index>().prop_map(Step::Acknowledge),
    ];
    let crash = any::<(Index, Index)>().prop_map(|(kept, stored)| Step::Crash { kept, stored });
    let life = (vec(step, 1..7), crash).prop_map(|(steps, crash)| [steps, vec![crash]].concat());
    let last = statements().prop_map(Step::Commit);
    (vec(life, 1..5), last).prop_map(|(lives, last)| [lives.concat(), vec![last]].concat())
}

impl Statement {
    fn build(&self, model: &mut Model) -> Change {
        let Self { table, id, .. } = *self;
        match &self.action {
            _ if !model.contains(table, id) => model.insert(table, id),
            Action::Update(column) => {
                let column = *column.get(model.columns(table));
                model.update(table, id, column)
            }
            Action::SetNull(column) => {
                let column = *column.get(model.columns(table));
                // MySQL does not log an update that changes nothing.
                match model.is_null(table, id, column) {
                    true => model.update(table, id, column),
                    false => model.set_null(table, id, column),
                }
            }
            Action::ChangeKey(new) if !model.contains(table, *new) => {
                model.change_key(table, id, *new)
            }
            Action::ChangeKey(_) | Action::Delete => model.delete(table, id),
        }
    }
}

/// Runs a history on a new database and checks the result.
pub(crate) async fn run<D: Database>(options: Options, steps: &[Step]) -> Result<(), Violation> {
    let mut pipeline = Pipeline::<D>::new(options).await;
    if options.snapshot {
        pipeline.fill(SNAPSHOT_ROWS).await;
    }
    pipeline.start().await;
    let build = |statements: &[Statement], model: &mut Model| {
        statements.iter().map(|statement| statement.build(model)).collect()
    };
    for step in steps {
        match step {
            Step::Commit(statements) => pipeline.commit(|model| build(statements, model)).await,
            Step::Rollback(statements) => {
                pipeline.roll_back(|model| build(statements, model)).await
            }
            Step::Truncate(table) => pipeline.truncate(table).await,
            Step::AddColumn(table) if pipeline.model.columns(table).contains(&ADDED) => {}
            Step::AddColumn(table) => pipeline.add_column(table).await,
            Step::Restart => pipeline.start().await,
            Step::Acknowledge(count) => {
                pipeline.advance().await;
                let count = count.index(pipeline.log().pending() + 1);
                pipeline.acknowledge(count).await;
            }
            Step::Crash { kept, stored } => {
                pipeline.advance().await;
                let kept = kept.index(pipeline.log().pending() + 1);
                let stored = stored.index(kept + 1);
                pipeline.crash(kept, stored);
            }
        }
    }
    if options.snapshot && D::RESUMES_SNAPSHOT_FROM_LOG {
        // A table that was altered during an interruption can start over after the markers' table.
        pipeline.catch_up().await;
        pipeline.run_until("the end of each snapshot", async |it| !has_open_snapshot(it)).await;
    }
    pipeline.finish().await
}

fn has_open_snapshot<D: Database>(pipeline: &Pipeline<D>) -> bool {
    let is_mark = |op: &Op| matches!(op, Op::SnapshotBegin | Op::SnapshotEnd);
    let last_mark = |table| pipeline.operations(table).into_iter().rfind(is_mark);
    TABLES.into_iter().any(|table| last_mark(table) == Some(Op::SnapshotBegin))
}
