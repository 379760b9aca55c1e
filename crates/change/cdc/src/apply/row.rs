//! Reads row images, in which each value is the text that the source database prints.

use std::borrow::Cow;
use std::fmt::Write;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_connector::{ColumnStates, Dialect, JsonScanner};
use serde_json::value::RawValue;

/// One value of a row, with owned or borrowed text.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub enum Cell<T> {
    /// The record lacks the value, so the target row keeps the one that it has.
    #[default]
    Missing,
    /// SQL NULL.
    Null,
    /// The source's text.
    Text(T),
}

impl<T> Cell<T> {
    /// Reads the next value of a row image. Returns `None` if it is not valid JSON. A string with an
    /// escape sequence is assembled in a `Buffer`.
    #[inline]
    pub fn read<'a, Buffer: Default + Write>(input: &mut JsonScanner<'a>) -> Option<Self>
    where
        T: From<&'a str> + From<Buffer>,
    {
        match input.0.as_bytes().first()? {
            b'"' => input.string::<T, Buffer>().map(Self::Text),
            b'n' => input.expect("null").map(|()| Self::Null),
            _ => input.literal().map(|json| Self::Text(json.into())),
        }
    }

    /// Returns true if the record lacks the value.
    pub const fn is_missing(&self) -> bool {
        matches!(self, Self::Missing)
    }
}

impl<T: AsRef<str>> Cell<T> {
    /// Returns the text, unless the value is NULL or missing.
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text.as_ref()),
            _ => None,
        }
    }
}

impl Cell<Cow<'_, str>> {
    /// Copies borrowed text.
    pub fn into_owned(self) -> Cell<String> {
        match self {
            Self::Missing => Cell::Missing,
            Self::Null => Cell::Null,
            Self::Text(text) => Cell::Text(text.into_owned()),
        }
    }
}

/// The error for a row image that cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("a row image is not a JSON object of valid text")]
pub struct InvalidImage;

type Member<'a> = (Cow<'a, str>, Cell<Cow<'a, str>>);

/// An iterator over the column names and values of a row image. It copies only text that has an
/// escape sequence, and relies on [`RawValue`] to have validated the syntax.
pub struct Members<'a> {
    input: JsonScanner<'a>,
}

impl<'a> Members<'a> {
    /// Starts at the image's first column.
    pub fn of(image: &'a RawValue) -> Self {
        Self { input: JsonScanner(image.get()) }
    }

    #[inline]
    fn skip(&mut self, token: &str) -> Option<()> {
        self.input.0 = self.input.0.trim_ascii_start().strip_prefix(token)?.trim_ascii_start();
        Some(())
    }

    #[inline]
    fn member(&mut self) -> Option<Member<'a>> {
        let name = self.input.string::<_, String>()?;
        self.skip(":")?;
        Some((name, Cell::read::<String>(&mut self.input)?))
    }
}

impl<'a> Iterator for Members<'a> {
    type Item = Result<Member<'a>, InvalidImage>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let separator = self.skip(",").or_else(|| self.skip("{"));
        if self.input.0.is_empty() || self.skip("}").is_some() {
            return None;
        }
        let member = separator.and_then(|()| self.member());
        // End the iteration after the first error.
        if member.is_none() {
            self.input.0 = "";
        }
        Some(member.ok_or(InvalidImage))
    }
}

/// The old and the new row of a change, with one cell for each column.
pub struct Images<'a, T> {
    /// The old row.
    pub before: Option<&'a mut [Cell<T>]>,
    /// The new row.
    pub after: Option<&'a mut [Cell<T>]>,
}

impl<T: AsRef<str>> Images<'_, T> {
    /// Replaces the values that the `hw.states` header lists with [`Cell::Missing`].
    ///
    /// The header does not say whether the old or the new row lacks the value. It lists the column
    /// twice if both rows lack the value.
    pub fn remove_placeholders(
        mut self,
        names: &[String],
        states: &ColumnStates,
        placeholder: &str,
    ) {
        let hex = format!("\\x{}", base16ct::lower::encode_string(placeholder.as_bytes()));
        let is_placeholder =
            |cell: &Cell<T>| cell.text().is_some_and(|text| text == placeholder || text == hex);
        let count = |names: &[String], name| names.iter().filter(|listed| *listed == name).count();

        for (at, name) in names.iter().enumerate() {
            let unavailable = count(&states.unavailable, name);
            let times_listed = unavailable + count(&states.unchanged, name);
            let before =
                self.before.as_mut().map(|row| &mut row[at]).filter(|cell| !cell.is_missing());
            let after = self.after.as_mut().map(|row| &mut row[at]);

            let missing_cells = match (times_listed, before, after) {
                (0, ..) => continue,
                (1, Some(before), Some(after)) => {
                    // Only one of the two rows lacks the value. It is the new row if that has the placeholder.
                    let is_missing_in_old_row =
                        !is_placeholder(after) && (unavailable > 0 || is_placeholder(before));
                    [Some(if is_missing_in_old_row { before } else { after }), None]
                }
                (_, before, after) => [before, after],
            };
            missing_cells.into_iter().flatten().for_each(|cell| *cell = Cell::Missing);
        }
    }
}

