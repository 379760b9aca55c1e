//! Checks the target database when the source is SQL Server or Oracle.
//!
//! The command cannot list the tables of such a source, so it checks every existing target table
//! that the sink might write.

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::{Choice, OVERWRITE};
use highwater_verify::{Database, Engine, TableName};

use super::copies::remove_written;
use super::earlier_copy::Differences;
use super::obstacles::{Features, TargetObstacle};
use super::offers::{Candidate, Candidates, OfferedTables};
use super::overwrite::OverwriteGuard;
use super::target_checks::{
    CheckSetup, CheckedTarget, conclude, filled_tables, missing_privileges,
};
use crate::shared::sql::bookkeeping::OFFSETS;

/// The pipeline settings that determine which target tables the sink might write.
pub(crate) struct WriteScope<'a> {
    /// The value of `--tables`. Empty if any table may be captured.
    pub(crate) tables: &'a [String],
    /// Whether the sink already exists and this run does not change the source connector's table
    /// list.
    pub(crate) is_unchanged: bool,
}

/// Checks that the target database is usable for a SQL Server or Oracle source. Does not modify the
/// database.
pub(crate) async fn check_target(
    target: &mut Database,
    setup: &CheckSetup<'_>,
    selection: &WriteScope<'_>,
    guard: &mut OverwriteGuard,
) -> Result<CheckedTarget, CommandError> {
    let schema = match target.engine {
        Engine::Postgres => target.value("SELECT current_schema()").await?,
        Engine::MySql => target.name.clone(),
    };
    let offsets_table = TableName { schema, table: OFFSETS.to_owned() };
    let existing: Vec<_> = target.tables().await?.into_iter().map(|table| table.name).collect();
    let may_be_written = |name: &TableName| match setup.format {
        // The tables keep their schema, and neither product allows a schema named public.
        None if target.engine == Engine::Postgres => name.schema != "public",
        Some(format) if format.contains('.') && target.engine == Engine::Postgres => true,
        format => {
            let named = format.and_then(|format| format.split_once('.')).map(|(schema, _)| schema);
            named.map_or(name.schema == offsets_table.schema, |it| {
                it == name.schema || it.contains('$')
            })
        }
    };

    let has_table_name = setup.format.is_none_or(|format| format.contains("${source.table}"));
    let mut copies: Vec<_> = existing.iter().filter(|name| may_be_written(name)).collect();
    copies.retain(|name| {
        !name.table.starts_with("highwater_")
            && (!has_table_name || may_be_copy(&name.table, selection.tables))
    });

    let wanted: Vec<_> = copies
        .iter()
        .map(|copy| (*copy, true))
        .chain([(&offsets_table, existing.contains(&offsets_table))])
        .collect();
    let features = Features::read(target, &wanted.iter().map(|(name, _)| *name).collect()).await?;
    let mut problems = Vec::from_iter(missing_privileges(target, wanted.into_iter(), setup).await?);
    problems.extend(features.unwritable());

    let mut candidates: Candidates =
        copies.iter().map(|copy| ((*copy).clone(), Candidate::default())).collect();
    if selection.is_unchanged {
        copies.clear();
    } else if setup.earlier.is_some() {
        remove_written(target, setup.sink, &mut copies).await?;
    }

    for (copy, candidate) in &mut candidates {
        candidate.is_joining = copies.contains(&copy);
    }
    let merged = setup.merged(target, &copies).await?;
    guard.check(target, &copies, &existing.iter().cloned().collect(), &merged).await?;
    copies.retain(|copy| !merged.contains(*copy));
    candidates.retain(|copy, _| !merged.contains(copy));

    if !setup.may_overwrite {
        let filled = filled_tables(target, copies, problems.is_empty()).await?;
        problems.extend(filled.map(|obstacle| TargetObstacle {
            what: format!("{} if the source has a table of that name", obstacle.what),
            advice: remedy![
                "name the source's tables with ",
                Choice::Tables,
                "; or, to discard those rows, ",
                OVERWRITE
            ],
            ..obstacle
        }));
    }

    let mut checked = conclude(target, setup, &features, problems).await?;
    checked.offered = OfferedTables::choose(target, setup, guard, &candidates).await?;
    if setup.may_overwrite && setup.new_sink.is_some() {
        checked.earlier_copy = Differences::of_unlisted(&existing);
    }
    Ok(checked)
}

/// Returns true if the target table named `copy` could be the replica of one of the source
/// `tables`. The names in `tables` are as given with `--tables`.
pub(super) fn may_be_copy(copy: &str, tables: &[String]) -> bool {
    // PostgreSQL and MySQL shorten a longer name.
    const MAX_WHOLE_NAME: usize = 59;
    let copy = copy.to_lowercase();
    let matches = |table: &String| {
        let name = table.rsplit('.').next().unwrap_or_default().trim().to_lowercase();
        // Wildcards and quotes split the name into pieces, all of which the copy's name must contain.
        name.split(['*', '[', ']', '"']).all(|piece| copy.contains(piece))
    };
    tables.is_empty() || copy.len() > MAX_WHOLE_NAME || tables.iter().any(matches)
}
