//! Fuzz targets (rule T5), run by `testing/fuzz`. Each accepts arbitrary bytes.

use reqwest::Url;

use crate::path::{PathTemplate, PathValues};

/// A fuzz target's name and function.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// All fuzz targets of this crate.
pub const ENTRIES: &[FuzzEntry] = &[("webhook-path", path)];

/// Fills the template in the first line with the JSON key in the second.
fn path(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let (template, key) = text.split_once('\n').unwrap_or((&text, ""));
    let values = PathValues {
        topic: "t",
        table: vec!["s".into(), "t".into()],
        key: serde_json::from_str(key).ok(),
    };
    if let (Ok(template), Ok(base)) =
        (PathTemplate::parse(template), Url::parse("http://127.0.0.1/hooks"))
        && let Ok(url) = template.url(&base, &values)
    {
        assert!(url.path().starts_with("/hooks/") && url.query().is_none());
    }
}
