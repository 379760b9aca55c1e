//! A writer's sender task: finds leaders, sends batches, handles responses and retries.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_net::{Backoff, Jitter};
use highwater_protocol::records::BatchHeader;
use highwater_protocol::{
    ErrorCode, InitProducerIdRequest, PartitionProduceData, PartitionProduceResponse,
    ProduceRequest, ProduceResponse, TopicPartition, TopicProduceData,
};
use tokio::task::JoinSet;

use super::batch_queue::{BatchQueue, Producer};
use super::shared_state::{SharedState, State};
use super::transaction_coordinator::{NotAdded, TransactionCoordinator};
use crate::KafkaError;
use crate::network::cluster::{Cluster, Failure, Leader, check};
use crate::network::connection::{CallError, Connection};
use crate::reader::fetch;

/// Time that a broker may wait for its replicas or disk, in milliseconds. It is shorter than the
/// connection's request timeout.
const BROKER_TIMEOUT_MS: i32 = 25_000;

/// Maximum time to retry while the cluster reports a topic as unknown. A new topic takes time to
/// reach all brokers, but a long wait would delay the error for a deleted topic.
pub(super) const PROPAGATION: Duration = Duration::from_secs(5);

/// Interval at which the sender rechecks a partition whose batches cannot be sent yet, if no event
/// wakes it earlier.
const RECHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The retries of AddPartitionsToTxn. The first request of a transaction usually fails, because the
/// coordinator needs a few milliseconds more for the markers of the previous one.
const ENLISTMENT: Backoff =
    Backoff::new(Duration::from_millis(2), Duration::from_secs(1)).with_jitter(Jitter::Half);

/// The `acks` value that waits for all in-sync replicas (`acks=all`).
const ACKS_ALL: i16 = -1;

/// The state of a queue's connection to its partition leader.
#[derive(Debug)]
enum Route {
    Unknown,
    /// A request to the partition's leader failed. The leader is looked up again once no batch is
    /// in flight.
    Wrong,
    /// The partition's leader is being looked up, or the sender is waiting to retry the lookup.
    Sought,
    Known(Leader, Arc<Connection>),
}

/// The result of one of the sender's background operations. Each `usize` is a queue index.
enum SenderEvent {
    /// The response to InitProducerId.
    Introduced(Result<Producer, Failure>),
    /// The response to AddPartitionsToTxn.
    Enlisted(Vec<usize>, Result<(), NotAdded>),
    /// The backoff before a leader lookup has ended.
    Rested(usize),
    /// The result of a leader lookup.
    Routed(usize, Result<(Leader, Arc<Connection>), Failure>),
    /// The response to Produce.
    Answered { queue: usize, sequence: i32, answer: Result<ProduceResponse, CallError> },
    /// The result of searching the partition for a batch.
    Searched { queue: usize, sequence: i32, verdict: ProduceOutcome },
}

/// The outcome of a Produce request for one batch.
#[derive(PartialEq, Eq, Debug)]
enum ProduceOutcome {
    Stored(i64),
    /// The batch must be retried, for this reason.
    Again(String),
    /// The batch exceeds the topic's size limit.
    TooLarge(ErrorCode, String),
    /// The broker may have stored the batch, but did not return its offset. The sender searches the
    /// partition for the batch, and fails the writer if it is not found.
    Unplaced(Option<ErrorCode>, String),
    /// A permanent error, which fails the writer.
    Broken(Option<ErrorCode>, String),
}

/// The background task that sends a writer's batches.
pub(super) struct Sender {
    pub(super) shared: Arc<SharedState>,
    pub(super) cluster: Arc<Cluster>,
    /// The transaction coordinator; `None` without transactions.
    transactions: Option<Arc<TransactionCoordinator>>,
    pub(super) linger: Duration,
    pub(super) delivery_timeout: Duration,
    /// Each queue's route and the backoff of its leader lookups, by queue index.
    routes: Vec<(Route, Backoff)>,
    producer_id_backoff: Backoff,
    enlist_backoff: Backoff,
    /// Whether an AddPartitionsToTxn request is in progress.
    enlisting: bool,
    /// Time at which the cluster first reported each queue's partition as unknown.
    unknown: HashMap<usize, Instant>,
    /// Index of the first batch queue that could not send because its connection had too many
    /// pending requests. That queue goes first when the connection has room again.
    passed_over: Option<usize>,
    events: JoinSet<SenderEvent>,
}

