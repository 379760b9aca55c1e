//! Transaction metrics, reported through the `metrics` facade.

use metrics::{counter, describe_counter, describe_gauge, gauge};

use super::metadata::TransactionResult;

/// Registers the descriptions of the transaction metrics.
pub(crate) fn describe() {
    describe_gauge!(
        "highwater_kafka_transactions_open",
        "Transactions that are open or whose markers are not yet written to every partition"
    );
    describe_gauge!("highwater_kafka_transactional_ids", "Known transactional ids");
    describe_counter!(
        "highwater_kafka_transactions_ended_total",
        "Completed transactions, by outcome: commit, abort, timeout (open for too long), or fenced (a new \
         producer took over the transactional id)"
    );
}

/// Updates the gauge of open transactions after a state change.
pub(super) fn update_open_gauge(was_open: bool, is_open: bool) {
    match (was_open, is_open) {
        (false, true) => gauge!("highwater_kafka_transactions_open").increment(1.0),
        (true, false) => gauge!("highwater_kafka_transactions_open").decrement(1.0),
        _ => {}
    }
}

/// Sets the gauge of transactional ids.
pub(super) fn ids(count: usize) {
    #[allow(clippy::cast_precision_loss, reason = "there are far fewer than 2^52")]
    gauge!("highwater_kafka_transactional_ids").set(count as f64);
}

/// Counts a transaction that its producer committed or aborted.
pub(crate) fn ended(result: TransactionResult) {
    count(match result {
        TransactionResult::Commit => "commit",
        TransactionResult::Abort => "abort",
    });
}

/// Counts a transaction that timed out.
pub(super) fn timed_out() {
    count("timeout");
}

/// Counts a transaction that was aborted because a new producer took its transactional id.
pub(crate) fn fenced() {
    count("fenced");
}

fn count(how: &'static str) {
    counter!("highwater_kafka_transactions_ended_total", "how" => how).increment(1);
}
