//! The `highwater topic` commands, which work on any Kafka cluster.

pub(super) mod brokers;
mod change;
mod read;

use std::collections::HashMap;

use futures_util::{StreamExt, stream};
use highwater_kafka_client::{
    KafkaError, ListedOffset, OffsetSpec, PartitionDescription, ReadRecord, TopicDescription,
    TopicSetting, Watermarks,
};
use highwater_pipeline_traits::cluster::{Cluster, failure, offset_spec, time_text};
use highwater_pipeline_traits::error::CommandError;
use highwater_storage::HOLD_PREFIX;
use serde_json::{Value, json};

use super::args::{Cli, TopicArguments, TopicCommand};
use super::backup;
use crate::output::{self, Output, Report};

/// Maximum number of concurrent requests to the cluster.
const MAX_CONCURRENT_REQUESTS: usize = 16;

const HEADINGS: [&str; 4] = ["NAME", "PARTITIONS", "BYTES", "RECORDS AT MOST"];

/// Topic setting of the embedded log that names the connector that writes the topic.
const OWNER: &str = "highwater.owner";

const HINT: &str = "connectors create the topics that they write to; create others with `highwater topic create NAME`";

/// Topic of the connectors' configurations.
const CONFIGS: &str = "highwater.configs";

pub(crate) async fn run(cli: &Cli, arguments: &TopicArguments) -> Result<(), CommandError> {
    if let TopicCommand::Restore(command) = &arguments.command {
        return Ok(backup::restore_topic(cli, command).await?.print(cli.output)?);
    }

    let cluster = brokers::connect(cli, arguments).await?;
    let report = match &arguments.command {
        TopicCommand::Create(command) => change::create(&cluster, command).await,
        TopicCommand::List { internal } => list(&cluster, *internal).await,
        TopicCommand::Show { topic } => show(&cluster, topic).await,
        TopicCommand::Read(read) => return read::run(&cluster, cli.output, read).await,
        TopicCommand::Offsets { topic, spec } => {
            let spec = offset_spec("--spec", spec)?;
            return offsets(&cluster, cli.output, topic, spec).await;
        }
        TopicCommand::Set { topic, settings, unset } => {
            change::set(&cluster, topic, settings, unset).await
        }
        // Handled above, because the Kafka protocol has no restore request.
        TopicCommand::Restore(_) => return Ok(()),
        TopicCommand::Delete(command) => change::delete(&cluster, command).await,
        TopicCommand::Hold(command) => change::hold(&cluster, command).await,
        TopicCommand::Release { topic, name } => change::release(&cluster, topic, name).await,
    };
    Ok(report?.print(cli.output)?)
}

async fn list(cluster: &Cluster, internal: bool) -> Result<Report, CommandError> {
    let mut topics = cluster.admin.topics().await?;
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let hidden = topics.iter().filter(|topic| is_internal(topic)).count();
    topics.retain(|topic| internal || !is_internal(topic));
    let record_count: Vec<Option<i64>> = stream::iter(&topics)
        .map(|topic| estimate_records(cluster, topic))
        .buffered(MAX_CONCURRENT_REQUESTS)
        .collect()
        .await;
    // Not every cluster reports sizes, and not to every user. The other columns are still useful.
    let sizes = cluster.admin.topic_sizes().await.ok();
    let size = |name: &str| Some(sizes.as_ref()?.get(name).copied().unwrap_or(0));
    let described = topics
        .iter()
        .zip(&record_count)
        .map(|(topic, record_count)| (topic, *record_count, size(&topic.name)));
    let document = described
        .clone()
        .map(|(topic, record_count, bytes)| listed(topic, record_count, bytes))
        .collect();
    let rows: Vec<Vec<String>> =
        described.map(|(topic, record_count, bytes)| row(topic, record_count, bytes)).collect();
    let empty = match hidden {
        0 => format!("no topics; {HINT}"),
        _ => format!("no topics except {hidden} internal ones (--internal shows them); {HINT}"),
    };
    Ok(Report::new(document, output::table(&HEADINGS, &rows, &empty)))
}

/// Returns true for an internal topic of a server or of the cluster.
pub(crate) fn is_internal(topic: &TopicDescription) -> bool {
    topic.internal || topic.name.starts_with("highwater.") || topic.name.starts_with("__")
}

