//! Finds the `highwater` commands and the SQL statements in the text of a remedy. No I/O.
//!
//! [`pieces`] never searches quoted text, because remedies quote the names of tables and columns.

use super::{Action, OffsetEdit, Setting};
use crate::CONNECTOR_NAME;
use crate::text::{ROW_DATA_HIDDEN, show_row_data};

const PROGRAM: &str = "highwater ";

/// The commands that remedies print, each with the number of names that follow it.
const VERBS: [(&str, usize); 42] = [
    ("connector delete", 1),
    ("connector list", 0),
    ("connector patch", 1),
    ("connector plugins", 0),
    ("connector restart", 1),
    ("connector resume", 1),
    ("connector show", 1),
    ("connector skip", 1),
    ("connector stop", 1),
    ("connector update", 1),
    ("dead-letters dismiss", 1),
    ("dead-letters list", 1),
    ("dead-letters replay", 1),
    ("doctor", 0),
    ("explain", 1),
    ("offsets delete", 1),
    ("offsets history", 1),
    ("offsets set", 1),
    ("offsets show", 1),
    ("oracle resnapshot", 1),
    ("oracle setup-sql", 0),
    ("oracle transactions", 1),
    ("pipeline apply", 1),
    ("pipeline recover", 1),
    ("pipeline restart", 1),
    ("pipeline show", 1),
    ("server", 0),
    ("snapshot", 1),
    ("status", 0),
    ("stream create", 1),
    ("stream delete", 1),
    ("stream list", 0),
    ("stream show", 1),
    ("topic delete", 1),
    ("topic list", 0),
    ("topic release", 2),
    ("topic set", 1),
    ("topic show", 1),
    ("user change", 1),
    ("user list", 0),
    ("webhook attempts", 1),
    ("webhook test", 1),
];

/// Without further arguments, these commands are only mentioned in a sentence.
const NEED_ARGUMENTS: [&str; 4] =
    ["connector patch", "connector skip", "connector update", "offsets set"];

const FLAGS_WITH_VALUE: &str = "--config --destination --file --forget-released --grant --partition \
    --reason --remove --role --row --scn --tables --to --trail --unset --url --users-file";

const SQL_VERBS: [&str; 9] =
    ["ALTER ", "CREATE ", "DELETE ", "DROP ", "EXEC ", "GRANT ", "SELECT ", "SET ", "USE "];

/// The places at which a sentence continues after a statement.
const SQL_ENDS: [&str; 9] = [";", ")", "\n", ". ", ": ", ", then", ", or", ", and", " in the "];

/// Words which show that a sentence only mentions a statement. Remedies write keywords in capitals.
const PROSE: [&str; 7] = [" the ", " on ", " to ", " for ", " if ", " and ", " or "];

#[derive(PartialEq, Eq, Debug)]
struct Flag {
    name: String,
    value: String,
}

/// One `highwater` command. Its values are without their shell quotes.
#[derive(PartialEq, Eq, Debug)]
pub struct Command<'a> {
    text: &'a str,
    verb: &'static str,
    /// The connector, topic or stream that the command acts on. For `topic release`, the hold.
    pub name: String,
    /// `KEY=VALUE` pairs, or the tables of a snapshot.
    words: Vec<String>,
    flags: Vec<Flag>,
}

/// A part of a remedy's text.
#[derive(PartialEq, Eq, Debug)]
pub struct Piece<'a> {
    /// The part, without enclosing backticks.
    pub text: &'a str,
    /// The way in which an operator uses the part.
    pub kind: Kind<'a>,
}

/// The content of a [`Piece`].
#[derive(PartialEq, Eq, Debug)]
pub enum Kind<'a> {
    /// Sentences.
    Prose,
    /// Commands that are run in this order.
    Shell(Vec<Command<'a>>),
    /// A command in backticks. It can be copied, but MySQL also quotes names that way.
    Quoted,
    /// Statements for the database.
    Sql,
}

/// A value from the start of a text, and the text after it.
struct Parsed<'a, T> {
    value: T,
    rest: &'a str,
}

