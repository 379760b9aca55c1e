//! Gives the tables new ids when the connector starts over in another history (rule R9).
//!
//! A connector that starts over has missed the statements that would prove an id. If the data dictionary differs from
//! the descriptions, as after a restore, a name may belong to another table or column than before.

use highwater_cdc::source::Name as _;
use highwater_connector::TableDescription;

use super::listing::described_table;
use super::{ComparisonPoint, Known, Tracker};
use crate::error::Result;
use crate::name::TableName;
use crate::schema::Definition;
use crate::source::Context;

impl Tracker {
    /// Replaces the ids that the tables of a start over have taken from their descriptions by name,
    /// unless every description is still right.
    pub(crate) async fn renew_ids(
        &mut self,
        cx: &mut Context,
        vantage: &ComparisonPoint,
    ) -> Result<()> {
        if !is_contradicted(cx) {
            return Ok(());
        }

        for (name, known) in cx.state.tables().clone() {
            // Destinations trust the rows of a table with a new id only after a snapshot.
            let has_first_snapshot = cx.jobs.job(&name).is_some_and(|job| job.is_first);
            let Some(current) = known.traced().filter(|_| has_first_snapshot) else { continue };
            let outlook = self.catalog.outlook(&name, &vantage.start).await?;
            let origin = format!("{} {} renewed {name}", cx.output.generation(), vantage.location);
            let renewed = Known::settle(None, &Definition::default(), outlook.as_ref(), &origin);
            // A renamed column stays hidden only through its id, so the old ids are kept if new ones would
            // change which columns are hidden (rule R10).
            let hidden = hidden_columns(cx, &name, current);
            if renewed.known.traced().is_some_and(|it| hidden_columns(cx, &name, it) == hidden) {
                self.store(cx, &name, Some(renewed.known));
            }
        }
        Ok(())
    }
}

/// Returns true if a described table is missing, has returned, or has other columns.
fn is_contradicted(cx: &Context) -> bool {
    let history = &cx.output.history;
    let tables = cx.state.tables();
    let is_missing = |description: &TableDescription| {
        TableName::parse(&description.table)
            .is_some_and(|name| cx.settings.filter.matches(&name) && !tables.contains_key(&name))
    };
    let differs = |(name, known): (&TableName, &Known)| {
        history.knows(&name.to_string())
            && known.traced().is_some_and(|it| !it.has_names_of(&described_table(cx, name)))
    };
    history.current().into_iter().any(|it| is_missing(&it)) || tables.iter().any(differs)
}

/// Returns the name of each excluded or masked column, and whether it is excluded.
fn hidden_columns(cx: &Context, name: &TableName, definition: &Definition) -> Vec<(String, bool)> {
    let shape = Tracker::newest_shape(cx, name, definition);
    let columns = shape.columns.iter().enumerate();
    let hidden = columns.filter(|(index, column)| column.is_excluded || shape.hides(*index));
    hidden.map(|(_, column)| (column.name.to_string(), column.is_excluded)).collect()
}
