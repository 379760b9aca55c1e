//! Decides which definitions are held back because of their constants. No I/O.
//!
//! A table is *guarded* if it has a mask or a `where`. No search can tell what a definition does with a
//! constant. So a definition that uses a guarded table is *held*, unless each of its constants has been
//! reviewed. The sink stores digests of the reviewed constants, and never one of a hidden value.

use std::collections::BTreeSet;

use highwater_sink_task::selection::Selection;
use sha2::{Digest as _, Sha256};

use super::domains::domain_chain;
use super::gaps::{Candidate, searchable, with_users};
use super::hidden::HiddenColumn;
use super::literals::{Constants, is_value};
use super::{CopiedValues, TableRules, comments};
use crate::definitions::model::{DefinedTable, DefinitionCatalog};
use crate::definitions::text::mentions;
use crate::shared::record::TableName;
use crate::shared::types::Engine;

/// The length from which a number in a view or a routine counts. Shorter ones are nearly always
/// counts or limits.
const LONG_NUMBER: usize = 5;

/// The digests of the reviewed constants, and the marks of the definitions that have a hidden value.
pub(in crate::definitions) type Reviewed = BTreeSet<String>;

pub(in crate::definitions) fn digest(text: &str) -> String {
    base16ct::lower::encode_string(&Sha256::digest(text)[..8])
}

/// Returns the values that a constant may stand for: itself, and the parts of an array, a JSON
/// document, a pattern or dynamic SQL.
pub(in crate::definitions) fn values_in(constant: &str) -> impl Iterator<Item = &str> {
    let parts = constant.split(['{', '}', ',', '"', '\'', '%']).map(str::trim);
    parts.chain([constant]).filter(|it| is_value(it))
}

fn is_enum(sql: &str) -> bool {
    sql.starts_with("CREATE TYPE ") && sql.contains(" AS ENUM")
}

/// A definition that uses a guarded table.
#[derive(Clone)]
pub(in crate::definitions) struct Definition {
    pub(in crate::definitions) kind: String,
    pub(in crate::definitions) name: String,
    pub(in crate::definitions) constants: BTreeSet<String>,
}

impl Definition {
    pub(in crate::definitions) fn is_reviewed(&self, reviewed: &Reviewed) -> bool {
        self.constants.iter().all(|it| reviewed.contains(&digest(it)))
    }

    /// Returns the code that releases the definition with its present constants.
    pub(in crate::definitions) fn code(&self) -> String {
        let parts = [&self.kind, &self.name].into_iter().chain(&self.constants);
        digest(&Vec::from_iter(parts.map(String::as_str)).join("\0"))[..8].to_owned()
    }

    /// Returns the entry of [`Reviewed`] which says that the definition has a hidden value.
    pub(in crate::definitions) fn hidden_mark(&self) -> String {
        format!("hidden-{}", digest(&format!("{} {}", self.kind, self.name)))
    }
}

/// An index, a constraint, a column's clause, or the domain of a column.
struct Clause {
    table: TableName,
    sql: String,
    /// It has no constants if the table is not guarded.
    definition: Definition,
    /// Whether the rules alone show that one of the constants is a hidden value.
    is_hidden: bool,
}

/// The clauses that a copy does not get, each with its table.
pub(super) struct HeldClauses(BTreeSet<(TableName, String)>);

impl HeldClauses {
    pub(super) fn has(&self, table: &TableName, sql: &str) -> bool {
        self.0.contains(&(table.clone(), sql.to_owned()))
    }

    pub(super) fn has_domain(&self, sql: &str) -> bool {
        self.0.iter().any(|(_, held)| held == sql)
    }
}

/// Lists the masked and the tested columns of a table.
pub(in crate::definitions) fn hidden_columns(
    table: &DefinedTable,
    selection: &Selection,
) -> Vec<HiddenColumn> {
    let rules = TableRules::expected(table, selection);
    let bound = selection.shape_of(&table.name.to_string());
    let mut hidden = rules.tested.clone();
    for (position, column) in table.columns.iter().enumerate() {
        let name = column.name.to_lowercase();
        let is_masked = match &bound {
            // The catalog's names may be in lower case, unlike those of the rules.
            Some(Ok(shape)) => shape
                .columns()
                .iter()
                .any(|it| it.mask.is_some() && it.source.to_lowercase() == name),
            _ => !matches!(
                rules.values_of(&column.name),
                CopiedValues::Original | CopiedValues::Absent
            ),
        };
        if is_masked {
            hidden.push(HiddenColumn { name, position, condition: None });
        }
    }
    hidden
}

