//! Rules that a mutation test can break, to show that a test notices (rule T3).
//!
//! `testing/stress/mutants_oracle.py` finds the rules, requires a test for each, and breaks them in turn.

/// Evaluates the expression before the arrow. With the feature `mutants`, the rule that `HW_MUTANT`
/// names evaluates the expression after the arrow instead.
#[cfg(not(feature = "mutants"))]
#[macro_export]
macro_rules! rule {
    ($name:literal, $right:expr => $broken:expr) => {
        $right
    };
}

/// Evaluates the expression after the arrow if `HW_MUTANT` names this rule.
#[cfg(feature = "mutants")]
#[macro_export]
macro_rules! rule {
    ($name:literal, $right:expr => $broken:expr) => {
        if $crate::mutants::is_broken($name) { $broken } else { $right }
    };
}

#[cfg(feature = "mutants")]
pub fn is_broken(name: &str) -> bool {
    static CHOSEN: std::sync::OnceLock<Option<String>> = std::sync::OnceLock::new();
    CHOSEN.get_or_init(|| std::env::var("HW_MUTANT").ok()).as_deref() == Some(name)
}
