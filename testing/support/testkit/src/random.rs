//! The seed and the size of randomised tests. Without environment variables, every run draws the same cases.

use std::str::FromStr;

use proptest::test_runner::{Config, RngSeed};

/// Reads a number from an environment variable.
///
/// # Panics
/// If the variable is set to something else: the test would silently run other cases than were asked for.
pub fn number<T: FromStr>(variable: &str) -> Option<T> {
    let text = std::env::var(variable).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number, not {text:?}")))
}

/// Returns `HW_SEED`, or 1.
pub fn seed() -> u64 {
    number("HW_SEED").unwrap_or(1)
}

/// Returns the number of cases of a property: `HW_CASES`, or `usual` times `HW_SCALE`.
pub fn cases(usual: u32) -> u32 {
    rounds(usual.saturating_mul(number("HW_SCALE").unwrap_or(1)))
}

/// Returns the number of rounds of a test that kills or waits for real servers: `HW_CASES`, or `usual`.
pub fn rounds(usual: u32) -> u32 {
    number("HW_CASES").unwrap_or(usual)
}

/// Returns `all` cases of a costly test, or a quarter of them if `HW_SAMPLE` is set, as it is before the full tier.
pub fn sample(all: u32) -> u32 {
    if number::<u32>("HW_SAMPLE").is_some_and(|value| value != 0) { all.div_ceil(4) } else { all }
}

/// Returns the proptest configuration for a property with `usual` cases.
pub fn config(usual: u32) -> Config {
    let (cases, defaults) = (cases(usual), Config::default());
    Config {
        cases,
        rng_seed: RngSeed::Fixed(seed()),
        // The seed reproduces a failure, so nothing is written beside the sources.
        failure_persistence: None,
        // Both limits apply to the whole run, so they must grow with it.
        max_global_rejects: defaults.max_global_rejects.max(cases.saturating_mul(4)),
        max_local_rejects: defaults.max_local_rejects.max(cases.saturating_mul(256)),
        ..defaults
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;

    use super::*;

    #[test]
    fn every_run_draws_the_same_cases() {
        let draw = || any::<u128>().new_tree(&mut TestRunner::new(config(1))).unwrap().current();
        assert_eq!(draw(), draw());
    }
}
