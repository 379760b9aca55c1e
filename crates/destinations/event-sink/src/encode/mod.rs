//! Turns a record into the messages that the receiver gets. Tasks and replays share it, so that both
//! apply the same rules and masks.
//!
//! `schemas` reads table descriptions, `rewrite` applies masks and typed values, and `row` builds
//! the requests that carry one row each. `events` and `copy` hold the decisions of the two modes.
//! `shaping` applies the setting `shape`. `simple` writes the format of that name, and applies
//! `message.key`. `outbox` sends an outbox's payloads. `letters` masks dead letters, `subject` names the
//! row of an attempt, and `notes` has the state that survives a restart.

mod cascades;
mod copy;
mod events;
mod letters;
mod notes;
mod outbox;
mod rewrite;
mod row;
mod schemas;
mod shaping;
mod simple;
mod subject;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_cdc::decode::{ChangeEvent, Image, JournalField, Operation, key_columns};
use highwater_cdc::rules::events::FilterTransition;
use highwater_cdc::rules::events::outbox::message::TrailMessage;
use highwater_cdc::rules::shape::ShapeError;
use highwater_cdc::rules::{Aliases, RowFormat, TestedColumns, Warning};
use highwater_cdc::source::CodedWarning;
use highwater_connect_data::{DecimalFormat, JsonConverter, JsonOptions};
use highwater_connector::text::row_data;
use highwater_connector::{
    ConnectorError, LogRecord, Problem, SideTopics, SinkRecord, TopicPartition, advice,
};
use highwater_sink_task::events::MissedChanges;

use crate::addressing::{RecordFacts, Route, Routing};
use crate::error;
use crate::message::{self, Content, Message, hashed_id, order_key, wrapped_payload};
use crate::settings::{EventSettings, Format, Mode};
use copy::drift::Drift;
use copy::omitted::PartialRows;
use copy::selection::{Selected, Selection};
use notes::Notes;
use schemas::Schemas;
use simple::EventTables;
pub(crate) use subject::attempted_row;

const MAX_WARNINGS: usize = 20;

pub(crate) enum EncodeError {
    /// The record cannot be sent. The text continues a sentence about the record.
    BadRecord(String),
    /// Like `BadRecord`, with the shaped or masked record that replaces the original as the dead letter.
    BadShaped(Box<LogRecord>, String),
    /// The shape cannot be applied, so the record's table must stop.
    Unshaped(ShapeError),
    /// The row lacks values that it would erase at the receiver, so its table must stop.
    Partial(ConnectorError),
    /// The task must stop, whatever `errors.tolerance` says.
    Stop(ConnectorError),
}

