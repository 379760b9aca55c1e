//! The facts that the doctor collects about a database. A fact is `None` if its query failed, and
//! rules skip it.

use highwater_connector::Finding;
use highwater_oracle::mining::topology::choose_destination;
use highwater_oracle::settings::Settings;
use highwater_oracle::snapshot::SnapshotMode;
use highwater_oracle::{
    ArchiveDestination, Database, LogQuery, RedoLog, Scn, SupplementalLogging, ThreadState,
};

use super::inquiry::Inquiry;
use super::tables::{self, Table};
use crate::archive::Archive;
use crate::containers::Containers;
use crate::grants::{self, Platform};
use crate::{instance, logs};

#[derive(Default)]
pub(super) struct Facts {
    pub(super) platform: Platform,
    pub(super) database: Option<Database>,
    pub(super) threads: Option<Vec<ThreadState>>,
    pub(super) destinations: Option<Vec<ArchiveDestination>>,
    pub(super) containers: Option<Containers>,
    /// The database-wide supplemental logging level.
    pub(super) logging: Option<SupplementalLogging>,
    pub(super) privileges: Option<Vec<String>>,
    /// The LogMiner packages that the user may execute.
    pub(super) packages: Option<Vec<String>>,
    pub(super) logs: Option<Vec<RedoLog>>,
    pub(super) archive: Option<Archive>,
    /// The captured tables.
    pub(super) tables: Option<Vec<Table>>,
    pub(super) hazards: Vec<Finding>,
    /// The same tables with all their columns, including virtual ones.
    pub(super) definitions: Option<Vec<highwater_connector::definitions::Table>>,
    pub(super) undo_retention_s: Option<u64>,
    pub(super) rds_retention_h: Option<u64>,
    /// Pluggable databases that open with their instance.
    pub(super) saved_states: Option<Vec<String>>,
    pub(super) has_fixed_statistics: Option<bool>,
    /// The views that the user may not read. See [`Inquiry`].
    pub(super) denied: Vec<&'static str>,
    pub(super) failures: Vec<String>,
}

impl Facts {
    /// Queries the database for the facts that the health checks need. Facts about problems that
    /// prevent capture are queried first, because the deadline may expire before all queries have
    /// run.
    pub(super) fn gather(mut inquiry: Inquiry, settings: &Settings) -> Self {
        let mut facts = Self::default();
        facts.read_user(&mut inquiry);
        facts.read_instance(&mut inquiry);
        facts.read_redo(&mut inquiry, settings);
        facts.tables =
            facts.containers.as_ref().and_then(|it| tables::read(&mut inquiry, it, settings));
        if settings.snapshot.mode != SnapshotMode::Only {
            facts.read_hazards(&mut inquiry);
        }
        if let Some(containers) = facts.containers.as_ref().filter(|_| facts.tables.is_some()) {
            facts.definitions =
                inquiry.try_query(|link| crate::definitions::tables(link, containers, settings));
        }
        facts.read_upkeep(&mut inquiry);
        Self { denied: inquiry.denied, failures: inquiry.failures, ..facts }
    }

    pub(super) fn is_cdb_root(&self) -> bool {
        self.database.as_ref().is_some_and(|database| database.is_cdb_root)
    }

    fn read_user(&mut self, inquiry: &mut Inquiry) {
        let amazon = inquiry.texts("USERNAME", "ALL_USERS WHERE USERNAME = 'RDSADMIN'");
        if amazon.is_some_and(|users| !users.is_empty()) {
            self.platform = Platform::Rds;
        }
        grants::views().for_each(|view| inquiry.probe(view));
        self.privileges = inquiry.texts("PRIVILEGE", "SESSION_PRIVS");
        let packages = "ALL_OBJECTS WHERE OWNER = 'SYS' AND OBJECT_TYPE = 'PACKAGE' \
                        AND OBJECT_NAME IN ('DBMS_LOGMNR', 'DBMS_LOGMNR_D')";
        self.packages = inquiry.texts("OBJECT_NAME", packages);
    }

    fn read_instance(&mut self, inquiry: &mut Inquiry) {
        self.database = inquiry.try_query(instance::database);
        self.threads = inquiry.try_query(instance::threads);
        self.destinations = inquiry.try_query(instance::archive_destinations);
        self.containers = inquiry.try_query(Containers::read);
        self.logging = inquiry.try_query(instance::logging);
    }

    fn read_redo(&mut self, inquiry: &mut Inquiry, settings: &Settings) {
        if self.platform == Platform::Rds {
            let from = "RDSADMIN.RDS_CONFIGURATION WHERE NAME = 'archivelog retention hours'";
            self.rds_retention_h = inquiry.value(from);
        }
        let (Some(database), Some(all)) = (&self.database, &self.destinations) else { return };
        let Ok(destination) = choose_destination(all, &settings.mining) else { return };
        let query = LogQuery { from: Scn(0), to: Scn::MAX, destination, with_online: true };
        let resetlogs = database.identity.resetlogs;
        self.logs = inquiry.try_query(|link| logs::logs(link, &query, resetlogs));
        self.archive = inquiry.try_query(|link| Archive::read(link, destination, resetlogs));
    }

    fn read_hazards(&mut self, inquiry: &mut Inquiry) {
        let Some(containers) = &self.containers else { return };
        let tables = self.tables.iter().flatten().map(|it| it.layout.name.clone()).collect();
        let found = inquiry.try_query(|link| super::hazards(link, containers, &tables));
        self.hazards = found.unwrap_or_default();
    }

    fn read_upkeep(&mut self, inquiry: &mut Inquiry) {
        self.undo_retention_s = inquiry.value("V$PARAMETER WHERE NAME = 'undo_retention'");
        if self.is_cdb_root() {
            self.saved_states = inquiry.texts("CON_NAME", "DBA_PDB_SAVED_STATES");
        }
        let analyzed = "DBA_TAB_STATISTICS WHERE OWNER = 'SYS' AND OBJECT_TYPE = 'FIXED TABLE' \
                        AND LAST_ANALYZED IS NOT NULL";
        self.has_fixed_statistics = inquiry.texts("OWNER", analyzed).map(|it| !it.is_empty());
    }
}
