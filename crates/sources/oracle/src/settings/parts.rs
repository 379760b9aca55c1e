//! Settings types and readers for engine components that have no settings module of their own.

use std::time::Duration;

use highwater_connector::{Config, Problem, Routing, patterns};

use crate::delivery::{OnDecodeError, OversizedLob, SplitLimits};
use crate::mining::table_filter::{ColumnFilter, TableFilter};
use crate::transaction::age::{AgeAction, AgeLimit};
use crate::transaction::journal::JournalSettings;
use crate::transaction::orphans::{OrphanAction, OrphanSettings};

use super::{routing, size};

/// The filters for captured tables and columns.
#[derive(Clone, Debug)]
pub struct TableSettings {
    /// Filter that selects the captured tables.
    pub tables: TableFilter,
    /// Filter that excludes and masks columns.
    pub columns: ColumnFilter,
}

/// Fetch sizes, timeouts and other settings of database queries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuerySettings {
    /// Maximum number of redo rows per fetch.
    pub fetch_size: usize,
    /// Maximum number of table rows per fetch.
    pub table_fetch_size: usize,
    /// Maximum number of database connections that read one snapshot chunk in parallel.
    pub table_readers: usize,
    /// Timeout for the query of a mining step.
    pub timeout: Duration,
    /// Maximum number of items in an IN list.
    pub in_list_max: usize,
    /// Additional `ORA-` numbers to treat as transient.
    pub transient_errors: Vec<u32>,
}

/// Settings for building records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordSettings {
    /// `cdc.topic.prefix`: the name of the single topic for all tables, or the prefix of the
    /// per-table topics.
    pub prefix: String,
    /// The routing of records: one topic for all tables, or one topic per table.
    pub routing: Routing,
    /// Template for per-table topic names, if one is configured.
    pub template: Option<String>,
    /// Whether a tombstone follows a DELETE on the topic of a table.
    pub has_tombstones: bool,
    /// Text delivered in place of an unknown value.
    pub placeholder: String,
    /// The policy for oversized large objects.
    pub oversized: OversizedLob,
    /// The policy for undecodable rows.
    pub on_decode_error: OnDecodeError,
    /// The limits above which a transaction is split.
    pub split: SplitLimits,
}

impl TableSettings {
    /// Reads the table and column patterns.
    ///
    /// # Errors
    /// Fails if no table is included, or a pattern is not a valid regular expression.
    pub(super) fn read(config: &Config) -> Result<Self, Problem> {
        let is_case_sensitive = config.flag("cdc.tables.case.sensitive");
        let [mut include, exclude, columns] = PATTERNS.map(|key| patterns(config.text(key)));
        if include.is_empty() {
            return Err(Problem::new("cdc.tables.include", "must specify at least one table"));
        }

        include.extend(super::debezium::signal_table_pattern(config));

        // Compile each list alone first, so that an error names the key at fault.
        let faults = [(PATTERNS[0], &include), (PATTERNS[1], &exclude)];
        let fault = faults.into_iter().find_map(|(key, list)| {
            let error = TableFilter::new(list, &[], is_case_sensitive).err()?;
            Some(invalid_pattern(key, &error))
        });
        let whole = TableFilter::new(&include, &exclude, is_case_sensitive);
        Ok(Self {
            tables: whole
                .map_err(|error| fault.unwrap_or_else(|| invalid_pattern(PATTERNS[0], &error)))?,
            columns: ColumnFilter::new(&columns, is_case_sensitive)
                .map_err(|error| invalid_pattern(PATTERNS[2], &error))?
                .with_rules(config)?,
        })
    }
}

/// Keys whose values are patterns.
const PATTERNS: [&str; 3] = ["cdc.tables.include", "cdc.tables.exclude", "cdc.columns.exclude"];

fn invalid_pattern(key: &str, error: &impl std::fmt::Display) -> Problem {
    Problem::new(key, format!("contains an invalid regular expression: {error}"))
}

impl QuerySettings {
    /// Reads the query settings.
    ///
    /// # Errors
    /// Fails if an extra error code is not of the form `ORA-nnnnn`.
    pub(super) fn read(config: &Config) -> Result<Self, Problem> {
        let errors = config.list("cdc.retry.extra.error.codes").into_iter().map(ora_number);
        Ok(Self {
            fetch_size: size(config, "cdc.mining.fetch.size"),
            table_fetch_size: size(config, "cdc.snapshot.fetch.size"),
            table_readers: super::snapshot::threads(config),
            timeout: config.millis("cdc.mining.query.timeout.ms"),
            in_list_max: size(config, "cdc.mining.inlist.max"),
            transient_errors: errors.collect::<Result<_, _>>()?,
        })
    }
}

fn ora_number(name: &str) -> Result<u32, Problem> {
    crate::mining::ora::parse_code(name).ok_or_else(|| {
        let what = format!("contains {name:?}, which is not an error code such as ORA-12805");
        Problem::new("cdc.retry.extra.error.codes", what)
    })
}

