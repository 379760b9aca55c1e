use highwater_cdc::source::Warnings;

use crate::TableName;
use crate::engine::migration::RenameWarnings;
use crate::engine::state::tests::{settings, texts};
use crate::mining::fake::table;
use crate::schema::sample;

fn after_rename(to: &TableName, rereads: bool) -> String {
    let mut warnings = Warnings::default();
    RenameWarnings::new(settings(&[]), rereads).check_rename(
        &mut warnings,
        &sample::layouts(),
        &sample::version(1, 1),
        to,
    );
    texts(&warnings).concat()
}

#[test]
fn a_rename_is_reported_if_it_leaves_the_capture_or_an_empty_copy() {
    let uncaptured = TableName { owner: "ARCHIVE".to_owned(), ..table("T") };
    assert!(after_rename(&uncaptured, false).contains("ARCHIVE.T is not captured"));
    assert!(after_rename(&table("U"), true).contains("they keep an empty table"));
    assert_eq!(after_rename(&table("U"), false), "");
}
