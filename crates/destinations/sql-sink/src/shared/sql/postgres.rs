//! Builds the PostgreSQL statements for a group of row changes. Each column's values are sent as
//! one text array, so a statement is prepared once for any number of rows.

use super::{
    BatchStep, Binding, Column, CountCheck, SNAPSHOT_KEYS, SnapshotKeys, Statement, Verb, join,
};
use crate::shared::record::Row;
use crate::shared::types::{Engine, SqlType};

/// The array parameters of a statement, which it reads as a table named `s`. In that table, `n3` is
/// column 3 of the new row, and `o3` is column 3 of the old row.
struct ArraySource<'s, 'a> {
    step: &'s BatchStep<'a>,
    old: &'s [usize],
    new: &'s [usize],
}

impl<'a> ArraySource<'_, 'a> {
    fn names(&self) -> impl Iterator<Item = String> {
        let old = self.old.iter().map(|at| format!("o{at}"));
        old.chain(self.new.iter().map(|at| format!("n{at}")))
    }

    /// Returns rows without values, for a table whose columns are all generated.
    fn empty_rows(&self) -> Option<String> {
        let is_empty = self.old.is_empty() && self.new.is_empty();
        if !is_empty {
            return None;
        }

        Some(format!("generate_series(1, {}) s(number)", self.step.rows.len()))
    }

    fn relation(&self) -> String {
        if let Some(rows) = self.empty_rows() {
            return rows;
        }
        let names = join(self.names(), ", ", |name| name);
        let arrays = join(1..=self.old.len() + self.new.len(), ", ", |at| format!("${at}::text[]"));
        format!("unnest({arrays}) s({names})")
    }

    /// Like [`Self::relation`], for a statement that reads the rows once. In a select list, `unnest`
    /// does not copy the arrays first.
    fn single_pass(&self) -> String {
        if let Some(rows) = self.empty_rows() {
            return rows;
        }
        let column = |(at, name)| format!("unnest(${at}::text[]) {name}");
        format!("(SELECT {}) s", join((1_usize..).zip(self.names()), ", ", column))
    }

    fn statement(&self, sql: String, count: CountCheck) -> Statement<'a> {
        let array = |side: fn(&(&'a Row, &'a Row)) -> &'a Row, at: usize| {
            self.step.rows.iter().map(|rows| side(rows)[at].text()).collect()
        };
        let old = self.old.iter().map(|at| array(|rows| rows.0, *at));
        let arrays = old.chain(self.new.iter().map(|at| array(|rows| rows.1, *at))).collect();
        Statement { sql, arrays, count }
    }
}

fn value(step: &BatchStep<'_>, side: char, at: usize) -> String {
    format!("s.{side}{at}::{}", step.binding.column(at).map_or("text", |column| &column.detail))
}

/// Returns a SQL condition that is true if the row `alias` has the change's old key (`side` is `o`)
/// or new key (`n`).
fn key_condition(step: &BatchStep<'_>, alias: char, side: char) -> String {
    let equal =
        |at: &usize| format!("{alias}.{} = {}", step.binding.quoted(*at), value(step, side, *at));
    format!("({})", join(&step.binding.shape.key, " AND ", equal))
}

fn assignments(step: &BatchStep<'_>, value: impl Fn(usize) -> String) -> String {
    join(step.assigned(), ", ", |at| format!("{} = {}", step.binding.quoted(at), value(at)))
}

/// Returns the column list of an `INSERT`, which must be omitted if it is empty.
fn column_list(names: &str) -> String {
    if names.is_empty() { String::new() } else { format!(" ({names})") }
}

fn insert<'a>(step: &BatchStep<'a>, tail: &str, count: CountCheck) -> Statement<'a> {
    let source = ArraySource { step, old: &[], new: &step.columns };
    let sql = format!(
        "INSERT INTO {}{} OVERRIDING SYSTEM VALUE SELECT {} FROM {}{tail}",
        step.binding.name,
        column_list(&join(step.inserted(), ", ", |at| step.binding.quoted(at).to_owned())),
        join(step.inserted(), ", ", |at| value(step, 'n', at)),
        source.single_pass(),
    );
    source.statement(sql, count)
}

