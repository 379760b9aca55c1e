//! The template of the path that is appended to the URL for each record. No I/O.

use highwater_cdc::decode::Image;
use highwater_net::http::percent_encode;
use reqwest::Url;

const MAX_PATH_BYTES: usize = 4096;

/// A literal text or a placeholder of a path template.
enum TemplatePiece {
    Text(String),
    Topic,
    Schema,
    Table,
    Key,
    KeyColumn(String),
}

/// A path such as `/{table}/{key}`.
pub(crate) struct PathTemplate(Vec<TemplatePiece>);

/// One record's values for the placeholders.
pub(crate) struct PathValues<'a> {
    pub(crate) topic: &'a str,
    /// The parts of the table's qualified name.
    pub(crate) table: Vec<String>,
    pub(crate) key: Option<Image<'a>>,
}

impl PathTemplate {
    pub(crate) fn parse(template: &str) -> Result<Self, &'static str> {
        const FORM: &str = "must be a path of letters, digits, -._~:@=,/ and the placeholders \
                            {topic}, {schema}, {table}, {key} and {key.COLUMN}";
        let literal = |text: &str| {
            let is_plain = text
                .chars()
                .all(|letter| letter.is_ascii_alphanumeric() || "-._~:@=,/".contains(letter));
            is_plain.then(|| TemplatePiece::Text(text.to_owned())).ok_or(FORM)
        };
        if has_dot_segment(template) {
            return Err("must not have the segments . and ..");
        }

        let mut pieces = Vec::new();
        let mut rest = template.trim_start_matches('/');
        while let Some((text, opened)) = rest.split_once('{') {
            let (name, after) = opened.split_once('}').ok_or(FORM)?;
            let placeholder = match name {
                "topic" => TemplatePiece::Topic,
                "schema" => TemplatePiece::Schema,
                "table" => TemplatePiece::Table,
                "key" => TemplatePiece::Key,
                _ => TemplatePiece::KeyColumn(name.strip_prefix("key.").ok_or(FORM)?.to_owned()),
            };
            pieces.extend([literal(text)?, placeholder]);
            rest = after;
        }
        pieces.push(literal(rest)?);
        Ok(Self(pieces))
    }

    pub(crate) fn uses_key(&self) -> bool {
        self.0.iter().any(|piece| matches!(piece, TemplatePiece::Key | TemplatePiece::KeyColumn(_)))
    }

    pub(crate) fn uses_column(&self, key_column: &str) -> bool {
        self.0.iter().any(|piece| match piece {
            TemplatePiece::KeyColumn(name) => name == key_column,
            other => matches!(other, TemplatePiece::Key),
        })
    }

    /// Returns true if the path has every column of a row's key, and so addresses no other row.
    pub(crate) fn has_whole_key(&self, key_columns: &[&str]) -> bool {
        self.uses_key() && key_columns.iter().all(|column| self.uses_column(column))
    }

    /// Appends the path to `base`. The error continues a sentence about the record, and quotes no value.
    pub(crate) fn url(&self, base: &Url, values: &PathValues<'_>) -> Result<Url, String> {
        let path = self.0.iter().map(|piece| piece.fill(values)).collect::<Option<String>>();
        let path =
            path.ok_or("lacks a table or key value for the URL's path, or has an empty one")?;
        if has_dot_segment(&path) || path.len() > MAX_PATH_BYTES {
            return Err(format!(
                "has a path with the segment . or .., or of more than {MAX_PATH_BYTES} bytes"
            ));
        }
        let mut url = base.clone();
        url.set_path(&format!("{}/{path}", base.path().trim_end_matches('/')));
        Ok(url)
    }
}

fn has_dot_segment(path: &str) -> bool {
    path.split('/').any(|segment| matches!(segment, "." | ".."))
}

impl TemplatePiece {
    fn fill(&self, PathValues { topic, table, key }: &PathValues<'_>) -> Option<String> {
        // A string is used without its quotes, any other value as its JSON text, and null not at all.
        let value = |json: &str| match serde_json::from_str::<Option<String>>(json) {
            Ok(text) => text.as_deref().map(percent_encode),
            Err(_) => Some(percent_encode(json)),
        };
        let filled = match self {
            Self::Text(text) => return Some(text.clone()),
            Self::Topic => percent_encode(topic),
            Self::Schema => percent_encode(table.iter().nth_back(1)?),
            Self::Table => percent_encode(table.last()?),
            Self::Key => {
                let values = key.as_ref()?.0.iter().map(|(_, json)| value(json));
                values.collect::<Option<Vec<_>>>()?.join(",")
            }
            Self::KeyColumn(name) => value(key.as_ref()?.value(name)?)?,
        };
        // An empty key would address the whole collection.
        (!filled.is_empty()).then_some(filled)
    }
}

#[cfg(test)]
mod tests {
    use percent_encoding::percent_decode_str;
    use proptest::prelude::*;

    use super::*;

    fn url(template: &PathTemplate, key: &str) -> Option<Url> {
        let key = serde_json::json!({ "id": key }).to_string();
        let values = PathValues {
            topic: "t",
            table: vec!["a b".into()],
            key: serde_json::from_str(&key).ok(),
        };
        template.url(&Url::parse("http://127.0.0.1/hooks/?a=1").unwrap(), &values).ok()
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(500))]

        #[test]
        fn a_key_is_exactly_one_segment(key in r"\.{0,3}|[./\\%2e?#; \té]{0,6}") {
            let url = url(&PathTemplate::parse("/{table}/{key}").unwrap(), &key);
            prop_assert_eq!(url.is_none(), ["", ".", ".."].contains(&&*key));
            if let Some(url) = url {
                let segments = url.path_segments().unwrap().map(percent_decode_str);
                let segments: Vec<_> = segments.map(|text| text.decode_utf8_lossy()).collect();
                prop_assert_eq!(segments, ["hooks", "a b", &key]);
                prop_assert_eq!((url.query(), url.fragment()), (Some("a=1"), None));
            }
        }

        #[test]
        fn no_template_leaves_the_base(template in r"(\{key\}|\{key\.id\}|%2e|[{}/.\\é?]){0,6}", key in r"[./]{0,2}") {
            let url = PathTemplate::parse(&template).ok().and_then(|template| url(&template, &key));
            prop_assert!(url.is_none_or(|url| url.path().starts_with("/hooks/")));
        }
    }
}
