//! Keeps the references in a database's `url`. No I/O but for the resolution of references and paths.
//!
//! A connector stores the URL's address as plain settings, because its position is valid only there.
//! Its password is `${url-login:URL}`, which the worker resolves for each login with
//! [`referenced_login`]. The pipeline's record has the URL as it was written, for the export.

use std::collections::BTreeMap;

use highwater_connector::{AllowedPaths, Problem, UrlForm, mask_connection_string, url_passwords};
use highwater_database::{ConnectionSettings, DatabaseUrl};
use highwater_pipeline_traits::connector::PASSWORD;
use highwater_pipeline_traits::endpoint::{Endpoint, TARGET_PASSWORD};
use highwater_pipeline_traits::kind::{DestinationRequest, Kinds, Settings, setting};
use highwater_pipeline_traits::login::Login;
use highwater_pipeline_traits::text::{segment, shell_word};

use crate::file::{PartSpec, PipelineSpec};
use crate::model::Context;
use crate::model::pipeline::form_of;

pub(crate) const USER: &str = "database.user";

/// The start of a reference to a URL's user and password, which also checks its address.
pub(crate) const URL_LOGIN: &str = "${url-login:";

/// The start of a reference to a URL's password alone.
pub(super) const URL_PASSWORD: &str = "${url-password:";

fn has_reference(text: &str) -> bool {
    ["${env:", "${file:", "${dir:"].iter().any(|start| text.contains(start))
}

/// Splits `SCHEME://USER:${…}@HOST` into the URL without a password, and the reference.
pub(crate) fn split_password(url: &str) -> (String, Option<String>) {
    let split = || {
        let (login, host) = url.split_once("}@")?;
        let (user, reference) =
            login.rsplit_once(":${").filter(|(user, _)| user.contains("://"))?;
        (!reference.contains('}')).then(|| (format!("{user}@{host}"), format!("${{{reference}}}")))
    };
    split().map_or((url.to_owned(), None), |(url, reference)| (url, Some(reference)))
}

/// Resolves a URL's references, and leaves out one that stands for the password alone.
pub(super) fn resolve_url(context: Context<'_>, written: &str) -> Result<String, Vec<Problem>> {
    let (address, _) = split_password(written);
    let resolved = context.platform.resolve(&Settings::from([("url".to_owned(), address)]))?;
    Ok(setting(&resolved, "url").to_owned())
}

/// Returns the reference that a connector stores instead of a URL's password. `has_password` is about
/// the result of [`resolve_url`], and `start` is [`URL_LOGIN`] or [`URL_PASSWORD`].
pub(super) fn password_reference(written: &str, has_password: bool, start: &str) -> Option<String> {
    let (address, separate_reference) = split_password(written);
    if !has_reference(&address) {
        return separate_reference;
    }

    let is_literal = url_passwords(written).iter().any(|password| !password.contains('}'));
    (separate_reference.is_some() || has_password && !is_literal)
        .then(|| format!("{start}{written}}}"))
}

/// Updates the record of the URLs that have references, by the names of their connectors.
pub(crate) fn record_urls(spec: &PipelineSpec, urls: &mut BTreeMap<String, String>) {
    let mut earlier = std::mem::take(urls);
    let mut add = |name: String, part: &PartSpec| match part.url.as_ref().map(|url| &url.value) {
        Some(url) if has_reference(&split_password(url).0) => {
            urls.insert(name, mask_connection_string(url));
        }
        // An edit has the stored address where the reference could not be resolved.
        _ if spec.is_edit => urls.extend(earlier.remove_entry(&name)),
        _ => {}
    };

    add(spec.name().to_owned(), &spec.source);
    for destination in &spec.destinations {
        add(spec.part_name(destination), &destination.part);
    }
}

/// Returns the keys of a source's address that have other values in `config` than in its URL.
pub(super) fn moved_keys(
    form: &dyn UrlForm,
    of_url: &Settings,
    config: &Settings,
) -> Vec<&'static str> {
    let port = form.key("database.port");
    let mut keys = vec![form.key("database.hostname"), port, form.database_key()];
    keys.extend(form.identity_keys().iter().filter(|key| of_url.contains_key(**key)));

    keys.retain(|key| {
        let [wanted, stored] = [of_url, config].map(|settings| setting(settings, key));
        if *key == form.database_key() {
            // The tables can add databases to the URL's, and a task can have only some of them.
            !stored
                .split(',')
                .any(|stored_name| wanted.split(',').any(|name| name.trim() == stored_name.trim()))
        } else if *key == port && stored.is_empty() {
            !wanted.is_empty() && default_port(form).is_none_or(|default| default != wanted)
        } else {
            wanted != stored
        }
    });
    keys
}

/// Returns the port of a URL that names none.
pub(crate) fn default_port(form: &dyn UrlForm) -> Option<String> {
    let url = format!("{}://user@host/database", form.schemes().first()?);
    form.settings(&url, &|_| None).ok()?.connection.remove(form.key("database.port"))
}

