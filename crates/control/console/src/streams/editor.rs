//! The form that creates or edits a stream, with the preview of what it would deliver.

use aws_lc_rs::digest::{SHA256, digest};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use highwater_access::{Operation, Resource};
use highwater_api::streams::{PreviewRecord, StreamPreview, StreamStatus};
use highwater_api::topics::TopicList;
use highwater_pipeline_traits::text::segment;
use serde_json::{Value, json};

use super::form::{self, StreamForm};
use super::{permissions, resource, status};
use crate::visit::{Failure, Page, Visit};

/// A stream's form, and the configuration that it edits.
struct Editor<'a> {
    visit: &'a Visit,
    /// The stored configuration, or null for a new stream.
    stored: Value,
    form: StreamForm,
    /// The fingerprint of the configuration that the visitor has seen.
    version: String,
}

async fn stored(visit: &Visit) -> Result<Value, Failure> {
    match visit.param("name") {
        "" => Ok(Value::Null),
        name => Ok(visit.get(&resource(name)).await?["response"].take()),
    }
}

/// Returns the address at which a stream is stored only if its new rules can work as written.
fn strict_path(name: &str) -> String {
    format!("{}?strict=true", resource(name))
}

fn version_of(stored: &Value) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, stored.to_string().as_bytes()))
}

/// Returns the topics that have a schema topic, which are those of database sources.
async fn trails(visit: &Visit) -> Vec<String> {
    let all: TopicList = visit.fetch("/highwater/v1/topics").await.unwrap_or_default();
    let names: Vec<_> = all.topics.into_iter().map(|topic| topic.name).collect();
    let described = names.iter().filter_map(|name| name.strip_suffix(".schema"));
    described.filter(|trail| names.iter().any(|name| name == trail)).map(str::to_owned).collect()
}

/// Returns the number of the stream's connections to this server, if it is known.
async fn connected_clients(visit: &Visit) -> Option<usize> {
    visit.fetch::<StreamStatus>(&status(visit)).await.ok()?.connections
}

pub(super) async fn show(visit: Visit) -> Page {
    let stored = stored(&visit).await?;
    let mut form = StreamForm::of(&stored);
    visit.field("trail").clone_into(&mut form.topic);
    if stored.is_null()
        && form.topic.is_empty()
        && let [only] = trails(&visit).await.as_slice()
    {
        form.topic.clone_from(only);
    }
    Editor { visit: &visit, version: version_of(&stored), stored, form }.render(None).await
}

pub(super) async fn submit(visit: Visit) -> Page {
    let mut editor = Editor {
        visit: &visit,
        stored: stored(&visit).await?,
        form: StreamForm::read(&visit.fields),
        version: visit.field("version").to_owned(),
    };
    if visit.field("action") != "save" {
        editor.form.press(visit.field("action"));
        return editor.render(None).await;
    }
    match editor.save().await {
        Ok(page) => Ok(Redirect::to(&page).into_response()),
        Err(failure) => editor.render(Some(with_form_remedy(failure))).await,
    }
}

/// Replaces the advice that the stream API gives its clients with advice for the form.
fn with_form_remedy(mut failure: Failure) -> Failure {
    let remedy = match failure.code() {
        Some("stream_exists") => Some("choose another name, or edit that stream"),
        Some("configuration_invalid") => Some("correct the form, and save again"),
        Some("trail_missing") => {
            Some("choose another trail, or try again when its source connector has started")
        }
        Some("stream_name_invalid") => None,
        _ => return failure,
    };

    failure.error["kept"] = "nothing was changed".into();
    if let Some(remedy) = remedy {
        failure.set_remedy(remedy);
    }
    failure
}

