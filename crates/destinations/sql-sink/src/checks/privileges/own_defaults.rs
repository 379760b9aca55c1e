//! Finds the grants that come from the target's own default privileges. They are its owner's choice, so
//! they stay although the source lacks them. No I/O.
//!
//! A *list* is the result of `ALTER DEFAULT PRIVILEGES` for one owner, one kind of object, and one schema
//! or all. An empty schema means all. Grants to `PUBLIC` and to the roles of a public web API never stay.

use std::collections::BTreeSet;

use super::PrivilegeScope;
use super::catalog::{Defaults, ObjectGrant, OwnedObject, PrivilegeCatalog};
use super::roles::Roles;

pub(super) struct OwnDefaults<'a> {
    /// The catalogs of both databases, and the target's name for each role of the source.
    roles: &'a Roles<'a>,
    /// The target's lists whose grants may stay.
    defaults: &'a [Defaults],
    /// The grantees that get only what the source grants.
    web_grantees: BTreeSet<&'a str>,
}

impl<'a> OwnDefaults<'a> {
    pub(super) fn new(roles: &'a Roles<'a>, scope: &PrivilegeScope) -> Self {
        // In a reverse pipeline, the target is the old database, whose defaults the cut-over has
        // copied to the new one. A default that only the target has was therefore revoked since,
        // and must not stay.
        let defaults: &[Defaults] = if scope.is_way_back { &[] } else { &roles.target.defaults };
        Self { roles, defaults, web_grantees: web_grantees(roles.target) }
    }

    /// Returns the grants that stay in one of the target's lists of default privileges.
    pub(super) fn in_list(&self, [owner, schema, kind]: &[String; 3]) -> Vec<ObjectGrant> {
        let lists = self.defaults.iter();
        let lists =
            lists.filter(|it| it.owner == *owner && it.schema == *schema && it.kind == *kind);
        lists.flat_map(|list| self.private_grants(list)).cloned().collect()
    }

    /// Returns the grants that stay on an object of the target.
    pub(super) fn on_object(&self, copy: &OwnedObject) -> Vec<ObjectGrant> {
        let mut kept = Vec::new();
        for grant in &copy.grants {
            // A default privilege is always the owner's grant on a whole object.
            let could_be_default = grant.grantor == copy.owner && grant.column.is_empty();
            if could_be_default
                && grant.grantee != copy.owner
                && self.defaults.iter().any(|list| self.explains(list, copy, grant))
            {
                kept.push(grant.clone());
            }
        }
        kept
    }

    /// Returns true if `list` is the reason for a grant on `copy`.
    fn explains(&self, list: &Defaults, copy: &OwnedObject, grant: &ObjectGrant) -> bool {
        // The cut-over may already have given the copy another owner. Its creator can then be any
        // role whose rights the target's user has, which `controls` tests.
        let is_list_of_creator = list.owner == copy.owner || self.roles.controls(&list.owner);
        if !is_list_of_creator || !(list.schema.is_empty() || list.schema == copy.schema) {
            return false;
        }

        let mut defaults = self
            .private_grants(list)
            .filter(|it| it.grantee == grant.grantee && !self.is_in_source(&list.kind, it));
        if list.kind == default_kind(copy) {
            defaults.any(|it| {
                it.privilege == grant.privilege && (it.is_grantable || !grant.is_grantable)
            })
        } else {
            // A list for a schema's objects also explains `USAGE` on the schema, which its grants need.
            copy.kind == "SCHEMA" && grant.privilege == "USAGE" && defaults.next().is_some()
        }
    }

    /// Returns the grants of `list` to named roles that serve no public API.
    fn private_grants<'l>(&self, list: &'l Defaults) -> impl Iterator<Item = &'l ObjectGrant> {
        let grants = list.grants.iter();
        grants
            .filter(move |it| it.grantee != list.owner && !self.web_grantees.contains(&*it.grantee))
    }

    /// Returns true if the source has this default too. An object that lacks the grant there is
    /// closed on purpose, and its copy must be closed as well.
    fn is_in_source(&self, kind: &str, default: &ObjectGrant) -> bool {
        let lists = self.roles.source.defaults.iter().filter(|list| list.kind == kind);
        lists.flat_map(|list| &list.grants).any(|it| {
            self.roles.mapped(&it.grantee) == default.grantee && it.privilege == default.privilege
        })
    }
}

/// Returns the word for an object's kind in `ALTER DEFAULT PRIVILEGES`.
fn default_kind(object: &OwnedObject) -> String {
    if object.kind == "ROUTINE" { "FUNCTIONS".to_owned() } else { format!("{}S", object.kind) }
}

/// Returns `PUBLIC` (the empty name), the roles of a public web API, and all their groups.
fn web_grantees(catalog: &PrivilegeCatalog) -> BTreeSet<&str> {
    let mut found = BTreeSet::from([""]);
    let mut waiting = vec!["anon", "authenticated"];
    while let Some(name) = waiting.pop() {
        if found.insert(name)
            && let Some(role) = catalog.roles.get(name)
        {
            waiting.extend(role.groups.iter().map(String::as_str));
        }
    }
    found
}
