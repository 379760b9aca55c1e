//! Builds the SQL that stops the applications' writes to a database, and the SQL that allows them again.
//!
//! To *freeze* the source is to stop all writes before a cut-over. To *guard* it is to let only Highwater
//! write afterwards, when a reverse pipeline keeps this old database current. To *release* a database
//! undoes either. The statements are printed for the operator, and none is run here.

use highwater_database::Service;
use highwater_pipeline_traits::connector::Pipeline;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::selection::selected;
use highwater_verify::{Database, Engine, session_of};

use super::SqlCutover;
use super::privileges::grantee;
use crate::checks::administration::{MySqlHosting, owner_grants};
use crate::checks::privileges::{LoginState, writing_accounts};

const DATABASE_OWNER: &str = "SELECT datdba FROM pg_database WHERE datname = current_database()";

/// Has a row if new sessions of a PostgreSQL database are read-only. The value is stored as it was
/// typed, so the pattern matches each spelling of true. `setrole` is 0 for all roles.
const IS_FROZEN: &str = "SELECT 1 FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) s
    WHERE datname = current_database() AND setrole = 0 AND s ~* '^default_transaction_read_only=(on|t|y|1)'";

/// Lists the statements that remove the settings with which applications' roles override the database's.
const ROLE_OVERRIDES: &str = "
    SELECT format('ALTER ROLE %I%s RESET default_transaction_read_only;', rolname,
        ' IN DATABASE ' || quote_ident(datname))
    FROM pg_db_role_setting JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase,
        unnest(setconfig) s
    WHERE (setdatabase = 0 OR datname = current_database()) AND NOT rolsuper AND rolname <> current_user
        AND s ~* '^default_transaction_read_only=(of|f|n|0)' ORDER BY 1";

/// Selects the other sessions that the user may end. Only a superuser may end a superuser's session, and
/// one failure aborts the statement. Without `pg_read_all_stats`, the types of sessions are hidden.
const OTHER_SESSIONS: &str = "pid <> pg_backend_pid() AND coalesce(backend_type, 'client backend') = 'client backend' \
    AND usesysid IN (SELECT oid FROM pg_roles WHERE NOT rolsuper OR current_setting('is_superuser')::bool)";

impl SqlCutover<'_> {
    /// Returns SQL statements that stop applications from writing to the source database. The
    /// target database stays writable, even on the same server.
    pub(super) async fn freezing_sql(
        &mut self,
        pipeline: &Pipeline,
    ) -> Result<Vec<String>, CommandError> {
        let mut source = self.connect_source().await?;
        let engine = source.engine;
        if engine == Engine::Postgres {
            return freezing_postgres(&mut source).await;
        }

        let shares_server = source.server == self.connect_target().await?.server;
        let hosting = MySqlHosting::of(&mut source).await?;
        let statement = match MySqlFreeze::choose(&mut source, hosting, shares_server).await? {
            MySqlFreeze::SuperReadOnly => {
                "SET GLOBAL super_read_only = ON; -- applies to the whole server".to_owned()
            }
            MySqlFreeze::ReadOnlyDatabase => {
                format!("ALTER DATABASE {} READ ONLY = 1;", engine.quoted(&source.name))
            }
            MySqlFreeze::ReadOnly => {
                "SET GLOBAL read_only = ON; -- applies to the whole server, except administrators"
                    .to_owned()
            }
            MySqlFreeze::AccountLocks => return account_locks(&mut source, hosting).await,
            MySqlFreeze::TableLocks => {
                let tables = selected(&pipeline.source.config, &source.tables().await?)?;
                let tables: Vec<_> = tables.iter().map(|table| table.name.quoted(engine)).collect();
                format!(
                    "FLUSH TABLES {} WITH READ LOCK; -- lasts until the session ends",
                    tables.join(", ")
                )
            }
        };
        Ok(vec![statement])
    }
}

/// The way to stop the writes to a MySQL or MariaDB database.
enum MySqlFreeze {
    /// MySQL's `super_read_only`, for the whole server.
    SuperReadOnly,
    /// MySQL's option `READ ONLY`, for one database.
    ReadOnlyDatabase,
    /// MariaDB's `read_only`, for the whole server except its administrators.
    ReadOnly,
    /// For a managed MariaDB: the accounts that can write are locked.
    AccountLocks,
    /// For a MariaDB that also has the target: a session holds read locks on the selected tables.
    TableLocks,
}

impl MySqlFreeze {
    /// A global variable needs a server that the user administers, and that is not shared with the
    /// target. MariaDB has neither `super_read_only` nor read-only databases.
    async fn choose(
        source: &mut Database,
        hosting: MySqlHosting,
        shares_server: bool,
    ) -> Result<Self, CommandError> {
        let may_freeze_server = !shares_server && hosting == MySqlHosting::Own;
        if !is_mariadb(source).await? {
            return Ok(if may_freeze_server {
                Self::SuperReadOnly
            } else {
                Self::ReadOnlyDatabase
            });
        }

        Ok(if may_freeze_server {
            Self::ReadOnly
        } else if shares_server {
            Self::TableLocks
        } else {
            Self::AccountLocks
        })
    }
}

async fn is_mariadb(database: &mut Database) -> Result<bool, CommandError> {
    Ok(database.value("SELECT VERSION()").await?.contains("MariaDB"))
}

