//! Creates a source connector, a stream of its trail and optionally a webhook.

mod webhook;

pub use webhook::{SECRET_VARIABLE, WebhookRequest};

pub use crate::execute::webhooks::{test_failure, test_webhook};

use std::time::Duration;

use highwater_api::health::KafkaAddress;
use highwater_cdc::filter::NameFilter;
use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_connector::UrlForm;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::PASSWORD;
use highwater_pipeline_traits::endpoint::Endpoint;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::host::Permission;
use highwater_pipeline_traits::kind::{Kinds, Settings};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::remedy::RENAME;
use highwater_pipeline_traits::server::{Server, fetch, stream_path, url_flag};
use highwater_pipeline_traits::text::{facts, or_dash, plain, safe, segment};
use serde_json::{Value, json};

use self::webhook::Webhook;
use crate::execute::executor::StepExecutor;
use crate::model::intent::{DestinationIntent, PartIntent, PipelineIntent};
use crate::model::pipeline::Kind;
use crate::model::policy::EntryPolicy;
use crate::observe::checks::topic_exists;
use crate::observe::command::{keep_valid_login, require_whole_rows};
use crate::plan::defaults::{TrailReader, of_new_source};
use crate::plan::steps::plan_steps;
use crate::source::plan::{
    EXCLUDED_COLUMNS, EXCLUDED_TABLES, SourceConfigBuilder, SourceRequest, TABLES, TRAIL,
};
use crate::source::{checked_config, sharing};
use crate::webhook::Address;

const PRINT_TIMEOUT: Duration = Duration::from_secs(3);

/// The relation between an operation and the server's life, which its summary explains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attachment {
    /// The server runs in the operator's process.
    Foreground,
    /// The operator watches a server that runs by itself.
    Following,
    /// The operation ends after the start.
    Detached,
}

impl Attachment {
    /// Returns the last sentence of a summary. `verb` names the server's work.
    pub(crate) fn note(self, form: &dyn UrlForm, verb: &str) -> String {
        match self {
            Self::Foreground => foreground_note(form),
            Self::Following => {
                format!("Ctrl-C stops the printing. The server continues to {verb}.")
            }
            Self::Detached => format!("The server continues to {verb}."),
        }
    }
}

/// A requested capture.
pub struct Capture {
    plan: SourceConfigBuilder,
    webhook: Option<WebhookRequest>,
}

impl Capture {
    /// Plans the capture, without contacting anything.
    pub fn new(
        kinds: &Kinds,
        operator: &dyn Operator,
        source: &SourceRequest,
        webhook: Option<WebhookRequest>,
    ) -> Result<Self, CommandError> {
        let variable = |name: &str| operator.variable(name);
        let mut plan = SourceConfigBuilder::new(source, kinds, &variable)?;
        let mut engine = None;
        if let Ok(source) = Endpoint::new("source", &source.url, &variable) {
            source.report_warnings(operator);
            source.warn_of_pooler(operator);
            engine = Some(source.engine);
        }

        let name = &plan.name;
        let no_settings = Settings::new();
        let settings = webhook.as_ref().map(WebhookRequest::parsed_settings).transpose()?;
        let mut readers = vec![TrailReader::new(Kind::Stream, name, None, &no_settings)];
        if let Some(settings) = &settings {
            readers.push(TrailReader::new(Kind::Webhook, name, None, settings));
        }

        let defaults = of_new_source(EntryPolicy::COMMAND, Some(plan.form), engine, &readers);
        plan.add_defaults(defaults);
        Ok(Self { plan, webhook })
    }

    /// Returns the name of the source connector.
    pub fn name(&self) -> &str {
        &self.plan.name
    }

    /// Returns the source's connector file, which never contains the password.
    pub fn connector_file(&self, operator: &dyn Operator) -> Result<Value, CommandError> {
        let mut config = self.plan.config(None)?;
        config.shift_remove("name");
        let password_key = self.plan.key(PASSWORD);
        let password = config.entry(password_key).or_insert_with(|| "".into());
        if !password.as_str().is_some_and(|it| it.starts_with("${")) {
            *password = "".into();
            operator.note(&format!(
                "the file has no password; if the database needs one, set {password_key} in it"
            ));
        }
        config.sort_keys();
        Ok(json!({ "name": self.plan.name, "config": config }))
    }

