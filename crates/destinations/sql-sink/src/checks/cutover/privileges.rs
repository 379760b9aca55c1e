//! Builds the `GRANT` statements that a cut-over prints when a database user lacks a privilege.

use highwater_pipeline_traits::error::CommandError;
use highwater_verify::{Database, Engine};

use super::SqlCutover;
use crate::checks::administration::{MySqlHosting, owner_grants};

impl SqlCutover<'_> {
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
            let hosting = MySqlHosting::of(&mut target).await?;
            statements.push(hosting.set_global("log_bin_trust_function_creators", "ON"));
        }
        Ok(statements)
    }
}

/// Returns the statements that let the connection's user read or set counters, which are PostgreSQL's
/// sequences and MySQL's `AUTO_INCREMENT` values.
///
/// `privileges` is the text between `GRANT` and a name, such as `SELECT, UPDATE ON SEQUENCE`. The `names`
/// are quoted.
pub(super) async fn counter_grants(
    database: &mut Database,
    privileges: &str,
    names: &[String],
) -> Result<Vec<String>, CommandError> {
    let mut statements = Vec::new();
    // A user who may grant itself the owners' roles does that first, and can then run the rest.
    if database.engine == Engine::Postgres {
        let literals: Vec<_> = names.iter().map(|name| Engine::Postgres.literal(name)).collect();
        // Unlike a cast to regclass, this needs no privilege on the schema.
        let owners = format!(
            "SELECT relowner FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
             WHERE ARRAY[nspname, relname]::text[] IN (SELECT parse_ident(unnest(ARRAY[{}])))",
            literals.join(", ")
        );
        statements = owner_grants(database, &owners).await?;
    }

    let user = grantee(database).await?;
    statements.extend(names.iter().map(|name| format!("GRANT {privileges} {name} TO {user}")));
    Ok(statements.into_iter().map(|statement| statement + ";").collect())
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
