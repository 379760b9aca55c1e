//! Generates the manual's table of sources and their capabilities from the connectors.

use std::path::Path;

use highwater_connector::{AllowedPaths, Config, ExactlyOnce};
use highwater_worker::Plugin;

use super::reference::{holds, with_section};
use crate::server::plugins::plugins;

const HEADINGS: &str = "| Source | [`--schema full`](../copies/copy-schema.md) | [`verify` and the audit](../operations/verify.md) \
    | `pipeline repair` | `cutover` | [Exactly once to the log](../connectors/exactly-once.md) | Tested with |\n\
    |---|---|---|---|---|---|---|\n";

#[test]
fn the_reference_lists_what_each_source_supports() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let row = |plugin: Plugin| {
        let Plugin::Source(source) = plugin else { return None };
        let (schemes, kind) = source.url_form().map(|form| (form.schemes(), form.kind()))?;
        let cells = [
            kind.is_queryable() || kind.has_definitions(),
            kind.is_comparable(),
            kind.repair_condition().is_some(),
            kind.is_queryable(),
            source.exactly_once(&Config::default()) == ExactlyOnce::Supported,
        ];
        let cells = cells.map(|is_supported| if is_supported { "yes" } else { "no" }).join(" | ");
        let real_tests = |name| crates.join("sources").join(name).join("tests/real");
        let is_real = schemes.iter().any(|name| real_tests(name).is_dir());
        let server = if is_real { "real servers" } else { "**only a simulator**" };
        Some(format!("| {} | {cells} | {server} |\n", kind.product()))
    };
    let rows = plugins(AllowedPaths::new("", Vec::new())).into_iter().filter_map(row);
    let table = format!("{HEADINGS}{}", rows.collect::<String>());
    let path = crates.join("../docs/reference/limits.md");
    holds(&path, &with_section(&std::fs::read_to_string(&path).unwrap(), "sources", &table));
}
