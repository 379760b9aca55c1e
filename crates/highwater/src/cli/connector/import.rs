//! `highwater connector import`: takes over a Debezium connector from Kafka Connect, with its offset.

use std::time::{Duration, Instant};

use axum::http::Method;
use highwater_control::error::{CommandError, Exit};
use highwater_control::server::configs::{check, patched};
use highwater_control::server::findings::prerequisites;
use highwater_control::server::status::failure;
use highwater_control::server::watch::resume;
use serde_json::{Map, Value, json};

#[cfg(feature = "oracle")]
use super::import_oracle;
use super::outcome::running;
use crate::cli::api::{Api, segment};
use crate::cli::args::Import;
#[cfg(not(feature = "oracle"))]
use crate::cli::omitted::oracle as import_oracle;
use crate::output::{self, Report, shell_word};

/// The class of Debezium's Oracle connector.
const ORACLE_CLASS: &str = "io.debezium.connector.oracle.OracleConnector";

/// Maximum wait for Kafka Connect to stop a connector.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn run(api: &Api, arguments: &Import) -> Result<Report, CommandError> {
    let connect = Api::foreign(&arguments.from)?;
    let path = format!("/connectors/{}", segment(&arguments.name));
    let of_connect = |error: CommandError| {
        error
            .after(&format!("Kafka Connect at {}: ", connect.url))
            .remedy("check --from and the connector's name; Kafka Connect 3.5 or later is required")
    };
    let theirs = connect.get(&format!("{path}/config")).await.map_err(of_connect)?;
    let read_offsets = async || connect.get(&format!("{path}/offsets")).await.map_err(of_connect);
    let mut offsets = read_offsets().await?;
    let is_oracle = output::plain(&theirs["connector.class"]).trim() == ORACLE_CLASS;
    let (config, mut notes) = match is_oracle {
        true => import_oracle::translated(&theirs, &offsets, arguments)?,
        false => (translated(&theirs, arguments)?, Vec::new()),
    };
    let renamed = config.get("name").filter(|_| is_oracle).map(output::plain);
    let name = renamed.as_ref().unwrap_or(&arguments.name);
    let config = Value::from(config);
    let own_path = format!("/connectors/{}", segment(name));
    check_new(api, name).await?;
    check_resumable(&theirs, &offsets, arguments.no_offset)?;
    check_config(api, name, &config, arguments.no_offset).await?;
    notes.extend(self::notes(&theirs, &offsets, arguments.no_offset));
    if arguments.dry_run {
        let mut text = format!("connector {name} can be imported; nothing was changed");
        text.extend(notes.iter().map(|note| format!("\n  {note}")));
        let document = json!({ "connector": name, "done": "checked", "offsets": offsets["offsets"], "notes": notes });
        return Ok(Report::new(document, text));
    }

    notes.iter().for_each(|note| output::note(note));
    let request = json!({ "name": name, "config": config, "initial_state": "STOPPED" });
    let created = api.call(Method::POST, "/connectors", Some(&request)).await?;
    let copy = async {
        stop(&connect, &path).await.map_err(of_connect)?;
        offsets = read_offsets().await?;
        if is_oracle {
            let (config, _) = import_oracle::translated(&theirs, &offsets, arguments)?;
            api.call(Method::PUT, &format!("{own_path}/config"), Some(&config.into())).await?;
        } else if !arguments.no_offset && !output::items(&offsets["offsets"]).is_empty() {
            api.call(Method::PATCH, &format!("{own_path}/offsets"), Some(&offsets)).await?;
        }
        Ok::<_, CommandError>(())
    };
    if let Err(error) = copy.await {
        // Nothing has run here, so Kafka Connect can continue.
        drop(api.call(Method::DELETE, &own_path, None).await);
        let back = format!("curl -X PUT {}", shell_word(&format!("{}{path}/resume", connect.url)));
        let remedy = format!(
            "{}. The connector was not imported; to continue on Kafka Connect: {back}",
            error.remedy
        );
        return Err(error.remedy(remedy));
    }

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
    // The other findings are those of a first start, and concern Debezium's own slot and tables.
    let is_of_connection = |finding: &Value| {
        let others = ["SLOT", "TABLE", "REPLICA", "KEY", "PUBLICATION"];
        no_offset
            || !others
                .iter()
                .any(|it| output::plain(&finding["code"]).starts_with(&format!("PG_{it}")))
    };
    let findings: Vec<Value> = findings.into_iter().flatten().filter(is_of_connection).collect();
    prerequisites(&findings, "run this command again")
}

