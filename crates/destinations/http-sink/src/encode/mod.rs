//! Turns a record into the messages that the receiver gets. Tasks and replays share it, so that both
//! apply the same rules and masks.
//!
//! `schemas` reads table descriptions, `rewrite` applies masks and typed values, and `row` builds
//! the requests that carry one row each. `drift` warns of what those requests cannot express, and
//! `omitted` finds the values that they lack.
//! `events` and `selection` hold the decisions of the two values of `http.mode`. `subject` names
//! the row of an attempt. `shaping` applies the setting `shape`, and `stops` has the tables that it fails for.
//! `simple` writes the format of that name, and applies `message.key`. `outbox` sends an outbox's payloads.

mod cascades;
mod drift;
mod events;
mod fresh_reads;
mod new_columns;
mod omitted;
mod outbox;
mod rewrite;
mod row;
mod schemas;
mod selection;
mod sent_conditions;
mod shaping;
mod simple;
mod stops;
mod subject;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_cdc::decode::{ChangeEvent, Image, JournalField, Operation, key_columns};
use highwater_cdc::rules::events::FilterTransition;
use highwater_cdc::rules::events::outbox::message::TrailMessage;
use highwater_cdc::rules::shape::{STOPPED, ShapeError};
use highwater_cdc::rules::{Aliases, RowFormat, TestedColumns, Warning};
use highwater_cdc::source::CodedWarning;
use highwater_connect_data::{DecimalFormat, JsonConverter, JsonOptions};
use highwater_connector::text::row_data;
use highwater_connector::{
    ConnectorError, LogRecord, Problem, SideTopics, SinkRecord, TopicPartition, advice, name_parts,
};

use crate::error;
use crate::message::{self, Message, Route, hashed_id, wrapped_payload};
use crate::path::PathValues;
use crate::settings::{Body, Mode, PATH, RULES, Settings};
use drift::Drift;
use events::MissedChanges;
use omitted::PartialRows;
use schemas::Schemas;
use selection::{Selected, Selection};
use simple::EventTables;
use stops::StoppedTables;
pub(crate) use subject::attempted_row;

const MAX_WARNINGS: usize = 20;

pub(crate) enum EncodeError {
    /// The record cannot be sent. The text continues a sentence about the record.
    BadRecord(String),
    /// Like `BadRecord`, with the shaped record that replaces the original as the dead letter.
    BadShaped(Box<LogRecord>, String),
    /// The shape cannot be applied, so the record's table must stop.
    Unshaped(ShapeError),
    /// The task must stop, whatever `errors.tolerance` says.
    Stop(ConnectorError),
}

/// Encodes records as messages, and collects the warnings about what the receiver lacks.
pub(crate) struct Encoder {
    settings: Arc<Settings>,
    converter: JsonConverter,
    schemas: Schemas,
    pub(crate) drift: Drift,
    pub(crate) missed: MissedChanges,
    pub(crate) stops: StoppedTables,
    partial_rows: PartialRows,
    event_tables: EventTables,
    selection: Selection,
    /// The partitions whose next message follows DDL that was not sent. It must wait for all earlier
    /// ones, because a rename changes the order key of a row.
    after_ddl: BTreeSet<TopicPartition>,
    /// For each table whose latest update or delete a rule could not decide, the warning.
    undecided: BTreeMap<String, String>,
    tested: TestedColumns,
    /// The warning for a copy that reads a per-table topic.
    without_ddl: Option<String>,
    /// Whether the worker has called `reads_raw`, which it does only if the connector has no
    /// transforms.
    ///
    /// A record's stored bytes are sent only if this flag is set. `SinkRecord::is_raw` alone is not
    /// enough: it is also true for a record that a transform has emptied, whose original content
    /// must not be sent.
    gets_raw: AtomicBool,
}

pub(crate) fn decode(
    LogRecord { offset, key, value, headers, .. }: &LogRecord,
) -> Option<ChangeEvent<'_>> {
    let value = value.as_deref().map(|value| wrapped_payload(value).map_or(value, str::as_bytes));
    ChangeEvent::decode(*offset, key.as_deref(), value, headers).ok()
}

fn key_image(key: Option<&[u8]>) -> Option<Image<'_>> {
    key.and_then(key_columns).and_then(Image::parse)
}

