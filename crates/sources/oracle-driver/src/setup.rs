//! The script with which a DBA prepares a database.

use crate::dictionary;
use crate::grants::{self, Grant, Grantee, PACKAGES, Platform, TABLE_PRIVILEGES};
use crate::table::national;

/// The privileges that Oracle requires for LogMiner.
const MINING_PRIVILEGES: [&str; 4] =
    ["CREATE SESSION", "LOGMINING", "SELECT ANY TRANSACTION", "EXECUTE_CATALOG_ROLE"];

/// Recommended retention of archived logs in hours, enough for a weekend.
const RETENTION_H: u64 = 72;

/// The parameters of the setup script. Names are written to the script unchanged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setup {
    /// The user to create.
    pub user: String,
    /// The database's platform. See [`Platform`].
    pub platform: Platform,
    /// Whether the user is a common user in the root of a container database.
    pub is_common: bool,
    /// The pluggable databases that should open when their instance starts.
    pub pdbs: Vec<String>,
}

impl Setup {
    /// Returns the script for SQL*Plus or SQLcl. It prompts for the password.
    pub fn script(&self) -> String {
        [self.user(), self.grants(), self.logging()].map(|part| part.join("\n")).join("\n\n")
    }

    fn user(&self) -> Vec<String> {
        let who = self.platform.choose("SYSDBA", "the master user");
        let (place, everywhere) =
            if self.is_common { (" in the root container", " CONTAINER=ALL") } else { ("", "") };
        let mut lines = vec![
            format!(
                "-- Prepares a database for Highwater. Run this script from a file, as {who}{place}."
            ),
            "SET VERIFY OFF".to_owned(),
            format!("ACCEPT password CHAR PROMPT 'Password for {}: ' HIDE", self.user),
            format!("CREATE USER {} IDENTIFIED BY \"&password\"{everywhere};", self.user),
            "UNDEFINE password".to_owned(),
        ];
        lines.extend(self.is_common.then(|| grants::container_data(&self.user)));
        lines
    }

    fn grants(&self) -> Vec<String> {
        let grantee =
            Grantee { user: &self.user, platform: self.platform, is_common: self.is_common };
        let privileges = MINING_PRIVILEGES
            .into_iter()
            .chain(TABLE_PRIVILEGES)
            .chain(self.is_common.then_some("SET CONTAINER"));
        let views = grants::views()
            .chain([national::VIEW, dictionary::PDB_LOGGING])
            .chain(crate::definitions::VIEWS);
        // Hardened databases revoke DBMS_LOB from PUBLIC.
        let packages = PACKAGES.into_iter().chain(["DBMS_LOB"]);
        let objects = views.map(Grant::View).chain(packages.map(Grant::Package));
        privileges.map(Grant::Privilege).chain(objects).map(|grant| grantee.sql(grant)).collect()
    }

    fn logging(&self) -> Vec<String> {
        let retention = self.platform.retention(RETENTION_H);
        let mut lines = vec![
            self.platform.supplemental_logging().to_owned(),
            "-- Makes direct-path loads write redo. ORA-12920 means that this is already enabled."
                .to_owned(),
            self.platform.force_logging().to_owned(),
            // EXEC takes the rest of its line.
            self.platform.choose(format!("-- Then {retention}"), retention.replace("; ", ";\n")),
            format!(
                "-- If the database is not in ARCHIVELOG mode, enable it (requires a restart): {}",
                self.platform.archiving()
            ),
            "-- Run for each captured table, in its container; highwater oracle check lists the tables:"
                .to_owned(),
            "-- ALTER TABLE owner.name ADD SUPPLEMENTAL LOG DATA (ALL) COLUMNS;".to_owned(),
        ];
        lines.extend(
            self.pdbs.iter().map(|pdb| format!("ALTER PLUGGABLE DATABASE {pdb} SAVE STATE;")),
        );
        lines
    }
}
