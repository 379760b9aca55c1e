use crate::Scn;
use crate::engine::state::Redefinitions;
use crate::mining::fake::table;
use crate::schema::{Skipped, classify};

#[test]
fn a_suspect_is_due_at_its_first_lookup() {
    let mut redefinitions = Redefinitions::default();
    redefinitions.compare(Scn(200), Skipped::Nothing, [&table("T")]);
    redefinitions.compare(Scn(300), Skipped::Nothing, [&table("T")]);

    assert!(redefinitions.take_due(Scn(199)).is_empty());
    assert_eq!(redefinitions.take_due(Scn(200)).len(), 1);
    assert!(!redefinitions.has_suspects());
}

#[test]
fn a_rename_explains_both_names_for_the_same_lookup() {
    let mut redefinitions = Redefinitions::default();
    let tables = [table("T"), table("U")];
    redefinitions.compare(Scn(200), Skipped::Nothing, &tables);
    redefinitions.note_statement(&table("T"), &classify("ALTER TABLE T RENAME TO U"));
    redefinitions.compare(Scn(200), Skipped::Nothing, &tables);

    assert!(!redefinitions.has_suspects());
}

#[test]
fn only_the_first_lookup_after_starting_over_has_no_consumers() {
    let mut redefinitions = Redefinitions::default();
    redefinitions.compare(Scn(200), Skipped::Unknown, [&table("T")]);
    redefinitions.compare(Scn(300), Skipped::Unknown, [&table("U")]);

    let due = redefinitions.take_due(Scn(300));
    assert_eq!(Vec::from_iter(due.iter().map(|(_, it)| it.has_consumers)), [false, true]);
}
