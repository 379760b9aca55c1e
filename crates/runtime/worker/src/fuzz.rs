//! Fuzz targets, one for each parser, which `testing/fuzz` runs. Each target accepts arbitrary
//! bytes. A panic, or high memory use for a small input, is a bug.

use bytes::Bytes;
use highwater_connector::{GENERATION_HEADER, TAIL_HEADER};
use highwater_kafka_client::ReadRecord;

use crate::rest::offsets;
use crate::storage::{ConfigState, offset_store, status_store};

/// A parser's name and the function that feeds it arbitrary bytes.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// The fuzz targets of this crate.
pub const ENTRIES: &[FuzzEntry] = &[
    ("worker-config-record", config),
    ("worker-offset-record", offset),
    ("worker-status-record", status),
    ("worker-offsets-request", request),
    ("connector-file", connector_file),
];

/// Splits the input into key and value at the first newline.
fn split(input: &[u8]) -> (Option<&[u8]>, Option<&[u8]>) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    (parts.next(), parts.next())
}

fn config(input: &[u8]) {
    let (key, value) = split(input);
    let mut state = ConfigState::default();
    state.apply(key, value);
    state.apply(key, None);
    assert!(state.is_empty(), "a tombstone takes everything back: {state:?}");
}

/// Fuzzes offset records. The input has one line each for the key, the headers `hw.tail` and
/// `hw.generation`, and the value.
fn offset(input: &[u8]) {
    let mut parts = input.splitn(4, |byte| *byte == b'\n').map(Bytes::copy_from_slice);
    let key = parts.next();
    let mut headers = Vec::new();
    for name in [TAIL_HEADER, GENERATION_HEADER] {
        headers.extend(parts.next().map(|value| (name.to_owned(), value)));
    }
    let value = parts.next();
    let offset = 3;
    let timestamp = 0;
    let leader_epoch = 0;
    let record = ReadRecord { offset, timestamp, leader_epoch, key, value, headers };
    offset_store::apply(&mut Default::default(), &record);
}

fn status(input: &[u8]) {
    let (key, value) = split(input);
    status_store::apply(&mut Default::default(), key, value);
}

fn request(input: &[u8]) {
    if let Ok(body) = serde_json::from_slice(input) {
        let _ = offsets::wanted(body);
    }
}

fn connector_file(input: &[u8]) {
    let Ok(text) = highwater_connector::files::decode(input) else { return };
    for name in ["a.json", "a.yaml", "a.properties"] {
        let _ = crate::Declaration::read(name.as_ref(), &text, "a");
    }
    highwater_connector::mask_url_passwords(&text);
}
