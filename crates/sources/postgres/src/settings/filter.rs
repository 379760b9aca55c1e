//! Selects the captured tables by include and exclude lists, as Debezium does.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use highwater_cdc::ListedTables;
use highwater_cdc::debezium::Options;
use highwater_cdc::filter::{Engine, NameFilter, WorkTable};
use highwater_connector::{Config, patterns};
use parking_lot::Mutex;

use crate::name::TableName;

/// Schemas that are never captured.
const SYSTEM_SCHEMAS: [&str; 3] = ["pg_catalog", "information_schema", "pg_toast"];

/// The setting that is false if the tables of extensions are left out.
pub(crate) const EXTENSION_TABLES: &str = "extension.tables.enabled";

/// The reason that a table is not captured although the include and exclude lists select it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LeftOut {
    WorkTable,
    /// The table may contain rows of the excluded table with this name. It was renamed from that
    /// table, inherits from it, or was one of its partitions.
    ChildOf(TableName),
}

/// The include and exclude lists for schemas and tables. Each item is a case-insensitive regular
/// expression that must match the whole name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filter {
    schemas: NameFilter,
    tables: NameFilter,
    /// The name of the signal table, which is captured regardless of the include and exclude lists.
    signal_table_name: Option<String>,
    /// Whether PostGIS's `spatial_ref_sys` counts as a system table, as in Debezium.
    ignores_postgis: bool,
    /// The tables of extensions as of the last catalog query. `None` if they are captured.
    extension_tables: Option<Arc<Mutex<BTreeSet<TableName>>>>,
    pub(crate) listed: ListedTables,
    /// The names in the task's stored state by OID, from which a catalog query detects renames.
    stored_names: Arc<Mutex<HashMap<u32, TableName>>>,
}

impl Filter {
    /// Creates a filter from four comma-separated lists.
    ///
    /// # Errors
    /// When an item is not a supported regular expression.
    pub(crate) fn new(
        include_schemas: &str,
        exclude_schemas: &str,
        include_tables: &str,
        exclude_tables: &str,
    ) -> Result<Self, regex::Error> {
        let lists =
            |include, exclude| NameFilter::new(&patterns(include), &patterns(exclude), false);
        let schemas = lists(include_schemas, exclude_schemas)?;
        Ok(Self { schemas, tables: lists(include_tables, exclude_tables)?, ..Self::default() })
    }

    /// Returns this filter adjusted for `options`. The signal table is always captured, and
    /// `debezium.defaults` makes `spatial_ref_sys` a system table.
    pub(crate) fn with(self, options: &Options) -> Self {
        let signal_table_name = options.signal_table.as_ref().map(|name| name.replace('"', ""));
        Self { signal_table_name, ignores_postgis: options.has_defaults, ..self }
    }

    /// Returns this filter, which follows renamed tables if `config` is that of a pipeline.
    pub(crate) fn following_renames(self, config: &Config) -> Self {
        Self { listed: ListedTables::read(config), ..self }
    }

    /// Returns this filter, which leaves out the tables of extensions if `config` asks for that.
    pub(crate) fn with_extension_rule(self, config: &Config) -> Self {
        Self { extension_tables: (!config.flag(EXTENSION_TABLES)).then(Arc::default), ..self }
    }

    /// Records the tables that belong to extensions. One that is listed by its exact name is captured.
    pub(crate) fn note_extension_tables(&self, names: impl Iterator<Item = TableName>) {
        if let Some(tables) = &self.extension_tables {
            let is_named = |it: &TableName| self.tables.include.spells_out(&it.plain(), &it.table);
            *tables.lock() = names.filter(|name| !is_named(name)).collect();
        }
    }

    /// Returns the tables that are left out only because they belong to extensions.
    pub(crate) fn omitted_extension_tables(&self) -> Vec<TableName> {
        let names = self.extension_tables.iter().flat_map(|tables| tables.lock().clone());
        names
            .filter(|it| self.schemas.accepts(&it.schema) && self.tables.accepts(&it.plain()))
            .collect()
    }

    /// Records the name that a table has in the stored state.
    pub(crate) fn note_stored(&self, oid: u32, name: Option<&TableName>) {
        match name {
            _ if self.listed.is_empty() => None,
            Some(name) => self.stored_names.lock().insert(oid, name.clone()),
            None => self.stored_names.lock().remove(&oid),
        };
    }

