//! Chooses among the storage credentials in a catalog's description of a table.

use serde::Deserialize;
use serde_json::Value;

use crate::format::TableMetadata;
use crate::storage::{Lease, Renewal, Storage};

/// An entry of `storage-credentials`.
#[derive(Deserialize)]
pub(super) struct StorageCredential {
    prefix: String,
    config: Value,
}

/// Registers temporary credentials (a lease) for each of a table's folders. The credential with the longest matching
/// prefix is used, or else the one in `configs[0]`.
///
/// `configs` has the table's configuration, then the catalog's overrides and its defaults.
pub(super) fn lease_all(
    storage: &Storage,
    table: &TableMetadata,
    configs: [&Value; 3],
    credentials: &[StorageCredential],
    renewal: &Renewal,
) {
    // Two tables can get different keys under one prefix, so their own folders take precedence.
    let table_folders = [table.location.clone(), table.folder("data"), table.folder("metadata")];
    for folder in credentials.iter().map(|credential| &credential.prefix).chain(&table_folders) {
        let path = format!("{folder}/");
        let matching = credentials.iter().filter(|credential| path.starts_with(&credential.prefix));
        let chosen = matching.max_by_key(|it| it.prefix.len()).map_or(configs[0], |it| &it.config);
        let setting = |key: &str| {
            // A token belongs to its own keys, whereas the endpoint and the region are shared.
            let is_shared = matches!(key, "s3.endpoint" | "s3.region" | "client.region");
            let general = if is_shared {
                configs.iter().find_map(|config| config[key].as_str())
            } else {
                configs[0][key].as_str().filter(|_| !key.starts_with("s3.session-token"))
            };
            chosen[key].as_str().or(general).map(str::to_owned)
        };
        if let Some(lease) = Lease::read(setting, renewal) {
            storage.lease(folder, lease);
        }
    }
}
