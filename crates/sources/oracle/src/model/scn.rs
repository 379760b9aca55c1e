//! A system change number, Oracle's clock.

use std::fmt;

/// A system change number (SCN). It records when a change was made, not where its redo is. Redo
/// that Oracle buffers in a private strand reaches the log late, under its old SCN, so an SCN alone
/// cannot serve as a read position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Scn(pub u64);

impl Scn {
    /// The end of a range that is still open, such as that of the current online log.
    pub const MAX: Self = Self(u64::MAX);

    /// Returns the next SCN, saturating at the maximum.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the previous SCN, saturating at zero.
    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl fmt::Display for Scn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