/// Estimates a topic's record count as the sum of its partitions' offset ranges. Compaction and
/// aborted transactions make the estimate too high. Returns `None` if a partition is unavailable.
async fn estimate_records(cluster: &Cluster, topic: &TopicDescription) -> Option<i64> {
    let mut record_count = 0_i64;
    for partition in 0..topic.partitions {
        let list_offset = |spec| cluster.reader.list_offset(&topic.name, partition, spec);
        let start = list_offset(OffsetSpec::Earliest).await;
        let end = list_offset(OffsetSpec::Latest).await;
        let start = start.ok().flatten()?;
        let end = end.ok().flatten()?;
        record_count = record_count.saturating_add(end.offset - start.offset);
    }
    Some(record_count)
}

fn listed(topic: &TopicDescription, record_count: Option<i64>, bytes: Option<u64>) -> Value {
    json!({
        "name": topic.name,
        "id": topic.id.to_string(),
        "partitions": topic.partitions,
        "internal": is_internal(topic),
        "bytes": bytes.map(|bytes| bytes.to_string()),
        "records_at_most": record_count.map(|record_count| record_count.to_string()),
    })
}

fn row(topic: &TopicDescription, record_count: Option<i64>, bytes: Option<u64>) -> Vec<String> {
    let or_unknown = |number: Option<String>| number.unwrap_or_else(|| "unknown".to_owned());
    let bytes = bytes.map(|bytes| bytes.to_string());
    let record_count = record_count.map(|record_count| record_count.to_string());
    vec![
        topic.name.clone(),
        topic.partitions.to_string(),
        or_unknown(bytes),
        or_unknown(record_count),
    ]
}

/// Returns a partition's watermarks, or `None` if its latest offset is unavailable.
async fn fetch_watermarks(
    cluster: &Cluster,
    topic: &str,
    partition: i32,
) -> Result<Option<Watermarks>, KafkaError> {
    let reader = &cluster.reader;
    let Some(latest) = reader.list_offset(topic, partition, OffsetSpec::Latest).await? else {
        return Ok(None);
    };
    let fetched = reader.fetch(topic, partition, latest.offset, 1).await?;
    Ok(Some(fetched.watermarks))
}

/// The data that `topic show` prints.
struct TopicDetails<'a> {
    topic: &'a str,
    id: String,
    owner: Option<String>,
    settings: Vec<TopicSetting>,
    partitions: Vec<(PartitionDescription, Option<Watermarks>)>,
}

async fn show(cluster: &Cluster, topic: &str) -> Result<Report, CommandError> {
    let partitions = cluster.partitions(topic).await?;
    let settings = cluster.admin.topic_settings(topic).await?;
    let described = cluster.admin.describe_topic(topic).await?;
    let watermarks: Vec<Option<Watermarks>> = stream::iter(&partitions)
        .map(|partition| fetch_watermarks(cluster, topic, partition.index))
        .buffered(MAX_CONCURRENT_REQUESTS)
        .map(|watermarks| watermarks.ok().flatten())
        .collect()
        .await;
    let shown = TopicDetails {
        topic,
        id: described.map(|topic| topic.id.to_string()).unwrap_or_default(),
        owner: owner(cluster, topic, &settings).await,
        settings,
        partitions: partitions.into_iter().zip(watermarks).collect(),
    };
    Ok(Report::new(shown.json(), shown.text()))
}