    /// Forgets the state of an earlier attempt to start.
    pub(crate) fn forget_stored(&self) {
        self.stored_names.lock().clear();
        self.listed.set(Default::default());
    }

    /// Returns the filter for a catalog in which the tables have these OIDs and names.
    pub(crate) fn for_catalog<'a>(
        &self,
        tables: impl Iterator<Item = (u32, &'a TableName)>,
    ) -> Self {
        if self.listed.is_empty() {
            return self.clone();
        }

        let stored = self.stored_names.lock().clone();
        let mut names = HashSet::new();
        let mut moves = BTreeMap::new();
        for (oid, name) in tables {
            names.insert(name.plain());
            if let Some(old) = stored.get(&oid)
                && old != name
                && self.may_follow(name)
            {
                moves.insert(old.plain(), name.plain());
            }
        }

        Self { listed: self.listed.after(&moves, |name| names.contains(name)), ..self.clone() }
    }

    /// Returns true if a listed table stays captured after a rename to `name`.
    pub(crate) fn may_follow(&self, name: &TableName) -> bool {
        self.schemas.accepts(&name.schema)
            && !self.excludes(name)
            && !self.is_work_table(name, |_| false)
    }

    pub(crate) fn is_signal_table_name(&self, name: &TableName) -> bool {
        self.signal_table_name.as_ref().is_some_and(|it| it.eq_ignore_ascii_case(&name.plain()))
    }

    /// Returns true if the include and exclude lists select this table name. The table's parents
    /// are not considered.
    pub(crate) fn selects(&self, name: &TableName) -> bool {
        let schema = name.schema.as_str();
        let system = SYSTEM_SCHEMAS.contains(&schema)
            || schema.starts_with("pg_temp")
            || self.extension_tables.as_ref().is_some_and(|tables| tables.lock().contains(name))
            || self.ignores_postgis && name.table == "spatial_ref_sys";
        let plain = name.plain();
        let is_listed = self.tables.accepts(&plain) || self.listed.is_renamed(&plain);

        !system && self.schemas.accepts(schema) && is_listed || self.is_signal_table_name(name)
    }

    /// Returns true if an exclude list names a table or its schema.
    pub(crate) fn excludes(&self, name: &TableName) -> bool {
        (self.schemas.exclude.matches(&name.schema) || self.tables.exclude.matches(&name.plain()))
            && !self.is_signal_table_name(name)
    }

    /// Returns true if `table.exclude.list` contains the table's literal name. A literal exclusion
    /// still applies after the table is renamed; a pattern such as `.*_staging` does not.
    pub(crate) fn excludes_exactly(&self, name: &TableName) -> bool {
        self.tables.exclude.spells_out(&name.plain(), &name.table)
            && !self.is_signal_table_name(name)
    }

    /// Returns true if the configuration asks for a table by its exact name.
    fn spells_out(&self, name: &TableName) -> bool {
        self.is_signal_table_name(name)
            || self.tables.include.spells_out(&name.plain(), &name.table) && self.selects(name)
    }

    /// Returns true if the table is a temporary copy created by an online table rebuild tool, and
    /// so must not be captured.
    ///
    /// Returns false if the configuration lists the table by its exact name. `exists` reports
    /// whether a table with a given OID exists.
    pub(crate) fn is_work_table(&self, name: &TableName, exists: impl Fn(u32) -> bool) -> bool {
        let is_certain =
            |work: WorkTable<'_>| work.original.is_none_or(|oid| oid.parse().is_ok_and(&exists));
        WorkTable::recognize(Engine::Postgres, &name.schema, &name.table).is_some_and(is_certain)
            && !self.spells_out(name)
    }

