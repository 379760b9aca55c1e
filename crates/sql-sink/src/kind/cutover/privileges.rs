//! Builds the SQL that grants the target's user more.

use highwater_control::error::CommandError;
use highwater_verify::{Database, Engine};

use super::SqlCutover;
use crate::kind::administration::MySqlHosting;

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
