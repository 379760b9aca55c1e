//! Compares the owners and privileges of PostgreSQL objects with those of their copies. No I/O.
//!
//! `Roles` answers for the target: it `controls` a role whose rights the target's user has.

use std::collections::{BTreeMap, BTreeSet};

use highwater_pipeline_traits::kind::Impact;
use highwater_verify::{Engine, TableName};

use super::catalog::{ObjectGrant, OwnedObject, PrivilegeCatalog};
use super::own_defaults::OwnDefaults;
use super::roles::{Roles, is_superuser, quoted as quoted_role};
use super::{Fix, PrivilegeScope};

/// An object of the target, or one of its lists of default privileges, beside the source's.
#[derive(Default)]
pub(super) struct ObjectPair<'a> {
    /// The name of a difference in the privileges.
    name: String,
    /// The text before `GRANT` and `REVOKE`.
    prefix: String,
    /// The text after `ON`.
    subject: String,
    /// The source's object and its copy. `None` for default privileges.
    objects: Option<[&'a OwnedObject; 2]>,
    /// The present owner in the target.
    owner: String,
    wanted: Vec<ObjectGrant>,
    actual: Vec<ObjectGrant>,
    /// Whether a change could affect another application.
    is_shared: bool,
}

/// Finds the copy of each object. The comparison of definitions reports objects that only one side has.
pub(super) fn pairs<'a>(roles: &Roles<'a>, scope: &PrivilegeScope) -> Vec<ObjectPair<'a>> {
    let schemas: BTreeMap<_, _> =
        scope.copies.iter().map(|(from, to)| (&*from.schema, &*to.schema)).collect();
    // A column's sequence is identified by its table's name and its `numbered_column`, not by its own name.
    let key = |object: &OwnedObject, schema: &str, name: &str| {
        [&*object.kind, schema, name, &object.numbered_column].map(str::to_owned)
    };

    // A column can own several sequences, which then share a key. Both catalogs list them in the same
    // order, so the copies are stored in reverse and taken with `pop`.
    let mut copies = BTreeMap::<_, Vec<_>>::new();
    for copy in roles.target.objects.iter().rev() {
        copies.entry(key(copy, &copy.schema, &copy.name)).or_default().push(copy);
    }

    let own_defaults = OwnDefaults::new(roles, scope);
    let mut pairs = Vec::new();
    for object in &roles.source.objects {
        let OwnedObject { schema, name, .. } = object;
        let copy_key = if object.is_built_in {
            key(object, schema, name)
        } else if object.is_of_table {
            let table = TableName { schema: schema.clone(), table: name.clone() };
            let Some(copy) = scope.copies.get(&table) else { continue };
            key(object, &copy.schema, &copy.table)
        } else {
            key(object, schemas.get(&**schema).copied().unwrap_or(schema), name)
        };

        let Some(copy) = copies.get_mut(&copy_key).and_then(Vec::pop) else { continue };
        let keyword = if copy.kind == "SERVER" { "FOREIGN SERVER" } else { &copy.kind };
        let mut wanted = translated(roles, &object.grants, [&object.owner, &copy.owner]);
        // Grants from the target's own default privileges stay, although the source lacks them.
        wanted.extend(own_defaults.on_object(copy));

        // Highwater's own user must still reach its tables, and be able to apply late changes.
        let user = &roles.target.user;
        if *user != copy.owner && !is_superuser(roles.target, user) {
            let own = copy.grants.iter().filter(|grant| grant.grantee == *user);
            wanted.extend(own.cloned());
        }

        pairs.push(ObjectPair {
            name: format!("privileges on {}", label(copy)),
            prefix: String::new(),
            subject: format!("{keyword} {}", copy.identity),
            objects: Some([object, copy]),
            owner: copy.owner.clone(),
            wanted,
            actual: copy.grants.clone(),
            // Objects pair by name, and another application may have a routine of the same one.
            is_shared: if copy.schema.is_empty() || copy.is_built_in {
                scope.is_shared()
            } else {
                !copy.is_of_table && scope.shared_schemas.contains(&copy.schema)
            },
        });
    }

    // Default privileges are compared for the copied schemas, and for the whole database (empty name).
    let is_schema = |copy: &&OwnedObject| copy.kind == "SCHEMA";
    let copied = pairs.iter().filter_map(|pair| Some(pair.objects?[1])).filter(is_schema);
    let copied: BTreeSet<_> = copied.map(|copy| copy.schema.as_str()).chain([""]).collect();
    let defaults = default_pairs(roles, &schemas).into_iter();
    for (list, mut pair) in defaults.filter(|(key, _)| copied.contains(&*key[1])) {
        pair.wanted.extend(own_defaults.in_list(&list));
        let [owner, schema, kind] = list;
        let mut name = format!("default privileges of {owner} on {}", kind.to_lowercase());
        let mut prefix = format!("ALTER DEFAULT PRIVILEGES FOR ROLE {} ", quoted_role(&owner));
        let mut is_shared = scope.is_shared();
        if !schema.is_empty() {
            name += &format!(" in {schema}");
            prefix += &format!("IN SCHEMA {} ", Engine::Postgres.quoted(&schema));
            is_shared = scope.shared_schemas.contains(&schema);
        }
        pairs.push(ObjectPair { name, prefix, subject: kind, owner, is_shared, ..pair });
    }
    pairs
}

