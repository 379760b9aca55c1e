//! Property tests that a client receives each record exactly once and in order, despite source
//! crashes, redelivered records and client reconnects.
//!
//! The guarantee applies within each generation, which is one unbroken history of the source. The
//! tests also check that a record's resume token does not depend on where the client started.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use highwater_connector::{Generation, Hw};
use highwater_kafka_client::ReadRecord;
use proptest::prelude::*;
use tokio::sync::Semaphore;

use super::memory::MemoryLog;
use super::trails::{TRAIL, hw, insert, record};
use crate::config::Limits;
use crate::format::batch::Batch;
use crate::pipeline::processor::{Outcome, Processor};
use crate::pipeline::stream_context::StreamContext;
use crate::position::query::{Begin, ConnectionRequest};
use crate::resource::encoding::Encoding;
use crate::resource::qos::QualityOfService;
use crate::session::start::StartResolver;
use crate::source::log::Log;

/// A simulated source connector that writes change records to a topic. It sometimes crashes and
/// then writes some records again.
struct Source {
    log: Arc<MemoryLog>,
    generation: u64,
    /// The number of the next event to write in each lane. A lane is an independently ordered
    /// sequence of changes.
    next: Vec<u64>,
    /// For each ordered sequence of changes (lane), the lowest event number that a simulated crash
    /// can go back to. It is reset when the source starts a new history.
    first: Vec<u64>,
    snapshot_rows: u64,
}

impl Source {
    fn new(lanes: usize) -> Self {
        let log = MemoryLog::new();
        log.make(TRAIL, 1);
        Self { log, generation: 1, next: vec![0; lanes], first: vec![0; lanes], snapshot_rows: 0 }
    }

    /// Performs the action that the random byte `choice` selects: a crash, a new history, a
    /// snapshot row or a change event.
    ///
    /// Each event is appended to one ordered sequence of changes (lane). Lanes can therefore
    /// interleave differently when their events are repeated after a crash.
    fn step(&mut self, choice: u8) {
        let kind = choice % 8;
        let how = u64::from(choice / 8);
        match kind {
            0 => self.go_back(how),
            1 if how.is_multiple_of(3) => {
                self.go_back(how / 3);
                self.generation += 1;
                self.first.clone_from(&self.next);
            }
            2 => self.append_snapshot_row(),
            _ => self.append_event(usize::from(kind) % self.next.len()),
        }
    }

    /// Simulates a restart from a position before the last delivered record.
    fn go_back(&mut self, how: u64) {
        let lanes = self.next.iter_mut().zip(&self.first).zip(0..);
        for ((next, first), lane) in lanes {
            *next = next.saturating_sub((how >> lane) % 7).max(*first);
        }
    }

    fn append_event(&mut self, lane: usize) {
        let ordinal = self.next[lane];
        self.next[lane] += 1;
        let hw = Hw {
            generation: Generation::from_bits(self.generation),
            lane: Some(format!("lane {lane}")),
            position: format!("{lane}/{:04}", ordinal / 3),
            index: ordinal % 3,
            table_version: None,
            ..hw(0, 0)
        };
        self.log.append(TRAIL, record(&hw, &insert(ordinal)));
    }

    fn append_snapshot_row(&mut self) {
        self.snapshot_rows += 1;
        let hw = Hw {
            generation: Generation::from_bits(self.generation),
            lane: None,
            position: "snapshot".to_owned(),
            index: self.snapshot_rows,
            table_version: None,
            ..hw(0, 0)
        };
        self.log.append(TRAIL, record(&hw, &insert(self.snapshot_rows)));
    }
}

/// Returns the offsets that a client must see. Duplicates are found with a set of record ids,
/// independently of the duplicate suppression under test.
fn expected(trail: &[ReadRecord]) -> Vec<i64> {
    let mut seen = HashSet::new();
    trail
        .iter()
        .filter(|record| {
            let hw = Hw::decode(record.header("hw").unwrap()).unwrap();
            seen.insert(hw.record_id())
        })
        .map(|record| record.offset)
        .collect()
}

/// A client that stores its last position and resumes from it.
struct Client {
    log: Arc<dyn Log>,
    trail: Vec<ReadRecord>,
    context: StreamContext,
    qos: QualityOfService,
    pos: Option<String>,
    seen: Vec<i64>,
    positions: BTreeMap<i64, String>,
}

impl Client {
    fn new(log: &Arc<MemoryLog>, qos: QualityOfService) -> Self {
        let context = log.context(Encoding::default());
        let trail = log.records(TRAIL);
        let log: Arc<dyn Log> = log.clone();
        let pos = None;
        let seen = Vec::new();
        let positions = BTreeMap::new();
        Self { log, trail, context, qos, pos, seen, positions }
    }

