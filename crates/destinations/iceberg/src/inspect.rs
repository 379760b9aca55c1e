//! Read-only access to a sink's tables, for the command line. Every call blocks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{AllowedPaths, ConnectorError, Problem};
use jiff::SignedDuration;
use jiff::civil::{DateTime, date};

use crate::catalog::{Allowed, Catalog, LoadedTable, TableName, TargetUrl};
use crate::data::Value;
use crate::error::Error;
use crate::format::Type;
use crate::settings::{self, Settings};
use crate::sink::{Ledger, Origin, decimal_text};
use crate::table::scan;

type Result<T> = std::result::Result<T, ConnectorError>;

/// A catalog, seen with the settings of one sink. Tables are named by their qualified names in the source.
pub(crate) struct Inspector {
    catalog: Arc<dyn Catalog>,
    settings: Settings,
}

/// The owner and the columns of an Iceberg table.
#[derive(Clone, Debug)]
pub(crate) struct InspectedTable {
    /// The sink connector that created the table, if any.
    pub connector: Option<String>,
    /// The columns in their order.
    pub columns: Vec<InspectedColumn>,
}

/// A column of an [`InspectedTable`].
#[derive(Clone, Debug)]
pub(crate) struct InspectedColumn {
    /// The column's name in the source.
    pub name: String,
    /// The internal name of the closest PostgreSQL type.
    pub type_name: &'static str,
}

/// The progress that a sink has committed to its target.
#[derive(Clone, Debug, Default)]
pub(crate) struct CommittedState {
    /// All tables have the effects of the records before this offset.
    pub next_offset: u64,
    /// The id of the cluster whose sink writes the tables.
    pub cluster: Option<String>,
    /// The source tables that the sink knows, each with the reason why it needs a snapshot, if any.
    pub tables: BTreeMap<String, Option<&'static str>>,
}

impl Inspector {
    /// Connects to a target with a sink's configuration. Contacts only the servers that `url` names.
    ///
    /// # Errors
    /// If a setting is invalid, or a REST catalog cannot be reached.
    pub(crate) fn open(url: &TargetUrl, config: &BTreeMap<String, String>) -> Result<Self> {
        Self::open_within(&url.allowed(AllowedPaths::new("", [PathBuf::from("/")])), config)
    }

    /// Connects within limits that also apply to the files that a table's metadata names.
    pub(crate) fn open_within(
        allowed: &Allowed,
        config: &BTreeMap<String, String>,
    ) -> Result<Self> {
        let invalid =
            |problem: Problem| Error::Rejected(format!("{} {}", problem.key, problem.message));
        let mut sink_settings = config.clone();
        sink_settings.retain(|name, _| Self::is_setting(name));
        let parsed = settings::definition()
            .parse(&sink_settings, &[])
            .map_err(|mut problems| invalid(problems.remove(0)))?;
        let mut settings =
            Settings::read(&parsed, allowed, &std::env::temp_dir()).map_err(invalid)?;
        settings.connector = config.get("name").cloned().unwrap_or_default();

        let catalog = settings.target.connect()?;
        if settings.selection.shape().spec().has_renames()
            && let Some(ledger) = Ledger::load(&*catalog, &settings)?
        {
            ledger.note_former_names(&settings.selection);
        }
        Ok(Self { catalog, settings })
    }

    /// Returns true if the sink has a setting of this name.
    pub(crate) fn is_setting(name: &str) -> bool {
        settings::definition().keys().iter().any(|key| key.covers(name))
    }

    /// Returns the namespace and the name of a source table's copy.
    pub(crate) fn copy_name(&self, source: &str) -> [String; 2] {
        let TableName { namespace, name } = self.settings.table_name(source);
        [namespace, name]
    }

    /// Returns the time between the sink's commits.
    pub(crate) const fn commit_interval(&self) -> Duration {
        self.settings.interval
    }

    /// Returns the sink's progress, which is empty if the target has no checkpoint.
    ///
    /// # Errors
    /// If the state table cannot be read.
    pub(crate) fn state(&self) -> Result<CommittedState> {
        let ledger = Ledger::load(&*self.catalog, &self.settings)?.unwrap_or_default();
        let tables = ledger.tables.iter().filter(|(_, entry)| !entry.is_removed);
        Ok(CommittedState {
            next_offset: ledger.next_offset.map_or(0, i64::unsigned_abs),
            cluster: ledger.clusters.last().cloned(),
            tables: tables.map(|(source, entry)| (source.clone(), entry.defect())).collect(),
        })
    }

    /// Returns the id of the sink's pass through a trail, if it has written tables and that trail is not
    /// the one with `trail_id`.
    pub(crate) fn pass_of_other_trail(&self, trail_id: Option<&str>) -> Result<Option<String>> {
        let ledger = Ledger::load(&*self.catalog, &self.settings)?.unwrap_or_default();
        let is_same_trail = trail_id.is_some() && ledger.topic_id.as_deref() == trail_id;
        Ok((!is_same_trail && !ledger.tables.is_empty()).then_some(ledger.pass))
    }

    /// Returns true if the target has the sink's ledger.
    pub(crate) fn has_ledger(&self) -> Result<bool> {
        Ok(Ledger::load(&*self.catalog, &self.settings)?.is_some())
    }

    /// Returns the sink's record of what its selection has left out.
    pub(crate) fn omissions(&self) -> Result<Vec<String>> {
        let ledger = Ledger::load(&*self.catalog, &self.settings)?.unwrap_or_default();
        Ok(ledger.omissions.into_values().collect())
    }