/// Encodes records as messages, and collects the warnings about what the receiver lacks.
pub(crate) struct Encoder {
    settings: Arc<EventSettings>,
    converter: JsonConverter,
    schemas: Schemas,
    pub(crate) drift: Drift,
    pub(crate) missed: MissedChanges,
    pub(crate) notes: Notes,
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
    pub(crate) fn new(settings: Arc<EventSettings>) -> Result<Self, ConnectorError> {
        let options = JsonOptions {
            schemas_enable: false,
            decimal_format: DecimalFormat::Numeric,
            replace_null_with_default: false,
            ..JsonOptions::default()
        };
        let converter = JsonConverter::new(options).map_err(|why| {
            error::invalid_setting(Problem::new("value.converter", why.to_string()))
        })?;
        Ok(Self {
            schemas: Schemas::new(Arc::clone(&settings)),
            settings,
            converter,
            drift: Drift::default(),
            missed: MissedChanges::default(),
            notes: Notes::default(),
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
        let of_receiver = self.drift.coded().chain(self.missed.warnings());

        let of_topic = self.without_ddl.iter().cloned();
        let of_topic = of_topic.map(|text| CodedWarning::general("TOPIC_UNFIT", text));
        let of_names = self.schemas.warnings.iter().cloned().chain(self.event_tables.warnings());
        let undecided = self.undecided.iter();
        let undecided = undecided
            .map(|(table, text)| CodedWarning::new(Warning::UNDECIDABLE, [table], text.clone()));

        // Each list has a limit of its own, so that acknowledged warnings displace no other.
        let of_rules = of_topic.chain(of_names).chain(undecided).take(MAX_WARNINGS);
        let of_settings = self.settings.warnings.iter().cloned();
        of_receiver.chain(of_settings).chain(of_rules).collect()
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
        for message in messages.iter().filter(|message| message.route.is_delete) {
            let key = key_image(message.record.key.as_deref());
            let columns: Vec<_> =
                key.iter().flat_map(|key| &key.0).map(|(name, _)| &**name).collect();
            let subject = fmt::from_fn(|f| f.write_str(&error::describe(&message.record)));
            self.settings.addressing.check_delete(&columns, &subject).map_err(EncodeError::Stop)?;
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
            let message = self.encode_other(record, topic_id).map_err(EncodeError::BadRecord);
            return self.mask_letters(message.map(|message| vec![message]), original, None);
        };

        let aliases = match topics {
            Some(topics) => self
                .schemas
                .aliases(&original.from.topic, &change, topics)
                .await
                .map_err(EncodeError::Stop)?,
            None => None,
        };
        let aliases = JournalField::aliases(&change, aliases);
        let messages = self.messages_of_change(record, &change, topic_id, aliases.as_ref());
        self.mask_letters(messages, original, aliases.as_deref())
    }

    fn messages_of_change(
        &mut self,
        record: &SinkRecord,
        change: &ChangeEvent<'_>,
        topic_id: &str,
        shared_aliases: Option<&Arc<Aliases>>,
    ) -> Result<Vec<Message>, EncodeError> {
        let original = &record.original;
        let aliases = shared_aliases.map(Arc::as_ref);
        if self.is_ignored_by_outbox(change, aliases) {
            return Ok(Vec::new());
        }
        if shaping::is_shaped(original) {
            let messages = self.encode_dead_letter(original, topic_id, change, aliases)?;
            return self.finish(messages, (original, change), shared_aliases);
        }
        // A destination of events has no rows that could become wrong, so only its events stop a table.
        if self.settings.mode != Some(Mode::Events) {
            self.check_shape(original, change, aliases)?;
        }

        self.note_undecided(change, aliases);
        self.note_migrations(&original.from.topic, change, aliases);
        self.note_cascades(original, change, aliases);
        let messages = match self.select(original, change, aliases) {
            Selected::Nothing => Ok(Vec::new()),
            Selected::Record => self.encode_selected(record, topic_id, change, aliases),
            // The delete that replaces this row has only its key, which the condition could not test.
            Selected::Replacement(_) if self.is_hidden_snapshot_row(original, change) => {
                self.encode_selected(record, topic_id, change, aliases)
            }
            Selected::Replacement(_) if self.is_tested_snapshot_row(original, change) => {
                self.encode_removal(original, topic_id, change, aliases)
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
        let mut messages = self.finish(messages?, (original, change), shared_aliases)?;
        self.check_whole_rows(&messages, aliases)?;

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
            _ if letters::is_masked(record) => return self.shows_letter(change, aliases).into(),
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
            if is_selected && self.settings.mode == Some(Mode::Copy) {
                self.drift.note_for_copy(change);
            }
        }
        selected
    }

    /// Fails if a message would replace a document with a row that lacks values.
    fn check_whole_rows(
        &mut self,
        messages: &[Message],
        aliases: Option<&Aliases>,
    ) -> Result<(), EncodeError> {
        if self.settings.mode != Some(Mode::Copy) || !self.settings.layout().replaces_rows {
            return Ok(());
        }

        for Message { record, .. } in messages.iter().filter(|message| !message.route.is_delete) {
            let Some(change) = decode(record) else { continue };
            let Some(table) = change.qualified_table() else { continue };
            let shaped = self.shaped_aliases(record, &change, aliases);
            let aliases = shaped.as_deref().or(aliases);
            let masks = &self.settings.masks;
            let is_sent = |column: &str| !masks.removes(Some(table), aliases, column);
            if let Some(columns) = self.partial_rows.omitted(&change, is_sent) {
                let snapshot = self.notes.snapshot_remedy(table);
                return Err(EncodeError::Partial(error::partial_row(table, &columns, &snapshot)));
            }
        }
        Ok(())
    }

    /// Notes that retention has deleted records of a topic or a table, up to offset `end`, before they
    /// were sent. `kind` says which of the two `subject` is.
    pub(crate) fn note_lost_records(&mut self, kind: &str, subject: &str, end: i64) {
        let warning =
            format!("retention deleted changes from {kind} {subject} before they were sent");
        match self.settings.mode {
            Some(Mode::Copy) => self.drift.warn(warning),
            Some(Mode::Events) | None => self.missed.warn(format!("{subject}@{end}"), warning),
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
        // Only a sink with a mode reports these actions.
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
                if self.settings.mode == Some(Mode::Copy) {
                    self.drift.warn(advice!(
                        "a foreign key may have changed rows of {table}, which the source does not log; {}",
                        self.notes.snapshot_remedy(table)
                    ));
                } else {
                    self.missed.note_cascade(table);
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
        let mut message =
            self.unchanged_message((&SinkRecord::raw(record), true), topic_id).ok()?;
        if self.settings.is_simple() {
            message.json = simple::own_gap(&message)?.into();
        }

        let is_routed = self.settings.is_per_row()
            || self.settings.layout().routing == Routing::ByRecord
            || self.settings.outbox.is_some();
        Some(if is_routed { message.into_notice(&*self.settings.addressing) } else { message })
    }

    fn note_undecided(&mut self, change: &ChangeEvent<'_>, aliases: Option<&Aliases>) {
        if let (Operation::Update | Operation::Delete, Some(table), Some(aliases)) =
            (change.operation, &change.table, aliases)
        {
            let EventSettings { rules, when, .. } = &*self.settings;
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

    /// Returns true if a record's stored bytes may be sent.
    fn is_raw(&self, record: &SinkRecord) -> bool {
        record.is_raw() && self.gets_raw.load(Ordering::Relaxed)
    }

    fn content(
        &self,
        record: (&SinkRecord, bool),
        change: Option<&ChangeEvent<'_>>,
        topic_id: &str,
    ) -> Result<Content, String> {
        Content::new(record, change, topic_id, self.settings.format, &self.converter)
            .map_err(|why| format!("cannot be written as JSON: {}", row_data(why)))
    }

    /// Returns the message of a record to which no rule or mask applies.
    fn unchanged_message(
        &self,
        (record, is_raw): (&SinkRecord, bool),
        topic_id: &str,
    ) -> Result<Message, String> {
        let original = &record.original;
        let change = decode(original);
        let content = self.content((record, is_raw), change.as_ref(), topic_id)?;
        Ok(Message::new(content, original, order_key(original, change.as_ref())))
    }

    fn message(&self, record: &SinkRecord, topic_id: &str) -> Result<Message, String> {
        self.unchanged_message((record, self.is_raw(record)), topic_id)
    }

    /// Encodes a record without regard to tables and operations.
    fn encode_other(&self, record: &SinkRecord, topic_id: &str) -> Result<Message, String> {
        let rules = (!self.settings.rules.is_empty()).then_some(self.settings.names.rules);
        if let Some(setting) = self.settings.setting_that_needs_changes().or(rules) {
            return Err(format!("is not a database change in JSON, which {setting} requires"));
        }

        let LogRecord { from, key, value, .. } = &record.original;
        let route = self.route(&RecordFacts {
            topic: &from.topic,
            table: None,
            operation: value.is_none().then_some(Operation::Tombstone),
            row: None,
            key: key.as_deref(),
        })?;
        Ok(Message { route, ..self.message(record, topic_id)? })
    }

    /// Encodes a database change: applies masks and typed values, and builds one message for each of its
    /// requests. `dead_letter` replaces the record as the source of the messages' order and dead letter.
    fn encode_change(
        &self,
        (record, change): (&SinkRecord, &ChangeEvent<'_>),
        dead_letter: Option<&LogRecord>,
        topic_id: &str,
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
        self.check_masked_key(change, aliases)?;
        let (kept, order) = match dead_letter {
            Some(letter) => (letter, order_key(letter, decode(letter).as_ref())),
            None => (original, order_key(original, Some(change))),
        };
        let is_row = settings.format == Format::Row;
        let transition = if is_row { FilterTransition::of(&original.headers) } else { None };

        let mut messages = Vec::with_capacity(parts.len());
        for part in parts {
            let mut rewritten = None;
            if settings.rewrites() || part.old_key.is_some() {
                let key = part.old_key.as_ref().map(String::as_bytes).or(change.key);
                rewritten = Some(SinkRecord::raw(rewrite::record(original, key, change, format)?));
            }
            // The id, the address and the body may use only `shown`, which lacks the masked values.
            let shown = rewritten.as_ref().unwrap_or(record);
            let mut content = self.content((shown, self.is_raw(shown)), Some(change), topic_id)?;
            if part.is_notice(settings) {
                let gap = Message::new(content, &shown.original, None);
                messages.push(gap.into_notice(&*settings.addressing));
                continue;
            }

            let route = self.route(&RecordFacts {
                topic: &original.from.topic,
                table,
                operation: Some(part.operation),
                row: is_row.then(|| part.facts(change, transition)),
                key: shown.original.key.as_deref(),
            })?;
            if is_row {
                content.json = part.body(change, transition, format)?.into();
                if part.old_key.is_some() {
                    // A mask can make the old key equal to the new one.
                    content.id = hashed_id("msg", [content.id.as_bytes()]);
                }
            }
            messages.push(Message { route, ..Message::new(content, kept, order) });
        }
        Ok(messages)
    }

    /// Fails if an address needs a key column that a mask hides.
    fn check_masked_key(
        &self,
        change: &ChangeEvent<'_>,
        aliases: Option<&Aliases>,
    ) -> Result<(), String> {
        let settings = &*self.settings;
        if settings.masks.is_empty() {
            return Ok(());
        }

        let Some(Image(columns)) = key_image(change.key) else { return Ok(()) };
        for (column, _) in &columns {
            if settings.masks.find(change.qualified_table(), aliases, column).is_some() {
                settings.addressing.check_masked_key(column)?;
            }
        }
        Ok(())
    }

    fn route(&self, record: &RecordFacts<'_>) -> Result<Route, String> {
        let address = self.settings.addressing.of_record(record)?;
        Ok(Route { address, is_delete: record.is_delete(), is_notice: false })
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
