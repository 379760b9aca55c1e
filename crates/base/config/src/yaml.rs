//! Parses YAML, and so also JSON, into a tree whose nodes have line numbers.
//!
//! Values keep their text, so the password `007` does not become 7. No error quotes a value.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, ScanError};

const MAX_DEPTH: usize = 16;
/// The size of the tree with its aliases expanded, in which a node counts as [`NODE_BYTES`].
const MAX_EXPANDED_BYTES: usize = 8 << 20;
const NODE_BYTES: usize = 64;

const QUOTE_SUGGESTION: &str = "put the value in single quotes";

/// The reason that a text cannot be read.
#[derive(Debug)]
pub struct YamlError {
    /// The number of the line, counted from 1.
    pub line: usize,
    /// The mistake in that line.
    pub cause: String,
    /// The change that fixes it.
    pub suggestion: &'static str,
}

impl YamlError {
    fn new(line: usize, cause: impl Into<String>, suggestion: &'static str) -> Self {
        Self { line, cause: cause.into(), suggestion }
    }
}

/// A value with its place in the text.
#[derive(Clone)]
pub struct YamlNode {
    /// The number of the line, counted from 1.
    pub line: usize,
    /// The value.
    pub content: YamlContent,
}

/// A value, with its aliases expanded.
#[derive(Clone)]
pub enum YamlContent {
    /// `null`, `~` or no value.
    Null,
    /// Any other scalar.
    Text {
        /// The text, without quotes and escapes.
        text: String,
        /// True if it has no quotes. Only such a scalar can be a number or a boolean.
        is_plain: bool,
        /// True if it follows an anchor, which may be the first word of a password such as `&a b`.
        has_anchor: bool,
    },
    /// A sequence.
    List(Vec<YamlNode>),
    /// The members in their order, including repeated ones. Each node has the line of its key.
    Map(Vec<(String, YamlNode)>),
}

impl YamlNode {
    /// Converts the node to JSON, with YAML's numbers and booleans.
    pub fn into_json(self) -> Value {
        match self.content {
            YamlContent::Null => Value::Null,
            YamlContent::Text { text, is_plain, .. } => {
                let typed = serde_json::from_str::<Value>(&text.to_lowercase()).ok();
                let typed = typed.filter(|it| is_plain && (it.is_number() || it.is_boolean()));
                typed.unwrap_or(Value::String(text))
            }
            YamlContent::List(items) => items.into_iter().map(Self::into_json).collect(),
            YamlContent::Map(members) => {
                members.into_iter().map(|(key, node)| (key, node.into_json())).collect()
            }
        }
    }
}

/// Returns the documents of a text, except the empty ones.
///
/// In `{password: a,b}`, the comma makes `b` a key without a value. That is an error, unless the key
/// is one of `bare_keys`.
///
/// # Errors
/// If the text is not YAML, has a tag, or is too deep or too large with its aliases expanded.
pub fn documents(text: &str, bare_keys: &[&str]) -> Result<Vec<YamlNode>, YamlError> {
    let text = &normalize_whitespace(text);
    let mut events = Vec::new();
    for parsed in Parser::new_from_str(text) {
        let (event, span) = parsed.map_err(|error| syntax_error(text, &error))?;
        if event.is_node() || matches!(event, Event::MappingEnd { .. } | Event::SequenceEnd { .. })
        {
            events.push((event.into_owned(), span.start.line()));
        }
    }

    let mut reader =
        NodeReader { events: events.into_iter(), bare_keys, anchors: HashMap::new(), bytes: 0 };
    let mut documents = Vec::new();
    while let Some(node) = reader.node(0)? {
        if !matches!(node.content, YamlContent::Null) {
            documents.push(node);
        }
    }

    Ok(documents)
}

/// Removes a byte order mark, and replaces the no-break spaces with which a web page indents.
fn normalize_whitespace(text: &str) -> String {
    let line = |line: &str| {
        let content = line.trim_start_matches([' ', '\u{a0}']);
        " ".repeat(line[..line.len() - content.len()].chars().count()) + content
    };
    text.trim_start_matches('\u{feff}').split_inclusive('\n').map(line).collect()
}

fn syntax_error(text: &str, error: &ScanError) -> YamlError {
    let line = error.marker().line().min(text.lines().count().max(1));
    let source = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();

    // After a value without quotes, the parser reports a tab at the line of that value.
    let has_tab = |line_text: &str| line_text.trim_start_matches(' ').starts_with('\t');
    if let Some(later) = text.lines().skip(line.saturating_sub(1)).take(2).position(has_tab) {
        let cause = "the line is indented with a tab";
        return YamlError::new(line + later, cause, "indent with spaces, not with tabs");
    }

    let suggestion = if source.contains("${") {
        "inside braces or brackets, put a reference in quotes, as in \"${env:NAME}\""
    } else if source.contains('\\') {
        "put a value with a backslash in single quotes"
    } else {
        "check the indentation, quotes and brackets; a value with special characters such as * needs quotes"
    };

    // The parser names an unknown alias, which may be a password that begins with an asterisk.
    let cause =
        if source.contains('*') { "the line is not valid YAML".into() } else { error.info() };
    YamlError::new(line, cause.to_string(), suggestion)
}

