//! Compares the accounts, grants and default collations of two MySQL or MariaDB databases.
//!
//! A new table has no grants, so one that only the target has was granted on purpose. It is reported
//! and never revoked.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use highwater_database::Service;
use highwater_pipeline_traits::kind::Impact;
use highwater_verify::{Cause, Database, Engine, Error, TableName};

use super::freeze::{GrantSubject, HeldPrivileges, Holdings};
use super::{Fix, PrivilegePlan, PrivilegeScope, definers};
use crate::shared::settings::{ROLE_MAP, RoleMap};

const ENGINE: Engine = Engine::MySql;

/// Each row has a grantee, the [`GrantLevel`], the object, a column, privileges and the grant option.
const GRANTS: [&str; 5] = [
    "SELECT grantee, 'server', '', '', privilege_type, 'NO' FROM information_schema.user_privileges
     WHERE privilege_type IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE', 'EXECUTE')",
    "SELECT grantee, 'database', table_schema, '', privilege_type, is_grantable FROM information_schema.schema_privileges
     WHERE CAST(DATABASE() AS BINARY) LIKE CAST(table_schema AS BINARY)",
    "SELECT grantee, 'TABLE', table_name, '', privilege_type, is_grantable FROM information_schema.table_privileges
     WHERE CAST(table_schema AS BINARY) = DATABASE()",
    "SELECT grantee, 'TABLE', table_name, column_name, privilege_type, is_grantable FROM information_schema.column_privileges
     WHERE CAST(table_schema AS BINARY) = DATABASE()",
    "SELECT CONCAT('''', user, '''@''', host, ''''), routine_type, routine_name, '', UPPER(proc_priv), 'NO'
     FROM mysql.procs_priv WHERE db = DATABASE()",
];

/// Lists the accounts that have no privilege on any database or table.
const LOCAL_USERS: &str = "SELECT CONCAT(user, '@', host) FROM mysql.user u WHERE host <> ''
    AND 'Y' NOT IN (select_priv, process_priv, repl_slave_priv, repl_client_priv)
    AND NOT EXISTS (SELECT 1 FROM mysql.db d WHERE d.user = u.user)
    AND NOT EXISTS (SELECT 1 FROM mysql.tables_priv t WHERE t.user = u.user) ORDER BY 1";

/// The views, sequences and routines, which keep their names.
const OTHER_OBJECTS: [&str; 2] = [
    "SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE() AND table_type IN ('VIEW', 'SEQUENCE')",
    "SELECT routine_name FROM information_schema.routines WHERE routine_schema = DATABASE()",
];

/// A user or a role. MariaDB's roles have no host.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct MySqlAccount {
    pub(crate) user: String,
    host: String,
}

impl MySqlAccount {
    /// Parses `USER@HOST` or `'USER'@'HOST'`.
    pub(super) fn parse(text: &str) -> Self {
        let inner = text.strip_prefix('\'').and_then(|text| text.strip_suffix('\''));
        let parts = inner.and_then(|it| it.rsplit_once("'@'")).or_else(|| text.rsplit_once('@'));
        let (user, host) = parts.unwrap_or((text, ""));
        Self { user: user.to_owned(), host: host.to_owned() }
    }

    /// Returns the account in the target. A name without a host keeps the host.
    pub(super) fn mapped(&self, map: &RoleMap) -> Self {
        match map.get(&self.to_string()).or_else(|| map.get(&self.user)) {
            Some(name) if name.contains('@') => Self::parse(name),
            Some(user) => Self { user: user.to_owned(), ..self.clone() },
            None => self.clone(),
        }
    }

    pub(crate) fn quoted(&self) -> String {
        match self.host.as_str() {
            "" => ENGINE.quoted(&self.user),
            host => format!("{}@{}", ENGINE.quoted(&self.user), ENGINE.quoted(host)),
        }
    }

