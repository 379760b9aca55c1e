//! Plans the Iceberg schema for a version of a source table, by column id. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use highwater_cdc::apply::HISTORY_COLUMNS;
use highwater_cdc::batch::TableVersion;
use highwater_cdc::types::{ColumnType, DataType, SqlType};
use highwater_connector::{Column, Dialect, HiddenColumn, TableDescription, name_part};
use serde::{Deserialize, Serialize};

use super::value::{convert, iceberg_type, is_convertible};
use crate::format::{Field, Schema, Successors, Type};
use crate::settings::{Choices, Settings};
use crate::table::Conversion;

/// The stored link between a source table's columns and an Iceberg table's fields.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Mapping {
    pub(super) table_id: Option<String>,
    pub(super) columns: Vec<MappedColumn>,
    /// The ids of the columns that left the table, but may still exist in the source.
    pub(super) withheld: BTreeSet<String>,
    /// The column id of each field that was dropped since the published version.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) retired: BTreeMap<i32, String>,
    /// The highest field id so far, including those of uncommitted schemas.
    pub(super) last_field: i32,
}

impl Mapping {
    /// Returns the field of the source's column with this id.
    pub(super) fn field_of(&self, id: &str) -> Option<i32> {
        self.columns
            .iter()
            .find(|column| column.id.as_deref() == Some(id))
            .map(|column| column.field)
    }

    /// Removes the excluded columns that are not in `key`. Returns true if there were any.
    pub(super) fn withhold(&mut self, description: &TableDescription, key: &[i32]) -> bool {
        if self.table_id != description.identity.id {
            return false;
        }
        let count = self.columns.len();
        let removed = self.columns.extract_if(.., |own| {
            own.id.is_some()
                && !key.contains(&own.field)
                && excluded(description).any(|it| it.id == own.id)
        });
        for (field, id) in removed.filter_map(|column| Some((column.field, column.id?))) {
            self.withheld.insert(id.clone());
            self.retired.insert(field, id);
        }
        self.columns.len() < count
    }

    pub(super) fn has_field(&self, id: i32) -> bool {
        self.columns.iter().any(|column| column.field == id)
    }

    /// Returns the fields of an earlier schema that may hold a column which `description` excludes.
    pub(super) fn exposed_fields(
        &self,
        description: &TableDescription,
        published: &Schema,
    ) -> Vec<i32> {
        let exposed = published.fields.iter().filter(|field| {
            let own = self.columns.iter().find(|column| column.field == field.id);
            let id = own.map_or(self.retired.get(&field.id), |own| own.id.as_ref());
            let id = id.filter(|_| self.table_id == description.identity.id);
            excluded(description).any(|hidden| {
                id.is_some() && id == hidden.id.as_ref()
                    || own.is_none() && hidden.name.to_lowercase() == field.name.to_lowercase()
            })
        });
        exposed.map(|field| field.id).collect()
    }
}

/// Returns the columns that the source's or the sink's rules leave out of a table's records.
pub(super) fn excluded(description: &TableDescription) -> impl Iterator<Item = &HiddenColumn> {
    let hidden = description.identity.hidden.iter();
    hidden.filter(|it| it.is_excluded && description.key_columns().all(|key| key != it.name))
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct MappedColumn {
    pub(super) name: String,
    id: Option<String>,
    pub(super) field: i32,
    /// The column's first id, if the source assigned a new one because it could not prove its identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    former_id: Option<String>,
    /// The entry of `iceberg.string.columns` that matched the column, possibly under another name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) string_entry: Option<String>,
    /// The name under which the column's decimal type is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) decimal_entry: Option<String>,
    /// Whether it is a number whose declared type no Iceberg decimal covers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_unbounded: bool,
}

/// A table's next schema. Its first fields are the source's columns, in order.
pub(super) struct Plan {
    pub(super) schema: Schema,
    pub(super) key: Vec<i32>,
    pub(super) mapping: Mapping,
    pub(super) conversions: Vec<Conversion>,
    /// Empty for a history table, whose replaced fields keep their values.
    pub(super) successors: Successors,
    /// Whether the existing rows lack values that the source has.
    pub(super) loses_values: bool,
    /// Whether the existing rows lack a column of the key, so that no change could find them.
    pub(super) loses_key: bool,
}

impl Plan {
    /// Returns a new field of another type, which gets the values of `field`.
    fn replace(&mut self, field: &Field, kind: Type) -> Field {
        self.mapping.last_field += 1;
        let new = Field::new(self.mapping.last_field, &field.name, kind.clone(), false);
        let old_kind = field.kind.clone();
        let convert = Box::new(move |value| convert(value, &old_kind, &kind));
        self.conversions.push(Conversion { from: field.clone(), to: new.id, convert });
        new
    }
}

/// Computes a [`Plan`] from a table's current fields and a new version of its source table.
pub(super) struct Planner<'a> {
    pub(super) layout: &'a TableVersion,
    /// The table's present fields. Empty for a new table.
    pub(super) fields: &'a [Field],
    pub(super) mapping: &'a Mapping,
    pub(super) string_columns: &'a [String],
    pub(super) choices: &'a Choices,
    pub(super) lowers_names: bool,
    pub(super) is_history: bool,
}

