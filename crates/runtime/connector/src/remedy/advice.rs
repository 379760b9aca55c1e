//! A remedy as a list of typed parts, which a printer words for a command or a pipeline file. No
//! I/O.
//!
//! Code that knows its reader builds an [`Advice`]. `ConnectorError`, `Finding`, `Hold` and a
//! status record have only a string for their remedy, so [`Advice::read`] decodes those.
//!
//! `pieces` splits such a string into prose, SQL, shell commands and text in backticks. An
//! [`Action`] is the meaning of a command that acts on one connector, such as a restart. A
//! [`Phrase`] is a fixed wording that a printer may replace, such as "restart the task".
//!
//! *Row data* is a value from a user's table. A message has it between two markers, so that the
//! server can hide it.

use std::fmt::{self, Display};

use super::{Action, Command, Kind, NEXT_STEP, Phrase, Piece, pieces};
use crate::text::{ROW_DATA_START, ends_in_row_data};

/// A remedy or a warning. It displays as the text for a user of commands.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[must_use]
pub struct Advice {
    parts: Vec<AdvicePart>,
}

/// One part of an [`Advice`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AdvicePart {
    /// Sentences that are the same for every user.
    Text(String),
    /// Words that name a connector or a task.
    Phrase(Phrase),
    /// Statements for the database.
    Sql(String),
    /// A command that is the same for every user.
    Command(String),
    /// A command that the user of a pipeline file may have to replace.
    Action(AdvisedAction),
}

/// An action on one connector.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AdvisedAction {
    /// The words before the command.
    pub introduction: Introduction,
    /// The action.
    pub action: Action,
    /// The connector's name.
    pub connector: String,
    /// The command, which can have flags that the action lacks, such as `--url`.
    pub command: String,
}

/// The words that introduce a command. They do not fit an instruction that replaces it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Introduction {
    /// The command begins a sentence, or follows a colon.
    None,
    /// "To skip it, *run* …"
    Run,
    /// "Skip it *with* …"
    With,
}

impl Introduction {
    /// Returns the words before a command.
    pub const fn before_command(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Run => "run ",
            Self::With => " with ",
        }
    }

    /// Returns the punctuation before an instruction, such as "put these lines into the file".
    pub const fn before_instruction(self) -> &'static str {
        match self {
            Self::None | Self::Run => "",
            Self::With => ": ",
        }
    }
}

impl Advice {
    /// Begins with sentences.
    pub fn new(text: &str) -> Self {
        Self::default().text(text)
    }

    /// Appends sentences.
    pub fn text(mut self, text: &str) -> Self {
        self.push(AdvicePart::Text(text.to_owned()));
        self
    }

    /// Appends the command that takes `action` on `connector`.
    pub fn command(self, action: Action, connector: &str) -> Self {
        self.action(Introduction::None, action, connector)
    }

    /// Appends "run" and the command that takes `action` on `connector`.
    pub fn run(self, action: Action, connector: &str) -> Self {
        self.action(Introduction::Run, action, connector)
    }

    fn action(mut self, introduction: Introduction, action: Action, connector: &str) -> Self {
        let command = action.of(connector);
        let connector = connector.to_owned();
        self.push(AdvicePart::Action(AdvisedAction { introduction, action, connector, command }));
        self
    }

    /// Returns the parts in the order of the text.
    pub fn parts(&self) -> &[AdvicePart] {
        &self.parts
    }

    /// Decodes a remedy that has travelled as text. The result displays as `text` again.
    pub fn read(text: &str) -> Self {
        let mut advice = Self::default();
        for Piece { text, kind } in pieces(text) {
            match kind {
                Kind::Prose => advice.push_prose(text),
                Kind::Sql => advice.push(AdvicePart::Sql(text.to_owned())),
                Kind::Shell(commands) => advice.push_commands(&commands),
                // MySQL also quotes names with backticks, so this is never an action.
                Kind::Quoted => {
                    advice = advice.text("`");
                    advice.push(AdvicePart::Command(text.to_owned()));
                    advice = advice.text("`");
                }
            }
        }
        advice
    }

