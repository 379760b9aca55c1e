//! Reads the defaults, indexes, constraints, sequences and other objects of one container.
//!
//! The queries follow the Oracle Database Reference, and have not been run against a real server.
//! `SELECT ANY TABLE` makes the `ALL_` views complete for tables and views. Sequences and PL/SQL
//! come from `DBA_` views, because the privileges that show them in `ALL_` views also allow their use.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::definitions::{
    Counter, Definitions, Delivery, Detail, ForeignKey, Index, Name, Other, Sequence, Table,
};
use highwater_oracle::settings::Settings;
use highwater_oracle::{ErrorClass, SessionError};

use crate::cells::Cells;
use crate::grants::{Grant, Grantee, Platform};
use crate::link::Link;
use crate::statement::{Statement, is_in, joined, literal, quoted};

/// The views that only a copy of the schema reads, and that need a grant.
pub(crate) const VIEWS: [&str; 2] = ["DBA_SEQUENCES", "DBA_SOURCE"];

/// The objects that are listed with one column as their definition: kind, view, name and definition.
const LISTED: [[&str; 4]; 3] = [
    ["view", "ALL_VIEWS", "VIEW_NAME", "TEXT_VC"],
    ["materialized view", "ALL_MVIEWS", "MVIEW_NAME", "QUERY"],
    ["synonym", "ALL_SYNONYMS", "SYNONYM_NAME", "TABLE_NAME"],
];

/// Returns the objects that are lost if a view cannot be read.
fn objects_described_by(view: &str) -> &'static str {
    match view {
        "ALL_TAB_COLS" => "defaults and identities",
        "ALL_INDEXES" | "ALL_IND_COLUMNS" | "ALL_IND_EXPRESSIONS" => "indexes",
        "ALL_CONSTRAINTS" | "ALL_CONS_COLUMNS" => "foreign keys and other constraints",
        "DBA_SEQUENCES" => "sequences",
        "DBA_SOURCE" => "routines and triggers",
        _ => "views and synonyms",
    }
}

/// The number of lines of a PL/SQL unit that are read. Messages show only its beginning.
const SOURCE_LINES: u32 = 100;

/// The start of the name of an identity column's sequence.
const IDENTITY_SEQUENCE: &str = "ISEQ$$_";

/// A session inside one container.
pub(super) struct Source<'a> {
    pub(super) link: &'a mut Link,
    pub(super) settings: &'a Settings,
    pub(super) container: Option<String>,
    /// Whether the user is common to all containers.
    pub(super) is_common: bool,
}

impl Source<'_> {
    /// Returns the end of a sentence about a missing privilege.
    fn remedy(&self, grant: Grant) -> String {
        let user = &self.settings.database.user;
        let is_common = self.is_common;
        let sql = Grantee { user, platform: Platform::OnPremises, is_common }.sql(grant);
        format!("; run this as a database administrator: {sql}")
    }
}

/// Adds the objects of the session's container to its `tables` and to `result`.
pub(super) fn read(
    source: Source<'_>,
    tables: &mut [Table],
    result: &mut Definitions,
    detail: Detail,
) -> Result<(), SessionError> {
    let owners = BTreeSet::from_iter(tables.iter().map(|table| literal(&table.name.schema)));
    let tables = tables.iter_mut().map(|table| (table.name.clone(), table)).collect();
    let mut reader = ObjectReader { source, owners: Vec::from_iter(owners), tables, result };
    let sequences = reader.sequences()?;
    reader.defaults(&sequences)?;
    let is_standalone = |sequence: &Sequence| !sequence.name.name.starts_with(IDENTITY_SEQUENCE);
    reader.result.sequences.extend(sequences.into_iter().filter(is_standalone));
    reader.indexes()?;
    reader.constraints()?;
    if detail >= Detail::Everything {
        reader.others()?;
    }
    Ok(())
}

/// A row of a view that describes objects.
struct Row<const N: usize> {
    /// The table, or an object that belongs to none.
    name: Name,
    cells: [String; N],
}

/// The columns of each index or constraint, keyed by its table and its own name.
type Columns = BTreeMap<(Name, String), Vec<String>>;

fn by_object(rows: Vec<Row<2>>) -> Columns {
    let mut all = Columns::new();
    for Row { name, cells: [object, column] } in rows {
        all.entry((name, object)).or_default().push(column);
    }
    all
}

fn quoted_list(names: &[String]) -> String {
    joined(names.iter().map(|name| quoted(name)), ", ")
}

/// Returns the column's name if an expression is a single quoted column. Oracle stores a descending
/// index column as such an expression.
fn plain_column(expression: &str) -> Option<&str> {
    expression.trim().strip_prefix('"')?.strip_suffix('"').filter(|name| !name.contains('"'))
}

