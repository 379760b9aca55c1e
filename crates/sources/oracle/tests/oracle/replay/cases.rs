//! Regression tests for random histories that once failed.

use highwater_oracle_sim::{Definitions, Quirk, SimulationSettings};

use crate::replay::checker;
use crate::replay::runs::{Delivery, Long, Lost, Plan, Reads, Run, Stop};

/// The parameters of one regression history.
struct Case<'a> {
    seed: u64,
    threads: u32,
    pdbs: u32,
    quirks: &'a [Quirk],
    actions: u64,
    pace: u64,
    stops: &'a [Stop],
    journal: Long,
}

fn holds(case: Case<'_>) {
    let Case { seed, threads, pdbs, quirks, actions, pace, stops, journal } = case;
    let plan = Plan {
        settings: SimulationSettings {
            threads,
            pdbs,
            log_bytes: 6_000,
            quirks: quirks.iter().copied().collect(),
            ..SimulationSettings::seeded(seed)
        },
        actions,
        pace,
        stops: stops.to_vec(),
        delivery: Delivery::AtLeastOnce,
        faults: None,
        edit: None,
        reads: Reads::Redo,
        wire: None,
        journal,
    };
    assert_eq!(checker::judge(&Run::of(&plan), &plan), Ok(()));
}

#[test]
fn tables_created_and_dropped_before_they_are_mined() {
    use Quirk::*;
    holds(Case {
        seed: 16_494_114_470_084_023_421,
        threads: 2,
        pdbs: 0,
        quirks: &[
            LateStrands,
            ZeroAddress,
            ZeroCommitAddress,
            PartialXid,
            SplitStatements,
            ArrayDeletes,
            SamePdbXids,
            ZeroXid,
            Orphans,
            ReusedXid,
            MissingStart,
            Ddl,
        ],
        actions: 68,
        pace: 1,
        stops: &[Stop { records: 130, acknowledged: 17, lost: Lost::Nothing }],
        journal: Long::None,
    });
}

#[test]
fn ddl_whose_transaction_id_is_reused() {
    use Quirk::*;
    holds(Case {
        seed: 14_909_225_543_577_717_750,
        threads: 1,
        pdbs: 0,
        quirks: &[PartialXid, SamePdbXids, ZeroXid, ReusedXid, Partitions],
        actions: 109,
        pace: 1,
        stops: &[Stop { records: 230, acknowledged: 21, lost: Lost::Nothing }],
        journal: Long::None,
    });
}

#[test]
fn partly_acknowledged_transaction_whose_commit_has_no_address() {
    use Quirk::*;
    holds(Case {
        seed: 1_283_137_695_612_320_328,
        threads: 2,
        pdbs: 0,
        quirks: &[
            LateStrands,
            ZeroAddress,
            ZeroCommitAddress,
            PartialXid,
            SplitStatements,
            ArrayDeletes,
            SamePdbXids,
            ZeroXid,
            MissingStart,
            ClosedPdb,
        ],
        actions: 231,
        pace: 8,
        stops: &[Stop { records: 109, acknowledged: 24, lost: Lost::Nothing }],
        journal: Long::None,
    });
}

/// Checks that no row of an array DELETE is lost. Its rows share a redo address, and when a journal
/// chunk ended between them, the later rows used to be mistaken for restored ones.
#[test]
fn rows_sharing_an_address_across_journal_chunks_are_kept() {
    use Quirk::*;
    holds(Case {
        seed: 12_995_180_501_351_377_377,
        threads: 1,
        pdbs: 0,
        quirks: &[
            ZeroAddress,
            ZeroCommitAddress,
            ArrayDeletes,
            SamePdbXids,
            Orphans,
            LobPieces,
            IndexOrganised,
        ],
        actions: 189,
        pace: 2,
        stops: &[Stop { records: 155, acknowledged: 48, lost: Lost::Nothing }],
        journal: Long::Above(2),
    });
}

/// Checks that the ROLLBACK row of an earlier transaction does not end a pending LOB change of a
/// later transaction in the same undo slot.
///
/// The ROLLBACK row has no transaction sequence number or redo address, so every mining step of its
/// log reads it again.
#[test]
fn earlier_rollback_in_the_same_slot_closes_no_lob_change() {
    use Quirk::*;
    holds(Case {
        seed: 1_460_838_685_716_876_326,
        threads: 1,
        pdbs: 2,
        quirks: &[
            LateStrands,
            ZeroAddress,
            ZeroCommitAddress,
            PartialXid,
            ZeroXid,
            Orphans,
            ReusedXid,
            MissingStart,
            LobPieces,
            IndexOrganised,
            TimedOut,
            LaggingLog,
        ],
        actions: 264,
        pace: 1,
        stops: &[
            Stop { records: 1, acknowledged: 0, lost: Lost::Nothing },
            Stop { records: 1, acknowledged: 0, lost: Lost::Nothing },
        ],
        journal: Long::None,
    });
}

/// Checks that rereading the last row of a rollback to a savepoint does not end a LOB change that
/// the transaction began later.
///
/// That row has no transaction sequence number or redo address, so every mining step of its log
/// reads it again.
#[test]
fn reread_savepoint_rollback_closes_no_later_lob_change() {
    use Quirk::*;
    holds(Case {
        seed: 4_760_966_915_330_156_882,
        threads: 3,
        pdbs: 1,
        quirks: &[
            LateStrands,
            ZeroAddress,
            ZeroCommitAddress,
            PartialXid,
            ZeroXid,
            MissingStart,
            LobPieces,
        ],
        actions: 260,
        pace: 13,
        stops: &[
            Stop { records: 281, acknowledged: 86, lost: Lost::Others },
            Stop { records: 369, acknowledged: 37, lost: Lost::Others },
        ],
        journal: Long::All,
    });
}

