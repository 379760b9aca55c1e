//! Checks the server variables that change capture depends on. The suggested fix for a wrong value
//! depends on how the server is hosted.

use std::time::Duration;

use highwater_connector::remedy::{AS_ADMINISTRATOR, Action, Advice};
use highwater_connector::{ConnectorError, ErrorKind, Finding, Severity, advice};
use highwater_database::mysql::{Connection, Flavor};
use highwater_database::{Engine, Service, TakesEffect};

use super::{Report, warning};
use crate::catalog::Variables;
use crate::error::{Result, code};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Hosting {
    /// A self-managed server.
    Own(Flavor),
    Managed(Service),
}

/// Returns the managed service that hosts the server, if any.
pub(crate) async fn service(
    session: &mut Connection,
    variables: &Variables,
    host: &str,
) -> Result<Option<Service>> {
    let pairs = variables.0.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    if let Some(service) = Service::of_mysql(pairs, host) {
        return Ok(Some(service));
    }

    let rows = session.optional(Service::MYSQL_ACCOUNTS).await?.unwrap_or_default();
    let users: Vec<_> = rows.iter().map(|row| row.text(0).to_owned()).collect();
    Ok(Service::of_mysql_accounts(&users))
}

impl Hosting {
    const fn is_amazon(self) -> bool {
        matches!(self, Self::Managed(service) if service.is_amazon())
    }
}

/// Server properties that the preflight checks need in addition to the server variables, such as
/// the hosting provider.
#[derive(Clone, Debug)]
pub(super) struct HostingFacts {
    hosting: Hosting,
    is_replica: bool,
    /// The `binlog retention hours` setting of Amazon RDS, or `None` if it cannot be read. A NULL
    /// setting is stored as 0.
    retention_hours: Option<u64>,
}

impl HostingFacts {
    pub(super) async fn read(
        session: &mut Connection,
        variables: &Variables,
        host: &str,
    ) -> Result<Self> {
        let hosting = service(session, variables, host).await?;
        let hosting = hosting.map_or(Hosting::Own(session.flavor), Hosting::Managed);
        let replication = match session.flavor {
            Flavor::MySql => "SHOW REPLICA STATUS",
            Flavor::MariaDb => "SHOW STATUS WHERE Variable_name = 'Slave_running' AND Value = 'ON'",
        };
        let is_replica = session.optional(replication).await?.is_some_and(|rows| !rows.is_empty());
        let mut retention_hours = None;
        if hosting.is_amazon() {
            let rows =
                session.optional("CALL mysql.rds_show_configuration").await?.unwrap_or_default();
            retention_hours = rows
                .iter()
                .find(|row| row.text(0) == "binlog retention hours")
                .map(|row| row.number(1));
        }
        Ok(Self { hosting, is_replica, retention_hours })
    }

    /// Returns instructions for setting a server variable, and the SQL statement if it can be set
    /// with one.
    fn fix(&self, name: &str, value: &str, is_dynamic: bool) -> (Advice, Option<String>) {
        let (scope, option_file_step) = match self.hosting {
            Hosting::Managed(service) => {
                // Aurora applies the settings of its binary log only at a reboot.
                let is_immediate = is_dynamic && service != Service::Aurora;
                let effect =
                    if is_immediate { TakesEffect::AtOnce } else { TakesEffect::AtRestart };
                return (service.set(Engine::MySql, name, value, effect).into(), None);
            }
            Hosting::Own(_) if !is_dynamic => {
                return (
                    advice!(
                        "add {name}={value} to the server's option file, and restart the server"
                    ),
                    None,
                );
            }
            Hosting::Own(Flavor::MySql) => ("PERSIST", String::new()),
            Hosting::Own(Flavor::MariaDb) => {
                ("GLOBAL", format!("; add {name}={value} to the server's option file"))
            }
        };
        let statement = format!("SET {scope} {name} = {value}");
        (advice!("{AS_ADMINISTRATOR} <sql>{statement}</sql>{option_file_step}"), Some(statement))
    }
}