    /// Does what [`Self::connector_file`] does, and adds the settings with which the stored connector
    /// of that name hides tables and values. Applying the file would otherwise reveal them.
    pub async fn connector_file_on(&self, api: &dyn Server) -> Result<Value, CommandError> {
        let mut file = self.connector_file(api.operator())?;
        let request = Client::new(api).config_now(&self.plan.name);
        // Printing needs no server, so one that is absent or slow is not waited for.
        let stored = tokio::time::timeout(PRINT_TIMEOUT, request).await;
        // Warn after a timeout or an error, but not if no server is reachable.
        let is_server_error = |error: &CommandError| error.exit != Exit::Unreachable;
        if stored.as_ref().map_or(true, |answer| answer.as_ref().is_err_and(is_server_error)) {
            api.operator().warn(&format!(
                "the server did not show connector {}, so the file lacks anything that it hides",
                self.plan.name
            ));
        }

        let merged = stored
            .ok()
            .and_then(Result::ok)
            .flatten()
            .and_then(|it| self.plan.config(Some(&it)).ok());
        let lists = [TABLES, "schema.include.list", EXCLUDED_TABLES, EXCLUDED_COLUMNS];
        let is_hiding_key = |key: &str| {
            key.starts_with("column.") || lists.iter().any(|own| key == self.plan.key(own))
        };
        for (key, value) in merged.into_iter().flatten().filter(|(key, _)| is_hiding_key(key)) {
            if file["config"][&key] != value {
                let name = &self.plan.name;
                api.operator().note(&format!("{} keeps what connector {name} hides", safe(&key)));
                file["config"][&key] = value;
            }
        }
        Ok(file)
    }

    /// Returns everything that the server must allow. Fails if the webhook's URL is invalid.
    pub fn permissions(&self) -> Result<Vec<Permission>, CommandError> {
        let addresses = self.webhook.iter().map(|webhook| Address::parse(&webhook.url));
        addresses
            .map(|address| address.map(|Address { origin, path }| Permission::Url(origin + &path)))
            .collect()
    }

    /// Checks the source, the stream's name and the webhook's settings. Creates nothing.
    pub async fn check(self, api: &dyn Server) -> Result<CheckedCapture, CommandError> {
        let mut plan = self.plan;
        let stored = Client::new(api).config(&plan.name).await?;
        let sink =
            self.webhook.as_ref().map(|webhook| webhook.sink_name(&plan.name)).transpose()?;
        let printed = match &stored {
            Some(stored) => sharing::share(api, &mut plan, stored, sink.as_deref()).await?,
            None => None,
        };
        require_whole_rows(&mut plan, stored.as_ref());
        let config = checked_config(api, &mut plan, stored.as_ref()).await?;
        let stream = Client::new(api).stream(&plan.name).await?;
        let stream_trail = stream.as_ref().map(|stream| &stream["source"]["trail"]);
        if let Some(warning) = stream_warning(&plan, &config, stream_trail, stored.is_none())? {
            api.operator().warn(&warning);
        }

        let webhook = match &self.webhook {
            Some(request) => {
                let trail = &config[plan.key(TRAIL)];
                // A trail that cannot be seen may hold an earlier connector's changes.
                let is_trail_new =
                    stored.is_none() && matches!(topic_exists(api, &plain(trail)).await, Ok(false));
                Some(Webhook::plan(api, request, &plan.name, trail, is_trail_new).await?)
            }
            None => None,
        };
        Ok(CheckedCapture {
            plan,
            config,
            stored,
            is_stream_new: stream.is_none(),
            printed,
            webhook,
        })
    }
}

/// Decides whether the stream of the pipeline's name can be used. `stream_trail` is the trail that
/// it reads, if it exists.
fn stream_warning(
    plan: &SourceConfigBuilder,
    config: &Value,
    stream_trail: Option<&Value>,
    is_source_new: bool,
) -> Result<Option<String>, CommandError> {
    let name = &plan.name;
    let follows_ids = config[FOLLOW_IDS_KEY] == "true" && !plan.given.contains_key(FOLLOW_IDS_KEY);
    match stream_trail {
        Some(trail) if *trail != config[plan.key(TRAIL)] => {
            let what = format!("stream {name} already exists, and reads another source");
            Err(CommandError::unchanged(Exit::Refused, "stream_exists", what).remedy(RENAME))
        }
        Some(_) if is_source_new => Ok(Some(format!(
            "stream {name} still holds the changes of an earlier connector, and the new ones \
             follow them. To keep them apart, {RENAME}"
        ))),
        None if follows_ids => Ok(Some(format!(
            "connector {name} does not read a renamed table again. If the stream's consumers know \
             tables only by name, add --set {FOLLOW_IDS_KEY}=false"
        ))),
        _ => Ok(None),
    }
}

