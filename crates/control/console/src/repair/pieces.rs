//! Groups the parts of a remedy into the pieces that an operator reads or copies. No I/O.

use highwater_connector::remedy::{Advice, AdvicePart, AdvisedAction, NEXT_STEP};
use serde_json::{Value, json};

pub(super) enum Piece<'a> {
    Prose(&'a str),
    Sql(&'a str),
    /// Commands that are run in this order, and the actions among them.
    Shell {
        text: String,
        actions: Vec<AdvisedAction<'a>>,
    },
}

impl Piece<'_> {
    /// Returns the piece as templates show it. Only a piece with a `label` can be copied.
    pub(super) fn json(&self) -> Value {
        match self {
            Self::Prose(text) => json!({ "text": text, "label": null }),
            Self::Sql(text) => json!({ "text": text, "label": "the SQL" }),
            Self::Shell { text, .. } => json!({ "text": text, "label": "the command" }),
        }
    }
}

pub(super) fn pieces(advice: &Advice) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    for part in advice.parts() {
        match part {
            AdvicePart::Text(text) => pieces.push(Piece::Prose(text)),
            AdvicePart::Phrase(phrase) => pieces.push(Piece::Prose(phrase.text())),
            AdvicePart::Sql(text) => pieces.push(Piece::Sql(text)),
            AdvicePart::Command(command) => add_command(&mut pieces, command, None),
            AdvicePart::Action(advised) => add_command(&mut pieces, advised.command, Some(advised)),
        }
    }
    pieces
}

/// Continues the last sequence of commands if only a semicolon follows it.
fn add_command<'a>(pieces: &mut Vec<Piece<'a>>, command: &str, action: Option<AdvisedAction<'a>>) {
    if let [.., Piece::Shell { text, actions }, Piece::Prose(NEXT_STEP)] = pieces.as_mut_slice() {
        text.extend([NEXT_STEP, command]);
        actions.extend(action);
        pieces.pop();
    } else {
        pieces.push(Piece::Shell { text: command.to_owned(), actions: Vec::from_iter(action) });
    }
}
