//! Advances a database's sequences when those of its source can no longer be read.

use super::{Counter, CounterGap};
use crate::catalog::text;
use crate::{Database, Error, TableName};

/// A skip uses at most this fraction of the values that a sequence has left.
const SPARE_DIVISOR: i128 = 10;

impl Database {
    /// Plans to advance each sequence of `tables`, or of no table, past its columns' values and by up
    /// to `margin` more. MySQL's auto-increment counters follow the rows by themselves.
    #[doc(hidden)]
    pub async fn sequence_skips(
        &mut self,
        tables: &[TableName],
        margin: u64,
    ) -> Result<Vec<CounterGap>, Error> {
        let mut sequences = self.counters(tables).await?;
        sequences.retain(|Counter { is_sequence, columns, .. }| {
            *is_sequence
                && (columns.is_empty() || columns.iter().any(|it| tables.contains(&it.table)))
        });

        let mut gaps = Vec::new();
        for mut sequence in sequences {
            self.read_sequence(&mut sequence).await?;
            let object = sequence.name.quoted(self.engine);
            let Some(next) = sequence.next else {
                gaps.push(CounterGap::Unreadable { role: "target", object });
                continue;
            };

            let bounds = match sequence.bounds {
                Some(bounds) => bounds,
                None => {
                    let sql = format!("SELECT minimum_value, maximum_value FROM {object}");
                    let row = self.rows(&sql).await?.concat();
                    [0, 1].map(|at| text(&row, at).parse().unwrap_or(next))
                }
            };

            // An application has supplied a value that the sequence cannot reach.
            let after_rows = self.after_rows(&sequence).await?;
            let after_rows = after_rows.filter(|value| (bounds[0]..=bounds[1]).contains(value));
            let unused = sequence.furthest(after_rows.into_iter().chain([next])).unwrap_or(next);

            let wanted = skipped(&sequence, unused, bounds, margin);
            if wanted != next {
                let statement = sequence.setting(self.engine, wanted);
                let label = sequence.label();
                gaps.push(CounterGap::Behind { label, object, next, wanted, statement });
            }
        }
        Ok(gaps)
    }
}

/// Returns the value that is `margin` steps after `unused`, or fewer if the sequence has few left.
fn skipped(sequence: &Counter, unused: i128, [mut low, mut high]: [i128; 2], margin: u64) -> i128 {
    // A column can be narrower than its sequence.
    let limits = [i128::from(i16::MAX), i128::from(i32::MAX)];
    if sequence.columns.iter().any(|column| column.is_plain)
        && let Some(limit) = limits.into_iter().find(|limit| unused.abs() <= *limit)
    {
        low = low.max(-limit);
        high = high.min(limit);
    }

    let end = if sequence.increment > 0 { high } else { low };
    let remaining = (end - unused).checked_div(sequence.increment).unwrap_or(0);
    unused + (remaining / SPARE_DIVISOR).clamp(0, margin.into()) * sequence.increment
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skip_follows_the_increment_and_never_exhausts_a_sequence() {
        for (increment, unused, bounds, expected) in [
            (1, 5, [1, 1_000_000], 1_005),
            (-5, -6, [-1_000_000, -1], -5_006),
            (1, 10, [1, 110], 20),
            (1, 111, [1, 110], 111),
        ] {
            let name = TableName { schema: "public".into(), table: "tickets".into() };
            let sequence = Counter { increment, ..Counter::new(name, true) };
            assert_eq!(skipped(&sequence, unused, bounds, 1_000), expected);
        }
    }
}
