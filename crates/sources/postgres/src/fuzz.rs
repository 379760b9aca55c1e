//! Fuzz targets for this crate's parsers, run by `testing/fuzz`.
//!
//! Each target accepts arbitrary bytes. A panic, or a large allocation for a small input, is a bug.
//!
//! See rule T5 in `internals/invariants.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::encode::JsonEncoder;
use highwater_cdc::schema::{ColumnSchema, Key, LogicalType, TableSchema};
use highwater_cdc::{Cell, Op};
use highwater_connector::{OwnRecord, SourceOffset};

use crate::changes::wal_receiver::{Wal, copy_data, cut};
use crate::client::auth::Authentication;
use crate::client::frame::{Frame, FrameBuffer};
use crate::client::replication_connection::{server_error, text_row};
use crate::name::TableName;
use crate::offset::StoredOffset;
use crate::offset::xid::Visibility;
use crate::pgoutput::{Decoder, cut_row};
use crate::preflight::timeline;
use crate::settings::filter::Filter;
use crate::settings::{Settings, definition};
use crate::snapshot::copy_text;
use crate::tracking::{StoredRecords, Tracker};

/// A fuzz target's name and function.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// The fuzz targets of this crate.
pub const ENTRIES: &[FuzzEntry] = &[
    ("postgres-stream", stream),
    ("pgoutput", pgoutput),
    ("copy-text", copy),
    ("postgres-auth", auth),
    ("postgres-offset", offset),
    ("postgres-config", config),
    ("include-list", include),
    ("timeline-history", history),
    ("table-name", name),
    ("json-value", json),
    ("postgres-condition", condition),
    ("postgres-table-state", table_state),
    ("postgres-visibility", visibility),
];

/// The frame size limit for fuzzing. The production limit depends on the largest record.
const LIMIT: usize = 8 << 10;

/// Feeds the input to the frame parser in small pieces, and decodes each frame.
fn stream(input: &[u8]) {
    let mut buffer = FrameBuffer::new(LIMIT);
    let mut decoder = Decoder::default();
    for piece in input.chunks(100) {
        buffer.space(piece.len()).extend_from_slice(piece);
        while let Ok(Some(frame)) = buffer.next() {
            decode_frame(&mut decoder, frame);
        }
    }
}

fn decode_frame(decoder: &mut Decoder, frame: Frame) {
    match frame {
        Frame::Whole { tag: b'd', body } => {
            if let Ok((Wal::Data { payload, .. }, _)) = copy_data(body) {
                let _ = decoder.decode(payload);
            }
        }
        Frame::Whole { tag: b'D', body } => drop(text_row(body)),
        Frame::Whole { tag: b'E', body } => drop(server_error("reading", body)),
        Frame::Whole { .. } => {}
        Frame::Cut { size, prefix, .. } => {
            if let Ok(Wal::Cut { prefix, .. }) = cut(size, prefix) {
                let _ = cut_row(prefix);
            }
        }
    }
}

/// Decodes the input as a pgoutput message in three ways: as part of an in-progress transaction, as
/// part of a committed one, and as a truncated row.
fn pgoutput(input: &[u8]) {
    let bytes = Bytes::copy_from_slice(input);
    let _ = Decoder::default().decode(bytes.clone());
    let mut streaming = Decoder::default();
    let begun = streaming.decode(Bytes::from_static(b"S\0\0\0\x05\x01"));
    assert!(begun.is_ok(), "{begun:?}");
    let _ = streaming.decode(bytes.clone());
    let _ = cut_row(bytes);
}

/// Parses `COPY` rows. The first input byte is the number of columns.
fn copy(input: &[u8]) {
    let Some((columns, rows)) = input.split_first() else { return };
    for line in rows.split(|byte| *byte == b'\n') {
        if let Ok(row) = copy_text::row(&Bytes::copy_from_slice(line), usize::from(*columns)) {
            assert_eq!(row.0.len(), usize::from(*columns));
        }
    }
}

/// Runs an authentication exchange. Each message body in the input follows a two-byte length.
fn auth(mut input: &[u8]) {
    let settings = Settings::sample();
    let mut dialogue = Authentication::new(&settings.login, None);
    while let Some((length, rest)) = input.split_first_chunk() {
        let length = usize::from(u16::from_be_bytes(*length)).min(rest.len());
        let (body, rest) = rest.split_at(length);
        if dialogue.step(Bytes::copy_from_slice(body)).is_err() {
            return;
        }
        input = rest;
    }
}

