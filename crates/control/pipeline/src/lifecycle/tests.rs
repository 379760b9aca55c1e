//! The planner without servers. A model of what each file selects is the reference.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use highwater_api::lifecycle::Effect;
use highwater_connector::{AllowedPaths, Problem, SinkConnector};
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::host::{Host, Permission};
use highwater_pipeline_traits::kind::{
    Draft, Field, Form, Kinds, Place, Settings, SinkMatch, SinkUrl, Target, TargetKind, Verifier,
    VerifyOptions,
};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::Server;
use highwater_verify::{Listed, TableName};
use http::Method;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::file::PipelineSpec;
use crate::model::pipeline::{Kind, ObservedPipelines, Pipeline, discover};
use crate::model::selection::Lists;
use crate::plan::changes::Changes;
use crate::plan::effects::Effects;
use crate::plan::names::{Catalog, Column, compiled, confirm};
use crate::plan::wanted::Wanted;

type Result<T> = std::result::Result<T, CommandError>;

const TABLES: [&str; 3] = ["a", "b", "c"];
const COLUMNS: [&str; 2] = ["x", "y"];

/// A server that only stores connectors and streams, and a destination with the URL `fake:copy`.
#[derive(Clone, Default)]
struct Fake {
    connectors: Vec<StoredConnector>,
    streams: Vec<StoredConnector>,
    records: BTreeMap<String, Value>,
}

#[async_trait(?Send)]
impl Server for Fake {
    fn url(&self) -> &str {
        "http://server.invalid"
    }

    fn operator(&self) -> &dyn Operator {
        &()
    }

    async fn send(&self, _: Method, path: &str, _: Option<&Value>) -> Result<Value> {
        unreachable!("the planner has called {path}")
    }
}

#[async_trait(?Send)]
impl Platform for Fake {
    fn connectors(&self) -> Vec<StoredConnector> {
        self.connectors.clone()
    }

    fn records(&self) -> BTreeMap<String, Value> {
        self.records.clone()
    }

    async fn store(&self, _: &str, _: Option<Value>) -> Result<()> {
        unreachable!("the planner changes nothing")
    }

    fn resolve(&self, settings: &Settings) -> std::result::Result<Settings, Vec<Problem>> {
        Ok(settings.clone())
    }

    fn complete_stream(&self, definition: &Value) -> std::result::Result<Value, String> {
        Ok(definition.clone())
    }

    fn follows(&self, _: &str) -> bool {
        false
    }

    async fn delete_topic(&self, _: &str) -> Result<()> {
        unreachable!("the planner changes nothing")
    }

    async fn delete_group(&self, _: &str) -> Result<()> {
        unreachable!("the planner changes nothing")
    }
}

impl TargetKind for Fake {
    fn name(&self) -> &'static str {
        "fake"
    }

    fn scheme(&self) -> &'static str {
        "fake:"
    }

    fn form(&self) -> Form {
        Form::new("fake", Field::new("Fake", ""))
    }

    fn has_class(&self, class: &str) -> bool {
        class == "FakeSink"
    }

    fn connector(&self, _: &Host) -> Option<Arc<dyn SinkConnector>> {
        None
    }

    fn target(&self, _: &str, _: &dyn Operator) -> Result<Box<dyn Target>> {
        Ok(Box::new(Self::default()))
    }

    fn stored_verifier(&self, _: &str, _: &Settings, _: &Host) -> Result<Box<dyn Verifier>> {
        unreachable!("a verifier needs a real source")
    }

    fn place(&self, _: &Settings) -> Place {
        Place::new("Fake", None)
    }

    fn url_of(&self, _: &Settings) -> Option<SinkUrl> {
        Some(SinkUrl::new("fake:copy".to_owned(), []))
    }
}

impl Target for Fake {
    fn url(&self) -> String {
        "fake:copy".to_owned()
    }

    fn permissions(&self) -> Vec<Permission> {
        Vec::new()
    }

    fn sink_match(&self, _: &Value) -> SinkMatch {
        SinkMatch::Exact
    }

    fn verifier(&self, _: &Endpoint, _: &VerifyOptions) -> Result<Box<dyn Verifier>> {
        unreachable!("a verifier needs a real source")
    }

