//! Compares a source database with its target, and judges the result. Prints nothing.

use highwater_database::Address;
use highwater_verify::{
    Cause, CopyOptions, Database, Difference, DifferenceKind, Engine, Listed, Note, Scope,
    TableReport, compare_copy, compare_streamed,
};
use serde_json::{Map, Value, json};

use super::{DIFFERENT, INCOMPLETE, safe};
use crate::cli::cutover::marker::is_released;
use crate::cli::lake::{LakeReader, UNFIT_VALUES};
use crate::cli::pipeline::Pipeline;
use crate::error::{CliError, Exit};

pub(super) const CUT_OVER: &str = "the target has been cut over, so the rows that applications wrote to it differ from \
     the source. Correct any other difference in the target; a snapshot would delete those rows";

/// The receiver of a comparison's progress and warnings.
pub(in crate::cli) trait Observer {
    /// Reports the work that is being done.
    fn step(&mut self, text: &str);

    /// Reports something that can explain a difference.
    fn warn(&mut self, text: &str);
}

/// The source and the target database, with a session on each.
pub(super) struct Databases<'a> {
    pub(super) addresses: [&'a Address; 2],
    pub(super) source: Database,
    pub(super) target: Database,
    /// The sink that writes the target, if it is known.
    pub(super) sink: Option<&'a str>,
}

/// The result of comparing two databases.
#[derive(Default)]
pub(in crate::cli) struct Comparison {
    pub(in crate::cli) reports: Vec<TableReport>,
    pub(in crate::cli) notes: Vec<Note>,
    /// Whether applications may write to the target.
    pub(super) is_cut_over: bool,
}

impl Comparison {
    /// Compares `tables` with their copies in a database. `is_whole` is true if they are all the
    /// source's tables.
    pub(super) async fn of_databases(
        Databases { addresses, source, mut target, sink }: Databases<'_>,
        tables: &[Listed],
        is_whole: bool,
        options: &CopyOptions,
        observer: &mut dyn Observer,
    ) -> Result<Self, CliError> {
        let names = target.target_names(&source, options.base.table_format.as_deref()).await?;
        let is_shared = source.server == target.server
            && (source.engine == Engine::MySql || source.name == target.name);
        if let Some(table) = tables.iter().find(|it| is_shared && names.of(&it.name) == it.name) {
            let what = format!("both URLs lead to the same table {}", safe(&table.name));
            return Err(
                CliError::usage(what).remedy("correct the target URL, or add --table-format")
            );
        }
        let is_cut_over = !sinks_of(&mut target).await.is_empty()
            && is_released(&mut target, &source.name, sink).await;
        drop((source, target));
        let scope = Scope { tables, names: &names, is_whole };
        Ok(Self { is_cut_over, ..Self::of(addresses, scope, options, observer).await? })
    }

    /// Compares the rows of the source and target databases. Then compares their indexes, sequences
    /// and large objects.
    pub(in crate::cli) async fn of(
        [source, target]: [&Address; 2],
        scope: Scope<'_>,
        options: &CopyOptions,
        observer: &mut dyn Observer,
    ) -> Result<Self, CliError> {
        let timeout = options.base.statement_timeout;
        let connect = async || {
            let source = Database::connect(source, "source", timeout).await?;
            Ok::<_, CliError>([source, Database::connect(target, "target", timeout).await?])
        };
        let mut say = |text: &str| observer.step(text);
        let reports = compare_copy(connect().await?, scope.tables, options, &mut say).await?;
        say("comparing indexes, sequences and large objects");
        let [mut source, mut target] = connect().await?;
        let notes =
            highwater_verify::notes(&mut source, &mut target, scope, options, &reports).await?;
        Ok(Self { reports, notes, is_cut_over: false })
    }

    /// Compares `tables` with their Iceberg copies. `sink` is the sink's configuration.
    pub(super) async fn of_lake(
        source: Database,
        lake: &LakeReader,
        sink: &Value,
        tables: &[Listed],
        mut options: CopyOptions,
        observer: &mut dyn Observer,
    ) -> Result<Self, CliError> {
        options.has_null_for_unfit = sink[UNFIT_VALUES]
            .as_str()
            .is_some_and(|rule| rule.trim().eq_ignore_ascii_case("null"));
        let mut say = |text: &str| observer.step(text);
        let reports = compare_streamed(source, lake, tables, &options, &mut say).await?;
        Ok(Self { reports, ..Self::default() })
    }

    pub(super) fn is_equal(&self) -> bool {
        !self.reports.is_empty() && self.reports.iter().all(TableReport::is_equal)
    }

