//! Finds the privileges that the connector's database user lacks, by reading the catalog.
//!
//! `highwater doctor` uses this to list all missing privileges at once. Starting the task would
//! report only the first.

use std::collections::BTreeSet;

use highwater_connector::ConnectorError;
use highwater_connector::remedy::AS_ADMINISTRATOR;

use super::plan::PublicationPlan;
use super::refusal;
use crate::error::code;
use crate::inventory::Inventory;
use crate::name::quoted;
use crate::settings::Settings;

/// The privileges of the connector's user.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Role {
    pub(crate) can_replicate: bool,
    /// Whether the user is a superuser, or has the equivalent role of a managed service.
    pub(crate) is_administrator: bool,
    /// Whether the user has the CREATE privilege on the database.
    pub(crate) can_create: bool,
    /// Whether the server is on Amazon RDS or Aurora. There, users are granted the
    /// `rds_replication` role instead of the REPLICATION attribute.
    pub(crate) is_on_rds: bool,
    /// The schemas on which the user lacks the USAGE privilege.
    pub(crate) closed_schemas: Vec<String>,
}

/// Returns the privileges that the user lacks, including those needed to apply `plan` to the
/// publication.
pub(crate) fn problems(
    settings: &Settings,
    role: &Role,
    inventory: &Inventory,
    plan: &PublicationPlan,
) -> Vec<ConnectorError> {
    let name = &settings.login.user;
    let user = quoted(&settings.login.user);
    let mut problems = Vec::new();
    let mut lacks = |what: String, sql: Vec<String>| {
        let remedy = format!("{AS_ADMINISTRATOR} {}", sql.join("; "));
        problems
            .push(refusal(code::PRIVILEGE, format!("user {name} {what}"), remedy).fixed_by(sql));
    };
    if !role.can_replicate {
        let sql = match role.is_on_rds {
            true => format!("GRANT rds_replication TO {user}"),
            false => format!("ALTER ROLE {user} REPLICATION"),
        };
        lacks("does not have the REPLICATION attribute".to_owned(), vec![sql]);
    }

    let schemas: BTreeSet<&String> = plan
        .applied(settings, inventory)
        .outputs()
        .filter_map(|table| role.closed_schemas.iter().find(|schema| **schema == table.name.schema))
        .collect();
    if !schemas.is_empty() && settings.snapshot.reads_data() {
        let schemas = schemas.into_iter().map(|it| quoted(it)).collect::<Vec<_>>().join(", ");
        lacks(
            format!("cannot use schema {schemas}"),
            vec![format!("GRANT USAGE ON SCHEMA {schemas} TO {user}")],
        );
    }

    let owns = |oids: &[u32]| {
        oids.iter().filter_map(|oid| inventory.tables.get(oid)).all(|it| it.is_owned)
    };
    let needed = match plan {
        PublicationPlan::CreateForAll if !role.is_administrator => Some("a superuser"),
        PublicationPlan::Create(oids) if !role.can_create || !owns(oids) => {
            Some("CREATE on the database and ownership of the tables")
        }
        PublicationPlan::Add(oids)
            if !owns(oids) || inventory.publication.as_ref().is_some_and(|it| !it.is_owned) =>
        {
            Some("ownership of the publication and the tables")
        }
        _ => None,
    };
    if let Some(needed) = needed.filter(|_| !inventory.is_standby) {
        let what = format!(
            "cannot publish the tables in publication {}, which needs {needed}",
            settings.publication
        );
        lacks(what, plan.statements(settings, inventory));
    }
    problems
}
