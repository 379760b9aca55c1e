//! Hides the data that a client has no permission (grant) to read, and the columns that a stream
//! masks. If it is uncertain whether a value may be shown, it is hidden.

use std::sync::Arc;

use highwater_access::Sight;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::schema::SchemaAction;
use highwater_connector::TableDescription;

use crate::resource::masks::Mask;
use crate::source::lineage::Aliases;

/// The read permissions (grants) and column masks that apply to a connection. The default value
/// hides nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Redaction {
    /// The client's readable tables and columns, or `None` if no grant is needed.
    pub(crate) sight: Option<Sight>,
    pub(crate) masks: Vec<Mask>,
}

impl Redaction {
    /// Returns true if the client may see the record. DDL text can contain values of any column, so
    /// it requires a grant on the whole table.
    pub(crate) fn shows(&self, change: &ChangeEvent<'_>) -> bool {
        self.sight.as_ref().is_none_or(|sight| match change.qualified_table() {
            Some(table) if change.operation != Operation::Ddl => sight.has_some_of(table),
            table => sight.has_table(table.unwrap_or_default()),
        })
    }

    /// Returns true if any column of the table might be withheld or masked.
    pub(super) fn covers(&self, table: Option<&str>, aliases: Option<&Aliases>) -> bool {
        self.sight.as_ref().is_some_and(|sight| !sight.has_table(table.unwrap_or_default()))
            || self.masks.iter().any(|mask| mask.covers_table(table, aliases))
    }

    pub(super) fn withholds(&self, table: Option<&str>, column: &str) -> bool {
        self.sight
            .as_ref()
            .is_some_and(|sight| !sight.has_column(table.unwrap_or_default(), column))
    }

    /// Returns the mask that hides a column's values, if any. If several masks match, returns the
    /// one that leaves the fewest characters visible.
    pub(super) fn mask(
        &self,
        table: Option<&str>,
        aliases: Option<&Aliases>,
        column: &str,
    ) -> Option<&Mask> {
        let masks = self.masks.iter().filter(|mask| mask.covers(table, aliases, column));
        masks.min_by_key(|mask| mask.keep_last)
    }

    /// Returns the table description to send to the client. Masked columns get the type `string`,
    /// because their values are replaced by text such as `****`.
    pub(crate) fn describe(
        &self,
        table: &Arc<TableDescription>,
        aliases: Option<&Aliases>,
    ) -> Arc<TableDescription> {
        let mut shown = table.clone();
        for (at, column) in table.columns.iter().enumerate() {
            if self.mask(Some(&table.table), aliases, &column.name).is_some() {
                "string".clone_into(&mut Arc::make_mut(&mut shown).columns[at].json_type);
            }
        }
        shown
    }

    /// Returns the JSON of a DDL record's schema change, as this client may see it. If the stream
    /// masks columns, the bounds of table partitions are omitted, because they are column values.
    pub(super) fn schema_change(&self, change: &ChangeEvent<'_>) -> Option<String> {
        if self.masks.is_empty() {
            return change.envelope.schema_change.map(|json| json.get().to_owned());
        }
        let mut shown = change.schema_change().ok()??;
        let left = shown.actions.iter_mut().filter_map(|action| match action {
            SchemaAction::PartitionDetached { parents } => Some(parents),
            _ => None,
        });
        left.flatten().chain(&mut shown.parents).for_each(|parent| parent.bounds = None);
        serde_json::to_string(&shown).ok()
    }
}
