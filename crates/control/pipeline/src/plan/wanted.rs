//! Derives the settings of a pipeline's parts from its file. No I/O but for the resolution of
//! references and paths.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::rules::events::SIMPLE;
use highwater_cdc::rules::events::outbox::message::PREFIXES_KEY;
use highwater_cdc::rules::events::outbox::{self};
use highwater_cdc::rules::shape::{self, mask_key_id};
use highwater_connector::{RECOVERY_POLICY, UrlForm};
use highwater_pipeline_traits::connector::PASSWORD;
use highwater_pipeline_traits::endpoint::TARGET_PASSWORD;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{DestinationRequest, Settings, TargetKind, setting};
use highwater_pipeline_traits::login::Login;
use highwater_pipeline_traits::text::plain;
use highwater_verify::Engine;
use serde_json::{Map, Value, json};

use super::copies::overwrite::is_takeover_file;
use super::defaults::{TrailReader, of_new_source};
use super::document_webhook;
use super::shape::settings::STREAM_MASK_KEY;
use super::shape::source_columns::unlisted_patterns;
use super::table_changes::default_for_consumers;
use super::url_references::{
    URL_LOGIN, URL_PASSWORD, USER, moved_keys, password_reference, resolve_url,
};
use crate::file::events::{EVENT_KEYS, EventKey};
use crate::file::store_keys::INVALIDATE;
use crate::file::{DestinationSpec, PartSpec, PipelineSpec, Text};
use crate::model::Context;
use crate::model::pipeline::Kind;
use crate::model::policy::EntryPolicy;
use crate::model::selection::{STREAM_KEYS, WEBHOOK_KEYS, list_keys, to_lists, to_rules};
use crate::source::DEFAULT_POLICY;
use crate::source::plan::{MAX_NAME, SourceConfigBuilder, SourceRequest, name_for};
use crate::source::spelling::Spelling;
use crate::webhook::{Address, NOT_FOUND_KEY, NOT_FOUND_MS, WEBHOOK_BODY, secret_setting};
pub(crate) use crate::webhook::{WEBHOOK_MODE, WEBHOOK_SECRET, WEBHOOK_URL};

pub(crate) const CLASS: &str = "connector.class";
pub(crate) const AUDIT: &str = crate::audit::ENABLED;

/// The settings that override the user or the address in a copy's URL.
const SINK_LOGIN_KEYS: [&str; 3] = ["connection.url", "connection.username", "connection.user"];

/// The settings that a file gives one connector or stream.
#[derive(Clone, Default)]
pub(crate) struct WantedPart {
    pub(crate) name: String,
    pub(crate) line: usize,
    pub(crate) keys: Settings,
    /// The line of each key that has its own.
    pub(crate) lines: BTreeMap<String, usize>,
    /// The lists that the file leaves empty. Unlike other omitted settings, they are always removed.
    pub(crate) cleared: Vec<&'static str>,
    /// The settings that only a new connector gets.
    pub(crate) defaults: Settings,
}

pub(crate) struct WantedDestination<'a> {
    pub(crate) spec: &'a DestinationSpec,
    pub(crate) kind: Kind,
    /// A copy's URL, without its password.
    pub(crate) url: String,
    pub(crate) part: WantedPart,
    /// A stream's attributes.
    pub(crate) stream: Map<String, Value>,
}

/// A file's pipeline in the terms of connectors.
pub(crate) struct Wanted<'a> {
    pub(crate) spec: &'a PipelineSpec,
    pub(crate) source: WantedPart,
    /// `None` for a source without a URL.
    pub(crate) spelling: Option<Spelling>,
    pub(crate) destinations: Vec<WantedDestination<'a>>,
}

type Result<T> = std::result::Result<T, CommandError>;

impl WantedPart {
    fn new(name: String, spec: &PartSpec) -> Self {
        let mut part = Self { name, line: spec.line, ..Self::default() };
        for (key, text) in &spec.settings {
            part.keys.insert(key.clone(), text.value.clone());
            part.lines.insert(key.clone(), text.line);
        }
        part.defaults.insert("name".to_owned(), part.name.clone());
        part
    }

