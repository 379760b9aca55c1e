//! Reads the members of a pipeline file from its tree.

use std::collections::BTreeMap;

use highwater_connector::{nearest, url_passwords};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::SchemaLevel;
use serde_json::{Map, Value};

use super::store_keys::INVALIDATE;
use super::tree::{self, YamlContent, YamlNode};
use super::{
    DestinationSpec, Mistake, PartSpec, PipelineSpec, Selection, Text, WrittenBatch, WrittenEvents,
    WrittenShape, acknowledge, place,
};

pub(super) const PIPELINE_KEYS: &[&str] =
    &["$schema", "name", "source", "destinations", "acknowledge"];
pub(super) const SOURCE_KEYS: &[&str] =
    &["url", "password", "tables", "exclude_tables", "exclude_columns", "columns", "settings"];
/// The keys that a destination has besides those of a source.
pub(super) const DESTINATION_KEYS: &[&str] = &[
    "name",
    "schema",
    "overwrite",
    "audit",
    "mode",
    "secret",
    "batch",
    KEEP,
    "stream",
    "new",
    "reviewed",
    "other_keys",
    "where",
    "mask",
    "mask_key",
    "rename",
    "topics",
    "keys",
    "expire",
    "indexes",
    "documents",
    "format",
    "when",
    "outbox",
    "message_key",
];

/// The member that stands for a sink's setting, or a stream's attribute, of the same name.
pub(super) const KEEP: &str = "keep";
pub(super) const KEEP_CHOICES: &[&str] = &["auto", "always", "retention"];

/// Words that people write for a key.
const SYNONYMS: &[(&str, &str)] = &[
    ("sinks", "destinations"),
    ("targets", "destinations"),
    ("uri", "url"),
    ("include_tables", "tables"),
    ("config", "settings"),
    ("options", "settings"),
    ("filter", "where"),
    ("row_filter", "where"),
    ("include_columns", "columns"),
    ("index", "indexes"),
    ("ttl", "expire"),
];

pub(super) const MAX_DESTINATIONS: usize = 100;
const MAX_LIST_ENTRIES: usize = 10_000;
const MAX_SHOWN_KEY: usize = 60;

type Result<T> = std::result::Result<T, Mistake>;

/// Returns a key for a message. A key with other characters may be a misplaced URL or password.
pub(super) fn shown(key: &str) -> &str {
    let end =
        key.find(|it: char| !it.is_alphanumeric() && !"_-.$".contains(it)).unwrap_or(key.len());
    &key[..key.floor_char_boundary(end.min(MAX_SHOWN_KEY))]
}

/// The members of a mapping that have not been read yet.
pub(super) struct UnreadMembers(BTreeMap<String, YamlNode>);

impl UnreadMembers {
    pub(super) fn of(node: YamlNode, subject: &str, known: &[&str]) -> Result<Self> {
        let members = mapping(node, subject)?;
        match members.iter().find(|(key, _)| !known.contains(&key.as_str())) {
            Some((key, node)) => Err(unknown_key(key, node.line, subject, known)),
            None => Ok(Self(members.into_iter().collect())),
        }
    }

    pub(super) fn take(&mut self, key: &str) -> Option<YamlNode> {
        self.0.remove(key)
    }

    fn text(&mut self, key: &str) -> Result<Option<Text>> {
        self.0.remove(key).map(|node| text(node, key)).transpose()
    }

    /// Reads a value that has no blanks around it, unlike a password.
    pub(super) fn word(&mut self, key: &str) -> Result<Option<Text>> {
        Ok(self.text(key)?.map(|it| Text { value: it.value.trim().to_owned(), line: it.line }))
    }

    fn choice(&mut self, key: &str, choices: &[&str]) -> Result<Option<Text>> {
        let Some(Text { value, line }) = self.word(key)? else { return Ok(None) };
        let value = value.to_lowercase();
        if choices.contains(&value.as_str()) {
            return Ok(Some(Text { value, line }));
        }

        let intended = nearest(&value, choices.iter().copied()).map(str::to_owned);
        let suggestion =
            format!("write {key}: {}", intended.unwrap_or_else(|| choices.join(" or ")));
        Err(Mistake::new(line, format!("{key} has an unknown value"), suggestion))
    }

