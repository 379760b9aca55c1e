//! Reads the source's foreign keys, from which a plan derives the joins of documents, and against which
//! `verify` checks them.

use std::collections::BTreeMap;

use highwater_connector::definitions::Detail;
use highwater_pipeline_traits::kind::{Draft, OutlineMember, referenced_columns};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::qualified;
use highwater_verify::{Database, Engine, NestedTable, TableName};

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
        references = query_references(source, &tables).await?;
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

/// Returns the foreign keys from and to `tables`, by the qualified names of the referring tables.
pub(super) async fn query_references(
    source: &mut Database,
    tables: &[TableName],
) -> CommandResult<BTreeMap<String, Vec<Reference>>> {
    let mut references = BTreeMap::<_, Vec<_>>::new();
    for (key, referring) in source.referring_columns(tables).await? {
        let reference = Reference { parent: qualified(&key.parent), referring };
        references.entry(qualified(&key.table)).or_default().push(reference);
    }
    Ok(references)
}

/// Compares the joins that a sink has stored with the source's foreign keys. No I/O.
pub(super) struct JoinCheck<'a> {
    pub(super) references: &'a BTreeMap<String, Vec<Reference>>,
    pub(super) engine: Engine,
    /// Returns the source's name of a table's field.
    pub(super) column_of: &'a dyn Fn(&str, &str) -> String,
}

impl JoinCheck<'_> {
    /// Returns the name of a member of `outer`, on any level, whose join contradicts a foreign key. `joins`
    /// are in the order of `members`.
    pub(super) fn contradicted_member<'m>(
        &self,
        outer: &str,
        members: &'m [OutlineMember],
        joins: &[NestedTable],
    ) -> Option<&'m str> {
        for (member, join) in members.iter().zip(joins) {
            if self.is_contradicted(outer, member, join) {
                return Some(&member.name);
            }
            let inner = self.contradicted_member(&member.table, &member.members, &join.nested);
            if inner.is_some() {
                return inner;
            }
        }
        None
    }

    fn is_contradicted(&self, outer: &str, member: &OutlineMember, join: &NestedTable) -> bool {
        let (referring, referred) = member.sides(outer);
        let by: Vec<_> = member.by.iter().map(|field| self.column(referring, field)).collect();
        let to = join.links.iter().map(|it| if member.is_many { &it.outer } else { &it.inner });
        let to: Vec<_> = to.map(|field| self.column(referred, field)).collect();

        let keys = self.references.get(referring).into_iter().flatten();
        let keys: Vec<_> =
            keys.filter(|it| it.parent == referred).map(|it| self.pairs(it)).collect();

        let by: Vec<_> = by.iter().map(String::as_str).collect();
        let to: Vec<_> = to.iter().map(String::as_str).collect();
        match referenced_columns(&by, &to, &Vec::from_iter(&keys)) {
            Ok(named) => named.is_some_and(|named| named != to),
            Err(_) => true,
        }
    }

    fn column(&self, table: &str, field: &str) -> String {
        self.folded(&(self.column_of)(table, field))
    }

    fn pairs(&self, key: &Reference) -> BTreeMap<String, String> {
        key.referring.iter().map(|(to, by)| (self.folded(to), self.folded(by))).collect()
    }

    /// MySQL ignores the case of columns, so a foreign key can spell one differently.
    fn folded(&self, column: &str) -> String {
        if self.engine == Engine::MySql { column.to_lowercase() } else { column.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use highwater_pipeline_traits::kind::DocumentOutline;
    use highwater_verify::{Link, LinkMatching};

    use super::*;

    #[test]
    fn a_join_must_lead_to_the_column_that_its_foreign_key_names() {
        let outline = r#"{"s.a": {"b": {"one": "s.b", "by": ["by"]}}}"#;
        let members = &DocumentOutline::parse(outline).unwrap().roots["s.a"];
        let link = Link { outer: "by".into(), inner: "id".into(), matching: LinkMatching::Exact };
        let joins = [NestedTable {
            field: "b".into(),
            table: "s.b".into(),
            links: vec![link],
            nested: Vec::new(),
        }];

        for (to, by, expected) in
            [("ID", "by", None), ("number", "other", None), ("number", "by", Some("b"))]
        {
            let key =
                Reference { parent: "s.b".into(), referring: [(to.into(), by.into())].into() };
            let check = JoinCheck {
                references: &[("s.a".into(), vec![key])].into(),
                engine: Engine::MySql,
                column_of: &|_, field| field.to_owned(),
            };
            assert_eq!(check.contradicted_member("s.a", members, &joins), expected);
        }
    }
}
