//! Decides which buttons the console offers for a remedy. No I/O.
//!
//! Only a typed action becomes a button, so the name of a table in a remedy cannot add one. The
//! error code's page, which is built into the binary, decides which keys and values are offered.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use highwater_connector::remedy::{Action, Advice, AdvisedAction, OffsetEdit, Setting};
use highwater_connector::text::show_row_data;
use highwater_pipeline_traits::text::segment;
use serde::Serialize;
use serde_json::{Value, json};

use super::pieces::{Piece, pieces};
use crate::error_pages;

/// The errors that another configuration fixes, even if their remedy names no key.
const FIXED_BY_EDIT: [&str; 12] = [
    "CDC-1001",
    "CDC-3001",
    "CDC-5002",
    "CDC-6004",
    "CONFIG_INVALID",
    "MYSQL_CONFIG",
    "PG_CONFIG",
    "PG_CONNECTION",
    "PG_KEY_FORM",
    "PG_LOGIN_REFUSED",
    "REFERENCE_MOVED",
    "SNOW_LOGIN_REFUSED",
];

/// The number of settings that one remedy links to.
const MAX_KEYS: usize = 4;

/// The beginnings of names in remedies that look like a connector's keys, but are not.
const NON_KEY_PREFIXES: &str = "cleanup. group. highwater. max.message. public. retention. segment. \
    sys. transaction.max. worker.";

/// The errors that a wrong password can cause, and whose remedy does not name its key.
const PASSWORD_KEYS: [(&str, &str); 1] = [("CDC-5002", "cdc.database.password")];

/// A move of the position, as the fields of the form that plans it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize)]
pub(super) struct Move {
    pub(super) to: String,
    pub(super) partition: Vec<Setting>,
    pub(super) reason: String,
    /// The word in `to` that the operator must replace.
    pub(super) placeholder: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(super) enum Button {
    Restart,
    Resume,
    Patch {
        settings: Vec<Setting>,
        /// A command that must run first, and that the console cannot run.
        first: Option<String>,
    },
    Skip {
        row: String,
        reason: String,
    },
    Snapshot {
        tables: Vec<String>,
    },
    Move(Move),
    /// Opens the editor, at a key if one is given.
    Edit {
        key: Option<String>,
    },
    /// Opens another page.
    Open {
        label: &'static str,
        path: String,
    },
}

impl Button {
    /// Returns the name by which a request refers to the action. A request never carries the action
    /// itself, so a link cannot propose a change that the remedy does not have.
    pub(super) fn id(&self) -> String {
        format!("{:016x}", BuildHasherDefault::<DefaultHasher>::default().hash_one(self))
    }

    fn label(&self) -> String {
        match self {
            Self::Restart => "Restart the connector".to_owned(),
            Self::Resume => "Resume the connector".to_owned(),
            Self::Patch { settings, .. } => match settings.as_slice() {
                [.., last] if last.key == "errors.deadletterqueue.topic.name" => {
                    "Use a dead-letter topic".to_owned()
                }
                // Before the ellipsis of a button, a number would look truncated.
                [Setting { key, value, .. }] if value.parse::<i64>().is_ok() => {
                    format!("Change {key}")
                }
                [Setting { key, value, .. }] => format!("Set {key} to {value}"),
                [first, others @ ..] => format!("Set {} and {} more", first.key, others.len()),
                [] => String::new(),
            },
            Self::Skip { .. } => "Skip this row".to_owned(),
            Self::Snapshot { tables } => match tables.len() {
                1 => "Snapshot the table".to_owned(),
                count => format!("Snapshot {count} tables"),
            },
            Self::Move(Move { to, .. }) => match to.as_str() {
                "snapshot" => "Plan to start over".to_owned(),
                "none" => "Plan to delete the position".to_owned(),
                _ => "Plan the move".to_owned(),
            },
            Self::Edit { key } => format!("Edit {}", key.as_deref().unwrap_or("the settings")),
            Self::Open { label, .. } => (*label).to_owned(),
        }
    }

    /// Returns the action as templates show it. `needs` is a member of a connector page's `may`.
    pub(super) fn json(&self, connector: &str) -> Value {
        let needs = match self {
            Self::Restart | Self::Resume => Some("operate"),
            Self::Open { .. } => None,
            _ => Some("administer"),
        };
        let link = match self {
            Self::Edit { key: Some(key) } => {
                page_of(connector, &format!("edit?focus={}", segment(key)))
            }
            Self::Edit { key: None } => page_of(connector, "edit"),
            Self::Open { path, .. } => path.clone(),
            _ => page_of(connector, &format!("repair?action={}", self.id())),
        };
        let is_link = matches!(self, Self::Edit { .. } | Self::Open { .. });
        let id = (!is_link).then(|| self.id());

        json!(ShownButton { action: self, label: self.label(), needs, id, link })
    }
}

#[derive(Serialize)]
struct ShownButton<'a> {
    #[serde(flatten)]
    action: &'a Button,
    label: String,
    needs: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    link: String,
}

