//! Builds the SQL that freezes the source or grants the target's user more.

use highwater_control::connector::Pipeline;
use highwater_control::error::CommandError;
use highwater_control::selection::selected;
use highwater_verify::{Database, Engine};

use super::SqlCutover;

impl SqlCutover<'_> {
    /// Returns SQL statements that stop applications from writing to the source database. The
    /// target database stays writable, even on the same server.
    pub(super) async fn freezing_sql(
        &mut self,
        pipeline: &Pipeline,
    ) -> Result<Vec<String>, CommandError> {
        let mut source = self.connect_source().await?;
        let engine = source.engine;
        let name = source.name.clone();
        if engine == Engine::Postgres {
            return Ok(freezing_postgres(&name));
        }

        let is_mariadb = source.value("SELECT VERSION()").await?.contains("MariaDB");
        let is_shared = source.server == self.connect_target().await?.server;
        Ok(vec![match (is_shared, is_mariadb) {
            (false, false) => {
                "SET GLOBAL super_read_only = ON; -- applies to the whole server".to_owned()
            }
            (false, true) => {
                "SET GLOBAL read_only = ON; -- applies to the whole server, except administrators"
                    .to_owned()
            }
            (true, false) => format!("ALTER DATABASE {} READ ONLY = 1;", engine.quoted(&name)),
            (true, true) => {
                let tables = selected(&pipeline.source.config, &source.tables().await?)?;
                let tables: Vec<_> = tables.iter().map(|table| table.name.quoted(engine)).collect();
                format!(
                    "FLUSH TABLES {} WITH READ LOCK; -- lasts until the session ends",
                    tables.join(", ")
                )
            }
        }])
    }

    /// Returns the statements that let the user of a MySQL target create all kinds of object.
    pub(super) async fn mysql_grants(&mut self) -> Result<Vec<String>, CommandError> {
        let mut target = self.connect_target().await?;
        let database = target.engine.quoted(&target.name);
        let user = grantee(&mut target).await?;
        let mut statements = vec![format!(
            "GRANT ALTER, REFERENCES, TRIGGER, CREATE VIEW, CREATE ROUTINE ON {database}.* TO {user};"
        )];

        // With a binary log, triggers and functions otherwise need the SUPER privilege (error 1419).
        let needs_trust = "SELECT @@log_bin AND NOT @@log_bin_trust_function_creators";
        if target.value(needs_trust).await? == "1" {
            statements.push("SET GLOBAL log_bin_trust_function_creators = ON;".to_owned());
        }
        Ok(statements)
    }
}

/// Returns the statements that make a PostgreSQL database read-only by default.
pub(super) fn freezing_postgres(name: &str) -> Vec<String> {
    let engine = Engine::Postgres;
    vec![
        format!("ALTER DATABASE {} SET default_transaction_read_only = on;", engine.quoted(name)),
        format!(
            "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = {} \
             AND backend_type = 'client backend' AND pid <> pg_backend_pid();",
            engine.literal(name)
        ),
    ]
}

/// Returns the connection's current user, in the syntax of a `GRANT` statement.
pub(super) async fn grantee(database: &mut Database) -> Result<String, CommandError> {
    let engine = database.engine;
    let user = database.value("SELECT CURRENT_USER").await?;
    Ok(match user.rsplit_once('@') {
        Some((user, host)) if engine == Engine::MySql => {
            format!("{}@{}", engine.quoted(user), engine.quoted(host))
        }
        _ => engine.quoted(&user),
    })
}
