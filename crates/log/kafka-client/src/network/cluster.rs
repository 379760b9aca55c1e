//! Cached cluster metadata (brokers and partition leaders), request routing and retries.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_net::Backoff;
use highwater_protocol::{
    ErrorCode, MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic,
    Request,
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::connection::{CallError, Connection, Limits};
use super::failover::first_response;
use super::pool::Pool;
use crate::KafkaError;
use crate::error::sanitize_message;
use crate::security::Bootstrap;

/// Interval at which a request without a response checks that its broker is still in the cluster.
const REMOVAL_CHECK_INTERVAL: Duration = Duration::from_secs(2);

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
    /// Addresses that earlier responses listed and the latest one does not.
    removed: HashSet<String>,
    /// Time of the last request that looked for removed brokers.
    removal_checked_at: Option<Instant>,
    /// The broker that last answered a request for any broker. It is asked first.
    responsive: Option<String>,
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
    /// A quota's throttle time does not count.
    pub(crate) async fn persist<T, F>(
        &self,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, KafkaError>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let start = Instant::now();
        let quota = &self.limits.quota;
        let mut backoff = Backoff::default();
        let mut last_error = None;
        loop {
            match quota.within(start, self.retry_for, attempt()).await {
                Some(Ok(value)) => return Ok(value),
                Some(Err(Failure::Final(error))) => return Err(error),
                Some(Err(Failure::Transient(error))) => last_error = Some(error),
                None => return Err(last_error.unwrap_or_else(|| self.unreachable("timed out"))),
            }
            let pause = backoff.next_delay();
            if Instant::now() + pause >= quota.deadline(start, self.retry_for) {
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
        self.ask_at(&leader.address, request).await.map_err(|error| self.failed(leader, error))
    }

    async fn ask_at<R: Request>(
        &self,
        address: &str,
        request: &R,
    ) -> Result<R::Response, CallError> {
        let connection = self.pool.connection(address).await?;
        self.unless_removed(&connection, connection.call(request)).await
    }

    /// Awaits a response, but closes its connection once the cluster has removed the broker.
    ///
    /// A cluster moves the work of a broker that hangs long before a request to it times out.
    pub(crate) async fn unless_removed<T>(
        &self,
        connection: &Connection,
        response: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        tokio::select! {
            biased;
            response = response => response,
            () = self.removal(connection.address()) => {
                Err(connection.close("the broker did not respond and has left the cluster"))
            }
        }
    }

    /// Waits until the metadata no longer lists a broker. Boxed, because every request carries it.
    fn removal<'a>(&'a self, address: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            loop {
                sleep(REMOVAL_CHECK_INTERVAL).await;
                let is_due = self.known.lock().claim_removal_check(Instant::now());
                if is_due {
                    // After a failure, the request's own timeout still applies.
                    let _ = self.metadata(Some(&[])).await;
                }
                if self.known.lock().removed.contains(address) {
                    return;
                }
            }
        })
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

    /// Sends a request to the controller, or to another broker if the controller does not respond.
    /// On old clusters only the controller changes topics. With KRaft, every broker forwards them.
    pub(crate) async fn ask_controller<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response, Failure> {
        self.metadata(Some(&[])).await?;
        let announced = self.known.lock().controller_first();
        let addresses = if announced.is_empty() { self.addresses() } else { announced };
        let connection = self.responsive_connection(addresses).await?;
        let answer = self.unless_removed(&connection, connection.call(request)).await;
        answer.map_err(|error| self.failure(error))
    }

    /// Sends a request that is safe to repeat to any broker that responds.
    pub(crate) async fn ask_any<R: Request>(&self, request: &R) -> Result<R::Response, Failure> {
        let answered = first_response(&self.pool, self.addresses(), request).await;
        let (connection, answer) = answered.map_err(|error| self.failure(error))?;
        self.known.lock().responsive = Some(connection.address().to_owned());
        Ok(answer)
    }

    /// Sends a request to every known broker. Returns each address with its response.
    pub(crate) async fn ask_each<R: Request>(
        &self,
        request: &R,
    ) -> Result<Vec<(String, R::Response)>, Failure> {
        let brokers: Vec<String> = self.known.lock().brokers.values().cloned().collect();
        let mut answers = Vec::with_capacity(brokers.len());
        for address in brokers {
            let answer = self.ask_at(&address, request).await;
            let answer = answer.map_err(|error| self.failure(error))?;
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
        let connection = self.responsive_connection(self.addresses()).await?;
        match connection.version::<R>() {
            Ok(version) if version >= min_version => Ok(()),
            _ => {
                let what = format!("{why}: {:?} version {min_version} is required", R::KEY);
                Err(Failure::Final(KafkaError::Unsupported { what }))
            }
        }
    }

    /// Returns a connection on which one of these brokers has just responded.
    async fn responsive_connection(
        &self,
        addresses: Vec<String>,
    ) -> Result<Arc<Connection>, Failure> {
        let probe = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let answered = first_response(&self.pool, addresses, &probe).await;
        answered.map(|(connection, _)| connection).map_err(|error| self.failure(error))
    }

    /// Returns the bootstrap addresses and then those from metadata, but the last responsive one
    /// first.
    fn addresses(&self) -> Vec<String> {
        let given = self
            .bootstrap
            .addresses
            .split(',')
            .map(str::trim)
            .filter(|address| !address.is_empty());
        let mut addresses: Vec<String> = given.map(str::to_owned).collect();
        let known = self.known.lock();
        for announced in known.brokers.values() {
            if !addresses.contains(announced) {
                addresses.push(announced.clone());
            }
        }
        addresses.sort_by_key(|address| known.responsive.as_ref() != Some(address));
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

    /// Returns the addresses of all brokers, the controller's first.
    fn controller_first(&self) -> Vec<String> {
        let mut brokers: Vec<(&i32, &String)> = self.brokers.iter().collect();
        brokers.sort_by_key(|(id, _)| self.controller != Some(**id));
        brokers.into_iter().map(|(_, address)| address.clone()).collect()
    }

    /// Returns true if the caller should fetch the list of brokers for all waiting requests.
    fn claim_removal_check(&mut self, now: Instant) -> bool {
        let has_one_broker = self.brokers.len() == 1 && self.removed.is_empty();
        let is_recent = self.removal_checked_at.is_some_and(|at| now < at + REMOVAL_CHECK_INTERVAL);
        if has_one_broker || is_recent {
            return false;
        }
        self.removal_checked_at = Some(now);
        true
    }

    fn update(&mut self, answer: &MetadataResponse) {
        self.response_count += 1;
        let response_number = self.response_count;
        self.removed.extend(std::mem::take(&mut self.brokers).into_values());
        self.brokers = answer
            .brokers
            .iter()
            .map(|broker| (broker.node_id, address(&broker.host, broker.port)))
            .collect();
        for listed in self.brokers.values() {
            self.removed.remove(listed);
        }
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
            quota: crate::network::quota::Quota::default(),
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
        assert_eq!(cluster.known.lock().controller_first(), ["[::1]:9092", "one:9092"]);

        cluster.known.lock().responsive = Some("three:9092".to_owned());
        assert_eq!(cluster.addresses(), ["three:9092", "one:9092", "[::1]:9092"]);
    }

    #[test]
    fn broker_counts_as_removed_only_while_the_metadata_omits_it() {
        let mut cache = MetadataCache::default();
        let mut without_first = answer(2);
        without_first.brokers.remove(0);
        cache.update(&without_first);
        assert!(cache.removed.is_empty(), "it was never listed");

        cache.update(&answer(1));
        cache.update(&without_first);
        assert_eq!(cache.removed, HashSet::from(["one:9092".to_owned()]));
        cache.update(&answer(1));
        assert!(cache.removed.is_empty());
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
