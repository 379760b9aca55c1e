//! `highwater capture`: creates a source connector and a stream for a database URL, and prints the
//! database's changes. Depends on the `connector`, `stream` and `server` modules.

mod findings;
pub(super) mod follow;
pub(super) mod plan;
pub(super) mod webhook;

use std::collections::HashSet;

use axum::http::Method;
use highwater_cdc::schema::FOLLOW_IDS_KEY;
use highwater_connector::UrlForm;
use highwater_http_sink::ALLOWED_URLS;
use serde_json::{Value, json};

use super::api::{Api, is_refused, segment};
use super::args::capture::{CaptureArguments, ForegroundArguments};
use super::args::{Cli, DEFAULT_URL, Wait};
use super::connector::outcome::{Watch, failure};
use super::connector::{self, configs};
use super::endpoint::Endpoint;
use super::routes::{self, hosted};
use super::{doctor, stream, users};
use crate::error::{CliError, Exit};
use crate::output::{self, Output, shell_word};
use crate::server::{self, Plugins};
use crate::settings::{AllowedEntry, ServerFlags};
use findings::{is_busy, is_login_refused, reject_unmatched_columns};
use plan::{EXCLUDED_COLUMNS, PASSWORD, Plan, Request, TABLES, TRAIL};
use webhook::{Address, Webhook};

/// Error codes with which the database checks report that a requested table cannot be captured.
const TABLE_CODES: [&str; 6] = [
    "MYSQL_TABLE_MISSING",
    "PG_TABLE_MISSING",
    "PG_TABLE_NOT_PUBLISHED",
    "PG_REPLICA_IDENTITY",
    "SQLSERVER_CDC_DISABLED",
    "SQLSERVER_CONFIG",
];

pub(super) const RETRY: &str = "run this command again";

pub(crate) async fn run(
    cli: &Cli,
    arguments: &CaptureArguments,
    plugins: Plugins,
) -> Result<(), CliError> {
    let plan = Plan::new(&Request::from(arguments), plugins, &variable)?;
    if let Ok(source) = Endpoint::new("source", &arguments.database, &variable) {
        source.print_warnings();
        source.pooler_warning().into_iter().for_each(output::note);
    }
    if arguments.print {
        return print(&plan);
    }
    let mut foreground = arguments.foreground.clone();
    if let Some(url) = &arguments.webhook {
        let Address { origin, path } = Address::parse(url)?;
        foreground.also_allowed.push(AllowedEntry { key: ALLOWED_URLS, value: origin + &path });
    }
    with_server(cli, Some(&foreground), plugins, async |api, root, is_foreground| {
        capture(cli, arguments, plan, (api, root, is_foreground)).await
    })
    .await
}

/// Returns an environment variable, unless it is empty. Inside the server, only the request
/// supplies variables.
pub(super) fn variable(name: &str) -> Option<String> {
    let value = if hosted::is_active() { hosted::variable(name) } else { std::env::var(name).ok() };
    value.filter(|it| !it.is_empty())
}

/// Runs `work` against the server at `--url`.
///
/// If `foreground` is given and no server listens at the default address or at `--http-listen`, a
/// server is first started in this process.
///
/// `work` receives the API client, the response to `GET /`, and whether the server runs in this
/// process.
pub(super) async fn with_server(
    cli: &Cli,
    foreground: Option<&ForegroundArguments>,
    plugins: Plugins,
    work: impl AsyncFnOnce(&Api, Value, bool) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let Some(arguments) = foreground.filter(|_| !hosted::is_active()) else {
        let api = Api::of(cli)?;
        return work(&api, api.get("/").await?, false).await;
    };
    let url = arguments.http_listen.map_or_else(|| cli.url.clone(), |it| format!("http://{it}"));
    let api = Api::at(cli, &url)?;
    let may_serve = arguments.http_listen.is_some() || url == DEFAULT_URL;
    // These flags show that the user does not expect a server that was just launched.
    let is_own = arguments.http_listen.is_some() || arguments.data_dir.is_some();
    let root = if is_own { api.send(Method::GET, "/", None).await } else { api.get("/").await };
    if !root.as_ref().is_err_and(|error| may_serve && is_refused(error)) {
        let root = api.get("/").await?;
        if arguments.data_dir.is_some() || arguments.config.is_some() {
            output::note(&format!(
                "using the server at {url}; --data-dir and --config are ignored"
            ));
        }
        return work(&api, root, false).await;
    }
    let flags = ServerFlags {
        config: arguments.config.clone(),
        data_dir: arguments.data_dir.clone(),
        http_listen: arguments.http_listen,
        kafka_listen: arguments.kafka_listen,
        also_allowed: arguments.also_allowed.clone(),
        // The connectors' errors and warnings are printed from their status.
        log_level: std::env::var("HIGHWATER_LOG")
            .ok()
            .or(Some("error,highwater_worker=off".to_owned())),
        ..ServerFlags::default()
    };
    server::run_with(&flags, routes::with(plugins), async |url| {
        let api = Api::at(cli, &url)?;
        work(&api, api.get("/").await?, true).await
    })
    .await
}

