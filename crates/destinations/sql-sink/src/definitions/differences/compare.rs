//! Pairs the items of a source with those of its target, without I/O.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::item::{DefinitionItem, ItemClass};
use super::spelling::{canonical, only_alias, tokens, unqualified};
use super::{DefinitionInventory, DefinitionSurvey};
use crate::shared::record::TableName;
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::Engine;

/// An item that is not the same in both databases.
#[derive(Debug)]
pub(super) enum DefinitionGap<'a> {
    Missing(&'a DefinitionItem),
    Surplus(&'a DefinitionItem),
    Changed { source: Box<Cow<'a, DefinitionItem>>, target: &'a DefinitionItem },
}

impl DefinitionGap<'_> {
    /// Returns true if the gap can result from the translation between MySQL and MariaDB.
    fn may_be_translation(&self) -> bool {
        match (self, self.item().kind.as_str()) {
            (_, "option" | "clauses of column" | "check constraint") => true,
            (Self::Changed { source, target }, "column") => {
                // Equal types with other collations, or MariaDB's `json`, which is another type there.
                let types =
                    [&source.content, &target.content].map(|it| it.split(" COLLATE ").next());
                types[0] == types[1] || types.contains(&Some("json"))
            }
            (Self::Changed { .. }, "expression of column" | "partitioning") => true,
            _ => false,
        }
    }

    /// Returns the source's item, or else the target's.
    pub(super) fn item(&self) -> &DefinitionItem {
        match self {
            Self::Missing(item) | Self::Surplus(item) => item,
            Self::Changed { source, .. } => source,
        }
    }
}

fn columns_by_table(items: &[DefinitionItem]) -> BTreeMap<&TableName, Vec<&DefinitionItem>> {
    let mut tables = BTreeMap::<_, Vec<_>>::new();
    for column in items.iter().filter(|item| item.class() == ItemClass::Column) {
        if let Some(table) = &column.relation {
            tables.entry(table).or_default().push(column);
        }
    }
    tables
}

impl DefinitionSurvey {
    /// Keeps the source's items that the target should have, under the names of the copies. The target
    /// must have been read.
    pub(super) fn select(
        &mut self,
        mut source: DefinitionInventory,
        is_hidden: impl Fn(&TableName, &str) -> bool,
    ) {
        if self.target.folds_names {
            source.fold_names();
        }

        let names = &self.extent.names;
        // Without a dump, an unlogged table is compared once the operator or the cut-over has created it.
        let existing: BTreeSet<_> =
            self.target.items.iter().filter_map(|it| it.root.as_ref()).collect();
        let unlogged = source.items.iter().filter(|item| item.is_unlogged && !self.copies_all());
        let mut unlogged: BTreeSet<_> = unlogged.filter_map(|item| item.relation.clone()).collect();
        unlogged.retain(|name| names.get(name).is_none_or(|copy| !existing.contains(copy)));

        let vendor_tables = source.items.iter().filter(|item| item.is_vendors);
        let vendor_tables: BTreeSet<_> = vendor_tables.filter_map(|it| it.root.clone()).collect();

        for mut item in std::mem::take(&mut source.items) {
            let is_excluded = item.root.as_ref().is_some_and(|root| {
                !names.contains_key(root)
                    || unlogged.contains(root)
                    || item.column.as_ref().is_some_and(|column| is_hidden(root, column))
            });
            for name in item.root.iter_mut().chain(&mut item.relation) {
                *name = names.get(name).unwrap_or(name).clone();
            }
            if item.is_vendors && !is_excluded {
                self.vendor_keys.insert(item.key());
            } else if is_excluded {
                let is_on_vendor_table =
                    item.root.as_ref().is_some_and(|it| vendor_tables.contains(it));
                if is_on_vendor_table && !item.is_vendors && item.class() == ItemClass::Action {
                    self.on_vendor_tables.push(item.clone());
                }
                self.excluded.push(item);
            } else {
                source.items.push(item);
            }
        }
        self.source = source;
    }

