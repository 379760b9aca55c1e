//! The stored offset, format version 1: a flat map, with lists as comma-separated text and nested
//! objects as JSON text.

use std::sync::Arc;

use highwater_connector::SourceOffset;
use serde_json::{Map, Value};

use super::delivery_start::{self, DeliveryStart};
use super::fields::{Fields, damaged};
use super::{
    Acknowledged, Base, CommitMark, CommitPoint, Lane, Lanes, Position, ResumePoint, StartFloor,
    journaled, threads,
};
use crate::{Identity, OracleError, RedoPoint, Scn, TransactionKey};

/// The format version that is written, and the greatest that is read.
const VERSION: u64 = 1;

/// The fields of an offset.
pub(super) const FIELDS: &[&str] = &[
    "v",
    "resume_scn",
    "resume_rs_id",
    "resume_ssn",
    "last_commit_scn",
    "last_commit_xid",
    "last_commit_thread",
    "last_commit_rs_id",
    "last_commit_ssn",
    "event_index",
    "event_count",
    "journal_generation",
    journaled::FIELD,
    journaled::CHUNKS_FIELD,
    "schema_epoch",
    "dbid",
    "resetlogs_scn",
    "released_xids",
    "snapshot",
    threads::BLOCK,
    threads::GENERATION,
    "signal_offset",
    "signal_topic",
    "debezium_signal_offset",
    "debezium_signal_topic",
    "skipped_from_scn",
    "snapshot_pending",
    "stale_tables",
    "stale_baselines",
    "start_floor_scn",
    "start_open_scn",
    "start_open_xids",
    "joined_tables",
    "snapshot_starts",
    "snapshots_held_by",
    "renamed_columns",
    "renamed_tables",
    delivery_start::FIELD,
    "starting_over",
];

impl Position {
    /// Parses an offset, including any manual edits.
    ///
    /// # Errors
    /// Fails with CDC-3002 if the version is missing or not 1, if a field is invalid, or if a
    /// multi-thread offset has an edit that cannot apply to every thread.
    pub fn read(offset: &SourceOffset) -> Result<Self, OracleError> {
        let fields = Fields(&offset.0);
        check_version(fields)?;
        let base = base(fields)?;
        let lanes = threads::lanes(fields, lane(fields)?, base.journal_generation)?;
        Ok(Self { base: Arc::new(base), lanes })
    }

    /// Serializes the position as an offset.
    pub fn write(&self) -> SourceOffset {
        let mut offset = SourceOffset::default();
        offset.set("v", VERSION);
        write_resume(&mut offset.0, self.lanes.lowest());
        if let Some(mark) = self.lanes.last() {
            write_last_commit(&mut offset, mark);
        }

        offset.set("event_index", self.lanes.last().map_or(0, |mark| mark.acknowledged.changes()));
        self.write_base(&mut offset);
        if self.lanes.are_several() {
            offset.set(threads::BLOCK, threads::write(&self.lanes));
            offset.set(threads::GENERATION, self.base.journal_generation);
        }

        for (field, value) in
            self.base.extras.iter().filter(|_| rule!("offset.extras", true => false))
        {
            offset.0.entry(field).or_insert_with(|| value.clone());
        }
        offset
    }

    fn write_base(&self, offset: &mut SourceOffset) {
        let base = &self.base;
        offset.set("journal_generation", base.journal_generation);
        if !base.journaled.is_empty() {
            offset.set(journaled::FIELD, journaled::write(&base.journaled));
        }
        if let Some(chunks) = journaled::write_chunks(self) {
            offset.set(journaled::CHUNKS_FIELD, chunks);
        }

        offset.set("schema_epoch", base.schema_epoch);
        offset.set("dbid", base.identity.dbid);
        offset.set("resetlogs_scn", base.identity.resetlogs.0);
        if !base.released.is_empty() {
            offset.set("released_xids", joined(base.released.iter()));
        }

        let start = self.delivery_start().and_then(|it| serde_json::to_string(it).ok());
        let texts = [
            ("snapshot", &base.snapshot),
            ("snapshot_pending", &base.snapshot_pending),
            ("stale_tables", &base.stale_tables),
            ("stale_baselines", &base.stale_baselines),
            ("joined_tables", &base.joined_tables),
            ("snapshot_starts", &base.snapshot_starts),
            ("snapshots_held_by", &base.snapshots_held_by),
            ("renamed_columns", &base.renamed_columns),
            ("renamed_tables", &base.renamed_tables),
            (delivery_start::FIELD, &start),
            ("signal_topic", &base.signal_topic),
            ("debezium_signal_topic", &base.debezium_signal_topic),
        ];
        for (field, text) in texts {
            if let Some(text) = text {
                offset.set(field, text.as_str());
            }
        }

        let numbers = [
            ("signal_offset", base.signal_offset),
            ("debezium_signal_offset", base.debezium_signal_offset),
            ("skipped_from_scn", base.skipped_from.map(|scn| scn.0)),
            ("starting_over", base.is_starting_over.then_some(1)),
        ];
        for (field, number) in numbers {
            if let Some(number) = number {
                offset.set(field, number);
            }
        }

        if let Some(floor) = self.floor() {
            offset.set("start_floor_scn", floor.scn.0);
            offset.set("start_open_scn", floor.open_scn.0);
            offset.set("start_open_xids", joined(floor.open.iter().copied()));
        }
    }
}

impl highwater_connector::Position for Position {
    fn offset(&self) -> SourceOffset {
        self.write()
    }
}

