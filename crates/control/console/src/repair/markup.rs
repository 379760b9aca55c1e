//! The template filters that show a remedy's commands and buttons. No I/O.

use highwater_connector::remedy::{Advice, alternatives};
use minijinja::{Environment, HtmlEscape, Value};
use serde_json::Value as Json;

use super::offers;
use super::pieces::{Piece, pieces};
use crate::render::{json_of, value, visible};

pub(crate) fn register(environment: &mut Environment<'_>) {
    environment.add_filter("words", |text: &Value| {
        let html = if text.is_safe() { text.to_string() } else { escaped(&text.to_string()) };
        Value::from_safe_string(words(&html))
    });
    environment.add_filter("pieces", |text: &str, advised: &Value| {
        value(&pieces(&advice(text, advised)).iter().map(Piece::json).collect::<Json>())
    });
    environment.add_filter("alternatives", |remedy: &str| {
        alternatives(remedy).map(str::to_owned).collect::<Vec<_>>()
    });
    environment.add_filter(
        "actions",
        |text: &str, advised: &Value, code: &str, connector: &str| {
            let actions = offers::of_remedy(connector, code, &advice(text, advised));
            value(&actions.iter().map(|action| action.json(connector)).collect::<Json>())
        },
    );
}

/// Joins a text with the member `advised` beside it, which can be undefined.
fn advice(text: &str, advised: &Value) -> Advice {
    Advice::received(text, json_of(advised).as_array().map_or(&[], Vec::as_slice))
}

fn escaped(text: &str) -> String {
    HtmlEscape(&visible(text)).to_string()
}

/// Marks each word of escaped text, so that the stylesheet can keep it on one line. Browsers
/// otherwise also wrap at hyphens and slashes.
fn words(html: &str) -> String {
    let mut marked = String::new();
    for part in html.split_inclusive(char::is_whitespace) {
        let (word, space) = part.split_at(part.trim_end().len());
        if !word.is_empty() {
            marked.extend([r#"<span class="word">"#, word, "</span>"]);
        }
        marked.push_str(space);
    }
    marked
}

/// Returns a code block of an error page, as the macro `copyable` shows it.
pub(crate) fn block(text: &str) -> String {
    format!(
        r#"<div class="copy"><pre>{}</pre><button class="quiet needs-script" type="button" aria-label="Copy the example">Copy</button></div>"#,
        words(&escaped(text.trim_end()))
    )
}

/// Returns a command in a sentence of an error page, as the macro `advice` shows it. Returns `None`
/// for other code.
pub(crate) fn inline(text: &str) -> Option<String> {
    if !text.starts_with("highwater ") {
        return None;
    }

    let code = format!("<code>{}</code>", words(&escaped(text)));
    Some(format!(
        r#"<span class="copy inline">{code}<button class="quiet needs-script" type="button" aria-label="Copy the command"></button></span>"#
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_keep_their_spaces_and_stay_text() {
        let expected = "<span class=\"word\">--to</span>  <span class=\"word\">&lt;b&gt;</span>\n";
        assert_eq!(words(&escaped("--to  <b>\n")), expected);
    }
}
