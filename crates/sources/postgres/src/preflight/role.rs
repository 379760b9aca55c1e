//! Finds the privileges that the connector's database user lacks, by reading the catalog.
//!
//! `highwater doctor` uses this to list all missing privileges at once. Starting the task would
//! report only the first.

use std::collections::BTreeSet;

use highwater_connector::remedy::{AS_ADMINISTRATOR, Advice};
use highwater_connector::{ConnectorError, advice};
use highwater_database::{Engine, Service};

use super::plan::PublicationPlan;
use super::{refusal, row_security};
use crate::error::code;
use crate::inventory::{Inventory, Table};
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
    pub(crate) service: Option<Service>,
    /// The schemas on which the user lacks the USAGE privilege.
    pub(crate) closed_schemas: Vec<String>,
    pub(crate) owners: Vec<ForeignOwner>,
}

/// A role whose rights the connector's user lacks, and its objects in the database.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ForeignOwner {
    pub(crate) name: String,
    /// Whether the user may grant itself this role.
    pub(crate) is_grantable: bool,
    pub(crate) tables: Vec<u32>,
    /// The tables whose policies also restrict their owner.
    pub(crate) forced_tables: Vec<u32>,
    pub(crate) schemas: Vec<String>,
    pub(crate) publications: Vec<String>,
    pub(crate) owns_database: bool,
}

/// The codes of the problems whose SQL needs the rights of an owner.
const NEED_OWNER: [&str; 7] = [
    code::COLUMN_LIST,
    code::FILTER,
    code::PRIVILEGE,
    code::PUBLICATION,
    code::PUBLISH,
    code::REPLICA_IDENTITY,
    code::ROW_SECURITY,
];

impl Role {
    /// Lists the owners of what the connector reads, publishes or creates.
    fn needed_owners(&self, settings: &Settings, inventory: &Inventory) -> Vec<&ForeignOwner> {
        let tables: BTreeSet<_> = inventory.captured().map(|table| table.oid).collect();
        let mut schemas: BTreeSet<_> = inventory.captured().map(|it| &it.name.schema).collect();
        schemas.retain(|schema| self.closed_schemas.contains(schema));
        let needs_database = !self.can_create && inventory.publication.is_none();

        let owners = self.owners.iter().filter(|owner| {
            owner.tables.iter().any(|oid| tables.contains(oid))
                || owner.schemas.iter().any(|schema| schemas.contains(schema))
                || owner.publications.contains(&settings.publication)
                || owner.owns_database && needs_database
        });
        owners.collect()
    }

    /// Returns the grants after which the user can publish its tables, if it may run them itself.
    fn self_grants(&self, settings: &Settings, inventory: &Inventory) -> Option<Vec<String>> {
        let owners = self.needed_owners(settings, inventory);
        let mut unowned = inventory.captured().filter(|table| !table.is_owned);
        let suffices = !owners.is_empty()
            && owners.iter().all(|owner| owner.is_grantable)
            && unowned.all(|table| owners.iter().any(|owner| owner.tables.contains(&table.oid)));

        let user = quoted(&settings.login.user);
        let grants = owners.iter().map(|owner| format!("GRANT {} TO {user}", quoted(&owner.name)));
        suffices.then(|| grants.collect())
    }
}

/// Makes the SQL of `problems` work for an administrator who is no superuser, and so must first get
/// the rights of the tables' owners.
pub(crate) fn add_owner_grants(
    settings: &Settings,
    role: &Role,
    inventory: &Inventory,
    problems: &mut [ConnectorError],
) {
    let owners = role.needed_owners(settings, inventory);
    // Policies that are not forced do not restrict an owner.
    let mut restricted: Vec<_> = inventory.captured().filter(|table| table.hides_rows).collect();
    restricted.retain(|table| {
        table.owner_grant.is_none() || owners.iter().any(|it| it.forced_tables.contains(&table.oid))
    });
    if role.service.is_some() && !restricted.is_empty() {
        let statement = row_security::bypass_or_policies(&settings.login.user, &restricted);
        for problem in problems.iter_mut().filter(|it| it.code == code::ROW_SECURITY) {
            *problem = problem.clone().fixed_by([statement.clone()]);
        }
    }

    let grants = match (role.self_grants(settings, inventory), role.service) {
        (Some(grants), _) => {
            if restricted.is_empty() {
                for problem in problems.iter_mut().filter(|it| it.code == code::ROW_SECURITY) {
                    problem.remedy = advice!("{AS_ADMINISTRATOR} {}", grants.join("; "));
                    *problem = problem.clone().fixed_by(grants.clone());
                }
            }
            grants
        }
        (None, Some(service)) => {
            let customers = owners.iter().filter(|owner| !service.has_role(&owner.name));
            customers.map(|owner| grant_to_administrator(&owner.name)).collect()
        }
        (None, None) => return,
    };

    let first = problems.iter_mut().find(|it| it.sql.is_some() && NEED_OWNER.contains(&it.code));
    if let Some(sql) = first.and_then(|problem| problem.sql.as_mut()) {
        let mut lines: Vec<_> = grants.into_iter().map(|grant| grant + ";").collect();
        lines.retain(|grant| sql.lines().all(|line| line != grant));
        lines.push(sql.to_string());
        *sql = lines.join("\n").into();
    }
}