pub(super) fn statements<'a>(
    step: &BatchStep<'a>,
    keys: Option<&SnapshotKeys>,
) -> Vec<Statement<'a>> {
    let table = &step.binding.rows;
    let key = &step.binding.shape.key;
    let by_key = ArraySource { step, old: &[], new: key };
    let is_new = || key_condition(step, 't', 'n');
    let mut statements = match step.verb {
        Verb::Insert => vec![insert(step, "", CountCheck::Ignored)],
        Verb::Upsert => {
            let set = assignments(step, |at| format!("EXCLUDED.{}", step.binding.quoted(at)));
            let then =
                if set.is_empty() { "NOTHING".to_owned() } else { format!("UPDATE SET {set}") };
            let key = join(key, ", ", |at| step.binding.quoted(*at).to_owned());
            let upsert =
                insert(step, &format!(" ON CONFLICT ({key}) DO {then}"), CountCheck::Ignored);
            identity_change(step, false).into_iter().chain([upsert]).collect()
        }
        Verb::Update { moves, inserts } => update(step, moves, inserts),
        Verb::Delete => {
            let sql =
                format!("DELETE FROM {table} t USING {} WHERE {}", by_key.relation(), is_new());
            return [by_key.statement(sql, CountCheck::Ignored)]
                .into_iter()
                .chain(value_list_statement(step))
                .collect();
        }
        Verb::UpdateOne | Verb::DeleteOne => {
            return [change_without_key(step)]
                .into_iter()
                .chain(value_list_statement(step))
                .collect();
        }
    };

    statements.extend(value_list_statement(step));
    // During a snapshot, a written row counts as seen, so its key hash is removed.
    if let Some(keys) = keys
        && !key.is_empty()
    {
        // The hashes are computed into an array first, because the planner could choose a slow
        // join.
        let hashes = format!(
            "SELECT {} FROM {table} t, {} WHERE {}",
            keys.hash,
            by_key.relation(),
            is_new()
        );

        let sql = format!(
            "DELETE FROM {SNAPSHOT_KEYS} WHERE table_id = {} AND key_hash = ANY (ARRAY({hashes}))",
            keys.table_id
        );
        statements.push(by_key.statement(sql, CountCheck::Ignored));
    }
    statements
}

/// Returns the statement that stores the partition key values of these rows in a bookkeeping table.
/// The sink later uses the values to find a source partition's rows (see `ValueList`).
fn value_list_statement<'a>(step: &BatchStep<'a>) -> Option<Statement<'a>> {
    let list = step.binding.list.as_ref()?;
    let columns = list.indexes(step)?;
    let stored = |at: &usize| Some(format!("s.n{at}::{}", step.binding.column(*at)?.declared));
    let values = columns.iter().map(stored).collect::<Option<Vec<_>>>()?;
    let source = ArraySource { step, old: &[], new: &columns };
    let sql = match step.verb {
        // The values leave the list only if they are the whole key, so that no other row has them.
        Verb::Delete if columns.len() == step.binding.shape.key.len() => {
            let joined = list.joined(Engine::Postgres, &values);
            format!("DELETE FROM {SNAPSHOT_KEYS} k USING {} WHERE {joined}", source.relation())
        }
        Verb::Delete | Verb::DeleteOne => return None,
        // The relation goes between the head and the tail of the statement.
        _ => list.addition(Engine::Postgres, &values).join(&source.relation()),
    };
    Some(source.statement(sql, CountCheck::Ignored))
}

