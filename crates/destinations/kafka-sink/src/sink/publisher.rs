//! Applies batches of the trail to the topics.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::batch::{Descriptions, TableChange};
use highwater_cdc::decode::Operation;
use highwater_connect_data::DataError;
use highwater_connector::remedy::TASK_RETRIES;
use highwater_connector::{
    ConnectorError, ErrorKind, Generation, LogRecord, SinkContext, SinkRecord, TableDescription,
    TopicPartition, advice,
};
use highwater_kafka_client::{OutgoingRecord, partition_of};
use highwater_sink_task::copy::Defect;
use highwater_sink_task::{
    Abilities, Entry, Reporter, Round, TableStore, Traffic, TrailItem, Written, rebuilds_of,
};

use super::events::EventState;
use super::message_keys::KeyFinder;
use super::outbox::{OutboxCache, OutboxOutcome};
use super::side_topics::SideTopics;
use super::status;
use super::stops::EncodeFailure;
use super::topics::{OpenTopic, TopicSet};
use super::transaction::TargetTransaction;
use super::upkeep::TopicUpkeep;
use crate::cluster::MAX_MESSAGE_BYTES;
use crate::encode::{ChangedRows, TopicEncoder, TopicLayout};
use crate::error::{CODES, Result, bad_record, for_task};
use crate::state::{CheckpointNotes, LogHistory, StateKey};
use crate::trail_change::{TrailChange, is_mark, unreadable};

/// The maximum size of a single-record batch, excluding the record's key, value and headers.
const BATCH_OVERHEAD: usize = 61 + 26;
/// The bytes allowed for each header in addition to its name and value.
const HEADER_OVERHEAD: usize = 5;

pub(crate) struct Publisher {
    pub(super) context: Arc<dyn SinkContext>,
    pub(super) reporter: Reporter,
    pub(super) trail: TopicPartition,
    pub(super) topics: TopicSet,
    pub(super) transaction: TargetTransaction,
    pub(super) upkeep: TopicUpkeep,
    /// The topics that have records in the open transaction.
    pub(super) uncommitted: HashSet<Arc<str>>,
    /// Whether the record that was applied last must wait, so that the batch ends before it.
    pub(super) is_record_withheld: bool,
    /// The first offset that no table has received. An earlier record is of a table that catches up.
    head: i64,
    /// `None` for a copy.
    pub(super) events: Option<EventState>,
    pub(super) outbox: OutboxCache,
    pub(super) side: SideTopics,
    pub(super) swept_rows: u64,
    pub(super) rows: u64,
    /// The error of the last record that `prepare` has taken.
    rejection: Option<ConnectorError>,
    pub(super) encoder: Option<TopicEncoder>,
    /// The generation to which the cached versions belong.
    generation: Option<Generation>,
    descriptions: Descriptions,
    key_finder: KeyFinder,
    /// The version of each table that was used last.
    layouts: HashMap<String, (Arc<TableDescription>, Arc<TopicLayout>)>,
}

pub(super) fn wire_size(record: &OutgoingRecord) -> usize {
    let contents = record.key.iter().chain(&record.value).map(|part| part.len());
    let headers =
        record.headers.iter().map(|(name, value)| HEADER_OVERHEAD + name.len() + value.len());
    BATCH_OVERHEAD + contents.chain(headers).sum::<usize>()
}

fn encoding_failure(encoder: &TopicEncoder, subject: &str, error: &DataError) -> EncodeFailure {
    let what = format!("{subject} cannot be encoded: {error}");
    if matches!(error, DataError::Unfit(_)) {
        let remedy =
            "choose a format or value mode that can express it, or exclude its column or table";
        return EncodeFailure::Row(bad_record(what, remedy));
    }

    let remedy =
        advice!("check the registry, its login and the subject's compatibility; {TASK_RETRIES}");
    let retried = ConnectorError { remedy, ..CODES.interrupted(what) };
    if encoder.is_refused_schema(error) {
        EncodeFailure::Schema(retried)
    } else {
        EncodeFailure::Other(retried)
    }
}

