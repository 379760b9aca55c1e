//! Checks the columns of a new or changed outbox against the source's catalog.
//!
//! An outbox is a table into which the application inserts its events. The destination sends their payloads, so it
//! must get the columns from which it builds an event.

use highwater_cdc::rules::events::is_name_of;
use highwater_cdc::rules::events::outbox::{Outbox, SETTING, members_of};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::setting;

use super::checks::Checks;
use crate::file::DestinationSpec;
use crate::model::pipeline::Kind;
use crate::plan::changes::{Changes, DestinationChange};
use crate::source::spelling::split_column;

/// Returns the outbox of a new or changed destination, if it is a table. Returns `None` for a
/// destination with `rename`: the catalog lacks the new names, so only the sink can check them.
fn changed_outbox(
    DestinationChange { wanted, change, .. }: &DestinationChange<'_>,
) -> Option<Outbox> {
    let renames = wanted.spec.part.shape.members().any(|(key, _)| key == "rename");
    if change.is_empty() || renames || wanted.spec.outbox_table().is_none() {
        return None;
    }
    Outbox::new(&members_of(setting(&change.after, SETTING))?).ok()
}

/// Returns true if a destination's `exclude_columns` names this column.
fn is_excluded(spec: &DestinationSpec, table: &str, column: &str) -> bool {
    spec.part.selection.exclude_columns.iter().any(|entry| {
        let (owner, name) = split_column(&entry.value);
        name == column && owner.is_none_or(|owner| owner == "*" || is_name_of(owner, table))
    })
}

impl Checks<'_> {
    /// Fails if an outbox table lacks a column that its events need.
    pub(super) async fn check_outboxes(&self, changes: &Changes<'_>) -> Result<(), CommandError> {
        let changed =
            changes.destinations.iter().filter_map(|it| Some((it.wanted, changed_outbox(it)?)));
        let changed = Vec::from_iter(changed);
        if changed.is_empty() {
            return Ok(());
        }

        let Some(catalog) = self.rule_catalog(&changes.source.after).await? else { return Ok(()) };
        for (wanted, outbox) in changed {
            // Only a webhook or Kafka can have an outbox, so `Kind::Copy` means Kafka here.
            let needs_topic = wanted.kind == Kind::Copy;
            let line = wanted.spec.events.get(SETTING).map_or(wanted.part.line, |text| text.line);
            for (table, columns) in
                catalog.tables.iter().filter(|(name, _)| outbox.has_table(name, None))
            {
                let captured = columns.iter().filter(|column| !column.is_excluded);
                let mut names =
                    Vec::from_iter(captured.map(|column| column.described.name.as_str()));
                names.retain(|name| !is_excluded(wanted.spec, table, name));
                outbox
                    .check_columns(&names, needs_topic)
                    .map_err(|it| self.wanted.spec.mistake(line, it.cause, it.suggestion))?;
            }
        }
        Ok(())
    }
}