    fn sink_config(&self, _: &dyn Operator, _: &Draft) -> Result<Value> {
        unreachable!("the planner checks no target")
    }
}

fn kinds() -> Kinds {
    let mut kinds = crate::source::tests::kinds();
    kinds.add_target(Fake::default());
    kinds
}

fn catalog() -> Catalog {
    let name = |table: &str| TableName { schema: "public".to_owned(), table: table.to_owned() };
    let column = |table, column: &str| Column {
        table: name(table).to_string(),
        name: column.to_owned(),
        is_key: false,
    };
    Catalog {
        tables: TABLES
            .map(|it| Listed { name: name(it), is_partitioned: false, ancestors: Vec::new() })
            .to_vec(),
        columns: TABLES.iter().flat_map(|table| COLUMNS.map(|it| column(table, it))).collect(),
    }
}

impl Fake {
    fn observe(&self, kinds: &Kinds) -> ObservedPipelines {
        let pipelines = discover(kinds, &self.connectors, &self.streams, &self.records);
        ObservedPipelines {
            connectors: self.connectors.clone(),
            streams: self.streams.clone(),
            pipelines,
        }
    }

    /// Plans a file. Returns its effects, and the server after the change.
    fn plan(&self, kinds: &Kinds, text: &str) -> Result<(Effects, Self)> {
        let allowed = AllowedPaths::new("", []);
        let observed = self.observe(kinds);
        let context = Context::new(self, self, kinds, &allowed);
        let spec = PipelineSpec::read(text, "")?;
        let absent = Pipeline { name: spec.name().to_owned(), ..Pipeline::default() };
        let pipeline = observed.pipelines.get(spec.name()).unwrap_or(&absent);
        let wanted = Wanted::of(context, &spec, pipeline.source.is_some())?;
        let changes = Changes::between(context, &wanted, pipeline, &observed)?;
        let catalog = changes.form.is_some_and(|it| it.schemes()[0] == "postgres").then(catalog);
        catalog.iter().try_for_each(|catalog| confirm(&wanted, &changes, catalog, &[]))?;
        let mut next = Self::default();
        next.add(kinds, &changes.source.after);
        for destination in &changes.destinations {
            let mut config = destination.change.after.clone();
            if destination.wanted.kind == Kind::Stream {
                let name = destination.wanted.part.name.clone();
                let active_topics = ["shop".to_owned()].into();
                next.streams.push(StoredConnector {
                    name,
                    shown: config.clone(),
                    config,
                    active_topics,
                    ..Default::default()
                });
            } else {
                config.entry("connector.class".to_owned()).or_insert_with(|| "FakeSink".to_owned());
                next.add(kinds, &config);
            }
        }

        let mut record = pipeline.record.clone();
        apply::complete(&mut record, &wanted, &changes);
        next.records.insert(spec.name().to_owned(), json!(record));
        Ok((Effects::of(spec.name(), &changes, catalog.as_ref())?, next))
    }

    fn add(&mut self, kinds: &Kinds, config: &Settings) {
        let source = kinds.source_of_class(&config["connector.class"]);
        let mut shown = config.clone();
        shown
            .iter_mut()
            .filter(|(key, _)| key.ends_with("password"))
            .for_each(|(_, it)| *it = "********".to_owned());
        self.connectors.push(StoredConnector {
            name: config["name"].clone(),
            is_source: !config.contains_key("topics"),
            class: source.map_or(&*config["connector.class"], |it| it.classes()[0]).to_owned(),
            config: config.clone(),
            shown,
            ..StoredConnector::default()
        });
    }

    fn export(&self, kinds: &Kinds) -> String {
        let allowed = AllowedPaths::new("", []);
        let observed = self.observe(kinds);
        let pipeline = observed.pipelines.values().next().unwrap();
        let context = Context::new(self, self, kinds, &allowed);
        crate::plan::export::spec(context, pipeline, pipeline.source.as_ref().unwrap()).to_yaml()
    }

