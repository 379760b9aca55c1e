//! The steps of a remedy as values.
//!
//! A remedy travels as text: in [`ConnectorError::remedy`](crate::ConnectorError::remedy), and
//! between workers in the trace of a status record. An [`Action`] therefore has one encoding, its
//! command line. `Display` writes it, and [`pieces`] reads it back from among the sentences.
//! A [`Phrase`] is a part of a sentence that is written and read back in the same way.
//! `Advice` holds a whole remedy as such values, from which a printer words it for its reader.
//!
//! ```
//! use highwater_connector::remedy::{Action, actions};
//!
//! let action = Action::set("errors.tolerance", "all");
//! let remedy = format!("skip such rows: {action}");
//! assert_eq!(remedy, "skip such rows: highwater connector patch <connector> errors.tolerance=all");
//! assert!(actions(&remedy).eq([action]));
//! ```

mod action;
mod advice;
mod discard;
mod offset_edit;
mod reader;
mod steps;

pub use action::{Action, RESTART, RESUME, Setting};
pub use advice::{Advice, AdvicePart, AdvisedAction, Introduction};
pub use discard::{DISCARDS, for_stale_tables, is_doubt};
pub use offset_edit::OffsetEdit;
pub use reader::{Command, Kind, Piece, actions, insert_before, pieces, verbs};
pub use steps::{
    AS_ADMINISTRATOR, NEXT_STEP, Phrase, RESTART_CONNECTOR, RESTART_TASK, Subcommand, TASK_RETRIES,
    alternatives, before_restart, followed_by, steps, with_recovery, with_restart_command,
};