fn print(plan: &Plan) -> Result<(), CliError> {
    let mut config = plan.config(None)?;
    config.shift_remove("name");
    let password_key = plan.key(PASSWORD);
    let password = config.entry(password_key).or_insert_with(|| "".into());
    if !password.as_str().is_some_and(|it| it.starts_with("${")) {
        *password = "".into();
        output::note(&format!(
            "the file has no password; if the database needs one, set {password_key} in it"
        ));
    }
    config.sort_keys();
    Ok(output::json(&json!({ "name": plan.name, "config": config }))?)
}

/// Creates the source connector and its stream, and then prints the captured changes. `root` is the
/// server's response to `GET /`.
async fn capture(
    cli: &Cli,
    arguments: &CaptureArguments,
    mut plan: Plan,
    (api, root, is_foreground): (&Api, Value, bool),
) -> Result<(), CliError> {
    let stored = existing(api.get(&format!("/connectors/{}/config", segment(&plan.name))).await)?;
    let config = checked_config(api, &mut plan, stored.as_ref()).await?;
    let (name, trail) = (&plan.name, &config[plan.key(TRAIL)]);
    let stream = existing(api.get(&stream::path(name)).await)?;
    if stream.as_ref().is_some_and(|stream| stream["response"]["source"]["trail"] != *trail) {
        let what = format!("stream {name} already exists, and reads another source");
        return Err(
            CliError::unchanged(Exit::Refused, "stream_exists", what).remedy("add --name NAME")
        );
    }
    if stream.is_some() && stored.is_none() {
        output::note(&format!(
            "warning  stream {name} still holds the changes of an earlier connector, and the new ones \
             follow them. To keep them apart, add --name NAME"
        ));
    }
    if stream.is_none()
        && config[FOLLOW_IDS_KEY] == "true"
        && !plan.given.contains_key(FOLLOW_IDS_KEY)
    {
        output::note(&format!(
            "warning  connector {name} does not read a renamed table again. If the stream's consumers know \
             tables only by name, add --set {FOLLOW_IDS_KEY}=false"
        ));
    }
    let webhook = Webhook::plan(api, arguments, name, trail).await?;
    if arguments.checks_only {
        return match &webhook {
            Some(webhook) => webhook.probe().await,
            None => Ok(()),
        };
    }
    start(api, name, (&config, plan.key(PASSWORD)), stored.as_ref()).await?;
    if stream.is_none() {
        api.call(Method::POST, &stream::path(name), Some(&json!({ "source": { "trail": trail } })))
            .await?;
    }
    let ending = match is_foreground {
        true => foreground_note(plan.form),
        false if arguments.count == Some(0) => "The server continues to capture.".to_owned(),
        false => "Ctrl-C stops the printing. The server continues to capture.".to_owned(),
    };
    let mut text = summary(api, &plan, &config, stored.is_some(), &ending).await;
    if let Some(webhook) = &webhook {
        text = format!("{}\n{text}", webhook.start(api).await?);
    }
    match cli.output {
        Output::Text => output::line(&text)?,
        Output::Json => output::note(&text),
    }
    if arguments.count == Some(0) {
        return Ok(());
    }
    let checkpoint = follow::checkpoint(&output::plain(&root["kafka_cluster_id"]), name);
    if stream.is_none() || arguments.begin.is_some() {
        checkpoint.iter().for_each(|path| drop(std::fs::remove_file(path)));
    }
    let webhook_failure =
        async { Some(follow::supervise(api, &webhook.as_ref()?.name, &mut HashSet::new()).await) };
    tokio::select! {
        printed = follow::run(api, cli.output, name, arguments, checkpoint.as_deref()) => printed,
        Some(error) = webhook_failure => Err(error),
    }
}