/// Fails if Highwater could not resume from the Debezium connector's offset. Call it before
/// stopping the Debezium connector.
fn check_resumable(theirs: &Value, offsets: &Value, no_offset: bool) -> Result<(), CommandError> {
    let offset = &offsets["offsets"][0]["offset"];
    let is_unfinished = !offset["snapshot"].is_null()
        && offset["snapshot"] != "INCREMENTAL"
        && offset["snapshot_completed"] != true
        && offset["last_snapshot_record"] != true;
    let wait = "wait until Kafka Connect has stored an offset after the snapshot (offset.flush.interval.ms); or add";
    let (what, remedy) = match offset {
        _ if no_offset => return Ok(()),
        _ if output::plain(&theirs["slot.drop.on.stop"]).trim().eq_ignore_ascii_case("true") => (
            "Debezium would drop its slot when it stops (slot.drop.on.stop), and changes would be lost",
            "add",
        ),
        Value::Null => ("Kafka Connect has no offset for the connector", wait),
        _ if is_unfinished => ("Debezium's snapshot is not finished", wait),
        _ => return Ok(()),
    };
    Err(CommandError::unchanged(Exit::Refused, "OFFSET_CHANGE_REFUSED", what)
        .remedy(format!("{remedy} --no-offset to start with a new snapshot")))
}

/// Converts the Debezium connector's configuration into the configuration of the Highwater
/// connector.
fn translated(theirs: &Value, arguments: &Import) -> Result<Map<String, Value>, CommandError> {
    let mut config = theirs.as_object().cloned().unwrap_or_default();
    let class = output::plain(&theirs["connector.class"]);
    if class.starts_with("io.debezium.") {
        config.insert("debezium.defaults".to_owned(), "true".into());
    }

    // Debezium's default plugin is decoderbufs.
    let plugin = theirs["plugin.name"].as_str().unwrap_or("decoderbufs").trim();
    if class.ends_with(".PostgresConnector") && !plugin.eq_ignore_ascii_case("pgoutput") {
        let slot = theirs["slot.name"].as_str().unwrap_or("debezium");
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

    if arguments.no_offset && class.ends_with(".PostgresConnector") {
        let slot = theirs["slot.name"].as_str().unwrap_or("debezium");
        config.insert("slot.name".to_owned(), format!("{slot:.53}_highwater").into());
    }

    config.extend(patched(&arguments.set, &arguments.unset)?);
    config.retain(|_, value| !value.is_null());
    Ok(config)
}

/// Returns messages that tell the user which parts of the Debezium connector are imported and which
/// are not.
fn notes(theirs: &Value, offsets: &Value, no_offset: bool) -> Vec<String> {
    let first = &offsets["offsets"][0]["offset"];
    let unnamed: Vec<_> = ["key.converter", "value.converter"]
        .into_iter()
        .filter(|key| theirs[key].is_null())
        .collect();
    let has_snapshot = !first["incremental_snapshot_collections"].is_null();
    [
        Some(match first {
            _ if no_offset => "the offset is not copied, so this is a first start, with a snapshot unless snapshot.mode prevents one".to_owned(),
            offset => format!("the offset is copied once Kafka Connect has stopped the connector; now it is {offset}"),
        }),
        (no_offset && output::plain(&theirs["connector.class"]).ends_with(".PostgresConnector")).then(|| "the old slot keeps WAL until you drop it".to_owned()),
        (!unnamed.is_empty()).then(|| {
            format!(
                "Kafka Connect does not reveal its worker's {}, so this server's are used; if they differ, add --set",
                unnamed.join(" and ")
            )
        }),
        has_snapshot.then(|| "an incremental snapshot is in progress and is not carried over; request it again".to_owned()),
        Some("topics and their records are not copied; to keep them, run the server with --kafka on the same cluster".to_owned()),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Stops the connector in Kafka Connect and waits until its task has ended, so that its stored
/// offset no longer changes.
async fn stop(connect: &Api, path: &str) -> Result<(), CommandError> {
    connect.call(Method::PUT, &format!("{path}/stop"), None).await?;
    let deadline = Instant::now() + STOP_TIMEOUT;
    while Instant::now() < deadline {
        let status = connect.get(&format!("{path}/status")).await?;
        if status["connector"]["state"] == "STOPPED" && output::items(&status["tasks"]).is_empty() {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let what = format!("the connector did not stop within {} s", STOP_TIMEOUT.as_secs());
    Err(CommandError::new(Exit::Failed, "SERVER_SILENT", what)
        .kept("the connector's offset; Kafka Connect accepted the request and may still stop the connector"))
}