    /// Returns the columns that the stored settings send to a destination.
    fn received(&self, destination: &str) -> BTreeSet<(usize, usize)> {
        let name = format!("shop-{destination}");
        let own = self.connectors.iter().chain(&self.streams).find(|it| it.name == name).unwrap();
        let passes = |config: &Settings, (table, column): (usize, usize)| {
            let lists = Lists::of(config, None);
            lists.choose(&catalog().tables).unwrap().iter().any(|it| it.table == TABLES[table])
                && !compiled(&lists.columns)
                    .matches(&format!("public.{}.{}", TABLES[table], COLUMNS[column]))
        };
        cells()
            .filter(|cell| passes(&self.connectors[0].config, *cell) && passes(&own.config, *cell))
            .collect()
    }
}

fn cells() -> impl Iterator<Item = (usize, usize)> {
    (0..TABLES.len()).flat_map(|table| (0..COLUMNS.len()).map(move |column| (table, column)))
}

/// The lists of a source or a destination. A hidden column without a table is hidden in all.
#[derive(Clone, Debug)]
struct Choice {
    tables: BTreeSet<usize>,
    excludes: bool,
    hidden: BTreeSet<(Option<usize>, usize)>,
}

impl Choice {
    fn has(&self, table: usize) -> bool {
        self.tables.is_empty() || self.tables.contains(&table) != self.excludes
    }

    /// Returns true if a list names the column or its table as excluded.
    fn hides(&self, (table, column): (usize, usize)) -> bool {
        self.excludes && !self.has(table)
            || [None, Some(table)].iter().any(|it| self.hidden.contains(&(*it, column)))
    }

    fn added_to(&self, mut part: Value) -> Value {
        let tables: Vec<_> = self.tables.iter().map(|it| TABLES[*it]).collect();
        if !tables.is_empty() {
            part[if self.excludes { "exclude_tables" } else { "tables" }] = json!(tables);
        }
        let column = |(table, column): &(Option<usize>, usize)| {
            table.map(|it| format!("{}.", TABLES[it])).unwrap_or_default() + COLUMNS[*column]
        };
        part["exclude_columns"] = self.hidden.iter().map(column).collect();
        part
    }
}

#[derive(Clone, Debug)]
struct Model {
    source: Choice,
    destinations: BTreeMap<&'static str, Choice>,
}

impl Model {
    fn text(&self) -> String {
        let part = |(name, choice): (&&str, &Choice)| {
            let part = match *name {
                "copy" => json!({ "url": "fake:copy" }),
                "hook" => json!({ "url": "https://app.example/hook?token=s3cret", "mode": "copy" }),
                _ => json!({ "stream": {} }),
            };
            ((*name).to_owned(), choice.added_to(part))
        };
        let source = self.source.added_to(json!({ "url": "postgres://app:s3cret@db/shop" }));
        json!({ "name": "shop", "source": source, "destinations": Value::from_iter(self.destinations.iter().map(part)) }).to_string()
    }

    fn has(&self, destination: &str, table: usize) -> bool {
        self.source.has(table) && self.destinations[destination].has(table)
    }

    fn hides(&self, destination: &str, cell: (usize, usize)) -> bool {
        self.source.hides(cell) || self.destinations[destination].hides(cell)
    }

    fn selects(&self, destination: &str) -> BTreeSet<(usize, usize)> {
        cells()
            .filter(|cell| self.has(destination, cell.0) && !self.hides(destination, *cell))
            .collect()
    }
}

fn model() -> impl Strategy<Value = Model> {
    let choice = || {
        let column = (prop::option::of(0..TABLES.len()), 0..COLUMNS.len());
        (
            prop::collection::btree_set(0..TABLES.len(), 0..3),
            any::<bool>(),
            prop::collection::btree_set(column, 0..2),
        )
            .prop_map(|(tables, excludes, hidden)| Choice { tables, excludes, hidden })
    };
    let destinations = prop::collection::btree_map(
        prop::sample::select(&["copy", "hook", "app"][..]),
        choice(),
        1..3,
    );
    (choice(), destinations).prop_map(|(source, destinations)| Model { source, destinations })
}

