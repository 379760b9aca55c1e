//! The source conformance suite: scenarios that every database source must pass.
//!
//! Implement [`Database`] in a module of the source's integration tests and invoke [`suite!`] there:
//!
//! ```text
//! highwater_conformance::suite!(MyDatabase);
//! ```
//!
//! Each scenario changes the database and drives the source through the public connector traits, as a worker
//! would. It then checks everything that the source delivered:
//!
//! - After duplicates are suppressed by their `hw` identity, the changes are the committed ones, in commit order.
//! - Replaying the snapshot rows and the changes gives exactly the tables of the database.
//! - A repeated record has the same content, and a record that a stored offset covers is not repeated.
//! - A table description precedes the first row that names its version, and lists that row's columns.
//! - Each record is on the topic that the routing prescribes.
//!
//! This crate is separate from `highwater-testkit` because it depends on `highwater-connector`, whose own tests
//! use the testkit.

#![allow(clippy::expect_used, reason = "a test that cannot be set up must fail")]

mod database;
mod event;
mod fault;
mod history;
mod log;
mod model;
mod pipeline;
pub mod scenarios;
mod verify;

pub use database::{Change, Database, KEY, Options, Outcome, Routing, Row, Source, TableFilter};

/// Defines one test per scenario for a [`Database`].
///
/// Name the optional [`scenarios`] that the source supports after the type: `suite!(MyDatabase, column_filter)`.
#[macro_export]
macro_rules! suite {
    ($database:ty $(, $optional:ident)* $(,)?) => {
        $crate::suite!(@tests $database:
            snapshot,
            each_operation,
            key_change_on_a_trail,
            key_change_on_table_topics,
            schema_change,
            table_filters,
            crash_before_the_snapshot_is_stored,
            any_history_on_a_trail,
            any_history_on_table_topics,
            any_history_with_a_snapshot_on_a_trail,
            any_history_with_a_snapshot_on_table_topics,
            a_dropped_record_is_detected,
            reordered_records_are_detected
            $(, $optional)*
        );
    };
    (@tests $database:ty: $($scenario:ident),*) => {
        $(
            #[test]
            fn $scenario() {
                $crate::scenarios::$scenario::<$database>();
            }
        )*
    };
}
