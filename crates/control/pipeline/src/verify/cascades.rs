//! Reads the tables that a sink will read again because of a cascade that the source did not log.
//!
//! Until then, their copies have the rows that the cascade has deleted. A comparison must not report
//! those to the guard on removals, or the read would keep them.

use std::collections::BTreeSet;

use highwater_cdc::PENDING_CASCADES_FACT;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::Server;

/// Returns the tables' qualified names in the source.
pub(crate) async fn pending_cascades(
    api: &dyn Server,
    sink: &str,
) -> Result<BTreeSet<String>, CommandError> {
    let status = Client::new(api).status(sink).await?;
    let facts = status.tasks.iter().filter_map(|task| task.fact(PENDING_CASCADES_FACT));
    Ok(facts
        .flat_map(|json| serde_json::from_str::<Vec<String>>(json).unwrap_or_default())
        .collect())
}