/// Returns the number of entries to process at once. A mark (a record without a row) may have to
/// commit, so it gets its own batch, and earlier transactions commit first.
fn length_until_mark(batch: &[Entry<TrailItem>]) -> usize {
    let Some(mark) = batch.iter().position(is_mark) else {
        return batch.len();
    };
    batch[..mark].iter().rposition(|entry| entry.is_boundary).map_or(mark.max(1), |at| at + 1)
}

/// Returns the encoder in `slot`, and creates it for the source of `record` if there is none.
fn get_or_create_encoder<'a>(
    slot: &'a mut Option<TopicEncoder>,
    topics: &TopicSet,
    record: &LogRecord,
) -> Result<&'a mut TopicEncoder> {
    match slot {
        Some(encoder) => Ok(encoder),
        none => Ok(none.insert(TopicEncoder::new(&topics.settings, record)?)),
    }
}

impl Publisher {
    pub(super) fn new(
        context: &Arc<dyn SinkContext>,
        reporter: Reporter,
        trail: TopicPartition,
        topics: TopicSet,
        transaction: TargetTransaction,
        events: Option<EventState>,
        side: SideTopics,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            reporter,
            trail,
            topics,
            transaction,
            upkeep: TopicUpkeep::default(),
            uncommitted: HashSet::new(),
            is_record_withheld: false,
            head: 0,
            events,
            outbox: OutboxCache::default(),
            side,
            swept_rows: 0,
            rows: 0,
            rejection: None,
            encoder: None,
            generation: None,
            descriptions: Descriptions::default(),
            key_finder: KeyFinder::default(),
            layouts: HashMap::new(),
        }
    }

    async fn apply(&mut self, entry: &Entry<TrailItem>, round: &mut Round) -> Result<()> {
        let event = &TrailChange::of(entry)?;
        if !self.admits_event(event)? {
            return Ok(());
        }

        if self.topics.settings.outbox.is_some()
            && Box::pin(self.apply_outbox(event, round)).await? == OutboxOutcome::Handled
        {
            return Ok(());
        }

        let layout = self.layout(event).await?;
        if let Some(layout) = &layout
            && (!self.topics.is_open_for(layout) || self.topics.is_unused(layout))
            && Box::pin(self.stop_if_refused(event, layout)).await?
        {
            return Ok(());
        }

        match layout {
            layout if is_mark(entry) && self.events.is_some() => {
                Box::pin(self.apply_event_mark(event, layout)).await
            }
            layout if is_mark(entry) => Box::pin(self.apply_mark(event, layout, round)).await,
            Some(layout) if event.has_rows() => self.send_change(event, &layout).await,
            _ => Err(unreadable(event.record, "it has no row of a described table")),
        }
    }

    pub(super) async fn layout(
        &mut self,
        event: &TrailChange<'_>,
    ) -> Result<Option<Arc<TopicLayout>>> {
        if self.generation.replace(event.generation()) != Some(event.generation()) {
            self.descriptions = Descriptions::default();
            self.key_finder = KeyFinder::default();
            self.layouts.clear();
            self.encoder = None;
        }

        let found = self.descriptions.present(&*self.context, &self.trail.topic, event).await?;
        let Some(description) = &found else { return Ok(None) };
        if let Some((stored, layout)) = self.layouts.get(&description.table)
            && Arc::ptr_eq(stored, description)
        {
            return Ok(Some(Arc::clone(layout)));
        }

        let settings = &self.topics.settings;
        let message_key =
            self.key_finder.find(&*self.context, &self.trail.topic, settings, description);
        let message_key = Box::pin(message_key).await?;

        let encoder = get_or_create_encoder(&mut self.encoder, &self.topics, event.record)?;
        let owned = TableDescription::clone(description);
        let mut layout =
            encoder.layout(&self.trail.topic, event.envelope()?, owned, self.topics.states())?;
        layout.set_message_key(message_key);

        let layout = Arc::new(layout);
        self.layouts
            .insert(description.table.clone(), (Arc::clone(description), Arc::clone(&layout)));
        Ok(Some(layout))
    }

    pub(super) async fn open(&mut self, layout: &Arc<TopicLayout>) -> Result<Arc<OpenTopic>> {
        if let Some(open) = self.topics.open.get(&layout.topic)
            && Arc::ptr_eq(&open.layout, layout)
        {
            return Ok(Arc::clone(open));
        }

        self.reporter.step()?;
        let state_topic = &self.transaction.state_topic.name;
        let open = Box::pin(self.topics.prepare(layout, state_topic, &self.side.names)).await?;
        // After a crash, the records that follow would look like another producer's.
        if !self.transaction.is_atomic() {
            let changes = self.topics.take_changes(state_topic);
            self.transaction.store(changes).await?;
        }
        Ok(open)
    }

    /// Sends all records of one change, or none.
    pub(super) async fn send_change(
        &mut self,
        event: &TrailChange<'_>,
        layout: &Arc<TopicLayout>,
    ) -> Result<()> {
        let record = event.record;
        let table = &layout.content.table;
        let topic = self.open(layout).await?;
        if self.topics.is_unused(layout) {
            self.topics.edit(&layout.topic, |state| state.is_unused = false);
        }
        if layout.content.key.is_empty() {
            topic.remote.admit_keyless(table)?;
        }

        let mut rows = layout
            .rows(event)
            .map_err(|reason| unreadable(record, &format!("in {table}, {reason}")))?;
        // The source has run these actions even if the record turns out to be bad.
        for child in event.cascaded_tables() {
            self.note_loss(record, Some(child), Defect::UnloggedCascade);
        }
        let events = self.topics.settings.event_count(event.operation(), rows.is_key_changed);
        if events == 0 || event.is_cascade_only {
            return Ok(());
        }
        let counts = match record.offset < self.head {
            true => None,
            false => self.side.count(event, layout, &mut rows, events),
        };

        let limit = topic.remote.max_record_bytes;
        let encoded = self.encode(event, layout, &rows, limit).await;
        let records = match encoded {
            Ok(records) => records,
            Err(failure) => return self.stop_unencoded(event, table, failure),
        };

        if let Some(counts) = counts {
            Box::pin(self.continue_transaction(counts)).await?;
        }
        for mut record in records {
            if matches!(event.operation(), Operation::Truncate | Operation::Gap)
                && self.topics.settings.is_log()
            {
                // Each partition's consumer must know which of its records precede a truncate or a gap.
                for partition in 1..topic.remote.partitions {
                    let copy = OutgoingRecord { partition: Some(partition), ..record.clone() };
                    self.transaction.stage(copy).await?;
                }
            }

            // Records without a key stay in one partition, and so in order.
            record.partition =
                Some(record.key.as_ref().map_or(0, |key| partition_of(key, topic.partitions)));
            self.transaction.stage(record).await?;
        }
        self.uncommitted.insert(Arc::clone(&layout.topic));
        self.rows += 1;

        if self.events.is_none()
            && self.topics.settings.is_log()
            && self.topics.states().get(&*layout.topic).is_some_and(|state| state.log.is_none())
        {
            self.topics.edit(&layout.topic, |state| state.log = Some(LogHistory::default()));
        }

        // These formats name an omitted value, but compaction then removes the real one.
        let names_omissions = layout.content.is_envelope || layout.content.is_simple;
        if rows.is_partial() && (topic.remote.is_compacted || !names_omissions) {
            self.topics.note_defect(Some(table), Defect::PartialRow);
        }
        Ok(())
    }

    /// Returns the records of one change, each of at most `limit` bytes.
    pub(super) async fn encode(
        &mut self,
        event: &TrailChange<'_>,
        layout: &TopicLayout,
        rows: &ChangedRows<'_>,
        limit: usize,
    ) -> Result<Vec<OutgoingRecord>, EncodeFailure> {
        let encoder = get_or_create_encoder(&mut self.encoder, &self.topics, event.record)
            .map_err(EncodeFailure::Other)?;
        let encoded = encoder.encode(layout, event, rows).await;
        let records = match encoded {
            Ok(records) => records,
            Err(error) => return Err(encoding_failure(encoder, &layout.subject(rows), &error)),
        };

        if let Some(size) = records.iter().map(wire_size).find(|size| *size > limit) {
            let subject = layout.subject(rows);
            let what = format!(
                "{subject} needs {size} bytes, but topic {} accepts only {limit}",
                layout.target
            );
            let remedy =
                format!("raise the topic's {MAX_MESSAGE_BYTES}, or exclude the large column");
            return Err(EncodeFailure::Row(bad_record(what, &remedy)));
        }
        Ok(records)
    }

    /// Skips a bad record if `errors.tolerance` or a requested rebuild allows that, or else stops its table.
    async fn skip(&mut self, entry: &Entry<TrailItem>, error: ConnectorError) -> Result<()> {
        if let Err(error) = self.context.report(&SinkRecord::raw(entry.record.clone()), error).await
            && let Err(error) = rebuilds_of(&self.reporter).excuse(&entry.record, error)
        {
            return self.stop_at_bad_record(entry, error).await;
        }
        let table = entry.item.iter().flatten().find_map(TableChange::table_name);
        self.note_loss(&entry.record, table, Defect::SkippedChange);
        Ok(())
    }

    /// Gets the statements that the status names for topics with partial rows.
    fn ask_for_remedies(&self) -> impl Future<Output = ()> + use<> {
        let rebuilds = rebuilds_of(&self.reporter);
        let tables = status::tables_with_partial_rows(&self.topics);
        async move { rebuilds.ask_for_whole_row_statements(tables).await }
    }

    pub(super) fn publish_status(&self) {
        let Self { topics, outbox, reporter, .. } = self;
        let mut facts = status::facts(topics, outbox, reporter, self.swept_rows);
        if let Some(events) = &self.events {
            events.missed.warnings().for_each(|warning| warning.report(&mut facts));
            facts.extend(events.missed.fact());
        }
        reporter.publish(self.rows, facts);
    }

    /// Applies entries up to the next mark, split or stop, and returns their number.
    async fn apply_batch(
        &mut self,
        batch: &[Entry<TrailItem>],
        round: &mut Round,
    ) -> Result<usize> {
        let length = length_until_mark(batch);
        for (at, entry) in batch[..length].iter().enumerate() {
            if entry.follows_skip {
                self.note_loss(&entry.record, None, Defect::SkippedChange);
            }
            if entry.item.is_some()
                && let Err(error) = self.apply(entry, round).await
            {
                if error.kind != ErrorKind::Data {
                    return Err(error);
                }
                if let Err(error) = Box::pin(self.skip(entry, error)).await {
                    self.rejection = Some(error);
                    return Ok(at + 1);
                }
            }
            if std::mem::take(&mut self.is_record_withheld) {
                return Ok(at);
            }

            if entry.is_boundary && self.side.open.is_some() && entry.record.offset >= self.head {
                Box::pin(self.end_transaction()).await?;
            }
            if self.transaction.must_split() || entry.is_boundary && self.transaction.is_slow() {
                return Ok(at + 1);
            }
        }
        Ok(length)
    }
}