    /// Returns true for an account that comes with a server, or with a managed service.
    pub(super) fn is_built_in(&self) -> bool {
        let start = self.user.split('.').next().unwrap_or_default();
        matches!(start, "root" | "mysql" | "mariadb" | "debian-sys-maint")
            || [Service::Rds, Service::Azure, Service::CloudSql]
                .iter()
                .any(|it| it.has_role(&self.user))
    }
}

impl std::fmt::Display for MySqlAccount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.host.as_str() {
            "" => f.write_str(&self.user),
            host => write!(f, "{}@{host}", self.user),
        }
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum GrantLevel {
    Server,
    Database,
    Object { keyword: String, name: String },
}

impl GrantLevel {
    fn subject(&self) -> GrantSubject {
        let name = match self {
            Self::Server => "the server".to_owned(),
            Self::Database => "the database".to_owned(),
            Self::Object { keyword, name } => format!("{} {name}", keyword.to_lowercase()),
        };
        GrantSubject { name, ..GrantSubject::default() }
    }
}

/// An account's privileges on each object, as SQL.
type AccountGrants = BTreeMap<GrantLevel, BTreeSet<String>>;

#[derive(Default)]
struct AccountCatalog {
    user: MySqlAccount,
    is_mariadb: bool,
    /// Whether the user has `GRANT OPTION` on anything.
    may_grant: bool,
    /// Whether the server stores the names of tables and views in lower case.
    folds_names: bool,
    /// The database's name as a `GRANT` must spell it, so that it matches no other database.
    pattern: String,
    name: String,
    /// The pattern of each account's existing grants on the database.
    patterns: BTreeMap<MySqlAccount, String>,
    accounts: BTreeSet<MySqlAccount>,
    grants: BTreeMap<MySqlAccount, AccountGrants>,
    /// Each member with its role.
    memberships: BTreeSet<[MySqlAccount; 2]>,
    /// Each account with a role that is active at its login.
    default_roles: BTreeSet<[MySqlAccount; 2]>,
    /// The names of the views, sequences and routines.
    others: BTreeSet<String>,
}

impl AccountCatalog {
    /// Lists the levels at which a privilege can apply to what is copied.
    fn levels(&self, scope: &PrivilegeScope) -> BTreeMap<GrantSubject, GrantLevel> {
        let mut levels = vec![GrantLevel::Server, GrantLevel::Database];
        for name in scope.copies.keys().map(|name| &name.table).chain(&self.others) {
            let object =
                |it: &str| GrantLevel::Object { keyword: it.to_owned(), name: name.clone() };
            levels.extend(["TABLE", "FUNCTION", "PROCEDURE"].map(object));
        }
        levels.into_iter().map(|level| (level.subject(), level)).collect()
    }

    /// Adds the privileges that the source had before its freeze.
    fn restored(mut self, scope: &PrivilegeScope) -> Self {
        let levels = self.levels(scope);
        for holding in &scope.restored {
            let Some(level) = levels.get(&holding.subject) else { continue };
            let grants = self.grants.entry(MySqlAccount::parse(&holding.role)).or_default();
            grants.entry(level.clone()).or_default().extend(holding.privileges.clone());
        }
        self
    }
}

pub(super) async fn holdings(
    source: &mut Database,
    scope: &PrivilegeScope,
) -> Result<Option<Holdings>, Error> {
    let Some(catalog) = read(source).await? else { return Ok(None) };
    let subjects: BTreeSet<_> = catalog.levels(scope).into_keys().collect();
    let mut holdings = Vec::new();
    for (account, grants) in catalog.grants {
        holdings.extend(grants.into_iter().map(|(level, privileges)| HeldPrivileges {
            role: account.to_string(),
            subject: level.subject(),
            is_of_rows: true,
            is_of_container: false,
            privileges,
            is_revoked: false,
        }));
    }

    holdings.retain(|holding| subjects.contains(&holding.subject));
    let roles = catalog.accounts.iter().map(MySqlAccount::to_string).collect();
    let users = source.rows(LOCAL_USERS).await?.concat();
    let users = users.iter().map(|text| MySqlAccount::parse(text)).filter(|user| {
        !user.is_built_in() && catalog.memberships.iter().all(|pair| !pair.contains(user))
    });
    let local_users = users.map(|user| user.to_string()).collect();
    Ok(Some(Holdings { holdings, roles, subjects, local_users }))
}

