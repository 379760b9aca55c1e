//! The source task: runs the engine on its own thread and hands its records to the worker.

mod action_query;
mod barrier;
mod dictionary_builder;
mod pacing;
mod side_topics;
mod thread;
mod vanished;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_cdc::encode::value_format;
use highwater_cdc::route::distinct_tables;
use highwater_cdc::source::{CodedWarning, Status, warning_code};
use highwater_connector::{
    ConnectorError, Fact, Position, SourceItem, SourceOffset, SourceTask, StaleTable, Start,
    TableDescription, TaskStore, ValueFormat,
};
use tokio::time::timeout;

use crate::delivery::TopicNames;
use crate::engine::{EngineProgress, Stopped};
use crate::position::takeover;
use crate::schema::LayoutVersion;
use crate::session::Identity;
use crate::session_factory::{self, Sessions};
use crate::settings::Settings;
use crate::snapshot::SnapshotMode;
use crate::{Code, OracleError, Session};
use action_query::ActionQuery;
use thread::EngineThread;

const UNJOURNALED: &str = "long transactions are not journaled, because transforms hide values; \
    retain the redo of the longest transaction, or hide the values with cdc.columns.exclude";

/// Maximum duration of one poll. The task contract allows 200 ms.
const POLL: Duration = Duration::from_millis(150);

/// Minimum wait of an empty poll, so that the worker does not spin.
const SHORTEST_POLL: Duration = Duration::from_millis(10);

/// One running reader of an Oracle database.
pub(crate) struct OracleTask {
    settings: Arc<Settings>,
    sessions: Arc<dyn Sessions>,
    engine: Option<EngineThread>,
    action_query: Option<ActionQuery>,
    store: Option<Arc<dyn TaskStore>>,
    /// The database and incarnation to which the position belongs.
    identity: Option<Identity>,
    /// Known after the start, because they depend on the database.
    topic_names: Option<TopicNames>,
}

impl OracleTask {
    pub(crate) fn new(settings: Settings, sessions: Arc<dyn Sessions>) -> Self {
        Self {
            settings: Arc::new(settings),
            sessions,
            engine: None,
            action_query: None,
            store: None,
            identity: None,
            topic_names: None,
        }
    }

    fn count_dead_letters(&self, items: &[SourceItem]) {
        let Some(store) = &self.store else { return };
        for item in items {
            if matches!(item, SourceItem::Record(it) if it.topic == self.settings.topics.dead_letters)
            {
                store.count_dead_letter();
            }
        }
    }

    /// Waits for the thread of an engine that stopped without being asked to, and returns the
    /// engine's error.
    async fn ended(&mut self) -> ConnectorError {
        let why = match self.engine.take() {
            Some(engine) => engine.end(self.settings.shutdown_timeout).await,
            None => None,
        };
        match why {
            Some(Stopped::Failed(error)) => {
                if error.code == Code::Topology
                    && let Some(code) = self.code_of_new_identity().await
                {
                    return ConnectorError { code, ..error.into() };
                }
                error.into()
            }
            Some(Stopped::Closed(_)) | None => {
                OracleError::again("the engine stopped without reporting an error").into()
            }
        }
    }

    /// Returns the code for a database that was replaced or opened with RESETLOGS after the position, if
    /// the source has a recovery policy. CDC-5001 also stands for causes that leave the position usable.
    async fn code_of_new_identity(&self) -> Option<&'static str> {
        let stored = self.identity.filter(|_| self.settings.has_recovery_policy)?;
        let settings = Arc::clone(&self.settings);
        let sessions = Arc::clone(&self.sessions);
        let identify = move || {
            let asked = session_factory::with_new_session(&*sessions, &settings, |session| {
                session.database()
            });
            asked.map(|(_, database)| database.identity)
        };
        let found =
            session_factory::offload(identify).await.ok().filter(|found| *found != stored)?;

