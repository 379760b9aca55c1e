//! Checks the server, finds the start position, and lists the tables.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use highwater_cdc::settings::{signals_topic, state_topic};
use highwater_cdc::task::Signals;
use highwater_connector::{
    self as connector, CONNECTOR_NAME, ConnectorError, ErrorKind, Position as _, Severity,
    TaskStore,
};
use tokio::time::Instant;

use super::backlog::Backlog;
use super::status::Heartbeat;
use super::{Channels, Engine, Status};
use crate::catalog::{self, Dump, Lookahead, Source, load_charsets, server_log};
use crate::delivery::Output;
use crate::delivery::state::{Known, State, StoredRecords};
use crate::error::{Result, code, while_stopped};
use crate::name::TableName;
use crate::position::resume::ServerLog;
use crate::position::{Offset, Start};
use crate::preflight;
use crate::settings::{Settings, SnapshotMode};

impl Engine {
    /// Opens the source. Returns `None` if the only snapshot is already complete.
    pub(crate) async fn start(
        settings: &Arc<Settings>,
        connector::Start { offset, mut generation, tables }: connector::Start,
        store: Arc<dyn TaskStore>,
        channels: Channels,
    ) -> Result<Option<Self>> {
        let stored = preflight::stored_offset(settings, offset.as_ref())?;
        let mut state = load_state(settings, store.as_ref(), stored.as_ref()).await?;
        let is_listed = stored.as_ref().is_some_and(|it| it.state.is_some());
        if settings.snapshot == SnapshotMode::InitialOnly && is_listed && state.waiting().len() == 0
        {
            channels.status.send_replace(Status::complete());
            return Ok(None);
        }
        let mut session = settings.login.connect().await?;
        let report = preflight::inspect(settings, &mut session, stored.is_none()).await?;
        report.check()?;
        let (server, flavor, folds_case) =
            (session.server.clone(), session.flavor, report.variables.folds_case());
        let source = Source { settings: Arc::clone(settings), server, flavor, folds_case };
        let log = server_log(&mut session).await?;
        let (mut offset, start, dump) = open(&source, &log, stored.as_ref()).await?;
        let doubt = stored.as_ref().filter(|_| !offset.is_first).and_then(|it| log.doubt(it));
        if stored.is_none() {
            store.store(&offset.offset()).await?;
        } else if stored
            .as_ref()
            .is_some_and(|it| it.server != offset.server || it.is_first != offset.is_first)
        {
            // Positions of another log do not continue the old ones (rule P5).
            offset.partial = None;
            generation = store.start_generation(&offset.offset()).await?;
            state = load_state(settings, store.as_ref(), Some(&offset)).await?;
        }
        let mut lookahead = Lookahead::default();
        load_charsets(&mut session, &mut lookahead.charsets, Vec::new()).await?;
        drop(session);
        let mut output = Output::new(settings, generation, tables);
        output.is_tolerant = store.tolerates_errors();
        let captured = state.tables().keys().filter(|name| settings.filter.matches(name));
        captured.for_each(|name| output.restore_topic(name));
        let mut engine = Self {
            settings: Arc::clone(settings),
            at: dump.assembler.at.clone(),
            skips_until: matches!(start, Start::After(_)).then(|| log.end()),
            seen: offset.gtids.clone().unwrap_or_default(),
            has_gtids: log.gtids.is_some(),
            before_file: None,
            heartbeat: Heartbeat::start(settings),
            backlog: Backlog::start(settings, log.files.clone()),
            source,
            store,
            channels,
            dump,
            lookahead,
            state,
            output,
            offset,
            session: None,
            is_advanced: false,
            maps: HashMap::new(),
            prepared: Default::default(),
            reading: None,
            deferred: BTreeSet::new(),
            window: None,
            signals: Vec::new(),
            next_tick: Instant::now(),
            is_busy: false,
            warnings: BTreeSet::new(),
            work_tables: BTreeSet::new(),
        };
        for finding in report.findings.iter().filter(|it| it.severity > Severity::Note) {
            engine.warn(format!("{}: {}", finding.code, finding.what));
        }
        doubt.into_iter().for_each(|doubt| engine.warn(doubt));
        engine.recover().await?;
        engine.list_tables(&start).await?;
        engine.follow_signals().await?;
        engine.report();
        Ok(Some(engine))
    }

