//! An index as the server describes it, and the parts of it that a replacement keeps. No I/O.
//!
//! A *replacement* is a new index that is filled, and then takes over the name and the aliases that readers
//! use. A *write alias* belongs to one task, which writes only through it. All other aliases are the readers'.

use highwater_keyed_sink::keyed::Field;
use highwater_keyed_sink::search::{OWN_PREFIX, Ownership};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::claim::WRITE_ALIAS;
use crate::mapping::Mapping;

/// The starts of the settings that describe one index's own history, or that the server sets itself.
const UNCOPIED_SETTINGS: &[&str] = &[
    "index.blocks.",
    "index.creation_date",
    "index.history.uuid",
    "index.provided_name",
    "index.remote_store.",
    "index.resize.",
    "index.routing.allocation.initial_recovery.",
    "index.uuid",
    "index.verified_before_close",
    "index.version.",
];

/// The settings that the servers give an index for which nobody has chosen any.
const DEFAULT_SETTINGS: &[(&str, &str)] = &[
    ("index.number_of_replicas", "1"),
    ("index.number_of_shards", "1"),
    ("index.replication.type", "DOCUMENT"),
    ("index.routing.allocation.include._tier_preference", "data_content"),
];

/// An `index.version.created` between those of Elasticsearch 9.1 and 9.2.
const HIDES_VECTORS_FROM: u64 = 9_035_000;

/// An index, read with `flat_settings`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Index {
    /// Its own name. After a replacement, the name that readers use is one of its aliases.
    #[serde(skip)]
    pub(crate) name: String,
    aliases: Map<String, Value>,
    pub(crate) mappings: Mapping,
    settings: Map<String, Value>,
}

impl Index {
    pub(crate) fn named(self, name: String) -> Self {
        Self { name, ..self }
    }

    pub(crate) fn has_alias(&self, alias: &str) -> bool {
        self.aliases.contains_key(alias)
    }

    /// Returns a text that differs for a recreated index, and for one that was restored from a snapshot.
    pub(crate) fn identity(&self) -> String {
        format!("{}{}", self.setting("index.uuid"), self.setting("index.history.uuid"))
    }

    /// Returns true if the server acknowledges writes before they are on disk.
    pub(crate) fn has_delayed_durability(&self) -> bool {
        self.setting("index.translog.durability").eq_ignore_ascii_case("async")
    }

    /// Returns the names of the ingest pipelines that run on each write.
    pub(crate) fn pipelines(&self) -> Vec<&str> {
        let names = ["index.default_pipeline", "index.final_pipeline"].map(|it| self.setting(it));
        names.into_iter().filter(|name| !matches!(*name, "" | "_none")).collect()
    }

    /// Returns true if the server rebuilds `_source` from the indexed values. That sorts arrays, and
    /// changes the form of numbers and dates.
    pub(crate) fn has_derived_source(&self) -> bool {
        let mode = self.setting("index.mapping.source.mode");
        self.setting("index.derived_source.enabled") == "true"
            || self.mappings.has_synthetic_source()
            || mode.eq_ignore_ascii_case("synthetic")
            || (mode.is_empty() && matches!(self.setting("index.mode"), "logsdb" | "time_series"))
    }

    /// Returns the paths of the vectors that the server leaves out of `_source`. On request, it
    /// rebuilds them from the index, as 32-bit numbers.
    pub(crate) fn hidden_vectors(&self) -> Vec<String> {
        let version = self.setting("index.version.created").parse().unwrap_or(0);
        let hides_vectors = match self.setting("index.mapping.exclude_source_vectors") {
            "" => HIDES_VECTORS_FROM <= version,
            chosen => chosen == "true",
        };
        if hides_vectors { self.mappings.vector_paths() } else { Vec::new() }
    }

    /// Returns true if the user or a template has given it any setting, mapping or alias.
    pub(crate) fn is_configured(&self, public_name: &str) -> bool {
        let is_default = |key: &String| DEFAULT_SETTINGS.contains(&(key, self.setting(key)));
        self.mappings.is_configured()
            || self.read_aliases().any(|(alias, _)| alias != public_name)
            || !self.copied_settings().keys().all(is_default)
    }

    /// Returns the aliases of readers, each with its filter and routing.
    pub(crate) fn read_aliases(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.aliases.iter().filter(|(alias, _)| !alias.starts_with(WRITE_ALIAS))
    }