/// The state of an account's login.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoginState {
    Open,
    /// It is locked, and has a password. Unlocking any other account would admit everybody.
    Locked,
}

/// Lists the other users in `state` that may write to the session's database, directly or through roles.
/// The list is empty if the user may not read the grant tables.
pub(crate) async fn writing_accounts(
    database: &mut Database,
    state: LoginState,
) -> Result<Vec<MySqlAccount>, Error> {
    const WRITES: [&str; 4] = ["INSERT", "UPDATE", "DELETE", "EXECUTE"];
    let Some(catalog) = read(database).await? else { return Ok(Vec::new()) };
    let mut writers = BTreeSet::new();
    for (account, grants) in &catalog.grants {
        if grants.values().flatten().any(|held| WRITES.iter().any(|it| held.starts_with(it))) {
            writers.insert(account);
        }
    }
    while let Some([member, _]) = catalog
        .memberships
        .iter()
        .find(|[member, role]| writers.contains(role) && !writers.contains(member))
    {
        writers.insert(member);
    }

    let logins = if catalog.is_mariadb {
        "SELECT CONCAT(user, '@', host) AS account, priv LIKE '%\"account_locked\":true%' AS is_locked,
            JSON_VALUE(priv, '$.authentication_string') <> '' AS has_password FROM mysql.global_priv WHERE host <> ''"
    } else {
        "SELECT CONCAT(user, '@', host) AS account, account_locked = 'Y' AS is_locked,
            authentication_string <> '' AS has_password FROM mysql.user"
    };
    let condition =
        if state == LoginState::Open { "NOT is_locked" } else { "is_locked AND has_password" };
    let sql = format!("SELECT account FROM ({logins}) logins WHERE {condition} ORDER BY 1");
    let mut accounts: Vec<_> =
        database.rows(&sql).await?.concat().iter().map(|it| MySqlAccount::parse(it)).collect();
    accounts.retain(|it| writers.contains(it) && !it.is_built_in() && it.user != catalog.user.user);
    Ok(accounts)
}

/// Returns `None` if the user may not read the grant tables. `information_schema` would then
/// silently list only the user's own grants.
async fn read(database: &mut Database) -> Result<Option<AccountCatalog>, Error> {
    match read_all(database).await {
        Err(error) if error.cause == Cause::Denied => Ok(None),
        read => read.map(Some),
    }
}

