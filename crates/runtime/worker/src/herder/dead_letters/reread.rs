//! Replays the dead letters of a database target by requesting snapshots of their rows. The source
//! orders those rows against its changes, so they never overwrite newer ones.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::decode::Operation;
use highwater_cdc::rules::shape;
use highwater_cdc::rules::shape::ShapeSpec;
use highwater_connector::text::shell_word;
use highwater_connector::{Dialect, TableDescription};

use super::reads::{Reads, Scope, Spans};
use super::{DeadLetterResolver, LetterOutcome, NO_ORIGIN, Outcomes};
use crate::dead_letters::reread::{Group, Reread, Rows};
use crate::dead_letters::{Letter, LetterId, Queue, reread};
use crate::herder::Refusal;
use crate::plan::SourcePipeline;

/// The rows that replace each letter of one table.
type TableLetters = BTreeMap<LetterId, Rows>;

/// Requests the snapshots that replace `letters`, grouped by topic and table. `removes_rows` is true if
/// a whole snapshot removes the rows that the source no longer has.
pub(super) async fn all(
    resolver: &DeadLetterResolver,
    letters: &[Letter],
    removes_rows: bool,
    queue: &mut Queue<'_>,
    reads: &mut Reads,
) -> Result<Outcomes, Refusal> {
    // The source finds no row by a key that the sink has hashed or renamed.
    let shape = ShapeSpec::parse(
        resolver.registry.sink_pipeline(&queue.connector)?.config.text(shape::SETTING),
    );
    let has_source_keys = shape.is_ok_and(|shape| !shape.has_hashes() && !shape.has_renames());

    let swept_tables = &mut queue.resolved.swept_tables;
    let spans: Spans = letters.iter().map(|letter| (letter.id, letter.span_start)).collect();
    let mut outcomes = Outcomes::new();
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for letter in letters {
        topics
            .entry(letter.cause.as_ref().map(|cause| &cause.origin.topic))
            .or_default()
            .push(letter);
    }

    for (topic, letters) in topics {
        let Some(source) = topic.and_then(|topic| resolver.registry.source_writing(topic)) else {
            let why = topic.map_or(NO_ORIGIN.to_owned(), |topic| {
                format!("no source connector writes topic {topic}")
            });
            outcomes.extend(
                letters.iter().map(|letter| (letter.id, LetterOutcome::Failed(why.clone()))),
            );
            continue;
        };

        let described = resolver.sources.described_tables(&source).await?;
        // `d` is Debezium's code for deletes.
        let removes_rows = removes_rows && !source.config.list("skipped.operations").contains(&"d");
        let dialect = if has_source_keys { dialect(&source) } else { None };
        let mut tables = BTreeMap::<String, TableLetters>::new();
        for letter in letters {
            match plan(letter, &described, dialect, removes_rows, swept_tables) {
                Ok(Reread { table, rows }) => {
                    drop(tables.entry(table).or_default().insert(letter.id, rows))
                }
                Err(why) => drop(outcomes.insert(letter.id, LetterOutcome::Failed(why))),
            }
        }

        for (table, letters) in tables {
            for Group { condition, letters } in reread::grouped(&letters) {
                let scope = Scope {
                    sink: queue.connector.clone(),
                    topic_id: queue.resolved.topic_id.clone(),
                    source: source.name.clone(),
                    table: table.clone(),
                    condition,
                };
                let group_spans =
                    letters.iter().filter_map(|id| Some((*id, *spans.get(id)?))).collect();
                let detail = describe(&scope);
                let outcome = match Box::pin(reads.add(resolver, scope, group_spans)).await {
                    Ok(()) => LetterOutcome::Requested(detail),
                    Err(refusal) => LetterOutcome::Failed(refusal.message()),
                };
                outcomes.extend(letters.iter().map(|id| (*id, outcome.clone())));
            }
            swept_tables.extend(letters.values().any(|rows| *rows == Rows::Sweep).then_some(table));
        }
    }
    Ok(outcomes)
}

fn plan(
    letter: &Letter,
    described: &[TableDescription],
    dialect: Option<Dialect>,
    removes_rows: bool,
    swept_tables: &BTreeSet<String>,
) -> Result<Reread, String> {
    let change = letter.change().ok_or("the record is not a database change in JSON")?;
    let mut read = reread::plan(&change, described, dialect)?;
    // A snapshot with a skipped row removes nothing, so an earlier replay's sweep may still be due.
    if removes_rows
        && change.operation == Operation::SnapshotRow
        && swept_tables.contains(&read.table)
    {
        read.rows = Rows::Sweep;
    }
    if read.rows == Rows::Sweep && !removes_rows {
        return Err(
            "rows may have to be removed, which this pipeline's snapshots do not do".to_owned()
        );
    }
    Ok(read)
}

fn describe(Scope { source, table, condition, .. }: &Scope) -> String {
    let extent = if condition.is_some() { "the key in" } else { "all of" };
    format!("a read of {extent} {table}; see highwater snapshot {} --status", shell_word(source))
}

/// Returns the dialect of a source's conditions, unless transforms may have changed its keys.
fn dialect(source: &SourcePipeline) -> Option<Dialect> {
    if source.conversion.as_ref().is_some_and(|conversion| conversion.has_transforms()) {
        return None;
    }
    source.connector.classes().iter().find_map(|class| match *class {
        "postgres" => Some(Dialect::Postgres),
        "mysql" => Some(Dialect::MySql),
        "sqlserver" => Some(Dialect::SqlServer),
        "oracle" => Some(Dialect::Oracle),
        _ => None,
    })
}
