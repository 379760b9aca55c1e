//! Prints the changes that `highwater capture` receives, and reports the source connector's
//! warnings and failure while doing so.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_api::ConnectorState;
use highwater_pipeline::capture::CheckedCapture;
use highwater_pipeline::lifecycle::recovery::wait_for_automatic;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::status::{failure, telling, warnings};
use highwater_pipeline_traits::server::watch::Watch;
use highwater_reports::{ConnectorPart, DetailedStatus};

use crate::cli::api::{Api, segment};
use crate::cli::args::capture::CaptureArguments;
use crate::cli::stream::{checkpoint, tail};
use crate::output::{self, Output};

const STATUS_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the path of the checkpoint file that stores the last printed stream position. Returns
/// `None` if no such file can be written.
pub(super) fn checkpoint(cluster_id: &str, name: &str) -> Option<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").filter(|it| !it.is_empty()).map(PathBuf::from);
    let folder =
        state.or_else(|| Some(std::env::home_dir()?.join(".local/state")))?.join("highwater");
    let path = folder.join(format!("{}-{name}.pos", segment(cluster_id)));
    std::fs::create_dir_all(&folder).and_then(|()| checkpoint::check(&path)).ok().map(|()| path)
}

pub(super) async fn run(
    api: &Api,
    output: Output,
    capture: &CheckedCapture,
    arguments: &CaptureArguments,
    checkpoint: Option<&Path>,
) -> Result<(), CommandError> {
    let name = capture.name();
    let shows = |table: &str| capture.shows(table);
    let part = tail::Part { shard: None, shows_table: Some(&shows) };
    let begin = arguments.begin.as_deref().unwrap_or("earliest");
    let printing = async {
        let printed = tail::run(api, output, name, begin, part, arguments.count, checkpoint).await;
        printed.map_err(|error| match error.exit {
            Exit::Refused if arguments.begin.is_none() => {
                error.remedy(format!("{RETRY} with --begin earliest"))
            }
            _ => error,
        })
    };
    let mut warned = HashSet::new();
    tokio::select! {
        printed = printing => printed,
        error = supervise(api, name, &mut warned) => Err(error),
    }
}

/// Polls the connector, prints its new warnings, and returns its error once it fails and does not
/// recover by itself. Otherwise a failure would look like an idle database.
///
/// `printed` contains the current warnings that the user has already seen.
pub(crate) async fn supervise(
    api: &Api,
    name: &str,
    printed: &mut HashSet<String>,
) -> CommandError {
    let watch = Watch::new(api, name);
    loop {
        // Other errors are ignored: the task that prints the stream reports a server that is down.
        let status = match watch.status().await {
            Err(error) if error.exit == Exit::NotFound => return error,
            status => status.unwrap_or_default(),
        };

        let mut notes: HashSet<String> = warnings(&status).into_iter().map(str::to_owned).collect();
        match failure(name, &status, RETRY) {
            Some(error) if !ConnectorPart::of(telling(&status)).is(ConnectorState::Restarting) => {
                if !Box::pin(wait_for_automatic(api, name, &error)).await {
                    return error;
                }
            }
            // The error of a restarting task is only a warning.
            error => notes.extend(error.map(|error| error.what)),
        }

        if let Some(state) = DetailedStatus::of(&status).connector.state
            && state.is_inactive()
        {
            notes.insert(format!("connector {name} is {state}, so no changes arrive"));
        }

        notes.difference(printed).for_each(|note| output::note(&format!("warning  {note}")));
        *printed = notes;
        tokio::time::sleep(STATUS_INTERVAL).await;
    }
}
