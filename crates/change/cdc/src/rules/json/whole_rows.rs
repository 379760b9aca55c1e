//! Finds the tables whose updates can lack values, for a webhook that needs whole rows.

use std::collections::BTreeSet;

use super::filter::Rules;
use super::masks::{Masks, list_first_names};
use crate::rules::catalog::{SourceCatalog, SourceColumn};
use crate::rules::lineage::{DescribedTable, present};
use crate::rules::names::is_topic_of;
use crate::rules::warning::OldValues;

/// The setting of an Oracle source that decides whether updates have their large objects.
pub const LOB_MODE: &str = "cdc.lob.mode";

/// Returns true if an Oracle source with this [`LOB_MODE`] delivers large objects only when a
/// statement writes them.
pub fn omits_unchanged_lobs(mode: &str) -> bool {
    mode.trim().eq_ignore_ascii_case("inline")
}

/// Returns the catalog of a source that [`omits_unchanged_lobs`]. No SQL makes it log them.
pub fn catalog_with_omitted_lobs(tables: &[DescribedTable]) -> SourceCatalog {
    let mut catalog = SourceCatalog::default();
    for DescribedTable { description, .. } in present(tables) {
        let columns = description.columns.iter().map(|column| {
            let declared = column.source_type.to_uppercase();
            let may_be_omitted = declared.ends_with("LOB") || declared.ends_with("XMLTYPE");
            SourceColumn { described: column.clone(), may_be_omitted, ..SourceColumn::default() }
        });
        catalog.tables.insert(description.table.clone(), columns.collect());
        catalog.old_values.push(OldValues { table: description.table.clone(), sql: None });
    }
    catalog
}

/// A `copy` webhook whose requests replace the receiver's documents with bare rows. A value that a
/// row lacks is erased there.
#[derive(Clone, PartialEq, Debug)]
pub struct ReplacingWebhook {
    rules: Rules,
    masks: Masks,
}

impl ReplacingWebhook {
    /// The setting to which a problem is attributed.
    pub const KEY: &str = "http.body";

    /// Reads a sink's settings. Returns `None` for any other sink.
    pub fn of<'a>(setting: impl Fn(&str) -> &'a str) -> Option<Self> {
        let has_value = |key: &str, value: &str| setting(key).trim().eq_ignore_ascii_case(value);
        if !has_value("http.mode", "copy")
            || !has_value(Self::KEY, "row")
            || has_value("http.method", "PATCH")
        {
            return None;
        }

        // The sink's own validation rejects an invalid list.
        let list = |key: &str| setting(key).parse::<serde_json::Value>().unwrap_or_default();
        Some(Self {
            rules: Rules::from_json(&list("http.rules")).unwrap_or_default(),
            masks: Masks::from_json(&list("http.masks")).unwrap_or_default(),
        })
    }

    /// Returns the webhook's tables whose updates can lack a value that it sends. If its `topics`
    /// are all named after tables, only those tables count.
    pub fn partial_tables(&self, catalog: &SourceCatalog, topics: &[&str]) -> PartialTables {
        let is_table_topic = |topic: &&str| catalog.tables.keys().any(|it| is_topic_of(topic, it));
        let reads_all = topics.is_empty() || !topics.iter().all(is_table_topic);

        let mut names = BTreeSet::new();
        for table in catalog.described() {
            let name = table.description.table.as_str();
            let is_read = reads_all || topics.iter().any(|topic| is_topic_of(topic, name));
            let is_at_risk = |column: &SourceColumn| {
                column.may_be_omitted
                    && !column.described.key
                    && !column.is_excluded
                    && !self.masks.removes(Some(name), Some(&table.aliases), &column.described.name)
            };

            let mut columns = catalog.tables.get(name).into_iter().flatten();
            if is_read && self.rules.may_deliver(&table) && columns.any(is_at_risk) {
                names.insert(name.to_owned());
            }
        }

        let partial = catalog.old_values.iter().filter(|it| names.contains(&it.table));
        PartialTables(partial.cloned().collect())
    }
}

/// The tables of a [`ReplacingWebhook`] whose updates can lack values.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartialTables(Vec<OldValues>);

impl PartialTables {
    /// Returns true if every row is whole.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes the tables that the `stored` webhook already has, so that they block no other edit.
    pub fn remove_stored(&mut self, stored: &Self) {
        let stored_tables: BTreeSet<_> = stored.0.iter().map(|it| &it.table).collect();
        self.0.retain(|it| !stored_tables.contains(&it.table));
    }

