#!/usr/bin/env python3
"""Leaves out every sync and every cut of the log, one at a time: a test must notice each (rule T3).

Finds the calls in crates/log/src; one without a name (the macro `site!`) fails. A mutant must fail by an assertion
of the test named below. A survivor fails.
"""

import re
import sys

import mutants

LOG = mutants.REPOSITORY / "crates" / "log"

# What brings data or names to the disk, or cuts a file. `truncate` of a vector is neither.
CALL = re.compile(r"(?<!fn )\b(?:sync_data|sync_all|sync_dir|sync_parent|sync|fdatasync|fsync|set_len)\(")
SITE = re.compile(r'\bsite!\(\s*"([^"]+)"\s*,')

# Which test of which test program notices that the call is left out.
KILLERS = {
    "archive.folder": "log model::copies::what_retention_removed_is_in_the_archive_whenever_the_power_goes",
    "aside.folder": "log model::syncs::what_is_cut_with_batches_behind_it_is_kept_aside_before_it_goes",
    "backup.begun": "log model::copies::an_interrupted_backup_leaves_the_one_before_and_goes_on",
    "backup.folder": "log model::copies::an_interrupted_backup_leaves_the_one_before_and_goes_on",
    "backup.topic": "log model::copies::a_backup_is_there_once_it_is_done",
    "catalog.folder": "log model::syncs::a_topic_is_there_once_it_was_made",
    "clean_mark.folder": "log model::syncs::a_mark_of_a_clean_end_does_not_come_back",
    "closed.folder": "log model::syncs::a_closed_log_is_on_disk_whole",
    "copied.data": "log model::copies::a_backup_is_there_once_it_is_done",
    "copied.partition": "log model::copies::a_backup_is_there_once_it_is_done",
    "copied.segment": "log model::copies::a_backup_is_there_once_it_is_done",
    "cut.data": "log model::faults::a_failed_sync_poisons_until_the_partition_reopens_itself",
    "cut.folder": "log model::faults::a_segment_of_a_failed_roll_does_not_come_back_behind_a_cut",
    "directory.folder": "log model::faults::a_topic_that_was_half_made_or_half_removed_is_gone_after_the_start",
    "directory.parent": "log model::syncs::the_folders_above_a_new_one_are_there",
    "file.data": "log model::syncs::a_topic_is_there_once_it_was_made",
    "file.folder": "log model::syncs::a_producer_id_is_given_once",
    "finish.data": "log model::syncs::what_a_roll_shows_is_there",
    "finish.offset_index": "log model::syncs::the_indexes_of_a_closed_segment_are_there",
    "finish.time_index": "log model::syncs::the_indexes_of_a_closed_segment_are_there",
    "finish.transaction_index": "log model::syncs::the_aborted_transactions_of_a_closed_segment_are_there",
    "flush.data": "log model::syncs::what_was_flushed_is_there",
    "found_start.folder": "log model::faults::a_log_start_from_the_page_cache_is_safe_before_segments_go",
    "growth_cleared.folder": "log model::growth::what_is_left_of_new_partitions_is_cleared_away_before_it_is_forgotten",
    "index.cut": "log model::faults::a_write_that_fails_half_way_is_taken_back",
    "index.data": "log model::syncs::the_indexes_of_a_closed_segment_are_there",
    "log_start.folder": "log model::syncs::an_interrupted_deletion_leaves_no_hole",
    "new_directory.parent": "log model::syncs::a_folder_that_was_made_for_the_log_is_there",
    "parent.folder": "log model::syncs::a_topic_is_there_once_it_was_made",
    "partition_made.folder": "log model::faults::a_topic_that_was_half_made_or_half_removed_is_gone_after_the_start",
    "place.folder": "log model::syncs::a_new_segment_is_there_with_what_was_flushed_into_it",
    "private.parent": "log model::copies::a_backup_is_there_once_it_is_done",
    "probe.data": "log model::faults::a_failed_sync_poisons_until_the_partition_reopens_itself",
    "real.cut": "log recovery::a_torn_end_is_cut_behind_the_last_whole_batch",
    "real.data": "log real_disk::what_was_synced_is_there",
    "real.folder": "log real_disk::what_was_synced_is_there",
    "recovered.folder": "log model::syncs::a_segment_found_at_start_is_there_with_what_was_flushed_into_it",
    "removed.folder": "log model::syncs::an_interrupted_cut_leaves_no_hole",
    "restore.done": "log model::copies::a_restored_folder_is_there_once_it_is_done",
    "restored.partition": "log model::copies::a_restored_folder_is_there_once_it_is_done",
    "restored.topic": "log model::copies::a_topic_whose_restore_was_interrupted_is_gone_and_can_come_again",
    "segment.cut": "log model::faults::a_write_that_fails_half_way_is_taken_back",
    "segment.data": "log model::syncs::what_was_flushed_is_there",
    "segment_made.folder": "log model::syncs::a_new_segment_is_there_with_what_was_flushed_into_it",
    "settle.copy": "log model::faults::a_partition_that_the_disk_refused_at_start_comes_back_by_itself",
    "settle.data": "log model::syncs::what_a_start_shows_is_there",
    "swap.folder": "log model::swaps::a_pass_that_the_power_ends_leaves_the_old_or_the_new",
    "swap_found.folder": "log model::swaps::a_start_that_ends_a_swap_may_be_interrupted_as_well",
    "swap_seen.folder": "log model::swaps::a_start_after_a_kill_removes_nothing_before_what_replaces_it_is_safe",
    "swap_indexes.folder": "log model::swaps::a_pass_that_the_power_ends_leaves_the_old_or_the_new",
    "topic_grown.folder": "log model::growth::a_topic_that_was_half_grown_has_what_it_had_or_all",
    "topic_made.folder": "log model::faults::a_topic_that_was_half_made_or_half_removed_is_gone_after_the_start",
    "topic_removed.folder": "log model::faults::a_topic_that_was_half_made_or_half_removed_is_gone_after_the_start",
    "torn.cut": "log recovery::a_torn_end_is_cut_behind_the_last_whole_batch",
    "unclean_epoch.folder": "log model::syncs::an_epoch_of_an_unclean_start_is_given_once",
}