#[async_trait]
impl TableStore for Publisher {
    type Item = TrailItem;

    fn abilities(&self) -> Abilities {
        Abilities { keeps_current_rows: !self.topics.settings.is_log(), ..Abilities::default() }
    }

    async fn recover(&mut self) -> Result<()> {
        self.find_replaced_topics().await?;
        self.ask_for_remedies().await;
        self.publish_status();
        Ok(())
    }

    /// Already sends the records, because only sending shows how many fit within the transaction's
    /// timeout. The first record of each table waits for its topic and its schemas.
    async fn prepare(
        &mut self,
        batch: &mut [Entry<TrailItem>],
        round: &mut Round,
    ) -> Result<usize> {
        if self.transaction.must_split() {
            round.commit(self).await?;
        }

        let applied = round.checkpoints().get(&self.trail);
        self.head = applied.and_then(|it| it.next_offset).unwrap_or(0);
        let count = self.apply_batch(batch, round).await?;
        self.transaction.send_staged().await?;
        Ok(count)
    }

    async fn write(
        &mut self,
        batch: &mut Vec<Entry<TrailItem>>,
        _round: &mut Round,
    ) -> Result<Written> {
        let Some(error) = self.rejection.take() else { return Ok(Written::All) };
        batch.pop();
        Ok(Written::Until(error))
    }

