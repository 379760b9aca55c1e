//! The stored progress of a pipeline's last change.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest::{SHA256, digest};
use highwater_api::cutover::{CutoverStage, CutoverState, Promotion};
use highwater_api::lifecycle::{Phase, PlanStep};
use highwater_api::warnings::Acknowledgement;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Settings;
use highwater_pipeline_traits::text::{hex, shell_word};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::recovery::Recovery;
use super::schema_progress::SchemaProgress;
use super::{Platform, refused};

const VERSION: u32 = 1;

/// Stands for a copy's `schema:` among the settings that came from the file.
pub(crate) const SCHEMA_MEMBER: &str = "schema:";

/// Held while the leader updates a record that no request has reserved. A request that begins
/// meanwhile writes afterwards, so only the update can be lost, and its work is repeated.
pub(crate) static BACKGROUND_UPDATE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// The keys of each connector, by its name.
pub(crate) type Keys = BTreeMap<String, BTreeSet<String>>;

/// The value of a `highwater-pipeline-NAME` record. It has no `Debug`, because it can hold secrets.
/// The overview reads some members too, as `DeclaredPipeline`.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    v: u32,
    pub(crate) phase: Phase,
    /// The path of the file that was last applied.
    pub(crate) file: Option<String>,
    /// The digest of that file. It is never shown, because the file can hold secrets.
    pub(crate) digest: String,
    /// The trail, by which the destinations are found without the source connector.
    pub(crate) trail: Option<String>,
    /// The settings that came from the file. Only these are removed when the file omits them.
    pub(crate) keys: Keys,
    /// All settings after the last change. A plan mentions others that the file lacks.
    pub(crate) known_keys: Keys,
    /// The file's streams. `keys` has its connectors.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) streams: BTreeSet<String>,
    /// The key in the file of each destination that has a `name`, by that name. Remedies print it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) destination_keys: BTreeMap<String, String>,
    /// The URLs that have references, as they were written, by the names of their connectors.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) urls: BTreeMap<String, String>,
    /// The connectors that an unfinished change has yet to start.
    pub(crate) starting: BTreeSet<String>,
    /// The sinks whose targets have recorded that the file's `overwrite: true` is used.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) overwrites: BTreeSet<String>,
    /// The sinks whose schemas the leader finishes when their targets have caught up.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) finishing: BTreeSet<String>,
    /// The result of the leader's last work on each copy's schema, by sink.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) schemas: BTreeMap<String, SchemaProgress>,
    /// The tables that an unfinished change has yet to rebuild, by sink.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) rebuilds: BTreeMap<String, BTreeSet<String>>,
    /// Whether an unfinished change has reconfigured the source, so that its trail has a history.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_source_changed: bool,
    /// Patterns of the tables that an unfinished change has yet to read again.
    pub(crate) reads: BTreeSet<String>,
    /// The steps of an unfinished change that have consent.
    pub(crate) approved: Vec<PlanStep>,
    /// The steps of a newer file that lack consent.
    pub(crate) held: Vec<PlanStep>,
    /// The reason why the newest version of an unattended file is not applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unapplied: Option<UnappliedFile>,
    /// The exclusions that were stored before their names were checked.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) unconfirmed: Vec<Exclusion>,
    /// The warnings that are intended. The worker reads them too, for the overview and the doctor.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) acknowledged: Vec<Acknowledgement>,
    /// The parts that an unfinished deletion must remove after the source connector is gone.
    pub(crate) removal: Option<Removal>,
    /// The remaining work of a recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) recovery: Option<Recovery>,
    /// The times of the recent automatic recoveries, in seconds since the Unix epoch.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) recovered_at: Vec<u64>,
    /// The last cut-over. The marker in its target decides which steps remain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cutover: Option<CutoverState>,
    /// The cut-overs before that one which have moved the source. A file can be older than all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) earlier_moves: Vec<CutoverState>,
    /// The copies that are being handed over to applications, or have been.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) promotions: Vec<Promotion>,
}

