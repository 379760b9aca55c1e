//! A simulated database that a folder describes: it goes on by the clock, and says there how far it is.
//!
//! What a simulation is after n actions depends on its settings and on n alone, so whoever has the folder has its books.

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

/// The settings of a database in a folder.
const SETTINGS: &str = "simulation.json";

/// How many actions were done.
const ACTIONS: &str = "actions";

/// The database does nothing until this file is there, and goes by the clock from when it was made.
const BEGUN: &str = "begun";

/// The SCN of the last commit, for who looks on.
const COMMITTED: &str = "committed";

/// This file is there once the database has done all.
const RESTING: &str = "resting";

/// How often the database goes on.
const TICK: Duration = Duration::from_millis(20);

/// What the settings of a folder say.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FolderSettings {
    /// What is simulated.
    pub simulation: SimulationSettings,
    /// Actions a second.
    pub rate: u64,
    /// Actions after which the database rests.
    pub actions: u64,
    /// One call in so many fails; 0 for none.
    pub faults: u64,
}

impl FolderSettings {
    /// Reads them.
    ///
    /// # Errors
    /// When the file cannot be read, or is not what it should be.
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

    /// How many actions are due now.
    fn due(&self, folder: &Path) -> u64 {
        let begun = folder.join(BEGUN).metadata().and_then(|file| file.modified());
        let passed = begun.ok().and_then(|begun| begun.elapsed().ok()).unwrap_or_default();
        let passed = u64::try_from(passed.as_millis()).unwrap_or(u64::MAX);
        (passed.saturating_mul(self.rate) / 1_000).min(self.actions)
    }
}

/// How many actions the database of a folder has done.
///
/// # Errors
/// When the number cannot be read.
pub fn actions_of(folder: &Path) -> io::Result<u64> {
    match std::fs::read_to_string(folder.join(ACTIONS)) {
        // It is just being made.
        Ok(text) if text.is_empty() => Ok(0),
        Ok(text) => text.trim().parse().map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(error) => Err(error),
    }
}

/// The database of a folder.
pub struct FolderDatabase {
    folder: PathBuf,
    settings: FolderSettings,
    /// It does nothing by itself.
    pub simulation: Simulation,
}

impl FolderDatabase {
    /// Before its first action.
    ///
    /// # Errors
    /// When the folder cannot be read.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let settings = FolderSettings::read(folder)?;
        let simulation = Simulation::new(settings.simulation.clone());
        let faults = (settings.faults > 0)
            .then(|| FaultPlan::recoverable(settings.simulation.seed, settings.faults));
        simulation.plan_faults(faults);
        Ok(Self { folder: folder.to_owned(), settings, simulation })
    }

    /// Does what is due until all is done, and comes to rest where all redo can be read.
    ///
    /// # Errors
    /// When the folder cannot be written.
    pub fn go_on(&self) -> io::Result<()> {
        let Self { folder, settings, simulation } = self;
        while simulation.actions() < settings.actions {
            // A little at a time, so that sessions are not kept waiting after a pause.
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

    /// A number has always the same width, so that nobody reads half a one.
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
