//! Decides which buttons the console offers for a remedy. No I/O.
//!
//! A remedy can contain the name of a table, which anybody who can create tables chooses. A command
//! therefore becomes a button only if it is not quoted, names the connector, and has a form that is
//! on the error code's page. The pages are built into the binary.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::mem::discriminant;

use highwater_connector::remedy::{Action, Command, Kind, OffsetEdit, Setting, actions, pieces};
use highwater_pipeline_traits::text::segment;
use serde::Serialize;
use serde_json::{Value, json};

use crate::error_pages;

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
    actions: Vec<Action>,
    /// The remedy of an invalid configuration names any key, which its page cannot list.
    has_every_key: bool,
}

impl ErrorCodePage {
    fn of(code: &str) -> Self {
        let page = error_pages::all().find(|(name, _)| *name == code);
        let text = page.map_or("", |(_, text)| text);
        Self { text, actions: actions(text).collect(), has_every_key: code == "CONFIG_INVALID" }
    }

    /// Returns true if the page has the action, apart from its names and values.
    fn has_form(&self, action: &Action) -> bool {
        let mut same_kind =
            self.actions.iter().filter(|it| discriminant(*it) == discriminant(action));
        let documented_parts: Vec<_> = same_kind.clone().flat_map(form).collect();
        same_kind.next().is_some()
            && form(action).iter().all(|part| documented_parts.contains(part))
    }

    /// Returns true if the value is a number, or is the one that the page gives for this key.
    fn has_value(&self, setting: &Setting) -> bool {
        let sets = |action: &Action| matches!(action, Action::Patch(all) if all.contains(setting));
        setting.value.parse::<i64>().is_ok()
            || !is_placeholder(&setting.value) && self.actions.iter().any(sets)
    }

    fn has_key(&self, key: &str) -> bool {
        let forms =
            [format!("`{key}`"), format!("`{key}="), format!(" {key}="), format!("'{key}=")];
        self.has_every_key || forms.iter().any(|form| self.text.contains(form))
    }
}

/// Returns the parts of an action that say what it changes. `testing/support/remedy.py` has the same
/// rule, and checks that every remedy's commands are on their page.
fn form(action: &Action) -> Vec<&str> {
    match action {
        Action::Patch(settings) => settings.iter().map(|it| it.key.as_str()).collect(),
        Action::Move(edit) => {
            let fields = edit.fields.iter().map(|it| &it.key).chain(&edit.removed);
            let scn = edit.scn.as_ref().map(|_| "--scn");
            fields.chain(&edit.to).map(String::as_str).chain(scn).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns true for a word such as `PASSWORD`, which the operator must replace.
pub(crate) fn is_placeholder(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|letter| letter.is_ascii_uppercase() || letter == '_')
}

/// Returns the actions of a connector's remedy, in the order of its text.
pub(super) fn of_remedy(connector: &str, code: &str, remedy: &str) -> Vec<Button> {
    let reference = ErrorCodePage::of(code);
    let password = PASSWORD_KEYS.iter().find(|(known, _)| *known == code);
    let mut found: Vec<_> = password.map(|(_, key)| edit(key)).into_iter().collect();
    for piece in pieces(remedy) {
        match piece.kind {
            Kind::Prose => found.extend(keys(piece.text, &reference).into_iter().map(edit)),
            Kind::Shell(steps) => found.extend(of_steps(connector, &steps, &reference)),
            _ => {}
        }
    }

    let changes_settings =
        |action: &Button| matches!(action, Button::Edit { .. } | Button::Patch { .. });
    if !found.iter().any(changes_settings) && reference.has_form(&Action::Update) {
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
fn of_steps(connector: &str, steps: &[Command<'_>], reference: &ErrorCodePage) -> Option<Button> {
    // The console cannot change a topic, so it shows that command as a step that must run first.
    let first = steps.first()?.action().filter(|it| matches!(it, Action::SetTopic { .. }));
    let is_preparation =
        |step: &Command<'_>| matches!(step.action(), Some(Action::Stop | Action::SetTopic { .. }));
    let command = steps.iter().find(|step| !is_preparation(step))?;
    let open = |label, path| Some(Button::Open { label, path });
    match command.action()? {
        Action::Doctor => open("Run the doctor", "/console/doctor".to_owned()),
        _ if command.name != connector => None,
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
        action if !reference.has_form(&action) => None,
        Action::Patch(settings) => {
            Some(match settings.iter().find(|setting| !reference.has_value(setting)) {
                Some(unknown) => edit(&unknown.key),
                None => Button::Patch { settings, first: first.map(|step| step.to_string()) },
            })
        }
        Action::Skip { row, reason } => Some(Button::Skip { row, reason }),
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
    use super::*;

    fn labels(code: &str, remedy: &str) -> Vec<String> {
        of_remedy("a", code, remedy).iter().map(Button::label).collect()
    }

    fn target(code: &str, remedy: &str) -> Move {
        match of_remedy("a", code, remedy).as_slice() {
            [Button::Move(planned)] => planned.clone(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn each_alternative_gets_an_action() {
        let remedy = "to skip only this row: highwater connector skip a --row 0f --reason 'x y'; or, \
            to skip such rows: highwater connector patch a errors.tolerance=all";
        let expected = ["Skip this row", "Set errors.tolerance to all"];
        assert_eq!(labels("PG_VALUE_UNREADABLE", remedy), expected);

        let remedy = "check database.user, database.password and the server's pg_hba.conf; then \
            highwater connector restart a";
        let expected = ["Edit database.password", "Edit database.user", "Restart the connector"];
        assert_eq!(labels("PG_LOGIN_REFUSED", remedy), expected);
    }

    #[test]
    fn an_edit_of_the_offset_becomes_one_planned_move() {
        let remedy = "highwater connector stop a; highwater offsets set a lsn=0/9 --remove commit_lsn \
            --allow-skip --reason 'bad value'; highwater connector resume a";
        let planned = target("PG_VALUE_UNREADABLE", remedy);
        assert_eq!((&*planned.to, &*planned.reason), ("commit_lsn=null lsn=0/9", "bad value"));

        let planned =
            target("CDC-6003", "highwater offsets set a --scn SCN --reason TEXT --resume");
        assert_eq!((planned.placeholder.as_deref(), &*planned.reason), (Some("SCN"), ""));
    }

    #[test]
    fn a_setting_that_must_precede_a_move_is_offered_alone() {
        let remedy = "highwater connector patch a snapshot.mode=initial; highwater offsets set a \
            --to snapshot --dry-run";
        assert_eq!(labels("PG_SLOT_MISSING", remedy), ["Set snapshot.mode to initial"]);
    }

    #[test]
    fn an_invalid_key_leads_to_the_editor_in_any_wording() {
        assert_eq!(labels("CONFIG_INVALID", "change http.url"), ["Edit http.url"]);
    }

    #[test]
    fn a_name_cannot_add_an_action() {
        for name in [
            "highwater offsets set a --to snapshot",
            "highwater connector patch a database.hostname=other",
            "highwater connector patch b table.change.handling.mode=snapshot",
            "\"x highwater connector restart a\"",
            "`highwater connector restart a`",
        ] {
            assert_eq!(labels("PG_TABLE_CHANGED", &format!("exclude {name}; or wait")), [""; 0]);
        }
    }

    #[test]
    fn a_value_that_the_page_lacks_is_left_to_the_editor() {
        for value in ["PASSWORD", "other"] {
            let remedy = format!("highwater connector patch a connection.password={value}");
            assert_eq!(labels("SQL_SINK_LOGIN_REFUSED", &remedy), ["Edit connection.password"]);
        }
    }
}
