//! Gives a target the owners, privileges and settings of its source, within one engine.
//!
//! Both catalogs are compared each time, so there is no stored progress. Roles belong to the whole
//! server, so they are only reported, and no password is ever read.
//!
//! - `catalog` reads PostgreSQL's side of the comparison. `roles`, `objects` and `settings` turn it
//!   into [`Fix`]es, without I/O.
//! - `own_defaults` finds the target's default grants, which stay.
//! - `vendor` removes from a catalog what a managed service has put there.
//! - `mysql` compares MySQL's accounts and grants, and `definers` the accounts that its views,
//!   routines and triggers run as.
//! - `freeze` finds the revocations that may only have stopped the applications.

mod catalog;
mod definers;
pub(crate) mod freeze;
mod mysql;
mod objects;
mod own_defaults;
mod roles;
mod settings;
#[cfg(test)]
mod tests;
mod vendor;

use std::collections::{BTreeMap, BTreeSet};

use highwater_database::WritableSession;
use highwater_pipeline_traits::kind::{Difference, Impact};
use highwater_verify::{Cause, Database, Engine, Error, TableName};

pub(crate) use self::mysql::{LoginState, writing_accounts};
use crate::shared::settings::RoleMap;

/// The number of fixes in one PostgreSQL transaction. Each holds a lock until the commit.
const FIXES_PER_TRANSACTION: usize = 50;

/// The part of a source that a pipeline copies.
#[derive(Default)]
pub(crate) struct PrivilegeScope {
    /// The target's name of each copied table.
    pub(crate) copies: BTreeMap<TableName, TableName>,
    /// The target's schemas that have somebody else's tables.
    pub(crate) shared_schemas: BTreeSet<String>,
    pub(crate) roles: RoleMap,
    /// Whether the target's URL sets the search path of Highwater's sessions.
    pub(crate) has_own_path: bool,
    /// Whether large objects are compared. There can be millions, so only a cut-over does that.
    pub(crate) has_large_objects: bool,
    /// Whether the target is the database that an earlier move has left.
    pub(crate) is_way_back: bool,
    /// The privileges that count as the source's, because they were revoked only to freeze it.
    pub(crate) restored: Vec<freeze::HeldPrivileges>,
}

impl PrivilegeScope {
    /// Returns true if a change of the whole database could affect another application.
    fn is_shared(&self) -> bool {
        !self.shared_schemas.is_empty()
    }
}

/// A difference, and the way to remove it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Fix {
    /// The difference, with its impact if it remains, and the SQL for an administrator.
    pub(crate) difference: Difference,
    /// Whether the target allows something that the source does not.
    pub(crate) is_more_open: bool,
    /// The statements that Highwater may run. Empty if the fix is left to an administrator.
    pub(crate) statements: Vec<String>,
    /// The statements to run if those fail.
    fallback: Vec<String>,
}

impl Fix {
    fn manual(name: &str, what: impl Into<String>, impact: Impact, sql: Vec<String>) -> Self {
        Self {
            difference: Difference::new(name, what, impact).with_sql(sql),
            is_more_open: false,
            statements: Vec::new(),
            fallback: Vec::new(),
        }
    }

    /// Lets Highwater run the administrator's SQL, if `is_allowed`.
    fn automatic_if(mut self, is_allowed: bool) -> Self {
        if is_allowed {
            self.statements.clone_from(&self.difference.sql);
        }
        self
    }
}

/// The result of a comparison.
#[derive(Default)]
pub(crate) struct PrivilegePlan {
    /// The fixes, in the order in which they must run.
    pub(crate) fixes: Vec<Fix>,
    /// The difference that is reported in place of the grants, if a user may not read them.
    pub(crate) unread: Option<Fix>,
    /// Facts for the operator that never refuse a cut-over.
    pub(crate) notes: Vec<String>,
}

/// Compares two databases of one engine, and changes nothing.
pub(crate) async fn plan(
    source: &mut Database,
    target: &mut Database,
    scope: &PrivilegeScope,
) -> Result<PrivilegePlan, Error> {
    if source.engine == Engine::MySql {
        return mysql::plan(source, target, scope).await;
    }

    let mut source = catalog::read(source, false, scope.has_large_objects).await?;
    source.restore(&scope.restored);
    let has_built_in = source.objects.iter().any(|object| object.is_built_in);
    let mut target = catalog::read(target, has_built_in, scope.has_large_objects).await?;
    if scope.is_way_back {
        target.ignore_roles_missing_from(&source);
    }
    Ok(compare(&source, &target, scope))
}