/// Gives each image the key values that only the other one has, such as a large key that did not
/// change. Returns true if the keys then differ.
pub fn join_keys<T: Clone + PartialEq>(
    key: &[usize],
    before: &mut [Cell<T>],
    after: &mut [Cell<T>],
) -> bool {
    for at in key {
        match (&mut before[*at], &mut after[*at]) {
            (old, new @ Cell::Missing) => new.clone_from(old),
            (old @ (Cell::Missing | Cell::Null), new) => old.clone_from(new),
            _ => {}
        }
    }
    key.iter().any(|at| before[*at] != after[*at])
}

/// Decodes the value of a binary column: base64 from Oracle, and `\x00ff` from other databases.
pub fn decode_binary(source: Option<Dialect>, text: &str) -> Option<Vec<u8>> {
    match source {
        Some(Dialect::Oracle) => STANDARD.decode(text).ok(),
        _ => base16ct::mixed::decode_vec(text.strip_prefix("\\x")?).ok(),
    }
}

/// Returns the key of a row as `id=7`, for messages and history rows.
pub fn key_text<T: AsRef<str>>(names: &[String], key: &[usize], row: &[Cell<T>]) -> String {
    let pair = |at: &usize| format!("{}={}", names[*at], row[*at].text().unwrap_or("NULL"));
    key.iter().map(pair).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn read(json: &str) -> Result<Vec<Member<'_>>, InvalidImage> {
        Members::of(serde_json::from_str(json).unwrap()).collect()
    }

    #[test]
    fn only_an_object_is_an_image() {
        for json in ["[]", "[{}]", "1", r#""a""#, r#"{"a":"\ud800"}"#] {
            assert!(read(json).is_err(), "{json}");
        }
        assert_eq!(read(r#"{"a":[1,{"b":"}"}]}"#).unwrap()[0].1.text(), Some(r#"[1,{"b":"}"}]"#));
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(2_000))]

        #[test]
        fn a_cell_is_valid_exactly_if_serde_reads_it(json in prop_oneof![
            r#""([aé😀"\n]|\\["\\/bfnrtx]|\\u(00e9|\+0e9|001|d83d|DE00|D83D\\ude00)){0,4}""#,
            r"-?[01]{0,3}(\.[01]{0,2})?([eE][-+]?[01]{0,2})?",
            r"true?|false?|null?|\[1?,?\]",
        ]) {
            let expected = serde_json::from_str(&json).ok().map(|value| match value {
                Value::Null => Cell::Null,
                Value::String(text) => Cell::Text(text),
                _ => Cell::Text(json.clone()),
            });
            let mut input = JsonScanner(&json);
            let cell = Cell::<String>::read::<String>(&mut input);
            prop_assert_eq!(cell.filter(|_| input.0.is_empty()), expected);
        }

        #[test]
        fn members_are_those_that_serde_wrote(row in prop::collection::btree_map(".*", prop_oneof![
            any::<Option<String>>().prop_map(|text| json!(text)),
            any::<f64>().prop_map(|number| json!(number)),
            any::<bool>().prop_map(|flag| json!(flag)),
        ], 0..5)) {
            let cell = |value: &Value| match value {
                Value::Null => Cell::Null,
                Value::String(text) => Cell::Text(Cow::from(text.clone())),
                other => Cell::Text(Cow::from(other.to_string())),
            };
            let expected: Vec<_> = row.iter().map(|(name, value)| (Cow::from(name), cell(value))).collect();
            for json in [serde_json::to_string(&row)?, serde_json::to_string_pretty(&row)?] {
                prop_assert_eq!(&read(&json)?, &expected);
            }
        }
    }
}
