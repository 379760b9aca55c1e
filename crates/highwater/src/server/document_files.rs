//! Deletes unused files of destinations with `documents`.
//!
//! Such a destination keeps a file in the server's folder. The file is unused once its connector is deleted, or
//! no longer has the setting.

use std::time::Duration;

use highwater_documents::{Folder, SETTING};
use highwater_pipeline_traits::host::Host;
use highwater_worker::Worker;

const INTERVAL: Duration = Duration::from_secs(5);

/// Checks the folder periodically, because a destination can be deleted while this server is down.
pub(super) fn spawn_removal(host: &Host, worker: Worker) {
    tokio::spawn(remove_unused(Folder::of(host), worker));
}

async fn remove_unused(folder: Folder, worker: Worker) {
    loop {
        // List the files before the connectors, so that a new connector cannot lose its file.
        if let Ok(files) = folder.files().await
            && !files.is_empty()
        {
            let mut owners = Vec::new();
            for connector in worker.summaries() {
                if files.has(&connector.name) && may_have_documents(&worker, &connector.name).await
                {
                    owners.push(connector.name);
                }
            }
            files.keep_only(&owners).await;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn may_have_documents(worker: &Worker, connector: &str) -> bool {
    match worker.current_settings(connector).await {
        Ok(settings) => settings.shown.get(SETTING).is_some_and(|text| !text.is_empty()),
        // A secret may be missing only for a moment.
        Err(_) => true,
    }
}
