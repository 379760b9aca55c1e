//! Describes a stored pipeline as a file whose plan is empty. No I/O but for the resolution of paths.
//!
//! Only masked settings are written, so the file holds no secret. Whatever a file's own members cannot
//! express exactly goes into `settings`. In this file, `rest` holds the settings that no member has
//! taken yet.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::rules::events::SIMPLE;
use highwater_cdc::rules::events::outbox::message::PREFIXES_KEY;
use highwater_cdc::rules::events::outbox::{self};
use highwater_cdc::schema::{FOLLOW_IDS_KEY, NEED_EVENTS_KEY};
use highwater_cdc::{DROPPED_EXCLUSIONS, defaults};
use highwater_connector::{UrlForm, mask_url_passwords, patterns, url_passwords};
use highwater_pipeline_traits::connector::PASSWORD;
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::kind::{
    DestinationRequest, SchemaLevel, Settings, TargetKind, literal_setting, setting,
};
use highwater_pipeline_traits::text::segment;
use serde_json::{Map, Value, json};

use super::changes::shown_url;
use super::defaults::{CODEC, COMPRESSION, OMIT, UNCHANGED_VALUES};
use super::moved_source::former_database;
use super::shape::settings::take_shape;
use super::shape::source_columns::take_columns;
use super::url_references::{
    URL_LOGIN, URL_PASSWORD, USER, default_port, password_reference, resolve_url,
};
use super::wanted::{AUDIT, CLASS, WEBHOOK_MODE, WEBHOOK_SECRET, WEBHOOK_URL, Wanted};
use crate::file::{
    DestinationSpec, MASK, PartSpec, PipelineSpec, Selection, Text, WrittenBatch, WrittenEvents,
};
use crate::model::pipeline::{Kind, Pipeline, StoredDestination, definition, form_of, prefix_of};
use crate::model::selection::{
    STREAM_KEYS, WEBHOOK_KEYS, list_keys, named_tables, removed_columns, to_rules,
};
use crate::model::{Context, StoredConnector};
use crate::source::plan::{name_for, tables_of};
use crate::source::spelling::Spelling;
use crate::webhook::{NO_SECRET, NOT_FOUND_KEY, NOT_FOUND_MS, WEBHOOK_BODY, generated_secret};

/// Returns the file of a pipeline that has its source connector.
pub(crate) fn spec(
    context: Context<'_>,
    pipeline: &Pipeline,
    source: &StoredConnector,
) -> PipelineSpec {
    let mut spec = PipelineSpec { name: (&*pipeline.name).into(), ..PipelineSpec::default() };
    let urls = &pipeline.record.urls;
    let written =
        urls.get(&source.name).filter(|url| former_database(context, pipeline, url).is_none());
    let referenced = written.and_then(|url| with_reference(context, &spec, source, url));
    let (part, spelling) = referenced.or_else(|| with_url(context, &spec, source, None)).unzip();
    spec.source = part.unwrap_or_else(|| settings_only(source.shown.clone()));

    let trail = prefix_of(context.kinds, &source.shown);
    let exporter = Exporter { context, spelling: spelling.as_ref(), trail: trail.as_deref(), urls };
    for member in &pipeline.members {
        let mut destination = exporter.destination(member);
        destination.key.clone_from(&member.key);
        // The key `outbox` selects its table.
        if let Some((table, spelling)) = destination.outbox_table().zip(spelling.as_ref()) {
            let pattern = spelling.table(&table.value);
            destination.part.selection.tables.pop_if(|last| spelling.table(&last.value) == pattern);
        }
        if spec.part_name(&destination) != member.stored.name {
            destination.name = Some((&*member.stored.name).into());
        }
        spec.destinations.push(destination);
    }

    // Leave out the source's settings that follow from its destinations.
    let members = &pipeline.members;
    if spelling.is_some() && !members.is_empty() && members.iter().all(|it| it.kind == Kind::Copy) {
        spec.source.settings.retain(|key, text| key != COMPRESSION || text.value != CODEC);
    }

    let outboxes = members.iter().map(|it| setting(&it.stored.shown, outbox::SETTING));
    let prefixes = Vec::from_iter(outboxes.filter_map(outbox::prefix_of).collect::<BTreeSet<_>>());
    spec.source
        .settings
        .retain(|key, text| key != PREFIXES_KEY || text.value != prefixes.join(","));

    let mut modes = spec.destinations.iter().filter_map(|it| it.mode.as_ref());
    if spelling.is_some() && modes.any(|mode| mode.value == "events") {
        spec.source.settings.retain(|key, text| key != NEED_EVENTS_KEY || text.value != "true");
    }
    spec
}

