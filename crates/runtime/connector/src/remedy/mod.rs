//! Remedies as data: a text, and the commands, statements and phrases in it as typed steps.
//!
//! The code that knows a remedy builds an [`Advice`] with [`advice!`](crate::advice). The steps
//! travel beside the text in errors, findings and statuses. The console makes its buttons from
//! them, and a printer rewords them for the user of a pipeline file.
//!
//! ```
//! use highwater_connector::advice;
//! use highwater_connector::remedy::Action;
//!
//! let action = Action::set("errors.tolerance", "all");
//! let remedy = advice!("skip such rows: {action}").of("shop");
//! assert_eq!(remedy, "skip such rows: highwater connector patch shop errors.tolerance=all");
//! assert!(remedy.actions().eq([&action]));
//! ```

mod action;
mod advice;
mod clauses;
mod discard;
mod offset_edit;
mod parts;
mod phrase;
mod template;
mod wire;

pub use action::{Action, RESTART, RESUME, Setting};
pub use advice::{Advice, AdviceStep, StepKind};
pub use clauses::{NEXT_STEP, alternatives, with_recovery};
pub use discard::{DISCARDS, for_stale_tables, is_doubt};
pub use highwater_advice_macro::expand_advice;
pub use offset_edit::OffsetEdit;
pub use parts::{AdvicePart, AdvisedAction};
pub use phrase::{AS_ADMINISTRATOR, Phrase, RESTART_CONNECTOR, RESTART_TASK, TASK_RETRIES};
pub use template::{Argument, TextArgument, ToAdvice};
pub use wire::STEPS_FACT;
