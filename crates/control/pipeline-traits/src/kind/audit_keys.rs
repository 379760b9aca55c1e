//! The settings of the audit, which the server reads from a sink's configuration.

use highwater_connector::Importance::{Low, Medium};
use highwater_connector::KeyType::{Boolean, Int};
use highwater_connector::{ConfigKey, keys};

/// The keys that the definition of an audited sink must have.
pub const AUDIT_KEYS: &[ConfigKey] = &keys! {
    /// Whether the server compares the target's tables with their source in the background, and
    /// reports the result in highwater status.
    "audit.enabled": Boolean, Some("false"), Medium;
    /// The share of the time for which the audit may keep one connection to each database busy.
    "audit.busy.percent": Int { min: 1, max: 100 }, Some("1"), Low;
    /// The time after which the audit compares a table again.
    "audit.interval.ms": Int { min: 1_000, max: 2_000_000_000 }, Some("600000"), Low;
};
