//! A destination's form in the guided start, and the values that it submits.

use serde::Serialize;

/// An input of a form.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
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
#[non_exhaustive]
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
            file_keys: &[],
            passed: "The database passed the checks, and the server accepted the destination's settings.",
        }
    }

    /// Adds the input for the URL.
    pub const fn with_url(mut self, url: Field, example: &'static str) -> Self {
        self.url = Some(url);
        self.example = example;
        self
    }
}
