//! Reads the table descriptions that rules, masks and typed values need.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use highwater_cdc::add_later_names;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::shape::TrailShaper;
use highwater_cdc::rules::{self, Aliases, Lineage, TOMBSTONES, version_of};
use highwater_cdc::source::{CodedWarning, warning_code};
use highwater_connector::{ConnectorError, OwnRecord, SideTopics, TableKey, schema_topic};

use crate::settings::EventSettings;

/// The key of a cached look-up of aliases.
#[derive(PartialEq, Eq, Hash)]
struct AliasCacheKey {
    topic: Arc<str>,
    table: TableKey,
    /// A mark or DDL can precede its table's description, so a row must not reuse its failed lookup.
    is_row: bool,
}

pub(super) struct Schemas {
    settings: Arc<EventSettings>,
    /// The descriptions of each source, by its topic prefix.
    lineages: BTreeMap<String, Lineage>,
    shapers: BTreeMap<String, TrailShaper>,
    /// The topics that the task has opened.
    topics: BTreeSet<String>,
    cache: HashMap<AliasCacheKey, Option<Arc<Aliases>>>,
    pub(super) warnings: Vec<CodedWarning>,
    /// The other names of each table's newest version.
    pub(super) newest: HashMap<String, Aliases>,
}

/// Returns the topic prefixes that the source of a trail or of a table's topic can have, longest first.
fn prefixes(topic: &str) -> Vec<&str> {
    topic.match_indices('.').map(|(end, _)| &topic[..end]).chain([topic]).rev().collect()
}

impl Schemas {
    pub(super) fn new(settings: Arc<EventSettings>) -> Self {
        Self {
            settings,
            lineages: BTreeMap::new(),
            shapers: BTreeMap::new(),
            topics: BTreeSet::new(),
            cache: HashMap::new(),
            warnings: Vec::new(),
            newest: HashMap::new(),
        }
    }

    pub(super) async fn open(
        &mut self,
        topic: &str,
        topics: &dyn SideTopics,
    ) -> Result<(), ConnectorError> {
        let prefixes = prefixes(topic);
        let is_new = self.topics.insert(topic.to_owned());
        if self.settings.needs_descriptions() && self.lineage(&prefixes).is_none() {
            self.load(&prefixes, topics).await?;
        } else if is_new && self.settings.rules.tests_columns() {
            self.review();
        }
        Ok(())
    }

    pub(super) async fn aliases(
        &mut self,
        topic: &Arc<str>,
        change: &ChangeEvent<'_>,
        topics: &dyn SideTopics,
    ) -> Result<Option<Arc<Aliases>>, ConnectorError> {
        let Some((name, version)) =
            version_of(change).filter(|_| self.settings.needs_descriptions())
        else {
            return Ok(None);
        };

        let table = TableKey { table: name.to_owned(), version };
        let lookup =
            AliasCacheKey { topic: Arc::clone(topic), table, is_row: change.table_key().is_some() };
        if let Some(known) = self.cache.get(&lookup) {
            return Ok(known.clone());
        }

        let prefixes = change.server().map_or_else(|| prefixes(topic), |prefix| vec![prefix]);
        if self
            .lineage(&prefixes)
            .is_none_or(|lineage| lineage.description(&lookup.table).is_none())
        {
            self.load(&prefixes, topics).await?;
        }

        let lineage = self.lineage(&prefixes);
        let mut aliases = lineage.and_then(|lineage| match name {
            TOMBSTONES => Some(lineage.merged_aliases()),
            _ if matches!(
                change.operation,
                Operation::Ddl | Operation::SnapshotBegin | Operation::SnapshotEnd
            ) =>
            {
                lineage.aliases(&lookup.table).or_else(|| lineage.aliases_before(&lookup.table))
            }
            _ => lineage.aliases(&lookup.table),
        });
        if let Some((lineage, aliases)) = lineage.zip(aliases.as_mut()) {
            add_later_names(&self.settings.rules, lineage, aliases);
        }

        Ok(self.cache.entry(lookup).or_insert(aliases.map(Arc::new)).clone())
    }

    pub(super) fn shaper(&self, trail: &str) -> Option<(&TrailShaper, &Lineage)> {
        self.shapers.get(trail).zip(self.lineages.get(trail))
    }

    fn lineage(&self, prefixes: &[&str]) -> Option<&Lineage> {
        prefixes.iter().find_map(|prefix| self.lineages.get(*prefix))
    }

    /// Reads the schema topic of the first prefix that has one.
    async fn load(
        &mut self,
        prefixes: &[&str],
        topics: &dyn SideTopics,
    ) -> Result<(), ConnectorError> {
        for prefix in prefixes {
            let mut lineage = None::<Lineage>;
            let mut add = |record: OwnRecord| {
                if let Some(Ok(description)) =
                    record.value.map(|json| serde_json::from_slice(&json))
                {
                    lineage.get_or_insert_default().add(Arc::new(description));
                }
            };
            topics.read(&schema_topic(prefix), &mut add).await?;
            let Some(lineage) = lineage else { continue };
            self.lineages.insert((*prefix).to_owned(), lineage);
            self.shapers
                .insert((*prefix).to_owned(), TrailShaper::new(self.settings.shape.clone()));
            // A new description can give earlier versions another name.
            self.cache
                .retain(|lookup, aliases| aliases.is_none() || lookup.table.table == TOMBSTONES);
            self.review();
            break;
        }
        Ok(())
    }

    /// Recomputes the warnings about the rules, masks and shape, and the aliases of each table's newest version.
    fn review(&mut self) {
        let EventSettings { rules, masks, shape, when, .. } = &*self.settings;
        let mut tables: Vec<_> = self.lineages.values().flat_map(Lineage::all).collect();
        let topics: Vec<_> = self.topics.iter().map(String::as_str).collect();
        let mut warnings = rules::warnings(rules, masks, &tables);
        warnings.extend(rules.passing_tables(&tables, &topics));
        self.warnings =
            warnings.into_iter().map(|it| CodedWarning::general(it.code, it.what)).collect();
        // Only an update can show here that the source does not log old rows.
        let of_when = when.findings(&tables, &|_| false).into_iter();
        self.warnings
            .extend(of_when.map(|it| CodedWarning::general(warning_code::RULE_OUTDATED, it.what)));

        let of_shape =
            self.lineages.values().flat_map(|lineage| shape.warnings(lineage, rules, masks));
        self.warnings
            .extend(of_shape.map(|it| CodedWarning::general(warning_code::RULE_OUTDATED, it)));

        tables.retain(|table| !table.description.identity.is_displaced);
        tables.sort_by_key(|table| table.description.version);
        // The versions are in ascending order, so the newest of each name replaces the others.
        self.newest =
            tables.into_iter().map(|it| (it.description.table.clone(), it.aliases)).collect();
    }
}
