//! Matches the roles of two PostgreSQL servers, and reports their differences. No I/O.

use std::collections::BTreeSet;

use highwater_pipeline_traits::kind::Impact;
use highwater_verify::Engine;

use super::catalog::{CatalogRole, PrivilegeCatalog};
use super::{Fix, PrivilegeScope};
use crate::shared::settings::{ROLE_MAP, RoleMap};

/// The predefined roles whose members need no grant.
const ALL_DATA: [&str; 2] = ["pg_read_all_data", "pg_write_all_data"];

/// The predefined roles whose members can reach the data through the server's files.
const SERVER_ACCESS: [&str; 3] =
    ["pg_read_server_files", "pg_write_server_files", "pg_execute_server_program"];

/// Returns a grantee as SQL.
pub(super) fn quoted(role: &str) -> String {
    if role.is_empty() { "PUBLIC".to_owned() } else { Engine::Postgres.quoted(role) }
}

/// Two databases, and the correspondence of their roles.
pub(super) struct Roles<'a> {
    pub(super) source: &'a PrivilegeCatalog,
    pub(super) target: &'a PrivilegeCatalog,
    map: &'a RoleMap,
    /// Whether the target's user takes the place of the source's.
    replaces_user: bool,
}

/// The source's roles that have something to do with the copied objects.
pub(super) struct Involved<'a> {
    pub(super) all: BTreeSet<&'a str>,
    owners: BTreeSet<&'a str>,
}

impl<'a> Roles<'a> {
    pub(super) fn new(
        source: &'a PrivilegeCatalog,
        target: &'a PrivilegeCatalog,
        map: &'a RoleMap,
    ) -> Self {
        let mut roles = Self { source, target, map, replaces_user: false };
        // Hosted services choose the name of a database's owner. A superuser never replaces an
        // ordinary role, because the role's views and routines would get its rights.
        roles.replaces_user = map.get(&source.user).is_none()
            && !roles.controls(&source.user)
            && target.owner == target.user
            && (is_superuser(source, &source.user)
                || source.owner == source.user && !is_superuser(target, &target.user));
        roles
    }

    /// Returns the target's name of a role of the source.
    pub(super) fn mapped<'n>(&'n self, name: &'n str) -> &'n str {
        if self.replaces_user && name == self.source.user {
            &self.target.user
        } else {
            self.map.get(name).unwrap_or(name)
        }
    }

    /// Returns true for PUBLIC and for a role of the target.
    pub(super) fn exists(&self, name: &str) -> bool {
        name.is_empty() || self.target.roles.contains_key(name)
    }

    /// Returns true if the target's user has the rights of a role of the target.
    pub(super) fn controls(&self, name: &str) -> bool {
        self.target.roles.get(name).is_some_and(|role| role.is_controlled)
    }

    /// Returns true if `name` is the source's user, and manages roles. It has its groups in order to
    /// manage that server, or to run the pipeline.
    fn is_source_administrator(&self, name: &str) -> bool {
        name == self.source.user && self.source.roles.get(name).is_some_and(|it| it.creates_roles)
    }

    pub(super) fn involved(&self, scope: &PrivilegeScope) -> Involved<'a> {
        let source = self.source;
        let mut all = BTreeSet::new();
        let mut owners = BTreeSet::new();

        for object in source.objects.iter().filter(|object| object.is_copied(scope)) {
            if !object.keeps_owner {
                owners.insert(object.owner.as_str());
            }
            let grantees = object.grants.iter().map(|grant| grant.grantee.as_str());
            all.extend(grantees.filter(|name| *name != object.owner));
            all.extend(object.policy_roles.iter().map(String::as_str));
        }

        for defaults in &source.defaults {
            all.insert(&defaults.owner);
            all.extend(defaults.grants.iter().map(|grant| grant.grantee.as_str()));
        }

        all.extend(source.settings.iter().filter(|it| it.is_local).map(|it| it.role.as_str()));
        all.extend(&owners);
        all.retain(|name| !name.is_empty() && !name.starts_with("pg_") && !source.is_vendors(name));

        // A policy cannot be created without its roles, even if they are a vendor's.
        let copied = source.objects.iter().filter(|object| object.is_copied(scope));
        let of_policies = copied.flat_map(|object| &object.policy_roles).map(String::as_str);
        all.extend(of_policies.filter(|name| !self.exists(self.mapped(name))));

