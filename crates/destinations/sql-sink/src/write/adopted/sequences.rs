//! Advances PostgreSQL's sequences past the rows that the sink writes, as MySQL does by itself. The
//! old database then accepts inserts even if the new one and Highwater are lost together.

use std::collections::BTreeMap;

use crate::error::Result;
use crate::shared::record::Cell;
use crate::shared::sql::{Binding, literal};
use crate::shared::types::{Engine, SqlType};
use crate::write::Entry;
use crate::write::session::WriteSession;

/// Advances the sequence of each identity or `nextval` column to the furthest value that was written. The
/// caller defines `written`, which lists tables, columns and their lowest and highest values.
///
/// A value in the last tenth of a sequence or a type is ignored. It is an application's own choice, and
/// would exhaust the sequence. A restarted sequence shows its position only to `nextval`.
const ADVANCE: &str = "
    SELECT CASE WHEN has_sequence_privilege(seqrelid, 'SELECT') AND has_sequence_privilege(seqrelid, 'UPDATE') THEN
        CASE WHEN (value - coalesce(pg_sequence_last_value(seqrelid), nextval(seqrelid))) * seqincrement > 0
            THEN setval(seqrelid, value::bigint) END END
    FROM written JOIN pg_attribute ON attrelid = to_regclass(relation) AND attname = name
    CROSS JOIN LATERAL (
        SELECT objid FROM pg_depend WHERE refclassid = 'pg_class'::regclass AND refobjid = attrelid
            AND refobjsubid = attnum AND classid = 'pg_class'::regclass AND deptype = 'i'
        UNION ALL SELECT refobjid FROM pg_attrdef d JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid
        WHERE adrelid = attrelid AND adnum = attnum AND refclassid = 'pg_class'::regclass
            AND pg_get_expr(adbin, adrelid) ~ '^nextval[(][^()]*[)]$') used(sequence)
    JOIN pg_sequence ON seqrelid = sequence
    CROSS JOIN LATERAL (SELECT CASE WHEN seqincrement > 0 THEN high ELSE low END::numeric,
        CASE WHEN seqincrement > 0 THEN seqmax ELSE seqmin END) furthest(value, bound)
    WHERE value BETWEEN seqmin AND seqmax AND abs(bound - value) > (seqmax::numeric - seqmin) / 10
        AND abs(value) < 0.9 * 2 ^ (attlen * 8 - 1)";

/// Returns the indexes of the integer columns that a sequence may fill.
fn sequence_columns(binding: &Binding) -> Vec<usize> {
    let may_have_sequence = |at: &usize| {
        let column = binding.table.column(Engine::Postgres, &binding.shape.columns[*at].name);
        column.is_some_and(|it| it.has_default && matches!(it.kind, SqlType::Integer(_)))
    };
    (0..binding.shape.columns.len()).filter(may_have_sequence).collect()
}

/// Returns a row of `written` for each of the [`sequence_columns`] that `batch` has values for.
fn written_ranges(batch: &[Entry]) -> Vec<String> {
    let mut columns_by_shape = BTreeMap::new();
    let mut ranges = BTreeMap::<(&str, &str), [i64; 2]>::new();
    for (binding, action) in batch.iter().filter_map(|entry| entry.action()) {
        let Some(row) = action.row() else { continue };
        for &at in
            &*columns_by_shape.entry(binding.shape.id).or_insert_with(|| sequence_columns(binding))
        {
            let text = row.get(at).and_then(Cell::text);
            let Some(value) = text.and_then(|it| it.parse::<i64>().ok()) else { continue };

            let column = (binding.name.as_str(), binding.shape.columns[at].name.as_str());
            let [low, high] = ranges.entry(column).or_insert([value; 2]);
            *low = value.min(*low);
            *high = value.max(*high);
        }
    }

    let row = |((table, column), [low, high]): ((&str, &str), [i64; 2])| {
        format!("({}, {}, {low}, {high})", literal(table), literal(column))
    };
    ranges.into_iter().map(row).collect()
}

/// Advances the sequences of a written `batch`, before it commits.
pub(crate) async fn advance_sequences(session: &mut WriteSession, batch: &[Entry]) -> Result<()> {
    if !session.settings.adopts_tables || session.engine() != Engine::Postgres {
        return Ok(());
    }

    let rows = written_ranges(batch).join(", ");
    if rows.is_empty() {
        return Ok(());
    }

    let sql = format!("WITH written(relation, name, low, high) AS (VALUES {rows}) {ADVANCE}");
    session.target.query(&sql).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{bind, identity, shape, table, upsert};

    #[test]
    fn only_columns_with_a_default_get_the_range_of_their_values() {
        let mut table = table("orders");
        table.columns[0].has_default = true;
        let orders = bind(&shape("orders", identity("1")), table);
        let batch = ["7", "-2", "?", "5"].map(|id| upsert(&orders, [id, "100"]));

        let expected = format!("({}, {}, -2, 7)", literal(&orders.name), literal("id"));
        assert_eq!(written_ranges(&batch), [expected]);
    }
}