impl<'a> Command<'a> {
    /// Parses the command with which `text` starts.
    pub fn starting(text: &'a str) -> Option<Self> {
        let after = text.strip_prefix(PROGRAM)?;
        let continues = |letter: char| letter.is_alphanumeric() || letter == '-';
        let is_next = |verb| after.strip_prefix(verb).is_some_and(|it| !it.starts_with(continues));
        let (verb, name_count) = VERBS.into_iter().find(|(verb, _)| is_next(*verb))?;
        let mut command = Self { text, verb, name: String::new(), words: vec![], flags: vec![] };
        let mut rest = &after[verb.len()..];
        // Only the last name is kept. `topic release` has two, but it is no `Action`.
        for _ in 0..name_count {
            let name = next_word(rest).filter(|name| !name.value.starts_with("--"))?;
            (command.name, rest) = (name.value, name.rest);
        }

        while let Some(word) = next_word(rest) {
            if word.value.starts_with("--") {
                let has_value = FLAGS_WITH_VALUE.split(' ').any(|flag| flag == word.value);
                let value = match has_value {
                    true => next_word(word.rest)?,
                    false => Parsed { value: String::new(), rest: word.rest },
                };
                command.flags.push(Flag { name: word.value, value: value.value });
                rest = value.rest;
            } else if word.value.contains('=') || (verb == "snapshot" && is_table(&word.value)) {
                command.words.push(word.value);
                rest = word.rest;
            } else {
                break;
            }
        }

        // A pair that is not one shell word would be missing from the copied command.
        if starts_with_pair(rest) {
            return None;
        }
        let is_bare = command.words.is_empty() && command.flags.is_empty();
        if is_bare && NEED_ARGUMENTS.contains(&verb) {
            return None;
        }

        command.text = before(text, rest);
        Some(command)
    }

    /// Returns the action that the command takes, if it is one that repairs a connector.
    pub fn action(&self) -> Option<Action> {
        Some(match self.verb {
            "connector restart" => Action::Restart,
            "connector resume" => Action::Resume,
            "connector stop" => Action::Stop,
            "connector show" => Action::Show,
            "connector update" => Action::Update,
            "connector patch" if self.words.is_empty() => Action::Unset(self.value("--unset")?),
            "connector patch" => Action::Patch(settings(&self.words)),
            "connector delete" => Action::Delete { drops_slot: self.has("--drop-slot") },
            "connector skip" => Action::Skip {
                row: show_row_data(&self.value("--row")?),
                reason: self.value("--reason").unwrap_or_default(),
            },
            "snapshot" => Action::Snapshot(self.words.clone()),
            "offsets set" => self.offset_edit().action(),
            "offsets delete" if !self.has("--partition") => Action::DeleteOffsets,
            "topic set" => {
                let [setting] = settings(&self.words).try_into().ok()?;
                Action::SetTopic { topic: self.name.clone(), setting }
            }
            "dead-letters list" | "dead-letters replay" | "dead-letters dismiss" => {
                Action::DeadLetters
            }
            "webhook attempts" | "webhook test" => Action::Attempts,
            "doctor" => Action::Doctor,
            _ => return None,
        })
    }

    /// Returns the command as it was written.
    pub(super) const fn text(&self) -> &'a str {
        self.text
    }

    fn offset_edit(&self) -> OffsetEdit {
        OffsetEdit {
            partition: settings(self.values("--partition")),
            to: self.value("--to"),
            scn: self.value("--scn"),
            fields: settings(&self.words),
            removed: self.values("--remove").cloned().collect(),
            forgotten: self.value("--forget-released"),
            allows_skip: self.has("--allow-skip"),
            reason: self.value("--reason"),
            resumes: self.has("--resume"),
            is_dry_run: self.has("--dry-run"),
        }
    }

    /// Returns the values of a flag. A flag that takes none has an empty one.
    fn values(&self, name: &'static str) -> impl Iterator<Item = &String> {
        self.flags.iter().filter(move |flag| flag.name == name).map(|flag| &flag.value)
    }

    fn value(&self, name: &'static str) -> Option<String> {
        self.values(name).next().cloned()
    }

    fn has(&self, name: &'static str) -> bool {
        self.values(name).next().is_some()
    }
}

