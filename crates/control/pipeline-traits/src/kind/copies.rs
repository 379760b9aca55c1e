//! Checks a target after its sink has caught up, and reads incomplete tables again.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use highwater_api::snapshots::SnapshotCause;
use highwater_connector::advice;
use highwater_connector::remedy::{Action, DISCARDS};
use highwater_verify::Database;
use http::Method;
use serde_json::Value;

use crate::connector::{Connectors, has_snapshot_rows, is_history};
use crate::error::{CommandError, Exit};
use crate::refill::{kept_rows_error, request_automatic_snapshots};
use crate::remedy::Remedy;
use crate::selection::{Narrowing, qualified, selected, with_present_names};
use crate::server::status::{task_fact, tasks};
use crate::server::tables::described_tables;
use crate::server::{Server, path};
use crate::text::printable;

const UNFILLED: &str = "lacks rows or values that are newly selected";

/// The result of checking whether the target database has caught up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TargetState {
    /// The target has every table and change.
    Complete,
    /// The target database was restored to an earlier state, and the sink has not yet reapplied the
    /// missing records.
    Behind,
    /// The target database still lacks a requested snapshot or a recent schema change. The caller
    /// must wait for the pipeline to catch up again, and then repeat the check.
    Unsettled,
}

/// The check of a target after its sink has caught up.
#[async_trait(?Send)]
pub trait TargetCheck {
    /// Checks that the target has reached the sink's `offset` and has all expected tables.
    ///
    /// If tables or the sink's checkpoint are missing, requests a snapshot. Repeated checks request
    /// at most one snapshot.
    async fn check(
        &mut self,
        api: &dyn Server,
        names: Connectors<'_>,
        source: Option<&mut Database>,
        offset: Option<u64>,
    ) -> Result<TargetState, CommandError>;
}

/// Returns the error for a copy that the operation cannot complete.
pub fn incomplete(what: &str, remedy: impl Into<Remedy>) -> CommandError {
    CommandError::new(Exit::Failed, "SNAPSHOT_INCOMPLETE", printable(what.as_bytes()))
        .kept("the pipeline, which continues to run")
        .remedy(remedy)
}

/// The reason why a copy needs a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Defect {
    /// The table is gone.
    Missing,
    /// The target's checkpoint is before the sink's offset.
    CheckpointLost,
    /// The sink has recorded a defect. The text follows "the copy of TABLE".
    Recorded(&'static str),
    /// The sink has kept rows that a snapshot did not deliver. Only an operator can decide on them.
    KeptRows,
}

impl Defect {
    const fn text(self) -> &'static str {
        match self {
            Self::Missing => "does not exist in the target",
            Self::CheckpointLost => {
                "lacks changes, because the target has lost the sink's checkpoint"
            }
            Self::Recorded(text) => text,
            Self::KeptRows => "keeps rows that the source did not deliver",
        }
    }
}

/// Direct access to the state that a sink has committed in its target.
pub trait Inventory {
    /// Returns the offset of the trail at which the sink would continue.
    fn next_offset(&self) -> Result<u64, CommandError>;

    /// Returns the defect of each incomplete table, by its name in the source.
    fn defects(&self) -> Result<BTreeMap<String, Defect>, CommandError>;

    /// Returns the stored record of what the sink's selection has left out.
    fn omissions(&self) -> Result<Vec<String>, CommandError> {
        Ok(Vec::new())
    }
}

/// A [`TargetCheck`] that requests one snapshot of the tables with a [`Defect`].
pub struct Refill<'a> {
    /// `None` if only the server can read the target.
    inventory: Option<&'a dyn Inventory>,
    source_config: &'a Value,
    sink_config: Value,
    /// Whether a snapshot can make the tables complete. It cannot restore earlier changes or deleted rows.
    may_refill: bool,
    /// The tables of the requested snapshot. `None` until there is one.
    refilled: Option<Vec<String>>,
}

impl<'a> Refill<'a> {
    /// Creates the check. Without an `inventory`, it reads the sink's fact `tables_incomplete`.
    pub fn new(
        inventory: Option<&'a dyn Inventory>,
        source_config: &'a Value,
        sink_config: &Value,
    ) -> Self {
        let skipped = source_config["skipped.operations"].as_str().unwrap_or_default();
        let is_archive =
            is_history(sink_config) || skipped.split(',').any(|operation| operation.trim() == "d");
        Self {
            inventory,
            source_config,
            sink_config: sink_config.clone(),
            may_refill: has_snapshot_rows(source_config) && !is_archive,
            refilled: None,
        }
    }