/// Checks that the plan from `before` to `after` admits to everything that it does to a destination.
fn check_consent(before: &Model, after: &Model, name: &str, effects: &Effects) {
    let part = format!("shop-{name}");
    let says = |effect| {
        effects.steps.iter().any(|it| it.effect == effect && (it.part == "shop" || it.part == part))
    };
    if !after.destinations.contains_key(name) {
        return assert!(says(Effect::Delete), "the removal of {name} is silent");
    }

    for cell in after.selects(name).difference(&before.selects(name)) {
        assert!(
            !before.hides(name, *cell) || says(Effect::Reveal),
            "{cell:?} is revealed to {name}"
        );
        let reads = compiled(&Vec::from_iter(effects.reads.iter().cloned()));
        let is_read =
            !before.source.has(cell.0) || reads.matches(&format!("public.{}", TABLES[cell.0]));
        assert!(is_read || name == "app", "{name} lacks the existing values of {cell:?}");
    }

    let is_frozen =
        (0..TABLES.len()).any(|table| before.has(name, table) && !after.has(name, table));
    assert!(!is_frozen || says(Effect::Stop), "a table of {name} is frozen silently");
}

proptest! {
    #![proptest_config(highwater_testkit::config(100))]

    #[test]
    fn each_plan_selects_what_its_file_says_and_admits_its_consequences(files in prop::collection::vec(model(), 2..8)) {
        let (kinds, mut server, mut applied) = (kinds(), Fake::default(), None::<&Model>);
        for file in &files {
            let (effects, next) = match server.plan(&kinds, &file.text()) {
                Ok(planned) => planned,
                // A destination names a table that the source leaves out, or an exclusion moves to the source.
                Err(error) => {
                    let causes = ["the pipeline has no", "that the trail still has"];
                    prop_assert!(causes.iter().any(|it| error.what.contains(it)), "{error:?}");
                    continue;
                }
            };
            for name in file.destinations.keys() {
                prop_assert_eq!(next.received(name), file.selects(name));
            }
            for (before, name) in applied.iter().flat_map(|it| it.destinations.keys().map(move |name| (it, name))) {
                check_consent(before, file, name, &effects);
            }
            let exported = next.export(&kinds);
            prop_assert!(!exported.contains("s3cret"), "{exported}");
            for same in [file.text(), exported] {
                prop_assert_eq!(next.plan(&kinds, &same).unwrap().0.steps, Vec::new(), "{}", same);
            }
            (server, applied) = (next, Some(file));
        }
    }
}

#[test]
fn any_stored_source_is_exported_with_an_empty_plan() {
    let kinds = kinds();
    for (settings, expected) in [
        (
            "connector.class=postgres database.hostname=h database.user=u database.dbname=d",
            "url: 'postgres://u@h:5432/d'",
        ),
        (
            "connector.class=postgres database.hostname=h database.user=u database.dbname=d database.sslmode=require table.include.list=public.(a|b)",
            "sslmode=require",
        ),
        (
            "connector.class=postgres database.hostname=${env:HOST} database.user=u database.dbname=d",
            "connector.class: postgres",
        ),
        (
            r"connector.class=mysql database.hostname=h database.user=u database.include.list=d,e table.include.list=d\.a,e\.b",
            "tables: [a, e.b]",
        ),
        (
            "connector.class=sqlserver database.hostname=h database.user=u database.names=d database.password=s3cret",
            "password: '********'",
        ),
        (
            "connector.class=oracle cdc.database.host=h cdc.database.user=u cdc.database.service=d cdc.tables.include=HR.A",
            "oracle://u@h:1521/d",
        ),
        ("connector.class=FileStreamSource file=/in.txt topic=lines", "topic: lines"),
    ] {
        let settings = format!("name=my.shop topic.prefix=shop {settings}");
        let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
        let mut server = Fake::default();
        server.add(&kinds, &pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect());
        let exported = server.export(&kinds);
        assert!(exported.contains(expected), "{exported}");
        assert_eq!(server.plan(&kinds, &exported).unwrap().0.steps, [], "{exported}");
    }
}

