//! Fuzz entry points (rule T5), one function per parser, run by `testing/fuzz`. Each accepts
//! arbitrary bytes. A panic, or a large allocation for a small input, is a bug.

use std::collections::BTreeMap;

use highwater_connect_data::{Header, JsonConverter, JsonOptions};

use crate::{Chain, Record};

/// A parser's name and the function that feeds it arbitrary bytes.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// The fuzz entry points of this crate.
pub const ENTRIES: &[FuzzEntry] = &[("transform-chain", chain)];

/// Fuzzes a chain. The input is `key=value` lines, then one line of JSON, with or without a schema,
/// that serves as both key and value.
fn chain(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let (lines, json) = text.rsplit_once('\n').unwrap_or((text, "{}"));
    let pair =
        |line: &str| line.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
    let config: BTreeMap<String, String> = lines.lines().filter_map(pair).collect();
    let Ok(chain) = Chain::new(&config) else { return };
    for schemas_enable in [false, true] {
        let options = JsonOptions { schemas_enable, schemas_cache_size: 4, ..Default::default() };
        let read = JsonConverter::new(options)
            .and_then(|converter| converter.to_connect(Some(json.as_bytes())));
        let Ok(both) = read else { continue };
        let header = Header { name: "a".into(), value: both.clone() };
        let record = Record {
            key: both.clone(),
            value: both,
            timestamp: Some(1_700_000_000_123),
            headers: vec![header],
            ..Record::new("shop.orders")
        };
        let _ = chain.apply(record);
    }
}
