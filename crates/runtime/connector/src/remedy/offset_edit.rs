//! The arguments of `highwater offsets set` in a remedy.

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};

use super::action::{Action, Setting, write_each};

/// An advised change of the stored offset.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[must_use]
pub struct OffsetEdit {
    /// The fields that select one of several offsets.
    pub partition: Vec<Setting>,
    /// The target of a planned move, such as `snapshot`.
    pub to: Option<String>,
    /// An Oracle SCN, or a word in capitals that the operator must replace.
    pub scn: Option<String>,
    /// The fields to set.
    pub fields: Vec<Setting>,
    /// The fields to remove.
    pub removed: Vec<String>,
    /// A released Oracle transaction to read again.
    pub forgotten: Option<String>,
    /// Whether the operator accepts the loss of changes.
    pub allows_skip: bool,
    /// The proposed reason.
    pub reason: Option<String>,
    /// Whether the connector resumes afterwards.
    pub resumes: bool,
    /// Whether the command only prints the plan.
    pub is_dry_run: bool,
}

impl OffsetEdit {
    /// Plans to start over with a snapshot.
    pub fn start_over() -> Self {
        Self { to: Some("snapshot".to_owned()), is_dry_run: true, ..Self::default() }
    }

    /// Moves to an SCN, and resumes the connector.
    pub fn resume_at_scn(scn: impl Display) -> Self {
        Self { scn: Some(scn.to_string()), resumes: true, ..Self::default() }
    }

    /// Selects the offset by one more field of its partition.
    pub fn partition(mut self, field: &str, value: impl Display) -> Self {
        self.partition.push(Setting::new(field, value));
        self
    }

    /// Sets a field.
    pub fn set(mut self, field: &str, value: impl Display) -> Self {
        self.fields.push(Setting::new(field, value));
        self
    }

    /// Removes a field.
    pub fn remove(mut self, field: &str) -> Self {
        self.removed.push(field.to_owned());
        self
    }

    /// Forgets that a transaction was released.
    pub fn forget(self, transaction: impl Display) -> Self {
        Self { forgotten: Some(transaction.to_string()), ..self }
    }

    /// Accepts the loss of changes.
    pub fn allow_skip(self) -> Self {
        Self { allows_skip: true, ..self }
    }

    /// Returns the action, with the reason that the offset's history will show.
    pub fn because(self, reason: impl Into<String>) -> Action {
        Self { reason: Some(reason.into()), ..self }.action()
    }

    /// Returns the action.
    pub fn action(self) -> Action {
        Action::Move(Box::new(self))
    }

    pub(super) fn write_arguments(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_each(f, " --partition ", &self.partition)?;
        write_each(f, " --to ", &self.to)?;
        write_each(f, " --scn ", &self.scn)?;
        write_each(f, " ", &self.fields)?;
        write_each(f, " --remove ", &self.removed)?;
        write_each(f, " --forget-released ", &self.forgotten)?;
        write_each(f, " ", self.allows_skip.then_some("--allow-skip"))?;
        write_each(f, " --reason ", &self.reason)?;
        write_each(f, " ", self.resumes.then_some("--resume"))?;
        write_each(f, " ", self.is_dry_run.then_some("--dry-run"))
    }
}
