//! The formatting functions that templates can use. No I/O.

use highwater_pipeline_traits::text::{segment, shell_word};
use highwater_pipeline_traits::units;
use jiff::Timestamp;
use minijinja::{Environment, Value};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use serde_json::{Value as Json, json};

use super::render::value;
use super::repair::markup;

const UNKNOWN: &str = "–";

/// The width and height of a chart in SVG units. The stylesheet scales the chart to its displayed
/// size.
const CHART_SIZE: (f64, f64) = (600.0, 100.0);

pub(super) fn register(environment: &mut Environment<'_>) {
    let amount =
        |unit: fn(f64) -> String| move |it: &Value| number(it).map_or(UNKNOWN.to_owned(), unit);
    environment.add_filter("bytes", amount(units::bytes));
    environment.add_filter("duration", amount(units::duration));
    environment.add_filter("rate", amount(units::rate));
    environment.add_filter("grouped", |it: &Value| {
        number(it).map_or(UNKNOWN.to_owned(), |_| units::grouped(&it.to_string()))
    });
    environment.add_filter("segment", |it: &Value| segment(&it.to_string()));
    environment.add_filter("shell", shell_word);
    environment.add_filter("quoted", |text: &str| json!(text).to_string());
    environment.add_filter("utc", |time: &str| {
        time.parse::<Timestamp>().map_or(time.to_owned(), |it| it.strftime("%F %T UTC").to_string())
    });
    environment.add_filter("age", |time: &str| {
        let age = |it| Timestamp::now().duration_since(it).as_secs_f64().max(1.0);
        time.parse().map_or(UNKNOWN.to_owned(), |it| units::duration(age(it)))
    });
    environment.add_filter("pretty", |text: &str| {
        serde_json::from_str::<Json>(text).map_or_else(|_| text.to_owned(), |it| format!("{it:#}"))
    });
    environment.add_filter("cause", |header: &str| {
        Some(serde_json::from_str::<Json>(header).ok()?["what"].as_str()?.to_owned())
    });
    environment.add_filter("change", |text: &str| value(&change(text).unwrap_or_default()));
    environment.add_filter("chart", |points: Vec<Value>| {
        value(&chart(&points.iter().map(number).collect::<Vec<_>>()))
    });
    environment.add_filter("charts", |all: Vec<Value>| {
        let numbers = |series: &Value| -> Vec<_> {
            series.try_iter().into_iter().flatten().map(|it| number(&it)).collect()
        };
        value(&charts(&all.iter().map(numbers).collect::<Vec<_>>()))
    });
    environment.add_filter("error_page", |text: &str| Value::from_safe_string(error_page(text)));
    markup::register(environment);
}

fn number(value: &Value) -> Option<f64> {
    value.to_string().parse().ok()
}

/// Returns the operation, table and row of a change event, or `None` for any other record.
fn change(text: &str) -> Option<Json> {
    let record: Json = serde_json::from_str(text).ok()?;
    let event = record.get("payload").unwrap_or(&record);
    let operation = match event["op"].as_str()? {
        "c" => "insert",
        "u" => "update",
        "d" => "delete",
        "r" => "snapshot",
        "t" => "truncate",
        other => other,
    };
    let source = &event["source"];
    let table = [source["schema"].as_str().or(source["db"].as_str()), source["table"].as_str()];
    let row = [&event["after"], &event["before"]].into_iter().find(|row| row.is_object());
    let table = table.into_iter().flatten().collect::<Vec<_>>().join(".");
    Some(json!({ "operation": operation, "table": table, "row": row.map(Json::to_string) }))
}

/// Converts a series of values into SVG paths for a chart. Returns JSON with the `line` path, the
/// `area` path and the `max` value. A `None` value leaves a gap in the chart.
fn chart(series: &[Option<f64>]) -> Json {
    let Some(max) = series.iter().flatten().copied().reduce(f64::max) else { return Json::Null };
    paths(series, max)
}

/// Draws several series that end at the same time on one scale. Returns null if no value is known.
fn charts(all: &[Vec<Option<f64>>]) -> Json {
    let values = all.iter().flatten().flatten().copied();
    let Some(max) = values.reduce(f64::max) else { return Json::Null };

    let length = all.iter().map(Vec::len).max().unwrap_or(0);
    let padded = |series: &Vec<_>| [vec![None; length - series.len()], series.clone()].concat();
    all.iter().map(|series| paths(&padded(series), max)).collect()
}

