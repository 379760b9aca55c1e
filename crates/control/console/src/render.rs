//! Renders the templates, and serves the stylesheet, the script and the icon.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::LazyLock;

use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use highwater_pipeline_traits::text::is_hidden;
use include_dir::{Dir, include_dir};
use minijinja::value::ValueKind;
use minijinja::{AutoEscape, Environment, UndefinedBehavior, Value, escape_formatter};
use serde_json::Value as Json;

use super::filters;

static TEMPLATES: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/templates");
static ASSETS: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/assets");

const MEDIA_TYPES: [(&str, &str); 3] = [
    (".css", "text/css; charset=utf-8"),
    (".js", "text/javascript; charset=utf-8"),
    (".svg", "image/svg+xml"),
];

static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    environment.set_loader(|name| {
        Ok(TEMPLATES.get_file(name).and_then(|it| it.contents_utf8()).map(str::to_owned))
    });
    environment.set_auto_escape_callback(|_| AutoEscape::Html);
    environment.set_undefined_behavior(UndefinedBehavior::Chainable);
    environment.set_formatter(|out, state, value| match value.as_str() {
        Some(text) if !value.is_safe() && text.chars().any(needs_escape) => {
            escape_formatter(out, state, &Value::from(visible(text)))
        }
        _ if value.is_none() => Ok(()),
        _ => escape_formatter(out, state, value),
    });
    // Asset addresses contain this hash, so that browsers can cache them for good.
    let contents: Vec<_> = ASSETS.files().map(|it| it.contents()).collect();
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(contents);
    environment.add_global("assets", format!("{hash:x}"));
    filters::register(&mut environment);
    environment
});

fn needs_escape(letter: char) -> bool {
    is_hidden(letter) && !matches!(letter, '\n' | '\t')
}

/// Escapes control characters and Unicode bidirectional marks, so that displayed data cannot hide
/// or reorder text on the page.
pub(super) fn visible(text: &str) -> String {
    let shown =
        |it: char| if needs_escape(it) { it.escape_default().to_string() } else { it.into() };
    text.chars().map(shown).collect()
}

/// Converts a JSON value into a template value. A number that does not fit an `i64` becomes a
/// string, so that it is not rounded.
pub(super) fn value(json: &Json) -> Value {
    match json {
        Json::Null => Value::from(()),
        Json::Bool(flag) => Value::from(*flag),
        Json::Number(number) => {
            number.as_i64().map_or_else(|| number.to_string().into(), Value::from)
        }
        Json::String(text) => Value::from(text),
        Json::Array(items) => items.iter().map(value).collect(),
        Json::Object(members) => {
            Value::from_pairs(members.iter().map(|(key, it)| (key, value(it))))
        }
    }
}

/// Converts a template's value back. Numbers become null.
pub(super) fn json_of(value: &Value) -> Json {
    let items = || value.try_iter().into_iter().flatten();
    match value.kind() {
        ValueKind::Bool => value.is_true().into(),
        ValueKind::Seq | ValueKind::Iterable => items().map(|item| json_of(&item)).collect(),
        ValueKind::Map => {
            let member =
                |key: Value| (key.to_string(), json_of(&value.get_item(&key).unwrap_or_default()));
            items().map(member).collect()
        }
        _ => value.as_str().into(),
    }
}

/// Returns the object `base` with the members of `added`, which replace those of the same name.
pub(super) fn merged(mut base: Json, added: Json) -> Json {
    if let (Json::Object(members), Json::Object(added)) = (&mut base, added) {
        members.extend(added);
    }
    base
}

/// Renders a template with the members of `data` and the shared layout data in `frame`. Logs a
/// failure and returns `None`.
pub(super) fn html(template: &str, frame: &Json, data: &Json) -> Option<String> {
    let members = data.as_object().into_iter().flatten().map(|(key, it)| (key.as_str(), it));
    let context =
        Value::from_pairs(members.chain([("frame", frame)]).map(|(key, it)| (key, value(it))));
    let html = ENVIRONMENT.get_template(template).and_then(|it| it.render(context));
    html.inspect_err(|error| {
        tracing::error!(template, "a console page could not be rendered: {error:#}")
    })
    .ok()
}

pub(super) fn page(status: StatusCode, template: &str, frame: &Json, data: &Json) -> Response {
    html(template, frame, data).map_or_else(failed, |html| (status, Html(html)).into_response())
}

/// Returns the answer for a page that could not be rendered.
pub(super) fn failed() -> Response {
    let text = "This page could not be rendered. The server's log has the cause.";
    (StatusCode::INTERNAL_SERVER_ERROR, text).into_response()
}

pub(super) async fn asset(Path(name): Path<String>) -> Response {
    let media_type = MEDIA_TYPES.into_iter().find(|(ending, _)| name.ends_with(ending));
    let Some((file, (_, media_type))) = ASSETS.get_file(&name).zip(media_type) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let cached = (header::CACHE_CONTROL, "max-age=31536000, immutable");
    ([(header::CONTENT_TYPE, media_type), cached], file.contents()).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_template_compiles() {
        for file in TEMPLATES.files().chain(TEMPLATES.dirs().flat_map(Dir::files)) {
            ENVIRONMENT.get_template(file.path().to_str().unwrap()).unwrap();
        }
    }

    #[test]
    fn data_stays_text_and_numbers_keep_their_digits() {
        let data =
            r#"{"text": "<b>\"\u202e\u001b\n", "scn": 18446744073709551617, "missing": null}"#;
        let data = value(&serde_json::from_str(data).unwrap());
        let html = ENVIRONMENT.render_str("{{ text }}|{{ scn }}|{{ missing }}", data).unwrap();
        assert_eq!(html, "&lt;b&gt;&quot;\\u{202e}\\u{1b}\n|18446744073709551617|");
    }
}