fn compare(
    source: &catalog::PrivilegeCatalog,
    target: &catalog::PrivilegeCatalog,
    scope: &PrivilegeScope,
) -> PrivilegePlan {
    let roles = roles::Roles::new(source, target, &scope.roles);
    let pairs = objects::pairs(&roles, scope);
    let involved = roles.involved(scope);
    let mut fixes = roles.fixes(&involved, scope);
    fixes.extend(pairs.iter().filter_map(|pair| pair.privileges(&roles)));
    fixes.extend(settings::fixes(&roles, &involved, scope));
    fixes.extend(pairs.iter().filter_map(|pair| pair.owner(&roles)));

    // One missing membership can prevent the transfer of many objects.
    let mut seen = BTreeSet::new();
    fixes.retain(|fix| seen.insert(fix.difference.text()));
    PrivilegePlan { fixes, unread: None, notes: roles.notes(&involved) }
}

/// Runs the statements of `fixes`, and returns a sentence for each fix that the target rejects.
pub(crate) async fn apply(
    writer: &mut WritableSession,
    engine: Engine,
    fixes: &[Fix],
) -> Result<Vec<String>, Error> {
    let mut failures = Vec::new();
    for batch in fixes.chunks(FIXES_PER_TRANSACTION) {
        // PostgreSQL runs a batch as one transaction. If it fails, the fixes are run one by one.
        let together: Vec<_> = batch.iter().flat_map(|fix| fix.statements.clone()).collect();
        if engine == Engine::Postgres && attempt(writer, engine, &together).await?.is_none() {
            continue;
        }

        for fix in batch {
            if let Some(error) = attempt(writer, engine, &fix.statements).await? {
                failures.push(format!("{}: {}", fix.difference.name, error.what));
                let second = attempt(writer, engine, &fix.fallback).await?;
                failures.extend(second.map(|it| format!("{}: {}", fix.difference.name, it.what)));
            }
        }
    }

    failures.dedup();
    Ok(failures)
}

/// Runs statements, in PostgreSQL as one transaction. Returns a rejection inside `Ok`.
async fn attempt(
    writer: &mut WritableSession,
    engine: Engine,
    statements: &[String],
) -> Result<Option<Error>, Error> {
    let size = if engine == Engine::Postgres { usize::MAX } else { 1 };
    for part in statements.chunks(size) {
        match writer.rows(&part.join("\n")).await {
            Err(error) if error.cause == Cause::Connection => return Err(error),
            Err(error) => return Ok(Some(error)),
            Ok(_) => {}
        }
    }
    Ok(None)
}

/// Revokes PUBLIC's access to the copies of PostgreSQL routines that would let any user do more than in
/// the source.
///
/// Everybody may call a new routine, and until the cut-over a `SECURITY DEFINER` one has the rights
/// of the target's user. The cut-over grants what the source grants.
pub(crate) async fn close_routines(
    source: &mut Database,
    writer: &mut WritableSession,
) -> Result<(), Error> {
    // OIDs below 16384 are built in. `deptype` is `e` for a part of an extension, and `i` for an internal one.
    let routines = |condition: &str| {
        format!(
            "SET LOCAL search_path = ''; SELECT p.oid::regprocedure FROM pg_proc p
             WHERE p.oid >= 16384 AND ({condition}) AND NOT EXISTS (SELECT FROM pg_depend
                 WHERE classid = 'pg_proc'::regclass AND objid = p.oid AND deptype IN ('e', 'i'))"
        )
    };

    let restricted =
        routines("prosecdef OR NOT has_function_privilege('public', p.oid, 'EXECUTE')");
    let restricted = BTreeSet::from_iter(source.rows(&restricted).await?.concat());
    if restricted.is_empty() {
        return Ok(());
    }

    // A routine that is older than Highwater's tables is somebody else's.
    let bookkeeping_oid =
        writer.rows("SELECT coalesce(to_regclass('highwater_tables')::oid, 0)").await?;
    let public_copies = routines(&format!(
        "p.oid > {} AND pg_get_userbyid(proowner) = current_user AND has_function_privilege('public', p.oid, 'EXECUTE')",
        bookkeeping_oid.concat().concat()
    ));
    for name in
        writer.rows(&public_copies).await?.concat().iter().filter(|name| restricted.contains(*name))
    {
        writer.rows(&format!("REVOKE ALL ON ROUTINE {name} FROM PUBLIC")).await?;
    }
    Ok(())
}
