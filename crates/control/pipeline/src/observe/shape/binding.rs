//! Applies a destination's rules to the tables of its source, with the sinks' own code. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::decode::JournalField;
use highwater_cdc::rules::shape::{
    DestinationShape, MaskSpec, ShapeError, ShapedColumn, TableShape,
};
use highwater_cdc::rules::{
    EVERY_TABLE, Lineage, ReviewedTable, ShapeReview, SourceCatalog, SourceColumn,
};
use highwater_connector::TableDescription;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{SchemaLevel, Settings};
use highwater_pipeline_traits::selection::{Narrowing, qualified};
use highwater_verify::Listed;

use crate::model::selection::Lists;
use crate::plan::shape::constraints::{
    AppliedMask, ConstrainedColumn, ConstraintKind, SentTable, SentTables,
};
use crate::plan::shape::settings::renamed_table;
use crate::source::plan::EXCLUDED_COLUMNS;

/// The source's tables, as its catalog has them now and as it has described them so far.
pub(super) struct KnownTables {
    pub(super) catalog: SourceCatalog,
    pub(super) constraints: Vec<ConstrainedColumn>,
    /// Empty unless the source can be queried.
    listed: Vec<Listed>,
    pub(super) versions: Vec<TableDescription>,
    lineage: Lineage,
    newest: BTreeMap<String, TableDescription>,
}

impl KnownTables {
    pub(super) fn new(
        catalog: SourceCatalog,
        constraints: Vec<ConstrainedColumn>,
        listed: Vec<Listed>,
        mut versions: Vec<TableDescription>,
    ) -> Self {
        versions.sort_by_key(|it| it.version);
        let lineage = Lineage::of(&versions);
        let mut newest = BTreeMap::new();

        for table in &versions {
            if !table.identity.is_displaced {
                newest.insert(table.table.clone(), table.clone());
            }
        }

        newest.retain(|_, table| !table.identity.is_dropped && !table.columns.is_empty());
        Self { catalog, constraints, listed, versions, lineage, newest }
    }

    /// Returns the columns that a destination will withhold once the source has described their inputs.
    /// Only a source that can be queried describes them.
    pub(super) fn derived_columns(&self, table: &str, shape: &TableShape) -> Vec<String> {
        if self.listed.is_empty() || self.is_described(table) {
            return Vec::new();
        }

        let is_masked = |name: &String| {
            shape.columns().iter().any(|it| it.source == *name && it.mask.is_some())
        };
        // For a generated column, `constraint` is its name and `column` is one of its inputs.
        let inputs = self
            .constraints
            .iter()
            .filter(|it| it.kind == ConstraintKind::Generated && it.table == table);
        inputs
            .filter(|it| is_masked(&it.column) && !is_masked(&it.constraint))
            .map(|it| it.constraint.clone())
            .collect()
    }

    /// Returns the described tables of which `shape` sends no row until a review.
    pub(super) fn waiting(&self, shape: &DestinationShape) -> BTreeSet<String> {
        let lineage = &self.lineage;
        let waiting = lineage.existing().filter(|it| shape.waiting(lineage, it).is_some());
        waiting.map(|table| table.table.clone()).collect()
    }

    /// Returns the described tables that no plan has reviewed, if `shape` has a condition for every table.
    pub(super) fn later_filtered(&self, shape: &DestinationShape) -> BTreeSet<String> {
        let spec = shape.spec();
        let (Some(reviewed), Some(_)) = (spec.reviewed(), spec.condition_of(EVERY_TABLE)) else {
            return BTreeSet::new();
        };

        let later = self.lineage.existing().filter(|table| {
            let root = table.identity.parents.last().map_or(&table.table, |root| &root.table);
            !reviewed.contains_key(root)
        });
        later.map(|table| table.table.clone()).collect()
    }

    pub(super) fn is_described(&self, table: &str) -> bool {
        self.newest.contains_key(table)
    }

    /// Returns a table's name, followed by those of the partitioned tables above it.
    pub(super) fn names_of(&self, table: &str) -> Vec<String> {
        let parents = self.catalog.parents.get(table).into_iter().flatten().cloned();
        [table.to_owned()].into_iter().chain(parents).collect()
    }
}