async fn read_all(database: &mut Database) -> Result<AccountCatalog, Error> {
    let accounts = database.rows("SELECT CONCAT(user, '@', host) FROM mysql.user").await?.concat();
    // With `partial_revokes`, `_` and `%` in a database's name are no wildcards.
    let partial_revokes_query =
        "SHOW VARIABLES WHERE variable_name = 'partial_revokes' AND value = 'ON'";
    let own_grants = database.rows("SHOW GRANTS").await?.concat();
    let mut catalog = AccountCatalog {
        may_grant: own_grants.iter().any(|line| line.contains(" GRANT OPTION")),
        folds_names: database.value("SELECT @@lower_case_table_names").await? == "1",
        user: MySqlAccount::parse(&database.value("SELECT CURRENT_USER()").await?),
        is_mariadb: database.value("SELECT VERSION()").await?.contains("MariaDB"),
        pattern: if database.rows(partial_revokes_query).await?.is_empty() {
            database.name.replace('\\', r"\\").replace('_', r"\_").replace('%', r"\%")
        } else {
            database.name.clone()
        },
        name: database.name.clone(),
        accounts: accounts.iter().map(|text| MySqlAccount::parse(text)).collect(),
        ..AccountCatalog::default()
    };
    for sql in GRANTS {
        let rows = database.rows(sql).await?.into_iter().flat_map(<[String; 6]>::try_from);
        // The server applies only the most specific of an account's patterns that match.
        let mut rows = Vec::from_iter(rows);
        rows.sort_by_key(|[_, _, name, ..]| Reverse((literal_start(name), *name == catalog.name)));

        for [grantee, keyword, name, column, privileges, option] in rows {
            let account = MySqlAccount::parse(&grantee);
            let level = match keyword.as_str() {
                "server" => GrantLevel::Server,
                "database" => {
                    if *catalog.patterns.entry(account.clone()).or_insert_with(|| name.clone())
                        != name
                    {
                        continue;
                    }
                    GrantLevel::Database
                }
                _ => GrantLevel::Object { keyword, name },
            };

            let list = catalog.grants.entry(account).or_default().entry(level).or_default();
            let grant_option = if option == "YES" { Some("GRANT") } else { None };
            for privilege in privileges.split(',').chain(grant_option) {
                list.insert(match privilege {
                    "" | "USAGE" => continue,
                    "GRANT" => "GRANT OPTION".to_owned(),
                    _ if column.is_empty() => privilege.to_owned(),
                    _ => format!("{privilege} ({})", ENGINE.quoted(&column)),
                });
            }
        }
    }

    for sql in OTHER_OBJECTS {
        catalog.others.extend(database.rows(sql).await?.concat());
    }

    let [members, defaults] = if catalog.is_mariadb {
        [
            "CONCAT(user, '@', host), CONCAT(role, '@') FROM mysql.roles_mapping",
            "CONCAT(user, '@', host), CONCAT(default_role, '@') FROM mysql.user WHERE LENGTH(default_role) > 0",
        ]
    } else {
        [
            "CONCAT(to_user, '@', to_host), CONCAT(from_user, '@', from_host) FROM mysql.role_edges",
            "CONCAT(user, '@', host), CONCAT(default_role_user, '@', default_role_host) FROM mysql.default_roles",
        ]
    };

    catalog.memberships = account_pairs(database, members).await?;
    let activates_all =
        !catalog.is_mariadb && database.value("SELECT @@activate_all_roles_on_login").await? == "1";
    catalog.default_roles =
        account_pairs(database, if activates_all { members } else { defaults }).await?;
    Ok(catalog)
}

/// Returns the length of a database's pattern before its first wildcard, or the maximum without one.
fn literal_start(pattern: &str) -> usize {
    pattern.replace(r"\_", "x").replace(r"\%", "x").find(['_', '%']).unwrap_or(usize::MAX)
}

async fn account_pairs(
    database: &mut Database,
    selection: &str,
) -> Result<BTreeSet<[MySqlAccount; 2]>, Error> {
    let rows = database.rows(&format!("SELECT {selection}")).await?;
    let rows = rows.into_iter().flat_map(<[String; 2]>::try_from);
    Ok(rows.map(|row| row.map(|text| MySqlAccount::parse(&text))).collect())
}

pub(super) async fn plan(
    source: &mut Database,
    target: &mut Database,
    scope: &PrivilegeScope,
) -> Result<PrivilegePlan, Error> {
    let mut plan = PrivilegePlan::default();
    let collation = compare_settings(source, target, scope, &mut plan).await?;
    let original = read(source).await?.map(|catalog| catalog.restored(scope));
    let copy = read(target).await?;
    let accounts = copy.as_ref().map(|copy| &copy.accounts);

    // Replacing a routine drops its grants, so they follow.
    definers::compare(source, target, &scope.roles, accounts, &collation, &mut plan).await?;
    if let (Some(source), Some(target)) = (&original, &copy) {
        plan.fixes.extend(compare(source, target, scope));
        return Ok(plan);
    }

    let has_grants = original.as_ref().is_some_and(|source| {
        let others = source.grants.iter().filter(|(account, _)| **account != source.user);
        others.flat_map(|(_, grants)| grants.keys()).any(|level| *level != GrantLevel::Server)
    });
    let side = if original.is_none() { "source" } else { "target" };
    let what = format!(
        "are neither compared nor copied, because the {side}'s user lacks SELECT ON mysql.*"
    );
    let impact = if has_grants { Impact::Essential } else { Impact::Minor };
    plan.unread = Some(Fix::manual("privileges", what, impact, Vec::new()));
    Ok(plan)
}

