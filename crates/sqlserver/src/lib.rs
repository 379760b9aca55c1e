//! Captures the changes of SQL Server databases from their change tables.
