//! Finds possible freezes. A freeze is a `REVOKE` that only stops the applications for a cut-over.
//!
//! No catalog shows the purpose of a revocation. Copying a freeze locks the application out of the
//! target, and undoing any other revocation opens the target. So the operator decides.

use std::collections::{BTreeMap, BTreeSet};

use highwater_pipeline_traits::kind::{Difference, Impact};
use highwater_pipeline_traits::text::shell_word;
use highwater_verify::{Database, Engine, Error};
use serde::{Deserialize, Serialize};

use super::catalog::{self, ObjectGrant, OwnedObject, PrivilegeCatalog};
use super::objects::label;
use super::{PrivilegeScope, mysql};

const WRITES: [&str; 3] = ["INSERT", "UPDATE", "DELETE"];

/// The privileges that remain of `ALL` once the writes are revoked, and that a reader has no use for.
const WRITERS_ONLY: [&str; 3] = ["TRUNCATE", "ALTER", "DROP"];

/// The privileges that admit a role to a database, a schema or a sequence.
const ENTRY: [&str; 2] = ["CONNECT", "USAGE"];

/// Lists PostgreSQL's [`Holdings::local_users`].
const LOCAL_USERS: &str = "SELECT rolname FROM pg_roles r
    WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication AND rolname <> current_user
    AND concat(rolconfig) !~* 'default_transaction_read_only=(on|t|y|1)'
    AND NOT EXISTS (SELECT FROM pg_auth_members WHERE member = r.oid)
    AND NOT EXISTS (SELECT FROM pg_shdepend, pg_database d
        WHERE refobjid = r.oid AND datname = current_database() AND d.oid NOT IN (dbid, objid)) ORDER BY 1";

/// Something on which privileges are granted.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub(super) struct GrantSubject {
    pub(super) name: String,
    /// Tells the object from a later one of the same name.
    pub(super) id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) column: String,
}

/// The privileges of one of the source's roles on one subject.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeldPrivileges {
    /// Empty for PUBLIC.
    pub(super) role: String,
    pub(super) subject: GrantSubject,
    pub(super) is_of_rows: bool,
    /// Whether the subject is a PostgreSQL database or schema.
    pub(super) is_of_container: bool,
    pub(super) privileges: BTreeSet<String>,
    /// Whether these privileges are known to be revoked permanently. They are never restored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_revoked: bool,
}

impl HeldPrivileges {
    fn has_any(&self, names: &[&str]) -> bool {
        // MySQL's privilege can be followed by a column.
        self.privileges.iter().any(|held| names.contains(&held.split(" (").next().unwrap_or(held)))
    }

    /// Returns true if revoking these privileges could be a freeze, because it stops writes or entry.
    fn may_be_frozen(&self) -> bool {
        !self.is_revoked && (self.allows_writes() || self.has_any(&ENTRY))
    }

    /// Returns true if only a role that writes, or once did, would have these privileges.
    fn suggests_writer(&self) -> bool {
        if !self.is_of_rows {
            // Only a writer sets a sequence.
            return self.has_any(&["UPDATE"]);
        }
        // A reader may have REFERENCES (schema browsers) or TRIGGER (backup tools), but hardly both.
        self.has_any(&WRITERS_ONLY) || self.has_any(&["REFERENCES"]) && self.has_any(&["TRIGGER"])
    }

    fn allows_writes(&self) -> bool {
        self.is_of_rows && self.has_any(&WRITES)
    }
}

/// The present privileges in a source.
#[derive(Default)]
pub(crate) struct Holdings {
    pub(crate) holdings: Vec<HeldPrivileges>,
    pub(super) roles: BTreeSet<String>,
    pub(super) subjects: BTreeSet<GrantSubject>,
    /// The ordinary users that have no group, and no privilege in another database.
    pub(super) local_users: Vec<String>,
}

/// The privileges that one role has lost since they were recorded.
pub(crate) struct Loss {
    role: String,
    pub(crate) holdings: Vec<HeldPrivileges>,
    /// Whether the role has lost all its writes to some table, or the entry to a database or a schema.
    pub(crate) is_total: bool,
}