    /// Returns true if a copy has another name than its table, so that the source's SQL does not fit.
    pub(super) fn is_relocated(&self) -> bool {
        self.extent.names.iter().any(|(from, to)| match self.engine {
            Engine::Postgres => from != to,
            Engine::MySql => {
                from.table != to.table || to.schema.as_ref() != Some(&self.extent.default_schema)
            }
        })
    }

    pub(super) fn is_managed(&self, item: &DefinitionItem) -> bool {
        item.root.as_ref().is_some_and(|root| self.managed.contains_key(root))
    }

    /// Returns true if Highwater created this item of the target.
    pub(super) fn owns(&self, item: &DefinitionItem) -> bool {
        let created = item.root.as_ref().and_then(|root| self.managed.get(root));
        self.ledger.owns(item)
            || created.is_some_and(|created| match item.class() {
                ItemClass::PrimaryKey | ItemClass::Identity | ItemClass::Name => true,
                ItemClass::Default => created.defaults.contains_key(&item.name),
                _ => created.objects.contains_key(&format!("{} {}", item.kind, item.name)),
            })
    }

    /// Makes tokens comparable across a relocation (see [`Self::is_relocated`]): removes the schemas, and
    /// gives each copy the name of its source table.
    fn without_relocation<'a>(&'a self, tokens: &[&'a str]) -> Vec<&'a str> {
        let names = &self.extent.names;
        let is_schema = |token: &str| {
            let name = Some(token.trim_matches(['"', '`']));
            names.iter().any(|(from, to)| [from, to].iter().any(|it| it.schema.as_deref() == name))
        };
        let mut tokens = unqualified(tokens, is_schema);
        for at in 0..tokens.len() {
            let name = tokens[at].trim_matches(['"', '`']);
            let table = names.iter().find(|(_, copy)| copy.table == name);
            tokens[at] = match tokens[at..] {
                // The literal of a `regclass` cast has its schema inside the token.
                [_, ":", ":", "regclass", ..] => name.rsplit('.').next().unwrap_or(name),
                _ => table.map_or(name, |(table, _)| &table.table),
            };
        }
        tokens
    }

    pub(super) fn is_equal(&self, source: &DefinitionItem, target: &DefinitionItem) -> bool {
        let class = source.class();
        if class == ItemClass::TriggerOrder {
            // The triggers that both sides have must be in the same order.
            let place = |name| target.fields.iter().position(|own| own == name);
            return source.fields.iter().filter_map(place).is_sorted();
        }

        let canonical_text = |item: &DefinitionItem| {
            let mut tokens = tokens(&item.content, self.engine == Engine::MySql);
            if let Some(alias) = only_alias(&tokens)
                && class == ItemClass::View
            {
                tokens = unqualified(&tokens, |name| name == alias);
            }
            canonical(&if self.is_relocated() { self.without_relocation(&tokens) } else { tokens })
        };

        // These contents are not SQL that the server has printed, so that a space can matter.
        let is_verbatim = || {
            matches!(
                class,
                ItemClass::Routine
                    | ItemClass::Type
                    | ItemClass::Detail
                    | ItemClass::Name
                    | ItemClass::Other
            ) && !self.is_relocated()
        };

        !(source.is_unreadable || target.is_unreadable)
            && (source.content == target.content
                || self.ledger.has_spelling(source, target)
                || !is_verbatim() && canonical_text(source) == canonical_text(target))
    }

    /// Lists the differences. If only one side has an item, its parts are not listed separately.
    pub(super) fn gaps(&self) -> Vec<DefinitionGap<'_>> {
        let copies: BTreeSet<_> = self.extent.names.values().collect();
        let mut unpaired: BTreeMap<_, _> =
            self.target.items.iter().map(|item| (item.key(), item)).collect();
        let moved = self.moved_keys();
        let mut gaps = Vec::new();

        for source in &self.source.items {
            let key = source.key();
            match unpaired.remove(moved.get(&key).unwrap_or(&key)) {
                None => gaps.push(DefinitionGap::Missing(source)),
                Some(target) if self.is_equal(source, target) && !target.is_marker => {}
                Some(target) => {
                    gaps.push(DefinitionGap::Changed {
                        source: Box::new(Cow::Borrowed(source)),
                        target,
                    });
                }
            }
        }

        for item in &self.excluded {
            unpaired.remove(&item.key());
        }
        unpaired.retain(|key, item| !item.is_vendors && !self.vendor_keys.contains(key));

        // An item that only the target has counts if it belongs to a copy or Highwater created it, or if the
        // whole database is copied.
        let is_relevant = |item: &&DefinitionItem| match &item.root {
            Some(root) => {
                copies.contains(root) || self.extent.is_whole && item.class() == ItemClass::Table
            }
            None => self.extent.is_whole || self.owns(item),
        };
        gaps.extend(unpaired.into_values().filter(is_relevant).map(DefinitionGap::Surplus));

        // Drop the missing and surplus items whose containers are missing or surplus too, and those that
        // matter only when both sides have them.
        let one_sided = gaps.iter().filter(|gap| !matches!(gap, DefinitionGap::Changed { .. }));
        let one_sided: BTreeSet<_> = one_sided.map(|gap| gap.item().key()).collect();
        gaps.retain(|gap| {
            matches!(gap, DefinitionGap::Changed { .. })
                || !matches!(gap.item().class(), ItemClass::Name | ItemClass::TriggerOrder)
                    && !gap.item().containers().iter().any(|key| one_sided.contains(key))
        });
        if self.source.is_mariadb != self.target.is_mariadb {
            gaps.retain(|gap| !gap.may_be_translation());
        }

        gaps.extend(self.column_orders());
        gaps
    }

