//! The settings under which a trail's newest records were written, and the offset before which it
//! may hold values that they hide (rule R12).
//!
//! Like the history of moves, this is the offset of a fictitious connector. It is named after the
//! trail, because the trail outlives its source connector.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::filter::as_required;
use highwater_connector::{SourceOffset, SourcePartition, patterns};
use highwater_kafka_client::{KafkaError, OutgoingRecord};
use serde::{Deserialize, Serialize};

use super::{OffsetTopics, offset_store};

/// The only field of the record. It holds JSON text, because an offset must be flat.
const FIELD: &str = "selection";

/// The prefixes of the keys that list tables or columns.
const LISTS: [&str; 7] =
    ["column.", "table.", "schema.", "database.", "cdc.columns.", "cdc.tables.", "cdc.users."];

/// The settings of a source that keep tables, columns or values out of its records.
///
/// Entries are digests, because the key of a hash mask contains its salt.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Selection {
    /// The entries of exclude lists, masks, truncations and transforms.
    hiding: BTreeSet<u32>,
    /// The entries of each include list that is set.
    including: BTreeMap<String, BTreeSet<u32>>,
    /// The fields that are delivered although their type is hidden.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    requested: BTreeSet<u32>,
    /// Whether updates lack their unchanged large objects. A source stops omitting them for a
    /// consumer that needs whole rows, which must not start at the earlier records either.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    omits_unchanged: bool,
}

impl Selection {
    pub(crate) fn of<'a>(settings: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut selection = Self::default();
        for (key, value) in settings.into_iter().filter(|(_, value)| !value.trim().is_empty()) {
            let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|it| key.starts_with(it));
            let is_list =
                |ends: [&str; 3]| has_prefix(&LISTS) && ends.iter().any(|it| key.ends_with(it));
            let entries =
                || patterns(value).into_iter().map(|pattern| digest(key, &as_required(&pattern)));
            if is_list([".include.list", ".include", ".whitelist"]) || key == "cdc.database.pdbs" {
                selection.including.insert(key.to_owned(), entries().collect());
            } else if is_list([".exclude.list", ".exclude", ".blacklist"])
                || has_prefix(&["column.mask.", "column.truncate.", "snow.omitted."])
                || (key, value) == ("snow.journal.tables", "captured")
            {
                selection.hiding.extend(entries());
            } else if key == "snow.requested.fields" {
                selection.requested.extend(entries());
            } else if has_prefix(&["transforms", "predicates", "publication.name"]) {
                selection.hiding.insert(digest(key, value));
            } else if key == "cdc.lob.unchanged.mode" {
                selection.omits_unchanged = value == "omit";
            }
        }
        selection
    }

    /// Returns true if these settings may hide something that the `earlier` ones delivered.
    ///
    /// Patterns are compared as text, so a rewritten one counts. That costs one baseline, whereas a
    /// missed one would leak.
    pub(crate) fn narrows(&self, earlier: &Self) -> bool {
        // An include list hides more if it is new, or if it has lost an entry.
        let has_lost_entry = |(key, entries): (&String, &BTreeSet<u32>)| {
            earlier.including.get(key).is_none_or(|before| !before.is_subset(entries))
        };
        !self.hiding.is_subset(&earlier.hiding)
            || self.including.iter().any(has_lost_entry)
            || !earlier.requested.is_subset(&self.requested)
            || earlier.omits_unchanged && !self.omits_unchanged
    }
}

/// Returns the 32-bit FNV-1a hash of an entry. It is stored, so it must never change.
fn digest(key: &str, entry: &str) -> u32 {
    let bytes = key.bytes().chain([0]).chain(entry.bytes());
    bytes.fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

/// The selection with which a trail's source last started.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct TrailSelection {
    pub(crate) topic_id: String,
    pub(crate) selection: Selection,
    /// The records before this offset may hold values that the selection hides.
    pub(crate) hidden_before: i64,
}

fn owner(trail: &str) -> String {
    format!("{trail}\thighwater-selection")
}