/// Draws one series. `max` is drawn at 95 % of the chart's height; SVG's y axis points down.
fn paths(series: &[Option<f64>], max: f64) -> Json {
    let (width, height) = CHART_SIZE;
    let step = width / series.len().saturating_sub(1).max(1) as f64;
    let to_point = |(index, value): (usize, &Option<f64>)| {
        Some((index as f64 * step, height - (*value)? / max.max(f64::MIN_POSITIVE) * height * 0.95))
    };
    let points: Vec<_> = series.iter().enumerate().map(to_point).collect();

    let mut line = String::new();
    let mut area = String::new();
    for run in points.split(Option::is_none) {
        let (Some(Some((left, _))), Some(Some((right, _)))) = (run.first(), run.last()) else {
            continue;
        };
        let path: String = run.iter().flatten().map(|(x, y)| format!("{x:.1},{y:.1} ")).collect();
        // "h0" draws a single point as a dot.
        line += &format!("M{path}h0");
        area += &format!("M{left:.1},{height} {path}{right:.1},{height}Z");
    }
    json!({ "line": line, "area": area, "max": max })
}

/// Renders an error code's Markdown page as HTML. Keeps only the links to other error codes,
/// because the console does not serve the rest of the documentation. Commands get a copy button.
fn error_page(markdown: &str) -> String {
    // Whether the current link is kept, and the text of the current code block.
    let mut is_linked = false;
    let mut block = None;
    let events = Parser::new_ext(markdown, Options::ENABLE_TABLES).filter_map(|mut event| {
        match &mut event {
            Event::Html(_) => return None,
            Event::Start(Tag::CodeBlock(_)) => {
                block = Some(String::new());
                return None;
            }
            Event::Text(text) if let Some(block) = &mut block => {
                block.push_str(text);
                return None;
            }
            Event::End(TagEnd::CodeBlock) => {
                return Some(Event::Html(markup::block(&block.take()?).into()));
            }
            Event::Code(text) if let Some(html) = markup::inline(text) => {
                return Some(Event::InlineHtml(html.into()));
            }
            Event::InlineHtml(text) => return Some(Event::Text(text.clone())),
            Event::Start(Tag::Link { dest_url, .. }) => {
                let code = dest_url.strip_suffix(".md").filter(|code| !code.contains('/'));
                is_linked = code.is_some();
                *dest_url = format!("/console/codes/{}", code?).into();
            }
            Event::End(TagEnd::Link) if !is_linked => return None,
            _ => {}
        }
        Some(event)
    });

    let mut html = String::new();
    pulldown_cmark::html::push_html(&mut html, events);
    html
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_has_gaps_where_values_are_unknown() {
        let drawn = chart(&[Some(0.0), Some(10.0), None, Some(5.0)]);
        assert_eq!(drawn["line"], "M0.0,100.0 200.0,5.0 h0M600.0,52.5 h0");
        assert_eq!(chart(&[Some(0.0)])["line"], "M0.0,100.0 h0");
        assert_eq!(chart(&[None, None]), Json::Null);
    }

    #[test]
    fn a_younger_series_shares_the_scale_and_the_end() {
        let drawn = charts(&[vec![Some(0.0), Some(10.0)], vec![Some(5.0)]]);
        assert_eq!(drawn[1]["line"], "M600.0,52.5 h0");
    }

    #[test]
    fn a_change_keeps_large_numbers() {
        let event =
            r#"{"op":"d","before":{"id":9007199254740993},"source":{"db":"a","table":"t"}}"#;
        let expected =
            json!({ "operation": "delete", "table": "a.t", "row": r#"{"id":9007199254740993}"# });
        assert_eq!(change(event), Some(expected));
        assert_eq!(change("[1]"), None);
    }

    #[test]
    fn an_error_page_links_only_to_codes() {
        let html = error_page(
            "[A](A.md) [guide](../../how-to/x.md) [web](https://example.org) <alias>\n\n<!-- c -->",
        );
        assert_eq!(html, "<p><a href=\"/console/codes/A\">A</a> guide web &lt;alias&gt;</p>\n");
    }
}
