//! Findings about an external Kafka cluster, for `highwater doctor`: the topics that the worker
//! relies on, and the brokers' clocks and disks. The embedded log has its own checks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_connector::{Finding, Retention, Routing, Severity};
use highwater_kafka_client::{Admin, KafkaError, OffsetSpec, PartitionDescription, Volume};
use jiff::Timestamp;
use tokio::time::timeout;

use crate::herder::Herder;

/// Timeout for all checks of the cluster together.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum number of connector topics that are checked.
const MAX_TOPICS: usize = 200;

/// Replicas needed to survive the loss of one broker while another restarts.
const REPLICAS: usize = 3;
/// The `min.insync.replicas` at which losing one broker loses no acknowledged write.
const IN_SYNC: i64 = 2;

/// Milliseconds by which a broker's clock may be ahead of the local clock before a warning is
/// reported. The limit exceeds the normal latency of an acknowledgement.
const CLOCK_AHEAD: i64 = 2_000;
const CLOCK_BEHIND: i64 = 30_000;

/// Percentage of free space below which a volume is reported.
const FREE_PERCENT: u64 = 10;

/// The purpose of a topic, which determines the settings that it needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum TopicPurpose {
    /// Connector configurations: compacted, with one partition.
    Configs,
    /// Offsets, statuses or connector state: compacted.
    State,
    /// A source's records.
    Records,
}

/// A topic's partitions and configuration, as the cluster reports them.
struct DescribedTopic {
    partitions: Vec<PartitionDescription>,
    config: BTreeMap<String, String>,
}

/// Runs all checks of the cluster, within a timeout.
pub(crate) async fn examine(herder: &Herder) -> Vec<Finding> {
    let admin = &herder.shared.cluster.admin;
    let checks = async {
        let mut findings = Vec::new();
        for (topic, purpose) in topics(herder) {
            match describe(admin, &topic).await {
                Ok(described) => findings.extend(of_topic(&topic, purpose, described.as_ref())),
                Err(error) => findings.push(undescribable_topic(&topic, &error)),
            }
        }
        findings.extend(of_clocks(herder).await);
        findings.extend(admin.volumes().await.unwrap_or_default().iter().filter_map(of_volume));
        findings
    };
    timeout(CHECK_TIMEOUT, checks).await.unwrap_or_else(|_| vec![slow_cluster()])
}

/// Returns the topics that the worker relies on, with their purposes.
fn topics(herder: &Herder) -> Vec<(String, TopicPurpose)> {
    let config = &herder.config;
    let mut topics = vec![
        (config.configs_topic.clone(), TopicPurpose::Configs),
        (config.offsets_topic.clone(), TopicPurpose::State),
        (config.status_topic.clone(), TopicPurpose::State),
    ];
    // The connectors' topics, each with whether it holds state.
    let mut more = BTreeSet::new();
    for plan in herder.registry.plans.others("") {
        more.extend(plan.settings.offsets_topic.clone().map(|topic| (topic, true)));
        let Some(topics) = &plan.topics else { continue };
        more.extend(topics.schema.clone().map(|topic| (topic, true)));
        more.extend(
            topics.side.iter().map(|side| (side.name.clone(), side.keeps == Retention::Newest)),
        );
        more.extend(topics.routing.named().iter().map(|topic| (topic.clone(), false)));
    }

    let own: BTreeSet<String> = topics.iter().map(|(topic, _)| topic.clone()).collect();
    let more = more.into_iter().filter(|(topic, _)| !own.contains(topic)).take(MAX_TOPICS);
    topics.extend(more.map(|(topic, is_state)| {
        (topic, if is_state { TopicPurpose::State } else { TopicPurpose::Records })
    }));
    topics
}

async fn describe(admin: &Admin, topic: &str) -> Result<Option<DescribedTopic>, KafkaError> {
    let Some(partitions) = admin.partitions(topic).await? else { return Ok(None) };
    Ok(Some(DescribedTopic { partitions, config: admin.topic_config(topic).await? }))
}

fn undescribable_topic(topic: &str, error: &KafkaError) -> Finding {
    let reason = "the topic's durability settings cannot be checked";
    let remedy = "grant the server's user permission to describe the topic and its configuration";
    Finding::new(Severity::Note, "KAFKA_TOPIC_UNSEEN", error.to_string(), reason, remedy)
        .about(format!("topic {topic}"))
}

fn slow_cluster() -> Finding {
    let what =
        format!("the cluster did not answer all requests within {} s", CHECK_TIMEOUT.as_secs());
    let reason = "the remaining checks were skipped";
    Finding::new(
        Severity::Warning,
        "KAFKA_SLOW",
        what,
        reason,
        "check the brokers' load and network",
    )
    .about("Kafka")
}

