//! Tests against real servers: MariaDB, or the MySQL release that `MYSQL_RELEASE` names.

// suite: server system
// suite: part=8.0.33 mysql=8.0.33 skip=mariadb_only:: repeat full
// suite: part=8.4 mysql=8.4 only=mysql_only::,gtid_mode:: full
// suite: part=8.4/values mysql=8.4 only=values::,convergence:: repeat full
// suite: part=8.4/rest mysql=8.4 skip=mariadb_only::,mysql_only::,gtid_mode::,values::,convergence:: repeat full
// suite: part=9.6 mysql=9.6 skip=mariadb_only:: repeat full

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test that cannot be set up must fail"
)]

mod conformance;
mod convergence;
mod gtid_mode;
mod identity;
mod locks;
mod login;
mod mariadb_only;
mod mysql_only;
mod pipeline;
mod positions;
mod schema_changes;
mod second_reads;
mod short_lived;
mod snapshots;
mod transactions;
mod unlogged;
mod values;
