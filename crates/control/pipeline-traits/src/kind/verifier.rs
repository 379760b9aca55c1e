//! The comparison of a source's tables with their copies.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::remedy::Advice;
use highwater_database::Address;
use highwater_verify::{
    CopyOptions, Database, Listed, Note, RowSource, RowTarget, StreamedTarget, TableName,
    TableReport, compare_rows, compare_streamed,
};
use serde_json::{Map, Value};

use super::Difference;
use crate::connector::Connector;
use crate::error::CommandError;
use crate::operator::Operator;

/// The error code for tables that could not be compared.
pub const INCOMPLETE: &str = "VERIFY_INCOMPLETE";

/// The operator's choices for a comparison.
#[derive(Default)]
pub struct VerifyOptions {
    /// The source's tables, as for `--tables`. Empty means all.
    pub tables: Vec<String>,
    /// The source connector that must catch up first.
    pub connector: Option<String>,
    /// Settings that replace those of the stored sink.
    pub sink_settings: Map<String, Value>,
    /// The limits and rules of the comparison.
    pub copy: CopyOptions,
}

/// The source's side of a comparison.
pub struct SourceTables<'a> {
    /// A session on the source.
    pub database: Database,
    /// The address for further sessions.
    pub address: &'a Address,
    /// The tables to compare.
    pub tables: &'a [Listed],
    /// Whether they are all the source's tables.
    pub is_whole: bool,
    /// The limits and rules.
    pub options: CopyOptions,
    /// Whether the target may lengthen the time for which a difference must last.
    pub has_default_recheck: bool,
}

impl<'a> SourceTables<'a> {
    /// Describes a part of a database's tables.
    pub const fn new(
        database: Database,
        address: &'a Address,
        tables: &'a [Listed],
        options: CopyOptions,
    ) -> Self {
        Self { database, address, tables, is_whole: false, options, has_default_recheck: false }
    }

    /// Compares the tables with copies that can only be read whole, and that their sink commits at
    /// this interval.
    pub async fn compare_streamed(
        mut self,
        operator: &dyn Operator,
        target: &dyn StreamedTarget,
        commit_interval: Duration,
    ) -> Result<Comparison, CommandError> {
        if self.has_default_recheck {
            self.options.base.recheck = self.options.base.recheck.max(recheck_for(commit_interval));
        }
        let mut progress = operator.progress();
        let mut say = |text: &str| progress.say(text);
        let reports =
            compare_streamed(self.database, target, self.tables, &self.options, &mut say).await?;
        Ok(Comparison { reports, commit_interval: Some(commit_interval), ..Comparison::default() })
    }
}

/// The source's side of a comparison, if its connector reads the rows.
pub struct SourceRows<'a> {
    /// A session on the source.
    pub source: RowSource,
    /// The tables to compare.
    pub tables: &'a [Listed],
    /// The limits and rules.
    pub options: CopyOptions,
    /// Whether the target may lengthen the time for which a difference must last.
    pub has_default_recheck: bool,
}

impl<'a> SourceRows<'a> {
    /// Describes a part of a source's tables.
    pub const fn new(source: RowSource, tables: &'a [Listed], options: CopyOptions) -> Self {
        Self { source, tables, options, has_default_recheck: false }
    }

    /// Compares the tables with their copies. `commit_interval` is the time between the sink's
    /// commits, if it delays them.
    pub async fn compare(
        mut self,
        operator: &dyn Operator,
        target: RowTarget<'_>,
        commit_interval: Option<Duration>,
    ) -> Result<Comparison, CommandError> {
        if let Some(interval) = commit_interval.filter(|_| self.has_default_recheck) {
            self.options.base.recheck = self.options.base.recheck.max(recheck_for(interval));
        }
        let mut progress = operator.progress();
        let mut say = |text: &str| progress.say(text);
        let reports =
            compare_rows(&mut self.source, target, self.tables, &self.options, &mut say).await?;
        let unchecked = self.source.unchecked();
        Ok(Comparison { reports, unchecked, commit_interval, ..Comparison::default() })
    }
}

