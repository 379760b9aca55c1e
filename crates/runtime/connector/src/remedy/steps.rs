//! The syntax of a remedy around its commands: steps, alternatives and fixed phrases. No I/O.
//!
//! A remedy is written once and shown in several situations: before its connector exists, while the
//! task retries, and after the task has failed. The parts that depend on the situation are written
//! from the values here, so the same values find them again.

use std::fmt::{self, Display};
use std::ops::Range;

use super::{Action, RESTART};

/// The separator between the steps of a remedy.
pub const NEXT_STEP: &str = "; ";

/// The separator between remedies of which the operator chooses one.
const ALTERNATIVE: &str = "; or, ";

/// [`Phrase::RestartConnector`], for use in a format string.
pub const RESTART_CONNECTOR: Phrase = Phrase::RestartConnector;
/// [`Phrase::RestartTask`], for use in a format string.
pub const RESTART_TASK: Phrase = Phrase::RestartTask;
/// [`Phrase::TaskRetries`], for use in a format string.
pub const TASK_RETRIES: Phrase = Phrase::TaskRetries;
/// [`Phrase::AsAdministrator`], for use in a format string.
pub const AS_ADMINISTRATOR: Phrase = Phrase::AsAdministrator;

/// A part of a sentence that is removed or completed where the remedy is shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phrase {
    /// Asks for a restart of the connector. The worker adds the command if a task has failed.
    RestartConnector,
    /// Asks for a restart of the task, which has the same command.
    RestartTask,
    /// Promises a retry. The worker removes the step when the retries end.
    TaskRetries,
    /// Introduces SQL that needs an administrator's rights.
    AsAdministrator,
}

impl Phrase {
    const fn encoding(self) -> &'static str {
        match self {
            Self::RestartConnector => "restart the connector",
            Self::RestartTask => "restart the task",
            Self::TaskRetries => "the task retries automatically",
            Self::AsAdministrator => "as an administrator:",
        }
    }

    /// Returns true if `remedy` has the phrase.
    pub fn is_in(self, remedy: &str) -> bool {
        self.end_in(remedy).is_some()
    }

    /// Returns the rest of `step` after this phrase, or all of it if it starts otherwise.
    pub fn removed_from(self, step: &str) -> &str {
        let end = self.end_in(step).filter(|end| *end == self.encoding().len());
        end.map_or(step, |end| step[end..].trim_start())
    }

    /// Returns the last phrase in `prose` that names a connector or a task, with its place.
    pub(super) fn last_in(prose: &str) -> Option<(Self, Range<usize>)> {
        let phrases = [RESTART_CONNECTOR, RESTART_TASK, TASK_RETRIES].into_iter();
        let ends = phrases.filter_map(|phrase| Some((phrase, phrase.end_in(prose)?)));
        let (phrase, end) = ends.max_by_key(|(_, end)| *end)?;
        Some((phrase, end - phrase.encoding().len()..end))
    }

    fn end_in(self, remedy: &str) -> Option<usize> {
        Some(remedy.rfind(self.encoding())? + self.encoding().len())
    }
}

impl Display for Phrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.encoding())
    }
}

/// A family of commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subcommand {
    /// The commands that manage a connector.
    Connector,
    /// The command that reads tables again.
    Snapshot,
}

impl Subcommand {
    /// Returns true if `remedy` names such a command, even without the arguments of an [`Action`].
    pub fn is_in(self, remedy: &str) -> bool {
        remedy.contains(match self {
            Self::Connector => "highwater connector",
            Self::Snapshot => "highwater snapshot",
        })
    }
}

/// Splits a remedy into its steps. [`NEXT_STEP`] joins them again.
pub fn steps(remedy: &str) -> impl Iterator<Item = &str> {
    remedy.split(NEXT_STEP)
}

/// Splits a remedy into those of which the operator chooses one.
pub fn alternatives(remedy: &str) -> impl Iterator<Item = &str> {
    remedy.split(ALTERNATIVE)
}

/// Adds the command to the phrase that asks for a restart. Returns `None` if there is no such phrase.
pub fn with_restart_command(remedy: &str) -> Option<String> {
    let end = RESTART_CONNECTOR.end_in(remedy).or_else(|| RESTART_TASK.end_in(remedy))?;
    Some(format!("{} ({RESTART}){}", &remedy[..end], &remedy[end..]))
}

/// Offers `highwater pipeline recover` first, and the steps of `by_hand` as the alternative.
pub fn with_recovery(by_hand: &str) -> String {
    format!(
        "highwater pipeline recover {}, which shows what each destination would lose and asks \
         first{ALTERNATIVE}by hand: {by_hand}",
        crate::CONNECTOR_NAME
    )
}

/// Appends `step` as the last step.
pub fn followed_by(remedy: &str, step: impl Display) -> String {
    format!("{remedy}{NEXT_STEP}then {step}")
}

/// Removes the restart of `connector` from the end of a remedy.
pub fn before_restart<'a>(remedy: &'a str, connector: &str) -> &'a str {
    let restart = Action::Restart.of(connector);
    let endings = [followed_by("", &restart), format!(", then {RESTART_CONNECTOR} ({restart})")];
    endings.iter().find_map(|ending| remedy.strip_suffix(ending.as_str())).unwrap_or(remedy)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{BY_ITSELF, ConnectorError, ErrorKind};

    const PHRASES: [Phrase; 4] = [RESTART_CONNECTOR, RESTART_TASK, TASK_RETRIES, AS_ADMINISTRATOR];

    #[test]
    fn the_default_remedy_of_a_retried_error_promises_a_retry() {
        assert!(TASK_RETRIES.is_in(BY_ITSELF));
    }

    #[test]
    fn a_command_belongs_to_its_own_family() {
        let families = [Subcommand::Connector, Subcommand::Snapshot];
        let of = |action: Action| families.map(|family| family.is_in(&action.to_string()));
        assert_eq!(of(Action::Stop), [true, false]);
        assert_eq!(of(Action::snapshot("s.t")), [false, true]);
        assert_eq!(of(Action::Doctor), [false, false]);
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn every_phrase_is_read_back_in_its_own_step(text in "[a-zé][a-zé ,]{0,8}") {
            for phrase in PHRASES {
                let step = format!("{phrase} {text}");
                let remedy = format!("{text}{NEXT_STEP}{step}{ALTERNATIVE}{text}");
                let chosen: Vec<Vec<_>> =
                    alternatives(&remedy).map(|it| steps(it).collect()).collect();
                prop_assert_eq!(chosen, [vec![&*text, &*step], vec![&*text]]);
                prop_assert!(PHRASES.iter().all(|it| it.is_in(&step) == (*it == phrase)));
                prop_assert_eq!(phrase.removed_from(&step), &*text);
                prop_assert_eq!(phrase.removed_from(&remedy), &*remedy);
            }
        }

        #[test]
        fn an_added_restart_is_removed_again(fix in "[a-zé ,]{1,8}", name in "[a' ]{1,4}") {
            prop_assert_eq!(with_restart_command(&fix), None);
            let completed = with_restart_command(&format!("{fix}, then {RESTART_CONNECTOR}"));
            for remedy in [followed_by(&fix, RESTART), completed.unwrap()] {
                let error = ConnectorError::stop("X_1", ErrorKind::Data, "", remedy).of(&name);
                prop_assert_eq!(before_restart(&error.remedy, &name), &*fix);
            }
        }
    }
}
