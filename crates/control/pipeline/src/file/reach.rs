//! Resolves a file's relative paths, and lists the variables, paths and URLs that it names.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use highwater_pipeline_traits::endpoint::iam_permissions;
use highwater_pipeline_traits::host::Permission;
use highwater_pipeline_traits::kind::Kinds;
use serde::{Deserialize, Serialize};

use super::{PartSpec, PipelineSpec, Text};
use crate::webhook::{Address, WEBHOOK_DELETE_URL};

/// The parameters of database URLs whose values are files or folders.
const FILE_PARAMETERS: [&str; 12] = [
    "aws.token.file",
    "aws_token_file",
    "sslrootcert",
    "sslcert",
    "sslkey",
    "sslcrl",
    "ssl-ca",
    "ssl-cert",
    "ssl-key",
    "wallet",
    "wallet_location",
    "socket",
];

/// The starts of the references whose first part is a path.
const PATH_PROVIDERS: [&str; 2] = ["file:", "dir:"];

/// Everything outside a file that a server must allow for it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct References {
    /// The environment variables.
    pub variables: BTreeSet<String>,
    /// The files and folders that are read.
    pub paths: BTreeSet<PathBuf>,
    /// The folders that destinations write to.
    pub folders: BTreeSet<PathBuf>,
    /// The URLs that destinations contact.
    pub urls: BTreeSet<String>,
}

impl References {
    fn add(&mut self, permission: Permission) {
        match permission {
            Permission::Folder(folder) => drop(self.folders.insert(folder)),
            Permission::Url(url) => drop(self.urls.insert(url)),
            _ => {}
        }
    }
}

impl PartSpec {
    fn values(&self) -> impl Iterator<Item = &Text> {
        self.url.iter().chain(&self.password).chain(&self.mask_key).chain(self.settings.values())
    }
}

impl PipelineSpec {
    pub(super) fn parts(&self) -> impl Iterator<Item = &PartSpec> {
        [&self.source].into_iter().chain(self.destinations.iter().map(|it| &it.part))
    }

    /// Makes each relative path relative to the file's folder.
    pub(super) fn anchor_paths(&mut self) {
        let folder = Path::new(&self.path).parent().filter(|folder| folder.is_absolute());
        let Some(folder) = folder.map(Path::to_owned) else { return };
        let anchor = |text: &mut Text| text.value = anchored_references(&text.value, &folder);
        self.destinations.iter_mut().flat_map(|it| &mut it.secret).for_each(anchor);

        let destinations = self.destinations.iter_mut().map(|it| &mut it.part);
        for part in [&mut self.source].into_iter().chain(destinations) {
            for setting in part.settings.values_mut() {
                if setting.value.starts_with("./") || setting.value.starts_with("../") {
                    setting.value = anchored(&setting.value, &folder);
                }
            }
            part.url.iter_mut().for_each(|url| url.value = anchored_url(&url.value, &folder));
            let values = part.url.iter_mut().chain(&mut part.password).chain(&mut part.mask_key);
            values.chain(part.settings.values_mut()).for_each(anchor);
        }
    }

    /// Returns the variables and paths that the file's values refer to.
    pub fn references(&self) -> References {
        let mut found = References::default();
        let secrets = self.destinations.iter().flat_map(|it| &it.secret);
        for text in self.parts().flat_map(PartSpec::values).chain(secrets) {
            let inner = text.value.split("${").skip(1).filter_map(|rest| rest.split_once('}'));
            for (reference, _) in inner {
                found.variables.extend(reference.strip_prefix("env:").map(str::to_owned));
                let path = PATH_PROVIDERS.iter().find_map(|start| reference.strip_prefix(start));
                found.paths.extend(path.and_then(|it| it.split(':').next()).map(PathBuf::from));
            }
        }

        let settings = self.parts().flat_map(|part| part.settings.values());
        let named = settings.map(|it| Path::new(&it.value));
        // Other absolute values, such as the path of a URL, name no file.
        found.paths.extend(named.filter(|it| it.is_absolute() && it.is_file()).map(Path::to_owned));
        found
    }

