//! Applies change records to PostgreSQL, MySQL or MariaDB exactly once.
