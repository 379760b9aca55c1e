//! The record of what a pipeline hides, and its comparison with the pipeline that replaces it. No I/O.
//!
//! The record is stored in the copies, so it has only names and patterns (rule R10). Patterns are
//! compared as text, so an equivalent one in another spelling counts as forgotten.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::filter::{Patterns, as_required};
use highwater_cdc::rules::shape::{DestinationShape, ShapeSpec};
use highwater_cdc::rules::{Lineage, ReviewedNames, shape};
use highwater_connector::{TableDescription, UrlForm, name_pattern, patterns, wildcard_pattern};
use highwater_pipeline_traits::kind::{Settings, setting};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::model::record::digest_of;
use crate::model::selection::{Lists, MaskEntry, STREAM_KEYS, WEBHOOK_KEYS, is_opaque, list_keys};
use crate::plan::effects::{TABLE_FILTERS, VALUE_FILTERS};
use crate::plan::names::compiled;
use crate::plan::shape::settings::stored_shape;
use crate::source::plan::tables_of;

const VERSION: u32 = 1;

/// The hexadecimal digits of a checksum. They show a change, and are too few to confirm a guess at
/// a literal in the setting.
const CHECKSUM_DIGITS: usize = 4;

/// A review hashes nothing, so it needs no real key.
const UNUSED_KEY: &str = "a key that no review ever uses";

/// The exclusions, masks and filters of one pipeline.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Rules {
    v: u32,
    pipeline: String,
    source: PartRules,
    /// The rules of each sink and stream, by its name.
    destinations: BTreeMap<String, PartRules>,
}

/// The rules of one connector or stream.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct PartRules {
    /// Empty means all.
    tables: Vec<String>,
    exclude_tables: Vec<String>,
    exclude_columns: Vec<String>,
    /// The columns of each kind of mask.
    masks: BTreeMap<String, Vec<String>>,
    /// The checksums of the other settings that filter.
    filters: BTreeMap<String, String>,
    /// The columns that are hidden because a pattern has one of their earlier names.
    followed: Vec<String>,
    /// The tables and columns that did not wait for a review.
    #[serde(skip_serializing_if = "Option::is_none")]
    reviewed: Option<ReviewedNames>,
    /// Whether all others waited, and not only the tables that resemble one with a rule.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    holds_new: bool,
    /// The shaping rules, if they have reviewed names. They can have literals, so they are never stored.
    #[serde(skip)]
    shape: String,
}

/// The differences between an earlier pipeline's rules and a new one's.
#[derive(Default, PartialEq, Debug)]
pub(crate) struct Forgotten {
    /// Whether a record of the earlier pipeline was found.
    pub(crate) is_known: bool,
    /// The rules that the new pipeline lacks.
    pub(crate) rules: Vec<String>,
    /// The rules of the earlier destinations that nothing replaces.
    pub(crate) unused: Vec<String>,
}

/// The names that one table or column has had.
#[derive(Default)]
struct NameHistory {
    newest: String,
    all: BTreeSet<String>,
}

/// The qualified names in the descriptions of a source's tables.
struct DescribedNames {
    tables: Vec<NameHistory>,
    columns: Vec<NameHistory>,
    /// The columns of the tables' newest descriptions.
    present: BTreeSet<String>,
}

impl DescribedNames {
    fn of(versions: &[TableDescription]) -> Self {
        let mut versions = Vec::from_iter(versions);
        versions.sort_by_key(|it| (&it.from_position, it.from_index, it.version));
        let mut tables = BTreeMap::new();
        let mut columns = BTreeMap::new();
        let mut newest = BTreeMap::new();
        let mut present = BTreeSet::new();
        let add_name = |lineage: &mut NameHistory, name: &String| {
            lineage.all.insert(name.clone());
            lineage.newest.clone_from(name);
        };
        for TableDescription { table, columns: visible, identity, .. } in versions {
            // An id survives a rename. Without one, the name identifies the table or the column.
            let id = identity.id.as_ref().unwrap_or(table);
            add_name(tables.entry(id).or_default(), table);
            let hidden = identity.hidden.iter().map(|it| (&it.id, &it.name));
            let mut names = Vec::new();
            for (column_id, name) in visible.iter().map(|it| (&it.id, &it.name)).chain(hidden) {
                let qualified = format!("{table}.{name}");
                add_name(
                    columns.entry((id, column_id.as_ref().unwrap_or(name))).or_default(),
                    &qualified,
                );
                names.extend((!identity.is_dropped).then_some(qualified));
            }
            newest.insert(id, names);
        }

        present.extend(newest.into_values().flatten());
        let tables = tables.into_values().collect();
        let columns = columns.into_values().collect();
        Self { tables, columns, present }
    }
}

