//! Reads the tables that a sink has stopped while it continues with the others.
//!
//! Such a copy differs, but a repair cannot help: the sink leaves out the repaired rows too.

use std::collections::BTreeMap;

use highwater_connector::remedy::{Advice, STEPS_FACT};
use highwater_connector::{name_parts, qualified_name};
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::Server;

/// The sink's report of each stopped table, with its cause, by its schema and name in the source.
pub(crate) type TableStops = BTreeMap<String, Advice>;

/// Returns the report for the source table `name`, which may begin with a container, as Oracle's do.
pub(crate) fn stop_of<'a>(stops: &'a TableStops, name: &str) -> Option<&'a Advice> {
    match &name_parts(name)[..] {
        [.., schema, table] => stops.get(&qualified_name(schema, table)),
        _ => stops.get(name),
    }
}

pub(crate) async fn table_stops(api: &dyn Server, sink: &str) -> Result<TableStops, CommandError> {
    let status = Client::new(api).status(sink).await?;
    let facts = status.tasks.iter().filter_map(|task| task.fact("stop_causes"));
    let reports = facts.flat_map(|json| {
        serde_json::from_str::<BTreeMap<String, String>>(json).unwrap_or_default()
    });
    let steps = || status.tasks.iter().filter_map(|task| task.fact(STEPS_FACT));
    Ok(reports.map(|(table, text)| (table, Advice::in_facts(&text, steps()))).collect())
}
