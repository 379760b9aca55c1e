//! Reads the next values of sequences, without advancing them.

use super::Counter;
use crate::batch::{union_of, unless_rejected};
use crate::catalog::text;
use crate::{Cause, Database, Engine, Error};

/// The most sequences in one statement, which locks each of them.
const STATEMENT_SEQUENCES: usize = 50;

impl Counter {
    /// Returns a query for a sequence's next value and its increment, without the `SELECT`.
    fn value_query(&self, engine: Engine) -> String {
        let fields = match engine {
            // Until `is_called`, the next value is `last_value` itself. `numeric` cannot overflow.
            Engine::Postgres => format!(
                "last_value::numeric + is_called::int * ({0})::numeric, {0}",
                self.increment
            ),
            // Only MariaDB has sequences. An increment of 0 stands for auto_increment_increment,
            // which is taken to be 1.
            Engine::MySql => "next_not_cached_value, IF(increment = 0, 1, increment)".to_owned(),
        };
        format!("{fields} FROM {}", self.name.quoted(engine))
    }

    /// Adopts the result of [`Self::value_query`].
    fn set_value(&mut self, mut rows: Vec<Vec<String>>) {
        let row = rows.pop().unwrap_or_default();
        self.next = text(&row, 0).parse().ok();
        self.increment = text(&row, 1).parse().unwrap_or(1);
    }
}

impl Database {
    /// Reads the next value of a sequence, if the user may.
    pub(super) async fn read_sequence(&mut self, counter: &mut Counter) -> Result<(), Error> {
        if !counter.is_sequence {
            return Ok(());
        }

        match self.rows(&format!("SELECT {}", counter.value_query(self.engine))).await {
            Err(error) if error.cause == Cause::Denied => {}
            rows => counter.set_value(rows?),
        }
        Ok(())
    }

    /// Does what [`Self::read_sequence`] does, for several counters in each statement.
    pub(super) async fn read_sequences(&mut self, counters: &mut [Counter]) -> Result<(), Error> {
        let engine = self.engine;
        let places: Vec<_> = (0..counters.len()).filter(|at| counters[*at].is_sequence).collect();
        for places in places.chunks(STATEMENT_SEQUENCES) {
            let query = union_of(places.iter().map(|at| counters[*at].value_query(engine)));
            if let Some(values) =
                unless_rejected(self.rows_unless_locked(&query, places.len()).await)?
            {
                places.iter().zip(values).for_each(|(at, rows)| counters[*at].set_value(rows));
                continue;
            }

            // One sequence that is locked or unreadable must not hide the others.
            for at in places {
                self.read_sequence(&mut counters[*at]).await?;
            }
        }
        Ok(())
    }
}