impl NameHistory {
    /// Returns the newest name if `list` matches only an earlier one.
    fn unmatched_new_name(&self, list: &Patterns) -> Option<&String> {
        let was_matched = self.all.iter().any(|name| list.matches(name));
        (was_matched && !list.matches(&self.newest)).then_some(&self.newest)
    }
}

impl Rules {
    pub(crate) fn new<'a>(
        pipeline: &str,
        (source, form): (&Settings, Option<&dyn UrlForm>),
        destinations: impl Iterator<Item = (&'a str, &'a Settings)>,
    ) -> Self {
        let mut parts = BTreeMap::new();
        for (name, config) in destinations {
            parts.insert(recorded_name(name, config), PartRules::of(config, None));
        }
        let pipeline = pipeline.to_owned();
        let source = PartRules::of(source, form);
        Self { v: VERSION, pipeline, source, destinations: parts }
    }

    /// Returns false if [`Self::follow`] would change nothing, because no rule hides a name.
    pub(super) fn depends_on_descriptions(&self) -> bool {
        self.destinations.values().chain([&self.source]).any(|part| {
            !part.exclude_tables.is_empty()
                || !part.hidden_columns().is_empty()
                || part.reviewed.is_some()
        })
    }

    /// Updates the rules for renamed and dropped tables and columns, given all `versions` of the source's tables.
    pub(super) fn follow(&mut self, versions: &[TableDescription]) {
        let names = DescribedNames::of(versions);
        for part in self.destinations.values_mut().chain([&mut self.source]) {
            part.follow(&names);
        }

        let lineage = Lineage::of(versions);
        for part in self.destinations.values_mut() {
            part.follow_review(&lineage);
        }

        // A new pipeline could not repeat the rule for a column that no longer exists.
        let is_gone = |pattern: &String| {
            let pattern = compiled(std::slice::from_ref(pattern));
            names.columns.iter().flat_map(|it| &it.all).any(|name| pattern.matches(name))
                && !names.present.iter().any(|name| pattern.matches(name))
        };
        let source = &mut self.source;
        for list in source.masks.values_mut().chain([&mut source.exclude_columns]) {
            list.retain(|pattern| !is_literal(pattern) || !is_gone(pattern));
        }
    }

    /// Returns the reviewed names that the `records` of `pipeline` have for one destination. If they
    /// disagree, only the names that all of them have count.
    pub(super) fn recorded_review(
        records: &[String],
        pipeline: &str,
        (name, config): (&str, &Settings),
    ) -> Option<ReviewedNames> {
        let name = recorded_name(name, config);
        let holds_new = stored_shape(config).holds_new();

        let records = records.iter().filter_map(|text| serde_json::from_str::<Self>(text).ok());
        records
            .filter(|record| record.v == VERSION && record.pipeline == pipeline)
            .filter_map(|mut record| record.destinations.remove(&name))
            // Without a hold, a record omits most columns.
            .filter(|part| part.holds_new == holds_new)
            .filter_map(|part| part.reviewed)
            .reduce(|names, other| common_names(names, &other))
    }

    /// Compares these rules with the `records` that the copies have. Every record of this pipeline
    /// counts, because one that could not be updated may be the stricter one.
    pub(crate) fn compare(&self, records: &[String]) -> Forgotten {
        let mut forgotten = Forgotten::default();
        let records = records.iter().filter_map(|text| serde_json::from_str::<Self>(text).ok());
        for earlier in records.filter(|it| it.v == VERSION && it.pipeline == self.pipeline) {
            forgotten.is_known = true;
            let lost = earlier.source.lost_in(&self.source, &PartRules::default());
            forgotten.rules.extend(lost.iter().map(|rule| format!("{rule} in the source")));
            let is_new = |name: &&String| !earlier.destinations.contains_key(*name);
            for (name, part) in &earlier.destinations {
                // A destination may have been given another name.
                let successors: Vec<_> = match self.destinations.get_key_value(name) {
                    Some(same) => vec![same],
                    None => self.destinations.iter().filter(|(name, _)| is_new(name)).collect(),
                };
                for (successor, new) in &successors {
                    let lost = part.lost_in(new, &self.source);
                    forgotten
                        .rules
                        .extend(lost.iter().map(|rule| format!("{rule} in {successor}")));
                }
                if successors.is_empty() {
                    let lost = part.lost_in(&PartRules::default(), &self.source);
                    forgotten.unused.extend(lost.iter().map(|rule| format!("{rule} in {name}")));
                }
            }
        }

        for list in [&mut forgotten.rules, &mut forgotten.unused] {
            list.sort();
            list.dedup();
        }
        forgotten
    }
}

