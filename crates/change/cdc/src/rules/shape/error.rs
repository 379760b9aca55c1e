//! The error of a rule that is invalid, or does not fit its table.

use std::fmt;

use highwater_connector::{ConnectorError, ErrorKind};

/// The code of the error that stops a table.
pub const STOPPED: &str = "SHAPE_NOT_APPLICABLE";

/// A key of a destination in a pipeline file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "each variant is named after its key")]
pub enum ShapeRule {
    Where,
    Columns,
    Mask,
    Rename,
    MaskKey,
    New,
}

impl ShapeRule {
    /// Returns the key as a pipeline file spells it.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Where => "where",
            Self::Columns => "columns",
            Self::Mask => "mask",
            Self::Rename => "rename",
            Self::MaskKey => "mask_key",
            Self::New => "new",
        }
    }

    pub(super) fn error(self, table: &str, what: impl Into<String>, remedy: &str) -> ShapeError {
        ShapeError {
            table: table.to_owned(),
            rule: self,
            column: None,
            what: format!("`{}` of {table}: {}", self.key(), what.into()),
            remedy: remedy.to_owned(),
        }
    }
}

/// The reason why a rule cannot be applied. It never quotes a row's value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShapeError {
    /// The table, as the rule names it.
    pub table: String,
    /// The kind of the rule.
    pub rule: ShapeRule,
    /// The column, as the rule names it.
    pub column: Option<String>,
    /// The cause, with the rule and its table.
    pub what: String,
    /// The steps that fix the error.
    pub remedy: String,
}

impl ShapeError {
    pub(super) fn at(self, column: &str) -> Self {
        Self { column: Some(column.to_owned()), ..self }
    }
}

impl fmt::Display for ShapeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.what, self.remedy)
    }
}

impl std::error::Error for ShapeError {}

impl From<ShapeError> for ConnectorError {
    fn from(error: ShapeError) -> Self {
        Self::stop(STOPPED, ErrorKind::Configuration, error.what, error.remedy)
    }
}
