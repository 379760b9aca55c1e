//! The offset of a trail, and the stored state of its tables. Both are stored formats.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::source::StoredOffset;
use highwater_cdc::task::journal::Mark;
use highwater_connector::{Position, SourceOffset};
use serde::{Deserialize, Serialize};

use super::catalog::Hierarchy;
use super::fields::Field;
use super::versions::Version;

/// The offset. Each table's position is in the state topic (rule P9).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Offset {
    /// A number that grows with each start of the task, and begins the positions of its records.
    ///
    /// A restart cannot read the same versions of rows again. It must therefore not use a position
    /// twice, or consumers would drop a newer version as a repeat.
    pub(super) run: u64,
    pub(super) state: Option<Mark>,
}

impl Position for Offset {
    fn offset(&self) -> SourceOffset {
        let mut stored = SourceOffset::default();
        stored.set("v", 1_u64);
        stored.set("run", self.run);
        stored.set("state", self.state.map(|mark| mark.to_string()));
        stored
    }
}

impl StoredOffset for Offset {
    fn parse(stored: &SourceOffset) -> Result<Option<Self>, String> {
        if stored.number("v") != Some(1) {
            return Err("it is not version 1 of a ServiceNow trail's offset".to_owned());
        }
        let run = stored.number("run").and_then(|run| u32::try_from(run).ok());
        let state = stored.text("state").map(|text| Mark::parse(text).ok_or("state is invalid"));
        Ok(Some(Self { run: run.ok_or("run is invalid")?.into(), state: state.transpose()? }))
    }

    fn state(&self) -> Option<Mark> {
        self.state
    }

    fn set_state(&mut self, mark: Mark) {
        self.state = Some(mark);
    }

    fn is_inside_transaction(&self) -> bool {
        false
    }

    fn before_open_transaction(_: &SourceOffset) -> Option<SourceOffset> {
        None
    }

    fn position_text(&self) -> String {
        format!("{}/{}", self.run, self.state.map_or(0, |mark| mark.sequence))
    }

    fn explain(&self) -> Vec<String> {
        vec!["A restart continues each table at the time that the state topic has for it.".into()]
    }

    fn compare(&self, other: &Self) -> Option<Ordering> {
        let key = |it: &Self| (it.run, it.state.map(|mark| mark.sequence));
        Some(key(self).cmp(&key(other)))
    }
}

/// The second up to which a table's changes or deletes are delivered, apart from the overlap.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct ReadUntil {
    pub(super) second: i64,
    /// Whether the overlap before `second` has no delivered row, so that a restart repeats nothing.
    is_settled: bool,
}

impl ReadUntil {
    pub(super) const fn new(second: i64) -> Self {
        Self { second, is_settled: false }
    }

    pub(super) fn pass_row(&mut self, second: i64) {
        *self = Self::new(self.second.max(second));
    }

    /// Notes a complete poll. The position moves only once, so that an idle table writes no state.
    pub(super) const fn pass_poll(&mut self, horizon: i64, overlap: i64) {
        if !self.is_settled && horizon > self.second + overlap {
            *self = Self { second: horizon, is_settled: true };
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TableState {
    pub(super) fields: Vec<Field>,
    /// The fields that the dictionary has shown to be deleted.
    #[serde(default)]
    pub(super) dropped: Vec<String>,
    pub(super) changes: ReadUntil,
    pub(super) deletes: ReadUntil,
    /// The delivered versions of rows whose timestamp lies in the future, by ID.
    #[serde(default)]
    pub(super) future: BTreeMap<String, Version>,
    /// The host and port of the instance to which the positions belong.
    pub(super) address: Option<String>,
    /// The field that the table was last polled by.
    pub(super) time_column: Option<String>,
    /// The classes whose deletes are followed.
    #[serde(default)]
    pub(super) classes: BTreeSet<String>,
    /// The position of deletes when the table's hierarchy was last read.
    classes_known_until: Option<i64>,
    /// The fields that are left out unless they are requested. The dictionary may hide their type later.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) omitted: BTreeSet<String>,
    /// The type of each password field, in case that type is omitted once the dictionary hides it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) passwords: BTreeMap<String, String>,
    /// For the journal table, the digests of the kinds of entries that are delivered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) journal_scope: Option<BTreeSet<String>>,
    /// Present if the table extends another, and the IDs of its rows are stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) tracking: Option<Tracking>,
    /// The keys in Base64, if this entry is no table but a block of an `id_set`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) ids: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Tracking {
    /// The base table of the table's hierarchy.
    pub(super) base: String,
    /// The number of stored IDs.
    pub(super) rows: usize,
    pub(super) listing: IdListing,
}

/// How far the stored IDs cover the rows that consumers have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum IdListing {
    /// The IDs after this one, or all IDs, must still be listed.
    After(Option<String>),
    Complete,
    /// Some IDs were left out because of this limit.
    StoppedAt(usize),
}

impl Tracking {
    /// Returns the state with which tracking continues under a `limit`, or `None` if that is 0.
    pub(super) fn with_limit(mut self, limit: usize) -> Option<Self> {
        if matches!(self.listing, IdListing::StoppedAt(old) if old < limit) {
            self.listing = IdListing::After(None);
        }
        (limit > 0).then_some(self)
    }
}

/// The positions of the polls that the tables of one hierarchy share.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct FamilyPosition {
    pub(super) base_rows: ReadUntil,
    pub(super) deletes: ReadUntil,
}

/// The stored state that belongs to no single table.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SharedState {
    /// The positions by base table.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) families: BTreeMap<String, FamilyPosition>,
}