/// The error of a file. The worker reads it too, for the overview and the doctor.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct UnappliedFile {
    pub(crate) file: String,
    pub(crate) code: String,
    pub(crate) what: String,
    pub(crate) remedy: String,
    /// The steps in the remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) advised: Vec<serde_json::Value>,
}

/// One entry of a list that hides columns.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Exclusion {
    /// The connector or stream.
    pub(crate) part: String,
    /// The setting or attribute. That of a hash contains its salt.
    pub(crate) key: String,
    /// A regular expression, or the JSON of a mask.
    pub(crate) entry: String,
}

/// The remains of a source connector.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Removal {
    /// The connector's configuration, for the login to its database.
    pub(crate) source: Settings,
    pub(crate) topics: BTreeSet<String>,
    /// The ids of those topics, by name. They outlast the connectors' proof of ownership.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) topic_ids: BTreeMap<String, String>,
    /// The topics that stay, for the answer of the attempt that succeeds.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) kept_topics: BTreeSet<String>,
}

impl Default for Record {
    fn default() -> Self {
        Self {
            v: VERSION,
            phase: Phase::Adopted,
            file: None,
            digest: String::new(),
            trail: None,
            keys: Keys::new(),
            known_keys: Keys::new(),
            streams: BTreeSet::new(),
            destination_keys: BTreeMap::new(),
            urls: BTreeMap::new(),
            starting: BTreeSet::new(),
            overwrites: BTreeSet::new(),
            finishing: BTreeSet::new(),
            schemas: BTreeMap::new(),
            rebuilds: BTreeMap::new(),
            is_source_changed: false,
            reads: BTreeSet::new(),
            approved: Vec::new(),
            held: Vec::new(),
            unapplied: None,
            unconfirmed: Vec::new(),
            acknowledged: Vec::new(),
            removal: None,
            recovery: None,
            recovered_at: Vec::new(),
            cutover: None,
            earlier_moves: Vec::new(),
            promotions: Vec::new(),
        }
    }
}

impl Record {
    /// Reads a record. One of a later release gets an unknown phase, which allows no change.
    pub(crate) fn read(value: &Value) -> Self {
        let known = Self::deserialize(value).ok().filter(|record| record.v == VERSION);
        known.unwrap_or_else(|| Self {
            phase: Phase::Other("unknown".to_owned()),
            ..Self::default()
        })
    }

    /// Fails unless this release understands the record.
    pub(crate) fn require_known(&self, name: &str) -> Result<(), CommandError> {
        match self.phase {
            Phase::Other(_) => Err(refused(
                format!("pipeline {name} was changed by a later release"),
                "send the request to a server of that release",
            )),
            _ => Ok(()),
        }
    }

    /// Returns the cut-overs that have moved the source.
    pub(crate) fn source_moves(&self) -> impl Iterator<Item = &CutoverState> {
        self.earlier_moves.iter().chain(&self.cutover).filter(|it| it.moves_source)
    }

    /// Forgets a sink whose target now belongs to applications, so that it is not reported as missing.
    pub(crate) fn forget_sink(&mut self, sink: &str) {
        self.keys.remove(sink);
        self.known_keys.remove(sink);
        self.finishing.remove(sink);
        self.schemas.remove(sink);
        self.urls.remove(sink);
    }

    /// Forgets that a cut-over has left a sink behind, because a new one takes its name.
    pub(crate) fn forget_staying(&mut self, sink: &str) {
        for state in self.earlier_moves.iter_mut().chain(&mut self.cutover) {
            state.staying.retain(|it| it.name != sink);
        }
    }

    /// Fails while a cut-over replaces the pipeline's source.
    pub(crate) fn require_settled_source(&self, name: &str) -> Result<(), CommandError> {
        match &self.cutover {
            Some(CutoverState { stage: CutoverStage::Moving, destination, .. }) => Err(refused(
                format!("the cut-over of pipeline {name} has not finished"),
                format!(
                    "highwater pipeline cutover {} --to {}",
                    shell_word(name),
                    shell_word(destination)
                ),
            )),
            _ => Ok(()),
        }
    }