    fn flag(&mut self, key: &str) -> Result<Option<bool>> {
        let Some(Text { value, line }) = self.word(key)? else { return Ok(None) };
        match value.to_lowercase().as_str() {
            "true" | "yes" | "on" => Ok(Some(true)),
            "false" | "no" | "off" => Ok(Some(false)),
            _ => Err(Mistake::new(
                line,
                format!("{key} has an unknown value"),
                "write true or false",
            )),
        }
    }

    /// Reads a list of names, or one text with commas.
    pub(super) fn names(&mut self, key: &str) -> Result<Vec<Text>> {
        let Some(YamlNode { line, content }) = self.0.remove(key) else { return Ok(Vec::new()) };
        let items = match content {
            YamlContent::Null => Vec::new(),
            YamlContent::List(items) => items,
            content => vec![YamlNode { line, content }],
        };

        let mut names = Vec::new();
        for item in items {
            let Text { value, line } = text(item, &format!("an entry of {key}"))?;
            let parts = value.split(',').map(str::trim).filter(|name| !name.is_empty());
            names.extend(parts.map(|name| Text { value: name.to_owned(), line }));
        }

        if names.len() > MAX_LIST_ENTRIES {
            let cause = format!("{key} has more than {MAX_LIST_ENTRIES} entries");
            return Err(Mistake::new(line, cause, "name several at once with *"));
        } else if names.is_empty() && key == "tables" {
            // A list whose entries are commented out must not select everything.
            let suggestion = "name a table, or remove the key to select all tables";
            return Err(Mistake::new(line, "tables is empty", suggestion));
        }
        Ok(names)
    }
}

fn unknown_key(key: &str, line: usize, subject: &str, known: &[&str]) -> Mistake {
    let synonym =
        SYNONYMS.iter().find(|(word, known_key)| *word == key && known.contains(known_key));
    let intended =
        synonym.map(|(_, known_key)| *known_key).or_else(|| nearest(key, known.iter().copied()));
    let suggestion = match intended {
        _ if known == SOURCE_KEYS
            && ["where", "mask", "mask_key", "rename", "new", "reviewed", "other_keys"]
                .contains(&key) =>
        {
            format!("move {key} below a destination")
        }
        Some(intended) => format!("did you mean {intended}?"),
        None if key.contains(':') => "write a space after the key's colon".to_owned(),
        None if key.contains('.') && known.contains(&"settings") => {
            "move a connector's setting below settings:".to_owned()
        }
        None => {
            let known: Vec<_> = known.iter().copied().filter(|key| *key != "$schema").collect();
            format!("check the indentation, or use one of {}", known.join(", "))
        }
    };
    Mistake::new(line, format!("{subject} has no key {}", shown(key)), suggestion)
}

pub(super) fn mapping(node: YamlNode, subject: &str) -> Result<Vec<(String, YamlNode)>> {
    match node.content {
        YamlContent::Map(members) => Ok(members),
        YamlContent::Null => Ok(Vec::new()),
        _ => Err(Mistake::new(
            node.line,
            format!("{subject} must have keys with values"),
            "write indented lines of the form KEY: VALUE, with a space after the colon",
        )),
    }
}

pub(super) fn text(YamlNode { line, content }: YamlNode, subject: &str) -> Result<Text> {
    match content {
        YamlContent::Text { text, is_plain: true, .. } if text.starts_with(['“', '‘', '„']) => {
            Err(Mistake::new(line, format!("{subject} has typographic quotes"), "use \" or '"))
        }
        YamlContent::Text { text, .. } => Ok(Text { value: text, line }),
        YamlContent::Null => Err(Mistake::new(
            line,
            format!("{subject} has no value"),
            "add the value or remove the key; a value that begins with # or & needs quotes",
        )),
        _ => Err(Mistake::new(
            line,
            format!("{subject} must be one value"),
            "put a value with brackets, braces or a colon in quotes",
        )),
    }
}