pub(super) fn existing(answer: Result<Value, CliError>) -> Result<Option<Value>, CliError> {
    match answer {
        Err(error) if error.exit == Exit::NotFound => Ok(None),
        answer => answer.map(Some),
    }
}

/// Builds the source connector's configuration, and has the server check it against the database.
/// Prompts for a password if the database requires one. Creates nothing.
pub(super) async fn checked_config(
    api: &Api,
    plan: &mut Plan,
    stored: Option<&Value>,
) -> Result<Value, CliError> {
    let [tables_key, password_key, user_key] =
        [TABLES, PASSWORD, "database.user"].map(|common| plan.key(common));
    loop {
        let config = Value::from(plan.config(stored)?);
        let checked = configs::check(api, &plan.name, &config, true).await;
        // A source that requires a password does not try to log in without one.
        let lacks_password = config[password_key].is_null()
            && checked.as_ref().is_err_and(|error| error.is_about(password_key));
        let with_password = format!(
            "{RETRY}, with the password in {} or in the URL",
            plan.form.password_variable()
        );
        let mut findings = match checked {
            Err(_) if lacks_password && hosted::can_prompt() => Vec::new(),
            Err(error) if lacks_password => return Err(error.remedy(with_password)),
            checked => checked?.unwrap_or_default(),
        };
        let old_list = stored.map(|stored| &stored[EXCLUDED_COLUMNS]);
        let has_new_list = plan.excludes_columns && old_list != Some(&config[EXCLUDED_COLUMNS]);
        if findings.extract_if(.., |finding| is_busy(finding)).count() > 0 {
            // The task only warns of a mistyped column, and captures it.
            if has_new_list {
                let what =
                    "the source is busy, so the names of the excluded columns cannot be confirmed";
                return Err(CliError::unchanged(Exit::Failed, "SOURCE_SILENT", what)
                    .remedy(format!("wait until its locks or its load have ended, then {RETRY}")));
            }
            output::note("warning  the source is busy; the connector checks it when it starts");
        }
        // A running connector only warns of these, but a mistyped list would stop capturing tables.
        if stored.is_some_and(|stored| stored[tables_key] != config[tables_key]) {
            let is_of_tables = |it: &&mut Value| {
                it["severity"] != "note" && TABLE_CODES.iter().any(|code| it["code"] == *code)
            };
            findings.iter_mut().filter(is_of_tables).for_each(|it| it["severity"] = "error".into());
        }
        if has_new_list {
            reject_unmatched_columns(&mut findings, &output::plain(&config[EXCLUDED_COLUMNS]));
        }
        for text in
            findings.iter_mut().filter_map(Value::as_object_mut).flat_map(|it| it.values_mut())
        {
            if let (Value::String(text), true) = (text, plan.given.contains_key(tables_key)) {
                *text = text.replace(tables_key, "--tables");
            }
        }
        let needs_password = lacks_password || is_login_refused(&findings, password_key);
        if needs_password && !plan.given.contains_key(password_key) && hosted::can_prompt() {
            let prompt = format!("Password for user {}:", output::plain(&config[user_key]));
            plan.given.insert(password_key.to_owned(), users::typed(&prompt)?.into());
            continue;
        }
        let has_foreign_slot = findings.iter().any(|it| it["code"] == "PG_SLOT_WITHOUT_OFFSET");
        let next = match (needs_password, has_foreign_slot) {
            (true, _) => with_password,
            (_, true) => format!(
                "{RETRY}. To resume an earlier run, add its --data-dir or --url. If the slot belongs to \
                 another database, add --name NAME. To start over, add --set slot.adopt=resnapshot"
            ),
            _ => RETRY.to_owned(),
        };
        hosted::report("findings", findings.iter().map(doctor::before_start).collect());
        doctor::prerequisites(&findings, &next)?;
        if has_new_list && stored.is_some() {
            output::note(
                "warning  values that were captured before this exclusion stay in the trail and in its targets",
            );
        }
        return Ok(config);
    }
}

