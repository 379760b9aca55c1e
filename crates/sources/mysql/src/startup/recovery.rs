//! Finds the snapshot records that were written to the trail after the offset was last stored.
//!
//! If those records cannot be found, the interrupted chunk is read again. Streamed changes to the
//! chunk's keys are then delivered as well.

use std::ops::ControlFlow;

use highwater_cdc::source::{Cleanup, Ending, before_first_row};
use highwater_connector::{LoggedRecord, RecordPath};
use serde_json::Value;

use crate::error::Result;
use crate::name::TableName;
use crate::output::topic;
use crate::schema::Definition;
use crate::snapshot::{KeyOrdering, Schedule, is_unambiguous};
use crate::source::Context;
use crate::tracking::{Began, Intent, Job, Known, Reach, table_read};

pub(super) async fn recover(cx: &mut Context, schedule: &mut Schedule) -> Result<()> {
    // The tables of a group have stored their intents together.
    let unconfirmed: Vec<_> = cx
        .jobs
        .waiting()
        .filter_map(|(name, job)| Some((name.clone(), job.cursor.intent.clone()?)))
        .collect();
    for (name, intent) in unconfirmed {
        recover_table(cx, schedule, name, intent).await?;
    }
    Ok(())
}

async fn recover_table(
    cx: &mut Context,
    schedule: &mut Schedule,
    name: TableName,
    intent: Intent,
) -> Result<()> {
    cx.jobs.change_job(&name, |job| job.cursor.intent = None);
    // Transforms and converters produce keys or topics that the source does not know.
    if cx.shared().options.path != RecordPath::Direct || intent.generation != cx.output.generation()
    {
        return Ok(());
    }

    let definition =
        cx.state.tables().get(&name).and_then(Known::definition).cloned().unwrap_or_default();
    let topic = topic(&mut cx.output, &name)?;
    if cx.shared().is_per_table {
        if KeyOrdering::of(&definition) != KeyOrdering::None {
            schedule.select(&name);
            cx.load_delivered(&topic, &intent.point).await?;
        }
        return Ok(());
    }

    // Search backward for the last record of the interrupted batch.
    let mut last = None;
    let mut visit = |record: LoggedRecord| {
        match record.hw.as_ref().filter(|hw| hw.generation == intent.generation) {
            Some(hw) if hw.position > intent.point => return ControlFlow::Continue(()),
            Some(hw) if hw.position == intent.point => last = Some(record),
            _ => {}
        }
        ControlFlow::Break(())
    };
    cx.store.read_newest_first(&topic, &mut visit).await?;
    let settings = &cx.settings.shared;
    let mut is_complete = false;
    cx.jobs.change_job(&name, |job| {
        let has_marks =
            before_first_row(settings, table_read(job, settings, true)) == Cleanup::BeginMark;
        is_complete = continue_after(job, intent, last.as_ref(), &definition, has_marks);
    });
    if is_complete {
        cx.jobs.end(&name, Ending::Completed, None);
    }
    Ok(())
}

/// Updates a snapshot job's progress after a crash interrupted a chunk. `last` is the chunk's last
/// record that was written to the trail. Returns true if the table's snapshot is complete.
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
        job.cursor.reach = intent.reach;
        return false;
    };

    let op = json(last.value.as_deref())["op"].take();
    let key = json(last.key.as_deref());
    // The batch's records are numbered from 0, and its begin and end marks are not rows.
    let marks =
        u64::from(job.cursor.began.is_none() && has_marks) + u64::from(op == "snapshot_end");
    let rows = last.hw.as_ref().map_or(0, |hw| (hw.index + 1).saturating_sub(marks));
    let text = |name: &String| {
        key.get(name).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    };
    let key = definition.key.iter().map(text).collect::<Option<Vec<_>>>().filter(|key| {
        KeyOrdering::of(definition) != KeyOrdering::None && is_unambiguous(definition, key)
    });
    if op == "snapshot_end" || key.is_some() {
        job.rows += rows;
        job.cursor
            .began
            .get_or_insert(Began { point: intent.point, generation: intent.generation });
    }

    // Changes follow a chunk only once it is complete, and then its last row is the job's reach.
    let is_exact = intent.reach != Reach::All && KeyOrdering::of(definition) == KeyOrdering::Known;
    if let Some(key) = key {
        if is_exact
            && intent.reach == job.cursor.frontier.clone().map_or(Reach::Nothing, Reach::UpTo)
        {
            job.cursor.reach = Reach::UpTo(key.clone());
        }
        (job.cursor.frontier, job.cursor.frontier_bytes) = (Some(key), Vec::new());
    } else if op == "snapshot_begin" && is_exact && job.condition.is_none() {
        job.cursor.reach = intent.reach;
    }
    op == "snapshot_end"
}
