//! Reads a table's columns, including inherited ones, from `sys_db_object` and `sys_dictionary`.

use std::collections::{BTreeMap, BTreeSet};

use crate::answer::Answer;
use crate::call::Call;
use crate::client::Client;
use crate::error::Error;
use crate::query::is_name;

/// Maximum number of ancestor tables that are followed.
const MAX_ANCESTORS: usize = 32;
const PAGE_ROWS: usize = 1_000;
const MAX_COLUMNS: usize = 20_000;

/// Maximum number of table names in one query, which must fit into a URL.
pub(crate) const NAMES_AT_ONCE: usize = 50;

/// The part of a table's definition that the user may read.
#[derive(Debug, Default)]
pub(crate) struct Definition {
    /// Maps each column name to its ServiceNow type (`internal_type`). The type is empty if the
    /// user may not read it.
    pub(crate) columns: BTreeMap<String, String>,
    /// The reason why `columns` may be incomplete, such as a hidden parent table.
    pub(crate) gap: Option<String>,
    /// The columns with `active=false`, which rows lack although no access rule hides them.
    pub(crate) inactive: BTreeSet<String>,
    /// The table and the tables that it extends.
    pub(crate) lineage: Vec<String>,
}

/// A table and the tables that it extends, as far as they are visible.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    pub(crate) tables: Vec<String>,
    /// Whether the last of the tables extends no other.
    pub(crate) is_complete: bool,
}

impl Lineage {
    pub(crate) fn contains(&self, table: &str) -> bool {
        self.tables.iter().any(|it| it == table)
    }

    async fn read(client: &Client, table: &str) -> Result<Self, Error> {
        let mut tables = Vec::new();
        let mut next = table.to_owned();
        while is_name(&next) && tables.len() <= MAX_ANCESTORS {
            let call = Call::list("sys_db_object", &format!("name={next}"), 1)
                .with("sysparm_fields", "name,super_class,super_class.name");
            let (rows, _) = client.rows(&call).await?;
            let Some(hit) = rows.iter().find(|row| row.text("name") == Some(&next)) else { break };
            tables.push(std::mem::take(&mut next));
            match (hit.text("super_class"), hit.text("super_class.name")) {
                // An empty parent marks the base table.
                (Some(""), _) | (None, Some("")) => return Ok(Self { tables, is_complete: true }),
                (_, parent) => parent.unwrap_or_default().clone_into(&mut next),
            }
        }
        Ok(Self { tables, is_complete: false })
    }

    /// Reads a table's lineage, which is empty if the user may not read `sys_db_object`.
    pub(crate) async fn visible(client: &Client, table: &str) -> Result<Self, Error> {
        match Self::read(client, table).await {
            Err(Error::Refused(_)) => Ok(Self::default()),
            other => other,
        }
    }
}

/// Maps the `name` of each matching row to its `field`. The map is empty if access is refused.
pub(crate) async fn field_by_name(
    client: &Client,
    table: &str,
    query: &str,
    field: &str,
) -> Result<BTreeMap<String, String>, Error> {
    let call = Call::list(table, query, 2 * NAMES_AT_ONCE).with("sysparm_no_count", true);
    let rows = match client.rows(&call.with("sysparm_fields", format!("name,{field}"))).await {
        Err(Error::Refused(_)) => Vec::new(),
        other => other?.0,
    };
    Ok(rows
        .iter()
        .filter_map(|row| Some((row.text("name")?.into(), row.text(field)?.into())))
        .collect())
}

/// Returns a `field` of each table's own dictionary entry, as far as the user may read it.
pub(crate) async fn table_settings(
    client: &Client,
    tables: &[String],
    field: &str,
) -> Result<BTreeMap<String, String>, Error> {
    let mut settings = BTreeMap::new();
    for names in tables.chunks(NAMES_AT_ONCE) {
        let query = format!("nameIN{}^elementISEMPTY", names.join(","));
        settings.extend(field_by_name(client, "sys_dictionary", &query, field).await?);
    }
    Ok(settings)
}

pub(crate) async fn definition(client: &Client, table: &str) -> Result<Definition, Error> {
    let unreadable = |why: String| Error::Dictionary { table: table.to_owned(), why };
    let mut definition = Definition::default();
    let read = async {
        let Lineage { tables, is_complete } = Lineage::read(client, table).await?;
        if !is_complete {
            definition.gap = Some("a parent table is hidden in sys_db_object".to_owned());
        }
        definition.lineage.clone_from(&tables);
        if tables.is_empty() { Ok(()) } else { definition.read_columns(client, &tables).await }
    };
    match read.await {
        Ok(()) if definition.columns.is_empty() => {
            Err(unreadable("the table is not listed".to_owned()))
        }
        Ok(()) => Ok(definition),
        Err(Error::Refused(refusal)) => Err(unreadable(refusal.to_string())),
        Err(error) => Err(error),
    }
}

impl Definition {
    /// Returns the columns that a row has unless access rules hide them.
    pub(crate) fn active(&self) -> impl Iterator<Item = &String> {
        self.columns.keys().filter(|name| !self.inactive.contains(*name))
    }

    /// Returns the active columns that have one of these types.
    pub(crate) fn of_types(&self, types: &[&str]) -> BTreeSet<String> {
        let has_type =
            |name: &&String| self.columns.get(*name).is_some_and(|it| types.contains(&it.as_str()));
        self.active().filter(has_type).cloned().collect()
    }

    /// Returns true if the user sees every column with its type.
    pub(crate) fn is_complete(&self) -> bool {
        self.gap.is_none() && !self.columns.values().any(String::is_empty)
    }

    async fn read_columns(&mut self, client: &Client, tables: &[String]) -> Result<(), Error> {
        let query = format!("nameIN{}^elementISNOTEMPTY", tables.join(","));
        let mut visible = 0;
        let mut total = None;
        for offset in (0..MAX_COLUMNS).step_by(PAGE_ROWS) {
            let call = Call::list("sys_dictionary", &format!("{query}^ORDERBYsys_id"), PAGE_ROWS)
                .with("sysparm_offset", offset)
                .with("sysparm_fields", "element,internal_type,active");
            let (rows, count) = client.rows(&call).await?;
            for row in &rows {
                let Some(name) = row.text("element").filter(|it| !it.is_empty()) else { continue };
                let kind = row.text("internal_type").unwrap_or_default();
                self.columns.insert(name.to_owned(), kind.to_owned());
                if row.text("active") == Some("false") {
                    self.inactive.insert(name.to_owned());
                }
                visible += 1;
            }
            total = count;
            // Access rules can shorten a page, so a short page is not necessarily the last.
            if count.map_or(rows.is_empty(), |count| count <= offset + PAGE_ROWS) {
                break;
            }
        }

        if total.is_none() {
            total = match client
                .read(&Call::count("sys_dictionary", &query), Answer::aggregate_count)
                .await
            {
                Err(Error::Refused(_)) => None,
                count => Some(count?),
            };
        }

        match total {
            Some(total) if total <= visible => {}
            Some(total) => {
                self.gap =
                    Some(format!("only {visible} of {total} sys_dictionary rows are visible"));
            }
            None => self.gap = Some("the sys_dictionary rows cannot be counted".to_owned()),
        }
        Ok(())
    }
}