fn settings<'a>(words: impl IntoIterator<Item = &'a String>) -> Vec<Setting> {
    let pairs = words.into_iter().filter_map(|word| word.split_once('='));
    pairs.map(|(key, value)| Setting::new(key, value)).collect()
}

/// Returns the subcommands that [`Command::starting`] knows, such as `connector restart`.
pub fn verbs() -> impl Iterator<Item = &'static str> {
    VERBS.into_iter().map(|(verb, _)| verb)
}

/// Splits a remedy into its prose and the parts that can be pasted.
pub fn pieces(text: &str) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    // Both are suffixes of `text`. `prose` starts after the last piece, and `rest` at the scan position.
    let mut prose = text;
    let mut rest = text;
    while let Some(letter) = rest.chars().next() {
        let earlier = before(text, rest);
        let starts_word = earlier.is_empty() || earlier.ends_with([' ', '(', '\n']);
        let found = starts_word
            .then(|| parse_shell_commands(rest).or_else(|| parse_sql_statements(earlier, rest)))
            .flatten();
        if let Some(found) = found {
            pieces.extend([Piece { text: before(prose, rest), kind: Kind::Prose }, found.value]);
            (prose, rest) = (found.rest, found.rest);
            continue;
        }
        let is_apostrophe = letter == '\'' && earlier.ends_with(char::is_alphanumeric);
        let unquoted = if is_apostrophe { None } else { after_quotes(rest) };
        rest = unquoted.unwrap_or(&rest[letter.len_utf8()..]);
    }

    pieces.push(Piece { text: prose, kind: Kind::Prose });
    pieces.retain(|piece| !piece.text.is_empty());
    pieces
}

/// Returns every action in `text`, even in quotes. A name in a remedy can imitate a command, so use
/// [`pieces`] for actions that are offered to an operator.
pub fn actions(text: &str) -> impl Iterator<Item = Action> {
    located(text).map(|(_, action)| action)
}

/// Returns `remedy` with `step` as the command before each `action`.
pub fn insert_before(remedy: &str, action: &Action, step: &Action) -> String {
    let mut extended = remedy.to_owned();
    for (at, _) in located(remedy).filter(|(_, found)| found == action) {
        let inserted = extended.len() - remedy.len();
        extended.insert_str(at + inserted, &format!("{step}; "));
    }
    extended
}

fn located(text: &str) -> impl Iterator<Item = (usize, Action)> {
    let starts = text.match_indices(PROGRAM);
    starts.filter_map(|(at, _)| Some((at, Command::starting(&text[at..])?.action()?)))
}

/// Returns the part of `text` that precedes its suffix `rest`.
fn before<'a>(text: &'a str, rest: &str) -> &'a str {
    &text[..text.len() - rest.len()]
}

/// Returns true if `text` starts with a space and a word that has `=`, such as `KEY=$(id)`.
fn starts_with_pair(text: &str) -> bool {
    let Some(after_space) = text.strip_prefix(' ') else { return false };
    after_space.split([' ', '\n']).next().is_some_and(|word| word.contains('='))
}

/// Distinguishes a table, such as `public.orders` or `ORDERS`, from the next word of a sentence.
fn is_table(word: &str) -> bool {
    word.contains(|letter: char| letter == '.' || letter.is_uppercase())
}

/// Parses a space and one shell word. Rejects a word that a shell would expand.
fn next_word(text: &str) -> Option<Parsed<'_, String>> {
    let start = text.strip_prefix(' ')?;
    for placeholder in [ROW_DATA_HIDDEN, CONNECTOR_NAME] {
        if let Some(rest) = start.strip_prefix(placeholder) {
            return Some(Parsed { value: placeholder.to_owned(), rest });
        }
    }

    // Inside the worker, a row's ID is still enclosed in `⟦` and `⟧`, which mark it as row data.
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_./:=@,+⟦⟧".contains(letter);
    let mut value = String::new();
    let mut rest = start;
    loop {
        // A word joins single-quoted, double-quoted, escaped and plain parts, as in a shell.
        let (part, after) = if let Some(quoted) = rest.strip_prefix('\'') {
            quoted.split_once('\'')?
        } else if let Some(quoted) = rest.strip_prefix('"') {
            quoted.split_once('"').filter(|(inner, _)| !inner.contains(['$', '`', '\\', '!']))?
        } else if let Some(after) = rest.strip_prefix(r"\'") {
            ("'", after)
        } else {
            let after = rest.trim_start_matches(is_plain);
            let plain = match after.starts_with(['\'', '"', '\\']) {
                true => before(rest, after),
                // The final punctuation belongs to the sentence.
                false => before(rest, after).trim_end_matches([',', '.', ':']),
            };
            if plain.is_empty() {
                break;
            }
            rest.split_at(plain.len())
        };
        value.push_str(part);
        rest = after;
    }
    let ends_at_boundary =
        rest.is_empty() || rest.starts_with([' ', '\n', ';', ',', '.', ':', ')', '`']);
    (ends_at_boundary && rest.len() < start.len()).then_some(Parsed { value, rest })
}

