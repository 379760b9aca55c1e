//! Compares the table of routes with the routers, and generates the manual's list from it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use highwater_api::routes::{PREFIX, ROUTES, Route};

use super::reference::{holds, with_section};

/// The folders below `crates` that define routes.
const ROUTERS: [&str; 5] = [
    "highwater/src/server",
    "control/pipeline/src/guided",
    "control/reports/src",
    "runtime/streams/src/api",
    "runtime/worker/src",
];

fn crates() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Removes the names of a path's parameters.
fn pattern(path: &str) -> String {
    let parts = path.split('/').map(|part| if part.starts_with('{') { "{}" } else { part });
    parts.collect::<Vec<_>>().join("/")
}

/// Returns the paths in the string literals of a file or folder, because a router cannot list them.
fn written_paths(place: &Path) -> BTreeSet<String> {
    if let Ok(entries) = place.read_dir() {
        return entries.flat_map(|entry| written_paths(&entry.unwrap().path())).collect();
    }
    let code = std::fs::read_to_string(place).unwrap();
    let paths = code.split('"').filter_map(|literal| literal.strip_prefix(PREFIX));
    // A final slash marks the common start of several routes.
    paths.filter(|path| !path.ends_with('/')).map(pattern).collect()
}

#[test]
fn the_table_has_exactly_the_served_paths() {
    let served: BTreeSet<_> =
        ROUTERS.iter().flat_map(|folder| written_paths(&crates().join(folder))).collect();
    let listed: BTreeSet<_> = ROUTES.iter().map(|route| pattern(route.subpath)).collect();
    let unmatched: Vec<_> = served.symmetric_difference(&listed).collect();
    assert!(unmatched.is_empty(), "the routers and ROUTES differ in {unmatched:?}");
}

#[test]
fn the_manual_lists_every_route() {
    let row = |route: &Route| {
        format!("| `{} {}` | {} |\n", route.method.to_uppercase(), route.path(), route.summary)
    };
    let rows: String = ROUTES.iter().map(row).collect();
    let table = format!("| Method and path | Description |\n|---|---|\n{rows}");
    let path = crates().join("../docs/reference/routes.md");
    holds(&path, &with_section(&std::fs::read_to_string(&path).unwrap(), "routes", &table));
}
