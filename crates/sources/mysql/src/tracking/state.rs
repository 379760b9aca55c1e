//! The MySQL-specific data in the connector's state topic (rule P9). These types are saved as JSON,
//! so their serialized form must stay compatible.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::TableRenames;
use highwater_cdc::source::{self, SourceSettings, TableRead};
use highwater_connector::Generation;
use serde::{Deserialize, Serialize};

use crate::name::TableName;
use crate::schema::Definition;

/// The part of the connector's stored state that is not specific to one captured table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Header {
    /// The fingerprint of the settings that were in effect when the captured tables were last
    /// listed.
    pub(crate) fingerprint: String,
    /// A sequence number for records written between transactions, such as snapshot chunks. It
    /// gives them distinct positions even if the binlog position is unchanged.
    pub(crate) steps: u64,
    /// Tables with excluded or masked columns that were renamed to a name that is not captured.
    /// They keep their ids, so that the columns stay hidden if the table is captured again.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) departed: BTreeMap<String, Definition>,
    /// The tables whose snapshot `snapshot.mode=initial_only` had completed before more tables were
    /// added. Their later changes were skipped.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) finished: BTreeSet<TableName>,
    /// The ids of the tables that a foreign key action may have changed since their last snapshot
    /// for all consumers began.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) cascaded: BTreeSet<String>,
    /// The names that renamed tables of the include list have at the offset.
    #[serde(default, skip_serializing_if = "TableRenames::is_empty")]
    pub(crate) renames: TableRenames,
}

/// The range of primary keys for which a table's binlog changes are delivered. Changes to other
/// keys are skipped, because the first snapshot has yet to read those rows.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reach {
    Nothing,
    UpTo(Vec<String>),
    #[default]
    All,
}

/// A marker that is stored before the first record of a snapshot chunk is written. After a restart,
/// it shows that the chunk may be partly written.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Intent {
    /// The position that the chunk's records carry.
    pub(crate) point: String,
    pub(crate) generation: Generation,
    /// The range of keys whose binlog changes were being delivered before this chunk. It is
    /// restored if none of the chunk's records were written.
    pub(crate) reach: Reach,
}

/// The source position and generation number at which a snapshot wrote its first record. Serialized
/// as a two-element array.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "(String, Generation)", into = "(String, Generation)")]
pub(crate) struct Began {
    pub(crate) point: String,
    pub(crate) generation: Generation,
}

impl From<(String, Generation)> for Began {
    fn from((point, generation): (String, Generation)) -> Self {
        Self { point, generation }
    }
}

impl From<Began> for (String, Generation) {
    fn from(began: Began) -> Self {
        (began.point, began.generation)
    }
}

/// The stage of a first snapshot whose rows may bypass the trail.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DirectStage {
    /// The table is offered to the sinks when its turn comes.
    Due,
    /// The gap record that announces the offer may be in the trail.
    Offered,
    /// Changes of the table follow the gap record, so its copies may no longer be empty.
    Changed,
}

/// A snapshot of one table.
pub(crate) type Job = source::Job<Cursor>;

/// The progress of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Cursor {
    /// Whether rows were delivered before this snapshot, so that the topic may hold keys that no
    /// longer exist in the table.
    pub(crate) is_repeat: bool,
    /// Whether this is a first snapshot of a table whose name was used before, so that consumers
    /// may still hold rows under that name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_returning: bool,
    pub(crate) began: Option<Began>,
    /// The key of the last row that is delivered.
    pub(crate) frontier: Option<Vec<String>>,
    /// The raw bytes, in hexadecimal, of each text column in the key `frontier`. Other columns have
    /// an empty string. The list is empty if the bytes are unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) frontier_bytes: Vec<String>,
    pub(crate) reach: Reach,
    /// Whether a change was left to the snapshot, because its row was outside `reach`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_merged: bool,
    pub(crate) intent: Option<Intent>,
    /// Whether the snapshot has delivered all rows. Only the tombstones for deleted keys may remain
    /// to be written.
    pub(crate) is_read: bool,
    /// `None` if the rows take the trail. A direct copy never stores a `frontier`, because it
    /// cannot be resumed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) direct: Option<DirectStage>,
}

impl Cursor {
    /// Returns true if the job's rows were promised to the sinks of a direct copy.
    pub(crate) const fn is_offered(&self) -> bool {
        matches!(self.direct, Some(DirectStage::Offered | DirectStage::Changed))
    }
}

impl source::Cursor for Cursor {
    fn has_begun(&self) -> bool {
        self.began.is_some()
    }
}

/// Resets a snapshot job so that it reads the table from the beginning. If the job had already
/// started, all binlog changes to the table are delivered from now on.
pub(crate) fn restart(job: &mut Job) {
    let Cursor { is_repeat, is_returning, has_merged, .. } = job.cursor;
    let reach = if job.cursor.reach == Reach::Nothing { Reach::Nothing } else { Reach::All };
    let is_repeat = is_repeat || reach == Reach::All;
    let direct = job.cursor.direct.filter(|stage| *stage == DirectStage::Due);
    job.rows = 0;
    job.cursor = Cursor { is_repeat, is_returning, reach, has_merged, direct, ..Cursor::default() };
}

