//! Quality of service settings. They control whether a client receives duplicates, and what happens
//! if records were deleted before the client read them.

use highwater_cdc::rules::fields::Choices;
use serde::Serialize;

/// The delivery guarantee of a connection, which controls the handling of duplicates and gaps.
/// Later variants are stricter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[allow(clippy::enum_variant_names, reason = "the field's own names")]
pub(crate) enum QualityOfService {
    /// Duplicates are suppressed. If unread records were deleted, the client is notified and
    /// delivery continues.
    AtMostOnce,
    /// Duplicates are delivered. If unread records were deleted, the client receives an error.
    AtLeastOnce,
    /// Duplicates are suppressed. If unread records were deleted, the client receives an error.
    ExactlyOnce,
}

impl QualityOfService {
    pub(crate) const CHOICES: Choices<Self> = &[
        ("exactlyOnce", Self::ExactlyOnce),
        ("atLeastOnce", Self::AtLeastOnce),
        ("atMostOnce", Self::AtMostOnce),
    ];

    pub(crate) fn name(self) -> &'static str {
        Self::CHOICES.iter().find(|(_, value)| *value == self).map_or("", |(name, _)| name)
    }

    pub(crate) const fn suppresses(self) -> bool {
        !matches!(self, Self::AtLeastOnce)
    }

    /// Returns the default action (`onGone`) for a client whose unread records were deleted from
    /// the topic.
    pub(crate) const fn on_gone(self) -> OnGone {
        match self {
            Self::AtMostOnce => OnGone::Next,
            Self::AtLeastOnce | Self::ExactlyOnce => OnGone::Fail,
        }
    }
}

/// The action to take when the records after a saved position have been deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OnGone {
    /// The client receives an error and is not allowed to continue past the deleted records.
    Fail,
    /// Report the missing records and restart at the oldest retained record. The client may then
    /// receive duplicates of records that it already has.
    Earliest,
    /// Report the gap and continue with the oldest retained record, still suppressing duplicates of
    /// records already sent.
    Next,
}

impl OnGone {
    pub(crate) const CHOICES: Choices<Self> =
        &[("fail", Self::Fail), ("earliest", Self::Earliest), ("next", Self::Next)];
}
