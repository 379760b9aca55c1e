//! Tries a destination's masks on some of the source's rows.
//!
//! A copy with `schema: full` gets the source's check constraints, which would reject a masked value that fails
//! them. So sampled rows are masked here, and the source database evaluates each constraint on the results.
//! The samples also show whether each path of a `fields` mask occurs in its column.

use std::collections::BTreeSet;

use highwater_cdc::rules::shape::{ColumnMask, MaskSpec};
use highwater_cdc::schema::described_types::DescribedType;
use highwater_cdc::types::DataType;
use highwater_connector::{TableDescription, name_parts};
use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{SchemaLevel, Settings};
use highwater_verify::{Database, Engine};

use super::binding::{DestinationView, SentColumn};
use super::preview::{SAMPLED_ROWS, marked_text};
use crate::file::DestinationSpec;
use crate::file::shape::MASK;
use crate::observe::checks::Checks;
use crate::plan::shape::constraints::ConstraintKind;

type Result<T> = std::result::Result<T, CommandError>;
/// The text of each value, or `None` for NULL.
type SampledRow = Vec<Option<String>>;

/// The table and the name of each check constraint that no masked row has failed.
pub(super) type PassedChecks = BTreeSet<(String, String)>;

/// The most rows that are masked. They come from the first `SAMPLED_ROWS` rows of a table.
const TRIED_ROWS: usize = 100;
/// The size at which a statement gets no further rows. MySQL accepts 4 MiB by default, or more.
const MAX_STATEMENT_BYTES: usize = 1 << 20;

/// Leaves out a constraint that calls a user's code, which would run with the privileges of Highwater's login.
const POSTGRES_IS_BUILT_IN: &str = "\
    NOT EXISTS (SELECT FROM pg_depend d
        LEFT JOIN pg_operator o ON d.refclassid = o.tableoid AND d.refobjid = o.oid
        JOIN pg_proc p ON d.refclassid = p.tableoid AND d.refobjid = p.oid OR p.oid = o.oprcode
        JOIN pg_language l ON l.oid = p.prolang
        WHERE d.classid = c.tableoid AND d.objid = c.oid AND l.lanname NOT IN ('internal', 'c'))";

