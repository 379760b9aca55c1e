//! Tables that wait for their snapshot: the field `snapshot_pending` of the offset.

use std::collections::BTreeSet;

/// Names of tables that wait for their snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Pending(pub BTreeSet<String>);

impl Pending {
    /// Reads the field: names with commas between them, or a JSON array.
    pub fn read(field: Option<&str>) -> Self {
        let text = field.unwrap_or_default();
        let listed = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        Self(serde_json::from_str(text).unwrap_or_else(|_| listed.map(str::to_owned).collect()))
    }

    /// The field; an array only where commas would not give the names back.
    pub fn write(&self) -> Option<String> {
        let listed = Vec::from_iter(self.0.iter().map(String::as_str)).join(",");
        match Self::read(Some(&listed)) == *self {
            true => Some(listed).filter(|listed| !listed.is_empty()),
            false => serde_json::to_string(&self.0).ok(),
        }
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