pub(super) fn check(facts: &HostingFacts, server_id: Option<u32>, report: &mut Report) {
    let Report { variables, errors, .. } = report;
    let mut error = |what: String, (remedy, sql): (Advice, Option<String>)| {
        let error = ConnectorError::stop(code::SETTING, ErrorKind::Source, what, remedy);
        errors.push(if sql.is_some() { error.fixed_by(sql) } else { error });
    };

    // Versions 8 and 9 are MySQL's, and 10 and later MariaDB's.
    let mut release = variables.get("version").split('.').map(|part| part.parse().unwrap_or(0));
    if !matches!(
        (release.next(), release.next()),
        (Some(8 | 9 | 11..), _) | (Some(10), Some(5_u32..))
    ) {
        let what = format!("the server's version is {}", variables.get("version"));
        error(what, ("upgrade to MySQL 8.0 or MariaDB 10.5, or later".into(), None));
    }

    if variables.get("log_bin") != "ON" {
        let fix = match facts.hosting {
            Hosting::Managed(Service::Rds) => {
                ("turn on automated backups for the instance".into(), None)
            }
            Hosting::Managed(Service::Aurora) => (
                facts
                    .fix("binlog_format", "ROW", false)
                    .0
                    .then("; connect to the writer's endpoint"),
                None,
            ),
            Hosting::Managed(Service::CloudSql) => {
                ("turn on point-in-time recovery, or binary logging on a replica".into(), None)
            }
            Hosting::Managed(_) | Hosting::Own(_) => facts.fix("log_bin", "binlog", false),
        };
        error("the binary log is off (log_bin)".to_owned(), fix);
    }

    if variables.get("binlog_format") != "ROW" {
        let (remedy, sql) = facts.fix("binlog_format", "ROW", true);
        error(
            format!("binlog_format is {}, not ROW", variables.get("binlog_format")),
            (remedy.then("; reconnect the applications"), sql),
        );
    }

    if facts.is_replica
        && ![variables.get("log_slave_updates"), variables.get("log_replica_updates")]
            .contains(&"ON")
    {
        let name = if variables.get("log_replica_updates").is_empty() {
            "log_slave_updates"
        } else {
            "log_replica_updates"
        };
        error(
            "the server is a replica that does not log what it replicates".to_owned(),
            facts.fix(name, "ON", false),
        );
    }

    if server_id.is_some_and(|id| id.to_string() == variables.get("server_id")) {
        let what = format!(
            "database.server.id is {}, which is the server's own id",
            variables.get("server_id")
        );
        errors.push(ConnectorError::stop(
            code::SERVER_ID,
            ErrorKind::Configuration,
            what,
            Advice::from(Action::set("database.server.id", 0)),
        ));
    }
    advise(facts, report);
}