/// Returns the statements that make a PostgreSQL database read-only by default, and end its sessions.
pub(super) async fn freezing_postgres(
    database: &mut Database,
) -> Result<Vec<String>, CommandError> {
    let engine = Engine::Postgres;
    let mut statements = Vec::new();
    // If the database is frozen already, the session that runs these statements starts read-only.
    if !database.rows(IS_FROZEN).await?.is_empty() {
        statements.push("SET default_transaction_read_only = off;".to_owned());
    }

    // Only the owner may alter the database. The open sessions are ended last, because only a new
    // session gets the new default.
    statements.extend(owner_grants(database, DATABASE_OWNER).await?.into_iter().map(|it| it + ";"));
    statements.extend(database.rows(ROLE_OVERRIDES).await?.concat());
    statements.extend([
        format!(
            "ALTER DATABASE {} SET default_transaction_read_only = on;",
            engine.quoted(&database.name)
        ),
        format!(
            "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = {} AND {OTHER_SESSIONS};",
            engine.literal(&database.name)
        ),
    ]);

    if Service::detect(session_of(database)).await? == Some(Service::Supabase) {
        let advice =
            "-- Also turn off the project's Data API, which begins its transactions as READ WRITE.";
        statements.push(advice.to_owned());
    }
    Ok(statements)
}

/// Returns the statements after which only the session's user writes to a MySQL database. `old` is
/// the cut-over's source, and `target` only shows whether both are on one server.
pub(super) async fn mysql_guard(
    old: &mut Database,
    target: &Database,
) -> Result<Vec<String>, CommandError> {
    let mut statements = if old.server == target.server {
        vec![format!(
            "-- The server is shared, so REVOKE INSERT, UPDATE, DELETE ON {}.* FROM every user but {}. \
             Grant them again if you go back.",
            old.engine.quoted(&old.name),
            grantee(old).await?
        )]
    } else {
        server_guard(old).await?
    };

    // The freeze may have made the database read-only, which would stop Highwater too.
    statements.extend(read_only_removal(old).await?);
    Ok(statements)
}

/// Returns the statements after which only the session's user writes to a whole MySQL server.
async fn server_guard(old: &mut Database) -> Result<Vec<String>, CommandError> {
    let hosting = MySqlHosting::of(old).await?;
    if hosting != MySqlHosting::Own {
        return account_locks(old, hosting).await;
    }

    // The grant exempts the user from `read_only`. Nobody is exempt from `super_read_only`.
    let user = grantee(old).await?;
    let mut statements = if is_mariadb(old).await? {
        vec![format!("GRANT READ_ONLY ADMIN ON *.* TO {user};")]
    } else {
        vec![
            "SET GLOBAL super_read_only = OFF;".to_owned(),
            format!("GRANT CONNECTION_ADMIN ON *.* TO {user};"),
        ]
    };
    statements.push("SET GLOBAL read_only = ON; -- applies to the whole server".to_owned());
    Ok(statements)
}

/// Returns the statements that lock the applications out of a managed MySQL server. There, `read_only`
/// also stops the first user, and a `REVOKE` on a database does not reach open sessions.
async fn account_locks(
    old: &mut Database,
    hosting: MySqlHosting,
) -> Result<Vec<String>, CommandError> {
    let accounts = writing_accounts(old, LoginState::Open).await?;
    if accounts.is_empty() {
        let user = grantee(old).await?;
        return Ok(vec![format!(
            "-- Stop every application that writes here as {user} or another user."
        )]);
    }

    let procedure = match hosting {
        MySqlHosting::Managed(service) => service.kill_procedure(),
        MySqlHosting::Own | MySqlHosting::Unrecognized => None,
    };
    let kill = match procedure {
        Some(procedure) => format!("'CALL {procedure}(', id, ');'"),
        None => "'KILL ', id, ';'".to_owned(),
    };
    let names: Vec<_> = accounts.iter().map(|account| account.quoted()).collect();
    let users: Vec<_> = accounts.iter().map(|it| Engine::MySql.literal(&it.user)).collect();
    Ok(vec![
        format!("ALTER USER {} ACCOUNT LOCK; -- applies to the whole server", names.join(", ")),
        format!(
            "SELECT CONCAT({kill}) FROM information_schema.processlist WHERE user IN ({}); \
             -- run the statements that this returns, to end the open sessions",
            users.join(", ")
        ),
    ])
}

/// Returns the statement that makes a MySQL database writable, if it has the option `READ ONLY`.
async fn read_only_removal(database: &mut Database) -> Result<Option<String>, CommandError> {
    let name = Engine::MySql.quoted(&database.name);
    let definition =
        database.rows(&format!("SHOW CREATE DATABASE {name}")).await?.concat().concat();
    let is_read_only = definition.contains("READ ONLY = 1");
    Ok(is_read_only.then(|| format!("ALTER DATABASE {name} READ ONLY = 0;")))
}

/// Returns the statements that let applications write to a database that was frozen or guarded.
/// That is the `target` of a cut-over when the applications return to their old database.
pub(super) async fn releasing_sql(target: &mut Database) -> Result<Vec<String>, CommandError> {
    let mut statements = Vec::new();
    if target.engine == Engine::Postgres {
        if !target.rows(IS_FROZEN).await?.is_empty() {
            statements.push(format!(
                "BEGIN READ WRITE; ALTER DATABASE {} RESET default_transaction_read_only; COMMIT;",
                target.engine.quoted(&target.name)
            ));
        }
        return Ok(statements);
    }

    let hosting = MySqlHosting::of(target).await?;
    if target.value("SELECT CONCAT(@@GLOBAL.read_only) NOT IN ('0', 'OFF')").await? == "1" {
        statements.push(hosting.set_global("read_only", "OFF"));
    }
    statements.extend(read_only_removal(target).await?);
    if hosting != MySqlHosting::Own {
        let locked = writing_accounts(target, LoginState::Locked).await?;
        statements.extend(locked.iter().map(|account| {
            format!(
                "ALTER USER {} ACCOUNT UNLOCK; -- if it was locked for the move",
                account.quoted()
            )
        }));
    }
    Ok(statements)
}
