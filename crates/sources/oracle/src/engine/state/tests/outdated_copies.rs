use highwater_cdc::source::{Warnings, warning_code};

use super::{FIRST_CHUNK, LAST_CHUNK, ONLY_CHUNK, texts};
use crate::engine::state::{ChunkSpan, OutdatedCopies, REPLACED};
use crate::mining::fake::table;

#[test]
fn only_a_later_read_of_all_rows_ends_a_warning() {
    let mut outdated = OutdatedCopies::default();
    let mut warnings = Warnings::default();
    outdated.warn_until_reread(&mut warnings, &table("T"), "wrong".to_owned());
    outdated.note_reread(&mut warnings, FIRST_CHUNK);
    outdated.warn_until_reread(&mut warnings, &table("T"), "wrong".to_owned());

    outdated.note_reread(&mut warnings, LAST_CHUNK);
    outdated.note_reread(&mut warnings, ChunkSpan { has_condition: true, ..ONLY_CHUNK });
    assert_eq!(texts(&warnings), ["wrong"]);

    outdated.note_reread(&mut warnings, ONLY_CHUNK);
    assert!(texts(&warnings).is_empty());
}

#[test]
fn a_gap_during_a_read_stays_open_until_the_next_read() {
    let mut outdated = OutdatedCopies::default();
    let mut warnings = Warnings::default();
    outdated.note_reread(&mut warnings, FIRST_CHUNK);
    assert!(outdated.note_gap(&table("T")));
    assert!(!outdated.note_gap(&table("T")));
    warnings.warn(REPLACED, warning_code::COPY_INCOMPLETE, table("T"), "gap".to_owned());

    outdated.note_reread(&mut warnings, LAST_CHUNK);
    assert_eq!(texts(&warnings), ["gap"]);

    outdated.note_reread(&mut warnings, ONLY_CHUNK);
    assert!(!outdated.has_gap(&table("T")));
    assert!(texts(&warnings).is_empty());
}
