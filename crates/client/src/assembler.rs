//! Parses the WebSocket messages of one connection, and groups their changes into sequences that
//! each end at a position where a checkpoint can be saved.

use std::collections::{BTreeSet, HashMap};
use std::mem::take;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{Change, Error, Gap, Options, Status};

/// A sequence of consecutive changes, and the stream position after the last one.
#[derive(Default)]
pub(crate) struct ChangeSequence {
    pub(crate) changes: Vec<Change>,
    pub(crate) gaps: Vec<Gap>,
    pub(crate) caught_up: bool,
    pub(crate) pos: String,
}

#[derive(Default)]
pub(crate) struct Assembler {
    /// The consumer and stream, for warnings.
    scope: String,
    whole_transactions: bool,
    accept_gaps: bool,
    max_bytes: usize,
    /// The latest `OBJECT_METADATA` record of each table.
    tables: HashMap<String, Arc<Value>>,
    chunks: Vec<String>,
    /// The commit sequence numbers (`csn`) of the transactions whose end has not arrived yet. There
    /// can be several, because transactions from different Oracle redo threads can interleave.
    open_transactions: BTreeSet<String>,
    /// The changes that wait for the open transactions to end.
    held: ChangeSequence,
    held_bytes: usize,
    ready: Option<ChangeSequence>,
    fault: Option<Error>,
}

impl Assembler {
    pub(crate) fn new(options: &Options) -> Self {
        let &Options { whole_transactions, accept_gaps, max_bytes, .. } = options;
        let scope = options.scope.to_string();
        Self { scope, whole_transactions, accept_gaps, max_bytes, ..Self::default() }
    }

    pub(crate) fn push(&mut self, message: &str, status: &mut Status) {
        status.bytes += message.len() as u64;
        self.fault = self.handle_message(message, status).err();
    }

    /// Returns the changes that are ready for delivery, if any. If a message caused an error, the
    /// error is returned only after the changes that preceded it.
    pub(crate) fn pop(&mut self) -> Option<Result<ChangeSequence, Error>> {
        self.ready.take().map(Ok).or_else(|| self.fault.take().map(Err))
    }

    fn handle_message(&mut self, message: &str, status: &mut Status) -> Result<(), Error> {
        for record in parse::<Vec<Value>>(message)? {
            if let Some(record) = self.join_chunks(strip_cloud_event(record))? {
                self.handle_record(record, status)?;
                self.release();
            }
        }
        if !self.open_transactions.is_empty() || !self.chunks.is_empty() {
            self.held_bytes += message.len();
        }
        if self.held_bytes > self.max_bytes { Err(Error::TooLarge) } else { Ok(()) }
    }

    /// Reassembles a large record that the server sent as several `CHUNK` records.
    ///
    /// Returns `None` until the last chunk arrives, and then the whole record. A record that is not
    /// a chunk is returned unchanged.
    fn join_chunks(&mut self, record: Value) -> Result<Option<Value>, Error> {
        match text(&record, "op_type") {
            "CHUNK" if record["index"] == self.chunks.len() => {
                self.chunks.push(text(&record, "text").to_owned());
                (record["last"] == true)
                    .then(|| parse(&take(&mut self.chunks).concat()))
                    .transpose()
            }
            "ERROR" => Err(Error::from_error_record(&record)),
            kind if kind != "CHUNK" && self.chunks.is_empty() => Ok(Some(record)),
            _ => Err(Error::Unreadable("a chunk is missing".into())),
        }
    }

    fn handle_record(&mut self, record: Value, status: &mut Status) -> Result<(), Error> {
        let member = |name| text(&record, name).to_owned();
        match text(&record, "op_type") {
            "" if record.get("$schema").is_some() => {}
            "STREAM_METADATA" => self.handle_metadata(&record, status),
            "OBJECT_METADATA" => _ = self.tables.insert(member("qual_table"), record.into()),
            "CAUGHT_UP" | "HEARTBEAT" => self.handle_heartbeat(status.heartbeat.insert(record))?,
            // The guard closes the transaction. If it was not open, the `COMMIT` is treated as a change below.
            "COMMIT" if self.open_transactions.remove(&member("csn")) => {}
            "GAP" if record["pos"].is_string() => self.handle_skipped_row(&record)?,
            "GAP" => {
                // The open transactions may have ended inside the gap.
                self.open_transactions.clear();
                self.report_gap(Gap { code: member("code"), what: member("what") })?;
            }
            kind if !kind.is_empty() && record["pos"].is_string() => self.handle_change(record)?,
            // Skipping it could lose a change.
            _ => return Err(Error::Unreadable("a record has no op_type or pos".into())),
        }
        Ok(())
    }

