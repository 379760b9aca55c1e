//! The checks of `highwater server --check` on the folders that the settings name. The server
//! starts despite these problems, so they are only warnings.

use std::path::{Path, PathBuf};

use highwater_kafka_client::Bootstrap;
use highwater_pipeline_traits::host::ALLOWED_PATHS;
use highwater_worker::check_connector_files;

use crate::server::features::missing_features;
use crate::server::plugins::Registry;
use crate::settings::{Settings, worker_config};

/// Maximum number of files named in the warnings.
const MAX_NAMED_FILES: usize = 10;

/// Returns a warning for each problem with the connectors folder or the allowed paths.
pub(crate) fn check(settings: &Settings, registry: &Registry) -> Vec<String> {
    let connectors = settings
        .worker
        .connectors_dir()
        .map(|folder| check_connectors_folder(folder, settings, registry));
    let files = settings.allowed_paths.iter().filter_map(check_allowed_path);
    connectors.into_iter().flatten().chain(files).collect()
}

/// Checks that the connectors folder is readable and that each file has a valid configuration.
/// Contacts neither the log nor any source.
fn check_connectors_folder(folder: &Path, settings: &Settings, registry: &Registry) -> Vec<String> {
    let warn =
        |what: String| format!("warning CONNECTOR_FILE: {what}; the server starts without it");
    let log = || Bootstrap::from(&settings.kafka_listen.to_string());
    let log = settings.kafka_cluster.clone().unwrap_or_else(log);
    let config = worker_config(settings, &registry.kinds, &log, settings.http_listen);
    let plugins = registry.connectors(settings, &log);
    let invalid_files = match check_connector_files(missing_features(), folder, plugins, &config) {
        Ok(invalid_files) => invalid_files,
        Err(error) => return vec![warn(format!("{} cannot be read: {error}", folder.display()))],
    };
    let more = invalid_files.len().saturating_sub(MAX_NAMED_FILES);
    let more = (more > 0).then(|| format!("{more} more files in {}", folder.display()));
    let named = invalid_files
        .iter()
        .take(MAX_NAMED_FILES)
        .map(|(file, why)| format!("{}: {why}", folder.join(file).display()));
    named.chain(more).map(warn).collect()
}

/// Returns a warning if an allowed path cannot be read. Otherwise the problem would appear only
/// when a connector needs a file.
fn check_allowed_path(folder: &PathBuf) -> Option<String> {
    let why = std::fs::read_dir(folder).err()?;
    let folder = folder.display();
    Some(format!(
        "warning {ALLOWED_PATHS}: {folder} cannot be read: {why}; connectors cannot use any file in it"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{self, ServerFlags};

    #[test]
    fn check_warns_of_missing_folders_and_invalid_connector_files() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let path = |name: &str| at(name).display().to_string();
        let warned = |connectors: &str, allowed: &str| {
            let connectors = path(connectors);
            let allowed = path(allowed);
            let text =
                format!("worker.connectors_dir = '{connectors}'\n{ALLOWED_PATHS} = '{allowed}'");
            std::fs::write(at("highwater.toml"), text).unwrap();
            let flags =
                ServerFlags { config: Some(at("highwater.toml")), ..ServerFlags::default() };
            check(&settings::load(&flags).unwrap(), &Registry::new(crate::plugins))
        };
        std::fs::create_dir_all(at("data")).unwrap();
        std::fs::create_dir_all(at("files")).unwrap();
        let line = |key: &str| {
            format!(
                "name={key}\nconnector.class=FileStreamSource\ntopic=t\n{key}={}\n",
                path("data/a.txt")
            )
        };
        std::fs::write(at("files/good.properties"), line("file")).unwrap();
        assert_eq!(warned("files", "data"), Vec::<String>::new());
        std::fs::write(at("files/bad.json"), "{").unwrap();
        std::fs::write(at("files/odd.properties"), line("fil")).unwrap();
        let [bad, odd] = &warned("files", "data")[..] else { panic!("both are told") };
        assert!(bad.contains("bad.json: line 1: the file ends"), "{bad}");
        assert!(odd.contains("odd.properties: ") && odd.contains("did you mean file?"), "{odd}");
        let [connectors, allowed] = &warned("none", "nowhere")[..] else { panic!("both are told") };
        assert!(connectors.starts_with("warning CONNECTOR_FILE: /"), "{connectors}");
        assert!(allowed.starts_with("warning worker.allowed_paths: /"), "{allowed}");
    }
}