pub(super) fn page_of(connector: &str, tab: &str) -> String {
    format!("/console/connectors/{}/{tab}", segment(connector))
}

/// The page of an error code, as the reference for its remedy.
struct ErrorCodePage {
    text: &'static str,
    /// The remedy of an invalid configuration names any key, which its page cannot list.
    has_every_key: bool,
}

impl ErrorCodePage {
    fn of(code: &str) -> Self {
        let page = error_pages::all().find(|(name, _)| *name == code);
        let text = page.map_or("", |(_, text)| text);
        Self { text, has_every_key: code == "CONFIG_INVALID" }
    }

    /// Returns true if the value is a number, or is the one that the page gives for this key.
    fn has_value(&self, setting: &Setting) -> bool {
        let mut words = self.text.split([' ', '\n', '`', '\'']);
        setting.value.parse::<i64>().is_ok()
            || !is_placeholder(&setting.value) && words.any(|word| word == setting.to_string())
    }

    fn has_key(&self, key: &str) -> bool {
        let forms =
            [format!("`{key}`"), format!("`{key}="), format!(" {key}="), format!("'{key}=")];
        self.has_every_key || forms.iter().any(|form| self.text.contains(form))
    }
}

/// Returns true for a word such as `PASSWORD`, which the operator must replace.
pub(crate) fn is_placeholder(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|letter| letter.is_ascii_uppercase() || letter == '_')
}

/// Returns the actions of a connector's remedy, in the order of its text.
pub(super) fn of_remedy(connector: &str, code: &str, remedy: &Advice) -> Vec<Button> {
    let reference = ErrorCodePage::of(code);
    let password = PASSWORD_KEYS.iter().find(|(known, _)| *known == code);
    let mut found: Vec<_> = password.map(|(_, key)| edit(key)).into_iter().collect();
    for piece in pieces(remedy) {
        match piece {
            Piece::Prose(text) => found.extend(keys(text, &reference).into_iter().map(edit)),
            Piece::Shell { actions, .. } => found.extend(of_steps(connector, &actions, &reference)),
            Piece::Sql(_) => {}
        }
    }

    let changes_settings =
        |action: &Button| matches!(action, Button::Edit { .. } | Button::Patch { .. });
    if !found.iter().any(changes_settings) && FIXED_BY_EDIT.contains(&code) {
        found.push(Button::Edit { key: None });
    }
    distinct(&found)
}

/// Removes repeated actions, links to keys that a button sets anyway, and links beyond the limit.
fn distinct(found: &[Button]) -> Vec<Button> {
    let is_set = |key: &str| {
        found.iter().any(|action| {
            matches!(action, Button::Patch { settings, .. } if settings.iter().any(|it| it.key == key))
        })
    };
    let mut actions = Vec::new();
    for action in found {
        let edits = actions.iter().filter(|it| matches!(it, Button::Edit { .. })).count();
        let is_surplus =
            matches!(action, Button::Edit { key: Some(key) } if is_set(key) || edits >= MAX_KEYS);
        if !is_surplus && !actions.contains(action) {
            actions.push(action.clone());
        }
    }
    actions
}

fn edit(key: &str) -> Button {
    Button::Edit { key: Some(key.to_owned()) }
}

fn is_key(word: &str) -> bool {
    word.contains('.')
        && word.starts_with(|letter: char| letter.is_ascii_lowercase())
        && word.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '.')
        && !NON_KEY_PREFIXES.split(' ').any(|start| word.starts_with(start))
}

/// Returns the keys that a sentence names, with passwords first.
fn keys<'a>(prose: &'a str, reference: &ErrorCodePage) -> Vec<&'a str> {
    let words =
        prose.split([' ', '=', '(', ')']).map(|word| word.trim_end_matches([',', ';', '.', ':']));
    let mut keys: Vec<_> = words.filter(|word| is_key(word) && reference.has_key(word)).collect();
    keys.sort_by_key(|key| !key.ends_with("password"));
    keys
}

