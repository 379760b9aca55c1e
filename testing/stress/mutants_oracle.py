"""Breaks the rules of the Oracle source, one at a time: a test must notice each (rule T3).

Finds the rules in crates/sources/oracle/src and crates/change/cdc/src, which the macro `rule!` names with what they say when they are broken. A mutant
must fail by an assertion: many of the replay property, and those that it cannot see of a test of their own. A
survivor fails.
"""

import re
import sys

from testing.stress import mutants

ORACLE = mutants.REPOSITORY / "crates/sources/oracle"
RULE = re.compile(r'\brule!\(\s*"([^"]+)"\s*,')

# The property ends with the first history that comes out wrong, which nobody needs smaller. The others draw the
# same cases in each run, and keep none.
ENVIRONMENT = {
    "HW_SHRINKS": "0",
    "HW_SEED": "1",
    "HW_SCALE": "4",
    "PROPTEST_MAX_SHRINK_ITERS": "0",
}

REPLAY = "oracle replay::restart_delivers_the_unacknowledged_changes"
JOINED = "oracle replay::snapshot_plus_stream_equals_the_tables"

# Which test notices that a rule is broken.
KILLERS = {
    "age.limit": "lib transaction::age::tests::transactions_above_the_limit_are_discarded_oldest_first",
    "columns.withheld": "oracle replay::failures::excluded_columns_are_not_journaled_and_the_others_arrive",
    "cursor.greatest": "lib mining::advance::tests::the_mark_is_the_greatest_address_and_not_the_last",
    "cursor.inclusive": REPLAY,
    "cursor.once": "lib mining::advance::tests::a_mark_is_inclusive_until_a_row_of_its_thread_was_applied",
    "ddl.record": "oracle replay::corpus::a_truncate_is_a_record_of_the_trail",
    "dictionary.old_layout": "lib mining::tests::steps::without_a_dictionary_rows_from_before_a_ddl_stop",
    "edit.journal": "oracle replay::skipping_forward_omits_only_earlier_changes",
    "edit.passed": "oracle replay::failures::idle_database_delivers_nothing_from_before_a_set_scn",
    "edit.strands": "oracle replay::mining_again_loses_and_repeats_nothing",
    "heartbeat.open_work": REPLAY,
    "identity": "lib position::offset::tests::another_database_is_refused",
    "identity.reconnect": "lib mining::tests::steps::another_incarnation_after_a_reconnect_stops",
    "journal.empty_commit": REPLAY,
    "journal.ended": REPLAY,
    "journal.fencing": "lib transaction::tests::journal::chunk_of_an_unacknowledged_generation_is_not_used",
    "journal.generation": "lib position::progress::tests::start_increments_the_generation_and_changes_nothing_else",
    "journal.hole": "lib transaction::tests::journal::missing_chunk_stops_the_start",
    "journal.last_first": "lib transaction::tests::journal::restored_transaction_continues_its_chunk_numbers",
    "journal.mined_again": "lib transaction::tests::journal::a_chunk_whose_rows_are_mined_again_is_not_used",
    "journal.missing": "oracle replay::failures::lost_journal_stops_the_task_before_a_partial_transaction",
    "journal.one_address": "lib transaction::tests::journal::only_restored_rows_at_a_shared_address_are_skipped",
    "journal.released": "lib transaction::tests::journal::foreign_chunks_are_ignored_and_released_ones_removed",
    "journal.rows": REPLAY,
    "journal.stored": REPLAY,
    "journal.truncated": "oracle replay::real_servers::a_journal_that_lost_its_last_chunk_stops_the_commit",
    "key_change.parts": "lib delivery::tests::routing::per_table_key_change_is_three_records_covered_by_one_position",
    "late.log_end": "lib mining::tests::steps::late_row_waits_for_an_earlier_row_beyond_the_step_end",
    "late.log_start": "lib mining::tests::steps::a_late_row_of_a_quiet_thread_is_seen",
    "late.quiet_thread": "lib mining::advance::tests::idle_thread_is_marked_at_the_start_of_its_log",
    "layout.described": "oracle replay::failures::tables_are_described_before_they_have_a_change",
    "layout.skipped_ddl": "oracle replay::real_servers::a_move_to_just_after_an_added_column_continues",
    "ledger.commit": "lib position::progress::tests::commit_of_a_released_transaction_is_an_error",
    "ledger.earlier": "lib position::progress::tests::earlier_commit_with_the_key_of_a_released_transaction_passes",
    "ledger.oldest": "lib position::ledger::tests::oldest_released_transaction_is_evicted_first",
    "lob.last_row": "oracle replay::real_servers::a_rollback_to_a_savepoint_removes_exactly_one_statement",
    "lob.statement_end": "oracle replay::real_servers::a_rollback_to_a_savepoint_removes_exactly_one_statement",
    "logs.begin": "lib mining::tests::inventory::the_chosen_logs_cover_the_range_or_an_error_names_the_hole",
    "logs.hole": "lib mining::tests::steps::a_hole_in_the_logs_stops_and_is_named",
    "logs.horizon": "lib mining::tests::inventory::an_open_thread_whose_next_log_is_not_listed_bounds_the_range",
    "logs.open_thread": "lib mining::tests::steps::a_log_switch_in_progress_is_no_gap",
    "logs.purged": "lib mining::tests::inventory::the_chosen_logs_cover_the_range_or_an_error_names_the_hole",
    "objects.foreign": "oracle replay::real_servers::rows_of_a_dropped_table_stop_only_if_it_may_have_been_captured",
    "objects.gone": "lib mining::objects::tests::dropped_table_stays_captured_until_its_ddl_is_mined",
    "objects.named": "oracle replay::snapshots::rows_of_a_partition_created_without_ddl_are_captured",
    "objects.renamed": "oracle replay::corpus::a_table_that_was_renamed_before_it_was_looked_up_stops_the_task",
    "objects.root": "lib mining::objects::tests::the_root_is_never_captured",
    "objects.stale": "lib mining::objects::tests::an_exchange_of_partitions_moves_objects_between_tables",
    "objects.unnamed": "lib mining::tests::unnamed::creating_an_uncaptured_table_causes_no_replay",
    "offset.extras": "lib position::offset::tests::preserved_unknown_field_never_overrides_a_known_one",
    "offset.version": "lib position::offset_change::tests::without_a_readable_offset_the_edit_is_checked_against_the_database",
    "orphans.absent": "lib transaction::orphans::tests::reappearing_transaction_resets_its_absence",
    "orphans.mined": "lib transaction::orphans::tests::a_later_transaction_of_the_same_key_was_not_absent_before",
    "orphans.same": "lib transaction::orphans::tests::a_later_transaction_of_the_same_key_was_not_absent_before",
    "orphans.session": "lib transaction::orphans::tests::orphan_is_released_or_named_in_a_fatal_error",
    "orphans.waiting": "oracle replay::failures::orphan_with_only_a_pending_lob_change_does_not_hold_the_position",
    "position.inside": "lib position::progress::tests::each_change_carries_the_position_after_it",
    "redo.missing": "lib mining::tests::steps::missing_scn_row_stops_the_task",
    "reselect.commit": JOINED,
    "resume.inside": "lib position::progress::tests::each_change_carries_the_position_after_it",
    "resume.lob_held": REPLAY,
    "resume.lowest_address": REPLAY,
    "resume.never_back": "lib position::progress::tests::commit_without_an_address_is_ordered_after_the_applied_rows",
    "resume.open_work": REPLAY,
    "row.empty": "oracle replay::real_servers::a_row_without_a_statement_stops_unless_it_belongs_to_a_known_change",
    "signal.once": "oracle replay::snapshots::signal_snapshots_its_table_and_a_pause_survives_a_restart",
    "skip.changes": "lib position::progress::tests::restart_skips_only_the_acknowledged_part_of_a_transaction",
    "skip.earlier_commit": REPLAY,
    "skip.redo_order": REPLAY,
    "skip.reused_key": "lib position::skip::tests::without_an_address_the_scn_decides_and_a_tie_is_delivered",
    "skip.scn_tie": "lib position::skip::tests::without_an_address_the_scn_decides_and_a_tie_is_delivered",
    "skip.whole_commit": "lib position::progress::tests::earlier_commit_with_the_key_of_a_released_transaction_passes",
    "slots.earlier": "oracle replay::cases::reread_savepoint_rollback_closes_no_later_lob_change",
    "snapshot.frontier": JOINED,
    "snapshot.halved": "oracle replay::snapshots::chunk_is_halved_on_snapshot_too_old_and_fails_at_the_minimum",
    "snapshot.held": JOINED,
    "snapshot.layout": "oracle replay::snapshots::snapshot_stops_instead_of_reading_with_a_stale_layout",
    "snapshot.limit": JOINED,
    "snapshot.moved": JOINED,
    "snapshot.order": "lib snapshot::tests::a_frontier_in_another_order_is_not_used",
    "snapshot.renamed": "oracle replay::snapshots::a_table_that_is_renamed_before_it_is_read_is_read_under_its_new_name",
    "snapshot.pending": "oracle replay::snapshots::new_table_is_snapshotted_only_if_it_arrives_with_rows",
    "spill.order": "lib transaction::tests::buffer_model::the_same_changes_survive_as_in_the_model",
    "split.boundary": "lib delivery::tests::routing::trail_key_change_is_one_update_without_tombstones",
    "start.began_since": "lib mining::start_floor::tests::a_row_is_kept_whether_or_not_its_start_was_seen",
    "start.each_thread": "lib position::progress::tests::start_floor_is_removed_once_every_thread_has_a_commit",
    "start.ended": "lib mining::start_floor::tests::below_the_floor_only_open_or_later_transactions_are_kept",
    "start.floor": REPLAY,
    "start.oldest_open": "lib mining::tests::start::mining_starts_at_oldest_open_transaction_and_keeps_other_commits",
    "start.open": "lib mining::start_floor::tests::below_the_floor_only_open_or_later_transactions_are_kept",
    "statement.join": "lib mining::statement_join::tests::pieces_are_joined_and_later_rows_wait",
    "statement.unfinished": "lib mining::tests::steps::incomplete_statement_holds_back_all_later_rows",
    "step.beyond": "lib mining::tests::unnamed::unnamed_row_that_ends_a_step_is_included_in_the_replay",
    "step.cut": "lib mining::tests::steps::a_ddl_ends_the_step_and_the_objects_are_looked_up_again",
    "step.end": "lib mining::tests::steps::closed_thread_blocks_no_other_and_loses_nothing_on_reopening",
    "step.open_ddl": "lib mining::tests::steps::a_ddl_waits_until_its_transaction_has_ended",
    "step.overflow": "lib mining::stage::tests::once_there_is_a_file_smaller_rows_go_to_it_too",
    "step.whole": REPLAY,
    "stop.whole": "oracle replay::failures::commits_before_an_error_are_delivered",
    "threads.cursor": "lib position::threads::tests::each_thread_round_trips_separately",
    "threads.floor": "lib position::progress::tests::commit_before_the_resume_point_fails_only_with_several_threads",
    "threads.mark": "lib mining::advance::tests::thread_without_a_mark_is_filtered_by_scn",
    "threads.old_block": "lib position::threads::tests::stale_threads_field_from_an_older_release_is_ignored",
    "threads.one": "lib mining::tests::steps::row_of_an_unexpected_thread_stops_the_task",
    "undo.row": REPLAY,
    "undo.row_id": "lib transaction::tests::buffer_model::the_same_changes_survive_as_in_the_model",
    "undo.savepoint": REPLAY,
    "users.excluded": REPLAY,
    "xid.partial": REPLAY,
    "xid.zero": "lib mining::slots::tests::rows_without_a_transaction_pass_untouched",
    "xid.zero_start": "lib transaction::buffer::tests::invalid_transaction_id_opens_no_transaction",
    "zero_address.data": "lib mining::tests::steps::a_change_without_an_address_stops",
    "zero_address.earlier": REPLAY,
    "zero_address.mark": "lib position::progress::tests::commit_without_an_address_is_ordered_after_the_applied_rows",
    "zero_address.open_work": "lib position::resume::tests::open_work_decides_the_address_if_one_side_has_none",
    "zero_address.read_again": "lib mining::tests::each_row_once::every_row_is_applied_once_and_in_the_order_of_its_log",
    "zero_address.resume": "lib position::progress::tests::commit_without_an_address_is_not_a_resume_point",
}


def rules():
    """(name, file:line) of every rule."""
    found = []
    for path in sorted([*(ORACLE / "src").rglob("*.rs"), *(ORACLE.parent / "cdc" / "src").rglob("*.rs")]):
        code = mutants.code_of(path)
        for rule in RULE.finditer(code):
            place = f"{path.relative_to(mutants.REPOSITORY)}:{code.count(chr(10), 0, rule.start()) + 1}"
            found.append((rule[1], place))
    return found


def main():
    """Checks the names, then runs the mutants."""
    sites = rules()
    wrong = mutants.complaints(sites, KILLERS)
    if wrong:
        print("\n".join(wrong))
        return 1
    programs = mutants.build(["-p", "highwater-oracle"], "mutants", KILLERS)
    bench = mutants.Bench(ORACLE, programs, ENVIRONMENT)

    # The engine must not panic, broken or not.
    return mutants.judge(bench, sites, KILLERS, bench.is_ended_by_assertions)


if __name__ == "__main__":
    sys.exit(main())
