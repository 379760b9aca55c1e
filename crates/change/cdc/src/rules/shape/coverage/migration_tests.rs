//! Runs random migrations against a model of what was reviewed.
//!
//! The model knows each table and column by its id, and reviews it only by following the remedy in the
//! status. A column that is not reviewed stands for a planted value, such as a backfill of a masked one.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::{Column, TableDescription};
use serde_json::json;

use super::tests::{listing, table};
use crate::rules::shape::{DestinationShape, MaskSpec, ShapeRule, ShapeSpec};
use crate::rules::{Lineage, ReviewedTable};

/// So few names are often used again.
const TABLE_NAMES: [&str; 4] = ["s.users", "s.notes", "s.tokens", "s.tags"];
const COLUMN_NAMES: [&str; 5] = ["email", "name", "Name", "document", "passport"];

struct Site {
    random: u64,
    /// The existing tables.
    tables: Vec<TableDescription>,
    described: Vec<TableDescription>,
    ids: u32,
    /// The ids of the reviewed tables and columns.
    reviewed: BTreeSet<String>,
    shape: DestinationShape,
}

impl Site {
    fn new(seed: u64) -> Self {
        let rules = json!({ "users": { "mask": { "email": { "constant": "x" } } } });
        let tables = vec![
            table("u", "users", 1, "u0:id u1:email u2:name"),
            table("n", "notes", 1, "n0:id n1:document"),
        ];
        let shape = DestinationShape::new(ShapeSpec::parse(&rules.to_string()).unwrap(), None);
        let shape = shape.unwrap();

        let first: Vec<_> = tables
            .iter()
            .map(|it| ReviewedTable { description: it.clone(), was_selected: false })
            .collect();
        let review = shape.review(&shape, &Lineage::default(), &first);
        Self {
            random: seed,
            described: tables.clone(),
            ids: 0,
            reviewed: tables.iter().flat_map(ids_of).collect(),
            tables,
            shape: shape.with_reviewed(review.reviewed),
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(self.random >> 33).unwrap() % limit
    }

    fn new_id(&mut self) -> String {
        self.ids += 1;
        self.ids.to_string()
    }

    fn describe(&mut self, mut table: TableDescription) {
        let versions = self.described.iter().filter(|it| it.table == table.table).count();
        table.version = u32::try_from(versions).unwrap() + 1;
        table.identity.revision += 1;
        table.from_position = format!("{:04}", self.described.len());

        self.tables.retain(|it| it.identity.id != table.identity.id);
        if !table.identity.is_dropped {
            self.tables.push(table.clone());
        }
        self.described.push(table);
    }

    fn migrate(&mut self) {
        let name = TABLE_NAMES[self.below(TABLE_NAMES.len())];
        let column = COLUMN_NAMES[self.below(COLUMN_NAMES.len())];
        let chosen = self.below(self.tables.len());
        let mut changed = self.tables[chosen].clone();
        let at = self.below(changed.columns.len());
        let is_name_free = self.tables.iter().all(|it| it.table != name);
        let is_column_free = changed.columns.iter().all(|it| !it.name.eq_ignore_ascii_case(column));

        match self.below(9) {
            0 | 1 if is_column_free => {
                let (id, name) = (Some(self.new_id()), column.to_owned());
                let model = changed.columns[0].clone();
                changed.columns.push(Column { id, name, key: false, ..model });
            }
            2 | 3 if is_column_free && at > 0 => column.clone_into(&mut changed.columns[at].name),
            4 if at > 0 => changed.identity.dropped_columns.extend(changed.columns.remove(at).id),
            5 if is_name_free => name.clone_into(&mut changed.table),
            6 if self.tables.len() > 1 => changed.identity.is_dropped = true,
            // A table with a key of its own is no rebuild of the name's last holder.
            7 | 8 if is_name_free => {
                let id = self.new_id();
                changed = table(&id, "", 0, &format!("{id}a:key{id} {id}b:{column}"));
                name.clone_into(&mut changed.table);
            }
            _ => return,
        }
        self.describe(changed);
    }

    /// Applies a file with these rules.
    fn apply(&mut self, rules: &DestinationShape) {
        let tables = self.tables.iter().cloned();
        let tables: Vec<_> =
            tables.map(|description| ReviewedTable { description, was_selected: true }).collect();
        let lineage = Lineage::of(&self.described);
        let review = rules.review(&self.shape, &lineage, &tables);
        self.shape = rules.with_reviewed(review.reviewed);

        // The plan has shown each mask, and would ask before it is removed.
        for table in self.tables.clone() {
            let masked = self.masked_columns(&lineage, &table);
            self.reviewed.extend(masked);
        }
    }

    /// Adds the lines that the status prints about one table, which may have been dropped since.
    fn release(&mut self) {
        let newest: BTreeMap<_, _> =
            self.described.iter().map(|it| (it.identity.id.clone(), it.clone())).collect();
        let chosen = newest.values().nth(self.below(newest.len())).unwrap();
        let remedies = match self.shape.bind(&Lineage::of(&self.described), chosen, &[]) {
            Ok(shape) => shape.map(|it| it.warnings().to_vec()).unwrap_or_default(),
            Err(error) => vec![error.remedy],
        };

        let lines =
            remedies.iter().filter_map(|it| it.split_once("reviewed: [")?.1.split_once(']'));
        let items: Vec<_> = lines.flat_map(|(items, _)| items.split(", ")).collect();
        if items.is_empty() {
            return;
        }

        let was_waiting = self.shape.waiting(&Lineage::of(&self.described), chosen).is_some();
        self.apply(&listing(&self.shape, &items));
        self.reviewed.extend(ids_of(chosen));
        if was_waiting {
            let first = self.described.iter().find(|it| it.identity.id == chosen.identity.id);
            self.reviewed.extend(ids_of(first.unwrap()));
        }
    }

    /// Returns the ids of the columns that have the mask, or that are left out because of it.
    fn masked_columns(&self, lineage: &Lineage, table: &TableDescription) -> Vec<String> {
        let Ok(Some(shape)) = self.shape.bind(lineage, table, &[]) else {
            return Vec::new();
        };
        let mut ids = Vec::new();
        for (column, shaped) in table.columns.iter().zip(shape.columns()) {
            let has_mask = shaped.mask.as_ref().is_some_and(|it| *it.spec() != MaskSpec::Null);
            if has_mask || shaped.target.is_none() {
                ids.extend(column.id.clone());
            }
        }
        ids
    }

    /// Returns the ids of the columns whose values the destination gets.
    fn sent_columns(&self, lineage: &Lineage, table: &TableDescription) -> Vec<String> {
        let Ok(shape) = self.shape.bind(lineage, table, &[]) else { return Vec::new() };
        let mut ids = Vec::new();
        for (at, column) in table.columns.iter().enumerate() {
            let shaped = shape.as_ref().map(|shape| &shape.columns()[at]);
            if shaped.is_none_or(|it| it.target.is_some() && it.mask.is_none()) {
                ids.extend(column.id.clone());
            }
        }
        ids
    }

    fn check(&self, seed: u64) {
        let lineage = Lineage::of(&self.described);
        for table in &self.described {
            for id in self.sent_columns(&lineage, table) {
                assert!(self.reviewed.contains(&id) && id != "u1", "seed {seed}: {id} is sent");
            }
        }

        for table in &self.tables {
            // The mask stops a table that takes the name `users`, if its key may be the masked column.
            if self.shape.bind(&lineage, table, &[]).is_err_and(|it| it.rule == ShapeRule::Mask) {
                continue;
            }

            let passed =
                [self.sent_columns(&lineage, table), self.masked_columns(&lineage, table)].concat();
            let mut ids = ids_of(table);
            if ids.next().is_some_and(|id| self.reviewed.contains(&id)) {
                for id in ids.filter(|id| self.reviewed.contains(id)) {
                    assert!(passed.contains(&id), "seed {seed}: {id} is reviewed, but waits");
                }
            }
        }
    }
}

/// Returns the id of a table, followed by those of its columns.
fn ids_of(table: &TableDescription) -> impl Iterator<Item = String> {
    let columns = table.columns.iter().filter_map(|column| column.id.clone());
    table.identity.id.clone().into_iter().chain(columns)
}

#[test]
fn exactly_the_reviewed_columns_are_sent_after_any_migrations() {
    for seed in 0..60 {
        let mut site = Site::new(seed);
        for step in 1..=48 {
            match site.below(10) {
                0 => site.apply(&site.shape.clone()),
                1 => site.release(),
                _ => site.migrate(),
            }
            if step % 3 == 0 {
                site.check(seed);
            }
        }
    }
}