/// Returns the settings with which a connector logs in at `url`. `key` is that of the password.
/// Without the connector's `config`, it returns only that one.
///
/// # Errors
/// The URL is invalid, or names another database than `config`. The message has no password.
pub fn referenced_login(
    kinds: &Kinds,
    allowed: &AllowedPaths,
    key: &str,
    url: &str,
    config: Option<&Settings>,
) -> Result<Settings, String> {
    let Ok(form) = kinds.source(url) else {
        // Only a destination's own code knows the keys of its address.
        let request = DestinationRequest { url: url.to_owned(), ..Default::default() };
        let login = kinds.target(url).and_then(|kind| kind.admit(&request, allowed));
        let password = login.map_err(|error| error.what)?.variables.remove(TARGET_PASSWORD);
        let password = password.ok_or("the value is not a database's URL")?;
        return Ok([(key.to_owned(), password)].into());
    };

    let mut login = Login::source(form, url, "", allowed).map_err(|error| error.what)?;
    let password = login.variables.remove(form.password_variable()).unwrap_or_default();
    let mut settings = Settings::from([(key.to_owned(), password)]);
    let Some(config) = config else { return Ok(settings) };

    match (form_of(kinds, config), &login.endpoint) {
        (Some(stored_form), _)
            if stored_form.schemes() == form.schemes() && key == form.key(PASSWORD) =>
        {
            let mut of_url = form.settings(&login.url, &|_| None)?.connection;
            let moved = moved_keys(form, &of_url, config);
            if !moved.is_empty() {
                return Err(another_database(config, &moved));
            }
            settings.extend(of_url.remove_entry(form.key(USER)));
        }
        (None, Some(endpoint)) => settings.extend(sink_user(key, endpoint, config)?),
        _ => return Err("the URL is for another kind of database than this setting".to_owned()),
    }
    Ok(settings)
}

/// Returns the setting with a sink's user. Beside `PREFIX.password`, a sink has `PREFIX.url`, and its
/// user either in that or in `PREFIX.username`.
fn sink_user(
    key: &str,
    endpoint: &Endpoint,
    config: &Settings,
) -> Result<Option<(String, String)>, String> {
    let prefix = key.trim_end_matches("password");
    let url_key = format!("{prefix}url");
    let user_key = format!("{prefix}username");
    // A new sink gets its address only after its target has been checked.
    let Some(text) = config.get(&url_key) else { return Ok(None) };
    let user = endpoint.part("user");

    let unusable = |cause| format!("{url_key} cannot be used: {cause}");
    let mut url = DatabaseUrl::parse(text).map_err(unusable)?;
    let stored_user = std::mem::replace(&mut url.user, user.to_owned());
    let stored = ConnectionSettings::for_server(&url).map_err(unusable)?;
    if [stored.part("hostname"), stored.part("port"), &stored.database] != endpoint.place() {
        return Err(another_database(config, &[&url_key]));
    }

    if stored_user.is_empty() || config.contains_key(&user_key) {
        return Ok(Some((user_key, user.to_owned())));
    }
    let [old, new] = [stored_user.as_str(), user].map(|name| format!("://{}@", segment(name)));
    Ok(Some((url_key, text.replacen(&old, &new, 1))))
}

fn another_database(config: &Settings, keys: &[&str]) -> String {
    let name = shell_word(config.get("name").map_or("NAME", String::as_str));
    format!(
        "the URL now names another database than the connector's; restore the URL, or, if the \
         database has moved, apply the pipeline's file with --in-place. Without a file, set {} in \
         connector {name}",
        keys.join(" and ")
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::source::tests::{kinds, plan};

    fn login(key: &str, url: &str, config: serde_json::Value) -> Result<Settings, String> {
        let config = serde_json::from_value(config).unwrap();
        referenced_login(&kinds(), &AllowedPaths::new("none", []), key, url, Some(&config))
    }

    #[test]
    fn a_source_follows_the_login_of_its_url_but_not_the_address() {
        for scheme in ["postgres", "mysql", "sqlserver", "oracle"] {
            let plan = plan(&[&format!("{scheme}://ann@h/shop"), "--tables", "hr.t"]).unwrap();
            let config = json!(plan.config(None).unwrap());
            let at = |address| {
                login(
                    plan.key(PASSWORD),
                    &format!("{scheme}://bob:s3%40cret@{address}"),
                    config.clone(),
                )
            };

            let expected = json!({ plan.key(USER): "bob", plan.key(PASSWORD): "s3@cret" });
            assert_eq!(json!(at("h/shop").unwrap()), expected);
            for address in ["other/shop", "h:1/shop", "h/other"] {
                let cause = at(address).unwrap_err();
                assert!(cause.contains("another database") && !cause.contains("cret"), "{cause}");
            }
        }
    }

    #[test]
    fn a_sink_follows_the_logins_of_its_target_and_its_source() {
        let sink = json!({
            "connection.url": "mysql://h:3306/copy",
            "connection.username": "ann",
            "schema.source.url": "postgres://ann@h:5432/shop",
        });
        let target = login("connection.password", "mysql://bob:p@h/copy", sink.clone());
        assert_eq!(target.unwrap()["connection.username"], "bob");

        let source = login("schema.source.password", "postgres://bob:p@h/shop", sink.clone());
        assert_eq!(source.unwrap()["schema.source.url"], "postgres://bob@h:5432/shop");

        for url in ["mysql://bob:p@h/other", "mysql://bob:p@h/copy?defaults-file=my.cnf", ""] {
            assert!(login("connection.password", url, sink.clone()).is_err(), "{url}");
        }
    }

    #[test]
    fn only_a_password_that_the_file_spells_out_is_stored() {
        for (written, has_password, expected) in [
            ("${env:URL}", true, Some("${url-login:${env:URL}}")),
            ("${env:URL}", false, None),
            ("mysql://u:${env:P}@h/d", false, Some("${env:P}")),
            (
                "mysql://u:${env:P}@${env:H}/d",
                false,
                Some("${url-login:mysql://u:${env:P}@${env:H}/d}"),
            ),
            (
                "mysql://u@h/d?password=${env:P}",
                true,
                Some("${url-login:mysql://u@h/d?password=${env:P}}"),
            ),
            ("mysql://u:plain@${env:H}/d", true, None),
        ] {
            let found = password_reference(written, has_password, URL_LOGIN);
            assert_eq!(found.as_deref(), expected, "{written}");
        }
    }
}
