//! Cached cluster metadata (brokers and partition leaders), request routing and retries.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_net::Backoff;
use highwater_protocol::{
    ErrorCode, MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic,
    Request,
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout_at};

use super::connection::{CallError, Connection, Limits};
use super::pool::Pool;
use crate::KafkaError;
use crate::error::sanitize_message;
use crate::security::Bootstrap;

/// A failed attempt, classified by whether a retry can succeed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// A retriable failure, such as a lost connection or a leader change.
    Transient(KafkaError),
    /// A failure that a retry would repeat.
    Final(KafkaError),
}

impl Failure {
    pub(crate) fn into_error(self) -> KafkaError {
        match self {
            Self::Transient(error) | Self::Final(error) => error,
        }
    }
}

/// The cached leader of a partition.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    pub(crate) topic: String,
    pub(crate) address: String,
    /// Sequence number of the metadata response from which this leader was cached.
    response_number: u64,
}

/// The connections and metadata of one cluster, shared by all readers.
#[derive(Debug)]
pub(crate) struct Cluster {
    bootstrap: Bootstrap,
    pub(super) pool: Pool,
    pub(crate) limits: Limits,
    retry_for: Duration,
    known: Mutex<MetadataCache>,
    /// Held during a metadata request, so that concurrent lookups share one response.
    metadata_lock: tokio::sync::Mutex<()>,
    /// The compression ratio of the last records read from each topic, if it is above 1.
    pub(crate) ratios: Mutex<HashMap<String, i32>>,
}

/// The metadata cache.
#[derive(Debug, Default)]
struct MetadataCache {
    brokers: HashMap<i32, String>,
    controller: Option<i32>,
    topics: HashMap<String, CachedTopic>,
    /// Number of metadata responses cached so far. It lets a request that failed on an old leader
    /// avoid invalidating newer metadata.
    response_count: u64,
}

#[derive(Debug)]
struct CachedTopic {
    /// Leader's broker id, by partition.
    leaders: HashMap<i32, i32>,
    response_number: u64,
}

impl Cluster {
    pub(crate) fn new(bootstrap: Bootstrap, limits: Limits, retry_for: Duration) -> Self {
        Self {
            pool: Pool::new(limits.clone(), bootstrap.security.clone()),
            bootstrap,
            limits,
            retry_for,
            known: Mutex::default(),
            metadata_lock: tokio::sync::Mutex::default(),
            ratios: Mutex::default(),
        }
    }

    pub(crate) const fn bootstrap(&self) -> &Bootstrap {
        &self.bootstrap
    }