    /// Returns an error unless the source and target have the same rows. If `is_strict` is true,
    /// other differences, such as a missing index, are errors too.
    ///
    /// `tables` are the source's tables. `pipeline` is the pipeline that replicates them, if it is
    /// known.
    pub(in crate::cli) fn outcome(
        &self,
        pipeline: Option<&Pipeline>,
        tables: &[Listed],
        is_strict: bool,
    ) -> Result<(), CliError> {
        let different: Vec<_> =
            self.reports.iter().filter(|report| report.is_different()).collect();
        if !different.is_empty() {
            let what = format!("{} of {} tables differ", different.len(), self.reports.len());
            let advice = match pipeline {
                _ if self.is_cut_over => CUT_OVER.to_owned(),
                Some(pipeline) => safe(pipeline.advice(tables, &different).text),
                None => general_advice(&different),
            };
            return Err(CliError::unchanged(Exit::Failed, DIFFERENT, what).remedy(advice));
        }
        completeness(&self.reports)?;
        if is_strict && !self.notes.is_empty() {
            let what =
                format!("the rows are equal, but --strict rejects {} notes", self.notes.len());
            return Err(CliError::unchanged(Exit::Failed, "VERIFY_NOTES", what).remedy(
                "create what the target lacks; highwater cutover sets the sequences and copies the large objects",
            ));
        }
        Ok(())
    }

    pub(super) fn json(&self) -> Value {
        let note = |note: &Note| json!({ "kind": note.kind.name(), "what": note.what });
        json!({
            "equal": self.is_equal(),
            "tables": self.reports.iter().map(table_json).collect::<Value>(),
            "notes": self.notes.iter().map(note).collect::<Value>(),
        })
    }
}

/// Returns the names of the SQL sinks that have a checkpoint in a database.
pub(in crate::cli) async fn sinks_of(target: &mut Database) -> Vec<String> {
    // A failed query would appear in PostgreSQL's log.
    let exists = "SELECT to_regclass('highwater_offsets')";
    if target.engine == Engine::Postgres
        && target.value(exists).await.unwrap_or_default().is_empty()
    {
        return Vec::new();
    }
    let rows = target.rows("SELECT DISTINCT connector FROM highwater_offsets").await;
    rows.unwrap_or_default().into_iter().flatten().collect()
}

/// Returns general advice for the user on repairing the tables that differ. Used when the pipeline
/// that replicates them is unknown.
fn general_advice(different: &[&TableReport]) -> String {
    let has_column = |report: &&TableReport| {
        !report.missing_columns.is_empty() || report.counts[DifferenceKind::Different as usize] > 0
    };
    let has_rows = |report: &&TableReport| report.is_missing || report.counts != [0; 4];
    let sentences = [
        different.iter().any(has_column).then_some(
            "if the pipeline excludes, masks or converts columns, pass its server with --url, or add \
             --ignore-columns or --sink-set",
        ),
        Some("check with highwater status that the pipeline runs without lag"),
        different
            .iter()
            .any(has_rows)
            .then_some("to repair other differences, run highwater snapshot CONNECTOR TABLE"),
    ];
    sentences.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

/// Fails if no table was compared, or if any table was not confirmed to be equal in the source and
/// target databases.
fn completeness(reports: &[TableReport]) -> Result<(), CliError> {
    if reports.is_empty() {
        let what = "the source has no tables to compare";
        return Err(CliError::unchanged(Exit::NotFound, INCOMPLETE, what)
            .remedy("check the source URL and the user's privileges"));
    }
    let unknown = reports.iter().filter(|report| !report.is_equal()).count();
    if unknown == 0 {
        return Ok(());
    }
    let mut errors = reports.iter().flat_map(|report| &report.error);
    let exit =
        if errors.any(|error| error.cause == Cause::Denied) { Exit::Denied } else { Exit::Failed };
    let what = format!("{unknown} of {} tables could not be compared completely", reports.len());
    Err(CliError::unchanged(exit, INCOMPLETE, what).remedy(
        "fix the errors above, or add a longer --recheck for unsettled rows; then run this command again",
    ))
}

pub(super) fn result(report: &TableReport) -> &'static str {
    match (report.is_equal(), report.is_different()) {
        (true, _) => "equal",
        (_, true) => "different",
        _ => "incomplete",
    }
}

fn table_json(report: &TableReport) -> Value {
    let key = |Difference { verdict, key, columns }: &Difference| {
        let key: Map<_, _> = key.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
        json!({ "kind": verdict.name(), "key": key, "columns": columns })
    };
    let mut table = json!({
        "source": report.source.to_string(),
        "target": report.target.to_string(),
        "result": result(report),
        "rows": report.rows.to_string(),
        "fetched": report.fetched.to_string(),
        "missing_table": report.is_missing,
        "missing_columns": report.missing_columns,
        "ignored_columns": report.ignored_columns,
        "abandoned": report.is_abandoned,
        "error": report.error.as_ref().map(|it| json!({ "code": it.code, "what": it.what })),
    });
    for (verdict, count) in DifferenceKind::ALL.into_iter().zip(report.counts) {
        table[verdict.name()] = count.to_string().into();
    }
    table["keys"] = report.differences.iter().map(key).collect();
    table
}
