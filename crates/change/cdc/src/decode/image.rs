//! Splits a row image into columns without parsing their values.

use std::borrow::Cow;
use std::fmt;

use highwater_connector::JsonScanner;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// The columns of a row image in order: each name with its value's JSON text.
pub struct Image<'a>(pub Vec<(Cow<'a, str>, &'a str)>);

impl<'a> Image<'a> {
    /// Splits an image. Returns `None` if it is not a JSON object.
    pub fn parse(image: &'a RawValue) -> Option<Self> {
        Self::compact(image.get()).or_else(|| serde_json::from_str(image.get()).ok())
    }

    /// Splits an image in the layout that Highwater writes: no white space, and no escape in a name.
    fn compact(text: &'a str) -> Option<Self> {
        let mut input = JsonScanner(text);
        let mut columns = Vec::with_capacity(16);
        input.object(|input, name| {
            let start = input.0;
            if input.text().is_none() && input.expect("null").is_none() {
                input.literal()?;
            }
            columns.push((name.into(), &start[..start.len() - input.0.len()]));
            Some(())
        })?;
        input.0.is_empty().then_some(Self(columns))
    }

    /// Returns the JSON text of a column's value.
    #[inline]
    pub fn value(&self, column: &str) -> Option<&'a str> {
        self.0.iter().find(|(name, _)| name == column).map(|(_, value)| *value)
    }
}

impl<'de> Deserialize<'de> for Image<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ImageVisitor)
    }
}

struct ImageVisitor;

impl<'de> Visitor<'de> for ImageVisitor {
    type Value = Image<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object of columns")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut columns = Vec::new();
        while let Some((Name(name), value)) = map.next_entry::<Name<'de>, &'de RawValue>()? {
            columns.push((name, value.get()));
        }
        Ok(Image(columns))
    }
}

/// A column or table name, which borrows from the JSON input unless it contains an escape sequence.
#[derive(Deserialize)]
pub(super) struct Name<'a>(#[serde(borrow)] pub(super) Cow<'a, str>);

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ROW: &str = r#"{"id":-1.5e3,"a":"x\"y","b":null,"é":"z","c":[true,{"d":1}],"e":false}"#;

    #[test]
    fn a_usual_image_needs_no_parser() {
        let image = Image::compact(ROW).unwrap();
        assert_eq!(image.0, serde_json::from_str::<Image<'_>>(ROW).unwrap().0);
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(4096))]

        #[test]
        fn the_compact_reader_never_disagrees_with_the_parser(
            at in 0..ROW.len(),
            removed in 0..4_usize,
            inserted in r#"[-0-9e.,:" {}\\\n]{0,2}|null"#,
        ) {
            let range = ROW.floor_char_boundary(at)..ROW.floor_char_boundary(at + removed);
            let mut text = ROW.to_owned();
            text.replace_range(range, &inserted);
            if let Some(image) = Image::compact(&text) {
                let parsed = serde_json::from_str::<Image<'_>>(&text).ok();
                prop_assert_eq!(Some(image.0), parsed.map(|it| it.0));
            }
        }
    }
}
