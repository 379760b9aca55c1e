//! Settings of the simulation.

use crate::quirk::{Quirk, Quirks};

/// The settings of a simulation. Equal settings and an equal number of actions produce identical
/// redo.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SimulationSettings {
    /// The random seed.
    pub seed: u64,
    /// The SCN at which the database starts.
    pub first_scn: u64,
    /// Number of redo threads, 1 to 3. Each has its own instance.
    pub threads: u32,
    /// Number of clients per thread.
    pub clients: u32,
    /// Number of pluggable databases. 0 means a non-container database.
    pub pdbs: u32,
    /// Whether the capture session is inside a pluggable database. It can then neither add logs
    /// (ORA-65040) nor use a redo dictionary (ORA-01371).
    pub is_in_pdb: bool,
    /// The enabled quirks.
    pub quirks: Quirks,
    /// The kind of DDL to run, if a quirk enables DDL.
    pub definitions: Definitions,
    /// Size of an online log, in bytes. Strands flushed at the switch may exceed it.
    pub log_bytes: u64,
    /// Number of online logs per thread.
    pub online_logs: u64,
    /// Capacity of a private strand, in redo records.
    pub strand_records: usize,
    /// Maximum number of actions until a switched log is archived at destination 1. Destination 2
    /// may take twice as long.
    pub archive_delay: u64,
    /// Number of archived logs kept per thread. Older ones are deleted and marked so in the
    /// catalog. `None` keeps all.
    pub kept_logs: Option<u64>,
    /// Maximum number of changes in a large transaction.
    pub large_transaction: u64,
    /// Approximate maximum number of rows per table.
    pub rows_per_table: usize,
    /// Rows that each table has before the first redo.
    pub first_rows: u64,
    /// Whether the dictionary shows primary keys. Index-organised tables always have one.
    pub has_primary_keys: bool,
    /// The user whose transactions are omitted from the history. No other user changes this user's
    /// rows.
    pub excluded_user: String,
}

/// The kind of DDL that the workload runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Definitions {
    /// Any DDL at any time. A lagging reader cannot determine the layout between two changes, and
    /// must stop.
    Restless,
    /// DDL that keeps every layout recoverable, however late the redo is read. The redo begins with
    /// a dictionary, no DDL runs at first, a table's columns change at most once, and no table is
    /// dropped.
    Sparing {
        /// The factor by which DDL is less frequent.
        rarity: u64,
    },
}

impl Default for SimulationSettings {
    fn default() -> Self {
        Self {
            seed: 1,
            threads: 1,
            clients: 6,
            pdbs: 0,
            is_in_pdb: false,
            quirks: Quirks::from([Quirk::LateStrands]),
            definitions: Definitions::Restless,
            log_bytes: 24_000,
            online_logs: 3,
            strand_records: 6,
            archive_delay: 12,
            kept_logs: None,
            first_scn: 4_710_000,
            large_transaction: 200,
            rows_per_table: 60,
            first_rows: 5,
            has_primary_keys: true,
            excluded_user: "BATCH".to_owned(),
        }
    }
}

impl SimulationSettings {
    /// Returns the default settings with this seed.
    pub fn seeded(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    /// Enables one more quirk.
    #[must_use]
    pub fn with(mut self, quirk: Quirk) -> Self {
        self.quirks.insert(quirk);
        self
    }

    /// Returns the number of pluggable databases, raised to the minimum that the quirks need.
    pub(crate) fn pdb_count(&self) -> u32 {
        let twins = if self.has(Quirk::SamePdbXids) { 2 } else { 0 };
        let closed = u32::from(self.has(Quirk::ClosedPdb));
        self.pdbs.max(twins).max(closed)
    }

    pub(crate) fn has(&self, quirk: Quirk) -> bool {
        self.quirks.contains(&quirk)
    }
}