        // An application often has its privileges only through a group.
        while let Some((member, _)) = source.roles.iter().find(|(name, role)| {
            !all.contains(name.as_str())
                && !role.is_superuser
                && !source.is_vendors(name)
                && role.groups.iter().any(|it| all.contains(&**it) || ALL_DATA.contains(&&**it))
        }) {
            all.insert(member);
        }
        Involved { all, owners }
    }

    pub(super) fn notes(&self, involved: &Involved<'_>) -> Vec<String> {
        let unknown = self.map.0.keys().filter(|name| !self.source.roles.contains_key(*name));
        let mut notes: Vec<_> = unknown
            .map(|name| format!("{ROLE_MAP} names {name}, which is not a role of the source"))
            .collect();
        if self.replaces_user && involved.all.contains(&*self.source.user) {
            notes.push(format!(
                "role {} takes the place of the source's role {}; the sink's {ROLE_MAP} can choose another",
                self.target.user, self.source.user
            ));
        }

        let grants = self.source.objects.iter().flat_map(|object| &object.grants);
        let mut lacking: BTreeSet<_> = grants.map(|grant| grant.grantee.as_str()).collect();
        lacking.retain(|it| self.source.is_application_role(it) && !self.exists(self.mapped(it)));
        if !lacking.is_empty() {
            let names = Vec::from_iter(lacking).join(", ");
            notes.push(format!(
                "the target lacks the service's roles {names}, so their privileges are not copied"
            ));
        }

        // PostgreSQL has no statement that changes the owner of an extension.
        for (name, owner) in &self.source.extension_owners {
            let wanted = self.mapped(owner);
            if let Some(actual) = self.target.extension_owners.get(name)
                && actual != wanted
                && !is_superuser(self.source, owner)
            {
                notes.push(format!(
                    "extension {name} belongs to {actual} in the target, so {wanted} cannot update or drop it"
                ));
            }
        }
        notes
    }

    /// Returns the differences of the roles, and then those of their memberships.
    pub(super) fn fixes(&self, involved: &Involved<'_>, scope: &PrivilegeScope) -> Vec<Fix> {
        let mut fixes = Vec::<Fix>::new();
        // The memberships that the target should have, as (member, group).
        let mut wanted = BTreeSet::new();
        let is_relevant = |group: &&String| {
            involved.all.contains(group.as_str())
                || ALL_DATA.contains(&group.as_str())
                || self.target.is_application_role(group)
        };
        for (name, role) in self.source.roles.iter().filter(|it| involved.all.contains(&**it.0)) {
            let mut fix = self.fix(name, role, involved.owners.contains(name.as_str()));
            // Highwater leaves a shared database's privileges to the administrator, who would
            // otherwise learn of these only after creating the role.
            if let Some(fix) = &mut fix
                && scope.is_shared()
                && !self.exists(self.mapped(name))
            {
                fix.difference.sql.extend(self.database_grants(name));
            }

            // Several roles may be mapped to one.
            let is_new =
                |new: &Fix| fixes.iter().all(|it| it.difference.name != new.difference.name);
            fixes.extend(fix.filter(is_new));
            if !self.is_source_administrator(name) {
                let groups = role.groups.iter().filter(is_relevant);
                wanted.extend(groups.map(|group| (self.mapped(name), self.mapped(group))));
            }
        }

        // Customers can add a vendor's role to their own groups, such as Supabase's `authenticator`.
        for (name, role) in &self.source.roles {
            if self.source.is_vendors(name) && self.target.is_vendors(name) {
                let groups = role.groups.iter().filter(|it| involved.all.contains(it.as_str()));
                wanted.extend(groups.map(|group| (name.as_str(), self.mapped(group))));
            }
        }

        for &(member, group) in wanted.iter().filter(|(member, group)| member != group) {
            let role = self.target.roles.get(member);
            if role.is_some_and(|it| it.is_superuser || it.groups.iter().any(|own| own == group)) {
                continue;
            }

            // Accepting a missing role also accepts its memberships.
            let (subject, what) = if self.exists(group) {
                (member, format!("is not a member of {group} in the target"))
            } else {
                (group, format!("lacks its member {member} in the target"))
            };
            let sql = vec![format!("GRANT {} TO {};", quoted(group), quoted(member))];
            fixes.push(Fix::manual(&format!("role {subject}"), what, Impact::Essential, sql));
        }

        // Find the memberships that only the target has: those in an involved group, and those that give
        // an involved role access to all data.
        let names: BTreeSet<_> = involved.all.iter().map(|name| self.mapped(name)).collect();
        let privileged = involved.all.iter().filter(|name| bypasses_grants(self.source, name));
        let privileged: BTreeSet<_> = privileged.map(|name| self.mapped(name)).collect();

        for (member, role) in &self.target.roles {
            let is_surplus = |group: &&String| {
                let group = group.as_str();
                let grants_all_data = ALL_DATA.contains(&group)
                    || !privileged.contains(&**member) && bypasses_grants(self.target, group);
                (names.contains(group) || names.contains(&**member) && grants_all_data)
                    && !wanted.contains(&(member.as_str(), group))
                    && !role.is_superuser
                    && *member != self.target.user
                    && !self.target.is_vendors(member)
 && !self.is_source_administrator(member)
                    // On one server, a role keeps its groups although another one replaces it.
                    && self.mapped(member) == member
            };
            for group in role.groups.iter().filter(is_surplus) {
                let what = format!("is a member of {group} only in the target");
                let name = format!("role {member}");
                // A service adds the roles from its console to its group, and only it can remove them.
                let fix = if self.target.is_vendors(group) {
                    Fix::manual(&name, what, Impact::Minor, Vec::new())
                } else {
                    let sql = vec![format!("REVOKE {} FROM {};", quoted(group), quoted(member))];
                    Fix::manual(&name, what, Impact::Essential, sql)
                };
                fixes.push(Fix { is_more_open: true, ..fix });
            }
        }
        fixes
    }

    /// Returns the statements that give a role of the source its privileges on the target's database.
    fn database_grants(&self, name: &str) -> Vec<String> {
        let [Some(database), Some(copy)] = [self.source, self.target]
            .map(|catalog| catalog.objects.iter().find(|object| object.kind == "DATABASE"))
        else {
            return Vec::new();
        };

        let role = quoted(self.mapped(name));
        let grants =
            database.grants.iter().filter(|it| it.grantee == name && name != database.owner);
        grants
            .map(|it| format!("GRANT {} ON DATABASE {} TO {role};", it.privilege, copy.identity))
            .collect()
    }

    /// Compares one role's existence and attributes.
    fn fix(&self, name: &str, role: &CatalogRole, is_owner: bool) -> Option<Fix> {
        let new = self.mapped(name);
        let fix = |what: String, is_minor: bool, sql: String| {
            let impact = if is_minor { Impact::Minor } else { Impact::Essential };
            Fix::manual(&format!("role {new}"), what, impact, vec![sql])
        };
        let attributes = |role: &CatalogRole| {
            let words = [
                (role.can_log_in, "LOGIN", "NOLOGIN"),
                (role.inherits, "INHERIT", "NOINHERIT"),
                (role.bypasses_policies, "BYPASSRLS", "NOBYPASSRLS"),
            ];
            words.map(|(has, yes, no)| if has { yes } else { no })
        };

        let Some(copy) = self.target.roles.get(new) else {
            let note = if role.can_log_in { " -- set its password too" } else { "" };
            let sql = format!("CREATE ROLE {} {};{note}", quoted(new), attributes(role).join(" "));
            let what = format!(
                "does not exist in the target, so its privileges cannot be copied (the sink's {ROLE_MAP} can name another)"
            );
            // A user that only serves the pipeline is not needed afterwards.
            let mut fix = fix(what, name == self.source.user && !is_owner, sql);
            // Creating a role does not allow its creator to give it objects.
            if is_owner && !is_superuser(self.target, &self.target.user) {
                let grant = format!("GRANT {} TO {};", quoted(new), quoted(&self.target.user));
                fix.difference.sql.push(grant);
            }
            return Some(fix);
        };

        if new == self.target.user || self.target.is_vendors(new) {
            return None;
        }

        // NOLOGIN is also a way to stop an application for the cut-over, so LOGIN is never surplus.
        let pairs = attributes(role).into_iter().zip(attributes(copy));
        let differing = pairs.filter(|(own, other)| own != other && *own != "NOLOGIN");
        let mut wanted: Vec<_> = differing.map(|(own, _)| own).collect();
        let mut surplus = Vec::new();
        if copy.is_superuser {
            surplus.push("NOSUPERUSER");
        }
        if copy.creates_roles && !role.creates_roles {
            surplus.push("NOCREATEROLE");
        }
        if copy.replicates && !role.replicates {
            surplus.push("NOREPLICATION");
        }

        wanted.extend(&surplus);
        if !role.is_superuser && !wanted.is_empty() {
            let wanted = wanted.join(" ");
            let what = format!("has {wanted} only in the source");
            let sql = format!("ALTER ROLE {} {wanted};", quoted(new));
            let is_more_open =
                !surplus.is_empty() || copy.bypasses_policies && !role.bypasses_policies;
            return Some(Fix { is_more_open, ..fix(what, false, sql) });
        }
        None
    }
}

/// Returns true if a role, or one of its groups, reaches data without a grant. Memberships have no cycles.
fn bypasses_grants(catalog: &PrivilegeCatalog, name: &str) -> bool {
    ALL_DATA.contains(&name)
        || SERVER_ACCESS.contains(&name)
        || catalog.roles.get(name).is_some_and(|role| {
            role.is_superuser || role.groups.iter().any(|group| bypasses_grants(catalog, group))
        })
}

pub(super) fn is_superuser(catalog: &PrivilegeCatalog, name: &str) -> bool {
    catalog.roles.get(name).is_some_and(|role| role.is_superuser)
}