impl Editor<'_> {
    fn config(&self) -> Result<Value, Failure> {
        self.form.config(&self.stored).map_err(|what| self.invalid(&what))
    }

    fn invalid(&self, what: &str) -> Failure {
        self.visit.fail(StatusCode::BAD_REQUEST, "REQUEST_INVALID", what, "correct the form")
    }

    /// Stores the stream, and returns the address of its page.
    async fn save(&mut self) -> Result<String, Failure> {
        let visit = self.visit;
        let config = self.config()?;
        if self.stored.is_null() {
            let name = &self.form.name;
            if name.is_empty() {
                return Err(self.invalid("the stream has no name"));
            }
            visit.call(Method::POST, &strict_path(name), Some(config)).await?;
            return Ok(format!("/console/streams/{}?done=create", segment(name)));
        }

        let name = visit.param("name");
        let current = version_of(&self.stored);
        if self.version != current {
            self.version = current;
            let what = format!("stream {name} has changed since this form was opened");
            let remedy = "compare your changes with the present values at the end of the form, and save again to replace them";
            return Err(visit.fail(StatusCode::CONFLICT, "CONFIG_CHANGED", &what, remedy));
        }

        let patch = form::patch(&self.stored, &config);
        let done = if patch.is_empty() { "nothing" } else { "edit" };
        visit.call(Method::PATCH, &strict_path(name), Some(patch.into())).await?;
        Ok(format!("/console/streams/{}?done={done}", segment(name)))
    }

    fn topic(&self) -> &str {
        let source = &self.stored["source"];
        source["trail"].as_str().or(source["topic"].as_str()).unwrap_or(&self.form.topic)
    }

    /// Returns what the form's stream would deliver, or why that is not known.
    async fn preview(&self) -> Value {
        let visit = self.visit;
        let topic = self.topic();
        if topic.is_empty() {
            return json!({ "needs": "topic" });
        }
        if !visit.pass.allows(Operation::Read, Resource::Topic(topic)) {
            return json!({ "needs": "grant" });
        }

        let path = format!("/highwater/v1/topics/{}/stream-preview", segment(topic));
        let answer = async { visit.post::<StreamPreview>(&path, self.config()?).await };
        match answer.await {
            Ok(preview) => {
                let mut data = json!(preview);
                data["records"] = preview.records.iter().map(summary).collect();
                data
            }
            Err(failure) => json!({ "failure": failure.error }),
        }
    }

    /// Returns the attributes that a save would change, with their values as JSON.
    fn changes(&self) -> Value {
        let Ok(config) = self.config() else { return Value::Null };
        let change = |(name, value): (String, Value)| {
            // The patch has `encoding` only if `typedValues` was toggled, so the old value is the opposite.
            let before = match name.as_str() {
                "encoding" => {
                    json!({ "json": { "typedValues": value["json"]["typedValues"] != true } })
                }
                name => self.stored[name].clone(),
            };
            let [before, after] = [before, value].map(|it| (!it.is_null()).then(|| it.to_string()));
            let keeps_positions = matches!(name.as_str(), "description" | "qualityOfService");
            json!({ "name": name, "before": before, "after": after, "keeps_positions": keeps_positions })
        };
        form::patch(&self.stored, &config).into_iter().map(change).collect()
    }

    async fn render(&self, failure: Option<Failure>) -> Page {
        let visit = self.visit;
        let code = failure.as_ref().map_or(StatusCode::OK, |it| it.status);
        let preview = self.preview().await;

        let is_new = self.stored.is_null();
        let trails = if is_new { trails(visit).await } else { Vec::new() };
        let clients = if is_new { None } else { connected_clients(visit).await };

        let data = json!({
            "name": visit.param("name"),
            "form": self.form,
            "topic": self.topic(),
            "version": self.version,
            "may": permissions(visit),
            "preview": preview,
            "failure": failure.map(|it| it.error),
            "trails": trails,
            "changes": (!is_new).then(|| self.changes()),
            "clients": clients,
        });
        Ok(visit.page_with(code, "streams/form.html", &data))
    }
}

/// Returns a delivered record as text, with the parts that its line in the list shows.
fn summary(delivered: &PreviewRecord) -> Value {
    let whole = &delivered.record;
    let record = if whole["specversion"].is_string() { &whole["data"] } else { whole };
    let row = [&record["after"], &record["before"]].into_iter().find(|row| row.is_object());
    json!({
        "offset": delivered.offset,
        "operation": record["op_type"].as_str(),
        "table": record["qual_table"].as_str(),
        "row": row.map(Value::to_string),
        "text": (!whole.is_null()).then(|| format!("{whole:#}")),
    })
}