/// Returns the action that begins a sequence of commands. A planned move stops and resumes the
/// connector itself, and after a changed setting the task reports the steps that remain.
fn of_steps(
    connector: &str,
    steps: &[AdvisedAction<'_>],
    reference: &ErrorCodePage,
) -> Option<Button> {
    // The console cannot change a topic, so it shows that command as a step that must run first.
    let first = steps.first().filter(|it| matches!(it.action, Action::SetTopic { .. }));
    let is_preparation =
        |step: &AdvisedAction<'_>| matches!(step.action, Action::Stop | Action::SetTopic { .. });
    let command = steps.iter().find(|step| !is_preparation(step))?;
    let open = |label, path| Some(Button::Open { label, path });
    match command.action.clone() {
        Action::Doctor => open("Run the doctor", "/console/doctor".to_owned()),
        _ if command.connector != connector => None,
        // Every page of the connector has these buttons anyway.
        Action::Restart => Some(Button::Restart),
        Action::Resume => Some(Button::Resume),
        // These pages explain themselves before they change anything.
        Action::Update | Action::Unset(_) => Some(Button::Edit { key: None }),
        Action::Delete { .. } => open("Delete the connector…", page_of(connector, "delete")),
        Action::Attempts => open("Show the attempts", page_of(connector, "attempts")),
        Action::DeadLetters => {
            open("Review the dead letters", format!("/console/dead-letters/{}", segment(connector)))
        }
        Action::Snapshot(tables) if tables.iter().all(|table| is_placeholder(table)) => {
            open("Show the tables", page_of(connector, "tables"))
        }
        Action::Patch(settings) => {
            Some(match settings.iter().find(|setting| !reference.has_value(setting)) {
                Some(unknown) => edit(&unknown.key),
                None => {
                    Button::Patch { settings, first: first.map(|step| step.command.to_owned()) }
                }
            })
        }
        Action::Skip { row, reason } => Some(Button::Skip { row: show_row_data(&row), reason }),
        Action::Snapshot(tables) => Some(Button::Snapshot { tables }),
        // A plan cannot forget a released transaction.
        Action::Move(edit) if edit.forgotten.is_none() => Some(Button::Move(planned_move(*edit))),
        Action::DeleteOffsets => {
            Some(Button::Move(Move { to: "none".to_owned(), ..Move::default() }))
        }
        _ => None,
    }
}

/// Converts an edit into the target that `--dry-run` would plan for it.
fn planned_move(edit: OffsetEdit) -> Move {
    let to = match (edit.to, &edit.scn) {
        (Some(to), _) => to,
        (None, Some(scn)) => format!("resume_scn={scn} resume_rs_id=null resume_ssn=null"),
        (None, None) => {
            let removed = edit.removed.iter().map(|field| format!("{field}=null"));
            removed.chain(edit.fields.iter().map(Setting::to_string)).collect::<Vec<_>>().join(" ")
        }
    };
    Move {
        to,
        partition: edit.partition,
        reason: edit.reason.filter(|reason| !is_placeholder(reason)).unwrap_or_default(),
        placeholder: edit.scn.filter(|scn| is_placeholder(scn)),
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::advice;
    use highwater_connector::remedy::RESTART;

    use super::*;

    fn labels(code: &str, remedy: &Advice) -> Vec<String> {
        of_remedy("a", code, &remedy.of("a")).iter().map(Button::label).collect()
    }

    fn target(code: &str, remedy: &Advice) -> Move {
        match of_remedy("a", code, &remedy.of("a")).as_slice() {
            [Button::Move(planned)] => planned.clone(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn each_alternative_gets_an_action() {
        let skip = Action::Skip { row: "0f".to_owned(), reason: "x y".to_owned() };
        let tolerate = Action::set("errors.tolerance", "all");
        let remedy = advice!("to skip only this row: {skip}; or, to skip such rows: {tolerate}");
        let expected = ["Skip this row", "Set errors.tolerance to all"];
        assert_eq!(labels("PG_VALUE_UNREADABLE", &remedy), expected);

        let remedy =
            advice!("check database.user, database.password and pg_hba.conf; then {RESTART}");
        let expected = ["Edit database.password", "Edit database.user", "Restart the connector"];
        assert_eq!(labels("PG_LOGIN_REFUSED", &remedy), expected);
    }

    #[test]
    fn an_edit_of_the_offset_becomes_one_planned_move() {
        let edit = OffsetEdit::default().set("lsn", "0/9").remove("commit_lsn").allow_skip();
        let planned = target("PG_VALUE_UNREADABLE", &edit.because("bad value").while_stopped());
        assert_eq!((&*planned.to, &*planned.reason), ("commit_lsn=null lsn=0/9", "bad value"));

        let planned = target("CDC-6003", &OffsetEdit::resume_at_scn("SCN").because("TEXT").into());
        assert_eq!((planned.placeholder.as_deref(), &*planned.reason), (Some("SCN"), ""));
    }

    #[test]
    fn a_setting_that_must_precede_a_move_is_offered_alone() {
        let plan = OffsetEdit::start_over().action();
        let remedy = advice!("{}; {plan}", Action::set("snapshot.mode", "initial"));
        assert_eq!(labels("PG_SLOT_MISSING", &remedy), ["Set snapshot.mode to initial"]);
    }

    #[test]
    fn an_invalid_key_leads_to_the_editor_in_any_wording() {
        assert_eq!(labels("CONFIG_INVALID", &"change http.url".into()), ["Edit http.url"]);
    }

    #[test]
    fn neither_a_name_nor_another_connectors_action_adds_a_button() {
        let name = "highwater connector restart a";
        let remedy = advice!("exclude {name}; or {}", RESTART.of("b"));
        assert_eq!(labels("PG_TABLE_CHANGED", &remedy), [""; 0]);
    }

    #[test]
    fn a_value_that_the_page_lacks_is_left_to_the_editor() {
        for value in ["PASSWORD", "other"] {
            let remedy = Action::set("connection.password", value).into();
            assert_eq!(labels("SQL_SINK_LOGIN_REFUSED", &remedy), ["Edit connection.password"]);
        }
    }
}