/// Returns the grants of both sides' default privileges, by role, schema and kind of object. A side
/// without such an entry gets `initial`, the privileges that PostgreSQL gives by itself.
fn default_pairs<'a>(
    roles: &Roles<'a>,
    schemas: &BTreeMap<&str, &str>,
) -> BTreeMap<[String; 3], ObjectPair<'a>> {
    let mut pairs = BTreeMap::new();
    for defaults in
        roles.source.defaults.iter().filter(|defaults| roles.exists(roles.mapped(&defaults.owner)))
    {
        let owners = [&*defaults.owner, roles.mapped(&defaults.owner)];
        let schema = schemas.get(&*defaults.schema).copied().unwrap_or(&defaults.schema);
        let unset = || ObjectPair {
            actual: translated(roles, &defaults.initial, owners),
            ..ObjectPair::default()
        };
        let pair = pairs.entry([owners[1], schema, &defaults.kind].map(str::to_owned));
        pair.or_insert_with(unset).wanted.extend(translated(roles, &defaults.grants, owners));
    }

    for defaults in &roles.target.defaults {
        let unset = || ObjectPair { wanted: defaults.initial.clone(), ..ObjectPair::default() };
        let pair =
            pairs.entry([&defaults.owner, &defaults.schema, &defaults.kind].map(String::clone));
        pair.or_insert_with(unset).actual.clone_from(&defaults.grants);
    }
    pairs
}

pub(super) fn label(object: &OwnedObject) -> String {
    format!("{} {}", object.kind.to_lowercase(), object.identity)
}

/// Returns the source's grants with the target's roles. The owner's own privileges go to whoever
/// owns the copy now, because `ALTER … OWNER` passes them on.
fn translated(
    roles: &Roles<'_>,
    grants: &[ObjectGrant],
    [owner, present_owner]: [&str; 2],
) -> Vec<ObjectGrant> {
    let mapped =
        |name: &str| if name == owner { present_owner } else { roles.mapped(name) }.to_owned();
    let mut result = Vec::new();
    for grant in grants {
        let grantee = mapped(&grant.grantee);
        let grantor = mapped(&grant.grantor);
        if !roles.exists(&grantee) || grant.privilege == "MAINTAIN" && !roles.target.has_maintain {
            continue;
        }

        let grantor = if roles.controls(&grantor) { grantor } else { present_owner.to_owned() };
        let new = ObjectGrant { grantee, grantor, ..grant.clone() };
        // Before PostgreSQL 17, an owner needed no privilege to maintain a table.
        let gains_maintain = roles.target.has_maintain && !roles.source.has_maintain;
        if gains_maintain && grant.grantee == owner && grant.privilege == "TRUNCATE" {
            result.push(ObjectGrant { privilege: "MAINTAIN".to_owned(), ..new.clone() });
        }
        result.push(new);
    }
    result
}

