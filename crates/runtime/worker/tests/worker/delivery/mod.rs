//! Delivery guarantees under crashes, a full disk and a log that has lost records.

mod crashes;
mod exactly_once;
mod full_disk;
mod generations;
mod lost_log;
mod skipped_rows;
mod task_store;