impl TopicDetails<'_> {
    fn json(&self) -> Value {
        let settings = self.settings.iter().map(|TopicSetting { name, value, own }| {
            json!({"name": name, "value": value, "set_on_topic": own})
        });
        let partitions = self.partitions.iter().map(|(partition, watermarks)| {
            json!({
                "partition": partition.index,
                "leader": partition.leader,
                "leader_epoch": partition.leader_epoch,
                "replicas": partition.replicas,
                "in_sync": partition.in_sync,
                "log_start": watermarks.map(|watermarks| watermarks.log_start.to_string()),
                "high_watermark": watermarks.map(|watermarks| watermarks.high_watermark.to_string()),
                "last_stable": watermarks.map(|watermarks| watermarks.last_stable.to_string()),
            })
        });
        json!({
            "topic": self.topic,
            "id": self.id,
            "connector": self.owner,
            "settings": settings.collect::<Vec<_>>(),
            "partitions": partitions.collect::<Vec<_>>(),
        })
    }

    fn text(&self) -> String {
        let mut facts = vec![("topic", self.topic.to_owned()), ("id", self.id.clone())];
        facts.extend(self.owner.as_ref().map(|owner| ("written by", format!("connector {owner}"))));
        for TopicSetting { name, value, .. } in self.settings.iter().filter(|setting| setting.own) {
            let value = value.as_deref().unwrap_or("(hidden)");
            match name.strip_prefix(HOLD_PREFIX) {
                Some(hold) => facts.push(("hold", format!("{hold}: {value}"))),
                None => facts.push(("setting", format!("{name} = {value}"))),
            }
        }
        let others = self.settings.iter().filter(|setting| !setting.own).count();
        facts.push(("defaults", format!("{others} more settings; --output json shows them")));
        let headings = ["PARTITION", "LEADER", "EPOCH", "START", "END", "LAST STABLE", "IN SYNC"];
        let rows: Vec<Vec<String>> = self
            .partitions
            .iter()
            .map(|(partition, watermarks)| partition_row(partition, *watermarks))
            .collect();
        format!("{}\n{}", output::facts(&facts), output::columns(&headings, &rows))
    }
}

fn partition_row(partition: &PartitionDescription, watermarks: Option<Watermarks>) -> Vec<String> {
    let number = |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |n| n.to_string());
    vec![
        partition.index.to_string(),
        number(partition.leader.map(i64::from)),
        number(partition.leader_epoch.map(i64::from)),
        number(watermarks.map(|watermarks| watermarks.log_start)),
        number(watermarks.map(|watermarks| watermarks.high_watermark)),
        number(watermarks.map(|watermarks| watermarks.last_stable)),
        format!("{} of {}", partition.in_sync.len(), partition.replicas.len()),
    ]
}

/// Returns the connector that writes a trail or a per-table topic. Uses the topic's
/// `highwater.owner` setting. Without that setting, as on Apache Kafka, searches the connector
/// configurations stored in the same cluster.
pub(crate) async fn owner(
    cluster: &Cluster,
    topic: &str,
    settings: &[TopicSetting],
) -> Option<String> {
    if let Some(owner) = stated_owner(settings) {
        return Some(owner);
    }

    cluster.admin.describe_topic(CONFIGS).await.ok()??;
    let mut prefixes = HashMap::new();
    let mut track_prefix = |record: ReadRecord| {
        if let Some((name, prefix)) = prefix(&record) {
            match prefix {
                Some(prefix) => drop(prefixes.insert(name, prefix)),
                None => drop(prefixes.remove(&name)),
            }
        }
    };
    cluster.reader.read_all(CONFIGS, 0, &mut track_prefix).await.ok()?;
    let writers = prefixes.into_iter().filter(|(_, prefix)| is_under_prefix(prefix, topic));
    // If several prefixes match, the longest one wins.
    writers.max_by_key(|(_, prefix)| prefix.len()).map(|(name, _)| name)
}

fn stated_owner(settings: &[TopicSetting]) -> Option<String> {
    let stated = settings.iter().find(|setting| setting.name == OWNER)?;
    stated.value.clone().filter(|owner| !owner.is_empty())
}

/// Extracts the connector name and `topic.prefix` from a record of the configs topic. The prefix is
/// `None` for a deleted connector.
fn prefix(record: &ReadRecord) -> Option<(String, Option<String>)> {
    let key = std::str::from_utf8(record.key.as_deref()?).ok()?;
    let name = key.strip_prefix("connector-")?.to_owned();
    let value = record.value.as_deref().unwrap_or_default();
    let value: Value = serde_json::from_slice(value).unwrap_or_default();
    Some((name, value["properties"]["topic.prefix"].as_str().map(str::to_owned)))
}

fn is_under_prefix(prefix: &str, topic: &str) -> bool {
    topic == prefix || topic.strip_prefix(prefix).is_some_and(|rest| rest.starts_with('.'))
}