impl Holdings {
    /// Returns a warning about the roles that have a writer's privileges, but may write no table.
    /// The record cannot show a freeze that precedes it, or one of later grants.
    pub(crate) fn unrecorded_freeze(&self, losses: &[Loss]) -> Option<String> {
        let remnants = self.holdings.iter().filter(|held| held.suggests_writer());
        let mut roles: BTreeSet<_> = remnants.map(|held| held.role.as_str()).collect();
        roles.retain(|role| {
            !role.is_empty()
                && losses.iter().all(|loss| loss.role != *role)
                && !self.holdings.iter().any(|held| held.role == *role && held.allows_writes())
        });

        // PostgreSQL's own roles, such as the owner of the schema `public`, are no applications.
        roles.retain(|role| !role.starts_with("pg_"));
        let names = Vec::from_iter(roles).join(", ");
        if names.is_empty() {
            return None;
        }

        Some(format!(
            "no table grants writes to {names} in the source, nor will any in the target; if a \
             REVOKE froze the source, undo it in the target"
        ))
    }

    /// Returns a warning about the users without any privilege, which is what `REVOKE ALL` leaves.
    pub(crate) fn unprivileged(&self, losses: &[Loss]) -> Option<String> {
        let mut users = self.local_users.clone();
        users.retain(|user| {
            self.holdings.iter().all(|held| held.role != *user)
                && losses.iter().all(|loss| loss.role != *user)
        });
        if users.is_empty() {
            return None;
        }

        Some(format!(
            "these users have no privilege of their own in the source, and get none in the target: {}; \
             if a REVOKE ALL froze the source, repeat their grants in the target",
            users.join(", ")
        ))
    }

    /// Compares the present privileges with the `earlier` ones, and returns each role's relevant losses.
    pub(crate) fn losses(&self, earlier: &[HeldPrivileges]) -> Vec<Loss> {
        let present: BTreeMap<_, _> = self
            .holdings
            .iter()
            .map(|held| ((&held.role, &held.subject), &held.privileges))
            .collect();
        let mut lost = BTreeMap::<&str, Vec<_>>::new();
        for old in earlier {
            let mut holding = old.clone();
            let kept = present.get(&(&old.role, &old.subject));
            holding.privileges.retain(|name| kept.is_none_or(|kept| !kept.contains(name)));
            // The privileges of a dropped role or object were not revoked.
            let exists = self.roles.contains(&old.role) && self.subjects.contains(&old.subject);
            if exists && !holding.privileges.is_empty() {
                lost.entry(&old.role).or_default().push(holding);
            }
        }

        let mut losses = Vec::new();
        for (role, holdings) in lost {
            let writing =
                self.holdings.iter().filter(|held| held.role == role && held.allows_writes());
            let written: BTreeSet<_> = writing.map(|held| &held.subject.name).collect();
            let is_total = holdings.iter().filter(|held| held.may_be_frozen()).any(|held| {
                held.is_of_container
                    || held.allows_writes() && !written.contains(&held.subject.name)
            });
            if holdings
                .iter()
                .any(|held| held.is_revoked || held.may_be_frozen() || held.has_any(&["EXECUTE"]))
            {
                let role = if role.is_empty() { "PUBLIC" } else { role }.to_owned();
                losses.push(Loss { role, holdings, is_total });
            }
        }
        losses
    }
}

impl Loss {
    /// Returns the `--accept` value with which the operator lets the role keep its privileges in the target.
    pub(crate) fn freeze(&self) -> String {
        format!("freeze of {}", self.role)
    }

    /// Returns the `--accept` value with which the operator confirms that the revocation is permanent.
    pub(crate) fn revocation(&self) -> String {
        format!("revocation from {}", self.role)
    }

    /// Splits off the losses that a freeze does not explain, such as on objects that the role did not write.
    pub(crate) fn split_unrelated(&mut self) -> Option<Self> {
        let holdings: Vec<_> = self.holdings.extract_if(.., |held| !held.may_be_frozen()).collect();
        if holdings.is_empty() {
            return None;
        }

        Some(Self { role: self.role.clone(), holdings, is_total: false })
    }

