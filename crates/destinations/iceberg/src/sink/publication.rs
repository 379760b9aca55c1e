//! Decides what readers see of a table's next commit. Performs no I/O.

use jiff::Timestamp;

use crate::format::Properties;
use crate::table::{COMPLETE, COMPLETE_UNTIL};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Publication {
    /// Readers keep the previous version.
    Hidden,
    /// Readers get the rows, and a table property warns that some may be missing or wrong.
    Incomplete,
    Complete,
}

/// The facts about a table at the end of a round that determine its [`Publication`].
#[derive(Clone, Copy, Default)]
pub(super) struct Standing {
    /// Whether the published version precedes a migration or a second read, and is worth keeping.
    pub(super) has_earlier_version: bool,
    /// Whether rows are being read, or may still have to be.
    pub(super) is_unsettled: bool,
    pub(super) has_defect: bool,
}

impl Standing {
    pub(super) const fn publication(self) -> Publication {
        if self.is_unsettled && self.has_earlier_version {
            Publication::Hidden
        } else if self.is_unsettled || self.has_defect {
            Publication::Incomplete
        } else {
            Publication::Complete
        }
    }
}

impl Publication {
    /// Returns the value of [`COMPLETE`], or `None` if it stays as it is.
    pub(super) const fn mark(self) -> Option<&'static str> {
        match self {
            Self::Hidden => None,
            Self::Incomplete => Some("false"),
            Self::Complete => Some("true"),
        }
    }

    pub(super) fn properties(self, source_time_us: Option<i64>) -> Properties {
        let time = source_time_us
            .filter(|_| self == Self::Complete)
            .and_then(|time| Timestamp::from_microsecond(time).ok());
        let until = time.map(|time| (COMPLETE_UNTIL.to_owned(), format!("{time:.6}")));
        self.mark()
            .map(|mark| (COMPLETE.to_owned(), mark.to_owned()))
            .into_iter()
            .chain(until)
            .collect()
    }
}