    /// Returns the tables whose only defect is that they keep rows which the source did not deliver.
    pub(crate) fn tables_with_kept_rows(&self) -> Result<Vec<String>> {
        let mut tables = Ledger::load(&*self.catalog, &self.settings)?.unwrap_or_default().tables;
        tables.retain(|_, entry| entry.has_only_kept_rows());
        Ok(tables.into_keys().collect())
    }

    /// Returns the tables whose readers wait only for the end of a migration or of a snapshot.
    pub(crate) fn pending_tables(&self) -> Result<Vec<String>> {
        let mut tables = Ledger::load(&*self.catalog, &self.settings)?.unwrap_or_default().tables;
        tables.retain(|_, entry| entry.pending_since_ms.is_some() && entry.defect().is_none());
        Ok(tables.into_keys().collect())
    }

    /// Describes the copy of a source table, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// If the table's metadata cannot be read.
    pub(crate) fn table(&self, source: &str) -> Result<Option<InspectedTable>> {
        self.catalog.peek(&self.settings.table_name(source))?.as_ref().map(describe).transpose()
    }

    /// Returns true if the table with the name of a source table's copy is that copy.
    pub(crate) fn has_copy(&self, source: &str) -> Result<bool> {
        let table = match self.catalog.peek(&self.settings.table_name(source)) {
            Ok(Some(table)) => table,
            // The sink cannot continue an invalid table, such as one of another catalog.
            Ok(None) | Err(Error::Invalid(_)) => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        Ok(Origin::of(&table)?
            .is_some_and(|it| it.source == source && it.connector == self.settings.connector))
    }

    /// Calls `take` with the named columns of each current row, as text. Booleans are 0 and 1,
    /// fractions have no trailing zeros, instants are in UTC, and bytes are `\x` and hexadecimal digits.
    ///
    /// # Errors
    /// If the table or a column does not exist, or a file cannot be read.
    pub(crate) fn scan(
        &self,
        source: &str,
        columns: &[&str],
        take: &mut dyn FnMut(Vec<Option<String>>),
    ) -> Result<()> {
        let name = self.settings.table_name(source);
        let changed =
            || Error::NotFound(format!("table {name} or one of its columns no longer exists"));
        let table = self.catalog.peek(&name)?.ok_or_else(changed)?;
        let table_columns = describe(&table)?.columns;
        let fields = &table.metadata.schema().fields;
        let described: Vec<_> =
            (0..fields.len()).filter(|at| !fields[*at].is_placeholder()).collect();
        let positions = columns.iter().map(|name| {
            table_columns.iter().position(|column| column.name == *name).map(|at| described[at])
        });
        let positions: Vec<_> = positions.collect::<Option<_>>().ok_or_else(changed)?;
        for row in scan(self.catalog.storage(), &table.metadata)? {
            let row = row?;
            take(positions.iter().map(|at| text(&row[*at], &fields[*at].kind)).collect());
        }
        Ok(())
    }
}

fn describe(table: &LoadedTable) -> Result<InspectedTable> {
    let origin = Origin::of(table)?;
    let fields = table.metadata.schema().fields.iter().filter(|field| !field.is_placeholder());
    let columns = fields.map(|field| {
        // The sink may lower a name, and appends a number to one that differs from another only in case.
        let stem = field.name.rsplit_once('_').map_or("", |(stem, _)| stem);
        let is_mapped = |name: &&String| {
            stem == *name || [stem, &field.name].contains(&name.to_lowercase().as_str())
        };
        let source_name =
            origin.as_ref().and_then(|origin| origin.columns.get(&field.id)).filter(is_mapped);
        InspectedColumn {
            name: source_name.unwrap_or(&field.name).clone(),
            type_name: type_name(&field.kind),
        }
    });
    Ok(InspectedTable {
        columns: columns.collect(),
        connector: origin.map(|origin| origin.connector),
    })
}

const fn type_name(kind: &Type) -> &'static str {
    match kind {
        Type::Boolean => "bool",
        Type::Int | Type::Long => "int8",
        Type::Float => "float4",
        Type::Double => "float8",
        Type::Decimal { .. } => "numeric",
        Type::Date => "date",
        Type::Timestamp => "timestamp",
        Type::Timestamptz => "timestamptz",
        Type::Binary | Type::Fixed(_) => "bytea",
        _ => "text",
    }
}

fn text(value: &Value, kind: &Type) -> Option<String> {
    const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
    Some(match (value, kind) {
        (Value::Null | Value::Unchanged, _) => return None,
        (Value::Boolean(flag), _) => u8::from(*flag).to_string(),
        (Value::Integer(number), Type::Date | Type::Timestamp | Type::Timestamptz) => {
            let is_date = *kind == Type::Date;
            let micros = if is_date { number.saturating_mul(86_400_000_000) } else { *number };
            match EPOCH.checked_add(SignedDuration::from_micros(micros)) {
                Ok(moment) if is_date => moment.date().to_string(),
                Ok(moment) => format!("{} {}", moment.date(), moment.time()),
                Err(_) => number.to_string(),
            }
        }
        (Value::Integer(number), _) => number.to_string(),
        (Value::Float(number), _) => number.to_string(),
        (Value::Decimal(unscaled), Type::Decimal { scale: scale @ 1.., .. }) => {
            decimal_text(*unscaled, *scale as usize)
                .trim_end_matches('0')
                .trim_end_matches('.')
                .to_owned()
        }
        (Value::Decimal(unscaled), _) => unscaled.to_string(),
        (Value::Bytes(bytes), Type::String) => String::from_utf8_lossy(bytes).into_owned(),
        (Value::Bytes(bytes), _) => {
            let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            r"\x"
                .chars()
                .chain(digits.filter_map(|digit| char::from_digit(digit.into(), 16)))
                .collect()
        }
    })
}
