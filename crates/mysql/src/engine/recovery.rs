//! Finds the snapshot records that reached the log after the stored offset.
//!
//! Without that knowledge the chunk is read again, and the changes of its keys are delivered as well.

use std::ops::ControlFlow;

use highwater_cdc::task::reread::Removal;
use highwater_connector::{LoggedRecord, RecordPath};
use serde_json::Value;

use super::Engine;
use super::snapshots::Reading;
use crate::delivery::state::{Intent, Job, Known, Reach};
use crate::error::Result;
use crate::name::TableName;
use crate::schema::Definition;
use crate::snapshot::Order;

impl Engine {
    pub(super) async fn recover(&mut self) -> Result<()> {
        let unconfirmed =
            |name: &TableName| Some((name.clone(), self.state.job(name)?.intent.clone()?));
        let Some((name, intent)) = self.state.waiting().find_map(unconfirmed) else {
            return Ok(());
        };
        self.state.change_job(&name, |job| job.intent = None);
        let definition =
            self.state.tables().get(&name).and_then(Known::definition).cloned().unwrap_or_default();
        // Other paths have keys, or topics, that the source does not know.
        if self.settings.options.path != RecordPath::Direct
            || intent.generation != self.output.generation()
        {
            return Ok(());
        }
        let (is_trail, mut logged) = (!self.settings.is_per_table, Vec::new());
        let has_row_keys =
            self.settings.options.has_row_keys() && Order::of(&definition) != Order::None;
        let mut take = |record: LoggedRecord| match record
            .hw
            .as_ref()
            .filter(|hw| hw.generation == intent.generation)
        {
            Some(hw) if hw.position > intent.point => ControlFlow::Continue(()),
            Some(hw) if hw.position == intent.point && (is_trail || has_row_keys) => {
                logged.push(record);
                if is_trail { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            }
            _ => ControlFlow::Break(()),
        };
        self.store.read_newest_first(&self.output.topic(&name)?, &mut take).await?;
        if !is_trail {
            // A copy, because a key shares its memory with the values of its batch.
            let keys = logged
                .iter()
                .filter_map(|record| record.key.as_deref().map(bytes::Bytes::copy_from_slice));
            self.reading.insert(Reading::new(&name)).delivered = keys.collect();
            return Ok(());
        }
        let mut is_complete = false;
        self.state.change_job(&name, |job| {
            let has_marks = job.removal(&self.settings) == Removal::Marks;
            is_complete = continue_after(job, intent, logged.first(), &definition, has_marks)
        });
        if is_complete {
            self.end_job(&name, "completed", None, &self.position());
        }
        Ok(())
    }
}

/// Advances a snapshot job's progress to `last`, the last record of its interrupted chunk that
/// reached the trail. Returns true if that completes the table.
fn continue_after(
    job: &mut Job,
    intent: Intent,
    last: Option<&LoggedRecord>,
    definition: &Definition,
    has_marks: bool,
) -> bool {
    let json = |bytes: Option<&[u8]>| {
        serde_json::from_slice::<Value>(bytes.unwrap_or_default()).unwrap_or_default()
    };
    let Some(last) = last else {
        job.reach = intent.reach;
        return false;
    };
    let (op, key) = (json(last.value.as_deref())["op"].take(), json(last.key.as_deref()));
    let marks = u64::from(job.began.is_none() && has_marks) + u64::from(op == "snapshot_end");
    let rows = last.hw.as_ref().map_or(0, |hw| (hw.index + 1).saturating_sub(marks));
    let text = |name: &String| {
        key.get(name).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    };
    let key = definition
        .key
        .iter()
        .map(text)
        .collect::<Option<Vec<_>>>()
        .filter(|_| Order::of(definition) != Order::None);
    if op == "snapshot_end" || key.is_some() {
        job.rows += rows;
        job.began.get_or_insert((intent.point, intent.generation));
    }
    // Changes follow a chunk only once it is complete, and then its last row is the job's reach.
    let is_exact = intent.reach != Reach::All && Order::of(definition) == Order::Known;
    if let Some(key) = key {
        if is_exact && intent.reach == job.frontier.clone().map_or(Reach::Nothing, Reach::UpTo) {
            job.reach = Reach::UpTo(key.clone());
        }
        job.frontier = Some(key);
    } else if op == "snapshot_begin" && is_exact && job.condition.is_none() {
        job.reach = intent.reach;
    }
    op == "snapshot_end"
}
