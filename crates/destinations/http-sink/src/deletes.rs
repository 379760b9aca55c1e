//! Decides where a deleted row is sent, and whether its request could delete a whole collection.
//! No I/O.

use highwater_connector::{Config, Problem};
use reqwest::Url;

use crate::allowed_urls::{AllowedUrls, has_login, http_url};
use crate::path::PathTemplate;
use crate::settings::{BODY, DELETE_METHOD, DELETE_PATH, DELETE_URL, PATH, URL};

/// The remedy for a webhook that sends DELETE to a URL without a key.
pub const COLLECTION_REMEDY: &str = "put the key into the path, as in http.delete.url.path=/{key}; or, \
                                     if the receiver finds the row in the body, set \
                                     http.delete.method=DELETE";

/// The parts of a delete's URL that differ from those of a write.
pub(crate) struct DeleteTarget {
    pub(crate) url: Option<Url>,
    pub(crate) path: Option<PathTemplate>,
    /// The text of the path that deletes use, which may be that of writes.
    used_path: String,
}

impl DeleteTarget {
    /// Reads the settings. `base` is the URL for writes.
    pub(crate) fn read(
        config: &Config,
        base: &Url,
        allowed: &AllowedUrls,
    ) -> Result<Self, Problem> {
        let url = config.given(DELETE_URL).map(|text| delete_url(text, base, allowed)).transpose();
        let path = config.given(DELETE_PATH).map(PathTemplate::parse).transpose();
        let used_path = config.given(DELETE_PATH).or(config.given(PATH)).unwrap_or_default();
        Ok(Self {
            used_path: used_path.trim_end_matches('/').to_owned(),
            url: url.map_err(|why| Problem::new(DELETE_URL, why))?,
            path: path.map_err(|why| Problem::new(DELETE_PATH, why))?,
        })
    }

    /// Returns the path for deletes with the `key_columns` that it lacks, which a remedy proposes.
    pub(crate) fn path_with_key(&self, key_columns: &[&str]) -> String {
        let path = &self.used_path;
        let Some(template) = PathTemplate::parse(path).ok().filter(PathTemplate::uses_key) else {
            return format!("{path}/{{key}}");
        };
        let missing = key_columns.iter().filter(|column| !template.uses_column(column));
        missing.fold(path.clone(), |path, column| format!("{path}/{{key.{column}}}"))
    }

    /// Returns the name of a setting that gives deletes their own URL, if one is set.
    pub(crate) fn setting(&self) -> Option<&'static str> {
        match (&self.url, &self.path) {
            (Some(_), _) => Some(DELETE_URL),
            (None, Some(_)) => Some(DELETE_PATH),
            (None, None) => None,
        }
    }
}

/// Parses the URL for deletes. It gets the login of `base`, unless it names another server.
fn delete_url(text: &str, base: &Url, allowed: &AllowedUrls) -> Result<Url, String> {
    let url = http_url(text)?;
    if text.contains('{') {
        return Err(format!("cannot have placeholders; put them into {DELETE_PATH}"));
    }
    if has_login(&url) {
        return Err(format!("cannot have a user or password; put them into {URL}"));
    }
    if url.scheme() != base.scheme() {
        return Err(format!("must have the scheme of {URL}, because both get the same headers"));
    }
    allowed.check(&url)?;

    if url.origin() != base.origin() {
        return Ok(url);
    }
    let mut with_login = base.clone();
    with_login.set_path(url.path());
    with_login.set_query(url.query());
    Ok(with_login)
}

/// Returns true if a deleted row becomes a DELETE of a URL without its key, although no setting
/// names that method. Many services then delete every row. `setting` returns an empty text for a
/// missing key.
///
/// Plans use this to ask in advance. The task tests each request, because it knows the row's key.
pub fn deletes_collection<'a>(setting: impl Fn(&str) -> &'a str) -> bool {
    let method = setting(DELETE_METHOD).trim();
    let is_automatic = method.is_empty() || method.eq_ignore_ascii_case("auto");
    // The automatic method is DELETE only if a request stands for one row.
    let is_per_row = setting(BODY).trim().eq_ignore_ascii_case("row") || has_key(setting(PATH));
    let path = match setting(DELETE_PATH).trim() {
        "" => setting(PATH),
        own => own,
    };

    is_automatic && is_per_row && !has_key(path)
}

