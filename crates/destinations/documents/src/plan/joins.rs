//! Chooses and checks the columns by which one table refers to another. No I/O.
//!
//! This runs when a pipeline is planned, once for each nested field of a document. The field's `by`
//! lists the referring columns. If the user omits it, a foreign key decides. They refer to the
//! columns that their foreign key names. Without one, they refer to the other table's key.
//!
//! A *column* has the source's name, and a *field* has its name after the destination's renames.
//! Foreign keys name columns, but `by` names fields.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::nearest;
use highwater_keyed_sink::keyed::{Field, FieldType};
use highwater_keyed_sink::kind::PlannedTable;
use highwater_pipeline_traits::kind::referenced_columns;

use super::Mistake;
use crate::join::can_join;

/// Two tables, of which the first refers to the second.
pub(super) struct Join<'a> {
    pub(super) referring: &'a PlannedTable,
    pub(super) referred: &'a PlannedTable,
}

impl<'a> Join<'a> {
    /// Returns the user's `by`, or else the fields of the only foreign key.
    pub(super) fn referring_fields(&self, written: &[String]) -> Result<Vec<String>, Mistake> {
        if !written.is_empty() {
            return Ok(written.to_vec());
        }

        let referring = &self.referring.source;
        let referred = &self.referred.source;
        let lists = self.foreign_keys().into_iter().map(|pairs| self.ordered_columns(pairs));
        match Vec::from_iter(lists.collect::<BTreeSet<_>>()).as_slice() {
            [columns] => {
                columns.iter().map(|it| Ok(field_of(self.referring, it)?.name.clone())).collect()
            }
            [] => Err(Mistake::new(
                format!("{referring} has no foreign key to {referred}"),
                format!("add by: with the column of {referring}, or exchange one and many"),
            )),
            several => {
                let lists: Vec<_> = several.iter().map(|columns| columns.join(", ")).collect();
                Err(Mistake::new(
                    format!("{referring} has several foreign keys to {referred}"),
                    format!("add by: [{}]", lists.join("] or by: [")),
                ))
            }
        }
    }

    /// Returns the field to which each of `by` refers.
    pub(super) fn referenced_fields(&self, by: &[String]) -> Result<Vec<&'a Field>, Mistake> {
        let referring = by.iter().map(|name| self.referring_field(name));
        let referring = referring.collect::<Result<Vec<_>, _>>()?;

        let columns: Vec<_> = referring.iter().map(|it| column_of(self.referring, it)).collect();
        let key: Vec<_> = self.key().into_iter().map(|it| column_of(self.referred, it)).collect();
        let to = match referenced_columns(&columns, &key, &self.foreign_keys()) {
            Ok(Some(to)) => to.iter().map(|it| field_of(self.referred, it)).collect(),
            Ok(None) => self.check_key(by).map(|()| self.key()),
            Err((what, remedy)) => Err(Mistake::new(what, remedy)),
        }?;

