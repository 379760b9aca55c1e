//! Tests that patterns match the usual records, and decode them as the shared decoder does.

use bytes::Bytes;
use futures_util::FutureExt as _;
use highwater_cdc::decode::hw_header;
use highwater_connector::{SinkRecord, TopicPartition};
use proptest::prelude::*;

use super::*;
use crate::shared::record::ChangeDecoder;
use crate::shared::record::tests::{Log, settings};

const UPDATE: &str = concat!(
    r#"{"before":{"id":10},"after":{"id":-1.5e3,"a":"x\"y\\\né"},"source":{"connector":"postgresql","#,
    r#""name":"n","ts_ms":17,"db":"d1","sequence":"[\"11\",\"2\"]","schema":"s","table":"t","lsn":90},"#,
    r#""transaction":{"id":"7:a"},"op":"u","ts_ms":23}"#
);

fn record(value: &str) -> LogRecord {
    let hw = Bytes::from(r#"{"v":1,"g":"0000000000000001","pos":"1","i":0,"tv":1}"#);
    LogRecord {
        from: TopicPartition::new("n", 0),
        offset: 0,
        timestamp: 0,
        key: None,
        value: Some(value.to_owned().into()),
        headers: vec![("hw".to_owned(), hw)],
    }
}

/// Returns the table and the action of the last record, or `None` if it is rejected.
fn decode_last(records: &[LogRecord]) -> Option<String> {
    decode_with(&mut ChangeDecoder::new(&settings(&[])), records)
}

fn decode_with(decoder: &mut ChangeDecoder, records: &[LogRecord]) -> Option<String> {
    let settings = settings(&[]);
    let mut last = None;
    for record in records {
        let hw = hw_header(&record.headers);
        let record = SinkRecord::raw(record.clone());
        last = decoder.decode((&settings, &Log), &record, hw.as_ref()).now_or_never().unwrap().ok();
    }
    let (is_trail, change) = last.and_then(|last| Some((last.is_trail, last.change?)))?;
    Some(format!("{} {:?} {} {is_trail}", change.shape.table, change.action, change.is_partial))
}

#[test]
fn the_decoder_keeps_a_pattern_for_like_records_except_those_of_oracle() {
    for (connector, is_kept) in [("postgresql", true), ("oracle", false)] {
        let text = UPDATE.replace("postgresql", connector).replace(r#"x\"y\\\né"#, "AAAA");
        let mut decoder = ChangeDecoder::new(&settings(&[]));
        decode_with(&mut decoder, &[record(&text)]).unwrap();

        let like = record(&text.replace("17", "18"));
        let decoded = decoder.patterns.decode(&like, &hw_header(&like.headers).unwrap());
        assert_eq!(decoded.is_some(), is_kept, "{connector}");
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(4_000))]

    #[test]
    fn a_damaged_record_is_decoded_as_if_it_were_the_first(
        at in 0..UPDATE.len(),
        removed in 0..3_usize,
        inserted in r#"[-1-9a-fntuE.,:" {}\[\\\n]{0,2}|null|true|\\u00e9|"(id|a|b)":(null|"c"|1),"#,
    ) {
        let range = UPDATE.floor_char_boundary(at)..UPDATE.floor_char_boundary(at + removed);
        let mut text = UPDATE.to_owned();
        text.replace_range(range, &inserted);
        let (first, damaged) = (record(UPDATE), record(&text));
        prop_assume!(ChangeDecoder::reads_raw(&damaged));
        let alone = decode_last(std::slice::from_ref(&damaged));
        // A table that the decoder knows is not described again, so its `source` is checked less.
        let is_valid = ChangeEvent::decode(0, None, damaged.value.as_deref(), &damaged.headers).is_ok();
        let is_in_rows = at < UPDATE.find("source").unwrap();
        prop_assume!(alone.is_some() || !is_valid || is_in_rows);
        prop_assert_eq!(decode_last(&[first, damaged]), alone);
    }
}