pub(super) fn pipeline(root: YamlNode) -> Result<PipelineSpec> {
    let line = root.line;
    let mut members = UnreadMembers::of(root, "a pipeline", PIPELINE_KEYS)?;

    let name = members.word("name")?.filter(|name| !name.value.is_empty());
    let name = name.ok_or_else(|| missing_member(line, "name", "shop"))?;

    let source = members.0.remove("source");
    let source = source
        .ok_or_else(|| missing_member(line, "source", "{url: postgres://USER@HOST/DATABASE}"))?;
    let source = part(
        source.line,
        "the source",
        &mut UnreadMembers::of(source, "the source", SOURCE_KEYS)?,
    )?;
    if source.url.is_none() && !source.settings.contains_key("connector.class") {
        let suggestion = "add url: postgres://USER@HOST/DATABASE, or connector.class in settings";
        return Err(Mistake::new(source.line, "the source has no url", suggestion));
    }

    let listed = members.0.remove("destinations").map(|node| mapping(node, "destinations"));
    let listed = listed.transpose()?.unwrap_or_default();
    if let Some((_, extra)) = listed.get(MAX_DESTINATIONS) {
        let cause = format!("a pipeline has at most {MAX_DESTINATIONS} destinations");
        return Err(Mistake::new(extra.line, cause, "split the pipeline"));
    }
    let destinations = listed.into_iter().map(destination).collect::<Result<_>>()?;

    let mut spec = PipelineSpec { name, source, destinations, ..PipelineSpec::default() };
    if let Some(node) = members.take("acknowledge") {
        spec.acknowledged = acknowledge::read(node, &spec)?;
    }
    Ok(spec)
}

fn missing_member(line: usize, key: &str, example: &str) -> Mistake {
    Mistake::new(line, format!("the pipeline has no {key}"), format!("add {key}: {example}"))
}

fn destination((key, node): (String, YamlNode)) -> Result<DestinationSpec> {
    let line = node.line;
    let subject = format!("destination {}", shown(&key));
    if key.is_empty() || shown(&key) != key {
        let cause = format!(
            "the name of {subject} has other characters than letters, digits, - and _, or more than {MAX_SHOWN_KEY}"
        );
        return Err(Mistake::new(line, cause, "write NAME: {url: URL}"));
    } else if SOURCE_KEYS.contains(&key.as_str()) && !matches!(node.content, YamlContent::Map(_)) {
        let suggestion = "give each destination a name, as in replica: {url: URL}";
        return Err(Mistake::new(line, format!("{key} is not below a destination"), suggestion));
    }

    let mut members = UnreadMembers::of(node, &subject, &[SOURCE_KEYS, DESTINATION_KEYS].concat())?;
    let schema = members.choice("schema", &["none", "tables", "full"])?;
    let mut destination = DestinationSpec {
        key,
        name: members.word("name")?,
        schema: schema.and_then(|level| SchemaLevel::named(&level.value)),
        overwrite: members.flag("overwrite")?.unwrap_or_default(),
        audit: members.flag("audit")?,
        secret: members.text("secret")?,
        stream: members.0.remove("stream").map(stream).transpose()?,
        part: part(line, &subject, &mut members)?,
        ..DestinationSpec::default()
    };
    destination.read_events(&mut members)?;
    destination.select_outbox_table()?;
    destination.read_keep(&mut members)?;
    destination.read_store_keys(&mut members)?;
    destination.read_documents(&mut members)?;

    let PartSpec { url, settings, .. } = &destination.part;
    match (url, &destination.stream) {
        (Some(url), Some(_)) => {
            let cause = format!("{subject} has both url and stream");
            Err(Mistake::new(url.line, cause, "make them two destinations"))
        }
        (None, None) if !settings.contains_key("connector.class") => {
            let suggestion = "add url: URL, or stream: {}, or connector.class in settings";
            Err(Mistake::new(line, format!("{subject} has no url"), suggestion))
        }
        _ => Ok(destination),
    }
}

impl DestinationSpec {
    /// Reads the keys that describe events from a text that has nothing else.
    pub(crate) fn parse_events(&mut self, text: &str) -> std::result::Result<(), CommandError> {
        const KEYS: &[&str] =
            &["mode", "format", "topics", "when", "message_key", "outbox", "batch"];
        if text.trim().is_empty() {
            return Ok(());
        }

        let members = tree::parse(text).and_then(|it| UnreadMembers::of(it, "the text", KEYS));
        members.and_then(|mut it| self.read_events(&mut it)).map_err(|mistake| {
            let place = place("", mistake.line);
            mistake.into_error(&place)
        })
    }

