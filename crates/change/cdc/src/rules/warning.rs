//! The warnings about rules and masks that match nothing, cannot decide, or reveal a masked value (rule U5).
//!
//! They are warnings and not errors, because tables change after a configuration is stored.

use serde::{Deserialize, Serialize};

/// The name of the source report that lists [`OldValues`].
pub const OLD_VALUES_REPORT: &str = "old-values";

/// A table whose updates and deletes do not carry the whole old row.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OldValues {
    /// The table's qualified name in records.
    pub table: String,
    /// The statements that make the database log the whole old row. `None` if they would make the
    /// application's statements fail.
    pub sql: Option<String>,
}

/// A problem of a rule or mask.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Warning {
    /// One of the codes that this type defines.
    pub code: &'static str,
    /// The problem and its remedy.
    pub what: String,
    /// The SQL that fixes the problem, which `what` also contains.
    pub sql: Option<String>,
}

impl Warning {
    /// A name matches no table, column or operation.
    pub const UNMATCHED: &str = "pattern_unmatched";
    /// A name matches one table now, and another one that had it before a rename.
    pub const AMBIGUOUS: &str = "pattern_ambiguous";
    /// A rule passes records because it cannot test them.
    pub const UNDECIDABLE: &str = "rule_undecidable";
    /// A rule tests a column that its readers cannot see.
    pub const REVEALS_VALUE: &str = "rule_reveals_value";
    /// A mask covers a key column that it does not name, which moves rows between shards.
    pub const SHARD_KEY: &str = "shard_key_changed";

    /// Creates a warning without SQL.
    pub const fn new(code: &'static str, what: String) -> Self {
        Self { code, what, sql: None }
    }

    /// Reports that the source's database could not be asked.
    pub fn unanswered() -> Self {
        let what = "the source did not answer, so it is unknown whether it logs the old values that \
                    the rules need, and compares values as they do";
        Self::new(Self::UNDECIDABLE, what.to_owned())
    }
}
