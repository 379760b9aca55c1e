//! Tests of the snapshot engine, using a fake table whose rows are consecutive integers.

use highwater_cdc::snapshot::{
    Progress, SnapshotEdge, SnapshotEngine, SnapshotMode, SnapshotSettings, Step,
};
use proptest::prelude::*;

#[derive(Clone, PartialEq, Debug)]
enum Written {
    Mark(SnapshotEdge),
    Row(u32),
}

/// Snapshots a fake table of `rows` rows, resuming from the JSON progress `stored`. Returns each
/// written record with its index and the progress after it.
fn run(rows: u32, chunk_rows: usize, stored: &str) -> Vec<(Written, u64, String)> {
    let settings = SnapshotSettings {
        mode: SnapshotMode::Initial,
        chunk_rows,
        retries: 0,
        held_chunks: 2,
        first_tables: Vec::new(),
        conditions: Default::default(),
    };
    let mut engine = SnapshotEngine::new(settings, Progress::read(Some(stored)).unwrap());
    let mut written = Vec::new();
    for point in 1.. {
        while let Some(ahead) = engine.read_ahead().filter(|ahead| ahead.wants("t")) {
            let mut chunk = engine.plan(&ahead, ("t".into(), vec!["id".into()]), point, ());
            let last = chunk.after.iter().flatten().next().map(|id| id.parse::<u32>().unwrap());
            let mut ids = last.map_or(0, |last| last + 1)..rows;
            let _ = ids.try_for_each(|id| chunk.push(id, vec![id.to_string()], 1));
            engine.hold(chunk);
        }
        let Some(barrier) = engine.barrier() else { break };
        assert!(engine.take_due(Some(barrier - 1)).is_none());
        for step in engine.take_due(Some(barrier)).unwrap().steps(engine.progress.clone(), false) {
            match step {
                Step::Row(id, index, _, after) => {
                    written.push((Written::Row(id), index, after.get().write()));
                }
                Step::Advance(after, mark) => {
                    written
                        .extend(mark.map(|(it, index)| (Written::Mark(it), index, after.write())));
                    engine.progress = after;
                }
            }
        }
    }
    written
}

proptest! {
    #![proptest_config(highwater_testkit::config(64))]

    #[test]
    fn a_restart_continues_after_any_record(rows in 0..12_u32, chunk_rows in 1..5_usize) {
        let mut start = Progress::default();
        start.begin(None, None);
        let whole = run(rows, chunk_rows, &start.write());
        let mut expected = vec![Written::Mark(SnapshotEdge::Begin)];
        expected.extend((0..rows).map(Written::Row).chain([Written::Mark(SnapshotEdge::End)]));
        let records = whole.iter().map(|(record, index, _)| (record.clone(), *index));
        prop_assert_eq!(records.collect::<Vec<_>>(), expected.into_iter().zip(0..).collect::<Vec<_>>());
        for (nth, (.., stored)) in whole.iter().enumerate() {
            prop_assert_eq!(&run(rows, chunk_rows, stored)[..], &whole[nth + 1..]);
        }
    }
}
