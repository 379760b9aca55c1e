//! Adds and removes the clauses of a remedy, which semicolons separate. No I/O.

use super::{Action, Advice, RESTART, RESTART_CONNECTOR, RESTART_TASK, StepKind};
use crate::{CONNECTOR_NAME, advice};

/// The separator between the clauses of a remedy.
pub const NEXT_STEP: &str = "; ";

/// The separator between remedies of which the operator chooses one.
const ALTERNATIVE: &str = "; or, ";

/// Splits a remedy's text into the alternatives of which the operator chooses one.
pub fn alternatives(remedy: &str) -> impl Iterator<Item = &str> {
    remedy.split(ALTERNATIVE)
}

/// Offers `highwater pipeline recover` first, and the steps of `by_hand` as the alternative.
pub fn with_recovery(by_hand: &Advice) -> Advice {
    advice!(
        "<command>highwater pipeline recover {CONNECTOR_NAME}</command>, which shows what each \
         destination would lose and asks first{ALTERNATIVE}by hand: {by_hand}"
    )
}

impl Advice {
    /// Returns the clauses. [`NEXT_STEP`] joins them again.
    pub fn clauses(&self) -> impl Iterator<Item = Self> {
        self.split(NEXT_STEP).map(|clause| self.with_text(clause))
    }

    /// Appends `step` as the last clause.
    pub fn followed_by(&self, step: impl Into<Self>) -> Self {
        advice!("{self}{NEXT_STEP}then {}", step.into())
    }

    /// Puts `step` before each `action`.
    pub fn with_step_before(&self, action: &Action, step: &Action) -> Self {
        let is_action = |kind: &StepKind| matches!(kind, StepKind::Action { action: found, .. } if found == action);
        let placed = self.placed_steps().into_iter().filter(|(_, it)| is_action(&it.kind));
        let inserted = advice!("{step}{NEXT_STEP}");

        placed.rfold(self.clone(), |advice, (start, _)| advice.with_inserted(start, &inserted))
    }

    /// Adds the command to the last phrase that asks for a restart. Returns `None` if there is no
    /// such phrase.
    pub fn with_restart_command(&self) -> Option<Self> {
        let asks = [RESTART_CONNECTOR, RESTART_TASK].map(StepKind::Phrase);
        let (start, phrase) =
            self.placed_steps().into_iter().rfind(|(_, step)| asks.contains(&step.kind))?;

        Some(self.with_inserted(start + phrase.text.len(), &advice!(" ({RESTART})")))
    }

    /// Removes the restart of `connector` from the end.
    pub fn before_restart(&self, connector: &str) -> Self {
        let restart = Action::Restart.of(connector);
        let endings = [
            Self::default().followed_by(&restart),
            advice!(", then {RESTART_CONNECTOR} ({restart})"),
        ];
        let shortened = endings.iter().find_map(|ending| self.strip_suffix(ending.as_str()));

        self.with_text(shortened.unwrap_or(self))
    }

    fn with_inserted(&self, at: usize, inserted: &Self) -> Self {
        let (before, after) = self.split_at(at);
        self.with_text(before).then(inserted).then(after)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::remedy::{OffsetEdit, TASK_RETRIES};

    #[test]
    fn a_step_is_inserted_before_each_occurrence_of_its_action() {
        let plan = OffsetEdit::start_over().action();
        let step = Action::set("snapshot.mode", "initial");
        assert_eq!(
            advice!("{plan}; or {RESTART}, then {plan}").with_step_before(&plan, &step),
            advice!("{step}; {plan}; or {RESTART}, then {step}; {plan}")
        );
    }

    #[test]
    fn a_phrase_is_only_in_its_own_clause() {
        let advice = advice!("check the port; {TASK_RETRIES}");
        assert!(advice.clauses().map(|clause| clause.has(TASK_RETRIES)).eq([false, true]));
        assert_eq!(Advice::join(advice.clauses(), NEXT_STEP), advice);
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn an_added_restart_is_removed_again(fix in "[a-zé ,]{1,8}", name in "[a' ]{1,4}") {
            let plain = Advice::from(&fix);
            prop_assert_eq!(plain.with_restart_command(), None);

            let completed = advice!("{fix}, then {RESTART_CONNECTOR}").with_restart_command();
            for remedy in [plain.followed_by(RESTART), completed.unwrap()] {
                prop_assert!(remedy.actions().eq([&RESTART]));
                prop_assert_eq!(remedy.of(&name).before_restart(&name), &*fix);
            }
        }
    }
}
