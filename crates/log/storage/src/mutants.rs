//! Mutation testing (rule T3). Every sync and truncation in the log has a name. A test run can skip
//! one by name, to check that a test detects the omission.
//!
//! `testing/stress/mutants_log.py` finds the calls, requires a name on each, and runs the mutants one at a
//! time.

/// Wraps a named sync or truncation. With the `mutants` feature, the call that `HW_MUTANT` names is
/// skipped and reports success. Without the feature, the macro expands to the plain call.
#[cfg(not(feature = "mutants"))]
macro_rules! site {
    ($name:literal, $call:expr) => {
        $call
    };
}

#[cfg(feature = "mutants")]
macro_rules! site {
    ($name:literal, $call:expr) => {
        if $crate::mutants::is_left_out($name) { Ok(()) } else { $call }
    };
}

#[cfg(feature = "mutants")]
fn is_left_out(name: &str) -> bool {
    static CHOSEN: std::sync::OnceLock<Option<String>> = std::sync::OnceLock::new();
    CHOSEN.get_or_init(|| std::env::var("HW_MUTANT").ok()).as_deref() == Some(name)
}
