"""Leaves out every sync and every cut of the log, one at a time: a test must notice each (rule T3).

Finds the calls in crates/log/storage/src; one without a name (the macro `site!`) fails. A mutant must fail by an assertion
of the test named below. A survivor fails.
"""

# suite: part=mutants-log full rotates compiles

import re
import sys

from testing.stress import mutants

LOG = mutants.REPOSITORY / "crates/log/storage"

# What brings data or names to the disk, or cuts a file. `truncate` of a vector is neither.
CALL = re.compile(r"(?<!fn )\b(?:sync_data|sync_all|sync_dir|sync_parent|sync|fdatasync|fsync|set_len)\(")
SITE = re.compile(r'\bsite!\(\s*"([^"]+)"\s*,')

# Which test of which test program notices that the call is left out.
KILLERS = {
    "archive.folder": "log model::copies::deleted_segments_are_in_the_archive_after_any_power_loss",
    "aside.folder": "log model::syncs::valid_batches_are_saved_durably_before_truncation",
    "backup.begun": "log model::copies::interrupted_backup_keeps_the_previous_one_and_can_be_retried",
    "backup.folder": "log model::copies::interrupted_backup_keeps_the_previous_one_and_can_be_retried",
    "backup.topic": "log model::copies::completed_backup_survives_power_loss",
    "catalog.folder": "log model::syncs::created_topic_survives_power_loss",
    "clean_mark.folder": "log model::syncs::clean_shutdown_marker_does_not_reappear_after_power_loss",
    "closed.folder": "log model::syncs::closed_log_survives_power_loss_unchanged",
    "copied.data": "log model::copies::completed_backup_survives_power_loss",
    "copied.partition": "log model::copies::completed_backup_survives_power_loss",
    "copied.segment": "log model::copies::completed_backup_survives_power_loss",
    "cut.data": "log model::faults::a_failed_sync_poisons_until_the_partition_reopens_itself",
    "cut.folder": "log model::faults::segment_of_a_failed_roll_does_not_reappear_after_truncation",
    "directory.folder": "log model::faults::interrupted_topic_creation_or_deletion_is_cleaned_up",
    "directory.parent": "log model::syncs::parents_of_a_new_data_directory_survive_power_loss",
    "file.data": "log model::syncs::created_topic_survives_power_loss",
    "file.folder": "log model::syncs::producer_id_is_not_reused_after_power_loss",
    "finish.data": "log model::syncs::records_made_visible_by_a_roll_survive_power_loss",
    "finish.offset_index": "log model::syncs::indexes_of_a_closed_segment_survive_power_loss",
    "finish.time_index": "log model::syncs::indexes_of_a_closed_segment_survive_power_loss",
    "finish.transaction_index": "log model::syncs::aborted_transactions_of_a_closed_segment_survive_power_loss",
    "flush.data": "log model::syncs::flushed_records_survive_power_loss",
    "found_start.folder": "log model::faults::recovery_syncs_the_log_start_before_removing_segments",
    "growth_cleared.folder": "log model::growth::leftover_partition_folders_are_removed_before_their_catalog_entry",
    "index.cut": "log model::faults::partial_write_is_rolled_back",
    "index.data": "log model::syncs::indexes_of_a_closed_segment_survive_power_loss",
    "log_start.folder": "log model::syncs::interrupted_deletion_leaves_no_gap",
    "new_directory.parent": "log model::syncs::externally_created_data_directory_survives_power_loss",
    "parent.folder": "log model::syncs::created_topic_survives_power_loss",
    "partition_made.folder": "log model::faults::interrupted_topic_creation_or_deletion_is_cleaned_up",
    "place.folder": "log model::syncs::new_segment_and_its_flushed_records_survive_power_loss",
    "private.parent": "log model::copies::completed_backup_survives_power_loss",
    "probe.data": "log model::faults::a_failed_sync_poisons_until_the_partition_reopens_itself",
    "real.cut": "log recovery::torn_tail_is_truncated_after_the_last_valid_batch",
    "real.data": "log real_disk::what_was_synced_is_there",
    "real.folder": "log real_disk::what_was_synced_is_there",
    "recovered.folder": "log model::syncs::recovered_segment_and_its_flushed_records_survive_power_loss",
    "removed.folder": "log model::syncs::interrupted_truncation_leaves_no_gap",
    "restore.done": "log model::copies::restored_directory_survives_power_loss",
    "restored.partition": "log model::copies::restored_directory_survives_power_loss",
    "restored.topic": "log model::copies::interrupted_topic_restore_is_cleaned_up_and_can_be_retried",
    "segment.cut": "log model::faults::partial_write_is_rolled_back",
    "segment.data": "log model::syncs::flushed_records_survive_power_loss",
    "segment_made.folder": "log model::syncs::new_segment_and_its_flushed_records_survive_power_loss",
    "settle.copy": "log model::faults::partition_reopens_itself_after_disk_errors_at_startup",
    "settle.data": "log model::syncs::records_made_visible_by_recovery_survive_power_loss",
    "swap.folder": "log model::swaps::power_loss_during_a_pass_leaves_the_old_or_the_new_segments",
    "swap_found.folder": "log model::swaps::recovery_of_a_swap_survives_power_loss",
    "swap_seen.folder": "log model::swaps::recovery_syncs_a_swap_before_removing_the_old_segments",
    "swap_indexes.folder": "log model::swaps::power_loss_during_a_pass_leaves_the_old_or_the_new_segments",
    "topic_grown.folder": "log model::growth::adding_partitions_is_atomic_under_power_loss",
    "topic_made.folder": "log model::faults::interrupted_topic_creation_or_deletion_is_cleaned_up",
    "topic_removed.folder": "log model::faults::interrupted_topic_creation_or_deletion_is_cleaned_up",
    "torn.cut": "log recovery::torn_tail_is_truncated_after_the_last_valid_batch",
    "unclean_epoch.folder": "log model::syncs::epoch_of_an_unclean_start_is_not_reused_after_power_loss",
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
    bench = mutants.Bench(LOG, mutants.build(["--workspace"], "highwater-storage/mutants", KILLERS))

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
