//! The scenarios that every [`CopySink`] must pass. A sink's tests call [`run`] and [`crash_at_every_call`].
//!
//! `trail` writes records, `worker` delivers them as the real worker does, and `crash` makes one
//! call to the store or its destination fail. The functions panic if a scenario fails.

#![expect(clippy::expect_used, reason = "a scenario fails by panicking")]

mod context;
mod crash;
mod scenarios;
mod table_rules;
mod trail;
mod worker;

use std::sync::Arc;

use highwater_sink_task::CopySink;

use self::crash::Countdown;
pub use self::scenarios::Scenario;
use self::worker::Worker;

type Result<T> = std::result::Result<T, highwater_connector::ConnectorError>;

/// A target under test. The source's tables are `public.t (id integer PRIMARY KEY, note text)` and
/// `public.bag (note text)`. One scenario renames `t` to `renamed`.
pub trait Subject {
    /// Removes all tables and checkpoints from the target.
    fn reset(&mut self) -> impl Future<Output = ()>;

    /// Returns a store for a new task. All tasks must have the same connector name.
    fn store(&self) -> impl CopySink;

    /// Returns the committed values of `note` in the copy of a table, in any order. A missing table has
    /// none.
    fn notes(&mut self, table: &str) -> impl Future<Output = Vec<String>>;

    /// Returns true if a table keeps its previous rows, and only those, until a snapshot has ended.
    fn hides_snapshots(&self) -> bool {
        false
    }

    /// Returns true if a bad record stops only its table, instead of the task.
    fn stops_tables(&self) -> bool {
        false
    }

    /// Returns false if readers can see a part of a source transaction.
    fn is_atomic(&self) -> bool {
        true
    }
}

/// Runs every scenario once.
pub async fn run(subject: &mut impl Subject) {
    for scenario in Scenario::ALL {
        play(subject, *scenario, Countdown::never()).await;
    }
}

/// Runs each of [`Scenario::TABLE_RULES`] once.
pub async fn run_table_rules(subject: &mut impl Subject) {
    for scenario in Scenario::TABLE_RULES {
        play(subject, *scenario, Countdown::never()).await;
    }
}

/// Runs a scenario twice for each call that the task makes: the call fails once before it has any
/// effect, and once after it has had all of them.
pub async fn crash_at_every_call(subject: &mut impl Subject, scenario: Scenario) {
    for point in 0.. {
        let countdown = Countdown::to(point);
        play(subject, scenario, Arc::clone(&countdown)).await;
        if !countdown.has_fired() {
            return assert!(point > 0, "{scenario:?} made no call");
        }
    }
}

async fn play(subject: &mut impl Subject, scenario: Scenario, countdown: Arc<Countdown>) {
    subject.reset().await;
    let label = format!("{scenario:?} with crash point {:?}", countdown.point);
    let mut worker = Worker::new(subject, countdown, label);
    scenario.play(&mut worker).await;
    worker.stop().await;
}
