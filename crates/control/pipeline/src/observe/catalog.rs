//! Lists a source's tables and columns, each with the text that selects it on the command line.

use std::collections::{BTreeMap, BTreeSet};

use highwater_api::pipelines::{OfferedColumn, OfferedTable};
use highwater_cdc::filter::{NameFilter, is_optional_column};
use highwater_connector::definitions::{Column, Delivery, Detail, Table};
use highwater_connector::{UrlForm, patterns};
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::DefinitionReader;
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::selection::{selectable_tables, selected};
use highwater_verify::{Engine, Listed, ListedColumn, TableName};
use serde_json::Value;

use crate::plan::names::compiled;
use crate::source::plan::{EXCLUDED_COLUMNS, EXCLUDED_TABLES, TABLES};
use crate::source::spelling::is_optional;

const MAX_TABLES: usize = 1_000;
const MAX_COLUMNS: usize = 20_000;

/// The tables that a source offers. A partitioned table stands for its partitions.
pub(crate) struct OfferedCatalog {
    pub(crate) tables: Vec<OfferedTable>,
    origin: CatalogOrigin,
}

/// The facts that decide which of the tables a configuration selects.
enum CatalogOrigin {
    /// The same tables in the same order, as the database lists them.
    Database(Vec<Listed>),
    /// The source whose connector has listed them. Its patterns match the tables' offered names.
    Connector(&'static dyn UrlForm),
}

/// A table or a column that a configuration selects.
struct SelectedName<'a> {
    name: String,
    argument: &'a str,
}

impl OfferedCatalog {
    /// Lists the tables that `config` captures. Returns `None` if there are too many.
    pub(crate) async fn read(
        operator: &dyn Operator,
        source: &mut Endpoint,
        config: &Value,
    ) -> Result<Option<Self>, CommandError> {
        let mut database = source.connect(operator, STATEMENT_TIMEOUT).await?;
        let engine = database.engine;
        let mut roots = selected(config, &selectable_tables(&mut database, config).await?)?;
        let captured: BTreeSet<_> = roots.iter().map(|table| table.name.clone()).collect();
        roots.retain(|table| !table.ancestors.iter().any(|name| captured.contains(name)));
        if roots.len() > MAX_TABLES {
            return Ok(None);
        } else if roots.is_empty() {
            return Ok(Some(Self { tables: Vec::new(), origin: CatalogOrigin::Database(roots) }));
        }
        let Some(listed) = database.listed_columns(&roots, MAX_COLUMNS).await? else {
            return Ok(None);
        };

        let mut columns: BTreeMap<TableName, Vec<OfferedColumn>> = BTreeMap::new();
        for ListedColumn { table, name, type_name, is_key, .. } in listed {
            let argument = column_argument(engine, &table, &name);
            let column = OfferedColumn { name, argument, type_name, is_key };
            columns.entry(table).or_default().push(column);
        }

        let estimates = BTreeMap::from_iter(database.row_estimates().await.unwrap_or_default());
        let table = |listed: &Listed| OfferedTable {
            name: listed.name.to_string(),
            argument: table_argument(engine, &listed.name),
            rows: estimates.get(&listed.name).map(ToString::to_string),
            columns: columns.remove(&listed.name).unwrap_or_default(),
        };
        Ok(Some(Self {
            tables: roots.iter().map(table).collect(),
            origin: CatalogOrigin::Database(roots),
        }))
    }

    /// Does what [`Self::read`] does, for a source whose connector reads its definitions.
    pub(crate) async fn of_connector(
        operator: &dyn Operator,
        reader: &DefinitionReader,
        form: &'static dyn UrlForm,
        config: &Value,
    ) -> Result<Option<Self>, CommandError> {
        let all = reader.read(operator, config, Detail::Columns).await?.tables;
        let columns: usize = all.iter().map(|table| table.columns.len()).sum();
        let table = |Table { name, columns, key, .. }: &Table| {
            let argument = expressible(&name.dotted());
            let column = |column: &Column| OfferedColumn {
                name: column.name.clone(),
                argument: with_column(&argument, &column.name),
                type_name: column.declared.clone(),
                is_key: key.contains(&column.name),
            };
            let captured = columns.iter().filter(|own| own.delivery != Delivery::Uncaptured);
            let columns = captured.map(column).collect();
            OfferedTable { name: name.dotted(), argument, columns, ..Default::default() }
        };
        let tables = all.iter().map(table).collect();
        let origin = CatalogOrigin::Connector(form);
        Ok((all.len() <= MAX_TABLES && columns <= MAX_COLUMNS).then_some(Self { tables, origin }))
    }