    /// Appends sentences, in which each known phrase becomes a part of its own.
    fn push_prose(&mut self, mut prose: &str) {
        // Phrases are found from the end of the text, so the parts are collected in reverse order.
        let mut reversed = Vec::new();
        while let Some((phrase, place)) = Phrase::last_in(prose) {
            reversed.push(AdvicePart::Text(prose[place.end..].to_owned()));
            reversed.push(AdvicePart::Phrase(phrase));
            prose = &prose[..place.start];
        }

        self.push(AdvicePart::Text(prose.to_owned()));
        for part in reversed.into_iter().rev() {
            self.push(part);
        }
    }

    /// Appends a sequence of shell commands, each as an action if it is one.
    fn push_commands(&mut self, commands: &[Command<'_>]) {
        for (index, command) in commands.iter().enumerate() {
            if index > 0 {
                self.push(AdvicePart::Text(NEXT_STEP.to_owned()));
            }

            let written = command.text().to_owned();
            let part = match command.action() {
                // The values of an action would lose the marks by which row data is hidden.
                Some(action) if !written.contains(ROW_DATA_START) => {
                    AdvicePart::Action(AdvisedAction {
                        introduction: self.take_introduction(),
                        action,
                        connector: command.name.clone(),
                        command: written,
                    })
                }
                _ => AdvicePart::Command(written),
            };
            self.push(part);
        }
    }

    /// Removes the words that introduce a command from the end of the last sentence.
    fn take_introduction(&mut self) -> Introduction {
        let Some(AdvicePart::Text(last)) = self.parts.last_mut() else { return Introduction::None };

        for introduction in [Introduction::Run, Introduction::With] {
            if let Some(length) = last.strip_suffix(introduction.before_command()).map(str::len) {
                last.truncate(length);
                return introduction;
            }
        }
        Introduction::None
    }

    /// Appends a part, and merges adjacent texts.
    ///
    /// The server hides row data in each string of a response separately, so no part may end
    /// between two markers. A part that would, and everything up to the closing marker, becomes
    /// text, even if it looks like a command.
    fn push(&mut self, part: AdvicePart) {
        let text = part.to_string();
        let is_text = matches!(part, AdvicePart::Text(_));

        match self.parts.last_mut() {
            Some(AdvicePart::Text(last)) if is_text || ends_in_row_data(last) => {
                last.push_str(&text);
            }
            _ if text.is_empty() => {}
            _ if ends_in_row_data(&text) => self.parts.push(AdvicePart::Text(text)),
            _ => self.parts.push(part),
        }
    }
}

impl Display for AdvicePart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) | Self::Sql(text) | Self::Command(text) => f.write_str(text),
            Self::Phrase(phrase) => write!(f, "{phrase}"),
            Self::Action(it) => write!(f, "{}{}", it.introduction.before_command(), it.command),
        }
    }
}

impl Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts.iter().try_for_each(|part| write!(f, "{part}"))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;
    use crate::text::{hide_row_data, row_data};

    const FRAGMENTS: &[&str] = &[
        "highwater connector restart a",
        "highwater connector patch a k='v; w'",
        "highwater snapshot a s.secret",
        "`highwater doctor`",
        "restart the task",
        "GRANT secret",
        "secret",
        " run ",
        " with ",
        "; ",
        " ",
        "'",
        "é",
    ];

    fn fragments() -> impl Strategy<Value = String> {
        prop::collection::vec(select(FRAGMENTS), 0..8).prop_map(|all| all.concat())
    }

    #[test]
    fn built_advice_is_read_back() {
        let advice = Advice::new("to skip it, ")
            .run(Action::set("k", "v; w"), "a b")
            .text("; ")
            .command(Action::Restart, "a b");

        assert_eq!(Advice::read(&advice.to_string()), advice);
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(512))]

        #[test]
        fn every_text_displays_as_it_was_written(text in fragments()) {
            prop_assert_eq!(Advice::read(&text).to_string(), text);
        }

        #[test]
        fn no_part_reveals_row_data(start in "(GRANT |run |'| )?", value in fragments()) {
            let text = format!("{start}{}; highwater doctor", row_data(value));
            let advice = Advice::read(&text);

            for part in advice.parts() {
                prop_assert!(!hide_row_data(&part.to_string()).contains("secret"), "{:?}", part);
            }
            prop_assert_eq!(advice.to_string(), text);
        }
    }
}
