//! A simulated Oracle database that implements the capture engine's session.
//!
//! Clients run transactions on several tables. Their redo is written to logs that are switched,
//! archived and deleted, and a simulated LogMiner returns it as rows. The simulation is
//! deterministic for a seed and keeps its own history. [`Simulation::history`] lists the commits in
//! order, so that an engine's output can be checked without the engine's code.
//!
//! No real Oracle database was available for comparison. The model is based on Oracle's
//! documentation and on published observations of real databases. Each [`Quirk`] states the
//! behaviour that it models.
//!
//! ```
//! use highwater_oracle::Session as _;
//! use highwater_oracle_sim::{Simulation, SimulationSettings};
//!
//! let simulation = Simulation::at(SimulationSettings::seeded(7), 500);
//! let mut session = simulation.session();
//! assert_eq!(session.current_scn().unwrap(), simulation.scn());
//! assert!(!simulation.history()[0].transactions.is_empty());
//! ```

mod activity;
mod catalog;
mod clock;
mod database;
mod fault;
mod folder;
mod json;
mod logminer;
mod logs;
mod quirk;
mod random;
mod settings;
mod simulation;
mod storage;
mod truth;

pub use activity::migration::Ddl;
pub use activity::pieces::Piece;
pub use activity::script::{Dml, Script};
pub use catalog::CatalogTable;
pub use fault::{Call, FaultPlan, Moment, ora};
pub use folder::{FolderDatabase, FolderSettings, actions_of};
pub use json::row_json;
pub use logminer::capture::SimSession;
pub use quirk::{Quirk, Quirks};
pub use settings::{Definitions, SimulationSettings};
pub use simulation::Simulation;
pub use storage::flashback::PastRow;
pub use storage::number;
pub use storage::schema::CAPTURED_OWNER;
pub use truth::{
    CommittedChange, CommittedTransaction, DdlStatement, OpenNow, RowImage, ThreadHistory,
};