/// Adds warnings and notes about the settings that do not prevent a start, and records the log retention.
fn advise(
    facts: &HostingFacts,
    Report { variables, findings, log_retention_seconds, .. }: &mut Report,
) {
    let mut advice = |severity, name: &str, wanted: &str, reason: &str| {
        let found = variables.get(name);
        let (remedy, sql) = facts.fix(name, wanted, true);
        if !found.is_empty() && found != wanted {
            let finding = Finding::new(
                severity,
                code::SETTING,
                format!("{name} is {found}, not {wanted}"),
                reason,
                remedy,
            );
            // A minimal image leaves copies with wrong rows, so nobody may acknowledge it.
            let finding = if name == "binlog_row_image" { finding } else { finding.about(name) };
            findings.push(Finding { sql: sql.map(|sql| (sql + ";").into()), ..finding });
        }
    };
    let warn = Severity::Warning;
    let note = Severity::Note;
    advice(
        warn,
        "binlog_row_metadata",
        "FULL",
        "rows that are logged between two quick changes of a table's columns cannot be decoded, and the table is then read again",
    );
    advice(
        warn,
        "binlog_row_image",
        "FULL",
        "changes lack the columns that a statement did not set, and a partial JSON update stops the pipeline",
    );
    advice(
        note,
        "sync_binlog",
        "1",
        "if the server's machine fails, committed changes can be missing from the binary log",
    );

    let seconds = |name: &str, unit: f64| {
        variables
            .get(name)
            .parse::<f64>()
            .ok()
            .filter(|count| *count > 0.0)
            .map(|count| count * unit)
    };
    let retention =
        seconds("binlog_expire_logs_seconds", 1.0).or(seconds("expire_logs_days", 86_400.0));
    *log_retention_seconds = match facts.hosting.is_amazon() {
        true => facts.retention_hours.filter(|hours| *hours > 0).map(|it| it.saturating_mul(3600)),
        false => {
            retention.and_then(|it| Duration::try_from_secs_f64(it).ok()).map(|it| it.as_secs())
        }
    };
    let purge_risk = "if the pipeline stops for longer than the server keeps its binary logs, it needs a new snapshot";
    if !facts.hosting.is_amazon() {
        // Elsewhere 0 means no limit. Azure then purges a file as soon as nobody reads it.
        if retention
            .map_or(facts.hosting == Hosting::Managed(Service::Azure), |seconds| seconds < 86_400.0)
        {
            advice(warn, "binlog_expire_logs_seconds", "604800", purge_risk);
        }
    } else if facts.retention_hours.is_none_or(|hours| hours < 24) {
        let what = match facts.retention_hours {
            Some(hours) => format!(
                "binlog retention hours is {}",
                if hours == 0 { "NULL".to_owned() } else { hours.to_string() }
            ),
            None => "binlog retention hours cannot be read by this user, and is NULL by default"
                .to_owned(),
        };
        let statement = "CALL mysql.rds_set_configuration('binlog retention hours', 168)";
        let mut remedy = advice!("{AS_ADMINISTRATOR} {statement}");
        if facts.retention_hours.is_none() {
            remedy += "; then grant this user EXECUTE ON PROCEDURE mysql.rds_show_configuration";
        }
        let finding =
            warning(code::SETTING, what, purge_risk, remedy).about("binlog retention hours");
        findings.push(Finding { sql: Some(format!("{statement};").into()), ..finding });
    }

    if !matches!(variables.get("gtid_mode"), "" | "ON") {
        let what = format!("gtid_mode is {}, not ON", variables.get("gtid_mode"));
        let reason = "the pipeline cannot continue on a replica after a failover";
        let remedy =
            facts.fix("gtid_mode", "ON", false).0.then("; it needs enforce_gtid_consistency=ON");
        findings.push(Finding::new(note, code::SETTING, what, reason, remedy));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(hosting: Hosting, retention_hours: Option<u64>, changed: &[(&str, &str)]) -> Report {
        let good = [
            ("version", "8.0.39"),
            ("log_bin", "ON"),
            ("binlog_format", "ROW"),
            ("binlog_row_metadata", "FULL"),
        ];
        let pairs = good
            .iter()
            .chain(changed)
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let mut report = Report {
            cascading: std::collections::BTreeSet::new(),
            variables: Variables(pairs.collect()),
            log_retention_seconds: None,
            errors: Vec::new(),
            findings: Vec::new(),
        };
        check(&HostingFacts { hosting, is_replica: false, retention_hours }, None, &mut report);
        report
    }

    fn remedies(
        hosting: Hosting,
        retention_hours: Option<u64>,
        changed: &[(&str, &str)],
    ) -> String {
        let report = checked(hosting, retention_hours, changed);
        report
            .errors
            .iter()
            .map(|error| &*error.remedy)
            .chain(report.findings.iter().map(|finding| &*finding.remedy))
            .collect()
    }

    #[test]
    fn amazons_servers_get_fixes_that_they_allow() {
        assert_eq!(remedies(Hosting::Managed(Service::Rds), Some(24), &[]), "");
        assert!(
            remedies(Hosting::Managed(Service::Rds), None, &[]).contains("rds_show_configuration")
        );
        assert!(
            remedies(Hosting::Managed(Service::Rds), Some(0), &[])
                .contains("rds_set_configuration")
        );
        assert!(
            remedies(Hosting::Managed(Service::Rds), Some(24), &[("log_bin", "OFF")])
                .contains("automated backups")
        );
        let aurora =
            remedies(Hosting::Managed(Service::Aurora), Some(24), &[("binlog_format", "MIXED")]);
        assert!(
            aurora.contains("cluster's parameter group") && !aurora.contains("SET "),
            "{aurora}"
        );
    }

    #[test]
    fn a_minimal_row_image_has_no_subject_to_acknowledge() {
        let minimal = [("binlog_row_metadata", "MINIMAL"), ("binlog_row_image", "MINIMAL")];
        let warnings = checked(Hosting::Managed(Service::Rds), Some(24), &minimal).warnings();
        let subjects: Vec<_> = warnings.iter().map(|it| it.subjects.join(",")).collect();
        assert_eq!(subjects, ["binlog_row_metadata", ""]);
    }

    #[test]
    fn a_retention_of_zero_is_short_only_on_azure() {
        let zero = [("binlog_expire_logs_seconds", "0")];
        assert_eq!(remedies(Hosting::Own(Flavor::MySql), None, &zero), "");
        let expected = "set the server parameter binlog_expire_logs_seconds to 604800";
        assert_eq!(remedies(Hosting::Managed(Service::Azure), None, &zero), expected);
        assert_eq!(
            remedies(
                Hosting::Managed(Service::Azure),
                None,
                &[("binlog_expire_logs_seconds", "86400")]
            ),
            ""
        );
        let google =
            remedies(Hosting::Managed(Service::CloudSql), None, &[("binlog_row_image", "MINIMAL")]);
        assert_eq!(google, "set the instance's database flag binlog_row_image to FULL");
    }

    #[test]
    fn old_servers_are_rejected() {
        let is_rejected = |version| {
            remedies(Hosting::Own(Flavor::MySql), None, &[("version", version)]).contains("upgrade")
        };
        let versions = ["5.7.44-log", "10.4.1-MariaDB", "10.11.2-MariaDB", "9.6.0", "26.7.0"];
        assert_eq!(versions.map(is_rejected), [true, true, false, false, false]);
    }
}
