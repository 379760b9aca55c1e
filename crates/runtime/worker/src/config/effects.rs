//! Explains what a change of a connector's configuration does to its data. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::filter::{Patterns, as_required};
use highwater_connector::{TableDescription, patterns};

use crate::plugins::Properties;

const COLUMN_EXCLUSIONS: [&str; 4] =
    ["column.exclude.list", "column.blacklist", "cdc.columns.exclude", "field.exclude.list"];
const COLUMN_INCLUSIONS: [&str; 3] =
    ["column.include.list", "column.whitelist", "field.include.list"];
const TABLE_EXCLUSIONS: [&str; 4] =
    ["table.exclude.list", "schema.exclude.list", "database.exclude.list", "cdc.tables.exclude"];
const TABLE_INCLUSIONS: [&str; 4] =
    ["table.include.list", "schema.include.list", "database.include.list", "cdc.tables.include"];

/// The values of `snapshot.mode` under which an added table is not read.
const MODES_WITHOUT_ROWS: [&str; 5] =
    ["no_data", "never", "schema_only", "recovery", "schema_only_recovery"];

/// Maximum number of columns that one sentence names.
const MAX_NAMED_COLUMNS: usize = 20;

/// A connector's configuration before and after a change.
#[derive(Clone, Copy)]
pub(crate) struct Reconfiguration<'a> {
    pub(crate) before: &'a Properties,
    pub(crate) after: &'a Properties,
}

fn list(properties: &Properties, key: &str) -> Vec<String> {
    properties.get(key).map(|value| patterns(value)).unwrap_or_default()
}

fn hides_columns(key: &str) -> bool {
    COLUMN_EXCLUSIONS.contains(&key)
        || key.starts_with("column.mask.")
        || key.starts_with("column.truncate.")
}

/// The patterns with which a configuration hides columns.
struct ColumnRules {
    hiding: Patterns,
    included: Patterns,
}

impl ColumnRules {
    fn of(properties: &Properties) -> Self {
        let compiled = |is_wanted: fn(&str) -> bool| {
            let keys = properties.keys().filter(|key| is_wanted(key));
            let all: Vec<_> = keys.flat_map(|key| list(properties, key)).collect();
            Patterns::new(&all, false).unwrap_or_default()
        };
        Self {
            hiding: compiled(hides_columns),
            included: compiled(|key| COLUMN_INCLUSIONS.contains(&key)),
        }
    }

    /// Tests a column, given its present and former names.
    fn hides(&self, names: &[String]) -> bool {
        names.iter().any(|name| self.hiding.matches(name))
            || !self.included.is_empty() && !names.iter().any(|name| self.included.matches(name))
    }
}

