//! The task's queue and timing, and the cases that one trail cannot show.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    ConnectorError, HW_HEADER, LogRecord, NEW_KEY_HEADER, Receipt, SinkContext, SinkOffsets,
    SinkRecord, SinkTask, TopicPartition,
};
use highwater_sink_task::{CommitPolicy, CopyTask};
use tokio::time::sleep;

use crate::memory::{Memory, Result};

const EACH_RECORD: CommitPolicy = CommitPolicy::EachBatch { records: 1 };
const HOURLY: CommitPolicy = CommitPolicy::Interval(Duration::from_hours(1));

struct Context;

#[async_trait]
impl SinkContext for Context {
    fn rewind(&self, _partition: &TopicPartition, _offset: i64) {}

    fn request_commit(&self) {}

    async fn report(&self, _record: &SinkRecord, error: ConnectorError) -> Result<()> {
        Err(error)
    }

    fn keeps_dead_letters(&self) -> bool {
        false
    }

    async fn publish(&self, _receipts: &[Receipt]) -> Result<()> {
        Ok(())
    }
}

/// Returns a task that reads the topics `a` and `b`.
async fn open(store: &Memory) -> CopyTask<Memory> {
    let mut task = CopyTask::new(store.clone());
    task.start(Arc::new(Context)).await.unwrap();
    task.open(&["a", "b"].map(|topic| (TopicPartition::new(topic, 0), 0)).into()).await.unwrap();
    task
}

/// Returns a delete that is the first of `count` records in its transaction.
fn delete(topic: &str, offset: i64, count: u32) -> SinkRecord {
    let hw = format!(
        r#"{{"v":1,"g":"0000000000000001","lane":"pg","pos":"{offset:08}","i":0,"n":{count}}}"#
    );
    SinkRecord::raw(LogRecord {
        from: TopicPartition::new(topic, 0),
        offset,
        timestamp: 1,
        key: Some(r#"{"id":1}"#.into()),
        value: Some(r#"{"before":{"id":1},"source":{},"op":"d"}"#.into()),
        headers: vec![(HW_HEADER.to_owned(), hw.into())],
    })
}

/// Lets the writer finish its work, and returns the confirmed offsets.
async fn confirmed(task: &CopyTask<Memory>) -> Vec<i64> {
    sleep(Duration::from_millis(1)).await;
    task.progress(&SinkOffsets::new()).unwrap().confirmed.into_values().collect()
}

#[tokio::test(start_paused = true)]
async fn records_are_decoded_during_a_write_until_the_queue_is_full() {
    let store = Memory::new(CommitPolicy::EachBatch { records: 5_000 });
    let mut task = open(&store).await;
    let stall = store.gate.lock().await;
    let records: Vec<_> = (0..20_000).map(|offset| delete("a", offset, 1)).collect();
    let mut accepted = task.put(&records[..1]).await.unwrap();
    assert!(confirmed(&task).await.is_empty());
    while let count @ 1.. = task.put(&records[accepted..]).await.unwrap() {
        accepted += count;
    }
    assert!((10_000..records.len()).contains(&accepted), "{accepted}");
    assert_eq!(task.activity(), "Writing to the target; 0 rows written");
    drop(stall);
    assert_eq!(confirmed(&task).await, [accepted as i64]);
}

#[tokio::test(start_paused = true)]
async fn an_open_transaction_delays_the_commit_of_other_partitions() {
    let mut task = open(&Memory::new(EACH_RECORD)).await;
    task.put(&[delete("a", 0, 2), delete("b", 0, 1)]).await.unwrap();
    assert!(confirmed(&task).await.is_empty());
    // The next transaction ends the one whose last record never arrived.
    task.put(&[delete("a", 1, 2)]).await.unwrap();
    assert_eq!(confirmed(&task).await, [1, 1]);
}

#[tokio::test(start_paused = true)]
async fn half_of_a_key_change_commits_only_at_the_second_flush() {
    let mut task = open(&Memory::new(EACH_RECORD)).await;
    let mut half = delete("a", 0, 1);
    half.original.headers.push((NEW_KEY_HEADER.to_owned(), r#"{"id":2}"#.into()));
    let mut tombstone = delete("a", 1, 1);
    tombstone.original.value = None;
    task.put(&[half, tombstone]).await.unwrap();
    for expected in [vec![], vec![2]] {
        task.pre_commit(&SinkOffsets::new()).await.unwrap();
        assert_eq!(confirmed(&task).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn half_of_a_key_change_does_not_commit_while_the_next_record_is_retried() {
    let mut task = open(&Memory::new(EACH_RECORD)).await;
    let mut half = delete("a", 0, 1);
    half.original.headers.push((NEW_KEY_HEADER.to_owned(), r#"{"id":2}"#.into()));
    task.put(&[half]).await.unwrap();
    for _ in 0..3 {
        task.put(&[delete("unassigned", 0, 1)]).await.unwrap_err();
        task.pre_commit(&SinkOffsets::new()).await.unwrap();
        assert!(confirmed(&task).await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_transaction_that_holds_locks_times_out() {
    for (policy, fails) in [(EACH_RECORD, true), (HOURLY, false)] {
        let mut task = open(&Memory::new(policy)).await;
        let mut large = delete("a", 0, 2);
        let padded = [large.original.value.unwrap().to_vec(), vec![b'\n'; 4 << 20]].concat();
        large.original.value = Some(padded.into());
        task.put(&[large]).await.unwrap();
        sleep(Duration::from_mins(4)).await;
        task.pre_commit(&SinkOffsets::new()).await.unwrap();
        assert!(task.trouble().is_none());
        sleep(Duration::from_mins(2)).await;
        assert_eq!(task.trouble().is_some(), fails, "{policy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_commits_whole_transactions_before_their_interval_ends() {
    let mut task = open(&Memory::new(HOURLY)).await;
    task.put(&[delete("a", 0, 1), delete("a", 1, 2), delete("a", 2, 2)]).await.unwrap();
    assert!(confirmed(&task).await.is_empty());
    task.drain(&[]).await;
    assert_eq!(confirmed(&task).await, [1]);
}