impl Sender {
    pub(super) fn new(
        shared: Arc<SharedState>,
        cluster: Arc<Cluster>,
        transactions: Option<Arc<TransactionCoordinator>>,
        linger: Duration,
        delivery_timeout: Duration,
    ) -> Self {
        Self {
            shared,
            cluster,
            transactions,
            linger,
            delivery_timeout,
            routes: Vec::new(),
            producer_id_backoff: Backoff::default(),
            enlist_backoff: ENLISTMENT,
            enlisting: false,
            unknown: HashMap::new(),
            passed_over: None,
            events: JoinSet::new(),
        }
    }

    /// Sends batches until the writer fails. In-flight batches are then abandoned, because no
    /// record may be written after a failed one.
    pub(super) async fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        self.request_producer_id(Duration::ZERO);
        loop {
            let wake = self.send_what_is_due();
            let Some(wake) = wake else { break };
            tokio::select! {
                () = shared.work.notified() => {}
                Some(event) = self.events.join_next() => match event {
                    Ok(event) => self.handle_event(event),
                    Err(error) => self.fail(None, None, &error.to_string()),
                },
                () = tokio::time::sleep_until(wake.into()) => {}
            }
        }
        shared.progress.notify_one();
    }

    /// Sends all batches that are ready. Returns the time at which to call this again, or `None`
    /// once the writer has failed.
    fn send_what_is_due(&mut self) -> Option<Instant> {
        let now = Instant::now();
        let shared = Arc::clone(&self.shared);
        let mut wake = now + Duration::from_secs(1);
        let queues = {
            let mut state = shared.state();
            state.expire(now, self.cluster.limits.quota.expiry_age(self.delivery_timeout));
            state.check().ok()?;
            // Records of a transaction wait for its commit anyway.
            if self.transactions.is_none() {
                state.hurry_if_idle(now, self.linger);
            }
            state.queues.len()
        };
        self.enlist(Duration::ZERO);
        self.routes.resize_with(queues, || (Route::Unknown, Backoff::default()));
        let first = self.passed_over.take().unwrap_or(0);
        for queue in (first..queues).chain(0..first) {
            wake = wake.min(self.advance(queue, now).unwrap_or(wake));
        }
        shared.state().check().ok().map(|()| wake)
    }

    /// Sends the ready batches of one partition's queue. Returns the time at which to check the
    /// queue again.
    fn advance(&mut self, queue: usize, now: Instant) -> Option<Instant> {
        let shared = Arc::clone(&self.shared);
        loop {
            let connection = match self.routes.get(queue).map(|(route, _)| route) {
                Some(Route::Known(_, connection)) => Some(Arc::clone(connection)),
                Some(Route::Unknown) => None,
                _ => return Some(now + RECHECK_INTERVAL),
            };
            let mut state = shared.state();
            // Read under the same lock as the queue, because the epoch changes between transactions.
            let producer = state.producer?;
            let batches = state.queues.get_mut(queue).filter(|queue| queue.is_busy())?;
            let Some(connection) = connection else {
                let topic = Arc::clone(&batches.topic);
                let partition = batches.partition;
                drop(state);
                self.find_leader(queue, topic, partition);
                return Some(now + RECHECK_INTERVAL);
            };

            if producer.transactional && !batches.enlisted {
                return Some(now + RECHECK_INTERVAL);
            }

            match batches.next(producer, now, self.linger) {
                Ok(Some((sequence, batch))) => {
                    let topic = batches.topic.to_string();
                    let partition = batches.partition;
                    drop(state);
                    let id = self.transactions.as_ref().map(|transactions| transactions.id.clone());
                    let request = request(id, topic, partition, batch);
                    if !self.send(queue, &connection, sequence, &request) {
                        return Some(now + RECHECK_INTERVAL);
                    }
                }
                Ok(None) => {
                    let due = batches.due(self.linger).filter(|due| *due > now);
                    return Some(due.unwrap_or(now + RECHECK_INTERVAL));
                }
                Err(error) => {
                    let topic = Arc::clone(&batches.topic);
                    state.fail(&topic, None, error.to_string());
                    return None;
                }
            }
        }
    }

    /// Enqueues a Produce request on the connection. Returns false if the connection has too many
    /// pending requests.
    fn send(
        &mut self,
        queue: usize,
        connection: &Arc<Connection>,
        sequence: i32,
        request: &ProduceRequest,
    ) -> bool {
        match connection.begin(request) {
            Ok(Some(answer)) => {
                let cluster = Arc::clone(&self.cluster);
                let connection = Arc::clone(connection);
                self.events.spawn(async move {
                    let answer = cluster.unless_removed(&connection, answer).await;
                    SenderEvent::Answered { queue, sequence, answer }
                });
            }
            Ok(None) => {
                if let Some(batches) = self.shared.state().queues.get_mut(queue) {
                    batches.unsent(sequence);
                }
                self.passed_over.get_or_insert(queue);
                return false;
            }
            Err(error) => self.on_produce_response(queue, sequence, Err(error)),
        }
        true
    }

    fn handle_event(&mut self, event: SenderEvent) {
        match event {
            SenderEvent::Introduced(Ok(producer)) => {
                let mut state = self.shared.state();
                (state.producer, state.trouble) = (Some(producer), None);
                drop(state);
                self.shared.progress.notify_one();
            }
            SenderEvent::Introduced(Err(failure)) => {
                let pause = self.producer_id_backoff.next_delay();
                if self.record_failure(None, failure) {
                    self.request_producer_id(pause);
                }
            }
            SenderEvent::Enlisted(queues, answer) => self.on_partitions_added(&queues, answer),
            SenderEvent::Rested(queue) => self.set_route(queue, Route::Unknown),
            SenderEvent::Routed(queue, Ok((leader, connection))) => {
                self.unknown.remove(&queue);
                self.set_route(queue, Route::Known(leader, connection));
            }
            SenderEvent::Routed(queue, Err(failure)) => {
                if self.record_failure(Some(queue), failure) {
                    self.back_off_lookup(queue);
                }
            }
            SenderEvent::Answered { queue, sequence, answer } => {
                self.on_produce_response(queue, sequence, answer)
            }
            SenderEvent::Searched { queue, sequence, verdict } => {
                self.apply_outcome(queue, sequence, verdict)
            }
        }
    }

    fn on_produce_response(
        &mut self,
        queue: usize,
        sequence: i32,
        answer: Result<ProduceResponse, CallError>,
    ) {
        let classify = |batches: &BatchQueue| {
            classify_response(
                answer,
                &batches.topic,
                batches.partition,
                batches.has_earlier_unacknowledged(sequence),
            )
        };
        let verdict = self.shared.state().queues.get(queue).map(classify);
        if let Some(verdict) = verdict {
            self.apply_outcome(queue, sequence, verdict);
        }
    }

    /// Searches the partition's log to find out whether a batch was stored. The batch counts as in
    /// flight during the search.
    ///
    /// After a restart, Apache Kafka remembers only a producer's last batch. It rejects a retry of
    /// an earlier batch as out of order, although that batch is stored.
    fn search_for_batch(
        &mut self,
        queue: usize,
        batches: &BatchQueue,
        producer: Option<Producer>,
        sequence: i32,
        otherwise: ProduceOutcome,
    ) {
        let cluster = Arc::clone(&self.cluster);
        let search_start = producer.zip(batches.search_from);
        let topic = Arc::clone(&batches.topic);
        let partition = batches.partition;
        let search = async move {
            let (Producer { id, epoch, .. }, from) = search_start?;
            let is_same_batch = |it: &BatchHeader| {
                (it.producer_id, it.producer_epoch, it.base_sequence) == (id, epoch, sequence)
            };
            match fetch::find(&cluster, (&topic, partition), from, is_same_batch).await {
                Err(Failure::Transient(error)) => Some(ProduceOutcome::Again(error.to_string())),
                found => found.ok()?.map(ProduceOutcome::Stored),
            }
        };
        self.events.spawn(async move {
            SenderEvent::Searched { queue, sequence, verdict: search.await.unwrap_or(otherwise) }
        });
    }

    fn apply_outcome(&mut self, queue: usize, sequence: i32, verdict: ProduceOutcome) {
        let shared = Arc::clone(&self.shared);
        let mut state = shared.state();
        let producer = state.producer;
        let Some(batches) = state.queues.get_mut(queue) else { return };
        let topic = Arc::clone(&batches.topic);
        match verdict {
            ProduceOutcome::Unplaced(code, detail) => self.search_for_batch(
                queue,
                batches,
                producer,
                sequence,
                ProduceOutcome::Broken(code, detail),
            ),
            ProduceOutcome::Stored(offset) => {
                if !batches.has_earlier_unacknowledged(sequence) {
                    batches.search_from = Some(offset);
                }
                let runs = batches.stored(sequence, Instant::now());
                let partition = batches.partition;
                state.settle(&runs, partition, offset);
                if let Some((_, backoff)) = self.routes.get_mut(queue) {
                    backoff.reset();
                }
            }
            ProduceOutcome::Again(trouble) => {
                tracing::debug!(%topic, trouble, "retrying a batch");
                batches.failed(sequence);
                batches.trouble = Some(trouble);
                self.forget(queue);
            }
            ProduceOutcome::TooLarge(code, detail) => match batches.halve(sequence) {
                Ok(true) => {
                    tracing::debug!(%topic, detail, "splitting a batch in half and retrying")
                }
                Ok(false) => state.fail(&topic, Some(code.0), detail),
                Err(error) => state.fail(&topic, None, error.to_string()),
            },
            ProduceOutcome::Broken(code, detail) => {
                state.fail(&topic, code.map(|code| code.0), detail);
            }
        }

        let is_drained = state.queues.get(queue).is_some_and(BatchQueue::has_none_in_flight);
        drop(state);
        if is_drained && matches!(self.routes.get(queue), Some((Route::Wrong, _))) {
            self.back_off_lookup(queue);
        }
        shared.progress.notify_one();
    }

    /// Requests a producer id after `pause`.
    fn request_producer_id(&mut self, pause: Duration) {
        let cluster = Arc::clone(&self.cluster);
        let transactions = self.transactions.clone();
        self.events.spawn(async move {
            tokio::time::sleep(pause).await;
            SenderEvent::Introduced(match transactions {
                Some(transactions) => transactions.request_producer_id().await,
                None => init_producer_id(&cluster).await,
            })
        });
    }

    /// Adds the partitions with pending records to the transaction after `pause`.
    fn enlist(&mut self, pause: Duration) {
        let Some(transactions) = &self.transactions else { return };
        let state = self.shared.state();
        let Some(producer) = state.producer else { return };
        let has_unenlisted = state.queues.iter().any(|queue| queue.is_busy() && !queue.enlisted);
        if self.enlisting || !has_unenlisted {
            return;
        }

        let joining = state.queues.iter().enumerate().filter(|(_, queue)| queue.needs_enlisting());
        let partition =
            |queue: &BatchQueue| TopicPartition::new(Arc::clone(&queue.topic), queue.partition);
        let (queues, partitions): (Vec<usize>, Vec<TopicPartition>) =
            joining.map(|(at, queue)| (at, partition(queue))).unzip();
        drop(state);
        self.enlisting = true;
        let transactions = Arc::clone(transactions);
        self.events.spawn(async move {
            tokio::time::sleep(pause).await;
            SenderEvent::Enlisted(queues, transactions.add(producer, &partitions).await)
        });
    }

    fn on_partitions_added(&mut self, queues: &[usize], answer: Result<(), NotAdded>) {
        self.enlisting = false;
        match answer {
            Ok(()) => {
                self.enlist_backoff.reset();
                let mut state = self.shared.state();
                for at in queues {
                    if let Some(queue) = state.queues.get_mut(*at) {
                        queue.enlisted = true;
                    }
                    self.unknown.remove(at);
                }
            }
            Err((at, failure)) => {
                let queue = at.and_then(|at| queues.get(at)).copied();
                if self.record_failure(queue, failure) {
                    let pause = self.enlist_backoff.next_delay();
                    self.enlist(pause);
                }
            }
        }
    }

    /// Starts a lookup of the leader of a queue's partition.
    fn find_leader(&mut self, queue: usize, topic: Arc<str>, partition: i32) {
        self.set_route(queue, Route::Sought);
        let cluster = Arc::clone(&self.cluster);
        self.events.spawn(async move {
            let found = async {
                let leader = cluster.leader(&topic, partition).await?;
                let connection = cluster.connection(&leader).await?;
                Ok((leader, connection))
            };
            SenderEvent::Routed(queue, found.await)
        });
    }

    /// Backs off before the next leader lookup.
    fn back_off_lookup(&mut self, queue: usize) {
        self.set_route(queue, Route::Sought);
        let pause = self.routes.get_mut(queue).map(|(_, backoff)| backoff.next_delay());
        self.events.spawn(async move {
            tokio::time::sleep(pause.unwrap_or_default()).await;
            SenderEvent::Rested(queue)
        });
    }

    /// Discards a queue's cached partition leader and connection after a request to that leader
    /// failed.
    fn forget(&mut self, queue: usize) {
        if let Some((Route::Known(leader, _), _)) = self.routes.get(queue) {
            self.cluster.forget(leader);
        }
        self.set_route(queue, Route::Wrong);
    }

    fn set_route(&mut self, queue: usize, route: Route) {
        if let Some((slot, _)) = self.routes.get_mut(queue) {
            *slot = route;
        }
    }

    /// Records a failure. Returns true if it is retriable; otherwise fails the writer.
    fn record_failure(&mut self, queue: Option<usize>, failure: Failure) -> bool {
        let is_retriable = match (&failure, queue) {
            (Failure::Transient(_), _) => true,
            (Failure::Final(KafkaError::UnknownPartition { .. }), Some(queue)) => {
                self.unknown.entry(queue).or_insert_with(Instant::now).elapsed() < PROPAGATION
            }
            (Failure::Final(_), _) => false,
        };
        let error = failure.into_error();
        if !is_retriable {
            self.fail(queue, error.code(), &error.to_string());
            return false;
        }

        let mut state = self.shared.state();
        let queue_trouble =
            queue.and_then(|queue| state.queues.get_mut(queue)).map(|batches| &mut batches.trouble);
        match queue_trouble {
            Some(trouble) => *trouble = Some(error.to_string()),
            None => state.trouble = Some(error.to_string()),
        }
        true
    }

    fn fail(&self, queue: Option<usize>, code: Option<i16>, what: &str) {
        let mut state = self.shared.state();
        let topic = queue.and_then(|queue| topic_of(&state, queue));
        state.fail(topic.as_deref().unwrap_or("all topics"), code, what.to_owned());
    }
}

