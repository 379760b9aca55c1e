//! Finds out what a database's administrator may do, so that printed statements work for them. The
//! first user of a managed service is no superuser.

use highwater_database::{Service, TakesEffect};
use highwater_pipeline_traits::error::CommandError;
use highwater_verify::{Cause, Database, Engine, session_of};

use crate::shared::target::ShownGrants;

/// The way in which a MySQL server's global variables are changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MySqlHosting {
    /// An administrator runs `SET GLOBAL`.
    Own,
    Managed(Service),
    /// The user has the privileges of a service's first user, but the service has no profile.
    Unrecognized,
}

impl MySqlHosting {
    pub(crate) async fn of(database: &mut Database) -> Result<Self, CommandError> {
        if let Some(service) = Service::detect(session_of(database)).await? {
            return Ok(Self::Managed(service));
        }

        // Only global privileges matter here, so no name is compared.
        let folds_case = false;
        let grants = ShownGrants::new(database.rows("SHOW GRANTS").await?.concat(), folds_case);
        Ok(if grants.is_restricted_administrator() { Self::Unrecognized } else { Self::Own })
    }

    /// Returns the line of a script that sets a dynamic variable. For a service it is a comment.
    pub(crate) fn set_global(self, name: &str, value: &str) -> String {
        match self {
            Self::Own => format!("SET GLOBAL {name} = {value};"),
            Self::Managed(service) => {
                format!("-- {}", service.set(Engine::MySql, name, value, TakesEffect::AtOnce))
            }
            Self::Unrecognized => format!("-- set {name} to {value} in the server's parameters"),
        }
    }
}

/// A PostgreSQL user's access to `session_replication_role`, which suspends foreign keys and triggers.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum ReplicaRole {
    Allowed,
    /// A superuser can allow it.
    Denied,
    /// The first user of a managed service can allow it, with this statement.
    Grantable(String),
    /// The service allows it to no customer.
    Forbidden(Service),
}

impl ReplicaRole {
    pub(crate) async fn of(target: &mut Database) -> Result<Self, CommandError> {
        if may_set_replica_role(target).await? {
            return Ok(Self::Allowed);
        }
        let Some(service) = Service::detect(session_of(target)).await? else {
            return Ok(Self::Denied);
        };

        let group = service.administrators();
        let is_administrator = target
            .value(&format!("SELECT pg_has_role(to_regrole('{group}')::oid, 'USAGE')"))
            .await?;
        // If the user was denied although it is in the group, granting the group cannot help.
        if is_administrator == "t" || !service.allows_replica_role() {
            return Ok(Self::Forbidden(service));
        }

        let user = target.value("SELECT quote_ident(current_user)").await?;
        Ok(Self::Grantable(format!("GRANT {group} TO {user}")))
    }
}

/// Returns true if the PostgreSQL user can run with `session_replication_role = replica`.
///
/// The check tries to set the parameter, because hosted services grant this permission in ways that
/// the catalog does not show.
pub(crate) async fn may_set_replica_role(target: &mut Database) -> Result<bool, CommandError> {
    let is_default = "SELECT 1 WHERE current_setting('session_replication_role') = 'replica'";
    if !target.rows(is_default).await?.is_empty() {
        return Ok(true);
    }
    // Supabase allows SET, but not set_config. Outside a transaction, SET LOCAL changes nothing.
    match target.rows("SET LOCAL session_replication_role = replica").await {
        Err(error) if error.cause == Cause::Denied => Ok(false),
        rows => Ok(rows.map(|_| true)?),
    }
}

/// Returns the statements with which a PostgreSQL user gives itself the rights of `owners`, which is
/// a query for the OIDs of roles. It leaves out the roles that the user has, or may not grant.
pub(crate) async fn owner_grants(
    database: &mut Database,
    owners: &str,
) -> Result<Vec<String>, CommandError> {
    let sql = format!(
        "SELECT format('GRANT %I TO %I', rolname, current_user) FROM pg_roles r
         WHERE r.oid IN ({owners}) AND {} ORDER BY 1",
        Service::IS_GRANTABLE_ROLE
    );
    Ok(database.rows(&sql).await?.concat())
}