    /// Connects, processes up to `most` records, and disconnects.
    async fn visit(&mut self, begin: Begin, most: usize) {
        let limits = Limits::default();
        let scans = Semaphore::new(1);
        let request =
            ConnectionRequest { begin, ..ConnectionRequest::parse(&[], self.qos).unwrap() };
        let mut resolver =
            StartResolver::new(&self.log, &self.context, &limits, &scans).await.unwrap();
        let start = resolver.start(&request).await.unwrap();
        let mut processor = Processor::new(self.context.clone(), self.qos, start.dedup);
        let from = usize::try_from(start.begin.offset).unwrap();
        let mut processed = 0;
        for record in &self.trail[from..] {
            if processed == most {
                break;
            }
            let mut batch = Batch::default();
            if processor.process(record, &mut batch).unwrap() == Outcome::Sent {
                let sent = batch.take().unwrap().last.unwrap();
                self.seen.push(sent.offset);
                let before = self.positions.insert(sent.offset, sent.pos.clone());
                assert!(before.is_none_or(|before| before == sent.pos), "pos changed");
                self.pos = Some(sent.pos);
                processed += 1;
            }
        }
    }

    async fn resume(&mut self, most: usize) {
        let begin = self.pos.clone().map_or(Begin::Earliest, Begin::Position);
        self.visit(begin, most).await;
    }
}

/// Checks that a client receives the same records and resume tokens whether it reads in one
/// connection or reconnects. `visits` determines how many records each connection reads.
async fn check(source: Source, visits: &[u8]) {
    let trail = source.log.records(TRAIL);
    let mut whole = Client::new(&source.log, QualityOfService::ExactlyOnce);
    whole.resume(usize::MAX).await;
    assert_eq!(whole.seen, expected(&trail));

    let mut broken = Client::new(&source.log, QualityOfService::ExactlyOnce);
    for visit in visits {
        broken.resume(usize::from(*visit) % 9).await;
    }

    broken.resume(usize::MAX).await;
    assert_eq!(broken.seen, whole.seen);
    assert_eq!(broken.positions, whole.positions);

    let mut tolerant = Client::new(&source.log, QualityOfService::AtLeastOnce);
    tolerant.resume(usize::MAX).await;
    assert_eq!(tolerant.seen.len(), trail.len());
    for (offset, pos) in &whole.positions {
        assert_eq!(tolerant.positions[offset], *pos);
    }

    // Resuming from any record's position, even a duplicate's, yields the same remaining records.
    for record in &trail {
        let pos = tolerant.positions[&record.offset].clone();
        let mut late = Client::new(&source.log, QualityOfService::ExactlyOnce);
        late.visit(Begin::Position(pos), usize::MAX).await;
        let rest: Vec<i64> =
            whole.seen.iter().copied().filter(|offset| *offset > record.offset).collect();
        assert_eq!(late.seen, rest);
        assert!(late.positions.iter().all(|(offset, pos)| whole.positions[offset] == *pos));
    }
}

/// Checks that a client that starts with `begin=now` receives the same later records and resume
/// tokens as a client that started at the beginning.
async fn check_now(choices: &[u8], lanes: usize) {
    let mut source = Source::new(lanes);
    let (before, after) = choices.split_at(choices.len() / 2);
    before.iter().for_each(|choice| source.step(*choice));
    let end = source.log.records(TRAIL).len() as i64;
    let context = Client::new(&source.log, QualityOfService::ExactlyOnce).context;
    let log: Arc<dyn Log> = source.log.clone();
    let limits = Limits::default();
    let scans = Semaphore::new(1);
    let mut resolver = StartResolver::new(&log, &context, &limits, &scans).await.unwrap();
    let request = ConnectionRequest {
        begin: Begin::Now,
        ..ConnectionRequest::parse(&[], QualityOfService::ExactlyOnce).unwrap()
    };
    let start = resolver.start(&request).await.unwrap();
    assert_eq!(start.begin.offset, end);
    after.iter().for_each(|choice| source.step(*choice));
    let mut whole = Client::new(&source.log, QualityOfService::ExactlyOnce);
    whole.resume(usize::MAX).await;
    let mut processor = Processor::new(context, QualityOfService::ExactlyOnce, start.dedup);
    for record in source.log.records(TRAIL).iter().filter(|record| record.offset >= end) {
        let mut batch = Batch::default();
        processor.process(record, &mut batch).unwrap();
        let pos = batch.take().and_then(|message| message.last).map(|sent| sent.pos);
        assert_eq!(pos.as_ref(), whole.positions.get(&record.offset));
    }
}

fn run(future: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(future);
}

proptest! {
    #![proptest_config(highwater_testkit::config(highwater_testkit::sample(250)))]

    #[test]
    fn each_generation_is_seen_once_and_in_order(
        choices in proptest::collection::vec(any::<u8>(), 0..60),
        lanes in 1_usize..4,
        visits in proptest::collection::vec(any::<u8>(), 0..12),
    ) {
        let mut source = Source::new(lanes);
        choices.iter().for_each(|choice| source.step(*choice));
        run(check(source, &visits));
    }

    #[test]
    fn begin_now_suppresses_repeats_of_earlier_records(
        choices in proptest::collection::vec(any::<u8>(), 0..60),
        lanes in 1_usize..4,
    ) {
        run(check_now(&choices, lanes));
    }
}

#[test]
fn generated_histories_cover_duplicates_generations_and_snapshots() {
    let mut source = Source::new(2);
    (0..=255).for_each(|choice| source.step(choice));
    let trail = source.log.records(TRAIL);
    let suppressed = trail.len() - expected(&trail).len();
    assert!(suppressed > 10, "{suppressed}");
    assert!(source.generation > 3, "{}", source.generation);
    assert!(source.snapshot_rows > 10, "{}", source.snapshot_rows);
}