fn topic_of(state: &State, queue: usize) -> Option<Arc<str>> {
    state.queues.get(queue).map(|queue| Arc::clone(&queue.topic))
}

async fn init_producer_id(cluster: &Cluster) -> Result<Producer, Failure> {
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let answer = cluster.ask_any(&request).await?;
    check(answer.error_code, None, || "get a producer id".to_owned())?;
    Ok(Producer { id: answer.producer_id, epoch: answer.producer_epoch, transactional: false })
}

fn request(
    transactional_id: Option<String>,
    topic: String,
    partition: i32,
    batch: Bytes,
) -> ProduceRequest {
    let data = PartitionProduceData { index: partition, records: Some(batch) };
    ProduceRequest {
        transactional_id,
        acks: ACKS_ALL,
        timeout_ms: BROKER_TIMEOUT_MS,
        topic_data: vec![TopicProduceData { name: topic, partition_data: vec![data] }],
    }
}

/// Classifies a Produce response. `is_behind` is true if an earlier batch is unacknowledged.
fn classify_response(
    answer: Result<ProduceResponse, CallError>,
    topic: &str,
    partition: i32,
    is_behind: bool,
) -> ProduceOutcome {
    let answer = match answer {
        Ok(answer) => answer,
        Err(CallError::Unsupported(what)) => return ProduceOutcome::Broken(None, what),
        Err(CallError::Denied(what)) => {
            return ProduceOutcome::Broken(Some(ErrorCode::SASL_AUTHENTICATION_FAILED), what);
        }
        Err(retriable) => return ProduceOutcome::Again(retriable.to_string()),
    };
    let Some(response) = partition_response(answer, topic, partition) else {
        return ProduceOutcome::Again(
            "the broker's response is for a different partition".to_owned(),
        );
    };

    match response.error_code {
        // An offset record must name the tail (rule P2), so the offset has to be known.
        ErrorCode::NONE if response.base_offset >= 0 => {
            ProduceOutcome::Stored(response.base_offset)
        }
        ErrorCode::NONE | ErrorCode::DUPLICATE_SEQUENCE_NUMBER => ProduceOutcome::Unplaced(
            None,
            "the records were stored, but the broker did not return their offset".to_owned(),
        ),
        // An earlier batch failed with a retriable error.
        ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER if is_behind => {
            ProduceOutcome::Again(describe_error(&response))
        }
        code @ ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER => {
            ProduceOutcome::Unplaced(Some(code), describe_error(&response))
        }
        code if code.is_retriable() => ProduceOutcome::Again(describe_error(&response)),
        code @ (ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE) => {
            ProduceOutcome::TooLarge(code, describe_error(&response))
        }
        code => ProduceOutcome::Broken(Some(code), describe_error(&response)),
    }
}

