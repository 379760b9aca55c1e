//! Log levels per crate and module, which can be changed at run time.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_worker::{LogLevel, Logger, Loggers, ROOT};
use jiff::Timestamp;
use parking_lot::Mutex;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::Targets;

/// The logger of each crate. Modules are loggers below their crate, as `crate::module`.
const CRATES: &[&str] = &[
    "highwater",
    "highwater_access",
    "highwater_api",
    "highwater_broker",
    "highwater_cdc",
    "highwater_client",
    "highwater_config",
    "highwater_connect_data",
    "highwater_connector",
    "highwater_console",
    "highwater_coordinator",
    "highwater_database",
    "highwater_documents",
    "highwater_event_sink",
    "highwater_file",
    "highwater_http_sink",
    "highwater_iceberg",
    "highwater_kafka_client",
    "highwater_kafka_sink",
    "highwater_keyed_sink",
    "highwater_meilisearch",
    "highwater_mysql",
    "highwater_net",
    "highwater_opensearch",
    "highwater_oracle",
    "highwater_oracle_driver",
    "highwater_pipeline",
    "highwater_pipeline_traits",
    "highwater_postgres",
    "highwater_protocol",
    "highwater_redis_sink",
    "highwater_reports",
    "highwater_servicenow",
    "highwater_sink_task",
    "highwater_sql_sink",
    "highwater_sqlserver",
    "highwater_storage",
    "highwater_streams",
    "highwater_transforms",
    "highwater_verify",
    "highwater_worker",
];

/// Maximum number of loggers, including modules. Each name uses memory for as long as the server
/// runs.
const MAX_LOGGERS: usize = 256;
/// Maximum length of a logger name, in bytes.
const MAX_NAME_BYTES: usize = 128;

/// A callback that replaces the active log filter.
type Apply = Box<dyn Fn(EnvFilter) + Send + Sync>;

/// The current level of each logger, and the callback that applies changes.
pub(crate) struct LogLevels {
    /// The configured filter directives. They still apply to whatever is not changed at run time.
    directives: String,
    loggers: Mutex<BTreeMap<String, Logger>>,
    apply: Apply,
}

impl LogLevels {
    /// Creates the loggers with the levels of the configured `directives`.
    pub(crate) fn new(directives: &str, apply: Apply) -> Arc<Self> {
        let targets: Targets = directives.parse().unwrap_or_default();
        let names = CRATES.iter().map(|part| (*part, level_of(&targets, part)));
        let root = (ROOT, level_of(&targets, ""));
        let logger = |level| Logger { level, last_modified: None };
        let loggers = names.chain([root]).map(|(name, level)| (name.to_owned(), logger(level)));
        let loggers = Mutex::new(loggers.collect());
        Arc::new(Self { directives: directives.to_owned(), loggers, apply })
    }

    fn filter(&self, loggers: &BTreeMap<String, Logger>) -> EnvFilter {
        let set = loggers.iter().map(|(name, logger)| {
            let level = logger.level.name().to_ascii_lowercase();
            if name == ROOT { level } else { format!("{name}={level}") }
        });
        let all: Vec<_> = [self.directives.clone()].into_iter().chain(set).collect();
        env_filter(&all.join(","))
    }
}

impl Loggers for LogLevels {
    fn all(&self) -> BTreeMap<String, Logger> {
        self.loggers.lock().clone()
    }

    fn set(&self, name: &str, level: LogLevel) -> Vec<String> {
        let mut loggers = self.loggers.lock();

        // A module that has no logger yet gets one, with the level of an ancestor.
        let parent = loggers.keys().find(|known| is_below(name, known));
        if let Some(parent) = parent.and_then(|parent| loggers.get(parent)).copied()
            && loggers.len() < MAX_LOGGERS
            && is_path(name)
        {
            loggers.entry(name.to_owned()).or_insert(parent);
        }

        let now = Timestamp::now().as_millisecond();
        let mut changed = Vec::new();
        for (known, logger) in loggers.iter_mut() {
            let affected = name == ROOT || known == name || is_below(known, name);
            if affected && logger.level != level {
                *logger = Logger { level, last_modified: Some(now) };
                changed.push(known.clone());
            }
        }

        if !changed.is_empty() {
            (self.apply)(self.filter(&loggers));
        }
        changed
    }
}

