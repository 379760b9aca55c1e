//! The source task, which connects to PostgreSQL, runs the initial snapshot and then streams
//! changes.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::encode::value_format;
use highwater_cdc::source::Status;
use highwater_connector::{
    ConnectorError, Fact, Hold, Position, SourceItem, SourceTask, StaleTable, Start,
    TableDescription, TaskStore, ValueFormat,
};
use tokio::time::Instant;

use crate::changes::stream::Stream;
use crate::monitor::Watch;
use crate::name::quoted;
use crate::offset::{State, StoredOffset};
use crate::output::delivery::Delivery;
use crate::settings::{Settings, state_topic};
use crate::startup::{self, StartedTask};

/// The maximum duration of one poll. The worker expects a poll to return within 200 ms.
const MAX_POLL_DURATION: Duration = Duration::from_millis(150);

enum Phase {
    /// The task has not started yet, has stopped, or has failed.
    Closed,
    /// The task is reading the existing rows of the tables in the initial snapshot.
    Snapshot(Box<StartedTask>),
    /// The task is streaming changes from the replication slot.
    Streaming(Box<Stream>),
    /// The snapshot of `snapshot.mode=initial_only` is complete.
    Complete,
}

/// The source task that captures the changes of one PostgreSQL database.
pub(crate) struct PostgresTask {
    settings: Arc<Settings>,
    phase: Phase,
    store: Option<Arc<dyn TaskStore>>,
    watch: Option<Watch>,
    /// The records that were built during startup, such as the table state. The first poll returns
    /// them.
    initial: Vec<SourceItem>,
    /// The connector phase recorded in the last stored offset.
    stored: State,
    /// Whether the task was asked to catch up with the database (a barrier request) before
    /// streaming began.
    has_barrier: bool,
    /// An error to return from the next poll, after the records that preceded it have been
    /// returned.
    failed: Option<ConnectorError>,
    /// The number of items that the last poll returned. Used to preallocate the result of the next
    /// poll.
    last_poll_len: usize,
}

impl PostgresTask {
    pub(crate) fn new(settings: Settings) -> Self {
        let (store, watch, initial, failed) = Default::default();
        Self {
            settings: Arc::new(settings),
            phase: Phase::Closed,
            store,
            watch,
            initial,
            stored: State::Intent,
            has_barrier: false,
            failed,
            last_poll_len: 0,
        }
    }

    const fn delivery(&mut self) -> Option<&mut Delivery> {
        match &mut self.phase {
            Phase::Snapshot(opened) => Some(&mut opened.delivery),
            Phase::Streaming(stream) => Some(stream.delivery()),
            Phase::Closed | Phase::Complete => None,
        }
    }

    async fn read(
        &mut self,
        store: &Arc<dyn TaskStore>,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        // The worker has sent everything that earlier polls returned, so the offset can cover it.
        if let Some(delivery) = self.delivery().filter(|it| it.must_store) {
            delivery.must_store = false;
            let offset = delivery.tracker.position(delivery.at).offset();
            store.store(&offset).await?;
            self.committed(&offset).await?;
        }

        match (&mut self.phase, &mut self.watch) {
            (Phase::Snapshot(opened), _) => {
                match opened.first.as_mut().filter(|it| !it.is_finished()) {
                    Some(first) => {
                        let max_items = self.settings.fetch_size;
                        let deadline = Instant::now() + MAX_POLL_DURATION;
                        first
                            .read(&mut opened.delivery, store.as_ref(), max_items, deadline, items)
                            .await
                    }
                    None => self.leave_snapshot(store).await,
                }
            }
            (Phase::Streaming(stream), Some(watch)) => match watch.trouble() {
                Some(trouble) => Err(trouble),
                None => stream.read(watch, MAX_POLL_DURATION, items).await,
            },
            _ => {
                tokio::time::sleep(MAX_POLL_DURATION).await;
                Ok(())
            }
        }
    }

    async fn leave_snapshot(&mut self, store: &Arc<dyn TaskStore>) -> Result<(), ConnectorError> {
        let Phase::Snapshot(opened) = std::mem::replace(&mut self.phase, Phase::Closed) else {
            return Ok(());
        };

        let StartedTask { delivery, temporary, mut opening, .. } = *opened;
        if let Some(slot) = temporary {
            // The stream keeps the connection, and with it the slot would continue to hold WAL.
            opening.session.query(&format!("DROP_REPLICATION_SLOT {}", quoted(&slot))).await?;
        }
        if delivery.tracker.offset.state == State::Complete {
            (self.phase, self.watch) = (Phase::Complete, None);
            return store.store(&delivery.tracker.position(delivery.at).offset()).await;
        }

        let is_stored = self.stored == State::Streaming;
        let mut stream = Stream::start(&self.settings, store, opening, delivery, is_stored).await?;
        if self.has_barrier {
            stream.request_barrier();
        }
        self.phase = Phase::Streaming(Box::new(stream));
        Ok(())
    }

