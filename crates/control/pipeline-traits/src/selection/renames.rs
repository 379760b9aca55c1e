//! Finds the present names of a source's renamed tables.

use highwater_cdc::schema::SchemaHistory;
use highwater_cdc::{ListedTables, TableRenames};
use highwater_connector::Config;
use highwater_sink_task::selection::INCLUDED_TABLES;
use serde_json::Value;

use super::narrowing::versions;
use crate::error::CommandError;
use crate::server::Server;

/// Returns the renames that the connector `source` has described.
pub async fn described_renames(
    api: &dyn Server,
    source: &str,
) -> Result<TableRenames, CommandError> {
    Ok(TableRenames::described(&SchemaHistory::new(versions(api, source).await?)))
}

/// Returns a source's configuration with the present names of its listed tables, so that
/// [`selected`](super::selected) finds what the source captures. The result is not for storing.
pub async fn with_present_names(
    api: &dyn Server,
    source: &str,
    config: &Value,
) -> Result<Value, CommandError> {
    let settings = config.as_object().into_iter().flatten();
    let settings = settings.fold(Config::default(), |settings, (key, value)| {
        settings.with(key, value.as_str().unwrap_or_default())
    });
    let listed = ListedTables::read(&settings);

    let mut config = config.clone();
    if !listed.is_empty()
        && let Some(list) = listed.updated_list(versions(api, source).await?)
    {
        // A new table may have a former name before the source has described it.
        config[INCLUDED_TABLES] = format!("{},{list}", settings.text(INCLUDED_TABLES)).into();
    }
    Ok(config)
}
