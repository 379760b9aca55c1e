//! Sends each request to both brokers and compares the responses.

use std::collections::BTreeMap;
use std::fmt::{self, Debug, Write as _};
use std::time::{Duration, Instant};

use highwater_protocol::{
    CreatableTopic, CreateTopicsRequest, DeleteTopicsRequest, DescribeTransactionsRequest,
    ErrorCode, FindCoordinatorRequest, HeartbeatRequest, InitProducerIdRequest,
    ListOffsetsPartition, MetadataRequest, OffsetFetchRequest, Request,
};
use highwater_storage::Log;

use crate::apache::client::Client;
use crate::apache::clusters::{Clusters, Side};
use crate::apache::names::Names;
use crate::apache::normalize::Normal;
use crate::apache::transactions::AGAIN;

/// The number of differences after which a run stops.
const ENOUGH: usize = 12;

pub(crate) struct Pair {
    theirs: ComparedBroker,
    ours: ComparedBroker,
    log: Log,
    pub(crate) tally: Tally,
    step: usize,
    /// Extra context to include in the next difference report.
    pub(crate) note: String,
    differences: Vec<String>,
}

struct ComparedBroker {
    side: Side,
    /// A second connection to the broker, for a request that stays pending until other requests
    /// have been sent.
    other: Client,
    names: Names,
    /// True if requests are retried on `CONCURRENT_TRANSACTIONS`.
    is_patient: bool,
}

impl Pair {
    pub(crate) fn new(clusters: &Clusters) -> Self {
        Self {
            theirs: ComparedBroker::new(clusters.apache.side()),
            ours: ComparedBroker::new(clusters.ours.side()),
            log: clusters.ours.log().clone(),
            tally: Tally::default(),
            step: 0,
            note: String::new(),
            differences: Vec::new(),
        }
    }

    /// Sends a request to both brokers, built with each broker's own ids, and compares the
    /// responses. Returns Apache Kafka's response.
    pub(crate) fn ask<R>(
        &mut self,
        operation: &'static str,
        version: i16,
        request: impl Fn(&Names) -> R,
    ) -> R::Response
    where
        R: Request + Debug,
        R::Response: Normal + Debug + PartialEq + Default,
    {
        let began = Instant::now();
        let asked = request(&self.theirs.names);
        let theirs = self.theirs.ask(version, &asked);
        let between = Instant::now();
        let ours = self.ours.ask(version, &request(&self.ours.names));
        self.tally.times[0] += between - began;
        self.tally.times[1] += between.elapsed();
        self.tally.count(operation, &theirs);
        self.compare(operation, version, &asked, &theirs, &ours);
        theirs.unwrap_or_default()
    }

    /// Sends a request to both brokers over the second connection. [`Self::answer_beside`] reads
    /// the responses.
    pub(crate) fn ask_beside<R: Request>(&mut self, version: i16, request: impl Fn(&Names) -> R) {
        for judged in [&mut self.theirs, &mut self.ours] {
            judged.other.send(version, &request(&judged.names));
        }
    }

