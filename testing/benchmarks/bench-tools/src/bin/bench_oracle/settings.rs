//! Default settings for an engine that runs without a server.

use std::collections::BTreeMap;
use std::error::Error;

use highwater_connector::Generation;
use highwater_oracle::engine::EngineSettings;
use highwater_oracle::settings::{Settings, definition};

use crate::session;

/// Returns the engine settings that result from the connector's defaults.
pub(crate) fn engine(generation: Generation) -> Result<EngineSettings, Box<dyn Error>> {
    let given = [
        ("cdc.database.url", "file:"),
        ("cdc.database.user", "bench"),
        ("cdc.database.password", "bench"),
        ("cdc.tables.include", r"SHOP\..*"),
        ("cdc.topic.prefix", "bench"),
    ];
    let given: BTreeMap<_, _> =
        given.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let config = definition().parse(&given, &[]).map_err(|problems| format!("{problems:?}"))?;
    let settings = Settings::new(&config).map_err(|problems| format!("{problems:?}"))?;
    Ok(settings.engine(&session::about(), generation)?)
}