fn has_key(template: &str) -> bool {
    PathTemplate::parse(template.trim()).is_ok_and(|path| path.uses_key())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use async_trait::async_trait;
    use highwater_connector::{
        ConnectorError, LogRecord, Receipt, SinkConnector as _, SinkContext, SinkFailure,
        SinkRecord, TopicPartition,
    };
    use serde_json::json;

    use super::*;
    use crate::HttpSink;

    /// A worker that tolerates no bad record.
    struct Worker;

    #[async_trait]
    impl SinkContext for Worker {
        fn rewind(&self, _: &TopicPartition, _: i64) {}

        fn request_commit(&self) {}

        async fn report(
            &self,
            _: &SinkRecord,
            error: ConnectorError,
        ) -> Result<(), ConnectorError> {
            Err(error)
        }

        fn keeps_dead_letters(&self) -> bool {
            false
        }

        async fn publish(&self, _: &[Receipt]) -> Result<(), ConnectorError> {
            Ok(())
        }
    }

    /// Returns true if a webhook with these further settings stops at a change of the key `(a, b)`.
    async fn stops(settings: &[(&str, &str)], mut envelope: serde_json::Value) -> bool {
        let base = [(URL, "https://a.example/rows"), (BODY, "row")];
        let values =
            base.iter().chain(settings).map(|(key, it)| ((*key).to_owned(), (*it).to_owned()));
        let sink = HttpSink::new(AllowedUrls::parse(["https://a.example"]).unwrap());
        let config = sink.config().parse(&values.collect(), &[]).unwrap();
        let mut task = sink.task(&config).unwrap();
        task.start(Arc::new(Worker)).await.unwrap();
        // A paused task encodes records, but sends nothing.
        task.set_paused(true);

        envelope["before"] = json!({"a": 1, "b": 2});
        envelope["source"] = json!({"schema": "s", "table": "t"});
        let hw = r#"{"v":1,"g":"07","lane":"pg","pos":"1","i":0,"tv":1}"#;
        let record = LogRecord {
            from: TopicPartition::new("shop", 0),
            offset: 0,
            timestamp: 0,
            key: Some(r#"{"a":1,"b":3}"#.into()),
            value: Some(envelope.to_string().into()),
            headers: vec![("hw".to_owned(), hw.into())],
        };
        assert!(task.reads_raw(&record));
        task.put(&[SinkRecord::raw(record)]).await.unwrap();

        let Some(SinkFailure::Failed(error)) = task.trouble() else { return false };
        assert_eq!(error.code, "WEBHOOK_DELETES_COLLECTION");
        true
    }

    #[tokio::test]
    async fn a_delete_without_its_whole_key_in_the_url_needs_its_method_set() {
        for (settings, expected) in [
            (&[][..], true),
            (&[(PATH, "/{table}")], true),
            (&[(PATH, "/{key.a}")], true),
            (&[(BODY, "record"), (PATH, "/{key.b}")], true),
            (&[(PATH, "/{key}"), (DELETE_PATH, "/{key.a}")], true),
            (&[(DELETE_URL, "https://a.example/gone")], true),
            (&[(PATH, "/{key}")], false),
            (&[(DELETE_PATH, "/{key.b}/{key.a}")], false),
            (&[(DELETE_METHOD, "DELETE")], false),
            (&[(DELETE_METHOD, "POST")], false),
            (&[(BODY, "record"), (PATH, "/{table}")], false),
        ] {
            let key_change = json!({"op": "u", "after": {"a": 1, "b": 3}});
            assert_eq!(stops(settings, json!({"op": "d"})).await, expected, "{settings:?}");
            assert_eq!(stops(settings, key_change).await, expected, "{settings:?}");
            assert!(!stops(settings, json!({"op": "c", "after": {"a": 1, "b": 3}})).await);
        }
    }

    #[test]
    fn the_proposed_path_has_each_key_column_once() {
        for (path, expected) in [
            ("", "/{key}"),
            ("/{table}", "/{table}/{key}"),
            ("/{key.a}", "/{key.a}/{key.b}"),
            ("/{key.b}/rows", "/{key.b}/rows/{key.a}"),
        ] {
            let target = DeleteTarget { url: None, path: None, used_path: path.to_owned() };
            assert_eq!(target.path_with_key(&["a", "b"]), expected);
        }
    }

    #[test]
    fn only_an_automatic_delete_without_a_key_addresses_a_collection() {
        for (body, path, delete_path, method, expected) in [
            ("row", "", "", "", true),
            ("Row", "/{table}", "", "auto", true),
            ("row", "/{key}", "/{table}", "", true),
            ("record", "/{key}", "/gone", "", true),
            ("row", "/{table}/{key}", "", "", false),
            ("row", "", "/{key.id}", "", false),
            ("row", "", "", "DELETE", false),
            ("row", "", "", "POST", false),
            ("record", "/{table}", "", "", false),
        ] {
            let found = deletes_collection(|key| match key {
                BODY => body,
                PATH => path,
                DELETE_PATH => delete_path,
                DELETE_METHOD => method,
                _ => "",
            });
            assert_eq!(found, expected, "{body} {path} {delete_path} {method}");
        }
    }

    #[test]
    fn the_url_for_deletes_is_allowed_and_gets_only_the_login_of_its_own_server() {
        let allowed = AllowedUrls::parse(["https://a.example/in", "https://b.example"]).unwrap();
        let base = http_url("https://ann:word@a.example/in/rows?upsert").unwrap();
        for (text, expected) in [
            ("https://a.example/in/gone", Some("https://ann:word@a.example/in/gone")),
            ("https://b.example/gone?now", Some("https://b.example/gone?now")),
            ("https://a.example/out", None),
            ("https://b.example/{key}", None),
            ("https://bob:word@b.example/gone", None),
            ("http://b.example/gone", None),
        ] {
            let url = delete_url(text, &base, &allowed).ok();
            assert_eq!(url.as_ref().map(Url::as_str), expected, "{text}");
        }
    }
}
