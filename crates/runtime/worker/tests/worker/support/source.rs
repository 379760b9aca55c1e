//! A fake source connector with a predictable history: transaction `n` has `size(n)` events, all
//! for one table.
//!
//! The fake `Server` records each position that the worker confirms as stored, so that tests can
//! check the positions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    Claim, Column, ColumnStates, Config, ConfigDef, ConfigKey, ConnectorError, ErrorKind,
    ExactlyOnce, Fact, Generation, Hold, Hw, Importance, KeyType, OffsetChange, OffsetDecision,
    OwnRecord, Position, RecordKind, Retention, Routing, SideTopic, SourceConnector, SourceItem,
    SourceOffset, SourcePartition, SourceRecord, SourceTask, StaleTable, Start, TableDescription,
    TaskStore, Topics, Writers, schema_topic,
};
use highwater_kafka_client::Reader;
use serde_json::json;
use tokio::sync::watch;

use crate::support::barrier::Barrier;
use crate::support::trail;

/// The position of the next event to deliver in the fake source's sequence of transactions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub(crate) struct EventPosition {
    pub(crate) tx: u64,
    pub(crate) event: u64,
}

impl EventPosition {
    pub(crate) fn of(offset: &SourceOffset) -> Option<Self> {
        let number = |key| offset.number(key).map(i64::unsigned_abs);
        Some(Self { tx: number("tx")?, event: number("event")? })
    }

    pub(crate) fn offset(self) -> SourceOffset {
        let mut offset = SourceOffset::default();
        offset.set("tx", self.tx);
        offset.set("event", self.event);
        offset
    }

    /// Returns the position after this event.
    pub(crate) fn next(self) -> Self {
        if self.event + 1 < size(self.tx) {
            Self { event: self.event + 1, ..self }
        } else {
            Self { tx: self.tx + 1, event: 0 }
        }
    }
}

/// Returns the number of events in transaction `tx`.
pub(crate) fn size(tx: u64) -> u64 {
    1 + (tx * 7 + 3) % 5
}

/// Returns all events before `end`, in order.
pub(crate) fn events_before(end: EventPosition) -> Vec<EventPosition> {
    let mut events = Vec::new();
    let mut at = EventPosition::default();
    while at < end {
        events.push(at);
        at = at.next();
    }
    events
}

/// The arguments of one task start.
#[derive(Clone, Debug)]
pub(crate) struct Started {
    pub(crate) offset: Option<SourceOffset>,
    pub(crate) generation: Generation,
    pub(crate) tables: usize,
    /// The task's value of the `parts` setting. The fake connector creates one task for each name
    /// in that setting.
    pub(crate) part: String,
    /// The password that the task received.
    pub(crate) password: String,
    /// The records read back from the journal topic.
    pub(crate) journal: Vec<OwnRecord>,
    /// The last position that the worker had confirmed to the source as stored before this task
    /// started.
    pub(crate) told: Option<EventPosition>,
}

/// The fake server's data, scripted behaviour and recorded calls.
#[derive(Default)]
pub(crate) struct State {
    /// The number of committed source transactions. Transactions are numbered from 0.
    pub(crate) committed: u64,
    /// Maximum number of events per poll.
    pub(crate) batch: u64,
    /// The arguments of every successful task start, in order.
    pub(crate) starts: Vec<Started>,
    /// Every position that was confirmed as stored, in order.
    pub(crate) told: Vec<EventPosition>,
    /// The number of upcoming polls that panic.
    pub(crate) panics: u32,
    /// Errors that the next polls return.
    pub(crate) failures: Vec<ConnectorError>,
    /// An error that every start returns.
    pub(crate) unreachable: Option<ConnectorError>,
    /// The response to an offset change. With `None`, the change is accepted.
    pub(crate) refusal: Option<OffsetDecision>,
    /// The offset changes that the source was asked to validate.
    pub(crate) asked: Vec<OffsetChange>,
    /// The result that `SourceConnector::hold` returns: the resources that the source retains for
    /// the connector, or an error.
    pub(crate) hold: Option<Result<Hold, ConnectorError>>,
    /// The source offset passed to each call of `SourceConnector::release`.
    pub(crate) released: Vec<Option<SourceOffset>>,
    /// Maximum total number of events that the fake source returns, counted across worker restarts.
    pub(crate) dam: Option<u64>,
    /// An error that every validation returns.
    pub(crate) misfit: Option<ConnectorError>,
    /// Whether the source lacks exactly-once support.
    pub(crate) inexact: bool,
    /// Delays for the polls at these positions.
    pub(crate) slow: Vec<(EventPosition, Duration)>,
    /// Bytes of padding added to every row.
    pub(crate) padding: usize,
    /// Records that the next poll yields first.
    pub(crate) scripted: Vec<SourceRecord>,
    /// The `TaskStore` that the most recently started task received.
    pub(crate) store: Option<Arc<dyn TaskStore>>,
    /// Whether the next task to start calls `TaskStore::start_generation`.
    pub(crate) renews: bool,
    /// Whether the source has its own handling of bad rows.
    pub(crate) has_own_error_handling: bool,
    /// The status values that the fake tasks return from `SourceTask::facts`.
    pub(crate) facts: Vec<Fact>,
    /// The tables that the fake tasks return from `SourceTask::stale_tables`.
    pub(crate) stale_tables: Vec<StaleTable>,
    /// Whether the fake tasks return false from `SourceTask::request_barrier`, meaning that they do
    /// not support barrier requests.
    pub(crate) lacks_barriers: bool,
}