impl Encoder {
    pub(crate) fn new(settings: Arc<Settings>) -> Result<Self, ConnectorError> {
        let options = JsonOptions {
            schemas_enable: false,
            decimal_format: DecimalFormat::Numeric,
            replace_null_with_default: false,
            ..JsonOptions::default()
        };
        let converter = JsonConverter::new(options)
            .map_err(|why| error::invalid(Problem::new("value.converter", why.to_string())))?;
        Ok(Self {
            schemas: Schemas::new(Arc::clone(&settings)),
            settings,
            converter,
            drift: Drift::default(),
            missed: MissedChanges::default(),
            stops: StoppedTables::default(),
            partial_rows: PartialRows::default(),
            event_tables: EventTables::default(),
            selection: Selection::default(),
            after_ddl: BTreeSet::new(),
            undecided: BTreeMap::new(),
            tested: TestedColumns::default(),
            without_ddl: None,
            gets_raw: AtomicBool::new(false),
        })
    }

    /// Returns true if the record can be sent as it is stored. Also sets `gets_raw`.
    pub(crate) fn reads_raw(&self, record: &LogRecord) -> bool {
        self.gets_raw.store(true, Ordering::Relaxed);
        message::is_json(record)
    }

    /// Reads the descriptions of a topic's tables, so that warnings appear before the first record.
    pub(crate) async fn open(
        &mut self,
        topic: &str,
        topics: &dyn SideTopics,
    ) -> Result<(), ConnectorError> {
        self.schemas.open(topic, topics).await
    }

    pub(crate) fn warnings(&self) -> Vec<CodedWarning> {
        let stops = self.stopped_tables().into_iter();
        let stops = stops.map(|(table, text)| CodedWarning::new(STOPPED, [table], text));
        let of_receiver = self.drift.coded().chain(self.missed.warnings.values().cloned());

        let of_topic = self.without_ddl.iter().cloned();
        let of_topic = of_topic.map(|text| CodedWarning::general("TOPIC_UNFIT", text));
        let of_names = self.schemas.warnings.iter().cloned().chain(self.event_tables.warnings());
        let undecided = self.undecided.iter();
        let undecided = undecided
            .map(|(table, text)| CodedWarning::new(Warning::UNDECIDABLE, [table], text.clone()));

        // Each list has a limit of its own, so that acknowledged warnings displace no other.
        let of_rules = of_topic.chain(of_names).chain(undecided).take(MAX_WARNINGS);
        let of_updates = self.settings.events.rewrites_updates.then(error::updates_rewritten);
        stops.chain(of_receiver).chain(of_updates).chain(of_rules).collect()
    }

    /// Returns a record's messages: none if it is excluded, and two if a row moves to another key.
    pub(crate) async fn encode(
        &mut self,
        record: &SinkRecord,
        topic_id: &str,
        topics: Option<&dyn SideTopics>,
    ) -> Result<Vec<Message>, EncodeError> {
        let messages = self.messages(record, topic_id, topics).await?;
        // Only the final messages count, because an outbox drops the deletes of its table.
        if let Some(message) = messages.iter().find(|message| message.route.deletes_collection) {
            let subject = error::describe(&message.record);
            let key = key_image(message.record.key.as_deref());
            let columns: Vec<_> =
                key.iter().flat_map(|key| &key.0).map(|(name, _)| &**name).collect();
            return Err(EncodeError::Stop(error::deletes_collection(
                &self.settings,
                &subject,
                &columns,
            )));
        }
        Ok(messages)
    }

