use highwater_cdc::source::Warnings;

use super::{first_offset, texts};
use crate::engine::state::{Join, Joins};
use crate::mining::fake::table;
use crate::position::Progress;

fn joins_with(join: Join) -> (Joins, Progress, Warnings) {
    let mut joins = Joins::default();
    let mut offset = first_offset();
    let mut warnings = Warnings::default();
    joins.change(&mut offset, &mut warnings, |tables| {
        tables.insert("HR.T".to_owned(), join);
    });
    (joins, offset, warnings)
}

#[test]
fn a_joined_table_is_stored_and_becomes_due() {
    let (joins, offset, _) = joins_with(Join::Joined { since: 100, due: 200 });

    assert_eq!(
        offset.position().base.joined_tables.as_deref(),
        Some(r#"{"HR.T":{"joined":{"since":100,"due":200}}}"#)
    );
    assert!(joins.due_at(199).is_empty());
    assert_eq!(joins.due_at(200), [("HR.T".to_owned(), 100)]);
}

#[test]
fn a_statement_cancels_the_first_read() {
    let (mut joins, mut offset, mut warnings) = joins_with(Join::Joined { since: 100, due: 200 });
    joins.forget(&mut offset, &mut warnings, &table("T"));

    assert!(!joins.has_joining());
    assert_eq!(offset.position().base.joined_tables, None);
}

#[test]
fn a_second_read_has_a_warning_until_the_table_leaves() {
    let (mut joins, mut offset, mut warnings) = joins_with(Join::Read { since: 100 });
    joins.forget(&mut offset, &mut warnings, &table("T"));
    assert_eq!(joins.awaiting_second_read(), [("HR.T".to_owned(), 100)]);
    assert_eq!(texts(&warnings).len(), 1);

    joins.note_left(&mut offset, &mut warnings, &table("T"));
    assert_eq!(offset.position().base.joined_tables.as_deref(), Some(r#"{"HR.T":"left"}"#));
    assert!(texts(&warnings).is_empty());
}
