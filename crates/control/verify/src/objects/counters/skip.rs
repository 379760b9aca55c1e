//! Moves a database's counters ahead of those of its source, which may be lost, and back again.

use super::{Counter, CounterGap, CounterPair, pair_counters};
use crate::catalog::text;
use crate::objects::Scope;
use crate::{Database, Engine, Error, TableName};

/// A skip uses at most this fraction of the values that a counter has left.
const SPARE_DIVISOR: i128 = 10;

/// Number of values by which an auto-increment counter may be behind. Inserted rows advance it
/// anyway, and setting it locks the table.
const TOLERATED_LAG: i128 = 100;

impl Database {
    /// Plans to put each counter `margin` values ahead of the one in `source`. A sequence is left
    /// alone until half of that lead is used.
    pub async fn counter_leads(
        &mut self,
        source: &mut Self,
        scope: Scope<'_>,
        margin: u64,
    ) -> Result<Vec<CounterGap>, Error> {
        let (pairs, mut gaps) = pair_counters(source, self, scope).await?;
        for CounterPair { counter, next, source_next } in pairs {
            let Some(source_next) = source_next else { continue };
            let bounds = self.counter_bounds(&counter).await?;
            let wanted = skip_ahead(&counter, source_next, bounds, margin);
            let min_next = if counter.is_sequence {
                source_next.midpoint(wanted)
            } else {
                source_next - TOLERATED_LAG
            };

            if counter.is_before(next, min_next) && !counter.rebuilds_table {
                gaps.push(counter.gap(self.engine, next, wanted));
            }
        }
        Ok(gaps)
    }

    /// Returns the statements that put the counters which are ahead back to the values in `source`.
    /// Leaves out those that tables outside `scope` may use.
    pub async fn counter_rewinds(
        &mut self,
        source: &mut Self,
        scope: Scope<'_>,
    ) -> Result<Vec<String>, Error> {
        let (pairs, _) = pair_counters(source, self, scope).await?;
        let engine = self.engine;
        let lineages = scope.tables.iter().flat_map(|it| it.ancestors.iter().chain([&it.name]));
        let copies: Vec<_> = lineages.map(|name| scope.names.of(name)).collect();

        let mut statements = Vec::new();
        for CounterPair { counter, next, source_next } in pairs {
            let Some(wanted) = source_next.filter(|it| counter.is_before(*it, next)) else {
                continue;
            };

            // A counter without columns may be used by any table, so it needs the whole database in scope.
            let is_shared = counter.columns.iter().any(|column| !copies.contains(&column.table));
            if is_shared || counter.columns.is_empty() && !scope.is_whole {
                continue;
            }

            // MariaDB's SETVAL only advances.
            if engine == Engine::MySql && counter.is_sequence {
                let name = counter.name.quoted(engine);
                statements.push(format!("ALTER SEQUENCE {name} RESTART WITH {wanted}"));
            } else if !counter.rebuilds_table {
                statements.push(counter.setting(engine, wanted));
            }
        }
        Ok(statements)
    }

    /// Plans to advance each counter of `tables`, or of no table, past its columns' values and by up
    /// to `margin` more.
    pub async fn sequence_skips(
        &mut self,
        tables: &[TableName],
        margin: u64,
    ) -> Result<Vec<CounterGap>, Error> {
        let mut counters = self.counters(tables).await?;
        counters.retain(|Counter { rebuilds_table, columns, .. }| {
            !rebuilds_table
                && (columns.is_empty() || columns.iter().any(|it| tables.contains(&it.table)))
        });

        let mut gaps = Vec::new();
        for mut counter in counters {
            self.read_sequence(&mut counter).await?;
            let Some(next) = counter.next else {
                let object = counter.name.quoted(self.engine);
                gaps.push(CounterGap::Unreadable { role: "target", object });
                continue;
            };

            let bounds = self.counter_bounds(&counter).await?;
            let next_after_rows = self.next_after_rows(&counter).await?;
            // Ignore a value outside the counter's bounds. An application must have supplied it.
            let next_after_rows =
                next_after_rows.filter(|value| (bounds[0]..=bounds[1]).contains(value));
            let first_unused =
                counter.furthest(next_after_rows.into_iter().chain([next])).unwrap_or(next);

            let wanted = skip_ahead(&counter, first_unused, bounds, margin);
            if wanted != next {
                gaps.push(counter.gap(self.engine, next, wanted));
            }
        }
        Ok(gaps)
    }

    /// Returns the lowest and the highest value that a counter generates and its columns accept.
    async fn counter_bounds(&mut self, counter: &Counter) -> Result<[i128; 2], Error> {
        let [mut low, mut high] = match counter.bounds {
            Some(bounds) => bounds,
            None if counter.is_sequence => {
                let name = counter.name.quoted(self.engine);
                let sql = format!("SELECT minimum_value, maximum_value FROM {name}");
                let row = self.rows(&sql).await?.concat();
                [0, 1].map(|at| text(&row, at).parse().unwrap_or(0))
            }
            None => [1, i128::from(u64::MAX)],
        };

        for limit in counter.columns.iter().filter_map(|column| column.limit) {
            low = low.max(-limit);
            high = high.min(limit);
        }
        Ok([low, high])
    }
}

/// Returns the value that is `margin` steps after `unused`, or fewer if the counter has few left.
fn skip_ahead(counter: &Counter, unused: i128, [low, high]: [i128; 2], margin: u64) -> i128 {
    let end = if counter.increment > 0 { high } else { low };
    let remaining = (end - unused).checked_div(counter.increment).unwrap_or(0);
    unused + (remaining / SPARE_DIVISOR).clamp(0, margin.into()) * counter.increment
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
            assert_eq!(skip_ahead(&sequence, unused, bounds, 1_000), expected);
        }
    }
}