    /// Reads and compares the responses on the second connection, like [`Self::ask`].
    pub(crate) fn answer_beside<R>(&mut self, operation: &'static str, version: i16) -> R::Response
    where
        R: Request,
        R::Response: Normal + Debug + PartialEq + Default,
    {
        let [theirs, ours] = [&mut self.theirs, &mut self.ours].map(|judged| {
            let mut answer = judged.other.try_answer::<R>(version)?;
            answer.normalise(&mut judged.names);
            Some(answer)
        });
        self.tally.count(operation, &theirs);
        self.compare(operation, version, &"beside", &theirs, &ours);
        theirs.unwrap_or_default()
    }

    fn compare<A: Debug + PartialEq>(
        &mut self,
        operation: &'static str,
        version: i16,
        asked: &impl Debug,
        theirs: &A,
        ours: &A,
    ) {
        if ours != theirs {
            let texts = [format!("{asked:?}"), format!("{theirs:?}"), format!("{ours:?}")];
            let [asked, theirs, ours] = texts.map(|text| without_bytes(&text));
            self.differs(format!(
                "{operation} {version}: {asked}\n  Apache Kafka {theirs}\n  ours         {ours}"
            ));
        }
    }

    /// Sends a request to both brokers and compares the responses. Retries while the previous
    /// transaction is still completing.
    pub(crate) fn ask_settled<R>(
        &mut self,
        operation: &'static str,
        version: i16,
        request: impl Fn(&Names) -> R,
    ) -> R::Response
    where
        R: Request + Debug,
        R::Response: Normal + Debug + PartialEq + Default,
    {
        for judged in [&mut self.theirs, &mut self.ours] {
            judged.is_patient = true;
        }
        let answer = self.ask(operation, version, request);
        for judged in [&mut self.theirs, &mut self.ours] {
            judged.is_patient = false;
        }
        answer
    }

    /// Waits until both brokers' coordinators are ready. They create their topics on first use.
    pub(crate) fn until_coordinated(&mut self) {
        let request = InitProducerIdRequest {
            transactional_id: Some("the-first".to_owned()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        for side in [&mut self.theirs.side, &mut self.ours.side] {
            side.until("there is a coordinator", |side| {
                let finding = FindCoordinatorRequest {
                    key: "the-first".to_owned(),
                    key_type: 1,
                    ..Default::default()
                };
                let of_groups = OffsetFetchRequest {
                    group_id: "the-first".to_owned(),
                    topics: None,
                    ..Default::default()
                };
                let group = FindCoordinatorRequest { key_type: 0, ..finding.clone() };
                side.client.call(1, &group).error_code.is_ok()
                    && side.client.call(5, &of_groups).error_code.is_ok()
                    && side.client.call(1, &finding).error_code.is_ok()
                    && side.client.call(1, &request).error_code.is_ok()
                    // A known transactional id needs no new producer id, so check separately that
                    // Kafka can allocate one.
                    && side.client.call(1, &InitProducerIdRequest::default()).error_code.is_ok()
            });
        }
    }

    /// Waits until a completing transaction has finished on both brokers.
    pub(crate) fn until_ended(&mut self, id: &str) {
        self.until_not(id, &["PrepareCommit", "PrepareAbort", "PrepareEpochFence"]);
    }

    /// Waits until an abandoned transaction has timed out and been aborted on both brokers.
    pub(crate) fn until_over(&mut self, id: &str) {
        self.until_not(id, &["Ongoing", "PrepareAbort", "PrepareEpochFence"]);
    }

    fn until_not(&mut self, id: &str, states: &[&str]) {
        let request = DescribeTransactionsRequest { transactional_ids: vec![id.to_owned()] };
        for side in [&mut self.theirs.side, &mut self.ours.side] {
            side.until("a transaction has ended", |side| {
                let state = side.client.call(0, &request).transaction_states.remove(0);
                !states.contains(&state.transaction_state.as_str())
            });
        }
    }

    /// Sends a request that gets no response to both brokers.
    pub(crate) fn tell<R: Request>(
        &mut self,
        operation: &'static str,
        version: i16,
        request: impl Fn(&Names) -> R,
    ) {
        for judged in [&mut self.theirs, &mut self.ours] {
            judged.side.client.send(version, &request(&judged.names));
        }
        self.tally.operations.entry(operation).or_default().steps += 1;
    }

    fn differs(&mut self, what: String) {
        self.differences.push(format!("step {}: {}{what}", self.step, self.note));
        assert!(self.differences.len() < ENOUGH, "{ENOUGH} differences are enough");
    }

    fn report(&self) -> String {
        format!("{} differences:\n{}", self.differences.len(), self.differences.join("\n"))
    }

    pub(crate) fn next_step(&mut self) {
        self.step += 1;
    }

    /// Panics if any response differed.
    pub(crate) fn judge(&self) {
        assert!(self.differences.is_empty(), "{} differences", self.differences.len());
    }

    /// Waits until a member's heartbeat returns `REBALANCE_IN_PROGRESS` on both brokers.
    pub(crate) fn until_rebalanced(&mut self, request: impl Fn(&Names) -> HeartbeatRequest) {
        for ComparedBroker { side, names, .. } in [&mut self.theirs, &mut self.ours] {
            let request = request(names);
            side.until("a group is rebalanced", |side| {
                side.client.call(4, &request).error_code == ErrorCode::REBALANCE_IN_PROGRESS
            });
        }
    }

    /// Waits until appended records are visible to consumers.
    ///
    /// Apache Kafka shows them immediately. With `flush=durable`, Highwater shows them only after
    /// the fsync, which can finish after an `acks=1` response.
    pub(crate) fn until_shown(&mut self, topic: &str, partition: i32) {
        let Some(partition) = self.log.partition(topic, partition) else { return };
        self.ours.side.until("what was appended is shown", |_| {
            let now = partition.watermarks_now();
            now.high_watermark == now.log_end
        });
    }

    /// Returns the first offset of the oldest open transaction in a partition.
    pub(crate) fn first_open(&self, topic: &str, partition: i32) -> Option<i64> {
        let open = self.log.partition(topic, partition)?.oldest_open_transaction();
        open.map(|open| open.first_offset)
    }

    /// Creates a topic on both brokers.
    pub(crate) fn make(&mut self, name: &str, partitions: i32) {
        for side in [&mut self.theirs.side, &mut self.ours.side] {
            let topic = CreatableTopic {
                name: name.to_owned(),
                num_partitions: partitions,
                replication_factor: 1,
                ..Default::default()
            };
            let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
            assert!(side.client.call(5, &request).topics[0].error_code.is_ok());
        }
        self.until_usable(name, partitions);
    }

    /// Waits until all partitions of a topic are usable on both brokers.
    pub(crate) fn until_usable(&mut self, topic: &str, partitions: i32) {
        for side in [&mut self.theirs.side, &mut self.ours.side] {
            side.until("a partition can be used", |side| usable(side, topic, partitions));
        }
    }

    /// Deletes the topics left by an earlier run.
    pub(crate) fn clear(&mut self) {
        for judged in [&mut self.theirs, &mut self.ours] {
            let all = judged.side.client.call(9, &MetadataRequest::default());
            let names = all.topics.into_iter().filter_map(|topic| topic.name);
            let topic_names: Vec<_> = names
                .filter(|name| {
                    name.starts_with("d-") || name.starts_with("d.") || name.starts_with("d_")
                })
                .collect();
            let request = DeleteTopicsRequest {
                topic_names: topic_names.clone(),
                timeout_ms: 30_000,
                ..Default::default()
            };
            judged.side.client.call(4, &request);
            for name in topic_names {
                judged.side.until("a topic is gone", |side| {
                    side.list(11, &name, -1).error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                });
            }
        }
    }

    /// Waits until a topic no longer exists on either broker.
    pub(crate) fn until_gone(&mut self, topic: &str) {
        for side in [&mut self.theirs.side, &mut self.ours.side] {
            side.until("a topic is gone", |side| {
                let code = side.list(11, topic, -1).error_code;
                code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            });
        }
    }

    /// Waits until Apache Kafka's broker has applied all earlier metadata changes from its
    /// controller.
    ///
    /// The broker processes changes in order, so this function creates two temporary topics in
    /// turn. Once the first topic exists, the broker has seen the earlier changes. Once the second
    /// exists, it has applied them.
    pub(crate) fn until_taken_in(&mut self) {
        for name in ["barrier-1", "barrier-2"] {
            let topic = CreatableTopic {
                name: name.to_owned(),
                num_partitions: 1,
                replication_factor: 1,
                ..Default::default()
            };
            let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
            self.theirs.side.client.call(5, &request);
            self.theirs.side.until("a topic is there", |side| usable(side, name, 1));
        }
        let topic_names = vec!["barrier-1".to_owned(), "barrier-2".to_owned()];
        let request = DeleteTopicsRequest { topic_names, timeout_ms: 5000, ..Default::default() };
        self.theirs.side.client.call(4, &request);
        for name in ["barrier-1", "barrier-2"] {
            self.theirs.side.until("a topic is gone", |side| {
                side.list(11, name, -1).error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            });
        }
    }
}

/// Reports the differences found so far if the run panics.
impl Drop for Pair {
    fn drop(&mut self) {
        if std::thread::panicking() && !self.differences.is_empty() {
            crate::apache::differential::tell(&format!("at step {}: {}", self.step, self.report()));
        }
    }
}

impl ComparedBroker {
    fn new(side: Side) -> Self {
        let other = Client::connect(side.client.address);
        Self { side, other, names: Names::default(), is_patient: false }
    }

    /// Sends a request and returns the normalized response, or None if the connection was closed.
    fn ask<R: Request>(&mut self, version: i16, request: &R) -> Option<R::Response>
    where
        R::Response: Normal + Debug,
    {
        let mut answer = self.side.client.try_call(version, request)?;
        while self.is_patient && codes(&answer).contains(&AGAIN.0) {
            std::thread::sleep(Duration::from_millis(2));
            answer = self.side.client.try_call(version, request)?;
        }
        answer.normalise(&mut self.names);
        Some(answer)
    }
}

/// Shortens debug output by omitting record bytes and fields with default values.
fn without_bytes(text: &str) -> String {
    if std::env::var_os("HW_WHOLE").is_some() {
        return text.to_owned();
    }
    let mut pieces = text.split("b\"");
    let mut short = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let end = piece.find("\")").unwrap_or(piece.len());
        let _ = write!(short, "b\"{} bytes{}", end, &piece[end..]);
    }
    let nothing = [
        ", current_leader: LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 }",
        ", diverging_epoch: DivergingEpoch { epoch: -1, end_offset: -1 }",
        ", snapshot_id: SnapshotId { end_offset: -1, epoch: -1 }",
        ", preferred_read_replica: -1",
        ", error_message: None",
        "throttle_time_ms: 0, ",
    ];
    nothing.iter().fold(short, |text, nothing| text.replace(nothing, ""))
}

fn usable(side: &mut Side, topic: &str, partitions: i32) -> bool {
    (0..partitions).all(|partition_index| {
        let asked = ListOffsetsPartition { timestamp: -1, partition_index, ..Default::default() };
        side.list_as(11, topic, asked, 0).error_code.is_ok()
    })
}

/// Returns a response's error codes, parsed from its `Debug` output.
fn codes(answer: &impl Debug) -> Vec<i16> {
    let text = format!("{answer:?}");
    let codes = text.split("error_code: ErrorCode(").skip(1);
    let codes = codes.filter_map(|rest| rest.split(')').next()?.parse::<i16>().ok());
    codes.filter(|code| *code != 0).collect()
}

/// Statistics on the requests and errors of a run.
#[derive(Default)]
pub(crate) struct Tally {
    operations: BTreeMap<&'static str, Count>,
    errors: BTreeMap<i16, usize>,
    times: [Duration; 2],
}

#[derive(Default)]
struct Count {
    steps: usize,
    with_error: usize,
}

impl Tally {
    /// Counts a response and its errors.
    fn count(&mut self, operation: &'static str, answer: &impl Debug) {
        let errors = codes(answer);
        let count = self.operations.entry(operation).or_default();
        count.steps += 1;
        count.with_error += usize::from(!errors.is_empty());
        errors.into_iter().for_each(|code| *self.errors.entry(code).or_default() += 1);
    }

    /// Panics if any operation is under 1 % of the steps, or if under 10 % of the responses have
    /// errors.
    pub(crate) fn check(&self) {
        let steps: usize = self.operations.values().map(|count| count.steps).sum();
        let with_error: usize = self.operations.values().map(|count| count.with_error).sum();
        for (operation, count) in &self.operations {
            assert!(count.steps * 100 >= steps, "{operation} is under 1 % of the steps\n{self}");
        }
        assert!(with_error * 10 >= steps, "errors are under 10 % of the answers\n{self}");
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (operation, count) in &self.operations {
            writeln!(out, "{:>7} {:>6} with an error  {operation}", count.steps, count.with_error)?;
        }
        let mut line = String::new();
        for (code, count) in &self.errors {
            write!(line, " {} {count}", ErrorCode(*code))?;
        }
        writeln!(out, "errors:{line}")?;
        write!(out, "Apache Kafka answered in {:?}, we in {:?}", self.times[0], self.times[1])
    }
}