        for (by, to) in referring.iter().zip(&to) {
            self.check_pair(by, to)?;
        }
        Ok(to)
    }

    /// Describes the join as an SQL condition.
    pub(super) fn condition(&self, by: &[String], to: &[&Field]) -> String {
        let Self { referring, referred } = self;
        let equalities = by.iter().zip(to).map(|(name, to)| {
            format!("{}.{name} = {}.{}", referring.source, referred.source, to.name)
        });
        equalities.collect::<Vec<_>>().join(" and ")
    }

    /// Returns a warning if the source may join texts that the documents do not.
    pub(super) fn case_warning(&self, by: &[String], to: &[&Field]) -> Option<String> {
        let has_text = to.iter().any(|field| field.kind == FieldType::Text);
        (has_text && self.referred.ignores_case).then(|| {
            format!(
                "documents compare {} by code points, although the source may ignore case, accents \
                 and trailing spaces",
                self.condition(by, to)
            )
        })
    }

    fn key(&self) -> Vec<&'a Field> {
        self.referred.fields.iter().filter(|field| field.is_key).collect()
    }

    /// Returns the foreign keys between the tables. Each has the referring column for each referenced one.
    fn foreign_keys(&self) -> Vec<&'a BTreeMap<String, String>> {
        let between =
            self.referring.references.iter().filter(|it| it.parent == self.referred.source);
        // A temporal key has no pairs.
        between.map(|it| &it.referring).filter(|pairs| !pairs.is_empty()).collect()
    }

    /// Returns a foreign key's referring columns, in the order that the referenced ones have in their table.
    fn ordered_columns(&self, pairs: &'a BTreeMap<String, String>) -> Vec<&'a str> {
        let fields = &self.referred.fields;
        let mut pairs = Vec::from_iter(pairs);
        pairs.sort_by_key(|(to, _)| {
            fields.iter().position(|it| column_of(self.referred, it) == *to)
        });
        pairs.into_iter().map(|(_, column)| column.as_str()).collect()
    }

    fn referring_field(&self, name: &str) -> Result<&Field, Mistake> {
        let fields = &self.referring.fields;
        fields.iter().find(|field| field.name == name).ok_or_else(|| {
            let mut mistake = missing_column(self.referring, name);
            if let Some(renamed) = self.referring.field_names.get(name) {
                mistake.remedy = format!("write {renamed}, because rename applies first");
            } else if let Some(near) = nearest(name, fields.iter().map(|it| it.name.as_str())) {
                mistake.remedy = format!("did you mean {near}? Otherwise {}", mistake.remedy);
            }
            mistake
        })
    }

    /// Checks that the referring field `by` can be compared with the field to which it refers.
    fn check_pair(&self, by: &Field, key: &Field) -> Result<(), Mistake> {
        for (table, Field { name, .. }) in [(self.referring, by), (self.referred, key)] {
            if table.masked_fields.contains(name) {
                let what = format!("the join column {name} of {} is masked", table.source);
                return Err(Mistake::new(what, "remove that mask, or join by another column"));
            }
        }

        if !can_join(by, key) {
            let what = format!(
                "the types of {}.{} and {}.{} cannot be joined",
                self.referring.source, by.name, self.referred.source, key.name
            );
            return Err(Mistake::new(what, "join integers with integers, or UUIDs and texts"));
        }
        Ok(())
    }

    /// Checks that `by` has one field for each of the key, and that their names suggest no other order.
    fn check_key(&self, by: &[String]) -> Result<(), Mistake> {
        let table = &self.referred.source;
        let key: Vec<_> = self.key().iter().map(|field| field.name.clone()).collect();
        let names = key.join(", ");
        if by.len() != key.len() {
            let what = format!("the key of {table} is ({names})");
            return Err(Mistake::new(what, "write one column in by for each of those"));
        }
        if by != key && BTreeSet::from_iter(by) == BTreeSet::from_iter(&key) {
            let what = format!("by must have the order that the key's columns have in {table}");
            return Err(Mistake::new(what, format!("write by: [{names}]")));
        }
        Ok(())
    }
}

fn column_of<'a>(table: &'a PlannedTable, field: &'a Field) -> &'a str {
    let renamed = table.field_names.iter().find(|(_, name)| **name == field.name);
    renamed.map_or(&field.name, |(column, _)| column)
}

fn field_of<'a>(table: &'a PlannedTable, column: &str) -> Result<&'a Field, Mistake> {
    let name = table.field_names.get(column);
    let field = table.fields.iter().find(|field| Some(&field.name) == name);
    field.ok_or_else(|| missing_column(table, column))
}

fn missing_column(PlannedTable { source, .. }: &PlannedTable, column: &str) -> Mistake {
    Mistake::new(
        format!("the destination does not receive the join column {column:.100} of {source}"),
        "correct its name, or let the source and the destination include it",
    )
}
