//! A remedy's text with its typed steps. No I/O.

use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::ops::{AddAssign, Deref};

use serde::{Deserialize, Serialize};

use super::{Action, Phrase};
use crate::CONNECTOR_NAME;
use crate::text::{row_data, shell_word};

/// A remedy or a warning. It displays as the text for a user of commands.
///
/// A step has its own text instead of a position. On the way to a reader, secrets and row data are
/// removed from the text, and warnings are split into lines. A step counts wherever its text
/// remains whole.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[must_use]
pub struct Advice(Box<Content>);

/// The fields are boxed, because every `Result` with an error has room for an advice.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
struct Content {
    text: String,
    steps: BTreeSet<AdviceStep>,
}

/// A part of an advice that is more than a sentence.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct AdviceStep {
    /// The step as the advice has it.
    pub text: String,
    /// Its meaning.
    pub kind: StepKind,
}

/// The meaning of an [`AdviceStep`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepKind {
    /// Words that a printer may replace.
    Phrase(Phrase),
    /// Statements for the database.
    Sql,
    /// A command that is the same for every user.
    Command,
    /// A command on one connector.
    Action {
        /// The command's effect.
        action: Action,
        /// The connector's name, or [`CONNECTOR_NAME`].
        connector: String,
    },
}

impl Advice {
    /// Creates an advice from a text and the steps that it may contain.
    pub fn new(text: impl Into<String>, steps: impl IntoIterator<Item = AdviceStep>) -> Self {
        Self(Box::new(Content { text: text.into(), steps: BTreeSet::new() })).noting(steps)
    }

    /// Creates an advice that is one command.
    pub fn command(text: impl Display) -> Self {
        Self::of_step(text.to_string(), StepKind::Command)
    }

    /// Creates an advice that is only SQL.
    pub fn sql(text: impl Display) -> Self {
        Self::of_step(text.to_string(), StepKind::Sql)
    }

    fn of_step(text: String, kind: StepKind) -> Self {
        Self::new(text.clone(), [AdviceStep { text, kind }])
    }

    /// Returns the text.
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// Returns the steps that the text may contain.
    pub fn steps(&self) -> impl Iterator<Item = AdviceStep> {
        self.0.steps.iter().cloned()
    }

    pub(super) fn known_steps(&self) -> &BTreeSet<AdviceStep> {
        &self.0.steps
    }

    /// Adds steps that the text, or a message beside it, may contain.
    pub fn noting(mut self, steps: impl IntoIterator<Item = AdviceStep>) -> Self {
        self.0.steps.extend(steps.into_iter().filter(|step| !step.text.is_empty()));
        self
    }

    /// Returns another text with the same steps, such as an excerpt.
    pub fn with_text(&self, text: impl Into<String>) -> Self {
        Self::new(text, self.steps())
    }

    /// Appends text or steps.
    pub fn then(mut self, more: impl Into<Self>) -> Self {
        self += more;
        self
    }

    /// Joins advices with a separator.
    pub fn join(all: impl IntoIterator<Item: Into<Self>>, separator: &str) -> Self {
        let all = all.into_iter().map(Into::into);
        all.reduce(|joined: Self, next| joined.then(separator).then(next)).unwrap_or_default()
    }

    /// Replaces the placeholder [`CONNECTOR_NAME`] with a connector's name.
    pub fn of(&self, name: &str) -> Self {
        let word = shell_word(name);
        let steps = self.steps().map(|mut step| {
            step.text = step.text.replace(CONNECTOR_NAME, &word);
            if let StepKind::Action { connector, .. } = &mut step.kind
                && connector == CONNECTOR_NAME
            {
                name.clone_into(connector);
            }
            step
        });
        Self::new(self.replace(CONNECTOR_NAME, &word), steps)
    }

    /// Passes every text through `edit`, for example to remove secrets. An action whose command
    /// changes becomes a plain command, because its values would still have the removed text.
    pub fn map(&self, edit: impl Fn(&str) -> String) -> Self {
        let steps = self.steps().map(|step| {
            let text = edit(&step.text);
            match step.kind {
                StepKind::Action { .. } if text != step.text => {
                    AdviceStep { text, kind: StepKind::Command }
                }
                kind => AdviceStep { text, kind },
            }
        });
        Self::new(edit(self), steps)
    }
}

impl From<Action> for Advice {
    fn from(mut action: Action) -> Self {
        let text = action.command();
        // The server hides row data in each string of a response, so the value needs its own marks.
        if let Action::Skip { row, .. } = &mut action {
            *row = row_data(&row);
        }
        Self::of_step(text, StepKind::Action { action, connector: CONNECTOR_NAME.to_owned() })
    }
}

impl From<Phrase> for Advice {
    fn from(phrase: Phrase) -> Self {
        Self::of_step(phrase.text().to_owned(), StepKind::Phrase(phrase))
    }
}

impl From<String> for Advice {
    fn from(text: String) -> Self {
        Self::new(text, [])
    }
}

impl From<&String> for Advice {
    fn from(text: &String) -> Self {
        Self::new(text, [])
    }
}

impl From<&str> for Advice {
    fn from(text: &str) -> Self {
        Self::new(text, [])
    }
}

impl From<&Self> for Advice {
    fn from(advice: &Self) -> Self {
        advice.clone()
    }
}

impl<T: Into<Self>> AddAssign<T> for Advice {
    fn add_assign(&mut self, more: T) {
        let Content { text, steps } = *more.into().0;
        self.0.text += &text;
        self.0.steps.extend(steps);
    }
}

impl Deref for Advice {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

impl PartialEq<&str> for Advice {
    fn eq(&self, text: &&str) -> bool {
        self.as_str() == *text
    }
}

impl PartialEq<String> for Advice {
    fn eq(&self, text: &String) -> bool {
        self.as_str() == text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advice;
    use crate::remedy::RESTART;

    #[test]
    fn a_name_fills_only_the_open_connectors() {
        let advice = advice!("{RESTART}, {}", Action::Show.of("b")).of("a b");
        assert_eq!(advice, "highwater connector restart 'a b', highwater connector show b");

        let connectors = advice.steps().filter_map(|step| match step.kind {
            StepKind::Action { connector, .. } => Some(connector),
            _ => None,
        });
        assert!(connectors.eq(["a b", "b"]));
    }

    #[test]
    fn a_removed_secret_leaves_no_value_of_an_action() {
        let advice = advice!("{}; {RESTART}", Action::set("key", "secret"));
        let masked = advice.map(|text| text.replace("secret", "***"));

        assert!(!format!("{masked:?}").contains("secret"), "{masked:?}");
        assert!(masked.actions().eq([&RESTART]));
    }
}
