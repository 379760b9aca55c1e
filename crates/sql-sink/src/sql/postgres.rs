//! Builds the PostgreSQL statements for a group of row changes. Each column's values are sent as
//! one text array, so a statement is prepared once for any number of rows.

use super::{Count, SNAPSHOT_KEYS, SnapshotKeys, Statement, Step, Verb, join};
use crate::record::Row;
use crate::types::Engine;

/// The array parameters of a statement, which it reads as a table named `s`. In that table, `n3` is
/// column 3 of the new row, and `o3` is column 3 of the old row.
struct Source<'s, 'a> {
    step: &'s Step<'a>,
    old: &'s [usize],
    new: &'s [usize],
}

impl<'a> Source<'_, 'a> {
    fn relation(&self) -> String {
        let names = self.old.iter().map(|at| format!("o{at}"));
        let names = join(names.chain(self.new.iter().map(|at| format!("n{at}"))), ", ", |it| it);
        let arrays = join(1..=self.old.len() + self.new.len(), ", ", |at| format!("${at}::text[]"));
        format!("unnest({arrays}) s({names})")
    }

    fn statement(&self, sql: String, count: Count) -> Statement<'a> {
        let array = |side: fn(&(&'a Row, &'a Row)) -> &'a Row, at: usize| {
            self.step.rows.iter().map(|rows| side(rows)[at].text()).collect()
        };
        let old = self.old.iter().map(|at| array(|rows| rows.0, *at));
        let arrays = old.chain(self.new.iter().map(|at| array(|rows| rows.1, *at))).collect();
        Statement { sql, arrays, count }
    }
}

fn value(step: &Step<'_>, side: char, at: usize) -> String {
    format!("s.{side}{at}::{}", step.binding.column(at).map_or("text", |column| &column.detail))
}

/// Returns a SQL condition that is true if the row `alias` has the change's old key (`side` is `o`)
/// or new key (`n`).
fn has_key(step: &Step<'_>, alias: char, side: char) -> String {
    let equal =
        |at: &usize| format!("{alias}.{} = {}", step.binding.quoted(*at), value(step, side, *at));
    format!("({})", join(&step.binding.shape.key, " AND ", equal))
}

fn assignments(step: &Step<'_>, value: impl Fn(usize) -> String) -> String {
    join(step.assigned(), ", ", |at| format!("{} = {}", step.binding.quoted(at), value(at)))
}

fn insert<'a>(step: &Step<'a>, tail: &str, count: Count) -> Statement<'a> {
    let source = Source { step, old: &[], new: &step.columns };
    let sql = format!(
        "INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE SELECT {} FROM {}{tail}",
        step.binding.name,
        join(&step.columns, ", ", |at| step.binding.quoted(*at).to_owned()),
        join(&step.columns, ", ", |at| value(step, 'n', *at)),
        source.relation(),
    );
    source.statement(sql, count)
}

pub(super) fn statements<'a>(step: &Step<'a>, keys: Option<&SnapshotKeys>) -> Vec<Statement<'a>> {
    let (table, key) = (&step.binding.rows, &step.binding.shape.key);
    let by_key = Source { step, old: &[], new: key };
    let is_new = || has_key(step, 't', 'n');
    let mut statements = match step.verb {
        Verb::Insert => vec![insert(step, "", Count::Ignored)],
        Verb::Upsert => {
            let set = assignments(step, |at| format!("EXCLUDED.{}", step.binding.quoted(at)));
            let then =
                if set.is_empty() { "NOTHING".to_owned() } else { format!("UPDATE SET {set}") };
            let key = join(key, ", ", |at| step.binding.quoted(*at).to_owned());
            vec![insert(step, &format!(" ON CONFLICT ({key}) DO {then}"), Count::Ignored)]
        }
        Verb::Update { moves, inserts } => update(step, moves, inserts),
        Verb::Delete => {
            let sql =
                format!("DELETE FROM {table} t USING {} WHERE {}", by_key.relation(), is_new());
            return [by_key.statement(sql, Count::Ignored)]
                .into_iter()
                .chain(listing(step))
                .collect();
        }
        Verb::UpdateOne | Verb::DeleteOne => {
            return [change_one(step)].into_iter().chain(listing(step)).collect();
        }
    };
    statements.extend(listing(step));
    if let Some(keys) = keys.filter(|_| !key.is_empty()) {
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
        statements.push(by_key.statement(sql, Count::Ignored));
    }
    statements
}