/// Returns the collation that the target database has after the fixes.
async fn compare_settings(
    source: &mut Database,
    target: &mut Database,
    scope: &PrivilegeScope,
    plan: &mut PrivilegePlan,
) -> Result<String, Error> {
    let zone = "IF(@@GLOBAL.time_zone = 'SYSTEM', @@system_time_zone, @@GLOBAL.time_zone)";
    let collation =
        "default_collation_name FROM information_schema.schemata WHERE schema_name = DATABASE()";
    let mut final_collation = target.value(&format!("SELECT {collation}")).await?;
    for (name, expression) in [
        ("sql_mode", "@@GLOBAL.sql_mode"),
        ("time_zone", zone),
        ("lower_case_table_names", "@@lower_case_table_names"),
        ("collation_database", collation),
    ] {
        let sql = format!("SELECT {expression}");
        let wanted = source.value(&sql).await?;
        let actual = target.value(&sql).await?;
        if wanted == actual {
            continue;
        }

        let label = format!("setting {name}");
        let quoted = ENGINE.quoted(&wanted);
        let what = format!("is '{wanted}' in the source, and '{actual}' in the target");
        let collations_query =
            "SELECT * FROM information_schema.collation_character_set_applicability";
        if expression == collation
            && target.rows(collations_query).await?.concat().contains(&wanted)
        {
            let sql = format!("ALTER DATABASE {} COLLATE {quoted};", ENGINE.quoted(&target.name));
            let fix = Fix::manual(&label, what, Impact::Minor, vec![sql]);
            plan.fixes.push(fix.automatic_if(!scope.is_shared()));
            if !scope.is_shared() {
                final_collation = wanted;
            }
        } else if expression == collation || name == "lower_case_table_names" && wanted == "0" {
            // Existing columns keep their collations, and a server that folds names finds them all.
            plan.notes.push(format!("{label} {what}"));
        } else {
            plan.fixes.push(Fix::manual(&label, what, Impact::Essential, Vec::new()));
        }
    }
    Ok(final_collation)
}

/// Returns the source's grants on what is copied, with the target's names.
fn translated(
    source: &AccountCatalog,
    target: &AccountCatalog,
    scope: &PrivilegeScope,
) -> BTreeMap<MySqlAccount, AccountGrants> {
    let mut wanted = BTreeMap::<MySqlAccount, AccountGrants>::new();
    for (account, grants) in &source.grants {
        for (level, privileges) in grants {
            let mut level = level.clone();
            if let GrantLevel::Object { keyword, name } = &mut level {
                let table = TableName { schema: source.name.clone(), table: name.clone() };
                let copy = if keyword == "TABLE" { scope.copies.get(&table) } else { None };
                if keyword == "TABLE" && target.folds_names {
                    *name = name.to_lowercase();
                }
                match copy {
                    Some(copy) if copy.schema == target.name => name.clone_from(&copy.table),
                    None if target.others.contains(name) => {}
                    _ => continue,
                }
            }

            let is_known = |name: &&String| {
                target.is_mariadb
                    || !matches!(name.as_str(), "DELETE HISTORY" | "SHOW CREATE ROUTINE")
            };
            let list = wanted.entry(account.mapped(&scope.roles)).or_default().entry(level);
            list.or_default().extend(privileges.iter().filter(is_known).cloned());
        }
    }
    wanted
}