/// Checks that a mining step stops at a redo row of a dropped object, with both the current
/// dictionary and a dictionary from the redo.
///
/// In an earlier bug, repeating the step omitted that row. A following row with a lower SCN then
/// moved the cursor past the omitted row.
#[test]
fn row_of_a_dropped_object_ends_the_step_with_both_dictionaries() {
    use Quirk::*;
    let plan = Plan {
        settings: SimulationSettings {
            threads: 3,
            pdbs: 1,
            log_bytes: 6_000,
            quirks: [
                LateStrands,
                PartialXid,
                SplitStatements,
                ArrayDeletes,
                SamePdbXids,
                IndexOrganised,
                Partitions,
                Ddl,
                LogSwitchInRead,
            ]
            .into_iter()
            .collect(),
            ..SimulationSettings::seeded(89_667_879_458_331_494)
        },
        actions: 347,
        pace: 20,
        stops: vec![
            Stop { records: 362, acknowledged: 45, lost: Lost::Journal },
            Stop { records: 164, acknowledged: 59, lost: Lost::Journal },
        ],
        delivery: Delivery::ExactlyOnce,
        faults: None,
        edit: None,
        reads: Reads::Redo,
        wire: None,
        journal: Long::Above(2),
    };
    assert_eq!(checker::judge(&Run::of(&plan), &plan), Ok(()));
}

/// Checks that a restart ignores an unacknowledged journal record if the stored position has no
/// redo address.
///
/// In an earlier bug, the record was restored, and the rows of an older transaction with the same
/// ID were lost.
#[test]
fn chunks_after_a_position_without_an_address_are_mined_again() {
    use Quirk::*;
    let plan = Plan {
        settings: SimulationSettings {
            threads: 2,
            pdbs: 1,
            log_bytes: 6_000,
            quirks: [
                LateStrands,
                PartialXid,
                SplitStatements,
                ArrayDeletes,
                ReusedXid,
                MissingStart,
                IndexOrganised,
                ClosedPdb,
                LaggingLog,
            ]
            .into_iter()
            .collect(),
            ..SimulationSettings::seeded(14_293_873_501_569_080_058)
        },
        actions: 70,
        pace: 41,
        stops: vec![
            Stop { records: 319, acknowledged: 3, lost: Lost::Others },
            Stop { records: 164, acknowledged: 79, lost: Lost::Journal },
        ],
        delivery: Delivery::AtLeastOnce,
        faults: Some(53),
        edit: None,
        reads: Reads::Redo,
        wire: None,
        journal: Long::Above(1),
    };
    assert_eq!(checker::judge(&Run::of(&plan), &plan), Ok(()));
}

/// The START row of an excluded user must not cause rows without a user to be dropped, because
/// transaction IDs are reused.
#[test]
fn an_excluded_user_hides_no_change_of_another() {
    use Quirk::*;
    let quirks = [
        LateStrands,
        ZeroAddress,
        ZeroCommitAddress,
        PartialXid,
        ArrayDeletes,
        ZeroXid,
        ReusedXid,
        MissingStart,
        LobPieces,
        IndexOrganised,
        TimedOut,
        LogSwitchInRead,
        LaggingLog,
    ];
    let plan = Plan {
        settings: SimulationSettings {
            threads: 1,
            pdbs: 0,
            log_bytes: 6_000,
            quirks: quirks.into_iter().collect(),
            definitions: Definitions::Sparing { rarity: 1 },
            ..SimulationSettings::seeded(18_344_497_197_313_942_934)
        },
        actions: 325,
        pace: 32,
        stops: vec![
            Stop { records: 269, acknowledged: 60, lost: Lost::Nothing },
            Stop { records: 210, acknowledged: 88, lost: Lost::Others },
            Stop { records: 314, acknowledged: 6, lost: Lost::Others },
        ],
        delivery: Delivery::ExactlyOnce,
        faults: None,
        edit: None,
        reads: Reads::Redo,
        wire: None,
        journal: Long::None,
    };
    assert_eq!(checker::judge(&Run::of(&plan), &plan), Ok(()));
}

/// Two columns are added before the insert between them is mined, so its record has both.
#[test]
fn an_insert_between_two_added_columns_keeps_its_values() {
    holds(Case {
        seed: 16_635_850_410_101_656_831,
        threads: 2,
        pdbs: 0,
        quirks: &[
            Quirk::LateStrands,
            Quirk::ZeroAddress,
            Quirk::ZeroCommitAddress,
            Quirk::PartialXid,
            Quirk::SplitStatements,
            Quirk::ZeroXid,
            Quirk::Orphans,
            Quirk::MissingStart,
            Quirk::LobPieces,
            Quirk::IndexOrganised,
            Quirk::Partitions,
            Quirk::Ddl,
            Quirk::ClosedPdb,
            Quirk::LogSwitchInRead,
            Quirk::LaggingLog,
        ],
        actions: 88,
        pace: 1,
        stops: &[],
        journal: Long::None,
    });
}