impl TableState {
    pub(super) fn new(fields: Vec<Field>, start: ReadUntil) -> Self {
        Self { fields, changes: start, deletes: start, ..Self::default() }
    }

    pub(super) fn of_ids(ids: String) -> Self {
        Self { ids, ..Self::default() }
    }

    /// Notes the table's hierarchy. The position may have passed deletes of a new class, so it
    /// returns to where it was at the previous lookup.
    pub(super) fn note_hierarchy(&mut self, hierarchy: &Hierarchy) {
        let known_until = *self.classes_known_until.get_or_insert(self.deletes.second);
        if !hierarchy.classes.is_subset(&self.classes) {
            self.classes.extend(hierarchy.classes.iter().cloned());
            self.deletes = ReadUntil::new(known_until.min(self.deletes.second));
        }
        if hierarchy.is_readable {
            self.classes_known_until = Some(self.deletes.second);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_of_release_0_4_opens_and_is_stored_unchanged() {
        let stored = concat!(
            r#"{"fields":[{"name":"sys_id","type":"text"}],"dropped":[],"#,
            r#""changes":{"second":7,"is_settled":true},"deletes":{"second":7,"is_settled":false},"#,
            r#""future":{},"address":"h:443","time_column":"sys_created_on","classes":[],"classes_known_until":7}"#
        );
        let state: TableState = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&state).unwrap(), stored);
    }

    #[test]
    fn the_header_of_release_0_5_opens_and_is_stored_unchanged() {
        let stored = r#"{"signals":{"itsm.signals":3},"is_paused":false}"#;
        let header: highwater_cdc::source::Header<SharedState> =
            serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&header).unwrap(), stored);
    }

    #[test]
    fn only_a_higher_limit_lists_the_ids_again() {
        let full = Tracking { base: "task".into(), rows: 10, listing: IdListing::StoppedAt(10) };
        let listings = [0, 10, 11].map(|limit| Some(full.clone().with_limit(limit)?.listing));
        let expected = [None, Some(IdListing::StoppedAt(10)), Some(IdListing::After(None))];
        assert_eq!(listings, expected);
    }

    #[test]
    fn a_new_class_rewinds_deletes_to_the_last_successful_lookup() {
        let mut state = TableState::new(Vec::new(), ReadUntil::new(100));
        let mut look_up = |position, classes: &[&str], is_readable| {
            let classes = classes.iter().map(ToString::to_string).collect();
            state.deletes.pass_row(position);
            state.note_hierarchy(&Hierarchy { classes, is_readable });
            state.deletes.second
        };
        assert_eq!(look_up(100, &["task"], true), 100);
        assert_eq!(look_up(200, &["task"], true), 200);
        assert_eq!(look_up(300, &["task"], false), 300);
        assert_eq!(look_up(400, &["task", "incident"], true), 200);
        assert_eq!(look_up(500, &["task", "incident"], true), 500);
    }

    #[test]
    fn an_idle_position_moves_once_and_a_late_row_never_moves_it_back() {
        let mut until = ReadUntil::new(100);
        let mut poll = |horizon| {
            until.pass_poll(horizon, 60);
            until.second
        };
        assert_eq!([160, 161, 900].map(&mut poll), [100, 161, 161]);
        until.pass_row(150);
        assert_eq!(until, ReadUntil::new(161));
    }
}