/// The fake source system.
#[derive(Clone)]
pub(crate) struct Server {
    state: Arc<Mutex<State>>,
    /// Number of events polled, across all worker runs.
    pub(crate) polled: Arc<watch::Sender<u64>>,
    /// Number of positions confirmed as stored, across all worker runs.
    pub(crate) tells: Arc<watch::Sender<u64>>,
    /// A barrier that, while closed, blocks the validation of configurations that have
    /// `check=waits`.
    pub(crate) checks: Barrier,
    /// A barrier that, while closed, blocks the fake tasks in `SourceTask::stop`.
    pub(crate) stops: Barrier,
    /// Reads the log, to verify that each confirmed position is stored.
    pub(crate) reader: Arc<OnceLock<Reader>>,
}

impl Server {
    pub(crate) fn new(committed: u64, batch: u64) -> Self {
        let state = State { committed, batch, ..State::default() };
        Self {
            state: Arc::new(Mutex::new(state)),
            polled: Arc::new(watch::Sender::new(0)),
            tells: Arc::new(watch::Sender::new(0)),
            checks: Barrier::default(),
            stops: Barrier::default(),
            reader: Arc::default(),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Returns the position after all committed transactions.
    pub(crate) fn end(&self) -> EventPosition {
        EventPosition { tx: self.state().committed, event: 0 }
    }

    /// Returns the last start of a task.
    pub(crate) fn last_start(&self) -> Started {
        self.state().starts.last().unwrap().clone()
    }

    /// Waits until `count` more events have been polled.
    pub(crate) fn after_polled(&self, count: u64) -> impl Future<Output = ()> + use<> {
        let mut polled = self.polled.subscribe();
        let goal = *polled.borrow() + count;
        async move { drop(polled.wait_for(|polled| *polled >= goal).await.unwrap()) }
    }

    /// Waits until the end of the committed transactions is confirmed as stored.
    pub(crate) async fn all_told(&self) {
        let mut tells = self.tells.subscribe();
        let end = self.end();
        tells.wait_for(|_| self.state().told.last() == Some(&end)).await.unwrap();
    }
}

/// The fake source connector.
pub(crate) struct Fake {
    server: Server,
    def: ConfigDef,
}

pub(crate) const CLASS: &str = "test.FakeConnector";

impl Fake {
    pub(crate) fn new(server: Server) -> Self {
        let key = |name, key_type, default| ConfigKey {
            name,
            key_type,
            default,
            importance: Importance::High,
            documentation: "",
        };
        let def = ConfigDef::new(vec![
            key("topic.prefix", KeyType::String, None),
            key("tables", KeyType::List, Some("t")),
            key("topic.routing", KeyType::Choice(&["trail", "table"]), Some("trail")),
            key("database.password", KeyType::Password, Some("")),
            key("skipped.operations", KeyType::List, Some("")),
            key("slot", KeyType::String, Some("")),
            key("journal", KeyType::String, Some("")),
            key("audit", KeyType::String, Some("")),
            key("parts", KeyType::List, Some("")),
            key("check", KeyType::Choice(&["", "panics", "hangs", "waits"]), Some("")),
        ]);
        Self { server, def }
    }
}

#[async_trait]
impl SourceConnector for Fake {
    fn classes(&self) -> &'static [&'static str] {
        &[CLASS, "fake"]
    }

    fn version(&self) -> &'static str {
        "9.8.7"
    }