/// Builds the log filter from `directives`.
pub(crate) fn env_filter(directives: &str) -> EnvFilter {
    // SQL Server's driver logs rows, and error messages that may quote values.
    EnvFilter::new(format!("{directives},tiberius=off"))
}

/// Returns true if `name` can be a module path. Other text could inject directives into the filter.
fn is_path(name: &str) -> bool {
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || matches!(character, '_' | ':');
    name.len() <= MAX_NAME_BYTES && name.chars().all(is_allowed)
}

/// Returns true if `name` is a descendant of the logger `ancestor`, as a module is of its crate.
fn is_below(name: &str, ancestor: &str) -> bool {
    name.strip_prefix(ancestor).is_some_and(|rest| rest.starts_with("::"))
}

/// Returns the most verbose level that the directives enable for `target`.
fn level_of(targets: &Targets, target: &str) -> LogLevel {
    let is_enabled = |level: &LogLevel| {
        level.name().parse().is_ok_and(|level| targets.would_enable(target, &level))
    };
    LogLevel::ALL.into_iter().rev().find(is_enabled).unwrap_or(LogLevel::Off)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(directives: &str) -> (Arc<LogLevels>, Arc<Mutex<String>>) {
        let applied = Arc::new(Mutex::new(String::new()));
        let seen = Arc::clone(&applied);
        let apply = Box::new(move |filter: EnvFilter| *seen.lock() = filter.to_string());
        (LogLevels::new(directives, apply), applied)
    }

    #[test]
    fn initial_levels_come_from_the_settings() {
        let (levels, _) = levels("warn,highwater_worker=debug");
        let all = levels.all();
        assert_eq!(all[ROOT], Logger { level: LogLevel::Warn, last_modified: None });
        assert_eq!(all["highwater_worker"].level, LogLevel::Debug);
        assert_eq!(all["highwater_storage"].level, LogLevel::Warn);
    }

    #[test]
    fn level_change_returns_the_changed_loggers_and_updates_the_filter() {
        let (levels, applied) = levels("info");
        assert_eq!(levels.set("highwater_storage", LogLevel::Debug), ["highwater_storage"]);
        assert!(applied.lock().contains("highwater_storage=debug"), "{}", applied.lock());
        assert!(levels.all()["highwater_storage"].last_modified.is_some());
        assert_eq!(levels.set("highwater_storage", LogLevel::Debug), Vec::<String>::new());
        assert_eq!(levels.set("nowhere", LogLevel::Debug), Vec::<String>::new());
    }

    #[test]
    fn module_logger_can_be_set_and_follows_its_crate() {
        let (levels, applied) = levels("info");
        let module = "highwater_worker::runner";
        assert_eq!(levels.set(module, LogLevel::Trace), [module]);
        assert!(applied.lock().contains("highwater_worker::runner=trace"), "{}", applied.lock());
        assert_eq!(levels.set("highwater_worker", LogLevel::Error).len(), 2);
        assert_eq!(levels.set(ROOT, LogLevel::Off).len(), CRATES.len() + 2);
    }

    #[test]
    fn logger_names_are_validated_and_limited_in_number() {
        let (levels, applied) = levels("info");
        let long = format!("highwater::{}", "a".repeat(MAX_NAME_BYTES));
        for name in ["highwater::a=trace,b", "highwater::[span]", "highwater::a b", &long] {
            assert_eq!(levels.set(name, LogLevel::Trace), Vec::<String>::new(), "{name}");
        }
        assert_eq!(applied.lock().as_str(), "");
        for at in 0..MAX_LOGGERS * 2 {
            levels.set(&format!("highwater::m{at}"), LogLevel::Trace);
        }
        assert_eq!(levels.all().len(), MAX_LOGGERS);
    }

    #[test]
    fn every_crate_is_a_logger() {
        let (levels, _) = levels("info");
        let manifest: toml::Table = include_str!("../../../../../Cargo.toml").parse().unwrap();
        for (name, dependency) in manifest["workspace"]["dependencies"].as_table().unwrap() {
            let path = dependency.get("path").and_then(toml::Value::as_str);
            if !path.is_some_and(|path| path.starts_with("crates/")) {
                continue;
            }

            let name = name.replace('-', "_");
            assert_eq!(levels.set(&name, LogLevel::Debug), [name], "add it to CRATES");
        }
    }
}