def macro_end(code, start):
    """The position behind the parenthesis that closes the one at `start`."""
    depth = 0
    for position in range(start, len(code)):
        depth += {"(": 1, ")": -1}.get(code[position], 0)
        if depth == 0:
            return position + 1
    raise ValueError("a parenthesis is never closed")


def call_sites():
    """(name, file:line) of every call; the name is None where there is none."""
    found = []
    for path in sorted((LOG / "src").rglob("*.rs")):
        code = mutants.code_of(path)
        spans = [(site.start(), macro_end(code, code.index("(", site.start())), site[1]) for site in SITE.finditer(code)]
        for call in CALL.finditer(code):
            names = [name for start, end, name in spans if start < call.start() < end]
            place = f"{path.relative_to(mutants.REPOSITORY)}:{code.count(chr(10), 0, call.start()) + 1}"
            found.append((names[0] if names else None, place))
    return found


def main():
    """Checks the names, then runs the mutants."""
    sites = call_sites()
    wrong = mutants.complaints(sites, KILLERS)
    if wrong:
        print("\n".join(wrong))
        return 1
    # As for the whole workspace, so that what `make test` has built is not built again.
    bench = mutants.Bench(LOG, mutants.build(["--workspace"], "highwater-log/mutants", KILLERS))

    def is_killed(killer, result):
        """Whether the test failed, and by an assertion of its own."""
        panic = bench.panic(killer, result[1])
        if result[0] != 101 or not panic or "tests" not in panic[0].parts:
            return False
        line = panic[0].read_text().splitlines()[panic[1] - 1]
        return line.strip().startswith("assert")

    return mutants.judge(bench, sites, KILLERS, is_killed, {"call_sites": len(sites)})


if __name__ == "__main__":
    sys.exit(main())