fn settings_only(mut rest: Settings) -> PartSpec {
    rest.remove("name");
    if let Some(url) = rest.get_mut(WEBHOOK_URL) {
        *url = shown_url(url);
    }
    PartSpec {
        settings: rest.into_iter().map(|(key, value)| (key, value.into())).collect(),
        ..PartSpec::default()
    }
}

/// Returns the URL that a source's settings stand for, without its password.
pub(crate) fn source_url(
    context: Context<'_>,
    form: &dyn UrlForm,
    source: &StoredConnector,
) -> Option<String> {
    let part = |common| literal_setting(&source.shown, form.key(common));
    let database = literal_setting(&source.shown, form.database_key())?;
    let user = part("database.user")?;
    let host = part("database.hostname")?;
    let port = part("database.port").or_else(|| default_port(form))?;
    let is_list = form.database_key().ends_with(".list");
    let database = if is_list { tables_of(patterns(&database).first()?) } else { database };
    let url = match context.kinds.engine_of_class(&source.class) {
        Some(engine) => {
            let mut settings = source.shown.clone();
            settings.insert("database.port".to_owned(), port);
            Endpoint::of_source(engine, &settings, &database, None).ok()?.url(true)
        }
        None => format!(
            "{}://{}@{host}:{port}/{}",
            form.schemes().first()?,
            segment(&user),
            segment(&database)
        ),
    };
    Some(mask_url_passwords(&url))
}

/// Describes a source by the URL that its file has `written` with references.
fn with_reference(
    context: Context<'_>,
    empty: &PipelineSpec,
    source: &StoredConnector,
    written: &str,
) -> Option<(PartSpec, Spelling)> {
    let (mut part, spelling) = with_url(context, empty, source, Some(written))?;
    let key = spelling.form.key(PASSWORD);
    if setting(&source.config, key).starts_with(URL_LOGIN) {
        // The connector already follows the URL's user.
        part.settings.remove(spelling.form.key(USER));
    }

    let mut spec = empty.clone();
    spec.source = PartSpec { password: None, ..part.clone() };
    // If the URL alone yields the stored password setting, the file needs no `password`.
    let implied = Wanted::of(context, &spec, true).ok()?.source.keys.remove(key);
    if [&source.config, &source.shown].iter().any(|stored| stored.get(key) == implied.as_ref()) {
        return Some((spec.source, spelling));
    }

    // A file cannot have two passwords.
    url_passwords(written).is_empty().then_some((part, spelling))
}