    /// Returns the actions that end the writes of every task.
    pub(crate) fn write_alias_removals(&self) -> Vec<Value> {
        let aliases = self.aliases.keys().filter(|alias| alias.starts_with(WRITE_ALIAS));
        aliases.map(|alias| json!({ "remove": { "index": self.name, "alias": alias } })).collect()
    }

    /// Returns the definition of an index that is like this one, but for other fields.
    pub(crate) fn replacement(&self, fields: &[Field]) -> Value {
        let mut mappings = self.mappings.clone();
        mappings.remove_added_fields();
        mappings.add_missing_fields(fields);
        json!({ "settings": self.copied_settings(), "mappings": mappings })
    }

    /// Returns the definition of an index that is like this one, but has another name.
    pub(crate) fn copy_for(mut self, owner: Ownership, fields: &[Field]) -> Value {
        self.mappings.set_owner(owner);
        self.replacement(fields)
    }

    /// Returns the actions that move the user's own aliases to the index `successor`.
    pub(crate) fn alias_moves(&self, public_name: &str, successor: &str) -> Vec<Value> {
        let mut actions = Vec::new();
        for (alias, options) in self.read_aliases().filter(|(alias, _)| *alias != public_name) {
            actions.push(json!({ "remove": { "index": self.name, "alias": alias } }));
            actions.push(add_alias(successor, alias, options));
        }
        actions
    }

    /// Returns the actions that move the readers' aliases, and `public_name`, to the index `successor`.
    ///
    /// Searches fail while the server deletes their index. So an earlier replacement, whose name starts
    /// with [`OWN_PREFIX`], only loses its aliases here, and is deleted later. Any other index is deleted
    /// at once, because its name can be `public_name`, and an alias cannot have the name of an index.
    pub(crate) fn handover(&self, public_name: &str, successor: &str) -> Vec<Value> {
        let mut aliases: Map<_, _> =
            self.read_aliases().map(|(alias, it)| (alias.clone(), it.clone())).collect();
        aliases.entry(public_name).or_insert_with(|| json!({}));

        let mut actions = Vec::new();
        if self.name.starts_with(OWN_PREFIX) {
            for alias in self.aliases.keys() {
                actions.push(json!({ "remove": { "index": self.name, "alias": alias } }));
            }
        } else {
            actions.push(json!({ "remove_index": { "index": self.name } }));
        }

        actions.extend(aliases.iter().map(|(alias, options)| add_alias(successor, alias, options)));
        actions
    }

    fn copied_settings(&self) -> Map<String, Value> {
        let mut settings = self.settings.clone();
        settings.retain(|key, _| !UNCOPIED_SETTINGS.iter().any(|start| key.starts_with(start)));
        settings
    }

    fn setting(&self, key: &str) -> &str {
        self.settings.get(key).and_then(Value::as_str).unwrap_or_default()
    }
}

/// Returns the action that adds an alias with its filter and routing.
fn add_alias(index: &str, alias: &str, options: &Value) -> Value {
    let mut add = options.as_object().cloned().unwrap_or_default();
    add.insert("index".to_owned(), index.into());
    add.insert("alias".to_owned(), alias.into());
    json!({ "add": add })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(definition: &Value) -> Index {
        Index::deserialize(definition).unwrap()
    }

    #[test]
    fn elasticsearch_hides_vectors_from_9_2_on() {
        let mappings = json!({ "properties": {
            "title": { "type": "text" },
            "parts": { "properties": { "embedding": { "type": "dense_vector" } } },
        } });
        for (version, exclusion, expected) in [
            ("9039001", None, vec!["parts.embedding"]),
            ("9039001", Some("false"), vec![]),
            ("8536000", None, vec![]),
        ] {
            let settings = json!({
                "index.version.created": version,
                "index.mapping.exclude_source_vectors": exclusion,
            });
            let index = index(&json!({ "mappings": mappings, "settings": settings }));
            assert_eq!(index.hidden_vectors(), expected);
        }
    }

    #[test]
    fn any_choice_of_the_user_makes_an_index_configured() {
        let settings = json!({ "index.uuid": "u", "index.number_of_shards": "1" });
        let aliases = json!({ "orders": {}, "highwater-write-1": {} });
        assert!(
            !index(&json!({ "settings": settings, "aliases": aliases })).is_configured("orders")
        );

        for definition in [
            json!({ "settings": { "index.number_of_shards": "2" } }),
            json!({ "aliases": { "shop": {} } }),
            json!({ "mappings": { "dynamic": "strict" } }),
            json!({ "mappings": { "properties": { "note": { "type": "keyword" } } } }),
        ] {
            assert!(index(&definition).is_configured("orders"), "{definition}");
        }
    }
}