fn update<'a>(step: &BatchStep<'a>, moves: bool, inserts: bool) -> Vec<Statement<'a>> {
    let table = &step.binding.rows;
    let key = &step.binding.shape.key;
    let is_new = key_condition(step, 't', 'n');
    let mut statements = Vec::new();
    let mut conditions = vec![is_new.clone()];
    if moves {
        // After a replay or a soft delete, another row can have the new key. It is deleted if the row
        // to move (`m`) still exists.
        let source = ArraySource { step, old: key, new: key };
        let is_old = key_condition(step, 't', 'o');
        let rows = source.relation();
        let moved = key_condition(step, 'm', 'o');
        let sql = format!(
            "DELETE FROM {table} t USING {table} m, {rows} WHERE {is_new} AND {moved} AND NOT {is_old}"
        );
        statements.push(source.statement(sql, CountCheck::Displaced));

        // Only a nested loop can join on OR. It is quadratic if the statistics call the table small.
        conditions = if step.rows.len() == 1 {
            vec![format!("{is_new} OR {is_old}")]
        } else {
            vec![format!("{is_new} AND {is_old} IS NOT TRUE"), is_old]
        };
    }

    statements.extend(identity_change(step, moves));
    let set = assignments(step, |at| value(step, 'n', at));
    if !set.is_empty() {
        let source = ArraySource { step, old: if moves { key } else { &[] }, new: &step.columns };
        for condition in conditions {
            let sql =
                format!("UPDATE {table} t SET {set} FROM {} WHERE {condition}", source.relation());
            statements.push(source.statement(sql, CountCheck::Ignored));
        }
    }

    if inserts {
        let absent = format!(" WHERE NOT EXISTS (SELECT FROM {table} t WHERE {is_new})");
        statements.push(insert(
            step,
            &absent,
            if step.is_partial() { CountCheck::Incomplete } else { CountCheck::Ignored },
        ));
    }
    statements
}

/// Returns the statement that changes the values of identity columns in a table with a key. Returns
/// `None` if these row changes cannot affect an identity column.
fn identity_change<'a>(step: &BatchStep<'a>, moves: bool) -> Option<Statement<'a>> {
    let identities = step.changed().into_iter().filter(|at| step.binding.is_identity(*at));
    let differs = |at| format!("t.{} <> {}", step.binding.quoted(at), value(step, 'n', at));
    let differs = Some(join(identities, " OR ", differs)).filter(|sql| !sql.is_empty())?;
    let (old, side) = if moves { (&step.binding.shape.key[..], 'o') } else { (&[][..], 'n') };
    let source = ArraySource { step, old, new: &step.columns };
    let found =
        format!("{} WHERE {} AND ({differs})", source.relation(), key_condition(step, 't', side));
    Some(source.statement(reinsertion(step, &found), CountCheck::Displaced))
}

/// Returns a statement that updates rows by deleting and reinserting them. This is needed because
/// `UPDATE` cannot set a `GENERATED ALWAYS AS IDENTITY` column.
///
/// `found` is the SQL that joins the parameter table `s` with the rows to replace.
fn reinsertion(step: &BatchStep<'_>, found: &str) -> String {
    let Binding { name, rows, table, .. } = step.binding;
    let stored = || table.columns.iter().filter(|column| !column.is_generated);
    let quoted = |column: &Column| Engine::Postgres.quoted(&column.name);
    let values = join(stored(), ", ", |column| {
        match step.columns.iter().find(|at| step.binding.column(**at) == Some(column)) {
            Some(at) => value(step, 'n', *at),
            None => format!("t.{}", quoted(column)),
        }
    });
    if values.is_empty() {
        return format!(
            "WITH replaced AS (DELETE FROM {rows} t USING {found} RETURNING 1) \
             INSERT INTO {name} SELECT FROM replaced"
        );
    }

    format!(
        "WITH replaced AS (DELETE FROM {rows} t USING {found} RETURNING {values}) \
         INSERT INTO {name} ({}) OVERRIDING SYSTEM VALUE SELECT * FROM replaced",
        join(stored(), ", ", quoted)
    )
}

/// Returns the statement that updates or deletes rows of a table without a key. It changes one
/// table row for each old row image.
///
/// Values are compared as text, because types such as `json` and `point` have no equality operator.
/// Columns that have such an operator are also compared by value, so that an index can be used.
fn change_without_key<'a>(step: &BatchStep<'a>) -> Statement<'a> {
    let table = &step.binding.rows;
    let matched = step.matched();
    let is_update = step.verb == Verb::UpdateOne;
    let source =
        ArraySource { step, old: &matched, new: if is_update { &step.columns } else { &[] } };
    let found = if step.rows.len() == 1 { one_row(&source) } else { many_rows(&source) };
    let found = format!("({found}) s WHERE t.tableoid = s.part AND t.ctid = s.place");
    let set = assignments(step, |at| value(step, 'n', at));
    let renumbers = step.rows.iter().any(|(old, new)| step.binding.changes_identity(old, new));
    let sql = if !is_update {
        format!("DELETE FROM {table} t USING {found}")
    } else if renumbers || set.is_empty() {
        reinsertion(step, &found)
    } else {
        format!("UPDATE {table} t SET {set} FROM {found}")
    };
    source.statement(sql, CountCheck::Found(step.rows.len() as u64))
}

