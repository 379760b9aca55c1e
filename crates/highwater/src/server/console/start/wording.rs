//! Adapts the answers of the pipeline routes, whose messages address a user of the command line.

use serde_json::{Value, json};

use crate::output::{items, plain};

/// Phrases of the commands, and the same instructions for the form.
const PHRASES: [(&str, &str); 13] = [
    ("run this command again, with the password in PGPASSWORD or in the URL", ENTER_PASSWORD),
    ("run this command again, with the password in MYSQL_PWD or in the URL", ENTER_PASSWORD),
    ("run this command again, with the password in SQLCMDPASSWORD or in the URL", ENTER_PASSWORD),
    ("run this command again, with the password in ORACLE_PASSWORD or in the URL", ENTER_PASSWORD),
    (
        "run this command again, with the password in HIGHWATER_TARGET_PASSWORD or in the URL",
        "enter the target's password, and check again",
    ),
    (
        "run this command again, with the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        "enter the access key ID and the secret access key, and check again",
    ),
    ("run this command again", "check again"),
    ("correct --exclude-columns, which takes TABLE.COLUMN", "correct the column's name"),
    ("add --name NAME", "choose another name"),
    ("use --name ", "use the name "),
    ("--name must", "the name must"),
    ("add --overwrite", "tick “Replace existing rows”"),
    ("--webhook, --webhook-set or WEBHOOK_SECRET", "the webhook's URL or signing secret"),
];

const ENTER_PASSWORD: &str = "enter the password, and check again";

/// The connector's settings that a finding's remedy names, and their places in the form.
const SETTINGS: [(&str, &str); 6] = [
    ("database.hostname and database.port", "the URL's host and port"),
    ("database.user", "the URL's user"),
    ("database.password", "the password"),
    ("database.dbname", "the URL's database name"),
    ("database.sslmode", "the URL's sslmode"),
    ("database.ssl.mode", "the URL's ssl-mode"),
];

const CHECK_ADDRESS: &str =
    "check the URL's scheme, host and port, and that the Highwater server can reach the database";

/// Returns a finding's remedy for somebody who has entered a URL instead of settings.
fn remedy_of(finding: &Value) -> String {
    let remedy = reworded(finding["do"].as_str().unwrap_or_default());
    if remedy.is_empty() && plain(&finding["code"]).ends_with("_CONNECTION") {
        return CHECK_ADDRESS.to_owned();
    }
    // "KEY=VALUE" is part of a command, which must stay as it is.
    let applies = |(key, _): &&(&str, &str)| !remedy.contains(&format!("{key}="));
    let settings = SETTINGS.iter().filter(applies);
    settings.fold(remedy.clone(), |text, (key, place)| {
        text.replace(&format!("cdc.{key}"), key).replace(key, place)
    })
}

fn reworded(text: &str) -> String {
    PHRASES.iter().fold(text.to_owned(), |text, (old, new)| text.replace(old, new))
}

/// Returns an answer with its failure as the member `error`, whose SQL is apart from its remedy.
pub(super) fn for_page(answer: Value, is_failure: bool) -> Value {
    let mut answer = if answer.is_object() { answer } else { json!({}) };
    let has_errors =
        items(&answer["findings"]).iter().any(|finding| finding["severity"] == "error");
    // The page shows the findings themselves, instead of the text that lists them.
    let lists_findings = |text: &str| has_errors && text.contains("the source is not ready");
    let notes = items(&answer["notes"]).iter().filter_map(Value::as_str);
    let notes = notes.filter(|note| !lists_findings(note)).map(|note| {
        let warning = note.strip_prefix("warning  ");
        json!({ "is_warning": warning.is_some(), "text": reworded(warning.unwrap_or(note)) })
    });
    answer["notes"] = notes.collect();
    // The commands continue if locks or load delay the checks, but that is not a pass.
    let is_busy = |note: &Value| plain(&note["text"]).starts_with("the source is busy");
    answer["is_unconfirmed"] = items(&answer["notes"]).iter().any(is_busy).into();
    for finding in answer["findings"].as_array_mut().into_iter().flatten() {
        finding["do"] = remedy_of(finding).into();
        // The subject is a connector that the user has not named yet.
        finding["subject"] = "Source database".into();
    }
    if is_failure {
        let text = |name: &str| answer[name].as_str().unwrap_or_default();
        let (remedy, sql) = text("do").split_once("\n\n").unwrap_or((text("do"), ""));
        let sql: Vec<_> =
            sql.lines().map(|line| line.strip_prefix("    ").unwrap_or(line)).collect();
        answer["error"] = json!({
            "code": text("code"),
            "what": reworded(text("what")),
            "kept": text("kept"),
            "do": reworded(remedy),
            "command_do": remedy,
            "sql": sql.join("\n"),
            "lists_findings": lists_findings(text("what")),
        });
    }
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_that_timed_out_are_not_a_pass() {
        let notes = ["warning  the source is busy; the connector checks it when it starts"];
        assert_eq!(for_page(json!({ "notes": notes }), false)["is_unconfirmed"], true);
        assert_eq!(for_page(json!({}), false)["is_unconfirmed"], false);
    }

    #[test]
    fn a_remedy_names_the_parts_of_the_url() {
        let remedy = |text: &str| remedy_of(&json!({ "code": "MYSQL_CONNECTION", "do": text }));
        assert_eq!(remedy("check database.user"), "check the URL's user");
        assert_eq!(remedy("set database.sslmode=require"), "set database.sslmode=require");
        assert_eq!(remedy(""), CHECK_ADDRESS);
    }

    #[test]
    fn the_sql_of_a_remedy_is_separated_from_its_sentence() {
        let remedy = "run this SQL, then run this command again\n\n    GRANT a;\n    GRANT b;";
        let error = &for_page(json!({ "what": "w", "do": remedy }), true)["error"];
        assert_eq!(error["do"], "run this SQL, then check again");
        assert_eq!(error["sql"], "GRANT a;\nGRANT b;");
        assert!(for_page(Value::Null, true)["error"].is_object());
    }
}
