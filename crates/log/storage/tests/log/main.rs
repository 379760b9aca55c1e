//! Tests of the log, on the real file system and on a simulated one that loses unsynced data.

#![allow(unreachable_pub, clippy::print_stdout, clippy::unwrap_used, reason = "tests")]

mod append;
mod backup;
mod compacted_transactions;
mod compaction;
mod dump_log;
mod formats;
mod group_commit;
mod half_copied;
mod holds;
mod list_offsets;
mod model;
mod real_disk;
mod recovery;
mod recovery_point;
mod retention;
mod slice;
mod support;
mod transactions;
