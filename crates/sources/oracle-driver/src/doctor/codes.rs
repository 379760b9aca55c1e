//! The codes of the doctor's findings. A problem that stops a task uses the task's error code.

use highwater_connector::{Finding, Severity};
use highwater_oracle::OracleError;

pub(crate) const LOGGING: &str = "ORACLE_LOGGING_MISSING";
pub(crate) const TABLES: &str = "ORACLE_TABLES_NOT_CAPTURED";
pub(crate) const REDO: &str = "ORACLE_REDO_AT_RISK";
pub(crate) const ADVICE: &str = "ORACLE_ADVICE";
pub(crate) const NOT_EXAMINED: &str = "ORACLE_NOT_EXAMINED";

/// The reason shown for a problem that prevents a task from starting.
pub(super) const STOPS: &str = "nothing is captured until this is fixed";

/// Converts an error that would stop a task into a finding.
pub(super) fn stop(OracleError { code, what, remedy }: OracleError) -> Finding {
    Finding::new(Severity::Error, code.text(), what, STOPS, remedy)
}
