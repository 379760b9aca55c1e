//! Describes a stored sink's target without its secrets. No I/O.

use std::collections::BTreeMap;

use highwater_connector::name_part;
use http::Uri;

/// A connector's settings.
pub type Settings = BTreeMap<String, String>;

/// Returns a setting's value, or an empty string if it is not set.
pub fn setting<'a>(settings: &'a Settings, key: &str) -> &'a str {
    settings.get(key).map_or("", |value| value.trim())
}

/// Returns the scheme, host and port of a URL.
pub fn origin(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let authority = rest.split(['/', '?', '#', '\\']).next()?;
    let host = authority.rsplit('@').next()?;
    let origin = format!("{scheme}://{host}");
    (!origin.contains("${") && origin.parse::<Uri>().is_ok()).then_some(origin)
}

/// Joins the parts of a table's name, with quotes where they are needed.
pub fn dotted(parts: Vec<String>) -> String {
    parts.iter().map(|part| name_part(part)).collect::<Vec<_>>().join(".")
}

/// Returns a setting's value, unless it is empty or refers to a secret.
pub fn literal_setting(settings: &Settings, key: &str) -> Option<String> {
    let value = setting(settings, key);
    (!value.is_empty() && !value.contains("${")).then(|| value.to_owned())
}

/// The facts from which one sink names the tables of one source.
pub struct Naming<'a> {
    /// The canonical name of the sink's class.
    pub class: &'a str,
    /// The sink's masked settings. A name that depends on a reference is unknown.
    pub shown: &'a Settings,
    /// The sink's settings with their secrets, of which no part may appear in a name.
    pub resolved: &'a Settings,
    /// The canonical name of the source's class.
    pub source_class: &'a str,
    /// The database of a source that has one for all its schemas.
    pub database: Option<&'a str>,
    /// The source's trail.
    pub trail: Option<&'a str>,
}

impl<'a> Naming<'a> {
    /// Describes a sink whose source is unknown.
    pub const fn new(class: &'a str, shown: &'a Settings, resolved: &'a Settings) -> Self {
        Self { class, shown, resolved, source_class: "", database: None, trail: None }
    }
}