/// Lists the clauses of a table whose `hidden` columns are these.
fn clauses_of(
    catalog: &DefinitionCatalog,
    table: &DefinedTable,
    hidden: &[HiddenColumn],
) -> Vec<Clause> {
    // `read` has the positions of the columns that the clause concerns.
    let clause = |kind: &str, name: String, sql: &str, read: Vec<usize>| {
        let concerned: Vec<_> = hidden.iter().filter(|it| read.contains(&it.position)).collect();
        let is_hidden_value = |value: &String| concerned.iter().any(|it| it.hides(value));
        let Constants { texts, numbers } = Constants::of(catalog.engine, sql);
        // A clause about one column has only values of it. The rows of Oracle and SQL Server cannot
        // be searched, so any clause is read in that way.
        let is_hidden = (read.len() == 1 || catalog.foreign.is_some())
            && texts.iter().any(is_hidden_value)
            || kind == "default" && concerned.iter().any(|it| it.is_shown_by(catalog.engine, sql));

        let mut constants = BTreeSet::new();
        if !hidden.is_empty() {
            constants.extend(texts.into_iter().chain(numbers.into_iter().filter(is_hidden_value)));
        }
        let definition = Definition { kind: kind.to_owned(), name, constants };
        Clause { table: table.name.clone(), sql: sql.to_owned(), definition, is_hidden }
    };
    let read_by = |sql: &str| {
        let all = 0..table.columns.len();
        all.filter(|at| mentions(sql, &table.columns[*at].name)).collect::<Vec<_>>()
    };

    let mut all = Vec::new();
    for object in table.objects.iter().filter(|it| it.columns.is_empty()) {
        let name = format!("{} of {}", object.name, table.name);
        let sql = &object.definition;
        all.push(clause(object.kind.noun(), name, sql, read_by(sql)));
    }
    for (at, column) in table.columns.iter().enumerate() {
        let name = format!("{}.{}", table.name, column.name);
        if !column.default.is_empty() {
            all.push(clause("default", name.clone(), &column.default, vec![at]));
        }
        for (kind, sql) in
            [("generation expression", &column.generated), ("column clause", &column.other_clauses)]
        {
            if !sql.is_empty() {
                all.push(clause(kind, name.clone(), sql, read_by(sql)));
            }
        }
        if column.is_custom {
            for domain in domain_chain(&catalog.prerequisites, &column.declared) {
                all.push(clause("domain", name.clone(), &domain.sql, vec![at]));
            }
        }
    }
    all
}

/// The guarded tables of an unshaped catalog, and the clauses of all its tables.
pub(in crate::definitions) struct Guards {
    engine: Engine,
    tables: Vec<TableName>,
    /// Empty if no table is guarded.
    clauses: Vec<Clause>,
    /// The PostgreSQL functions that clauses can call.
    functions: Vec<Candidate>,
}

impl Guards {
    pub(super) const fn none(engine: Engine) -> Self {
        Self { engine, tables: Vec::new(), clauses: Vec::new(), functions: Vec::new() }
    }

    pub(in crate::definitions) fn of(catalog: &DefinitionCatalog, selection: &Selection) -> Self {
        let hidden = catalog.tables.iter().map(|it| hidden_columns(it, selection));
        Self::with_columns(catalog, &hidden.collect::<Vec<_>>())
    }

    /// `hidden` has the hidden columns of each table.
    fn with_columns(catalog: &DefinitionCatalog, hidden: &[Vec<HiddenColumn>]) -> Self {
        let engine = catalog.engine;
        let all = || catalog.tables.iter().zip(hidden);
        let guarded = all().filter(|(_, hidden)| !hidden.is_empty());
        let tables = guarded.map(|(table, _)| table.name.clone()).collect();
        let mut guards = Self { tables, ..Self::none(engine) };
        if guards.tables.is_empty() {
            return guards;
        }

        guards.clauses.extend(all().flat_map(|(table, hidden)| clauses_of(catalog, table, hidden)));
        for function in catalog.prerequisites.iter().filter(|it| it.kind == "function") {
            let sql = comments::without(engine, &function.sql);
            guards.functions.push(Candidate { name: function.name.clone(), sql });
        }
        guards
    }

    /// Returns the positions of the objects that use a guarded table, or that such an object or a
    /// guarded table's clause calls. Each comes with its constants.
    pub(in crate::definitions) fn using(
        &self,
        objects: &[Candidate],
    ) -> Vec<(usize, BTreeSet<String>)> {
        let texts: Vec<_> = objects.iter().map(|it| searchable(&it.sql)).collect();
        let names: Vec<_> = objects.iter().map(|it| it.name.to_lowercase()).collect();
        let tables: Vec<_> = self.tables.iter().map(|it| it.table.to_lowercase()).collect();
        let direct =
            (0..objects.len()).filter(|at| tables.iter().any(|it| mentions(&texts[*at], it)));
        let mut using = with_users(objects, direct.collect());

        // A routine that names no table can still return a value, or compare its argument with one.
        let clauses = self.clauses.iter().filter(|it| self.tables.contains(&it.table));
        let mut callers: Vec<_> = clauses.map(|it| it.sql.to_lowercase()).collect();
        callers.extend(using.iter().map(|at| texts[*at].clone()));
        while let Some(caller) = callers.pop() {
            for (at, name) in names.iter().enumerate() {
                if !using.contains(&at) && mentions(&caller, name) {
                    using.insert(at);
                    callers.push(texts[at].clone());
                }
            }
        }

        // `enums` decides about labels.
        using.retain(|at| !is_enum(&objects[*at].sql));
        let with_constants = |at: usize| {
            let Constants { mut texts, numbers } = Constants::of(self.engine, &objects[at].sql);
            texts.extend(numbers.into_iter().filter(|it| it.len() >= LONG_NUMBER));
            (at, texts)
        };
        using.into_iter().map(with_constants).collect()
    }

