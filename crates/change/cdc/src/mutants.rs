//! Mutation testing support: the `rule!` macro marks code that can be broken on purpose, to check
//! that a test then fails (rule T3).
//!
//! `testing/stress/mutants_oracle.py` finds each use of the macro, requires a test for it, and
//! breaks them one at a time.

/// Marks code for mutation testing: `rule!("name", correct => broken)`. Without the `mutants`
/// feature, it always evaluates `correct`.
#[cfg(not(feature = "mutants"))]
#[macro_export]
macro_rules! rule {
    ($name:literal, $right:expr => $broken:expr) => {
        $right
    };
}

/// Marks code for mutation testing: `rule!("name", correct => broken)`. It evaluates `broken` if
/// the environment variable `HW_MUTANT` equals the name, and `correct` otherwise.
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
