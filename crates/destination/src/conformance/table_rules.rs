//! The scenarios that decide which rows a snapshot deletes, and when a table counts as incomplete.

use highwater_cdc::defaults;
use highwater_cdc::internal::DirectSinks;
use highwater_cdc::schema::CHANGES_REPLACED;
use serde_json::Value::Null;

use super::Subject;
use super::scenarios::row;
use super::trail::Then::{Commit, More};
use super::worker::Worker;

const INCOMPLETE: Option<&str> = Some("public.t");

/// The code of a gap that stands for one row.
const SKIPPED_ROW: &str = "PG_RECORD_TOO_LARGE";

async fn insert_two_rows(worker: &mut Worker<'_, impl Subject>) {
    worker.trail.change("c", &Null, &row(1, "first"), More);
    worker.trail.change("c", &Null, &row(2, "second"), Commit);
    worker.run_until_incomplete(None).await;
}

fn begin_with_row(worker: &mut Worker<'_, impl Subject>, id: i32, note: &str) {
    worker.trail.snapshot("snapshot_begin", &Null);
    worker.trail.snapshot("r", &row(id, note));
}

pub(super) async fn gaps(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    let codes = [SKIPPED_ROW, CHANGES_REPLACED, defaults::CODE, DirectSinks::GAP_CODE];
    for (id, code) in (3..).zip(codes) {
        worker.trail.gap(code);
        worker.run_until_incomplete(INCOMPLETE).await;
        begin_with_row(worker, id, code);
        worker.run_until_incomplete(INCOMPLETE).await;

        worker.trail.snapshot("snapshot_end", &Null);
        worker.run_until_incomplete(None).await;
        worker.assert_notes("t", &[code]).await;
    }
}

pub(super) async fn gap_in_snapshot(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    begin_with_row(worker, 1, "read");
    worker.trail.gap(SKIPPED_ROW);
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_incomplete(INCOMPLETE).await;
    worker.assert_notes("t", &["read", "second"]).await;
}

pub(super) async fn cancelled_snapshot(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    worker.trail.gap(SKIPPED_ROW);
    begin_with_row(worker, 1, "cancelled");
    worker.trail.change("c", &Null, &row(3, "streamed"), Commit);
    worker.run_until_durable().await;
    worker.stop().await;
    worker.run_until_incomplete(INCOMPLETE).await;

    begin_with_row(worker, 2, "read");
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_incomplete(None).await;
    worker.assert_notes("t", &["read"]).await;
}

pub(super) async fn interrupted_snapshot(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    begin_with_row(worker, 1, "read");
    worker.run_until_durable().await;
    worker.stop().await;

    worker.trail.recreate_topic();
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_incomplete(INCOMPLETE).await;
    worker.assert_notes("t", &["read", "second"]).await;
}

pub(super) async fn renamed_table(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    worker.stop().await;
    worker.trail.migrate(|table| {
        "public.renamed".clone_into(&mut table.table);
        table.identity.revision += 1;
    });
    worker.trail.change("u", &Null, &row(1, "changed"), Commit);
    worker.run_until_incomplete(Some("public.renamed")).await;

    worker.trail.empty_former_name();
    begin_with_row(worker, 1, "changed");
    worker.trail.snapshot("r", &row(2, "second"));
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_incomplete(None).await;
    worker.assert_notes("t", &[]).await;
    worker.assert_notes("renamed", &["changed", "second"]).await;
}

pub(super) async fn replaced_table(worker: &mut Worker<'_, impl Subject>) {
    insert_two_rows(worker).await;
    worker.stop().await;
    worker.trail.migrate(|table| {
        table.version += 1;
        table.identity.id = Some("another".to_owned());
    });
    worker.trail.change("c", &Null, &row(3, "new"), Commit);
    worker.run_until_incomplete(INCOMPLETE).await;

    begin_with_row(worker, 3, "new");
    worker.trail.snapshot("snapshot_end", &Null);
    worker.run_until_incomplete(None).await;
    worker.assert_notes("t", &["new"]).await;
}