    fn clear_unless_given(&mut self, keys: &[&'static str]) {
        self.cleared.extend(keys.iter().filter(|key| !self.keys.contains_key(**key)));
    }

    /// Returns the line of the setting that caused an error, or else that of the part.
    pub(crate) fn line_of(&self, error: &CommandError) -> usize {
        self.lines.iter().find(|(key, _)| error.is_about(key)).map_or(self.line, |(_, line)| *line)
    }
}

impl WantedDestination<'_> {
    /// Returns the kind of a copy's target.
    pub(crate) fn target_kind<'c>(&self, context: Context<'c>) -> Option<&'c dyn TargetKind> {
        if self.kind == Kind::Copy { context.kinds.target(&self.url).ok() } else { None }
    }
}

impl<'a> Wanted<'a> {
    /// Reads a file. `exists` tells whether the pipeline has a source connector, whose name need
    /// not follow the rule for new ones.
    pub(crate) fn of(context: Context<'_>, spec: &'a PipelineSpec, exists: bool) -> Result<Self> {
        let name = spec.name();
        if !exists && name != name_for(name) {
            let cause = format!(
                "the name must be 2 to {MAX_NAME} letters, digits, - or _, and start with a letter"
            );
            return Err(spec.mistake(
                spec.name.line,
                cause,
                format!("write name: {}", name_for(name)),
            ));
        }

        spec.require_providers()?;

        let mut reader = SettingsDeriver { context, spec, spelling: None };
        let mut source = reader.source(exists)?;
        let mut destinations: Vec<WantedDestination<'a>> = Vec::new();
        for destination in &spec.destinations {
            let wanted = reader.destination(destination)?;
            let is_stream = wanted.kind == Kind::Stream;
            let is_same = |other: &WantedDestination<'_>| {
                other.part.name == wanted.part.name && (other.kind == Kind::Stream) == is_stream
            };
            if destinations.iter().any(is_same) || !is_stream && wanted.part.name == name {
                let cause = format!("two parts of the pipeline are named {}", wanted.part.name);
                return Err(spec.mistake(wanted.part.line, cause, "change name:"));
            }
            destinations.push(wanted);
        }

        reader.outbox_prefixes(&mut source, &destinations)?;

        let endpoint = reader.spelling.as_ref().and_then(|it| it.endpoint.as_ref());
        let engine = endpoint.map(|it| it.engine);
        let readers = destinations.iter().map(|it| {
            TrailReader::new(it.kind, &it.part.name, it.target_kind(context), &it.part.keys)
        });
        let form = reader.spelling.as_ref().map(|it| it.form);
        source.defaults.extend(of_new_source(
            EntryPolicy::FILE,
            form,
            engine,
            &Vec::from_iter(readers),
        ));
        if let Some(form) = form {
            let kinds = Vec::from_iter(destinations.iter().map(|it| it.kind));
            source.defaults.extend(default_for_consumers(form, &source.keys, &kinds));
        }
        Ok(Self { spec, source, spelling: reader.spelling, destinations })
    }
}

struct SettingsDeriver<'a, 'b> {
    context: Context<'b>,
    spec: &'a PipelineSpec,
    spelling: Option<Spelling>,
}

