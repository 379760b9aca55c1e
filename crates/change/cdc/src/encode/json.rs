//! Encodes keys and envelopes directly as JSON, without converters, in one reused buffer.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_connect_data::{JsonConverter, Schema, float_text};
use highwater_connector::{ColumnStates, Json};

use super::datum::{Datum, source_text};
use super::{Encoder, Format};
use crate::change::{Cell, Change, FieldWriter, Op, Row, Scratch, SourceFields};
use crate::schema::{JsonLayout, Key, TableSchema};

/// Encodes changes by writing JSON text directly into a reused buffer.
#[derive(Debug)]
pub struct JsonEncoder {
    format: Format,
    json: Json,
    scratch: Scratch,
    /// The start of the `source` block as JSON text: the version, connector and name, which are the
    /// same in every record.
    source_head: String,
    /// The commit time of the last change, which the changes of a transaction or a snapshot share.
    time_us: Option<i64>,
    /// The members of the `source` block that hold `time_us`.
    times: Json,
    /// The byte range of each column in the JSON already written for the old row, so that unchanged
    /// values can be copied. A missing column has an empty range.
    before: Vec<Range<usize>>,
}

impl JsonEncoder {
    /// Returns an encoder for one connector.
    pub fn new(format: Format) -> Self {
        let source_head = format!(
            r#","source":{{"version":"{}","connector":"{}","name":{},"ts_ms":"#,
            env!("CARGO_PKG_VERSION"),
            format.connector,
            serde_json::Value::from(&*format.server)
        );
        let json = format.writer();

        Self {
            format,
            json,
            scratch: Scratch::default(),
            source_head,
            time_us: None,
            times: Json::default(),
            before: Vec::new(),
        }
    }

    /// Encodes only the `before` and `after` members of an envelope, as a JSON object.
    ///
    /// # Errors
    /// When a cell cannot be read or represented.
    pub fn rows<R: Row>(&mut self, table: &TableSchema, op: &Op<'_, R>) -> Result<Bytes, R::Error> {
        self.json.discard();
        self.images(table, op, &mut ColumnStates::default())?;
        self.json.raw("}");
        Ok(self.json.finish())
    }

    /// Strips the `{"schema":…,"payload":…}` wrapper from an encoded record key, if it has one.
    pub(crate) fn payload(&self, table: &TableSchema, key: &Bytes) -> Bytes {
        // `prefixes` has the start of the key's wrapper at index 0, and of the value's at index 1.
        match self.format.layout(table).prefixes[0].len() {
            0 => key.clone(),
            prefix => key.slice(prefix..key.len() - 1),
        }
    }

