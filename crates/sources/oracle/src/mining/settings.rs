//! Settings for mining redo.

use std::path::PathBuf;
use std::time::Duration;

use crate::Scn;

/// The kinds of logs that are mined (`cdc.capture.mode`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum CaptureMode {
    /// Archived logs and online ones.
    #[default]
    Online,
    /// Archived logs only.
    ArchiveOnly,
}

/// The way logs are passed to LogMiner (`cdc.mining.mode`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum MiningMode {
    /// `Range` when connected to a PDB, and `Logs` otherwise.
    #[default]
    Auto,
    /// The engine adds the log files explicitly.
    Logs,
    /// The engine gives an SCN range, and the database finds the logs itself.
    Range,
}

/// Settings for mining redo.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MiningSettings {
    /// The kinds of logs that are mined.
    pub capture: CaptureMode,
    /// The way logs are passed to LogMiner.
    pub mode: MiningMode,
    /// The SCN at which a first start begins (`cdc.start.scn`). `None` for the current SCN.
    pub start_scn: Option<Scn>,
    /// Name of the archive destination that is read (`cdc.archive.destination`).
    pub archive_destination: Option<String>,
    /// Target duration of one LogMiner query (a mining step). After a faster step, the next may
    /// read more logs (`cdc.mining.target.latency.ms`).
    pub target_latency: Duration,
    /// Maximum number of logs that one LogMiner query reads (`cdc.mining.max.logs.per.step`).
    pub max_logs_per_step: u32,
    /// Age at which the session is reopened (`cdc.mining.session.max.age.ms`).
    pub session_max_age: Duration,
    /// Total time for retrying an unreachable database (`cdc.retry.max.time.ms`).
    pub retry_max_time: Duration,
    /// Whether several redo threads are mined (`cdc.rac.enabled`).
    pub is_rac_enabled: bool,
    /// Users whose changes and transactions are left out (`cdc.users.exclude`).
    pub excluded_users: Vec<String>,
    /// Memory limit for the rows of one LogMiner query, in bytes. Further rows go to a file.
    pub stage_max_bytes: usize,
    /// Directory for the rows that exceed the memory limit (`cdc.buffer.spill.dir`). `None` for the
    /// system's temporary directory.
    pub stage_directory: Option<PathBuf>,
}

impl Default for MiningSettings {
    fn default() -> Self {
        Self {
            capture: CaptureMode::default(),
            mode: MiningMode::default(),
            start_scn: None,
            archive_destination: None,
            target_latency: Duration::from_secs(2),
            max_logs_per_step: 8,
            session_max_age: Duration::from_hours(1),
            retry_max_time: Duration::from_hours(24),
            is_rac_enabled: false,
            excluded_users: Vec::new(),
            stage_max_bytes: 64 << 20,
            stage_directory: None,
        }
    }
}