fn compare(source: &AccountCatalog, target: &AccountCatalog, scope: &PrivilegeScope) -> Vec<Fix> {
    let mut wanted = translated(source, target, scope);
    let source_user = source.user.mapped(&scope.roles);

    // The rights of administrators on the whole server say nothing about this database.
    wanted.retain(|account, grants| {
        let is_local = grants.keys().any(|level| *level != GrantLevel::Server);
        is_local || !account.is_built_in() && *account != source_user
    });

    let mapped = |pair: &[MySqlAccount; 2]| pair.each_ref().map(|own| own.mapped(&scope.roles));
    let mut members: BTreeSet<_> = source.memberships.iter().map(mapped).collect();
    members.retain(|[member, _]| !member.is_built_in() && *member != source_user);

    // An account can have its privileges only through a role, or a role of that role.
    while let Some([member, _]) = members
        .iter()
        .find(|[member, role]| wanted.contains_key(role) && !wanted.contains_key(member))
    {
        wanted.insert(member.clone(), AccountGrants::new());
    }

    let mut fixes = Vec::new();
    for (account, grants) in wanted.iter().filter(|(own, _)| !target.accounts.contains(own)) {
        let sql = if account.host.is_empty() || members.iter().any(|[_, it]| it == account) {
            format!("CREATE ROLE {};", account.quoted())
        } else {
            format!(
                "CREATE USER {} ACCOUNT LOCK; -- set its password, and unlock it",
                account.quoted()
            )
        };

        let is_minor = *account == source_user || grants.keys().eq([&GrantLevel::Server]);
        let what = format!(
            "does not exist in the target, so its privileges cannot be copied (the sink's {ROLE_MAP} can name another)"
        );
        let impact = if is_minor { Impact::Minor } else { Impact::Essential };
        fixes.push(Fix::manual(&format!("role {account}"), what, impact, vec![sql]));
    }

    for pair @ [member, role] in members.symmetric_difference(&target.memberships) {
        let is_administrator =
            member.is_built_in() || [&source_user, &target.user].contains(&member);
        if is_administrator || !wanted.contains_key(role) {
            continue;
        }

        let is_more_open = !members.contains(pair);
        let [quoted_member, quoted_role] = [member, role].map(MySqlAccount::quoted);
        let (side, sql) = if is_more_open {
            ("target", format!("REVOKE {quoted_role} FROM {quoted_member};"))
        } else {
            ("source", format!("GRANT {quoted_role} TO {quoted_member};"))
        };
        let what = format!("is a member of {role} only in the {side}");
        let fix = Fix::manual(&format!("role {member}"), what, Impact::Essential, vec![sql]);
        fixes.push(Fix { is_more_open, ..fix });
    }

    let mut defaults: BTreeSet<_> = source.default_roles.iter().map(mapped).collect();
    defaults.retain(|pair| members.contains(pair) && wanted.contains_key(&pair[1]));

    // The target's other default roles are kept: they concern other databases, or their membership differs.
    let is_other =
        |pair: &&[MySqlAccount; 2]| !(members.contains(*pair) && wanted.contains_key(&pair[1]));
    defaults.extend(target.default_roles.iter().filter(is_other).cloned());
    fixes.extend(wanted.keys().filter_map(|account| default_role_fix(target, account, &defaults)));

    for account in &target.accounts {
        fixes.extend(grant_fixes(target, scope, account, wanted.get(account)));
    }
    fixes
}