/// Returns the grants of `these` that allow something that `others` do not, whoever gave them.
fn uncovered_grants<'g>(these: &'g [ObjectGrant], others: &[ObjectGrant]) -> Vec<&'g ObjectGrant> {
    let covers = |other: &ObjectGrant, own: &ObjectGrant| {
        other.grantee == own.grantee
            && other.privilege == own.privilege
            && other.column == own.column
            && (other.is_grantable || !own.is_grantable)
    };
    these.iter().filter(|own| !others.iter().any(|other| covers(other, own))).collect()
}

/// Returns true if one statement can give both privileges.
fn share_statement(first: &&ObjectGrant, second: &&ObjectGrant) -> bool {
    first.grantee == second.grantee
        && first.grantor == second.grantor
        && first.is_grantable == second.is_grantable
}

/// Returns `PRIVILEGES{on} TO GRANTEE` for grants that [`share_statement`].
fn clause(group: &[&ObjectGrant], on: &str) -> String {
    let privilege = |ObjectGrant { privilege, column, .. }: &&ObjectGrant| {
        if column.is_empty() {
            privilege.clone()
        } else {
            format!("{privilege} ({})", Engine::Postgres.quoted(column))
        }
    };
    let privileges: Vec<_> = group.iter().map(privilege).collect();
    let option = if group[0].is_grantable { " WITH GRANT OPTION" } else { "" };
    format!("{}{on} TO {}{option}", privileges.join(", "), quoted_role(&group[0].grantee))
}

/// Describes the grants that only one `side` has.
fn only_on_side(side: &str, grants: &[&ObjectGrant]) -> String {
    let clauses: Vec<_> = grants.chunk_by(share_statement).map(|it| clause(it, "")).collect();
    format!("only the {side} grants {}", clauses.join(" and "))
}

/// Returns true if an object's next owner has no CREATE of its own on the schema, in either database.
/// Only a superuser can give an object to such a role.
fn lacks_create(roles: &Roles<'_>, object: &OwnedObject, copy: &OwnedObject) -> bool {
    copy.kind != "SCHEMA"
        && !is_superuser(roles.target, &roles.target.user)
        && may_create(roles.target, &copy.schema, roles.mapped(&object.owner)) == Some(false)
        && may_create(roles.source, &object.schema, &object.owner) != Some(true)
}

/// Returns whether a schema grants CREATE to a role itself, or `None` if the catalog lacks the schema.
fn may_create(catalog: &PrivilegeCatalog, schema: &str, role: &str) -> Option<bool> {
    // `objects.sql` lists the database and the schemas first, which keeps this search short.
    let mut schemas =
        catalog.objects.iter().take_while(|it| matches!(&*it.kind, "DATABASE" | "SCHEMA"));
    let schema = schemas.find(|it| it.kind == "SCHEMA" && it.schema == schema)?;
    Some(schema.grants.iter().any(|it| it.grantee == role && it.privilege == "CREATE"))
}

