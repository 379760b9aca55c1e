//! The scenarios. After each of their steps, the worker also checks that table `bag` has whole
//! source transactions, each once, and all that the task has confirmed.

use highwater_connector::{Config, ErrorKind};
use highwater_sink_task::BATCH_BYTES;
use highwater_sink_task::selection::{EXCLUDED_TABLES, Selection};
use serde_json::Value::Null;
use serde_json::{Value, json};

use crate::context::DeadLetters;
use crate::trail::Then::{Commit, More};
use crate::trail::{TrailSlot, partition};
use crate::worker::Worker;
use crate::{Subject, table_rules};

/// A promise that every destination keeps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scenario {
    /// Inserts, updates, deletes and truncates take effect in order.
    RowChanges,
    /// A snapshot deletes the rows that it lacks only at its end, also across a restart.
    Snapshot,
    /// Repeated records are dropped, except in a new generation.
    Repeats,
    /// A transaction of several batches is invisible until its end.
    LargeTransaction,
    /// A bad record stops its table, or the task after the earlier transactions, or becomes a dead letter.
    BadRecord,
    /// The checkpoint passes the offsets that the worker withholds.
    WithheldOffsets,
    /// A recreated topic is read from its beginning.
    RecreatedTopic,
    /// A log that was restored from a backup stops the task.
    RestoredLog,
    /// A task cannot commit after another one has claimed its partition.
    Fencing,
    /// An excluded table is not written, and a snapshot fills it once it is selected.
    Selection,
    /// After each kind of gap, a table is reported as incomplete until a later snapshot has ended.
    Gaps,
    /// A snapshot that has skipped a row deletes nothing, and repairs nothing.
    GapInSnapshot,
    /// A snapshot without an end deletes nothing, and its rows do not count for the next one.
    CancelledSnapshot,
    /// A snapshot that has lost records with its topic deletes nothing, and is reported.
    InterruptedSnapshot,
    /// A renamed table is reported until it has been read, and its former copy is emptied.
    RenamedTable,
    /// A table that takes another's name is reported until a snapshot has replaced the rows.
    ReplacedTable,
}

impl Scenario {
    /// The scenarios that every destination must pass.
    pub const ALL: &[Self] = &[
        Self::RowChanges,
        Self::Snapshot,
        Self::Repeats,
        Self::LargeTransaction,
        Self::BadRecord,
        Self::WithheldOffsets,
        Self::RecreatedTopic,
        Self::RestoredLog,
        Self::Fencing,
        Self::Selection,
    ];

    /// The further scenarios for a sink that continues after a gap or a migration, and lists the
    /// affected tables in the fact `tables_incomplete`. Sinks on `highwater_keyed_sink` pass them.
    pub const TABLE_RULES: &[Self] = &[
        Self::Gaps,
        Self::GapInSnapshot,
        Self::CancelledSnapshot,
        Self::InterruptedSnapshot,
        Self::RenamedTable,
        Self::ReplacedTable,
    ];

    pub(crate) async fn play(self, worker: &mut Worker<'_, impl Subject>) {
        match self {
            Self::Selection => selection(worker).await,
            Self::RowChanges => row_changes(worker).await,
            Self::Snapshot => snapshot(worker).await,
            Self::Repeats => repeats(worker).await,
            Self::LargeTransaction => large_transaction(worker).await,
            Self::BadRecord if worker.subject.stops_tables() => waiting_table(worker).await,
            Self::BadRecord => bad_record(worker).await,
            Self::WithheldOffsets => withheld_offsets(worker).await,
            Self::RecreatedTopic => recreated_topic(worker).await,
            Self::RestoredLog => restored_log(worker).await,
            Self::Fencing => fencing(worker).await,
            Self::Gaps => table_rules::gaps(worker).await,
            Self::GapInSnapshot => table_rules::gap_in_snapshot(worker).await,
            Self::CancelledSnapshot => table_rules::cancelled_snapshot(worker).await,
            Self::InterruptedSnapshot => table_rules::interrupted_snapshot(worker).await,
            Self::RenamedTable => table_rules::renamed_table(worker).await,
            Self::ReplacedTable => table_rules::replaced_table(worker).await,
        }
    }
}