impl PartRules {
    fn of(config: &Settings, form: Option<&dyn UrlForm>) -> Self {
        let Lists { tables, exclude_tables, columns } = Lists::of(config, form);
        let mut part = Self { tables, exclude_tables, exclude_columns: columns, ..Self::default() };

        // The reviewed names are compared one by one, so they are no part of the rules' checksum.
        let mut config = config.clone();
        let spec = stored_shape(&config);
        part.holds_new = spec.holds_new();
        part.reviewed = spec.reviewed().cloned();
        if part.reviewed.is_some() {
            part.shape = spec.to_setting();
            config.insert(shape::SETTING.to_owned(), spec.with_reviewed(None).to_setting());
        }

        for (key, value) in &config {
            if matches!(value.trim(), "" | "[]" | "{}" | "false" | "null") {
                continue;
            }

            let common = key.strip_prefix("cdc.").unwrap_or(key);
            if common.starts_with("column.mask.") || common.starts_with("column.truncate.") {
                // The rest of a hash's key is its salt.
                let kind = key.split_once(".with.salt").map_or(key.as_str(), |(kind, _)| kind);
                part.masks.entry(kind.to_owned()).or_default().extend(patterns(value));
            } else if [WEBHOOK_KEYS[1], STREAM_KEYS[1]].contains(&key.as_str())
                && let Ok(masks) = serde_json::from_str::<Vec<Value>>(value)
            {
                masks.iter().for_each(|mask| part.add_mask(&MaskEntry::of(mask)));
            } else if is_filter(&config, key, common) && !list_keys(form).contains(&key.as_str()) {
                // Neither the layout of JSON nor that of a list changes a filter.
                let plain = || json!(value.split(',').map(str::trim).collect::<Vec<_>>());
                let mut value = serde_json::from_str(value).unwrap_or_else(|_| plain());
                value.sort_all_objects();
                let checksum = digest_of(&value).chars().take(CHECKSUM_DIGITS).collect();
                part.filters.insert(key.clone(), checksum);
            }
        }
        part
    }

    /// Adds the present names of the renamed tables and columns, which stay hidden (rule R10).
    fn follow(&mut self, names: &DescribedNames) {
        let tables = compiled(&self.exclude_tables);
        let columns = compiled(&self.hidden_columns());
        let renamed = names.tables.iter().filter_map(|it| it.unmatched_new_name(&tables));
        self.exclude_tables.extend(renamed.map(|name| name_pattern(name)));
        let renamed = names.columns.iter().filter_map(|it| it.unmatched_new_name(&columns));
        self.followed.extend(renamed.filter(|name| names.present.contains(*name)).cloned());
    }

    /// Replaces the reviewed names with the present names of what does not wait. Only the descriptions
    /// show renames and the tables that a rule covers, and they are lost with the folder.
    fn follow_review(&mut self, lineage: &Lineage) {
        let Some(reviewed) = &mut self.reviewed else { return };
        let Ok(spec) = ShapeSpec::parse(&self.shape) else { return };
        let Ok(shape) = DestinationShape::new(spec, Some(UNUSED_KEY)) else { return };
        *reviewed = shape.reviewed_by_present_names(lineage);
    }