/// Describes a source by its URL, or by the `written` one, unless that would change a setting.
fn with_url(
    context: Context<'_>,
    empty: &PipelineSpec,
    source: &StoredConnector,
    written: Option<&str>,
) -> Option<(PartSpec, Spelling)> {
    let form = form_of(context.kinds, &source.shown)?;
    let is_adopted = name_for(empty.name()) != empty.name();
    let mut spec = empty.clone();
    spec.source.url =
        Some(written.map(str::to_owned).or_else(|| source_url(context, form, source))?.into());
    let spelling = Wanted::of(context, &spec, is_adopted).ok()?.spelling?;

    let mut rest = source.shown.clone();
    spec.source.password =
        rest.remove(form.key(PASSWORD)).filter(|it| !it.is_empty()).map(Text::from);
    let [.., excluded] = list_keys(Some(form));
    spec.source.shape = take_columns(&mut rest, excluded, &spelling);
    spec.source.selection = take_lists(&mut rest, Some(form), &spelling, true);
    let wanted = Wanted::of(context, &spec, is_adopted).ok()?.source;
    let port = form.key("database.port");
    // Applying the file must not add a setting, apart from the default port.
    if wanted.keys.keys().any(|key| key != port && !source.shown.contains_key(key)) {
        return None;
    }

    let is_implied = |key: &String, value: &String| {
        let implied_value = wanted.keys.get(key).or_else(|| wanted.defaults.get(key));
        // The destinations decide whether the source follows ids, and omits unchanged values.
        implied_value == Some(value)
            || key == highwater_cdc::direct::SINK_KEY && !value.is_empty()
            || key == FOLLOW_IDS_KEY
            || key == form.key(UNCHANGED_VALUES) && value == OMIT
            || key == defaults::KEY && value == "true"
    };
    rest.retain(|key, value| !is_implied(key, value));
    spec.source.settings = settings_only(rest).settings;
    Some((spec.source, spelling))
}

/// Moves each list out of `rest` whose patterns are all plain names. Exclusions stay unless their
/// names can be confirmed.
fn take_lists(
    rest: &mut Settings,
    form: Option<&dyn UrlForm>,
    spelling: &Spelling,
    can_confirm: bool,
) -> Selection {
    let mut take = |key: &str, pattern_of: &dyn Fn(&str) -> Option<String>| {
        // Prefer the name without its schema. Either form must yield exactly the same pattern.
        let name = |pattern: &String| {
            let full = tables_of(pattern);
            let short = full.split_once('.').map(|(_, rest)| rest.to_owned());
            let is_exact = |name: &String| {
                !name.contains(',')
                    && name.trim() == name
                    && pattern_of(name).as_ref() == Some(pattern)
            };
            short.into_iter().chain([full]).find(is_exact).map(Text::from)
        };
        let names: Option<Vec<_>> = patterns(setting(rest, key)).iter().map(name).collect();
        let names = names.unwrap_or_default();
        if !names.is_empty() {
            rest.remove(key);
        }
        names
    };
    let [tables, exclude_tables, columns] = list_keys(form);
    let table = |name: &str| Some(spelling.table(name));
    let mut selection = Selection { tables: take(tables, &table), ..Selection::default() };
    if can_confirm && selection.tables.is_empty() {
        selection.exclude_tables = take(exclude_tables, &table);
    }
    if can_confirm {
        selection.exclude_columns = take(columns, &|name| spelling.column(name));
    }
    selection
}

struct Exporter<'a> {
    context: Context<'a>,
    spelling: Option<&'a Spelling>,
    trail: Option<&'a str>,
    /// The URLs that were written with references, by the names of their connectors.
    urls: &'a Settings,
}