impl<'a> SettingsDeriver<'a, '_> {
    /// Sets a key that one of the file's own members stands for.
    fn set(&self, part: &mut WantedPart, key: &str, value: &str, line: usize) -> Result<()> {
        if part.keys.insert(key.to_owned(), value.to_owned()).is_some() {
            let cause = format!("this line and the setting {key} say the same");
            return Err(self.spec.mistake(line, cause, "keep one of them"));
        }
        part.lines.insert(key.to_owned(), line);
        Ok(())
    }

    fn url(&self, url: &Text) -> Result<String> {
        resolve_url(self.context, &url.value).map_err(|problems| {
            let cause = highwater_pipeline_traits::error::listed(&problems);
            self.spec.mistake(url.line, cause, "correct the reference, or let the server read it")
        })
    }

    /// Fails if the file gives a member that does not apply.
    fn forbid(&self, subject: &str, members: &[(&str, Option<usize>)]) -> Result<()> {
        match members.iter().find_map(|(key, line)| Some((key, (*line)?))) {
            Some((key, line)) => {
                let cause = format!("{key} does not apply to {subject}");
                Err(self.spec.mistake(line, cause, format!("remove {key}")))
            }
            None => Ok(()),
        }
    }

    fn source(&mut self, exists: bool) -> Result<WantedPart> {
        let Self { context, spec, .. } = *self;
        let given = &spec.source;
        let mut part = WantedPart::new(spec.name().to_owned(), given);
        let Some(text) = &given.url else {
            let password = ("password", given.password.as_ref().map(|it| it.line));
            let lists =
                given.selection.lists().map(|(key, list)| (key, list.first().map(|it| it.line)));
            self.forbid("a source without url", &[&[password], &lists[..]].concat())?;
            self.forbid("a source without url", &Vec::from_iter(given.shape.members()))?;
            return Ok(part);
        };

        let located = |error| spec.locate(text.line, error);
        let url = self.url(text)?;
        let form = context.kinds.source(&url).map_err(located)?;
        let login = Login::source(form, &url, "", context.allowed_paths).map_err(located)?;
        login.report_warnings(context.api.operator());

        let names = |list: &[Text]| list.iter().map(|name| name.value.clone()).collect();
        let keys = list_keys(Some(form));
        // This reserves each list's key, which rejects a setting of the same name. The values follow below.
        for ((_, list), key) in given.selection.lists().into_iter().zip(keys) {
            if let Some(first) = list.first() {
                self.set(&mut part, key, "", first.line)?;
            }
        }

        let request = SourceRequest {
            url: login.url.clone(),
            tables: names(&given.selection.tables),
            exclude_tables: names(&given.selection.exclude_tables),
            exclude_columns: names(&given.selection.exclude_columns),
            name: (!exists).then(|| part.name.clone()),
            settings: given
                .settings
                .iter()
                .map(|(key, it)| (key.clone(), json!(it.value)))
                .collect(),
            allows_table_topics: true,
            ..SourceRequest::default()
        };
        let line = given.selection.exclude_columns.first().map_or(text.line, |it| it.line);
        let plan = SourceConfigBuilder::new(&request, context.kinds, &|_| None);
        let plan = plan.map_err(|error| spec.locate(line, error))?;
        for (key, value) in plan.config(None)? {
            let is_list = keys.contains(&key.as_str()) || key == "schema.include.list";
            let is_from_file = is_list || plan.given.contains_key(&key);
            if is_from_file { &mut part.keys } else { &mut part.defaults }
                .insert(key, plain(&value));
        }

        part.defaults.insert(RECOVERY_POLICY.to_owned(), DEFAULT_POLICY.to_owned());
        self.source_password(&mut part, form, text, &login)?;

        let spelling = Spelling::new(form, &plan.database, &login.url, &|_| None);
        let [.., excluded] = keys;
        for item in unlisted_patterns(&spelling, &given.shape.spec) {
            let list = part.keys.entry(excluded.to_owned()).or_default();
            *list = if list.is_empty() { item } else { format!("{list},{item}") };
        }

        part.clear_unless_given(&keys);
        self.spelling = Some(spelling);
        Ok(part)
    }

    fn source_password(
        &self,
        part: &mut WantedPart,
        form: &dyn UrlForm,
        url: &Text,
        login: &Login,
    ) -> Result<()> {
        let given = &self.spec.source;
        let key = form.key(PASSWORD);
        let mut in_url = login.variables.get(form.password_variable()).filter(|it| !it.is_empty());
        if given.settings.contains_key(key) {
            in_url = None;
        } else {
            part.keys.remove(key);
        }

        // A setting overrides the URL's user or address, also after a rotation.
        let of_url = form.settings(&login.url, &|_| None).unwrap_or_default().connection;
        let is_overridden = given.settings.contains_key(form.key(USER))
            || !moved_keys(form, &of_url, &part.keys).is_empty();
        let start = if is_overridden { URL_PASSWORD } else { URL_LOGIN };
        match password_of(given, url, in_url, start) {
            Some(password) => self.set(part, key, &password.value, password.line),
            None => Ok(()),
        }
    }

    fn destination(&self, spec: &'a DestinationSpec) -> Result<WantedDestination<'a>> {
        let part = WantedPart::new(self.spec.part_name(spec), &spec.part);
        let url = spec.part.url.as_ref().map(|it| self.url(it)).transpose()?;
        let url = url.map(|url| document_webhook::store_url(spec, url));
        let scheme = url.as_ref().and_then(|url| url.split_once("://")).map(|(scheme, _)| scheme);
        let kind = match (&url, scheme.map(str::to_lowercase).as_deref()) {
            _ if spec.stream.is_some() => Kind::Stream,
            (None, _) => Kind::Sink,
            (_, Some("http" | "https")) => Kind::Webhook,
            _ => Kind::Copy,
        };
        let url = url.unwrap_or_default();
        self.check_members(spec, kind, &url)?;
        let stream = spec.stream.clone().unwrap_or_default();
        let mut wanted = WantedDestination { spec, kind, url, part, stream };
        match kind {
            Kind::Copy => self.copy(&mut wanted)?,
            Kind::Webhook => self.webhook(&mut wanted)?,
            Kind::Stream => {
                for (key, list) in STREAM_KEYS.into_iter().zip(self.rules(spec)) {
                    if !list.is_empty()
                        && wanted.stream.insert(key.to_owned(), list.into()).is_some()
                    {
                        let cause =
                            format!("the stream has {key}, and also a list of tables or columns");
                        return Err(self.spec.mistake(spec.part.line, cause, "keep one of them"));
                    }
                }
            }
            Kind::Sink => return Ok(wanted),
        }

        self.shape(&mut wanted)?;
        for event_key in EVENT_KEYS {
            self.event_key(&mut wanted, event_key)?;
        }
        Ok(wanted)
    }

    /// Lets the source write to its trail the messages that the outboxes ask for, and no others.
    fn outbox_prefixes(
        &self,
        source: &mut WantedPart,
        destinations: &[WantedDestination<'_>],
    ) -> Result<()> {
        let is_postgres = match &self.spelling {
            Some(spelling) => {
                spelling.endpoint.as_ref().is_some_and(|it| it.engine == Engine::Postgres)
            }
            None => setting(&source.keys, CLASS).to_lowercase().contains("postgres"),
        };

        let mut prefixes = BTreeSet::new();
        for WantedDestination { part, .. } in destinations {
            let Some(prefix) = outbox::prefix_of(setting(&part.keys, outbox::SETTING)) else {
                continue;
            };
            if !is_postgres {
                let line = part.lines.get(outbox::SETTING).copied().unwrap_or(part.line);
                let cause = "an outbox of messages needs a PostgreSQL source";
                return Err(self.spec.mistake(line, cause, "write outbox: {table: NAME}"));
            }
            prefixes.insert(prefix);
        }

        if prefixes.is_empty() {
            source.clear_unless_given(&[PREFIXES_KEY]);
            return Ok(());
        }

        // The file can list further prefixes, for sinks outside the pipeline.
        let given = setting(&source.keys, PREFIXES_KEY).split(',').map(str::trim);
        prefixes.extend(given.filter(|prefix| !prefix.is_empty()).map(str::to_owned));
        source.keys.insert(PREFIXES_KEY.to_owned(), Vec::from_iter(prefixes).join(","));
        Ok(())
    }

    /// Turns one key of a destination of events into its setting, or clears that.
    fn event_key(&self, wanted: &mut WantedDestination<'_>, event_key: &EventKey) -> Result<()> {
        let EventKey { key, setting, .. } = *event_key;
        let file_keys = wanted.target_kind(self.context).map(|kind| kind.form().file_keys);
        let has_topics = file_keys.is_some_and(|keys| keys.iter().any(|(own, _)| *own == "topics"));
        let is_sink = has_topics || wanted.kind == Kind::Webhook;
        let Some(Text { value, line }) = wanted.spec.events.get(key) else {
            if is_sink {
                wanted.part.clear_unless_given(&[setting]);
            }
            return Ok(());
        };

        if wanted.kind == Kind::Stream && event_key.is_for_streams {
            let attribute = serde_json::from_str::<Value>(value).unwrap_or_default();
            if wanted.stream.insert(setting.to_owned(), attribute).is_some() {
                let cause = format!("this line and the stream's {setting} say the same");
                return Err(self.spec.mistake(*line, cause, "keep one of them"));
            }
            return Ok(());
        }

        if !is_sink {
            return self.forbid(&format!("a {}", wanted.kind.name()), &[(key, Some(*line))]);
        }
        let is_events = wanted.spec.mode.as_ref().is_some_and(|mode| mode.value == "events");
        if event_key.needs_events && !is_events {
            let cause = format!("{key} needs mode: events, because a copy needs every change");
            return Err(self.spec.mistake(
                *line,
                cause,
                format!("write mode: events, or remove {key}"),
            ));
        }
        self.set(&mut wanted.part, setting, value, *line)
    }

    fn shape(&self, wanted: &mut WantedDestination<'_>) -> Result<()> {
        let WantedDestination { spec, kind, part, stream, .. } = wanted;
        let PartSpec { shape: written, mask_key, .. } = &spec.part;

        if *kind == Kind::Stream {
            if let Some(key) = mask_key.as_ref().filter(|it| !it.value.starts_with("${")) {
                let cause = "a stream's mask_key must be a reference, because its readers can see its definition";
                return Err(self.spec.mistake(key.line, cause, "write mask_key: ${env:MASK_KEY}"));
            }

            let rules =
                written.first_line().map(|line| (shape::SETTING, json!(written.spec), line));
            let key = mask_key.as_ref().map(|it| (STREAM_MASK_KEY, json!(it.value), it.line));
            for (name, value, line) in rules.into_iter().chain(key) {
                if stream.insert(name.to_owned(), value).is_some() {
                    let cause = format!("this line and the stream's {name} say the same");
                    return Err(self.spec.mistake(line, cause, "keep one of them"));
                }
            }
            return Ok(());
        }

        if let Some(line) = written.first_line() {
            self.set(part, shape::SETTING, &written.spec.to_setting(), line)?;
        }

        if let Some(key) = mask_key {
            self.set(part, shape::MASK_KEY, &key.value, key.line)?;
            // The id shows when a reference stands for another key than the one of the stored hashes.
            if key.value.contains("${") {
                let id = mask_key_id(&resolved_secret(self.context, self.spec, key)?);
                self.set(part, shape::MASK_KEY_ID, &id, key.line)?;
            }
        }

        part.clear_unless_given(&[shape::SETTING, shape::MASK_KEY, shape::MASK_KEY_ID]);
        Ok(())
    }

    fn check_members(&self, spec: &DestinationSpec, kind: Kind, url: &str) -> Result<()> {
        let DestinationSpec { part, .. } = spec;
        let line = |text: &Option<Text>| text.as_ref().map(|text| text.line);
        // The members that this kind does not have, each with its line if the file gives it.
        let mut inapplicable = Vec::new();
        if kind != Kind::Copy {
            inapplicable.push(("password", line(&part.password)));
            inapplicable.push(("schema", spec.schema.map(|_| part.line)));
            if !is_takeover_file(self.spec) {
                inapplicable.push(("overwrite", spec.overwrite.then_some(part.line)));
            }
            let of_target = spec.of_kind.iter().map(|(key, text)| (*key, Some(text.line)));
            inapplicable
                .extend(of_target.filter(|(key, _)| kind != Kind::Webhook || *key != "format"));
            inapplicable.push(("audit", spec.audit.map(|_| part.line)));
        }

        if !matches!(kind, Kind::Webhook | Kind::Copy) {
            inapplicable.push(("mode", line(&spec.mode)));
        }

        if document_webhook::is_store_url(url) {
            document_webhook::check(self.spec, spec)?;
        } else if kind != Kind::Webhook {
            inapplicable.push(("secret", line(&spec.secret)));
            inapplicable.push(("batch", spec.batch.as_ref().map(|batch| batch.line)));
        }

        let lists = part.selection.lists().map(|(key, list)| (key, list.first().map(|it| it.line)));
        match kind {
            Kind::Stream => {
                inapplicable.push(("settings", part.settings.values().next().map(|it| it.line)))
            }
            Kind::Sink => inapplicable.extend(lists),
            Kind::Copy | Kind::Webhook => {}
        }

        if kind == Kind::Sink {
            inapplicable.extend(part.shape.members().chain([("mask_key", line(&part.mask_key))]));
            let events = EVENT_KEYS.iter().map(|it| (it.key, spec.events.get(it.key)));
            inapplicable.extend(events.map(|(key, text)| (key, text.map(|text| text.line))));
        }

        let is_events = spec.mode.as_ref().is_some_and(|mode| mode.value == "events");
        let name = if kind == Kind::Copy && is_events { "Kafka destination" } else { kind.name() };
        self.forbid(&format!("a {name}"), &inapplicable)?;
        let Some(spelling) = &self.spelling else {
            let url = ("url", line(&part.url).filter(|_| kind == Kind::Copy));
            return self
                .forbid("a destination whose source has no url", &[&[url], &lists[..]].concat());
        };

        let source = spelling.form.kind();
        // A mistyped name would send what it was meant to hide.
        let unconfirmed = if spelling.can_confirm() { &[][..] } else { &lists[1..] };
        self.forbid(
            &format!("a destination of {}, whose names cannot be confirmed", source.product()),
            unconfirmed,
        )?;
        match part.selection.exclude_columns.iter().find(|it| spelling.column(&it.value).is_none())
        {
            Some(entry) => Err(self.spec.mistake(
                entry.line,
                "a column has an empty name",
                "write TABLE.COLUMN",
            )),
            None => Ok(()),
        }
    }

    fn rules(&self, spec: &DestinationSpec) -> [Vec<Value>; 2] {
        self.spelling.as_ref().map(|it| to_rules(it, &spec.part.selection)).unwrap_or_default()
    }

    fn copy(&self, wanted: &mut WantedDestination<'_>) -> Result<()> {
        let WantedDestination { spec, url, part, .. } = wanted;
        let written = spec.part.url.clone().unwrap_or_default();
        let located = |error| self.spec.locate(written.line, error);
        let kind = self.context.kinds.target(url).map_err(located)?;
        let request = DestinationRequest { url: url.clone(), ..Default::default() };
        let login = kind.admit(&request, self.context.allowed_paths).map_err(located)?;
        login.report_warnings(self.context.api.operator());
        *url = login.url;

        let in_url = login.variables.get(TARGET_PASSWORD).filter(|it| !it.is_empty());
        let is_overridden = SINK_LOGIN_KEYS.iter().any(|key| part.keys.contains_key(*key));
        // Only a database's user can follow the referenced URL.
        let start =
            if is_overridden || login.endpoint.is_none() { URL_PASSWORD } else { URL_LOGIN };
        if let Some(password) = password_of(&spec.part, &written, in_url, start) {
            match kind.target(url, &()).map_err(located)?.password_key() {
                Some(key) => self.set(part, key, &password.value, password.line)?,
                None => self.forbid("this target", &[("password", Some(password.line))])?,
            }
        }

        let of_kind = spec.of_kind.iter().map(|(member, text)| (*member, text));
        // A webhook with documents has only one mode.
        let is_webhook = document_webhook::is_store_url(url);
        let further = spec.mode.as_ref().filter(|_| !is_webhook).map(|mode| ("mode", mode));
        self.secret(spec, part)?;
        for (member, text) in of_kind.chain(further) {
            match kind.form().all_file_keys().into_iter().find(|(own, _)| *own == member) {
                Some((_, key)) => self.set(part, key, &text.value, text.line)?,
                None => self.forbid("this target", &[(member, Some(text.line))])?,
            }
        }
        part.lines.extend(spec.document_lines.clone());

        let selection = &spec.part.selection;
        let lists = self.spelling.as_ref().map(|it| to_lists(it, selection)).unwrap_or_default();
        for ((key, list), (_, names)) in
            list_keys(None).into_iter().zip(lists).zip(selection.lists())
        {
            match names.first() {
                Some(first) => self.set(part, key, &list, first.line)?,
                None => part.cleared.extend((!part.keys.contains_key(key)).then_some(key)),
            }
        }

        let is_comparable = self.spelling.as_ref().is_some_and(|it| it.form.kind().is_comparable())
            && kind.comparison_obstacle(&part.keys).is_none();
        match (spec.audit, kind.form().accepts_audit() && is_comparable) {
            (Some(is_on), true) => self.set(part, AUDIT, &is_on.to_string(), part.line)?,
            (None, true) => drop(part.defaults.insert(AUDIT.to_owned(), "true".to_owned())),
            (audit, false) => {
                let line = (audit == Some(true)).then_some(part.line);
                self.forbid("this source and target", &[("audit", line)])?;
            }
        }
        Ok(())
    }

    fn secret(&self, spec: &DestinationSpec, part: &mut WantedPart) -> Result<()> {
        let Some(secret) = &spec.secret else { return Ok(()) };
        self.set(part, WEBHOOK_SECRET, secret_setting(&secret.value), secret.line)
    }

    fn webhook(&self, wanted: &mut WantedDestination<'_>) -> Result<()> {
        let WantedDestination { spec, url, part, .. } = wanted;
        let given = spec.part.url.clone().unwrap_or_default();
        if Address::parse(url).is_err() {
            let suggestion = "correct it; put placeholders into the setting http.url.path";
            return Err(self.spec.mistake(given.line, "the webhook's URL is invalid", suggestion));
        }

        if let Some(mode) = spec.mode.as_ref().filter(|mode| mode.value == INVALIDATE) {
            let cause = "a webhook has no mode invalidate";
            return Err(self.spec.mistake(mode.line, cause, "write mode: events or mode: copy"));
        }

        // The sink resolves the references itself, so that it stores no token.
        self.set(part, WEBHOOK_URL, &given.value, given.line)?;
        if let Some(mode) = &spec.mode {
            self.set(part, WEBHOOK_MODE, &mode.value, mode.line)?;
        }
        self.secret(spec, part)?;

        if let Some(format) = spec.of_kind.get("format") {
            if format.value != SIMPLE {
                let cause = format!("a webhook has no format {}", format.value);
                let suggestion =
                    "write format: simple, or choose a body with the setting http.body";
                return Err(self.spec.mistake(format.line, cause, suggestion));
            }
            self.set(part, WEBHOOK_BODY, SIMPLE, format.line)?;
        }

        if let Some(batch) = &spec.batch {
            for (key, value) in batch.settings() {
                self.set(part, key, &value, batch.line)?;
            }
        }

        let line = spec.part.selection.first().map_or(part.line, |first| first.line);
        for (key, list) in WEBHOOK_KEYS.into_iter().zip(self.rules(spec)) {
            match list.is_empty() {
                true => part.cleared.extend((!part.keys.contains_key(key)).then_some(key)),
                false => self.set(part, key, &Value::from(list).to_string(), line)?,
            }
        }
        part.defaults.insert(CLASS.to_owned(), "HttpSink".to_owned());
        part.defaults.insert(NOT_FOUND_KEY.to_owned(), NOT_FOUND_MS.to_owned());
        Ok(())
    }
}

/// Returns a secret with the values of its references.
pub(crate) fn resolved_secret(
    context: Context<'_>,
    spec: &PipelineSpec,
    secret: &Text,
) -> Result<String> {
    let settings = Settings::from([("the secret".to_owned(), secret.value.clone())]);
    let resolved = context.platform.resolve(&settings).map_err(|problems| {
        let cause = highwater_pipeline_traits::error::listed(&problems);
        spec.mistake(secret.line, cause, "correct the reference, or let the server read it")
    })?;
    Ok(resolved.into_values().collect())
}

/// Returns the value of a part's password setting. `in_url` is the password of the resolved `url`.
fn password_of(part: &PartSpec, url: &Text, in_url: Option<&String>, start: &str) -> Option<Text> {
    let of_url = password_reference(&url.value, in_url.is_some(), start).or(in_url.cloned());
    part.password.clone().or(of_url.map(|value| Text { value, line: url.line }))
}