/// Maximum overhead of a journal chunk's record in bytes: its key and the metadata of its payload.
const CHUNK_HEAD: usize = 2_048;

/// Reads the settings for the journal topic.
pub(super) fn journal(config: &Config) -> JournalSettings {
    let payload = size(config, "cdc.txjournal.chunk.max.bytes").saturating_sub(CHUNK_HEAD);
    JournalSettings {
        server: config.text("cdc.topic.prefix").to_owned(),
        threshold: config.millis("cdc.txjournal.threshold.ms"),
        threshold_changes: config.int("cdc.txjournal.threshold.events").unsigned_abs(),
        // The payload is written as base64.
        chunk_bytes: payload / 4 * 3,
    }
}

/// Reads the age limit for open transactions.
pub(super) fn age(config: &Config) -> AgeLimit {
    let is_bound = config.int("cdc.transaction.max.age.ms") >= 0;
    AgeLimit {
        max: is_bound.then(|| config.millis("cdc.transaction.max.age.ms")),
        action: match config.text("cdc.transaction.max.age.action") {
            "discard" => AgeAction::Discard,
            _ => AgeAction::Fail,
        },
    }
}

/// Reads the settings for orphan detection.
pub(super) fn orphans(config: &Config) -> OrphanSettings {
    OrphanSettings {
        interval: config.millis("cdc.transaction.orphan.check.interval.ms"),
        action: match config.text("cdc.transaction.orphan.action") {
            "fail" => OrphanAction::Fail,
            _ => OrphanAction::Release,
        },
    }
}

impl RecordSettings {
    pub(super) fn read(config: &Config) -> Self {
        let template = config.text("cdc.topic.template");
        Self {
            prefix: config.text("cdc.topic.prefix").to_owned(),
            routing: routing(config),
            template: Some(template.to_owned()).filter(|template| !template.is_empty()),
            has_tombstones: config.text("cdc.tombstones.on.delete") != "false",
            placeholder: config.text("cdc.unavailable.placeholder").to_owned(),
            oversized: match config.text("cdc.lob.oversize.action") {
                "placeholder" => OversizedLob::Placeholder,
                _ => OversizedLob::Fail,
            },
            on_decode_error: match config.text("cdc.on.decode.error") {
                "dlq" => OnDecodeError::DeadLetter,
                _ => OnDecodeError::Fail,
            },
            split: SplitLimits {
                records: config.int("cdc.eos.split.max.records").unsigned_abs(),
                bytes: config.int("cdc.eos.split.max.bytes").unsigned_abs(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TableName;
    use crate::settings::sample::config;

    fn table(name: &str) -> TableName {
        TableName { pdb: None, owner: "HR".to_owned(), table: name.to_owned() }
    }

    #[test]
    fn patterns_keep_their_commas() {
        let read = TableSettings::read(&config(&[
            ("cdc.tables.include", r"HR\.T[0-9]{1,2},HR\.EMP"),
            ("cdc.tables.exclude", r"HR\.T9"),
            ("cdc.columns.exclude", r".*\.SSN"),
        ]))
        .unwrap();
        let captured = ["T1", "T12", "emp", "T123", "T9", "DEPT"];
        let captured = captured.map(|name| read.tables.captures(&table(name)));
        assert_eq!(captured, [true, true, true, false, false, false]);
        assert!(read.columns.excludes(&table("EMP"), "SSN"));
        assert!(!read.columns.excludes(&table("EMP"), "ID"));
    }

    #[test]
    fn invalid_pattern_is_reported_under_its_key() {
        for key in PATTERNS {
            assert_eq!(TableSettings::read(&config(&[(key, "A.(")])).unwrap_err().key, key);
        }
    }

    #[test]
    fn extra_error_codes_must_have_the_ora_format() {
        let read = |codes| {
            let config = config(&[("cdc.retry.extra.error.codes", codes)]);
            QuerySettings::read(&config).map(|settings| settings.transient_errors)
        };
        assert_eq!(read("ORA-12805, ORA-00060").unwrap(), [12805, 60]);
        assert!(read("").unwrap().is_empty());
        for codes in ["12805", "ORA-", "ORA-1x", "ORA-+5", "ORA-123456", "TNS-12541"] {
            assert_eq!(read(codes).unwrap_err().key, "cdc.retry.extra.error.codes", "{codes}");
        }
    }

    #[test]
    fn negative_max_age_means_no_limit() {
        let read = |age_ms| age(&config(&[("cdc.transaction.max.age.ms", age_ms)]));
        assert_eq!(read("-1"), AgeLimit { max: None, action: AgeAction::Fail });
        assert_eq!(read("5000").max, Some(Duration::from_secs(5)));
        assert_eq!(orphans(&config(&[])).action, OrphanAction::Release);
    }
}
