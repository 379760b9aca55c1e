//! Disk usage of topics on the brokers (KIP-113).

use std::collections::BTreeMap;

use highwater_protocol::{DescribeLogDirsRequest, DescribeLogDirsResponse, ErrorCode};

use crate::Admin;
use crate::KafkaError;
use crate::network::cluster::{Failure, refused};

/// A volume on which a broker stores partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    /// Address of the broker.
    pub broker: String,
    /// A log directory on this volume.
    pub folder: String,
    /// Total size in bytes.
    pub total: u64,
    /// Free space in bytes.
    pub free: u64,
}

impl Admin {
    /// Returns the volumes of all brokers (KIP-827). Brokers before Kafka 3.3 report none.
    ///
    /// # Errors
    /// Fails if a broker rejects the request or is unreachable.
    pub async fn volumes(&self) -> Result<Vec<Volume>, KafkaError> {
        let answers = self.log_dirs().await?;
        for (_, answer) in &answers {
            check(answer).map_err(Failure::into_error)?;
        }
        Ok(answers.iter().flat_map(|(broker, answer)| volumes(broker, answer)).collect())
    }

    /// Returns the size of each topic in bytes. Each partition counts once, with the size of its
    /// largest replica.
    ///
    /// # Errors
    /// Fails if a broker rejects the request, does not support it, or is unreachable.
    pub async fn topic_sizes(&self) -> Result<BTreeMap<String, u64>, KafkaError> {
        let mut sizes = BTreeMap::new();
        for ((topic, _), bytes) in self.partition_sizes().await? {
            *sizes.entry(topic).or_insert(0) += bytes;
        }
        Ok(sizes)
    }

    /// Returns the size of each partition in bytes, keyed by topic and partition index.
    ///
    /// # Errors
    /// See [`Self::topic_sizes`].
    pub async fn partition_sizes(&self) -> Result<BTreeMap<(String, i32), u64>, KafkaError> {
        let answers = self.log_dirs().await?;
        let mut largest = BTreeMap::new();
        for (_, answer) in &answers {
            check(answer).map_err(Failure::into_error)?;
            record_largest_replicas(answer, &mut largest);
        }
        Ok(largest)
    }

    async fn log_dirs(&self) -> Result<Vec<(String, DescribeLogDirsResponse)>, KafkaError> {
        let cluster = self.cluster();
        let describe_all = async || {
            // A request for no topics refreshes the list of brokers.
            cluster.metadata(Some(&[])).await?;
            cluster.ask_each(&DescribeLogDirsRequest::default()).await
        };
        cluster.persist(describe_all).await
    }
}

/// Returns the log directories of a response that report their volume's size.
fn volumes(broker: &str, answer: &DescribeLogDirsResponse) -> Vec<Volume> {
    let known = answer.results.iter().filter_map(|folder| {
        Some(Volume {
            broker: broker.to_owned(),
            folder: folder.log_dir.clone(),
            total: u64::try_from(folder.total_bytes).ok()?,
            free: u64::try_from(folder.usable_bytes).ok()?,
        })
    });
    known.collect()
}

/// Checks a DescribeLogDirs response for errors. Before version 3, the response has no top-level
/// error code, and an unauthorized client receives an empty list of directories.
fn check(answer: &DescribeLogDirsResponse) -> Result<(), Failure> {
    let code = match answer.error_code {
        code if !code.is_ok() => code,
        _ if answer.results.is_empty() => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
        _ => return Ok(()),
    };
    Err(Failure::Final(refused("get topic sizes".to_owned(), code, None)))
}

/// Updates `largest`, the size of each partition's largest replica, from one broker's
/// DescribeLogDirs response. The response omits partitions in unreadable directories.
fn record_largest_replicas(
    answer: &DescribeLogDirsResponse,
    largest: &mut BTreeMap<(String, i32), u64>,
) {
    for topic in answer.results.iter().flat_map(|folder| &folder.topics) {
        for partition in topic.partitions.iter().filter(|partition| !partition.is_future_key) {
            let size = u64::try_from(partition.partition_size).unwrap_or(0);
            let maximum =
                largest.entry((topic.name.clone(), partition.partition_index)).or_insert(0);
            *maximum = size.max(*maximum);
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_protocol::{
        DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
    };

    use super::*;

    #[test]
    fn partition_size_is_that_of_its_largest_replica() {
        let partition = |partition_index, partition_size, is_future_key| DescribeLogDirsPartition {
            partition_index,
            partition_size,
            offset_lag: 0,
            is_future_key,
        };
        let answer = |size| DescribeLogDirsResponse {
            results: vec![DescribeLogDirsResult {
                topics: vec![DescribeLogDirsTopic {
                    name: "t".to_owned(),
                    partitions: vec![partition(0, size, false), partition(0, 9000, true)],
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut largest = BTreeMap::new();
        for size in [5, 7, 6] {
            record_largest_replicas(&answer(size), &mut largest);
        }
        assert_eq!(largest, BTreeMap::from([(("t".to_owned(), 0), 7)]));
        assert!(check(&answer(1)).is_ok() && check(&DescribeLogDirsResponse::default()).is_err());
    }
}
