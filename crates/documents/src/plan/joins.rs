//! Chooses and checks the columns by which one table refers to the key of another. No I/O.
//!
//! This runs when a pipeline is planned, once for each nested field of a document. The field's `by`
//! lists the referring columns in the order of that key. If the user omits it, a foreign key
//! decides.
//!
//! A *column* has the source's name, and a *field* has its name after the destination's renames.
//! Foreign keys name columns, but `by` names fields.

use std::collections::BTreeSet;

use highwater_connector::nearest;
use highwater_table_sink::keyed::{Field, FieldType};
use highwater_table_sink::kind::{PlannedTable, Reference};

use super::Mistake;
use crate::join::can_join;

/// Two tables, of which the first has the key of the second.
pub(super) struct Join<'a> {
    pub(super) referring: &'a PlannedTable,
    pub(super) referred: &'a PlannedTable,
}

impl Join<'_> {
    /// Returns the referring field for each field of the key. `written` is the user's `by`, which
    /// is empty if it was omitted.
    pub(super) fn columns(&self, written: &[String]) -> Result<Vec<String>, Mistake> {
        let by = if written.is_empty() { self.only_foreign_key()? } else { written.to_vec() };
        let key = self.key();
        if by.len() != key.len() {
            let names: Vec<_> = key.iter().map(|field| field.name.as_str()).collect();
            let what = format!("the key of {} is ({})", self.referred.source, names.join(", "));
            return Err(Mistake::new(what, "write one column in by for each of those"));
        }

        for (name, key) in by.iter().zip(key) {
            self.check_pair(self.referring_field(name)?, key)?;
        }
        self.check_order(&by)?;
        Ok(by)
    }

    /// Describes the join as an SQL condition.
    pub(super) fn condition(&self, by: &[String]) -> String {
        let Self { referring, referred } = self;
        let equalities = by.iter().zip(self.key()).map(|(name, key)| {
            format!("{}.{name} = {}.{}", referring.source, referred.source, key.name)
        });
        equalities.collect::<Vec<_>>().join(" and ")
    }

    /// Returns a warning if the source may join texts that the documents do not.
    pub(super) fn case_warning(&self, by: &[String]) -> Option<String> {
        let has_text = self.key().iter().any(|field| field.kind == FieldType::Text);
        (has_text && self.referred.ignores_case).then(|| {
            format!(
                "documents compare {} by code points, although the source may ignore case, accents \
                 and trailing spaces",
                self.condition(by)
            )
        })
    }

    fn key(&self) -> Vec<&Field> {
        self.referred.fields.iter().filter(|field| field.is_key).collect()
    }

    /// Returns the source's names of the referring columns of each foreign key to the whole key.
    fn foreign_keys(&self) -> BTreeSet<Vec<&str>> {
        self.referring.references.iter().filter_map(|it| self.referring_columns(it)).collect()
    }

    /// Returns a foreign key's columns in the order of the referred key, or `None` if it refers to
    /// anything but that whole key.
    fn referring_columns<'r>(&self, reference: &'r Reference) -> Option<Vec<&'r str>> {
        let key = self.key();
        if reference.parent != self.referred.source || reference.referring.len() != key.len() {
            return None;
        }

        let mut columns = Vec::new();
        for field in key {
            // A foreign key has the source's names of columns, and a field has the destination's.
            let mut names = self.referred.field_names.iter();
            let (key_column, _) = names.find(|(_, field_name)| **field_name == field.name)?;
            columns.push(reference.referring.get(key_column)?.as_str());
        }
        Some(columns)
    }

    /// Returns the fields of some referring columns, or the first column that the destination
    /// lacks.
    fn fields_of<'c>(&self, columns: &[&'c str]) -> Result<Vec<String>, &'c str> {
        let names = &self.referring.field_names;
        columns.iter().map(|column| names.get(*column).cloned().ok_or(*column)).collect()
    }

    /// Returns the referring fields for a member without `by`, which needs exactly one foreign key.
    fn only_foreign_key(&self) -> Result<Vec<String>, Mistake> {
        let referring = &self.referring.source;
        let referred = &self.referred.source;
        match Vec::from_iter(self.foreign_keys()).as_slice() {
            [columns] => self.fields_of(columns).map_err(|column| self.missing_column(column)),
            [] => Err(Mistake::new(
                format!("{referring} has no foreign key to the key of {referred}"),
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

    fn missing_column(&self, column: &str) -> Mistake {
        let table = &self.referring.source;
        Mistake::new(
            format!("the destination does not receive the join column {column:.100} of {table}"),
            "correct its name, or let the source and the destination include it",
        )
    }

    fn referring_field(&self, name: &str) -> Result<&Field, Mistake> {
        let fields = &self.referring.fields;
        fields.iter().find(|field| field.name == name).ok_or_else(|| {
            let mut mistake = self.missing_column(name);
            if let Some(renamed) = self.referring.field_names.get(name) {
                mistake.remedy = format!("write {renamed}, because rename applies first");
            } else if let Some(near) = nearest(name, fields.iter().map(|it| it.name.as_str())) {
                mistake.remedy = format!("did you mean {near}? Otherwise {}", mistake.remedy);
            }
            mistake
        })
    }

    /// Checks that the referring field `by` can be compared with its field of the key.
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

    /// Rejects columns that a foreign key, or else their names, pair with the key in another order.
    fn check_order(&self, by: &[String]) -> Result<(), Mistake> {
        let foreign_keys =
            self.foreign_keys().into_iter().filter_map(|it| self.fields_of(&it).ok());
        let key_names: Vec<_> = self.key().iter().map(|field| field.name.clone()).collect();
        let orders: Vec<_> = foreign_keys.chain([key_names]).collect();

        // The first order with the same columns decides, so a foreign key wins over the names.
        let written = BTreeSet::from_iter(by);
        match orders.iter().find(|order| BTreeSet::from_iter(*order) == written) {
            Some(order) if order.as_slice() != by => Err(Mistake::new(
                format!(
                    "by must have the order that the key's columns have in {}",
                    self.referred.source
                ),
                format!("write by: [{}]", order.join(", ")),
            )),
            _ => Ok(()),
        }
    }
}