    /// Returns the problem of each incomplete table, by its name in the source.
    async fn problems(
        &self,
        api: &dyn Server,
        names: Connectors<'_>,
        offset: Option<u64>,
    ) -> Result<BTreeMap<String, Defect>, CommandError> {
        let Some(inventory) = &self.inventory else {
            let status = api.get(&path(names.sink, "/status")).await?;
            let task = tasks(&status).first().unwrap_or(&Value::Null);
            let mut problems = BTreeMap::new();
            for (fact, defect) in [
                ("tables_incomplete", Defect::Recorded("is incomplete")),
                ("tables_behind", Defect::Recorded("is incomplete")),
                ("tables_unfilled", Defect::Recorded("is incomplete")),
                ("tables_with_kept_rows", Defect::KeptRows),
            ] {
                let tables = task_fact(task, fact).unwrap_or_default().split_terminator(", ");
                problems.extend(tables.map(|table| (table.to_owned(), defect)));
            }
            return Ok(problems);
        };

        // The sink's offset can pass its checkpoint only by a transaction marker.
        if inventory.next_offset()? + 1 < offset.unwrap_or(0) {
            let tables = described_tables(api, names.source).await?;
            return Ok(tables.into_iter().map(|table| (table, Defect::CheckpointLost)).collect());
        }

        let omissions = inventory.omissions()?;
        let unfilled =
            Narrowing::unfilled(api, names.source, &self.sink_config, &omissions).await?;
        let mut defects = inventory.defects()?;
        defects.extend(unfilled.into_iter().map(|table| (table, Defect::Recorded(UNFILLED))));
        Ok(defects)
    }
}

#[async_trait(?Send)]
impl TargetCheck for Refill<'_> {
    async fn check(
        &mut self,
        api: &dyn Server,
        names: Connectors<'_>,
        source: Option<&mut Database>,
        offset: Option<u64>,
    ) -> Result<TargetState, CommandError> {
        let mut problems = self.problems(api, names, offset).await?;
        if !problems.is_empty() {
            let narrowing = Narrowing::load(api, names.source, &self.sink_config).await?;
            problems.retain(|table, _| narrowing.selects(table));
        }
        if let Some(source) = source.filter(|_| !problems.is_empty()) {
            let config = with_present_names(api, names.source, self.source_config).await?;
            let tables = selected(&config, &source.tables().await?)?;
            let captured: BTreeSet<_> = tables.iter().map(|table| qualified(&table.name)).collect();
            problems.retain(|table, _| captured.contains(table));
        }

        // An automatic snapshot cannot remove kept rows, so those tables are reported last, as an error.
        let with_kept_rows: Vec<_> =
            problems.extract_if(.., |_, it| *it == Defect::KeptRows).collect();
        // After the one snapshot, only its tables count. Any other problem arose after this command began.
        problems.retain(|table, _| {
            self.refilled.as_ref().is_none_or(|refilled| refilled.contains(table))
        });
        let Some((first, problem)) = problems.first_key_value() else {
            return match with_kept_rows.first() {
                Some((table, _)) => Err(kept_rows_error(names, table)),
                None => Ok(TargetState::Complete),
            };
        };

        let what = printable(format!("the copy of {first} {}", problem.text()).as_bytes());
        let tables: Vec<_> = problems.keys().cloned().collect();
        if !self.may_refill || self.refilled.is_some() {
            let snapshot = Action::Snapshot(tables.iter().map(ToString::to_string).collect());
            let mut remedy = advice!("take a snapshot, {DISCARDS}: {}", snapshot.of(names.source));
            if *problem == Defect::CheckpointLost {
                remedy = advice!(
                    "if the target is a folder, run this command on the server's machine; otherwise {remedy}"
                );
            }
            return Err(incomplete(&what, remedy.map(|text| printable(text.as_bytes()))));
        }

        api.operator()
            .note(&format!("{what}; reading {} of the source's tables again", tables.len()));
        if problems.values().any(|problem| !matches!(problem, Defect::Recorded(_))) {
            // Otherwise the sink would notice the loss only when its next commit fails.
            api.call(Method::POST, &path(names.sink, "/restart?includeTasks=true"), None).await?;
        }

        match request_automatic_snapshots(api, names.source, &tables, SnapshotCause::Gap).await {
            Err(error) if !matches!(error.exit, Exit::Refused | Exit::NotFound) => {
                return Err(error);
            }
            // The next check reports the tables that the connector has refused.
            _ => self.refilled = Some(tables),
        }
        Ok(TargetState::Unsettled)
    }
}
