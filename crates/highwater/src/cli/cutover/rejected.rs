//! Decides whether a cut-over may succeed although the target has rejected some definitions.

use highwater_verify::Engine;

use super::changes::indented;
use super::steps::grantee;
use super::{Cutover, refused};
use crate::cli::capture::RETRY;
use crate::cli::pipeline::Pipeline;
use crate::error::CliError;

/// The kinds of object without which the applications' writes would have other effects.
const ESSENTIAL: [&str; 5] = ["trigger ", "foreign key ", "rule ", "policy ", "row security "];

/// Returns true if `object`, a kind followed by a name, must exist before applications use the target.
pub(super) fn is_essential(object: &str) -> bool {
    ESSENTIAL.iter().any(|kind| object.starts_with(kind))
}

impl Cutover<'_> {
    /// Fails if one of the `rejected` objects is essential, unless `--accept-rejected` is given. With
    /// `--strict`, fails for any object.
    pub(super) async fn refuse_rejected(&mut self, rejected: &[String]) -> Result<(), CliError> {
        let is_needed = |object: &String| self.arguments.strict || is_essential(object);
        if self.arguments.accept_rejected || !rejected.iter().any(is_needed) {
            return Ok(());
        }
        let flag = if self.arguments.strict { "replace --strict with" } else { "add" };
        let mut remedy = format!(
            "fix the cause in the warning above, then {RETRY}. To cut over without these objects, {flag} --accept-rejected"
        );
        if self.target.engine == Engine::MySql {
            let statements = indented(&self.mysql_grants().await?);
            remedy +=
                ". If a privilege is missing, run this SQL in the target as an administrator\n";
            remedy += &statements;
        }
        Err(refused(&format!("the target rejected {}", rejected.join(", ")), remedy))
    }

    /// Returns the statements that let the user of a MySQL target create all kinds of object.
    async fn mysql_grants(&mut self) -> Result<Vec<String>, CliError> {
        let mut target = self.connect_target().await?;
        let (database, user) = (target.engine.quoted(&target.name), grantee(&mut target).await?);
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

    /// Warns if the source's triggers should be copied, but MySQL may hide them from the user.
    pub(super) async fn warn_of_hidden_triggers(
        &mut self,
        pipeline: &Pipeline,
    ) -> Result<(), CliError> {
        if self.source.engine != Engine::MySql || pipeline.sink.setting("schema.copy") != "full" {
            return Ok(());
        }
        let mut source = self.connect_source().await?;
        let database = source.engine.quoted(&source.name);
        let shows_triggers = |grant: &String| {
            // A backslash escapes a wildcard in the name of a database.
            let grant = grant.replace('\\', "");
            let (privileges, object) = grant.split_once(" ON ").unwrap_or_default();
            (privileges.contains("TRIGGER") || privileges.contains("ALL PRIVILEGES"))
                && (object.starts_with("*.*") || object.starts_with(&format!("{database}.*")))
        };
        if !source.rows("SHOW GRANTS").await?.iter().flatten().any(shows_triggers) {
            let user = grantee(&mut source).await?;
            self.warn(&format!(
                "the target lacks any triggers that the source has, because user {user} does not have \
                 the TRIGGER privilege on {database} there"
            ));
        }
        Ok(())
    }
}