    /// Opens the envelope, and writes its `before` and `after` members.
    fn images<R: Row>(
        &mut self,
        table: &TableSchema,
        op: &Op<'_, R>,
        states: &mut ColumnStates,
    ) -> Result<(), R::Error> {
        let (before, after) = op.images();
        self.before.clear();
        self.json.raw(r#"{"before":"#);
        self.image::<R, true>(table, before, states)?;
        self.json.raw(r#","after":"#);
        self.image::<R, false>(table, after, states)
    }

    fn image<R: Row, const IS_BEFORE: bool>(
        &mut self,
        table: &TableSchema,
        row: Option<R>,
        states: &mut ColumnStates,
    ) -> Result<(), R::Error> {
        let Self { format, json, scratch, before, .. } = self;
        let Some(row) = row else {
            json.raw("null");
            return Ok(());
        };

        let layout = format.layout(table);
        let has_schema = !layout.prefixes[1].is_empty();
        if IS_BEFORE {
            before.resize(table.columns.len(), 0..0);
        }

        json.raw("{");
        let members_start = json.len();
        for (index, (column, member)) in table.columns.iter().zip(&layout.members).enumerate() {
            if column.is_excluded {
                continue;
            }

            // An unchanged value is copied from the JSON of the old row, and not converted again.
            if !IS_BEFORE
                && let Some(written) = before.get(index).filter(|written| !written.is_empty())
                && row.repeats_before(index)
            {
                write_comma(json, members_start);
                json.again(written.clone());
                continue;
            }

            // The member starts after the comma, if it needs one.
            let start = json.len() + usize::from(json.len() > members_start);
            let mut add = |datum: &Datum<'_>| {
                write_comma(json, members_start);
                json.raw(member);
                write(json, datum);
            };
            match row.cell(index, scratch)? {
                // Most cells are such text, and need none of the general conversion's checks.
                Cell::Text(text) if format.modes.is_none() && column.mask.is_none() => {
                    add(&source_text(&column.logical_type, text))
                }
                cell => match format.datum(column, cell, has_schema, states)? {
                    Some(datum) => add(&datum),
                    None => continue,
                },
            }

            if IS_BEFORE && let Some(written) = before.get_mut(index) {
                *written = start..json.len();
            }
        }
        json.raw("}");
        Ok(())
    }

    /// Writes the envelope's `source` and `transaction` members.
    fn source<R, S: SourceFields>(&mut self, change: &Change<'_, R, S>) {
        let json = &mut self.json;
        let origin = &change.origin;
        let [before_sequence, after_sequence] = &self.format.layout(change.table).source;
        json.raw(&self.source_head);
        // Format the times again only when the commit time changes.
        if self.time_us.replace(origin.time_us) != Some(origin.time_us) {
            self.times.discard();
            times(&mut self.times, origin.time_us, true);
        }

        json.append(&self.times);
        json.raw(r#","snapshot":""#);
        json.raw(origin.snapshot_text());
        json.raw(before_sequence);
        match origin.sequence {
            Some((first, second)) => {
                // As in Debezium, the sequence is a JSON array within a JSON string.
                json.raw(r#""[\""#);
                json.int(first.into());
                json.raw(r#"\",\""#);
                json.int(second.into());
                json.raw(r#"\"]""#);
            }
            None => json.raw("null"),
        }

        json.raw(after_sequence);
        change.source.write(json);
        json.raw(r#"},"transaction":"#);

        let Some(table_order) = origin.table_order else { return json.raw("null") };
        json.raw(r#"{"id":"#);
        let (id, total_order) = origin.transaction();
        json.string(id);
        json.integer("total_order", Some(total_order));
        json.integer("data_collection_order", Some(table_order));
        json.raw("}");
    }

    /// Closes the object, and the schema wrapper if `prefix` has opened one. Returns the bytes.
    fn finish(&mut self, prefix: &str) -> Bytes {
        self.json.raw(if prefix.is_empty() { "}" } else { "}}" });
        self.json.finish()
    }
}

impl Encoder for JsonEncoder {
    type Output = Bytes;

    fn key<R: Row>(
        &mut self,
        table: &TableSchema,
        row: R,
        row_id: Option<&str>,
    ) -> Result<Option<Bytes>, R::Error> {
        let layout = self.format.layout(table);
        let json = &mut self.json;
        json.discard();
        json.raw(&layout.prefixes[0]);

        match (&table.key, row_id) {
            (Key::Columns(_), _) => {
                for (nth, (index, column)) in table.key_columns().enumerate() {
                    let cell = row.key_cell(index, &mut self.scratch)?;
                    let Some(datum) = self.format.value(column, cell)? else { return Ok(None) };
                    json.raw(if nth == 0 { "{" } else { "," });
                    json.raw(layout.members.get(index).map_or("", String::as_str));
                    write(json, &datum);
                }
            }
            (Key::RowId, Some(row_id)) => {
                json.raw(r#"{"ROWID":"#);
                json.string(row_id);
            }
            _ => return Ok(None),
        }
        Ok(Some(self.finish(&layout.prefixes[0])))
    }

    fn value<R: Row, S: SourceFields>(
        &mut self,
        change: &Change<'_, R, S>,
        states: &mut ColumnStates,
    ) -> Result<Bytes, R::Error> {
        let prefix = &self.format.layout(change.table).prefixes[1];
        self.json.discard();
        self.json.raw(prefix);
        self.images(change.table, &change.op, states)?;
        self.source(change);

        let json = &mut self.json;
        json.raw(r#","op":"#);
        json.plain_string(&[change.op.code()]);
        match change.op {
            Op::Ddl { statement, is_inferred, change } => {
                json.text("ddl", Some(statement));
                if is_inferred {
                    json.raw(r#","ddl_inferred":true"#);
                }
                if let Some(change) = change {
                    json.raw(r#","schema_change":"#);
                    // Strings and numbers always serialise.
                    json.raw(&serde_json::to_string(change).unwrap_or_default());
                }
            }
            Op::SnapshotBegin(point) | Op::SnapshotEnd(point) => json.text("point", Some(point)),
            Op::Gap { code, what } => {
                json.text("code", Some(code));
                json.text("what", Some(what));
            }
            _ => {}
        }

        json.raw(r#","ts_ms":"#);
        times(json, change.now_us, self.format.modes.is_some());
        Ok(self.finish(prefix))
    }
}

impl Format {
    /// Returns a JSON writer. If Debezium's value formats are configured, it escapes strings as
    /// Kafka Connect's `JsonConverter` does.
    fn writer(&self) -> Json {
        if self.modes.is_some() { Json::java() } else { Json::default() }
    }

    #[inline]
    fn layout<'t>(&self, table: &'t TableSchema) -> &'t JsonLayout {
        table.json.get_or_init(|| self.build_layout(table))
    }

    fn build_layout(&self, table: &TableSchema) -> JsonLayout {
        let quoted = |mut json: Json, text: &str| {
            json.string(text);
            json.into_text()
        };
        // Column names never get Java's escapes: existing keys have them without.
        let member = |name: &str| quoted(Json::default(), name) + ":";
        let prefix = |schema: &Schema| {
            // Only a default that does not fit its schema is an error, and defaults are checked.
            let schema = JsonConverter::schema_json(schema).unwrap_or_default();
            format!(r#"{{"schema":{schema},"payload":"#)
        };

        let key = self.modes.filter(|it| it.key_schema).map(|_| &self.schemas(table).key);
        let value = self.modes.filter(|it| it.value_schema).map(|_| &self.schemas(table).envelope);
        let [database, schema, name] = &table.names;
        let [schema, name] = [schema, name].map(|name| quoted(self.writer(), name));
        JsonLayout {
            members: table.columns.iter().map(|column| member(&self.field_name(column))).collect(),
            source: [
                format!(r#"","db":{},"sequence":"#, serde_json::Value::from(&**database)),
                if table.is_binlog {
                    format!(r#","table":{name}"#)
                } else {
                    format!(r#","schema":{schema},"table":{name}"#)
                },
            ],
            prefixes: [key, value].map(|schema| schema.map(prefix).unwrap_or_default()),
        }
    }
}

impl FieldWriter for Json {
    #[inline(always)]
    fn text(&mut self, name: &'static str, value: Option<&str>) {
        member(self, name);
        match value {
            Some(text) => self.string(text),
            None => self.raw("null"),
        }
    }

    #[inline(always)]
    fn integer(&mut self, name: &'static str, value: Option<u64>) {
        member(self, name);
        match value {
            Some(number) => self.int(number.into()),
            None => self.raw("null"),
        }
    }
}

/// Writes the comma before a member of a JSON object, unless it is the first member. `members_start` is the
/// byte offset at which the first member starts.
#[inline(always)]
fn write_comma(json: &mut Json, members_start: usize) {
    if json.len() > members_start {
        json.raw(",");
    }
}

#[inline(always)]
fn member(json: &mut Json, name: &'static str) {
    json.raw(",\"");
    json.raw(name);
    json.raw("\":");
}

/// Writes `time_us` in milliseconds as the value of `ts_ms`. If `is_precise` is true, also writes
/// the `ts_us` and `ts_ns` members.
fn times(json: &mut Json, time_us: i64, is_precise: bool) {
    json.int(time_us.div_euclid(1_000).into());
    if is_precise {
        let mut digits = itoa::Buffer::new();
        let digits = digits.format(time_us);
        json.raw(r#","ts_us":"#);
        json.raw(digits);
        json.raw(r#","ts_ns":"#);
        json.raw(digits);
        // Appended zeros convert to nanoseconds, but `0000` is not valid JSON.
        json.raw(if time_us == 0 { "" } else { "000" });
    }
}

#[inline(always)]
pub(super) fn write(json: &mut Json, datum: &Datum<'_>) {
    match datum {
        Datum::Null => json.raw("null"),
        Datum::Boolean(value) => json.raw(if *value { "true" } else { "false" }),
        Datum::Digits(digits) => json.number(digits),
        Datum::Integer(number) => json.int(*number),
        Datum::Float32(number) => json.raw(&float_text::of_f32(*number)),
        Datum::Float64(number) => json.raw(&float_text::of_f64(*number)),
        Datum::Text(text) => json.string(text),
        Datum::Bytes(bytes) => base64(json, bytes),
        _ => write_composite(json, datum),
    }
}

#[inline(never)]
fn write_composite(json: &mut Json, datum: &Datum<'_>) {
    fn list<T>(
        json: &mut Json,
        brackets: [&str; 2],
        items: &[T],
        write_item: impl Fn(&mut Json, &T),
    ) {
        json.raw(brackets[0]);
        for (index, item) in items.iter().enumerate() {
            json.raw(if index == 0 { "" } else { "," });
            write_item(json, item);
        }
        json.raw(brackets[1]);
    }

    match datum {
        Datum::VariableDecimal(scale, unscaled) => {
            json.raw(&format!(r#"{{"scale":{scale},"value":"#));
            base64(json, unscaled);
            json.raw("}");
        }
        Datum::Array(items) => list(json, ["[", "]"], items, write),
        Datum::Map { has_text_keys: true, entries } => {
            list(json, ["{", "}"], entries, |json, (key, value)| {
                write(json, key);
                json.raw(":");
                write(json, value);
            });
        }
        Datum::Map { entries, .. } => list(json, ["[", "]"], entries, |json, (key, value)| {
            list(json, ["[", "]"], &[key, value], |json, it| write(json, it));
        }),
        Datum::Struct(fields) => list(json, ["{", "}"], fields, |json, (name, value)| {
            json.string(name);
            json.raw(":");
            write(json, value);
        }),
        _ => {}
    }
}

fn base64(json: &mut Json, bytes: &[u8]) {
    // A multiple of three, so that only the last piece is padded.
    const PIECE: usize = 96;
    json.raw("\"");
    let mut text = [0; PIECE / 3 * 4];
    for piece in bytes.chunks(PIECE) {
        let length = STANDARD.encode_slice(piece, &mut text).unwrap_or_default();
        json.raw(text.get(..length).and_then(|it| str::from_utf8(it).ok()).unwrap_or_default());
    }
    json.raw("\"");
}
