//! A destination's form in the guided start, and the values that it submits.

use serde::Serialize;

use crate::documents::DOCUMENTS;

/// An input of a form.
#[derive(Clone, Debug, Serialize)]
pub struct Field {
    /// The label.
    pub label: &'static str,
    /// The text below the input. Words between backticks are shown as code.
    pub help: &'static str,
}

impl Field {
    /// Describes an input.
    pub const fn new(label: &'static str, help: &'static str) -> Self {
        Self { label, help }
    }
}

/// The choice of one kind of destination, and its inputs.
#[derive(Clone, Debug, Serialize)]
pub struct Form {
    /// The `type` of a request's destination.
    pub name: &'static str,
    /// The radio button.
    pub choice: Field,
    /// The input for the URL.
    pub url: Option<Field>,
    /// An example of the URL.
    pub example: &'static str,
    /// The input for the request's `secret`.
    pub secret: Option<Field>,
    /// Further secrets, each as the name of its variable and a label.
    pub variables: &'static [(&'static str, &'static str)],
    /// The values of the request's `mode`, each with a label. The first is the default.
    pub modes: &'static [(&'static str, &'static str)],
    /// Whether the target is a database: its secret replaces the URL's password, and `--schema`,
    /// `--dry-run` and `--overwrite` apply to it.
    pub is_database: bool,
    /// Whether `--overwrite` applies to a target that is not a database.
    pub has_overwrite: bool,
    /// Whether the audit compares a target that is not a database. It reads each table whole.
    #[serde(skip)]
    pub has_audit: bool,
    /// Whether a pipeline file can nest tables with `documents`.
    #[serde(skip)]
    pub has_documents: bool,
    /// The sentence that says what a successful check has shown.
    pub passed: &'static str,
    /// The keys that only this kind has in a pipeline file, each with the setting that it stands for.
    #[serde(skip)]
    pub file_keys: &'static [(&'static str, &'static str)],
}

impl Form {
    /// Describes a choice without inputs.
    pub const fn new(name: &'static str, choice: Field) -> Self {
        Self {
            name,
            choice,
            url: None,
            example: "",
            secret: None,
            variables: &[],
            modes: &[],
            is_database: false,
            has_overwrite: false,
            has_audit: false,
            has_documents: false,
            file_keys: &[],
            passed: "The database passed the checks, and the server accepted the destination's settings.",
        }
    }

    /// Returns true if an operator can consent to the replacement of the target's existing data.
    pub const fn accepts_overwrite(&self) -> bool {
        self.is_database || self.has_overwrite
    }

    /// Returns the name of the checkbox for that consent. Each kind has its own, because a page also
    /// submits the inputs of the kinds that are not chosen.
    pub fn overwrite_input(&self) -> String {
        if self.is_database { "overwrite".to_owned() } else { format!("{}_overwrite", self.name) }
    }

    /// Returns true if the audit can compare the target.
    pub const fn accepts_audit(&self) -> bool {
        self.is_database || self.has_audit
    }

    /// Returns [`Self::file_keys`], and the keys that this kind shares with some others.
    pub fn all_file_keys(&self) -> Vec<(&'static str, &'static str)> {
        let documents = self.has_documents.then_some((DOCUMENTS, DOCUMENTS));
        self.file_keys.iter().copied().chain(documents).collect()
    }

    /// Adds the input for the URL.
    pub const fn with_url(mut self, url: Field, example: &'static str) -> Self {
        self.url = Some(url);
        self.example = example;
        self
    }
}