/// Returns the keys whose values in `config` differ from those in `stored`. The key named
/// `password` is skipped, because the server masks its stored value.
pub(super) fn changed_keys<'a>(config: &'a Value, stored: &Value, password: &str) -> Vec<&'a str> {
    let keys = config.as_object().into_iter().flatten();
    let changed = keys.filter(|(key, value)| *key != password && stored[key] != **value);
    changed.map(|(key, _)| key.as_str()).collect()
}

/// Creates the connector, or updates and resumes an existing one, and waits until it runs.
/// `password` is the configuration key of the connector's password.
pub(super) async fn start(
    api: &Api,
    name: &str,
    (config, password): (&Value, &str),
    stored: Option<&Value>,
) -> Result<(), CliError> {
    let (wait, mut watch) = (Wait { wait: true }, Watch::new(api, name));
    if let Some(stored) = stored {
        let status = watch.status().await?;
        let mut changed = changed_keys(config, stored, password);
        // Only a login tells whether the stored password is outdated.
        if stored[password] != config[password] {
            let findings = configs::check(api, name, stored, true).await.ok().flatten();
            changed.extend(
                findings.is_none_or(|it| is_login_refused(&it, password)).then_some(password),
            );
        }
        if !changed.is_empty() {
            output::note(&format!("connector {name}: replacing {}", changed.join(", ")));
        }
        if !changed.is_empty() || failure(name, &status, RETRY).is_some() {
            watch = configs::reconfigure(api, Method::PUT, name, config, wait).await?.1;
        }
        if matches!(status["connector"]["state"].as_str(), Some("PAUSED" | "STOPPED")) {
            watch = connector::resume(api, name, wait).await?;
        }
    } else {
        api.call(Method::POST, "/connectors", Some(&json!({ "name": name, "config": config })))
            .await?;
    }
    // A new slot waits for open transactions, and the stream needs the trail.
    loop {
        if let Some(status) = watch.settled().await? {
            return failure(name, &status, RETRY).map_or(Ok(()), Err);
        }
        output::note(&format!(
            "connector {name}: {}",
            connector::status::doing(&watch.status().await?)
        ));
    }
}

async fn summary(
    api: &Api,
    Plan { name, database, form, .. }: &Plan,
    config: &Value,
    is_resumed: bool,
    ending: &str,
) -> String {
    let value = |common| output::plain(&config[form.key(common)]);
    let kafka = api.get("/highwater/v1/kafka").await.unwrap_or_default();
    let at = url_flag(api);
    let release = if form.needs_release() { " --drop-slot" } else { "" };
    let mut facts = vec![
        ("WebSocket", format!("{}{}", api.url.replacen("http", "ws", 1), stream::path(name))),
        ("Kafka", format!("{}, topic {}", output::plain(&kafka["bootstrap"]), value(TRAIL))),
        ("Status", format!("highwater connector show {name}{at}")),
        ("Remove", format!("highwater connector delete {name}{release}{at}")),
    ];
    if api.get("/console/assets/icon.svg").await.is_ok() {
        facts.push(("Console", format!("{}/console/connectors/{}", api.url, segment(name))));
    }
    format!(
        "{} database {database} at {}:{} as connector {name}\n{}\n{ending}\n",
        if is_resumed { "Resumed capturing" } else { "Capturing" },
        value("database.hostname"),
        config[form.key("database.port")].as_str().unwrap_or("5432"),
        output::facts(&facts),
    )
}

/// Returns the `--url` flag to append to a command that is suggested to the user. Returns an empty
/// string if the server has the default URL.
pub(super) fn url_flag(api: &Api) -> String {
    if api.url == DEFAULT_URL { String::new() } else { format!(" --url {}", shell_word(&api.url)) }
}

/// Returns the message that tells the user that Ctrl-C stops the foreground server, and what the
/// source database retains afterwards.
pub(super) fn foreground_note(form: &dyn UrlForm) -> String {
    format!(
        "Status and Remove work while this command runs. Ctrl-C stops the server. {}",
        form.retention_note()
    )
}
