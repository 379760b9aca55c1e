//! A fast parser for change events in the exact JSON layout that Highwater's encoders write.
//!
//! It returns `None` for anything else, such as white space, an escape in a name or a DDL event.
//! The caller then uses `serde_json`.

use std::borrow::Cow;

use highwater_connector::JsonScanner;

use super::event::{Envelope, Source};

/// Parses a change event in the exact JSON layout that Highwater writes. Returns `None` for any
/// other text, which the caller then parses with `serde_json`.
#[inline(always)]
pub(super) fn envelope(text: &str) -> Option<Envelope<'_>> {
    let mut input = JsonScanner(text);
    let mut op = None;
    let mut source = None;
    let mut before = None;
    let mut after = None;
    input.object(|input, name| match name {
        "op" => set_once(&mut op, input.text()?),
        "before" => set_once(&mut before, input.nullable(JsonScanner::raw)?),
        "after" => set_once(&mut after, input.nullable(JsonScanner::raw)?),
        "source" => set_once(&mut source, read_source(input)?),
        // Only events other than row changes have these members. They are left to `serde_json`.
        "ddl" | "ddl_inferred" | "schema_change" | "point" | "code" | "what" => None,
        _ => skip(input),
    })?;
    let envelope = Envelope::of_row(op?, source?, before.flatten(), after.flatten());
    input.0.is_empty().then_some(envelope)
}

/// Stores `value` in `slot`. Returns `None` if the slot was already filled, because a repeated JSON
/// member is an error.
fn set_once<T>(slot: &mut Option<T>, value: T) -> Option<()> {
    slot.replace(value).is_none().then_some(())
}

#[inline(always)]
fn skip(input: &mut JsonScanner<'_>) -> Option<()> {
    let is_simple =
        input.number::<u64>().is_some() || input.text().is_some() || input.expect("null").is_some();
    if is_simple { Some(()) } else { input.raw().map(drop) }
}

#[inline(always)]
fn read_source<'a>(input: &mut JsonScanner<'a>) -> Option<Source<'a>> {
    let [mut name, mut db, mut schema, mut table, mut pdb] = [None; 5];
    let [mut ts_us, mut ts_ms] = [None; 2];
    let text = |input: &mut JsonScanner<'a>| input.nullable(JsonScanner::text);
    let time = |input: &mut JsonScanner<'a>| input.nullable(JsonScanner::number::<i64>);
    input.object(|input, member| match member {
        "name" => set_once(&mut name, text(input)?),
        "db" => set_once(&mut db, text(input)?),
        "schema" => set_once(&mut schema, text(input)?),
        "table" => set_once(&mut table, text(input)?),
        "pdb" => set_once(&mut pdb, text(input)?),
        "ts_us" => set_once(&mut ts_us, time(input)?),
        "ts_ms" => set_once(&mut ts_ms, time(input)?),
        _ => skip(input),
    })?;
    let borrowed = |member: Option<Option<&'a str>>| member.flatten().map(Cow::Borrowed);
    Some(Source {
        journal: None,
        name: borrowed(name),
        db: borrowed(db),
        schema: borrowed(schema),
        table: borrowed(table),
        pdb: borrowed(pdb),
        ts_us: ts_us.flatten(),
        ts_ms: ts_ms.flatten(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const UPDATE: &str = concat!(
        r#"{"before":{"id":1,"a":"x\"y"},"after":{"id":1,"a":[1.5,null]},"source":{"name":"shop","ts_ms":17,"#,
        r#""ts_us":17000,"db":"é","sequence":"[\"1\",\"2\"]","schema":"s","table":"t","lsn":0,"pdb":null},"#,
        r#""transaction":{"id":"7"},"op":"u","ts_ms":-3}"#
    );

    fn parsed(text: &str) -> String {
        format!("{:?}", serde_json::from_str::<Envelope<'_>>(text).ok())
    }

    #[test]
    fn a_usual_envelope_needs_no_parser() {
        assert!(envelope(UPDATE).is_some());
        assert_eq!(format!("{:?}", envelope(UPDATE)), parsed(UPDATE));
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(4096))]

        #[test]
        fn compact_reader_never_disagrees_with_the_parser(
            at in 0..UPDATE.len(),
            removed in 0..4_usize,
            inserted in r#"[-0-9e.,:" {}\\\n]{0,2}|null|"(op|db|after|ts_ms|ddl|ddl_inferred)":(null|"c"|1),"#,
        ) {
            let range = UPDATE.floor_char_boundary(at)..UPDATE.floor_char_boundary(at + removed);
            let mut text = UPDATE.to_owned();
            text.replace_range(range, &inserted);
            if let read @ Some(_) = envelope(&text) {
                prop_assert_eq!(format!("{read:?}"), parsed(&text));
            }
        }
    }
}