fn write_last_commit(offset: &mut SourceOffset, mark: &CommitMark) {
    let CommitPoint { key, at } = mark.commit;
    offset.set("last_commit_scn", at.scn.0);
    offset.set("last_commit_xid", key.to_string());
    offset.set("last_commit_thread", at.thread.0);
    if let Some(address) = at.address {
        offset.set("last_commit_rs_id", address.rs_id());
        offset.set("last_commit_ssn", address.ssn);
    }
    if let Acknowledged::First { of: Some(of), .. } = mark.acknowledged {
        offset.set("event_count", of);
    }
}

pub(super) fn write_resume(fields: &mut Map<String, Value>, resume: ResumePoint) {
    fields.insert("resume_scn".to_owned(), Value::from(resume.scn.0));
    if let Some(address) = resume.address {
        fields.insert("resume_rs_id".to_owned(), Value::from(address.rs_id()));
        fields.insert("resume_ssn".to_owned(), Value::from(address.ssn));
    }
}

fn joined(keys: impl Iterator<Item = TransactionKey>) -> String {
    keys.map(|key| key.to_string()).collect::<Vec<_>>().join(",")
}

fn check_version(fields: Fields<'_>) -> Result<(), OracleError> {
    match fields.number("v")? {
        Some(version) if rule!("offset.version", version == VERSION => true) => Ok(()),
        Some(version) => Err(damaged(format!(
            "the offset has format version {version}; this release reads version {VERSION}"
        ))),
        None => Err(damaged(
            "the offset has no field v, so it was not written by this connector".to_owned(),
        )),
    }
}

fn base(fields: Fields<'_>) -> Result<Base, OracleError> {
    let number = |field| Ok::<_, OracleError>(fields.number(field)?.unwrap_or(0));
    let text = |field| Ok::<_, OracleError>(fields.text(field)?.map(str::to_owned));
    Ok(Base {
        identity: Identity { dbid: number("dbid")?, resetlogs: Scn(number("resetlogs_scn")?) },
        journal_generation: number("journal_generation")?,
        journaled: journaled::read(fields)?,
        chunks: journaled::read_chunks(fields)?,
        schema_epoch: number("schema_epoch")?,
        released: fields.keys("released_xids")?.into_iter().collect(),
        snapshot: snapshot(fields)?,
        signal_offset: fields.number("signal_offset")?,
        signal_topic: text("signal_topic")?,
        debezium_signal_topic: text("debezium_signal_topic")?,
        debezium_signal_offset: fields.number("debezium_signal_offset")?,
        skipped_from: fields.scn("skipped_from_scn")?,
        snapshot_pending: text("snapshot_pending")?,
        stale_tables: text("stale_tables")?,
        stale_baselines: text("stale_baselines")?,
        joined_tables: text("joined_tables")?,
        snapshot_starts: text("snapshot_starts")?,
        snapshots_held_by: text("snapshots_held_by")?,
        renamed_columns: text("renamed_columns")?,
        renamed_tables: text("renamed_tables")?,
        delivery_start: DeliveryStart::read(fields)?,
        is_starting_over: number("starting_over")? != 0,
        floor: floor(fields)?,
        extras: extras(fields.0),
    })
}

/// Reads the `snapshot` field as JSON text. An object is also accepted.
fn snapshot(fields: Fields<'_>) -> Result<Option<String>, OracleError> {
    let block = fields.block("snapshot")?;
    Ok(match fields.value("snapshot") {
        Some(Value::String(text)) => Some(text.clone()),
        _ => block.map(|block| Value::Object(block).to_string()),
    })
}

fn floor(fields: Fields<'_>) -> Result<Option<StartFloor>, OracleError> {
    let Some(scn) = fields.scn("start_floor_scn")? else { return Ok(None) };
    let open_scn = fields.scn("start_open_scn")?.unwrap_or_default();
    let open = fields.keys("start_open_xids")?.into_iter().collect();
    Ok(Some(StartFloor { scn, open_scn, open }))
}

fn extras(offset: &Map<String, Value>) -> Map<String, Value> {
    let unknown = offset.iter().filter(|(field, _)| !FIELDS.contains(&field.as_str()));
    unknown.map(|(field, value)| (field.clone(), value.clone())).collect()
}

/// Reads the offset's top-level fields as the progress of one redo thread. If the offset covers
/// several threads, those fields contain the lowest resume point and the last commit of any thread.
fn lane(fields: Fields<'_>) -> Result<Lane, OracleError> {
    let thread = fields.thread("last_commit_thread")?.unwrap_or(Lanes::UNNAMED);
    let mark = match fields.key("last_commit_xid")? {
        None => None,
        Some(key) => {
            let scn = fields.scn("last_commit_scn")?.unwrap_or_default();
            let address = fields.address("last_commit_rs_id", "last_commit_ssn")?;
            let commit = CommitPoint { key, at: RedoPoint { thread, scn, address } };
            let changes = fields.number("event_index")?.unwrap_or(0);
            let of = fields.number("event_count")?;
            Some(CommitMark { commit, acknowledged: Acknowledged::First { changes, of } })
        }
    };
    Ok(Lane { thread, resume: resume(fields)?, mark })
}

pub(super) fn resume(fields: Fields<'_>) -> Result<ResumePoint, OracleError> {
    let scn = fields.scn("resume_scn")?.unwrap_or_default();
    Ok(ResumePoint { scn, address: fields.address("resume_rs_id", "resume_ssn")? })
}

#[cfg(test)]
mod tests;
