//! Converts between a connector's configuration and the fields of its form. No I/O.
//!
//! A browser does not return every value byte for byte. Each field therefore has a hidden twin with
//! the text that it showed, and only a field that differs from its twin enters the patch.

use std::collections::BTreeSet;

use highwater_api::edits::EditPlan;
use highwater_cdc::debezium::keys::RESTRICTED;
use highwater_pipeline_traits::PluginKey;
use highwater_pipeline_traits::text::{is_hidden, segment};
use highwater_worker::reason_to_ignore;
use serde_json::{Map, Value, json};

use crate::visit::text;

/// The keys that identify a connector, and so cannot be edited.
const FIXED_KEYS: [&str; 2] = ["name", "connector.class"];

/// The keys that are edited most often, and so are shown even if they are not set.
const PROMINENT_KEYS: [&str; 2] = ["table.include.list", "column.exclude.list"];

/// The masked password of a URL.
const URL_MASK: &str = ":********@";

/// The number of rows for keys that have no field.
pub(super) const ADDED_ROWS: usize = 3;

/// The length above which a value gets a text area.
const LONG_VALUE: usize = 80;

/// Undoes the line ends with which browsers submit a form.
pub(crate) fn with_unix_newlines(text: &str) -> String {
    text.replace("\r\n", "\n")
}

/// The changes that a form asks for.
#[derive(Default)]
pub(super) struct Submission {
    pub(super) patch: Map<String, Value>,
    /// The reasons why some input was left out of the patch.
    pub(super) problems: Vec<String>,
}

impl Submission {
    /// Reads a form that was rendered with the `pending` changes of a draft.
    pub(super) fn of(fields: &Map<String, Value>, pending: &Map<String, Value>) -> Self {
        let mut submission = Self::default();
        for name in fields.keys() {
            let field =
                |kind: &str, key: &str| with_unix_newlines(text(fields, &format!("{kind}:{key}")));
            // A field is named `KIND:KEY`. A `change` of null removes the key, and `None` leaves it as stored.
            let (key, change) = match name.split_once(':') {
                Some(("value", key)) => {
                    let typed = field("value", key);
                    let password = field("password", key);
                    if !password.is_empty() {
                        (key, Some(submission.with_password(key, &typed, &password).into()))
                    } else if typed == field("shown", key) {
                        (key, pending.get(key).cloned())
                    } else {
                        (key, Some(json!(Some(typed).filter(|it| !it.is_empty()))))
                    }
                }
                Some(("secret", key)) => match field("secret", key) {
                    typed if !typed.is_empty() => (key, Some(typed.into())),
                    _ if !field("remove", key).is_empty() => (key, Some(Value::Null)),
                    _ => (key, pending.get(key).filter(|it| !it.is_null()).cloned()),
                },
                _ => continue,
            };
            submission.patch.extend(change.map(|value| (key.to_owned(), value)));
        }

        for row in 1..=ADDED_ROWS {
            let [key, value] =
                ["key", "value"].map(|part| text(fields, &format!("added-{part}-{row}")));
            submission.add(key.trim(), value);
        }

        for key in FIXED_KEYS {
            if submission.patch.shift_remove(key).is_some() {
                submission
                    .problems
                    .push(format!("{key} cannot be changed; create a new connector"));
            }
        }
        submission
    }

    /// Returns `url` with `password` in place of its mask. Records a problem if it has no mask.
    fn with_password(&mut self, key: &str, url: &str, password: &str) -> String {
        if !url.contains(URL_MASK) {
            self.problems.push(format!(
                "{key} has no ******** to replace, so the new password was not used; type it again"
            ));
        }
        let is_reference = password.starts_with("${") && password.ends_with('}');
        let encoded = if is_reference { password.to_owned() } else { segment(password) };
        url.replacen(URL_MASK, &format!(":{encoded}@"), 1)
    }

    /// Adds a setting from one of the rows for keys that have no field.
    fn add(&mut self, key: &str, value: &str) {
        if key.contains(|letter: char| letter == '=' || is_hidden(letter))
            || key.is_empty() && !value.is_empty()
        {
            let what = "an added setting has no valid key, and was left out because it may be a \
                        secret; type its key and its value in separate fields";
            self.problems.push(what.to_owned());
        } else if !key.is_empty() {
            self.patch.insert(key.to_owned(), value.into());
        }
    }
}

