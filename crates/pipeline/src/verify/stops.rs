//! Reads the tables that a sink has stopped while it continues with the others.
//!
//! Such a copy differs, but a repair cannot help: the sink leaves out the repaired rows too.

use std::collections::BTreeMap;

use highwater_control::error::CommandError;
use highwater_control::internal::Client;
use highwater_control::server::Server;

/// The sink's report of each stopped table, with its cause, by the table's name in the source.
pub(crate) type TableStops = BTreeMap<String, String>;

pub(crate) async fn table_stops(api: &dyn Server, sink: &str) -> Result<TableStops, CommandError> {
    let status = Client::new(api).status(sink).await?;
    let facts = status.tasks.iter().filter_map(|task| task.fact("stop_causes"));
    Ok(facts
        .flat_map(|json| serde_json::from_str::<TableStops>(json).unwrap_or_default())
        .collect())
}
