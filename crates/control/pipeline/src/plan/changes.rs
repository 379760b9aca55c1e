//! Compares the settings that a file stands for with the stored ones. No I/O.
//!
//! A setting that the file omits is removed only if an earlier file has set it, so that the choices
//! of commands and of operators stay.

use std::collections::BTreeSet;

use highwater_cdc::TableRenames;
use highwater_cdc::rules::shape::{self, ShapeSpec};
use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_connector::{UrlForm, mask_url_passwords, patterns};
use highwater_pipeline_traits::connector::PASSWORD;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{
    DOCUMENTS, DocumentOutline, SchemaLevel, Settings, SinkMatch, setting,
};
use highwater_pipeline_traits::selection::selected;
use highwater_pipeline_traits::text::shell_word;
use highwater_verify::Listed;
use serde_json::{Map, Value, json};

use super::debezium::{self, KAFKA_SCHEME};
use super::defaults::{OMIT, UNCHANGED_VALUES, for_whole_rows, needs_of, webhook_begin};
use super::fixed_settings::{RENAME_PIPELINE, RENAME_TARGET, moved_source, moved_target};
use super::shape::settings::keep_reviewed;
use super::url_references::default_port;
use super::wanted::{CLASS, WEBHOOK_MODE, WEBHOOK_URL, Wanted, WantedDestination, WantedPart};
use super::{document_webhook, events};
use crate::file::MASK;
use crate::model::pipeline::{
    Kind, ObservedPipelines, Pipeline, StoredDestination, attributes, form_of, prefix_of,
};
use crate::model::record::SCHEMA_MEMBER;
use crate::model::selection::{Lists, WEBHOOK_KEYS, list_keys, unconfirmed};
use crate::model::{Context, StoredConnector, refused};
use crate::source::plan::{TABLES, TRAIL, writes_trail};
use crate::webhook::{
    DELETE_CONSENT, complete_secret, outlives_delete_consent, starts_deleting_collection,
};

type Result<T> = std::result::Result<T, CommandError>;

/// The settings of one connector or stream, before and after a change.
#[derive(Clone)]
pub(crate) struct Change {
    /// `None` for a new part.
    pub(crate) before: Option<Settings>,
    pub(crate) after: Settings,
}

impl Change {
    /// Returns the keys of an existing part whose values differ.
    pub(crate) fn keys(&self) -> Vec<String> {
        let Some(before) = &self.before else { return Vec::new() };
        let all: BTreeSet<_> = before.keys().chain(self.after.keys()).collect();
        all.into_iter().filter(|key| before.get(*key) != self.after.get(*key)).cloned().collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.before.as_ref() == Some(&self.after)
    }
}

pub(crate) struct DestinationChange<'a> {
    pub(crate) wanted: &'a WantedDestination<'a>,
    pub(crate) change: Change,
    /// The members of a copy's entry that have changed, and that its target turns into settings.
    pub(crate) members: Vec<&'static str>,
    /// The stored settings that the target must derive again.
    pub(crate) outdated: Vec<&'static str>,
    /// The tables and columns that no longer wait for a review. The checks fill them in.
    pub(crate) released: Vec<String>,
    /// Whether a webhook starts to need DELETE requests without a key, and so a consent.
    pub(crate) deletes_collection: bool,
}

impl DestinationChange<'_> {
    pub(crate) fn is_empty(&self) -> bool {
        self.change.is_empty() && self.members.is_empty() && self.outdated.is_empty()
    }
}

/// Everything that a file changes.
pub(crate) struct Changes<'a> {
    /// The present names of renamed tables. The checks fill them in.
    pub(crate) renames: TableRenames,
    pub(crate) source: Change,
    pub(crate) form: Option<&'static dyn UrlForm>,
    pub(crate) trail: Option<String>,
    pub(crate) destinations: Vec<DestinationChange<'a>>,
    pub(crate) removed: Vec<&'a StoredDestination>,
}

impl<'a> Changes<'a> {
    /// Returns true if the source sees only the present version of each row.
    pub(crate) fn is_polled(&self) -> bool {
        self.form.is_some_and(|form| form.schemes().contains(&"servicenow"))
    }