fn alter_command(topic: &str, setting: &str) -> String {
    format!(
        "kafka-configs.sh --bootstrap-server HOST:9092 --alter --topic {topic} --add-config {setting}"
    )
}

/// Returns the findings for one topic. `described` is `None` if the topic does not exist.
fn of_topic(
    topic: &str,
    purpose: TopicPurpose,
    described: Option<&DescribedTopic>,
) -> Vec<Finding> {
    let Some(DescribedTopic { partitions, config }) = described else {
        return missing_topic(topic, purpose).into_iter().collect();
    };
    [
        partition_count(topic, purpose, partitions.len()),
        policy(topic, purpose, config),
        leaders(topic, partitions),
        replicas(topic, partitions),
        in_sync(topic, config),
        unclean(topic, config),
    ]
    .into_iter()
    .flatten()
    .map(|finding| finding.about(format!("topic {topic}")))
    .collect()
}

/// Reports a missing topic. A record topic is not reported, because it is created with its first
/// record.
fn missing_topic(topic: &str, purpose: TopicPurpose) -> Option<Finding> {
    (purpose != TopicPurpose::Records).then(|| {
        let reason = "the connector state stored in this topic is lost; running connectors continue until the \
             next restart";
        let remedy = "restore the topic from a backup before restarting the server";
        Finding::new(Severity::Error, "KAFKA_TOPIC_GONE", "the topic no longer exists", reason, remedy)
            .about(format!("topic {topic}"))
    })
}

fn partition_count(topic: &str, purpose: TopicPurpose, partitions: usize) -> Option<Finding> {
    (purpose == TopicPurpose::Configs && partitions != 1).then(|| {
        let what = format!("the topic has {partitions} partitions");
        let reason = "configurations must be read in write order, which requires a single partition: after a \
             restart, an older configuration may take effect";
        let remedy = format!(
            "stop all workers, then copy the records to a compacted single-partition topic and configure that \
             topic, or recreate {topic} that way"
        );
        Finding::new(Severity::Error, "KAFKA_TOPIC_PARTITIONS", what, reason, remedy)
    })
}

fn policy(
    topic: &str,
    purpose: TopicPurpose,
    config: &BTreeMap<String, String>,
) -> Option<Finding> {
    let policy = config.get("cleanup.policy")?;
    (purpose != TopicPurpose::Records && policy != "compact").then(|| {
        let what = format!("the topic's cleanup.policy is {policy}");
        let reason =
            "retention deletes the topic's records, so configurations and offsets are lost";
        Finding::new(
            Severity::Error,
            "KAFKA_TOPIC_POLICY",
            what,
            reason,
            alter_command(topic, "cleanup.policy=compact"),
        )
    })
}

