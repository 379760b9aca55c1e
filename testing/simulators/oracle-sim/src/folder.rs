//! A simulated database that is configured by files in a folder, advances in real time, and writes
//! its progress there.
//!
//! A simulation's state after n actions depends only on its settings and n, so its history can be
//! reconstructed from the folder.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use crate::fault::FaultPlan;
use crate::quirk::Quirk;
use crate::settings::{Definitions, SimulationSettings};
use crate::simulation::Simulation;

/// Name of the settings file.
const SETTINGS: &str = "simulation.json";

/// Name of the file with the number of completed actions.
const ACTIONS: &str = "actions";

/// Name of the file that starts the workload. Actions are scheduled from its modification time.
const BEGUN: &str = "begun";

/// Name of the file with the SCN of the last commit, for observers.
const COMMITTED: &str = "committed";

/// Name of the file that is created when the workload is complete.
const RESTING: &str = "resting";

/// Interval between batches of actions.
const TICK: Duration = Duration::from_millis(20);

/// The content of a folder's settings file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FolderSettings {
    /// The simulation's settings.
    pub simulation: SimulationSettings,
    /// Actions per second.
    pub rate: u64,
    /// Total number of actions to run.
    pub actions: u64,
    /// One call in this many fails. 0 disables faults.
    pub faults: u64,
}

impl FolderSettings {
    /// Reads the settings file in `folder`.
    ///
    /// # Errors
    /// The file cannot be read or is invalid.
    pub fn read(folder: &Path) -> io::Result<Self> {
        let text = std::fs::read_to_string(folder.join(SETTINGS))?;
        let read: Value = serde_json::from_str(&text)?;
        let number = |name: &str| read[name].as_u64().unwrap_or_default();
        let small = |name: &str| u32::try_from(number(name)).unwrap_or_default();
        let names = read["quirks"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let quirk = |name| {
            let unknown = || io::Error::other(format!("{SETTINGS}: no quirk is named {name}"));
            Quirk::named(name).ok_or_else(unknown)
        };
        let usual = SimulationSettings::seeded(number("seed"));
        let simulation = SimulationSettings {
            clients: Some(small("clients")).filter(|clients| *clients > 0).unwrap_or(usual.clients),
            first_rows: read["first_rows"].as_u64().unwrap_or(usual.first_rows),
            first_scn: read["first_scn"].as_u64().unwrap_or(usual.first_scn),
            kept_logs: read["kept_logs"].as_u64(),
            threads: small("threads").max(1),
            pdbs: small("pdbs"),
            quirks: names.map(quirk).collect::<io::Result<_>>()?,
            definitions: Definitions::Sparing { rarity: number("ddl_rarity").max(1) },
            ..usual
        };
        let (rate, actions) = (number("actions_per_second"), number("actions"));
        Ok(Self { simulation, rate, actions, faults: number("faults_one_in") })
    }

    /// Returns the number of actions that should be complete by now.
    fn due(&self, folder: &Path) -> u64 {
        let begun = folder.join(BEGUN).metadata().and_then(|file| file.modified());
        let passed = begun.ok().and_then(|begun| begun.elapsed().ok()).unwrap_or_default();
        let passed = u64::try_from(passed.as_millis()).unwrap_or(u64::MAX);
        (passed.saturating_mul(self.rate) / 1_000).min(self.actions)
    }
}

/// Returns the number of actions that a folder's database has completed.
///
/// # Errors
/// The file cannot be read or parsed.
pub fn actions_of(folder: &Path) -> io::Result<u64> {
    match std::fs::read_to_string(folder.join(ACTIONS)) {
        // The file is just being created.
        Ok(text) if text.is_empty() => Ok(0),
        Ok(text) => text.trim().parse().map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(error) => Err(error),
    }
}

/// A simulated database that is controlled through a folder.
pub struct FolderDatabase {
    folder: PathBuf,
    settings: FolderSettings,
    /// The simulation, which does not advance by itself.
    pub simulation: Simulation,
}

impl FolderDatabase {
    /// Creates the database in its initial state.
    ///
    /// # Errors
    /// The settings cannot be read.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let settings = FolderSettings::read(folder)?;
        let simulation = Simulation::new(settings.simulation.clone());
        let faults = (settings.faults > 0)
            .then(|| FaultPlan::recoverable(settings.simulation.seed, settings.faults));
        simulation.plan_faults(faults);
        Ok(Self { folder: folder.to_owned(), settings, simulation })
    }

    /// Runs all actions at the configured rate, then stops in a state where all redo is readable.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn go_on(&self) -> io::Result<()> {
        let Self { folder, settings, simulation } = self;
        while simulation.actions() < settings.actions {
            // Limit each batch, so that catching up after a pause does not block sessions.
            simulation.run_to(settings.due(folder).min(simulation.actions() + 200));
            self.note()?;
            std::thread::sleep(TICK);
        }
        simulation.calm();
        while simulation.has_commit_now() || !simulation.is_readable() {
            simulation.step();
        }
        self.note()?;
        File::create(folder.join(RESTING)).map(drop)
    }

    /// Writes the progress files. Numbers have a fixed width, so that readers never see a partial
    /// one.
    fn note(&self) -> io::Result<()> {
        let committed = self.simulation.last_commit().unwrap_or_default().0;
        [(ACTIONS, self.simulation.actions()), (COMMITTED, committed)].into_iter().try_for_each(
            |(name, number)| {
                let file = OpenOptions::new()
                    .create(true)
                    .truncate(false)
                    .write(true)
                    .open(self.folder.join(name))?;
                file.write_all_at(
                    format!(
                        "{number:020}
"
                    )
                    .as_bytes(),
                    0,
                )
            },
        )
    }
}