/// Returns the statement that records which partition key values belong to the source partition of
/// these rows. See `ValueList`.
fn listing<'a>(step: &Step<'a>) -> Option<Statement<'a>> {
    let list = step.binding.list.as_ref()?;
    let columns = list.indexes(step)?;
    let stored = |at: &usize| Some(format!("s.n{at}::{}", step.binding.column(*at)?.declared));
    let values = columns.iter().map(stored).collect::<Option<Vec<_>>>()?;
    let source = Source { step, old: &[], new: &columns };
    let sql = match step.verb {
        // No other row has the listed values if they are the whole key.
        Verb::Delete if columns.len() == step.binding.shape.key.len() => {
            let joined = list.joined(Engine::Postgres, &values);
            format!("DELETE FROM {SNAPSHOT_KEYS} k USING {} WHERE {joined}", source.relation())
        }
        Verb::Delete | Verb::DeleteOne => return None,
        _ => list.addition(Engine::Postgres, &values).join(&source.relation()),
    };
    Some(source.statement(sql, Count::Ignored))
}

fn update<'a>(step: &Step<'a>, moves: bool, inserts: bool) -> Vec<Statement<'a>> {
    let (table, key) = (&step.binding.rows, &step.binding.shape.key);
    let (mut statements, mut condition) = (Vec::new(), has_key(step, 't', 'n'));
    if moves {
        // After a replay or a soft delete, another row can have the new key.
        let (source, is_old) = (Source { step, old: key, new: key }, has_key(step, 't', 'o'));
        let (rows, moved) = (source.relation(), has_key(step, 'm', 'o'));
        let sql = format!(
            "DELETE FROM {table} t USING {table} m, {rows} WHERE {condition} AND {moved} AND NOT {is_old}"
        );
        statements.push(source.statement(sql, Count::Displaced));
        condition = format!("{condition} OR {is_old}");
    }
    let set = assignments(step, |at| value(step, 'n', at));
    if !set.is_empty() {
        let source = Source { step, old: if moves { key } else { &[] }, new: &step.columns };
        let sql =
            format!("UPDATE {table} t SET {set} FROM {} WHERE {condition}", source.relation());
        statements.push(source.statement(sql, Count::Ignored));
    }
    if inserts {
        let absent =
            format!(" WHERE NOT EXISTS (SELECT FROM {table} t WHERE {})", has_key(step, 't', 'n'));
        statements.push(insert(
            step,
            &absent,
            if step.is_partial() { Count::Incomplete } else { Count::Ignored },
        ));
    }
    statements
}

/// Returns the statement that updates or deletes one row of a table without a key. Values are
/// compared as text, because types such as `json` and `point` have no equality operator.
fn change_one<'a>(step: &Step<'a>) -> Statement<'a> {
    let (table, matched) = (&step.binding.rows, step.matched());
    let is_update = step.verb == Verb::UpdateOne;
    let source = Source { step, old: &matched, new: if is_update { &step.columns } else { &[] } };
    let equal = |at: &usize| {
        let declared = step.binding.column(*at).map_or("text", |column| &column.declared);
        format!(
            "m.{}::text COLLATE \"C\" IS NOT DISTINCT FROM s.o{at}::{declared}::text",
            step.binding.quoted(*at)
        )
    };
    let mut candidates = format!("{table} m WHERE {}", join(&matched, " AND ", equal));
    let others = join(step.unmatched(), ", ", |name| format!("m.{name}"));
    if !others.is_empty() {
        candidates = format!(
            "{candidates} AND (SELECT count(DISTINCT ROW({others})::text) FROM {candidates}) = 1"
        );
    }
    let found = format!(
        "(SELECT m.tableoid AS part, m.ctid AS place, s.* FROM {}, {candidates} LIMIT 1) s \
         WHERE t.tableoid = s.part AND t.ctid = s.place",
        source.relation(),
    );
    let sql = match is_update {
        true => format!(
            "UPDATE {table} t SET {} FROM {found}",
            assignments(step, |at| value(step, 'n', at))
        ),
        false => format!("DELETE FROM {table} t USING {found}"),
    };
    source.statement(sql, Count::Found)
}