/// A column that a destination receives.
pub(super) struct SentColumn<'a> {
    pub(super) source: &'a SourceColumn,
    pub(super) shaped: Option<&'a ShapedColumn>,
    pub(super) name: &'a str,
    pub(super) is_masked_by_source: bool,
}

/// One destination's lists and rules.
pub(super) struct DestinationView<'a> {
    pub(super) tables: &'a KnownTables,
    pub(super) shape: DestinationShape,
    narrowing: Narrowing,
}

impl<'a> DestinationView<'a> {
    pub(super) fn new(
        tables: &'a KnownTables,
        config: &Settings,
        shape: DestinationShape,
    ) -> Result<Self, CommandError> {
        let lists = Lists::of(config, None);
        let mut settings = lists.table_settings();
        settings[EXCLUDED_COLUMNS] = lists.columns.join(",").into();

        Ok(Self { tables, shape, narrowing: Narrowing::new(&settings, &tables.versions)? })
    }

    pub(super) fn selected(&self) -> Vec<&'a String> {
        let listed = self.narrowing.tables(self.tables.listed.clone());
        let listed: Vec<_> = listed.iter().map(|it| qualified(&it.name)).collect();
        let is_selected = |table: &&String| {
            if self.tables.listed.is_empty() {
                self.narrowing.selects(table)
            } else {
                listed.contains(*table)
            }
        };
        self.tables.catalog.tables.keys().filter(is_selected).collect()
    }

    /// Reviews the selected tables. `earlier` is the destination before the change, unless it is new.
    pub(super) fn review(&self, earlier: Option<&Self>) -> ShapeReview {
        let KnownTables { catalog, lineage, newest, .. } = self.tables;
        let received = earlier.map(Self::selected).unwrap_or_default();

        let mut tables = Vec::new();
        for name in self.selected() {
            // Only a description knows the former names, and only the catalog is surely up to date.
            let was_selected = received.contains(&name);
            let described = if was_selected { newest.get(name).cloned() } else { None };
            if let Some(description) = described.or_else(|| catalog.description(name)) {
                tables.push(ReviewedTable { description, was_selected });
            }
        }

        let earlier_shape = earlier.map_or(&self.shape, |view| &view.shape);
        self.shape.review(earlier_shape, lineage, &tables)
    }

    /// Returns a table's rules. Its descriptions come first, because they know its former names.
    pub(super) fn bind(&self, table: &str) -> Result<Option<TableShape>, ShapeError> {
        let KnownTables { catalog, lineage, newest, .. } = self.tables;
        match newest.get(table) {
            Some(description) => self.shape.bind(lineage, description, &[]),
            None => self.shape.bind_catalog(catalog, table),
        }
    }

    /// Returns the columns of a table that the destination receives.
    pub(super) fn columns<'s>(
        &'s self,
        table: &str,
        shape: Option<&'s TableShape>,
    ) -> Vec<SentColumn<'s>> {
        let names = self.tables.names_of(table);
        let mut hidden = self.narrowing.hidden_columns(table);
        hidden.extend(shape.iter().flat_map(|it| self.tables.derived_columns(table, it)));
        let by_source = self.tables.newest.get(table).map_or(&[][..], |it| &it.identity.hidden);

        let mut sent = Vec::new();
        for source in self.tables.catalog.tables.get(table).into_iter().flatten() {
            let source_name = &source.described.name;
            if source.is_excluded
                || hidden.contains(source_name)
                || self.narrowing.selection().excludes_column(&names, source_name)
            {
                continue;
            }

            let shaped =
                shape.and_then(|it| it.columns().iter().find(|it| it.source == *source_name));
            let name = if shape.is_some() {
                shaped.and_then(|it| it.target.as_ref())
            } else {
                Some(source_name)
            };
            let is_masked_by_source =
                source.is_masked || by_source.iter().any(|it| it.name == *source_name);
            if let Some(name) = name {
                sent.push(SentColumn { source, shaped, name, is_masked_by_source });
            }
        }
        sent
    }

    pub(super) fn sent_tables(&self, level: SchemaLevel) -> SentTables {
        let mut tables = BTreeMap::<_, SentTable>::new();

        for table in self.selected() {
            let Ok(shape) = self.bind(table) else { continue };
            // A foreign key refers to the partitioned table.
            for name in self.tables.names_of(table) {
                let sent = tables.entry(name).or_default();
                if let Some(condition) = shape.as_ref().and_then(TableShape::condition) {
                    sent.condition = Some(condition.clone());
                }
                for SentColumn { source, shaped, .. } in self.columns(table, shape.as_ref()) {
                    let mask = shaped.and_then(|it| it.mask.as_ref());
                    let mask = mask.map(|it| AppliedMask {
                        spec: it.spec().clone(),
                        keeps_distinct: it.keeps_distinct(),
                    });
                    sent.columns.insert(source.described.name.clone(), mask);
                }
            }
        }
        SentTables { tables, level }
    }

    /// Returns the name of a table or partitioned table in the destination, even if it is stopped.
    pub(super) fn sent_name(&self, table: &str) -> String {
        renamed_table(table, self.shape.target_name(&self.tables.lineage, table))
    }

    /// Returns the digest that a copy stores of a table's conditions and masks.
    pub(super) fn fingerprint(&self, table: &str) -> String {
        let shape = self.bind(table).ok().flatten();
        shape.map(|shape| shape.fingerprint().to_owned()).unwrap_or_default()
    }

    /// Returns true if ServiceNow's journal may have entries that the `earlier` rules held back. A description
    /// does not tell which columns are journal fields, so any column counts.
    fn releases_journal_field(&self, earlier: &Self) -> bool {
        if !self.tables.waiting(&earlier.shape).is_subset(&self.tables.waiting(&self.shape)) {
            return true;
        }
        if !earlier.shape.spec().holds_new() {
            return false;
        }

        let received = earlier.selected().into_iter().filter_map(|it| self.tables.newest.get(it));
        for description in received {
            for column in &description.columns {
                let tables = vec![description.table.clone()];
                let field = JournalField { name: column.name.clone(), tables };
                if earlier.shape.withholds(&field) && !self.shape.withholds(&field) {
                    return true;
                }
            }
        }
        false
    }

    /// Returns true if the rows that the `earlier` rules have written do not obey these rules.
    pub(super) fn reshapes(&self, earlier: &Self, table: &str, is_rekeyed: bool) -> bool {
        if table == JournalField::TABLE && self.releases_journal_field(earlier) {
            return true;
        }

        let (old, new) = match (earlier.bind(table), self.bind(table)) {
            (Ok(old), Ok(new)) => (old, new),
            // The table stays stopped, unless its description is older than the catalog.
            (Err(_), Err(_)) => {
                let is_changed = is_rekeyed || self.shape.spec() != earlier.shape.spec();
                return is_changed && self.shape.bind_catalog(&self.tables.catalog, table).is_ok();
            }
            _ => return true,
        };

        let [old, new] = [old.as_ref(), new.as_ref()];
        let has_hash =
            altered_columns(new).iter().any(|(.., mask)| mask.is_some_and(MaskSpec::needs_key));
        is_rekeyed && has_hash
            || altered_columns(old) != altered_columns(new)
            || old.and_then(TableShape::condition) != new.and_then(TableShape::condition)
            || target_name(table, old) != target_name(table, new)
    }
}

/// Returns the source name, the new name and the mask of each column that a rule changes.
fn altered_columns(
    shape: Option<&TableShape>,
) -> Vec<(&String, &Option<String>, Option<&MaskSpec>)> {
    let columns = shape.into_iter().flat_map(TableShape::columns);
    let altered = columns.filter(|it| it.mask.is_some() || it.target.as_ref() != Some(&it.source));
    altered.map(|it| (&it.source, &it.target, it.mask.as_ref().map(|mask| mask.spec()))).collect()
}

pub(super) fn target_name(table: &str, shape: Option<&TableShape>) -> String {
    renamed_table(table, shape.and_then(TableShape::target_name))
}