    /// Returns the offered tables that `config` captures.
    fn captured(&self, config: &Value) -> Result<Vec<&OfferedTable>, CommandError> {
        match &self.origin {
            CatalogOrigin::Database(listed) => {
                let names: BTreeSet<_> =
                    selected(config, listed)?.into_iter().map(|table| table.name).collect();
                let offered = self.tables.iter().zip(listed);
                Ok(offered.filter(|(_, own)| names.contains(&own.name)).map(|(it, _)| it).collect())
            }
            CatalogOrigin::Connector(form) => {
                let [included, excluded] = [TABLES, EXCLUDED_TABLES]
                    .map(|key| patterns(config[form.key(key)].as_str().unwrap_or_default()));
                let filter = NameFilter::new(&included, &excluded, false)
                    .map_err(|error| CommandError::usage(error.to_string()))?;
                Ok(self.tables.iter().filter(|table| filter.accepts(&table.name)).collect())
            }
        }
    }

    /// Fails unless `config` captures exactly `tables`, if there are any, and excludes exactly
    /// `columns`. A connector ignores case, and a column may have been renamed since it was listed.
    pub(crate) fn confirm(
        &self,
        config: &Value,
        tables: &[String],
        columns: &[String],
    ) -> Result<(), CommandError> {
        // An optional column is typed, and not chosen from the list.
        let columns: Vec<_> = columns.iter().filter(|name| !is_optional(name)).cloned().collect();
        let mut excluded = patterns(config[EXCLUDED_COLUMNS].as_str().unwrap_or_default());
        excluded.retain(|pattern| !is_optional_column(pattern));
        let excluded = compiled(&excluded);

        let mut matched_tables = Vec::new();
        let mut matched_columns = Vec::new();
        for table in self.captured(config)? {
            matched_tables
                .push(SelectedName { name: table.name.clone(), argument: &table.argument });
            for OfferedColumn { name, argument, .. } in &table.columns {
                let name = format!("{}.{name}", table.name);
                matched_columns
                    .extend(excluded.matches(&name).then_some(SelectedName { name, argument }));
            }
        }
        if !tables.is_empty() {
            require_same("table", tables, &matched_tables)?;
        }
        require_same("column", &columns, &matched_columns)
    }
}

fn require_same(
    kind: &str,
    wanted: &[String],
    matched: &[SelectedName<'_>],
) -> Result<(), CommandError> {
    let refused = |what: String| CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", what);
    let mut remaining: Vec<&str> = wanted.iter().map(String::as_str).collect();
    for SelectedName { name, argument } in matched {
        let Some(at) = remaining.iter().position(|own| own == argument) else {
            let what = format!(
                "the source cannot tell {kind} {name} from another {kind} with a similar name"
            );
            return Err(refused(what).remedy("choose both or neither, or rename one of them"));
        };
        remaining.swap_remove(at);
    }

    match remaining.first() {
        Some(name) => Err(refused(format!("the source no longer has the {kind} {name}"))
            .remedy("review the tables and columns, because it may have another name now")),
        None => Ok(()),
    }
}

/// Replaces the characters that a flag cannot express with `*`, which matches any text.
fn expressible(name: &str) -> String {
    // The byte range without leading and trailing white space.
    let inner = name.len() - name.trim_start().len()..name.trim_end().len();
    let letter = |(at, letter): (usize, char)| {
        let is_plain = inner.contains(&at) && !letter.is_control() && !",\"`".contains(letter);
        if is_plain { letter } else { '*' }
    };
    name.char_indices().map(letter).collect()
}

fn table_argument(engine: Engine, name: &TableName) -> String {
    let [schema, table] = [&name.schema, &name.table].map(|part| expressible(part));
    match engine {
        Engine::MySql if schema.contains('.') => format!("`{schema}`.{table}"),
        _ => format!("{schema}.{table}"),
    }
}

fn column_argument(engine: Engine, table: &TableName, column: &str) -> String {
    with_column(&table_argument(engine, table), column)
}

fn with_column(table: &str, column: &str) -> String {
    let is_word = column.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
    let quote = if is_word { "" } else { "\"" };
    format!("{table}.{quote}{}{quote}", expressible(column))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unusual_name_has_an_argument_without_separators() {
        let table = TableName { schema: "my.shop".into(), table: "a,\"b\" c ".into() };
        assert_eq!(table_argument(Engine::Postgres, &table), "my.shop.a**b* c*");
        assert_eq!(column_argument(Engine::MySql, &table, "x.y"), "`my.shop`.a**b* c*.\"x.y\"");
    }

    #[test]
    fn a_selection_must_match_neither_more_nor_less_than_was_chosen() {
        let matched = |names: &[&'static str]| -> Vec<_> {
            names
                .iter()
                .map(|name| SelectedName { name: (*name).to_owned(), argument: name })
                .collect()
        };
        let compared = |names| require_same("table", &["s.a".to_owned()], &matched(names));
        assert!(compared(&["s.a"]).is_ok());
        assert!(compared(&["s.a", "s.A"]).unwrap_err().what.contains("cannot tell table s.A"));
        assert!(compared(&[]).unwrap_err().what.contains("no longer has"));
    }
}
