//! Follows the tables of a pipeline's include list through renames.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::TableRenames;
use highwater_cdc::source::Name as _;

use super::plan::{DdlPlan, TableChange};
use super::{ComparisonPoint, Tracker};
use crate::error::Result;
use crate::name::TableName;
use crate::source::Context;

impl Tracker {
    /// Gives the filter the renames as of the position at which the task starts.
    pub(super) async fn recall_renames(
        &mut self,
        cx: &mut Context,
        vantage: &ComparisonPoint,
    ) -> Result<()> {
        let filter = &cx.settings.filter;
        if filter.listed.is_empty() {
            store_renames(cx, TableRenames::default());
            return Ok(());
        }

        // A connector that starts over has only the renames that it has described.
        if cx.offset.is_first || cx.offset.state.is_none() {
            let tables = self.catalog.tables().await?;
            let names: BTreeSet<_> = tables.iter().map(TableName::plain).collect();
            let listed = filter.listed.after(&BTreeMap::new(), |name| names.contains(name));
            store_renames(cx, listed.renames());
            return Ok(());
        }

        let mut renames = cx.state.header().own.renames.clone();
        filter.listed.set(renames.clone());

        // The list may have a new name before the connector has read the rename.
        let mut unlisted: Vec<_> = cx.state.tables().keys().cloned().collect();
        unlisted.retain(|name| !filter.matches(name));
        for name in unlisted {
            if let Some(outlook) = self.catalog.outlook(&name, &vantage.start).await?
                && !cx.state.tables().contains_key(&outlook.name)
            {
                renames.insert(outlook.name.plain(), name.plain());
            }
        }

        store_renames(cx, renames);
        Ok(())
    }
}

/// Applies a statement to the renames. Returns the renamed tables that are no longer captured,
/// because another table has taken their listed name.
pub(super) fn follow_renames(cx: &mut Context, plan: &DdlPlan) -> Vec<TableName> {
    let filter = &cx.settings.filter;
    if filter.listed.is_empty() || plan.0.is_empty() {
        return Vec::new();
    }

    let followed = |change: &TableChange| {
        let old = change.source()?;
        let is_followed = change.is_renamed() && filter.may_follow(&change.name);
        is_followed.then(|| (old.plain(), change.name.plain()))
    };
    let moves = plan.0.iter().filter_map(followed).collect();
    let exists = |name: &str| plan.0.iter().any(|it| !it.is_gone() && it.name.plain() == name);
    let renames = filter.listed.after(&moves, exists).renames();
    if renames == filter.listed.renames() {
        return Vec::new();
    }

    store_renames(cx, renames);
    let has_left = |name: &&TableName| {
        !cx.settings.filter.matches(name)
            && !plan.0.iter().any(|change| change.name == **name && change.is_gone())
    };
    cx.state.tables().keys().filter(has_left).cloned().collect()
}

/// Returns the warnings that ask for the list to be updated.
pub(super) fn warnings(cx: &Context) -> Vec<String> {
    let exists = |name: &str| cx.state.tables().keys().any(|table| table.plain() == name);

    cx.state.header().own.renames.warnings(exists)
}

/// Passes the renames to the filter, and stores them if they have changed.
fn store_renames(cx: &mut Context, renames: TableRenames) {
    cx.settings.filter.listed.set(renames);

    let renames = cx.settings.filter.listed.renames();
    if cx.state.header().own.renames != renames {
        cx.state.header_mut().own.renames = renames;
    }
}
