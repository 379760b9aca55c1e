//! Tests the connector's task against a real PostgreSQL server, with a minimal worker.
//!
//! The tests share one server; each has its own database, slot and publication.

// suite: server system
// suite: part=13 postgres=13 skip=debezium:: repeat full
// suite: part=15 postgres=15 skip=debezium:: repeat full
// suite: part=17 postgres=17 skip=debezium:: repeat full
// suite: part=18 postgres=18 skip=debezium:: repeat full

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "these are tests")]

mod changes;
mod conformance;
mod convergence;
mod crashes;
mod debezium;
mod faults;
mod generated_columns;
mod identity;
mod keys;
mod names;
mod new_tables;
mod offsets;
mod preflight;
mod production;
mod publication;
mod replica;
mod rig;
mod row_security;
mod rules;
mod sessions;
mod shapes;
mod snapshot;
mod starts;
mod table_changes;
mod table_topics;
mod timelines;
mod tls;
mod values;