impl Exporter<'_> {
    fn destination(&self, member: &StoredDestination) -> DestinationSpec {
        let mut rest = member.stored.shown.clone();
        if rest.get("topics").map(String::as_str) == self.trail {
            rest.remove("topics");
        }

        // Its ids mean nothing in another trail.
        rest.remove(DROPPED_EXCLUSIONS);

        let mut unshaped = rest.clone();
        let PartSpec { shape, mask_key, .. } = take_shape(&mut unshaped);
        let events = WrittenEvents::take(&mut unshaped);
        let config = &member.stored.config;
        if generated_secret(config).is_some() {
            unshaped.remove(WEBHOOK_SECRET);
        } else if config.get(WEBHOOK_SECRET).is_some_and(String::is_empty) {
            unshaped.insert(WEBHOOK_SECRET.to_owned(), NO_SECRET.to_owned());
        }

        let described = match member.kind {
            Kind::Copy => self.copy(&member.stored, unshaped),
            Kind::Webhook => self.webhook(&member.stored.shown, unshaped),
            Kind::Stream => Some(self.stream(unshaped)),
            Kind::Sink => None,
        };

        match described {
            Some(it) => {
                DestinationSpec { part: PartSpec { shape, mask_key, ..it.part }, events, ..it }
            }
            None => DestinationSpec { part: settings_only(rest), ..DestinationSpec::default() },
        }
    }

    fn is_queryable(&self) -> bool {
        self.spelling.is_some_and(|spelling| spelling.form.kind().is_queryable())
    }

    fn copy(&self, stored: &StoredConnector, mut rest: Settings) -> Option<DestinationSpec> {
        let kind = self.context.kinds.target_of_class(&stored.class)?;
        let described = kind.url_of(&stored.shown).filter(|_| !rest.contains_key("topics"))?;
        let password_key = kind.target(&described.url, &()).ok()?.password_key();
        let mut password = password_key.and_then(|key| rest.remove(key));
        let written = self.written_url(&*kind, stored);
        if let Some(url) = written {
            let implied = [URL_LOGIN, URL_PASSWORD].map(|it| password_reference(url, true, it));
            if implied.contains(&password)
                || url.contains(MASK) && password.as_deref() == Some(MASK)
            {
                password = None;
            }
        }

        // A file cannot have two passwords.
        let written = written.filter(|url| password.is_none() || url_passwords(url).is_empty());
        for key in described.implied_keys.iter().chain(&described.source_login_keys).chain(&[CLASS])
        {
            rest.remove(*key);
        }

        let selection = take_lists(&mut rest, None, self.spelling?, self.spelling?.can_confirm());
        let is_audited = self.spelling?.form.kind().is_comparable()
            && matches!(setting(&rest, AUDIT), "true" | "false");
        let audit =
            is_audited.then(|| rest.remove(AUDIT).is_some_and(|value| value.trim() == "true"));
        // The events of a new trail get this start without the file naming it.
        if super::defaults::has_kafka_events(&rest) {
            rest.retain(|key, value| key != "begin" || value != "earliest");
        }

        let own_keys = kind.form().all_file_keys().into_iter();
        let mut of_kind: BTreeMap<_, _> = own_keys
            .filter_map(|(member, key)| Some((member, Text::from(rest.remove(key)?))))
            .collect();
        Some(DestinationSpec {
            mode: of_kind.remove("mode"),
            of_kind,
            part: PartSpec {
                url: Some(written.unwrap_or(&described.url).into()),
                password: password.map(Text::from),
                selection,
                ..settings_only(rest)
            },
            schema: described
                .schema
                .filter(|it| *it != SchemaLevel::Tables || !self.is_queryable()),
            audit,
            ..DestinationSpec::default()
        })
    }

    /// Returns the URL that a copy's file has written with references, if it still names that target.
    fn written_url(&self, kind: &dyn TargetKind, stored: &StoredConnector) -> Option<&String> {
        let written = self.urls.get(&stored.name)?;
        let request = DestinationRequest {
            url: resolve_url(self.context, written).ok()?,
            ..Default::default()
        };
        let wanted = kind.admit(&request, self.context.allowed_paths).ok()?.url;
        // The user may have been rotated.
        let resolved = self.context.platform.resolve(&stored.config);
        let actual = kind.url_of(resolved.as_ref().unwrap_or(&stored.shown))?.url;

        let canonical = |url: &str| kind.target(url, &()).ok().map(|target| target.url());
        (canonical(&wanted)? == canonical(&actual)?).then_some(written)
    }

    fn webhook(&self, stored: &Settings, mut rest: Settings) -> Option<DestinationSpec> {
        let url = Some(shown_url(&rest.remove(WEBHOOK_URL)?).into());
        rest.remove(CLASS);
        let is_known =
            matches!(rest.get(WEBHOOK_MODE).map(String::as_str), Some("events" | "copy"));
        let mode = is_known.then(|| rest.remove(WEBHOOK_MODE)).flatten().map(Text::from);
        // The start applies only to a new webhook, and its mode chooses one.
        if mode.is_some() {
            rest.remove("begin");
        }
        super::events::export(stored, &mut rest);
        rest.retain(|key, value| key != NOT_FOUND_KEY || value != NOT_FOUND_MS);

        let secret = rest.remove(WEBHOOK_SECRET).map(Text::from);
        let batch = WrittenBatch::take(&mut rest);
        let mut of_kind = BTreeMap::new();
        if setting(&rest, WEBHOOK_BODY) == SIMPLE {
            rest.remove(WEBHOOK_BODY);
            of_kind.insert("format", Text::from(SIMPLE));
        }

        let selection = self.take_rules(&mut rest, WEBHOOK_KEYS, &|list| Some(list));
        let part = PartSpec { url, selection, ..settings_only(rest) };
        Some(DestinationSpec { part, mode, secret, batch, of_kind, ..DestinationSpec::default() })
    }

    fn stream(&self, mut rest: Settings) -> DestinationSpec {
        let complete = |definition: Value| self.context.platform.complete_stream(&definition).ok();
        let minimal = json!({ "source": { "trail": self.trail.unwrap_or("trail") } });
        let selection = self.take_rules(&mut rest, STREAM_KEYS, &|list| {
            let key = if list[0]["column"].is_null() { "rules" } else { "masks" };
            let mut definition = minimal.clone();
            definition[key] = list;
            Some(complete(definition)?[key].take())
        });
        let defaults = complete(minimal).unwrap_or_default();
        let mut attributes: Map<String, Value> =
            serde_json::from_value(definition(&rest)).unwrap_or_default();
        attributes.retain(|name, value| defaults[name] != *value);
        let part = PartSpec { selection, ..PartSpec::default() };
        DestinationSpec { part, stream: Some(attributes), ..DestinationSpec::default() }
    }

    /// Moves rules and masks out of `rest` if a file's lists stand for exactly them. `stored_form`
    /// converts a list as storing it would.
    fn take_rules(
        &self,
        rest: &mut Settings,
        [rules, masks]: [&str; 2],
        stored_form: &dyn Fn(Value) -> Option<Value>,
    ) -> Selection {
        let Some(spelling) = self.spelling.filter(|spelling| spelling.can_confirm()) else {
            return Selection::default();
        };

        let short = |table: &str| {
            let short = table.split_once('.').map(|(_, rest)| rest);
            short
                .filter(|it| spelling.table(it) == spelling.table(table))
                .unwrap_or(table)
                .to_owned()
        };
        // Other sources store each name after `*.`, and a qualified one also without that.
        let written = |name: &str| match self.is_queryable() || name == "*" {
            true => Some(name.to_owned()),
            false => name.strip_prefix("*.").map(str::to_owned),
        };
        let texts = |names: Vec<String>| {
            names.iter().filter_map(|name| written(name)).map(|name| short(&name).into()).collect()
        };
        let column = |[table, column]: [String; 2]| match table.as_str() {
            "*" => Text::from(column),
            table => format!("{}.{column}", short(table)).into(),
        };

        let [tables, exclude_tables] =
            named_tables(setting(rest, rules)).unwrap_or_default().map(texts);
        let removed = removed_columns(setting(rest, masks)).unwrap_or_default().into_iter();
        let removed = removed.filter_map(|it| Some([written(&it.table)?, it.entry()]));
        let mut selection =
            Selection { tables, exclude_tables, exclude_columns: removed.map(column).collect() };

        let is_writable = |list: &[Text]| list.iter().all(|name| !name.value.contains(','));
        let is_plain = selection.lists().iter().all(|(_, list)| is_writable(list))
            && (selection.tables.is_empty() || selection.exclude_tables.is_empty());
        let mut take = |key: &str, list: Vec<Value>| {
            let stored = serde_json::from_str::<Value>(setting(rest, key)).ok();
            is_plain
                && !list.is_empty()
                && stored_form(list.into()) == stored
                && rest.remove(key).is_some()
        };
        // A list stays in the selection only if converting it back yields the stored setting.
        let [derived_rules, derived_masks] = to_rules(spelling, &selection);
        if !take(rules, derived_rules) {
            (selection.tables, selection.exclude_tables) = (Vec::new(), Vec::new());
        }
        if !take(masks, derived_masks) {
            selection.exclude_columns.clear();
        }
        selection
    }
}