    /// Reads a part's lists with the tables' present names, so that updating a name changes nothing.
    pub(crate) fn present_lists(&self, config: &Settings, form: Option<&dyn UrlForm>) -> Lists {
        let mut lists = Lists::of(config, form);
        for entry in lists.tables.iter_mut().chain(&mut lists.columns) {
            *entry = present_entry(&self.renames, entry);
        }
        lists
    }

    /// Returns the tables among `all` that the source captures with `config`.
    pub(crate) fn captured(&self, config: &Settings, all: &[Listed]) -> Result<Vec<Listed>> {
        let tables = self.present_lists(config, None).tables;
        let mut config = config.clone();
        config.insert(TABLES.to_owned(), tables.join(","));

        selected(&serde_json::json!(config), all)
    }

    pub(crate) fn between(
        context: Context<'_>,
        wanted: &'a Wanted<'a>,
        pipeline: &'a Pipeline,
        observed: &ObservedPipelines,
    ) -> Result<Self> {
        let comparison = StoredComparison { context, wanted, pipeline, observed };
        let source = comparison.source()?;
        let form = form_of(context.kinds, &source.after);
        let trail = prefix_of(context.kinds, &source.after);
        let mut changes = Self {
            source,
            form,
            trail,
            destinations: Vec::new(),
            removed: Vec::new(),
            renames: TableRenames::default(),
        };
        for destination in &wanted.destinations {
            let change = comparison.destination(destination, &changes)?;
            changes.destinations.push(change);
        }

        let is_wanted = |member: &&StoredDestination| {
            wanted.destinations.iter().any(|it| {
                it.part.name == member.stored.name
                    && (it.kind == Kind::Stream) == (member.kind == Kind::Stream)
            })
        };
        changes.removed = pipeline.members.iter().filter(|member| !is_wanted(member)).collect();

        // Other readers know tables only by name, and need the second read after a rename.
        let reads_names =
            |it: &DestinationChange<'_>| it.change.before.is_none() && it.wanted.kind != Kind::Copy;
        if changes.destinations.iter().any(reads_names)
            && !wanted.source.keys.contains_key(FOLLOW_IDS_KEY)
        {
            changes
                .source
                .after
                .entry(FOLLOW_IDS_KEY.to_owned())
                .and_modify(|it| *it = "false".to_owned());
        }

        let needs_whole_rows = |it: &DestinationChange<'_>| {
            !it.change.is_empty()
                && needs_of(it.wanted.target_kind(context), &it.wanted.part.keys).unchanged_values
        };
        if let Some(form) = form
            && changes.destinations.iter().any(needs_whole_rows)
        {
            let stored = |key: &str| changes.source.after.get(key).map(String::as_str);
            let whole_rows =
                for_whole_rows(form, stored, |key| wanted.source.keys.contains_key(key));
            changes.source.after.extend(whole_rows);
        }
        Ok(changes)
    }

    /// Returns true if the source stops omitting the values that an update leaves alone.
    pub(crate) fn restores_whole_rows(&self) -> bool {
        let omits = |config: &Settings| {
            self.form.is_some_and(|it| setting(config, it.key(UNCHANGED_VALUES)) == OMIT)
        };
        self.source.before.as_ref().is_some_and(omits) && !omits(&self.source.after)
    }

    /// Gives a new or changed copy the configuration that its target has derived.
    pub(crate) fn set_sink_config(&mut self, sink: &str, config: Settings) {
        let mut copies = self.destinations.iter_mut().filter(|it| it.wanted.kind == Kind::Copy);
        let Some(copy) = copies.find(|it| it.wanted.part.name == sink) else { return };

        // A prepared table that joins an unchanged copy can need this one setting.
        const CHECKS: &str = "foreign.key.checks";
        if !copy.is_empty() {
            copy.change.after = config;
        } else if let Some(value) = config.get(CHECKS) {
            copy.change.after.entry(CHECKS.to_owned()).or_insert_with(|| value.clone());
        }
    }

    /// Returns the schema level of a new copy whose entry names none.
    pub(crate) fn default_schema(&self) -> SchemaLevel {
        let is_queryable = self.form.is_some_and(|form| form.kind().is_queryable());
        if is_queryable { SchemaLevel::Tables } else { SchemaLevel::None }
    }
}