impl Reconfiguration<'_> {
    fn reversed(self) -> Self {
        Self { before: self.after, after: self.before }
    }

    /// Returns true if the list `key` had a pattern that it no longer has.
    fn drops_pattern(self, key: &str) -> bool {
        let after: Vec<_> = list(self.after, key).iter().map(|it| as_required(it)).collect();
        list(self.before, key).iter().any(|pattern| !after.contains(&as_required(pattern)))
    }

    /// Returns true if an include list may accept more. An empty list accepts everything.
    fn widens(self, key: &str) -> bool {
        !list(self.before, key).is_empty()
            && (list(self.after, key).is_empty() || self.reversed().drops_pattern(key))
    }

    fn may_add_tables(self) -> bool {
        TABLE_INCLUSIONS.iter().any(|key| self.widens(key))
            || TABLE_EXCLUSIONS.iter().any(|key| self.drops_pattern(key))
    }

    /// Returns the keys that may hide fewer values than before.
    pub(crate) fn loosened_keys(self) -> Vec<String> {
        let is_loosened = |key: &&String| match key.as_str() {
            "http.masks" | "shape" => self.before.get(*key) != self.after.get(*key),
            key if COLUMN_INCLUSIONS.contains(&key) => self.widens(key),
            key => hides_columns(key) && self.drops_pattern(key),
        };
        self.before.keys().filter(is_loosened).cloned().collect()
    }

    /// Returns a warning if hidden values may be delivered. `tables` are the source's table
    /// descriptions, oldest first.
    pub(crate) fn exposure(self, tables: &[TableDescription]) -> Option<String> {
        let keys = Some(self.loosened_keys()).filter(|keys| !keys.is_empty())?.join(", ");
        let newest: BTreeMap<_, _> = tables.iter().map(|table| (&table.table, table)).collect();
        let before = ColumnRules::of(self.before);
        let after = ColumnRules::of(self.after);
        let mut exposed = BTreeSet::new();
        for table in newest.values().filter(|table| !table.identity.is_dropped) {
            for column in &table.identity.hidden {
                let name = format!("{}.{}", table.table, column.name);
                let former = column.matched.iter().map(ToString::to_string);
                let names: Vec<_> = former.chain([name.clone()]).collect();
                if before.hides(&names) && !after.hides(&names) {
                    exposed.insert(name);
                }
            }
        }

        let named: Vec<_> = exposed.iter().take(MAX_NAMED_COLUMNS).map(String::as_str).collect();
        let more = if exposed.len() > MAX_NAMED_COLUMNS { ", …" } else { "" };
        let columns = match named.is_empty() {
            true => String::new(),
            false => {
                format!(" No rule hides these columns any longer: {}{more}.", named.join(", "))
            }
        };
        Some(format!(
            "The change of {keys} can expose values that are hidden now.{columns} Values that \
             were delivered cannot be taken back."
        ))
    }

    /// Returns the effects on the tables that a database source captures and reads.
    pub(crate) fn on_tables(self) -> Vec<String> {
        let mode = self.after.get("snapshot.mode").map(|mode| mode.trim().to_ascii_lowercase());
        let mode = mode.unwrap_or_default();
        let is_oracle = self.before.keys().any(|key| key.starts_with("cdc."));
        let added = match is_oracle || MODES_WITHOUT_ROWS.contains(&mode.as_str()) {
            true => {
                "If the new lists add a table, only its later changes are delivered. Request a \
                 snapshot for its existing rows."
            }
            false => "If the new lists add a table, a snapshot of that table starts.",
        };
        let removed = "If the new lists leave out a table, its changes are no longer captured. \
                       Consumers keep the rows that they have.";
        let always = "Because snapshot.mode is always, the restart reads every table again.";
        let effects = [
            (self.may_add_tables(), added),
            (self.reversed().may_add_tables(), removed),
            (mode == "always", always),
        ];
        effects.into_iter().filter(|(applies, _)| *applies).map(|(_, it)| it.to_owned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::properties;

    #[test]
    fn only_a_looser_rule_is_an_exposure() {
        let exposes = |key, before, after| {
            let before = properties(&[(key, before)]);
            let after = properties(&[(key, after)]);
            Reconfiguration { before: &before, after: &after }.exposure(&[]).is_some()
        };
        assert!(exposes("column.exclude.list", "s.t.a,s.t.b", "s.t.a"));
        assert!(!exposes("column.exclude.list", "s.t.a", "s.t.b, s.t.a"));
        assert!(exposes("column.mask.with.4.chars", "s.t.a", ""));
        assert!(exposes("column.include.list", "s.t.a", ""));
        assert!(!exposes("column.include.list", "s.t.a,s.t.b", "s.t.a"));
    }

    #[test]
    fn an_added_table_is_read_unless_the_mode_reads_no_rows() {
        let before = properties(&[("table.include.list", "s.a")]);
        let effects = |mode| {
            let after = properties(&[("table.include.list", "s.a,s.b"), ("snapshot.mode", mode)]);
            Reconfiguration { before: &before, after: &after }.on_tables()
        };
        assert_eq!(
            effects("initial"),
            ["If the new lists add a table, a snapshot of that table starts."]
        );
        assert!(effects("no_data")[0].contains("only its later changes"));
    }
}
