use std::collections::BTreeSet;

use super::{FIRST_CHUNK, LAST_CHUNK, ONLY_CHUNK, first_offset};
use crate::Scn;
use crate::engine::state::{ChunkSpan, StaleMarks};
use crate::mining::fake::table;
use crate::position::Progress;

fn marked() -> (StaleMarks, Progress) {
    let mut offset = first_offset();
    let mut stale = StaleMarks::read(&offset);
    stale.mark(&mut offset, &table("T"));
    (stale, offset)
}

#[test]
fn a_read_that_spans_a_restart_removes_the_mark() {
    let (mut stale, mut offset) = marked();
    assert_eq!(offset.position().base.stale_tables.as_deref(), Some(r#"{"HR.T":false}"#));
    stale.note_reread(&mut offset, FIRST_CHUNK);

    let mut restarted = StaleMarks::read(&offset);
    assert!(restarted.contains(&table("T")));
    restarted.note_reread(&mut offset, LAST_CHUNK);

    assert!(restarted.is_empty());
    assert_eq!(offset.position().base.stale_tables, None);
}

#[test]
fn a_read_that_began_before_the_mark_keeps_it() {
    let (mut stale, mut offset) = marked();
    stale.note_reread(&mut offset, FIRST_CHUNK);
    stale.mark(&mut offset, &table("T"));
    stale.note_reread(&mut offset, LAST_CHUNK);

    assert!(stale.contains(&table("T")));
}

#[test]
fn a_read_with_a_condition_keeps_the_mark() {
    let (mut stale, mut offset) = marked();
    stale.note_reread(&mut offset, ChunkSpan { has_condition: true, ..ONLY_CHUNK });

    assert!(stale.contains(&table("T")));
}

#[test]
fn a_mark_follows_a_rename_only_to_a_captured_name() {
    let (mut stale, mut offset) = marked();
    stale.follow_rename(&mut offset, &table("T"), Some(&table("U")));
    assert_eq!(offset.position().base.stale_tables.as_deref(), Some(r#"{"HR.U":false}"#));

    stale.follow_rename(&mut offset, &table("U"), None);
    assert!(stale.is_empty());
}

#[test]
fn a_baseline_counts_only_if_it_began_after_the_latest_mark() {
    let (mut stale, mut offset) = marked();
    stale.note_baseline(&mut offset, FIRST_CHUNK);
    stale.mark(&mut offset, &table("T"));
    stale.note_baseline(&mut offset, LAST_CHUNK);
    assert_eq!(offset.position().base.stale_baselines, None);

    stale.note_baseline(&mut offset, ONLY_CHUNK);
    assert_eq!(offset.position().base.stale_baselines.as_deref(), Some(r#"{"HR.T":true}"#));

    stale.forget(&mut offset, &table("T"));
    assert_eq!(offset.position().base.stale_baselines, None);
}

#[test]
fn orphans_are_due_once_mining_reaches_their_scn() {
    let (mut stale, _) = marked();
    let names = BTreeSet::from(["HR.T".to_owned()]);
    stale.note_orphans(names.clone(), Scn(200));

    assert_eq!(stale.take_due_orphans(Scn(199)), None);
    assert_eq!(stale.take_due_orphans(Scn(200)), Some(names));
    assert!(!stale.has_orphans());
}