/// Returns true if the last member is on `line`, and has a value without quotes.
fn ends_with_plain_text(members: &[(String, YamlNode)], line: usize) -> bool {
    members.last().is_some_and(|(_, node)| {
        node.line == line && matches!(node.content, YamlContent::Text { is_plain: true, .. })
    })
}

struct NodeReader<'a> {
    bare_keys: &'a [&'a str],
    events: std::vec::IntoIter<(Event<'static>, usize)>,
    /// The anchored nodes with their sizes.
    anchors: HashMap<usize, (YamlNode, usize)>,
    bytes: usize,
}

impl NodeReader<'_> {
    /// Reads a node. Returns `None` at the end of a collection or of the file.
    fn node(&mut self, depth: usize) -> Result<Option<YamlNode>, YamlError> {
        let Some((event, line)) = self.events.next().filter(|(event, _)| event.is_node()) else {
            return Ok(None);
        };

        if depth > MAX_DEPTH {
            let cause = format!("the value is nested more than {MAX_DEPTH} levels deep");
            return Err(YamlError::new(line, cause, "remove the extra levels"));
        } else if event.tag().is_some() {
            return Err(YamlError::new(
                line,
                "YAML reads a value that begins with ! as a tag",
                QUOTE_SUGGESTION,
            ));
        }

        let before = self.bytes;
        self.grow(NODE_BYTES + event.scalar().map_or(0, |(text, _)| text.len()), line)?;
        let content = match &event {
            Event::MappingStart { .. } => self.mapping(depth)?,
            Event::SequenceStart { .. } => {
                let mut items = Vec::new();
                while let Some(item) = self.node(depth + 1)? {
                    items.push(item);
                }
                YamlContent::List(items)
            }
            _ => match event.scalar() {
                Some((text, style)) => scalar(text, style, event.anchor_id().is_some()),
                None => self.alias(event.alias_id(), line)?,
            },
        };

        let node = YamlNode { line, content };
        if let Some(anchor) = event.anchor_id() {
            // The copy that is kept for aliases counts towards the limit too.
            let size = self.bytes - before;
            self.grow(size, line)?;
            self.anchors.insert(anchor, (node.clone(), size));
        }
        Ok(Some(node))
    }

    fn grow(&mut self, bytes: usize, line: usize) -> Result<(), YamlError> {
        self.bytes += bytes;
        if self.bytes > MAX_EXPANDED_BYTES {
            let cause = "the file has too many values, or repeats them too often with aliases";
            return Err(YamlError::new(line, cause, "remove some values or aliases"));
        }
        Ok(())
    }

    fn alias(&mut self, anchor: Option<usize>, line: usize) -> Result<YamlContent, YamlError> {
        let (node, size) =
            anchor.and_then(|id| self.anchors.get(&id).cloned()).ok_or_else(|| {
                YamlError::new(
                    line,
                    "YAML reads a value that begins with * as an alias",
                    QUOTE_SUGGESTION,
                )
            })?;
        self.grow(size, line).map(|()| node.content)
    }

    fn mapping(&mut self, depth: usize) -> Result<YamlContent, YamlError> {
        let mut members = Vec::new();
        let mut merged = Vec::new();
        while let Some(YamlNode { line, content }) = self.node(depth + 1)? {
            let YamlContent::Text { text: key, .. } = content else {
                return Err(YamlError::new(line, "a key must be a word", "write KEY: VALUE"));
            };

            let next = self.events.as_slice().first().and_then(|(event, _)| event.scalar());
            let may_be_null = self.bare_keys.contains(&key.as_str())
                || next.is_some_and(|(text, _)| text.eq_ignore_ascii_case("null"));
            match (key.as_str(), self.node(depth + 1)?.map_or(YamlContent::Null, |it| it.content)) {
                ("<<", YamlContent::Map(shared)) => merged.extend(shared),
                // The key may be the rest of a password, so it is not shown.
                (_, YamlContent::Null) if !may_be_null && ends_with_plain_text(&members, line) => {
                    let cause = "a comma ends a value, or a key has none";
                    return Err(YamlError::new(line, cause, QUOTE_SUGGESTION));
                }
                (_, content) => members.push((key, YamlNode { line, content })),
            }
        }

        // The mapping's own keys take precedence over those that `<<` has merged.
        let mut keys: HashSet<String> = members.iter().map(|(key, _)| key.clone()).collect();
        members.extend(merged.into_iter().filter(|(key, _)| keys.insert(key.clone())));
        Ok(YamlContent::Map(members))
    }
}

fn scalar(text: &str, style: ScalarStyle, has_anchor: bool) -> YamlContent {
    let is_plain = matches!(style, ScalarStyle::Plain { .. });
    match style {
        _ if is_plain && matches!(text, "" | "~" | "null" | "Null" | "NULL") => YamlContent::Null,
        ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. } => {
            YamlContent::Text { text: text.trim_end().to_owned(), is_plain, has_anchor }
        }
        _ => YamlContent::Text { text: text.to_owned(), is_plain, has_anchor },
    }
}