    fn config(&self) -> &ConfigDef {
        &self.def
    }

    /// Returns one task configuration for each name in the `parts` setting, or a single
    /// configuration if the setting is empty.
    fn tasks(
        &self,
        properties: &BTreeMap<String, String>,
        config: &Config,
        _: u32,
    ) -> Result<Vec<BTreeMap<String, String>>, ConnectorError> {
        let of = |part: &str| {
            let mut properties = properties.clone();
            properties.insert("parts".to_owned(), part.to_owned());
            properties
        };
        match config.list("parts").as_slice() {
            [] => Ok(vec![properties.clone()]),
            parts => Ok(parts.iter().copied().map(of).collect()),
        }
    }

    fn partition(&self, config: &Config) -> SourcePartition {
        let mut partition = json!({ "server": config.text("topic.prefix") });
        let part = config.text("parts");
        if !part.is_empty() {
            partition["part"] = json!(part);
        }
        serde_json::from_value(partition).unwrap()
    }

    fn topics(&self, config: &Config) -> Topics {
        let trail = config.text("topic.prefix").to_owned();
        let schema = Some(schema_topic(&trail));
        let routing = match config.text("topic.routing") {
            "table" => Routing::Tables(trail),
            _ => Routing::Trail(trail),
        };
        let side =
            [("journal", Retention::Newest), ("audit", Retention::For(Duration::from_secs(3600)))];
        let side = side.map(|(key, keeps)| SideTopic {
            name: config.text(key).to_owned(),
            keeps,
            writers: Writers::Connector,
        });
        let side = side.into_iter().filter(|side| !side.name.is_empty()).collect();
        Topics { schema, routing, side }
    }

    fn fingerprint(&self, config: &Config) -> String {
        config.text("tables").to_owned()
    }

    fn before_open_transaction(&self, offset: &SourceOffset) -> Option<SourceOffset> {
        let place = EventPosition::of(offset)?;
        (place.event > 0).then(|| EventPosition { event: 0, ..place }.offset())
    }

    fn explain(&self, offset: &SourceOffset) -> Vec<String> {
        EventPosition::of(offset)
            .map(|place| format!("All before transaction {} is safe.", place.tx))
            .into_iter()
            .collect()
    }

    async fn check_offset_change(
        &self,
        _: &Config,
        change: &OffsetChange,
    ) -> Result<OffsetDecision, ConnectorError> {
        let mut state = self.server.state();
        state.asked.push(change.clone());
        Ok(state.refusal.clone().unwrap_or(OffsetDecision::Accepted(change.wanted.clone())))
    }

    fn claims(&self, config: &Config) -> Vec<Claim> {
        let slot = config.text("slot");
        let claim = Claim { key: "slot", what: format!("slot {slot} of the server") };
        (!slot.is_empty()).then_some(claim).into_iter().collect()
    }

    async fn hold(&self, _: &Config) -> Result<Option<Hold>, ConnectorError> {
        self.server.state().hold.clone().transpose()
    }

    async fn release(
        &self,
        _: &Config,
        offset: Option<&SourceOffset>,
    ) -> Result<Option<String>, ConnectorError> {
        let mut state = self.server.state();
        state.released.push(offset.cloned());
        match state.hold.take() {
            Some(Err(error)) => Err(error),
            hold => Ok(hold.map(|_| "the slot is dropped".to_owned())),
        }
    }

    fn exactly_once(&self, _: &Config) -> ExactlyOnce {
        if self.server.state().inexact { ExactlyOnce::Unsupported } else { ExactlyOnce::Supported }
    }

    fn has_own_error_handling(&self) -> bool {
        self.server.state().has_own_error_handling
    }

    fn can_define_boundaries(&self, _: &Config) -> bool {
        !self.server.state().inexact
    }

