//! Splits a row image into columns without parsing their values.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// The columns of a row image in order: each name with its value's JSON text.
pub struct Image<'a>(pub Vec<(Cow<'a, str>, &'a str)>);

impl<'a> Image<'a> {
    /// Splits an image. Returns `None` if it is not a JSON object.
    pub fn parse(image: &'a RawValue) -> Option<Self> {
        serde_json::from_str(image.get()).ok()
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
