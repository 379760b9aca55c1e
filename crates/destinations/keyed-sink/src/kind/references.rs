//! Reads the source's foreign keys, from which a plan derives the joins of documents.

use std::collections::BTreeMap;

use highwater_connector::definitions::Detail;
use highwater_pipeline_traits::kind::Draft;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::qualified;
use highwater_verify::Database;

use super::CommandResult;

/// A foreign key, with the source's names.
#[derive(Clone, Debug)]
pub struct Reference {
    /// The qualified name of the referenced table.
    pub parent: String,
    /// The referring column for each referenced column.
    pub referring: BTreeMap<String, String>,
}

/// Returns the foreign keys of the selected tables, by the qualified names of the referring ones.
pub(super) async fn read_references(
    operator: &dyn Operator,
    draft: &Draft,
    source: Option<&mut Database>,
) -> CommandResult<BTreeMap<String, Vec<Reference>>> {
    let mut references = BTreeMap::<_, Vec<_>>::new();
    if let Some(source) = source {
        let tables: Vec<_> = draft.tables.iter().flatten().map(|it| it.name.clone()).collect();
        for (key, referring) in source.referring_columns(&tables).await? {
            let reference = Reference { parent: qualified(&key.parent), referring };
            references.entry(qualified(&key.table)).or_default().push(reference);
        }
    } else if let Some(reader) = &draft.definitions {
        for table in reader.read(operator, &draft.source_config, Detail::Tables).await?.tables {
            let keys = table.foreign_keys.into_iter().map(|key| Reference {
                parent: key.parent.qualified(),
                referring: key.parent_columns.into_iter().zip(key.columns).collect(),
            });
            references.insert(table.name.qualified(), keys.collect());
        }
    }
    Ok(references)
}