pub(crate) fn row(id: i32, note: &str) -> Value {
    json!({ "id": id, "note": note })
}

async fn row_changes(worker: &mut Worker<'_, impl Subject>) {
    worker.trail.change("c", &Null, &row(1, "a"), More);
    worker.trail.change("c", &Null, &row(2, "b"), Commit);
    worker.trail.change("u", &json!({ "id": 1 }), &row(3, "moved"), More);
    worker.trail.change("c", &Null, &row(1, "again"), More);
    worker.trail.change("d", &json!({ "id": 2 }), &Null, Commit);
    worker.run_until_durable().await;
    worker.assert_notes("t", &["again", "moved"]).await;
    worker.trail.change("t", &Null, &Null, More);
    worker.trail.change("c", &Null, &row(4, "last"), Commit);
    worker.run_until_durable().await;
    worker.assert_notes("t", &["last"]).await;
}

async fn snapshot(worker: &mut Worker<'_, impl Subject>) {
    worker.trail.change("c", &Null, &row(1, "old"), More);
    worker.trail.change("c", &Null, &row(2, "gone"), Commit);
    worker.run_until_durable().await;
    worker.trail.snapshot("snapshot_begin", &Null);
    worker.trail.snapshot("r", &row(1, "read"));
    worker.trail.change("c", &Null, &row(3, "streamed"), Commit);
    worker.run_until_durable().await;
    if worker.subject.hides_snapshots() {
        worker.assert_notes("t", &["gone", "old"]).await;
    } else {
        worker.assert_notes("t", &["gone", "read", "streamed"]).await;
    }

    worker.stop().await;
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_durable().await;
    worker.assert_notes("t", &["read", "streamed"]).await;
}

async fn repeats(worker: &mut Worker<'_, impl Subject>) {
    worker.trail.add("a", Commit);
    worker.run_until_durable().await;
    worker.trail.add("b", More);
    worker.run_until_holding().await;
    worker.stop().await;

    worker.trail.repeat(0..2);
    worker.trail.add("c", Commit);
    worker.trail.start_generation();
    worker.trail.add("d", Commit);
    worker.run_until_durable().await;
    worker.assert_notes("bag", &["a", "b", "c", "d"]).await;
}

async fn large_transaction(worker: &mut Worker<'_, impl Subject>) {
    worker.trail.add("a", Commit);
    worker.run_until_durable().await;

    worker.trail.padding = BATCH_BYTES / 2;
    worker.trail.add("b", More);
    worker.trail.add("c", More);
    worker.trail.padding = 0;
    worker.trail.add("d", More);
    worker.run_until_holding().await;
    worker.stop().await;
    if worker.subject.is_atomic() {
        worker.assert_notes("bag", &["a"]).await;
    }

    worker.trail.add("e", Commit);
    worker.run_until_durable().await;
    worker.assert_notes("bag", &["a", "b", "c", "d", "e"]).await;
}

async fn bad_record(worker: &mut Worker<'_, impl Subject>) {
    let bad = json!({ "id": "one", "note": "bad" });
    worker.trail.change("c", &Null, &row(1, "good"), Commit);
    worker.trail.change("c", &Null, &bad, Commit);
    worker.fails_with(ErrorKind::Data).await;
    worker.assert_notes("t", &["good"]).await;

    worker.dead_letters = Some(DeadLetters::default());
    worker.run_until_durable().await;
    let letters = worker.dead_letters.take().unwrap_or_default();
    assert_eq!(*letters.lock(), [1].into(), "{}: dead letters", worker.label);
    worker.stop().await;

    worker.trail.add("half", More);
    worker.trail.change("c", &Null, &bad, Commit);
    worker.fails_with(ErrorKind::Data).await;
    if worker.subject.is_atomic() {
        worker.assert_notes("bag", &[]).await;
    }
}