    /// Adds a mask of a webhook or a stream.
    fn add_mask(&mut self, mask: &MaskEntry) {
        let table = mask.table.as_deref().unwrap_or("*");
        let column = mask.column.as_deref().unwrap_or("*");
        let pattern = wildcard_pattern(&format!("{table}.{column}"));

        let list = if mask.remove {
            &mut self.exclude_columns
        } else {
            self.masks.entry(format!("keepLast={}", mask.keep_last)).or_default()
        };
        if !list.contains(&pattern) {
            list.push(pattern);
        }
    }

    fn hidden_columns(&self) -> Vec<String> {
        self.exclude_columns.iter().chain(self.masks.values().flatten()).cloned().collect()
    }

    /// Names the rules of this part that neither `new` nor the `source` before it has.
    fn lost_in(&self, new: &Self, source: &Self) -> Vec<String> {
        let both = |list: fn(&Self) -> &Vec<String>| [&list(new)[..], list(source)].concat();
        let mut lost = Vec::new();
        // A list of tables keeps the earlier limit if it selects only tables that the earlier list had.
        let keeps_limit = |part: &Self| {
            !part.tables.is_empty() && part.tables.iter().all(|it| covers(&self.tables, it))
        };
        if !self.tables.is_empty() && !keeps_limit(new) && !keeps_limit(source) {
            lost.push(format!("the limit to {}", tables_of(&self.tables.join(","))));
        }

        let tables = both(|it| &it.exclude_tables);
        let columns = both(|it| &it.exclude_columns);
        let mut require = |noun: &str, earlier: &[String], present: &[String]| {
            let missing = earlier.iter().filter(|pattern| !covers(present, pattern));
            lost.extend(missing.map(|pattern| format!("{noun} {}", tables_of(pattern))));
        };
        require("the exclusion of table", &self.exclude_tables, &tables);
        require("the exclusion of column", &self.exclude_columns, &columns);
        for (kind, earlier) in &self.masks {
            let same = new.masks.get(kind).into_iter().flatten().chain(&columns);
            require(&format!("the mask {kind} on"), earlier, &Vec::from_iter(same.cloned()));
        }

        let followed: Vec<_> = self.followed.iter().map(|name| name_pattern(name)).collect();
        require(
            "the hiding of column",
            &followed,
            &[new.hidden_columns(), source.hidden_columns()].concat(),
        );
        let changed = self.filters.iter().filter(|(key, sum)| new.filters.get(*key) != Some(sum));
        lost.extend(changed.map(|(key, _)| format!("the setting {key}")));
        lost.extend(self.released_in(new).iter().map(|name| format!("the hold on {name}")));
        lost
    }

    /// Names the tables and columns that `new` sends, and that may have waited for a review in this part.
    fn released_in(&self, new: &Self) -> Vec<String> {
        let Some((earlier, later)) = self.reviewed.as_ref().zip(new.reviewed.as_ref()) else {
            return Vec::new();
        };

        let mut released = Vec::new();
        for (table, columns) in later {
            match earlier.get(table) {
                // Without a hold, a table has columns here only if they have the names of ruled ones.
                None if self.holds_new || !columns.is_empty() => released.push(table.clone()),
                Some(known) if self.holds_new => {
                    released.extend(columns.difference(known).map(|it| format!("{table}.{it}")));
                }
                _ => {}
            }
        }
        released
    }
}

/// Returns a destination's name in a record. A stream and a sink can have the same name.
fn recorded_name(name: &str, config: &Settings) -> String {
    if config.contains_key("connector.class") { name.to_owned() } else { format!("stream {name}") }
}

fn common_names(mut names: ReviewedNames, other: &ReviewedNames) -> ReviewedNames {
    names.retain(|table, columns| {
        let Some(known) = other.get(table) else { return false };
        columns.retain(|column| known.contains(column));
        true
    });
    names
}

/// Returns true for a setting that leaves out data in a way that no list of names describes. `common`
/// is the key without its source's prefix.
fn is_filter(config: &Settings, key: &str, common: &str) -> bool {
    let mut prefixes = VALUE_FILTERS.iter().chain(&TABLE_FILTERS).chain(&["database.include."]);
    // Every sink of a pipeline reads its trail, whose name hides nothing.
    let is_listed = prefixes.any(|prefix| key.starts_with(prefix) || common.starts_with(prefix));
    key == shape::SETTING
        || is_listed && key != "topics"
        || is_opaque(config, key) && !setting(config, key).is_empty()
}

