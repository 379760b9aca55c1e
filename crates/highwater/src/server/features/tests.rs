use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{
    AllowedPaths, ClassNames, ConfigDef, FEATURE_MISSING, KeyType, MissingClass,
};
use highwater_kafka_client::Bootstrap;
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{Kinds, require_class, set_missing_features};
use highwater_postgres::PostgresConnector;
use highwater_sql_sink::SqlKind;
use highwater_worker::{Plugin, is_secret_of_unknown_class};

use super::*;
use crate::{Registry, plugins};

fn build_with(enabled: &[&str]) -> Build {
    THIS_BUILD.map(|(feature, _)| (feature, enabled.contains(&feature.name)))
}

/// Returns the kinds of a build without any feature.
fn smallest_kinds() -> Kinds {
    let mut kinds = Kinds::default();
    kinds.add_source(Arc::new(PostgresConnector::new()));
    kinds.add_target(SqlKind);
    set_missing_features(&mut kinds, missing_in(&build_with(&[])));
    kinds
}

fn parts_of(plugin: &Plugin) -> (ClassNames, &ConfigDef) {
    match plugin {
        Plugin::Source(source) => (source.classes(), source.config()),
        Plugin::Sink(sink) => (sink.classes(), sink.config()),
    }
}

/// Returns the connectors that some build lacks.
fn optional_plugins() -> Vec<Plugin> {
    let paths = || AllowedPaths::new("", Vec::new());
    let host = Host::new(paths(), Arc::new(|_: &str| Ok(())), Bootstrap::from("127.0.0.1:1"));
    let kinds = Registry::new(plugins).kinds;

    let mut all = plugins(paths());
    all.extend(kinds.targets().filter_map(|kind| kind.connector(&host)).map(Plugin::Sink));
    all.retain(|plugin| {
        let class = parts_of(plugin).0[0];
        !["Postgres", "SqlSink", "JdbcSink", "File", "Webhook"]
            .iter()
            .any(|part| class.contains(part))
    });
    all
}

#[test]
fn features_are_those_of_the_manifest_and_on_by_default() {
    let manifest: toml::Table = include_str!("../../../Cargo.toml").parse().unwrap();
    let declared = manifest["features"].as_table().unwrap().keys().map(String::as_str);
    let declared: BTreeSet<_> = declared.filter(|name| *name != "default").collect();

    assert_eq!(declared, BTreeSet::from(THIS_BUILD.map(|(feature, _)| feature.name)));
    assert!(missing_features().is_empty());
}

#[test]
fn classes_and_schemes_are_those_of_the_connectors() {
    let missing = missing_in(&build_with(&[]));
    let mut actual = BTreeSet::new();
    for plugin in optional_plugins() {
        let (classes, _) = parts_of(&plugin);
        let found = MissingClass::find(&missing, classes[0]).unwrap();
        assert_eq!(found.is_source, matches!(plugin, Plugin::Source(_)), "{classes:?}");
        if let Plugin::Source(source) = &plugin
            && let Some(form) = source.url_form()
        {
            assert_eq!(form.schemes(), found.missing.feature.source_schemes);
        }
        actual.insert(classes);
    }

    let listed = missing.iter().flat_map(|it| it.feature.sources.iter().chain(it.feature.sinks));
    assert_eq!(listed.copied().collect::<BTreeSet<_>>(), actual);

    let kinds = Registry::new(plugins).kinds;
    let actual = kinds
        .targets()
        .flat_map(|kind| kind.schemes())
        .filter(|scheme| !matches!(*scheme, "" | "webhook:"));
    let listed = missing.iter().flat_map(|it| it.feature.target_schemes).copied();
    assert_eq!(listed.collect::<BTreeSet<_>>(), actual.collect::<BTreeSet<_>>());
}

#[test]
fn secrets_are_masked_without_their_connector() {
    let mut exposed = Vec::new();
    for plugin in optional_plugins() {
        let keys = parts_of(&plugin).1.keys().iter();
        let secrets = keys.filter(|key| key.key_type == KeyType::Password);
        exposed.extend(secrets.map(|key| key.name).filter(|it| !is_secret_of_unknown_class(it)));
    }
    assert!(exposed.is_empty(), "{exposed:?}");
}

#[test]
fn remedy_keeps_the_enabled_features() {
    let missing = missing_in(&build_with(&["kafka", "sqlserver"]));
    let names: Vec<_> = missing.iter().map(|it| it.feature.name).collect();

    assert_eq!(
        names,
        ["iceberg", "meilisearch", "mysql", "opensearch", "oracle", "redis", "servicenow"]
    );
    assert!(missing[2].remedy.ends_with(" --features kafka,mysql,sqlserver"));
}

#[test]
fn urls_and_classes_name_their_feature() {
    let kinds = smallest_kinds();
    for (error, feature) in [
        (kinds.source("mariadb://app:hush@db/shop").err(), "mysql"),
        (kinds.source("jdbc:sqlserver://db;password=hush").err(), "sqlserver"),
        (kinds.source_database("mysql://app:hush@db/shop", &()).err(), "mysql"),
        (kinds.target("iceberg:./lake").err(), "iceberg"),
        (kinds.target("kafka://app:hush@broker").err(), "kafka"),
        (kinds.target("valkeys://app:hush@cache").err(), "redis"),
        (kinds.target("elasticsearch:https://app:hush@search").err(), "opensearch"),
        (require_class(&kinds, "shop", " ORACLE ").err(), "oracle"),
        (require_class(&kinds, "shop", "servicenow-sink").err(), "servicenow"),
    ] {
        let error = error.unwrap();
        assert_eq!(error.code, FEATURE_MISSING);
        assert!(error.what.contains(&format!("feature {feature},")), "{}", error.what);
        assert!(error.remedy.ends_with(&format!("--features {feature}")), "{}", error.remedy);
        assert!(!error.text().contains("hush"));
    }
}

#[test]
fn unknown_scheme_lists_the_known_ones() {
    let error = Registry::new(plugins).kinds.target("mongodb://app:hush@db/shop").err().unwrap();

    assert!(error.remedy.contains("postgres:, mysql:, mariadb:, iceberg:, kafka:"));
    assert!(!error.text().contains("hush"));
}

#[test]
fn other_urls_and_classes_need_no_feature() {
    let kinds = smallest_kinds();

    assert!(kinds.source("postgres://app@db/shop").is_ok());
    assert!(kinds.target("mysql://app@db/copy").is_ok());
    assert!(require_class(&kinds, "shop", "postgres").is_ok());
    assert_ne!(kinds.source("db2://app@db/shop").err().unwrap().code, FEATURE_MISSING);
}