/// Returns the statements with which the user can give itself the rights of the owners of `tables`.
pub(crate) fn owner_grants(tables: &[&Table]) -> Vec<String> {
    let grants: BTreeSet<_> = tables.iter().filter_map(|table| table.owner_grant.clone()).collect();
    grants.into_iter().collect()
}

/// Puts the [`owner_grants`] before a remedy that only the owners of `tables` can follow.
pub(super) fn after_owner_grants(tables: &[&Table], remedy: impl Into<Advice>) -> Advice {
    let remedy = remedy.into();
    let grants = owner_grants(tables);
    if grants.is_empty() {
        remedy
    } else {
        advice!("<sql>{}</sql>; then {remedy}", grants.join("; "))
    }
}

/// Returns the remedy for `tables` of which `user` cannot read all rows.
pub(crate) fn reading_remedy(user: &str, tables: &[&Table]) -> String {
    let mut steps = owner_grants(tables);
    let others = tables.iter().filter(|table| table.owner_grant.is_none());
    for table in others.clone().filter(|table| !table.readable) {
        steps.push(format!("GRANT SELECT ON {} TO {}", table.name.sql(), quoted(user)));
    }

    let hiding: Vec<_> = others.filter(|table| table.hides_rows).map(|it| &it.name).collect();
    if !hiding.is_empty() {
        steps.push(row_security::remedy(user, &hiding));
    }
    steps.join("; ")
}

/// Returns the statement with which any administrator gets a role. A plain `GRANT` would fail for the
/// role itself.
fn grant_to_administrator(owner: &str) -> String {
    let body = format!(
        "BEGIN IF NOT pg_has_role({}, 'USAGE') THEN GRANT {} TO CURRENT_USER; END IF; END",
        Engine::Postgres.literal(owner),
        quoted(owner)
    );
    format!("DO {}", Engine::Postgres.literal(&body))
}

/// Returns the privileges that the user lacks to read the tables once `plan` is applied.
pub(crate) fn problems(
    settings: &Settings,
    role: &Role,
    inventory: &Inventory,
    plan: &PublicationPlan,
) -> Vec<ConnectorError> {
    let name = &settings.login.user;
    let user = quoted(&settings.login.user);
    let mut problems = Vec::new();
    if !role.can_replicate {
        let what = format!("user {name} does not have the REPLICATION attribute");
        problems.push(match role.service {
            Some(Service::Neon) => refusal(
                code::PRIVILEGE,
                what,
                "connect as a role that was created in Neon's console",
            ),
            Some(Service::Rds) => lacking(what, vec![format!("GRANT rds_replication TO {user}")]),
            _ => lacking(what, vec![format!("ALTER ROLE {user} REPLICATION")]),
        });
    }

    let schemas: BTreeSet<&String> = plan
        .applied(settings, inventory)
        .outputs()
        .filter_map(|table| role.closed_schemas.iter().find(|schema| **schema == table.name.schema))
        .collect();
    if !schemas.is_empty() && settings.snapshot.reads_data() {
        let schemas = schemas.into_iter().map(|it| quoted(it)).collect::<Vec<_>>().join(", ");
        problems.push(lacking(
            format!("user {name} cannot use schema {schemas}"),
            vec![format!("GRANT USAGE ON SCHEMA {schemas} TO {user}")],
        ));
    }

    problems
}

fn lacking(what: String, sql: Vec<String>) -> ConnectorError {
    let remedy = advice!("{AS_ADMINISTRATOR} {}", sql.join("; "));
    refusal(code::PRIVILEGE, what, remedy).fixed_by(sql)
}

/// Returns an error if the catalog shows that the user cannot apply `plan`.
pub(crate) fn publishing_problem(
    settings: &Settings,
    role: &Role,
    inventory: &Inventory,
    plan: &PublicationPlan,
) -> Option<ConnectorError> {
    if inventory.is_standby {
        return None;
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
    let what = format!(
        "user {} cannot publish the tables in publication {}, which needs {}",
        settings.login.user, settings.publication, needed?
    );

    // No owner's rights allow a publication of all tables.
    let grants = match plan {
        PublicationPlan::CreateForAll => None,
        _ => role.self_grants(settings, inventory),
    };
    Some(lacking(what, grants.unwrap_or_else(|| plan.statements(settings, inventory))))
}