    async fn commit(&mut self, round: &Round) -> Result<()> {
        let topic = &self.transaction.state_topic.name;
        let mut state = self.topics.take_changes(topic);
        for (id, omission) in round.omissions() {
            state.push(StateKey::Omission(id).record(topic, omission.as_ref()));
        }

        let applied = round.checkpoints().get(&self.trail).cloned().unwrap_or_default();
        let mut notes = CheckpointNotes {
            unread: self.topics.unread.clone(),
            transaction: self.side.open.clone(),
            ..CheckpointNotes::default()
        };
        if let Some(events) = &mut self.events {
            state.extend(events.take_changes(topic));
            notes.missed = events.stored_missed();
        }

        self.transaction.commit(state, &applied, notes).await?;
        self.uncommitted.clear();
        self.ask_for_remedies().await;
        self.publish_status();
        Ok(())
    }

    async fn note_gap(&mut self, table: &str, _round: &mut Round) -> Result<()> {
        match &mut self.events {
            Some(events) => events.missed.note_expired(table),
            None => self.topics.note_gap(table),
        }
        Ok(())
    }

    async fn probe(
        &mut self,
        table: &str,
        entry: Option<&Entry<TrailItem>>,
    ) -> Result<Option<ConnectorError>> {
        match entry {
            Some(entry) => self.refusal_of(table, entry).await,
            None => Ok(None),
        }
    }

