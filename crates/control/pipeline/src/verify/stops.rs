//! Reads the tables that a sink has stopped while it continues with the others.
//!
//! Such a copy differs, but a repair cannot help: the sink leaves out the repaired rows too.

use std::collections::BTreeMap;

use highwater_connector::{name_parts, qualified_name};
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::Server;

/// The sink's report of each stopped table, with its cause, by its schema and name in the source.
pub(crate) type TableStops = BTreeMap<String, String>;

/// Returns the report for the source table `name`, which may begin with a container, as Oracle's do.
pub(crate) fn stop_of<'a>(stops: &'a TableStops, name: &str) -> Option<&'a String> {
    match &name_parts(name)[..] {
        [.., schema, table] => stops.get(&qualified_name(schema, table)),
        _ => stops.get(name),
    }
}

pub(crate) async fn table_stops(api: &dyn Server, sink: &str) -> Result<TableStops, CommandError> {
    let status = Client::new(api).status(sink).await?;
    let facts = status.tasks.iter().filter_map(|task| task.fact("stop_causes"));
    Ok(facts
        .flat_map(|json| serde_json::from_str::<TableStops>(json).unwrap_or_default())
        .collect())
}