/// Returns an SQL expression that casts the old row's value of column `at` to the target column's
/// type.
fn old_value(step: &BatchStep<'_>, at: usize) -> String {
    format!("s.o{at}::{}", step.binding.column(at).map_or("text", |column| &column.declared))
}

/// Returns true if a column has an equality operator, and every old row has a value in it.
fn is_searchable(step: &BatchStep<'_>, at: usize) -> bool {
    let kind = step.binding.column(at).map(|column| column.kind);
    !matches!(kind, None | Some(SqlType::Json | SqlType::Other | SqlType::Unknown))
        && step.rows.iter().all(|(old, _)| old[at].text().is_some())
}

/// Returns a query for the physical location (`tableoid` and `ctid`) of one table row that equals
/// the old row. Used when the statement applies a single change.
fn one_row(source: &ArraySource<'_, '_>) -> String {
    let ArraySource { step, old: matched, .. } = *source;
    let equal = |at: &usize| {
        let name = step.binding.quoted(*at);
        let value = old_value(step, *at);
        let is_same = format!("m.{name}::text COLLATE \"C\" IS NOT DISTINCT FROM {value}::text");
        if is_searchable(step, *at) { format!("m.{name} = {value} AND {is_same}") } else { is_same }
    };

    let is_alike = step.binding.needs_no_values();
    let is_equal = if is_alike { "TRUE".to_owned() } else { join(matched, " AND ", equal) };
    let mut candidates = format!("{} m WHERE {is_equal}", step.binding.rows);
    let others = join(step.unmatched(), ", ", |name| format!("m.{name}"));
    if !others.is_empty() {
        candidates = format!(
            "{candidates} AND (SELECT count(DISTINCT ROW({others})::text) FROM {candidates}) = 1"
        );
    }

    let rows = source.relation();
    format!("SELECT m.tableoid AS part, m.ctid AS place, s.* FROM {rows}, {candidates} LIMIT 1")
}

/// Returns a query that finds the physical location of a matching table row for each old row.
/// Identical old rows are matched with different table rows.
fn many_rows(source: &ArraySource<'_, '_>) -> String {
    let ArraySource { step, old: matched, .. } = *source;
    let stored = |at: &usize| format!("m.{}", step.binding.quoted(*at));
    let old = |at: &usize| old_value(step, *at);
    let image = |values: String| format!("ROW({values})::text COLLATE \"C\"");
    let searched: Vec<_> = matched.iter().copied().filter(|at| is_searchable(step, *at)).collect();
    let candidates = if searched.is_empty() {
        "TRUE".to_owned()
    } else {
        format!(
            "({}) IN (SELECT {} FROM wanted s)",
            join(&searched, ", ", stored),
            join(&searched, ", ", old)
        )
    };

    // The nth copy of an old row is paired with the nth equal table row. A full join and IS TRUE rule out
    // nested loops, whatever the planner estimates.
    format!(
        "WITH wanted AS MATERIALIZED (SELECT *, row_number() OVER (PARTITION BY image) AS nth
             FROM (SELECT s.*, {} AS image FROM {}) s),
         equal AS (SELECT *, row_number() OVER (PARTITION BY image) AS nth
             FROM (SELECT m.tableoid AS part, m.ctid AS place, {} AS image FROM {} m WHERE {candidates} OFFSET 0) m
             WHERE (image IN (SELECT image FROM wanted)) IS TRUE),
         paired AS MATERIALIZED (SELECT part, place, s.* FROM wanted s FULL JOIN equal USING (image, nth))
         SELECT * FROM paired WHERE nth IS NOT NULL",
        image(join(matched, ", ", old)),
        source.relation(),
        image(join(matched, ", ", stored)),
        step.binding.rows,
    )
}