    fn handle_metadata(&self, record: &Value, status: &mut Status) {
        status.contract = record["contract"].as_str().map(str::to_owned);
        if record["begin"]["history"] == "incomplete" {
            status.history_incomplete = true;
            tracing::warn!(
                "{}: retention has deleted the start of the history, so rows may be missing; \
                 to get every row, start a new consumer with Begin::snapshot()",
                self.scope
            );
        }
    }

    /// Handles a `GAP` record that the server sent in place of one skipped row.
    ///
    /// If the row was the last of its transaction, the transaction is treated as ended, because no
    /// `COMMIT` record follows.
    fn handle_skipped_row(&mut self, record: &Value) -> Result<(), Error> {
        self.report_gap(Gap {
            code: text(record, "code").into(),
            what: text(record, "what").into(),
        })?;
        self.advance(record)?;
        if matches!(text(record, "transInd"), "E" | "W") || record["unfinished"] == true {
            self.open_transactions.remove(text(record, "csn"));
        }
        Ok(())
    }

    /// Advances the stream position to that of `record`. With `whole_transactions`, also marks the
    /// record's transaction as open.
    fn advance(&mut self, record: &Value) -> Result<(), Error> {
        if self.whole_transactions && record["transInd"].is_string() {
            self.open_transactions.insert(text(record, "csn").to_owned());
            if record["headless"] == true {
                self.report_gap(Gap::in_transaction(text(record, "csn"), "start"))?;
            }
        }
        self.held.pos = text(record, "pos").to_owned();
        Ok(())
    }

    fn handle_change(&mut self, record: Value) -> Result<(), Error> {
        self.advance(&record)?;
        let description = self.tables.get(text(&record, "qual_table")).cloned();
        self.held.changes.push(Change { record, description });
        Ok(())
    }

    /// Advances the stream position to that of a heartbeat record, and reports each open
    /// transaction as a gap.
    ///
    /// The server puts a position in a heartbeat only between transactions. If a transaction is
    /// still open then, its end is missing from the stream.
    fn handle_heartbeat(&mut self, record: &Value) -> Result<(), Error> {
        let Some(pos) = record["pos"].as_str() else { return Ok(()) };
        self.held.pos = pos.to_owned();
        self.held.caught_up = record["lag"] == "0";
        take(&mut self.open_transactions)
            .iter()
            .try_for_each(|csn| self.report_gap(Gap::in_transaction(csn, "end")))
    }

    fn report_gap(&mut self, gap: Gap) -> Result<(), Error> {
        if !self.accept_gaps {
            return Err(Error::Gap(gap));
        }
        self.held.gaps.push(gap);
        Ok(())
    }

    /// Makes the held changes ready for delivery, unless a transaction is still open.
    fn release(&mut self) {
        if self.open_transactions.is_empty() && !self.held.pos.is_empty() {
            let ready = self.ready.get_or_insert_default();
            ready.changes.append(&mut self.held.changes);
            ready.gaps.append(&mut self.held.gaps);
            ready.caught_up |= take(&mut self.held.caught_up);
            ready.pos = take(&mut self.held.pos);
            self.held_bytes = 0;
        }
    }
}

/// Removes the CloudEvents envelope from a record, if it has one, and returns the `data` field.
///
/// An envelope is recognized by having `specversion` but no `op_type`. The second condition
/// excludes a row that has a column named `specversion`.
fn strip_cloud_event(mut record: Value) -> Value {
    let is_event = record.get("specversion").is_some() && record.get("op_type").is_none();
    if is_event { record["data"].take() } else { record }
}

fn text<'a>(record: &'a Value, member: &str) -> &'a str {
    record[member].as_str().unwrap_or_default()
}

fn parse<T: DeserializeOwned>(json: &str) -> Result<T, Error> {
    serde_json::from_str(json).map_err(|error| Error::Unreadable(error.to_string()))
}