fn partition_response(
    answer: ProduceResponse,
    topic: &str,
    partition: i32,
) -> Option<PartitionProduceResponse> {
    let topics = answer.responses.into_iter().filter(|response| response.name == topic);
    topics
        .flat_map(|response| response.partition_responses)
        .find(|response| response.index == partition)
}

fn describe_error(response: &PartitionProduceResponse) -> String {
    let code = response.error_code;
    let message = response.error_message.as_deref().map(crate::error::sanitize_message);
    message.map_or_else(|| code.to_string(), |text| format!("{code}: {text}"))
}

#[cfg(test)]
mod tests {
    use highwater_protocol::TopicProduceResponse;

    use super::*;

    fn answer(error_code: ErrorCode, base_offset: i64) -> Result<ProduceResponse, CallError> {
        let response =
            PartitionProduceResponse { index: 3, error_code, base_offset, ..Default::default() };
        let topic =
            TopicProduceResponse { name: "trail".into(), partition_responses: vec![response] };
        Ok(ProduceResponse { responses: vec![topic], ..Default::default() })
    }

    fn judged(code: ErrorCode, offset: i64, is_behind: bool) -> ProduceOutcome {
        classify_response(answer(code, offset), "trail", 3, is_behind)
    }

    #[test]
    fn batch_counts_as_stored_only_with_a_known_offset() {
        assert_eq!(judged(ErrorCode::NONE, 7, false), ProduceOutcome::Stored(7));
        assert!(matches!(judged(ErrorCode::NONE, -1, false), ProduceOutcome::Unplaced(None, _)));
        let duplicate = judged(ErrorCode::DUPLICATE_SEQUENCE_NUMBER, -1, false);
        assert!(matches!(duplicate, ProduceOutcome::Unplaced(..)));
    }

