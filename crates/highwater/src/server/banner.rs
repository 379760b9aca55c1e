//! The startup banner: the server's addresses, the log's recovery status and commands to try.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use highwater_storage::Opening;

use crate::output;

/// The address that commands use without `--url`.
const DEFAULT_HTTP: &str = "127.0.0.1:8083";

/// The addresses and listener settings that the banner shows.
pub(crate) struct BannerInfo {
    pub(crate) log: LogLocation,
    /// The HTTP address, as HOST:PORT.
    pub(crate) http: String,
    /// Whether HTTP has TLS.
    pub(crate) secure: bool,
    /// Whether HTTP requests must authenticate.
    pub(crate) login: bool,
    pub(crate) console: bool,
}

impl BannerInfo {
    pub(crate) fn url(&self) -> String {
        format!("{}://{}", if self.secure { "https" } else { "http" }, self.http)
    }
}

/// The location of the log.
pub(crate) enum LogLocation {
    /// The embedded log. `found` describes its state at startup.
    Embedded { data_dir: PathBuf, kafka: SocketAddr, found: String },
    /// An external Kafka cluster, with its description.
    Cluster(String),
}

/// Returns the banner as plain text, suitable for a terminal or a file.
pub(crate) fn text(BannerInfo { log, http, secure, login, console }: &BannerInfo) -> String {
    let scheme = if *secure { "https" } else { "http" };
    let mut facts = match log {
        LogLocation::Cluster(described) => vec![("log", described.clone())],
        LogLocation::Embedded { data_dir, kafka, found } => vec![
            ("data folder", absolute_path(data_dir)),
            ("log", found.clone()),
            ("Kafka clients", kafka.to_string()),
        ],
    };
    facts.extend(console.then(|| ("console", format!("{scheme}://{http}/console/"))));
    facts.extend([
        ("REST and streams", format!("{scheme}://{http}")),
        ("health", format!("{scheme}://{http}/highwater/v1/health/ready")),
        ("metrics", format!("{scheme}://{http}/metrics")),
    ]);
    format!(
        "highwater {} is up\n{}\n\nPress Ctrl-C to stop the server. Try next, in another terminal:\n{}{}",
        env!("CARGO_PKG_VERSION"),
        output::facts(&facts),
        commands(scheme, http),
        login_hint(*secure, *login)
    )
}

/// Returns the absolute path of the data folder.
fn absolute_path(data_dir: &Path) -> String {
    data_dir.canonicalize().unwrap_or_else(|_| data_dir.to_owned()).display().to_string()
}

/// Describes the log's state at startup: new, closed cleanly or recovered.
pub(crate) fn describe_opening(opening: &Opening) -> String {
    let state = match (opening.partitions(), opening.unclean()) {
        (0, _) => return "new".to_owned(),
        (all, 0) => format!("{all} partitions, closed cleanly at the last shutdown"),
        (all, unclean) => {
            format!("recovered: the last shutdown was not clean for {unclean} of {all} partitions")
        }
    };
    match describe_recovery(opening.unclean(), opening.cut().len(), opening.offline()) {
        Some(recovery) => format!("{state}; {recovery}"),
        None => state,
    }
}

/// Describes whether recovery preserved all records. Returns `None` after a clean shutdown without
/// damage.
fn describe_recovery(unclean: usize, cut: usize, offline: usize) -> Option<String> {
    match (unclean, cut, offline) {
        (0, 0, 0) => None,
        (_, 0, 0) => Some("all acknowledged records are intact".to_owned()),
        (_, cut, 0) => Some(format!(
            "{cut} were truncated, and the complete batches that were removed are saved separately: see \
             highwater doctor"
        )),
        (_, 0, offline) => Some(format!("{offline} cannot be opened: see highwater doctor")),
        (_, cut, offline) => Some(format!(
            "{offline} cannot be opened, {cut} were truncated before complete batches: see highwater doctor"
        )),
    }
}

/// Returns example commands that can be pasted as they are.
fn commands(scheme: &str, http: &str) -> String {
    let is_default_url = scheme == "http" && http == DEFAULT_HTTP;
    let url_flag = if is_default_url { String::new() } else { format!(" --url {scheme}://{http}") };
    let lines = [
        ("capture postgres://USER@HOST/DATABASE", "capture a database"),
        ("status", "show the connectors, streams and disk use"),
        ("doctor", "check for problems"),
    ];
    let lines = lines.map(|(command, what)| (format!("highwater {command}{url_flag}"), what));
    let width = lines.iter().map(|(command, _)| command.len()).max().unwrap_or(0);
    lines.map(|(command, what)| format!("  {command:<width$}   {what}")).join("\n")
}

/// Returns a hint about the TLS and login flags that the example commands need, if any.
fn login_hint(secure: bool, login: bool) -> String {
    let trust =
        secure.then_some("--ca-file FILE if this machine does not trust the server's certificate");
    let who = login.then_some("--token-file FILE or --login NAME to authenticate");
    let needs: Vec<_> = trust.into_iter().chain(who).collect();
    if needs.is_empty() {
        return String::new();
    }
    format!(
        "\nAdd {}; highwater --help lists the equivalent environment variables.",
        needs.join(", and ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_summary_reports_intact_or_damaged_partitions() {
        assert_eq!(describe_opening(&Opening::default()), "new");
        assert_eq!(describe_recovery(0, 0, 0), None);
        assert_eq!(
            describe_recovery(4, 0, 0).as_deref(),
            Some("all acknowledged records are intact")
        );
        for (unclean, cut, offline) in [(4, 1, 0), (4, 0, 1), (4, 1, 1), (0, 0, 1)] {
            let said = describe_recovery(unclean, cut, offline).unwrap();
            assert!(!said.contains("acknowledged") && said.contains("doctor"), "{said}");
        }
    }

    fn said(http: &str, secure: bool, login: bool) -> String {
        let log = LogLocation::Cluster("Kafka at a:1".to_owned());
        text(&BannerInfo { log, http: http.to_owned(), secure, login, console: true })
    }

    #[test]
    fn with_tls_every_address_is_https() {
        let said = said("a.example:8083", true, false);
        assert!(said.contains("https://a.example:8083/metrics"), "{said}");
        assert!(said.contains("--url https://a.example:8083"), "{said}");
        assert!(!said.contains("http://"), "{said}");
    }

    #[test]
    fn banner_names_the_required_tls_and_login_flags() {
        let needs = |secure, login| {
            let said = said(DEFAULT_HTTP, secure, login);
            (said.contains("--ca-file"), said.contains("--token-file"))
        };
        for (secure, login) in [(false, false), (true, false), (false, true), (true, true)] {
            assert_eq!(needs(secure, login), (secure, login));
        }
    }

    #[test]
    fn example_commands_include_url_for_a_non_default_address() {
        assert!(!commands("http", DEFAULT_HTTP).contains("--url"));
        let other = commands("http", "127.0.0.1:1");
        assert!(other.lines().all(|line| line.contains("--url http://127.0.0.1:1")), "{other}");
    }
}
