//! Tests against real servers: MariaDB, or the MySQL release that `MYSQL_RELEASE` names.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test that cannot be set up must fail"
)]

mod conformance;
mod convergence;
mod gtid_mode;
mod login;
mod mariadb_only;
mod mysql_only;
mod pipeline;
mod positions;
mod schema_changes;
mod second_reads;
mod snapshots;
mod transactions;
mod values;
