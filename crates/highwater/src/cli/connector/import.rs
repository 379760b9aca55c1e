//! `highwater connector import`: takes over a Debezium connector from Kafka Connect, with its offset.

use std::time::{Duration, Instant};

use axum::http::Method;
use highwater_api::Received;
use highwater_connector::advice;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::configs::{check, patched};
use highwater_pipeline_traits::server::findings::prerequisites;
use highwater_pipeline_traits::server::status::failure;
use highwater_pipeline_traits::server::watch::resume;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::answers::OffsetList;
#[cfg(feature = "oracle")]
use super::import_oracle;
use super::outcome::running;
use super::read_status;
use crate::cli::api::{Api, decode_or_default, segment};
use crate::cli::args::Import;
#[cfg(not(feature = "oracle"))]
use crate::cli::omitted::oracle as import_oracle;
use crate::cli::pipelines::import::{self as pipeline_file, ImportedFile};
use crate::output::{self, Report, shell_word};
use crate::server::TIME_LIMIT;

/// The class of Debezium's Oracle connector.
const ORACLE_CLASS: &str = "io.debezium.connector.oracle.OracleConnector";

/// Maximum wait for Kafka Connect to stop a connector.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The settings that decide how a connector of Kafka Connect is imported.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ImportedSettings {
    #[serde(rename = "connector.class")]
    class: String,
    #[serde(rename = "plugin.name")]
    plugin: Option<String>,
    #[serde(rename = "slot.name")]
    slot: Option<String>,
    /// A Boolean, or its text.
    #[serde(rename = "slot.drop.on.stop")]
    drop_slot_on_stop: Value,
    #[serde(rename = "key.converter")]
    key_converter: Option<String>,
    #[serde(rename = "value.converter")]
    value_converter: Option<String>,
}

impl ImportedSettings {
    fn is_postgres(&self) -> bool {
        self.class.ends_with(".PostgresConnector")
    }
}

/// The fields of Debezium's offset that describe its snapshots. Their types vary between Debezium's
/// connectors and releases.
#[derive(Default, Deserialize)]
#[serde(default)]
struct DebeziumSnapshot {
    snapshot: Value,
    snapshot_completed: Value,
    last_snapshot_record: Value,
    incremental_snapshot_collections: Value,
}

impl DebeziumSnapshot {
    fn of(offset: &Value) -> Self {
        Self::deserialize(offset).unwrap_or_default()
    }

    /// Returns true if the initial snapshot has begun and has not ended.
    fn is_unfinished(&self) -> bool {
        !self.snapshot.is_null()
            && self.snapshot != "INCREMENTAL"
            && self.snapshot_completed != true
            && self.last_snapshot_record != true
    }
}

pub(crate) async fn run(mut api: Api, arguments: &Import) -> Result<Report, CommandError> {
    let file = arguments.pipeline.as_deref().map(ImportedFile::read).transpose()?;
    if file.is_some() {
        // The server ends a pipeline's change at this limit, and says why.
        api.response_timeout += TIME_LIMIT;
    }
    import(&api, arguments, file.as_ref()).await
}

