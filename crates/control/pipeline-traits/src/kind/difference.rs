//! A difference between two databases that their rows do not show.

use serde::Serialize;

use super::refused;
use crate::error::CommandError;
use crate::remedy::RETRY;
use crate::text::{indented, printable, shell_word};

/// The effect of a [`Difference`] on a cut-over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Impact {
    /// The cut-over removes the difference.
    Pending,
    /// The difference is harmless or intended. Only `--strict` refuses it.
    Minor,
    /// The difference changes results or access. It is refused until the operator accepts it.
    Essential,
}

/// A definition, a privilege or a setting that differs between the source and the target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// The object's kind and name, such as `view public.totals`, as `--accept` takes them.
    pub name: String,
    /// The rest of a sentence that starts with the name, such as `exists only in the target`.
    pub what: String,
    /// The effect on a cut-over.
    pub impact: Impact,
    /// The statements that remove the difference from the target, if they are known.
    pub sql: Vec<String>,
}

impl Difference {
    /// Describes a difference.
    pub fn new(name: &str, what: impl Into<String>, impact: Impact) -> Self {
        Self { name: printable(name.as_bytes()), what: what.into(), impact, sql: Vec::new() }
    }

    /// Adds the statements that remove the difference, each with its semicolon.
    #[must_use]
    pub fn with_sql(self, sql: Vec<String>) -> Self {
        Self { sql, ..self }
    }

    /// Returns the difference as a sentence.
    pub fn text(&self) -> String {
        format!("{} {}", self.name, self.what)
    }
}

/// The differences with which the operator lets a cut-over succeed.
#[derive(Default)]
pub(super) struct Tolerance {
    pub(super) accepted: Vec<String>,
    /// The accepted names that no difference has had so far.
    pub(super) unmatched: Vec<String>,
    pub(super) is_strict: bool,
}

impl Tolerance {
    /// Returns true if the difference prevents the cut-over. Also removes its name from `unmatched`.
    pub(super) fn refuses(&mut self, difference: &Difference) -> bool {
        self.unmatched.retain(|name| *name != difference.name);
        let matters = match difference.impact {
            Impact::Pending => false,
            Impact::Minor => self.is_strict,
            Impact::Essential => true,
        };
        matters && !self.accepted.contains(&difference.name)
    }
}

/// Returns the error for differences that the operator has not accepted.
pub(super) fn refusal(differences: &[&Difference]) -> CommandError {
    let texts: Vec<_> = differences.iter().map(|difference| difference.text()).collect();
    let mut flags: Vec<_> = differences
        .iter()
        .map(|difference| format!("--accept {}", shell_word(&difference.name)))
        .collect();
    flags.dedup();
    let mut remedy = format!(
        "change the target, then {RETRY}. To cut over with these differences, add {}",
        flags.join(" ")
    );
    let sql: Vec<_> = differences.iter().flat_map(|difference| difference.sql.clone()).collect();
    if !sql.is_empty() {
        remedy += &format!("\n    -- in the target\n{}", indented(&sql));
    }
    refused(&format!("the target differs from the source: {}", texts.join("; ")), remedy)
}
