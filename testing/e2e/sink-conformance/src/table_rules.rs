//! The scenarios that decide which rows a snapshot deletes, and when a table counts as incomplete.
//!
//! Each scenario appends records of the table `public.t (id, note)` to a simulated trail, and runs the sink.
//! The operations are Debezium's: `c` inserts, `u` updates, and `r` is a snapshot's row. `More` keeps the
//! source transaction open, and `Commit` ends it.
//!
//! `run_until_incomplete` runs until the trail is durable and the sink reports exactly the given table as
//! incomplete, or no table for `None`. `assert_notes` compares the sorted notes in the target.

use highwater_cdc::schema::CHANGES_REPLACED;
use highwater_cdc::{DirectSinks, defaults};
use serde_json::Value::Null;

use crate::Subject;
use crate::scenarios::row;
use crate::trail::Then::{Commit, More};
use crate::worker::Worker;

const T_IS_INCOMPLETE: Option<&str> = Some("public.t");

/// The code of a gap that stands for one row.
const SKIPPED_ROW: &str = "PG_RECORD_TOO_LARGE";

async fn insert_two_rows(worker: &mut Worker<'_, impl Subject>) {
    worker.trail.change("c", &Null, &row(1, "first"), More);
    worker.trail.change("c", &Null, &row(2, "second"), Commit);
    worker.run_until_incomplete(None).await;
}

fn begin_snapshot_with_row(worker: &mut Worker<'_, impl Subject>, id: i32, note: &str) {
    worker.trail.snapshot("snapshot_begin", &Null);
    worker.trail.snapshot("r", &row(id, note));
}

/// After a gap of any kind, the table is incomplete until the end of the next snapshot.
pub(crate) async fn gaps(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    let codes = [SKIPPED_ROW, CHANGES_REPLACED, defaults::CODE, DirectSinks::GAP_CODE];
    for (id, code) in (3..).zip(codes) {
        worker.trail.gap(code);
        worker.run_until_incomplete(T_IS_INCOMPLETE).await;
        begin_snapshot_with_row(worker, id, code);
        worker.run_until_incomplete(T_IS_INCOMPLETE).await;

        worker.trail.snapshot("snapshot_end", &Null);
        worker.run_until_incomplete(None).await;
        worker.assert_notes("t", &[code]).await;
    }
}

/// A snapshot with a gap deletes nothing, because the row that it lacks may be the skipped one.
pub(crate) async fn gap_in_snapshot(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    begin_snapshot_with_row(worker, 1, "read");
    worker.trail.gap(SKIPPED_ROW);
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_incomplete(T_IS_INCOMPLETE).await;
    worker.assert_notes("t", &["read", "second"]).await;
}

/// A snapshot without an end repairs nothing. The next snapshot also deletes the rows that it wrote.
pub(crate) async fn cancelled_snapshot(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    worker.trail.gap(SKIPPED_ROW);
    begin_snapshot_with_row(worker, 1, "cancelled");
    worker.trail.change("c", &Null, &row(3, "streamed"), Commit);
    worker.run_until_durable().await;
    worker.stop().await;
    worker.run_until_incomplete(T_IS_INCOMPLETE).await;

    begin_snapshot_with_row(worker, 2, "read");
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_incomplete(None).await;
    worker.assert_notes("t", &["read"]).await;
}

/// A snapshot deletes nothing if its end arrives in a recreated topic, because rows may have been lost.
pub(crate) async fn interrupted_snapshot(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    begin_snapshot_with_row(worker, 1, "read");
    worker.run_until_durable().await;
    worker.stop().await;

    worker.trail.recreate_topic();
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_incomplete(T_IS_INCOMPLETE).await;
    worker.assert_notes("t", &["read", "second"]).await;
}

/// A renamed table is incomplete until it has been read under its new name.
pub(crate) async fn renamed_table(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    worker.stop().await;
    worker.trail.migrate(|table| {
        "public.renamed".clone_into(&mut table.table);
        table.identity.revision += 1;
    });
    worker.trail.change("u", &Null, &row(1, "changed"), Commit);
    worker.run_until_incomplete(Some("public.renamed")).await;

    // After a rename, the source writes an empty snapshot under the former name.
    worker.trail.empty_former_name();
    begin_snapshot_with_row(worker, 1, "changed");
    worker.trail.snapshot("r", &row(2, "second"));
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_incomplete(None).await;
    worker.assert_notes("t", &[]).await;
    worker.assert_notes("renamed", &["changed", "second"]).await;
}

/// Another table with the same name is incomplete until its snapshot has deleted the earlier table's rows.
pub(crate) async fn replaced_table(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    worker.stop().await;
    worker.trail.migrate(|table| {
        table.version += 1;
        table.identity.id = Some("another".to_owned());
    });
    worker.trail.change("c", &Null, &row(3, "new"), Commit);
    worker.run_until_incomplete(T_IS_INCOMPLETE).await;

    begin_snapshot_with_row(worker, 3, "new");
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_incomplete(None).await;
    worker.assert_notes("t", &["new"]).await;
}