    fn task(&self, config: &Config) -> Result<Box<dyn SourceTask>, ConnectorError> {
        match config.text("check") {
            "panics" => panic!("the check is odd"),
            "hangs" => std::thread::sleep(Duration::from_secs(6)),
            "waits" => self.server.checks.pass_blocking(),
            _ => {}
        }
        let misfit = self.server.state().misfit.clone();
        if let Some(misfit) = misfit {
            return Err(misfit);
        }
        Ok(Box::new(FakeTask {
            server: self.server.clone(),
            part: config.text("parts").to_owned(),
            password: config.text("database.password").to_owned(),
            topics: self.topics(config),
            journal: config.text("journal").to_owned(),
            generation: Generation::from_bits(0),
            run: 0,
            at: EventPosition::default(),
            describe: false,
            journals: true,
            barrier: None,
        }))
    }
}

struct FakeTask {
    server: Server,
    part: String,
    password: String,
    topics: Topics,
    journal: String,
    generation: Generation,
    run: usize,
    at: EventPosition,
    describe: bool,
    journals: bool,
    /// The end of the committed transactions when `request_barrier` was last called. The task
    /// reports that it has caught up once it reaches this position.
    barrier: Option<EventPosition>,
}

impl FakeTask {
    /// Returns the topic and partition of the task's records.
    fn place(&self) -> (Arc<str>, Option<i32>) {
        match &self.topics.routing {
            one @ (Routing::Trail(_) | Routing::Shared(_)) => {
                (one.named()[0].as_str().into(), Some(0))
            }
            Routing::Tables(prefix) if self.part.is_empty() => {
                (format!("{prefix}.public.t").into(), None)
            }
            Routing::Tables(prefix) => (format!("{prefix}.{}.t", self.part).into(), None),
        }
    }

    fn record(&mut self) -> SourceRecord {
        let at = self.at;
        self.at = at.next();
        let hw = Hw {
            generation: self.generation,
            lane: Some("fake".to_owned()),
            position: format!("{:08}", at.tx),
            index: at.event,
            part: 0,
            commit_time_us: None,
            table_version: Some(1),
            xid: None,
            count: (self.at.event == 0).then(|| size(at.tx)),
            repeats_from_us: None,
        };
        let value = json!({
            "source": { "schema": "public", "table": "t" },
            "tx": at.tx, "event": at.event, "run": self.run,
            "padding": "x".repeat(self.server.state().padding),
        });
        let (topic, partition) = self.place();
        SourceRecord {
            kind: RecordKind::Event,
            topic,
            partition,
            key: Some(json!({ "id": at.tx }).to_string().into()),
            value: Some(value.to_string().into()),
            other_key: None,
            headers: Vec::new(),
            hw: Some(hw),
            states: ColumnStates::default(),
            position: Arc::new(self.at.offset()),
            boundary: self.at.event == 0,
            values: None,
        }
    }

    /// Returns the records for the journal topic: a tombstone for the previous task start, if any,
    /// then a record for this start. Returns nothing if no journal topic is configured.
    fn journaled(&self) -> Vec<SourceItem> {
        let record = |run: usize| SourceRecord {
            kind: RecordKind::Event,
            topic: self.journal.as_str().into(),
            partition: Some(0),
            key: Some(run.to_string().into()),
            value: (run == self.run).then(|| "began".into()),
            other_key: None,
            headers: Vec::new(),
            hw: None,
            states: ColumnStates::default(),
            position: Arc::new(self.at.offset()),
            boundary: self.at.event == 0,
            values: None,
        };
        let runs = [self.run.checked_sub(1), Some(self.run)].into_iter().flatten();
        runs.filter(|_| !self.journal.is_empty()).map(record).map(SourceItem::Record).collect()
    }

    fn description(&self) -> SourceRecord {
        let column = Column {
            name: "id".to_owned(),
            source_type: "int8".to_owned(),
            json_type: "number".to_owned(),
            nullable: false,
            key: true,
            type_id: String::new(),
            id: None,
        };
        let table = TableDescription {
            table: "public.t".to_owned(),
            version: 1,
            from_position: String::new(),
            from_index: 0,
            columns: vec![column],
            notes: None,
            identity: highwater_connector::TableIdentity::default(),
        };
        SourceRecord {
            kind: RecordKind::TableDescription,
            topic: self.topics.schema.as_deref().unwrap().into(),
            partition: Some(0),
            key: Some(serde_json::to_vec(&table.key()).unwrap().into()),
            value: Some(serde_json::to_vec(&table).unwrap().into()),
            other_key: None,
            headers: Vec::new(),
            hw: None,
            states: ColumnStates::default(),
            position: Arc::new(self.at.offset()),
            boundary: self.at.event == 0,
            values: None,
        }
    }
}