/// Reports an account whose sessions begin with other roles than in the source.
fn default_role_fix(
    target: &AccountCatalog,
    account: &MySqlAccount,
    wanted: &BTreeSet<[MySqlAccount; 2]>,
) -> Option<Fix> {
    let is_own = |[member, _]: &&[MySqlAccount; 2]| member == account;
    let missing = wanted.difference(&target.default_roles).find(is_own);
    let surplus = target.default_roles.difference(wanted).find(is_own);
    let [_, role] = missing.or(surplus)?;

    // A MariaDB account has one default role.
    let (roles, word): (Vec<_>, _) = if target.is_mariadb {
        (missing.iter().map(|[_, role]| ENGINE.quoted(&role.user)).collect(), "FOR")
    } else {
        (wanted.iter().filter(is_own).map(|[_, role]| role.quoted()).collect(), "TO")
    };
    let roles = if roles.is_empty() { "NONE".to_owned() } else { roles.join(", ") };
    let sql = format!("SET DEFAULT ROLE {roles} {word} {};", account.quoted());
    let side = if missing.is_some() { "source" } else { "target" };
    let what = format!("has the default role {role} only in the {side}");
    let fix = Fix::manual(&format!("role {account}"), what, Impact::Essential, vec![sql]);
    Some(Fix { is_more_open: surplus.is_some(), ..fix })
}

/// Compares the privileges of one of the target's accounts.
fn grant_fixes(
    target: &AccountCatalog,
    scope: &PrivilegeScope,
    account: &MySqlAccount,
    wanted: Option<&AccountGrants>,
) -> Vec<Fix> {
    let actual = target.grants.get(account);
    let mut fixes = Vec::new();
    let levels: BTreeSet<_> =
        wanted.into_iter().chain(actual).flat_map(AccountGrants::keys).collect();
    for level in levels {
        let is_copy = |name: &String| {
            target.others.contains(name) || scope.copies.values().any(|copy| copy.table == *name)
        };
        let pattern = target.patterns.get(account);

        // A grant goes to the account's existing pattern only if that is the exact name, because any
        // other pattern also matches other databases.
        let own_pattern = pattern.filter(|own| **own == target.name).unwrap_or(&target.pattern);
        let subject = |pattern: &str| match level {
            GrantLevel::Server => "*.*".to_owned(),
            GrantLevel::Database => format!("{}.*", ENGINE.quoted(pattern)),
            GrantLevel::Object { keyword, name } => {
                format!("{keyword} {}.{}", ENGINE.quoted(&target.name), ENGINE.quoted(name))
            }
        };

        // `is_allowed` says whether Highwater may grant the missing privileges itself.
        let (label, is_allowed) = match level {
            GrantLevel::Server if wanted.is_none() || account.is_built_in() => continue,
            GrantLevel::Server => ("the server", false),
            GrantLevel::Database => ("the database", !scope.is_shared()),
            GrantLevel::Object { name, .. } if is_copy(name) => (name.as_str(), true),
            GrantLevel::Object { .. } => continue,
        };

        let [wanted_privileges, actual_privileges] =
            [wanted, actual].map(|it| it.and_then(|it| it.get(level)).cloned().unwrap_or_default());
        let [missing, surplus] =
            [&wanted_privileges - &actual_privileges, &actual_privileges - &wanted_privileges]
                .map(|it| Vec::from_iter(it).join(", "));

        let name = format!("privileges of {account} on {label}");
        let grantee = account.quoted();
        if !missing.is_empty() {
            let sql = format!("GRANT {missing} ON {} TO {grantee};", subject(own_pattern));
            let what = format!("differ: only the source grants {missing}");
            let fix = Fix::manual(&name, what, Impact::Essential, vec![sql]);
            fixes.push(fix.automatic_if(is_allowed && target.may_grant));
        }

        if !surplus.is_empty() && *account != target.user {
            let subject = subject(pattern.unwrap_or(own_pattern));
            let sql = format!("REVOKE {surplus} ON {subject} FROM {grantee};");
            let what = format!("differ: only the target grants {surplus}");
            fixes.push(Fix {
                is_more_open: true,
                ..Fix::manual(&name, what, Impact::Essential, vec![sql])
            });
        }
    }
    fixes
}
