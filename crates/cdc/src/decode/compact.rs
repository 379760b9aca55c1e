//! Reads an envelope in the compact form that the encoders write, at half the cost of the JSON parser.
//!
//! Anything else, such as white space, an escape in a name or a DDL event, gives `None` and is left to the parser.

use std::borrow::Cow;

use serde::Deserialize as _;
use serde_json::value::RawValue;

use super::event::{Envelope, Source};

/// Returns what the JSON parser would return for `text`, or `None`.
pub(super) fn envelope(text: &str) -> Option<Envelope<'_>> {
    let (mut input, mut op, mut source, mut before, mut after) =
        (Input(text), None, None, None, None);
    input.object(|input, name| match name {
        "op" => once(&mut op, input.text()?),
        "before" => once(&mut before, input.nullable(Input::raw)?),
        "after" => once(&mut after, input.nullable(Input::raw)?),
        "source" => once(&mut source, input.source()?),
        "ddl" | "ddl_inferred" | "point" | "code" | "what" => None,
        _ => input.skip(),
    })?;
    let envelope = Envelope::of_row(op?, source?, before.flatten(), after.flatten());
    input.0.is_empty().then_some(envelope)
}

/// The parser rejects a repeated member.
fn once<T>(slot: &mut Option<T>, value: T) -> Option<()> {
    slot.replace(value).is_none().then_some(())
}

/// The unread rest of the text.
struct Input<'a>(&'a str);

impl<'a> Input<'a> {
    #[inline(always)]
    fn expect(&mut self, token: &str) -> Option<()> {
        self.0 = self.0.strip_prefix(token)?;
        Some(())
    }

    #[inline(always)]
    fn take(&mut self, length: usize) -> Option<&'a str> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    /// Reads an object that has members. `member` reads each value.
    #[inline(always)]
    fn object(&mut self, mut member: impl FnMut(&mut Self, &str) -> Option<()>) -> Option<()> {
        self.expect("{")?;
        loop {
            let name = self.text()?;
            self.expect(":")?;
            member(self, name)?;
            if self.expect(",").is_none() {
                return self.expect("}");
            }
        }
    }

    /// Reads a string without escapes. Reads nothing if there is none.
    #[inline(always)]
    fn text(&mut self) -> Option<&'a str> {
        let mut inside = Input(self.0.strip_prefix('"')?);
        let text = inside.take(
            inside.0.bytes().position(|byte| byte < b' ' || byte == b'"' || byte == b'\\')?,
        )?;
        self.0 = inside.0.strip_prefix('"')?;
        Some(text)
    }

    /// Reads the digits of a number that is not negative. The caller fails at a fraction or an exponent.
    #[inline(always)]
    fn digits(&mut self) -> Option<&'a str> {
        let length = self.0.bytes().position(|byte| !byte.is_ascii_digit())?;
        let is_valid = length == 1 || length > 1 && !self.0.starts_with('0');
        is_valid.then(|| self.take(length))?
    }

    #[inline(always)]
    fn nullable<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if self.expect("null").is_some() { Some(None) } else { read(self).map(Some) }
    }

    /// Lets the parser read any value but null.
    fn raw(&mut self) -> Option<&'a RawValue> {
        // The parser would skip white space, which the value's length does not include.
        let text = Some(self.0).filter(|text| !text.starts_with([' ', '\t', '\r', '\n']))?;
        let value = <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(text)).ok()?;
        self.take(value.get().len()).map(|_| value)
    }

    #[inline(always)]
    fn skip(&mut self) -> Option<()> {
        let is_simple =
            self.digits().is_some() || self.text().is_some() || self.expect("null").is_some();
        if is_simple { Some(()) } else { self.raw().map(drop) }
    }

    fn source(&mut self) -> Option<Source<'a>> {
        let ([mut name, mut db, mut schema, mut table, mut pdb], [mut ts_us, mut ts_ms]) =
            ([None; 5], [None; 2]);
        let time = |input: &mut Self| input.nullable(|input| input.digits()?.parse::<i64>().ok());
        self.object(|input, member| match member {
            "name" => once(&mut name, input.nullable(Self::text)?),
            "db" => once(&mut db, input.nullable(Self::text)?),
            "schema" => once(&mut schema, input.nullable(Self::text)?),
            "table" => once(&mut table, input.nullable(Self::text)?),
            "pdb" => once(&mut pdb, input.nullable(Self::text)?),
            "ts_us" => once(&mut ts_us, time(input)?),
            "ts_ms" => once(&mut ts_ms, time(input)?),
            _ => input.skip(),
        })?;
        let text = |member: Option<Option<&'a str>>| member.flatten().map(Cow::Borrowed);
        Some(Source {
            name: text(name),
            db: text(db),
            schema: text(schema),
            table: text(table),
            pdb: text(pdb),
            ts_us: ts_us.flatten(),
            ts_ms: ts_ms.flatten(),
        })
    }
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
        fn it_never_disagrees_with_the_parser(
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
