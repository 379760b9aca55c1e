//! A remedy as a list of steps, from which a client can build buttons.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::json::open_enum;

open_enum! {
    /// The way in which a client shows a step. It can show an unknown kind as text.
    RemedyStepKind {
        /// Sentences.
        Text = "text",
        /// Statements for the database.
        Sql = "sql",
        /// Lines for the pipeline's file.
        Lines = "lines",
        /// A command that has no kind of its own.
        Command = "command",
        /// The command that restarts `part`.
        Restart = "restart",
        /// The command that resumes `part`.
        Resume = "resume",
        /// The command that reads `tables` of `part` again.
        Snapshot = "snapshot",
        /// A command about the dead letters of `part`.
        DeadLetters = "dead_letters",
    }
}

/// One piece of a remedy. The texts of all steps, joined, are the remedy.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RemedyStep {
    /// Its kind.
    pub kind: RemedyStepKind,
    /// Its text, in the terms of the pipeline's file if there is one.
    pub text: String,
    /// The connector that the command acts on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<String>,
    /// The tables of a snapshot.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<String>,
}
