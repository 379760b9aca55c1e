//! Records whether a comparison has found rows that exist only in a table's copy. No I/O.

use std::collections::BTreeMap;

/// The name of a sink's fact that lists, as JSON, the tables that it will read again because of an
/// unlogged cascade. Extra rows are expected in their copies, so they get no finding.
pub const PENDING_CASCADES_FACT: &str = "pending_cascades";

/// The result of comparing one table with its copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExtraRowsFinding {
    /// The table's qualified name in the source.
    pub table: String,
    /// Whether the copy has rows that the source lacks. It is false only after a whole comparison.
    pub has_extra_rows: bool,
    /// The time at which the comparison began, in milliseconds since the Unix epoch.
    pub at_ms: i64,
}

impl ExtraRowsFinding {
    /// Updates the tables that are `known` to have extra rows, each with the time of its finding.
    /// An older comparison disproves nothing.
    pub fn merge_into(&self, known: &mut BTreeMap<String, i64>) {
        let found_at_ms = known.get(&self.table).copied();

        if self.has_extra_rows {
            known.insert(self.table.clone(), self.at_ms.max(found_at_ms.unwrap_or(i64::MIN)));
        } else if found_at_ms.is_some_and(|found| found <= self.at_ms) {
            known.remove(&self.table);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_comparison_clears_a_finding() {
        let mut known = BTreeMap::new();
        let mut merge = |has_extra_rows, at_ms| {
            ExtraRowsFinding { table: "s.t".to_owned(), has_extra_rows, at_ms }
                .merge_into(&mut known);
            known.contains_key("s.t")
        };

        assert!(merge(true, 20));
        assert!(merge(true, 5));
        assert!(merge(false, 10));
        assert!(!merge(false, 30));
    }
}
