//! Parses arrays, hstore, geometry and vectors from a source's text into Debezium's forms.

use std::borrow::Cow;

use super::datum::{Datum, debezium, double};
use super::modes::ValueModes;
use crate::schema::LogicalType;

/// The bit in an extended WKB geometry's type field that is set if a spatial reference id (SRID)
/// follows.
const HAS_SRID: u32 = 0x2000_0000;

/// Converts the text of an array, hstore, geometry or vector to Debezium's representation. Returns
/// `None` if it cannot be represented.
pub(super) fn parse(kind: &LogicalType, modes: &ValueModes, text: &str) -> Option<Datum<'static>> {
    match kind {
        LogicalType::Array(element) => {
            let convert = |item: Option<Cow<'_, str>>| match item {
                Some(text) => debezium(element, modes, &text)?.into_owned(),
                None => Some(Datum::Null),
            };
            // PostGIS separates the items of its arrays with colons.
            let text: Cow<'_, str> = match **element {
                LogicalType::Geometry { .. } => text.replace(':', ",").into(),
                _ => text.into(),
            };
            let items = array(between(&text, '{', '}')?)?.into_iter();
            items.map(convert).collect::<Option<_>>().map(Datum::Array)
        }
        LogicalType::Pairs { is_map } => pairs(text, *is_map),
        LogicalType::Point => {
            let (x, y) = between(text, '(', ')')?.split_once(',')?;
            let [x_bytes, y_bytes] = [x, y].map(|it| it.parse().ok().map(f64::to_le_bytes));

            // The WKB header: little-endian byte order, and geometry type 1, which is a point.
            let wkb = [&[1, 1, 0, 0, 0][..], &x_bytes?, &y_bytes?].concat();
            let [x, y] = [x, y].map(|it| double(it.to_owned().into()));
            let wkb = Datum::Bytes(wkb.into());
            Some(Datum::Struct(vec![("x", x), ("y", y), ("wkb", wkb), ("srid", Datum::Null)]))
        }
        LogicalType::Geometry { .. } => geometry(text),
        LogicalType::Spatial { is_point } => spatial(text, *is_point),
        LogicalType::Vector { is_double } => {
            let number = |text: &str| {
                if *is_double {
                    text.parse().ok().map(Datum::Float64)
                } else {
                    text.parse().ok().map(Datum::Float32)
                }
            };
            items(between(text, '[', ']')?).map(number).collect::<Option<_>>().map(Datum::Array)
        }
        LogicalType::SparseVector => {
            let short = |text: &str| text.parse::<i16>().ok().map(|it| Datum::Integer(it.into()));
            let entry = |entry: &str| {
                let (index, number) = entry.split_once(':')?;
                Some((short(index)?, Datum::Float64(number.parse().ok()?)))
            };
            // The text has the form `{1:0.5,3:2}/5`.
            let (entries, dimensions) = text.split_once('/')?;
            let entries = items(between(entries, '{', '}')?).map(entry).collect::<Option<_>>()?;
            let vector = Datum::Map { has_text_keys: false, entries };
            Some(Datum::Struct(vec![("dimensions", short(dimensions)?), ("vector", vector)]))
        }
        _ => None,
    }
}

fn between(text: &str, open: char, close: char) -> Option<&str> {
    text.strip_prefix(open)?.strip_suffix(close)
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split_terminator(',')
}

/// Parses the first quoted or unquoted element of `text`, and returns it with the remaining text.
/// An unquoted `NULL` is returned as `None`.
pub(crate) fn item(text: &str) -> Option<(Option<Cow<'_, str>>, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (bare, rest) = text.split_at(text.find(',').unwrap_or(text.len()));
        // A brace starts a second dimension.
        if bare.starts_with('{') {
            return None;
        }

        let element = if bare == "NULL" { None } else { Some(Cow::Borrowed(bare)) };
        return Some((element, rest));
    };

    let mut letters = quoted.chars();
    let mut unescaped = String::new();
    loop {
        match letters.next()? {
            '"' => return Some((Some(unescaped.into()), letters.as_str())),
            '\\' => unescaped.push(letters.next()?),
            letter => unescaped.push(letter),
        }
    }
}

fn array(mut text: &str) -> Option<Vec<Option<Cow<'_, str>>>> {
    let mut items = Vec::new();
    while !text.is_empty() {
        let (next, rest) = item(text)?;
        items.push(next);
        text = if rest.is_empty() { rest } else { rest.strip_prefix(',')? };
    }
    Some(items)
}

