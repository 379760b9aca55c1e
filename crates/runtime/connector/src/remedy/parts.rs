//! An advice as the sequence of its sentences and steps, for a printer. No I/O.

use std::cmp::Reverse;

use super::{Action, Advice, AdviceStep, Phrase, StepKind};
use crate::text::ends_in_row_data;

/// One part of an [`Advice`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AdvicePart<'a> {
    /// Sentences that are the same for every user.
    Text(&'a str),
    /// Words that name a connector or a task.
    Phrase(Phrase),
    /// Statements for the database.
    Sql(&'a str),
    /// A command that is the same for every user.
    Command(&'a str),
    /// A command that the user of a pipeline file may have to replace.
    Action(AdvisedAction<'a>),
}

/// An action on one connector.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AdvisedAction<'a> {
    /// The action.
    pub action: &'a Action,
    /// The connector's name.
    pub connector: &'a str,
    /// The command.
    pub command: &'a str,
}

impl Advice {
    /// Returns the parts in the order of the text.
    pub fn parts(&self) -> Vec<AdvicePart<'_>> {
        let mut parts = Vec::new();
        let mut end = 0;
        for (start, step) in self.placed_steps() {
            parts.push(AdvicePart::Text(&self[end..start]));
            parts.push(match &step.kind {
                StepKind::Phrase(phrase) => AdvicePart::Phrase(*phrase),
                StepKind::Sql => AdvicePart::Sql(&step.text),
                StepKind::Command => AdvicePart::Command(&step.text),
                StepKind::Action { action, connector } => {
                    AdvicePart::Action(AdvisedAction { action, connector, command: &step.text })
                }
            });
            end = start + step.text.len();
        }

        parts.push(AdvicePart::Text(&self[end..]));
        parts.retain(|part| *part != AdvicePart::Text(""));
        parts
    }

    /// Returns the actions in the order of the text.
    pub fn actions(&self) -> impl Iterator<Item = &Action> {
        self.placed_steps().into_iter().filter_map(|(_, step)| match &step.kind {
            StepKind::Action { action, .. } => Some(action),
            _ => None,
        })
    }

    /// Returns true if the text has the phrase.
    pub fn has(&self, phrase: Phrase) -> bool {
        self.parts().contains(&AdvicePart::Phrase(phrase))
    }

    /// Returns the steps that the text has, each with its start. Of overlapping steps, the first
    /// and then the longest counts.
    pub(super) fn placed_steps(&self) -> Vec<(usize, &AdviceStep)> {
        let mut placed = Vec::new();
        for step in self.known_steps() {
            placed.extend(self.match_indices(&step.text).map(|(start, _)| (start, step)));
        }
        placed.sort_by_key(|(start, step)| (*start, Reverse(step.text.len())));

        let mut end = 0;
        placed.retain(|(start, step)| {
            // The server hides row data in each part separately, so no part may end inside it.
            let splits_row_data = ends_in_row_data(&self[..*start]) || ends_in_row_data(&step.text);
            let counts = *start >= end && !splits_row_data;
            if counts {
                end = start + step.text.len();
            }
            counts
        });
        placed
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;
    use crate::advice;
    use crate::remedy::RESTART_TASK;
    use crate::text::{hide_row_data, row_data};

    fn fragments() -> Vec<Advice> {
        vec![
            Action::Restart.of("a"),
            Action::Restart.of("ab"),
            Action::Skip { row: "secret".to_owned(), reason: "r".to_owned() }.into(),
            RESTART_TASK.into(),
            advice!("<sql>GRANT a</sql>"),
            advice!("<sql>GRANT a; GRANT b</sql>"),
            row_data("secret GRANT a restart the task secret").into(),
            "é; ".into(),
        ]
    }

    fn text<'a>(part: &AdvicePart<'a>) -> &'a str {
        match part {
            AdvicePart::Text(text) | AdvicePart::Sql(text) | AdvicePart::Command(text) => text,
            AdvicePart::Phrase(phrase) => phrase.text(),
            AdvicePart::Action(advised) => advised.command,
        }
    }

    #[test]
    fn the_longest_step_counts() {
        let advice = Advice::join([Action::Restart.of("ab"), Action::Restart.of("a")], " ");
        let texts: Vec<_> = advice.parts().iter().map(text).collect();
        assert_eq!(texts, ["highwater connector restart ab", " ", "highwater connector restart a"]);
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn the_parts_are_the_text_and_keep_row_data_marked(
            chosen in prop::collection::vec(select(fragments()), 0..8),
        ) {
            let advice = Advice::join(chosen, "");
            let parts = advice.parts();

            prop_assert_eq!(&advice, &parts.iter().map(text).collect::<String>());
            for part in &parts {
                prop_assert!(!hide_row_data(text(part)).contains("secret"), "{:?}", part);
            }
        }
    }
}