    /// Reconciles the stored tables with the settings, and queues the snapshots that are due at
    /// startup.
    async fn list_tables(&mut self, start: &Start) -> Result<()> {
        let (settings, is_resumed) = (Arc::clone(&self.settings), self.offset.state.is_some());
        let is_relisted = self.state.header().fingerprint != settings.fingerprint;
        if is_relisted || self.offset.is_moved {
            self.state.header_mut().fingerprint.clone_from(&settings.fingerprint);
        }
        let stored: Vec<TableName> = self.state.tables().keys().cloned().collect();
        let dropped = stored
            .iter()
            .chain(self.state.snapshots().keys())
            .filter(|name| !settings.filter.matches(name));
        for name in dropped.cloned().collect::<Vec<_>>() {
            self.state.set_table(&name, None);
            self.state.change_snapshots(&name, |it| *it = Default::default());
        }
        let folds_case = self.source.folds_case;
        let visible = catalog::tables(self.session().await?, folds_case).await?;
        visible.iter().for_each(|(name, _)| self.note_work_table(name));
        for name in visible
            .into_iter()
            .map(|it| it.0)
            .chain(stored)
            .filter(|name| settings.filter.matches(name))
            .collect::<BTreeSet<_>>()
        {
            let is_new = !self.state.tables().contains_key(&name);
            if !is_new && !self.offset.is_moved {
                continue;
            }
            if is_new && self.output.history.knows(&name.to_string()) {
                // Once it is stored, a restart would give it its old topic, which may be another's now.
                self.output.topic(&name)?;
            }
            let known = self.resolve(&name, start).await?.unwrap_or(Known::Unknown);
            match known {
                Known::Sequence => {}
                // After an import, consumers have the rows already.
                _ if !is_new || !is_resumed && !self.offset.is_first => {}
                _ if is_relisted => self.queue_first(&name),
                // Its changes may be in the log already, so they are not held back.
                Known::Exact(_) if settings.snapshot != SnapshotMode::NoData => {
                    self.queue_again(&name, "it appeared while the connector was not running")
                }
                Known::Exact(_) => {}
                // The stream is still to see it created.
                _ => continue,
            }
            // A known table's CREATE TABLE IF NOT EXISTS has no record, which would renumber its rows.
            if is_new && is_resumed && !is_relisted && self.lookahead.may_be_created(&name) {
                continue;
            }

            self.state.set_table(&name, Some(known));
        }
        if self.offset.is_first && self.state.waiting().len() > 0 {
            self.notify(None, "STARTED", Vec::new(), &self.position());
        }
        if settings.snapshot == SnapshotMode::Always && self.state.waiting().len() == 0 {
            let tables = self.state.tables().iter().filter(|it| *it.1 != Known::Sequence);
            for name in tables.map(|it| it.0.clone()).collect::<Vec<_>>() {
                self.queue_again(&name, "snapshot.mode is always");
            }
        }
        Ok(())
    }

    /// Starts reading the signal topics. Signals that are older than the first start, or than the
    /// setting that names their topic, are ignored.
    async fn follow_signals(&mut self) -> Result<()> {
        for topic in self
            .settings
            .options
            .signal_topic
            .clone()
            .into_iter()
            .chain([signals_topic(&self.settings.prefix)])
        {
            let mut next = 0;
            match self.state.header().signals.get(&topic) {
                Some(stored) => next = *stored,
                None => {
                    if self.store.topic_id(&topic).await?.is_some() {
                        self.store
                            .read_back(&topic, 0, &mut |record| next = record.offset + 1)
                            .await?;
                    }
                    self.state.header_mut().signals.insert(topic.clone(), next);
                }
            }
            self.signals
                .push((topic.clone(), Signals::follow(topic, Arc::clone(&self.store), next)));
        }
        Ok(())
    }
}

/// Opens the binary log at the stored offset, or at its end for a first start.
async fn open(
    source: &Source,
    log: &ServerLog,
    stored: Option<&Offset>,
) -> Result<(Offset, Start, Dump)> {
    let at = async |offset: &Offset| {
        let start = log.start(offset)?;
        let dump = source.follow(&start).await?;
        Ok::<_, ConnectorError>((log.offset_at(offset, &start), start, dump))
    };
    let may_start_over =
        matches!(source.settings.snapshot, SnapshotMode::WhenNeeded | SnapshotMode::Always);
    if let Some(stored) = stored {
        match at(stored).await {
            // Nothing was delivered before the tables were listed.
            Err(error)
                if [code::PURGED, code::RESET].contains(&error.code)
                    && (may_start_over || stored.is_first) =>
            {
                tracing::warn!(
                    code = error.code,
                    "{}; starting over with a new snapshot",
                    error.what
                );
            }
            opened => return opened,
        }
    }
    at(&log.first_offset()).await
}

async fn load_state(
    settings: &Settings,
    store: &dyn TaskStore,
    offset: Option<&Offset>,
) -> Result<State> {
    let (topic, mark, mut records) =
        (state_topic(&settings.prefix), offset.and_then(|it| it.state), StoredRecords::default());
    store.read_back(&topic, 0, &mut |record| records.add(&record)).await?;
    let state = State::load(records, mark);
    if mark.is_none_or(|mark| mark.entries == state.mark().entries) {
        return Ok(state);
    }
    let commands = while_stopped(&format!(
        "offsets set {CONNECTOR_NAME} --remove state --reason 'state lost'"
    ));
    Err(ConnectorError::stop(
        code::STATE,
        ErrorKind::Position,
        format!("topic {topic} is missing table state that the stored offset depends on"),
        format!(
            "restore the topic; or forget unfinished snapshots and accept the tables as they are now: {commands}"
        ),
    ))
}