    fn list(&self) -> String {
        let text = |HeldPrivileges { subject, privileges, .. }: &HeldPrivileges| {
            let privileges = Vec::from_iter(privileges.iter().cloned()).join(", ");
            match &*subject.column {
                "" => format!("{privileges} on {}", subject.name),
                column => format!("{privileges} ({column}) on {}", subject.name),
            }
        };
        self.holdings.iter().map(text).collect::<Vec<_>>().join(" and ")
    }

    pub(crate) fn warning(&self) -> String {
        format!("{} has lost {} in the source, and so in the target too", self.role, self.list())
    }

    /// Describes the decision that the operator must make.
    pub(crate) fn question(&self) -> Difference {
        let what = format!(
            "would be copied, and stop its writes: it has lost {} (if that only froze the source, \
             --accept {} grants them in the target instead)",
            self.list(),
            shell_word(&self.freeze())
        );
        Difference::new(&self.revocation(), what, Impact::Essential)
    }

    pub(crate) fn restoration(&self) -> String {
        format!(
            "{} gets back {} in the target; grant by hand what it had on any other object",
            self.role,
            self.list()
        )
    }
}

/// Reads the privileges on what is copied. Returns `None` if the user may not read them.
pub(crate) async fn read(
    source: &mut Database,
    scope: &PrivilegeScope,
) -> Result<Option<Holdings>, Error> {
    match source.engine {
        Engine::MySql => mysql::holdings(source, scope).await,
        Engine::Postgres => {
            let catalog = catalog::read(source, false, false).await?;
            let mut local_users = source.rows(LOCAL_USERS).await?.concat();
            local_users.retain(|user| !catalog.is_vendors(user));
            Ok(Some(Holdings { local_users, ..catalog.holdings(scope) }))
        }
    }
}

impl OwnedObject {
    fn subject(&self, column: &str) -> GrantSubject {
        // A new owner takes over the privileges of the former one.
        let id = format!("{} {}", self.oid, self.owner);
        GrantSubject { name: label(self), id, column: column.to_owned() }
    }
}

impl PrivilegeCatalog {
    pub(super) fn holdings(&self, scope: &PrivilegeScope) -> Holdings {
        let ordinary = self.roles.iter().filter(|(_, role)| !role.is_superuser);
        // The empty name is PUBLIC.
        let roles = ordinary.map(|(name, _)| name.clone()).chain([String::new()]).collect();
        let mut result = Holdings { roles, ..Holdings::default() };
        for object in self.objects.iter().filter(|it| !it.is_built_in && it.is_copied(scope)) {
            let columns = object.columns.iter().map(String::as_str).chain([""]);
            result.subjects.extend(columns.map(|column| object.subject(column)));
            let mut lists = BTreeMap::<_, BTreeSet<_>>::new();
            for grant in object.grants.iter().filter(|it| result.roles.contains(&it.grantee)) {
                let list = lists.entry((&grant.grantee, &grant.column)).or_default();
                list.insert(grant.privilege.clone());
            }

            result.holdings.extend(lists.into_iter().map(|((role, column), privileges)| {
                HeldPrivileges {
                    role: role.clone(),
                    subject: object.subject(column),
                    is_of_rows: object.kind == "TABLE",
                    is_of_container: matches!(&*object.kind, "DATABASE" | "SCHEMA"),
                    privileges,
                    is_revoked: false,
                }
            }));
        }
        result
    }

    /// Adds the privileges that the source had before its freeze.
    pub(super) fn restore(&mut self, holdings: &[HeldPrivileges]) {
        for object in &mut self.objects {
            let GrantSubject { name, id, .. } = object.subject("");
            for held in holdings.iter().filter(|it| it.subject.id == id && it.subject.name == name)
            {
                object.grants.extend(held.privileges.iter().map(|privilege| ObjectGrant {
                    grantee: held.role.clone(),
                    grantor: object.owner.clone(),
                    privilege: privilege.clone(),
                    column: held.subject.column.clone(),
                    is_grantable: false,
                }));
            }
        }
    }
}
