//! The intended differences from Apache Kafka's responses, with their reasons.
//! `internals/kafka-protocol.md` has the same table. Everything else is compared exactly.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use highwater_storage::TopicConfig;

/// An intended difference from Apache Kafka.
pub(crate) struct Exception {
    /// The title of the difference in the documentation.
    pub(crate) what: &'static str,
    pub(crate) why: &'static str,
}

pub(crate) const EXCEPTIONS: &[Exception] = &[
    Exception {
        what: "Generated identifiers",
        why: "the cluster id, topic ids, producer ids, member ids, host and port are compared by position, not by value",
    },
    Exception {
        what: "Broker-assigned timestamps",
        why: "append times and transaction marker times come from each broker's clock, so two of them may or may not share a millisecond",
    },
    Exception {
        what: "Error messages",
        why: "the message text differs; only error codes are compared",
    },
    Exception {
        what: "Order of entries",
        why: "topics, partitions, settings and resources may be in a different order in a response; Kafka guarantees no order",
    },
    Exception {
        what: "Truncated last batch",
        why: "Kafka fills a Fetch response with a partial batch that no client can use; Highwater ends the response with a complete batch and leaves the space to other partitions",
    },
    Exception {
        what: "Segment roll without an append",
        why: "Kafka rolls a segment when a batch would not fit, even if the batch is then rejected for its sequence number or is a duplicate; Highwater rolls only for batches that it appends",
    },
    Exception {
        what: "Aborted transactions after the fetched records",
        why: "Kafka also lists some aborted transactions that come after the records of a Fetch response; Highwater lists only those that overlap the records",
    },
    Exception {
        what: "Group without a protocol",
        why: "JoinGroup returns either null or an empty string when a group has no protocol; the response also has an error",
    },
    Exception {
        what: "Previous transaction still completing",
        why: "CONCURRENT_TRANSACTIONS is not a final response, so the comparison retries the request, as clients do",
    },
    Exception {
        what: "Transactional id verification",
        why: "Kafka verifies that the transactional id belongs to the producer only for a transaction's first batch in a partition; Highwater verifies every batch",
    },
    Exception {
        what: "First sequence number after a rejected batch",
        why: "from Produce version 12, a producer's first transactional batch in a partition must have sequence number 0; after a rejected batch, Kafka applies the rule of that batch's version, and Highwater applies the rule of the current request",
    },
    Exception {
        what: "Produced batch marked LogAppendTime",
        why: "when a topic recompresses such a batch, Kafka gives all its records the batch's maximum timestamp; Highwater keeps each record's timestamp",
    },
    Exception {
        what: "Producer id without an epoch",
        why: "Kafka accepts a batch with a producer id and epoch -1; no client sends one, and Highwater rejects it",
    },
    Exception {
        what: "Internal coordinator topics",
        why: "clients can change only their size and compaction timing settings, and cannot delete their records, because acknowledged state would be lost",
    },
    Exception {
        what: "Duplicate entries in a request",
        why: "where a response entry is larger than its request entry, Highwater answers a duplicate only once, to limit the response size",
    },
    Exception {
        what: "Empty transactional id",
        why: "TxnOffsetCommit rejects it, because Highwater could not check whether its transaction is open",
    },
    Exception {
        what: "Group of a rejected request",
        why: "after a fully rejected offset commit or JoinGroup, Kafka keeps an empty group until its next expiry check; Highwater creates no group",
    },
    Exception {
        what: "Unknown configuration operation",
        why: "Kafka returns UNKNOWN_SERVER_ERROR; Highwater returns INVALID_CONFIG",
    },
    Exception {
        what: "Colliding topic names in one request",
        why: "Kafka rejects topic `a_b` if `a.b` exists, but creates both if they are in the same request; Highwater rejects the second in both cases",
    },
    Exception {
        what: "Topic settings that only one broker has",
        why: "Highwater topics have the Kafka settings that apply to Highwater, plus `highwater.*`; the settings that both have are compared, including their sources",
    },
    Exception {
        what: "`file.delete.delay.ms` and `min.insync.replicas`",
        why: "Highwater deletes files immediately, and the minimum number of replicas is not configurable, so the default and the source differ",
    },
    Exception {
        what: "Broker settings",
        why: "Highwater has its own settings, and returns entries for the most commonly requested Kafka broker settings",
    },
    Exception {
        what: "Synonyms of defaults, and documentation",
        why: "Highwater returns no synonym for a setting's default, and its documentation is in the reference instead",
    },
];

/// The DescribeConfigs `config_source` value of a topic-level override.
pub(crate) const SET_FOR_TOPIC: i8 = 1;

/// Returns true if a topic setting is compared between the two brokers.
pub(crate) fn is_compared(setting: &str) -> bool {
    static KNOWN: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
        TopicConfig::default().entries().into_iter().map(|entry| entry.name).collect()
    });
    const OTHERS: [&str; 2] = ["file.delete.delay.ms", "min.insync.replicas"];
    KNOWN.contains(setting) && !setting.starts_with("highwater.") && !OTHERS.contains(&setting)
}

#[test]
fn every_exception_is_documented() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../internals/kafka-protocol.md");
    let page = std::fs::read_to_string(page).unwrap();
    for exception in EXCEPTIONS {
        let row = format!("| {} | {} |", exception.what, exception.why);
        assert!(page.contains(&row), "not in the page: {row}");
    }
}