#[async_trait]
impl SourceTask for FakeTask {
    async fn start(
        &mut self,
        start: Start,
        store: Arc<dyn TaskStore>,
    ) -> Result<(), ConnectorError> {
        let unreachable = self.server.state().unreachable.clone();
        if let Some(error) = unreachable {
            return Err(error);
        }
        if start.offset.is_none() {
            // Like a source with a replication slot, store the intent first and then the position.
            let mut intent = SourceOffset::default();
            intent.set("intent", true);
            store.store(&intent).await?;
            store.store(&EventPosition::default().offset()).await?;
        }
        let mut journal = Vec::new();
        if !self.journal.is_empty() {
            store.read_back(&self.journal, 0, &mut |record| journal.push(record)).await?;
        }
        self.at = start.offset.as_ref().and_then(EventPosition::of).unwrap_or_default();
        self.generation = start.generation;
        if std::mem::take(&mut self.server.state().renews) {
            self.generation = store.start_generation(&self.at.offset()).await?;
        }
        self.describe = start.tables.is_empty();
        let mut state = self.server.state();
        state.store = Some(store);
        self.run = state.starts.len();
        let told = state.told.last().copied();
        state.starts.push(Started {
            offset: start.offset,
            generation: start.generation,
            tables: start.tables.len(),
            part: self.part.clone(),
            password: self.password.clone(),
            journal,
            told,
        });
        Ok(())
    }

    async fn poll(&mut self) -> Result<Vec<SourceItem>, ConnectorError> {
        let (end, batch) = {
            let mut state = self.server.state();
            if let Some(left) = state.panics.checked_sub(1) {
                state.panics = left;
                drop(state);
                panic!("the poll is odd");
            }
            if let Some(error) = state.failures.pop() {
                return Err(error);
            }
            (EventPosition { tx: state.committed, event: 0 }, state.batch)
        };
        let slow = self.server.state().slow.clone();
        for (_, pause) in slow.into_iter().filter(|(place, _)| *place == self.at) {
            tokio::time::sleep(pause).await;
        }
        let mut items = Vec::new();
        if std::mem::take(&mut self.describe) {
            items.push(SourceItem::Record(self.description()));
        }
        if std::mem::take(&mut self.journals) {
            items.extend(self.journaled());
        }
        items.extend(self.server.state().scripted.drain(..).map(SourceItem::Record));
        let mut polled = 0;
        let total = *self.server.polled.borrow();
        let dam = self.server.state().dam.unwrap_or(u64::MAX);
        while self.at < end && polled < batch && total + polled < dam {
            items.push(SourceItem::Record(self.record()));
            polled += 1;
        }
        if polled == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.server.polled.send_modify(|total| *total += polled);
        Ok(items)
    }

    async fn committed(&mut self, position: &dyn Position) -> Result<(), ConnectorError> {
        let place = EventPosition::of(&position.offset()).unwrap();
        if let Some(reader) = self.server.reader.get() {
            let rows = trail::offset_rows(reader).await;
            let stored =
                rows.iter().filter_map(|row| EventPosition::of(row.offset.as_ref()?)).max();
            assert!(stored >= Some(place), "told {place:?} while {stored:?} is stored");
        }
        self.server.state().told.push(place);
        self.server.tells.send_modify(|tells| *tells += 1);
        Ok(())
    }

    async fn stop(&mut self) {
        self.server.stops.pass().await;
    }

    fn stale_tables(&self) -> Vec<StaleTable> {
        self.server.state().stale_tables.clone()
    }

    fn request_barrier(&mut self) -> bool {
        self.barrier = Some(self.server.end());
        !self.server.state().lacks_barriers
    }

    fn has_passed_barrier(&self) -> bool {
        self.barrier.is_some_and(|end| self.at >= end)
    }

    fn facts(&self) -> Vec<Fact> {
        self.server.state().facts.clone()
    }

    fn activity(&self) -> String {
        format!("Reads; next is transaction {}", self.at.tx)
    }
}

/// Returns a transient error.
pub(crate) fn passing() -> ConnectorError {
    ConnectorError::again("FAKE_AWAY", ErrorKind::Source, "the source went away")
}

/// Returns an error that needs operator action.
pub(crate) fn lasting() -> ConnectorError {
    ConnectorError::stop("FAKE_ODD", ErrorKind::Data, "a row is odd", "fix the row")
}
