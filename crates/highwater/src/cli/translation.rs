//! Shared output of the commands that translate another product's configuration. The result goes to
//! standard output and the per-property report to standard error. The exit code says whether manual
//! work remains.

use std::collections::BTreeMap;

use highwater_connector::{Problem, PropertyOutcome, Translated, Translation};
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use serde_json::json;

use crate::output::{self, Output};

/// Substrings of property names whose values may be secrets, in addition to those that the worker
/// recognizes.
const SECRET_KEY_PARTS: [&str; 6] = ["license", "api.key", "ssl", "sasl", "wallet", "properties"];

/// Prints the new configuration in the format of a connector file.
pub(crate) fn print(name: &str, new: &Translation) -> std::io::Result<()> {
    output::json(&json!({ "name": name, "config": new.config }))
}

/// Prints the outcome for each old property. Properties that need manual translation come last.
pub(crate) fn report(output: Output, old: &BTreeMap<String, String>, new: &Translation) {
    let mut lines: Vec<&Translated> = new.report.iter().collect();
    lines.sort_by_key(|line| (line.fate, &line.key));
    let value = |line: &Translated| old.get(&line.key).map(|value| mask_secret(&line.key, value));
    let entry = |line: &&Translated| json!({ "property": line.key, "value": value(line), "fate": line.fate.text(), "note": line.note });
    let row = |line: &&Translated| {
        let given = format!("{}={}", line.key, value(line).unwrap_or("(its default)"));
        format!("{:<8} {given}\n           {}", line.fate.text(), line.note)
    };
    output::note(&match output {
        Output::Json => {
            json!({ "report": lines.iter().map(entry).collect::<Vec<_>>() }).to_string()
        }
        Output::Text => lines.iter().map(row).collect::<Vec<_>>().join("\n"),
    });
}

/// Masks a value that may be a secret, because reports get shared. A URL may contain credentials,
/// and any value may contain a password.
fn mask_secret<'a>(key: &str, value: &'a str) -> &'a str {
    let is_secret = highwater_worker::is_suspect(key)
        || SECRET_KEY_PARTS.iter().any(|part| key.to_lowercase().contains(part))
        || value.to_lowercase().contains("password")
        // `:@` is part of Oracle's JDBC URL without credentials, as in `jdbc:oracle:thin:@host`.
        || value.replace(":@", "").contains('@');
    if is_secret { "********" } else { value }
}

/// Fails with error code `code` if the translated configuration needs manual work. That is the case
/// if a property could not be translated, or if `refused` lists a validation problem.
///
/// Problems with `${provider:key}` values are ignored, because this command cannot resolve such
/// references.
pub(crate) fn complete(
    code: &str,
    new: &Translation,
    mut refused: Vec<Problem>,
) -> Result<(), CommandError> {
    refused
        .retain(|problem| !new.config.get(&problem.key).is_some_and(|value| is_reference(value)));
    let manual = new
        .with(PropertyOutcome::Manual)
        .map(|line| Problem::new(&line.key, format!("({})", line.note)));
    let unresolved: Vec<Problem> = manual.chain(refused).collect();
    if unresolved.is_empty() {
        return Ok(());
    }
    Err(CommandError::new(Exit::Usage, code, listed(&unresolved))
        .kept("all other properties were translated and printed")
        .remedy("complete the configuration manually, then run highwater connector validate --file FILE"))
}

/// Returns true if the value contains a secret reference such as `${env:NAME}`. A template variable
/// such as `${topic}` has no colon and does not count.
fn is_reference(value: &str) -> bool {
    value.split("${").skip(1).any(|rest| rest.split('}').next().is_some_and(|it| it.contains(':')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn possible_secrets_are_masked() {
        for (key, value) in [
            ("database.password", "hush"),
            ("confluent.license", "hush"),
            ("schema.history.internal.producer.sasl.jaas.config", "hush"),
            ("database.url", "jdbc:oracle:thin:scott/hush@db:1521/X"),
            ("database.url", "jdbc:oracle:thin:@db:1521/X?oracle.net.wallet_password=hush"),
        ] {
            assert!(!mask_secret(key, value).contains("hush"), "{value}");
        }
        assert_eq!(
            mask_secret("database.url", "jdbc:oracle:thin:@db:1/X"),
            "jdbc:oracle:thin:@db:1/X"
        );
    }

    #[test]
    fn only_values_given_by_reference_skip_validation() {
        let verdict = |value| {
            let mut new = Translation::default();
            new.set("key", value);
            complete("X", &new, vec![Problem::new("key", "is wrong")]).is_ok()
        };
        assert!(verdict("${env:PORT}") && !verdict("${prefix}.${odd}") && !verdict("plain"));
    }
}