/// Parses hstore text, such as `"a"=>"1", "b"=>NULL`, into a map or into the text of a JSON object.
fn pairs(mut text: &str, is_map: bool) -> Option<Datum<'static>> {
    let mut pairs = Vec::new();
    while !text.is_empty() {
        let (key, rest) = item(text)?;
        let (value, rest) = item(rest.strip_prefix("=>")?)?;
        pairs.push((key?.into_owned(), value.map(Cow::into_owned)));
        text = if rest.is_empty() { rest } else { rest.strip_prefix(", ")? };
    }

    if !is_map {
        let members = pairs.into_iter().map(|(key, value)| (key, value.into()));
        return Some(Datum::Text(serde_json::Value::Object(members.collect()).to_string().into()));
    }

    let text = |text: Option<String>| text.map_or(Datum::Null, |it| Datum::Text(it.into()));
    let entries = pairs.into_iter().map(|(key, value)| (text(Some(key)), text(value))).collect();
    Some(Datum::Map { has_text_keys: true, entries })
}

/// Parses a hexadecimal value that has a little-endian SRID of four bytes, followed by WKB (well-known binary).
fn spatial(text: &str, is_point: bool) -> Option<Datum<'static>> {
    let bytes = base16ct::mixed::decode_vec(text.strip_prefix("\\x")?).ok()?;
    let (srid, wkb) = bytes.split_first_chunk()?;
    let srid = Some(i32::from_le_bytes(*srid)).filter(|srid| *srid != 0);
    let srid = srid.map_or(Datum::Null, |srid| Datum::Integer(srid.into()));

    let mut fields = vec![("wkb", Datum::Bytes(wkb.to_vec().into())), ("srid", srid)];
    if is_point {
        // The coordinates follow the five bytes of the WKB header.
        let number =
            |at: usize| Some(Datum::Float64(f64::from_le_bytes(*wkb.get(at..)?.first_chunk()?)));
        fields.splice(..0, [("x", number(5)?), ("y", number(13)?)]);
    }
    Some(Datum::Struct(fields))
}

/// Parses hexadecimal extended WKB, as PostGIS prints it.
fn geometry(text: &str) -> Option<Datum<'static>> {
    let wkb = base16ct::mixed::decode_vec(text).ok()?;
    // Byte 0 is the byte order. The type field starts at byte 1, and the optional SRID at byte 5.
    let from_bytes = if *wkb.first()? == 0 { u32::from_be_bytes } else { u32::from_le_bytes };
    let u32_at = |at: usize| Some(from_bytes(wkb.get(at..at + 4)?.try_into().ok()?));
    let srid = match u32_at(1)? & HAS_SRID {
        0 => Datum::Null,
        _ => Datum::Integer(u32_at(5)?.cast_signed().into()),
    };
    Some(Datum::Struct(vec![("wkb", Datum::Bytes(wkb.into())), ("srid", srid)]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn of(kind: &LogicalType, text: &str) -> Option<Datum<'static>> {
        parse(kind, &ValueModes::default(), text)
    }

    fn texts() -> LogicalType {
        LogicalType::Array(Box::new(LogicalType::Text))
    }

    #[test]
    fn an_array_that_a_list_cannot_hold_is_rejected() {
        for text in ["{{1,2},{3,NULL}}", "[2:3]={7,8}", r#"{"a}"#] {
            assert_eq!(of(&texts(), text), None, "{text}");
        }
        let items = vec![Datum::Null, Datum::Text("NULL".into()), Datum::Text("a:b".into())];
        assert_eq!(of(&texts(), r#"{NULL,"NULL",a:b}"#), Some(Datum::Array(items)));
    }

    #[test]
    fn pairs_and_geometry_have_debeziums_form() {
        let pairs = of(&LogicalType::Pairs { is_map: false }, r#""a"=>"\"1", "b"=>NULL"#);
        assert_eq!(pairs, Some(Datum::Text(r#"{"a":"\"1","b":null}"#.into())));
        let point = "0101000020E6100000000000000000F03F0000000000000040";
        let Some(Datum::Struct(fields)) = geometry(point) else { panic!("no geometry") };
        assert_eq!(fields[1], ("srid", Datum::Integer(4326)));
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(512))]

        #[test]
        fn quoted_items_are_read_back(items in prop::collection::vec(r#"[a"\\,{} é]{0,5}"#, 0..4)) {
            let quote = |it: &String| format!("\"{}\"", it.replace('\\', r"\\").replace('"', "\\\""));
            let text = format!("{{{}}}", items.iter().map(quote).collect::<Vec<_>>().join(","));
            let expected = items.into_iter().map(|it| Datum::Text(it.into())).collect();
            prop_assert_eq!(of(&texts(), &text), Some(Datum::Array(expected)));
        }

        #[test]
        fn no_text_panics(text in r#"([{}\[\]()"\\,:/ 01é]|=>|NULL|01000020){0,12}"#) {
            use LogicalType as T;
            let is_map = T::Pairs { is_map: true };
            let vector = T::Vector { is_double: true };
            for kind in [texts(), is_map, T::Point, vector, T::SparseVector] {
                drop(of(&kind, &text));
            }
            drop(geometry(&text));
        }
    }
}