async fn offsets(
    cluster: &Cluster,
    output: Output,
    topic: &str,
    spec: OffsetSpec,
) -> Result<(), CommandError> {
    let partitions = cluster.partitions(topic).await?;
    let found: Vec<OffsetLookup> = stream::iter(&partitions)
        .map(async |partition| {
            let found = cluster.reader.list_offset(topic, partition.index, spec).await;
            (partition.index, found)
        })
        .buffered(MAX_CONCURRENT_REQUESTS)
        .collect()
        .await;
    let document = found.iter().map(found_json).collect();
    let rows: Vec<Vec<String>> = found.iter().filter_map(found_row).collect();
    let text = output::columns(&["PARTITION", "OFFSET", "TIMESTAMP"], &rows);
    output::result(output, &document, &text)?;
    fail_if_any_failed(&found)
}

/// A partition index and the result of its offset lookup.
type OffsetLookup = (i32, Result<Option<ListedOffset>, KafkaError>);

/// Fails if the offset lookup of any partition failed, and names those partitions. Call it after
/// printing the successful lookups (KIP-734).
fn fail_if_any_failed(found: &[OffsetLookup]) -> Result<(), CommandError> {
    let failed =
        |(partition, found): &OffsetLookup| Some((*partition, found.as_ref().err()?.clone()));
    let failed: Vec<(i32, KafkaError)> = found.iter().filter_map(failed).collect();
    let Some((_, first)) = failed.first() else { return Ok(()) };
    let partitions: Vec<String> = failed.iter().map(|(index, _)| index.to_string()).collect();
    let mut failure = failure(first);
    if found.len() > 1 {
        failure.what = format!("partition {}: {first}", partitions.join(", "));
    }
    Err(failure)
}

/// Formats the timestamp of a listed offset. The earliest and latest offsets have none.
fn time_of(found: Option<ListedOffset>) -> Option<String> {
    found.map(|found| found.timestamp).filter(|time| *time >= 0).map(time_text)
}

fn found_json((partition, found): &OffsetLookup) -> Value {
    let listed = found.as_ref().ok().copied().flatten();
    let mut document = json!({
        "partition": partition,
        "offset": listed.map(|found| found.offset.to_string()),
        "timestamp": time_of(listed),
        "leader_epoch": listed.and_then(|found| found.leader_epoch),
    });
    if let Err(error) = found {
        document["error"] = json!({"code": highwater_pipeline_traits::cluster::code(error), "what": error.to_string()});
    }
    document
}

fn found_row((partition, found): &OffsetLookup) -> Option<Vec<String>> {
    let found = found.as_ref().ok().copied()?;
    let offset = found.map_or_else(|| "no record".to_owned(), |found| found.offset.to_string());
    Some(vec![partition.to_string(), offset, time_of(found).unwrap_or_else(|| "-".to_owned())])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_is_read_from_the_topic_setting() {
        let setting = |name: &str, value: &str| TopicSetting {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            own: true,
        };
        let others = setting("cleanup.policy", "delete");
        let stated = |owner| stated_owner(&[others.clone(), setting("highwater.owner", owner)]);
        assert_eq!(stated("shop"), Some("shop".to_owned()));
        assert_eq!(stated(""), None);
        assert_eq!(stated_owner(std::slice::from_ref(&others)), None);
    }

    #[test]
    fn outdated_leader_is_reported_and_other_partitions_are_printed() {
        let listed = ListedOffset { offset: 7, timestamp: 5, leader_epoch: Some(0) };
        let old = KafkaError::Unsupported { what: "it".to_owned() };
        let found = [(0, Err(old.clone())), (1, Ok(Some(listed))), (2, Err(old))];
        let rows: Vec<_> = found.iter().filter_map(found_row).collect();
        assert_eq!(rows, [["1", "7", "1970-01-01T00:00:00.005Z"]]);
        assert_eq!(found_json(&found[0])["error"]["code"], "BROKER_TOO_OLD");
        let failure = fail_if_any_failed(&found).unwrap_err();
        assert!(failure.what.starts_with("partition 0, 2: the broker"), "{}", failure.what);
        assert!(fail_if_any_failed(&found[1..2]).is_ok());
    }
}