/// Returns the error for a target that cannot be compared with [`SourceRows`].
pub(super) fn needs_sql_source() -> CommandError {
    CommandError::usage("this target can be compared only with PostgreSQL, MySQL or MariaDB")
        .remedy("verify a copy in PostgreSQL, MySQL, MariaDB or Iceberg")
}

/// Returns the time for which a difference must last if the sink commits at this interval.
pub fn recheck_for(interval: Duration) -> Duration {
    Duration::from_secs((2 * interval.as_secs() + 1).min(3_600))
}

/// The result of a comparison.
#[derive(Default)]
pub struct Comparison {
    /// The result for each table.
    pub reports: Vec<TableReport>,
    /// The differences that rows do not show, such as a missing index.
    pub notes: Vec<Note>,
    /// The definitions that differ.
    pub definitions: Vec<Difference>,
    /// The owners, privileges and settings that differ.
    pub access: Vec<Difference>,
    /// Further facts about definitions and access, such as those that were not compared.
    pub remarks: Vec<String>,
    /// The tables, columns and values that could not be compared, each with the reason.
    pub unchecked: Vec<String>,
    /// Whether applications may write to the target.
    pub is_cut_over: bool,
    /// The time between the sink's commits, if it delays them.
    pub commit_interval: Option<Duration>,
    /// The sink's report of each table that an error has stopped, by its qualified name in the source.
    pub stops: BTreeMap<String, Advice>,
}

impl Comparison {
    /// Returns true if there are tables, and each was confirmed to be equal (rule U7).
    pub fn is_equal(&self) -> bool {
        !self.reports.is_empty() && self.reports.iter().all(TableReport::is_equal)
    }
}

/// Read access to a target. The methods are called in the order in which they are listed.
#[async_trait(?Send)]
pub trait Verifier {
    /// Checks that the target can be reached. Returns false if it shows that no sink has written
    /// it, so that no server needs to be asked. `timeout` limits each statement.
    async fn connect(
        &mut self,
        _operator: &dyn Operator,
        _timeout: Duration,
    ) -> Result<bool, CommandError> {
        Ok(true)
    }

    /// Returns false if a sink has the target's address, but cannot be the one that is meant.
    fn may_be_writer(&self, _sink: &Connector) -> bool {
        true
    }

    /// Adds the differences that the sink causes on purpose, such as converted values.
    fn configure(&self, _sink: &Connector, _options: &mut CopyOptions) {}

    /// Returns the address of a stored sink's database, if the audit can compare it range by range.
    fn address(&self) -> Option<&Address> {
        None
    }

    /// Returns true if a cut-over of `sink` from the database `source` has released the target to
    /// applications. `target` is a session at [`Self::address`].
    async fn is_cut_over(&self, _target: &mut Database, _source: &str, _sink: &str) -> bool {
        false
    }

    /// Returns true if another connector than `sink` writes this table too. `target` is a session at
    /// [`Self::address`].
    async fn is_shared(
        &self,
        _target: &mut Database,
        _table: &TableName,
        _sink: &str,
    ) -> Result<bool, CommandError> {
        Ok(false)
    }

    /// Compares the tables, usually through [`SourceTables::compare_streamed`]. `sink` is `None` if
    /// the pipeline is unknown.
    async fn compare(
        &mut self,
        operator: &dyn Operator,
        source: SourceTables<'_>,
        sink: Option<&Connector>,
    ) -> Result<Comparison, CommandError>;

    /// Replaces [`Self::compare`] for a source whose connector reads the rows, usually through
    /// [`SourceRows::compare`].
    async fn compare_rows(
        &mut self,
        _operator: &dyn Operator,
        _source: SourceRows<'_>,
        _sink: Option<&Connector>,
    ) -> Result<Comparison, CommandError> {
        Err(needs_sql_source())
    }
}
