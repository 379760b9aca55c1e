//! Fuzz entry points (rule T5 in `internals/invariants.md`): one function per parser, run by
//! `testing/fuzz`.

use bytes::Bytes;
use highwater_connector::Position as _;
use highwater_connector::fuzz::FuzzEntry;
use http::Response;

use crate::answer::Answer;
use crate::login::Token;
use crate::query::BaseQuery;
use crate::sink::batch;
use crate::source::offset::Offset;
use crate::source::typed;

/// The fuzz targets, by name.
pub const ENTRIES: &[FuzzEntry] = &[
    ("servicenow-answer", answer),
    ("servicenow-query", query),
    ("servicenow-offset", offset),
    ("servicenow-cell", cell),
];

fn answer(input: &[u8]) {
    let _ = Token::parse(input);
    let item = batch::item(&serde_json::from_slice(input).unwrap_or_default(), 0);
    let response = item.unwrap_or_else(|_| Response::new(Bytes::copy_from_slice(input)));
    let _ = crate::answer::classify(response, |text| text).map(Answer::rows);
}

fn query(input: &[u8]) {
    let Ok(query) = BaseQuery::parse(&String::from_utf8_lossy(input)) else { return };
    let narrowed = query.and("a=1").replace("^^", "_");
    let mut own = narrowed.split("^NQ").filter_map(|branch| branch.split("^JOIN").next());
    assert!(own.all(|terms| terms.rsplit('^').next() == Some("a=1")));
    query.terms.iter().for_each(|term| drop(term.contradiction()));
}

fn offset(input: &[u8]) {
    let Ok(offset) = Offset::parse(&serde_json::from_slice(input).unwrap_or_default(), "f") else {
        return;
    };
    assert_eq!(Offset::parse(&offset.offset(), "f"), Ok(offset));
}

fn cell(input: &[u8]) {
    let input = String::from_utf8_lossy(input);
    let (kind, text) = input.split_once(':').unwrap_or_default();
    let _ = typed::schema(kind).map(|schema| typed::value(&schema, text));
}
