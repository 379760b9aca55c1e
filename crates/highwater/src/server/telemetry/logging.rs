//! Log output on standard error. Each line from a connector carries its name as a field, in both
//! text and JSON.

use std::io::IsTerminal as _;
use std::sync::Arc;

use highwater_pipeline_traits::error::{CommandError, Exit};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, reload};

use super::log_levels::{LogLevels, env_filter};
use crate::settings::{LogFormat, Settings};

/// Starts logging with the configured format and level. Returns a handle for changing the levels.
pub(crate) fn start(settings: &Settings) -> Result<Arc<LogLevels>, CommandError> {
    let lines = tracing_subscriber::fmt()
        .with_env_filter(env_filter(&settings.log_level))
        .with_writer(std::io::stderr);
    let (started, apply) = match settings.log_format {
        LogFormat::Json => {
            let lines =
                lines.json().flatten_event(true).with_span_list(false).with_filter_reloading();
            let apply = filter_setter(lines.reload_handle());
            (lines.finish().try_init(), apply)
        }
        LogFormat::Text => {
            let lines = lines.with_ansi(std::io::stderr().is_terminal()).with_filter_reloading();
            let apply = filter_setter(lines.reload_handle());
            (lines.finish().try_init(), apply)
        }
    };
    started.map_err(|error| CommandError::new(Exit::Failed, "LOGGING", error.to_string()))?;
    Ok(LogLevels::new(&settings.log_level, apply))
}

fn filter_setter<S: 'static>(
    handle: reload::Handle<EnvFilter, S>,
) -> Box<dyn Fn(EnvFilter) + Send + Sync> {
    Box::new(move |filter| {
        // The subscriber lives as long as the process, so this should not fail.
        if let Err(error) = handle.reload(filter) {
            tracing::error!(%error, "cannot change the log levels");
        }
    })
}
