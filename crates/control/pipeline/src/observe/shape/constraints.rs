//! Reads the source's constraints, column by column.

use highwater_connector::definitions::Definitions;
use highwater_connector::qualified_name;
use highwater_pipeline_traits::error::CommandError;
use highwater_verify::{Database, Engine};

use crate::plan::shape::constraints::{ConstrainedColumn, ConstraintKind};

// Each row has the kind, the constraint, its schema, table and column, and those of a parent.
// `parse_row` explains the kinds. The four parts of this union select the NOT NULL columns, the declared
// constraints, the inputs of generated columns, and the columns on which unique indexes depend.
// The last part omits INCLUDE columns, which follow the first `indnkeyatts` entries of `indkey`.
// An index with expressions keeps all its columns, because an expression may read an included one.
const POSTGRES_CONSTRAINTS: &str = "\
    SELECT kind, name, n.nspname, c.relname, a.attname, pn.nspname, p.relname, pa.attname FROM (
        SELECT 'n' AS kind, attname AS name, attrelid AS own, attnum::int AS number, 0::oid AS parent, 0 AS referred
        FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE attnum > 0 AND (attnotnull OR typnotnull)
        UNION SELECT contype::text, conname, conrelid, number, confrelid, referred
        FROM pg_constraint, unnest(conkey, confkey) u(number, referred) WHERE contype IN ('c', 'f', 'u', 'x')
        UNION SELECT 'g', attname, adrelid, refobjsubid, 0::oid, 0
        FROM pg_attrdef d JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum AND attgenerated <> ''
        JOIN pg_depend ON classid = d.tableoid AND objid = d.oid AND refobjid = adrelid
        UNION SELECT 'u', relname, indrelid, refobjsubid, 0::oid, 0
        FROM pg_index JOIN pg_class i ON i.oid = indexrelid
        JOIN pg_depend ON classid = i.tableoid AND objid = indexrelid AND refobjid = indrelid
        WHERE indisunique AND (indexprs IS NOT NULL OR refobjsubid <> ALL ((indkey::int2[])[indnkeyatts:]))) found
    JOIN pg_class c ON c.oid = own JOIN pg_namespace n ON n.oid = c.relnamespace
    JOIN pg_attribute a ON a.attrelid = own AND a.attnum = number
    LEFT JOIN pg_class p ON p.oid = parent LEFT JOIN pg_namespace pn ON pn.oid = p.relnamespace
    LEFT JOIN pg_attribute pa ON pa.attrelid = parent AND pa.attnum = referred
    WHERE n.nspname !~ '^pg_' ORDER BY 3, 4, 2";

const MYSQL_CONSTRAINTS: [&str; 3] = [
    "SELECT 'n', '', table_schema, table_name, column_name, '', '', '' FROM information_schema.columns
     WHERE is_nullable = 'NO'",
    "SELECT 'u', index_name, table_schema, table_name, column_name, '', '', ''
     FROM information_schema.statistics WHERE non_unique = 0",
    "SELECT 'f', constraint_name, table_schema, table_name, column_name, referenced_table_schema,
         referenced_table_name, referenced_column_name
     FROM information_schema.key_column_usage WHERE referenced_table_name IS NOT NULL",
];

/// These rows have the expression in place of a column. MariaDB's names are unique only within a
/// table, and the natural join includes the table there.
const MYSQL_CHECKS: &str = "\
    SELECT 'c', constraint_name, table_schema, table_name, check_clause, '', '', ''
    FROM information_schema.check_constraints NATURAL JOIN information_schema.table_constraints";

const MYSQL_GENERATED: &str = "\
    SELECT 'g', column_name, table_schema, table_name, generation_expression, '', '', ''
    FROM information_schema.columns WHERE generation_expression <> ''";

pub(super) async fn of_database(
    source: &mut Database,
) -> Result<Vec<ConstrainedColumn>, CommandError> {
    if source.engine == Engine::Postgres {
        return Ok(source
            .rows(POSTGRES_CONSTRAINTS)
            .await?
            .into_iter()
            .filter_map(parse_row)
            .collect());
    }

    let mut found = Vec::new();
    for sql in MYSQL_CONSTRAINTS {
        found.extend(source.rows(sql).await?.into_iter().filter_map(parse_row));
    }

    // Before MySQL 8.0.16 the view does not exist, and neither do such constraints.
    let checks = source.rows(MYSQL_CHECKS).await.unwrap_or_default();
    for check in checks.into_iter().chain(source.rows(MYSQL_GENERATED).await?).filter_map(parse_row)
    {
        // The expression's column names are between backticks.
        for column in check.column.split('`').skip(1).step_by(2) {
            found.push(ConstrainedColumn { column: column.to_owned(), ..check.clone() });
        }
    }
    Ok(found)
}

fn parse_row(row: Vec<String>) -> Option<ConstrainedColumn> {
    let [kind, constraint, schema, table, column, parent_schema, parent, parent_column] =
        <[String; 8]>::try_from(row).ok()?;
    let kind = match kind.as_str() {
        "n" => ConstraintKind::NotNull,
        "g" => ConstraintKind::Generated,
        "c" => ConstraintKind::Check,
        "f" => ConstraintKind::ForeignKey,
        // "u", or "x" for an exclusion constraint, which also rejects rows that conflict.
        _ => ConstraintKind::Unique,
    };

    let table = qualified_name(&schema, &table);
    let parent_table = qualified_name(&parent_schema, &parent);
    Some(ConstrainedColumn { kind, constraint, table, column, parent_table, parent_column })
}

/// Lists the constraints in the definitions that a source's connector has read.
///
/// Check constraints are omitted, because no copy of such a source gets them. The inputs of
/// computed columns are parsed from their expressions, because table descriptions lack them.
pub(super) fn of_definitions(definitions: &Definitions) -> Vec<ConstrainedColumn> {
    let mut found = Vec::new();

    for table in &definitions.tables {
        let part = |kind, constraint: &str, column: &str| ConstrainedColumn {
            kind,
            constraint: constraint.to_owned(),
            table: table.name.qualified(),
            column: column.to_owned(),
            parent_table: String::new(),
            parent_column: String::new(),
        };

        for column in &table.columns {
            if !column.is_nullable {
                found.push(part(ConstraintKind::NotNull, "", &column.name));
            }
            // The expression's column names are between double quotes or brackets.
            for input in column.computed.split(['"', '[', ']']).skip(1).step_by(2) {
                found.push(part(ConstraintKind::Generated, &column.name, input));
            }
        }

        for index in table.indexes.iter().filter(|it| it.is_unique) {
            found.extend(
                index.columns.iter().map(|it| part(ConstraintKind::Unique, &index.name, it)),
            );
        }

        for key in &table.foreign_keys {
            for (column, parent_column) in key.columns.iter().zip(&key.parent_columns) {
                found.push(ConstrainedColumn {
                    parent_table: key.parent.qualified(),
                    parent_column: parent_column.clone(),
                    ..part(ConstraintKind::ForeignKey, &key.name, column)
                });
            }
        }
    }
    found
}
