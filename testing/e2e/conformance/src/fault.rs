//! A source task with a deliberate fault, which shows that the checks can fail.

use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{
    ConnectorError, Position, SourceItem, SourceRecord, SourceTask, Start, TaskStore,
};

use crate::event::Event;
use crate::pipeline::MARKERS;

/// A fault at the row record with this number, counted from 0 without markers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// Drops the record.
    Drop(usize),
    /// Delivers the record after the next one.
    Delay(usize),
    /// Does the same, and exchanges the two `hw` headers so that identities still increase.
    DelayAndRenumber(usize),
}

pub(crate) struct FaultyTask {
    task: Box<dyn SourceTask>,
    fault: Fault,
    rows: usize,
    delayed: Option<SourceRecord>,
}

impl FaultyTask {
    pub(crate) fn new(task: Box<dyn SourceTask>, fault: Fault) -> Self {
        Self { task, fault, rows: 0, delayed: None }
    }

    fn forward(&mut self, item: SourceItem, output: &mut Vec<SourceItem>) {
        let is_row = |event: Event| event.key.is_some() && event.table != MARKERS;
        let mut record = match item {
            SourceItem::Record(it) if it.hw.is_some() && is_row(Event::decode(&it)) => it,
            other => return output.push(other),
        };
        let number = self.rows;
        self.rows += 1;
        match self.fault {
            Fault::Drop(at) if at == number => {}
            Fault::Delay(at) | Fault::DelayAndRenumber(at) if at == number => {
                self.delayed = Some(record);
            }
            fault => {
                let mut delayed = self.delayed.take();
                if let (Fault::DelayAndRenumber(_), Some(delayed)) = (fault, &mut delayed) {
                    std::mem::swap(&mut record.hw, &mut delayed.hw);
                }
                output.extend([record].into_iter().chain(delayed).map(SourceItem::Record));
            }
        }
    }
}

#[async_trait]
impl SourceTask for FaultyTask {
    async fn start(
        &mut self,
        start: Start,
        store: Arc<dyn TaskStore>,
    ) -> Result<(), ConnectorError> {
        self.task.start(start, store).await
    }

    async fn poll(&mut self) -> Result<Vec<SourceItem>, ConnectorError> {
        let mut output = Vec::new();
        for item in self.task.poll().await? {
            self.forward(item, &mut output);
        }
        Ok(output)
    }

    async fn committed(&mut self, position: &dyn Position) -> Result<(), ConnectorError> {
        self.task.committed(position).await
    }

    async fn stop(&mut self) {
        self.task.stop().await;
    }

    fn awaits_commit(&self) -> bool {
        self.task.awaits_commit()
    }

    fn activity(&self) -> String {
        self.task.activity()
    }
}