    async fn messages(
        &mut self,
        record: &SinkRecord,
        topic_id: &str,
        topics: Option<&dyn SideTopics>,
    ) -> Result<Vec<Message>, EncodeError> {
        let original = &record.original;
        if let Some(message) = TrailMessage::of(&original.headers) {
            return self
                .encode_outbox_message(record, topic_id, &message)
                .map_err(EncodeError::BadRecord);
        }

        let Some(change) = self.settings.reads_changes().then(|| decode(original)).flatten() else {
            if !self.settings.shape.is_empty() {
                return Err(shaping::not_a_trail_error(original));
            }
            return Ok(vec![self.encode_other(record, topic_id).map_err(EncodeError::BadRecord)?]);
        };

        let aliases = match topics {
            Some(topics) => self
                .schemas
                .aliases(&original.from.topic, &change, topics)
                .await
                .map_err(EncodeError::Stop)?,
            None => None,
        };
        let shared_aliases = JournalField::aliases(&change, aliases);
        let aliases = shared_aliases.as_deref();
        if self.is_ignored_by_outbox(&change, aliases) {
            return Ok(Vec::new());
        }
        if shaping::is_shaped(original) {
            let messages = self.encode_dead_letter(original, topic_id, &change, aliases)?;
            return self.finish(messages, &change, shared_aliases.as_ref());
        }
        if !self.settings.shape.is_empty() && self.is_stopped(original, &change, aliases)? {
            return Ok(Vec::new());
        }

        self.note_undecided(&change, aliases);
        self.note_migrations(&original.from.topic, &change, aliases);
        self.note_cascades(original, &change, aliases);
        let messages = match self.select(original, &change, aliases) {
            Selected::Nothing => Ok(Vec::new()),
            Selected::Record => self.encode_selected(record, topic_id, &change, aliases),
            // The delete that replaces this row has only its key, which the condition could not test.
            Selected::Replacement(_) if self.is_hidden_snapshot_row(original, &change) => {
                self.encode_selected(record, topic_id, &change, aliases)
            }
            Selected::Replacement(_) if self.is_tested_snapshot_row(original, &change) => {
                self.encode_removal(original, topic_id, &change, aliases)
            }
            // It also replaces the dead letter, so that a replay knows that a row must be removed.
            Selected::Replacement(replacement) => {
                let replacement = SinkRecord::raw(replacement);
                match decode(&replacement.original) {
                    Some(change) => self.encode_selected(&replacement, topic_id, &change, aliases),
                    None if self.settings.shape.is_empty() => {
                        Err(EncodeError::BadRecord("is not valid JSON".to_owned()))
                    }
                    None => Err(shaping::not_a_trail_error(original)),
                }
            }
        };
        let mut messages = self.finish(messages?, &change, shared_aliases.as_ref())?;

        // The first message after unsent DDL loses its order key, so that it waits for all earlier messages.
        match messages.iter_mut().find(|message| !message.route.is_notice) {
            Some(first) if self.after_ddl.remove(&original.from) => first.order_key = None,
            None if change.operation == Operation::Ddl => {
                _ = self.after_ddl.insert(original.from.clone())
            }
            _ => {}
        }
        Ok(messages)
    }

