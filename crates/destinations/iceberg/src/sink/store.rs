//! Connects to the catalog, and claims the ledger.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::remedy::Action;
use highwater_connector::{SinkContext, TopicPartition, advice};
use highwater_sink_task::selection::Selection;
use highwater_sink_task::{Claim, CommitPolicy, CopySink, ErrorCodes, Reporter};
use tokio::runtime::Handle;

use super::apply::Applier;
use super::destination::LakeDestination;
use super::errors::{ERRORS, NOT_A_TRAIL, Result, interrupted, not_a_trail, stop};
use super::lake::Lake;
use super::reader::LakeReader;
use super::state::StateTable;
use super::writer::{Writer, step_reporter};
use crate::settings::Settings;
use crate::table::ProgressHook;

pub(crate) struct IcebergStore {
    settings: Arc<Settings>,
}

impl IcebergStore {
    pub(crate) fn new(settings: Settings) -> Self {
        Self { settings: Arc::new(settings) }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|error| interrupted(error.to_string()))?
}

/// Stores the offset that an operator has set or deleted.
pub(crate) async fn move_offset(
    settings: Settings,
    wanted: BTreeMap<TopicPartition, Option<i64>>,
) -> Result<()> {
    blocking(move || {
        let mut state = StateTable::open(&settings.target.connect()?, &settings)?;
        for (partition, offset) in wanted {
            if offset.is_none()
                || state.ledger.topic.as_deref().is_none_or(|topic| *topic == *partition.topic)
            {
                state.ledger.move_to(offset);
            }
        }
        state.commit()
    })
    .await
}

fn claim(
    settings: Arc<Settings>,
    context: &dyn SinkContext,
    partition: &TopicPartition,
    reporter: Reporter,
) -> Result<Lake> {
    let mut lake = Lake::connect(settings, reporter)?;
    let step = step_reporter(&lake);
    // A stopped task is noticed between two tables.
    lake.progress = ProgressHook::new(move || drop(step()));

    let ledger = &mut lake.state.ledger;
    let other = ledger
        .topic
        .replace(partition.topic.to_string())
        .filter(|topic| **topic != *partition.topic);
    if let Some(other) = other.filter(|_| ledger.next_offset.is_some()) {
        let what = format!(
            "the tables are a copy of topic {other}, so they cannot also follow {}",
            partition.topic
        );
        let remedy = advice!(
            "create one sink for each trail; or change to this one: {}",
            Action::DeleteOffsets.while_stopped()
        );
        return Err(stop(NOT_A_TRAIL, what, remedy));
    }

    let mut applied = ledger.applied();
    if Handle::current().block_on(applied.identify_topic(context, partition))? {
        ledger.begin_pass();
    }
    ledger.set_applied(&applied);
    lake.claim().inspect_err(|error| lake.reclaim(error)).map(|()| lake)
}

#[async_trait]
impl CopySink for IcebergStore {
    type Reader = LakeReader;
    type Store = LakeDestination;

    const ERRORS: ErrorCodes = ERRORS;

    fn policy(&self) -> CommitPolicy {
        CommitPolicy::Interval(self.settings.interval)
    }

    fn selection(&self) -> Selection {
        self.settings.selection.clone()
    }

    async fn connect(&mut self, context: &Arc<dyn SinkContext>) -> Result<LakeReader> {
        // This reports a wrong login even if the topic does not exist yet.
        let settings = Arc::clone(&self.settings);
        blocking(move || Ok(settings.target.connect()?.peek(&settings.state_table()).map(drop)?))
            .await?;
        Ok(LakeReader::new(context, &self.settings.placeholder))
    }

    async fn claim(
        &mut self,
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        reporter: Reporter,
    ) -> Result<Claim<LakeDestination>> {
        let partition =
            partitions.last().ok_or_else(|| interrupted("the task has no partition"))?;
        if partitions.len() > 1 || partition.partition != 0 {
            return Err(not_a_trail(format!(
                "the sink reads only one partition, but {partition} is a further one"
            )));
        }

        let settings = Arc::clone(&self.settings);
        let shared = Arc::clone(context);
        let claimed = partition.clone();
        let lake = blocking(move || claim(settings, &*shared, &claimed, reporter)).await?;
        let ledger = &lake.state.ledger;
        let checkpoints = [(partition.clone(), ledger.applied())].into();
        let omissions = ledger.notes();
        let copies = ledger.tables.values().filter(|entry| !entry.is_removed);
        let copies = copies.filter_map(|entry| entry.table_id.clone()).collect();
        let applier = Applier::new(lake, Arc::clone(context), Handle::current());
        let writer = Writer::new(applier);
        let destination = LakeDestination::start(writer, partition.clone(), &self.settings)?;
        let mut claim = Claim::new(destination, checkpoints);
        claim.omissions = omissions;
        claim.copies = copies;
        Ok(claim)
    }
}