struct StoredComparison<'a, 'b> {
    context: Context<'b>,
    wanted: &'a Wanted<'a>,
    pipeline: &'a Pipeline,
    observed: &'b ObservedPipelines,
}

impl<'a> StoredComparison<'a, '_> {
    fn refusal(&self, part: &WantedPart, what: String, remedy: String) -> CommandError {
        self.wanted.spec.locate(part.line, refused(what, remedy))
    }

    /// Applies a part's settings from the file to its stored settings, or to the defaults of a new part.
    fn merged(&self, part: &WantedPart, stored: Option<&StoredConnector>) -> Result<Change> {
        let mut after = stored.map_or_else(|| part.defaults.clone(), |it| it.config.clone());
        // An edit is no new version of the file, so it omits nothing.
        let is_new_version = stored.is_some() && !self.wanted.spec.is_edit;
        let earlier = self.pipeline.record.keys.get(&part.name).filter(|_| is_new_version);
        after.retain(|key, value| {
            let is_cleared =
                part.cleared.contains(&key.as_str()) && !matches!(value.trim(), "" | "[]");
            let is_omitted = earlier.is_some_and(|keys| keys.contains(key))
                && !part.keys.contains_key(key)
                && !part.defaults.contains_key(key);
            !is_cleared && !is_omitted
        });
        // A setting that the file no longer gives returns to the default of a new connector.
        let omitted = earlier.into_iter().flatten().filter(|key| !part.keys.contains_key(*key));
        after
            .extend(omitted.filter_map(|key| Some((key.clone(), part.defaults.get(key)?.clone()))));

        for (key, value) in &part.keys {
            if stored.is_some_and(|stored| is_stored(stored, key, value)) {
                continue;
            } else if value.contains(MASK) {
                let line = part.lines.get(key).copied().unwrap_or(part.line);
                let cause = format!("{key} is masked, but this server has no such secret to keep");
                let suggestion = "write the secret, or a reference such as ${env:NAME}";
                return Err(self.wanted.spec.mistake(line, cause, suggestion));
            }
            after.insert(key.clone(), value.clone());
        }
        Ok(Change { before: stored.map(|it| it.config.clone()), after })
    }

    fn source(&self) -> Result<Change> {
        let part = &self.wanted.source;
        let stored = self.pipeline.source.as_ref();
        let name = shell_word(&part.name);
        if stored.is_none() && self.observed.connectors.iter().any(|it| it.name == part.name) {
            let what = format!("connector {name} already exists, and is not a source");
            return Err(self.refusal(part, what, "give the pipeline another name".to_owned()));
        }

        let mut change = self.merged(part, stored)?;
        let Some(before) = &change.before else { return Ok(change) };
        let kinds = self.context.kinds;
        let form = form_of(kinds, before);
        // The keys that identify the source's database and trail. None of them may change.
        let trail_keys = [CLASS, "topic.routing", form.map_or(TRAIL, |form| form.key(TRAIL))];
        let mut identity_keys = trail_keys.to_vec();
        if let Some(form) = form {
            let port = form.key("database.port");
            if !before.contains_key(port) && change.after.get(port) == default_port(form).as_ref() {
                change.after.remove(port);
            }
            identity_keys.extend([form.key("database.hostname"), port, form.database_key()]);
            identity_keys.extend(form.identity_keys());
        }

        // A list of databases can grow, but its first one is the URL's.
        let first = |config: &Settings, key| {
            let value = setting(config, key);
            let is_list = form.is_some_and(|form| form.database_key() == key);
            value.split(',').next().filter(|_| is_list).unwrap_or(value).to_owned()
        };
        identity_keys.retain(|key| first(before, key) != first(&change.after, key));
        let scheme = self.wanted.spelling.as_ref().map(|spelling| spelling.form.schemes());
        let is_other_system =
            scheme.is_some_and(|schemes| form.is_none_or(|form| form.schemes() != schemes));
        if is_other_system && identity_keys.is_empty() {
            identity_keys.push(CLASS);
        }

        let Some(key) = identity_keys.first() else { return Ok(change) };
        let what =
            format!("pipeline {name} has another {key}, and its position is valid only there");
        let refusal = self.refusal(part, what, RENAME_PIPELINE.to_owned());
        let has_other_trail = trail_keys.iter().any(|key| identity_keys.contains(key));
        match form {
            Some(form) if !is_other_system && !has_other_trail => {
                Err(moved_source(&part.name, form, &change, &identity_keys).offer(refusal))
            }
            _ => Err(refusal),
        }
    }

    fn destination(
        &self,
        wanted: &'a WantedDestination<'a>,
        changes: &Changes<'_>,
    ) -> Result<DestinationChange<'a>> {
        let WantedDestination { part, kind, .. } = wanted;
        let is_stream = *kind == Kind::Stream;
        let member = self.pipeline.member(&part.name, is_stream);
        let others = if is_stream { &self.observed.streams } else { &self.observed.connectors };
        let is_taken = match member {
            Some(member) => member.kind != *kind && *kind != Kind::Sink,
            None => others.iter().any(|other| other.name == part.name),
        };
        if is_taken {
            let what = format!(
                "{} already exists, and is not a {} of this pipeline",
                part.name,
                kind.name()
            );
            return Err(self.refusal(part, what, "give the destination another name".to_owned()));
        }

        let settings = changes.source.after.iter().map(|(key, value)| (key.clone(), json!(value)));
        let trail = changes.trail.as_ref().filter(|_| writes_trail(&Map::from_iter(settings)));
        let names_topics =
            ["topics", "topics.regex"].iter().any(|key| part.keys.contains_key(*key))
                || wanted.stream.contains_key("source");
        if trail.is_none() && !names_topics && member.is_none() && *kind != Kind::Copy {
            let suggestion = "name its topics with the setting topics, or with the stream's source";
            return Err(self.wanted.spec.mistake(
                part.line,
                "the source writes no trail",
                suggestion,
            ));
        }

        let stored = member.map(|member| &member.stored);
        let mut change = if is_stream {
            self.stream(wanted, trail, stored)?
        } else {
            self.merged(part, stored)?
        };
        keep_reviewed(&mut change);
        if *kind == Kind::Copy && wanted.url.starts_with(KAFKA_SCHEME) && trail.is_some() {
            debezium::check_source(self.wanted.spec, &self.wanted.source, &changes.source)?;
            debezium::complete(self.wanted.spec, part, &changes.source, &mut change)?;
        }

        let mut result = DestinationChange {
            wanted,
            change,
            members: Vec::new(),
            outdated: Vec::new(),
            released: Vec::new(),
            deletes_collection: false,
        };
        if let Some(trail) = trail.filter(|_| !is_stream && !names_topics) {
            result.change.after.entry("topics".to_owned()).or_insert_with(|| trail.clone());
        }

        match (kind, stored) {
            (Kind::Copy, Some(stored)) => self.compare_target(&mut result, stored, changes)?,
            (Kind::Webhook, None) => self.start_webhook(&mut result.change.after, part, changes)?,
            _ => {}
        }
        if *kind == Kind::Webhook {
            events::complete(&mut result.change);
        }
        if *kind == Kind::Webhook || document_webhook::is_store_url(&wanted.url) {
            complete_secret(result.change.before.as_ref(), &mut result.change.after)?;
        }
        result.deletes_collection = self.complete_deletes(part, &mut result.change);
        Ok(result)
    }

    /// Gives a webhook the consent that applying the plan implies. Returns true if the plan must ask for it.
    fn complete_deletes(&self, part: &WantedPart, Change { before, after }: &mut Change) -> bool {
        let (method, delete) = DELETE_CONSENT;
        let before = before.clone().unwrap_or_default();
        let is_written = part.keys.contains_key(method);
        if !is_written && outlives_delete_consent(&before, after) {
            after.remove(method);
        }

        let must_ask = starts_deleting_collection(&before, after);
        // Nobody sees the plan of a file that a server applies by itself.
        if must_ask && !is_written && !self.wanted.spec.is_unattended {
            after.insert(method.to_owned(), delete.to_owned());
        }
        must_ask
    }

    fn stream(
        &self,
        wanted: &WantedDestination<'_>,
        trail: Option<&String>,
        stored: Option<&StoredConnector>,
    ) -> Result<Change> {
        let WantedPart { name, line, .. } = &wanted.part;
        let is_valid = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        if stored.is_none()
            && (name.len() > crate::source::plan::MAX_NAME || !name.chars().all(is_valid))
        {
            let cause = format!(
                "{name} is too long for a stream's name, or has other characters than letters, digits, - and _"
            );
            return Err(self.wanted.spec.mistake(*line, cause, "add a shorter name with name:"));
        }

        let mut given = wanted.stream.clone();
        given.entry("source").or_insert_with(|| json!({ "trail": trail }));
        let complete = self.context.platform.complete_stream(&given.into()).map_err(|cause| {
            let suggestion = "correct it; docs/reference/stream-protocol.md lists the attributes";
            self.wanted.spec.mistake(*line, format!("the stream's attribute {cause}"), suggestion)
        })?;
        Ok(Change { before: stored.map(|it| it.config.clone()), after: attributes(&complete) })
    }

    fn start_webhook(
        &self,
        after: &mut Settings,
        part: &WantedPart,
        changes: &Changes<'_>,
    ) -> Result<()> {
        let Pipeline { name, record, .. } = self.pipeline;
        let is_resumed = record.starting.contains(name) && !record.is_source_changed;
        let is_new_trail =
            changes.source.before.is_none() || is_resumed && changes.source.is_empty();

        let mode = setting(after, WEBHOOK_MODE);
        if mode.is_empty() && !after.contains_key("begin") {
            let suggestion =
                "add mode: events for the application's changes, or mode: copy for all rows";
            return Err(self.wanted.spec.mistake(part.line, "the webhook has no mode", suggestion));
        }

        let begin = webhook_begin(mode, is_new_trail);
        after.entry("begin".to_owned()).or_insert_with(|| begin.to_owned());
        Ok(())
    }

    /// Compares the members of a copy that are not settings: its URL and its schema level.
    fn compare_target(
        &self,
        result: &mut DestinationChange<'_>,
        stored: &StoredConnector,
        changes: &Changes<'_>,
    ) -> Result<()> {
        let WantedDestination { spec, url, part, .. } = result.wanted;
        let kind = self.context.kinds.target(url)?;
        let target = kind.target(url, &())?;
        if !kind.has_class(&stored.class)
            || target.sink_match(&json!(stored.shown)) != SinkMatch::Exact
        {
            let what = format!(
                "destination {} writes to another target, which holds its position",
                spec.key
            );
            let refusal = self.refusal(part, what, RENAME_TARGET.to_owned());
            let address = target.address_settings();
            if !kind.has_class(&stored.class) || address.is_empty() {
                return Err(refusal);
            }
            return Err(moved_target(&part.name, address).offer(refusal));
        }

        let Some(described) = kind.url_of(&stored.shown) else { return Ok(()) };
        let is_same_url = kind.target(&described.url, &()).is_ok_and(|it| it.url() == target.url());
        result.members.extend((!is_same_url).then_some("url"));

        // If an earlier file has set `schema:` and this one omits it, the default level applies again.
        let mut level = spec.schema;
        let earlier = self.pipeline.record.keys.get(&part.name);
        if !self.wanted.spec.is_edit && earlier.is_some_and(|keys| keys.contains(SCHEMA_MEMBER)) {
            level.get_or_insert(changes.default_schema());
        }
        let is_same_level = level.is_none_or(|level| described.schema.is_none_or(|it| it == level));
        result.members.extend((!is_same_level).then_some("schema"));

        let form = changes.form;
        let is_login = |key: &String| {
            key.starts_with("database.") && form.is_none_or(|form| key != form.database_key())
                || form.is_some_and(|form| key == form.key(PASSWORD))
        };
        // After the source has moved, its referenced URL no longer fits the sink's copy of the address.
        let problems = self.context.platform.resolve(&stored.config).err().unwrap_or_default();
        let is_unusable =
            problems.iter().any(|it| described.source_login_keys.contains(&it.key.as_str()));
        if is_unusable || changes.source.keys().iter().any(is_login) {
            let is_derived =
                |key: &&str| stored.config.contains_key(*key) && !part.keys.contains_key(*key);
            result.outdated.extend(described.source_login_keys.into_iter().filter(is_derived));
        }
        Ok(())
    }
}