/// Unlike MariaDB, MySQL escapes the quotes and backslashes of an expression once more.
const MYSQL_EXPRESSION: &str = r"IF(VERSION() LIKE '%MariaDB%', check_clause,
    REPLACE(REPLACE(check_clause, '\\''', ''''), '\\\\', '\\'))";

/// A check constraint of a table or of a column's domain.
struct CheckConstraint {
    name: String,
    expression: String,
    /// The column that a domain's expression calls `VALUE`.
    domain_column: Option<String>,
}

impl Checks<'_> {
    /// Fails if a masked row breaks a check constraint, and warns of masks that may be mistakes.
    /// `source` has the source connector's settings. A constraint that could not be tried is
    /// missing from the result, and the caller rejects a mask under it.
    pub(super) async fn try_masks(
        &self,
        spec: &DestinationSpec,
        source: &Settings,
        view: &DestinationView<'_>,
        level: SchemaLevel,
    ) -> Result<PassedChecks> {
        for constant in &spec.part.shape.doubtful_constants {
            let cause = format!(
                "the mask {:.60} is a constant, so every row gets this text",
                constant.value
            );
            self.warn(format!(
                "{}; write {{constant: TEXT}} if that is intended, or else {{template: \
                 \"{{hash}}@example.com\"}} or {{hash: shape}}",
                self.wanted.spec.mistake(constant.line, cause, "").what
            ));
        }

        let mut passed = PassedChecks::new();
        // Connect only if there are paths to look for, or constraints that the copy gets.
        let mut masks = view.shape.spec().0.values().flat_map(|table| table.mask.values());
        if !masks.any(|it| matches!(it, MaskSpec::Fields(_)) || level == SchemaLevel::Full) {
            return Ok(passed);
        }
        let Some(mut endpoint) = self.endpoint(source)? else { return Ok(passed) };
        let mut database = endpoint.connect(self.context.api.operator(), STATEMENT_TIMEOUT).await?;

        for table in view.selected() {
            // A table without rules, or whose rules do not fit its columns, has no mask to try.
            let Ok(Some(shape)) = view.bind(table) else { continue };
            let columns = view.columns(table, Some(&shape));
            let mut sampler = TableSampler { database: &mut database, table };

            for column in &columns {
                for path in sampler.absent_paths(column).await {
                    self.warn(format!(
                        "{}: no sampled value of {table}.{} has the path {path}, so its mask may hide \
                         nothing; check the spelling",
                        spec.key,
                        name_of(column)
                    ));
                }
            }

            if level == SchemaLevel::Full && columns.iter().any(has_masked_values) {
                for name in self.try_checks(spec, view, &mut sampler, &columns).await? {
                    // A partition's result also counts for the partitioned tables above it.
                    let names = view.tables.names_of(table).into_iter();
                    passed.extend(names.map(|table| (table, name.clone())));
                }
            }
        }
        Ok(passed)
    }

    /// Returns the names of a table's check constraints that its masked rows pass.
    async fn try_checks(
        &self,
        spec: &DestinationSpec,
        view: &DestinationView<'_>,
        sampler: &mut TableSampler<'_>,
        columns: &[SentColumn<'_>],
    ) -> Result<Vec<String>> {
        let table = sampler.table;
        let mut passed = Vec::new();

        for check in sampler.checks().await {
            // No copy has a constraint on a column that it does not get.
            let Some(inputs) = check.inputs(view, table, columns) else {
                passed.push(check.name);
                continue;
            };
            // This constraint is not tried, so it has not passed. The caller rejects it only if one
            // of its columns has a mask that could break it.
            let Some(masked) = inputs.iter().find(|it| check.applies_to_mask_of(it)) else {
                continue;
            };

            match sampler.rejects_masked_rows(&check, &inputs).await {
                Ok(false) => passed.push(check.name),
                Ok(true) => {
                    let column = name_of(masked);
                    let line = spec.part.shape.line_of(MASK, table, Some(column));
                    return Err(self.wanted.spec.mistake(
                        line.unwrap_or(spec.part.line),
                        format!("the mask of {table}.{column} fails the check constraint {}", check.name),
                        "use a mask that passes it, such as a template or {hash: shape}; or leave the \
                         column out, or use schema: tables, which copies no check constraints",
                    ));
                }
                // The caller rejects a mask under a constraint that has not passed.
                Err(_) => {}
            }
        }
        Ok(passed)
    }
}

fn name_of<'a>(column: &SentColumn<'a>) -> &'a str {
    &column.source.described.name
}

fn mask_of<'a>(column: &SentColumn<'a>) -> Option<&'a ColumnMask> {
    column.shaped?.mask.as_ref()
}

fn has_masked_values(column: &SentColumn<'_>) -> bool {
    mask_of(column).is_some_and(|mask| *mask.spec() != MaskSpec::Null)
}

impl CheckConstraint {
    /// Returns the columns that the expression reads, or `None` if the destination lacks one.
    fn inputs<'c, 's>(
        &self,
        view: &DestinationView<'_>,
        table: &str,
        columns: &'c [SentColumn<'s>],
    ) -> Option<Vec<&'c SentColumn<'s>>> {
        let parts = view.tables.constraints.iter().filter(|it| {
            it.kind == ConstraintKind::Check && it.table == table && it.constraint == self.name
        });
        let names: BTreeSet<_> = match &self.domain_column {
            Some(column) => [column].into(),
            None => parts.map(|it| &it.column).collect(),
        };

        // The destination never receives the original values of a column that the source connector
        // masks, so such a column counts as missing.
        let sent = columns.iter().filter(|it| !it.is_masked_by_source);
        names.into_iter().map(|name| sent.clone().find(|it| name_of(it) == name.as_str())).collect()
    }

    fn applies_to_mask_of(&self, column: &SentColumn<'_>) -> bool {
        match mask_of(column).map(ColumnMask::spec) {
            None | Some(MaskSpec::Null) => false,
            // A copy gets a domain's base type, without its constraint. Stored pipelines with these masks
            // rely on that, so they must not be rejected.
            Some(MaskSpec::Hash | MaskSpec::Constant(_)) => self.domain_column.is_none(),
            Some(_) => true,
        }
    }
}

/// Reads the first rows of one table.
struct TableSampler<'a> {
    database: &'a mut Database,
    table: &'a str,
}

impl TableSampler<'_> {
    fn quoted_table(&self) -> String {
        let engine = self.database.engine;
        name_parts(self.table).iter().map(|part| engine.quoted(part)).collect::<Vec<_>>().join(".")
    }

    fn column_list(&self, columns: &[&SentColumn<'_>]) -> String {
        let names = columns.iter().map(|it| self.database.engine.quoted(name_of(it)));
        names.collect::<Vec<_>>().join(", ")
    }

    /// Returns original rows that satisfy `condition` and have a value to mask.
    async fn rows(
        &mut self,
        columns: &[&SentColumn<'_>],
        condition: &str,
    ) -> Result<Vec<SampledRow>> {
        let engine = self.database.engine;
        // Each value is read in full, after an `=` that distinguishes it from NULL.
        let is_whole = true;
        let texts: Vec<_> =
            columns.iter().map(|it| marked_text(engine, it.source, is_whole)).collect();
        let masked = columns.iter().filter(|it| has_masked_values(it));
        let has_value: Vec<_> =
            masked.map(|it| format!("{} IS NOT NULL", engine.quoted(name_of(it)))).collect();

        let sql = format!(
            "SELECT {} FROM (SELECT {} FROM {} LIMIT {SAMPLED_ROWS}) t \
             WHERE ({condition}) IS NOT FALSE AND ({}) LIMIT {TRIED_ROWS}",
            texts.join(", "),
            self.column_list(columns),
            self.quoted_table(),
            has_value.join(" OR ")
        );
        let rows = self.database.rows(&sql).await?;
        Ok(rows
            .iter()
            .map(|row| row.iter().map(|it| it.strip_prefix('=').map(str::to_owned)).collect())
            .collect())
    }

    /// Returns the paths of a column's mask that none of its values has. Returns none if it has no values.
    async fn absent_paths<'s>(&mut self, column: &SentColumn<'s>) -> Vec<&'s str> {
        let mask = mask_of(column).filter(|it| matches!(it.spec(), MaskSpec::Fields(_)));
        let Some(mask) = mask else { return Vec::new() };

        // The result is used only for a warning, so a failed query counts as an empty sample.
        let rows = self.rows(&[column], "TRUE").await.unwrap_or_default();
        let values: Vec<_> = rows.iter().flatten().flatten().map(String::as_str).collect();
        if values.is_empty() { Vec::new() } else { mask.absent_paths(&values) }
    }

    /// Returns the check constraints that can be evaluated. If the query fails, the list is empty,
    /// and so no constraint passes.
    async fn checks(&mut self) -> Vec<CheckConstraint> {
        let engine = self.database.engine;
        let sql = match engine {
            Engine::Postgres => format!(
                "SELECT conname, pg_get_expr(conbin, conrelid), COALESCE(attname, '') FROM pg_constraint c
                 LEFT JOIN pg_attribute ON atttypid = contypid AND NOT attisdropped
                 WHERE contype = 'c' AND {}::regclass IN (conrelid, attrelid) AND {POSTGRES_IS_BUILT_IN}",
                engine.literal(&self.quoted_table())
            ),
            Engine::MySql => format!(
                "SELECT constraint_name, {MYSQL_EXPRESSION}, '' FROM information_schema.check_constraints
                 NATURAL JOIN information_schema.table_constraints WHERE (table_schema, table_name) = ({})",
                name_parts(self.table).iter().map(|it| engine.literal(it)).collect::<Vec<_>>().join(", ")
            ),
        };

        let mut checks = Vec::new();
        for row in self.database.rows(&sql).await.unwrap_or_default() {
            if let Ok([name, expression, column]) = <[String; 3]>::try_from(row) {
                let domain_column = if column.is_empty() { None } else { Some(column) };
                checks.push(CheckConstraint { name, expression, domain_column });
            }
        }
        checks
    }

    /// Returns true if a masked row fails a constraint that its original passes. No statement contains
    /// the original of a masked value.
    async fn rejects_masked_rows(
        &mut self,
        check: &CheckConstraint,
        inputs: &[&SentColumn<'_>],
    ) -> Result<bool> {
        let engine = self.database.engine;
        // A domain's expression reads a column named `value`, so it cannot select the table's rows.
        let (alias, condition) = match check.domain_column {
            Some(_) => (" AS value", "TRUE"),
            None => ("", check.expression.as_str()),
        };

        let mut rows = self.rows(inputs, condition).await?;
        // These masks keep nothing of a value, so they can be tried in an empty table too.
        if let [only] = inputs
            && let Some(MaskSpec::Hash | MaskSpec::Constant(_) | MaskSpec::Template(_)) =
                mask_of(only).map(ColumnMask::spec)
        {
            rows.extend((0..TRIED_ROWS).map(|number| vec![Some(number.to_string())]));
        }

        // The first query has no rows. It gives the literals the columns' types and collations.
        let mut union = format!(
            "SELECT {}{alias} FROM {} WHERE FALSE",
            self.column_list(inputs),
            self.quoted_table()
        );
        for row in rows {
            let values =
                inputs.iter().zip(row).map(|(column, value)| masked_literal(engine, column, value));
            let values = values.collect::<Vec<_>>().join(", ");
            if union.len() + values.len() <= MAX_STATEMENT_BYTES {
                union.extend([" UNION ALL SELECT ", values.as_str()]);
            }
        }

        let sql =
            format!("SELECT 1 FROM ({union}) t WHERE ({}) IS FALSE LIMIT 1", check.expression);
        Ok(!self.database.rows(&sql).await?.is_empty())
    }
}

/// Returns the SQL for a value as the destination gets it.
fn masked_literal(engine: Engine, column: &SentColumn<'_>, value: Option<String>) -> String {
    use DataType as T;

    let value = match mask_of(column) {
        Some(mask) => mask.apply(value.as_deref()),
        None => value,
    };
    let Some(text) = value else { return "NULL".to_owned() };
    if engine == Engine::Postgres {
        return engine.literal(&text);
    }

    // In MySQL, a union with a string is a string.
    let kind = DescribedType::of(&TableDescription::default(), &column.source.described).kind;
    match (kind, text.strip_prefix(r"\x")) {
        (T::Binary { .. }, Some(hex)) => format!("UNHEX({})", engine.literal(hex)),
        (T::Text(..) | T::Json | T::Enum, _) => engine.literal(&text),
        _ if text.parse::<serde_json::Number>().is_ok() => text,
        _ => engine.literal(&text),
    }
}
