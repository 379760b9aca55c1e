use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{ColumnStates, Position, RecordKind, SourceOffset, SourceRecord};

use crate::engine::output::{Closed, RecordOutput};
use crate::engine::state::{BATCH, Outbox};

/// An output that keeps the topic of each record.
#[derive(Default)]
struct Topics(Vec<String>);

impl RecordOutput for Topics {
    fn put(&mut self, records: &mut Vec<SourceRecord>) -> Result<(), Closed> {
        self.0.extend(records.drain(..).map(|record| record.topic.to_string()));
        Ok(())
    }

    fn idle(&mut self, _: Arc<dyn Position>) -> Result<(), Closed> {
        Ok(())
    }

    fn stored(&mut self) -> Option<SourceOffset> {
        None
    }

    fn wait(&mut self, _: Duration) -> Result<(), Closed> {
        Ok(())
    }
}

/// Returns a record that ends its transaction.
fn last_record(topic: &str) -> SourceRecord {
    SourceRecord {
        kind: RecordKind::Event,
        topic: topic.into(),
        partition: None,
        key: None,
        value: None,
        other_key: None,
        headers: Vec::new(),
        hw: None,
        states: ColumnStates::default(),
        position: Arc::new(SourceOffset::default()),
        boundary: true,
        values: None,
    }
}

fn inner_record(topic: &str) -> SourceRecord {
    SourceRecord { boundary: false, ..last_record(topic) }
}

#[test]
fn internal_records_wait_only_during_a_transaction() {
    let mut outbox = Outbox::new(Topics::default());
    outbox.push_internal(last_record("before"));
    outbox.begin_transaction();
    outbox.push_internal(last_record("during"));
    outbox.flush().unwrap();
    assert_eq!(outbox.outlet.0, ["before"]);

    assert_eq!(outbox.end_transaction().len(), 1);
    outbox.push_internal(last_record("after"));
    outbox.flush().unwrap();
    assert_eq!(outbox.outlet.0, ["before", "after"]);
}

#[test]
fn an_unfinished_transaction_is_known_after_a_flush() {
    let mut outbox = Outbox::new(Topics::default());
    assert!(!outbox.ends_inside_transaction());

    outbox.records.push(inner_record("a"));
    outbox.flush().unwrap();
    assert!(outbox.ends_inside_transaction());

    outbox.records.push(last_record("b"));
    assert!(!outbox.ends_inside_transaction());
}

#[test]
fn a_stop_keeps_only_complete_transactions() {
    let mut outbox = Outbox::new(Topics::default());
    outbox.records.extend([inner_record("a"), last_record("b"), inner_record("c")]);
    outbox.drop_partial_transaction();
    outbox.flush().unwrap();

    assert_eq!(outbox.outlet.0, ["a", "b"]);
}

#[test]
fn a_batch_is_sent_when_it_is_full_or_has_a_large_value() {
    let mut outbox = Outbox::new(Topics::default());
    outbox.records.extend(std::iter::repeat_n(last_record("a"), BATCH - 1));
    outbox.flush_if_full().unwrap();
    assert!(outbox.outlet.0.is_empty());

    outbox.records.push(last_record("a"));
    outbox.flush_if_full().unwrap();
    assert_eq!(outbox.outlet.0.len(), BATCH);

    outbox.records.push(SourceRecord { value: Some(vec![0; 1 << 20].into()), ..last_record("a") });
    outbox.flush_if_full().unwrap();
    assert_eq!(outbox.outlet.0.len(), BATCH + 1);
}