    async fn accepts_correction(&mut self, _table: &str, entry: &Entry<TrailItem>) -> Result<bool> {
        self.accepts_new_row(entry).await
    }

    /// Wants reads only for replaced topics, because consumers get every row of a read.
    async fn wanted_reads(&mut self) -> Result<BTreeMap<String, Defect>> {
        let states = self.topics.states().values().filter(|_| self.events.is_none());
        let replaced = states
            .filter(|it| it.copy.defect() == Some(Defect::Replaced) && !it.content.is_dropped);
        let tables = replaced.map(|state| &state.content.table).chain(&self.topics.unread);
        Ok(tables.map(|table| (table.clone(), Defect::Replaced)).collect())
    }

    async fn note_uncaptured(&mut self, tables: &[String], _round: &mut Round) -> Result<()> {
        self.topics.unread.retain(|table| !tables.contains(table));
        self.topics.edit_where(
            |_, it| tables.contains(&it.content.table) && !it.content.is_dropped,
            |it| it.content.is_dropped = true,
        );
        Ok(())
    }

    fn check_interval(&self) -> Option<Duration> {
        self.side.heartbeat_interval()
    }

    async fn check(&mut self, round: &mut Round, _traffic: Traffic) -> Result<()> {
        if !round.is_open() && self.side.heartbeat_interval().is_some() {
            Box::pin(self.send_heartbeat(round)).await?;
        }
        if !round.is_open() && self.upkeep.is_due() {
            self.find_replaced_topics().await?;
            self.forget_stale_adoptions();
            if self.topics.has_changes() {
                round.commit(self).await?;
            }
        }
        Ok(())
    }

    async fn fail(&mut self, error: ConnectorError) -> ConnectorError {
        self.transaction.abort().await;
        for_task(error)
    }
}
