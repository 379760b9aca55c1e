//! The findings in a validation response.

use std::collections::BTreeSet;

use highwater_api::warnings::is_acceptable;
use highwater_connector::{Finding, SOURCE_BUSY, Severity, patterns};
use serde::Serialize;

use crate::plugins::Properties;

/// A source's finding, with the configuration keys that it concerns.
#[derive(Serialize)]
pub(super) struct KeyedFinding<'a> {
    #[serde(flatten)]
    finding: Finding,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    keys: BTreeSet<&'a str>,
    /// Whether a lock kept the checks from finishing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    busy: bool,
}

impl<'a> KeyedFinding<'a> {
    /// Resolves the subject that the source gave to `finding`. Each line of the subject is one of
    /// the `defined` keys, or a pattern in a list of the `given` configuration.
    ///
    /// The connector's name then replaces the subject, because a pattern may come from a secret.
    pub(super) fn new(
        finding: Finding,
        connector: &str,
        defined: &[&'a str],
        given: &'a Properties,
    ) -> Self {
        // The subjects of such a warning are tables or server settings, whatever else has their names.
        let is_coded = finding.severity == Severity::Warning && is_acceptable(&finding.code);
        let named_by = if is_coded { "" } else { &finding.subject };
        let subjects: BTreeSet<_> = named_by.lines().collect();
        let is_subject = |pattern: &String| pattern.lines().all(|line| subjects.contains(line));
        let named = defined.iter().copied().filter(|key| subjects.contains(key));
        let lists = given.iter().filter(|(_, list)| patterns(list).iter().any(is_subject));
        let keys = named.chain(lists.map(|(key, _)| key.as_str())).collect();
        let busy = finding.subject == SOURCE_BUSY;
        Self { finding: finding.of(connector), keys, busy }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_subject_is_resolved_to_keys_and_is_not_returned() {
        let given = [("excluded", "t.a, t.b{1,2},t.x\ny"), ("masked", "t.ab"), ("empty", "")];
        let given = Properties::from(given.map(|(key, list)| (key.to_owned(), list.to_owned())));
        for (subject, keys) in [
            ("", Value::Null),
            ("t.x", Value::Null),
            (SOURCE_BUSY, Value::Null),
            ("password", json!(["password"])),
            ("t.a", json!(["excluded"])),
            ("t.x\ny", json!(["excluded"])),
            ("t.ab", json!(["masked"])),
            ("t.ab\nt.b{1,2}", json!(["excluded", "masked"])),
        ] {
            let finding = Finding::new(Severity::Warning, "X_1", "w", "r", "d").about(subject);
            let answer = json!(KeyedFinding::new(finding, "shop", &["password"], &given));
            assert_eq!(answer["keys"], keys, "{subject}");
            assert_eq!(answer["busy"] == true, subject == SOURCE_BUSY);
            assert_eq!(answer["subject"], "connector shop");
        }
    }
}
