//! `highwater doctor`: queries the server, or runs local checks if the server is unreachable.

use highwater_api::health::DoctorReport;
use highwater_api::overview::ServerOverview;
use highwater_broker::BrokerError;
use highwater_connector::{Finding, Severity};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{decode, fetch};
use highwater_storage::{Occupancy, RealFileSystem};
use serde_json::Value;

use super::api::{Api, UNREACHABLE};
use super::args::{Cli, DoctorFlags};
use super::status;
use crate::host::{OpenFiles, checks};
use crate::output::{self, Output};
use crate::server::{HTTP_ADDRESS, report};
use crate::settings::{self, ServerFlags, Settings};

pub(crate) async fn run(cli: &Cli, flags: &DoctorFlags) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    let report = match api.get("/highwater/v1/doctor").await {
        Ok(report) if cli.output == Output::Text => with_file_subjects(&api, report).await,
        Ok(report) => report,
        Err(failure) if failure.code == UNREACHABLE => report(check_locally(&cli.url, flags)),
        Err(failure) => return Err(failure),
    };
    print(cli.output, &report)
}

/// Calls the parts of a pipeline file "source" and "destination", as `highwater status` does. The
/// server cannot do that, because programs match its subjects.
async fn with_file_subjects(api: &Api, mut report: Value) -> Value {
    if let Some(findings) = report.get_mut("findings").and_then(Value::as_array_mut)
        && !findings.is_empty()
        && let Ok(overview) = fetch::<ServerOverview>(api, status::PATH).await
    {
        for connector in &overview.connectors {
            let subject = format!("connector {}", connector.name);
            let noun = status::connector_noun(connector);
            for finding in findings.iter_mut().filter(|it| it["subject"] == subject) {
                finding["subject"] = format!("{noun} {}", connector.name).into();
            }
        }
    }
    report
}

/// Prints a report. Returns an error if the report contains errors.
pub(crate) fn print(output: Output, document: &Value) -> Result<(), CommandError> {
    let report: DoctorReport = decode(document)?;
    output::result(output, document, &text(&report))?;

    let what = match report.errors {
        0 => return Ok(()),
        1 => "the checks found 1 error".to_owned(),
        errors => format!("the checks found {errors} errors"),
    };
    Err(CommandError::new(Exit::Failed, "DOCTOR_FOUND_ERRORS", what)
        .kept("everything: highwater doctor changes nothing")
        .remedy("follow the \"do\" line of each error, then run highwater doctor again"))
}

/// Runs the checks that need no server.
fn check_locally(url: &str, flags: &DoctorFlags) -> Vec<Finding> {
    let flags = ServerFlags {
        config: flags.config.clone(),
        data_dir: flags.data_dir.clone(),
        ..ServerFlags::default()
    };
    let settings = match settings::load(&flags) {
        Ok(settings) => settings,
        Err(failure) => {
            let reason = "the server cannot start with these settings";
            let finding = Finding::new(
                Severity::Error,
                "SETTINGS_INVALID",
                failure.what,
                reason,
                failure.remedy,
            );
            return vec![finding.about("settings")];
        }
    };

    // With an external Kafka cluster, there is no data folder or Kafka listener to check.
    if settings.kafka_cluster.is_some() {
        let mut findings = vec![unreachable(url, &settings, false)];
        let error_code = |_| HTTP_ADDRESS;
        findings.extend(checks::check_address("--http-listen", settings.http_listen, error_code));
        findings.extend(OpenFiles::claim().low_limit_finding());
        return findings;
    }

    let occupancy = highwater_storage::look(&RealFileSystem, &settings.data_dir);
    let mut findings = vec![unreachable(url, &settings, matches!(occupancy, Ok(Occupancy::InUse)))];
    match occupancy {
        Ok(Occupancy::Missing) => {}
        Ok(Occupancy::InUse) => findings.extend(checks::check_data_dir(&settings.data_dir)),
        Ok(Occupancy::Free) => {
            findings.extend(checks::check_data_dir(&settings.data_dir));
            findings.extend(check_addresses(&settings));
        }
        Err(error) => findings.push(
            Finding::new(
                Severity::Error,
                error.code(),
                error.to_string(),
                "the server cannot start with this data folder",
                "fix the reported problem, or choose another folder with --data-dir",
            )
            .about(format!("data folder {}", settings.data_dir.display())),
        ),
    }

    // Raise the open-file limit to the system's maximum first, as the server does.
    findings.extend(OpenFiles::claim().low_limit_finding());
    findings
}

