//! A test harness that runs one engine against a simulated database and collects its records.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater_connector::{Position, SourceOffset, SourceRecord};
use highwater_oracle::engine::{Engine, EngineSettings, EngineStart, Stopped, Turn};
use highwater_oracle::outlet::{Closed, RecordOutput};
use highwater_oracle::{Code, Session};
use highwater_oracle_sim::{Definitions, Simulation, SimulationSettings};
use serde_json::Value;

use crate::replay::checker::value;
use crate::replay::runs::{Journal, Long};
use crate::replay::settings;

/// Returns settings for a database whose DDL must never stop the engine.
pub(crate) fn sparing(seed: u64) -> SimulationSettings {
    let definitions = Definitions::Sparing { rarity: 1 };
    SimulationSettings { definitions, ..SimulationSettings::seeded(seed) }
}

/// An engine, its simulated database and the records that it has emitted.
pub(crate) struct Watch {
    pub(crate) engine: Engine<RecordCollector>,
    simulation: Simulation,
    kept: RecordCollector,
    _spill: tempfile::TempDir,
}

impl Watch {
    /// Opens an engine without a stored offset.
    pub(crate) fn first(simulation: &Simulation, change: impl FnOnce(&mut EngineSettings)) -> Self {
        Self::open(simulation, Box::new(simulation.session()), None, change).unwrap()
    }

    /// Restarts the engine with default settings, all records acknowledged and an empty journal.
    pub(crate) fn restart(&self) -> Result<Self, Code> {
        let session = Box::new(self.simulation.session());
        Self::open(&self.simulation, session, Some(self.offset()), |_| {})
    }

    pub(crate) fn open(
        simulation: &Simulation,
        session: Box<dyn Session>,
        offset: Option<SourceOffset>,
        change: impl FnOnce(&mut EngineSettings),
    ) -> Result<Self, Code> {
        let start = EngineStart { offset, ..EngineStart::default() };
        Self::resume(simulation, session, (start, Journal(Vec::new())), change)
    }

    /// Opens an engine with stored descriptions and a journal.
    pub(crate) fn resume(
        simulation: &Simulation,
        session: Box<dyn Session>,
        (start, journal): (EngineStart, Journal),
        change: impl FnOnce(&mut EngineSettings),
    ) -> Result<Self, Code> {
        let (spill, kept) = (tempfile::tempdir().unwrap(), RecordCollector::default());
        let mut settings = settings::engine(spill.path(), 1, Long::None);
        change(&mut settings);
        let engine =
            Engine::open(settings, session, start, &journal, kept.clone()).map_err(code)?;
        Ok(Self { engine, simulation: simulation.clone(), kept, _spill: spill })
    }

    /// Runs 1,500 database actions while the engine mines them, and asserts that the engine does
    /// not fail.
    pub(crate) fn run(&mut self) -> &mut Self {
        assert_eq!(self.follow(), Ok(()));
        self
    }

    /// Runs 1,500 database actions while the engine keeps up.
    pub(crate) fn follow(&mut self) -> Result<(), Code> {
        (0..50).try_for_each(|_| {
            self.simulation.run(30);
            self.catch_up()
        })
    }

    /// Reads all redo.
    pub(crate) fn catch_up(&mut self) -> Result<(), Code> {
        let engine = &mut self.engine;
        let mut turn = || engine.turn().inspect_err(|why| engine.say_stop(why).unwrap());
        while turn().map_err(code)? == Turn::Moved {}
        Ok(())
    }

    pub(crate) fn records(&self) -> Vec<SourceRecord> {
        self.kept.0.lock().unwrap().clone()
    }

    /// Returns the position of the last record.
    pub(crate) fn offset(&self) -> SourceOffset {
        self.records().last().unwrap().position.offset()
    }

    /// Returns the values of a topic's records.
    pub(crate) fn values(&self, topic: &str) -> Vec<Value> {
        self.records().iter().filter(|record| &*record.topic == topic).map(value).collect()
    }

    /// Returns the ops events of one type.
    pub(crate) fn events(&self, kind: &str) -> Vec<Value> {
        self.values("shop.cdc.ops").into_iter().filter(|event| event["type"] == kind).collect()
    }
}

fn code(stopped: Stopped) -> Code {
    match stopped {
        Stopped::Failed(error) => error.code,
        Stopped::Closed(_) => unreachable!("its outlet is never closed"),
    }
}

/// A record output that collects all of the engine's records and never reports a stored offset.
#[derive(Clone, Default)]
pub(crate) struct RecordCollector(Arc<Mutex<Vec<SourceRecord>>>);

impl RecordCollector {
    /// Removes and returns the records so far.
    pub(crate) fn take(&self) -> Vec<SourceRecord> {
        std::mem::take(&mut self.0.lock().unwrap())
    }
}

impl RecordOutput for RecordCollector {
    fn put(&mut self, records: &mut Vec<SourceRecord>) -> Result<(), Closed> {
        self.0.lock().unwrap().append(records);
        Ok(())
    }

    fn idle(&mut self, _: Arc<dyn Position>) -> Result<(), Closed> {
        Ok(())
    }

    fn stored(&mut self) -> Option<SourceOffset> {
        None
    }

    fn wait(&mut self, _: Duration) -> Result<(), Closed> {
        Ok(())
    }
}