fn offset(input: &[u8]) {
    let Ok(offset) = serde_json::from_slice::<SourceOffset>(input) else { return };
    let Ok(stored) = StoredOffset::read(&offset) else { return };
    // Writing an intent drops its position; everything else must round-trip.
    let written = stored.write();
    let again = StoredOffset::read(&written).map(|again| again.write());
    assert!(matches!(&again, Ok(again) if *again == written), "{written:?}: {again:?}");
}

fn config(input: &[u8]) {
    let Ok(values) = serde_json::from_slice::<BTreeMap<String, String>>(input) else { return };
    if let Ok(config) = definition().parse(&values, &[]) {
        let _ = Settings::new(&config);
    }
}

/// Matches a table name against an include list. The input is the list, a line feed and the name.
fn include(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let (list, name) = text.split_once('\n').unwrap_or((text, "public.orders"));
    let Ok(filter) = Filter::new(list, "", list, "") else { return };
    let (schema, table) = name.split_once('.').unwrap_or(("public", name));
    let name = TableName::new(schema, table);
    let _ = (filter.captures(&name, &[]), filter.unmatched(&[name]));
}

fn history(input: &[u8]) {
    let _ = timeline::parse(&String::from_utf8_lossy(input));
}

fn name(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let Ok(name) = text.parse::<TableName>() else { return };
    assert_eq!(name.to_string().parse::<TableName>(), Ok(name.clone()), "{name}");
}

fn condition(input: &[u8]) {
    let _ = crate::settings::condition::check_quoting(&String::from_utf8_lossy(input));
}

/// Loads the stored table state from the input. The first line is a source offset, and each further
/// line is the value of a record in the state topic.
fn table_state(input: &[u8]) {
    let mut lines = input.split(|byte| *byte == b'\n');
    let offset = lines.next().and_then(|line| serde_json::from_slice(line).ok());
    let Some(offset) = offset.and_then(|offset| StoredOffset::read(&offset).ok()) else { return };
    let mut records = StoredRecords::default();
    for (sequence, line) in (1..).zip(lines) {
        let key = Some(format!(r#"{{"sequence":{sequence}}}"#).into());
        records.add(&OwnRecord {
            offset: sequence,
            key,
            value: Some(Bytes::copy_from_slice(line)),
        });
    }
    if let Ok(tracker) = Tracker::load(&Arc::new(Settings::sample()), records, offset) {
        let _ = (tracker.jobs.stale_tables(), tracker.jobs.waiting_count(), tracker.files());
    }
}

fn visibility(input: &[u8]) {
    let _ = Visibility::parse(&String::from_utf8_lossy(input)).map(|it| it.has_ended(3));
}

/// Checks that encoding an arbitrary column value always produces valid JSON.
fn json(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let kinds = [LogicalType::Text, LogicalType::Boolean, LogicalType::Float64];
    let columns = kinds.map(|kind| ColumnSchema::new("c", kind, true)).to_vec();
    let table = TableSchema::new(["d", "s", "t"], "t".into(), 1, columns, Key::None);
    let mut encoder = JsonEncoder::new(crate::output::format(&Settings::sample()));
    let rows = encoder.rows(&table, &Op::Create(&[Cell::Text(text); 3][..])).unwrap_or_default();
    assert!(serde_json::from_slice::<serde_json::Value>(&rows).is_ok(), "{rows:?} is not JSON");
}

impl Settings {
    /// Returns the smallest valid settings, for fuzz entries and unit tests.
    pub(crate) fn sample() -> Self {
        let values = [
            ("database.hostname", "h"),
            ("database.user", "u"),
            ("database.password", "p"),
            ("database.dbname", "d"),
            ("topic.prefix", "shop"),
        ];
        let values = BTreeMap::from(values.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let config = definition().parse(&values, &[]);
        let settings = config.ok().and_then(|config| Self::new(&config).ok());
        settings.unwrap_or_else(|| panic!("the sample configuration is rejected"))
    }
}