    #[test]
    fn out_of_order_error_is_retried_only_after_an_unacknowledged_batch() {
        let code = ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER;
        assert!(matches!(judged(code, -1, true), ProduceOutcome::Again(_)));
        assert!(matches!(judged(code, -1, false), ProduceOutcome::Unplaced(Some(_), _)));
    }

    #[test]
    fn only_retriable_errors_are_retried() {
        for code in [ErrorCode::NOT_LEADER_OR_FOLLOWER, ErrorCode::REQUEST_TIMED_OUT] {
            assert!(matches!(judged(code, -1, false), ProduceOutcome::Again(_)), "{code}");
        }

        for code in [ErrorCode::INVALID_RECORD, ErrorCode::INVALID_PRODUCER_EPOCH] {
            let broken = judged(code, -1, true);
            assert!(
                matches!(broken, ProduceOutcome::Broken(Some(why), _) if why == code),
                "{code}"
            );
        }

        let large = judged(ErrorCode::MESSAGE_TOO_LARGE, -1, false);
        assert!(matches!(large, ProduceOutcome::TooLarge(ErrorCode::MESSAGE_TOO_LARGE, _)));
        let lost = classify_response(Err(CallError::Lost("cut".to_owned())), "trail", 3, false);
        assert!(matches!(lost, ProduceOutcome::Again(_)));
        let unsupported = CallError::Unsupported("Produce".to_owned());
        assert!(matches!(
            classify_response(Err(unsupported), "trail", 3, false),
            ProduceOutcome::Broken(..)
        ));
        let other = classify_response(answer(ErrorCode::NONE, 7), "trail", 4, false);
        assert!(matches!(other, ProduceOutcome::Again(_)));
    }
}