/// Parses one command in backticks, or commands that semicolons separate.
fn parse_shell_commands(text: &str) -> Option<Parsed<'_, Piece<'_>>> {
    if let Some(quoted) = text.strip_prefix('`') {
        let command = Command::starting(quoted)?;
        let rest = quoted[command.text.len()..].strip_prefix('`')?;
        return Some(Parsed { value: Piece { text: command.text, kind: Kind::Quoted }, rest });
    }
    let first = Command::starting(text)?;
    let mut rest = &text[first.text.len()..];
    let mut commands = vec![first];
    while let Some(after) = rest.strip_prefix("; ")
        && let Some(command) = Command::starting(after)
    {
        rest = &after[command.text.len()..];
        commands.push(command);
    }
    Some(Parsed { value: Piece { text: before(text, rest), kind: Kind::Shell(commands) }, rest })
}

/// Parses statements that semicolons separate, unless they continue the SQL in `earlier`.
fn parse_sql_statements<'a>(earlier: &str, text: &'a str) -> Option<Parsed<'a, Piece<'a>>> {
    let is_sql = |letter: char| letter.is_uppercase() || letter == ')';
    if earlier.trim_end_matches([' ', '(']).ends_with(is_sql) {
        return None;
    }
    let mut rest = after_statement(text)?;
    while let Some(after) = rest.strip_prefix(';').map(str::trim_start).and_then(after_statement) {
        rest = after;
    }
    Some(Parsed { value: Piece { text: before(text, rest), kind: Kind::Sql }, rest })
}

/// Returns the text after the statement with which `text` starts.
fn after_statement(text: &str) -> Option<&str> {
    SQL_VERBS.iter().find(|verb| text.starts_with(**verb))?;
    let mut rest = text;
    let mut depth = 0_usize;
    while let Some(letter) = rest.chars().next() {
        let starts_with_any = |texts: &[&str]| texts.iter().any(|text| rest.starts_with(*text));
        if depth == 0 && (rest == "." || starts_with_any(&SQL_ENDS)) {
            break;
        }
        if depth == 0 && starts_with_any(&PROSE) {
            return None;
        }
        depth = (depth + usize::from(letter == '(')).saturating_sub(usize::from(letter == ')'));
        rest = after_quotes(rest).unwrap_or(&rest[letter.len_utf8()..]);
    }
    Some(rest)
}

