//! Cryptographically secure random bytes from the operating system.

use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};

/// Returns `N` unpredictable bytes.
pub(crate) fn bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    // The system generator fails only before it is seeded, early in boot. Continuing with
    // predictable bytes would be unsafe.
    #[allow(clippy::expect_used, reason = "without randomness there is no login at all")]
    SystemRandom::new().fill(&mut bytes).expect("the system gives random bytes");
    bytes
}