struct ObjectReader<'a> {
    source: Source<'a>,
    /// The owners of the tables, as literals.
    owners: Vec<String>,
    tables: BTreeMap<Name, &'a mut Table>,
    result: &'a mut Definitions,
}

impl ObjectReader<'_> {
    /// Returns a view's rows for the tables' owners. `owner` and `name` are the columns of
    /// [`Row::name`], and `rest` follows the condition on the owner. A view that the database
    /// rejects has no rows, and is recorded as unread.
    fn rows<const N: usize>(
        &mut self,
        [view, owner, name]: [&'static str; 3],
        columns: [&str; N],
        rest: &str,
    ) -> Result<Vec<Row<N>>, SessionError> {
        let Source { link, settings, container, .. } = &mut self.source;
        let owners = is_in(owner, &self.owners, settings.queries.in_list_max);
        let columns = format!("{owner}, {name}, {}", columns.join(", "));
        let query = Statement::select(&columns, &format!("{view} WHERE {owners} {rest}"));
        let read = |row: &mut Cells| {
            let name = Name::new(container.clone(), row.text()?, row.text()?);
            let mut cells = [const { String::new() }; N];
            for cell in &mut cells {
                *cell = row.text()?;
            }
            Ok(Row { name, cells })
        };
        match link.list(query, read) {
            // Only a missing privilege or column (ORA-00904) is tolerated. Any other failure may be
            // temporary, and must not look as if the objects had been dropped.
            Err(error)
                if !link.is_lost()
                    && (error.class == ErrorClass::Privilege || error.ora == Some(904)) =>
            {
                let grant = (error.class == ErrorClass::Privilege).then_some(Grant::View(view));
                let remedy = grant.map(|grant| self.source.remedy(grant)).unwrap_or_default();
                self.result.unread.push(format!(
                    "the source's {} are not copied or listed, because {view} cannot be read ({}){remedy}",
                    objects_described_by(view),
                    error.message,
                ));
                Ok(Vec::new())
            }
            rows => rows,
        }
    }

    /// Lists an object of a table, if that table is captured.
    fn list(&mut self, table: &Name, kind: &str, name: &str, definition: String) {
        if self.tables.contains_key(table) {
            let name = format!("{name} of {}", table.dotted());
            self.result.others.push(Other::new(kind, name, definition).of(table));
        }
    }

    fn sequences(&mut self) -> Result<Vec<Sequence>, SessionError> {
        let rows = self.rows(
            ["DBA_SEQUENCES", "SEQUENCE_OWNER", "SEQUENCE_NAME"],
            ["INCREMENT_BY", "LAST_NUMBER", "MIN_VALUE", "MAX_VALUE", "CYCLE_FLAG"],
            "ORDER BY SEQUENCE_OWNER, SEQUENCE_NAME",
        )?;
        let sequence =
            |Row { name, cells: [increment, last, minimum, maximum, cycles] }: Row<5>| {
                let mut sequence = Sequence::default();
                let number = |text: String| text.parse().ok();
                sequence.name = name;
                // LAST_NUMBER is the value with which the sequence continues after its cache is lost.
                sequence.counter = Counter::new(number(increment).unwrap_or(1), number(last));
                sequence.minimum = number(minimum).unwrap_or(i128::MIN);
                sequence.maximum = number(maximum).unwrap_or(i128::MAX);
                sequence.cycles = cycles == "Y";
                sequence
            };
        Ok(rows.into_iter().map(sequence).collect())
    }

    fn defaults(&mut self, sequences: &[Sequence]) -> Result<(), SessionError> {
        let unread = self.result.unread.len();
        // The first column of each table shows that the `ALL_` views have the table.
        let mut rows = self.rows(
            ["ALL_TAB_COLS", "OWNER", "TABLE_NAME"],
            ["COLUMN_NAME", "IDENTITY_COLUMN", "DATA_DEFAULT"],
            "AND (DEFAULT_LENGTH > 0 OR COLUMN_ID = 1)",
        )?;
        if self.result.unread.len() == unread {
            self.report_invisible_tables(&rows.iter().map(|row| &row.name).collect());
        }

        rows.retain(|Row { cells: [.., default], .. }| !default.is_empty());
        for Row { name, cells: [column, is_identity, default] } in rows {
            let columns = self.tables.get_mut(&name).into_iter().flat_map(|it| &mut it.columns);
            for column in columns.filter(|own| own.name == column) {
                if is_identity == "YES" {
                    // The default is `"OWNER"."ISEQ$$_N".nextval`.
                    let own = sequences.iter().find(|it| default.contains(&quoted(&it.name.name)));
                    column.identity = Some(own.map_or(Counter::new(1, None), |it| it.counter));
                } else if column.delivery == Delivery::Uncaptured {
                    default.trim().clone_into(&mut column.computed);
                } else {
                    default.trim().clone_into(&mut column.default);
                }
            }
        }
        Ok(())
    }

    /// Reports the tables that the `ALL_` views leave out without an error, because the user has no
    /// privilege on them.
    fn report_invisible_tables(&mut self, visible: &BTreeSet<&Name>) {
        let invisible = self.tables.keys().filter(|name| !visible.contains(name));
        let names = joined(invisible.map(Name::dotted), ", ");
        if !names.is_empty() {
            self.result.has_unread_constraints = true;
            self.result.unread.push(format!(
                "the defaults, indexes and foreign keys of {names} are not copied or listed, because \
                 the user may not select from them{}",
                self.source.remedy(Grant::Privilege("SELECT ANY TABLE"))
            ));
        }
    }

    /// Returns true, and records it in the result, if more than `unread` views have been rejected.
    /// The remaining views would then give wrong definitions.
    const fn mark_if_incomplete(&mut self, unread: usize) -> bool {
        let is_incomplete = self.result.unread.len() > unread;
        self.result.has_unread_constraints |= is_incomplete;
        is_incomplete
    }

    fn indexes(&mut self) -> Result<(), SessionError> {
        let unread = self.result.unread.len();
        let of_table = |view| [view, "TABLE_OWNER", "TABLE_NAME"];
        let mut columns = by_object(self.rows(
            of_table("ALL_IND_COLUMNS"),
            ["INDEX_NAME", "COLUMN_NAME"],
            "ORDER BY COLUMN_POSITION",
        )?);
        let expressions = ["INDEX_NAME", "COLUMN_POSITION", "COLUMN_EXPRESSION"];
        let mut computed = BTreeMap::new();
        for row in self.rows(of_table("ALL_IND_EXPRESSIONS"), expressions, "")? {
            let Row { name, cells: [index, position, expression] } = row;
            computed.insert((name, index, position), expression);
        }

        let rows = self.rows(
            of_table("ALL_INDEXES"),
            ["INDEX_NAME", "INDEX_TYPE", "UNIQUENESS"],
            "AND INDEX_TYPE <> 'LOB' ORDER BY INDEX_NAME",
        )?;
        if self.mark_if_incomplete(unread) {
            return Ok(());
        }

        for Row { name: table, cells: [name, kind, uniqueness] } in rows {
            let mut index = Index::default();
            let mut parts = Vec::new();
            let mut has_descending = false;
            let column_names = columns.remove(&(table.clone(), name.clone())).unwrap_or_default();
            for (position, column) in (1..).zip(column_names) {
                let expression =
                    computed.get(&(table.clone(), name.clone(), format!("{position}")));
                let part = expression.cloned().unwrap_or_else(|| quoted(&column));
                index.columns.extend(plain_column(&part).map(str::to_owned));
                let is_descending = expression.is_some() && plain_column(&part).is_some();
                has_descending |= is_descending;
                parts.push(if is_descending { format!("{part} DESC") } else { part });
            }

            index.is_unique = uniqueness == "UNIQUE";
            index.definition = format!("{uniqueness} {kind} ({})", parts.join(", "));
            // An index on expressions and a domain index are only listed, not copied.
            if parts.is_empty() || index.columns.len() < parts.len() || kind.ends_with("DOMAIN") {
                self.list(&table, "index", &name, index.definition);
                continue;
            }
            if has_descending {
                self.list(&table, "descending order of index", &name, index.definition.clone());
            }

            if let Some(table) = self.tables.get_mut(&table)
                && index.columns != table.key
            {
                index.name = name;
                table.indexes.push(index);
            }
        }
        Ok(())
    }

    fn constraints(&mut self) -> Result<(), SessionError> {
        let unread = self.result.unread.len();
        let of_table = |view| [view, "OWNER", "TABLE_NAME"];
        let columns = by_object(self.rows(
            of_table("ALL_CONS_COLUMNS"),
            ["CONSTRAINT_NAME", "COLUMN_NAME"],
            "AND POSITION IS NOT NULL ORDER BY POSITION",
        )?);
        // A constraint's name is unique within its owner.
        let by_name: BTreeMap<_, _> = columns
            .iter()
            .map(|((table, name), columns)| ((&table.schema, name), (table, columns)))
            .collect();
        let cells = [
            "CONSTRAINT_NAME",
            "CONSTRAINT_TYPE",
            "STATUS",
            "DEFERRABLE",
            "DEFERRED",
            "R_OWNER",
            "R_CONSTRAINT_NAME",
            "DELETE_RULE",
            "SEARCH_CONDITION_VC",
            "VALIDATED",
        ];
        let rest = "AND CONSTRAINT_TYPE IN ('C', 'R', 'U') ORDER BY CONSTRAINT_NAME";
        let rows = self.rows(of_table("ALL_CONSTRAINTS"), cells, rest)?;
        if self.mark_if_incomplete(unread) {
            return Ok(());
        }

        for Row { name: table, cells } in rows {
            let [
                name,
                kind,
                status,
                deferrable,
                deferred,
                owner,
                referenced,
                rule,
                condition,
                validated,
            ] = cells;
            let column_names =
                columns.get(&(table.clone(), name.clone())).cloned().unwrap_or_default();
            let is_enabled = status == "ENABLED";
            let is_deferrable = deferrable == "DEFERRABLE";
            let state = format!("{deferrable} {status}");
            // CONSTRAINT_TYPE is C for a check, U for a unique key and R for a foreign key.
            match (kind.as_str(), by_name.get(&(&owner, &referenced))) {
                ("C", _) if self.is_not_null(&table, &condition) => {}
                ("C", _) => self.list(&table, "check constraint", &name, condition),
                ("U", _) if is_enabled && !is_deferrable => {
                    self.add_unique(&table, name, column_names)
                }
                ("U", _) => {
                    let definition = format!("UNIQUE ({}) {state}", quoted_list(&column_names));
                    self.list(&table, "unique constraint", &name, definition);
                }
                (_, Some((parent, parent_columns))) if is_enabled => {
                    let mut key = ForeignKey {
                        name,
                        columns: column_names,
                        parent: (*parent).clone(),
                        ..Default::default()
                    };
                    key.parent_columns.clone_from(parent_columns);
                    key.actions.extend((rule != "NO ACTION").then(|| format!(" ON DELETE {rule}")));
                    key.is_deferrable = is_deferrable;
                    key.is_deferred = deferred == "DEFERRED";
                    key.is_unvalidated = validated == "NOT VALIDATED";
                    if let Some(table) = self.tables.get_mut(&table) {
                        table.foreign_keys.push(key);
                    }
                }
                _ => {
                    let definition = format!(
                        "FOREIGN KEY ({}) REFERENCES the key {owner}.{referenced} ON DELETE {rule} {state}",
                        quoted_list(&column_names)
                    );
                    self.list(&table, "foreign key", &name, definition);
                }
            }
        }
        Ok(())
    }

    /// Returns true for the check constraint by which Oracle implements a column's NOT NULL.
    fn is_not_null(&self, table: &Name, condition: &str) -> bool {
        let name = condition.strip_suffix(" IS NOT NULL").and_then(plain_column);
        let mut columns = self.tables.get(table).into_iter().flat_map(|table| &table.columns);
        columns.any(|column| name == Some(column.name.as_str()) && !column.is_nullable)
    }

    /// Adds a unique constraint, unless a unique index already covers it. Oracle can also enforce one
    /// with an index that is not unique.
    fn add_unique(&mut self, table: &Name, name: String, columns: Vec<String>) {
        let Some(table) = self.tables.get_mut(table) else { return };
        let is_known = |index: &Index| index.is_unique && index.columns == columns;
        if columns != table.key && !table.indexes.iter().any(is_known) {
            table.indexes.retain(|index| index.name != name);
            let index = Index {
                name,
                is_unique: true,
                definition: format!("UNIQUE ({})", quoted_list(&columns)),
                columns,
            };
            table.indexes.push(index);
        }
    }

    fn others(&mut self) -> Result<(), SessionError> {
        for [kind, view, name, definition] in LISTED {
            let rows = self.rows([view, "OWNER", name], [definition], "")?.into_iter();
            let other = |Row { name, cells: [text] }: Row<1>| Other::new(kind, name.dotted(), text);
            self.result.others.extend(rows.map(other));
        }
        let rest = format!("AND LINE <= {SOURCE_LINES} ORDER BY LINE");
        let lines = self.rows(["DBA_SOURCE", "OWNER", "NAME"], ["TYPE", "TEXT"], &rest)?;
        for ((name, kind), lines) in by_object(lines) {
            // The recycle bin keeps the triggers of dropped tables.
            if !name.name.starts_with("BIN$") {
                let other = Other::new(&kind.to_lowercase(), name.dotted(), lines.concat());
                self.result.others.push(other);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quoted_name_is_a_plain_column() {
        assert_eq!(plain_column(r#""PLACED""#), Some("PLACED"));
        for expression in [r#"UPPER("NAME")"#, r#""A"||"B""#] {
            assert_eq!(plain_column(expression), None, "{expression}");
        }
    }
}
