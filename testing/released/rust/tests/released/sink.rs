//! Drives the frozen sink as a worker does.

use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{
    ConnectorError, LogRecord, Receipt, SinkConnector, SinkContext, SinkOffsets, SinkRecord,
    TopicPartition, Value,
};
use parking_lot::Mutex;

use crate::v0_3_0::sink::{List, ListSink};

#[derive(Default)]
struct Worker {
    rewound: Mutex<SinkOffsets>,
    bad_offsets: Mutex<Vec<i64>>,
}

#[async_trait]
impl SinkContext for Worker {
    fn rewind(&self, partition: &TopicPartition, offset: i64) {
        self.rewound.lock().insert(partition.clone(), offset);
    }

    fn request_commit(&self) {}

    async fn report(&self, record: &SinkRecord, _: ConnectorError) -> Result<(), ConnectorError> {
        self.bad_offsets.lock().push(record.original.offset);
        Ok(())
    }

    fn keeps_dead_letters(&self) -> bool {
        false
    }

    async fn publish(&self, _: &[Receipt]) -> Result<(), ConnectorError> {
        unreachable!("the sink has no receipts")
    }
}

fn partition() -> TopicPartition {
    TopicPartition::new("lines", 0)
}

fn offsets(next: i64) -> SinkOffsets {
    [(partition(), next)].into()
}

fn record(offset: i64, value: Value) -> SinkRecord {
    let mut record = SinkRecord::raw(LogRecord {
        from: partition(),
        offset,
        timestamp: 0,
        key: None,
        value: None,
        headers: Vec::new(),
    });
    record.value.value = value;
    record
}

#[tokio::test]
async fn the_frozen_sink_resumes_after_its_last_commit() {
    let list = Arc::new(Mutex::new(List::default()));
    let worker = Arc::new(Worker::default());
    let sink: Box<dyn SinkConnector> = Box::new(ListSink::new(Arc::clone(&list)));
    let config = sink.config().parse(&[("prefix".into(), "row:".into())].into(), &[]).unwrap();
    let start = async || {
        let mut task = sink.task(&config).unwrap();
        task.start(worker.clone()).await.unwrap();
        task.open(&offsets(0)).await.unwrap();
        task
    };
    let records =
        [record(0, Value::text("a")), record(1, Value::Int32(7)), record(2, Value::text("b"))];

    let mut crashing = start().await;
    assert_eq!(crashing.put(&records[..2]).await.unwrap(), 2);
    assert_eq!(crashing.pre_commit(&offsets(2)).await.unwrap(), offsets(2));
    crashing.put(&records[2..]).await.unwrap();
    drop(crashing);

    let mut restarted = start().await;
    assert_eq!(*worker.rewound.lock(), offsets(2));
    restarted.put(&records[2..]).await.unwrap();
    restarted.pre_commit(&offsets(3)).await.unwrap();
    restarted.stop().await;
    assert_eq!(list.lock().lines, ["row:a", "row:b"]);
    assert_eq!(*worker.bad_offsets.lock(), [1]);
}