    /// Adds the files, folders and addresses of the file's URLs. `resolve` replaces the references
    /// in a URL. An invalid URL is left to the plan, which reports it with its line.
    pub fn add_places(
        &self,
        found: &mut References,
        kinds: &Kinds,
        resolve: &dyn Fn(&str) -> Option<String>,
    ) {
        let url_of = |part: &PartSpec| resolve(&part.url.as_ref()?.value);
        for url in self.parts().filter_map(url_of) {
            let pairs = url.split(['?', '&']).skip(1).filter_map(|pair| pair.split_once('='));
            let files = pairs.filter(|(name, path)| {
                path.starts_with('/') && (FILE_PARAMETERS.contains(name) || *name == "host")
            });
            found.paths.extend(files.map(|(_, path)| PathBuf::from(path)));
            iam_permissions(&url).into_iter().for_each(|permission| found.add(permission));
        }

        let for_deletes =
            self.destinations.iter().filter_map(|it| it.part.settings.get(WEBHOOK_DELETE_URL));
        for url in for_deletes.filter_map(|text| resolve(&text.value)) {
            found.urls.extend(Address::parse(&url).ok().map(|it| it.origin + &it.path));
        }

        for url in self.destinations.iter().filter_map(|it| url_of(&it.part)) {
            found.urls.extend(Address::parse(&url).ok().map(|it| it.origin + &it.path));
            let target = kinds.target(&url).and_then(|kind| kind.target(&url, &()));
            for permission in target.map(|target| target.permissions()).unwrap_or_default() {
                found.add(permission);
            }
        }
    }
}

/// Resolves a relative path against `folder`. One that begins with `~` or a reference stays as it is.
fn anchored(path: &str, folder: &Path) -> String {
    if path.is_empty() || path.starts_with(['/', '~', '$']) {
        return path.to_owned();
    }
    let parts = Path::new(path).components().filter(|part| *part != Component::CurDir);
    folder.components().chain(parts).collect::<PathBuf>().display().to_string()
}

/// Anchors the paths in references such as `${file:PATH}` and `${file:PATH:KEY}`.
fn anchored_references(value: &str, folder: &Path) -> String {
    let anchor = |rest: &str| {
        let provider = PATH_PROVIDERS.into_iter().find(|start| rest.starts_with(start))?;
        let path = &rest[provider.len()..];
        let (path, after) = path.split_at(path.find([':', '}']).filter(|_| path.contains('}'))?);
        Some(format!("{provider}{}{after}", anchored(path, folder)))
    };
    // The first piece is the text before any reference.
    let pieces = value.split("${").enumerate();
    let pieces = pieces.map(|(at, it)| anchor(it).filter(|_| at > 0).unwrap_or(it.to_owned()));
    pieces.collect::<Vec<_>>().join("${")
}

/// Anchors a location such as `SCHEME:./folder`, and the files among a database URL's parameters.
fn anchored_url(url: &str, folder: &Path) -> String {
    let is_scheme = |text: &str| !text.is_empty() && text.chars().all(char::is_alphanumeric);
    match url.split_once(':') {
        Some((scheme, path)) if is_scheme(scheme) && !url.contains("//") && !url.contains('@') => {
            return format!("{scheme}:{}", anchored(path, folder));
        }
        Some(("http" | "https", _)) => return url.to_owned(),
        _ => {}
    }

    let Some((address, query)) = url.split_once('?') else { return url.to_owned() };
    let pair = |pair: &str| match pair.split_once('=') {
        Some((name, path)) if FILE_PARAMETERS.contains(&name) && path != "system" => {
            format!("{name}={}", anchored(path, folder))
        }
        _ => pair.to_owned(),
    };
    format!("{address}?{}", query.split('&').map(pair).collect::<Vec<_>>().join("&"))
}
