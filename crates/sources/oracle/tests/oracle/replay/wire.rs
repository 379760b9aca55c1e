//! Runs the engine through the real driver and a protocol server that injects faults.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_oracle::engine::Stopped;
use highwater_oracle::mining::MiningError;
use highwater_oracle::settings::{Settings, definition};
use highwater_oracle::{OracleError, Session, Sessions as _};
use highwater_oracle_double::{Double, Fault, Instance, ListenerConfig, Profile};
use highwater_oracle_driver::Driver;
use highwater_oracle_sim::{Simulation, SimulationSettings};
use proptest::prelude::*;

use crate::replay::runs::{Delivery, Long, Plan, Reads, Run};

/// The faults that the engine must survive at any response.
const FAULTS: [Fault; 4] = [Fault::Cut, Fault::CutInside, Fault::Corrupt, Fault::Refuse(1089)];

const PROFILES: [Profile; 2] = [Profile::V19, Profile::V23];

/// The minimum number of server responses while the engine is idle at the end of a run. Most idle
/// iterations of the engine's loop cause three responses.
const IDLE_ANSWERS: u64 = 3 * 28;

/// The protocol server's settings for one case.
#[derive(Clone, Debug)]
pub(crate) struct Wire {
    profile: Profile,
    /// Number of sessions that read each snapshot chunk (`cdc.snapshot.threads`).
    threads: u32,
    /// The faults, each with the number of the response that it affects.
    faults: Vec<(u64, Fault)>,
}

impl Wire {
    /// A server without faults.
    pub(crate) const SOUND: Self = Self { profile: Profile::V23, faults: Vec::new(), threads: 1 };
}

/// Changes the generated test plans to connect through the real driver and a simulated Oracle
/// server.
///
/// Fault rates are reduced, because each engine call then causes several calls to the simulation,
/// each of which can fail.
pub(crate) fn wired(
    plans: impl Strategy<Value = Plan>,
    threads: u32,
) -> impl Strategy<Value = Plan> {
    let faults = proptest::collection::vec((0..1_500u64, proptest::sample::select(&FAULTS)), 0..10);
    (plans, proptest::sample::select(&PROFILES), faults).prop_map(move |(plan, profile, faults)| {
        Plan {
            wire: Some(Wire { profile, threads, faults }),
            faults: plan.faults.map(|one_in| one_in * 3),
            ..plan
        }
    })
}

/// A simulation served over a TCP listener.
pub(crate) struct Served {
    double: Double,
    settings: Settings,
}

impl Served {
    pub(crate) fn new(simulation: &Simulation, wire: &Wire) -> Self {
        let listening = ListenerConfig {
            profile: wire.profile,
            largest_packet: 8_192,
            ..ListenerConfig::default()
        };
        let double = Double::start(listening, Arc::new(Instance::new(simulation.clone()))).unwrap();
        wire.faults.iter().for_each(|(at, fault)| double.plan(*at, *fault));
        let keys = [
            ("cdc.database.host", "127.0.0.1"),
            ("cdc.database.port", &double.port().to_string()),
            ("cdc.database.service", "ORCL"),
            ("cdc.database.user", "c##cdc"),
            ("cdc.database.password", "secret"),
            ("cdc.tables.include", ".*"),
            ("cdc.topic.prefix", "shop"),
            ("cdc.snapshot.threads", &wire.threads.to_string()),
            // Small enough to force several IN lists, fetches and ROWID ranges.
            ("cdc.mining.inlist.max", "3"),
            ("cdc.mining.fetch.size", "100"),
            ("cdc.snapshot.fetch.size", "2"),
        ];
        let keys = BTreeMap::from(keys.map(|(key, value)| (key.to_owned(), value.to_owned())));
        Self { double, settings: Settings::new(&definition().parse(&keys, &[]).unwrap()).unwrap() }
    }

    pub(crate) fn session(&self) -> Result<Box<dyn Session>, Stopped> {
        let opened = Driver::default().open(&self.settings.database, &self.settings.queries);
        opened.map_err(|error| OracleError::from(MiningError::from(error)).into())
    }
}

/// Returns a short history with a snapshot. It covers logon, dictionary queries, chunks and mining
/// steps.
fn short(profile: Profile, faults: Vec<(u64, Fault)>) -> Plan {
    Plan {
        settings: SimulationSettings {
            first_rows: 2,
            ..SimulationSettings::seeded(crate::replay::seed())
        },
        actions: 16,
        pace: 16,
        stops: Vec::new(),
        delivery: Delivery::ExactlyOnce,
        faults: None,
        journal: Long::None,
        edit: None,
        reads: Reads::Tables,
        wire: Some(Wire { profile, threads: 1, faults }),
    }
}

/// Injects a fault at each server response in turn, and checks that no change is lost.
///
/// By default, each response is tested with one kind of fault. Runs with more cases test each
/// response with every kind.
#[test]
#[ignore = "slow: replays a history for each response"]
fn fault_at_any_response_loses_nothing() {
    let whole = Run::of(&short(Profile::V19, Vec::new()));
    let answers = whole.served.unwrap().double.messages() - IDLE_ANSWERS;
    assert!(answers > 100, "{answers}");
    for (answer, round) in (0..answers)
        .flat_map(|at| (0..crate::replay::cases().div_ceil(1_000).min(8)).map(move |it| (at, it)))
    {
        let nth = answer as usize + round as usize;
        let plan =
            short(PROFILES[nth / FAULTS.len() % 2], vec![(answer, FAULTS[nth % FAULTS.len()])]);
        assert_eq!(crate::replay::judged(&Run::of(&plan), &plan), Ok(()), "{plan:?}");
    }
}
