//! Describes a sink's target without its secrets, and names the tables in it. No I/O.
//!
//! Only masked settings are read, and only the host and port of a URL are shown, because its login,
//! path and query can hold tokens.

use std::sync::Arc;

use highwater_pipeline_traits::kind::{
    Kinds, Naming, Place, Settings, TargetKind, literal_setting, origin, setting,
};

/// The kinds of target.
pub(super) enum SinkKind {
    /// A destination that keeps a copy of each table of a trail.
    Copy(Arc<dyn TargetKind>),
    Webhook,
    File,
    ServiceNow,
    Other,
}

impl SinkKind {
    /// Returns the kind of a sink, given the canonical name of its class.
    pub(super) fn of(kinds: &Kinds, class: &str) -> Self {
        match class.rsplit('.').next().unwrap_or_default() {
            "HttpSinkConnector" => Self::Webhook,
            "FileStreamSinkConnector" => Self::File,
            "ServiceNowSinkConnector" => Self::ServiceNow,
            _ => kinds.target_of_class(class).map_or(Self::Other, Self::Copy),
        }
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Copy(kind) => kind.name(),
            Self::Webhook => "webhook",
            Self::File => "file",
            Self::ServiceNow => "servicenow",
            Self::Other => "other",
        }
    }

    /// Describes the target of a sink whose masked settings are `shown`.
    pub(super) fn place(&self, shown: &Settings) -> Place {
        match self {
            Self::Copy(kind) => match setting(shown, "store.url").strip_prefix("webhook:") {
                Some(url) => Place::new("Webhook", origin(url)),
                None => kind.place(shown),
            },
            Self::Webhook => Place::new("Webhook", origin(setting(shown, "http.url"))),
            Self::File => Place::new("File", literal_setting(shown, "file")),
            Self::ServiceNow => {
                let mut place = Place::new("ServiceNow", origin(setting(shown, "snow.url")));
                place.table = snow_table(shown, "");
                place
            }
            Self::Other => Place::new("Unknown", None),
        }
    }

    /// Returns the name that a source table, read from `topic`, has in the target. Returns `None` if
    /// the target has no tables, or if the name depends on the records.
    pub(super) fn table_name(
        &self,
        naming: &Naming<'_>,
        table: &str,
        topic: &str,
    ) -> Option<String> {
        match self {
            Self::Copy(kind) => kind.copy_name(naming, table, topic),
            Self::ServiceNow => snow_table(naming.shown, topic),
            Self::Webhook | Self::File | Self::Other => None,
        }
    }
}

/// Returns the ServiceNow table of a topic's records, unless each record names its own.
fn snow_table(shown: &Settings, topic: &str) -> Option<String> {
    let table = match setting(shown, "snow.sink.routing.mode") {
        "topic_map" => setting(shown, &format!("snow.sink.topic.{topic}.table")),
        "header" => "",
        _ => setting(shown, "snow.sink.table"),
    };
    (!table.is_empty() && !table.contains("${")).then(|| table.to_owned())
}

#[cfg(test)]
pub(super) fn settings(pairs: &[(&str, &str)]) -> Settings {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_origin_of_a_webhook_is_shown() {
        for (url, expected) in [
            (
                "https://token@hooks.example:8443/T0/s3cret?key=s3cret",
                Some("https://hooks.example:8443"),
            ),
            ("http://[::1]:80?s3cret", Some("http://[::1]:80")),
            ("https://hooks.example/${file:/run/path}", Some("https://hooks.example")),
            ("https://${env:HOST}/a", None),
            ("${file:/run/url}", None),
        ] {
            let place = SinkKind::Webhook.place(&settings(&[("http.url", url)]));
            assert_eq!(place.address.as_deref(), expected, "{url}");
        }
    }

    #[test]
    fn only_a_target_with_tables_names_them() {
        let shown = settings(&[
            ("snow.sink.routing.mode", "topic_map"),
            ("snow.sink.topic.shop.x.table", "u_x"),
        ]);
        let named =
            |kind: SinkKind| kind.table_name(&Naming::new("", &shown, &shown), "s.t", "shop.x");
        assert_eq!(named(SinkKind::ServiceNow).unwrap(), "u_x");
        assert_eq!(named(SinkKind::Webhook), None);
    }
}