#[test]
fn only_a_setting_that_the_file_had_is_removed_and_a_lifted_mask_needs_consent() {
    let kinds = kinds();
    let file = |settings: &str| {
        format!("name: shop\nsource: {{url: 'postgres://u@h/d', settings: {{{settings}}}}}")
    };
    let (_, mut server) =
        Fake::default().plan(&kinds, &file(r"column.mask.with.3.chars: 'public\.a\.x'")).unwrap();
    server.connectors[0].config.insert("snapshot.fetch.size".to_owned(), "7".to_owned());
    let (effects, next) = server.plan(&kinds, &file("")).unwrap();
    let config = &next.connectors[0].config;
    assert!(
        config.contains_key("snapshot.fetch.size")
            && !config.contains_key("column.mask.with.3.chars")
    );
    assert!(
        effects
            .steps
            .iter()
            .any(|step| step.effect == Effect::Reveal && step.names == ["public.a.x"])
    );
    for moved in ["u@h2/d", "u@h:5433/d", "u@h/d2"] {
        let error = server.plan(&kinds, &file("").replace("u@h/d", moved)).err().unwrap();
        assert_eq!(error.code, REFUSED, "{moved}");
    }
}

#[test]
fn only_a_new_oracle_source_of_consumers_reads_an_undecodable_table_again() {
    const MODE: &str = "cdc.table.change.handling.mode";
    let kinds = kinds();
    let mode_after = |server: &Fake, settings: &str, destinations: &str| {
        let file = format!(
            "name: shop\nsource: {{url: 'oracle://u@h/d', tables: [HR.A], settings: {{{settings}}}}}\n\
             {destinations}"
        );
        let (_, next) = server.plan(&kinds, &file).unwrap();
        (next.connectors[0].config.get(MODE).cloned().unwrap_or_default(), next)
    };

    let stream = "destinations: {app: {stream: {}}}";
    let empty = Fake::default();
    assert_eq!(mode_after(&empty, "", stream).0, "snapshot");
    assert_eq!(mode_after(&empty, &format!("{MODE}: fail"), stream).0, "fail");
    assert_eq!(mode_after(&empty, "cdc.snapshot.mode: on_signal", stream).0, "");

    let (mode, stored) = mode_after(&empty, "", "");
    assert_eq!(mode, "");
    assert_eq!(mode_after(&stored, "", stream).0, "");
}

#[test]
fn a_source_reveals_a_dropped_table_unless_it_has_passed_the_drop() {
    let kinds = kinds();
    let file = "name: shop\nsource: {url: 'postgres://u@h/d', exclude_tables: [a]}";
    let (_, mut server) = Fake::default().plan(&kinds, file).unwrap();
    let source = &mut server.connectors[0];
    for settings in [&mut source.config, &mut source.shown] {
        settings.get_mut("table.exclude.list").unwrap().push_str(r",public\.gone");
    }

    let (effects, _) = server.plan(&kinds, file).unwrap();
    let revealing = effects.steps.iter().find(|step| step.effect == Effect::Reveal).unwrap();
    assert_eq!(revealing.names, ["public.gone"]);
}

#[test]
fn an_exclusion_cannot_move_to_the_source_in_one_change() {
    let kinds = kinds();
    let file = |source: &str, copy: &str| {
        format!(
            "name: shop\nsource: {{url: 'postgres://u@h/d', exclude_columns: [{source}]}}\n\
             destinations: {{copy: {{url: 'fake:copy', exclude_columns: [{copy}]}}}}"
        )
    };
    let (_, server) = Fake::default().plan(&kinds, &file("", "a.x")).unwrap();
    assert_eq!(server.plan(&kinds, &file("x", "")).err().unwrap().code, REFUSED);
    let (_, server) = server.plan(&kinds, &file("x", "a.x")).unwrap();
    server.plan(&kinds, &file("x", "")).unwrap();
}

#[test]
fn a_lifted_filter_of_changes_reads_the_tables_again() {
    let kinds = kinds();
    let file = |settings: &str| {
        format!(
            "name: shop\nsource: {{url: 'postgres://u@h/d', settings: {{{settings}}}}}\n\
             destinations: {{copy: {{url: 'fake:copy'}}}}"
        )
    };
    for filter in
        ["skipped.operations: u", "transforms: mask", "snapshot.select.statement.overrides: a"]
    {
        let (_, server) = Fake::default().plan(&kinds, &file(filter)).unwrap();
        assert!(server.plan(&kinds, &file("")).unwrap().0.reads.contains(".*"), "{filter}");
    }
}
