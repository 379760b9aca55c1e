//! Defines the steps of a schema change on a target table, the SQL of each step, and its effect on
//! the stored `TableMapping`.

use super::mapping::{MappedColumnState, TableMapping};
use super::plan::EvolutionPlanner;
use crate::shared::sql::Column;
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::{ColumnType, Engine, SqlType};

/// One statement of a schema change on a target table. All column names are the names in the
/// target.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum EvolutionStep {
    Rename {
        from: String,
        to: String,
    },
    Drop {
        name: String,
    },
    Retype {
        name: String,
        declared: String,
    },
    /// Removes the NOT NULL constraint from the target column `name`.
    Relax {
        name: String,
    },
    DropKey,
    AddKey {
        names: Vec<String>,
    },
    /// Runs the contained `ALTER TABLE` statement, which adds columns or widens their types.
    Extend(String),
    /// Copies one column's values to another. It replaces a rename when the sink may not rename
    /// columns.
    Copy {
        from: String,
        to: String,
    },
    /// Sets a column to NULL in every row.
    Clear {
        name: String,
    },
    /// Checks whether a target column already contains values, before it is assigned to the source
    /// column `id`.
    Inspect {
        name: String,
        id: String,
    },
}

impl EvolutionStep {
    pub(crate) fn sql(&self, planner: &EvolutionPlanner<'_>) -> String {
        let engine = planner.settings.engine();
        let table = planner.table;
        let quoted = engine.qualified(&table.name);
        let rows = table.rows(engine);
        let quote = |name: &String| engine.quoted(name);
        let clause = match self {
            Self::Extend(sql) => return sql.clone(),
            Self::Copy { from, to } => {
                return format!("UPDATE {rows} SET {} = {}", quote(to), quote(from));
            }
            Self::Clear { name } => return format!("UPDATE {rows} SET {} = NULL", quote(name)),
            Self::Inspect { name, .. } => {
                return format!("SELECT 1 FROM {rows} WHERE {} IS NOT NULL LIMIT 1", quote(name));
            }
            Self::Rename { from, to } => format!("RENAME COLUMN {} TO {}", quote(from), quote(to)),
            Self::Drop { name } => format!("DROP COLUMN {}", quote(name)),
            // The first part of `primary_key` is the clause that drops it.
            Self::DropKey => table.primary_key.clone().unwrap_or_default().0,
            Self::AddKey { names } => {
                format!(
                    "ADD PRIMARY KEY ({})",
                    names.iter().map(quote).collect::<Vec<_>>().join(", ")
                )
            }
            Self::Relax { name } => table
                .column(engine, name)
                .map(|column| column.nullable_clause(engine))
                .unwrap_or_default(),
            Self::Retype { name, declared } => {
                let column = table.column(engine, name);
                column.map(|column| retype_clause(planner, column, declared)).unwrap_or_default()
            }
        };
        format!("ALTER TABLE {quoted} {clause}")
    }

    /// Updates `mapping` to reflect this schema change step, after its statement has run.
    pub(crate) fn record(&self, mapping: &mut TableMapping) {
        if let Self::Inspect { name, .. } = self {
            mapping.cleared.push(name.clone());
        }

        // The other steps change no column of the mapping.
        let columns = &mut mapping.columns;
        let (Self::Rename { from: name, .. }
        | Self::Copy { from: name, .. }
        | Self::Drop { name }
        | Self::Retype { name, .. }
        | Self::Clear { name }) = self
        else {
            return;
        };

        let Some(column) = columns.iter_mut().find(|column| column.name == *name) else { return };
        if let Self::Drop { .. } = self {
            mapping.unfilled.retain(|id| Some(id.as_str()) != column.id());
        }

        match (self, &mut column.holds) {
            (Self::Rename { to, .. }, _) => column.name.clone_from(to),
            (Self::Retype { declared, .. }, Some(source)) => {
                source.declared.clone_from(declared);
                source.postponed_type = None;
            }
            (Self::Copy { to, .. }, Some(source)) => {
                // The new column takes over the source column, and the old one becomes a leftover.
                let moved = source.clone();
                source.id = format!("~{name}");
                source.state = MappedColumnState::Obsolete;
                if let Some(target) = columns.iter_mut().find(|column| column.name == *to) {
                    target.holds = Some(moved);
                }
            }
            // A dropped or cleared column holds no source column any more.
            _ => column.holds = None,
        }
    }

    /// Returns statements that change a column's type and discard its values. They are used after
    /// the target has rejected the conversion.
    ///
    /// Returns `None` if the step is not `Retype`, or if the column cannot safely be set to NULL.
    pub(crate) fn without_values(&self, planner: &EvolutionPlanner<'_>) -> Option<Vec<String>> {
        let Self::Retype { name, declared } = self else { return None };
        let engine = planner.settings.engine();
        let table = planner.table;
        table.column(engine, name).filter(|column| column.is_nullable)?;
        match engine {
            Engine::Postgres => Some(vec![format!(
                "ALTER TABLE {} ALTER COLUMN {} TYPE {declared} USING NULL",
                engine.qualified(&table.name),
                engine.quoted(name)
            )]),
            // An update would fire the table's triggers.
            Engine::MySql if table.is_linked => None,
            Engine::MySql => {
                Some(vec![Self::Clear { name: name.clone() }.sql(planner), self.sql(planner)])
            }
        }
    }
}

/// Returns the clause of ALTER TABLE that converts a column to another type.
fn retype_clause(planner: &EvolutionPlanner<'_>, column: &Column, declared: &str) -> String {
    let engine = planner.settings.engine();
    let name = engine.quoted(&column.name);
    let kind = ColumnType::parse(engine.into(), declared).kind;
    let is_same_family = column.kind != SqlType::Other && column.kind.union(kind).is_some();
    let is_text = matches!(kind, SqlType::Text(_));
    match engine {
        // Without USING, PostgreSQL can often avoid a rewrite. A cast to varchar(n) would truncate.
        Engine::Postgres
            if is_text
                || is_same_family
                    && kind != SqlType::Boolean
                    && column.kind != SqlType::Boolean =>
        {
            format!("ALTER COLUMN {name} TYPE {declared}")
        }
        Engine::Postgres => {
            // Every type has a cast to and from text, but only integer has one to and from boolean.
            let has_boolean = kind == SqlType::Boolean || column.kind == SqlType::Boolean;
            let has_integer =
                [kind, column.kind].iter().any(|kind| matches!(kind, SqlType::Integer(_)));
            let through = if has_boolean && has_integer { "integer" } else { "text" };
            format!("ALTER COLUMN {name} TYPE {declared} USING {name}::{through}::{declared}")
        }
        Engine::MySql if is_same_family && column.can_widen && !column.checks_json() => {
            format!("MODIFY COLUMN {name} {declared}{}", column.detail)
        }
        Engine::MySql => {
            let collation = if is_text { planner.collation } else { "" };
            let null = if column.is_nullable { "NULL" } else { "NOT NULL" };
            format!("MODIFY COLUMN {name} {declared}{collation} {null}")
        }
    }
}