    /// Retries `attempt` with backoff until it succeeds, fails permanently or `retry_for` elapses.
    pub(crate) async fn persist<T, F>(
        &self,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, KafkaError>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let deadline = Instant::now() + self.retry_for;
        let mut backoff = Backoff::default();
        let mut last_error = None;
        loop {
            match timeout_at(deadline, attempt()).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(Failure::Final(error))) => return Err(error),
                Ok(Err(Failure::Transient(error))) => last_error = Some(error),
                Err(_) => return Err(last_error.unwrap_or_else(|| self.unreachable("timed out"))),
            }
            let pause = backoff.next_delay();
            if Instant::now() + pause >= deadline {
                return Err(last_error.unwrap_or_else(|| self.unreachable("timed out")));
            }
            sleep(pause).await;
        }
    }

    /// Returns a partition's leader, fetching metadata if it is not cached.
    pub(crate) async fn leader(&self, topic: &str, partition: i32) -> Result<Leader, Failure> {
        if let Some(leader) = self.known.lock().leader(topic, partition) {
            return Ok(leader);
        }
        let _request_guard = self.metadata_lock.lock().await;
        if let Some(leader) = self.known.lock().leader(topic, partition) {
            return Ok(leader);
        }
        let answer = self.metadata(Some(&[topic])).await?;
        let described =
            answer.topics.iter().find(|described| described.name.as_deref() == Some(topic));
        self.known
            .lock()
            .leader(topic, partition)
            .ok_or_else(|| no_leader(topic, partition, described))
    }

    /// Removes a topic's partition leaders from the cache, unless the cache was refreshed after
    /// `leader` was looked up.
    pub(crate) fn forget(&self, leader: &Leader) {
        let mut known = self.known.lock();
        if known
            .topics
            .get(&leader.topic)
            .is_some_and(|topic| topic.response_number == leader.response_number)
        {
            known.topics.remove(&leader.topic);
        }
    }

    /// Sends a request to a partition's leader. A connection failure invalidates the cached leader.
    pub(crate) async fn ask<R: Request>(
        &self,
        leader: &Leader,
        request: &R,
    ) -> Result<R::Response, Failure> {
        let asked = async { self.pool.connection(&leader.address).await?.call(request).await };
        asked.await.map_err(|error| self.failed(leader, error))
    }

    /// Returns a connection to a partition's leader.
    pub(crate) async fn connection(&self, leader: &Leader) -> Result<Arc<Connection>, Failure> {
        let connection = self.pool.connection(&leader.address).await;
        connection.map_err(|error| self.failed(leader, error))
    }

    /// Fetches a topic's partition count.
    pub(crate) async fn partition_count(&self, topic: &str) -> Result<i32, Failure> {
        let answer = self.metadata(Some(&[topic])).await?;
        let described =
            answer.topics.iter().find(|described| described.name.as_deref() == Some(topic));
        match described.map(|described| described.partitions.len()) {
            Some(count @ 1..) => Ok(i32::try_from(count).unwrap_or(i32::MAX)),
            _ => Err(no_leader(topic, 0, described)),
        }
    }

    /// Returns the API version negotiated with the leader for request `R`.
    pub(crate) async fn version<R: Request>(&self, leader: &Leader) -> Result<i16, Failure> {
        let connection = self.pool.connection(&leader.address).await;
        let version = connection.and_then(|connection| connection.version::<R>());
        version.map_err(|error| self.failed(leader, error))
    }

    /// Converts the error of a request to a partition leader into a `Failure`. Also removes the
    /// leader from the cache, because leadership may have moved.
    fn failed(&self, leader: &Leader, error: CallError) -> Failure {
        self.forget(leader);
        self.failure(error)
    }

    /// Checks a leader's error code. A retriable code invalidates the cached leader.
    pub(crate) fn check(
        &self,
        leader: &Leader,
        code: ErrorCode,
        what: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        if !code.is_ok() && code.is_retriable() {
            self.forget(leader);
        }
        check(code, None, what)
    }

    /// Fetches and caches metadata for `topics`, or for all topics if `None`.
    pub(crate) async fn metadata(
        &self,
        topics: Option<&[&str]>,
    ) -> Result<MetadataResponse, Failure> {
        let named = |name: &&str| MetadataRequestTopic {
            name: Some((*name).to_owned()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: topics.map(|names| names.iter().map(named).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let answer = self.ask_any(&request).await?;
        self.known.lock().update(&answer);
        Ok(answer)
    }

    /// Sends a request to the controller, or to any broker if none is known. On old clusters only
    /// the controller changes topics.
    pub(crate) async fn ask_controller<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response, Failure> {
        self.metadata(Some(&[])).await?;
        let Some(address) = self.known.lock().controller_address() else {
            return self.ask_any(request).await;
        };
        let asked = async { self.pool.connection(&address).await?.call(request).await };
        asked.await.map_err(|error| self.failure(error))
    }

    /// Sends a request to any reachable broker.
    pub(crate) async fn ask_any<R: Request>(&self, request: &R) -> Result<R::Response, Failure> {
        let asked = async { self.any_connection().await?.call(request).await };
        asked.await.map_err(|error| self.failure(error))
    }

    /// Sends a request to every known broker. Returns each address with its response.
    pub(crate) async fn ask_each<R: Request>(
        &self,
        request: &R,
    ) -> Result<Vec<(String, R::Response)>, Failure> {
        let brokers: Vec<String> = self.known.lock().brokers.values().cloned().collect();
        let mut answers = Vec::with_capacity(brokers.len());
        for address in brokers {
            let asked = async { self.pool.connection(&address).await?.call(request).await };
            let answer = asked.await.map_err(|error| self.failure(error))?;
            answers.push((address, answer));
        }
        Ok(answers)
    }

    /// Fails if the first reachable broker does not support at least version `min_version` of the API.
    pub(crate) async fn needs<R: Request>(
        &self,
        min_version: i16,
        why: &str,
    ) -> Result<(), Failure> {
        let connection = self.any_connection().await.map_err(|error| self.failure(error))?;
        match connection.version::<R>() {
            Ok(version) if version >= min_version => Ok(()),
            _ => {
                let what = format!("{why}: {:?} version {min_version} is required", R::KEY);
                Err(Failure::Final(KafkaError::Unsupported { what }))
            }
        }
    }

    /// Connects to the first reachable broker. Tries the bootstrap addresses, then those from
    /// metadata.
    async fn any_connection(&self) -> Result<Arc<Connection>, CallError> {
        let mut last_error = CallError::Lost("no broker address is configured".to_owned());
        for address in self.addresses() {
            match self.pool.connection(&address).await {
                Ok(connection) => return Ok(connection),
                // Do not send rejected credentials to further brokers.
                Err(denied @ CallError::Denied(_)) => return Err(denied),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    fn addresses(&self) -> Vec<String> {
        let given = self
            .bootstrap
            .addresses
            .split(',')
            .map(str::trim)
            .filter(|address| !address.is_empty());
        let mut addresses: Vec<String> = given.map(str::to_owned).collect();
        for announced in self.known.lock().brokers.values() {
            if !addresses.contains(announced) {
                addresses.push(announced.clone());
            }
        }
        addresses
    }

    pub(crate) fn failure(&self, error: CallError) -> Failure {
        match error {
            CallError::Lost(detail) => Failure::Transient(self.unreachable(&detail)),
            CallError::Malformed { address, what, detail } => {
                let what = format!("the response from {address} to {what}");
                Failure::Final(KafkaError::Malformed { what, detail })
            }
            CallError::Unsupported(what) => Failure::Final(KafkaError::Unsupported { what }),
            CallError::Denied(detail) => Failure::Final(KafkaError::Authentication { detail }),
        }
    }

    fn unreachable(&self, detail: &str) -> KafkaError {
        KafkaError::Unreachable { bootstrap: self.bootstrap.to_string(), detail: detail.to_owned() }
    }
}

impl MetadataCache {
    fn leader(&self, topic: &str, partition: i32) -> Option<Leader> {
        let known = self.topics.get(topic)?;
        let address = self.brokers.get(known.leaders.get(&partition)?)?;
        Some(Leader {
            topic: topic.to_owned(),
            address: address.clone(),
            response_number: known.response_number,
        })
    }

    fn controller_address(&self) -> Option<String> {
        self.brokers.get(&self.controller?).cloned()
    }

    fn update(&mut self, answer: &MetadataResponse) {
        self.response_count += 1;
        let response_number = self.response_count;
        self.brokers = answer
            .brokers
            .iter()
            .map(|broker| (broker.node_id, address(&broker.host, broker.port)))
            .collect();
        self.controller = Some(answer.controller_id);
        for topic in &answer.topics {
            let Some(name) = &topic.name else { continue };
            let led = topic.partitions.iter().filter(|partition| partition.leader_id >= 0);
            let leaders = led.map(|led| (led.partition_index, led.leader_id)).collect();
            self.topics.insert(name.clone(), CachedTopic { leaders, response_number });
        }
    }
}

pub(crate) fn address(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Returns the failure that explains why metadata has no leader for a partition.
fn no_leader(topic: &str, partition: i32, described: Option<&MetadataResponseTopic>) -> Failure {
    let unknown = || KafkaError::UnknownPartition { topic: topic.to_owned(), partition };
    let code =
        described.map_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, |described| described.error_code);
    let exists = described.is_some_and(|described| {
        described.partitions.iter().any(|known| known.partition_index == partition)
    });
    let what = || format!("find the leader of {topic}-{partition}");
    if exists || code == ErrorCode::LEADER_NOT_AVAILABLE {
        Failure::Transient(refused(what(), ErrorCode::LEADER_NOT_AVAILABLE, None))
    } else if code.is_ok() || code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
        Failure::Final(unknown())
    } else if code.is_retriable() {
        Failure::Transient(refused(what(), code, None))
    } else {
        Failure::Final(refused(what(), code, None))
    }
}

/// Turns an error code into a failure, which is transient if the code is retriable.
pub(crate) fn check(
    code: ErrorCode,
    message: Option<&str>,
    what: impl FnOnce() -> String,
) -> Result<(), Failure> {
    if code.is_ok() {
        return Ok(());
    }
    let error = refused(what(), code, message);
    Err(if code.is_retriable() { Failure::Transient(error) } else { Failure::Final(error) })
}

/// Builds the error for a broker's error code.
pub(crate) fn refused(what: String, code: ErrorCode, message: Option<&str>) -> KafkaError {
    KafkaError::Refused {
        what,
        code: code.0,
        name: code.name().unwrap_or("unknown error"),
        detail: message
            .map_or_else(String::new, |message| format!(": {}", sanitize_message(message))),
    }
}

#[cfg(test)]
mod tests {
    use highwater_protocol::{MetadataResponseBroker, MetadataResponsePartition};

    use super::*;

    fn answer(leader_id: i32) -> MetadataResponse {
        let broker = |node_id, host: &str| MetadataResponseBroker {
            node_id,
            host: host.to_owned(),
            port: 9092,
            rack: None,
        };
        let partition = MetadataResponsePartition { leader_id, ..Default::default() };
        MetadataResponse {
            brokers: vec![broker(1, "one"), broker(2, "::1")],
            controller_id: 2,
            topics: vec![MetadataResponseTopic {
                name: Some("trail".to_owned()),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn cluster() -> Cluster {
        let limits = Limits {
            connect: Duration::from_secs(1),
            request: Duration::from_secs(1),
            max_frame: 1 << 20,
            lease: None,
            brokers: crate::BrokerFilter::default(),
        };
        Cluster::new("one:9092, three:9092".into(), limits, Duration::from_secs(1))
    }

    #[test]
    fn stale_leader_does_not_invalidate_newer_metadata() {
        let cluster = cluster();
        cluster.known.lock().update(&answer(1));
        let old = cluster.known.lock().leader("trail", 0).unwrap();
        cluster.forget(&old);
        assert!(cluster.known.lock().leader("trail", 0).is_none());
        cluster.known.lock().update(&answer(2));
        cluster.forget(&old);
        assert_eq!(cluster.known.lock().leader("trail", 0).unwrap().address, "[::1]:9092");
    }

    #[test]
    fn bootstrap_addresses_come_before_discovered_ones() {
        let cluster = cluster();
        cluster.known.lock().update(&answer(1));
        assert_eq!(cluster.addresses(), ["one:9092", "three:9092", "[::1]:9092"]);
        assert_eq!(cluster.known.lock().controller_address().unwrap(), "[::1]:9092");
    }

    #[test]
    fn leaderless_partition_is_retriable_and_missing_partition_is_not() {
        let answer = answer(-1);
        let told = answer.topics.first();
        let is_final = |failure| matches!(failure, Failure::Final(_));
        assert!(!is_final(no_leader("trail", 0, told)));
        assert!(is_final(no_leader("trail", 1, told)));
        assert!(is_final(no_leader("other", 0, None)));
    }
}