/// Returns the text after the quoted string or name with which `text` starts.
fn after_quotes(text: &str) -> Option<&str> {
    let close = match text.chars().next()? {
        '[' => ']',
        quote @ ('\'' | '"' | '`') => quote,
        _ => return None,
    };
    let mut rest = text[1..].split_once(close)?.1;
    // SQL doubles a quote inside quotes.
    while let Some(inner) = rest.strip_prefix(close) {
        rest = inner.split_once(close)?.1;
    }
    Some(rest)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::text::shell_word;

    fn pasted(text: &str) -> Vec<&str> {
        let pieces = pieces(text).into_iter();
        pieces.filter(|piece| piece.kind != Kind::Prose).map(|piece| piece.text).collect()
    }

    #[test]
    fn commands_end_where_the_sentence_continues() {
        let remedy = "the table's owner: GRANT A, B ON \"x;y\".t TO u, then highwater offsets set a \
            k=a.b --reason 'a; b'. See highwater doctor to find it, or restart it (highwater connector \
            stop a; highwater connector resume a): or `highwater topic delete T --yes`";
        let expected = [
            "GRANT A, B ON \"x;y\".t TO u",
            "highwater offsets set a k=a.b --reason 'a; b'",
            "highwater doctor",
            "highwater connector stop a; highwater connector resume a",
            "highwater topic delete T --yes",
        ];
        assert_eq!(pasted(remedy), expected);
    }

    #[test]
    fn mentions_and_quoted_names_are_prose() {
        for text in [
            "use highwater offsets set to move the offset",
            "move past it with highwater offsets set --allow-skip and reload",
            "repair it with highwater snapshot. If it fails",
            "grant SELECT on the table",
            "exclude \"x; highwater connector restart a\" or [a]] highwater doctor ]",
            "highwater connector patch a k=v x=$(id)",
        ] {
            assert_eq!(pasted(text), [""; 0], "{text}");
        }
    }

    #[test]
    fn a_step_is_inserted_before_each_occurrence_of_its_action() {
        let plan = OffsetEdit::start_over().action();
        let step = Action::set("snapshot.mode", "initial");
        let other = Action::Restart;
        assert_eq!(
            insert_before(&format!("{plan}; or {other}, then {plan}"), &plan, &step),
            format!("{step}; {plan}; or {other}, then {step}; {plan}")
        );
    }

    /// Returns an example of the next variant. A new variant does not compile without its own arm.
    fn next(action: &Action, value: &str, flags: [bool; 4]) -> Option<Action> {
        let [drops_slot, allows_skip, resumes, is_dry_run] = flags;
        let text = || Some(value.to_owned());
        Some(match action {
            Action::Restart => Action::Resume,
            Action::Resume => Action::Stop,
            Action::Stop => Action::Show,
            Action::Show => Action::Update,
            Action::Update => Action::set_all(&[("key", value), ("other", value)]),
            Action::Patch(_) => Action::Unset(value.to_owned()),
            Action::Unset(_) => Action::Delete { drops_slot },
            Action::Delete { .. } => Action::Skip { row: "0f".to_owned(), reason: value.into() },
            Action::Skip { .. } => Action::Snapshot(vec![format!("s.{value}"), "T".to_owned()]),
            Action::Snapshot(_) => Action::Move(Box::new(OffsetEdit {
                partition: vec![Setting::new("p", value)],
                to: text(),
                scn: text(),
                fields: vec![Setting::new("f", value)],
                removed: vec![value.to_owned(), "g".to_owned()],
                forgotten: text(),
                allows_skip,
                reason: text(),
                resumes,
                is_dry_run,
            })),
            Action::Move(_) => Action::DeleteOffsets,
            Action::DeleteOffsets => Action::set_topic(&format!("t{value}"), "key", value),
            Action::SetTopic { .. } => Action::DeadLetters,
            Action::DeadLetters => Action::Attempts,
            Action::Attempts => Action::Doctor,
            Action::Doctor => return None,
        })
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn a_quoted_name_is_read_back(name in "[a'\"; $é\\[`]{1,8}") {
            let text = format!("highwater connector restart {}, then wait", shell_word(&name));
            prop_assert_eq!(Command::starting(&text).unwrap().name, name);
        }

        #[test]
        fn every_action_is_read_back_and_its_values_add_none(
            value in "(; highwater doctor|--resume|[a'\" $=`\\[.,:]){1,6}",
            flags in any::<[bool; 4]>(),
        ) {
            let all = std::iter::successors(Some(Action::Restart), |it| next(it, &value, flags));
            for action in all {
                let text = format!("{action}, then wait");
                let Kind::Shell(commands) = pieces(&text).remove(0).kind else { panic!("{text}") };
                let found: Vec<_> = commands.iter().map(Command::action).collect();
                prop_assert_eq!(found, [Some(action)]);
                prop_assert_eq!(pasted(&text).len(), 1);
            }
        }

        #[test]
        fn only_backticks_are_lost(text in "(highwater doctor|SET |[ '\"`\\[\\]();.é]){0,12}") {
            let joined: String = pieces(&text).iter().map(|piece| piece.text).collect();
            prop_assert_eq!(joined.replace('`', ""), text.replace('`', ""));
        }
    }
}
