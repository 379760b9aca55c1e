//! The privileges of the user, read from a DBA's script.

use std::collections::BTreeMap;

use super::session::InstanceSession;
use crate::Ora;

/// Views that are granted to PUBLIC, by the start of their names.
const PUBLIC: [&str; 5] = ["DUAL", "ALL_", "SESSION_", "NLS_", "RDSADMIN."];

/// The privileges that a script grants.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Grants {
    /// Privileges, roles and entries such as `SELECT ON V_$LOG`, each with whether it applies in all containers.
    granted: BTreeMap<String, bool>,
    /// `CONTAINER_DATA=ALL`.
    pub(super) sees_all_containers: bool,
}

impl Grants {
    /// Reads the GRANT statements and the RDS equivalents of a script with one statement on each line.
    ///
    /// # Errors
    /// ORA-02030 for a grant on a `V$` name, which is a synonym.
    pub fn of_script(script: &str) -> Result<Self, Ora> {
        let mut grants = Self::default();
        for line in script.to_uppercase().lines().filter(|line| !line.starts_with("--")) {
            grants.sees_all_containers |= line.contains("SET CONTAINER_DATA=ALL");
            if let Some((list, user)) =
                line.strip_prefix("GRANT ").and_then(|it| it.split_once(" TO "))
            {
                let is_everywhere = user.contains("CONTAINER=ALL");
                grants
                    .granted
                    .extend(list.split(", ").map(|it| (it.replace("SYS.", ""), is_everywhere)));
            } else if let [call, object, _, _, _, right, _] = Vec::from_iter(line.split('\''))[..]
                && call.ends_with("GRANT_SYS_OBJECT(")
            {
                grants.granted.insert(format!("{right} ON {object}"), false);
            }
        }
        match grants.granted.keys().any(|grant| grant.contains("V$")) {
            true => Err(Ora::new(2030, "can only select from fixed tables/views")),
            false => Ok(grants),
        }
    }
}

impl InstanceSession {
    /// Returns true if the user has a privilege in the session's container.
    pub(super) fn has(&self, privilege: &str) -> bool {
        self.instance.shape().grants.as_ref().is_none_or(|grants| {
            grants
                .granted
                .get(privilege)
                .is_some_and(|is_everywhere| *is_everywhere || !self.has_switched)
        })
    }

    pub(super) fn require(&self, privilege: &str) -> Result<(), Ora> {
        self.has(privilege).then_some(()).ok_or_else(|| Ora::new(1031, "insufficient privileges"))
    }

    pub(super) fn may_execute(&self, package: &str) -> bool {
        self.has(&format!("EXECUTE ON {package}")) || self.has("EXECUTE_CATALOG_ROLE")
    }

    pub(super) fn may_select(&self, name: &str, is_table: bool) -> bool {
        self.has(&format!("SELECT ON {}", name.replace("V$", "V_$")))
            || match is_table {
                true => self.has("SELECT ANY TABLE"),
                false => {
                    PUBLIC.iter().any(|start| name.starts_with(start))
                        || self.has("SELECT ANY DICTIONARY")
                        || self.has("SELECT_CATALOG_ROLE")
                }
            }
    }
}