/// Returns true if a pattern stands for one name.
fn is_literal(pattern: &str) -> bool {
    name_pattern(&tables_of(pattern)) == pattern
}

/// Returns true if `list` has `pattern`, or matches the one name that `pattern` stands for.
fn covers(list: &[String], pattern: &str) -> bool {
    let pattern = &as_required(pattern);
    list.iter().any(|entry| as_required(entry).eq_ignore_ascii_case(pattern))
        || is_literal(pattern) && compiled(list).matches(&tables_of(pattern))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_connector::{Column, TableIdentity};

    use super::*;

    const SALTED: &str = "column.mask.hash.SHA-256.with.salt.s3cret";

    type Pairs<'a> = &'a [(&'a str, &'a str)];

    fn rules(source: Pairs<'_>, sinks: &[(&str, Pairs<'_>)]) -> Rules {
        let config = |pairs: Pairs<'_>| -> Settings {
            let pairs = pairs.iter().chain(&[("connector.class", "Any")]);
            pairs.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let sinks: Vec<_> = sinks.iter().map(|(name, pairs)| (*name, config(pairs))).collect();
        Rules::new("shop", (&config(source), None), sinks.iter().map(|(name, it)| (*name, it)))
    }

    fn compare(earlier: &Rules, new: &Rules) -> Forgotten {
        new.compare(&[json!(earlier).to_string()])
    }

    #[test]
    fn a_record_omits_the_name_of_a_replacement_that_waits() {
        let mut lineage = Lineage::default();
        for (version, column) in [(1, "body"), (2, "email")] {
            let mut table =
                TableDescription { table: "s.notes".into(), version, ..Default::default() };
            table.identity.id = Some(version.to_string());
            table
                .columns
                .push(highwater_connector::Column { name: column.into(), ..Default::default() });
            lineage.add(Arc::new(table));
        }

        let spec = json!({
            "users": { "where": "email is not null" },
            "*": { "reviewed": { "s.notes": [] } },
        });
        let mut config = Settings::new();
        config.insert(shape::SETTING.to_owned(), spec.to_string());

        let mut part = PartRules::of(&config, None);
        part.follow_review(&lineage);
        assert_eq!(part.reviewed, Some(ReviewedNames::new()));
    }

    #[test]
    fn a_recovery_restores_the_reviewed_names_that_every_record_has() {
        let record = |reviewed: Value| {
            let held = json!({ "*": { "new": "hold", "reviewed": reviewed } }).to_string();
            json!(rules(&[], &[("copy", &[(shape::SETTING, held.as_str())])])).to_string()
        };
        let records =
            [record(json!({ "s.t": ["a", "b"], "s.u": ["a"] })), record(json!({ "s.t": ["a"] }))];

        for (pipeline, name, new, expected) in [
            ("shop", "copy", "hold", json!({ "s.t": ["a"] })),
            ("shop", "copy", "send", Value::Null),
            ("shop", "other", "hold", Value::Null),
            ("other", "copy", "hold", Value::Null),
        ] {
            let mut config = Settings::new();
            config.insert("connector.class".to_owned(), "Any".to_owned());
            config.insert(shape::SETTING.to_owned(), json!({ "*": { "new": new } }).to_string());
            assert_eq!(
                json!(Rules::recorded_review(&records, pipeline, (name, &config))),
                expected
            );
        }
    }

    #[test]
    fn a_rule_of_the_source_is_forgotten_unless_it_is_repeated_or_stricter() {
        let card = r"s\.t\.card";
        let any_card = r".*\.card";
        let excluded = "column.exclude.list";
        let tables = "table.include.list";
        for (earlier, new, is_kept) in [
            ((excluded, card), (excluded, any_card), true),
            ((excluded, any_card), (excluded, card), false),
            ((excluded, card), (SALTED, card), false),
            ((SALTED, card), (excluded, card), true),
            ((SALTED, card), ("column.mask.hash.SHA-256.with.salt.other", card), true),
            ((SALTED, card), ("column.truncate.to.90.chars", card), false),
            ((tables, r"s\..*"), (tables, r"s\.t"), true),
            ((tables, r"s\.t"), (tables, r"s\.t,s\.u"), false),
            (("table.exclude.list", r"s\.u"), ("table.exclude.list", r"s\.t"), false),
            (("transforms.a.exclude", "a, b"), ("transforms.a.exclude", "a,b"), true),
            (("transforms.a.exclude", "a,b"), ("transforms.a.exclude", "a"), false),
        ] {
            let stored = rules(&[earlier], &[]);
            assert_eq!(
                compare(&stored, &stored),
                Forgotten { is_known: true, ..Default::default() }
            );
            assert_eq!(compare(&stored, &rules(&[], &[])).rules.len(), 1, "{earlier:?}");
            assert_eq!(compare(&stored, &rules(&[new], &[])).rules.is_empty(), is_kept, "{new:?}");
        }
    }

    #[test]
    fn a_destination_keeps_its_rules_under_another_name() {
        let masks =
            r#"[{"table":"s.t","column":"card","keepLast":4},{"column":"pin","remove":true}]"#;
        let own = [("http.masks", masks)];
        let earlier = rules(&[], &[("hook", &own), ("copy", &[])]);
        let expected =
            ["the exclusion of column *.pin in new", "the mask keepLast=4 on s.t.card in new"];
        assert_eq!(compare(&earlier, &rules(&[], &[("new", &[]), ("copy", &[])])).rules, expected);
        assert!(compare(&earlier, &rules(&[], &[("new", &own), ("copy", &[])])).rules.is_empty());
        let without = compare(&earlier, &rules(&[], &[("copy", &[])]));
        assert_eq!((without.rules.len(), without.unused.len()), (0, 2));
    }

    #[test]
    fn a_renamed_table_or_column_needs_a_rule_for_its_new_name() {
        let version = |(at, (table, column)): (usize, (&str, &str))| TableDescription {
            table: table.to_owned(),
            from_position: at.to_string(),
            columns: vec![Column {
                id: Some("c".into()),
                name: column.into(),
                ..Column::default()
            }],
            identity: TableIdentity { id: Some("t".into()), ..TableIdentity::default() },
            ..TableDescription::default()
        };
        let lost = |earlier: &Rules, renamed, new: &Rules| {
            let versions = [("s.t", "card"), renamed].into_iter().enumerate().map(version);
            let mut earlier = earlier.clone();
            earlier.follow(&Vec::from_iter(versions));
            compare(&earlier, new).rules.join("; ")
        };
        let masked = rules(&[(SALTED, r"s\.t\.card")], &[]);
        assert_eq!(lost(&masked, ("s.t", "card"), &masked), "");
        assert!(lost(&masked, ("s.t", "old"), &masked).contains("s.t.old in the source"));
        assert!(lost(&masked, ("s.u", "card"), &masked).contains("s.u.card in the source"));
        assert_eq!(lost(&masked, ("s.t", "old"), &rules(&[(SALTED, r"s\.t\.old")], &[])), "");
        let hook = rules(&[], &[("hook", &[("http.masks", r#"[{"column":"card"}]"#)])]);
        assert!(lost(&hook, ("s.t", "old"), &hook).contains("s.t.old in hook"));
        let copy = rules(&[], &[("copy", &[("table.exclude.list", r"s\.t")])]);
        assert!(lost(&copy, ("s.u", "card"), &copy).contains("table s.u in copy"));
    }

    #[test]
    fn the_record_is_stable_and_has_neither_a_salt_nor_a_literal() {
        let filter = r#"[{"action":"include","filter":{"where":{"ssn":{"eq":"s3cret"}}}}]"#;
        let earlier = rules(&[(SALTED, "a")], &[("hook", &[("http.rules", filter)])]);
        let stored = json!(earlier);
        assert!(!stored.to_string().contains("s3cret"));
        assert_eq!(stored["source"]["masks"], json!({ "column.mask.hash.SHA-256": ["a"] }));
        let forgotten = compare(&earlier, &rules(&[(SALTED, "a")], &[("hook", &[])]));
        assert_eq!(forgotten.rules, ["the setting http.rules in hook"]);
        for other in ["", r#"{"v":2}"#, &stored.to_string().replace("shop", "other")] {
            assert!(!earlier.compare(&[other.to_owned()]).is_known);
        }
    }
}