    /// Returns the first of a table's `parents` that is excluded, or that is a temporary table of
    /// an online rebuild tool.
    ///
    /// Returns `None` if the configuration lists the table `name` by its exact name.
    pub(crate) fn excluded_parent<'a>(
        &self,
        name: &TableName,
        parents: impl IntoIterator<Item = &'a TableName>,
    ) -> Option<&'a TableName> {
        let is_excluded =
            |parent: &&TableName| self.excludes(parent) || self.is_work_table(parent, |_| false);
        parents.into_iter().find(is_excluded).filter(|_| !self.spells_out(name))
    }

    /// Returns true if the include and exclude lists capture a table. `ancestors` are the
    /// partitioned tables above it.
    ///
    /// The table or one of its ancestors must be selected, and none of them may be excluded.
    pub(crate) fn captures(&self, name: &TableName, ancestors: &[TableName]) -> bool {
        let lineage = || [name].into_iter().chain(ancestors);
        lineage().any(|it| self.selects(it)) && self.excluded_parent(name, lineage()).is_none()
    }

    /// Returns true if an include list selects the captured schemas or tables.
    pub(crate) const fn is_explicit(&self) -> bool {
        self.has_table_include_list() || !self.schemas.include.is_empty()
    }

    /// Returns true if `table.include.list` is set.
    pub(crate) const fn has_table_include_list(&self) -> bool {
        !self.tables.include.is_empty()
    }

    /// Returns the items of `table.exclude.list` and the schema lists that match none of `tables`,
    /// each with its configuration key.
    pub(crate) fn unmatched_filter_items(
        &self,
        tables: &[&TableName],
    ) -> Vec<(&'static str, &str)> {
        let names: Vec<String> = tables.iter().map(|table| table.plain()).collect();
        let schemas: Vec<String> = tables.iter().map(|table| table.schema.clone()).collect();
        let lists = [
            ("table.exclude.list", self.tables.exclude.unmatched(&names)),
            ("schema.include.list", self.schemas.include.unmatched(&schemas)),
            ("schema.exclude.list", self.schemas.exclude.unmatched(&schemas)),
        ];
        lists
            .into_iter()
            .flat_map(|(key, items)| items.into_iter().map(move |it| (key, it)))
            .collect()
    }

    /// Returns the items of `table.include.list` that match none of `tables`.
    pub(crate) fn unmatched<'a>(&'a self, tables: &[TableName]) -> Vec<&'a str> {
        let names: Vec<String> = tables.iter().map(TableName::plain).collect();
        self.tables.include.unmatched(&names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn captured(include: &str, exclude: &str, name: &str) -> bool {
        let (schema, table) = name.split_once('.').unwrap();
        let filter = Filter::new("", "", include, exclude).unwrap();
        filter.captures(&TableName::new(schema, table), &[])
    }

    #[test]
    fn items_match_the_whole_name() {
        assert!(captured("public.orders", "", "public.orders"));
        assert!(captured("public.ORDERS", "", "public.orders"));
        assert!(!captured("public.orders", "", "public.orders_old"));
        assert!(!captured("public.orders", "", "xpublic.orders"));
        assert!(captured(r"public\.t[0-9]{1,2}, other.t", "", "public.t12"));
        assert!(!captured("", "public.orders", "public.orders"));
        assert!(captured("", "public.orders", "public.items"));
        assert!(!captured("", "", "pg_catalog.pg_class"));
    }

    #[test]
    fn an_exclusion_at_any_level_wins() {
        let [leaf, middle, root] = [("a", "leaf"), ("b", "middle"), ("c", "root")]
            .map(|(schema, table)| TableName::new(schema, table));
        let ancestors = [middle, root];
        for (schemas, tables) in [("", "a.leaf"), ("", "b.middle"), ("", "c.root"), ("c", "")] {
            assert!(!Filter::new("", schemas, "", tables).unwrap().captures(&leaf, &ancestors));
        }
        assert!(Filter::new("", "c", "a.leaf", "").unwrap().captures(&leaf, &ancestors));
        assert!(Filter::new("c", "", "", "").unwrap().captures(&leaf, &ancestors));
    }

    #[test]
    fn only_its_exact_name_captures_a_work_table() {
        for (include, expected) in [("", false), (".*", false), (r"repack\.log_16384", true)] {
            assert_eq!(captured(include, "", "repack.log_16384"), expected, "{include}");
        }
    }

    #[test]
    fn schema_lists_filter_by_schema() {
        let filter = Filter::new("app,shop", "", "", "").unwrap();
        assert!(filter.selects(&TableName::new("shop", "t")));
        assert!(!filter.selects(&TableName::new("public", "t")));
    }

    #[test]
    fn items_that_match_no_table_are_reported() {
        let filter = Filter::new("", "", "public.a,public.b.*", "").unwrap();
        assert_eq!(filter.unmatched(&[TableName::new("public", "a")]), ["public.b.*"]);
    }
}