        Some(if found.dbid == stored.dbid {
            crate::error::RESETLOGS
        } else {
            crate::error::OTHER_DATABASE
        })
    }

    /// Returns a replacement for a stored offset that another connector may have written, or `None`
    /// if no change is needed.
    ///
    /// The replacement is moved back to the start of the oldest transaction that was open at the
    /// stored offset.
    async fn offset_for_takeover(
        &self,
        start: &Start,
    ) -> Result<Option<SourceOffset>, OracleError> {
        let Some(offset) = &start.offset else { return Ok(None) };
        // The engine reports an offset that cannot be read.
        let Ok(mut position) = crate::position::Position::read(offset) else { return Ok(None) };
        let is_pending = position.take_pending_check();
        let unmoved = is_pending.then(|| position.write());
        let is_takeover =
            (is_pending || start.tables.is_empty()) && position.may_rely_on_foreign_journal();
        if !is_takeover || !self.settings.checks_takeover {
            return Ok(unmoved);
        }

        let settings = Arc::clone(&self.settings);
        let sessions = Arc::clone(&self.sessions);
        let rewind = move || {
            let rewind = |session: &mut dyn Session| {
                takeover::rewind(session, &settings.mining, &settings.tables.tables, &position)
            };
            session_factory::with_new_session(&*sessions, &settings, rewind)
                .map(|(_, rewound)| rewound)
        };
        let Some(rewound) = session_factory::offload(rewind).await? else { return Ok(unmoved) };
        let scn = rewound.lanes.lowest().scn;
        tracing::info!(%scn, "moved the position back to the oldest transaction open at the takeover");
        Ok(Some(rewound.write()))
    }

    fn progress(&self) -> Option<EngineProgress> {
        self.engine.as_ref()?.progress.borrow().clone()
    }
}

fn identity_of(offset: &SourceOffset) -> Option<Identity> {
    crate::position::Position::read(offset).ok().map(|position| position.base.identity)
}

#[async_trait]
impl SourceTask for OracleTask {
    async fn start(
        &mut self,
        mut start: Start,
        store: Arc<dyn TaskStore>,
    ) -> Result<(), ConnectorError> {
        if store.transforms_hide_values() {
            // The journal holds redo SQL, which no transform can mask.
            let journal = &mut Arc::make_mut(&mut self.settings).journal;
            journal.threshold = Duration::MAX;
            journal.threshold_changes = u64::MAX;
            tracing::warn!("{UNJOURNALED}");
        }

        self.store = Some(Arc::clone(&store));
        if let Some(offset) = self.offset_for_takeover(&start).await? {
            // Once a table is described, a start no longer counts as a takeover.
            store.store(&offset).await?;
            start.offset = Some(offset);
        }

        self.identity = start.offset.as_ref().and_then(identity_of);
        let is_first = start.offset.is_none();
        let joined = |offset: &SourceOffset| offset.text("joined_tables").map(str::to_owned);
        let joined_before = start.offset.as_ref().and_then(joined);
        let settings = Arc::clone(&self.settings);
        let sessions = Arc::clone(&self.sessions);
        let spawned = EngineThread::spawn(settings, sessions, start, Arc::clone(&store)).map_err(
            |error| OracleError::again(format!("cannot start the engine thread: {error}")),
        )?;
        let engine = self.engine.insert(spawned);
        let Some((position, names)) = engine.opened().await else { return Err(self.ended().await) };
        self.topic_names = Some(names);
        self.identity = identity_of(&position);
        // A restart before the first stored record would be a first start again, at a later SCN. It
        // would also find an added table described, and not read it.
        if is_first || joined(&position) != joined_before {
            store.store(&position).await?;
        }
        if let Some(engine) = &mut self.engine {
            engine.go();
        }
        self.action_query = ActionQuery::spawn(&self.settings, &self.sessions)?;
        Ok(())
    }

    async fn poll(&mut self) -> Result<Vec<SourceItem>, ConnectorError> {
        let max_items = self.settings.poll_max_records;
        let Some(engine) = &mut self.engine else {
            tokio::time::sleep(POLL).await;
            return Ok(Vec::new());
        };

        engine.checkpoint().await?;
        let linger = self.settings.poll_linger.clamp(SHORTEST_POLL, POLL);
        match timeout(linger, engine.next(max_items)).await {
            Ok(items) if items.is_empty() => Err(self.ended().await),
            Ok(mut items) => {
                self.settings.batch.join(&mut items);
                self.count_dead_letters(&items);
                Ok(items)
            }
            // The timeout loses nothing, because unreceived items stay in the queue.
            Err(_) => Ok(Vec::new()),
        }
    }