/// Returns the entry of `iceberg.string.columns` that names a column.
pub(super) fn string_entry(layout: &TableVersion, column: &str) -> String {
    format!("{}.{}", layout.description.table, name_part(column))
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        layout: &'a TableVersion,
        fields: &'a [Field],
        mapping: &'a Mapping,
        settings: &'a Settings,
    ) -> Self {
        let Settings { string_columns, choices, lowers_names, is_history, .. } = settings;
        Self {
            layout,
            fields,
            mapping,
            string_columns,
            choices,
            lowers_names: *lowers_names,
            is_history: *is_history,
        }
    }

    pub(super) fn plan(&self) -> Plan {
        let description = &self.layout.description;
        let mut plan = Plan {
            schema: Schema { schema_id: 0, fields: Vec::new(), identifier_field_ids: Vec::new() },
            key: Vec::new(),
            mapping: Mapping {
                table_id: description.identity.id.clone(),
                last_field: self.mapping.last_field,
                ..Mapping::default()
            },
            conversions: Vec::new(),
            successors: Successors::new(),
            loses_values: false,
            loses_key: false,
        };
        for column in &description.columns {
            self.add_column(&mut plan, column);
        }

        if self.is_same_table() {
            let is_kept = |old: &MappedColumn| plan.schema.field(old.field).is_some();
            let left = self.mapping.columns.iter().filter(|old| !is_kept(old));
            let retired = left.clone().filter_map(|old| Some((old.field, old.id.clone()?)));
            plan.mapping.retired = retired.chain(self.mapping.retired.clone()).collect();
            let left = left.filter_map(|old| old.id.as_ref());
            let may_return = |id: &&String| !self.is_delivered(id) && !self.is_dropped(id);
            plan.mapping.withheld =
                left.chain(&self.mapping.withheld).filter(may_return).cloned().collect();
        }

        let reserved = if self.is_history { &HISTORY_COLUMNS[..] } else { &[] };
        let mut taken: HashSet<_> = reserved.iter().map(|(name, _)| (*name).to_owned()).collect();
        // A suffix must not give a field the name of a later column.
        let fields = plan.schema.fields.iter_mut();
        let repeated: Vec<_> = fields.filter(|it| !taken.insert(it.name.to_lowercase())).collect();
        repeated.into_iter().for_each(|field| make_unique(field, &mut taken));
        if self.is_history {
            self.add_history(&mut plan, &mut taken);
        }
        if plan.key.iter().all(|id| plan.schema.field(*id).is_some_and(|field| field.required)) {
            plan.schema.identifier_field_ids.clone_from(&plan.key);
        }
        plan
    }

    fn is_same_table(&self) -> bool {
        self.mapping.table_id == self.layout.description.identity.id
    }

    fn is_delivered(&self, id: &String) -> bool {
        self.layout.description.columns.iter().any(|column| column.id.as_ref() == Some(id))
    }

    fn is_dropped(&self, id: &String) -> bool {
        self.layout.description.identity.dropped_columns.contains(id)
    }

    /// Finds a column's previous mapping by id. A source that cannot prove the id reads the table again,
    /// and until then the column of the same name is the best match.
    fn predecessor(&self, column: &Column) -> Option<&MappedColumn> {
        let known = || self.mapping.columns.iter();
        let named = || known().find(|old| old.name == column.name);
        if !self.is_same_table() || column.id.is_none() {
            return named();
        }
        let is_unproven = |old: &&MappedColumn| {
            old.id.as_ref().is_none_or(|id| {
                !self.is_delivered(id) && (!self.is_dropped(id) || old.former_id == column.id)
            })
        };
        known().find(|old| old.id == column.id).or_else(|| named().filter(is_unproven))
    }

    fn add_column(&self, plan: &mut Plan, column: &Column) {
        let old = self.predecessor(column);
        let present = old.and_then(|old| self.fields.iter().find(|field| field.id == old.field));
        let setting_names =
            |earlier| [string_entry(self.layout, &column.name)].into_iter().chain(earlier);
        let source = ColumnType::of(self.layout.dialect, column).kind;
        let mut kind = iceberg_type(source, column.key);
        let dialect = self.layout.dialect.unwrap_or(Dialect::Postgres);
        let is_money = DataType::parse(dialect, &column.source_type) == DataType::Money;
        let is_number = kind == Type::String && (matches!(source, SqlType::Decimal(_)) || is_money);
        let was_unbounded = old.is_some_and(|old| old.is_unbounded);
        // A description does not show that a domain is a decimal, but the operator may know.
        let may_be_number = is_number || source == SqlType::Other;
        let decimal_entry = setting_names(old.and_then(|old| old.decimal_entry.clone()))
            .find(|entry| may_be_number && self.choices.decimals.contains_key(entry));
        let is_unbounded = is_number || decimal_entry.is_some();
        let string_entry = setting_names(old.and_then(|old| old.string_entry.clone()))
            .find(|entry| self.string_columns.contains(entry));
        if string_entry.is_some() {
            kind = Type::String;
        } else if is_unbounded {
            let chosen = decimal_entry.as_ref().and_then(|entry| self.choices.decimals.get(entry));
            // The default never changes the type that such a column already has.
            let existing_type =
                present.map(|field| &field.kind).filter(|it| was_unbounded || **it == Type::String);
            kind = chosen
                .or(existing_type)
                .or(self.choices.default_decimal.as_ref())
                .cloned()
                .unwrap_or(kind);
        }

        // A chosen scale has added zeros that the source's text lacks.
        let may_convert = !(self.is_history || was_unbounded && kind == Type::String);
        let is_key = column.key && !self.is_history;
        let may_require = is_key && !column.nullable && !matches!(kind, Type::Float | Type::Double);

        // Prefer keeping the field, then converting its values. Otherwise the column gets a new, empty field.
        let mut field = match present {
            Some(field) if field.kind.widens_to(&kind) => Field { kind, ..field.clone() },
            Some(field) if kind != Type::Float && kind.widens_to(&field.kind) => field.clone(),
            Some(field)
                if is_convertible(&field.kind, &kind, self.layout.dialect) && may_convert =>
            {
                plan.replace(field, kind)
            }
            _ => {
                let is_returning = self.is_same_table()
                    && column.id.as_ref().is_some_and(|id| self.mapping.withheld.contains(id));
                plan.loses_values |= !self.is_history && (old.is_some() || is_returning || is_key);
                plan.loses_key |= is_key;
                plan.mapping.last_field += 1;
                Field::new(plan.mapping.last_field, &column.name, kind, self.fields.is_empty())
            }
        };
        field.name =
            if self.lowers_names { column.name.to_lowercase() } else { column.name.clone() };
        field.required &= may_require;
        if let Some(replaced) = old.and_then(|old| self.replaced_field(old, &field)) {
            plan.successors.insert(replaced, field.id);
        }

        let first_id = old
            .filter(|_| self.is_same_table())
            .and_then(|old| old.former_id.as_ref().or(old.id.as_ref()));
        plan.mapping.columns.push(MappedColumn {
            name: column.name.clone(),
            id: column.id.clone(),
            field: field.id,
            former_id: first_id.filter(|id| column.id.as_ref() != Some(id)).cloned(),
            string_entry,
            decimal_entry,
            is_unbounded,
        });
        plan.key.extend(is_key.then_some(field.id));
        plan.schema.fields.push(field);
    }

    /// Returns the id of the field that a column gives up for `new`.
    fn replaced_field(&self, old: &MappedColumn, new: &Field) -> Option<i32> {
        if self.is_history || old.field == new.id {
            return None;
        }
        let mapped = self.fields.iter().find(|it| it.id == old.field);
        // After a lost draft, the table still has the field from before the mapped one.
        let mut unmapped = self.fields.iter().filter(|it| !self.mapping.has_field(it.id));
        mapped.or_else(|| unmapped.find(|it| it.name == new.name)).map(|field| field.id)
    }

    /// Appends the columns that describe a change, and then those that the source no longer has.
    fn add_history(&self, plan: &mut Plan, taken: &mut HashSet<String>) {
        for (name, kind) in HISTORY_COLUMNS {
            let known = self.fields.iter().find(|field| field.name == name).cloned();
            plan.schema.fields.push(known.unwrap_or_else(|| {
                plan.mapping.last_field += 1;
                Field::new(plan.mapping.last_field, name, iceberg_type(kind, false), false)
            }));
        }
        for mut field in self.fields.iter().cloned() {
            if plan.schema.field(field.id).is_none() {
                make_unique(&mut field, taken);
                plan.schema.fields.push(field);
            }
        }
    }
}

/// Appends a number to a name that is taken. Spark and Trino cannot read a table in which two names
/// differ only in case.
fn make_unique(field: &mut Field, taken: &mut HashSet<String>) {
    let wanted = field.name.clone();
    let mut number = 1;
    while !taken.insert(field.name.to_lowercase()) {
        number += 1;
        field.name = format!("{wanted}_{number}");
    }
}

#[cfg(test)]
mod tests;