/// A capture that has passed its checks.
pub struct CheckedCapture {
    plan: SourceConfigBuilder,
    config: Value,
    stored: Option<Value>,
    is_stream_new: bool,
    /// The requested tables, if the source keeps others for its other readers.
    printed: Option<NameFilter>,
    webhook: Option<Webhook>,
}

impl CheckedCapture {
    /// Returns the name of the source connector and its stream.
    pub fn name(&self) -> &str {
        &self.plan.name
    }

    /// Returns the name of the webhook's sink.
    pub fn webhook(&self) -> Option<&str> {
        Some(&self.webhook.as_ref()?.name)
    }

    /// Returns true if the stream did not exist at the time of the checks.
    pub const fn is_stream_new(&self) -> bool {
        self.is_stream_new
    }

    /// Returns true if the operator has asked for the table with this qualified name.
    pub fn shows(&self, table: &str) -> bool {
        self.printed.as_ref().is_none_or(|filter| sharing::selects(filter, table))
    }

    /// Creates or resumes the parts, and returns a summary.
    pub async fn start(
        &self,
        api: &dyn Server,
        attachment: Attachment,
    ) -> Result<String, CommandError> {
        let Self { plan, config, stored, .. } = self;
        let source = PartIntent::new(&plan.name, stored.clone(), config.clone());
        let source = keep_valid_login(api, plan.form.kind(), source, plan.key(PASSWORD)).await;

        let mut destinations = Vec::new();
        if self.is_stream_new {
            let definition = json!({ "source": { "trail": config[plan.key(TRAIL)] } });
            let stream = PartIntent::new(&plan.name, None, definition);
            destinations.push(DestinationIntent::new(Kind::Stream, stream));
        }
        destinations.extend(self.webhook.as_ref().map(Webhook::intent));

        let intent = PipelineIntent::of_command(source, destinations);
        let mut executor = StepExecutor::for_command(api, &mut []);
        executor.run(&plan_steps(&intent)).await?;

        let text = summary(api, self, &attachment.note(plan.form, "capture")).await;
        Ok(match &self.webhook {
            Some(webhook) => format!("{}\n{text}", webhook.summary(api, executor.webhook_test)),
            None => text,
        })
    }
}

async fn summary(api: &dyn Server, capture: &CheckedCapture, ending: &str) -> String {
    let CheckedCapture { plan, config, stored, webhook, .. } = capture;
    let SourceConfigBuilder { name, database, form, .. } = plan;
    let value = |common| plain(&config[form.key(common)]);
    let kafka: KafkaAddress = fetch(api, "/highwater/v1/kafka").await.unwrap_or_default();
    let url_option = url_flag(api);

    // A webhook has lines of its own, and its user needs no other way to read the changes.
    let lists_addresses = webhook.is_none() || api.operator().is_verbose();
    let mut lines = Vec::new();
    if lists_addresses {
        lines.push(("WebSocket", api.url().replacen("http", "ws", 1) + &stream_path(name)));
        lines.push(("Kafka", format!("{}, topic {}", or_dash(&kafka.bootstrap), value(TRAIL))));
    }
    lines.push(("Status", format!("highwater connector show {name}{url_option}")));
    lines.push(("Remove", format!("highwater pipeline delete {name}{url_option}")));
    if lists_addresses && Client::new(api).has_console().await {
        lines.push(("Console", format!("{}/console/connectors/{}", api.url(), segment(name))));
    }

    format!(
        "{} database {database} at {}:{} as pipeline {name}\n{}\n{ending}\n",
        if stored.is_some() { "Resumed capturing" } else { "Capturing" },
        value("database.hostname"),
        config[form.key("database.port")].as_str().unwrap_or("5432"),
        facts(&lines),
    )
}

/// Returns the message that tells the user that Ctrl-C stops the foreground server, and what the
/// source database retains afterwards.
fn foreground_note(form: &dyn UrlForm) -> String {
    format!(
        "Status and Remove work while this command runs. Ctrl-C stops the server. {}",
        form.retention_note()
    )
}
