//! Lists the definitions that differ, for `highwater verify` and `highwater cutover`.

use highwater_connector::Retry;
use highwater_database::Address;
use highwater_pipeline_traits::connector::Connector;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Comparison, Difference, Impact};
use highwater_verify::{CopyOptions, Database, Engine, NoteKind, Scope};

use crate::checks::plan::schema::{failed, shape_of};
use crate::checks::stored::config::LEVEL;
use crate::definitions::Omission;
use crate::definitions::differences::{CopiedExtent, TargetWriter, differences};
use crate::definitions::shaped::alters_tables;
use crate::shared::record::TableName;
use crate::shared::settings::{CopyLevel, ROLE_MAP};
use crate::shared::target::ShownGrants;

/// Returns a sentence for each group of definitions that a comparison within one engine misses.
pub(crate) async fn unseen(
    source: &mut Database,
    target: &mut Database,
    sink: Option<&Connector>,
) -> Result<Vec<String>, CommandError> {
    let mut sentences = Vec::from_iter(uncompared(source, target, sink).await?.map(str::to_owned));
    if !has_own_definitions(sink) {
        for (label, cause) in hidden_kinds(source).await? {
            sentences
                .push(format!("the target may lack {label} that the source has, because {cause}"));
        }
    }
    Ok(sentences)
}

/// Describes the definitions that are not compared although both databases have one engine.
pub(crate) async fn uncompared(
    source: &mut Database,
    target: &mut Database,
    sink: Option<&Connector>,
) -> Result<Option<&'static str>, CommandError> {
    if has_own_definitions(sink) {
        return Ok(Some("the definitions of a copy with columns, mask or rename are not compared"));
    }

    let flavour = "SELECT VERSION() LIKE '%MariaDB%'";
    if [source.engine, target.engine] == [Engine::MySql; 2]
        && source.value(flavour).await? != target.value(flavour).await?
    {
        return Ok(Some(
            "between MySQL and MariaDB, check constraints, generation expressions, collations, column clauses, \
             partitioning clauses and table options are not compared",
        ));
    }
    Ok(None)
}

/// Returns the kinds of object that a MySQL source may hide from its user, each with the cause.
pub(crate) async fn hidden_kinds(
    source: &mut Database,
) -> Result<Vec<(&'static str, String)>, CommandError> {
    if source.engine != Engine::MySql {
        return Ok(Vec::new());
    }

    let grants = ShownGrants::new(source.rows("SHOW GRANTS").await?.concat(), false);
    let database = source.engine.quoted(&source.name);
    let hidden = grants.hidden_kinds(&source.name).map(|hidden| {
        let privilege = hidden.privileges[0];
        let cause =
            format!("the source's user does not have the {privilege} privilege on {database}");
        (hidden.label, cause)
    });
    Ok(hidden.collect())
}

/// Returns true if the sink's shaping rules make its tables differ from the source's.
fn has_own_definitions(sink: Option<&Connector>) -> bool {
    sink.is_some_and(|sink| alters_tables(&shape_of(&sink.config)))
}

/// Removes the notes on PostgreSQL's indexes in favour of [`compare`], which also recognizes a
/// condition that the target prints differently.
pub(crate) fn drop_index_notes(addresses: [&Address; 2], comparison: &mut Comparison) {
    if matches!(addresses, [Address::Postgres(_), Address::Postgres(_)]) {
        comparison.notes.retain(|note| note.kind != NoteKind::Index);
    }
}

/// Compares the definitions of two databases of one engine, and changes nothing. `is_finished` tells
/// whether a cut-over of `sink` has created all that it can, and `omissions` are what it has left out.
pub(crate) async fn compare(
    addresses: [&Address; 2],
    scope: Scope<'_>,
    options: &CopyOptions,
    sink: Option<&Connector>,
    is_finished: bool,
    omissions: &[Omission],
) -> Result<Vec<Difference>, CommandError> {
    // Two engines have different variants of `Address`.
    if std::mem::discriminant(addresses[0]) != std::mem::discriminant(addresses[1])
        || has_own_definitions(sink)
    {
        return Ok(Vec::new());
    }

    let to_record_name = |name: highwater_verify::TableName| TableName {
        schema: Some(name.schema),
        table: name.table,
    };
    let tables = scope.tables.iter().flat_map(|table| table.ancestors.iter().chain([&table.name]));
    let extent = CopiedExtent {
        names: tables
            .map(|name| (to_record_name(name.clone()), to_record_name(scope.names.of(name))))
            .collect(),
        default_schema: scope.names.unqualified("").schema,
        roles: sink.and_then(|sink| sink.config[ROLE_MAP].as_str()).unwrap_or_default().to_owned(),
        is_whole: scope.is_whole,
        is_filtered: sink.is_some_and(|sink| shape_of(&sink.config).has_filters()),
        level: sink.map(|sink| match sink.setting(LEVEL).trim().to_lowercase().as_str() {
            "full" => CopyLevel::Full,
            "tables" => CopyLevel::Tables,
            _ => CopyLevel::None,
        }),
    };

    let is_hidden = |name: &TableName, column: &str| {
        let schema = name.schema.clone().unwrap_or_default();
        options.ignores(&highwater_verify::TableName { schema, table: name.table.clone() }, column)
    };
    let writer = sink.map(|sink| TargetWriter { sink: &sink.name, is_finished, omissions });
    match Box::pin(differences(addresses, extent, writer, is_hidden)).await {
        Err(error) if error.retry == Retry::Never => {
            let what = format!("were not compared, because {}", error.what);
            Ok(vec![Difference::new("definitions", what, Impact::Essential)])
        }
        outcome => outcome.map_err(|error| failed(error.into())),
    }
}
