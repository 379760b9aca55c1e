//! `highwater doctor`: queries the server, or runs local checks if the server is unreachable.

use highwater_broker::BrokerError;
use highwater_connector::{Finding, Severity};
use highwater_log::{Occupancy, RealFileSystem};
use serde_json::Value;

use super::api::{Api, UNREACHABLE};
use super::args::{Cli, DoctorFlags};
use crate::error::{CliError, Exit};
use crate::host::{OpenFiles, checks};
use crate::output::{self, Output};
use crate::server::{HTTP_ADDRESS, report};
use crate::settings::{self, ServerFlags, Settings};

pub(crate) async fn run(cli: &Cli, flags: &DoctorFlags) -> Result<(), CliError> {
    let asked = Api::of(cli)?.get("/highwater/v1/doctor").await;
    let report = match asked {
        Ok(report) => report,
        Err(failure) if failure.code == UNREACHABLE => report(offline(&cli.url, flags)),
        Err(failure) => return Err(failure),
    };
    print(cli.output, &report)
}

/// Prints a report. Returns an error if the report contains errors.
pub(crate) fn print(output: Output, report: &Value) -> Result<(), CliError> {
    output::result(output, report, &text(report))?;
    let errors = report["errors"].as_u64().unwrap_or(0);
    if errors == 0 {
        return Ok(());
    }
    let what = match errors {
        1 => "the checks found 1 error".to_owned(),
        _ => format!("the checks found {errors} errors"),
    };
    Err(CliError::new(Exit::Failed, "DOCTOR_FOUND_ERRORS", what)
        .kept("everything: highwater doctor changes nothing")
        .remedy("follow the \"do\" line of each error, then run highwater doctor again"))
}

