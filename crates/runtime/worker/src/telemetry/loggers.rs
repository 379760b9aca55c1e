//! Log levels, which users who may change the worker can set at run time.

use std::collections::BTreeMap;

/// Name of the root logger.
pub const ROOT: &str = "root";

/// A log level, with Kafka Connect's names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LogLevel {
    /// Logs nothing.
    Off,
    /// Logs errors only.
    Error,
    /// Logs warnings and errors.
    Warn,
    /// Logs normal events, warnings and errors.
    Info,
    /// Also logs details for debugging.
    Debug,
    /// Logs everything.
    Trace,
}

impl LogLevel {
    /// All levels, from the least to the most verbose.
    pub const ALL: [Self; 6] =
        [Self::Off, Self::Error, Self::Warn, Self::Info, Self::Debug, Self::Trace];

    /// Returns the level's name in upper case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "OFF",
            Self::Error => "ERROR",
            Self::Warn => "WARN",
            Self::Info => "INFO",
            Self::Debug => "DEBUG",
            Self::Trace => "TRACE",
        }
    }

    /// Parses a level name, ignoring case. Kafka Connect's `FATAL` and `ALL` map to `Error` and
    /// `Trace`.
    pub fn from_name(text: &str) -> Option<Self> {
        match text.to_ascii_uppercase().as_str() {
            "FATAL" => Some(Self::Error),
            "ALL" => Some(Self::Trace),
            name => Self::ALL.into_iter().find(|level| level.name() == name),
        }
    }
}

/// The current setting of a logger.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Logger {
    /// The most verbose level that is logged.
    pub level: LogLevel,
    /// The time of the last change, in milliseconds since the Unix epoch. `None` if unchanged since
    /// startup.
    pub last_modified: Option<i64>,
}

/// The loggers of the program that the worker runs in.
pub trait Loggers: Send + Sync {
    /// Returns all loggers by name, including [`ROOT`].
    fn all(&self) -> BTreeMap<String, Logger>;

    /// Sets the level of a logger and its descendants. Returns the names of the loggers whose level
    /// changed.
    fn set(&self, name: &str, level: LogLevel) -> Vec<String>;
}

/// The implementation for a program without adjustable loggers.
#[derive(Debug)]
pub(crate) struct NoLoggers;

impl Loggers for NoLoggers {
    fn all(&self) -> BTreeMap<String, Logger> {
        BTreeMap::new()
    }

    fn set(&self, _name: &str, _level: LogLevel) -> Vec<String> {
        Vec::new()
    }
}
