//! Encoding of the connector's internal records. They are schemaless JSON, are written to
//! single-partition topics, and belong to no source transaction.

use bytes::Bytes;
use highwater_connector::Json;

/// Maximum length of a string in an internal record, in characters.
const LONGEST_TEXT: usize = 2_000;

/// Builder of a JSON object that omits members without a value.
#[derive(Debug, Default)]
pub(crate) struct Object {
    json: Json,
    has_members: bool,
}

impl Object {
    fn name(&mut self, name: &str) -> &mut Json {
        self.json.raw(if std::mem::replace(&mut self.has_members, true) { "," } else { "{" });
        self.json.string(name);
        self.json.raw(":");
        &mut self.json
    }

    /// Adds a string member, truncated to [`LONGEST_TEXT`].
    pub(crate) fn text(mut self, name: &str, text: &str) -> Self {
        self.name(name).string(truncate_text(text));
        self
    }

    /// Adds a string member if `text` is `Some`.
    pub(crate) fn optional(self, name: &str, text: Option<&str>) -> Self {
        match text {
            Some(text) => self.text(name, text),
            None => self,
        }
    }

    /// Adds a number member. The value must fit in 53 bits.
    pub(crate) fn number(mut self, name: &str, number: i64) -> Self {
        self.name(name).int(i128::from(number));
        self
    }

    /// Adds a member whose value is already JSON.
    pub(crate) fn json(mut self, name: &str, json: &[u8]) -> Self {
        let json = String::from_utf8_lossy(json);
        self.name(name).raw(&json);
        self
    }

    pub(crate) fn close(mut self) -> Bytes {
        self.json.raw(if self.has_members { "}" } else { "{}" });
        self.json.finish()
    }
}

/// Truncates text to [`LONGEST_TEXT`] characters.
pub(super) fn truncate_text(text: &str) -> &str {
    text.char_indices().nth(LONGEST_TEXT).map_or(text, |(end, _)| text.get(..end).unwrap_or(text))
}

/// Returns the key for records that concern the whole connector.
pub(crate) fn server_key(server: &str) -> Bytes {
    Object::default().text("server", server).close()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_is_valid_json_with_truncated_strings() {
        let long = "ä".repeat(LONGEST_TEXT + 1);
        let object = Object::default()
            .text("long", &long)
            .optional("absent", None)
            .optional("quoted \" name", Some("a\nb"))
            .number("n", -1)
            .json("inner", &Object::default().close());
        let json: serde_json::Value = serde_json::from_slice(&object.close()).unwrap();
        let expected = serde_json::json!({
            "long": "ä".repeat(LONGEST_TEXT), "quoted \" name": "a\nb", "n": -1, "inner": {},
        });
        assert_eq!(json, expected);
    }
}