    fn status(&self) -> Status {
        let checks = self.watch.as_ref().map(Watch::warnings);
        let checks = checks.unwrap_or_default().into_iter();
        match (&self.phase, &self.watch) {
            (Phase::Snapshot(opened), _) => {
                let first =
                    opened.first.as_ref().map(|first| Status::new(first.activity(), first.facts()));
                let mut status = first.unwrap_or_default().with_warnings(Vec::new(), checks);
                status.facts.extend(opened.delivery.warnings.events());
                status
            }
            (Phase::Streaming(stream), Some(watch)) => {
                Status::new(stream.activity(watch), [stream.facts(), watch.facts()].concat())
                    .with_warnings(stream.stale_tables(), stream.warnings().chain(checks))
            }
            (Phase::Complete, _) => Status::complete(),
            _ => Status::new("not reading", Vec::new()),
        }
    }
}

#[async_trait]
impl SourceTask for PostgresTask {
    async fn start(
        &mut self,
        start: Start,
        store: Arc<dyn TaskStore>,
    ) -> Result<(), ConnectorError> {
        self.store = Some(Arc::clone(&store));
        let topic_id = store.topic_id(&state_topic(&self.settings.prefix)).await?;
        Arc::make_mut(&mut self.settings).state_topic_id = topic_id;
        let Some(mut opened) = startup::open(&self.settings, start, store.as_ref()).await? else {
            self.phase = Phase::Complete;
            return Ok(());
        };

        self.initial = std::mem::take(&mut opened.items);
        opened.delivery.flush(&mut self.initial);
        opened.delivery.must_store = !self.initial.is_empty();
        let findings = std::mem::take(&mut opened.findings);
        let identified = opened.delivery.tracker.files().identified;
        self.watch = Some(Watch::spawn(&self.settings, Arc::clone(&store), findings, identified));
        if opened.first.is_some() {
            self.phase = Phase::Snapshot(Box::new(opened));
            return Ok(());
        }

        let stream =
            Stream::start(&self.settings, &store, opened.opening, opened.delivery, true).await?;
        self.phase = Phase::Streaming(Box::new(stream));
        Ok(())
    }

    async fn poll(&mut self) -> Result<Vec<SourceItem>, ConnectorError> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }

        let mut items = std::mem::take(&mut self.initial);
        let Some(store) = self.store.clone().filter(|_| items.is_empty()) else { return Ok(items) };
        items.reserve(self.last_poll_len);
        let read = self.read(&store, &mut items).await;
        self.last_poll_len = items.len();
        for row in self
            .delivery()
            .map(|it| std::mem::take(&mut it.output.shared.skipped))
            .unwrap_or_default()
        {
            store.skip(row).await?;
        }

        match read {
            Err(error) if items.is_empty() => return Err(error),
            // The items before an error are delivered first.
            read => self.failed = read.err(),
        }
        Ok(items)
    }

    async fn committed(&mut self, position: &dyn Position) -> Result<(), ConnectorError> {
        // This task created every position that it receives, so parsing cannot fail.
        let Ok(stored) = StoredOffset::read(&position.offset()) else { return Ok(()) };
        self.stored = stored.state;
        self.delivery().into_iter().for_each(|it| it.tracker.set_stored(stored.tables));
        if let Phase::Streaming(stream) = &mut self.phase {
            stream.committed(&stored);
        }
        Ok(())
    }

    async fn stop(&mut self) {
        self.watch = None;
        if let Phase::Streaming(stream) = std::mem::replace(&mut self.phase, Phase::Closed) {
            stream.stop().await;
        }
    }

    fn request_barrier(&mut self) -> bool {
        match &mut self.phase {
            Phase::Streaming(stream) => stream.request_barrier(),
            _ => self.has_barrier = true,
        }
        true
    }

    fn has_passed_barrier(&self) -> bool {
        match &self.phase {
            Phase::Streaming(stream) => stream.has_passed_barrier() && self.failed.is_none(),
            Phase::Complete => true,
            Phase::Snapshot(_) | Phase::Closed => false,
        }
    }

    fn stale_tables(&self) -> Vec<StaleTable> {
        match &self.phase {
            Phase::Streaming(stream) => stream.stale_tables(),
            _ => Vec::new(),
        }
    }

    fn awaits_commit(&self) -> bool {
        matches!(&self.phase, Phase::Streaming(stream) if stream.awaits_commit())
    }

    fn table_topics(&self, tables: &[TableDescription]) -> Vec<Arc<str>> {
        self.settings.table_topics(&self.settings.table_prefix, tables)
    }

    fn value_format(&self) -> Option<ValueFormat> {
        Some(value_format(self.settings.modes.as_ref()))
    }

    fn activity(&self) -> String {
        self.status().activity
    }

    fn facts(&self) -> Vec<Fact> {
        self.status().facts
    }

    fn hold(&self) -> Option<Hold> {
        self.watch.as_ref()?.hold()
    }
}