    fn read_keep(&mut self, members: &mut UnreadMembers) -> Result<()> {
        let Some(keep) = members.choice(KEEP, KEEP_CHOICES)? else { return Ok(()) };
        let line = keep.line;
        let is_repeated = match &mut self.stream {
            Some(attributes) => attributes.insert(KEEP.to_owned(), keep.value.into()).is_some(),
            None => self.part.settings.insert(KEEP.to_owned(), keep).is_some(),
        };
        if is_repeated {
            return Err(Mistake::new(line, "keep is repeated", "remove one of them"));
        }
        Ok(())
    }

    fn read_events(&mut self, members: &mut UnreadMembers) -> Result<()> {
        let of_kind = [
            ("topics", members.word("topics")?),
            ("format", members.choice("format", &["debezium", "row", "simple"])?),
        ];
        self.of_kind = of_kind.into_iter().filter_map(|(key, text)| Some((key, text?))).collect();

        if let Some(mode) = members.choice("mode", &["events", "copy", INVALIDATE])? {
            self.mode = Some(mode);
        }
        self.batch = members.take("batch").map(WrittenBatch::read).transpose()?;
        self.events = WrittenEvents::read(members)?;
        Ok(())
    }
}

fn stream(node: YamlNode) -> Result<Map<String, Value>> {
    let line = node.line;
    match node.into_json() {
        Value::Object(attributes) => Ok(attributes),
        Value::Null | Value::Bool(true) => Ok(Map::new()),
        _ => {
            Err(Mistake::new(line, "stream must have the stream's attributes", "write stream: {}"))
        }
    }
}

fn part(line: usize, subject: &str, members: &mut UnreadMembers) -> Result<PartSpec> {
    let selection = Selection {
        tables: members.names("tables")?,
        exclude_tables: members.names("exclude_tables")?,
        exclude_columns: members.names("exclude_columns")?,
    };
    if let (Some(_), Some(excluded)) = (selection.tables.first(), selection.exclude_tables.first())
    {
        let cause = format!("{subject} has both tables and exclude_tables");
        return Err(Mistake::new(excluded.line, cause, "keep one of the two lists"));
    }

    let mut settings = BTreeMap::new();
    if let Some(node) = members.0.remove("settings") {
        flatten("", mapping(node, "settings")?, &mut settings)?;
    }

    let url = members.word("url")?;
    let password = members.text("password")?;
    if let (Some(url), Some(password)) = (&url, &password)
        && !url_passwords(&url.value).is_empty()
    {
        let cause = format!("{subject} has a password in its url too");
        return Err(Mistake::new(password.line, cause, "remove it from the url"));
    }

    let shape = WrittenShape::read(members)?;
    let mask_key = members.text("mask_key")?;
    Ok(PartSpec { line, url, password, selection, shape, mask_key, settings })
}

/// Adds connector settings. Nested keys are joined with dots, a list of values with commas, and a
/// list of mappings becomes JSON.
fn flatten(
    prefix: &str,
    members: Vec<(String, YamlNode)>,
    settings: &mut BTreeMap<String, Text>,
) -> Result<()> {
    for (key, YamlNode { line, content }) in members {
        let key = format!("{prefix}{key}");
        let subject = format!("the setting {}", shown(&key));
        let value = match content {
            YamlContent::Map(members) => {
                flatten(&format!("{key}."), members, settings)?;
                continue;
            }
            YamlContent::List(items) if items.iter().all(is_scalar) => {
                let items = items.into_iter().map(|item| text(item, &subject).map(|it| it.value));
                items.collect::<Result<Vec<_>>>()?.join(",")
            }
            content @ YamlContent::List(_) => YamlNode { line, content }.into_json().to_string(),
            content => text(YamlNode { line, content }, &subject)?.value,
        };

        if settings.insert(key, Text { value, line }).is_some() {
            return Err(Mistake::new(line, format!("{subject} is repeated"), "keep only one"));
        }
    }
    Ok(())
}

fn is_scalar(item: &YamlNode) -> bool {
    matches!(item.content, YamlContent::Text { .. })
}