    /// Applies the rules and the mode, and notes what the receiver lacks as a result.
    fn select(
        &mut self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> Selected {
        let rules = &self.settings.rules;
        let is_resumed = self.drift.is_resumed;
        let selected = match self.settings.mode {
            Some(Mode::Events) => return self.select_event(record, change, aliases).into(),
            Some(Mode::Copy) => self.selection.select(rules, (record, change), aliases, is_resumed),
            None => rules.show(change, aliases).into(),
        };
        self.note_fresh_read(record, change);
        let is_selected = selected != Selected::Nothing;
        if let (Some(Mode::Copy), Some(table)) = (self.settings.mode, &change.table)
            && self.undecided.contains_key(table)
            && selected.is_partial_update(change)
        {
            self.drift.warn(format!(
                "an update of {table} lacked its old row, so the receiver may have a row that is \
                 incomplete or that the rules exclude"
            ));
        }

        if self.settings.is_per_row() {
            let replacement = match &selected {
                Selected::Replacement(record) => decode(record),
                _ => None,
            };
            let sent = replacement.as_ref().unwrap_or(change);
            self.drift.note(record, sent, is_selected);
            if is_selected && self.settings.replaces_documents() {
                self.note_partial_row(sent, aliases);
            }
            if is_selected && self.settings.mode == Some(Mode::Copy) {
                self.drift.note_for_copy(change);
            }
        }
        selected
    }

    /// Warns if a row erases values at the receiver. The row is still sent, because a receiver that
    /// obeys `highwater-omitted` keeps those values and needs the others.
    fn note_partial_row(&mut self, change: &ChangeEvent<'_>, aliases: Option<&Aliases>) {
        let masks = &self.settings.masks;
        let is_sent = |column: &str| !masks.removes(change.qualified_table(), aliases, column);
        if let Some(warning) = self.partial_rows.note(change, is_sent) {
            self.drift.warn(warning);
        }
    }

    /// Notes that retention has deleted records of a topic, up to offset `end`, before they were sent.
    pub(crate) fn note_lost_records(&mut self, topic: &str, end: i64) {
        let warning = format!("retention deleted changes from topic {topic} before they were sent");
        match self.settings.mode {
            Some(Mode::Copy) => self.drift.warn(warning),
            Some(Mode::Events) | None => self.missed.warn(format!("{topic}@{end}"), warning),
        }
    }

    /// Reports the migrations that a copy cannot follow.
    fn note_migrations(
        &mut self,
        topic: &str,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) {
        let (Some(Mode::Copy), Some(aliases), Some(table)) =
            (self.settings.mode, aliases, change.qualified_table())
        else {
            return;
        };

        // A trail's topic has the name of its source, and a per-table topic does not.
        if self.without_ddl.is_none() && change.server().is_some_and(|trail| trail != topic) {
            self.without_ddl = Some(format!(
                "topic {topic} is not a trail and has no records of schema changes, so the receiver \
                 may differ after one; for a copy, read a source with topic.routing=trail"
            ));
        }

        let rules = &self.settings.rules;
        if let Some(column) = self.tested.note(rules, change, aliases, self.drift.is_resumed) {
            self.drift.warn(format!(
                "the tested column {column} is new in {table}, so the receiver may have other rows \
                 than the rules select"
            ));
        }
    }

    fn note_cascades(
        &mut self,
        record: &LogRecord,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) {
        // Only a sink with `http.mode` reports these actions.
        let parent = self.settings.mode.and(aliases).and_then(|it| it.description.as_deref());
        let Some(parent) = parent else { return };
        for table in cascades::reached_tables(record, change, parent) {
            // Test the action as a gap, because it can be any operation on any row of the child table.
            let mut gap = ChangeEvent {
                operation: Operation::Gap,
                table: Some(table.to_owned()),
                ..change.clone()
            };
            (gap.envelope.before, gap.envelope.after) = (None, None);
            if self.settings.rules.show(&gap, self.schemas.newest.get(table)) {
                let text = format!(
                    "a foreign key may have changed rows of {table}, which the source does not log"
                );
                if self.settings.mode == Some(Mode::Copy) {
                    self.drift.warn(advice!("{text}; {}", self.stops.snapshot_remedy(table)));
                } else {
                    self.missed.add(CodedWarning::new(error::UNLOGGED_CASCADE, [table], text));
                }
            }
        }
    }

    /// Returns the gap record that informs the receiver of the deleted `offsets`.
    pub(crate) fn gap(
        &self,
        partition: &TopicPartition,
        offsets: Range<i64>,
        topic_id: &str,
    ) -> Option<Message> {
        let offset = offsets.end - 1;
        let timestamp = jiff::Timestamp::now().as_millisecond();
        let what = format!(
            "retention deleted offsets {} to {offset} of topic {} before they were sent",
            offsets.start, partition.topic
        );
        let value = serde_json::json!({
            "before": null, "after": null, "source": {}, "transaction": null,
            "op": "gap", "code": "SINK_MOVED", "what": what, "ts_ms": timestamp,
        });
        let from = partition.clone();
        let value = Some(value.to_string().into());
        let record = LogRecord { from, offset, timestamp, key: None, value, headers: Vec::new() };
        self.encode_own_gap(record, topic_id)
    }

    /// Encodes a gap record that is not in the topic.
    fn encode_own_gap(&self, record: LogRecord, topic_id: &str) -> Option<Message> {
        // `true` makes the message use the record's bytes as they are.
        let gap = (&SinkRecord::raw(record), true);
        let mut message = Message::new(gap, topic_id, self.settings.body, &self.converter).ok()?;
        if self.settings.is_simple {
            message.json = simple::own_gap(&message)?.into();
        }

        let is_routed = self.settings.is_per_row()
            || self.settings.path.is_some()
            || self.settings.outbox.is_some();
        Some(if is_routed { message.into_notice(&self.settings.url) } else { message })
    }

    fn note_undecided(&mut self, change: &ChangeEvent<'_>, aliases: Option<&Aliases>) {
        if let (Operation::Update | Operation::Delete, Some(table), Some(aliases)) =
            (change.operation, &change.table, aliases)
        {
            let Settings { rules, when, .. } = &*self.settings;
            let mut warning = rules.undecided(change, aliases).map(|warning| warning.what);
            if warning.is_none() && !when.is_empty() && rules.show(change, Some(aliases)) {
                warning = when.undecided(change, aliases);
            }

            match warning {
                Some(warning) => self.undecided.insert(table.clone(), warning),
                None => self.undecided.remove(table),
            };
        }
    }

    fn message(&self, record: &SinkRecord, topic_id: &str) -> Result<Message, String> {
        let is_raw = record.is_raw() && self.gets_raw.load(Ordering::Relaxed);
        Message::new((record, is_raw), topic_id, self.settings.body, &self.converter)
            .map_err(|why| format!("cannot be written as JSON: {}", row_data(why)))
    }

    /// Encodes a record without regard to tables and operations.
    fn encode_other(&self, record: &SinkRecord, topic_id: &str) -> Result<Message, String> {
        let rules = (!self.settings.rules.is_empty()).then_some(RULES);
        if let Some(setting) = self.settings.setting_that_needs_changes().or(rules) {
            return Err(format!("is not a database change in JSON, which {setting} requires"));
        }
        let original = &record.original;
        let route =
            self.route(original, original.key.as_deref(), None, original.value.is_none())?;
        Ok(Message { route, ..self.message(record, topic_id)? })
    }

    /// Encodes a database change: applies masks and typed values, and builds one message for each of its requests.
    fn encode_change(
        &self,
        record: &SinkRecord,
        topic_id: &str,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> Result<Vec<Message>, String> {
        let settings = &*self.settings;
        let original = &record.original;
        let table = change.qualified_table();
        let format = RowFormat {
            masks: &settings.masks,
            typed_values: settings.typed_values,
            table,
            aliases,
        };
        if settings.rewrites() && aliases.is_none() && change.table_key().is_some() {
            return Err("has no table description, which masks and typed values require".to_owned());
        }

        let parts = row::parts(change, settings)?;
        let is_hidden = |column: &str| settings.masks.find(table, aliases, column).is_some();
        if settings.paths().next().is_some()
            && let Some(key) = key_image(change.key)
            && key.0.iter().any(|(column, _)| settings.has_in_path(column) && is_hidden(column))
        {
            return Err(format!("has a masked key column, which cannot identify a row in {PATH}"));
        }

        let messages = parts.into_iter().map(|part| {
            let rewritten = (settings.rewrites() || part.old_key.is_some()).then(|| {
                let key = part.old_key.as_ref().map(String::as_bytes).or(change.key);
                rewrite::record(original, key, change, format).map(SinkRecord::raw)
            });
            let rewritten = rewritten.transpose()?;
            let shown = rewritten.as_ref().unwrap_or(record);
            let mut message = self.message(shown, topic_id)?;
            if part.is_notice(settings) {
                return Ok(message.into_notice(&settings.url));
            }

            message.route = self.route(&shown.original, change.key, table, part.is_delete())?;
            if rewritten.is_some() {
                message.adopt_original(original);
            }

            if settings.body == Body::Row {
                let transition = FilterTransition::of(&original.headers);
                message.json = part.body(change, transition, format)?.into();
                message.route.headers = part.headers(change, transition);
                if part.old_key.is_some() {
                    // A mask can make the old key equal to the new one.
                    message.id = hashed_id("msg", [message.id.as_bytes()]);
                }
            }
            Ok(message)
        });
        messages.collect()
    }

    /// Builds a request's route, with the URL from the path template if there is one. `unmasked_key` has
    /// the columns that a mask may have removed from the key of `record`.
    fn route(
        &self,
        record: &LogRecord,
        unmasked_key: Option<&[u8]>,
        table: Option<&str>,
        is_delete: bool,
    ) -> Result<Route, String> {
        let deletes_collection =
            is_delete && self.settings.deletes_collection(key_image(unmasked_key).as_ref());
        let route = Route { is_delete, deletes_collection, ..Route::default() };
        let (base, path) = self.settings.target(is_delete);
        let Some(path) = path else {
            let url = (*base != self.settings.url).then(|| base.clone());
            return Ok(Route { url, ..route });
        };

        let table = table.map(name_parts).unwrap_or_default();
        let key = key_image(record.key.as_deref());
        let url = path.url(base, &PathValues { topic: &record.from.topic, table, key })?;
        if self.settings.allowed.check(&url).is_err() {
            return Err("has a path that could lead outside worker.allowed_urls".to_owned());
        }
        Ok(Route { url: Some(url), ..route })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use highwater_connector::{LogRecord, TopicPartition};
    use serde_json::{Value, json};

    /// Returns a record of the table `s.t` with the key `{"id":1}`.
    pub(crate) fn change_record(mut envelope: Value) -> LogRecord {
        envelope["source"] = json!({"schema": "s", "table": "t"});
        let is_snapshot = envelope["op"] == "r" || envelope["op"].to_string().contains("snapshot");
        let lane = if is_snapshot { "" } else { r#""lane":"pg","# };
        let hw = format!(r#"{{"v":1,"g":"07",{lane}"pos":"1","i":0,"tv":1}}"#);
        LogRecord {
            from: TopicPartition::new("shop", 0),
            offset: 19,
            timestamp: 0,
            key: Some(r#"{"id":1}"#.into()),
            value: Some(envelope.to_string().into()),
            headers: vec![("hw".to_owned(), hw.into())],
        }
    }
}
