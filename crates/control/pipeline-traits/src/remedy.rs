//! Remedies whose steps have one wording each for a command, a pipeline file and the console's forms.

use std::fmt;

use highwater_connector::remedy::{Advice, AdviceStep, ToAdvice};

pub use crate::choice::Choice;

/// A step that the users of a command, a file and a form take differently. It displays as the
/// command's step.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    command: &'static str,
    file: &'static str,
    form: &'static str,
}

/// Repeat the operation.
pub const RETRY: Step =
    Step { command: "run this command again", file: "run this command again", form: "check again" };
/// Give the pipeline another name.
pub const RENAME: Step = Step {
    command: "add --name NAME",
    file: "choose another `name:`",
    form: "choose another name",
};
/// Let the sink replace the rows that the target has.
pub const OVERWRITE: Step = Step {
    command: "add --overwrite",
    file: "add `overwrite: true`",
    form: "tick “Replace existing rows”",
};

impl fmt::Display for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.command)
    }
}

/// The instructions after an error. They display as the command line prints them.
#[derive(Clone, Debug, Default)]
pub struct Remedy {
    /// The sentence for the command line.
    pub command: Advice,
    /// The sentence for the user of a pipeline file.
    pub file: Advice,
    /// The sentence for a form.
    pub form: Advice,
    /// The lines of SQL to which the sentence refers.
    pub sql: Vec<String>,
}

/// Joins texts, [`Step`]s, [`Choice`]s and other remedies into one [`Remedy`].
#[macro_export]
macro_rules! remedy {
    ($($part:expr),+ $(,)?) => {
        $crate::remedy::Remedy::default()$(.then($part))+
    };
}

impl Remedy {
    /// Creates a remedy from its wordings for a command and a form. A file gets the command's.
    pub fn either(command: impl Into<Advice>, form: impl Into<Advice>) -> Self {
        let command = command.into();
        Self { file: command.clone(), command, form: form.into(), sql: Vec::new() }
    }

    /// Replaces the wording for a file.
    pub fn in_file(self, file: impl Into<Advice>) -> Self {
        Self { file: file.into(), ..self }
    }

    /// Asks for the password that a command takes from `variable`, and that a form calls `label`.
    pub fn password(variable: &str, label: &str) -> Self {
        Self::either(
            format!("{RETRY}, with the password in {variable} or in the URL"),
            format!("enter {label}, and {}", RETRY.form),
        )
    }

    /// Appends a part.
    pub fn then(mut self, part: impl Into<Self>) -> Self {
        let part = part.into();
        self.command += &part.command;
        self.file += &part.file;
        self.form += &part.form;
        self.with_sql(part.sql)
    }

    /// Appends lines of SQL.
    pub fn with_sql(mut self, lines: impl IntoIterator<Item = String>) -> Self {
        self.sql.extend(lines);
        self
    }

    /// Passes every text through `edit`, for example to remove secrets.
    pub fn map(&self, edit: impl Fn(&str) -> String) -> Self {
        Self::either(self.command.map(&edit), self.form.map(&edit))
            .in_file(self.file.map(&edit))
            .with_sql(self.sql.iter().map(|line| edit(line)))
    }

    /// Adds the steps that the error's cause contains.
    pub(crate) fn noting(self, steps: &[AdviceStep]) -> Self {
        let [command, file, form] =
            [self.command, self.file, self.form].map(|it| it.noting(steps.iter().cloned()));
        Self { command, file, form, sql: self.sql }
    }
}

impl From<Step> for Remedy {
    fn from(step: Step) -> Self {
        Self::either(step.command, step.form).in_file(step.file)
    }
}

impl<T: Into<Advice>> From<T> for Remedy {
    fn from(advice: T) -> Self {
        let advice = advice.into();
        Self::either(&advice, &advice)
    }
}

impl ToAdvice for Remedy {
    fn to_advice(&self) -> Advice {
        let mut advice = self.command.clone();
        if !self.sql.is_empty() {
            advice += "\n";
        }
        self.sql.iter().fold(advice, |advice, line| advice.then("\n    ").then(Advice::sql(line)))
    }
}

impl fmt::Display for Remedy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_advice().fmt(formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_steps_differ_between_the_wordings() {
        let remedy =
            remedy!["drop the table add --overwrite, then ", RETRY].with_sql(["A;".to_owned()]);
        assert_eq!(
            remedy.to_string(),
            "drop the table add --overwrite, then run this command again\n\n    A;"
        );
        assert_eq!(remedy.form, "drop the table add --overwrite, then check again");
    }
}