async fn waiting_table(worker: &mut Worker<'_, impl Subject>) {
    worker.trail.change("c", &Null, &row(1, "good"), Commit);
    worker.trail.change("c", &Null, &json!({ "id": "one", "note": "bad" }), Commit);
    worker.trail.change("c", &Null, &row(2, "later"), Commit);
    // The second task reads the waiting records again, and must not repeat those of `bag`.
    for note in ["a", "b"] {
        worker.trail.add(note, Commit);
        worker.run_until_durable().await;
        worker.assert_notes("t", &["good"]).await;
        worker.stop().await;
    }

    worker.dead_letters = Some(DeadLetters::default());
    worker.run_until_durable().await;
    worker.assert_notes("t", &["good", "later"]).await;
    worker.assert_notes("bag", &["a", "b"]).await;
    let letters = worker.dead_letters.take().unwrap_or_default();
    assert_eq!(*letters.lock(), [1].into(), "{}: dead letters", worker.label);
}

async fn withheld_offsets(worker: &mut Worker<'_, impl Subject>) {
    worker.trail.add("a", More);
    worker.trail.slots.push(TrailSlot::Marker);
    worker.run_until_holding().await;
    worker.trail.hidden_end();
    worker.trail.slots.push(TrailSlot::Marker);
    worker.run_until_durable().await;
    worker.assert_notes("bag", &["a"]).await;

    // Retention may now delete those offsets, but no later one.
    let end = worker.trail.end();
    let task = &mut worker.running.as_mut().expect("a settled task runs").task;
    task.moved(&partition(), 0, end).expect(&worker.label);
    task.moved(&partition(), 0, end + 1).expect_err(&worker.label);
}

async fn recreated_topic(worker: &mut Worker<'_, impl Subject>) {
    worker.trail.add("a", Commit);
    worker.trail.add("b", Commit);
    worker.run_until_durable().await;
    worker.stop().await;
    worker.trail.recreate_topic();
    worker.trail.add("c", Commit);
    worker.run_until_durable().await;
    worker.assert_notes("bag", &["a", "b", "c"]).await;
}

async fn restored_log(worker: &mut Worker<'_, impl Subject>) {
    worker.trail.add("a", Commit);
    worker.run_until_durable().await;
    worker.stop().await;

    // The restored log has another record at the checkpoint's offset.
    worker.trail.slots.clear();
    worker.trail.add("b", Commit);
    worker.trail.add("c", Commit);
    worker.fails_with(ErrorKind::Position).await;
    worker.assert_notes("bag", &["a"]).await;
}

async fn fencing(worker: &mut Worker<'_, impl Subject>) {
    worker.trail.add("a", Commit);
    worker.run_until_durable().await;

    let previous = worker.running.take().expect("a settled task runs");
    worker.run_until_durable().await;
    worker.trail.add("b", Commit);
    let error = previous.failure(&worker.trail).await;
    assert_eq!(error.kind, ErrorKind::Sink, "{}: {error}", worker.label);
    worker.assert_notes("bag", &["a"]).await;
    worker.run_until_durable().await;
    worker.assert_notes("bag", &["a", "b"]).await;
}

async fn selection(worker: &mut Worker<'_, impl Subject>) {
    let row = json!({ "id": 1, "note": "a" });
    let lists = Config::default().with(EXCLUDED_TABLES, "public.t");
    worker.selection = Selection::read(&lists).expect("the pattern is valid");
    worker.trail.add("x", More);
    worker.trail.change("t", &Null, &Null, More);
    worker.trail.change("c", &Null, &row, Commit);
    worker.run_until_durable().await;
    worker.assert_notes("t", &[]).await;
    worker.assert_notes("bag", &["x"]).await;
    worker.stop().await;

    worker.selection = Selection::default();
    worker.trail.snapshot("snapshot_begin", &Null);
    worker.trail.snapshot("r", &row);
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_durable().await;
    worker.assert_notes("t", &["a"]).await;
}