/// Imports the connector as it is, or as the pipeline of `file`.
async fn import(
    api: &Api,
    arguments: &Import,
    file: Option<&ImportedFile>,
) -> Result<Report, CommandError> {
    let connect = Api::foreign(&arguments.from)?;
    let path = format!("/connectors/{}", segment(&arguments.name));
    let connect_error = |error: CommandError| {
        error
            .after(&format!("Kafka Connect at {}: ", connect.url))
            .remedy("check --from and the connector's name; Kafka Connect 3.5 or later is required")
    };
    let read_offsets = async || {
        let answer = connect.get(&format!("{path}/offsets")).await;
        answer
            .and_then(|answer| decode_or_default::<Received<OffsetList>>(&answer))
            .map_err(connect_error)
    };

    let debezium_config = connect.get(&format!("{path}/config")).await.map_err(connect_error)?;
    let settings: ImportedSettings = decode_or_default(&debezium_config).map_err(connect_error)?;
    if let Some(target) = &arguments.write_pipeline {
        let config = translated(&debezium_config, &settings, arguments)?;
        return pipeline_file::write(target, &config, arguments);
    }

    let stored = read_offsets().await?;
    let offset = stored.body.offsets.body.first().map_or(&Value::Null, |entry| &entry.offset);

    let is_oracle = settings.class.trim() == ORACLE_CLASS;
    let (config, mut notes) = if let Some(file) = file {
        let config = translated(&debezium_config, &settings, arguments)?;
        (file.offset_holder(&config, !arguments.no_offset)?, Vec::new())
    } else if is_oracle {
        import_oracle::translated(&debezium_config, &stored.json, arguments)?
    } else {
        (translated(&debezium_config, &settings, arguments)?, Vec::new())
    };
    let renamed = if is_oracle { config.get("name").map(output::plain) } else { None };
    let name = file.map(ImportedFile::name).or(renamed.as_deref()).unwrap_or(&arguments.name);
    let config = Value::from(config);
    let highwater_path = format!("/connectors/{}", segment(name));

    check_new(api, name).await?;
    check_resumable(&settings, offset, arguments.no_offset)?;
    // A file's plan has the same checks, and names the line of each mistake.
    if file.is_none() {
        check_config(api, name, &config, arguments.no_offset).await?;
    }
    notes.extend(offset_notes(&settings, offset, arguments.no_offset));
    notes.extend(match file {
        Some(file) => file.plan(api).await?,
        None => topic_notes(&settings),
    });

    if arguments.dry_run {
        let mut text = format!("connector {name} can be imported; nothing was changed");
        text.extend(notes.iter().map(|note| format!("\n  {note}")));
        let offsets = &stored.body.offsets.json;
        let document =
            json!({ "connector": name, "done": "checked", "offsets": offsets, "notes": notes });
        return Ok(Report::new(document, text));
    }

    notes.iter().for_each(|note| output::note(note));
    let request = json!({ "name": name, "config": config, "initial_state": "STOPPED" });
    let created = api.call(Method::POST, "/connectors", Some(&request)).await?;

    // The offset is read again after the stop, because only then is it final.
    let copy = async {
        stop(&connect, &arguments.name).await.map_err(connect_error)?;
        let stored = read_offsets().await?;
        if is_oracle {
            let (config, _) = import_oracle::translated(&debezium_config, &stored.json, arguments)?;
            api.call(Method::PUT, &format!("{highwater_path}/config"), Some(&config.into()))
                .await?;
        } else if !arguments.no_offset && !stored.body.offsets.body.is_empty() {
            api.call(Method::PATCH, &format!("{highwater_path}/offsets"), Some(&stored.json))
                .await?;
        }
        Ok::<_, CommandError>(())
    };
    if let Err(error) = copy.await {
        // Nothing has run here, so Kafka Connect can continue.
        drop(api.call(Method::DELETE, &highwater_path, None).await);
        let resume_command =
            format!("curl -X PUT {}", shell_word(&format!("{}{path}/resume", connect.url)));
        let remedy = advice!(
            "{}. The connector was not imported; to continue on Kafka Connect: {resume_command}",
            error.remedy
        );
        return Err(error.remedy(remedy));
    }

    match file {
        Some(file) => file.apply(api, &notes).await,
        None => start(api, name, created).await,
    }
}

/// Starts the imported connector, and waits until it runs.
async fn start(api: &Api, name: &str, created: Value) -> Result<Report, CommandError> {
    let watch = resume(api, name, true).await?;
    let status = match watch.settled().await? {
        Some(status) => status,
        None => watch.status().await?,
    };
    match failure(name, &status, super::retry_commands(name)) {
        Some(error) => Err(error.after("imported, but ")),
        None => Ok(running(name, created, "imported; it is stopped in Kafka Connect", &status)),
    }
}

async fn check_new(api: &Api, name: &str) -> Result<(), CommandError> {
    if api.get(&format!("/connectors/{}", segment(name))).await.is_err() {
        return Ok(());
    }
    let what = format!("connector {name} already exists");
    Err(CommandError::unchanged(Exit::Refused, "CONNECTOR_EXISTS", what).remedy(format!(
        "to import it again, first run highwater connector delete {}",
        shell_word(name)
    )))
}

/// Validates the configuration, and checks the database's prerequisites.
async fn check_config(
    api: &Api,
    name: &str,
    config: &Value,
    no_offset: bool,
) -> Result<(), CommandError> {
    let findings = check(api, name, config, true).await.map_err(|error| {
        error.remedy("run this command again with --set KEY=VALUE or --unset KEY for these keys")
    })?;
    // Findings about the slot, the publication and the tables apply only to a first start. A connector that
    // resumes from Debezium's offset uses Debezium's slot and tables, so those findings are ignored.
    let is_relevant = |finding: &Value| {
        let first_start_checks = ["SLOT", "TABLE", "REPLICA", "KEY", "PUBLICATION"];
        no_offset
            || !first_start_checks
                .iter()
                .any(|it| output::plain(&finding["code"]).starts_with(&format!("PG_{it}")))
    };
    let findings: Vec<Value> = findings.into_iter().flatten().filter(is_relevant).collect();
    prerequisites(&findings, "run this command again")
}

