//! Resumes at the stored offset, or begins at the newest captured commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::settings::{signals_topic, state_topic};
use highwater_cdc::task::Signals;
use highwater_connector::{ConnectorError, Position as _, Start, TaskStore};

use super::{Channels, Engine};
use crate::delivery::Output;
use crate::delivery::state::{State, StoredRecords};
use crate::error::{Result, code, lost_position};
use crate::position::{Lsn, Offset};
use crate::preflight::{Session, stored_offset, tables};
use crate::server::{history, user_tables};
use crate::settings::{Settings, SnapshotMode};

/// Returns true if `snapshot.mode` makes the connector respond to this error by starting over.
pub(crate) fn is_lost_position(settings: &Settings, error: &ConnectorError) -> bool {
    matches!(settings.snapshot, SnapshotMode::WhenNeeded | SnapshotMode::Always)
        && [code::CLEANED, code::OTHER_DATABASE, code::OFFSET].contains(&error.code)
}

impl Engine {
    pub(crate) async fn start(
        settings: &Arc<Settings>,
        start: Start,
        store: Arc<dyn TaskStore>,
        channels: Channels,
    ) -> Result<Self> {
        let offset = Offset::default();
        let mut engine = Self {
            session: Session::open(settings).await?,
            settings: Arc::clone(settings),
            reader: None,
            tables: BTreeMap::new(),
            sent: offset.clone(),
            offset,
            state: State::load(StoredRecords::default(), None),
            output: Output::new(
                settings,
                (start.generation, store.tolerates_errors()),
                start.tables,
            ),
            store,
            channels,
            signals: Vec::new(),
            warnings: Vec::new(),
            notices: Vec::new(),
            stall: None,
            has_backlog: false,
            blocked: BTreeMap::new(),
        };
        let stored = start.offset.filter(|it| !it.0.is_empty());
        let resumed = match stored_offset(settings, stored.as_ref()) {
            Ok(Some(offset)) if settings.snapshot != SnapshotMode::Always => {
                engine.resume(offset).await.map(|()| true)
            }
            other => other.map(|_| false),
        };
        match resumed {
            Ok(true) => {}
            Ok(false) => engine.begin(stored.is_some()).await?,
            Err(error) if is_lost_position(settings, &error) => {
                tracing::warn!("starting over with a new snapshot, because {}", error.what);
                engine.begin(true).await?;
            }
            Err(error) => return Err(error),
        }
        engine.follow_signals().await?;
        engine.adopt_tables(true).await?;
        engine.save();
        engine.recover_snapshots().await?;
        engine.report();
        Ok(engine)
    }

    async fn load_state(&mut self) -> Result<()> {
        let (mut records, topic) = (StoredRecords::default(), state_topic(&self.settings.scope));
        self.store.read_back(&topic, 0, &mut |record| records.add(&record)).await?;
        self.state = State::load(records, self.offset.state);
        match self.offset.state.is_none_or(|mark| mark == self.state.mark()) {
            true => Ok(()),
            false => Err(lost_position(
                code::OFFSET,
                format!("topic {topic} lacks records that the stored offset refers to"),
            )),
        }
    }

    async fn resume(&mut self, offset: Offset) -> Result<()> {
        (self.sent, self.offset) = (offset.clone(), offset);
        self.load_state().await?;
        if !self.streams() {
            return Ok(());
        }
        if self.offset.state.is_none() {
            self.session.anchor(&mut self.offset).await?;
            self.session.check(&self.offset).await?;
        }
        self.compare_history().await?;
        // Without a table's rows, the other events of a transaction would get identities that are taken.
        if self.has_lost_instance()? {
            self.offset.reopen();
            self.output.factory.generation =
                self.store.start_generation(&self.offset.offset()).await?;
        }
        Ok(())
    }

    /// Starts at the newest captured commit. The first offset is stored at once, so that a restart
    /// cannot begin at a later commit.
    async fn begin(&mut self, had_offset: bool) -> Result<()> {
        let Session { connection, database, catalog, .. } = &mut self.session;
        if let Some(error) =
            tables::missing(&self.settings, database, &user_tables(connection).await?)
        {
            return Err(error);
        }
        for instance in catalog.tables().flat_map(|(_, instances)| instances) {
            catalog.layout(instance, database)?;
        }
        let anchor = history::newest(connection).await?;
        let lsn = anchor.map_or(Lsn::ZERO, |it| it.lsn);
        self.offset = Offset { lsn, anchor, is_first: true, ..Offset::default() };
        match had_offset {
            true => {
                self.output.factory.generation =
                    self.store.start_generation(&self.offset.offset()).await?
            }
            false => self.store.store(&self.offset.offset()).await?,
        }
        self.load_state().await
    }

    /// Starts reading the signal topics. Signals from before the first start are skipped.
    async fn follow_signals(&mut self) -> Result<()> {
        let (own, debezium) =
            (signals_topic(&self.settings.scope), &self.settings.options.signal_topic);
        for topic in [own].into_iter().chain(debezium.clone()) {
            let known = self.state.header().signals.get(&topic).copied();
            let mut next = known.unwrap_or(0);
            if known.is_none() {
                if self.store.topic_id(&topic).await?.is_some() {
                    self.store.read_back(&topic, 0, &mut |record| next = record.offset + 1).await?;
                }
                self.state.header_mut().signals.insert(topic.clone(), next);
            }
            self.signals
                .push((topic.clone(), Signals::follow(topic, Arc::clone(&self.store), next)));
        }
        Ok(())
    }
}
