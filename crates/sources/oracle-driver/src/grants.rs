//! The grants that a user needs, and each platform's statements for them.

use std::fmt;

use crate::statement::literal;

/// The views that a task reads, excluding public ones.
const TASK_VIEWS: &str = "V$DATABASE V$INSTANCE V$CONTAINERS V$THREAD GV$TRANSACTION GV$SESSION V$LOG V$LOGFILE \
    V$ARCHIVED_LOG V$ARCHIVE_DEST_STATUS V$LOGMNR_LOGS V$LOGMNR_CONTENTS CDB_OBJECTS CDB_TABLES CDB_TAB_COLS \
    CDB_CONSTRAINTS CDB_CONS_COLUMNS CDB_INDEXES CDB_IND_COLUMNS CDB_LOG_GROUPS DBA_OBJECTS DBA_EXTENTS";

/// The views that only the doctor reads.
pub(crate) const DOCTOR_VIEWS: [&str; 3] =
    ["V$PARAMETER", "DBA_PDB_SAVED_STATES", "DBA_TAB_STATISTICS"];

/// The LogMiner packages. `DBMS_LOGMNR_D` is needed only to build dictionaries.
pub(crate) const PACKAGES: [&str; 2] = ["DBMS_LOGMNR", "DBMS_LOGMNR_D"];

/// The privileges needed for flashback queries on tables.
pub(crate) const TABLE_PRIVILEGES: [&str; 2] = ["SELECT ANY TABLE", "FLASHBACK ANY TABLE"];

pub(crate) fn views() -> impl Iterator<Item = &'static str> {
    TASK_VIEWS.split_whitespace().chain(DOCTOR_VIEWS)
}

/// The platform on which a database runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Platform {
    /// A self-managed database, where a DBA can connect as SYS.
    #[default]
    OnPremises,
    /// Amazon RDS, where `RDSADMIN` procedures replace SYS access.
    Rds,
}

impl Platform {
    pub(crate) fn choose<T>(self, on_premises: T, rds: T) -> T {
        if self == Self::Rds { rds } else { on_premises }
    }

    pub(crate) fn archiving(self) -> &'static str {
        self.choose(
            "SHUTDOWN IMMEDIATE; STARTUP MOUNT; ALTER DATABASE ARCHIVELOG; ALTER DATABASE OPEN;",
            "aws rds modify-db-instance --db-instance-identifier ID --backup-retention-period 1 --apply-immediately",
        )
    }

    pub(crate) fn supplemental_logging(self) -> &'static str {
        self.choose(
            "ALTER DATABASE ADD SUPPLEMENTAL LOG DATA;",
            "EXEC rdsadmin.rdsadmin_util.alter_supplemental_logging('ADD');",
        )
    }

    pub(crate) fn force_logging(self) -> &'static str {
        self.choose(
            "ALTER DATABASE FORCE LOGGING;",
            "EXEC rdsadmin.rdsadmin_util.force_logging(p_enable => true);",
        )
    }

    pub(crate) fn retention(self, hours: u64) -> String {
        self.choose(
            format!("limit RMAN log deletion to: DELETE ARCHIVELOG ALL COMPLETED BEFORE 'SYSDATE - {hours}/24';"),
            format!("EXEC rdsadmin.rdsadmin_util.set_configuration('archivelog retention hours', '{hours}'); COMMIT;"),
        )
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Grant {
    /// A system privilege or a role.
    Privilege(&'static str),
    View(&'static str),
    Package(&'static str),
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Privilege(name) | Self::View(name) | Self::Package(name)) = self;
        f.write_str(name)
    }
}

pub(crate) struct Grantee<'a> {
    pub(crate) user: &'a str,
    pub(crate) platform: Platform,
    /// Whether the user is common to all containers.
    pub(crate) is_common: bool,
}

impl Grantee<'_> {
    pub(crate) fn sql(&self, grant: Grant) -> String {
        match grant {
            Grant::Privilege(privilege) => self.plain_grant(privilege),
            // `V$` names are synonyms, which cannot be granted.
            Grant::View(view) => self.sys_object_grant("SELECT", &view.replace("V$", "V_$")),
            Grant::Package(package) => self.sys_object_grant("EXECUTE", package),
        }
    }

    fn plain_grant(&self, what: &str) -> String {
        let everywhere = if self.is_common { " CONTAINER=ALL" } else { "" };
        format!("GRANT {what} TO {}{everywhere};", self.user)
    }

    fn sys_object_grant(&self, right: &str, object: &str) -> String {
        let user = literal(&self.user.to_uppercase());
        self.platform.choose(
            self.plain_grant(&format!("{right} ON SYS.{object}")),
            format!("EXEC rdsadmin.rdsadmin_util.grant_sys_object('{object}', {user}, '{right}');"),
        )
    }
}

/// Returns the `CONTAINER_DATA` statement that lets a common user see all containers. Without it,
/// the user sees only the root container.
pub(crate) fn container_data(user: &str) -> String {
    format!("ALTER USER {user} SET CONTAINER_DATA=ALL CONTAINER=CURRENT;")
}