    /// Passes the stored position to the engine, which removes obsolete journal chunks. LogMiner
    /// keeps no state for its readers, so the database is not notified.
    async fn committed(&mut self, position: &dyn Position) -> Result<(), ConnectorError> {
        if let Some(engine) = &self.engine {
            engine.stored.send_replace(Some(position.offset()));
        }
        Ok(())
    }

    async fn stop(&mut self) {
        self.action_query = None;
        self.store = None;
        if let Some(engine) = self.engine.take() {
            engine.end(self.settings.shutdown_timeout).await;
        }
    }

    fn table_topics(&self, tables: &[TableDescription]) -> Vec<Arc<str>> {
        let Some(mut names) = self.topic_names.clone() else { return Vec::new() };
        let topic = |table| names.topic(&Arc::new(LayoutVersion::read(table).ok()?.table)).ok();
        distinct_tables(tables).filter_map(topic).collect()
    }

    fn may_merge_tables(&self) -> bool {
        self.settings.records.template.is_some()
    }

    fn value_format(&self) -> Option<ValueFormat> {
        Some(value_format(self.settings.debezium.modes.as_ref()))
    }

    fn activity(&self) -> String {
        if self.engine.is_none() {
            return "not reading".to_owned();
        }

        let Some(progress) = self.progress() else { return "reading the first redo".to_owned() };
        let EngineProgress { mined_to, open_transactions, .. } = progress;
        if progress.is_lost {
            return format!(
                "the database is unreachable; retrying from SCN {mined_to} and keeping {open_transactions} \
                 open transactions"
            );
        }

        let stream = match self.settings.snapshot.mode {
            SnapshotMode::Only => {
                "not reading redo because cdc.snapshot.mode is snapshot_only".to_owned()
            }
            _ if !progress.has_tables => {
                format!("redo is read up to SCN {mined_to}; no table matches cdc.tables.include")
            }
            _ => format!(
                "redo is read up to SCN {mined_to}; {open_transactions} transactions with captured \
                 changes are open"
            ),
        };
        progress.snapshot.map_or_else(|| stream.clone(), |it| format!("{stream}. {it}"))
    }

    fn stale_tables(&self) -> Vec<StaleTable> {
        self.progress().map(|progress| progress.stale_tables).unwrap_or_default()
    }

    /// Asks the engine to deliver all changes committed so far. Does nothing with
    /// `cdc.snapshot.mode=snapshot_only`, which reads no changes.
    fn request_barrier(&mut self) -> bool {
        self.engine.iter().for_each(|engine| engine.barriers.request());
        self.settings.snapshot.mode != SnapshotMode::Only
    }

    fn has_passed_barrier(&self) -> bool {
        self.engine.as_ref().is_some_and(|engine| engine.barriers.is_passed(engine.returned))
    }

    fn facts(&self) -> Vec<Fact> {
        let Some(progress) = self.progress() else { return Vec::new() };
        let mut facts = vec![
            ("mined_to_scn", progress.mined_to.to_string()),
            ("resume_scn", progress.resume.to_string()),
            ("open_transactions", progress.open_transactions.to_string()),
            ("journaled_transactions", progress.journaled_transactions.to_string()),
            ("buffered_bytes", progress.buffered_bytes.to_string()),
            ("spilled_bytes", progress.spilled_bytes.to_string()),
        ];
        facts.extend(progress.is_snapshot_paused.then(|| ("snapshot_paused", "true".to_owned())));
        facts.extend(progress.events);

        // A waiting table has its own warning, with another remedy.
        let mut stale = progress.stale_tables;
        stale.retain(|stale| !progress.waiting_tables.contains(&stale.table));
        let of_query = self.action_query.as_ref().and_then(ActionQuery::warning);
        let of_query =
            of_query.map(|text| CodedWarning::general(warning_code::HEARTBEAT_FAILED, text));
        let is_unjournaled = self.store.as_ref().is_some_and(|it| it.transforms_hide_values());
        let of_journal = is_unjournaled.then(|| {
            CodedWarning::new(warning_code::NEEDS_REVIEW, ["journal"], UNJOURNALED.to_owned())
        });
        let warnings = progress.coded_warnings.into_iter().chain(of_query).chain(of_journal);
        Status::new("", facts).with_warnings(stale, warnings).facts
    }
}