/// Checks the configured listen addresses, and returns a finding for each problem that would
/// prevent the server from starting.
fn check_addresses(settings: &Settings) -> Vec<Finding> {
    let kafka = settings.kafka_listen;
    let http = settings.http_listen;
    let kafka_error_code = |error| BrokerError::listening(kafka, error).code();
    let http_error_code = |_| HTTP_ADDRESS;
    [
        checks::check_address("--kafka-listen", kafka, kafka_error_code),
        checks::check_address("--http-listen", http, http_error_code),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn unreachable(url: &str, settings: &Settings, in_use: bool) -> Finding {
    let dir = settings.data_dir.display();
    let (what, remedy) = if in_use {
        (
            format!(
                "cannot reach a server at {url}, but a running server has locked the data folder {dir}"
            ),
            "pass the server's address with --url; the server prints the address at startup"
                .to_owned(),
        )
    } else {
        let remedy = match &settings.kafka_cluster {
            Some(cluster) => format!("highwater server --kafka {cluster}"),
            None => format!("highwater server --data-dir {dir}"),
        };
        (format!("cannot reach a server at {url}"), remedy)
    };
    let reason =
        "no changes are captured while the server is down; the sources retain unread changes";
    Finding::new(Severity::Error, UNREACHABLE, what, reason, remedy).about("server")
}

/// Formats the report as text.
fn text(report: &DoctorReport) -> String {
    let DoctorReport { errors, warnings, notes, findings, .. } = report;
    if findings.is_empty() {
        return "no problems found".to_owned();
    }

    let mut parts: Vec<String> = findings.iter().map(paragraph).collect();
    parts.push(format!("errors {errors}, warnings {warnings}, notes {notes}"));
    parts.join("\n\n")
}

pub(crate) fn paragraph(finding: &Value) -> String {
    let part = |name: &str| output::plain(&finding[name]).replace("\n  ", "\n        ");
    let head = format!("{} {}: {}", part("severity"), part("code"), part("subject"));
    let facts =
        output::facts(&[("  what", part("what")), ("  why", part("reason")), ("  do", part("do"))]);
    format!("{head}\n{facts}")
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use super::*;

    fn found(flags: &DoctorFlags) -> Vec<Cow<'static, str>> {
        check_locally("http://127.0.0.1:1", flags)
            .iter()
            .map(|finding| finding.code.clone())
            .collect()
    }

    #[test]
    fn offline_doctor_checks_settings_and_data_folder() {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("highwater.toml");
        let flags =
            DoctorFlags { config: Some(config.clone()), data_dir: Some(folder.path().to_owned()) };
        std::fs::write(&config, "data_dri = 'd'").unwrap();
        assert_eq!(found(&flags), ["SETTINGS_INVALID"]);
        std::fs::write(&config, "").unwrap();
        assert!(found(&flags).contains(&UNREACHABLE.into()));
        std::fs::write(folder.path().join("meta.properties"), "version=1\n").unwrap();
        assert!(found(&flags).contains(&"LOG_OTHER_VERSION".into()), "{:?}", found(&flags));
    }

    #[test]
    fn addresses_in_use_report_the_startup_error_codes() {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("highwater.toml");
        let taken = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let [kafka, http] = taken.each_ref().map(|taken| taken.local_addr().unwrap());
        std::fs::write(&config, format!("kafka.listen = '{kafka}'\nhttp.listen = '{http}'"))
            .unwrap();
        let dir = folder.path().join("data");
        std::fs::create_dir(&dir).unwrap();
        let meta = "highwater.format=1\ncluster.id=x\n";
        std::fs::write(dir.join("meta.properties"), meta).unwrap();
        let flags = DoctorFlags { config: Some(config), data_dir: Some(dir) };
        let found = found(&flags);
        assert!(
            found.contains(&"KAFKA_ADDRESS_TAKEN".into()) && found.contains(&HTTP_ADDRESS.into()),
            "{found:?}"
        );
    }

    #[test]
    fn the_text_has_a_paragraph_for_each_finding() {
        let finding = Finding::new(Severity::Warning, "X_1", "w", "r", "d").about("connector shop");
        let shown = |findings| text(&decode(&report(findings)).unwrap());
        assert_eq!(
            shown(vec![finding]),
            "warning X_1: connector shop\n  what  w\n  why   r\n  do    d\n\n\
             errors 0, warnings 1, notes 0"
        );
        assert_eq!(shown(Vec::new()), "no problems found");
    }

    #[test]
    fn an_answer_without_a_report_is_not_good_health() {
        assert!(print(Output::Json, &Value::Null).is_err());
    }
}