impl OffsetTopics {
    /// Returns a trail's selection. It does not wait for open transactions, so a source must call
    /// [`Self::await_trail_selection`] before it writes under a new one.
    pub(crate) async fn trail_selection(
        &self,
        trail: &str,
    ) -> Result<Option<TrailSelection>, KafkaError> {
        let stored =
            self.stable.find_stable(&owner(trail), &SourcePartition::of("topic", trail)).await?;
        Ok(stored.and_then(|stored| serde_json::from_str(stored.offset?.text(FIELD)?).ok()))
    }

    /// Waits until no open transaction hides a selection that was just written.
    pub(crate) async fn await_trail_selection(&self, trail: &str) -> Result<(), KafkaError> {
        self.all(None, &owner(trail)).await.map(drop)
    }

    /// Returns the record that stores a trail's selection.
    pub(crate) fn trail_selection_record(
        &self,
        trail: &str,
        selection: &TrailSelection,
    ) -> OutgoingRecord {
        let mut value = SourceOffset::default();
        value.set(FIELD, serde_json::to_string(selection).unwrap_or_default());
        let key = offset_store::key(&owner(trail), &SourcePartition::of("topic", trail));
        offset_store::edited_record(self.write_topic(None), &key, Some(&value), "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selection(settings: &str) -> Selection {
        Selection::of(settings.split(' ').filter_map(|pair| pair.split_once('=')))
    }

    #[test]
    fn hiding_passwords_or_journal_entries_narrows() {
        for (key, wide, narrow) in [
            ("snow.omitted.field.types", "", "password"),
            ("snow.requested.fields", "sys_user.user_password", ""),
            ("snow.journal.tables", "all", "captured"),
        ] {
            let [wide, narrow] = [wide, narrow].map(|value| Selection::of([(key, value)]));
            assert!(narrow.narrows(&wide) && !wide.narrows(&narrow), "{key}");
        }
    }

    #[test]
    fn only_settings_that_can_hide_more_narrow_a_selection() {
        for (before, after, narrows) in [
            ("", "column.exclude.list=t.a", true),
            ("column.exclude.list=t.a", "column.exclude.list=t.a,t.b", true),
            ("column.exclude.list=t.a,t.b", "column.exclude.list=t.b", false),
            ("column.include.list=", "column.include.list=t.a", true),
            ("column.include.list=t.a", "column.include.list=", false),
            ("table.include.list=a,b", "table.include.list=a", true),
            ("table.include.list=a", "table.include.list=b,a", false),
            ("", "table.exclude.list=a", true),
            ("", "schema.whitelist=a", true),
            ("cdc.lob.unchanged.mode=omit", "cdc.lob.unchanged.mode=reselect", true),
            ("", "cdc.lob.unchanged.mode=reselect", false),
            ("", "cdc.columns.exclude=A.B.C", true),
            ("cdc.tables.include=A.B,A.C", "cdc.tables.include=A.B", true),
            ("column.truncate.to.9.chars=t.a", "column.truncate.to.2.chars=t.a", true),
            ("column.mask.hash.MD5.with.salt.x=t.a", "column.mask.hash.MD5.with.salt.y=t.a", true),
            ("column.mask.with.3.chars=t.a", "", false),
            ("transforms.m.fields=a", "transforms.m.fields=a,b", true),
            ("", "database.password=x message.prefix.exclude.list=a", false),
        ] {
            assert_eq!(
                selection(after).narrows(&selection(before)),
                narrows,
                "{before} to {after}"
            );
        }
    }

    #[test]
    fn the_stored_form_is_stable() {
        let stored = r#"{"topic_id":"a","selection":{"hiding":[1440843794],"including":{"table.include.list":[4014903341]}},"hidden_before":7}"#;
        let selection = selection("column.mask.hash.MD5.with.salt.x=t.a table.include.list=t");
        let expected = TrailSelection { topic_id: "a".to_owned(), selection, hidden_before: 7 };
        assert_eq!(serde_json::to_string(&expected).unwrap(), stored);
    }
}