/// Fails if Highwater could not resume from the Debezium connector's offset. Call it before
/// stopping the Debezium connector.
fn check_resumable(
    settings: &ImportedSettings,
    offset: &Value,
    no_offset: bool,
) -> Result<(), CommandError> {
    if no_offset {
        return Ok(());
    }

    let drops_slot = output::plain(&settings.drop_slot_on_stop).trim().eq_ignore_ascii_case("true");
    let wait = "wait until Kafka Connect has stored an offset after the snapshot (offset.flush.interval.ms); or add";
    let (what, remedy) = if drops_slot {
        (
            "Debezium would drop its slot when it stops (slot.drop.on.stop), and changes would be lost",
            "add",
        )
    } else if offset.is_null() {
        ("Kafka Connect has no offset for the connector", wait)
    } else if DebeziumSnapshot::of(offset).is_unfinished() {
        ("Debezium's snapshot is not finished", wait)
    } else {
        return Ok(());
    };

    Err(CommandError::unchanged(Exit::Refused, "OFFSET_CHANGE_REFUSED", what)
        .remedy(format!("{remedy} --no-offset to start with a new snapshot")))
}

/// Converts the Debezium connector's configuration into the configuration of the Highwater
/// connector.
fn translated(
    debezium_config: &Value,
    settings: &ImportedSettings,
    arguments: &Import,
) -> Result<Map<String, Value>, CommandError> {
    let mut config = debezium_config.as_object().cloned().unwrap_or_default();
    if settings.class.starts_with("io.debezium.") {
        config.insert("debezium.defaults".to_owned(), "true".into());
    }

    // Debezium's default plugin is decoderbufs.
    let plugin = settings.plugin.as_deref().unwrap_or("decoderbufs").trim();
    let slot = settings.slot.as_deref().unwrap_or("debezium");
    if settings.is_postgres() && !plugin.eq_ignore_ascii_case("pgoutput") {
        if !arguments.no_offset {
            let what = format!(
                "slot {slot} uses the plugin {plugin}, so it cannot be read and its offset cannot be carried over"
            );
            return Err(CommandError::unchanged(Exit::Refused, "PG_SLOT_PLUGIN", what).remedy(format!(
                "add --no-offset to start with a new slot and a snapshot. Consumers then get every row again, but not \
                 the deletes that Debezium has not delivered, so stop writes first if they matter. Afterwards drop slot {slot}"
            )));
        }
        config.insert("plugin.name".to_owned(), "pgoutput".into());
    }

    if arguments.no_offset && settings.is_postgres() {
        // A slot name has at most 63 bytes, and the suffix takes 10.
        config.insert("slot.name".to_owned(), format!("{slot:.53}_highwater").into());
    }

    config.extend(patched(&arguments.set, &arguments.unset)?);
    config.retain(|_, value| !value.is_null());
    Ok(config)
}

/// Returns messages that tell the user which parts of the Debezium connector's position are imported.
fn offset_notes(settings: &ImportedSettings, offset: &Value, no_offset: bool) -> Vec<String> {
    let mut notes = Vec::new();
    if no_offset {
        let note = "the offset is not copied, so this is a first start, with a snapshot unless snapshot.mode prevents one";
        notes.push(note.to_owned());
    } else {
        notes.push(format!(
            "the offset is copied once Kafka Connect has stopped the connector; now it is {offset}"
        ));
    }

    if no_offset && settings.is_postgres() {
        notes.push("the old slot keeps WAL until you drop it".to_owned());
    }

    if !DebeziumSnapshot::of(offset).incremental_snapshot_collections.is_null() {
        let note =
            "an incremental snapshot is in progress and is not carried over; request it again";
        notes.push(note.to_owned());
    }
    notes
}

/// Returns messages about the topics of a connector that is imported as it is.
fn topic_notes(settings: &ImportedSettings) -> Vec<String> {
    let mut notes = Vec::new();
    let converters = [
        ("key.converter", &settings.key_converter),
        ("value.converter", &settings.value_converter),
    ];
    let unset: Vec<_> =
        converters.iter().filter(|(_, class)| class.is_none()).map(|(key, _)| *key).collect();
    if !unset.is_empty() {
        notes.push(format!(
            "Kafka Connect does not reveal its worker's {}, so this server's are used; if they differ, add --set",
            unset.join(" and ")
        ));
    }

    let note = "topics and their records are not copied; to keep them, run the server with --kafka on the same cluster";
    notes.push(note.to_owned());
    notes
}

/// Stops the connector in Kafka Connect and waits until its task has ended, so that its stored
/// offset no longer changes.
async fn stop(connect: &Api, name: &str) -> Result<(), CommandError> {
    connect.call(Method::PUT, &format!("/connectors/{}/stop", segment(name)), None).await?;

    let deadline = Instant::now() + STOP_TIMEOUT;
    while Instant::now() < deadline {
        if read_status(connect, name).await?.has_stopped() {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }

    let what = format!("the connector did not stop within {} s", STOP_TIMEOUT.as_secs());
    Err(CommandError::new(Exit::Failed, "SERVER_SILENT", what)
        .kept("the connector's offset; Kafka Connect accepted the request and may still stop the connector"))
}