fn numbers(partitions: &[i32]) -> String {
    partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn indexes_where(
    partitions: &[PartitionDescription],
    is_wanted: fn(&PartitionDescription) -> bool,
) -> Vec<i32> {
    partitions.iter().filter(|it| is_wanted(it)).map(|it| it.index).collect()
}

fn leaders(topic: &str, partitions: &[PartitionDescription]) -> Option<Finding> {
    let leaderless = indexes_where(partitions, |it| it.leader.is_none());
    if !leaderless.is_empty() {
        let what = format!("partitions {} have no leader", numbers(&leaderless));
        let reason = "these partitions cannot be written or read";
        let remedy = "restart the brokers that host these partitions";
        return Some(Finding::new(Severity::Error, "KAFKA_TOPIC_OFFLINE", what, reason, remedy));
    }

    let out_of_sync = indexes_where(partitions, |it| it.in_sync.len() < it.replicas.len());
    (!out_of_sync.is_empty()).then(|| {
        let what = format!("replicas of partitions {} are not in sync", numbers(&out_of_sync));
        let reason = "losing another broker may block writes or lose acknowledged records";
        let remedy = format!(
            "find the affected brokers with kafka-topics.sh --bootstrap-server HOST:9092 --describe --topic \
             {topic} and restart them"
        );
        Finding::new(Severity::Warning, "KAFKA_TOPIC_OUT_OF_SYNC", what, reason, remedy)
    })
}

fn replicas(topic: &str, partitions: &[PartitionDescription]) -> Option<Finding> {
    let least = partitions.iter().map(|it| it.replicas.len()).min()?;
    (least < REPLICAS).then(|| {
        let what = match least {
            1 => "the topic has one replica".to_owned(),
            least => format!("the topic has {least} replicas"),
        };
        let reason = "with fewer than 3 replicas, losing a broker loses the topic or blocks writes";
        let remedy = format!(
            "reassign {topic} to three brokers with kafka-reassign-partitions.sh; set \
             default.replication.factor=3 for new topics"
        );
        Finding::new(Severity::Warning, "KAFKA_TOPIC_REPLICAS", what, reason, remedy)
    })
}

fn in_sync(topic: &str, config: &BTreeMap<String, String>) -> Option<Finding> {
    let least: i64 = config.get("min.insync.replicas")?.parse().ok()?;
    (least < IN_SYNC).then(|| {
        let what = format!("the topic's min.insync.replicas is {least}");
        let reason = "a write can be acknowledged by a single broker and lost with that broker: a stored \
             offset may then cover records that no longer exist";
        Finding::new(
            Severity::Warning,
            "KAFKA_TOPIC_MIN_IN_SYNC",
            what,
            reason,
            alter_command(topic, "min.insync.replicas=2"),
        )
    })
}

fn unclean(topic: &str, config: &BTreeMap<String, String>) -> Option<Finding> {
    let allowed = config.get("unclean.leader.election.enable")? == "true";
    allowed.then(|| {
        let reason =
            "a broker that lacks acknowledged records can become leader, and those records are then lost";
        Finding::new(
            Severity::Warning,
            "KAFKA_TOPIC_UNCLEAN_ELECTION",
            "the topic's unclean.leader.election.enable is true",
            reason,
            alter_command(topic, "unclean.leader.election.enable=false"),
        )
    })
}

/// Checks for skew between the brokers' clocks and the local clock.
///
/// For each trail (a source's single change topic), compares the broker's timestamp of the newest
/// record with the local time at which that record was acknowledged.
async fn of_clocks(herder: &Herder) -> Option<Finding> {
    let mut worst: Option<(i64, String)> = None;
    for plan in herder.registry.plans.others("") {
        let Some(Routing::Trail(topic)) = plan.topics.as_ref().map(|topics| &topics.routing) else {
            continue;
        };
        let reader = &herder.shared.cluster.reader;
        let Ok(Some(newest)) = reader.list_offset(topic, 0, OffsetSpec::MaxTimestamp).await else {
            continue;
        };
        let acknowledged_at =
            herder.shared.meters.of(&plan.name, 0).and_then(|it| it.last_record.get());
        let skew = clock_skew(newest.timestamp, acknowledged_at, Timestamp::now().as_millisecond());
        if let Some(skew) =
            skew.filter(|skew| worst.as_ref().is_none_or(|it| skew.abs() > it.0.abs()))
        {
            worst = Some((skew, topic.clone()));
        }
    }
    worst.map(|(skew, topic)| clock(skew, &topic))
}

/// Returns how many milliseconds the broker's clock is ahead of the local clock (negative if
/// behind), or `None` if the skew is acceptable. `appended` is the broker's timestamp of a record,
/// and `acknowledged_at` is the local time of its acknowledgement.
fn clock_skew(appended: i64, acknowledged_at: Option<i64>, now: i64) -> Option<i64> {
    if appended < 0 {
        return None;
    }
    if appended - now > CLOCK_AHEAD {
        return Some(appended - now);
    }
    let behind = acknowledged_at? - appended;
    (behind > CLOCK_BEHIND).then_some(-behind)
}

fn clock(skew: i64, topic: &str) -> Finding {
    let seconds = skew.unsigned_abs() as f64 / 1e3;
    let side = if skew > 0 { "ahead of" } else { "behind" };
    let what = format!(
        "the broker's clock is {seconds:.1} s {side} this machine's, measured on topic {topic}"
    );
    let reason =
        "retention uses the brokers' clocks, but lag and status times use this machine's clock";
    let remedy = "run chronyc tracking on the brokers and on this machine, and synchronize all of them to one \
         time source";
    Finding::new(Severity::Warning, "KAFKA_CLOCK", what, reason, remedy).about("Kafka")
}

fn of_volume(volume: &Volume) -> Option<Finding> {
    let Volume { broker, folder, total, free } = volume;
    let is_low = *total > 0 && free.saturating_mul(100) < total.saturating_mul(FREE_PERCENT);
    is_low.then(|| {
        let what = format!("{free} of {total} bytes are free under {folder}");
        let reason = "a broker whose disk is full stops, and nothing is captured";
        let remedy =
            "free disk space, or reduce the retention of the largest topics: highwater topic list";
        Finding::new(Severity::Warning, "KAFKA_DISK_SHORT", what, reason, remedy)
            .about(format!("broker {broker}"))
    })
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use super::*;
    use crate::test_support::properties;

    fn partition(
        index: i32,
        leader: Option<i32>,
        replicas: usize,
        in_sync: usize,
    ) -> PartitionDescription {
        let brokers = |count: usize| (0..count).filter_map(|it| i32::try_from(it).ok()).collect();
        PartitionDescription {
            index,
            leader,
            leader_epoch: None,
            replicas: brokers(replicas),
            in_sync: brokers(in_sync),
        }
    }

    fn codes(
        purpose: TopicPurpose,
        partitions: Vec<PartitionDescription>,
        config: &[(&str, &str)],
    ) -> Vec<Cow<'static, str>> {
        let described = DescribedTopic { partitions, config: properties(config) };
        let found = of_topic("t", purpose, Some(&described));
        assert!(found.iter().all(|finding| finding.subject == "topic t"));
        found.into_iter().map(|finding| finding.code).collect()
    }

    const GOOD: [(&str, &str); 3] = [
        ("cleanup.policy", "compact"),
        ("min.insync.replicas", "2"),
        ("unclean.leader.election.enable", "false"),
    ];

    #[test]
    fn well_configured_topic_has_no_findings() {
        for purpose in [TopicPurpose::Configs, TopicPurpose::State, TopicPurpose::Records] {
            assert_eq!(codes(purpose, vec![partition(0, Some(1), 3, 3)], &GOOD), [""; 0]);
        }
    }

    #[test]
    fn each_topic_problem_has_its_own_code() {
        let one = |replicas, in_sync| vec![partition(0, Some(1), replicas, in_sync)];
        let with = |key: &'static str, value: &'static str| {
            GOOD.map(|(known, good)| (known, if known == key { value } else { good }))
        };
        let two = vec![partition(0, Some(1), 3, 3), partition(1, Some(1), 3, 3)];
        assert_eq!(codes(TopicPurpose::Configs, two.clone(), &GOOD), ["KAFKA_TOPIC_PARTITIONS"]);
        assert_eq!(codes(TopicPurpose::State, two, &GOOD), [""; 0]);
        let deletes = with("cleanup.policy", "delete");
        assert_eq!(codes(TopicPurpose::State, one(3, 3), &deletes), ["KAFKA_TOPIC_POLICY"]);
        assert_eq!(
            codes(TopicPurpose::State, one(3, 3), &with("cleanup.policy", "compact,delete")),
            ["KAFKA_TOPIC_POLICY"]
        );
        assert_eq!(codes(TopicPurpose::Records, one(3, 3), &deletes), [""; 0]);
        assert_eq!(codes(TopicPurpose::State, one(2, 2), &GOOD), ["KAFKA_TOPIC_REPLICAS"]);
        assert_eq!(codes(TopicPurpose::State, one(3, 2), &GOOD), ["KAFKA_TOPIC_OUT_OF_SYNC"]);
        let leaderless = vec![partition(0, None, 3, 0)];
        assert_eq!(codes(TopicPurpose::State, leaderless, &GOOD), ["KAFKA_TOPIC_OFFLINE"]);
        assert_eq!(
            codes(TopicPurpose::State, one(3, 3), &with("min.insync.replicas", "1")),
            ["KAFKA_TOPIC_MIN_IN_SYNC"]
        );
        let unclean = with("unclean.leader.election.enable", "true");
        assert_eq!(
            codes(TopicPurpose::Records, one(3, 3), &unclean),
            ["KAFKA_TOPIC_UNCLEAN_ELECTION"]
        );
        // Settings that the cluster does not report are not checked.
        assert_eq!(codes(TopicPurpose::State, one(3, 3), &[]), [""; 0]);
    }

    #[test]
    fn missing_topic_is_an_error_unless_it_holds_records() {
        let code = |purpose| of_topic("t", purpose, None).pop().map(|it| (it.code, it.severity));
        assert_eq!(code(TopicPurpose::Configs), Some(("KAFKA_TOPIC_GONE".into(), Severity::Error)));
        assert_eq!(code(TopicPurpose::Records), None);
    }

    #[test]
    fn clock_skew_is_reported_only_beyond_the_limits() {
        let now = 1_000_000_000;
        for (appended, heard, off) in [
            (now, Some(now), None),
            (now + 2_000, None, None),
            (now + 2_001, None, Some(2_001)),
            (now - 3_600_000, None, None),
            (now - 3_600_000, Some(now - 3_600_000 + 5), None),
            (now - 3_600_000, Some(now - 3_600_000 + 30_000), None),
            (now - 3_600_000, Some(now), Some(-3_600_000)),
            (-1, Some(now), None),
        ] {
            assert_eq!(clock_skew(appended, heard, now), off, "{appended} {heard:?}");
        }
        assert!(clock(-90_500, "t").what.contains("90.5 s behind"), "{}", clock(-90_500, "t").what);
    }

    #[test]
    fn volume_with_less_than_ten_percent_free_is_reported() {
        let found = |total, free| {
            let volume =
                Volume { broker: "a:9092".to_owned(), folder: "/kafka".to_owned(), total, free };
            of_volume(&volume).map(|finding| finding.subject)
        };
        assert_eq!((found(1_000, 100), found(0, 0)), (None, None));
        assert_eq!(found(1_000, 99), Some("broker a:9092".to_owned()));
        assert_eq!(found(u64::MAX, 1), Some("broker a:9092".to_owned()));
    }
}
