//! Chooses the existing target tables that an apply offers to its sink (rules R14 and R15).
//!
//! The sink writes no other existing table. It stops such a table alone, until a consent names it.

use std::collections::{BTreeMap, BTreeSet};

use highwater_pipeline_traits::connector::has_snapshot_rows;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::text::safe;
use highwater_verify::{Database, TableName};

use super::copies::remove_written;
use super::obstacles::listed;
use super::overwrite::OverwriteGuard;
use super::replaced::{any_row, find_rows};
use super::target_checks::CheckSetup;
use super::unlisted::may_be_copy;
use crate::checks::stored::rules::has_checkpoint;
use crate::shared::target::Offer;

/// An existing table that the sink would write.
#[derive(Default)]
pub(crate) struct Candidate {
    /// The full name of its source table, if the source's tables can be listed.
    pub(crate) source: Option<String>,
    /// Whether the table is new in the sink's selection.
    pub(crate) is_joining: bool,
}

pub(crate) type Candidates = BTreeMap<TableName, Candidate>;

/// The offers of one apply.
#[derive(Default)]
pub(crate) struct OfferedTables {
    pub(crate) offers: Vec<(TableName, Offer)>,
}

impl OfferedTables {
    /// Chooses an offer for each candidate that the sink has not written. `guard` must have checked them.
    pub(crate) async fn choose(
        target: &mut Database,
        setup: &CheckSetup<'_>,
        guard: &OverwriteGuard,
        candidates: &Candidates,
    ) -> Result<Self, CommandError> {
        let mut copies: Vec<_> = candidates.keys().collect();
        // The entries of a deleted sink say nothing about the tables of a new one with its name.
        if setup.new_sink.is_none() {
            remove_written(target, setup.sink, &mut copies).await?;
        }
        if copies.is_empty() {
            return Ok(Self::default());
        }

        // An interrupted apply may have created the sink, and stored no offers.
        let has_run = has_checkpoint(target, setup.sink).await?;
        let mut joining = copies.clone();
        joining.retain(|copy| !has_run || candidates.get(*copy).is_some_and(|it| it.is_joining));

        let is_copy_of = |copy: &TableName, name: &str| {
            candidates.get(copy).is_some_and(|it| it.source.as_deref().is_none_or(|it| it == name))
        };
        let consented = guard.consented(target, &joining, is_copy_of).await?;
        let joining: BTreeSet<_> = joining.into_iter().collect();

        let mut chosen = Self::default();
        let replaced = copies.extract_if(.., |table| consented.contains(*table));
        chosen.offers.extend(replaced.map(|table| (table.clone(), Offer::Rows)));

        // Without a snapshot, the operator loads the rows that the source had, and may do so later.
        let is_loaded = !has_snapshot_rows(setup.config);
        let queries: Vec<_> = copies.iter().map(|it| any_row(target.engine, it, false)).collect();
        let mut withheld = Vec::new();
        for (table, has_rows) in copies.into_iter().zip(find_rows(target, &queries).await) {
            let is_joining = joining.contains(table);
            match has_rows {
                Ok(false) if is_loaded && is_joining => {
                    chosen.offers.push((table.clone(), Offer::Rows))
                }
                Ok(false) => chosen.offers.push((table.clone(), Offer::Empty)),
                _ if is_joining => withheld.push(table),
                _ => {}
            }
        }

        remove_written(target, setup.sink, &mut withheld).await?;
        chosen.offers.extend(withheld.into_iter().map(|table| (table.clone(), Offer::Withheld)));
        Ok(chosen)
    }

    /// Keeps the tables that can be copies of these source tables. Without the source's catalog, every
    /// table of the target is a candidate.
    pub(crate) fn retain_copies_of<'a>(&mut self, tables: impl Iterator<Item = &'a String>) {
        let tables: Vec<_> = tables.cloned().collect();
        self.offers.retain(|(copy, _)| may_be_copy(&copy.table, &tables));
    }

    pub(crate) fn warn(&self, operator: &dyn Operator) {
        let withheld = self.offers.iter().filter(|(_, offer)| *offer == Offer::Withheld);
        let names: Vec<_> = withheld.map(|(table, _)| table.to_string()).collect();
        if !names.is_empty() {
            operator.warn(&format!(
                "these tables of the target have rows that no consent covers, so they are not copied \
                 until you run the command that the status then prints: {}",
                safe(listed(&names))
            ));
        }
    }
}
