//! The offset field `snapshot_pending`, which lists the tables that wait for a snapshot.

use std::collections::BTreeSet;

/// Names of tables that wait for their snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Pending(pub BTreeSet<String>);

impl Pending {
    /// Parses the offset field `snapshot_pending`, which is a comma-separated list or a JSON array.
    pub fn read(field: Option<&str>) -> Self {
        let text = field.unwrap_or_default();
        let listed = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        Self(serde_json::from_str(text).unwrap_or_else(|_| listed.map(str::to_owned).collect()))
    }

    /// Formats the offset field `snapshot_pending`, or returns `None` if there are no names. A JSON
    /// array is used only if a comma-separated list would not round-trip.
    pub fn write(&self) -> Option<String> {
        let listed = Vec::from_iter(self.0.iter().map(String::as_str)).join(",");
        if Self::read(Some(&listed)) != *self {
            return serde_json::to_string(&self.0).ok();
        }
        if listed.is_empty() { None } else { Some(listed) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn any_names_are_read_back(names in prop::collection::btree_set(r#"[A,\. "\[\]]{1,6}"#, 0..4)) {
            let pending = Pending(names);
            prop_assert_eq!(Pending::read(pending.write().as_deref()), pending);
        }
    }
}