impl ObjectPair<'_> {
    pub(super) fn privileges(&self, roles: &Roles<'_>) -> Option<Fix> {
        let missing = uncovered_grants(&self.wanted, &self.actual);
        let surplus = uncovered_grants(&self.actual, &self.wanted);
        let mut parts = Vec::new();
        for (side, grants) in [("source", &missing), ("target", &surplus)] {
            if !grants.is_empty() {
                parts.push(only_on_side(side, grants));
            }
        }

        // The future owner's surplus privileges do not make the target more open.
        let future_owner = self.objects.map(|[own, _]| roles.mapped(&own.owner));
        let is_more_open = surplus.iter().any(|grant| Some(&*grant.grantee) != future_owner);

        let is_unprotected =
            self.objects.is_some_and(|[own, copy]| own.has_row_security && !copy.has_row_security);
        if is_unprotected && !missing.is_empty() {
            let mut what =
                "are not copied, because the copy lacks the source's row security".to_owned();
            if is_more_open {
                what += &format!(", and {}", only_on_side("target", &surplus));
            }
            let fix = Fix::manual(&self.name, what, Impact::Essential, Vec::new());
            return Some(Fix { is_more_open, ..fix });
        }

        if parts.is_empty() {
            return None;
        }

        let what = format!("differ: {}", parts.join(", and "));
        let fix = Fix::manual(&self.name, what, Impact::Essential, self.statements(true));
        Some(Fix {
            is_more_open,
            // A grantor may have lost its access to the schema since.
            fallback: self.statements(false),
            ..fix.automatic_if(!self.is_shared && roles.controls(&self.owner))
        })
    }

    /// Returns the statements that replace all privileges, so that they also have the source's order.
    fn statements(&self, keeps_grantors: bool) -> Vec<String> {
        let Self { prefix, subject, owner, .. } = self;
        let holders: BTreeSet<_> = self.actual.iter().map(|it| quoted_role(&it.grantee)).collect();
        let revoke = |holder| format!("{prefix}REVOKE ALL ON {subject} FROM {holder} CASCADE;");
        let mut statements: Vec<_> = holders.iter().map(revoke).collect();

        for group in self.grants_in_dependency_order().chunk_by(share_statement) {
            let sql = format!("{prefix}GRANT {};", clause(group, &format!(" ON {subject}")));
            statements.push(match &group[0].grantor {
                other if keeps_grantors && other != owner => {
                    format!("SET ROLE {}; {sql} RESET ROLE;", quoted_role(other))
                }
                _ => sql,
            });
        }
        statements
    }

    /// Returns the wanted grants, each after the one that entitles its grantor.
    fn grants_in_dependency_order(&self) -> Vec<&ObjectGrant> {
        let mut done = Vec::<&ObjectGrant>::new();
        let mut waiting = Vec::from_iter(&self.wanted);
        while !waiting.is_empty() {
            let is_ready = |grant: &&ObjectGrant| {
                let entitles = |it: &&ObjectGrant| {
                    it.is_grantable
                        && it.grantee == grant.grantor
                        && it.privilege == grant.privilege
                };
                grant.grantor == self.owner || done.iter().any(entitles)
            };
            let next = waiting.iter().position(is_ready).unwrap_or_default();
            done.push(waiting.remove(next));
        }
        done
    }

    pub(super) fn owner(&self, roles: &Roles<'_>) -> Option<Fix> {
        let [object, copy] = self.objects?;
        let wanted = roles.mapped(&object.owner);
        let user = &roles.target.user;

        // A column's sequence follows its table, and a missing role has its own difference. Built-in
        // objects keep their owner, and so does whatever a managed service's role owns on either side.
        let stays = object.keeps_owner || !copy.numbered_column.is_empty() || !roles.exists(wanted);
        if stays || wanted == copy.owner || roles.target.is_vendors(&copy.owner) {
            return None;
        }

        let is_database = copy.kind == "DATABASE";
        // Nobody loses access to what a superuser owned.
        let is_minor = is_database || is_superuser(roles.source, &object.owner);
        if !is_minor && !roles.controls(wanted) {
            let what = format!("cannot get its objects, because user {user} is not a member of it");
            let sql = vec![format!("GRANT {} TO {};", quoted_role(wanted), quoted_role(user))];
            return Some(Fix::manual(&format!("role {wanted}"), what, Impact::Essential, sql));
        }

        let creates_databases = roles.target.roles.get(user).is_some_and(|it| it.creates_databases);
        let is_allowed = !self.is_shared
            && roles.controls(wanted)
            && roles.controls(&copy.owner)
            && (!is_database || creates_databases);
        let mut sql = vec![format!(
            "ALTER {} {} OWNER TO {};",
            copy.kind,
            copy.identity,
            quoted_role(wanted)
        )];
        if lacks_create(roles, object, copy) {
            let schema = Engine::Postgres.quoted(&copy.schema);
            sql.insert(0, format!("GRANT CREATE ON SCHEMA {schema} TO {};", quoted_role(wanted)));
            sql.push(format!("REVOKE CREATE ON SCHEMA {schema} FROM {};", quoted_role(wanted)));
        }

        let fix = Fix::manual(
            &format!("owner of {}", label(copy)),
            format!("is {} in the target, and should be {wanted}", copy.owner),
            if is_minor { Impact::Minor } else { Impact::Essential },
            sql,
        );
        Some(fix.automatic_if(is_allowed))
    }
}
