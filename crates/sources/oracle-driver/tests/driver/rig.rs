//! Test support: a simulated database behind a listener, with sessions and tasks that connect to
//! it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    Config, ConnectorError, Generation, OwnRecord, SourceConnector as _, SourceItem, SourceOffset,
    SourceTask, Start, TableDescription, TaskStore,
};
use highwater_oracle::settings::{Settings, definition};
use highwater_oracle::{OracleConnector, Session, SessionError, Sessions as _};
use highwater_oracle_double::{Double, Grants, Instance, ListenerConfig};
use highwater_oracle_driver::{Driver, Platform, Setup};
use highwater_oracle_sim::{Simulation, SimulationSettings};
use highwater_testkit::Deadline;
use serde_json::Value;

/// Timeout for events that must occur, long enough for a slow machine.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Rig {
    pub(crate) simulation: Simulation,
    pub(crate) instance: Instance,
    pub(crate) double: Double,
    pub(crate) folder: tempfile::TempDir,
}

impl Rig {
    /// Creates a database whose user has exactly the privileges that `highwater oracle setup-sql`
    /// grants.
    pub(crate) fn new(settings: SimulationSettings, listening: ListenerConfig) -> Self {
        let script = script(Platform::OnPremises, settings.pdbs > 0 && !settings.is_in_pdb);
        let simulation = Simulation::at(settings, 300);
        let instance = Instance::new(simulation.clone());
        instance.shape().grants = Some(Grants::of_script(&script).unwrap());
        let double = Double::start(listening, Arc::new(instance.clone())).unwrap();
        Self { simulation, instance, double, folder: tempfile::tempdir().unwrap() }
    }

    pub(crate) fn of(settings: SimulationSettings) -> Self {
        Self::new(settings, ListenerConfig::default())
    }

    /// Overrides columns of views, given as `VIEW.COLUMN=value,...`.
    pub(crate) fn say(&self, said: &str) {
        let said = said.split(',').filter_map(|it| it.split_once('='));
        self.instance.shape().said = said.map(|(of, it)| (of.into(), it.into())).collect();
    }

    pub(crate) fn config(&self, more: &[(&str, &str)]) -> Config {
        let (port, spill) = (self.double.port().to_string(), self.folder.path().join("spill"));
        let keys = [
            ("cdc.database.host", "localhost"),
            ("cdc.database.port", &port),
            ("cdc.database.service", "ORCL"),
            ("cdc.database.user", "c##cdc"),
            ("cdc.database.password", "secret"),
            ("cdc.tables.include", r"(.*\.)?SHOP\..*"),
            ("cdc.topic.prefix", "shop"),
            ("cdc.buffer.spill.dir", spill.to_str().unwrap()),
        ];
        let keys = keys.iter().chain(more).map(|(key, value)| (key.to_string(), value.to_string()));
        definition().parse(&BTreeMap::from_iter(keys), &[]).unwrap()
    }

    pub(crate) fn settings(&self, more: &[(&str, &str)]) -> Settings {
        Settings::new(&self.config(more)).unwrap()
    }

    pub(crate) fn session(&self, more: &[(&str, &str)]) -> Result<Box<dyn Session>, SessionError> {
        open(&self.settings(more))
    }

    /// Starts a task without a stored offset. It receives `signals` once it is running.
    pub(crate) async fn task(
        &self,
        more: &[(&str, &str)],
        signals: &[Value],
    ) -> Result<Running, ConnectorError> {
        self.start(more, signals, Vec::new()).await
    }

    /// Starts a source task with the given table descriptions already stored.
    pub(crate) async fn start(
        &self,
        more: &[(&str, &str)],
        signals: &[Value],
        tables: Vec<TableDescription>,
    ) -> Result<Running, ConnectorError> {
        let mut task =
            OracleConnector::new(Arc::new(Driver::default())).task(&self.config(more))?;
        let start = Start { offset: None, generation: Generation::from_bits(1), tables };
        let store = Store { signals: signals.to_vec(), has_position: false.into() };
        task.start(start, Arc::new(store)).await?;
        Ok(Running { task, simulation: self.simulation.clone(), came: Vec::new() })
    }
}

pub(crate) fn script(platform: Platform, is_common: bool) -> String {
    Setup { user: "c##cdc".into(), platform, is_common, pdbs: Vec::new() }.script()
}

pub(crate) fn open(settings: &Settings) -> Result<Box<dyn Session>, SessionError> {
    Driver::default().open(&settings.database, &settings.queries)
}

struct Store {
    signals: Vec<Value>,
    has_position: std::sync::Mutex<bool>,
}

#[async_trait]
impl TaskStore for Store {
    async fn store(&self, _: &SourceOffset) -> Result<(), ConnectorError> {
        *self.has_position.lock().unwrap() = true;
        Ok(())
    }

    async fn read_back(
        &self,
        topic: &str,
        from: i64,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        let are_there = topic == "shop.cdc.signals" && *self.has_position.lock().unwrap();
        for (offset, signal) in
            (0..).zip(&self.signals).filter(|(offset, _)| are_there && *offset >= from)
        {
            let key = signal["key"].as_str().map(|key| key.to_owned().into());
            take(OwnRecord { offset, key, value: Some(signal.to_string().into()) });
        }
        Ok(())
    }
}

/// A task, and the values of its records so far.
pub(crate) struct Running {
    pub(crate) task: Box<dyn SourceTask>,
    simulation: Simulation,
    pub(crate) came: Vec<Value>,
}

impl Running {
    /// Runs the database and polls the task until a record matches `is_wanted`, and returns that
    /// record.
    pub(crate) async fn until(&mut self, is_wanted: impl Fn(&Value) -> bool) -> Value {
        let deadline = Deadline::start();
        loop {
            if let Some(found) = self.came.iter().find(|came| is_wanted(came)) {
                return found.clone();
            }
            deadline.check(format_args!("it has not come: {}", self.task.activity()));
            self.simulation.run(10);
            for item in self.task.poll().await.unwrap() {
                let SourceItem::Record(record) = item else { continue };
                self.came.extend(record.value.map(|value| serde_json::from_slice(&value).unwrap()));
            }
        }
    }
}