/// Returns a list's entry with its table's present name. The entries of a source without a default
/// schema begin with patterns for the qualifiers that the file omits.
fn present_entry(renames: &TableRenames, entry: &str) -> String {
    let Some(qualified) = entry.strip_prefix(r"([^.]*\.)?") else {
        return renames.update_entry(entry);
    };
    // The entry spells either a table, or a schema and a table, so renames are cut to as many parts.
    let (name, parts) = qualified.strip_prefix(r"[^.]*\.").map_or((qualified, 2), |it| (it, 1));
    let shortened = |full: &str| {
        let all = Vec::from_iter(full.split('.'));
        all[all.len().saturating_sub(parts)..].join(".")
    };

    let mut short = TableRenames::default();
    for (old, new) in renames.pairs() {
        short.insert(shortened(old), shortened(new));
    }
    format!("{}{}", &entry[..entry.len() - name.len()], short.update_entry(name))
}

/// Returns true if a file's value means the same as the stored one.
fn is_stored(stored: &StoredConnector, key: &str, value: &str) -> bool {
    let Some(stored_value) = stored.config.get(key) else { return false };
    if stored_value == value || stored.shown.get(key).is_some_and(|shown| shown == value) {
        true
    } else if key == WEBHOOK_URL {
        shown_url(stored_value) == value
    } else if key == shape::SETTING {
        ShapeSpec::parse(stored_value)
            .is_ok_and(|stored_value| ShapeSpec::parse(value) == Ok(stored_value))
    } else if key == DOCUMENTS {
        // The joins that a plan has derived stay, even if the source's foreign keys change.
        let outlines =
            DocumentOutline::parse(stored_value).ok().zip(DocumentOutline::parse(value).ok());
        outlines.is_some_and(|(stored, written)| stored.completes(&written))
    } else if WEBHOOK_KEYS.contains(&key) {
        let [stored_value, value] =
            [stored_value.as_str(), value].map(|it| serde_json::from_str::<Value>(it).ok());
        stored_value.is_some() && stored_value == value
    } else {
        let [stored_value, value] = [stored_value.as_str(), value].map(patterns);
        list_keys(None).contains(&key)
            && unconfirmed(&stored_value, &value).is_empty()
            && unconfirmed(&value, &stored_value).is_empty()
    }
}

