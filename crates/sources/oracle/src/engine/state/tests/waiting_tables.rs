use highwater_cdc::source::Warnings;

use super::texts;
use crate::engine::state::WaitingTables;
use crate::engine::table_check::{DEFECT, NOT_CAPTURED};
use crate::mining::fake::table;

#[test]
fn the_end_of_a_wait_removes_only_the_warning_of_a_waiting_table() {
    let mut waiting = WaitingTables::default();
    let mut warnings = Warnings::default();
    warnings.warn(DEFECT, NOT_CAPTURED, table("U"), "no grant".to_owned());
    waiting.begin(&mut warnings, &table("T"), "it has no key".to_owned());
    assert_eq!(waiting.cause(&table("T")), Some("it has no key"));
    assert_eq!(texts(&warnings).len(), 2);

    assert!(waiting.end(&mut warnings, &table("T")));
    assert!(!waiting.end(&mut warnings, &table("U")));
    assert_eq!(texts(&warnings), ["no grant"]);
}