    /// Returns the positions of the objects that have an unreviewed constant.
    pub(super) fn held_objects(
        &self,
        objects: &[Candidate],
        reviewed: &Reviewed,
    ) -> BTreeSet<usize> {
        let mut using = self.using(objects);
        using.retain(|(_, constants)| constants.iter().any(|it| !reviewed.contains(&digest(it))));
        using.into_iter().map(|(at, _)| at).collect()
    }

    /// Returns the clauses that have a hidden or an unreviewed constant, or call a function with one.
    pub(super) fn held_clauses(&self, reviewed: &Reviewed) -> HeldClauses {
        let functions = with_users(&self.functions, self.held_objects(&self.functions, reviewed));
        let calls_held = |sql: &str| {
            sql.contains('(') && functions.iter().any(|at| mentions(sql, &self.functions[*at].name))
        };
        let held = self.clauses.iter().filter(|it| {
            it.is_hidden || !it.definition.is_reviewed(reviewed) || calls_held(&it.sql)
        });
        HeldClauses(held.map(|it| (it.table.clone(), it.sql.clone())).collect())
    }

    /// Lists the clauses that a review can release.
    pub(in crate::definitions) fn clauses(&self) -> impl Iterator<Item = Definition> {
        self.clauses.iter().filter(|it| !it.is_hidden).map(|it| it.definition.clone())
    }

    /// Lists the functions that the clauses can bring into a copy.
    pub(in crate::definitions) fn functions(&self) -> impl Iterator<Item = Definition> {
        self.using(&self.functions).into_iter().map(|(at, constants)| Definition {
            kind: "function".to_owned(),
            name: self.functions[at].name.clone(),
            constants,
        })
    }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::rules::shape::RowCondition;

    use super::*;
    use crate::definitions::model::{DefinedColumn, IndexOrConstraint, Prerequisite};

    fn table(name: &str, checks: &[&str]) -> DefinedTable {
        let column = |name: &str| DefinedColumn { name: name.into(), ..DefinedColumn::default() };
        let check = |sql: &&str| IndexOrConstraint {
            definition: (*sql).to_owned(),
            ..IndexOrConstraint::default()
        };
        DefinedTable {
            name: TableName { schema: None, table: name.to_owned() },
            columns: ["tenant", "state"].map(column).into(),
            objects: checks.iter().map(check).collect(),
            ..DefinedTable::default()
        }
    }

    /// Returns the guards of a catalog in which `notes` has `tenant = 'own'`, and `shops` no rule.
    fn guards(checks: &[&str]) -> Guards {
        let vip = Prerequisite {
            kind: "function".to_owned(),
            name: "vip".to_owned(),
            sql: "SELECT 'acme'".to_owned(),
            ..Prerequisite::default()
        };
        let catalog = DefinitionCatalog {
            engine: Engine::Postgres,
            foreign: None,
            is_mariadb: false,
            default_schema: String::new(),
            tables: vec![table("notes", checks), table("shops", &["state <> 'shut'"])],
            prerequisites: vec![vip],
            collations: Vec::new(),
            unread: Vec::new(),
            has_unread_constraints: false,
        };
        let condition = RowCondition::parse("tenant = 'own'").unwrap();
        let tested = HiddenColumn::tested_by(&condition, &catalog.tables[0]);
        Guards::with_columns(&catalog, &[tested, Vec::new()])
    }

    #[test]
    fn a_clause_of_a_guarded_table_needs_a_review_of_each_constant() {
        let reviewed = ["new", "other"].map(digest).into();
        for (sql, is_held) in [
            ("state <> 'new'", false),
            ("state IN ('new', 'paid')", true),
            ("length(state) < 9", false),
            ("tenant <> 9", true),
            ("tenant <> 'other'", true),
            ("tenant <> vip()", true),
        ] {
            let held = guards(&[sql]).held_clauses(&reviewed);
            let held: Vec<_> = held.0.iter().map(|(_, sql)| sql.as_str()).collect();
            assert_eq!(held, Vec::from_iter(is_held.then_some(sql)), "{sql}");
        }
    }

    #[test]
    fn an_object_is_held_however_its_constant_reaches_a_guarded_table() {
        let objects = [
            ("joined", "SELECT concat(tenant, 'acme') FROM notes"),
            ("plain", "SELECT tenant, boss() FROM Notes WHERE state = 'new' LIMIT 10"),
            ("outer", "SELECT * FROM plain WHERE tenant = 'acme'"),
            ("boss", "SELECT 'acme'"),
            ("number", "SELECT 1 FROM notes WHERE tenant = 1234567"),
            ("unrelated", "SELECT 'acme' FROM shops"),
        ]
        .map(|(name, sql)| Candidate { name: name.to_owned(), sql: sql.to_owned() });
        assert_eq!(
            guards(&[]).held_objects(&objects, &[digest("new")].into()),
            [0, 2, 3, 4].into()
        );
    }
}