/// Runs the checks that need no server.
fn offline(url: &str, flags: &DoctorFlags) -> Vec<Finding> {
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
    if settings.apache.is_some() {
        let mut findings = vec![unreachable(url, &settings, false)];
        let taken = |_| HTTP_ADDRESS;
        findings.extend(checks::of_address("--http-listen", settings.http_listen, taken));
        findings.extend(OpenFiles::claim().few());
        return findings;
    }
    let looked = highwater_log::look(&RealFileSystem, &settings.data_dir);
    let mut findings = vec![unreachable(url, &settings, matches!(looked, Ok(Occupancy::InUse)))];
    match looked {
        Ok(Occupancy::Missing) => {}
        Ok(Occupancy::InUse) => findings.extend(checks::of_folder(&settings.data_dir)),
        Ok(Occupancy::Free) => {
            findings.extend(checks::of_folder(&settings.data_dir));
            findings.extend(addresses(&settings));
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
    findings.extend(OpenFiles::claim().few());
    findings
}

/// Checks the configured listen addresses, and returns a finding for each problem that would
/// prevent the server from starting.
fn addresses(settings: &Settings) -> Vec<Finding> {
    let (kafka, http) = (settings.kafka_listen, settings.http_listen);
    let of_kafka = |error| BrokerError::listening(kafka, error).code();
    let of_http = |_| HTTP_ADDRESS;
    [
        checks::of_address("--kafka-listen", kafka, of_kafka),
        checks::of_address("--http-listen", http, of_http),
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
        let remedy = match &settings.apache {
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
fn text(report: &Value) -> String {
    let findings = output::items(&report["findings"]);
    let mut parts: Vec<String> = findings.iter().map(paragraph).collect();
    let count = |name: &str| output::plain(&report[name]);
    parts.push(match findings {
        [] => "no problems found".to_owned(),
        _ => format!(
            "errors {}, warnings {}, notes {}",
            count("errors"),
            count("warnings"),
            count("notes")
        ),
    });
    parts.join("\n\n")
}

/// Fails if any of the doctor's `findings` is an error. The message lists those findings, followed
/// by the SQL that fixes them.
pub(crate) fn prerequisites(findings: &[Value], next: &str) -> Result<(), CliError> {
    prerequisites_of("source", findings, next)
}

/// Fails as [`prerequisites`] does. `role` is `source` or `target`.
pub(crate) fn prerequisites_of(role: &str, findings: &[Value], next: &str) -> Result<(), CliError> {
    let errors: Vec<&Value> = findings.iter().filter(|it| it["severity"] == "error").collect();
    let Some(first) = errors.first() else { return Ok(()) };
    let mut what = match errors.len() {
        1 => format!("the {role} is not ready"),
        count => format!("the {role} is not ready, for {count} reasons"),
    };
    for (number, finding) in (1..).zip(&errors) {
        let [code, problem] = ["code", "what"].map(|key| output::plain(&finding[key]));
        what += &format!("\n  {number}. {code}: {problem}");
        what.extend(
            Some(remedy_before_start(finding))
                .filter(|it| !it.is_empty())
                .map(|it| format!("\n     fix: {it}")),
        );
    }
    let sql = errors.iter().filter_map(|finding| finding["sql"].as_str()).flat_map(str::lines);
    let sql: String = sql.map(|line| format!("\n    {line}")).collect();
    let remedy = match sql.as_str() {
        "" => format!("fix the problems, then {next}"),
        sql => format!(
            "run this SQL in the database as an administrator, fix any other problems, then {next}\n{sql}"
        ),
    };
    let error = CliError::unchanged(Exit::Failed, &output::plain(&first["code"]), what);
    Err(error.remedy(remedy).about_keys(errors.into_iter().flat_map(keys)))
}

/// Returns the configuration keys that a validation's finding concerns.
pub(crate) fn keys(finding: &Value) -> impl Iterator<Item = &str> {
    output::items(&finding["keys"]).iter().filter_map(Value::as_str)
}

/// Returns a finding's remedy without its SQL, and without the steps that need a connector.
fn remedy_before_start(finding: &Value) -> String {
    let remedy = output::plain(&finding["do"]);
    let steps = remedy.split("; ").filter(|step| !step.contains("highwater connector"));
    // The SQL is shown separately.
    let is_sql = |step: &&str| {
        finding["sql"]
            .as_str()
            .is_some_and(|sql| sql.contains(step.trim_start_matches("as an administrator: ")))
    };
    let steps: Vec<&str> = steps.filter(|step| !step.contains("the task")).collect();
    if steps.iter().all(is_sql) { String::new() } else { steps.join("; ") }
}

/// Returns a finding about a connector that does not exist yet, with the remedy that applies then.
pub(crate) fn before_start(finding: &Value) -> Value {
    let mut adapted = finding.clone();
    adapted["do"] = remedy_before_start(finding).into();
    adapted
}

pub(crate) fn paragraph(finding: &Value) -> String {
    let part = |name: &str| output::plain(&finding[name]);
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
        offline("http://127.0.0.1:1", flags).iter().map(|finding| finding.code.clone()).collect()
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
    fn unmet_prerequisites_have_the_role_and_the_keys_of_their_errors() {
        let finding =
            |severity: &str, key: &str| serde_json::json!({ "severity": severity, "keys": [key] });
        let findings = [finding("warning", "a"), finding("error", "b")];
        let error = prerequisites_of("target", &findings, "retry").unwrap_err();
        assert!(error.what.starts_with("the target is not ready"), "{error:?}");
        assert!(error.is_about("b") && !error.is_about("a"));
    }

    #[test]
    fn the_text_has_a_paragraph_for_each_finding() {
        let finding = Finding::new(Severity::Warning, "X_1", "w", "r", "d").about("connector shop");
        assert_eq!(
            text(&report(vec![finding])),
            "warning X_1: connector shop\n  what  w\n  why   r\n  do    d\n\n\
             errors 0, warnings 1, notes 0"
        );
        assert_eq!(text(&report(Vec::new())), "no problems found");
    }
}