    /// Describes the risk and its remedy. The text continues a sentence about the webhook.
    pub fn problem(&self) -> Option<String> {
        const MERGE: &str = "set http.method=PATCH for a receiver that keeps omitted values";

        let tables = list_first_names(self.0.iter().map(|it| it.table.as_str()))?;
        let fixes: Option<BTreeSet<_>> = self.0.iter().map(|it| it.sql.as_deref()).collect();
        let remedy = match fixes {
            Some(fixes) => {
                format!("run in the source database: {}", Vec::from_iter(fixes).join("; "))
            }
            None => format!("publish all columns (PostgreSQL) or set {LOB_MODE}=reselect (Oracle)"),
        };

        Some(format!(
            "replaces each document with a row, but updates of {tables} can omit unchanged values, \
             which the receiver would lose; {MERGE}, or {remedy}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLACING: [(&str, &str); 2] = [("http.mode", "copy"), ("http.body", "row")];

    fn webhook(settings: &[(&str, &str)]) -> Option<ReplacingWebhook> {
        let all = [REPLACING.as_slice(), settings].concat();
        ReplacingWebhook::of(|key| all.iter().rfind(|it| it.0 == key).map_or("", |it| it.1))
    }

    /// Only `s.full` has its old rows logged, and only `s.short` has no long column.
    fn catalog() -> SourceCatalog {
        let mut catalog = SourceCatalog::default();
        for table in ["s.a", "s.b", "s.full", "s.short"] {
            let mut id = SourceColumn::new("id", "text", true);
            id.may_be_omitted = true;
            let mut body = SourceColumn::new("body", "text", false);
            body.may_be_omitted = table != "s.short";
            catalog.tables.insert(table.to_owned(), vec![id, body]);

            if table != "s.full" {
                let sql = Some(format!("ALTER {table}"));
                catalog.old_values.push(OldValues { table: table.to_owned(), sql });
            }
        }
        catalog
    }

    fn partial(settings: &[(&str, &str)], topic: &str) -> PartialTables {
        webhook(settings).unwrap().partial_tables(&catalog(), &[topic])
    }

    #[test]
    fn only_a_copy_of_bare_rows_without_patch_replaces_documents() {
        assert!(webhook(&[]).is_some());
        assert!(webhook(&[("http.method", "PUT"), ("http.body", " Row")]).is_some());
        for other in [("http.method", "patch"), ("http.body", "record"), ("http.mode", "events")] {
            assert_eq!(webhook(&[other]), None, "{other:?}");
        }
    }

    #[test]
    fn only_the_long_values_that_are_sent_need_old_rows() {
        let rules = r#"[{"action": "include", "filter": {"objectNames": ["s.b", "s.full"]}}]"#;
        let removed = r#"[{"table": "s.a", "column": "body", "remove": true}]"#;
        let masked = r#"[{"table": "s.a", "column": "body"}]"#;
        for (setting, topic, sql) in [
            (("http.masks", masked), "shop", ": ALTER s.a; ALTER s.b"),
            (("http.masks", removed), "shop", ": ALTER s.b"),
            (("http.rules", rules), "shop", ": ALTER s.b"),
            (("http.rules", ""), "shop.s.a", ": ALTER s.a"),
        ] {
            let problem = partial(&[setting], topic).problem().unwrap();
            assert!(problem.ends_with(sql), "{problem}");
        }
        assert_eq!(partial(&[], "shop.s.short").problem(), None);
    }

    #[test]
    fn inline_large_objects_need_another_mode() {
        let mut oracle = SourceCatalog::default();
        for (table, declared) in [("S.DOCS", "CLOB"), ("S.NAMES", "VARCHAR2(4000)")] {
            oracle.tables.insert(table.to_owned(), vec![SourceColumn::new("V", declared, false)]);
        }

        let catalog = catalog_with_omitted_lobs(&oracle.described());
        let problem = webhook(&[]).unwrap().partial_tables(&catalog, &[]).problem().unwrap();
        assert!(problem.contains("of S.DOCS can") && problem.contains("reselect"), "{problem}");
    }

    #[test]
    fn an_edit_answers_only_for_its_new_tables() {
        let mut tables = partial(&[], "shop");
        tables.remove_stored(&partial(&[], "shop.s.a"));
        assert_eq!(tables, partial(&[], "shop.s.b"));
    }
}
