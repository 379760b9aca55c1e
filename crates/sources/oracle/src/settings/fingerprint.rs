//! A fingerprint of the settings that determine the events of a transaction.

use highwater_connector::Config;
use sha2::{Digest as _, Sha256};

/// The configuration keys that affect which changes of a transaction are captured, or their order,
/// and thus the index of each change.
const NUMBERING_KEYS: [&str; 9] = [
    "cdc.database.pdbs",
    "cdc.tables.include",
    "cdc.tables.exclude",
    "cdc.tables.case.sensitive",
    "cdc.users.exclude",
    "cdc.lob.mode",
    "cdc.on.decode.error",
    "cdc.key.columns",
    "cdc.table.change.handling.mode",
];

/// Version of the scheme that numbers the changes within a transaction.
///
/// Increment it if a new release derives different changes from the same redo. A partly delivered
/// transaction is then delivered again in full after the upgrade, instead of resuming at the wrong
/// change.
const NUMBERING_VERSION: &str = "3";

/// Returns a hash of all settings that affect the events of a transaction.
pub fn fingerprint(config: &Config) -> String {
    let mut hash = Sha256::new_with_prefix(NUMBERING_VERSION);
    // With per-table topics, a DDL is not an event.
    let routing = super::routing_name(config);
    let signal_table = super::debezium::signal_table_pattern(config);
    let values = NUMBERING_KEYS.map(|name| config.text(name));
    // On a trail, a skipped delete has no index.
    let skips = super::debezium::skipped(config).is_ok_and(|verbs| !verbs.is_empty());
    let optional =
        signal_table.as_deref().into_iter().chain((skips && routing != "table").then_some("d"));
    for value in values.into_iter().chain([routing]).chain(optional) {
        // The length keeps neighboring values apart.
        hash.update(value.len().to_le_bytes());
        hash.update(value);
    }
    base16ct::lower::encode_string(&hash.finalize()[..8])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::sample::config;

    #[test]
    fn fingerprint_depends_only_on_the_captured_set() {
        let base = fingerprint(&config(&[]));
        for (name, value) in [
            ("cdc.tables.include", "A.B"),
            ("cdc.users.exclude", "LOADER"),
            ("cdc.lob.mode", "inline"),
            ("cdc.key.columns", "A.B:C"),
            ("cdc.table.change.handling.mode", "snapshot"),
            ("topic.routing", "table"),
            ("skipped.operations", "d"),
        ] {
            assert_ne!(base, fingerprint(&config(&[(name, value)])), "{name}");
        }
        for (name, value) in [("cdc.database.host", "other"), ("cdc.mining.fetch.size", "500")] {
            assert_eq!(base, fingerprint(&config(&[(name, value)])), "{name}");
        }
    }

    /// Checks that every key in the fingerprint is defined. A misspelled key would always read as
    /// empty, so the fingerprint would ignore the setting.
    #[test]
    fn every_fingerprinted_key_is_defined() {
        let definition = crate::settings::definition();
        for name in NUMBERING_KEYS {
            assert!(definition.keys().iter().any(|key| key.name == name), "{name}");
        }
    }
}