/// Resets a job whose direct copy has failed. The table takes the trail, unless `may_repeat` is set
/// and none of its changes was delivered.
pub(crate) fn withdraw_offer(job: &mut Job, may_repeat: bool) {
    if job.cursor.direct == Some(DirectStage::Offered) {
        job.cursor.reach = Reach::Nothing;
        job.cursor.direct = may_repeat.then_some(DirectStage::Due);
    }
    restart(job);
}

/// Summarizes a snapshot job: whether it is filtered, whether it repeats an earlier snapshot, and
/// whether the table has a key.
///
/// These facts determine how consumers are told to remove rows that no longer exist.
pub(crate) fn table_read(job: &Job, settings: &SourceSettings, has_key: bool) -> TableRead {
    // On a trail, a first snapshot that starts over must void the rows of its earlier attempt.
    let has_rows =
        if settings.is_per_table { job.cursor.is_repeat } else { job.cursor.is_returning };
    let is_repeat = !job.is_baseline() && (!job.is_first || has_rows);
    TableRead { is_partial: job.condition.is_some(), is_repeat, has_key }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::source::{DatabasePlugin as _, State};
    use highwater_cdc::task::journal::StoredRecords;
    use highwater_connector::{OwnRecord, SourceOffset};
    use serde_json::Value;

    use super::*;
    use crate::offset::Offset;
    use crate::source::MySqlSource;

    /// Checks that the first stored format still loads completely. The fixture has an offset and
    /// the state topic from the middle of a first snapshot.
    #[test]
    fn the_first_stored_form_opens_whole() {
        let fixture: Value =
            serde_json::from_str(include_str!("../../tests/fixtures/stored-form-1.json")).unwrap();
        let offset: SourceOffset = serde_json::from_value(fixture["offset"].clone()).unwrap();
        let mark = Offset::read(&offset).unwrap().state;
        let mut records = StoredRecords::default();
        for record in fixture["state"].as_array().unwrap() {
            let [key, value] =
                [0, 1].map(|at| (!record[at].is_null()).then(|| record[at].to_string().into()));
            records.add(&OwnRecord { offset: 0, key, value });
        }

        let values = ["database.hostname", "database.user", "topic.prefix"];
        let values = values.map(|key| (key.to_owned(), "shop".to_owned())).into();
        let config = MySqlSource::definition().parse(&values, &[]).unwrap();
        let settings = MySqlSource::settings(&config).unwrap();
        let (state, jobs) = State::<MySqlSource>::load(&settings.shared, records, mark);
        assert_eq!(Some(state.mark()), mark);
        assert_eq!(
            state.tables()[&TableName::new("shop", "a")].definition().unwrap().columns.len(),
            22
        );
        assert!(matches!(
            jobs.job(&TableName::new("shop", "b")).unwrap().cursor.reach,
            Reach::UpTo(_)
        ));
        assert_eq!(state.header().own.steps, 56);
        assert!(jobs.waiting().all(|(_, job)| job.cursor.direct.is_none()));
    }

    #[test]
    fn a_job_has_the_form_of_release_0_4_apart_from_the_stage_of_a_direct_copy() {
        let released = serde_json::json!({
            "is_first": true, "request": null, "reason": null, "rows": 7, "is_repeat": false,
            "began": null, "frontier": ["7"], "reach": {"up_to": ["7"]}, "intent": null,
            "is_read": false,
        });
        let mut job: Job = serde_json::from_value(released.clone()).unwrap();
        assert_eq!(job.cursor.direct, None);
        assert_eq!(serde_json::to_value(&job).unwrap(), released);

        for (stage, text) in [
            (DirectStage::Due, "due"),
            (DirectStage::Offered, "offered"),
            (DirectStage::Changed, "changed"),
        ] {
            job.cursor.direct = Some(stage);
            let mut stored = released.clone();
            stored["direct"] = text.into();

            assert_eq!(serde_json::to_value(&job).unwrap(), stored);
            assert_eq!(serde_json::from_value::<Job>(stored).unwrap(), job);
        }
    }

    #[test]
    fn a_stored_direct_copy_starts_over_and_is_repeated_only_without_changes() {
        for (stage, may_repeat, reach, direct) in [
            ("offered", true, Reach::Nothing, Some(DirectStage::Due)),
            ("offered", false, Reach::Nothing, None),
            ("changed", true, Reach::All, None),
        ] {
            let began = Began { point: "p".to_owned(), generation: Generation::mint() };
            let stored = serde_json::json!({
                "is_first": true, "rows": 7, "is_repeat": false, "began": began,
                "reach": {"up_to": ["7"]}, "is_read": false, "direct": stage,
            });
            let mut job: Job = serde_json::from_value(stored).unwrap();
            assert!(job.cursor.is_offered());

            withdraw_offer(&mut job, may_repeat);

            assert_eq!(job.cursor.reach, reach, "{stage}");
            assert_eq!(job.cursor.direct, direct, "{stage}");
            assert!(job.rows == 0 && job.cursor.began.is_none());
        }
    }
}