/// Returns the form's fields, for the worker's `plan` of the pending changes and the class's key
/// `definitions`. The key `focus` is shown even if it is not set.
pub(super) fn fields(plan: &EditPlan, definitions: &[PluginKey], focus: &str) -> Vec<Value> {
    let defined = definitions.iter().map(|it| it.name.as_str());
    let stored = plan.stored.keys().map(String::as_str);
    let changed = plan.changes.iter().map(|it| it.key.as_str());
    let mut seen = BTreeSet::from(FIXED_KEYS);
    // A name with `<` has a placeholder, and stands for a family of keys.
    let keys = defined.filter(|key| !key.contains('<')).chain(stored).chain(changed);
    let keys = keys.filter(|key| seen.insert(*key));

    let numbered = |(index, key): (usize, &str)| {
        let definition = definitions.iter().find(|it| it.name == key);
        field(plan, index, key, definition, key == focus)
    };
    keys.enumerate().map(numbered).collect()
}

fn field(
    plan: &EditPlan,
    index: usize,
    key: &str,
    definition: Option<&PluginKey>,
    has_focus: bool,
) -> Value {
    let change = plan.changes.iter().find(|it| it.key == key);
    let stored = plan.stored.get(key).map(String::as_str);
    let value = change.map_or(stored, |change| change.after.as_deref());
    let problems = plan.problems.iter().filter(|it| it.key == key);
    let problems: Vec<_> = problems.map(|it| &it.message).collect();

    // The value of a misspelt key may be a secret.
    let is_misspelt = definition.is_none() && stored.is_none() && !problems.is_empty();
    let is_password = definition.is_some_and(PluginKey::is_password);
    let is_secret = is_password || is_misspelt || plan.secret_keys.iter().any(|it| it == key);
    let shown = if is_misspelt { "" } else { value.unwrap_or_default() };

    let help = definition.and_then(|it| it.documentation.as_deref()).unwrap_or_default();
    let is_for_compatibility =
        reason_to_ignore(help).is_some() || RESTRICTED.iter().any(|(name, ..)| *name == key);

    json!({
        "id": format!("setting-{index}"),
        "key": key,
        "value": shown,
        "default": definition.and_then(|it| it.default_value.as_deref()),
        "help": help,
        "problems": problems,
        "has_focus": has_focus,
        "is_for_compatibility": is_for_compatibility,
        "is_main": has_focus || change.is_some() || !problems.is_empty()
            || stored.is_some() && !is_for_compatibility
            || PROMINENT_KEYS.contains(&key)
            || is_password && definition.is_some_and(PluginKey::is_important),
        "is_secret": is_secret,
        "is_stored": stored.is_some(),
        "is_changed": change.is_some(),
        "is_removed": change.is_some() && value.is_none(),
        "is_multiline": is_secret && help.contains("PEM")
            || !is_secret && (shown.contains('\n') || shown.len() > LONG_VALUE),
        "has_escapes": shown.contains(|letter| is_hidden(letter) && !matches!(letter, '\n' | '\t')),
        "has_url_password": shown.contains(URL_MASK) && shown.contains("://") && shown.matches("********").count() == 1,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patch(fields: &Value, pending: &Value) -> Value {
        Submission::of(fields.as_object().unwrap(), pending.as_object().unwrap()).patch.into()
    }

    #[test]
    fn only_edited_fields_enter_the_patch() {
        let fields = json!({
            "value:a": " x\r\ny", "shown:a": " x\ny",
            "value:b": "1\r\n2", "shown:b": "1",
            "value:c": "", "shown:c": "1",
            "value:d": "", "shown:d": "",
            "secret:e": "", "secret:f": " new", "secret:g": "", "remove:g": "true",
            "added-key-1": " h ", "added-value-1": "",
        });
        let expected = json!({ "b": "1\n2", "c": null, "f": " new", "g": null, "h": "" });
        assert_eq!(patch(&fields, &json!({})), expected);
    }

    #[test]
    fn pending_secrets_stay_until_they_are_replaced() {
        let url = "postgres://u:********@h/d";
        let mut fields =
            json!({ "value:url": url, "shown:url": url, "secret:a": "", "secret:b": "" });
        let pending = json!({ "url": "postgres://u:typed@h/d", "a": "typed", "b": null });
        assert_eq!(patch(&fields, &pending), json!({ "url": pending["url"], "a": "typed" }));
        fields["password:url"] = "p@ss/%".into();
        assert_eq!(patch(&fields, &pending)["url"], "postgres://u:p%40ss%2F%25@h/d");
    }
}
