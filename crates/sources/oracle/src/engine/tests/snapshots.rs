use std::sync::Arc;

use highwater_cdc::snapshot::Progress;
use highwater_cdc::source::{Cleanup, Warnings};

use crate::delivery::SnapshotEdge;
use crate::engine::EngineSettings;
use crate::engine::notifications::TableScans;
use crate::engine::snapshot_cleanup::SnapshotCleanup;
use crate::engine::state::tests::{schema_with, settings};
use crate::schema::sample;
use crate::snapshot::Snapshot;

fn initial_snapshot() -> Progress {
    let mut progress = Snapshot::default().0;
    progress.begin(None, None);
    progress
}

/// Returns what is written before and after a table of the initial snapshot.
fn initial_cleanup(settings: Arc<EngineSettings>) -> [Cleanup; 2] {
    let cleanup = SnapshotCleanup::new(settings);
    let layouts = schema_with(&[]).layouts;
    let mut warnings = Warnings::default();
    [SnapshotEdge::Begin, SnapshotEdge::End].map(|edge| {
        cleanup.decide(&initial_snapshot(), &layouts, &mut warnings, &sample::table(), edge)
    })
}

#[test]
fn the_initial_snapshot_has_marks_only_on_a_trail() {
    assert_eq!(initial_cleanup(settings(&[])), [Cleanup::BeginMark, Cleanup::EndMark]);
    assert_eq!(initial_cleanup(settings(&[("topic.routing", "table")])), [Cleanup::Nothing; 2]);
}

#[test]
fn the_initial_scan_of_a_table_is_notified_at_its_first_and_last_chunk() {
    let mut settings = Arc::unwrap_or_clone(settings(&[]));
    settings.output.debezium.options.logs_notifications = true;
    let mut scans = TableScans::new(Arc::new(settings));
    let schema = schema_with(&[]);
    let [first, second, last] = [None, None, Some("SUCCEEDED")]
        .map(|status| scans.note_chunk(&schema, &initial_snapshot(), &sample::table(), 5, status));

    assert_eq!(first[0].0, "IN_PROGRESS");
    assert!(second.is_empty());
    assert_eq!(last[0].0, "TABLE_SCAN_COMPLETED");
    assert!(last[0].1.contains(&("total_rows_scanned", "15".to_owned())));
}