    pub(crate) async fn store(
        &self,
        platform: &dyn Platform,
        name: &str,
    ) -> Result<(), CommandError> {
        // Wait for a background update that has begun, so that this write comes after it.
        drop(BACKGROUND_UPDATE.lock().await);
        platform.store(name, Some(json!(self))).await
    }
}

/// Returns the path of the file that was last applied to each pipeline, by the pipeline's name.
pub fn applied_files(records: &BTreeMap<String, Value>) -> BTreeMap<String, String> {
    records.iter().filter_map(|(name, it)| Some((name.clone(), Record::read(it).file?))).collect()
}

/// Returns the pipelines to which this file was last applied, or could not be applied.
pub fn pipelines_of_file(records: &BTreeMap<String, Value>, path: &str) -> Vec<String> {
    let has_file = |Record { file, unapplied, .. }| {
        file.is_some_and(|it| it == path) || unapplied.is_some_and(|it| it.file == path)
    };
    let matching = records.iter().filter(|(_, record)| has_file(Record::read(record)));
    matching.map(|(name, _)| name.clone()).collect()
}

/// Returns the part of a record that changes when a file is applied, and not by background work.
pub fn file_progress(record: &Value) -> Value {
    let Record { phase, file, digest, unapplied, .. } = Record::read(record);
    json!([phase, file, digest, unapplied])
}

/// Returns true if a stored record belongs to an unfinished change, whose snapshots may not have
/// been requested yet.
pub fn is_changing(record: &Value) -> bool {
    Record::read(record).phase == Phase::Changing
}

pub(crate) fn digest_of(value: &Value) -> String {
    hex(digest(&SHA256, value.to_string().as_bytes()).as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_stable_and_a_later_one_allows_no_change() {
        let stored = json!({
            "v": 1, "phase": "changing", "file": "/etc/shop.yaml", "digest": "00", "trail": "shop",
            "keys": { "shop": ["a"] }, "known_keys": { "shop": ["a", "b"] }, "starting": ["shop-lake"],
            "reads": ["public\\.a"],
            "approved": [{ "effect": "reveal", "part": "shop", "names": ["a.b"], "sentence": "S" }],
            "acknowledged": [{ "part": "shop", "code": "X", "subject": "s.t", "in_file": true }],
            "held": [], "removal": { "source": { "name": "shop" }, "topics": ["shop"] },
        });
        assert_eq!(json!(Record::read(&stored)), stored);
        assert!(Record::read(&stored).require_known("shop").is_ok());
        assert!(Record::read(&json!({ "v": 2 })).require_known("shop").is_err());
    }

    #[test]
    fn stored_cutovers_open_whole() {
        let first = json!({
            "stage": "complete", "destination": "moved", "sink": "shop-moved",
            "source": "postgres://app@db1:5432/shop", "target": "postgres://app@db2:5432/shop",
            "moves_source": true, "way_back": "shop-back", "way_back_of": null,
            "source_lost": false, "returned": true,
        });
        let second = json!({
            "stage": "moving", "destination": "next", "sink": "shop-next",
            "source": "postgres://app@db2:5432/shop", "target": "postgres://app@db3:5432/shop",
            "moves_source": true, "way_back": null, "way_back_of": null,
            "source_lost": false, "returned": false, "ended_generations": ["00000000000000a7"],
            "staying": [{ "name": "shop-reports", "cause": "C", "lacking": { "s.t": ["a"] } }],
        });
        let stored = json!({
            "v": 1, "phase": "applied", "file": null, "digest": "00", "trail": "shop", "keys": {},
            "known_keys": {}, "starting": [], "reads": [], "approved": [], "held": [], "removal": null,
            "cutover": second, "earlier_moves": [first],
        });

        let record = Record::read(&stored);
        assert_eq!(json!(record), stored);
        assert_eq!(record.source_moves().count(), 2);
        assert!(record.require_settled_source("shop").is_err());
    }
}