/// Returns a webhook's URL without the parts that can be tokens: its password, its query, and each
/// long segment of its path.
pub(crate) fn shown_url(url: &str) -> String {
    const TOKEN_LENGTH: usize = 16;
    if url.starts_with("${") {
        return url.to_owned();
    }

    let url = mask_url_passwords(url);
    let (address, query) =
        url.split_once('?').map_or((&*url, None), |(it, query)| (it, Some(query)));
    let is_token = |part: &str| {
        part.len() >= TOKEN_LENGTH
            && !part.contains("${")
            && !part.ends_with('}')
            && part.contains(|letter: char| letter.is_ascii_digit() || letter.is_ascii_uppercase())
    };
    // The scheme, an empty part and the host come first.
    let parts = address.split('/').enumerate();
    let parts: Vec<_> =
        parts.map(|(at, part)| if at > 2 && is_token(part) { MASK } else { part }).collect();
    parts.join("/") + &query.map(|query| format!("?{}", shown_query(query))).unwrap_or_default()
}

/// Masks a query, apart from the parameters whose values are references.
fn shown_query(query: &str) -> String {
    let is_reference = |pair: &str| {
        let value = pair.split_once('=').map_or(pair, |(_, value)| value);
        value.starts_with("${") && value.find('}') == Some(value.len() - 1)
    };
    let mut pairs: Vec<_> =
        query.split('&').map(|pair| if is_reference(pair) { pair } else { MASK }).collect();
    pairs.dedup();
    pairs.join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shown_url_keeps_its_route_but_no_token() {
        for (url, expected) in [
            ("https://a.example/hooks/orders", "https://a.example/hooks/orders"),
            (
                "https://ann:s3cret@a.example/h?key=s3cret",
                "https://ann:********@a.example/h?********",
            ),
            ("https://a.example/T01/xoxb1s3cretS3CRETs3cret", "https://a.example/T01/********"),
            (
                "https://a.example/h?a=${env:A}&b=s3cret&c",
                "https://a.example/h?a=${env:A}&********",
            ),
            ("${env:HOOK}", "${env:HOOK}"),
        ] {
            assert_eq!(shown_url(url), expected);
        }
    }
}