    /// Returns the target's key for each type, function and the like that has moved with its tables.
    fn moved_keys(&self) -> BTreeMap<String, String> {
        if !self.is_relocated() {
            return BTreeMap::new();
        }

        let keys = |side: &DefinitionInventory| {
            let keys =
                side.items.iter().filter(|it| it.relation.is_none()).map(DefinitionItem::key);
            let pair = |key: String| {
                (self.without_relocation(&tokens(&key, false)).join(" "), key.clone())
            };
            keys.map(pair).collect::<BTreeMap<_, _>>()
        };
        let mut target = keys(&self.target);
        let pair = |(bare, key): (String, String)| Some((key, target.remove(&bare)?));
        keys(&self.source).into_iter().filter_map(pair).collect()
    }

    /// Lists the tables whose common columns are in another order.
    fn column_orders(&self) -> Vec<DefinitionGap<'_>> {
        let copies = columns_by_table(&self.target.items);
        let mut gaps = Vec::new();
        for (table, columns) in columns_by_table(&self.source.items) {
            let Some(copied) = copies.get(table) else { continue };
            let place =
                |column: &&DefinitionItem| copied.iter().position(|own| own.name == column.name);
            if columns.iter().filter_map(place).is_sorted() {
                continue;
            }

            let mut order = DefinitionItem {
                kind: "column order".to_owned(),
                relation: Some(table.clone()),
                root: Some(table.clone()),
                ..DefinitionItem::default()
            };
            if self.engine == Engine::MySql {
                let after = |pair: &[&DefinitionItem]| {
                    format!(
                        "{} AFTER {}",
                        pair[1].fields.concat(),
                        self.engine.quoted(&pair[0].name)
                    )
                };
                let clauses: Vec<_> = columns.windows(2).map(after).collect();
                order.alteration =
                    format!("ALTER TABLE {} {}", self.engine.qualified(table), clauses.join(", "));
            }
            gaps.push(DefinitionGap::Changed {
                source: Box::new(Cow::Owned(order)),
                target: copied[0],
            });
        }
        gaps
    }
}
